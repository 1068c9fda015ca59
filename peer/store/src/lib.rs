//! The durable store of a peer: transactions, cursors of subscribers, records of other peers, and the
//! incarnation.
//!
//! One append-only log of segments is the source of truth. The *writer* thread appends operations in groups,
//! and answers them after the group's sync. Reads run concurrently. The store trusts its callers to have
//! verified what they write. At each start, positions jump forward to a value that is computed from the
//! clock, so some positions are never assigned.
//!
//! This file is the whole interface: [`Store`] for a running peer, and [`check`], [`read_stats`], [`repair`]
//! and [`import()`] for a stopped one. Behind it, from the bottom up:
//!
//! | module | job |
//! |---|---|
//! | `room` | decides whether the disk has room for a write, and keeps a reserve |
//! | `log` | the segment files and their records |
//! | `state` | what the log says beside transactions (cursors, outbox, registers), and its snapshots |
//! | `index` | finds transactions by position, time, register and id; computed from the log |
//! | `recovery` | loads log, state and index at a start, and finds the lost transactions |
//! | `write`, `read` | the writer thread; the reads of a running store |
//! | `maintenance` | the thread that writes indices and snapshots, frees space, and repairs |
//! | `import` | stores of formats 3 to 6 |
//!
//! Size: the methods of one type, each of which only hands its work to one of these modules.
//!
//! # Terms
//!
//! These add to the project's glossaries. The modules `log`, `index` and `room` define their own terms.
//!
//! An *open transaction* is a transaction of an open register. The *number* of a transaction is its sequence
//! number.

mod commands;
mod contents;
mod damage;
mod damaged_copies;
mod directory;
mod error;
mod filter;
mod folder;
#[cfg(feature = "fuzzing")]
pub mod fuzzing;
mod import;
mod index;
mod limits;
mod log;
mod maintenance;
mod open;
mod operation;
mod private_names;
mod purge;
mod queue;
mod read;
mod read_retries;
mod recent_log;
mod recovery;
mod report;
mod room;
mod salvage;
mod shared;
mod startup;
mod state;
mod tasks;
mod types;
mod verify;
mod write;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use sorcha_peer_core::envelope::{Envelope, SignedRecord, SyncKey};
use sorcha_peer_core::erasure::{Confirmations, SignedErasure};
use sorcha_peer_core::event::{
    OutboxList, RangeQuery, RangeView, RetentionLimits, RetentionStep, StoreFault,
};
use sorcha_peer_core::register::{RegisterId, RegisterUpdate, Selection, StoredAs, TransactionNumber};
use sorcha_peer_core::sequence::{Numbered, Stream};
use sorcha_peer_core::tree::Body;
use sorcha_peer_core::types::{PeerId, TxId, WallTime};
use sorcha_peer_cursors::RemovedRanges;
pub use sorcha_peer_cursors::delivery::{CursorState, Run};
use sorcha_peer_cursors::failover::{self, CursorReplica, Replicas, TrackId, TrackPositions};
use sorcha_peer_cursors::ledger::DatedNumber;
use tokio::sync::watch;

use self::contents::Contents;
use self::log::change::{Change, LossRecord, PositionSet};
use self::log::record::Record;
use self::open::Settings;
use self::operation::{Outcome, WriteOperation};
use self::read::{by_id, by_position, numbers, scan, summaries};
use self::shared::Shared;
use self::state::erasures::confirmations_to_change;

pub use self::commands::{check, import, read_stats, repair};
pub use self::directory::is_in_use;
pub use self::error::OpenError;
pub use self::filter::CursorFilter;
pub use self::import::{ImportProgress, estimate_import_bytes, has_store};
pub use self::index::matching::Direction;
pub use self::index::open_totals::{OPEN_REGISTERS_MAX, OpenRegisterList, OpenTotal};
pub use self::operation::Reply;
pub use self::private_names::PrivateNames;
pub use self::read::removed_writers::RemovedWriterTransaction;
pub use self::read::scan::ScannedTransaction;
pub use self::report::{
    CheckReport, CursorStats, Fault, FaultKind, LostTransaction, RepairReport, StatsReport,
};
pub use self::room::DiskSpace;
pub use self::shared::Gathering;
pub use self::state::cursors::CURSORS_MAX;
pub use self::types::{
    CursorChange, CursorLag, FilteredLog, LogItem, Publisher, RecoveredState, ReplicatedCursor, Source,
    StoreOptions, StoreStats, StoredChunk, StoredErasure, StoredTransaction,
};

/// A handle to an open store. Clones share it. The store stays open until [`Store::close`], also after the
/// last handle is dropped.
#[derive(Debug, Clone)]
pub struct Store {
    shared: Arc<Shared>,
    /// The id of the peer that owns this store.
    own: PeerId,
}

