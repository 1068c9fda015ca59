//! The plan, the offers and the status that follow from a bridge's settings, its notes and its peer's private
//! registers.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use sorcha_config::{BRIDGE_REGISTERS_MAX, RegisterHome};
use sorcha_proto::v1::PeerInfo;

use super::offers;
use super::plan::{Activity, Assignment, Planner, Role, pseudonym};
use super::rivals::{Overlap, Rival, find_rivals, is_acquainted};
use super::roles::KnownRoles;
use super::shared::{Observations, SharedRegister};
use super::status::{CopyState, RegisterStatus, State, StatusInputs, Visibility};
use crate::config::{Config, Sharing};
use crate::installation::services::{Register, SYSTEM_REGISTER};
use crate::network::channel::Channel;
use crate::network::messages::{Cause, Choice, Claim, Fork, Head, Note, NoteContent, Progress};
use crate::network::notes::{NoteEntry, Notes};
use crate::network::view::{PeerView, PrivateShare};

const ID: &str = "0f6d2c1e8b5a4d3f9e7c6b5a49382716";
const OWN: &str = "spiffe://example.org/net/paris";
const OTHER: &str = "spiffe://example.org/net/berlin";

/// What the bridge at [`OWN`] knows.
#[derive(Default)]
struct Inputs {
    settings: Sharing,
    view: PeerView,
    notes: Notes,
    records: BTreeMap<String, Register>,
    heartbeats: HashMap<String, u64>,
    now_unix_ms: u64,
    roles: KnownRoles,
    observed: Observations,
}

impl Inputs {
    fn new(settings: Sharing) -> Self {
        Self { settings, view: PeerView { uri: OWN.to_owned(), ..PeerView::default() }, ..Self::default() }
    }

    fn insert_note(&mut self, channel: Channel, origin: &str, content: NoteContent, is_ended: bool) {
        self.now_unix_ms += 1;
        let unix_ms = self.now_unix_ms;
        let origin = origin.to_owned();
        let note = Note { register: channel.register.clone(), unix_ms, is_ended, content };
        let entry =
            NoteEntry { channel, origin, note, published_unix_ms: unix_ms, received_unix_ms: unix_ms };
        assert!(self.notes.insert(entry, OWN));
    }

    fn choose(&mut self, channel: Channel, choice: Choice) {
        self.insert_note(channel, OWN, NoteContent::Choice(choice), false);
    }

    fn receive_offer(&mut self, channel: Channel, head: Head) {
        self.insert_note(channel, OTHER, NoteContent::Head(head), false);
    }

    fn end_public_offer(&mut self) {
        self.insert_note(Channel::open(ID), OTHER, NoteContent::Head(head(3)), true);
    }

    fn share_of(&mut self, home: &str) -> &mut PrivateShare {
        self.view.shares.entry(Channel::private(ID, home)).or_default()
    }

    fn advertise(&mut self, id: &str) {
        self.records
            .insert(id.to_owned(), Register { id: id.to_owned(), advertise: true, ..Register::default() });
    }

    fn plan(&self) -> Vec<Assignment> {
        Planner {
            settings: &self.settings,
            view: &self.view,
            notes: &self.notes,
            records: &self.records,
            known_roles: &self.roles.by_id,
        }
        .plan()
    }

    fn rivals(&self) -> Vec<Rival> {
        find_rivals(ID, &self.notes, &self.view, &self.heartbeats, self.now_unix_ms)
    }

    fn activity(&self) -> Activity {
        self.plan().remove(0).activity
    }

    /// The status of the first register, whose task has handled all three dockets that it knows of.
    fn status(&self) -> RegisterStatus {
        let register = SharedRegister::new(self.plan().remove(0));
        *register.observed.lock() =
            Observations { head: self.observed.head.or(Some(3)), ..self.observed.clone() };
        register.add_docket(2, 1, false);
        let config =
            Config { sharing: self.settings.clone(), heartbeat: Duration::from_secs(1), ..Config::default() };
        let inputs = StatusInputs {
            config: &config,
            view: &self.view,
            notes: &self.notes,
            heartbeats: &self.heartbeats,
            service_error: None,
            now_unix_ms: self.now_unix_ms,
        };
        inputs.describe(&register)
    }
}

