//! Tracks what one subscription of a cursor has delivered and what is acknowledged, and writes that to the
//! store.
//!
//! A *cursor* is a subscriber's stored progress, in *positions* of this peer's log. Its *replica* is the part
//! that other peers share, including the parked (dead-lettered) transactions and the history of its filters.
//! Transactions that only an earlier filter selects are *held back* for up to a day, and then passed.
//!
//! A position may count as acknowledged because its transaction was parked, or was passed under a changed
//! filter. Every write repeats that change of the replica until it is durable, so the store never has the
//! position without the explanation.
//!
//! Skipped positions are normally stored with the next acknowledgement. A *hole* is an unacknowledged
//! position before an acknowledged one. When skipping closes the last hole, that is stored at once. Otherwise
//! an idle cursor would report the hole as a gap once retention has removed both positions.

use std::sync::Arc;

use sorcha_peer_core::delivery::{AckMode, CursorState, Progress, Run, RunSet};
use sorcha_peer_core::failover::{
    AcknowledgedNumbers, Claim, CursorChange, CursorIdentity, CursorReplica, FilterHistory, ParkedEntry,
};
use sorcha_peer_core::types::TxId;

use crate::effects::{Context, WritePurpose};
use crate::error::CursorError;
use crate::event::{Notice, OperationId, RequestId};
use crate::filter::Filter;
use crate::hidden_registers::find_protected;
use crate::limits::fails_over;
use crate::reader::{Mark, Reader};
use crate::request::Reply;
use crate::storage::{CursorWrite, StoreView};

/// The limit on runs (ranges) of positions that a cursor holds back for an earlier filter. Each run splits
/// the progress, of which a replica keeps 1,024 ranges per series of sequence numbers.
const HELD_RUNS_MAX: usize = 512;
/// How long after a change of its filter a cursor holds transactions back. Guess: a mistake is noticed within
/// a day.
const HOLD_MS: u64 = 24 * 3_600_000;

/// The state of one subscription of a cursor.
#[derive(Debug)]
pub(crate) struct Session {
    pub(crate) name: Arc<str>,
    /// Distinguishes this subscription from earlier and later ones.
    pub(crate) generation: u64,
    pub(crate) filter: Arc<Filter>,
    /// The cursor's identity when the session began. It changes when the cursor is deleted or moved.
    identity: CursorIdentity,
    /// The claim under which this peer serves the cursor.
    claim: Option<Claim>,
    progress: Progress,
    /// The last position of the latest delivery or gap.
    last_sent: u64,
    /// The last position of the latest run that was skipped since then.
    last_skipped: Option<u64>,
    /// Whether the positions of the last write had holes.
    has_saved_holes: bool,
    history: FilterHistory,
    /// The positions that are held back for an earlier filter.
    held: RunSet,
    /// Changes of the replica that are not durable yet.
    unsaved: Option<CursorReplica>,
    /// The first write that contains all of `unsaved`; `None` if none was requested since the last change.
    saving: Option<OperationId>,
}

impl Session {
    pub(crate) fn new(
        name: Arc<str>,
        generation: u64,
        filter: Arc<Filter>,
        replica: &CursorReplica,
        state: CursorState,
        mode: AckMode,
    ) -> Self {
        Self {
            name,
            generation,
            filter,
            identity: replica.identity,
            claim: replica.claim,
            last_sent: state.position,
            last_skipped: None,
            has_saved_holes: !state.ahead.is_empty(),
            progress: Progress::new(state, mode),
            history: replica.history.clone(),
            held: RunSet::default(),
            unsaved: None,
            saving: None,
        }
    }

    /// Creates the reader for this subscription. `unassigned` is reported as a gap first.
    pub(crate) fn start_reader(&self, unassigned: Option<Run>, store: &dyn StoreView) -> Reader {
        let has_missed = self.history.has_missed(&self.filter.selection);
        Reader::new(Arc::clone(&self.filter), self.acknowledged().clone(), unassigned, store).for_cursor(
            &self.name,
            find_protected(&self.history),
            has_missed,
        )
    }

    pub(crate) fn acknowledged(&self) -> &CursorState {
        self.progress.acknowledged()
    }

    pub(crate) fn held_runs(&self) -> usize {
        self.held.len()
    }

    /// Whether this session still has the cursor. `false`: the cursor was claimed again or replaced, or
    /// another peer has sent filters that this session does not know.
    pub(crate) fn is_current(&self, store: &dyn StoreView) -> bool {
        let Some(replica) = store.replica(&self.name) else { return !fails_over(&self.name) };
        let knows_history = || {
            let mut merged = self.history.clone();
            merged.merge(&replica.history);
            merged == self.history
        };
        (replica.identity, replica.claim) == (self.identity, self.claim)
            && (replica.history == self.history || knows_history())
    }

    /// Records what has become of positions that the reader has read.
    pub(crate) fn record(&mut self, cx: &mut Context<'_>, mark: Mark) -> Result<(), CursorError> {
        // Acknowledging the gap also passes removed transactions of earlier filters. Their subscribers do not
        // get this gap, so the history has to record it.
        if let Mark::Gap((from, _)) = mark
            && find_protected(&self.history).iter().any(|earlier| cx.store.may_have_removed(from, earlier))
        {
            self.stop_holding(cx)?;
        }
        match mark {
            Mark::Delivered(last) | Mark::Gap((_, last)) => {
                self.last_sent = last;
                self.last_skipped = None;
                Ok(mark.apply(&mut self.progress)?)
            }
            Mark::Skipped(run) => self.skip(run),
            Mark::Held(run) => self.hold(cx, run),
        }
    }

