//! The messages between bridges, which travel as JSON in transactions of the peer-to-peer network.
//!
//! Each concerns one Sorcha register (ledger). Its home is the installation that seals its dockets (numbered blocks); replicas are the
//! installations that copy them. The peer network also calls its named series of transactions registers: each topic of each Sorcha register
//! has its own.

use serde::{Deserialize, Serialize};

use crate::docket::Docket;
use crate::services::Register;

/// A kind of message about one Sorcha register.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Topic {
    /// From the home: [`DocketMessage`].
    Dockets,
    /// From a replica that misses dockets: [`DocketRequest`].
    Requests,
    /// From a replica: a transaction for the home's validator, as Sorcha submits it.
    Submissions,
    /// From the home: [`Outcome`].
    Outcomes,
}

impl Topic {
    /// The label under which the peer network carries this topic of a Sorcha register.
    pub(crate) fn label(self, sorcha_register: &str) -> String {
        let topic = match self {
            Self::Dockets => "dockets",
            Self::Requests => "requests",
            Self::Submissions => "submissions",
            Self::Outcomes => "outcomes",
        };
        format!("sorcha/{sorcha_register}/{topic}")
    }
}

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

/// What became of a submission at the home.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Outcome {
    pub(crate) transaction_id: String,
    pub(crate) stage: Stage,
    /// Why it was refused; otherwise empty.
    #[serde(default)]
    pub(crate) reason: String,
}

/// How far a submission has come at the home. There is no stage for sealed: the replica sees that in a docket.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) enum Stage {
    /// The home's bridge has it.
    Arrived,
    /// The validator has accepted it, but may still drop it without notice.
    Accepted,
    /// The validator has refused it.
    Refused,
}
