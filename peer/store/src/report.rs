//! The reports of `sorcha-peer store check`, `stats` and `repair`, for people and as JSON.

use std::path::PathBuf;

use serde::Serialize;

/// Faults and lost transactions that a report lists; further ones are only counted.
pub(crate) const LISTED_MAX: usize = 1000;

/// The report of a check.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct CheckReport {
    /// The folder of the store, or the database of a store that is not imported yet.
    pub file: PathBuf,
    /// The version of its format.
    #[serde(rename = "layout")]
    pub format: u64,
    /// Bytes of its files.
    pub bytes: u64,
    /// Transactions in the store.
    pub transactions: u64,
    /// How many of these transactions are in private registers.
    pub private_transactions: u64,
    /// Further private transactions that are set aside, because their origin may not write to their register.
    pub set_aside_transactions: u64,
    /// Private registers with declarations.
    pub registers: u64,
    /// Bytes that all transactions take in the log, with an estimate for the indices.
    pub live_bytes: u64,
    /// Retention has removed all open transactions published before this time, milliseconds since the Unix
    /// epoch; 0: none.
    pub floor_unix_ms: u64,
    /// SHA-256 of the sorted transaction ids, hexadecimal: equal for two stores with the same transactions.
    pub ids_digest: String,
    /// Bytes of the transactions' bodies.
    pub body_bytes: u64,
    /// Certificates of the transactions' signers.
    pub certificates: u64,
    pub idempotency_keys: u64,
    pub cursors: u64,
    /// Records of peers.
    pub records: u64,
    /// The first 1,000 faults; empty: the store is intact.
    pub faults: Vec<Fault>,
    /// Faults beyond those listed.
    pub faults_unlisted: u64,
}

impl From<&StatsReport> for CheckReport {
    /// A report without faults, digest and the size of the bodies.
    fn from(stats: &StatsReport) -> Self {
        Self {
            file: stats.file.clone(),
            format: stats.format,
            bytes: stats.bytes,
            transactions: stats.transactions,
            private_transactions: stats.private_transactions,
            set_aside_transactions: stats.set_aside_transactions,
            registers: stats.registers,
            live_bytes: stats.live_bytes,
            floor_unix_ms: stats.floor_unix_ms,
            certificates: stats.certificates,
            idempotency_keys: stats.idempotency_keys,
            cursors: stats.cursors.len() as u64,
            records: stats.records,
            ..Self::default()
        }
    }
}

/// A fault in a store.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Fault {
    /// Which part of the store it affects.
    pub kind: FaultKind,
    /// Describes the fault in a sentence.
    pub message: String,
}

/// The part of a store that a fault affects.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum FaultKind {
    /// A snapshot, or the database of a store that is not imported yet.
    Database,
    /// The end of the log, or the journal of a store that is not imported yet.
    Journal,
    /// The records of transactions.
    Envelope,
    /// A body.
    Body,
    /// An index of transactions.
    Index,
}

/// The report of a repair or an import.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct RepairReport {
    /// The folder of the store, or the database of a store that is not imported yet.
    pub file: PathBuf,
    /// Bytes of the store's files before the repair.
    pub bytes_before: u64,
    /// Bytes of the store's files after the repair.
    pub bytes: u64,
    /// Transactions in the repaired store.
    pub transactions: u64,
    /// The first 1,000 lost transactions. The peer fetches them again from other peers.
    pub lost: Vec<LostTransaction>,
    /// Lost transactions beyond those listed.
    pub lost_unlisted: u64,
    /// The number of transactions that count as missing, including those that were lost earlier.
    pub missing: u64,
    /// Whether further transactions may be lost: the damage has made it impossible to count them.
    pub more_may_be_lost: bool,
    /// Sentences about the faults that were found, and about other data that could not be kept in full.
    pub notes: Vec<String>,
    /// Where the damaged file is kept; `None` if nothing was lost.
    pub set_aside: Option<PathBuf>,
    /// Where the journal of a damaged store is kept after its import.
    pub journal_set_aside: Option<PathBuf>,
}

impl RepairReport {
    /// Whether transactions are lost, or may be.
    pub fn has_loss(&self) -> bool {
        !self.lost.is_empty() || self.more_may_be_lost
    }

    /// The number of lost transactions as a text.
    pub fn lost_text(&self) -> String {
        describe_lost(self.lost.len() as u64 + self.lost_unlisted, self.more_may_be_lost)
    }
}

/// Words a number of lost transactions, such as "at least 3 transactions".
pub(crate) fn describe_lost(count: u64, more_may_be_lost: bool) -> String {
    match count {
        0 if more_may_be_lost => "an unknown number of transactions".to_owned(),
        1 if more_may_be_lost => "at least 1 transaction".to_owned(),
        lost if more_may_be_lost => format!("at least {lost} transactions"),
        1 => "1 transaction".to_owned(),
        lost => format!("{lost} transactions"),
    }
}

/// A transaction that a repair could not keep.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct LostTransaction {
    pub position: u64,
    /// Its id, where it could be read.
    pub id: Option<String>,
    /// Describes the damage.
    pub message: String,
}

/// Statistics of a store that no peer uses.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct StatsReport {
    /// The folder of the store, or the database of a store that is not imported yet.
    pub file: PathBuf,
    /// The version of its format.
    #[serde(rename = "layout")]
    pub format: u64,
    /// Bytes of its files.
    pub bytes: u64,
    /// Bytes that the transactions take in the log, with an estimate for the indices.
    pub live_bytes: u64,
    /// The part of `live_bytes` that private transactions take; `retention.bytes` limits the rest.
    pub private_bytes: u64,
    /// Transactions in the store.
    pub transactions: u64,
    /// How many of these transactions are in private registers.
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
    /// Retention has removed all open transactions published before this time, milliseconds since the Unix
    /// epoch; 0: none.
    pub floor_unix_ms: u64,
    /// Publication time of the oldest open transaction; 0: there is none.
    pub oldest_unix_ms: u64,
    /// Publication time of the newest open transaction.
    pub newest_unix_ms: u64,
    /// Certificates of the transactions' signers.
    pub certificates: u64,
    pub idempotency_keys: u64,
    /// Records of peers.
    pub records: u64,
    pub cursors: Vec<CursorStats>,
}

/// A named cursor.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct CursorStats {
    pub name: String,
    /// The position up to which the cursor has acknowledged everything.
    pub position: u64,
    /// The number of later positions that have or had a transaction.
    pub behind: u64,
}