fn listed_at(peer: &str) -> Vec<RegisterHome> {
    vec![RegisterHome { id: ID.to_owned(), peer: peer.to_owned() }]
}

fn head(height: u64) -> Head {
    Head { height, heartbeat_ms: 1_000, adds_blueprints: true, ..Head::default() }
}

fn public_from(home: &str) -> Inputs {
    Inputs::new(Sharing { public: listed_at(home), ..Sharing::default() })
}

#[test]
fn a_register_that_was_made_private_becomes_public_only_by_a_later_command() {
    let mut home = public_from("paris");
    let public = Activity::Active(Channel::open(ID));
    assert_eq!((home.plan()[0].role, &home.activity()), (Role::Home, &public));
    home.choose(Channel::open(ID), Choice::Share);
    home.choose(Channel::open(&pseudonym(ID)), Choice::Unshare);
    assert!(matches!(home.activity(), Activity::Failed(reason) if reason.contains("share --public")));
    home.choose(Channel::open(ID), Choice::Share);
    assert_eq!(home.activity(), public);
}

#[test]
fn nothing_is_published_while_a_register_has_a_member_that_the_settings_do_not_name() {
    let mut home = Inputs::new(Sharing { writers: listed_at("berlin"), ..Sharing::default() });
    assert!(matches!(home.activity(), Activity::Waiting(reason) if reason.contains("not created")));
    home.share_of(OWN).writers.insert(OTHER.to_owned());
    assert_eq!(home.activity(), Activity::Active(Channel::private(ID, OWN)));
    home.share_of(OWN).readers.insert("spiffe://example.org/net/rome".to_owned());
    assert!(matches!(home.activity(), Activity::Waiting(reason) if reason.contains("until rome is")));
}

#[test]
fn advertised_registers_wait_for_all_notes_and_the_limit_falls_on_them_first() {
    let mut home = Inputs::new(Sharing { is_advertised_shared: true, ..Sharing::default() });
    home.advertise(SYSTEM_REGISTER);
    for number in 0..BRIDGE_REGISTERS_MAX {
        home.advertise(&format!("{number:032x}"));
    }
    assert!(home.plan().is_empty());
    home.notes.is_complete = true;
    home.choose(Channel::open(ID), Choice::Share);
    let mut plan = home.plan();
    assert!(matches!(plan.pop().unwrap().activity, Activity::Failed(reason) if reason.contains("unshare")));
    assert_eq!((plan.len(), plan[0].id.as_str()), (BRIDGE_REGISTERS_MAX, ID));
    assert!(plan.iter().all(|assignment| assignment.channel().is_some()));
}

#[test]
fn a_copy_follows_its_home_from_public_to_private_until_it_is_removed() {
    let mut copy = Inputs::new(Sharing { subscriptions: listed_at("berlin"), ..Sharing::default() });
    assert!(matches!(copy.activity(), Activity::Waiting(reason) if reason.contains("has not offered")));
    copy.receive_offer(Channel::open(ID), head(3));
    copy.share_of(OTHER).is_member = true;
    assert_eq!(copy.activity(), Activity::Active(Channel::open(ID)));
    copy.receive_offer(Channel::private(ID, OTHER), head(3));
    assert_eq!(copy.activity(), Activity::Active(Channel::private(ID, OTHER)));
    copy.end_public_offer();
    copy.share_of(OTHER).is_member = false;
    assert!(copy.status().error.contains("berlin no longer shares"));
    copy.choose(Channel::open(ID), Choice::Unsubscribe { home: OTHER.to_owned() });
    assert_eq!(copy.status().state, State::Unsubscribed);
}

#[test]
fn a_private_offer_hides_the_public_one_and_is_listed_only_for_members() {
    let offered = |copy: &Inputs| -> Vec<(Visibility, bool)> {
        let listed = offers::list(&copy.notes, &copy.view, |_, _| false);
        listed.iter().map(|offer| (offer.sharing, offer.may_submit)).collect()
    };
    let mut copy = Inputs::new(Sharing::default());
    for channel in [Channel::open(SYSTEM_REGISTER), Channel::open(ID), Channel::private(ID, OTHER)] {
        copy.receive_offer(channel, head(3));
    }
    assert_eq!(offered(&copy), [(Visibility::Public, true)]);
    copy.share_of(OTHER).is_member = true;
    assert_eq!(offered(&copy), [(Visibility::Private, false)]);
    copy.share_of(OTHER).writers.insert(OWN.to_owned());
    assert_eq!(offered(&copy), [(Visibility::Private, true)]);
    copy.share_of(OTHER).is_member = false;
    copy.end_public_offer();
    assert!(offered(&copy).is_empty());
}

