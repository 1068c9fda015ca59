//! The files and redb tables in which version 0.1.0 kept its store (formats 3 to 6), as far as an import
//! reads them. Format 3 lacks the tables of private registers, and format 4 lacks [`NEW_IDS`].

use redb::{Key, ReadOnlyTable, ReadTransaction, TableDefinition, TableError, Value};

/// The database in a state directory.
pub(crate) const DATABASE_FILE: &str = "store.redb";
/// Its write-ahead log: groups of operations that the database has not synced yet.
pub(crate) const JOURNAL_FILE: &str = "store.journal";

/// The last format that is a database.
pub(crate) const FORMAT_MAX: u64 = 6;
/// The oldest format that is opened: no release has written an earlier one.
pub(crate) const FORMAT_MIN: u64 = 3;
/// In [`META`]: the format of the store. Released programs read it under this key.
pub(crate) const META_FORMAT: &str = "schema";
/// In [`META`]: incarnation of the last start.
pub(crate) const META_INCARNATION: &str = "incarnation";
/// In [`META`]: the last assigned position. Retention may have removed the transaction there.
pub(crate) const META_HEAD: &str = "head";
/// In [`META`]: retention has removed all open transactions published before this time, ms.
pub(crate) const META_FLOOR: &str = "floor";
/// In [`META`]: bytes of all transactions, with an estimate for their index rows.
pub(crate) const META_BYTES: &str = "bytes";
/// In [`META`]: the part of [`META_BYTES`] that private transactions take, also those that are set aside.
pub(crate) const META_PRIVATE_BYTES: &str = "private_bytes";
/// In [`META`]: a random number that ties the journal to its database.
pub(crate) const META_STORE: &str = "store";
/// In [`META`]: number of the last group in the database; later groups are in the journal.
pub(crate) const META_GROUP: &str = "group";
/// In [`META`]: set by a repair that could not read [`OUTBOX`], and cleared by the next start.
pub(crate) const META_OUTBOX_LOST: &str = "outbox_lost";
/// In [`META`]: incarnation of the last start that maintained [`REMOVED_LABELS`].
pub(crate) const META_LABELLED: &str = "labelled";

/// Single numbers by name.
pub(crate) const META: TableDefinition<&str, u64> = TableDefinition::new("meta");
/// Position -> encoded `LogEntry`.
pub(crate) const LOG: TableDefinition<u64, &[u8]> = TableDefinition::new("log");
/// Positions jump forward at each start of the peer. A row 900 -> 40 means that position 40 was the last
/// before a start, and 901 the first after it. The positions between them were never assigned by this store.
pub(crate) const STARTS: TableDefinition<u64, u64> = TableDefinition::new("starts");
/// Transaction id -> position.
pub(crate) const IDS: TableDefinition<&[u8; 32], u64> = TableDefinition::new("ids");
/// (First position, count) -> the ids at these positions, one after another. They may not be in [`IDS`] yet.
pub(crate) const NEW_IDS: TableDefinition<(u64, u16), &[u8]> = TableDefinition::new("new_ids");
/// (Position, segment) -> part of a body that is not in the log entry.
pub(crate) const SEGMENTS: TableDefinition<(u64, u32), &[u8]> = TableDefinition::new("segments");
/// SHA-256 -> certificate, DER.
pub(crate) const CERTIFICATES: TableDefinition<&[u8; 32], &[u8]> = TableDefinition::new("certificates");
/// A second copy of each certificate: thousands of transactions depend on one.
pub(crate) const CERTIFICATE_COPIES: TableDefinition<&[u8; 32], &[u8]> =
    TableDefinition::new("certificate_copies");
/// The (publication time, id) of each transaction that was submitted here and that no other peer is known to
/// hold. Also lists this peer's own transactions that are set aside.
pub(crate) const OUTBOX: TableDefinition<&[u8; 40], ()> = TableDefinition::new("outbox");
/// Idempotency key -> (when it was accepted, Unix ms; transaction id).
pub(crate) const IDEMPOTENCY_KEYS: TableDefinition<&str, (u64, &[u8; 32])> = TableDefinition::new("keys");
/// Cursor -> last acknowledged position.
pub(crate) const CURSORS: TableDefinition<&str, u64> = TableDefinition::new("cursors");
/// Cursor -> runs of positions acknowledged beyond its position: pairs of little-endian numbers, both
/// included.
pub(crate) const CURSORS_AHEAD: TableDefinition<&str, &[u8]> = TableDefinition::new("cursors_ahead");
/// Cursor -> encoded `CursorFilter` of its last subscriber.
pub(crate) const CURSOR_FILTERS: TableDefinition<&str, &[u8]> = TableDefinition::new("cursor_wants");
/// (Origin, register) -> position of the last of its transactions that retention has removed.
pub(crate) const REMOVED_LABELS: TableDefinition<(&[u8; 32], &str), u64> = TableDefinition::new("removed");
/// Peer id -> encoded `SignedRecord`.
pub(crate) const PEER_RECORDS: TableDefinition<&[u8; 32], &[u8]> = TableDefinition::new("records");
/// Id of a private register -> encoded `RegisterRecord`.
pub(crate) const REGISTERS: TableDefinition<&[u8; 16], &[u8]> = TableDefinition::new("registers");
/// (Register, origin) -> the highest (incarnation, sequence) among its private transactions that were
/// removed.
pub(crate) const REMOVED_NUMBERS: TableDefinition<RegisterOrigin, (u64, u64)> =
    TableDefinition::new("removed_numbers");
/// Former position -> encoded `LogEntry` of a transaction that is set aside.
pub(crate) const SET_ASIDE_LOG: TableDefinition<u64, &[u8]> = TableDefinition::new("set_aside_log");
/// First -> last position of each range whose transactions were set aside. No reader misses anything there.
pub(crate) const VACATED: TableDefinition<u64, u64> = TableDefinition::new("vacated");
/// The ids of a register and of an origin.
pub(crate) type RegisterOrigin = (&'static [u8; 16], &'static [u8; 32]);

/// Bytes of a row of [`SEGMENTS`], except the last of a body.
pub(crate) const SEGMENT_BYTES: usize = 64 * 1024 - 256;

/// Opens a table that earlier stores lack; `None` where no start has created it yet.
pub(crate) fn open_if_exists<K: Key + 'static, V: Value + 'static>(
    snapshot: &ReadTransaction,
    table: TableDefinition<'_, K, V>,
) -> Result<Option<ReadOnlyTable<K, V>>, TableError> {
    match snapshot.open_table(table) {
        Err(TableError::TableDoesNotExist(_)) => Ok(None),
        opened => opened.map(Some),
    }
}
