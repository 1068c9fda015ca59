//! The interface between the cursor service and the store. The service looks up the store's in-memory state
//! directly, through `StoreView`. For disk access, it asks its caller to perform a `LogRead` or a
//! `CursorWrite`.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use sorcha_peer_core::event::StoreFault;
use sorcha_peer_core::register::RegisterId;
use sorcha_peer_core::sequence::Numbered;
use sorcha_peer_core::types::{PeerId, TxId, WallTime};

use crate::delivery::{
    CursorState, FilteredLog, LogItem, Run, StartWindow, StoredErasure, StoredTransaction,
};
use crate::failover::{
    CursorChange, CursorReplica, Replicas, ReplicatedCursor, Selection, TrackId, TrackPositions,
};
use crate::limits::fails_over;
use crate::removed_ranges::RemovedRanges;

/// The durable state that a store has in memory. No method blocks.
pub trait StoreView {
    /// The last position of the log.
    fn head(&self) -> u64;
    /// Whether the peer holds only some open registers, so that it never sees all numbers of an origin.
    fn is_partial(&self) -> bool;
    /// Whether earlier transactions of an origin are on their way to the store.
    fn awaits_backlog(&self, _origin: &PeerId) -> bool {
        false
    }
    /// How many cursors the store can have.
    fn cursors_max(&self) -> usize;
    fn cursor_names(&self) -> Result<Vec<String>, StoreFault>;
    /// The acknowledged positions of a cursor; `None` if the cursor does not exist.
    fn cursor_positions(&self, name: &str) -> Result<Option<TrackPositions>, StoreFault>;
    /// The filter of a cursor's last subscriber, also in the store's encoding.
    fn cursor_filter(&self, name: &str) -> Option<(Selection, Bytes)>;
    /// The replica of a cursor, even of a deleted one. Each change makes a new allocation, so `Arc::ptr_eq`
    /// detects changes.
    fn replica(&self, name: &str) -> Option<Arc<CursorReplica>>;
    fn replicas(&self) -> Replicas;
    /// The replica of a cursor together with its positions at this peer.
    fn replicated_cursor(&self, name: &str) -> Option<ReplicatedCursor>;
    /// Whether the transaction at this position is one that the disk had lost and has received again, and
    /// that this track of the cursor had already acknowledged.
    fn is_repeat_for(&self, cursor: &str, track: TrackId, position: u64) -> bool;
    /// Whether a selected transaction at or after this position may be gone, for example because retention
    /// has removed it or the disk has lost it. Transactions that one of `except` selects do not count.
    /// `true` may be wrong, but `false` is certain.
    fn may_have_removed(&self, from: u64, selection: &Selection, except: &[&Selection]) -> bool;
    /// The numbers of the transactions that retention has removed.
    fn removed_ranges(&self) -> Arc<RemovedRanges>;
    /// The last position whose transaction may be gone without being in [`Self::removed_ranges`], or 0.
    fn last_unnumbered(&self) -> u64;
    /// The retention limit of the open registers (`None`) and of each private one. The store keeps nothing
    /// that was published earlier, except in its outbox.
    fn kept_from(&self) -> BTreeMap<Option<RegisterId>, WallTime>;
    /// When the oldest stored transaction of the open registers was published. Unlike [`Self::kept_from`],
    /// this includes the outbox.
    fn oldest_open(&self) -> Option<WallTime>;
    /// The id of the private register with this name, if this peer knows it.
    fn private_id(&self, register: &str) -> Option<RegisterId>;
    /// Whether an erasure names this transaction.
    fn is_erased(&self, register: RegisterId, id: &TxId) -> bool;
    /// At most `limit` erasures in their order of arrival, after the first `skip`.
    fn erasures_after(&self, skip: usize, limit: usize) -> Vec<StoredErasure>;
}