#[test]
fn a_copy_is_current_for_two_and_a_half_heartbeats_after_it_heard_its_home() {
    let mut copy = public_from("berlin");
    assert_eq!(copy.status().state, State::Unheard);
    copy.receive_offer(Channel::open(ID), head(3));
    copy.heartbeats.insert(OTHER.to_owned(), 10_000);
    for (now_unix_ms, state) in [(12_499, State::Current), (12_500, State::Unheard)] {
        copy.now_unix_ms = now_unix_ms;
        let status = copy.status();
        assert_eq!((status.state, status.home_heard_unix_ms), (state, 10_000));
    }
}

#[test]
fn a_copy_shows_what_its_home_reports() {
    let forked = |at| Head { fork: Some(Fork { at, is_exact: false }), ..head(3) };
    let mut copy = public_from("berlin");
    for (note, state, behind, error) in [
        (head(5), State::Behind, 2, ""),
        (forked(2), State::Failed, 0, "from docket 2 or an earlier one on"),
        // The copy has no docket of either side.
        (forked(3), State::Current, 0, ""),
        (Head { problem: "no disk".to_owned(), ..head(3) }, State::Failed, 0, "fixed there: no disk"),
    ] {
        copy.receive_offer(Channel::open(ID), note);
        let status = copy.status();
        assert_eq!((status.state, status.behind), (state, behind));
        assert!(status.error.contains(error), "{status:?}");
    }
}

#[test]
fn a_home_shows_what_its_copies_have_reported_in_the_last_three_days() {
    let mut home = public_from("paris");
    for (height, fork, state, behind, error) in [
        (1, None, CopyState::Behind, 2, ""),
        (3, None, CopyState::Current, 0, ""),
        (4, None, CopyState::Ahead, 0, "--from berlin"),
        (3, Some(Fork { at: 1, is_exact: true }), CopyState::Forked, 0, "from docket 1 on"),
    ] {
        let progress = Progress { home: OWN.to_owned(), height, fork, cause: Cause::Unknown };
        home.insert_note(Channel::open(ID), OTHER, NoteContent::Progress(progress), false);
        let status = home.status();
        assert_eq!((status.copies[0].state, status.copies[0].behind), (state, behind));
        assert_eq!(status.state == State::Current, error.is_empty());
        assert!(status.error.contains(error), "{status:?}");
    }
    home.now_unix_ms += 3 * 24 * 3_600_000 - 1;
    assert_eq!(home.status().copies.len(), 1);
    home.now_unix_ms += 1;
    assert!(home.status().copies.is_empty());
}

#[test]
fn a_copy_that_has_sealed_by_itself_is_advised_to_save_and_only_then_to_copy_again() {
    let mut copy = public_from("berlin");
    copy.receive_offer(Channel::open(ID), head(2));
    let record = Some(Register { height: 3, ..Register::default() });
    copy.observed =
        Observations { head: Some(2), cause: Cause::OwnValidator, record, ..Observations::default() };
    let status = copy.status();
    assert_eq!((status.forked_at, status.problems[0].code.as_str()), (Some(2), "CopySealedItself"));
    assert!(status.error.contains("own validator") && status.error.contains("gateway"), "{status:?}");
    assert_eq!(
        status.problems[0].command_line(),
        format!("sorcha-bridge save {ID} >> dockets-0f6d2c1e.jsonl")
    );
    let printed: RegisterStatus = serde_json::from_str(&serde_json::to_string(&status).unwrap()).unwrap();
    assert_eq!(printed.problems, status.problems);

    copy.observed.saved_record.clone_from(&copy.observed.record);
    assert_eq!(copy.status().problems[0].command_line(), format!("sorcha-bridge recopy {ID}"));
}

#[test]
fn a_home_stays_current_when_a_copy_has_sealed_by_itself() {
    let mut home = public_from("paris");
    let progress = Progress { home: OWN.to_owned(), height: 4, fork: None, cause: Cause::OwnValidator };
    home.insert_note(Channel::open(ID), OTHER, NoteContent::Progress(progress), false);
    let status = home.status();
    assert_eq!((status.state, status.copies[0].state), (State::Current, CopyState::Forked));
    assert_eq!(
        (status.problems[0].code.as_str(), status.problems[0].command_line().as_str()),
        ("CopyForked", "")
    );
}

