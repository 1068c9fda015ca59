//! Decides whether the bridge shares, copies or ignores each Sorcha register. The inputs are the
//! configuration, the user's earlier commands (choices), and the registers that other bridges offer.
//!
//! When in doubt, the plan keeps a register private. A private register becomes public only through an
//! explicit command.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use sorcha_config::{BRIDGE_REGISTERS_MAX, RegisterHome};

use crate::config::Sharing;
use crate::installation::docket::sha256;
use crate::installation::services::{Register, SYSTEM_REGISTER};
use crate::network::channel::{Channel, peer_name, peer_uri};
use crate::network::messages::Choice;
use crate::network::notes::Notes;
use crate::network::view::PeerView;

/// The role of this installation for a register.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) enum Role {
    /// Its validator seals the register.
    Home,
    /// It holds a copy.
    #[default]
    Replica,
}

/// Whether messages about a register are exchanged.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Activity {
    Active(Channel),
    /// For what this sentence says.
    Waiting(String),
    Unsubscribed,
    /// Until a person has done what this sentence says.
    Failed(String),
}

/// What the bridge does with one register. Its tasks restart when this changes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Assignment {
    pub(crate) id: String,
    pub(crate) role: Role,
    /// SPIFFE URI of the home's peer.
    pub(crate) home: String,
    pub(crate) activity: Activity,
    /// It is shared only because Sorcha marks it as advertised.
    pub(crate) is_advertised: bool,
    /// The tenant id for a new replica; `None`: that of the home.
    pub(crate) organisation: Option<String>,
}

impl Assignment {
    fn new(id: &str, role: Role, home: &str, activity: Activity) -> Self {
        Self {
            id: id.to_owned(),
            role,
            home: home.to_owned(),
            activity,
            is_advertised: false,
            organisation: None,
        }
    }

    pub(crate) fn channel(&self) -> Option<&Channel> {
        match &self.activity {
            Activity::Active(channel) => Some(channel),
            _ => None,
        }
    }
}

/// What is known before the peer has answered: the registers of the settings, without their roles.
pub(crate) fn provisional(settings: &Sharing) -> Vec<Assignment> {
    let waiting = || Activity::Waiting("the bridge's peer has not answered yet".to_owned());
    let others = settings.public.iter().chain(&settings.subscriptions);
    let others = others.map(|it| Assignment::new(&it.id, Role::Replica, &it.peer, waiting()));
    let own = settings.members().map(|it| Assignment::new(&it.id, Role::Home, "", waiting()));
    let mut seen = BTreeSet::new();
    own.chain(others).filter(|assignment| seen.insert(assignment.id.clone())).collect()
}

/// All that a plan depends on.
pub(crate) struct Planner<'a> {
    pub(crate) settings: &'a Sharing,
    pub(crate) view: &'a PeerView,
    pub(crate) notes: &'a Notes,
    /// Of the Register Service, by id.
    pub(crate) records: &'a BTreeMap<String, Register>,
    /// The roles of earlier plans, by id.
    pub(crate) known_roles: &'a BTreeMap<String, Role>,
}

