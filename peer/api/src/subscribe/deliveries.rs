//! Runs the reader of one stream at the pace of its client, and sends its events.

use std::sync::Arc;

use sorcha_peer_cursors::delivery::Progress;
use sorcha_peer_cursors::{Filter, Input, Mark, Reader, ReaderOutput};
use sorcha_proto::v1;
use sorcha_proto::v1::subscribe_event::Event;
use tokio::sync::mpsc;

use crate::context::RequestContext;
use crate::error::{ApiError, ErrorKind};
use crate::subscribe::events::{Encoded, encode, gap_at};

/// Events queued for the connection, so that the transactions of one store commit are written together.
pub(super) const EVENTS_QUEUED_MAX: usize = 64;
/// The same for events with more than [`SMALL_BODY_BYTES_MAX`] of a body, up to 256 KiB each.
const LARGE_EVENTS_QUEUED_MAX: usize = 4;
const SMALL_BODY_BYTES_MAX: usize = 4 * 1024;

#[derive(Debug)]
pub(crate) struct OutgoingEvent {
    pub(crate) event: Event,
    /// The id with which a client resumes after this event (`Last-Event-ID`). Empty for clients that
    /// acknowledge.
    pub(crate) token: String,
}

/// Where a stream records the positions that it has dealt with.
pub(super) enum Tracking {
    Cursor {
        name: Arc<str>,
        generation: u64,
    },
    /// In the token of each event, see [`OutgoingEvent`].
    Tokens(Progress),
    None,
}

/// The sender of one stream.
pub(super) struct Deliveries<'a> {
    pub(super) context: &'a RequestContext,
    pub(super) filter: Arc<Filter>,
    pub(super) reader: Reader,
    pub(super) tracking: Tracking,
    pub(super) events: &'a mpsc::Sender<OutgoingEvent>,
    /// See `SubscribeOpen.signed`.
    pub(super) is_signed: bool,
}

impl<'a> Deliveries<'a> {
    /// Delivers stored and new transactions until an error ends the stream.
    pub(super) async fn run(mut self) -> Result<(), ApiError> {
        let storage = &self.context.cursors.storage;
        let clock = &self.context.cursors.clock;
        let mut head = self.context.node.store().head();
        loop {
            match self.reader.poll_output(clock.now().time, storage) {
                ReaderOutput::Read(read) => {
                    let data = storage.clone().read(read).await?;
                    self.reader.handle(clock.now(), data, storage);
                }
                ReaderOutput::Deliver(event) => self.deliver(event).await?,
                ReaderOutput::Record(mark) => self.record(mark),
                ReaderOutput::Wait(None) => head.changed().await.map_err(|_| ApiError::draining())?,
                ReaderOutput::Wait(Some(deadline)) => {
                    if let Ok(changed) =
                        tokio::time::timeout_at(clock.instant(deadline).into(), head.changed()).await
                    {
                        changed.map_err(|_| ApiError::draining())?;
                    }
                }
            }
        }
    }

    /// Sends one event, in parts if it has a large body.
    async fn deliver(&mut self, event: sorcha_peer_cursors::Event) -> Result<(), ApiError> {
        let mark = event.mark();
        let encoded = encode(&self.context.node, &self.filter, event, self.is_signed).await?;
        let (mut event, mut rest, mark) = match encoded {
            Encoded::Message(message, rest) => (*message, rest, mark),
            Encoded::Vanished { position, is_erased: false } => {
                (gap_at(position), None, Some(Mark::Gap((position, position))))
            }
            Encoded::Vanished { position, is_erased: true } => {
                self.record(Mark::Skipped((position, position)));
                return Ok(());
            }
        };
        while let (Some(body), Some(Mark::Delivered(position))) =
            (rest.as_mut().filter(|it| !it.is_complete()), mark)
        {
            self.send(event).await;
            let chunk = body.next_chunk().await.map_err(|error| body_interrupted(error, position))?;
            event = Event::BodyPart(v1::BodyPart {
                position,
                body: chunk.unwrap_or_default(),
                more: !body.is_complete(),
            });
        }
        let slot = self.reserve(&event).await;
        // Recorded before the last part is sent, because the client may acknowledge as soon as it receives
        // it.
        if let Some(mark) = mark {
            self.record(mark);
        }
        let is_transaction = matches!(mark, Some(Mark::Delivered(_)));
        let token = match &self.tracking {
            Tracking::Tokens(progress) if is_transaction => progress.resume_token(),
            _ => String::new(),
        };
        slot.send(OutgoingEvent { event, token });
        if is_transaction && let Some(application) = self.context.access.application() {
            self.context.metrics.count_deliveries(&application.name, 1);
        }
        Ok(())
    }

    fn record(&mut self, mark: Mark) {
        match &mut self.tracking {
            Tracking::Cursor { name, generation } => {
                self.context.cursors.handle(Input::Streamed {
                    cursor: Arc::clone(name),
                    generation: *generation,
                    mark,
                });
            }
            Tracking::Tokens(progress) => mark.apply(progress).expect("each delivery counts as acknowledged"),
            Tracking::None => {}
        }
    }

    /// Waits until the client has read so many earlier events that there is room for this one.
    async fn reserve(&self, event: &Event) -> mpsc::Permit<'a, OutgoingEvent> {
        let body_bytes = match event {
            Event::Delivery(v1::Delivery { transaction: Some(transaction), .. }) => transaction.body.len(),
            Event::BodyPart(part) => part.body.len(),
            _ => 0,
        };
        let queued_max =
            if body_bytes > SMALL_BODY_BYTES_MAX { LARGE_EVENTS_QUEUED_MAX } else { EVENTS_QUEUED_MAX };
        let free = self.events.reserve_many(EVENTS_QUEUED_MAX + 1 - queued_max).await;
        match free.ok().and_then(|mut slots| slots.next()) {
            Some(slot) => slot,
            // The client has closed the connection, which ends the subscription.
            None => std::future::pending().await,
        }
    }

    async fn send(&self, event: Event) {
        self.reserve(&event).await.send(OutgoingEvent { event, token: String::new() });
    }
}

/// The error for a body that ends early. A gap cannot replace its next part, because clients read on until
/// the last part; they receive the gap when they subscribe again.
fn body_interrupted(error: ApiError, position: u64) -> ApiError {
    if error.kind != ErrorKind::NotFound {
        return error;
    }
    let message = format!(
        "the transaction at position {position} was removed or erased while its body was being sent: subscribe again to continue after it"
    );
    ApiError::new(ErrorKind::Unavailable, message)
}
