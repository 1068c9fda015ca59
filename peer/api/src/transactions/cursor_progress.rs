//! Answers which cursors have passed a transaction.

use sorcha_peer_cursors::failover::{ParkedEntry, ParkedState};
use sorcha_peer_store::StoredTransaction;
use sorcha_proto::v1;

use crate::context::RequestContext;
use crate::error::ApiError;
use crate::store_reads::read_store;

/// The attempts in the tombstone of a dropped transaction. That of a processed transaction keeps its number,
/// which is at least 1, because only a transaction that has failed is parked.
pub(crate) const DROPPED_ATTEMPTS: u32 = 0;

/// Whether an administrator has dropped the parked transaction of this entry.
fn is_dropped(entry: &ParkedEntry) -> bool {
    entry.state == ParkedState::Gone && entry.attempts == DROPPED_ATTEMPTS
}

/// The caller's cursors that select the transaction, by name.
pub(super) async fn list(
    context: &RequestContext,
    stored: &StoredTransaction,
) -> Result<Vec<v1::CursorProgress>, ApiError> {
    let access = context.access.clone();
    let stored = stored.clone();
    read_store(context.node.store(), move |store| {
        let header = stored.envelope.header();
        let mut cursors = Vec::new();
        for (stored_name, acknowledged) in store.cursor_states()? {
            let Some(name) = access.visible_cursor(&stored_name) else { continue };
            let filter = store.cursor_filter(&stored_name).unwrap_or_default();
            let replica = store.replica(&stored_name).unwrap_or_default();
            let positions = store.cursor_positions(&stored_name)?.unwrap_or_default();
            let is_passed_earlier = replica.history.earlier_tracks(&positions).iter().any(|earlier| {
                earlier.state.has(stored.position)
                    && earlier.selection.matches(&header.origin, &header.register)
            });
            let entry = replica.parked.get(&stored.envelope.id());
            let is_passed = acknowledged.has(stored.position) || is_passed_earlier;
            let state = match entry.map(|entry| entry.state) {
                Some(ParkedState::Parked) => "parked",
                Some(ParkedState::Retrying) => "retrying",
                _ if !filter.matches(&header.origin, &header.register) => continue,
                _ if is_passed && entry.is_some_and(is_dropped) => "dropped",
                _ if is_passed => "passed",
                _ => "waiting",
            };
            cursors.push(v1::CursorProgress { name: name.to_owned(), state: state.to_owned() });
        }
        Ok(cursors)
    })
    .await
}
