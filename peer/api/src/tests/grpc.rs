//! gRPC's `Node` beside subscriptions, health and reflection.

use bytes::Bytes;
use sorcha_peer_node::assembly::EVENTS_MAX;
use sorcha_proto::v1::submit_part::Part;
use sorcha_proto::v1::{
    GetStatusRequest, GetTransactionRequest, ListPeersRequest, SubmitEnd, SubmitRequest, SubmitStart,
    WatchEventsRequest,
};
use tonic::Code;
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_client::HealthClient;
use tonic_reflection::pb::v1::server_reflection_client::ServerReflectionClient;
use tonic_reflection::pb::v1::server_reflection_request::MessageRequest;
use tonic_reflection::pb::v1::server_reflection_response::MessageResponse;

use super::clients::stream_of;
use crate::testing::{BODY_BYTES_MAX, TEST_TIMEOUT, TestPeer, link_event, noise};

fn request(register: &str, body: impl Into<Bytes>) -> SubmitRequest {
    SubmitRequest { register: register.to_owned(), body: body.into(), ..SubmitRequest::default() }
}

#[tokio::test]
async fn each_refusal_has_its_grpc_code() {
    let peer = TestPeer::start().await;
    let check = async |register: &str, body: &'static str, code: Code, message: &str| {
        let status = peer.client().await.submit(request(register, body)).await.expect_err("refused");
        assert_eq!(status.code(), code, "{body}: {status}");
        assert!(status.message().contains(message), "{body}: {status}");
        let retry = status.metadata().contains_key("grpc-retry-pushback-ms");
        assert_eq!(retry, matches!(code, Code::ResourceExhausted | Code::Unavailable), "{body}");
    };
    check(&"x".repeat(129), "a", Code::InvalidArgument, "is not a valid register name").await;
    check("r", "busy", Code::ResourceExhausted, "try again in 1500 ms").await;
    check("r", "full", Code::ResourceExhausted, "the state directory is full").await;
    check("r", "failed", Code::Unavailable, "the store failed").await;
    check("r", "draining", Code::Unavailable, "shutting down").await;
}

#[tokio::test]
async fn a_message_that_is_too_large_is_refused_with_advice() {
    let peer = TestPeer::start().await;
    for bytes in [(4 << 20) + 1, 5 << 20, 20 << 20] {
        let refused = peer.client().await.submit(request("r", noise(bytes))).await.expect_err("too large");
        assert_eq!(refused.code(), Code::InvalidArgument, "{bytes}: {refused}");
        assert!(refused.message().contains("in parts with SubmitStream"), "{refused}");
    }
    let long = noise(5 << 20).iter().map(|byte| char::from(b'a' + byte % 26)).collect::<String>();
    let ban = sorcha_proto::v1::BanRequest { who: long, ..sorcha_proto::v1::BanRequest::default() };
    let refused = peer.client().await.ban(ban).await.expect_err("too large");
    assert_eq!(refused.code(), Code::InvalidArgument, "{refused}");
    let (ids, ended) = stream(&peer, vec![start(0), body(noise(5 << 20))]).await;
    let refused = ended.expect("too large");
    assert_eq!((ids.len(), refused.code()), (0, Code::InvalidArgument), "{refused}");
    assert!(refused.message().contains("send at most 1048576 bytes in each"), "{refused}");
}

#[tokio::test]
async fn a_transaction_is_read_by_its_id() {
    let peer = TestPeer::start().await;
    let mut client = peer.client().await;
    let get = |id: Vec<u8>, header_only| GetTransactionRequest { id: id.into(), header_only };
    let id = peer.submit("orders", "hello").await;
    let found = client.get_transaction(get(id.as_bytes().to_vec(), false)).await.expect("held").into_inner();
    assert_eq!((found.register.as_str(), &found.body[..]), ("orders", &b"hello"[..]));
    let missing = client.get_transaction(get(vec![0; 32], false)).await.expect_err("not held");
    assert_eq!(missing.code(), Code::NotFound);
    let short = client.get_transaction(get(vec![0; 3], false)).await.expect_err("no id");
    assert_eq!(
        (short.code(), short.message()),
        (Code::InvalidArgument, "an id has 32 bytes, or at least its first 4, not 3")
    );
    let large = peer.submit("orders", noise(5 << 20)).await;
    let whole = client.get_transaction(get(large.as_bytes().to_vec(), false)).await.expect_err("too long");
    assert_eq!(whole.code(), Code::FailedPrecondition, "{whole}");
    let header =
        client.get_transaction(get(large.as_bytes().to_vec(), true)).await.expect("held").into_inner();
    assert_eq!(header.body_bytes, 5 << 20);
}

