//! Reads the Redis stream in which Sorcha's Register Service announces transactions that it has stored.

use std::collections::HashMap;

use serde::Deserialize;

use super::redis_client::{RedisClient, RedisError};
use crate::redis_address::RedisAddress;

/// The key with Sorcha's default prefix. Sorcha trims the stream to about 10,000 entries.
const STREAM: &str = "sorcha:events:transaction:confirmed";
/// Guess: an entry has less than 1 KiB, so Redis sends a page well within its timeout.
const PAGE_ENTRIES: usize = 500;

/// The id of an entry in a Redis stream.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct EntryId {
    pub(crate) unix_ms: u64,
    pub(crate) sequence: u64,
}

/// Sorcha's `TransactionConfirmedEvent`.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct TransactionEvent {
    pub(crate) register_id: String,
    pub(crate) transaction_id: String,
    sender_wallet: String,
}

impl TransactionEvent {
    /// Whether Sorcha itself has made the transaction, as for a crypto policy. The transaction's type does
    /// not say so: Sorcha stores the actions of `POST /api/actions` with the type `Control` too.
    pub(crate) fn is_from_system(&self) -> bool {
        self.sender_wallet.split(':').next() == Some("system")
    }
}

/// A reader that joins no consumer group, and so takes no event away from Sorcha's services.
pub(crate) struct TransactionEvents {
    redis: RedisClient,
}

impl TransactionEvents {
    pub(crate) fn new(address: RedisAddress) -> Self {
        Self { redis: RedisClient::new(address) }
    }

    /// The next page of events. An event that cannot be read has empty fields.
    pub(crate) async fn read_after(
        &self,
        last: EntryId,
    ) -> Result<Vec<(EntryId, TransactionEvent)>, RedisError> {
        let mut command = redis::cmd("XRANGE");
        command.arg(STREAM).arg(format!("({}-{}", last.unix_ms, last.sequence)).arg("+");
        command.arg("COUNT").arg(PAGE_ENTRIES);
        let entries: Vec<redis::Value> = self.redis.query(&command).await?;
        Ok(entries.into_iter().filter_map(parse_entry).collect())
    }
}

fn parse_entry(entry: redis::Value) -> Option<(EntryId, TransactionEvent)> {
    let (id, fields): (String, HashMap<String, String>) = redis::from_redis_value(entry).ok()?;
    let (unix_ms, sequence) = id.split_once('-')?;
    let id = EntryId { unix_ms: unix_ms.parse().ok()?, sequence: sequence.parse().ok()? };
    let event: Option<TransactionEvent> = fields.get("data").and_then(|data| serde_json::from_str(data).ok());
    Some((id, event.unwrap_or_default()))
}