/// Opening and closing.
impl Store {
    /// Opens the store of a state directory, or creates it. Imports a store of an earlier format, and repairs
    /// what damage it meets. Blocks.
    pub fn open(options: &StoreOptions) -> Result<(Self, RecoveredState), OpenError> {
        Self::open_at(options, Some(sorcha_peer_system::clock::wall_now()))
    }

    /// Opens a store whose positions do not jump at a start, so that tests can predict them.
    #[cfg(any(test, feature = "testing"))]
    pub fn open_counting(options: &StoreOptions) -> Result<(Self, RecoveredState), OpenError> {
        Self::open_at(options, None)
    }

    /// Like [`Self::open`], but computes the jump of the positions from `begin` instead of the current time.
    /// With `None`, they continue from the last position without a jump.
    pub fn open_at(
        options: &StoreOptions,
        begin: Option<WallTime>,
    ) -> Result<(Self, RecoveredState), OpenError> {
        let settings = Settings {
            cache_bytes: options.cache_bytes_max,
            is_partial: options.is_partial,
            ..Settings::default()
        };
        // `None`: no interceptor, with which tests inject disk faults.
        let (shared, recovered) = startup::open_directory(options, &settings, begin, None)?;
        Ok((Self { shared, own: options.own }, recovered))
    }

    /// Commits the operations in the queue and closes the store; later calls fail. Blocks until that is done,
    /// except when it is called by a [`Reply`].
    pub fn close(&self) {
        self.shared.close();
    }
}

/// Writes. The [`Reply`] is called once the operation is durable, or immediately if the queue is full or the
/// store is closed. After a disk error, an operation may be durable although it was refused.
impl Store {
    /// Until the returned guard is dropped, new operations do not wake the writer thread, so that they can be
    /// committed in one group.
    pub fn gather(&self) -> Gathering {
        Gathering::begin(Arc::clone(&self.shared))
    }

    /// Calls `listener` on the writer thread after the replies of each group. Only the first listener is
    /// registered; later ones are ignored.
    pub fn after_replies(&self, listener: impl Fn() + Send + Sync + 'static) {
        let _first = self.shared.queue.after_replies.set(Box::new(listener));
    }

    /// Stores a transaction with the next group. The reply is its position. A transaction that is already
    /// stored keeps its position, and one that is set aside is refused.
    pub fn persist(
        &self,
        envelope: Arc<Envelope>,
        body: Arc<Body>,
        source: Source,
        received: WallTime,
        reply: Reply<u64>,
    ) {
        let operation = WriteOperation::Persist { envelope, body, source, received };
        self.shared.push(operation, reply, Outcome::into_position);
    }

    /// Replaces the envelope of a stored transaction by that of a later publication of the same transaction.
    /// The reply is its position.
    pub fn replace(&self, envelope: Arc<Envelope>, reply: Reply<u64>) {
        self.shared.push(WriteOperation::Replace(envelope), reply, Outcome::into_position);
    }

    /// As [`Self::persist`], for a transaction of another peer whose body is erased.
    pub fn persist_header(&self, envelope: Arc<Envelope>, received: WallTime, reply: Reply<u64>) {
        self.shared.push(WriteOperation::PersistHeader { envelope, received }, reply, Outcome::into_position);
    }

    /// Stores an erasure, and removes the bodies that it names in its register. Their headers and positions
    /// stay. No read finds such a body afterwards, and its bytes leave the disk with the next compaction. The
    /// reply is whether the store had any of them.
    pub fn erase(&self, erasure: Arc<SignedErasure>, received: WallTime, reply: Reply<bool>) {
        purge::erase(&self.shared, erasure, received, reply);
    }

    /// Replaces the members' confirmations of a register's erasures. Does not wait for the disk, so a crash
    /// may lose the change.
    pub fn save_confirmations(&self, confirmations: &Confirmations) {
        let record = Record::Change(confirmations_to_change(confirmations));
        self.shared.queue.push(WriteOperation::Append(vec![record]), None);
    }

    /// Lowers the floor to the Unix epoch, so that the peer accepts expired transactions until retention
    /// raises the floor again. `at` is the time of the request. The reply is always 0.
    pub fn accept_expired(&self, at: WallTime, reply: Reply<u64>) {
        let record = Record::Change(Change::AcceptExpired(at.as_unix_ms()));
        self.shared.push(WriteOperation::Append(vec![record]), reply, |_| 0);
    }

