//! The conditions of a private register that get a warning.

/// What a warning is about. A condition comes before those that it causes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum RegisterCondition {
    Suspended,
    NameConflict,
    Claimed,
    RolesEnded,
    NoOwner,
    SingleHolder,
    MemberLeft,
    /// All members have a `retention.privateAge` below the register's retention.
    NoFullMember,
    /// Members refuse each other's member lists.
    Disagreement,
    RemovalAwaitsRestore,
    RemovalWaits,
    Unlinked,
    /// This peer has left the register, or was removed from it.
    NotMember,
    Quarantined,
    OwnerAway,
}

/// A condition, and its description for people.
#[derive(Debug)]
pub(crate) struct RegisterWarning {
    pub(crate) condition: RegisterCondition,
    pub(crate) text: String,
}

impl RegisterCondition {
    /// A warning about this condition.
    pub(super) fn warn(self, text: impl Into<String>) -> RegisterWarning {
        RegisterWarning { condition: self, text: text.into() }
    }

    /// False if the condition is intended, or if the problem about the quarantine or about an absent peer
    /// covers it.
    pub(crate) fn is_problem(self) -> bool {
        !matches!(self, Self::NotMember | Self::Quarantined | Self::OwnerAway)
    }
}
