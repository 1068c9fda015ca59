//! Works out where a cursor has begun if a peer before 0.5.0 has created or moved it. Such a cursor lacks the
//! track [`TrackId::START`], without which a new filter begins before the earliest transaction.

use sorcha_peer_core::types::WallTime;
use sorcha_peer_core::types::bounds::PUBLISHED_AHEAD_MS_MAX;

use crate::failover::{CursorReplica, ReplicatedCursor, TrackId, TrackNumbers};
use crate::limits::fails_over;
use crate::start_times::{copy_start_times, leave_out_removed, read_start_times};
use crate::storage::{Start, StoreView};

/// Whether the cursor lacks the track [`TrackId::START`], and that track can still be worked out.
pub(crate) fn lacks_start(name: &str, cursor: &ReplicatedCursor) -> bool {
    let replica = &cursor.replica;
    if !fails_over(name) {
        return replica.identity.started_unix_ms > 0
            && !cursor.positions.further.contains_key(&TrackId::START);
    }
    let has_times =
        |track| replica.numbers(track).is_some_and(|numbers| !read_start_times(numbers).is_empty());
    has_times(TrackId::FIRST) && !has_times(TrackId::START)
}

/// Where a cursor that [lacks its start](lacks_start) has begun. `None`: at the earliest transaction.
pub(crate) fn find_former_start(name: &str, replica: &CursorReplica) -> Option<Start> {
    let started_ms = replica.identity.started_unix_ms;
    // The time may come from the clock of another keeper.
    let margin_ms = if fails_over(name) { PUBLISHED_AHEAD_MS_MAX } else { 0 };
    (started_ms > 0).then(|| Start::Time(WallTime::from_unix_ms(started_ms.saturating_sub(margin_ms))))
}

/// The update that fills the track [`TrackId::START`] of a cursor that [lacks its start](lacks_start).
pub(crate) fn record_former_start(store: &dyn StoreView, replica: &CursorReplica) -> CursorReplica {
    let mut update =
        CursorReplica { first: copy_start_times(replica), ..CursorReplica::empty(replica.identity) };
    leave_out_removed(store, None, &mut update);
    // The first track has had these times applied already.
    update.first = TrackNumbers::default();
    update.add_numbers(TrackId::START, &copy_start_times(replica));
    update
}