    /// Writes and syncs a record that changes nothing, to test the disk. The reply is always 0.
    pub fn probe(&self, reply: Reply<u64>) {
        let record = Record::Change(Change::LeaveOutbox(PositionSet::default()));
        self.shared.push(WriteOperation::Append(vec![record]), reply, |_| 0);
    }

    /// Removes erased bodies from the disk: runs [`Self::compact`], and deletes the copies of damaged
    /// segments. Fails if erased bodies may be left in the state directory.
    pub fn purge(&self) -> Result<(), StoreFault> {
        purge::purge(&self.shared)
    }

    /// Rewrites every segment that has removed transactions or erased bodies now, instead of within the hour.
    /// Blocks until that is done.
    pub fn compact(&self) -> Result<(), StoreFault> {
        self.shared.compact()
    }

    /// Lists the oldest transactions of the outbox, at most `limit`. The list includes the effects of all
    /// earlier operations.
    pub fn list_outbox(&self, limit: usize, reply: Reply<OutboxList>) {
        self.shared.push(WriteOperation::ListOutbox(limit), reply, Outcome::into_outbox);
    }

    /// Takes transactions out of the outbox because other peers hold them. After a crash some may be in the
    /// outbox again. Transactions that are set aside are also deleted from the store.
    pub fn remove_from_outbox(&self, keys: Vec<SyncKey>) {
        self.shared.queue.push(WriteOperation::RemoveFromOutbox(keys), None);
    }

    /// Runs one step of retention, which removes a limited number of transactions. `limits` apply to the open
    /// registers. `private` lists private registers, each with the time before which its transactions are
    /// removed.
    pub fn apply_retention(
        &self,
        limits: RetentionLimits,
        private: Vec<(RegisterId, WallTime)>,
        reply: Reply<RetentionStep>,
    ) {
        self.shared.push(WriteOperation::ApplyRetention { limits, private }, reply, Outcome::into_retention);
    }

    /// Removes these transactions of a private register as retention does, if they were published before
    /// `before` and are not in the outbox.
    pub fn trim(
        &self,
        register: RegisterId,
        before: WallTime,
        ids: BTreeSet<TxId>,
        reply: Reply<RetentionStep>,
    ) {
        self.shared.push(WriteOperation::Trim { register, before, ids }, reply, Outcome::into_retention);
    }

    /// Stores the declarations of a private register, and sets aside or restores its transactions in the same
    /// step. The reply is the last assigned position.
    pub fn save_register(&self, update: Arc<RegisterUpdate>, reply: Reply<u64>) {
        self.shared.private_names.update(&update);
        self.shared.push(
            WriteOperation::SaveRegister { update, own: Some(self.own) },
            reply,
            Outcome::into_position,
        );
    }

    /// Stores the record of another peer. After a crash it may be missing, and is received again.
    pub fn save_record(&self, record: Arc<SignedRecord>) {
        self.shared.queue.push(WriteOperation::SaveRecord(record), None);
    }

    /// Deletes the record of another peer.
    pub fn delete_record(&self, peer: PeerId) {
        self.shared.queue.push(WriteOperation::DeleteRecord(peer), None);
    }

    /// Marks all positions in `state` as acknowledged. The cursor never moves back, nor beyond the head.
    pub async fn advance_cursor(&self, name: &str, state: CursorState) -> Result<(), StoreFault> {
        let name = name.to_owned();
        self.shared.push_and_wait(WriteOperation::Acknowledge { name, state, filter: None }).await.map(|_| ())
    }

    /// Creates a cursor at `position` where it does not exist, and stores the filter of its new subscriber.
    pub async fn start_cursor(
        &self,
        name: &str,
        position: u64,
        filter: CursorFilter,
    ) -> Result<(), StoreFault> {
        let name = name.to_owned();
        let state = CursorState::at(position);
        self.shared
            .push_and_wait(WriteOperation::Acknowledge { name, state, filter: Some(filter) })
            .await
            .map(|_| ())
    }

    /// Changes a cursor and its replica in one step, and creates both if they do not exist. Returns false,
    /// and changes nothing, if the cursor has since been deleted or replaced by another of the same name.
    pub async fn change_cursor(&self, name: &str, change: CursorChange) -> Result<bool, StoreFault> {
        let operation = WriteOperation::ChangeCursor(name.to_owned(), Box::new(change));
        let outcome = self.shared.push_and_wait(operation).await?;
        Ok(outcome.is_applied())
    }

    /// Deletes a cursor. Returns whether it existed.
    pub async fn delete_cursor(&self, name: &str) -> Result<bool, StoreFault> {
        let outcome = self.shared.push_and_wait(WriteOperation::DeleteCursor(name.to_owned())).await?;
        Ok(outcome.is_applied())
    }