    fn skip(&mut self, run: Run) -> Result<(), CursorError> {
        self.progress.add_skipped(run)?;
        self.last_skipped = Some(run.1);
        self.close_holes();
        Ok(())
    }

    /// Acknowledges the positions that a stream has skipped since its last delivery, if the cursor has holes
    /// and that delivery is acknowledged.
    fn close_holes(&mut self) {
        if self.has_holes()
            && self.acknowledged().has(self.last_sent)
            && let Some(position) = self.last_skipped.take()
        {
            self.progress.acknowledge(position);
        }
    }

    fn has_holes(&self) -> bool {
        !self.acknowledged().ahead.is_empty()
    }

    /// Holds back a run for an earlier filter, or skips it if the cursor has stopped holding back. Holding
    /// stops after `HOLD_MS`, or beyond `HELD_RUNS_MAX` runs.
    fn hold(&mut self, cx: &mut Context<'_>, run: Run) -> Result<(), CursorError> {
        // The cursor holds back only if it has not begun to pass since it adopted the current filter.
        let Some(current) = self.history.current().filter(|current| current.passed < current.adopted) else {
            return self.skip(run);
        };
        let ends_unix_ms = current.adopted.saturating_add(HOLD_MS);
        let is_overdue = cx.time_bounds.trusted().is_some_and(|now| now.as_unix_ms() > ends_unix_ms);
        if self.held.is_empty() && !is_overdue {
            cx.notify(Notice::HoldsBack(Arc::clone(&self.name)));
        }
        self.held.add(run);
        if is_overdue || self.held.len() > HELD_RUNS_MAX {
            self.stop_holding(cx)?;
        }
        Ok(())
    }

    /// Passes the transactions of earlier filters from now on. Their next subscriber gets a gap.
    fn stop_holding(&mut self, cx: &mut Context<'_>) -> Result<(), CursorError> {
        cx.notify(Notice::Passes(Arc::clone(&self.name)));
        self.history.mark_passed(cx.now.wall);
        self.change_replica().history = self.history.clone();
        std::mem::take(&mut self.held).iter().try_for_each(|run| self.skip(*run))
    }

    /// Acknowledges a delivery of a stream, and everything that the stream has sent before it.
    pub(crate) fn acknowledge_through(&mut self, position: u64) -> Result<(), CursorError> {
        let last = self.progress.last_delivered();
        self.progress.acknowledge(position).ok_or(CursorError::NotDelivered { position, last })?;
        self.close_holes();
        self.acknowledge_filter_gap();
        Ok(())
    }

    /// Acknowledges exactly these deliveries and gaps of a consumer group.
    pub(crate) fn acknowledge_each(&mut self, runs: &[Run]) {
        self.progress.acknowledge_each(runs);
    }

    /// Acknowledges transactions that this session has not delivered, by their sequence numbers.
    pub(crate) fn acknowledge_numbers(&mut self, numbers: &AcknowledgedNumbers) {
        self.change_replica().acknowledged.merge(numbers);
    }

    /// Records that the subscriber knows of the transactions that the cursor has passed under other filters.
    pub(crate) fn acknowledge_filter_gap(&mut self) {
        if self.history.has_missed(&self.filter.selection) {
            self.history.mark_reported();
            self.change_replica().history = self.history.clone();
        }
    }

    /// The entry of a transaction in the parked list, even if it is not durable yet.
    pub(crate) fn parked_entry<'a>(
        &'a self,
        stored: &'a CursorReplica,
        id: &TxId,
    ) -> Option<&'a ParkedEntry> {
        self.unsaved.as_ref().and_then(|unsaved| unsaved.parked.get(id)).max(stored.parked.get(id))
    }

    /// Sets a transaction's entry in the parked list, dated so that it wins against both the stored and the
    /// unsaved entry.
    pub(crate) fn set_parked(&mut self, stored: &CursorReplica, id: TxId, entry: ParkedEntry) {
        let parked = &mut self.change_replica().parked;
        parked.extend([(id, parked.succeed(&id, stored.parked.succeed(&id, entry)))]);
    }

    /// The unsaved update of the replica, for the caller to change. A write in progress lacks that change, so
    /// it no longer counts as saving the update.
    fn change_replica(&mut self) -> &mut CursorReplica {
        self.saving = None;
        self.unsaved.get_or_insert_with(|| CursorReplica::empty(self.identity))
    }

    pub(crate) fn has_unsaved_changes(&self) -> bool {
        self.unsaved.is_some()
    }

    /// Stores the positions if skipping has closed all holes of the last write.
    pub(crate) fn save_closed_holes(&mut self, cx: &mut Context<'_>) {
        if self.has_saved_holes && !self.has_holes() && self.is_current(cx.store) {
            self.save(cx, None);
        }
    }

    /// Stores everything that is acknowledged, and then sends the reply.
    pub(crate) fn save(&mut self, cx: &mut Context<'_>, reply: Option<(RequestId, Reply)>) {
        self.has_saved_holes = self.has_holes();
        let positions = self.acknowledged().clone();
        let update = self
            .unsaved
            .clone()
            .or_else(|| fails_over(&self.name).then(|| CursorReplica::empty(self.identity)));
        let write = match update {
            Some(update) => CursorChange { positions, ..update.into() }.into(),
            None => CursorWrite::Acknowledge(positions),
        };
        let operation = cx.write(&self.name, write, WritePurpose::Progress(reply));
        self.saving.get_or_insert(operation);
    }

    /// Takes the result of a write. After a failure, the next write carries its changes.
    pub(crate) fn finish_write(&mut self, operation: OperationId, is_durable: bool) {
        if self.saving.take_if(|saving| *saving == operation).is_some() && is_durable {
            self.unsaved = None;
        }
    }
}