#[test]
fn a_replaced_home_is_a_rival_only_once_it_is_heard_again() {
    let mut home = Inputs::new(Sharing::default());
    home.receive_offer(Channel::open(ID), head(3));
    home.heartbeats.insert(OTHER.to_owned(), home.now_unix_ms);
    home.choose(Channel::open(ID), Choice::Share);
    assert!(!home.rivals()[0].is_running);
    home.heartbeats.insert(OTHER.to_owned(), home.now_unix_ms + 1);
    assert!(home.rivals()[0].is_running);
    home.end_public_offer();
    assert!(home.rivals().is_empty());
}

#[test]
fn a_home_that_was_replaced_goes_on_sealing_and_is_advised_to_become_a_copy() {
    let mut home = Inputs::new(Sharing::default());
    home.choose(Channel::open(ID), Choice::Share);
    home.insert_note(Channel::open(ID), OWN, NoteContent::Head(head(3)), false);
    home.receive_offer(Channel::open(ID), head(3));
    let claim = Claim { rivals: vec![OWN.to_owned()], copied_until_unix_ms: 1, ..Claim::default() };
    home.insert_note(Channel::open(ID), OTHER, NoteContent::Claim(claim), false);
    let rival = home.rivals().remove(0);
    assert!(rival.is_running);
    home.observed.rivals.push((rival, Overlap { common: 2, differing: Some(3) }));
    let status = home.status();
    assert_eq!((status.state, status.holds_submissions), (State::Current, false));
    assert!(status.problems[0].message.ends_with("berlin, and they differ from docket 2 on."), "{status:?}");
    assert_eq!(status.problems[0].command_line(), format!("sorcha-bridge subscribe {ID} --from berlin"));
}

#[test]
fn a_private_home_answers_a_public_offer_only_from_its_former_home() {
    let mut home = Inputs::new(Sharing::default());
    let open = Channel::open(ID);
    home.choose(open.clone(), Choice::Share);
    home.insert_note(open.clone(), OWN, NoteContent::Head(head(3)), true);
    assert!(!is_acquainted(&home.notes, &open, OWN, OTHER));
    home.choose(open.clone(), Choice::Unsubscribe { home: OTHER.to_owned() });
    assert!(is_acquainted(&home.notes, &open, OWN, OTHER));
}

#[test]
fn a_copy_whose_subscription_is_lost_stays_a_copy_until_a_setting_makes_it_the_home() {
    let mut copy = public_from("berlin");
    copy.advertise(ID);
    let plan = copy.plan();
    copy.roles.update(OWN, &plan, Some(&copy.records));
    copy.roles.update(OWN, &[], Some(&copy.records));
    copy.settings = Sharing { is_advertised_shared: true, ..Sharing::default() };
    copy.notes.is_complete = true;
    assert!(copy.plan().is_empty());
    assert_eq!(copy.roles.role(ID, &copy.settings), Some(Role::Replica));
    assert_eq!(copy.roles.role(ID, &public_from("paris").settings), Some(Role::Home));
    copy.roles.update(OWN, &[], Some(&BTreeMap::new()));
    assert_eq!(copy.roles.role(ID, &copy.settings), None);
}

#[test]
fn the_home_of_a_quiet_private_register_was_last_heard_at_its_last_heartbeat() {
    let mut copy = Inputs::new(Sharing { subscriptions: listed_at("berlin"), ..Sharing::default() });
    copy.share_of(OTHER).is_member = true;
    copy.receive_offer(Channel::private(ID, OTHER), head(3));
    copy.view.peers.push(PeerInfo { linked: true, ..PeerInfo::default() });
    copy.heartbeats.insert(OTHER.to_owned(), 90_000);
    for now_unix_ms in [91_000, 99_000] {
        copy.now_unix_ms = now_unix_ms;
        let status = copy.status();
        assert_eq!((status.state, status.home_heard_unix_ms), (State::Unheard, 90_000));
        assert!(status.warnings[0].contains("since 1970-01-01T00:01:30Z"), "{status:?}");
    }
}