fn start(body_bytes: u64) -> Part {
    Part::Start(SubmitStart { register: "r".to_owned(), body_bytes, ..SubmitStart::default() })
}

fn body(bytes: impl Into<Bytes>) -> Part {
    Part::Body(bytes.into())
}

/// All parts of a transaction.
fn whole(bytes: impl Into<Bytes>) -> Vec<Part> {
    vec![start(0), body(bytes), Part::End(SubmitEnd {})]
}

/// Ids that came, and the status that the stream ended with.
async fn stream(peer: &TestPeer, parts: Vec<Part>) -> (Vec<Bytes>, Option<tonic::Status>) {
    stream_with_window(peer, None, parts).await
}

async fn stream_with_window(
    peer: &TestPeer,
    window: Option<&str>,
    parts: Vec<Part>,
) -> (Vec<Bytes>, Option<tonic::Status>) {
    let mut request = tonic::Request::new(stream_of(parts));
    if let Some(window) = window {
        request.metadata_mut().insert("sorcha-window", window.parse().expect("ASCII"));
    }
    let mut answers = match peer.client().await.submit_stream(request).await {
        Ok(answers) => answers.into_inner(),
        Err(status) => return (Vec::new(), Some(status)),
    };
    let mut ids = Vec::new();
    loop {
        match tokio::time::timeout(TEST_TIMEOUT, answers.message()).await.expect("in time") {
            Ok(Some(answer)) => ids.push(answer.id),
            Ok(None) => return (ids, None),
            Err(status) => return (ids, Some(status)),
        }
    }
}

#[tokio::test]
async fn a_stream_of_submissions_is_answered_in_order() {
    let peer = TestPeer::start().await;
    let large = noise(3 << 20);
    let mut parts = vec![start(large.len() as u64)];
    parts.extend(large.chunks(1 << 20).map(|part| body(part.to_vec())));
    parts.push(Part::End(SubmitEnd {}));
    for number in 0..100 {
        parts.extend(whole(format!("small {number}")));
    }
    let (ids, ended) = stream(&peer, parts).await;
    assert!(ended.is_none(), "{ended:?}");
    assert_eq!(ids.len(), 101);
    let held = peer.store.transactions_after(0, 200).expect("readable");
    let of = |id: &Bytes| held.iter().find(|it| it.envelope.id().as_bytes()[..] == id[..]).expect("held");
    let numbers: Vec<u64> = ids.iter().map(|id| of(id).envelope.header().sequence).collect();
    assert_eq!(numbers, (1..=101).collect::<Vec<_>>(), "numbered in that order, too");
    let first = of(&ids[0]);
    assert_eq!(first.envelope.header().body_bytes, 3 << 20);
    assert!(peer.store.body(&first.envelope.id()).expect("readable").expect("held") == large);
}

#[tokio::test]
async fn a_wide_window_keeps_the_order_of_the_stream() {
    assert_order_in_wide_window(&TestPeer::start().await).await;
}

#[tokio::test]
async fn a_stream_keeps_its_order_while_other_callers_fill_the_queue_of_the_main_loop() {
    let peer = TestPeer::start().await;
    let mut callers = tokio::task::JoinSet::new();
    for node in std::iter::repeat_n(peer.node.clone(), 1000) {
        callers.spawn(async move { while node.registers().names().await.is_ok() {} });
    }
    assert_order_in_wide_window(&peer).await;
}

async fn assert_order_in_wide_window(peer: &TestPeer) {
    let parts = (0..1500).flat_map(|number| whole(format!("{number}")));
    let (ids, ended) = stream_with_window(peer, Some("1024"), parts.collect()).await;
    assert!(ended.is_none(), "{ended:?}");
    let sequence = |id: &Bytes| {
        let id = sorcha_peer_core::types::TxId::from_slice(id).expect("an id");
        peer.store.transaction(&id).expect("readable").expect("held").envelope.header().sequence
    };
    let misplaced = ids.iter().map(sequence).zip(1..).find(|(sequence, expected)| sequence != expected);
    assert_eq!((ids.len(), misplaced), (1500, None));
}

