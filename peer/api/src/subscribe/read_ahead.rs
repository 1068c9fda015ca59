//! Gathers the events of a shared cursor's subscription into batches.

use std::time::Duration;

use sorcha_proto::v1;
use sorcha_proto::v1::subscribe_event::Event;
use tokio::sync::{Mutex, MutexGuard, mpsc};
use tokio::time::timeout;

use crate::error::ApiError;
use crate::subscribe::deliveries::OutgoingEvent;
use crate::subscribe::subscription::EndReason;

/// Bytes of bodies in a batch, which has to fit into a gRPC message of 4 MiB.
pub(super) const BATCH_BODY_BYTES: usize = 2 * 1024 * 1024;
/// A batch that is not full is sent when no further event comes within this time. Guess: a few reads of the store.
const GATHER_TIMEOUT: Duration = Duration::from_millis(2);

/// The subscription that reads ahead.
#[derive(Debug)]
pub(super) struct ReadAhead {
    events: mpsc::Receiver<OutgoingEvent>,
    /// `Err` once it has come.
    ended: Result<EndReason, ApiError>,
    /// Transactions and gaps that are received, and not yet with a consumer.
    gathered: Vec<Event>,
}

impl ReadAhead {
    pub(super) fn new(events: mpsc::Receiver<OutgoingEvent>, ended: EndReason) -> Self {
        Self { events, ended: Ok(ended), gathered: Vec::new() }
    }

    /// Waits for at least one event, and gathers those that follow at once. They stay gathered if the request is cancelled.
    pub(super) async fn gather(source: &Mutex<Self>, max: usize) -> Result<MutexGuard<'_, Self>, ApiError> {
        let mut source = source.lock().await;
        let Self { events, ended, gathered } = &mut *source;
        let mut bytes: usize = gathered.iter().map(body_bytes).sum();
        while gathered.len() < max && bytes < BATCH_BODY_BYTES {
            let next = if gathered.is_empty() {
                events.recv().await
            } else {
                timeout(GATHER_TIMEOUT, events.recv()).await.ok().flatten()
            };
            let Some(OutgoingEvent { event, .. }) = next else { break };
            if matches!(event, Event::Delivery(_) | Event::Gap(_) | Event::OriginGap(_)) {
                bytes += body_bytes(&event);
                gathered.push(event);
            }
        }
        if !gathered.is_empty() {
            return Ok(source);
        }
        let error = match ended {
            Ok(reason) => reason.await.ok().flatten().unwrap_or_else(ApiError::draining),
            Err(error) => error.clone(),
        };
        *ended = Err(error.clone());
        Err(error)
    }

    /// The first gathered events, at most `max`.
    pub(super) fn take(&mut self, max: usize) -> Vec<Event> {
        self.gathered.drain(..max.min(self.gathered.len())).collect()
    }
}

pub(super) fn body_bytes(event: &Event) -> usize {
    match event {
        Event::Delivery(v1::Delivery { transaction: Some(transaction), .. }) => transaction.body.len(),
        _ => 0,
    }
}
