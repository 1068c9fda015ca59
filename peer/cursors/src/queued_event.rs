//! The compact form in which events wait for their acknowledgement or their next attempt.

use std::collections::BTreeMap;

use sorcha_peer_core::register::RegisterId;
use sorcha_peer_core::types::TxId;

use crate::filter::Filter;
use crate::reader::{Event, GapCause};
use crate::storage::{LogData, StoreView};
use crate::work_queue::Job;

/// Bytes of bodies in a batch, which has to fit into a gRPC message of 4 MiB.
const BATCH_BODY_BYTES: u64 = 2 * 1024 * 1024;

/// An event in the queue. A transaction is read again if it has to be repeated.
#[derive(Debug, Clone)]
pub(crate) enum QueuedEvent {
    Transaction { position: u64, id: TxId, private: Option<RegisterId>, late: bool, body_bytes: u64 },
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

/// How many of these events fit into a batch.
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

/// The events of a batch that is delivered again, with a gap for each transaction that retention has removed. `None`: one of them was
/// erased while it was read, so the batch has to be put together again.
pub(crate) fn restore_events(
    jobs: Vec<Job<QueuedEvent>>,
    found: LogData,
    store: &dyn StoreView,
) -> Option<Vec<Event>> {
    let found: BTreeMap<u64, _> = found.into_transactions().into_iter().map(|it| (it.position, it)).collect();
    let restore = |job: Job<QueuedEvent>| match job.item {
        QueuedEvent::Other(event) => Some(*event),
        QueuedEvent::Transaction { id, private: Some(register), .. } if store.is_erased(register, &id) => {
            None
        }
        QueuedEvent::Transaction { position, late, .. } => {
            Some(match found.get(&position).filter(|it| !it.is_erased) {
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