#[tokio::test]
async fn a_refusal_lists_exactly_the_later_submissions_that_were_accepted() {
    let peer = TestPeer::start().await;
    let bodies = ["a", "refused later", "b"].map(str::to_owned).into_iter();
    let bodies = bodies.chain((0..200).map(|number| format!("after {number}")));
    let parts = bodies.flat_map(whole);
    let (mut ids, ended) = stream(&peer, parts.collect()).await;
    let status = ended.expect("refused");
    assert_eq!((ids.len(), status.code()), (1, Code::Unavailable), "{status}");
    let after =
        status.metadata().get("sorcha-accepted-after").expect("b was accepted").to_str().expect("text");
    let after = after.split(',').filter(|id| *id != "-");
    ids.extend(after.map(|id| Bytes::from(hex::decode(id).expect("an id"))));
    assert!(ids.len() >= 2, "{status:?}");
    let held = peer.store.transactions_after(0, 300).expect("readable");
    let held: Vec<_> = held.iter().map(|it| it.envelope.id().as_bytes().to_vec()).collect();
    assert_eq!(ids, held);
    let pushback = status.metadata().get("grpc-retry-pushback-ms").expect("a word on retries");
    assert_eq!(pushback, "-1", "no client repeats this by itself");
}

#[tokio::test]
async fn the_window_bounds_the_submissions_accepted_after_a_refusal() {
    let peer = TestPeer::start().await;
    let parts = || {
        let bodies =
            ["refused later".to_owned()].into_iter().chain((0..200).map(|number| format!("after {number}")));
        bodies.flat_map(whole).collect()
    };
    for (window, listed) in [(Some("2"), 1..=1), (None, 1..=63), (Some(" 1024"), 1..=200)] {
        let status = stream_with_window(&peer, window, parts()).await.1.expect("refused");
        let after = status.metadata().get("sorcha-accepted-after");
        let after = after.map_or(0, |ids| ids.to_str().expect("text").split(',').count());
        assert!(listed.contains(&after), "window {window:?}: {after}");
    }
    for window in ["0", "1025", "many", ""] {
        let status = stream_with_window(&peer, Some(window), parts()).await.1.expect("refused");
        let message = format!("sorcha-window '{window}' is not valid: write a number from 1 to 1024");
        assert_eq!((status.code(), status.message()), (Code::InvalidArgument, message.as_str()));
    }
}

#[tokio::test]
async fn a_malformed_stream_ends_with_an_error_after_the_earlier_responses() {
    let peer = TestPeer::start().await;
    let check = async |tail: Vec<Part>, code: Code, message: &str| {
        let parts = whole("a").into_iter().chain(tail).collect();
        let (ids, ended) = stream(&peer, parts).await;
        let status = ended.expect("refused");
        assert_eq!((ids.len(), status.code()), (1, code), "{status}");
        assert!(status.message().contains(message), "{status}");
    };
    check(vec![body("a")], Code::InvalidArgument, "begins with 'start'").await;
    check(vec![start(0), start(0)], Code::InvalidArgument, "before the 'end'").await;
    check(vec![start(0), body("a")], Code::InvalidArgument, "closed before 'end'").await;
    check(
        vec![start(2), body("a"), Part::End(SubmitEnd {})],
        Code::InvalidArgument,
        "1 bytes, but 'start' said 2",
    )
    .await;
    check(vec![start(0), body(vec![0; (1 << 20) + 1])], Code::InvalidArgument, "at most 1048576").await;
    check(vec![start(BODY_BYTES_MAX + 1)], Code::InvalidArgument, "at most 16777216").await;
    check([whole("busy"), whole("b")].concat(), Code::ResourceExhausted, "under way").await;
}

