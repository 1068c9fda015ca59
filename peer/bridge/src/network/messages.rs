//! The messages between bridges, which travel as JSON in transactions of the peer-to-peer network.
//!
//! Each concerns one Sorcha register.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::installation::docket::Docket;
use crate::installation::services::Register;

/// The header in which a submission to a public register names the home that may seal it, by its SPIFFE URI.
/// Older stored submissions lack it.
pub(crate) const HOME_HEADER: &str = "sorcha-home";

/// A docket, and the record of its register, from which a replica creates its own.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct DocketMessage {
    pub(crate) register: Register,
    pub(crate) docket: Docket,
}

/// Asks the home to publish dockets again.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct DocketRequest {
    /// Number of the first docket that the replica lacks.
    pub(crate) next: u64,
}

/// Asks a replica to send dockets back that the home has lost.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Recall {
    /// SPIFFE URI of the replica's peer.
    pub(crate) recall_from: String,
    /// Number of the first docket that the home lacks.
    pub(crate) first: u64,
}

/// Says that a home's bridge works, and so has published all changes of its registers. It names none of them.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Heartbeat {
    pub(crate) interval_ms: u64,
}

/// What a bridge states about a register. It replaces that bridge's earlier note of the same kind.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Note {
    pub(crate) register: String,
    /// When it became true. A note that is published again, to outlast retention, keeps this time.
    pub(crate) unix_ms: u64,
    /// The bridge has stopped sharing or copying the register.
    pub(crate) is_ended: bool,
    pub(crate) content: NoteContent,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) enum NoteContent {
    Choice(Choice),
    Head(Head),
    Progress(Progress),
    Claim(Claim),
}

/// What a user has chosen. Only the bridge that has published it acts on it: this is how a bridge stores
/// choices in its peer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) enum Choice {
    /// On the channel of this note.
    Share,
    Unshare,
    Subscribe {
        home: String,
        organisation: Option<String>,
    },
    Unsubscribe {
        home: String,
    },
}

/// A home's offer of a register, and how far it has published it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct Head {
    pub(crate) name: String,
    pub(crate) description: Option<String>,
    /// The number of the next docket, and the hash of the one before it.
    pub(crate) height: u64,
    pub(crate) hash: String,
    /// Why the home does not publish; empty: it does.
    pub(crate) problem: String,
    /// Where the home's dockets differ from those that it has published.
    pub(crate) fork: Option<Fork>,
    pub(crate) withdrawals: Vec<Withdrawal>,
    /// 0: its peer refuses heartbeats.
    pub(crate) heartbeat_ms: u64,
    /// Whether the home makes the blueprints of replicas known to its validator.
    pub(crate) adds_blueprints: bool,
    /// Whether the home knows of a second home. It does not name it, because that one may share with other
    /// members.
    pub(crate) has_rival: bool,
}

impl Head {
    /// Whether a home that was last heard at this time still counts as running: for two and a half
    /// heartbeats.
    pub(crate) fn is_heard(&self, heard_unix_ms: u64, now_unix_ms: u64) -> bool {
        now_unix_ms < heard_unix_ms.saturating_add(self.heartbeat_ms.saturating_mul(5) / 2)
    }
}

/// Tells other homes of the same register that this installation seals it too.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct Claim {
    /// SPIFFE URIs of those homes.
    pub(crate) rivals: Vec<String>,
    /// When this installation last reported as a replica; 0: never. Of two homes, the one with the later time
    /// has replaced the other.
    pub(crate) copied_until_unix_ms: u64,
    /// For some heights, the hash of the last docket. The highest is the height of the register.
    pub(crate) hashes: BTreeMap<u64, String>,
}

/// How far a replica is.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct Progress {
    /// SPIFFE URI of the home's peer.
    pub(crate) home: String,
    pub(crate) height: u64,
    pub(crate) fork: Option<Fork>,
    pub(crate) cause: Cause,
}

/// Why an installation has a docket that the home does not have.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) enum Cause {
    /// The replica's own validator has sealed the docket.
    OwnValidator,
    /// Another home of the register has sealed the docket.
    OtherHome,
    /// The home has published the docket, and has lost it since.
    HomeRestored,
    #[default]
    #[serde(other)]
    Unknown,
}

/// Two chains of dockets differ from a number on.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Fork {
    /// The lowest number that is known to differ.
    pub(crate) at: u64,
    /// Whether the dockets before it are known to be equal.
    pub(crate) is_exact: bool,
}

impl Fork {
    /// How many dockets both chains are known to have in common.
    pub(crate) fn common_height(self) -> u64 {
        if self.is_exact { self.at } else { 0 }
    }
}

/// The home's administrator has given up the dockets from a number on that were published before a time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Withdrawal {
    pub(crate) first: u64,
    pub(crate) unix_ms: u64,
}

impl Withdrawal {
    pub(crate) fn covers(&self, number: u64, published_unix_ms: u64) -> bool {
        number >= self.first && published_unix_ms < self.unix_ms
    }
}

/// What became of a submission at the home.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Outcome {
    pub(crate) transaction_id: String,
    pub(crate) stage: Stage,
    /// Why it was refused, or why the validator has not accepted it yet; otherwise empty.
    #[serde(default)]
    pub(crate) reason: String,
}

/// How far a submission has come. There is no stage for sealed: the replica sees that in a docket.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) enum Stage {
    /// The replica's peer has stored it. No home reports this stage.
    Sent,
    /// The home's bridge has it.
    Arrived,
    /// The validator has accepted it, but may still drop it. The home then retries.
    Accepted,
    /// It will not be sealed.
    Refused,
}