    /// Accepts the loss of the damaged transactions that are missing now, so that they no longer count as
    /// missing.
    pub async fn accept_loss(&self) -> Result<(), StoreFault> {
        // `is_uncounted: Some(false)` also accepts a loss of unknown size.
        let settled = (&self.shared.contents.lock().state.losses.missing).into();
        let accepted = LossRecord { settled, is_uncounted: Some(false), ..LossRecord::default() };
        self.shared.push_and_wait(WriteOperation::record_losses(accepted)).await.map(drop)
    }

    /// Calls `listener` with the id of each damaged transaction that was removed, to ask other peers for it.
    pub fn on_damaged_transaction(&self, listener: impl Fn(TxId) + Send + 'static) {
        self.shared.damage.set_listener(Box::new(listener));
    }
}

/// Reads. They block the calling thread, unless their description says otherwise. A read that finds a damaged
/// transaction has it removed, and waits a moment for another peer to send it again.
impl Store {
    /// Reads one transaction. Its body is included if it is small.
    pub fn transaction(&self, id: &TxId) -> Result<Option<StoredTransaction>, StoreFault> {
        self.shared.read(|| Ok(by_id::read_transaction(&self.shared, id)?.map(StoredTransaction::from)))
    }

    /// A whole body.
    pub fn body(&self, id: &TxId) -> Result<Option<Bytes>, StoreFault> {
        self.body_part(id, 0, usize::MAX)
    }

    /// At most `length` bytes of a body from `start`; empty beyond its end.
    pub fn body_part(&self, id: &TxId, start: u64, length: usize) -> Result<Option<Bytes>, StoreFault> {
        self.shared.read(|| {
            by_id::read_transaction(&self.shared, id)?
                .map_or(Ok(None), |found| found.read_body(start, length as u64))
        })
    }

    /// Transactions for another peer, in the order of `ids`, with bodies of at most `body_bytes_max`. An
    /// erased one has no body.
    pub fn transactions(
        &self,
        ids: &[TxId],
        body_bytes_max: u64,
    ) -> Result<Vec<Option<StoredTransaction>>, StoreFault> {
        self.shared.read(|| by_id::read_for_peer(&self.shared, ids, body_bytes_max))
    }

    /// One chunk of a body with its proof, for another peer, and the transaction's register if that is
    /// private.
    pub fn chunk(&self, id: &TxId, index: u32) -> Result<Option<StoredChunk>, StoreFault> {
        self.shared.read(|| by_id::read_chunk(&self.shared, id, index))
    }

    /// Which of the transactions are in the store, and in which private register.
    pub fn presence(&self, ids: &[TxId]) -> Result<Vec<StoredAs>, StoreFault> {
        self.shared.read(|| ids.iter().map(|id| by_id::read_presence(&self.shared, id)).collect())
    }

    /// The highest valid transaction number of each origin in a private register. Transactions that retention
    /// has removed count too.
    pub fn last_numbers(&self, register: RegisterId) -> Result<Vec<(PeerId, TransactionNumber)>, StoreFault> {
        self.shared.read(|| summaries::read_last_numbers(&self.shared, register))
    }

    /// Lists the newest `limit` transactions of a private register that are set aside, and then the newest
    /// `limit` that were stored after their origin's removal. `removed_at` says when each writer was removed.
    pub fn transactions_of_removed_writers(
        &self,
        register: RegisterId,
        removed_at: &BTreeMap<PeerId, WallTime>,
        limit: usize,
    ) -> Result<Vec<RemovedWriterTransaction>, StoreFault> {
        self.shared
            .read(|| read::removed_writers::read_transactions(&self.shared, register, removed_at, limit))
    }

    /// The open registers with their totals. The first call reads the whole index, and later calls read only
    /// memory.
    pub fn open_registers(&self) -> Result<OpenRegisterList, StoreFault> {
        self.shared.read(|| summaries::list_open_registers(&self.shared))
    }

    /// The number of transactions in each of these private registers.
    pub fn count_private(&self, registers: &[RegisterId]) -> Result<Vec<u64>, StoreFault> {
        self.read_contents(|contents| {
            registers.iter().map(|id| contents.private.get(*id).held.count).collect()
        })
    }

    /// Reads a transaction of this peer that was set aside and so has returned to the outbox, with its whole
    /// body. No other read finds it.
    pub fn returned_transaction(&self, id: &TxId) -> Result<Option<(Arc<Envelope>, Bytes)>, StoreFault> {
        self.shared.read(|| by_id::read_returned(&self.shared, id))
    }

