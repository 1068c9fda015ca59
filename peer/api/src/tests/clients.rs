//! What the tests send and read as consumers and submitters.

use bytes::Bytes;
use futures::future::join_all;
use serde_json::Value;
use sorcha_proto::v1::submit_part::Part;
use sorcha_proto::v1::subscribe_event::Event;
use sorcha_proto::v1::subscribe_request::Request;
use sorcha_proto::v1::{self, SubscribeOpen, SubscribeRequest};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

use crate::rest::route::Route;
use crate::testing::{TEST_TIMEOUT, TestPeer, get, post};

/// What [`Reader::next`] calls the event `CaughtUp`.
pub(super) const END: &str = "end of what was held";

/// A subscriber over gRPC.
pub(super) struct Reader {
    requests: mpsc::Sender<SubscribeRequest>,
    events: Streaming<v1::SubscribeEvent>,
}

impl Reader {
    pub(super) async fn open(peer: &TestPeer, open: SubscribeOpen) -> Self {
        Self::begin_with(peer, Request::Open(open)).await
    }

    pub(super) async fn begin_with(peer: &TestPeer, first: Request) -> Self {
        let (requests, queued) = mpsc::channel(8);
        requests.send(SubscribeRequest { request: Some(first) }).await.expect("room");
        let events = peer.client().await.subscribe(ReceiverStream::new(queued)).await.expect("a stream");
        Self { requests, events: events.into_inner() }
    }

    pub(super) async fn next_event(&mut self) -> Result<Event, Status> {
        let next = tokio::time::timeout(TEST_TIMEOUT, self.events.message()).await.expect("in time");
        Ok(next?.expect("a stream ends with its reason").event.expect("a known event"))
    }

    /// What comes next, in a word: the origin's number, `late 3`, `gap 1-2`, `gone 1-2` (positions),
    /// `acknowledged`, or [`END`]. Further parts of a body are passed over.
    pub(super) async fn next(&mut self) -> String {
        loop {
            return match self.next_event().await.expect("open") {
                Event::BodyPart(_) => continue,
                Event::Delivery(delivery) => {
                    let late = if delivery.late { "late " } else { "" };
                    format!("{late}{}", delivery.transaction.expect("a transaction").sequence)
                }
                Event::OriginGap(gap) => format!("gap {}-{}", gap.from_sequence, gap.to_sequence),
                Event::Gap(gap) => format!("gone {}-{}", gap.from, gap.to),
                Event::AckDurable(_) => "acknowledged".to_owned(),
                Event::CaughtUp(_) => END.to_owned(),
                other @ Event::Erasure(_) => panic!("{other:?}"),
            };
        }
    }

    pub(super) async fn some(&mut self, count: usize) -> Vec<String> {
        let mut found = Vec::new();
        for _ in 0..count {
            found.push(self.next().await);
        }
        found
    }

    /// Positions and bodies until all that was held has come.
    pub(super) async fn until_caught_up(&mut self) -> Vec<(u64, Bytes)> {
        let mut found = Vec::new();
        loop {
            match self.next_event().await.expect("open") {
                Event::Delivery(delivery) => {
                    found.push((delivery.position, delivery.transaction.expect("a transaction").body));
                }
                Event::CaughtUp(_) => return found,
                other => panic!("{other:?}"),
            }
        }
    }

    /// Reads on until the error that ends the stream.
    pub(super) async fn end(&mut self) -> Status {
        loop {
            if let Err(status) = self.next_event().await {
                return status;
            }
        }
    }

    pub(super) async fn ack(&self, position: u64) {
        let request = Some(Request::Ack(v1::SubscribeAck { position }));
        self.requests.send(SubscribeRequest { request }).await.expect("open");
    }

    /// Acknowledges, and expects the confirmation as the next event.
    pub(super) async fn ack_durably(&mut self, position: u64) {
        self.ack(position).await;
        assert_eq!(self.next().await, "acknowledged");
    }
}

pub(super) fn cursor() -> SubscribeOpen {
    SubscribeOpen { cursor: "app".to_owned(), ..SubscribeOpen::default() }
}

/// Starts a peer with `count` transactions in the register `orders`.
pub(super) async fn start_with_orders(count: usize) -> TestPeer {
    let peer = TestPeer::start().await;
    for numbers in (0..count).collect::<Vec<_>>().chunks(500) {
        join_all(numbers.iter().map(|number| peer.submit("orders", number.to_string()))).await;
    }
    peer
}

/// Posts an action, such as `take?max=1`, to the cursor `app`.
pub(super) async fn post_to_cursor(peer: &TestPeer, action: &str) -> Value {
    post(&peer.api, &format!("/v1/cursors/app/{action}"), "").await.json()
}

pub(super) async fn show_cursor(peer: &TestPeer) -> Value {
    get(&peer.api, "/v1/cursors/app").await.json()
}

pub(super) fn name(batch: &Value) -> &str {
    batch["batch"].as_str().expect("a batch")
}

/// One field of each item of a list.
pub(super) fn column(items: &Value, field: &str) -> Vec<Value> {
    items.as_array().expect("a list").iter().map(|item| item[field].clone()).collect()
}

/// The messages of a `SubmitStream`.
pub(super) fn stream_of(
    parts: impl IntoIterator<Item = Part>,
) -> impl futures::Stream<Item = v1::SubmitPart> {
    futures::stream::iter(parts.into_iter().map(|part| v1::SubmitPart { part: Some(part) }))
}

/// The path of a route with its required parameters, which are checked before its permission.
pub(super) fn valid_path(document: &Value, route: &Route) -> String {
    let parameters = document["paths"][route.path][route.method]["parameters"].as_array();
    let required =
        parameters.into_iter().flatten().filter(|it| it["in"] == "query" && it["required"] == true);
    let query: Vec<_> = required.map(|it| format!("{}=1", it["name"].as_str().expect("a name"))).collect();
    format!("{}?{}", route.path.replace(['{', '}'], ""), query.join("&"))
}
