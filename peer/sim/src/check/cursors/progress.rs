//! Checks what a keeper has stored of a cursor. If all other keepers vanished now, the cursor must skip no
//! transaction: whatever it has passed was processed, parked, reported as a gap, or not asked for.
//!
//! A *keeper* is a peer that stores the cursor. The cursor has positions in that keeper's log, and a
//! *replica* with sequence numbers, which the keepers exchange. A transaction is named by its index in the
//! catalog.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use sorcha_peer_core::types::WallTime;
use sorcha_peer_core::types::bounds::PUBLISHED_AHEAD_MS_MAX;
use sorcha_peer_cursors::delivery::{CursorState, Run};
use sorcha_peer_cursors::failover::{
    AcknowledgedNumbers, CursorIdentity, CursorReplica, ParkedState, TrackId,
};
use sorcha_peer_cursors::{START_TIMES_ORIGIN, fails_over};

use super::account::Account;
use super::catalog::Catalog;
use super::tenure::{DiskId, Tenure};
use crate::disk::{Fate, LogEntry, Store, StoredCursor};
use crate::peers::Machine;
use crate::queue::Micros;
use crate::register_set::RegisterSet;
use crate::worker_mix::WorkerMix;

/// What a disk has of one cursor.
#[derive(Debug, Clone, Default)]
pub(super) struct Snapshot {
    cursor: Option<StoredCursor>,
    replica: Option<Arc<CursorReplica>>,
}

impl Snapshot {
    pub(super) fn of(store: &Store, name: &str) -> Self {
        Self { cursor: store.cursors.get(name).cloned(), replica: store.cursors.replica(name) }
    }

    /// Whether the store still has the same replica.
    pub(super) fn has_same_replica(&self, store: &Store, name: &str) -> bool {
        self.replica.as_ref().map(Arc::as_ptr) == store.cursors.replicas().get(name).map(Arc::as_ptr)
    }

    /// Whether the store has changed nothing of the cursor since.
    pub(super) fn is_current(&self, store: &Store, name: &str) -> bool {
        self.has_same_replica(store, name) && self.cursor.as_ref() == store.cursors.get(name)
    }
}

/// One cursor at one keeper, and the checker's record of it.
pub(super) struct ProgressCheck<'a> {
    pub(super) mix: &'a WorkerMix,
    pub(super) catalog: &'a Catalog,
    pub(super) account: &'a mut Account,
    pub(super) keeper: &'a Machine,
    pub(super) name: &'a str,
}

