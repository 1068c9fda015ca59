//! Decides when a peer that the manifest has taken out of a private register may lose its membership. A
//! removed member gives nothing to the other members, so a member that stays, an *heir*, must first have the
//! register's transactions.

use sorcha_registers::{Declaration, Edit, Role, Roles};

use crate::model::registers::HeldRegister;

pub(crate) struct Handover<'a> {
    /// The register's present declaration.
    pub(crate) merged: &'a Declaration,
    /// The members and roles that the manifest asks for.
    pub(crate) wanted: &'a Edit,
    /// The peers that have reported on the register, by URI.
    pub(crate) holders: &'a [(&'a str, &'a HeldRegister)],
}

impl Handover<'_> {
    /// The roles that the member `leaving` keeps for now; `None` if it can be removed.
    pub(crate) fn roles_to_keep(&self, leaving: &str) -> Option<Roles> {
        let report = self.holders.iter().find(|(uri, _)| *uri == leaving).map(|(_, held)| *held);
        let mut has_heir = false;
        for (uri, held) in self.holders {
            if !(held.is_member
                && self.wanted.members.contains_key(*uri)
                && self.merged.has(uri, Role::Member))
            {
                continue;
            }
            let is_senior = self.member_since(uri) <= self.member_since(leaving);
            // A member that has restarted cannot catch up while all other members are away.
            let is_alone_with_history = is_senior && !held.is_linked && !held.last_numbers.is_empty();
            if !held.is_caught_up && !is_alone_with_history {
                continue;
            }
            if report.map_or(is_senior, |report| self.has_all_of(held, is_senior, report)) {
                return None;
            }
            has_heir = true;
        }
        // A writer stops first, so that an heir can catch up with it. Without an heir, its last transactions
        // would reach no member before its removal made them void.
        Some(Roles { is_writer: self.merged.has(leaving, Role::Writer) && !has_heir, is_owner: false })
    }

    /// The number of the declaration that has added a member.
    fn member_since(&self, uri: &str) -> Option<u32> {
        self.merged.changes(uri, Role::Member).last().map(|grant| grant.number)
    }

    /// `is_senior`: the heir has been a member for at least as long as the leaving one.
    fn has_all_of(&self, heir: &HeldRegister, is_senior: bool, leaving: &HeldRegister) -> bool {
        // A writer that stays delivers its own transactions.
        let stays = |writer: &str| self.wanted.members.get(writer).is_some_and(|roles| roles.is_writer);
        let has_last =
            leaving.last_numbers.iter().filter(|(writer, _)| !stays(writer)).all(|(writer, last)| {
                heir.last_numbers.get(writer).copied() >= Some(*last).min(self.merged.last_valid(writer))
            });
        let has_as_many = heir.transactions >= leaving.transactions;
        // A new member may have the last transaction before the earlier ones, and never gets an expired one.
        let may_have_expired =
            self.merged.retention.age_ms.is_some() || self.merged.expired_before_unix_ms > 0;
        has_last && (is_senior || has_as_many) || may_have_expired && has_as_many
    }
}
