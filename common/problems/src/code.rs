//! The table of all problem codes. Users mute problems and write alerts by these names, so a code is never
//! renamed. Each code has a runbook in docs/runbooks.md.

use std::fmt;
use std::time::Duration;

/// How urgent a problem is.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Severity {
    /// The peer works, but needs attention.
    #[default]
    Warning,
    /// Transactions are refused, lost or not exchanged, or will be very soon.
    Error,
}

impl Severity {
    /// The word used in the API, in metrics and in output.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Warning => "warning",
            Self::Error => "error",
        }
    }

    /// The reverse of [`Self::as_str`].
    pub fn parse(word: &str) -> Option<Self> {
        [Self::Warning, Self::Error].into_iter().find(|severity| severity.as_str() == word)
    }
}

/// One row of the table.
struct Definition {
    name: &'static str,
    severity: Severity,
    appears_after_s: u64,
    clears_after_s: u64,
    description: &'static str,
}

macro_rules! codes {
    ($($code:ident, $severity:ident, $appears:literal, $clears:literal, $description:literal;)*) => {
        /// The kind of a problem.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum Code {
            $(#[doc = $description] $code,)*
        }

        impl Code {
            /// All codes.
            pub const ALL: &[Self] = &[$(Self::$code,)*];

            const fn definition(self) -> Definition {
                match self {
                    $(Self::$code => Definition {
                        name: stringify!($code),
                        severity: Severity::$severity,
                        appears_after_s: $appears,
                        clears_after_s: $clears,
                        description: $description,
                    },)*
                }
            }
        }
    };
}

// Code, usual severity, seconds until it appears, seconds until it clears, description. The delays are
// guesses: a minute is longer than the restart of a peer, and the longer delays outlast a burst of load. Some
// rules have a time of their own, such as the age of a transaction.
codes! {
    PeerAway,                 Warning,  60,  0, "A peer of the network cannot be reached.";
    NoLinks,                  Error,    60,  0, "A peer is not connected to any other peer.";
    FewLinks,                 Warning, 300,  0, "A peer cannot connect to some peers that are running.";
    PartnerNotLinked,         Warning,  60,  0, "No peer of a partner can be reached.";
    PeerTooOld,               Error,     0,  0, "A peer runs a release that is too old to link with.";
    PeerRemoved,              Error,     0,  0, "A peer that was removed from its network is still running.";
    PeerBanned,               Error,     0,  0, "Other peers have banned a peer.";
    PeerDrained,              Warning,  60,  0, "A peer was drained, and refuses submissions.";
    PeerStuck,                Error,     0,  0, "The main loop of a peer does not respond.";
    PeerOverloaded,           Warning, 300, 30, "A peer cannot keep up with its load.";
    DuplicateIdentity,        Error,     0,  0, "Two processes run as the same peer.";
    ClockWrong,               Warning,   0,  0, "The clock of a peer is wrong.";
    ConfigFaulty,             Warning,   0,  0, "A setting or a file is ignored, or is probably a mistake.";
    StoreRefuses,             Error,     0,  5, "A peer cannot store transactions.";
    DiskNearlyFull,           Warning,   0,  5, "The disk of a peer is nearly full.";
    DiskDamaged,              Warning,   0,  0, "The disk of a peer has changed or lost data, or cannot be read or written.";
    TransactionsNotDelivered, Warning,   0,  0, "Transactions exist only on the peer that accepted them.";
    DeliveryAwaited,          Warning,  60,  0, "A peer keeps transactions beyond its retention, because the peers that should keep them are away.";
    TransactionsQuarantined,  Warning,   0,  0, "Transactions are set aside because their signer is not trusted.";
    TransactionsMissed,       Warning,   0,  0, "Retention removed transactions before a peer could fetch them.";
    CertificateInvalid,       Error,     0,  0, "A peer has no certificate that other peers accept.";
    CertificateEnds,          Warning,   0,  0, "A certificate has not been renewed in time.";
    AuthorityEnds,            Warning,   0,  0, "A certificate authority expires soon.";
    TooFewIssuers,            Warning,   0,  0, "Fewer than two machines can renew certificates.";
    RemovalUnfinished,        Warning,   0,  0, "The removal of a machine needs another step.";
    SenderRefused,            Warning,   0,  0, "A peer keeps refusing what a sender posts.";
    CursorParked,             Warning,   0,  0, "An application has parked transactions that keep failing.";
    CursorStuck,              Warning,   0,  5, "Failing transactions or consumers keep a cursor from advancing.";
    CursorBehind,             Warning,   0,  0, "An application has stopped reading, or does not keep up.";
    RegisterSingleHolder,     Warning,   0,  0, "A private register exists on only one disk.";
    RegisterNotShared,        Warning,  60,  0, "The members of a private register do not all exchange its transactions.";
    RegisterConflict,         Warning,   0,  0, "The name or the ownership of a private register is in dispute.";
    RegisterChangeBlocked,    Warning,  60,  0, "The members of a private register cannot be changed, or a change does not finish.";
    BackupFails,              Warning,   0,  0, "A backup fails or is overdue.";
    BackupNotWhole,           Warning,   0,  0, "A backup or a restore lacks data, or a backup holds data that it should not.";
    LocalProblem,             Warning,   0,  0, "A peer has a problem that it shows only to its own administrator.";
    NetworkDegraded,          Error,     0,  0, "The operator cannot make a network match its manifest.";
    ChangeStuck,              Warning,  60,  0, "A rollout, a scale-down or another change by the operator does not finish.";
    OperatorAway,             Error,     0,  0, "No operator manages a network.";
}

