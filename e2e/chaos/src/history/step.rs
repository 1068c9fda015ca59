//! What can happen in a history: mishaps, and the actions of administrators.

use std::fmt;
use std::mem::discriminant;

use serde::{Deserialize, Serialize};

use crate::cast::{Firm, Peer, Register};

/// One step of a history. A step that does not apply at its time is skipped, so any sublist of a history is
/// valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Step {
    /// A mishap begins, and ends after `seconds`.
    Mishap {
        mishap: Mishap,
        seconds: u64,
    },
    Action(Action),
    /// The commands of an action are typed at the office and at the depot at the same moment.
    Twice(Action),
}

/// Something that goes wrong for a while. Each mishap has a beginning and an end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "kebab-case")]
pub(crate) enum Mishap {
    /// The peer gets SIGKILL, and starts again at the end.
    Kill { peer: Peer },
    /// The peer gets SIGTERM, and starts again at the end.
    Stop { peer: Peer },
    /// The peer gets SIGSTOP, and SIGCONT at the end.
    Freeze { peer: Peer },
    /// The peer reaches no other peer, but still answers its applications.
    Cut { peer: Peer },
    /// No traffic passes between the office and the depot.
    Partition,
    /// The router of shop1 and shop2 passes nothing. It applies only if they share a LAN.
    LineDown,
    /// Another file takes all free room on the peer's disk.
    FullDisk { peer: Peer },
    /// The peer is killed, and starts again at the end with its identity and an empty store.
    LostDisk { peer: Peer },
    /// The peer's disk is copied, and the peer runs on. At the end, the peer is killed and starts from the
    /// copy.
    RestoredDisk { peer: Peer },
    /// Reads of the peer's store fail, although no byte changes.
    ReadErrors { peer: Peer },
    /// The peer's wall clock is ahead, or behind if the offset is negative.
    WrongClock { peer: Peer, offset_seconds: i64 },
    /// The backup writer gets SIGKILL, and starts again at the end.
    KillBackup,
    /// The backup's volume is unmounted, which leaves an empty directory.
    UnmountBackup,
    /// One file of the backup is deleted for good. `pick`, modulo the number of files, says which.
    LostBackupFile { pick: usize },
}

impl Mishap {
    /// Whether two mishaps cannot last at the same time, because the end of one would disturb the other.
    pub(crate) fn conflicts_with(self, other: Self) -> bool {
        let takes_disk = |mishap| {
            matches!(mishap, Self::FullDisk { .. } | Self::LostDisk { .. } | Self::RestoredDisk { .. })
        };
        let is_alike = discriminant(&self) == discriminant(&other) || (takes_disk(self) && takes_disk(other));
        is_alike && self.peer() == other.peer()
    }

    /// The peer that the mishap strikes, if it strikes a single one.
    pub(crate) fn peer(self) -> Option<Peer> {
        match self {
            Self::Kill { peer }
            | Self::Stop { peer }
            | Self::Freeze { peer }
            | Self::Cut { peer }
            | Self::FullDisk { peer }
            | Self::LostDisk { peer }
            | Self::RestoredDisk { peer }
            | Self::ReadErrors { peer }
            | Self::WrongClock { peer, .. } => Some(peer),
            Self::Partition
            | Self::LineDown
            | Self::KillBackup
            | Self::UnmountBackup
            | Self::LostBackupFile { .. } => None,
        }
    }
}

/// Something that an administrator does. `at` is the peer on whose machine the command runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "kebab-case")]
pub(crate) enum Action {
    /// Invites a shop that has not joined yet, and joins it.
    Invite {
        at: Peer,
        peer: Peer,
    },
    /// Removes a peer from Acme's network.
    Remove {
        at: Peer,
        peer: Peer,
    },
    Readmit {
        at: Peer,
        peer: Peer,
    },
    /// Waits until a readmitted peer is connected, has its roles again, and has published with them.
    AwaitReturn {
        peer: Peer,
    },
    /// Bans a peer until the ban expires.
    Ban {
        at: Peer,
        peer: Peer,
        seconds: u64,
    },
    /// Gives a peer a role in a private register.
    Grant {
        at: Peer,
        register: Register,
        peer: Peer,
        role: Role,
    },
    /// Takes a role from a peer. With `force`, the administrator insists if the product refuses.
    Revoke {
        at: Peer,
        register: Register,
        peer: Peer,
        role: Role,
        force: bool,
    },
    /// Erases a few recent transactions, among them parked ones. `pick` seeds the choice.
    Erase {
        at: Peer,
        register: Register,
        pick: u64,
    },
    /// Takes the right to read a register from a firm's applications, until it is given back or the run
    /// becomes calm.
    WithdrawRight {
        firm: Firm,
        register: Register,
    },
    RestoreRight {
        firm: Firm,
        register: Register,
    },
    /// Changes the number of the bank's peers.
    Scale {
        peers: usize,
    },
    /// Replaces the bank's CA.
    Rotate,
    /// Restarts a peer of the latest release with the programs under test.
    Upgrade {
        peer: Peer,
    },
    /// Lets a week pass on all wall clocks, so that certificates are renewed and expire.
    PassWeek,
    /// Verifies the backup, drills it, and recovers the network from it on a spare machine.
    Drill,
    /// Restores the backup into a running peer.
    Restore {
        peer: Peer,
    },
    /// Reads the status of a peer, and does what it advises.
    FollowAdvice {
        peer: Peer,
    },
    /// Makes a slip at a member of a private register.
    Slip {
        at: Peer,
        register: Register,
        slip: Slip,
    },
    /// Corrects the register name of the consumers that have a typo. Only a history with this step has such
    /// consumers.
    CorrectTypo,
    /// Tries some destructive commands with `--dry-run`. `pick` seeds the choice.
    DryRun {
        at: Peer,
        register: Register,
        pick: u64,
    },
}