    /// At most two ids that begin with `prefix`. Two results mean that the prefix is ambiguous.
    pub fn ids_with_prefix(&self, prefix: &[u8]) -> Result<Vec<TxId>, StoreFault> {
        self.shared.read(|| by_id::find_ids_with_prefix(&self.shared, prefix))
    }

    /// For each idempotency key, the transaction that was accepted under it within the configured time.
    pub fn find_idempotency_keys(&self, keys: &[&str]) -> Result<Vec<Option<TxId>>, StoreFault> {
        self.shared.read(|| keys.iter().map(|key| by_id::find_idempotency_key(&self.shared, key)).collect())
    }

    /// Answers the range queries of a reconciliation, each with the range's fingerprint, its ids or its
    /// subranges. Without `selection`, the ranges cover the open transactions in the order (publication time,
    /// id). With it, they cover the selected registers in the order (register, publication time, id).
    pub fn inspect_ranges(
        &self,
        ranges: &[RangeQuery],
        selection: Option<&Selection>,
    ) -> Result<Vec<RangeView>, StoreFault> {
        self.shared.read(|| summaries::inspect_ranges(&self.shared, ranges, selection))
    }

    /// Transactions after `position` in the log, at most `limit`.
    pub fn transactions_after(
        &self,
        position: u64,
        limit: usize,
    ) -> Result<Vec<StoredTransaction>, StoreFault> {
        self.shared.read(|| by_position::read_after(&self.shared, position, limit))
    }

    /// The last `before` transactions up to `position`, and the first `after` of those that follow it.
    pub fn transactions_around(
        &self,
        position: u64,
        before: usize,
        after: usize,
    ) -> Result<Vec<StoredTransaction>, StoreFault> {
        self.shared.read(|| by_position::read_around(&self.shared, position, before, after))
    }

    /// The last `limit` transactions up to `position` that may match a filter, by position. A name in the
    /// filter matches both the open and the private register that have it.
    pub fn last_matching(
        &self,
        position: u64,
        limit: usize,
        filter: &CursorFilter,
    ) -> Result<Vec<StoredTransaction>, StoreFault> {
        self.shared.read(|| by_position::read_last_matching(&self.shared, position, limit, filter))
    }

    /// For a search: the first `limit` transactions of a run of positions that may match a filter, in the
    /// given direction. A name in the filter matches both the open and the private register that have it.
    pub fn scan(
        &self,
        run: Run,
        direction: Direction,
        filter: &CursorFilter,
        limit: usize,
    ) -> Result<Vec<ScannedTransaction>, StoreFault> {
        self.shared.read(|| scan::read_batch(&self.shared, run, direction, filter, limit))
    }

    /// Like [`Self::body_part`], without a look-up by id. It may return a body that was erased after the
    /// scan, so check [`Self::is_erased`] before revealing anything of it.
    pub fn scanned_body_part(
        &self,
        scanned: &ScannedTransaction,
        start: u64,
        length: usize,
    ) -> Result<Option<Bytes>, StoreFault> {
        // The segment may be damaged, or a compaction may have replaced it. A read by id handles both.
        scanned.read_body(start, length).or_else(|_| self.body_part(&scanned.id(), start, length))
    }

    /// The number of transactions in a run of positions.
    pub fn count_in(&self, (from, to): Run) -> Result<u64, StoreFault> {
        self.read_contents(|contents| contents.state.positions.held.range_cardinality(from..=to))
    }

    /// The log after `position`: at most `limit` transactions, and the gaps before, between and after them.
    /// Empty at the end of the log.
    pub fn log_after(&self, position: u64, limit: usize) -> Result<Vec<LogItem>, StoreFault> {
        self.shared.read(|| by_position::read_items(&self.shared, position, limit))
    }

    /// Reads at most `limit` transactions that may match a filter, after `position` and up to `end_max`. The
    /// result says where the read has ended. Other transactions are not read; with `with_numbers`, the result
    /// has their sequence numbers.
    ///
    /// Returns `None` if the read could not cover `limit` positions, because `end_max` or a gap that may
    /// affect the filter comes first. Use [`Self::log_after`] then, which describes gaps.
    pub fn filtered_log_after(
        &self,
        position: u64,
        end_max: u64,
        limit: usize,
        filter: &CursorFilter,
        with_numbers: bool,
    ) -> Result<Option<FilteredLog>, StoreFault> {
        self.shared
            .read(|| by_position::read_filtered(&self.shared, position, end_max, limit, filter, with_numbers))
    }

    /// Whether the store has a transaction of this open register, or remembers having removed one.
    pub fn has_open_register(&self, name: &str, publisher: Publisher) -> Result<bool, StoreFault> {
        let origin = (publisher == Publisher::ThisPeer).then_some(self.own);
        self.shared.read(|| summaries::has_open_register(&self.shared, name, origin))
    }