#[tokio::test]
async fn health_and_reflection_are_served() {
    let mut peer = TestPeer::start().await;
    let channel =
        tonic::transport::Endpoint::from_shared(format!("http://{}", peer.api)).expect("an address");
    let channel = channel.connect().await.expect("the peer listens");
    let mut health = HealthClient::new(channel.clone());
    for service in ["", "sorcha.peer.v1.Node"] {
        let answer = health.check(HealthCheckRequest { service: service.to_owned() }).await.expect("known");
        assert_eq!(
            answer.into_inner().status(),
            tonic_health::pb::health_check_response::ServingStatus::Serving
        );
    }
    let mut watching =
        health.watch(HealthCheckRequest { service: String::new() }).await.expect("known").into_inner();

    let ask = tonic_reflection::pb::v1::ServerReflectionRequest {
        host: String::new(),
        message_request: Some(MessageRequest::ListServices(String::new())),
    };
    // Both versions have the same messages.
    let mut older = tonic::client::Grpc::new(channel.clone());
    older.ready().await.expect("connected");
    let path = "/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo".parse().expect("a path");
    let older = older.unary(tonic::Request::new(ask.clone()), path, tonic_prost::ProstCodec::default()).await;
    let mut reflected = ServerReflectionClient::new(channel)
        .server_reflection_info(tokio_stream::once(ask))
        .await
        .expect("served")
        .into_inner();
    let answer = reflected.message().await.expect("an answer").expect("one");
    assert_eq!(answer, older.expect("served").into_inner());
    let Some(MessageResponse::ListServicesResponse(list)) = answer.message_response else { panic!("a list") };
    let names: Vec<_> = list.service.into_iter().map(|it| it.name).collect();
    assert!(names.iter().any(|name| name == "sorcha.peer.v1.Node"), "{names:?}");
    assert!(!names.iter().any(|name| name.ends_with("PeerLink")), "not served on this port: {names:?}");
    drop(reflected);

    peer.shutdown.cancel();
    let mut last = None;
    while let Ok(Some(answer)) = watching.message().await {
        last = Some(answer.status());
    }
    assert_eq!(last, Some(tonic_health::pb::health_check_response::ServingStatus::NotServing));
    peer.servers.take().expect("running").await.expect("ended in order");
}

#[tokio::test]
async fn status_peers_and_events_are_served() {
    let peer = TestPeer::start().await;
    let _linked = (peer.add_linked_peer("test-peers-1").await, peer.add_linked_peer("test-peers-2").await);
    let mut client = peer.client().await;
    let status = client.get_status(GetStatusRequest {}).await.expect("served").into_inner();
    assert_eq!((status.name.as_str(), status.peers_known, status.peers_linked), ("test-peers-0", 2, 2));
    let peers = client.list_peers(ListPeersRequest {}).await.expect("served").into_inner().peers;
    assert_eq!(peers.len(), 2);
    let mut events = client.watch_events(WatchEventsRequest::default()).await.expect("served").into_inner();
    for _ in 0..EVENTS_MAX + 4 {
        peer.node.history().publish(link_event());
    }
    // More have come at once than a client may be behind, which an event reports.
    let missed =
        async { while events.message().await.expect("open").expect("an event").kind != "events.missed" {} };
    tokio::time::timeout(TEST_TIMEOUT, missed).await.expect("in time");
    let second = events.message().await.expect("open").expect("an event");
    assert_eq!(
        (second.kind.as_str(), second.peer.as_str()),
        ("link.up", "spiffe://test.local/test/test-peers-1")
    );
    peer.shutdown.cancel();
    let ended = loop {
        match events.message().await {
            Ok(Some(_)) => {}
            Ok(None) => panic!("the stream ended without a reason"),
            Err(status) => break status,
        }
    };
    assert_eq!(ended.code(), Code::Unavailable);
}

#[tokio::test]
async fn an_unknown_method_is_unimplemented_and_a_rebound_host_forbidden() {
    let peer = TestPeer::start().await;
    let headers = [("content-type", "application/grpc")];
    let post = http::Method::POST;
    let unknown =
        crate::testing::http(post.clone(), &peer.api, "/sorcha.peer.v2.Node/Submit", &headers, "").await;
    assert_eq!(unknown.headers["grpc-status"], (Code::Unimplemented as i32).to_string());
    let headers = [("content-type", "application/grpc"), ("host", "evil.example")];
    let foreign = crate::testing::http(post, &peer.api, "/sorcha.peer.v1.Node/Submit", &headers, "").await;
    assert_eq!(foreign.headers["grpc-status"], (Code::PermissionDenied as i32).to_string());
}