/// A mistake that the product must refuse, or make harmless.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Slip {
    OmitToken,
    MisnameRegister,
    ReuseKey,
    OmitUnit,
    MisspellBan,
    PipeCursor,
    LeaveTogether,
    SkipConfirmation,
    MisnameExport,
}

impl Slip {
    pub(crate) const ALL: [Self; 9] = [
        Self::OmitToken,
        Self::MisnameRegister,
        Self::ReuseKey,
        Self::OmitUnit,
        Self::MisspellBan,
        Self::PipeCursor,
        Self::LeaveTogether,
        Self::SkipConfirmation,
        Self::MisnameExport,
    ];

    /// Whether the firm's administrator can make this slip. The bank's peers need no token, and the operator
    /// writes their files and creates their registers.
    pub(crate) fn is_possible_in(self, firm: Firm) -> bool {
        firm == Firm::Acme || !matches!(self, Self::OmitToken | Self::MisspellBan | Self::LeaveTogether)
    }
}

/// A peer's role in a private register.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Role {
    Member,
    Writer,
    Owner,
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Mishap { mishap, seconds } => write!(f, "{mishap} ({seconds} s)"),
            Self::Action(action) => write!(f, "{action}"),
            Self::Twice(action) => write!(f, "{action}, and the other issuer does so at once"),
        }
    }
}

impl fmt::Display for Mishap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Kill { peer } => write!(f, "{peer} is killed"),
            Self::Stop { peer } => write!(f, "{peer} is shut down"),
            Self::Freeze { peer } => write!(f, "{peer} freezes"),
            Self::Cut { peer } => write!(f, "{peer} is cut off from the other peers"),
            Self::Partition => write!(f, "office and depot are cut off from each other"),
            Self::LineDown => write!(f, "the line of shop1 and shop2 is down"),
            Self::FullDisk { peer } => write!(f, "the disk of {peer} is full"),
            Self::LostDisk { peer } => write!(f, "{peer} loses its store"),
            Self::RestoredDisk { peer } => write!(f, "the disk of {peer} is copied, and later restored"),
            Self::ReadErrors { peer } => write!(f, "the disk of {peer} has read errors"),
            Self::WrongClock { peer, offset_seconds } => {
                write!(f, "the clock of {peer} is wrong by {offset_seconds:+} s")
            }
            Self::KillBackup => write!(f, "the backup writer is killed"),
            Self::UnmountBackup => write!(f, "the backup's volume is unmounted"),
            Self::LostBackupFile { .. } => write!(f, "a file of the backup is lost"),
        }
    }
}

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Invite { at, peer } => write!(f, "{at} invites {peer}"),
            Self::Remove { at, peer } => write!(f, "{at} removes {peer} from the network"),
            Self::Readmit { at, peer } => write!(f, "{at} readmits {peer}"),
            Self::AwaitReturn { peer } => write!(f, "the administrator waits until {peer} publishes again"),
            Self::Ban { at, peer, seconds } => write!(f, "{at} bans {peer} for {seconds} s"),
            Self::Grant { at, register, peer, role } => write!(f, "{at} adds {peer} to {register} as {role}"),
            Self::Revoke { at, register, peer, role, force } => {
                let manner = if *force { ", by force if necessary" } else { "" };
                write!(f, "{at} removes {peer} from {register} as {role}{manner}")
            }
            Self::Erase { at, register, .. } => write!(f, "{at} erases transactions of {register}"),
            Self::WithdrawRight { firm, register } => {
                write!(f, "{firm} forbids its applications to read {register}")
            }
            Self::RestoreRight { firm, register } => {
                write!(f, "{firm} lets its applications read {register} again")
            }
            Self::Scale { peers } => write!(f, "the bank scales to {peers} peers"),
            Self::Rotate => write!(f, "the bank replaces its CA"),
            Self::Upgrade { peer } => write!(f, "{peer} is upgraded"),
            Self::PassWeek => write!(f, "a week passes"),
            Self::Drill => write!(f, "the administrator rehearses a restore"),
            Self::Restore { peer } => write!(f, "the backup is restored into {peer}"),
            Self::FollowAdvice { peer } => write!(f, "the administrator follows the advice of {peer}"),
            Self::Slip { at, register, slip } => write!(f, "a slip at {at}, a member of {register}: {slip}"),
            Self::CorrectTypo => write!(f, "the consumers' mistyped register name is corrected"),
            Self::DryRun { at, .. } => write!(f, "{at} tries destructive commands with --dry-run"),
        }
    }
}

impl fmt::Display for Slip {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::OmitToken => "calls without the token",
            Self::MisnameRegister => "submissions with short, mistyped and missing register names",
            Self::ReuseKey => "a reused idempotency key",
            Self::OmitUnit => "durations without a unit",
            Self::MisspellBan => "a misspelt line in the file `denied`",
            Self::PipeCursor => "`tail --cursor` into a pipe",
            Self::LeaveTogether => "shop1 and shop2 leave a new register of their own at once",
            Self::SkipConfirmation => "doubtful commands without a terminal",
            Self::MisnameExport => "exports of short and mistyped register names",
        })
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Member => "member",
            Self::Writer => "writer",
            Self::Owner => "owner",
        })
    }
}
