//! The events of a batch, as the REST API sends them: transactions, gaps and erasures.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::{Map, Value};

/// A gap or an erasure. Its handler gets all fields.
pub(crate) type Notice = Map<String, Value>;

/// One event of a batch.
#[derive(Debug, Deserialize)]
#[serde(tag = "event", rename_all = "kebab-case")]
pub(crate) enum Event {
    Transaction(Transaction),
    /// The peer has deleted transactions that the cursor had not acknowledged.
    Gap(Notice),
    /// Transactions of one origin have not arrived. With `removed`, they never will.
    OriginGap(Notice),
    Erasure(Notice),
}

/// A transaction in a batch.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Transaction {
    pub(crate) id: String,
    pub(crate) register: String,
    /// The SPIFFE URI of the peer that published it.
    pub(crate) origin: String,
    /// Counts the transactions of one start of the origin.
    #[serde(default)]
    pub(crate) sequence: u64,
    /// It comes after later transactions of its origin.
    #[serde(default)]
    pub(crate) late: bool,
    pub(crate) published_unix_ms: i64,
    pub(crate) body_bytes: usize,
    /// In base64. A large body is absent, and needs a request of its own.
    pub(crate) body: Option<String>,
    /// From 1.
    #[serde(default)]
    pub(crate) attempt: u32,
    #[serde(default)]
    pub(crate) headers: BTreeMap<String, String>,
    #[serde(default)]
    pub(crate) private: bool,
}

impl Event {
    pub(crate) fn transaction_id(&self) -> Option<&str> {
        match self {
            Self::Transaction(transaction) => Some(&transaction.id),
            Self::Gap(_) | Self::OriginGap(_) | Self::Erasure(_) => None,
        }
    }
}
