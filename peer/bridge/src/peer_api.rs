//! The bridge's client for the local API of its peer: publishes messages as transactions, and subscribes to those of other bridges.
//!
//! A label names the series of transactions that a message belongs to. A cursor is a name under which the peer stores how far a subscriber
//! has acknowledged.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures::stream;
use sha2::{Digest as _, Sha256};
use sorcha_cli::Failure;
use sorcha_client::Client;
use sorcha_proto::v1::submit_part::Part;
use sorcha_proto::v1::subscribe_event::Event;
use sorcha_proto::v1::subscribe_open::Start;
use sorcha_proto::v1::{
    GetStatusRequest, ListPeersRequest, PeerInfo, Status as PeerStatus, SubmitEnd, SubmitPart, SubmitStart,
    SubscribeAck, SubscribeEvent, SubscribeOpen, SubscribeRequest, Transaction, subscribe_request,
};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Status, Streaming};

use crate::config::Config;

/// The largest part of a body in `SubmitStream` (node.proto).
const PART_BYTES: usize = 1 << 20;
/// Largest body that a subscription assembles from parts: the peer's default for `limits.bodyBytesMax`.
const BODY_BYTES_MAX: usize = 64 << 20;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Longest pause between attempts while the peer is busy.
const BUSY_PAUSE: Duration = Duration::from_millis(200);
/// Acknowledgements that wait to be sent.
const ACKS_QUEUED_MAX: usize = 64;

/// An idempotency key: the hash of these words. They must be specific, since all programs that use the peer share one space of keys.
pub(crate) fn key_of(words: &[&str]) -> String {
    hex::encode(Sha256::digest(words.join(" ")))
}

/// Why the peer did not do something.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PeerError {
    #[error("{0}")]
    Unreachable(Failure),
    #[error("the peer refused: {0}")]
    Refused(String),
    #[error("another program reads with this bridge's cursor: run one bridge for each peer")]
    SecondBridge,
    #[error("the peer ended the connection")]
    Ended,
}

impl From<Status> for PeerError {
    fn from(status: Status) -> Self {
        match status.code() {
            Code::Aborted => Self::SecondBridge,
            _ => Self::Refused(status.message().to_owned()),
        }
    }
}

/// The peer's local API.
#[derive(Clone)]
pub(crate) struct PeerApi(Client);

/// A message of another bridge, or of this one.
#[derive(Debug, Clone)]
pub(crate) struct Message {
    pub(crate) header: Transaction,
    pub(crate) body: Bytes,
}

impl PeerApi {
    /// Connects. The gRPC channel reconnects by itself after a later failure.
    pub(crate) async fn connect(config: &Config) -> Result<Self, PeerError> {
        let client = Client::connect(&config.peer_api, config.peer_token_file.as_deref(), CONNECT_TIMEOUT);
        client.await.map(Self).map_err(PeerError::Unreachable)
    }

    pub(crate) async fn status(&self) -> Result<PeerStatus, PeerError> {
        Ok(self.0.node().get_status(GetStatusRequest {}).await?.into_inner())
    }

    pub(crate) async fn peers(&self) -> Result<Vec<PeerInfo>, PeerError> {
        Ok(self.0.node().list_peers(ListPeersRequest {}).await?.into_inner().peers)
    }

    /// Publishes a message, retrying while the peer is busy. Returns whether the idempotency key was used before, in which case the peer
    /// drops this message. An empty key turns deduplication off.
    pub(crate) async fn publish(&self, label: &str, key: &str, body: Bytes) -> Result<bool, PeerError> {
        loop {
            match self.publish_once(label, key, body.clone()).await {
                Err(status) if status.code() == Code::ResourceExhausted => {
                    tokio::time::sleep(BUSY_PAUSE).await;
                }
                answer => return Ok(answer?),
            }
        }
    }

    async fn publish_once(&self, label: &str, key: &str, mut body: Bytes) -> Result<bool, Status> {
        let start = SubmitStart {
            register: label.to_owned(),
            idempotency_key: key.to_owned(),
            body_bytes: body.len() as u64,
            ..SubmitStart::default()
        };
        let mut parts = vec![Part::Start(start)];
        while !body.is_empty() {
            parts.push(Part::Body(body.split_to(body.len().min(PART_BYTES))));
        }
        parts.push(Part::End(SubmitEnd {}));
        let parts = parts.into_iter().map(|part| SubmitPart { part: Some(part) });
        let mut answers = self.0.node().submit_stream(stream::iter(parts)).await?.into_inner();
        let answer = answers.message().await?;
        answer
            .map(|answer| answer.duplicate)
            .ok_or_else(|| Status::unavailable("the peer ended the connection"))
    }

    /// Delivers the messages of these labels, continuing after those that were acknowledged under this cursor.
    pub(crate) async fn follow(
        &self,
        cursor: String,
        labels: Vec<String>,
    ) -> Result<Subscription, PeerError> {
        let open = SubscribeOpen {
            cursor,
            start: Start::Earliest.into(),
            registers: labels,
            ..SubscribeOpen::default()
        };
        self.subscribe(open).await
    }

    /// Delivers what this peer received since then from these origins.
    pub(crate) async fn read_since(
        &self,
        from_unix_ms: u64,
        labels: Vec<String>,
        origins: Vec<String>,
    ) -> Result<Subscription, PeerError> {
        let start = Start::Time.into();
        let open =
            SubscribeOpen { start, from_unix_ms, registers: labels, origins, ..SubscribeOpen::default() };
        self.subscribe(open).await
    }

    async fn subscribe(&self, open: SubscribeOpen) -> Result<Subscription, PeerError> {
        let (requests, queue) = mpsc::channel(ACKS_QUEUED_MAX);
        let open = SubscribeRequest { request: Some(subscribe_request::Request::Open(open)) };
        requests.try_send(open).expect("the queue is new");
        let events = self.0.node().subscribe(ReceiverStream::new(queue)).await?.into_inner();
        Ok(Subscription { events, requests, partial: None, has_gap: false })
    }
}

/// An open subscription.
pub(crate) struct Subscription {
    events: Streaming<SubscribeEvent>,
    requests: mpsc::Sender<SubscribeRequest>,
    /// A message whose body is still arriving.
    partial: Option<(Transaction, BytesMut)>,
    has_gap: bool,
}

impl Subscription {
    /// The next message. Returns `None` when the subscription has caught up with the stored messages; new ones follow in later calls.
    /// Cancel safe.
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
