//! Tells the other keepers where a cursor starts. They then report no gap for transactions that their
//! retention has removed before that start. The keeper that creates the cursor calls [`record_start`], and
//! each keeper applies the result with [`leave_out_removed`].
//!
//! The keeper that creates a cursor may never have had those transactions, so it cannot name their numbers.
//! It names a time of publication instead: one for the open registers, and one for each private register,
//! because each has its own retention.
//!
//! The replica lists acknowledged sequence numbers by stream. It stores a start time as if the numbers
//! `time..` of a reserved stream were acknowledged. A merge takes the union, and so keeps the earliest time.
//! The time for a private register is sent only to that register's members, like all its streams.

use std::collections::BTreeMap;

use sorcha_peer_core::register::RegisterId;
use sorcha_peer_core::sequence::{Series, Stream};
use sorcha_peer_core::types::bounds::PUBLISHED_AHEAD_MS_MAX;
use sorcha_peer_core::types::{PeerId, WallTime};

use crate::failover::{CursorReplica, TrackId, TrackNumbers};
use crate::storage::{Start, StoreView};

/// The origin of the reserved streams, which no peer has as its id. They sort first, and so are sent before
/// any progress.
pub const START_TIMES_ORIGIN: PeerId = PeerId::from_bytes([0; 32]);

/// The start times in a track, by private register. `None` stands for the open registers.
pub(crate) fn read_start_times(track: &TrackNumbers) -> BTreeMap<Option<RegisterId>, WallTime> {
    let reserved = track.acknowledged.iter().take_while(|(stream, _)| stream.origin == START_TIMES_ORIGIN);
    reserved.map(|(stream, ranges)| (stream.private(), WallTime::from_unix_ms(ranges[0].0))).collect()
}

/// Adds the start times to the update that creates or moves a cursor. Each is the earliest of: this peer's
/// retention limit, the time in `Start::Time`, and the publication time from which transactions may still
/// arrive here. With `Start::Earliest`, the oldest stored open transaction can lower the time further.
pub(crate) fn record_start(
    store: &dyn StoreView,
    now: WallTime,
    is_caught_up: bool,
    start: Start,
    update: &mut CursorReplica,
) {
    // A start time must not lie after a transaction that may still arrive. A transaction is no longer
    // expected if this peer has removed a later one, or if it is old and this peer has caught up.
    let settled_ms = if is_caught_up { now.as_unix_ms().saturating_sub(PUBLISHED_AHEAD_MS_MAX) } else { 0 };
    let mut arrives_from_ms = BTreeMap::new();
    for range in store.removed_ranges().iter() {
        let from_ms = arrives_from_ms.entry(range.stream.private()).or_insert(settled_ms);
        *from_ms = range.published.as_unix_ms().saturating_add(1).max(*from_ms);
    }
    for (register, kept_from) in store.kept_from() {
        let wanted_from = if let Start::Time(time) = start { time.min(kept_from) } else { kept_from };
        let start_ms = wanted_from.as_unix_ms().min(*arrives_from_ms.get(&register).unwrap_or(&settled_ms));
        let series = register.map_or(Series::AllOpen, Series::Private);
        let stream = Stream { incarnation: 0, origin: START_TIMES_ORIGIN, series };
        update.first.acknowledged.add(stream, &[(start_ms, u64::MAX)]);
    }
    leave_out_removed(store, None, update);
    // Retention spares the outbox, so the cursor may want an older transaction that other keepers have
    // removed. The start time is lowered last, so that all that this peer has removed stays left out.
    if start == Start::Earliest
        && let Some(oldest) = store.oldest_open()
    {
        let stream = Stream { incarnation: 0, origin: START_TIMES_ORIGIN, series: Series::AllOpen };
        update.first.acknowledged.add(stream, &[(oldest.as_unix_ms(), u64::MAX)]);
    }
    update.add_numbers(TrackId::START, &copy_start_times(update));
}

/// The start times of a replica, without its progress.
pub(crate) fn copy_start_times(replica: &CursorReplica) -> TrackNumbers {
    let mut times = TrackNumbers::default();
    let first = replica.first.acknowledged.iter();
    for (stream, ranges) in first.take_while(|(stream, _)| stream.origin == START_TIMES_ORIGIN) {
        times.acknowledged.add(stream, ranges);
    }
    times
}

/// Marks as passed, in `update`, the transactions that this peer has removed and that were published before
/// the cursor's start time.
///
/// A start time that the stored replica `known` already has is ignored. Each time is thus applied only once,
/// because the cursor wants an old transaction that arrives later.
pub(crate) fn leave_out_removed(
    store: &dyn StoreView,
    known: Option<&CursorReplica>,
    update: &mut CursorReplica,
) {
    let mut times = read_start_times(&update.first);
    if let Some(known) = known.filter(|_| !times.is_empty()).map(|known| read_start_times(&known.first)) {
        times.retain(|register, _| !known.contains_key(register));
    }
    if times.is_empty() {
        return;
    }
    // A cursor that starts at the earliest transaction records them as missed, not acknowledged, so that they
    // are delivered if a backup brings them back.
    let mut left_out = TrackNumbers::default();
    let passed =
        if update.identity.started_unix_ms == 0 { &mut left_out.missed } else { &mut left_out.acknowledged };
    for range in store.removed_ranges().iter() {
        if times.get(&range.stream.private()).is_some_and(|start| range.published < *start) {
            passed.add(range.stream, &[range.numbers]);
        }
    }
    update.add_numbers(TrackId::FIRST, &left_out);
    update.add_numbers(TrackId::START, &left_out);
}
