//! The tables of the database and the limits of the store.
//!
//! Transactions lie in a log in the order of their arrival, so that a commit appends to one place. Each other lookup has an index of
//! fixed-width keys that leads to the position in the log.
//!
//! A register is a named series of transactions: open to every peer, or private to its members. A private transaction is "set aside" while
//! its register does not allow it. An origin is the peer that published a transaction, an incarnation the number of a peer's start. The
//! writer thread commits operations in groups, which the journal (write-ahead log) makes durable first.

use redb::{Key, ReadOnlyTable, ReadTransaction, TableDefinition, TableError, Value};

/// The format that this program writes. A store of a higher one is refused; one of a lower one is migrated when it is opened. Format 3 lacks
/// the tables of private registers, format 4 [`NEW_IDS`], format 5 a journal of several blocks.
pub(super) const FORMAT: u64 = 6;
/// The oldest format that is opened: no release has written an earlier one.
pub(super) const FORMAT_MIN: u64 = 3;
/// The first format with private registers.
pub(super) const REGISTERS_FORMAT: u64 = 4;
/// In [`META`]: the format of the store. Released programs read it under this key.
pub(super) const META_FORMAT: &str = "schema";
/// In [`META`]: incarnation of the last start.
pub(super) const META_INCARNATION: &str = "incarnation";
/// In [`META`]: the last assigned position. Retention may have removed the transaction there.
pub(super) const META_HEAD: &str = "head";
/// In [`META`]: retention has removed all open transactions published before this time, ms.
pub(super) const META_FLOOR: &str = "floor";
/// In [`META`]: bytes of all transactions, with an estimate for their index rows.
pub(super) const META_BYTES: &str = "bytes";
/// In [`META`]: the part of [`META_BYTES`] that private transactions take, also those that are set aside.
pub(super) const META_PRIVATE_BYTES: &str = "private_bytes";
/// In [`META`]: how often a transaction was set aside.
pub(super) const META_VACATED: &str = "vacated";
/// In [`META`] once [`OPEN_ORDER`] is switched on: the transactions up to this position are yet to be added to it; 0: it is complete.
pub(super) const META_OPEN_UNINDEXED: &str = "open_unindexed";
/// In [`META`]: of the open transactions published before this time, ms, only those in the outbox are left.
pub(super) const META_CLEARED: &str = "cleared";
/// In [`META`]: where the next sweep of certificates begins: the first 8 bytes of a digest, as a big-endian number.
pub(super) const META_SWEPT: &str = "certificates_swept";
/// In [`META`]: a random number that ties the journal to its database.
pub(super) const META_STORE: &str = "store";
/// Lifetime of an idempotency key in ms, as configured for this run. In the database, so that the journal is applied with the same one.
pub(super) const META_KEY_AGE: &str = "key_age";
/// Lifetime of an idempotency key in stores of versions in which it was not configurable: 24 h.
pub(super) const KEY_AGE_BEFORE: u64 = 24 * 60 * 60 * 1000;
/// In [`META`]: number of the last group in the database; later groups are in the journal.
pub(super) const META_GROUP: &str = "group";
/// In [`META`]: set by a repair that could not read [`OUTBOX`], and cleared by the next start.
pub(super) const META_OUTBOX_LOST: &str = "outbox_lost";
/// In [`META`]: incarnation of the last start that maintained [`REMOVED_LABELS`].
pub(super) const META_LABELLED: &str = "labelled";

/// Single numbers by name.
pub(super) const META: TableDefinition<&str, u64> = TableDefinition::new("meta");
/// Position -> encoded `LogEntry`.
pub(super) const LOG: TableDefinition<u64, &[u8]> = TableDefinition::new("log");
/// One row for each start: the position before its first one -> the last position of the start before. The positions between them were
/// never assigned by this store.
pub(super) const STARTS: TableDefinition<u64, u64> = TableDefinition::new("starts");
/// Transaction id -> position.
pub(super) const IDS: TableDefinition<&[u8; 32], u64> = TableDefinition::new("ids");
/// (First position, count) -> the ids at these positions, one after another. They may not be in [`IDS`] yet.
pub(super) const NEW_IDS: TableDefinition<(u64, u16), &[u8]> = TableDefinition::new("new_ids");
/// (Position, segment) -> part of a body that is not in the log entry.
pub(super) const SEGMENTS: TableDefinition<(u64, u32), &[u8]> = TableDefinition::new("segments");
/// (Position, level, block) -> nodes of the chunk tree of a body of several chunks, 32 bytes each.
pub(super) const TREES: TableDefinition<(u64, u8, u32), &[u8]> = TableDefinition::new("trees");
/// SHA-256 -> certificate, DER.
pub(super) const CERTIFICATES: TableDefinition<&[u8; 32], &[u8]> = TableDefinition::new("certificates");
/// A second copy of each certificate: thousands of transactions depend on one.
pub(super) const CERTIFICATE_COPIES: TableDefinition<&[u8; 32], &[u8]> =
    TableDefinition::new("certificate_copies");