/// Whether a transaction is erased, also by an erasure that has arrived since the transaction was read.
pub(crate) fn is_erased(store: &dyn StoreView, stored: &StoredTransaction) -> bool {
    let private = stored.envelope.header().private;
    stored.is_erased || private.is_some_and(|register| store.is_erased(register, &stored.envelope.id()))
}

/// Whether a cursor that once existed is gone. A cursor that fails over counts as deleted only if its replica
/// says so, because a missing replica may still arrive from another keeper.
pub(crate) fn is_deleted(store: &dyn StoreView, name: &str) -> Result<bool, StoreFault> {
    if fails_over(name) {
        return Ok(store.replica(name).is_some_and(|replica| replica.identity.is_deleted()));
    }
    Ok(store.cursor_positions(name)?.is_none())
}

/// Where a cursor starts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Start {
    Earliest,
    Latest,
    /// With the transactions that this peer received at this time or later. In a store that is younger than
    /// the time, a cursor also skips the first transactions if they were published before that time.
    Time(WallTime),
    /// Like `Time`, but ignores the times of publication, which depend on the publishing peers' clocks.
    ReceivedFrom(WallTime),
    /// After this position.
    Position(u64),
}

/// A read of the log.
#[derive(Debug, Clone)]
pub enum LogRead {
    /// Returns [`LogData::Start`].
    Start(Start),
    /// Reads the transactions around a position. Returns [`LogData::Transactions`].
    Window(StartWindow),
    /// Returns up to `limit` [`LogData::Items`] after a position. With `stretch`, the store may return a
    /// [`LogData::Stretch`] instead, which has only the selected transactions and ends at the given position
    /// or earlier.
    After { position: u64, limit: usize, stretch: Option<(u64, Arc<Selection>)> },
    /// Returns the [`LogData::Transactions`] that are still at these ascending positions.
    Positions(Vec<u64>),
    /// Returns the [`LogData::Transactions`] with these ids that the store has.
    Ids(Vec<TxId>),
    /// Returns the [`LogData::Numbers`] of the first `limit` transactions in these ascending runs.
    Numbers { runs: Vec<Run>, limit: usize },
}

/// The result of a [`LogRead`].
#[derive(Debug)]
pub enum LogData {
    /// The position after which to start, and the positions that the client has named although this store
    /// never assigned them.
    Start(u64, Option<Run>),
    Transactions(Vec<StoredTransaction>),
    Items(Vec<LogItem>),
    Stretch(FilteredLog),
    Numbers(Vec<Numbered>),
}

impl LogData {
    pub(crate) fn into_start(self) -> (u64, Option<Run>) {
        let Self::Start(position, unknown) = self else { panic!("a start was requested") };
        (position, unknown)
    }

    pub(crate) fn into_transactions(self) -> Vec<StoredTransaction> {
        let Self::Transactions(transactions) = self else { panic!("transactions were requested") };
        transactions
    }

    pub(crate) fn into_numbers(self) -> Vec<Numbered> {
        let Self::Numbers(numbers) = self else { panic!("numbers were requested") };
        numbers
    }
}

/// A write to a cursor. The store applies writes in the order in which they are requested.
///
/// A cursor that fails over is written only with `Change`. The other variants are for a cursor with a single
/// keeper, and their positions are those of the first track.
#[derive(Debug, Clone)]
pub enum CursorWrite {
    /// Changes the replica and the positions. The result is `false` if another cursor has taken the name.
    Change(Box<CursorChange>),
    /// Creates the cursor at this position unless it exists, and stores its filter.
    Open {
        position: u64,
        filter: Bytes,
    },
    Acknowledge(CursorState),
    Delete,
}

impl From<CursorChange> for CursorWrite {
    fn from(change: CursorChange) -> Self {
        Self::Change(Box::new(change))
    }
}

impl From<CursorReplica> for CursorWrite {
    fn from(update: CursorReplica) -> Self {
        CursorChange::from(update).into()
    }
}
