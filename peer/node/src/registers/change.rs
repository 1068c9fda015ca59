//! A requested change of a private register. `to_edit` resolves the names and patterns in the request, and
//! computes the members and roles after the change, which `editor` signs. No I/O.

use std::collections::BTreeSet;
use std::time::Duration;

use sorcha_peer_core::event::StoreFault;
use sorcha_peer_core::types::PeerId;
use sorcha_registers::{Declaration, Edit, EditError, PeerPattern, Role, Roles, trust_domain_of};
use sorcha_text::excerpt;
use tokio::task::JoinError;

use crate::handle::Stopped;

/// A change of a private register. Peers are names, SPIFFE URIs or patterns.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RegisterChange {
    /// Founds the register. This peer is always a member and an owner; writers and owners become members.
    Create {
        /// They hold and read it.
        members: Vec<String>,
        /// They publish in it; `None`: all members.
        writers: Option<Vec<String>>,
        /// They change it.
        owners: Vec<String>,
        /// How long transactions are kept; `None`: for ever.
        retention_age: Option<Duration>,
    },
    /// Makes peers members. Roles that they have stay.
    Add {
        /// Patterns are resolved against the known peers.
        peers: Vec<String>,
        is_writer: bool,
        is_owner: bool,
    },
    /// Takes a role from members.
    Remove {
        /// Patterns are resolved against the members.
        peers: Vec<String>,
        /// [`Role::Member`] takes all roles.
        role: Role,
        /// Does not wait for absent members. The writer's transactions that only they hold become void.
        force: bool,
    },
    /// Sets how long transactions are kept; `None`: for ever.
    SetRetention(Option<Duration>),
}

/// Why a register was not changed. Each text is a whole sentence.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub enum RegisterError {
    Invalid(String),
    /// This peer knows no register of that name.
    NotFound(String),
    /// This peer already knows a register of that name.
    Exists(String),
    NotAllowed(String),
    NotReady(String),
    /// The declaration could not be signed or stored.
    Failed(String),
    #[error("the peer is shutting down")]
    Stopped,
}

impl From<Stopped> for RegisterError {
    fn from(Stopped: Stopped) -> Self {
        Self::Stopped
    }
}

impl From<JoinError> for RegisterError {
    fn from(_: JoinError) -> Self {
        Self::Stopped
    }
}

impl From<StoreFault> for RegisterError {
    fn from(fault: StoreFault) -> Self {
        Self::Failed(fault.to_string())
    }
}

impl From<EditError> for RegisterError {
    fn from(error: EditError) -> Self {
        match error {
            EditError::NotAnOwner { .. } | EditError::Ownerless { .. } | EditError::OfOperator { .. } => {
                Self::NotAllowed(error.to_string())
            }
            _ => Self::Invalid(error.to_string()),
        }
    }
}

/// The peers that a change may name.
#[derive(Debug)]
pub(super) struct Candidates<'a> {
    /// The URI of this peer.
    pub(super) own: &'a str,
    /// The URIs of the other known peers; needed only if [`RegisterChange::needs_known_peers`].
    pub(super) known: Vec<String>,
    /// Peers that are revoked, banned by the configuration, or removed from the network.
    pub(super) excluded: BTreeSet<PeerId>,
}

impl RegisterChange {
    /// Whether it has a pattern that is resolved against the known peers.
    pub(super) fn needs_known_peers(&self) -> bool {
        let has_pattern = |peers: &[String]| peers.iter().any(|peer| peer.contains('*'));
        match self {
            Self::Create { members, writers, owners, .. } => {
                has_pattern(members) || has_pattern(owners) || writers.as_deref().is_some_and(has_pattern)
            }
            Self::Add { peers, .. } => has_pattern(peers),
            Self::Remove { .. } | Self::SetRetention(_) => false,
        }
    }

    /// The members, roles and retention after this change is applied to the current declaration, `now`.
    pub(super) fn to_edit(
        &self,
        now: &Declaration,
        candidates: &Candidates<'_>,
    ) -> Result<Edit, RegisterError> {
        let mut edit = Edit::of(now);
        let mut grant = |peers: &[String], is_writer: bool, is_owner: bool| {
            for peer in candidates.resolve(peers, &now.network)? {
                let roles = edit.members.entry(peer).or_default();
                roles.is_writer |= is_writer;
                roles.is_owner |= is_owner;
            }
            Ok::<_, RegisterError>(())
        };
        match self {
            Self::Add { peers, .. } | Self::Remove { peers, .. } if peers.is_empty() => {
                return Err(RegisterError::Invalid("no peer is named: name at least one".to_owned()));
            }
            Self::Create { members, writers, owners, retention_age } => {
                let all_write = writers.is_none();
                grant(members, all_write, false)?;
                grant(writers.as_deref().unwrap_or_default(), true, false)?;
                grant(owners, all_write, true)?;
                let own = edit.members.entry(candidates.own.to_owned()).or_default();
                *own = Roles { is_writer: own.is_writer || all_write, is_owner: true };
                edit.retention_age_ms = retention_age.map(to_ms);
            }
            Self::Add { peers, is_writer, is_owner } => grant(peers, *is_writer, *is_owner)?,
            Self::Remove { peers, role, .. } => {
                for peer in resolve_members(peers, now, candidates.own)? {
                    match (role, edit.members.get_mut(peer)) {
                        (Role::Writer, Some(roles)) => roles.is_writer = false,
                        (Role::Owner, Some(roles)) => roles.is_owner = false,
                        _ => {
                            edit.members.remove(peer);
                        }
                    }
                }
            }
            Self::SetRetention(age) => edit.retention_age_ms = age.map(to_ms),
        }
        Ok(edit)
    }
}

