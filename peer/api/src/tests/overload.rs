//! A busy peer slows gRPC streams down, and ends only those from which it accepts nothing.

use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use futures::{FutureExt as _, TryStreamExt as _};
use sorcha_peer_core::types::TxId;
use sorcha_proto::v1::node_client::NodeClient;
use sorcha_proto::v1::submit_part::Part;
use sorcha_proto::v1::{SubmitEnd, SubmitPart, SubmitStart};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tonic::transport::Channel;
use tonic::{Code, Request};

use super::clients::stream_of;
use super::port_fixture::{PeerWithPort, with_token};
use crate::testing::{BODY_BYTES_MAX, TestPeer, post};

fn repeat(count: usize, start: SubmitStart, body: Bytes) -> impl futures::Stream<Item = SubmitPart> {
    let parts = [Part::Start(start), Part::Body(body), Part::End(SubmitEnd {})];
    stream_of(std::iter::repeat_n(parts, count).flatten())
}

/// Sends a stream with the widest window, and returns the sequence numbers of its transactions.
async fn send(
    peer: &TestPeer,
    mut client: NodeClient<Channel>,
    mut request: Request<impl futures::Stream<Item = SubmitPart> + Send + 'static>,
) -> tonic::Result<Vec<u64>> {
    request.metadata_mut().insert("sorcha-window", 1024.into());
    let answers = client.submit_stream(request).await?.into_inner();
    let sequences = answers.map_ok(|answer| {
        let id = TxId::from_slice(&answer.id).expect("an id");
        peer.store.transaction(&id).expect("readable").expect("held").envelope.header().sequence
    });
    sequences.try_collect().await
}

/// Asserts that each stream has stored `count` transactions in order, and the peer holds no others.
fn assert_complete(peer: &TestPeer, streams: Vec<tonic::Result<Vec<u64>>>, count: usize) {
    let total = streams.len() * count;
    for sequences in streams {
        let sequences = sequences.expect("the stream is not refused");
        assert!(sequences.len() == count && sequences.is_sorted(), "{sequences:?}");
    }
    assert_eq!(*peer.store.head().borrow(), total as u64);
}

#[tokio::test]
async fn streams_beyond_the_limit_of_submissions_are_stored_once_and_in_order() {
    let peer = &TestPeer::start_with_limits("submissionsMax: 20").await;
    let client = peer.client().await;
    let streams = (0..4).map(|_| {
        send(peer, client.clone(), Request::new(repeat(200, SubmitStart::default(), "order".into())))
    });
    assert_complete(peer, join_all(streams).await, 200);
}

#[tokio::test]
async fn a_stream_beyond_the_share_of_its_application_is_stored_once_and_in_order() {
    let port = PeerWithPort::start().await;
    let request = with_token("payroll", repeat(300, SubmitStart::default(), "wage".into()));
    assert_complete(&port.peer, vec![send(&port.peer, port.grpc().await, request).await], 300);
}

#[tokio::test]
async fn streams_wait_for_memory_with_and_without_a_declared_length() {
    const BYTES: usize = 1 << 20;
    let peer = &TestPeer::start_with_limits(&format!("submitBytesMax: {BODY_BYTES_MAX}")).await;
    let mut upload = TcpStream::connect(&peer.api).await.expect("the peer listens");
    let head = format!(
        "POST /v1/transactions HTTP/1.1\r\nhost: localhost\r\nexpect: 100-continue\r\ncontent-length: {BODY_BYTES_MAX}\r\n\r\n"
    );
    upload.write_all(head.as_bytes()).await.expect("sent");
    upload.read_u8().await.expect("the upload has taken all the memory");
    assert_eq!(post(&peer.api, "/v1/transactions", "x").await.code, 429);
    let streams = [0, BYTES].map(|declared| async move {
        let start = SubmitStart { body_bytes: declared as u64, ..SubmitStart::default() };
        send(peer, peer.client().await, Request::new(repeat(20, start, vec![7; BYTES].into()))).await
    });
    let giving_way = tokio::time::sleep(Duration::from_millis(500)).map(|()| drop(upload));
    assert_complete(peer, tokio::join!(join_all(streams), giving_way).0, 20);
}

#[tokio::test]
async fn a_stream_ends_with_the_reason_if_the_peer_stays_busy() {
    let peer = TestPeer::start().await;
    let request = Request::new(repeat(3, SubmitStart::default(), "busy".into()));
    let refusal = send(&peer, peer.client().await, request).await.expect_err("refused");
    assert!(
        refusal.code() == Code::ResourceExhausted && refusal.message().contains("under way"),
        "{refusal}"
    );
    assert_eq!(*peer.store.head().borrow(), 0);
}
