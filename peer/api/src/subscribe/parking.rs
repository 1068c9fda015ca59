//! Connects a shared cursor to its stored list of parked transactions: adds those that keep failing, and finds those whose retry a person
//! has asked for.

use std::collections::HashSet;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use sorcha_peer_core::failover::{CursorReplica, PARKED_MAX, ParkedEntry, ParkedState, REASON_CHARS_MAX};
use sorcha_peer_core::register::StoredAs;
use sorcha_peer_core::types::TxId;
use sorcha_peer_net::transport::printable;
use sorcha_peer_system::clock::wall_now;

use crate::context::RequestContext;
use crate::error::ApiError;
use crate::store_reads::read_store;
use crate::subscribe::filter::SubscriptionFilter;
use crate::subscribe::stored_cursor::StoredCursor;

/// A transaction to be parked.
#[derive(Debug)]
pub(super) struct Failed {
    pub(super) id: TxId,
    pub(super) attempts: u32,
}

/// What the stored list says.
#[derive(Debug)]
pub(super) struct ParkedSummary {
    pub(super) is_any_parked: bool,
    /// How many more transactions may be parked.
    pub(super) room: usize,
    /// Position and id of the transactions to deliver again. Each is returned once.
    pub(super) retries: Vec<(u64, TxId)>,
    /// Those that were queued, and have left the list since.
    pub(super) dropped: Vec<TxId>,
}

/// The state of one shared cursor.
#[derive(Debug, Default)]
pub(super) struct Parking {
    /// Parked transactions that are in the queue again.
    queued: Mutex<HashSet<TxId>>,
    has_failed: AtomicBool,
}

fn is_listed(replica: &CursorReplica, id: &TxId) -> bool {
    replica.parked.get(id).is_some_and(|entry| entry.state != ParkedState::Gone)
}

impl Parking {
    /// Whether a transaction has left the queue without being parked, so that only a new subscription delivers it again.
    pub(super) fn has_failed(&self) -> bool {
        self.has_failed.load(Ordering::Relaxed)
    }

    /// Returns the transactions that are not parked, because the store does not have them at the moment.
    pub(super) async fn park(
        &self,
        context: &RequestContext,
        cursor: &StoredCursor,
        failed: Vec<Failed>,
        reason: &str,
    ) -> Result<Vec<TxId>, ApiError> {
        let reason: String = printable(reason).chars().take(REASON_CHARS_MAX).collect();
        let ids: Vec<TxId> = failed.iter().map(|failed| failed.id).collect();
        let mut absent = Vec::new();
        let parked = async {
            let stored_as = read_store(context.node.store(), move |store| store.presence(&ids)).await?;
            let replica = context.node.store().replica(&cursor.name).unwrap_or_default();
            let is_dropped = |id| self.queued.lock().contains(id) && !is_listed(&replica, id);
            let remaining = failed.iter().zip(stored_as).filter(|(failed, _)| !is_dropped(&failed.id));
            let entries = remaining.filter_map(|(Failed { id, attempts }, stored_as)| {
                let private = match stored_as {
                    StoredAs::Private(register) => Some(register),
                    StoredAs::Open => None,
                    StoredAs::Absent => {
                        absent.push(*id);
                        return None;
                    }
                };
                // A reason may quote the body, and no erasure reaches a log.
                let logged = if private.is_some() { "`sorcha-peer cursors parked` gives the reason" } else { &reason };
                tracing::warn!(cursor = cursor.name, %id, attempts, "a transaction keeps failing and is parked: {logged}");
                let (changed, state) = (wall_now(), ParkedState::Parked);
                Some((*id, ParkedEntry { changed, state, attempts: *attempts, reason: reason.clone(), private }))
            });
            cursor.set_parked(context, entries.collect()).await
        };
        parked.await.inspect_err(|_| self.has_failed.store(true, Ordering::Relaxed))?;
        self.queued.lock().retain(|id| absent.contains(id) || failed.iter().all(|failed| failed.id != *id));
        Ok(absent)
    }

    /// Takes retried transactions off the list once a consumer has processed them.
    pub(super) async fn note_processed(
        &self,
        context: &RequestContext,
        cursor: &StoredCursor,
        ids: impl Iterator<Item = TxId>,
    ) -> Result<(), ApiError> {
        let retried: Vec<TxId> = {
            let queued = self.queued.lock();
            ids.filter(|id| queued.contains(id)).collect()
        };
        let Some(replica) = context.node.store().replica(&cursor.name).filter(|_| !retried.is_empty()) else {
            return Ok(());
        };
        let gone = |entry: &ParkedEntry| ParkedEntry {
            changed: wall_now(),
            state: ParkedState::Gone,
            reason: String::new(),
            ..*entry
        };
        let entries = retried.iter().filter_map(|id| Some((*id, gone(replica.parked.get(id)?))));
        let stored = cursor.set_parked(context, entries.collect()).await;
        self.queued.lock().retain(|id| !retried.contains(id));
        stored
    }

    pub(super) async fn look_up(
        &self,
        context: &RequestContext,
        cursor: &StoredCursor,
        filter: &SubscriptionFilter,
    ) -> Result<ParkedSummary, ApiError> {
        let replica = context.node.store().replica(&cursor.name).unwrap_or_default();
        let count = |state| replica.parked.iter().filter(|(_, entry)| entry.state == state).count();
        let retrying = replica.parked.iter().filter(|(_, entry)| entry.state == ParkedState::Retrying);
        let wanted: Vec<TxId> =
            retrying.map(|(id, _)| *id).filter(|id| !self.queued.lock().contains(id)).collect();
        let mut retries = Vec::new();
        if !wanted.is_empty() {
            let found = read_store(context.node.store(), move |store| store.transactions(&wanted, 0)).await?;
            let (matching, mut queued) =
                (found.into_iter().flatten().filter(|it| filter.matches(it)), self.queued.lock());
            retries.extend(
                matching.map(|it| (it.position, it.envelope.id())).filter(|(_, id)| queued.insert(*id)),
            );
        }
        let dropped = self.queued.lock().iter().filter(|id| !is_listed(&replica, id)).copied().collect();
        let is_any_parked = replica.parked.present().next().is_some();
        Ok(ParkedSummary {
            is_any_parked,
            room: PARKED_MAX.saturating_sub(count(ParkedState::Parked)),
            retries,
            dropped,
        })
    }
}