impl Code {
    /// The name used in the API, in metrics and in output.
    pub const fn as_str(self) -> &'static str {
        self.definition().name
    }

    /// The code with this name, ignoring case. A peer of a later version may report codes that are unknown
    /// here.
    pub fn parse(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|code| code.as_str().eq_ignore_ascii_case(name))
    }

    /// The usual severity. A single problem may have the other one.
    pub const fn severity(self) -> Severity {
        self.definition().severity
    }

    /// How long the cause must last before the problem is shown.
    pub const fn appears_after(self) -> Duration {
        Duration::from_secs(self.definition().appears_after_s)
    }

    /// How long the cause must be gone before the problem is no longer shown.
    pub const fn clears_after(self) -> Duration {
        Duration::from_secs(self.definition().clears_after_s)
    }

    /// One general sentence without any names.
    pub const fn description(self) -> &'static str {
        self.definition().description
    }

    /// The problems that explain this one if they have the same subject, the deepest cause first.
    pub(crate) fn causes(self) -> &'static [Self] {
        /// Why a peer may lack links. A code in this list is explained only by those before it.
        const DISCONNECTED: &[Code] = &[
            Code::PeerRemoved,
            Code::PeerTooOld,
            Code::CertificateInvalid,
            Code::PeerBanned,
            Code::PeerStuck,
            Code::DuplicateIdentity,
            Code::NetworkDegraded,
            Code::NoLinks,
            Code::PeerAway,
        ];
        match self {
            Self::CertificateInvalid | Self::PeerBanned | Self::PeerDrained => &[Self::PeerRemoved],
            Self::CertificateEnds => &[Self::PeerRemoved, Self::CertificateInvalid],
            Self::NoLinks | Self::PeerAway | Self::FewLinks => {
                DISCONNECTED.split(|code| *code == self).next().unwrap_or_default()
            }
            Self::DiskNearlyFull | Self::PeerOverloaded => &[Self::StoreRefuses],
            Self::CursorBehind => &[Self::CursorStuck],
            _ => &[],
        }
    }
}

impl fmt::Display for Code {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.pad(self.as_str())
    }
}
