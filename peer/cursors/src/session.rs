//! Tracks what one subscription of a cursor has delivered and what is acknowledged, and writes that to the
//! store.
//!
//! A session advances only the track of its filter. It may also change the cursor's replica, which has the
//! parked transactions and the history of the filters.
//!
//! A position may count as acknowledged because its transaction was parked. Every write repeats that change
//! of the replica until it is durable, so the store never has the position without the explanation.
//!
//! Skipped positions are normally stored with the next acknowledgement. A *hole* is an unacknowledged
//! position before one that this track or another has acknowledged. Say that 6 is acknowledged, and 5 is a
//! hole that the filter excludes. When skipping 5 closes the last hole, that is stored at once. Otherwise an
//! idle cursor would report 5 as a gap once retention has removed both positions. A hole before an earlier
//! track's position would make each subscription read that track's transactions again.

use std::sync::Arc;

use sorcha_peer_core::types::TxId;

use crate::cursor_view::CursorView;
use crate::delivery::{AckMode, CursorState, Progress, Run};
use crate::effects::{Context, WritePurpose};
use crate::error::CursorError;
use crate::event::{OperationId, RequestId};
use crate::failover::{
    AcknowledgedNumbers, Claim, CursorChange, CursorIdentity, CursorReplica, FilterHistory, ParkedEntry,
    TrackId, TrackPositions,
};
use crate::filter::Filter;
use crate::limits::fails_over;
use crate::reader::{Mark, Reader};
use crate::request::Reply;
use crate::storage::{CursorWrite, StoreView};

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
    /// The track of `filter`.
    pub(crate) track: TrackId,
    progress: Progress,
    /// The position that the most advanced of the other tracks has reached.
    earlier_position: u64,
    /// The last position of the latest delivery or gap.
    last_sent: u64,
    /// The last position of the latest run that was skipped since then.
    last_skipped: Option<u64>,
    /// Whether the positions of the last write had holes.
    has_saved_holes: bool,
    history: FilterHistory,
    /// Whether the subscription begins with a gap for what the cursor has passed under another filter.
    has_filter_gap: bool,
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
        positions: &TrackPositions,
        mode: AckMode,
    ) -> Self {
        let track = replica.history.current_track();
        let state = positions.get(track);
        let earlier = replica.history.earlier_tracks(positions);
        let earlier_position = earlier.iter().map(|earlier| earlier.state.position).max().unwrap_or(0);
        Self {
            name,
            generation,
            has_filter_gap: replica.history.has_missed(&filter.selection),
            filter,
            track,
            earlier_position,
            identity: replica.identity,
            claim: replica.claim,
            last_sent: state.position,
            last_skipped: None,
            has_saved_holes: !state.ahead.is_empty() || state.position < earlier_position,
            progress: Progress::new(state, mode),
            history: replica.history.clone(),
            unsaved: None,
            saving: None,
        }
    }

    /// Creates the reader for this subscription. `unassigned` is reported as a gap first.
    pub(crate) fn start_reader(
        &self,
        positions: &TrackPositions,
        unassigned: Option<Run>,
        store: &dyn StoreView,
    ) -> Reader {
        let cursor = CursorView::new(&self.name, &self.history, positions, store);
        Reader::new(Arc::clone(&self.filter), self.acknowledged().clone(), unassigned, store)
            .for_cursor(cursor, self.has_filter_gap)
    }

    pub(crate) fn acknowledged(&self) -> &CursorState {
        self.progress.acknowledged()
    }

    /// Whether this session still has the cursor. `false`: the cursor was claimed again or replaced, or
    /// another peer has sent filters that give the subscriber another track or a gap.
    pub(crate) fn is_current(&self, store: &dyn StoreView) -> bool {
        let Some(replica) = store.replica(&self.name) else { return !fails_over(&self.name) };
        let history = &replica.history;
        let selection = &self.filter.selection;
        let has_same_claim = (replica.identity, replica.claim) == (self.identity, self.claim);
        let has_same_track = || history.find_track(selection) == Some(self.track);
        let knows_gap = || self.has_filter_gap && history.last_passed() <= self.history.last_passed();
        let has_new_gap = || history.has_missed(selection) && !knows_gap();
        // A keeper with a new disk can repeat an earlier claim, whose filter may then win the merge.
        let has_own_filter =
            || replica.filter.as_ref().is_none_or(|shared| shared.encoded == self.filter.encoded);
        let fits_new_history = || has_same_track() && has_own_filter() && !has_new_gap();
        has_same_claim && (*history == self.history || fits_new_history())
    }

    /// Records what has become of positions that the reader has read.
    pub(crate) fn record(&mut self, mark: Mark) -> Result<(), CursorError> {
        mark.apply(&mut self.progress)?;
        match mark {
            Mark::Delivered(last) | Mark::Gap((_, last)) => {
                self.last_sent = last;
                self.last_skipped = None;
            }
            Mark::Skipped((_, last)) => {
                self.last_skipped = Some(last);
                self.close_holes();
            }
        }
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
        !self.acknowledged().ahead.is_empty() || self.acknowledged().position < self.earlier_position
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
    pub(crate) fn acknowledge_numbers(&mut self, numbers: AcknowledgedNumbers) {
        let track = self.track;
        self.change_replica().add_numbers(track, &numbers.into());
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
        let needs_replica = fails_over(&self.name) || self.track != TrackId::FIRST;
        let update =
            self.unsaved.clone().or_else(|| needs_replica.then(|| CursorReplica::empty(self.identity)));
        let write = match update {
            Some(update) => CursorChange { track: self.track, positions, ..update.into() }.into(),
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