/// SHA-256 of a certificate -> publication time of the newest open transaction that it signed, ms; up to [`CERTIFICATE_SLACK_MS`] too early.
pub(super) const CERTIFICATE_TIMES: TableDefinition<&[u8; 32], u64> =
    TableDefinition::new("certificate_times");
/// SHA-256 of a certificate -> number of the private transactions that it signed, also of those that are set aside.
pub(super) const CERTIFICATE_USES: TableDefinition<&[u8; 32], u64> = TableDefinition::new("certificate_uses");
/// The transactions of all open registers by (publication time, id), the order of reconciliation.
pub(super) const BY_TIME: TableDefinition<&[u8; 40], ()> = TableDefinition::new("order");
/// By (publication time, id): transactions that clients submitted here and that no other peer is known to hold, and own ones that are set
/// aside.
pub(super) const OUTBOX: TableDefinition<&[u8; 40], ()> = TableDefinition::new("outbox");
/// (Level, lower bound) -> (children, count, sum of ids): nodes of the `range_index` over [`BY_TIME`].
pub(super) const RANGE_NODES: TableDefinition<&[u8; 41], &[u8; 44]> = TableDefinition::new("summary");
/// Idempotency key -> (when it was accepted, Unix ms; transaction id).
pub(super) const IDEMPOTENCY_KEYS: TableDefinition<&str, (u64, &[u8; 32])> = TableDefinition::new("keys");
/// (When it was accepted, Unix ms; idempotency key): finds expired keys.
pub(super) const IDEMPOTENCY_KEY_TIMES: TableDefinition<(u64, &str), ()> = TableDefinition::new("key_times");
/// Cursor -> last acknowledged position.
pub(super) const CURSORS: TableDefinition<&str, u64> = TableDefinition::new("cursors");
/// Cursor -> runs of positions acknowledged beyond its position: pairs of little-endian numbers, both included.
pub(super) const CURSORS_AHEAD: TableDefinition<&str, &[u8]> = TableDefinition::new("cursors_ahead");
/// Cursor -> encoded `CursorFilter` of its last subscriber.
pub(super) const CURSOR_FILTERS: TableDefinition<&str, &[u8]> = TableDefinition::new("cursor_wants");
/// (Origin, register) -> position of the last of its transactions that retention has removed.
pub(super) const REMOVED_LABELS: TableDefinition<(&[u8; 32], &str), u64> = TableDefinition::new("removed");
/// Peer id -> encoded `SignedRecord`.
pub(super) const PEER_RECORDS: TableDefinition<&[u8; 32], &[u8]> = TableDefinition::new("records");
/// Id of a private register -> encoded `RegisterRecord`.
pub(super) const REGISTERS: TableDefinition<&[u8; 16], &[u8]> = TableDefinition::new("registers");
/// Full name of a private register -> its id.
pub(super) const REGISTER_NAMES: TableDefinition<&str, &[u8; 16]> = TableDefinition::new("register_names");
/// The `NumberKey` of each private transaction in [`LOG`].
pub(super) const NUMBERS: TableDefinition<&[u8; 104], ()> = TableDefinition::new("numbers");
/// (Register, origin) -> the highest (incarnation, sequence) among its private transactions that were removed.
pub(super) const REMOVED_NUMBERS: TableDefinition<RegisterOrigin, (u64, u64)> =
    TableDefinition::new("removed_numbers");
