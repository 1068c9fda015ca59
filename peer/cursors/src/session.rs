//! One subscription's hold on a cursor: what it has delivered, what is acknowledged, and the writes that make that durable.
//!
//! A position may count as acknowledged because its transaction was parked, or passed under a changed filter. Every write carries the
//! record of that until it is durable, so the store never has such a position without its record.
//!
//! Skipped positions are normally stored with the next acknowledgement. A *hole*, an open position before an acknowledged one, cannot wait
//! for that: an idle cursor would show it as a gap once retention has removed both.

use std::sync::Arc;

use sorcha_peer_core::delivery::{AckMode, CursorState, Progress, Run};
use sorcha_peer_core::failover::{
    Claim, CursorChange, CursorIdentity, CursorReplica, FilterHistory, ParkedEntry,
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

/// Runs of positions that a cursor holds back for an earlier filter. Each splits its progress, of which a replica keeps 1,024 ranges.
const HELD_RUNS_MAX: usize = 512;
/// How long after a change of its filter a cursor holds transactions back. Guess: a mistake is noticed within a day.
const HOLD_MS: u64 = 24 * 3_600_000;

/// See the module.
#[derive(Debug)]
pub(crate) struct Session {
    pub(crate) name: Arc<str>,
    pub(crate) generation: u64,
    pub(crate) filter: Arc<Filter>,
    identity: CursorIdentity,
    claim: Option<Claim>,
    progress: Progress,
    /// The last position of the latest delivery or gap.
    last_sent: u64,
    /// The last position of the latest run that was skipped since then.
    last_skipped: Option<u64>,
    /// Whether the positions of the last write had holes.
    has_saved_holes: bool,
    history: FilterHistory,
    held: Vec<Run>,
    /// Changes of the replica that are not durable yet, and the write that has all of them.
    unsaved: Option<CursorReplica>,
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
            held: Vec::new(),
            unsaved: None,
            saving: None,
        }
    }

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

    /// `false`: the cursor was claimed again or replaced, or another keeper has told of filters that this session does not know.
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
        // A gap also passes the removed transactions of earlier filters, whose subscribers do not get it.
        if let Mark::Gap((from, _)) = mark
            && find_protected(&self.history).iter().any(|it| cx.store.may_have_removed(from, it))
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

    /// Passes what a stream has skipped, if the cursor has holes and the subscriber has nothing left to acknowledge.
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

    fn hold(&mut self, cx: &mut Context<'_>, run: Run) -> Result<(), CursorError> {
        let Some(current) = self.history.current().filter(|it| it.passed < it.adopted) else {
            return self.skip(run);
        };
        let ends_unix_ms = current.adopted.saturating_add(HOLD_MS);
        let is_overdue = cx.time_bounds.trusted().is_some_and(|now| now.as_unix_ms() > ends_unix_ms);
        if self.held.is_empty() && !is_overdue {
            cx.notify(Notice::HoldsBack(Arc::clone(&self.name)));
        }
        match self.held.last_mut() {
            Some((_, last)) if *last + 1 == run.0 => *last = run.1,
            _ => self.held.push(run),
        }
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
        std::mem::take(&mut self.held).into_iter().try_for_each(|run| self.skip(run))
    }

    /// Acknowledges a delivery of a stream, and everything that the stream has sent before it.
    pub(crate) fn acknowledge_through(&mut self, position: u64) -> Result<(), CursorError> {
        let last = self.progress.last_delivered();
        self.progress.acknowledge(position).ok_or(CursorError::NotDelivered { position, last })?;
        self.close_holes();
        self.acknowledge_filter_gap();
        Ok(())
    }

    pub(crate) fn acknowledge_each(&mut self, runs: &[Run]) {
        self.progress.acknowledge_each(runs);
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

    pub(crate) fn set_parked(&mut self, stored: &CursorReplica, id: TxId, entry: ParkedEntry) {
        let parked = &mut self.change_replica().parked;
        parked.extend([(id, parked.succeed(&id, stored.parked.succeed(&id, entry)))]);
    }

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
