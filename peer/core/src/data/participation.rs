//! Whether this peer takes part in a private register, or has left or suspended it.
//!
//! The register's owners decide which peers may be members. Taking part is each member's own decision, which
//! the owners cannot override (docs/internals/registers.md).

/// How this peer takes part in one private register. Stores save the numeric values, so they must not change.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Participation {
    /// The usual state: the register's declarations decide.
    #[default]
    Declared = 0,
    /// The administrator has had the register's transactions discarded.
    Left = 1,
    /// This peer had no room to record an erasure. It cannot tell which bodies it may still serve, so the
    /// store has set all transactions of the register aside.
    Suspended = 2,
    /// The administrator has ended a suspension. The register now has its own limit of erasures, instead of
    /// sharing the limit of its trust domain.
    Resumed = 3,
}

impl Participation {
    /// All values, by their number.
    pub const ALL: [Self; 4] = [Self::Declared, Self::Left, Self::Suspended, Self::Resumed];

    /// Whether this peer refuses the register, and serves nothing of it.
    pub fn is_withdrawn(self) -> bool {
        matches!(self, Self::Left | Self::Suspended)
    }

    /// Why this peer refuses the register with this full name, and what to do; `None` if it does not.
    pub fn describe_withdrawal(self, name: &str) -> Option<String> {
        match self {
            Self::Declared | Self::Resumed => None,
            Self::Left => Some(format!(
                "this peer has left the register: `sorcha-peer register rejoin {name}` fetches it from the members again"
            )),
            Self::Suspended => Some(format!(
                "suspended: this peer cannot follow an erasure, because the register's trust domain has reached its limit of erasures, and so \
                 serves nothing of the register; make room with `sorcha-peer register rejoin {name}`, or discard it with `sorcha-peer \
                 register leave {name} --force`"
            )),
        }
    }
}

/// What an administrator asks for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ParticipationChange {
    /// Leave, unless a submission to the register has not reached another member.
    Leave,
    /// Leave in any case.
    ForceLeave,
    /// Take part again after leaving, or after a suspension.
    Rejoin,
}