impl Planner<'_> {
    /// In the order of the settings, then by id. Advertised registers come last, so that the limit falls on
    /// new ones.
    pub(crate) fn plan(&self) -> Vec<Assignment> {
        let stated = provisional(self.settings).into_iter().map(|assignment| assignment.id);
        let own_notes = self.notes.all().filter(|entry| entry.origin == self.view.uri);
        let advertised =
            self.records.values().filter(|record| record.advertise).map(|record| record.id.clone());
        let mut seen = BTreeSet::new();
        let ids = stated.chain(own_notes.map(|entry| entry.note.register.clone())).chain(advertised);
        let mut plan: Vec<Assignment> =
            ids.filter(|id| seen.insert(id.clone())).filter_map(|id| self.assign(&id)).collect();
        plan.sort_by_key(|assignment| assignment.is_advertised);
        for role in [Role::Home, Role::Replica] {
            let active = plan
                .iter_mut()
                .filter(|assignment| assignment.role == role && assignment.channel().is_some());
            active
                .skip(BRIDGE_REGISTERS_MAX)
                .for_each(|assignment| assignment.activity = Activity::Failed(over_limit(role)));
        }
        plan
    }

    /// The home of a register that the settings copy.
    pub(crate) fn stated_home(&self, id: &str) -> Option<String> {
        let homes =
            self.homes_in(&self.settings.subscriptions, id).chain(self.homes_in(&self.settings.public, id));
        homes.into_iter().find(|home| *home != self.view.uri)
    }

    /// Whether the setting `registers` shares a register of this installation.
    pub(crate) fn is_stated_public(&self, id: &str) -> bool {
        self.homes_in(&self.settings.public, id).any(|home| home == self.view.uri)
    }

    fn homes_in(&self, list: &[RegisterHome], id: &str) -> impl Iterator<Item = String> {
        list.iter().filter(move |it| it.id == id).map(|it| peer_uri(&it.peer, &self.view.uri))
    }

    fn assign(&self, id: &str) -> Option<Assignment> {
        let own = &self.view.uri;
        let at_home = |activity| Some(Assignment::new(id, Role::Home, own, activity));
        let private = Channel::private(id, own);
        let choice = self.notes.choice(id);
        let is_marked_private = self.is_marked_private(id);
        let was_private = self.view.shares.contains_key(&private) || is_marked_private;
        if self.settings.members().any(|member| member.id == id) {
            let is_stated = |uri: &&String| {
                self.settings.members().any(|it| it.id == id && peer_uri(&it.peer, own) == **uri)
            };
            let former = self
                .view
                .shares
                .get(&private)
                .map(|share| share.writers.iter().chain(&share.readers).find(|uri| !is_stated(uri)));
            return at_home(match former {
                Some(None) => Activity::Active(private),
                Some(Some(uri)) => Activity::Waiting(format!(
                    "nothing is published until {} is removed from the register's members",
                    peer_name(uri, own)
                )),
                None => Activity::Waiting("the peer has not created its private registers yet".to_owned()),
            });
        }
        if let Some(home) = self.stated_home(id) {
            let is_public = self.homes_in(&self.settings.subscriptions, id).next().is_none();
            return Some(self.assign_replica(id, &home, is_public));
        }
        match choice {
            Some((entry, Choice::Share)) if entry.channel.is_private() || !is_marked_private => {
                at_home(Activity::Active(entry.channel.clone()))
            }
            _ if self.is_stated_public(id) && was_private => at_home(Activity::Failed(
                "the setting `registers` would make this private register public: remove the register from that setting, or run `sorcha-bridge share --public`"
                    .to_owned(),
            )),
            _ if self.is_stated_public(id) => at_home(Activity::Active(Channel::open(id))),
            Some((entry, Choice::Subscribe { home, .. })) => Some(self.assign_replica(id, home, !entry.channel.is_private())),
            Some((_, Choice::Unsubscribe { home })) => {
                self.records.contains_key(id).then(|| self.assign_replica(id, home, false))
            }
            None if !was_private && self.is_advertised(id) => {
                at_home(Activity::Active(Channel::open(id))).map(|it| Assignment { is_advertised: true, ..it })
            }
            _ => None,
        }
    }

    /// Whether an open note says that the register was made private since it was last made public. A peer
    /// with a new disk gets that note back from any peer, and its private registers only from their members.
    fn is_marked_private(&self, id: &str) -> bool {
        let made_public = self.notes.about(id).find(|entry| !entry.channel.is_private() && entry.is_choice());
        self.choice_time(&pseudonym(id)) > made_public.map(|entry| entry.note.unix_ms)
    }

    /// Whether a private register lacks that note, although something would make it public without its
    /// private registers.
    pub(crate) fn lacks_private_mark(&self, id: &str) -> bool {
        let was_public = self.notes.about(id).any(|entry| !entry.channel.is_private() && entry.is_choice());
        (was_public || self.settings.is_advertised_shared || self.is_stated_public(id))
            && !self.is_marked_private(id)
    }

    fn choice_time(&self, id: &str) -> Option<u64> {
        self.notes.choice(id).map(|(entry, _)| entry.note.unix_ms)
    }

    /// Until the peer has caught up, it may lack the notes that keep a register from being shared.
    fn is_advertised(&self, id: &str) -> bool {
        let is_shared = self.notes.offer(&Channel::open(id), &self.view.uri).is_some();
        let is_marked = self.records.get(id).is_some_and(|record| record.advertise);
        self.settings.is_advertised_shared
            && id != SYSTEM_REGISTER
            && is_marked
            && self.known_roles.get(id) != Some(&Role::Replica)
            && (is_shared || self.notes.is_complete)
    }

    /// `is_public`: the open labels are used also without an offer, because the peer may refuse the label of
    /// open notes.
    fn assign_replica(&self, id: &str, home: &str, is_public: bool) -> Assignment {
        let open = Channel::open(id);
        let private = Channel::private(id, home);
        let share = self.view.shares.get(&private);
        let is_member = share.is_some_and(|it| it.is_member);
        let is_removed = share.is_some_and(|it| !it.is_member);
        let name = peer_name(home, &self.view.uri);
        let choice = self.notes.choice(id).map(|(_, choice)| choice);
        let is_unsubscribed = matches!(choice, Some(Choice::Unsubscribe { home: left }) if left == home)
            || is_removed && self.choice_time(&pseudonym(id)) > self.choice_time(id);
        let activity = if is_unsubscribed {
            Activity::Unsubscribed
        } else if is_member && self.notes.offer(&private, home).is_some() {
            Activity::Active(private)
        } else if self.notes.offer(&open, home).is_some() {
            Activity::Active(open)
        } else if is_member && !self.notes.has_stepped_down(&private, home) {
            Activity::Active(private)
        } else if share.is_some() || self.notes.has_stepped_down(&open, home) {
            Activity::Failed(format!(
                "{name} no longer shares this register with this peer: ask its administrator, or unsubscribe"
            ))
        } else if is_public {
            Activity::Active(open)
        } else {
            Activity::Waiting(format!("{name} has not offered this register to this peer"))
        };
        let chosen = match choice {
            Some(Choice::Subscribe { organisation, .. }) => organisation.clone(),
            _ => None,
        };
        let organisation = chosen.or_else(|| self.settings.organisation.clone());
        Assignment { organisation, ..Assignment::new(id, Role::Replica, home, activity) }
    }
}

/// The id under which a bridge stores a choice about a private register in the open: a home that it is
/// private, and a removed member that it has unsubscribed.
pub(crate) fn pseudonym(id: &str) -> String {
    sha256(format!("pseudonym {id}"))[..32].to_owned()
}

pub(crate) fn over_limit(role: Role) -> String {
    let (does, remedy) =
        if role == Role::Home { ("shares", "unshare") } else { ("copies", "unsubscribe from") };
    format!("a bridge {does} at most {BRIDGE_REGISTERS_MAX} registers: {remedy} another one first")
}
