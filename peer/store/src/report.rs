//! The reports of `sorcha-peer store check`, `stats` and `repair`, for people and as JSON.

use std::path::PathBuf;

use serde::Serialize;

/// The report of a check.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct CheckReport {
    /// The database.
    pub file: PathBuf,
    /// The version of its format.
    #[serde(rename = "layout")]
    pub format: u64,
    /// Bytes of the file.
    pub bytes: u64,
    /// Transactions in the store.
    pub transactions: u64,
    /// Those of private registers.
    pub private_transactions: u64,
    /// Further private transactions that are set aside, because their origin may not write to their register.
    pub set_aside_transactions: u64,
    /// Private registers with declarations.
    pub registers: u64,
    /// Bytes that all transactions take in the file, with an estimate for the indices.
    pub live_bytes: u64,
    /// Retention has removed all open transactions published before this time, milliseconds since the Unix epoch; 0: none.
    pub floor_unix_ms: u64,
    /// SHA-256 of the sorted transaction ids, hexadecimal: equal for two stores with the same transactions.
    pub ids_digest: String,
    /// Bytes of the transactions' bodies.
    pub body_bytes: u64,
    /// Certificates in the archive.
    pub certificates: u64,
    /// Idempotency keys.
    pub idempotency_keys: u64,
    /// Named cursors.
    pub cursors: u64,
    /// Records of peers.
    pub records: u64,
    /// The first 1,000 faults; empty: the store is intact.
    pub faults: Vec<Fault>,
    /// Faults beyond those listed.
    pub faults_unlisted: u64,
}

/// A fault in a store.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Fault {
    /// Which part of the store it affects.
    pub kind: FaultKind,
    /// As a sentence.
    pub message: String,
}

/// The part of a store that a fault affects.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum FaultKind {
    /// The pages of the database.
    Database,
    /// The journal.
    Journal,
    /// The envelope of a transaction.
    Envelope,
    /// A certificate of the archive.
    Certificate,
    /// A body or its chunk tree.
    Body,
    /// An index of transactions.
    Index,
    /// The index that answers reconciliation.
    Summary,
    /// An idempotency key.
    Key,
    /// A cursor.
    Cursor,
    /// A peer's record.
    Record,
    /// The declarations of a private register.
    Register,
}

/// The report of a repair.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct RepairReport {
    /// The database.
    pub file: PathBuf,
    /// Bytes of the file before.
    pub bytes_before: u64,
    /// Bytes of the file after.
    pub bytes: u64,
    /// Transactions in the repaired store.
    pub transactions: u64,
    /// The first 1,000 lost transactions. The peer fetches them again from other peers.
    pub lost: Vec<LostTransaction>,
    /// Lost transactions beyond those listed.
    pub lost_unlisted: u64,
    /// Whether more may be lost, because the number of transactions is lost too.
    pub more_may_be_lost: bool,
    /// Other data that could not be kept in full.
    pub notes: Vec<String>,
    /// The damaged file, which is kept; none where nothing was lost.
    pub set_aside: Option<PathBuf>,
    /// Its journal.
    pub journal_set_aside: Option<PathBuf>,
}

impl RepairReport {
    /// Number of lost transactions, as far as it is known.
    pub(super) fn lost_count(&self) -> u64 {
        self.lost.len() as u64 + self.lost_unlisted
    }

    /// The number of lost transactions as a text.
    pub fn lost_text(&self) -> String {
        match self.lost_count() {
            0 if self.more_may_be_lost => "an unknown number of transactions".to_owned(),
            lost if self.more_may_be_lost => format!("at least {lost} transactions"),
            1 => "1 transaction".to_owned(),
            lost => format!("{lost} transactions"),
        }
    }

    /// Logs the repair at the start of a peer.
    pub(super) fn log(&self) {
        let (file, kept, lost) = (self.file.display(), self.transactions, self.lost_text());
        for note in &self.notes {
            tracing::warn!("{file}: {note}");
        }
        for LostTransaction { position, id, message } in self.lost.iter().take(LOGGED_LOST_MAX) {
            let id = id.as_deref().unwrap_or("with an unknown id");
            tracing::warn!("{file}: lost transaction {id} at position {position}: {message}");
        }
        let aside = self
            .set_aside
            .as_ref()
            .map_or(String::new(), |aside| format!("; the damaged file is kept as {}", aside.display()));
        tracing::error!(
            "{file} was damaged and is repaired: it keeps {kept} transactions, and {lost} are fetched again from other peers{aside}"
        );
    }
}

/// Lost transactions that are logged.
const LOGGED_LOST_MAX: usize = 20;

/// A transaction that a repair could not keep.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct LostTransaction {
    /// Its position.
    pub position: u64,
    /// Its id, where it could be read.
    pub id: Option<String>,
    /// The damage.
    pub message: String,
}

/// Statistics of a store that no peer uses.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct StatsReport {
    /// The database.
    pub file: PathBuf,
    /// The version of its format.
    #[serde(rename = "layout")]
    pub format: u64,
    /// Bytes of the file.
    pub bytes: u64,
    /// Bytes that the transactions take in the file, with an estimate for the indices.
    pub live_bytes: u64,
    /// The part of them that private transactions take; `retention.bytes` limits the rest.
    pub private_bytes: u64,
    /// Transactions in the store.
    pub transactions: u64,
    /// Those of private registers.
    pub private_transactions: u64,
    /// Further private transactions that are set aside, because their origin may not write to their register.
    pub set_aside_transactions: u64,
    /// Private registers with declarations.
    pub registers: u64,
    /// Transactions submitted here that no other peer is known to hold.
    pub outbox: u64,
    /// The last assigned position.
    pub position: u64,
    /// Number of the last start; later starts have higher ones.
    pub incarnation: u64,
    /// Retention has removed all open transactions published before this time, milliseconds since the Unix epoch; 0: none.
    pub floor_unix_ms: u64,
    /// Publication time of the oldest open transaction; 0: there is none.
    pub oldest_unix_ms: u64,
    /// Publication time of the newest open transaction.
    pub newest_unix_ms: u64,
    /// Certificates in the archive.
    pub certificates: u64,
    /// Idempotency keys.
    pub idempotency_keys: u64,
    /// Records of peers.
    pub records: u64,
    /// Named cursors.
    pub cursors: Vec<CursorStats>,
}

/// A named cursor.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct CursorStats {
    /// Its name.
    pub name: String,
    /// The last position acknowledged.
    pub position: u64,
    /// Positions that it has not acknowledged.
    pub behind: u64,
}
