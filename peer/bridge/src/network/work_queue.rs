//! Consumes messages from the local peer as a work queue. The peer leases each message to the bridge, and
//! redelivers it with backoff until the bridge acknowledges it. The peer stores the progress in a cursor.

use std::time::Duration;

use sorcha_client::Client;
use sorcha_proto::v1::subscribe_event::Event;
use sorcha_proto::v1::subscribe_open::Start;
use sorcha_proto::v1::{ParkedIds, ReleaseLeasesRequest, SubscribeOpen, TakeRequest, Transaction};

use super::error::PeerError;
use super::subscription::{Message, Subscription, select};

/// How long one request waits for a message.
const TAKE_WAIT: Duration = Duration::from_secs(600);
/// The most attempts that the peer allows. It retries a message alone only if it may park it in the end.
const ATTEMPTS_MAX: u32 = 1_000;

/// What became of a leased message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum JobResult {
    Done,
    /// It comes again at once.
    Returned,
    /// It comes again after a backoff, for this reason.
    Failed(String),
}

/// A message that no other request gets until [`WorkQueue::finish`].
#[derive(Debug)]
pub(crate) struct Lease {
    batch: String,
    /// From 1; 0 for an event that is no message.
    attempt: u32,
}

#[derive(Clone)]
pub(crate) struct WorkQueue {
    client: Client,
    request: TakeRequest,
}

impl WorkQueue {
    /// Ends the leases of an earlier bridge process.
    pub(crate) async fn open(
        client: Client,
        cursor: String,
        label: String,
        lease: Duration,
        backoff: Duration,
    ) -> Self {
        // Both fail for a new cursor.
        drop(client.node().release_leases(ReleaseLeasesRequest { cursor: cursor.clone() }).await);
        drop(client.node().retry_parked(ParkedIds { cursor: cursor.clone(), ids: Vec::new() }).await);
        let request = TakeRequest {
            open: Some(SubscribeOpen { cursor, ..select(Start::Earliest, &[label], &[]) }),
            lease_ms: lease.as_millis() as u32,
            park_after: ATTEMPTS_MAX,
            backoff_ms: backoff.as_millis() as u32,
            ..TakeRequest::default()
        };
        Self { client, request }
    }

    /// Waits for the next message.
    pub(crate) async fn take(&self) -> Result<(Lease, Message), PeerError> {
        loop {
            let request =
                TakeRequest { max: 1, wait_ms: TAKE_WAIT.as_millis() as u32, ..self.request.clone() };
            let mut batch = self.client.node().take(request).await?.into_inner();
            let Some(event) = batch.events.pop() else { continue };
            let Some(Event::Delivery(delivery)) = event.event else {
                self.finish(Lease { batch: batch.batch, attempt: 0 }, JobResult::Done).await?;
                continue;
            };
            let mut header = delivery.transaction.unwrap_or_default();
            let body = std::mem::take(&mut header.body);
            let lease = Lease { batch: batch.batch, attempt: delivery.attempt };
            if body.len() as u64 == header.body_bytes {
                return Ok((lease, Message { header, body }));
            }
            return Ok((lease, self.read_large(delivery.position, header).await?));
        }
    }

    /// A batch leaves large bodies out.
    async fn read_large(&self, position: u64, header: Transaction) -> Result<Message, PeerError> {
        let open =
            SubscribeOpen { position: position - 1, ..select(Start::Position, &[header.register], &[]) };
        let mut messages = Subscription::open(&self.client, open).await?;
        while let Some(message) = messages.next().await? {
            if message.header.id == header.id {
                return Ok(message);
            }
        }
        Err(PeerError::Refused("it delivered a submission without its body".to_owned()))
    }

    pub(crate) async fn finish(&self, lease: Lease, result: JobResult) -> Result<(), PeerError> {
        let (processed, failed, reason) = match result {
            JobResult::Done => (1, 0, String::new()),
            JobResult::Returned => (0, 0, String::new()),
            JobResult::Failed(reason) => (0, 1, reason),
        };
        let request = TakeRequest {
            done: lease.batch,
            processed: Some(processed),
            failed: Some(failed),
            reason,
            ..self.request.clone()
        };
        self.client.node().take(request).await?;
        Ok(())
    }
}

impl Lease {
    /// Whether the peer would soon park the message, after most of a day.
    pub(crate) fn is_last_attempt(&self) -> bool {
        self.attempt >= ATTEMPTS_MAX - 1
    }
}
