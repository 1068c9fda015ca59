//! The compact form in which events wait for their acknowledgement or their next attempt.
//!
//! The work queue of a cursor's consumers can hold thousands of events, so it keeps only the position and id
//! of a transaction. If the transaction has to be delivered again, it is read from the store again.

use std::collections::BTreeMap;

use sorcha_peer_core::register::RegisterId;
use sorcha_peer_core::types::TxId;

use crate::filter::Filter;
use crate::lease::Job;
use crate::reader::{Event, GapCause};
use crate::storage::{LogData, StoreView};

/// A batch takes no more events once its bodies have this many bytes. It has to fit into a gRPC message of 4
/// MiB.
const BATCH_BODY_BYTES: u64 = 2 * 1024 * 1024;

/// An event in the queue. A transaction is read again if it has to be repeated.
#[derive(Debug, Clone)]
pub(crate) enum QueuedEvent {
    /// `private` is the transaction's register, if that is private. `body_bytes` is 0 if the body is not
    /// delivered.
    Transaction { position: u64, id: TxId, private: Option<RegisterId>, late: bool, body_bytes: u64 },
    /// A gap or an erasure.
    Other(Box<Event>),
}

impl QueuedEvent {
    pub(crate) fn new(event: &Event, filter: &Filter) -> Self {
        let Event::Transaction { stored, late, .. } = event else {
            return Self::Other(Box::new(event.clone()));
        };
        let header = stored.envelope.header();
        let body_bytes = if filter.includes_body(stored) { header.body_bytes } else { 0 };
        Self::Transaction {
            position: stored.position,
            id: stored.envelope.id(),
            private: header.private,
            late: *late,
            body_bytes,
        }
    }

    pub(crate) fn id(&self) -> Option<TxId> {
        match self {
            Self::Transaction { id, .. } => Some(*id),
            Self::Other(_) => None,
        }
    }
}

/// How many of these events fit into a batch. The last one may exceed the limit, so the first always fits.
pub(crate) fn count_fitting(events: impl Iterator<Item = QueuedEvent>) -> usize {
    let mut bytes = 0;
    let fits = |event: &QueuedEvent| {
        let has_room = bytes < BATCH_BODY_BYTES;
        if let QueuedEvent::Transaction { body_bytes, .. } = event {
            bytes += body_bytes;
        }
        has_room
    };
    events.take_while(fits).count()
}

/// The events of a batch that is delivered again, with a gap for each transaction that retention has removed.
/// `None`: one of them was erased while it was read, so the batch has to be put together again.
pub(crate) fn restore_events(
    jobs: Vec<Job<QueuedEvent>>,
    found: LogData,
    store: &dyn StoreView,
) -> Option<Vec<Event>> {
    let found: BTreeMap<u64, _> =
        found.into_transactions().into_iter().map(|stored| (stored.position, stored)).collect();
    let restore = |job: Job<QueuedEvent>| match job.item {
        QueuedEvent::Other(event) => Some(*event),
        QueuedEvent::Transaction { id, private: Some(register), .. } if store.is_erased(register, &id) => {
            None
        }
        QueuedEvent::Transaction { position, late, .. } => {
            Some(match found.get(&position).filter(|stored| !stored.is_erased) {
                Some(stored) => Event::Transaction {
                    stored: stored.clone(),
                    late,
                    attempt: job.failures.saturating_add(1),
                },
                None => Event::Gap((position, position), GapCause::Removed),
            })
        }
    };
    jobs.into_iter().map(restore).collect()
}