    /// Calls `visit` with the name of each open register in which this peer has published, until `visit`
    /// breaks. Transactions that retention has removed count too. A name may be visited several times.
    pub fn visit_own_open_registers(
        &self,
        mut visit: impl FnMut(&str) -> ControlFlow<()>,
    ) -> Result<(), StoreFault> {
        self.shared.read(|| summaries::visit_open_registers_of(&self.shared, self.own, &mut visit))
    }

    /// The erasure that names a transaction of this private register. Does not block.
    pub fn erasure_of(&self, register: RegisterId, id: &TxId) -> Option<Arc<SignedErasure>> {
        self.shared.contents.lock().state.erasures.find(register, id).map(|stored| Arc::clone(&stored.signed))
    }

    /// Whether an erasure names the transaction. An erasure that could not be written to disk yet counts too.
    /// Does not block.
    pub fn is_erased(&self, register: RegisterId, id: &TxId) -> bool {
        self.shared.contents.lock().state.erasures.covers(register, id)
    }

    /// At most `limit` erasures in their order of arrival, after the first `skip`. Does not block.
    pub fn erasures_after(&self, skip: usize, limit: usize) -> Vec<StoredErasure> {
        self.shared.contents.lock().state.erasures.all().iter().skip(skip).take(limit).cloned().collect()
    }

    /// The declarations of at most `limit` private registers whose full names sort after `name`.
    pub fn registers_after(&self, name: &str, limit: usize) -> Result<Vec<RegisterUpdate>, StoreFault> {
        self.read_contents(|contents| contents.state.registers.updates_after(name).take(limit).collect())
    }

    /// Whether this store has assigned a position. False for a position that comes from another store of this
    /// peer, such as the store on a replaced disk. Does not block.
    pub fn has_assigned(&self, position: u64) -> bool {
        let positions = &self.shared.contents.lock().state.positions;
        // `is_foreign` takes the position that a reader would read next, and checks the one before it.
        position <= positions.head && !positions.is_foreign(position + 1)
    }

    /// The positions of the transactions, including those that the disk has lost, as a Roaring treemap in its
    /// portable format.
    pub fn held_positions(&self) -> Result<Vec<u8>, StoreFault> {
        let held =
            self.read_contents(|contents| &contents.state.positions.held | &contents.state.positions.lost)?;
        Ok(PositionSet::from(&held).into_bytes())
    }

    /// The names of all cursors, and their states under their last filters.
    pub fn cursor_states(&self) -> Result<Vec<(String, CursorState)>, StoreFault> {
        self.read_contents(|contents| {
            let cursors = &contents.state.cursors;
            cursors
                .iter()
                .filter_map(|(name, _)| Some((name.clone(), cursors.current_state(name)?)))
                .collect()
        })
    }

    /// The names of the private registers that this peer is or was a member of. Does not block.
    pub fn private_names(&self) -> &PrivateNames {
        &self.shared.private_names
    }

    /// Whether a subscriber with this filter may have missed a transaction at or after `from`: because
    /// retention has removed it, or because another store has assigned that position. May be a false
    /// positive, never a false negative.
    pub fn may_have_removed(&self, from: u64, filter: &CursorFilter) -> Result<bool, StoreFault> {
        self.read_contents(|contents| contents.state.may_have_removed(from, filter))
    }

    /// Like [`Self::may_have_removed`], without the transactions that one of `except` selects.
    pub fn may_have_removed_except(
        &self,
        from: u64,
        filter: &CursorFilter,
        except: &[&failover::Selection],
    ) -> Result<bool, StoreFault> {
        let is_passed = |origin: &PeerId, register: &str, _| {
            except.iter().any(|selection| selection.matches(origin, register))
        };
        self.read_contents(|contents| contents.state.may_have_removed_except(from, filter, is_passed))
    }

    /// The numbers of the transactions that retention has removed. Does not block.
    pub fn removed_ranges(&self) -> Arc<RemovedRanges> {
        Arc::clone(&self.shared.contents.lock().state.removed.ranges)
    }

    /// When the latest removed transaction of each origin in each open register was published. Does not
    /// block.
    pub fn last_removed_open(&self) -> Vec<(PeerId, RegisterId, WallTime)> {
        self.shared.contents.lock().state.removed.last_open()
    }

    /// The last position whose transaction may have been removed or lost without being listed in
    /// [`Self::removed_ranges`]; 0 if there is none. Does not block.
    pub fn last_unnumbered(&self) -> u64 {
        let state = &self.shared.contents.lock().state;
        state.removed.last_unnumbered().max(state.positions.lost.max().unwrap_or(0))
    }