impl Candidates<'_> {
    /// The URIs of the peers that are named. A peer that is named in full need not be known yet.
    fn resolve(&self, given: &[String], network: &str) -> Result<Vec<String>, RegisterError> {
        let mut uris = Vec::new();
        for given in given {
            let pattern = parse_pattern(given, self.own, network)?;
            let mut found = pattern.resolve(self.known.iter().map(String::as_str).chain([self.own]));
            found.retain(|uri| !self.excluded.contains(&PeerId::of_uri(uri)));
            if found.is_empty() {
                return Err(RegisterError::Invalid(match pattern.exact() {
                    Some(uri) => {
                        format!("{uri} is revoked, banned or removed from the network: name another peer")
                    }
                    None => format!(
                        "'{}' matches no peer that this peer knows: see `sorcha-peer peers`, or name the peer without *",
                        excerpt(given)
                    ),
                }));
            }
            uris.extend(found.into_iter().map(str::to_owned));
        }
        Ok(uris)
    }
}

/// The URIs of the members that are named. A former member may be named in full, so that a removal can be
/// repeated, and by a pattern while its removal is pending.
pub(super) fn resolve_members<'a>(
    given: &[String],
    now: &'a Declaration,
    own: &str,
) -> Result<Vec<&'a str>, RegisterError> {
    let mut uris = Vec::new();
    for given in given {
        let pattern = parse_pattern(given, own, &now.network)?;
        let is_named = |uri: &&str| {
            pattern.matches(uri)
                && (pattern.exact().is_some()
                    || now.has(uri, Role::Member)
                    || now.pending_removal(uri).is_some())
        };
        let before = uris.len();
        uris.extend(now.peers().filter(is_named));
        if uris.len() == before {
            let given = excerpt(given);
            let name = &now.name;
            return Err(RegisterError::Invalid(format!(
                "'{given}' matches no member of register {name}: see `sorcha-peer register show {name}`"
            )));
        }
    }
    Ok(uris)
}

fn parse_pattern(given: &str, own: &str, network: &str) -> Result<PeerPattern, RegisterError> {
    PeerPattern::parse(given, trust_domain_of(own), network)
        .map_err(|error| RegisterError::Invalid(error.to_string()))
}

fn to_ms(age: Duration) -> u64 {
    u64::try_from(age.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    const OWN: &str = "spiffe://one.test/net/office";

    fn uri(name: &str) -> String {
        format!("spiffe://one.test/net/{name}")
    }

    fn list(peers: &[&str]) -> Vec<String> {
        peers.iter().map(ToString::to_string).collect()
    }

    fn apply(now: &Declaration, change: &RegisterChange) -> Result<Declaration, RegisterError> {
        let known = ["berlin-0", "berlin-1", "berlin-2", "paris"].map(uri).to_vec();
        let excluded = BTreeSet::from([PeerId::of_uri(&uri("berlin-2"))]);
        let edit = change.to_edit(now, &Candidates { own: OWN, known, excluded })?;
        Ok(now.edited(&edit, OWN, 1)?)
    }

    fn create(members: &[&str], writers: Option<&[&str]>) -> Result<Declaration, RegisterError> {
        let members = list(members);
        let writers = writers.map(list);
        let change = RegisterChange::Create { members, writers, owners: Vec::new(), retention_age: None };
        apply(&Declaration::founded("net", "one.test/orders", OWN, [1; 16]), &change)
    }

    fn names(declaration: &Declaration, role: Role) -> Vec<&str> {
        declaration.with_role(role).map(sorcha_peer_core::presence::name_of).collect()
    }

    #[test]
    fn patterns_name_the_known_peers_that_are_not_shut_out_and_the_founder_owns() {
        let all = create(&["berlin-*", "rome"], None).unwrap();
        assert_eq!(names(&all, Role::Member), ["berlin-0", "berlin-1", "office", "rome"]);
        assert_eq!(names(&all, Role::Writer), names(&all, Role::Member));
        assert_eq!(names(&all, Role::Owner), ["office"]);
        let chosen = create(&["berlin-0"], Some(&["paris"])).unwrap();
        assert_eq!(names(&chosen, Role::Member), ["berlin-0", "office", "paris"]);
        assert_eq!(names(&chosen, Role::Writer), ["paris"]);
    }

    #[test]
    fn a_name_that_matches_nothing_is_an_error() {
        for (peer, expected) in
            [("rome-*", "matches no peer"), ("berlin-2", "is revoked"), ("a b", "is not a valid peer name")]
        {
            let error = create(&[peer], None).unwrap_err();
            assert!(matches!(&error, RegisterError::Invalid(text) if text.contains(expected)), "{error}");
        }
    }

    #[test]
    fn a_removal_can_be_repeated_but_a_mistyped_one_fails() {
        let remove = |peer: &str, role| RegisterChange::Remove { peers: list(&[peer]), role, force: false };
        let first = create(&["berlin-*"], None).unwrap();
        let read_only = apply(&first, &remove("berlin-*", Role::Writer)).unwrap();
        assert_eq!(names(&read_only, Role::Member), names(&first, Role::Member));
        assert_eq!(names(&read_only, Role::Writer), ["office"]);
        let second = apply(&first, &remove("berlin-0", Role::Member)).unwrap();
        let third = apply(&second, &remove("berlin-0", Role::Member)).unwrap();
        assert_eq!(names(&third, Role::Member), ["berlin-1", "office"]);
        assert!(matches!(apply(&third, &remove("berlin0", Role::Member)), Err(RegisterError::Invalid(_))));
    }
}