/// Former position -> encoded `LogEntry` of a transaction that is set aside.
pub(super) const SET_ASIDE_LOG: TableDefinition<u64, &[u8]> = TableDefinition::new("set_aside_log");
/// Id of a transaction that is set aside -> (former position, `NumberKey`).
pub(super) const SET_ASIDE_IDS: TableDefinition<&[u8; 32], (u64, &[u8; 104])> =
    TableDefinition::new("set_aside_ids");
/// The transactions that are set aside by (register, publication time, id).
pub(super) const SET_ASIDE_ORDER: TableDefinition<&[u8; 56], ()> = TableDefinition::new("set_aside_order");
/// First -> last position of each range whose transactions were set aside. No reader misses anything there.
pub(super) const VACATED: TableDefinition<u64, u64> = TableDefinition::new("vacated");
/// At most one row: the key of [`PRIVATE_ORDER`] at which the next step of retention continues.
pub(super) const RETENTION_RESUME: TableDefinition<&[u8; 56], ()> = TableDefinition::new("retention_resume");

/// The ids of a register and of an origin.
pub(super) type RegisterOrigin = (&'static [u8; 16], &'static [u8; 32]);

/// The tables of a `register_order`.
#[derive(Clone, Copy)]
pub(super) struct OrderTables {
    /// Transactions by (register, publication time, id).
    pub(super) keys: TableDefinition<'static, &'static [u8; 56], ()>,
    /// Nodes of the `range_index` over the keys, as in [`RANGE_NODES`].
    pub(super) nodes: TableDefinition<'static, &'static [u8; 57], &'static [u8; 44]>,
    /// Register -> (count, sum of ids).
    pub(super) totals: TableDefinition<'static, &'static [u8; 16], (u64, &'static [u8; 32])>,
}

/// The private transactions in [`LOG`].
pub(super) const PRIVATE_ORDER: OrderTables = OrderTables {
    keys: TableDefinition::new("private_order"),
    nodes: TableDefinition::new("private_summary"),
    totals: TableDefinition::new("private_totals"),
};
/// The open transactions, once a query has asked for them: see [`META_OPEN_UNINDEXED`].
pub(super) const OPEN_ORDER: OrderTables = OrderTables {
    keys: TableDefinition::new("open_order"),
    nodes: TableDefinition::new("open_summary"),
    totals: TableDefinition::new("open_totals"),
};

/// Opens a table that earlier stores lack; `None` where no start has created it yet.
pub(super) fn open_if_exists<K: Key + 'static, V: Value + 'static>(
    snapshot: &ReadTransaction,
    table: TableDefinition<'_, K, V>,
) -> Result<Option<ReadOnlyTable<K, V>>, TableError> {
    match snapshot.open_table(table) {
        Err(TableError::TableDoesNotExist(_)) => Ok(None),
        opened => opened.map(Some),
    }
}

/// Larger bodies lie in [`SEGMENTS`]. Bodies that are pushed with their header are also read with it (docs/internals/dissemination.md).
pub(super) const INLINE_BYTES_MAX: usize = sorcha_peer_core::types::bounds::PUSH_BODY_BYTES_MAX;
/// Bytes of a segment; with its page header just below 64 KiB. The database stores large values in pages of a power of two, so segments
/// of one chunk (16 KiB) would waste half of the disk.
pub(super) const SEGMENT_BYTES: usize = 64 * 1024 - 256;
/// Nodes of a chunk tree in one row: a proof reads one row of at most a page for each level.
pub(super) const TREE_NODES_PER_ROW: usize = 120;
/// Expired keys that one group removes beyond one for each operation (guess: short enough that no group waits for a long sweep).
pub(super) const KEY_SWEEP_MAX: usize = 256;
/// Transactions that one step of retention removes (guess: some 10 ms, which other operations of the group wait).
pub(super) const EXPIRE_MAX: u64 = 512;
/// Transactions of the outbox that one step of retention skips (guess: as long as the removal takes).
pub(super) const EXPIRE_SKIPPED_MAX: u64 = 16 * EXPIRE_MAX;
/// Bytes that one step of retention removes, not counting one larger body (guess: as many as a group adds).
pub(super) const EXPIRE_BYTES_MAX: u64 = 16 * 1024 * 1024;
/// Estimate of a transaction's index rows, for [`META_BYTES`] (measured: a file of many transactions of 1 KB takes 1.01 times the sum).
pub(super) const INDEX_BYTES: u64 = 320;
/// How far [`CERTIFICATE_TIMES`] may lag behind, ms, so that not every transaction writes it (guess).
pub(super) const CERTIFICATE_SLACK_MS: u64 = 60 * 60 * 1000;
/// Certificates that one sweep looks at; the next sweep continues after them (guess: a few ms).
pub(super) const CERTIFICATE_SWEEP_MAX: usize = 16_384;
/// Smaller files are not compacted.
pub(super) const COMPACT_FROM_BYTES: u64 = 64 * 1024 * 1024;
/// A file is compacted once its transactions take less than one part in this many. That gives back at least about half of the file,
/// however full its pages are (measured with bodies of 16 KiB).
pub(super) const COMPACT_PART: u64 = 3;
/// A running peer compacts files with at most this many bytes of transactions, since it blocks reads and writes meanwhile (guess: a second
/// or two). `sorcha-peer store repair` has no such limit.
pub(super) const COMPACT_LIVE_BYTES_MAX: u64 = 256 * 1024 * 1024;
/// Rows of [`STARTS`]. The oldest are dropped, and the positions before them count as removed (guess: years).
pub(super) const STARTS_MAX: u64 = 16_384;
/// Rows of [`VACATED`], 1 MB. The oldest are dropped, and their positions count as removed (guess: readers have long passed them).
pub(super) const VACATED_MAX: u64 = 65_536;
/// Log entries that one step adds to [`OPEN_ORDER`] (guess: as long as the largest group takes).
pub(super) const OPEN_INDEX_STEP_MAX: usize = 4096;
/// Most cursors in a store; a further one is refused (guess: an application has a handful).
pub(super) const CURSORS_MAX: u64 = 4096;
/// Rows of [`REMOVED_LABELS`], 1 MB; beyond it half of them are merged (guess: a network has fewer pairs of origin and register).
pub(super) const REMOVED_LABELS_MAX: u64 = 8192;
/// Runs acknowledged beyond a cursor's position, 64 KiB: twice what a subscription holds back.
pub(super) const CURSOR_RUNS_MAX: usize = 4096;
/// Operations that wait for the writer; further ones are refused (guess: a second's work).
pub(super) const QUEUE_OPS_MAX: usize = 16_384;
/// Bytes that wait for the writer; while they do, further operations are refused (guess). The size of the new operation does not count:
/// a large body that is refused has to be fetched from other peers again.
pub(super) const QUEUE_BYTES_MAX: usize = 64 * 1024 * 1024;
/// Operations in one group, so that a long queue of transactions with bodies of 1 KiB passes through the journal.
pub(super) const GROUP_OPS_MAX: usize = 448;
/// Bytes in one group, not counting one larger body (guess: within the smallest useful cache).
pub(super) const GROUP_BYTES_MAX: usize = 16 * 1024 * 1024;
/// The unit in which the journal grows and is reused. The first block is allocated in advance.
pub(super) const JOURNAL_BLOCK_BYTES: u64 = 1024 * 1024;
/// Blocks of the journal. When all are in use, the next group waits for a sync of the database (guess: a second at 10,000 transactions a second).
pub(super) const JOURNAL_BLOCKS_MAX: u64 = 16;
/// A group with a larger operation is written to the database at once: its cost is the bytes, which the journal would write a second time
/// (guess).
pub(super) const JOURNAL_OPERATION_BYTES_MAX: usize = 256 * 1024;
/// Bytes that stay free on the disk: for the repair of the database at the next start and the logs of other programs (guess).
pub(super) const RESERVE_BYTES: u64 = 8 * 1024 * 1024;
/// Databases up to this size are verified at every start (measured: 0.3 s per 100 MB), larger ones only after a crash.
pub(super) const VERIFY_BYTES_MAX: u64 = 32 * 1024 * 1024;
/// From this size on commits also save the state that makes the repair after a crash instant. That halves the rate of single commits
/// (measured: without it the repair takes 2.0 s at 612 MB).
pub(super) const QUICK_REPAIR_FROM_BYTES: u64 = 512 * 1024 * 1024;
