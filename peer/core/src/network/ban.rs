//! The types that describe a ban: the banned peer or IP network, who imposed the ban, and when it ends. They
//! are shared by the core, the driver, and the user interfaces. `trust/bans.rs` holds the bans, and
//! `peer/bans.rs` enforces them and lifts the expired ones.

pub use sorcha_text::IpNetwork as Network;

use crate::types::{PeerId, WallTime};

/// A banned peer of 0.4.0 recognises the refusal by these words, so they must not change.
const BAN_NOTICE: &str = "is banned here";

/// The banned peer or network.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Subject {
    /// One peer, wherever it comes from.
    Peer(PeerId),
    /// Every peer with an address in this network.
    Network(Network),
}

/// The authority that issued the ban.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum BannedBy {
    /// This peer itself, based on evidence of protocol violations such as bad signatures
    /// (docs/operating/remove-access.md). Temporary.
    Evidence,
    /// A user, by command line, API or dashboard.
    Person,
    /// The network's configuration. Only a configuration change lifts the ban.
    Configuration,
}

impl BannedBy {
    /// All of them.
    pub const ALL: [Self; 3] = [Self::Evidence, Self::Person, Self::Configuration];

    /// The word used in files, metrics and logs.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Evidence => "evidence",
            Self::Person => "person",
            Self::Configuration => "configuration",
        }
    }
}

/// One ban. A subject can have one ban from each authority, and stays banned until all of them have ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Ban {
    pub subject: Subject,
    /// Display name: the peer's SPIFFE URI (its id if the URI is unknown), or the network.
    pub name: String,
    pub by: BannedBy,
    /// Human-readable reason; may be empty.
    pub reason: String,
    /// When the ban was issued.
    pub since: WallTime,
    /// When the ban expires; `None`: it lasts until it is lifted.
    pub until: Option<WallTime>,
}

impl Ban {
    /// The message sent to the banned peer.
    pub(crate) fn message(&self, now: WallTime) -> String {
        let reason = if self.reason.is_empty() { String::new() } else { format!(": {}", self.reason) };
        let minutes = |until: WallTime| until.as_unix_ms().saturating_sub(now.as_unix_ms()).div_ceil(60_000);
        match self.until {
            Some(until) => format!("{} {BAN_NOTICE} for {} min more{reason}", self.name, minutes(until)),
            None => format!("{} {BAN_NOTICE} until that is taken back{reason}", self.name),
        }
    }
}
