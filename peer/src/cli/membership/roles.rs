//! Which roles in a private register count, given the removals from the network. No I/O.
//!
//! A register lists a removed member until an owner takes it out. Its roles count only if it was made a
//! member after its last removal.

use sorcha_peer_core::presence::name_of;
use sorcha_proto::v1::{RegisterHistoryEntry, RegisterInfo};
use sorcha_roster::Roster;

/// An owner's clock may date its reaction to a removal this much before the removal (guess).
const CLOCK_SKEW_MS: u64 = 60_000;

/// The roles of a member besides holding and reading.
#[derive(Debug, Clone, Copy)]
pub(super) struct MemberRoles {
    pub(super) is_writer: bool,
    pub(super) is_owner: bool,
}

impl MemberRoles {
    /// For a sentence.
    pub(super) const fn words(self) -> &'static str {
        match (self.is_writer, self.is_owner) {
            (false, false) => "member",
            (true, false) => "member and writer",
            (false, true) => "member and owner",
            (true, true) => "member, writer and owner",
        }
    }

    /// The options of `register add` that grant them, each after a space.
    pub(super) fn options(self) -> String {
        [if self.is_writer { " --writer" } else { "" }, if self.is_owner { " --owner" } else { "" }].concat()
    }
}

/// A register, read with the removals of a roster. Peers are SPIFFE URIs.
#[derive(Debug, Clone, Copy)]
pub(super) struct RegisterRoles<'a> {
    pub(super) register: &'a RegisterInfo,
    pub(super) roster: &'a Roster,
}

impl<'a> RegisterRoles<'a> {
    /// The roles of a peer that count now.
    pub(super) fn of(self, peer: &str) -> Option<MemberRoles> {
        let grant = self.last_change(peer, "member").filter(|change| change.action == "granted")?;
        self.removed_at(peer).is_none_or(|removed| grant.at_unix_ms > removed).then(|| self.until(peer, None))
    }

    /// The roles that a peer has lost through its last removal from the network. With them comes whether that
    /// is certain: an owner may have taken the peer out just before.
    pub(super) fn lost_by(self, peer: &str) -> Option<(MemberRoles, bool)> {
        let last = self.last_change(peer, "member")?;
        let removed = self.removed_at(peer)?;
        if last.action == "granted" {
            return (last.at_unix_ms <= removed).then(|| (self.until(peer, None), true));
        }
        (last.at_unix_ms.saturating_add(CLOCK_SKEW_MS) >= removed)
            .then(|| (self.until(peer, Some(last.number)), last.at_unix_ms >= removed))
    }

    /// The names of the members whose roles count.
    pub(super) fn members(self) -> Vec<&'a str> {
        self.names(&self.register.members)
    }

    /// The names of the owners whose roles count.
    pub(super) fn owners(self) -> Vec<&'a str> {
        self.names(&self.register.owners)
    }

    /// The name of the owner that has claimed the register since the peer's last removal from the network.
    /// Only a claim or the founding makes a peer an owner by its own signature.
    pub(super) fn claimant_since_removal(self, peer: &str) -> Option<&'a str> {
        let removed = self.removed_at(peer)?;
        let mut grants = self.register.owners.iter().filter_map(|owner| self.last_change(owner, "owner"));
        let claim = grants.find(|it| it.by == it.peer && it.number > 1 && it.at_unix_ms >= removed)?;
        Some(name_of(&claim.peer))
    }

    /// Whether a manifest decides about the members. Its operator is an owner without being a member.
    pub(super) fn is_of_operator(self) -> bool {
        self.register.owners.iter().any(|owner| !self.register.members.contains(owner))
    }

    fn names(self, peers: &'a [String]) -> Vec<&'a str> {
        peers.iter().filter(|peer| self.of(peer).is_some()).map(|peer| name_of(peer)).collect()
    }

    /// The roles that the register lists, or listed until the declaration with this number.
    fn until(self, peer: &str, number: Option<u32>) -> MemberRoles {
        let had = |role| {
            self.last_change(peer, role).is_some_and(|it| it.action == "granted" || Some(it.number) == number)
        };
        MemberRoles { is_writer: had("writer"), is_owner: had("owner") }
    }

    fn last_change(self, peer: &str, role: &str) -> Option<&'a RegisterHistoryEntry> {
        self.register.history.iter().rfind(|change| change.peer == peer && change.role == role)
    }

    fn removed_at(self, peer: &str) -> Option<u64> {
        u64::try_from(self.roster.last_removal(name_of(peer))?.as_millisecond()).ok()
    }
}