    /// The time from which the store keeps transactions, for the open registers (key `None`) and for each
    /// private register that this peer has not left. Only transactions in the outbox may have been published
    /// earlier. Does not block.
    pub fn kept_from(&self) -> BTreeMap<Option<RegisterId>, WallTime> {
        summaries::read_kept_from(&self.shared)
    }

    /// The position before the first transaction in the log: a reader that starts there gets everything.
    pub fn position_before_oldest(&self) -> Result<u64, StoreFault> {
        self.shared.read(|| by_position::read_before_oldest(&self.shared))
    }

    /// The position of a cursor, if it exists.
    pub fn cursor(&self, name: &str) -> Result<Option<u64>, StoreFault> {
        Ok(self.cursor_state(name)?.map(|state| state.position))
    }

    /// The state of a cursor under its last filter, if the cursor exists.
    pub fn cursor_state(&self, name: &str) -> Result<Option<CursorState>, StoreFault> {
        self.read_contents(|contents| contents.state.cursors.current_state(name))
    }

    /// The state of a cursor under each of its filters, if the cursor exists.
    pub fn cursor_positions(&self, name: &str) -> Result<Option<TrackPositions>, StoreFault> {
        self.read_contents(|contents| contents.state.cursors.get(name).map(|cursor| cursor.positions.clone()))
    }

    /// Whether a track has already acknowledged this position. That happens when a lost transaction returns,
    /// so the result is false if none has returned since the store was opened. Does not block.
    pub fn is_repeat_for(&self, cursor: &str, track: TrackId, position: u64) -> bool {
        if self.shared.damage.returned() == 0 {
            return false;
        }
        let contents = self.shared.contents.lock();
        contents.state.cursors.get(cursor).is_some_and(|stored| stored.positions.get(track).has(position))
    }

    /// The replica of a cursor. A deleted cursor may still have one, which records the deletion. Does not
    /// block.
    pub fn replica(&self, name: &str) -> Option<Arc<CursorReplica>> {
        self.shared.contents.lock().state.cursors.replica(name).cloned()
    }

    /// All replicas. Does not block.
    pub fn replicas(&self) -> Replicas {
        self.shared.contents.lock().state.cursors.replicas().clone()
    }

    /// A cursor with its replica, if both exist. Does not block.
    pub fn replicated_cursor(&self, name: &str) -> Option<ReplicatedCursor> {
        let cursors = &self.shared.contents.lock().state.cursors;
        let replica = Arc::clone(cursors.replica(name)?);
        let positions = cursors.get(name)?.positions.clone();
        Some(ReplicatedCursor { replica, positions, exported_to: cursors.exported_to(name) })
    }

    /// The sequence numbers of the first `limit` transactions in `runs`, which are ascending ranges of
    /// positions. With `is_by_register`, open transactions are numbered within their register; see
    /// [`Numbered::new`].
    pub fn numbers_in(
        &self,
        runs: &[Run],
        limit: usize,
        is_by_register: bool,
    ) -> Result<Vec<Numbered>, StoreFault> {
        self.shared.read(|| numbers::read_numbers(&self.shared, runs, limit, is_by_register))
    }

    /// The numbers and publication times of the first `limit` transactions in a run of positions. Reads only
    /// the index.
    pub fn dated_numbers_in(&self, run: Run, limit: usize) -> Result<Vec<(Numbered, WallTime)>, StoreFault> {
        self.shared.read(|| numbers::read_dated(&self.shared, run, limit))
    }

    /// For each of the `limit` newest streams, the highest number that has arrived up to `position`, even if
    /// retention has removed that transaction. The returned time may be that of another transaction of the
    /// stream in the same segment. Reads only the index.
    pub fn highest_numbers_until(
        &self,
        position: u64,
        limit: usize,
    ) -> Result<BTreeMap<Stream, DatedNumber>, StoreFault> {
        self.shared.read(|| numbers::read_highest(&self.shared, position, self.last_unnumbered(), limit))
    }

    /// For each stream in `last_numbers`, the numbers that the store keeps, up to the number given there.
    /// Reads only the index.
    pub fn held_numbers_up_to(
        &self,
        last_numbers: &BTreeMap<Stream, u64>,
    ) -> Result<BTreeMap<Stream, CursorState>, StoreFault> {
        self.shared.read(|| numbers::read_held(&self.shared, last_numbers))
    }

    /// The last number of an origin that the declarations of a private register allow; `None` if they allow
    /// none. Does not block.
    pub fn last_valid(&self, register: RegisterId, origin: PeerId) -> Option<TransactionNumber> {
        let update = self.shared.contents.lock().state.registers.last_update(register)?;
        update.last_valid.iter().find(|(peer, _)| *peer == origin).map(|(_, number)| *number)
    }

