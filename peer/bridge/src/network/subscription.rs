//! Receives the messages of other bridges through a subscription to the local peer.

use bytes::{Bytes, BytesMut};
use sorcha_proto::v1::subscribe_event::Event;
use sorcha_proto::v1::subscribe_open::Start;
use sorcha_proto::v1::{
    SubscribeAck, SubscribeEvent, SubscribeOpen, SubscribeRequest, Transaction, subscribe_request,
};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

use super::error::PeerError;

/// Largest body that a subscription assembles from parts: the peer's default for `limits.bodyBytesMax`.
const BODY_BYTES_MAX: usize = 64 << 20;
/// Acknowledgements that wait to be sent.
const ACKS_QUEUED_MAX: usize = 64;

/// A message of another bridge, or of this one.
#[derive(Debug, Clone)]
pub(crate) struct Message {
    pub(crate) header: Transaction,
    pub(crate) body: Bytes,
}

impl Message {
    /// `None` if the body is something else.
    pub(crate) fn parse<T: serde::de::DeserializeOwned>(&self) -> Option<T> {
        serde_json::from_slice(&self.body).ok()
    }
}

/// Selects the messages of these labels from these origins; without any, from all.
pub(super) fn select(start: Start, labels: &[String], origins: &[&str]) -> SubscribeOpen {
    let origins = origins.iter().map(ToString::to_string).collect();
    SubscribeOpen { start: start.into(), registers: labels.to_vec(), origins, ..SubscribeOpen::default() }
}

pub(crate) struct Subscription {
    events: Streaming<SubscribeEvent>,
    requests: mpsc::Sender<SubscribeRequest>,
    /// A message whose body is still arriving.
    partial: Option<(Transaction, BytesMut)>,
    has_gap: bool,
}

impl Subscription {
    pub(super) async fn open(client: &sorcha_client::Client, open: SubscribeOpen) -> Result<Self, PeerError> {
        let (requests, queue) = mpsc::channel(ACKS_QUEUED_MAX);
        let open = SubscribeRequest { request: Some(subscribe_request::Request::Open(open)) };
        requests.try_send(open).expect("the queue is new");
        let events = client.node().subscribe(ReceiverStream::new(queue)).await?.into_inner();
        Ok(Self { events, requests, partial: None, has_gap: false })
    }

    /// The next message. Returns `None` when the subscription has caught up with the stored messages; new
    /// ones follow in later calls. Cancel safe.
    pub(crate) async fn next(&mut self) -> Result<Option<Message>, PeerError> {
        loop {
            let event = self.events.message().await?.ok_or(PeerError::Ended)?;
            match event.event {
                Some(Event::Delivery(delivery)) => {
                    let mut header = delivery.transaction.unwrap_or_default();
                    header.position = delivery.position;
                    let body = std::mem::take(&mut header.body);
                    if !delivery.more {
                        return Ok(Some(Message { header, body }));
                    }
                    self.partial = Some((header, BytesMut::from(&body[..])));
                }
                Some(Event::BodyPart(part)) => {
                    let Some((_, body)) = &mut self.partial else { continue };
                    if body.len() + part.body.len() > BODY_BYTES_MAX {
                        return Err(PeerError::Refused(format!(
                            "a body has more than {BODY_BYTES_MAX} bytes"
                        )));
                    }
                    body.extend_from_slice(&part.body);
                    if !part.more
                        && let Some((header, body)) = self.partial.take()
                    {
                        return Ok(Some(Message { header, body: body.freeze() }));
                    }
                }
                Some(Event::CaughtUp(_)) => return Ok(None),
                Some(Event::Gap(_) | Event::OriginGap(_)) => self.has_gap = true,
                _ => {}
            }
        }
    }

    /// Whether the peer has reported missing messages since the last call.
    pub(crate) fn take_gap(&mut self) -> bool {
        std::mem::take(&mut self.has_gap)
    }

    /// Says that this message and all earlier ones are handled.
    pub(crate) async fn acknowledge(&self, position: u64) -> Result<(), PeerError> {
        let request = subscribe_request::Request::Ack(SubscribeAck { position });
        let request = SubscribeRequest { request: Some(request) };
        self.requests.send(request).await.map_err(|_| PeerError::Ended)
    }
}