impl ProgressCheck<'_> {
    /// A client creates or moves the cursor at this keeper. The cursor does not want what retention has
    /// removed there. Nor does it want what the keeper never had, if that is older than all that it keeps,
    /// and either older than a removed transaction or long overdue.
    pub(super) fn note_start(&mut self, identity: CursorIdentity, now: WallTime) {
        let store = &self.keeper.disk.store;
        let overdue = WallTime::from_unix_ms(now.as_unix_ms() - PUBLISHED_AHEAD_MS_MAX);
        let removed = store.log.removed_within((1, store.log.head()));
        let expired = removed.map(|entry| entry.envelope.key().published).fold(overdue, WallTime::max);
        let fates: BTreeMap<_, _> =
            store.log.entries().iter().map(|entry| (entry.id(), entry.fate)).collect();
        let kept_from = store.kept_from();
        let is_early = |index: &usize| {
            let header = self.catalog.header(*index);
            let is_below_all = kept_from.get(&header.private).is_none_or(|from| header.published < *from);
            match fates.get(&self.catalog.id(*index)) {
                Some(fate) => *fate == Fate::Removed,
                None => header.published <= expired && is_below_all,
            }
        };
        let is_republished = |index: &usize| {
            let header = self.catalog.header(*index);
            store.find(&self.catalog.id(*index)).is_some_and(|held| held.again().is_some())
                && kept_from.get(&header.private).is_some_and(|from| header.published < *from)
        };
        *self.account.creations.entry(identity.life).or_default() += 1;
        let record = self.account.record(identity);
        record.republished.extend((0..self.catalog.next_index()).filter(is_republished));
        record.before_earliest.extend((0..self.catalog.next_index()).filter(is_early));
        record.kept_from = kept_from;
        self.note_returned(identity);
    }

    /// Records the transactions that retention has removed at this keeper, and that have come back: to this
    /// keeper, or to the one that has created the cursor.
    fn note_returned(&mut self, identity: CursorIdentity) {
        let store = &self.keeper.disk.store;
        let removed = store.log.removed_within((1, store.log.head()));
        let record = self.account.record(identity);
        let has_returned =
            |index: &usize| record.republished.contains(index) || store.holds(&self.catalog.id(*index));
        let returned: Vec<usize> = self.catalog.indices(removed).into_iter().filter(has_returned).collect();
        record.returned.extend(returned);
    }

    /// Compares the keeper's disk with its state `before` the last commit. Returns what the cursor has passed
    /// wrongly.
    pub(super) fn check_commit(&mut self, at: Micros, before: &Snapshot) -> Option<String> {
        let store = &self.keeper.disk.store;
        let tenure = Tenure::in_store(store, self.name)?;
        let cursor = store.cursors.get(self.name)?;
        let old_cursor = before.cursor.as_ref().filter(|old| old.created_at == cursor.created_at);
        if old_cursor.is_none() {
            self.note_creation(tenure.identity, cursor);
        }
        self.account.record(tenure.identity).claims.entry(tenure.claim).or_insert(at);
        self.note_filter(tenure);
        let replica = store.cursors.replica(self.name).unwrap_or_default();
        let identity = tenure.identity;
        let skipped = cursor.positions.tracks().find_map(|track| {
            let old_state = old_cursor.map_or_default(|old| old.positions.get(track));
            self.find_skipped_position(identity, &replica, track, &cursor.positions.get(track), &old_state)
        });
        if skipped.is_some() || before.has_same_replica(store, self.name) {
            return skipped;
        }
        let old = before.replica.as_ref().filter(|old| old.identity == replica.identity);
        // A keeper still delivers a stored transaction whose number is only listed as missed.
        let returned = self.account.record(identity).returned.clone();
        let skipped = replica.tracks().find_map(|(track, numbers)| {
            let old = old.and_then(|old| old.numbers(track));
            let acknowledged = (&numbers.acknowledged, old.map(|old| &old.acknowledged));
            let missed = (&numbers.missed, old.map(|old| &old.missed));
            self.find_skipped_number(identity, &replica, track, acknowledged, &BTreeSet::new())
                .or_else(|| self.find_skipped_number(identity, &replica, track, missed, &returned))
        });
        skipped.or_else(|| self.find_skipped_parked(&replica))
    }

    /// The cursor is new on this disk. Records what lies before its start.
    fn note_creation(&mut self, identity: CursorIdentity, cursor: &StoredCursor) {
        self.note_returned(identity);
        let store = &self.keeper.disk.store;
        let is_latest = self.mix.cursors.iter().any(|cursor| cursor.name == self.name && cursor.from_latest);
        let may_leave_out = is_latest || self.mix.has_moves && identity.life > 0;
        // A local cursor has a time in its identity only once it was moved or created again.
        let replica = store
            .cursors
            .replica(self.name)
            .filter(|replica| fails_over(self.name) || replica.identity.life > 0);
        let started_ms = replica.map_or(u64::MAX, |replica| replica.identity.started_unix_ms);
        let first = if may_leave_out && started_ms > 0 { self.catalog.next_index() } else { 0 };
        let record = self.account.record(identity);
        record.start.from.get_or_insert(first);
        record.creator_ahead_ms.get_or_insert(self.keeper.wall_ahead_ms);
        record.start.disks.insert(DiskId::of(self.keeper));
        let passed = (1, cursor.positions.first.position);
        if !fails_over(self.name) {
            record.before_earliest.extend(self.catalog.indices(store.log.removed_within(passed)));
        }
        if may_leave_out {
            // On a new disk, the time of publication counts instead of the arrival. The clock may have been
            // set back: an arrival that is dated after this moment is early, and so is every arrival before
            // an early one.
            let is_early = |entry: &LogEntry| {
                entry.received > store.now
                    || entry.received.min(entry.header().published).as_unix_ms() <= started_ms
            };
            let entries = store.log.within(passed);
            let count = entries.iter().rposition(is_early).map_or(0, |last| last + 1);
            record.left_out.extend(self.catalog.indices(&entries[..count]));
        }
    }

    /// Records the filter that this disk has for a tenure.
    fn note_filter(&mut self, tenure: Tenure) {
        let cursors = &self.keeper.disk.store.cursors;
        let has_filter = !fails_over(self.name)
            || cursors.replica(self.name).is_some_and(|replica| replica.filter.is_some());
        let filter = cursors.get(self.name).and_then(|cursor| cursor.filter.as_ref());
        let Some(filter) = filter.filter(|_| has_filter) else { return };
        self.account.filters.insert((tenure.identity.life, RegisterSet::decode(filter)));
    }

    /// Whether a keeper with this replica may pass a transaction now. If only a filter allows that, the end
    /// of the run decides.
    fn admit_passing(
        &mut self,
        identity: CursorIdentity,
        replica: &CursorReplica,
        track: TrackId,
        index: usize,
    ) -> bool {
        let record = &self.account.identities[&identity];
        let done = [
            &record.settled,
            &record.left_out,
            &record.before_earliest,
            &self.account.dropped,
            &self.catalog.erased,
        ];
        let parked = replica.parked.get(&self.catalog.id(index));
        if done.iter().any(|set| set.contains(&index))
            || parked.is_some_and(|entry| entry.state != ParkedState::Gone)
        {
            return true;
        }
        let is_excluded = track != TrackId::START
            && self.account.was_excluded(identity.life, &self.catalog.header(index).register);
        self.account.record(identity).filtered.extend(is_excluded.then_some(index));
        is_excluded
    }

    fn find_skipped_position(
        &mut self,
        identity: CursorIdentity,
        replica: &CursorReplica,
        track: TrackId,
        state: &CursorState,
        old: &CursorState,
    ) -> Option<String> {
        let log = &self.keeper.disk.store.log;
        let runs = [(1, state.position)].into_iter().chain(state.ahead.iter().copied());
        let changed = runs.filter(|run| old.ahead.binary_search(run).is_err());
        let passed = changed.flat_map(|run| old.lacks(run)).flat_map(|run| log.within(run));
        let record = &self.account.identities[&identity];
        let needs_reason = |entry: &&LogEntry| {
            let index = self.catalog.index_of(&entry.id());
            entry.fate != Fate::Vacated && index.is_none_or(|index| !record.is_early_copy(index, entry))
        };
        let indices = self.catalog.indices(passed.filter(needs_reason));
        let skipped =
            indices.into_iter().find(|index| !self.admit_passing(identity, replica, track, *index))?;
        Some(format!("the position of transaction {skipped} in {track:?}"))
    }

    /// Finds a number that `new` adds to `old` without a reason. The `exempt` transactions need none.
    fn find_skipped_number(
        &mut self,
        identity: CursorIdentity,
        replica: &CursorReplica,
        track: TrackId,
        (new, old): (&AcknowledgedNumbers, Option<&AcknowledgedNumbers>),
        exempt: &BTreeSet<usize>,
    ) -> Option<String> {
        for (stream, ranges) in new.iter().filter(|(stream, _)| stream.origin != START_TIMES_ORIGIN) {
            let checked: &[Run] = old.map_or(&[], |old| old.ranges(&stream));
            let is_new = |number: &u64| {
                let next_run = checked.get(checked.partition_point(|(_, to)| to < number));
                next_run.is_none_or(|(from, _)| from > number)
            };
            let changed = ranges.iter().filter(|range| checked.binary_search(range).is_err());
            for number in changed.flat_map(|(from, to)| *from..=*to).filter(is_new) {
                let index = self.catalog.find_number(stream, number);
                let is_admitted =
                    |index| exempt.contains(&index) || self.admit_passing(identity, replica, track, index);
                if !index.is_some_and(is_admitted) {
                    return Some(format!(
                        "number {number} of {stream:?} (transaction {index:?}) in {track:?}"
                    ));
                }
            }
        }
        None
    }

    /// Finds a transaction that has left the parked list although it was neither processed nor dropped.
    fn find_skipped_parked(&self, replica: &CursorReplica) -> Option<String> {
        let is_done = |index: &usize| {
            let settled = self.account.identities.values().map(|record| &record.settled);
            settled.chain([&self.account.dropped, &self.catalog.erased]).any(|set| set.contains(index))
        };
        let unlisted = replica.parked.iter().filter(|(_, entry)| entry.state == ParkedState::Gone);
        let skipped =
            unlisted.filter_map(|(id, _)| self.catalog.index_of(id)).find(|index| !is_done(index))?;
        Some(format!("parked transaction {skipped}"))
    }
}