    /// The position at which a subscriber starts to read from the earliest transaction. It is 0 unless
    /// retention has removed the beginning of the log. A subscriber that starts at 0 expects each origin to
    /// begin with its first sequence number.
    pub fn position_before_first(&self) -> Result<u64, StoreFault> {
        let is_gone = |item: &LogItem| matches!(item, LogItem::Removed { .. });
        if self.log_after(0, 1)?.iter().any(is_gone) { self.position_before_oldest() } else { Ok(0) }
    }

    /// How long a retry with the same idempotency key gets the key's first transaction. Does not block.
    pub fn key_lifetime_ms(&self) -> u64 {
        self.shared.contents.lock().state.key_age_ms
    }

    /// The id of the private register with this full name. Does not block.
    pub fn private_id(&self, name: &str) -> Option<RegisterId> {
        self.shared.contents.lock().state.registers.id_of(name)
    }

    /// The filter of a cursor's last subscriber. Does not block.
    pub fn cursor_filter(&self, name: &str) -> Option<CursorFilter> {
        self.shared.contents.lock().state.cursors.get(name)?.filter.clone()
    }

    /// The filter of each cursor's last subscriber, by the name of the cursor. Older cursor records have no
    /// filter.
    pub fn cursor_filters(&self) -> Result<Vec<(String, CursorFilter)>, StoreFault> {
        self.read_contents(|contents| {
            let cursors = contents.state.cursors.iter();
            cursors.filter_map(|(name, cursor)| Some((name.clone(), cursor.filter.clone()?))).collect()
        })
    }

    /// How far the cursor with this name is behind. With `None`, the same for all cursors, sorted by name.
    pub fn cursor_lags(&self, name: Option<&str>) -> Result<Vec<CursorLag>, StoreFault> {
        let names: Vec<String> = match name {
            Some(name) => vec![name.to_owned()],
            None => self.read_contents(|contents| {
                contents.state.cursors.iter().map(|(name, _)| name.clone()).collect()
            })?,
        };
        let mut lags = Vec::new();
        for name in &names {
            lags.extend(self.shared.read(|| summaries::read_cursor_lag(&self.shared, name))?);
        }
        Ok(lags)
    }

    /// How far a cursor is behind in the transactions that match a filter; 0 if there is no such cursor.
    pub fn count_unacknowledged(&self, cursor: &str, filter: &CursorFilter) -> Result<u64, StoreFault> {
        self.shared.read(|| summaries::count_unacknowledged(&self.shared, cursor, filter))
    }

    /// Runs `read` under the lock of the store's contents. Fails if the store is closed.
    fn read_contents<T>(&self, read: impl Fn(&Contents) -> T) -> Result<T, StoreFault> {
        self.shared.read(|| Ok(read(&self.shared.contents.lock())))
    }

    /// Watches the last durable position. The receiver is notified after each group that has new transactions
    /// or an erasure.
    pub fn head(&self) -> watch::Receiver<u64> {
        self.shared.head.subscribe()
    }

    /// Like [`Self::log_after`], but reads only memory and does not block. Returns `None` unless the next
    /// transaction is among the most recent ones, which the store keeps in memory.
    pub fn recent_log_after(&self, position: u64, limit: usize) -> Option<Vec<LogItem>> {
        self.shared.recent.lock().after(position, limit)
    }

    /// Describes a problem with the store's files that has lost no transaction, and what to do about it.
    /// Empty if there is none.
    pub fn disk_warning(&self) -> String {
        self.shared.damage.warning()
    }

    /// Statistics of the store.
    pub fn stats(&self) -> StoreStats {
        self.shared.stats()
    }

    /// The space on the file system of the store; `None` where the system does not say.
    pub fn disk_space(&self) -> Option<DiskSpace> {
        self.shared.folder.room.space()
    }

    /// The bytes that were left for new transactions at the last write or [`Self::measure_room`]; `None` if
    /// the system does not report its space. Does not block.
    pub fn room_bytes(&self) -> Option<u64> {
        self.shared.folder.room.last_transaction_bytes()
    }

    /// Measures the space that is left for new transactions. If that is less than `wanted_bytes`, the store
    /// frees what it can in the background.
    pub fn measure_room(&self, wanted_bytes: u64) {
        self.shared.measure_room(wanted_bytes);
    }

    /// If compaction cannot free the space of removed transactions, says why and what to do. Does not block.
    pub fn compaction_obstacle(&self) -> Option<String> {
        self.shared.counters.compaction_obstacle.lock().clone()
    }
}

#[cfg(test)]
mod tests;
