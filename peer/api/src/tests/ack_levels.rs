//! Acknowledgement levels, the outbox and the quarantine, over REST and gRPC.

use std::sync::Arc;
use std::time::Duration;

use http::{Method, StatusCode};
use sorcha_peer_core::event::Privacy;
use sorcha_peer_core::tree::Body;
use sorcha_peer_core::types::{PeerId, WallTime};
use sorcha_peer_node::testing::envelope;
use sorcha_peer_store::Source;
use sorcha_peer_system::clock::wall_now;
use sorcha_proto::v1;
use sorcha_proto::v1::submit_part::Part;
use tokio::sync::oneshot;
use tonic::Code;

use super::clients::stream_of;
use crate::auth::access::Access;
use crate::body_budget::BodyBudget;
use crate::context::RequestContext;
use crate::publish::ack_level::AckLevel;
use crate::publish::submit::{self, CompleteSubmission};
use crate::testing::{TestPeer, get, http, noise};

#[tokio::test]
async fn a_submission_waits_for_its_holders_or_is_reported_as_pending() {
    let peer = TestPeer::start().await;
    let post = async |path: &str| http(Method::POST, &peer.api, path, &[], "a").await;
    let pending = post("/v1/transactions?register=r&ack=1&wait=50ms").await;
    assert_eq!(pending.code, StatusCode::ACCEPTED);
    assert_eq!((&pending.json()["holders"], &pending.json()["pending"]), (&0.into(), &true.into()));
    let id = pending.json()["id"].as_str().expect("an id").to_owned();
    assert_eq!(get(&peer.api, &format!("/v1/transactions/{id}")).await.code, StatusCode::OK, "it is durable");
    let local = post("/v1/transactions?ack=local").await;
    assert_eq!((local.code, &local.json()["pending"]), (StatusCode::CREATED, &false.into()));
    let holders = get(&peer.api, &format!("/v1/transactions/{id}/holders")).await.json();
    assert_eq!(holders["holders"], 0);

    let _holders = (peer.add_linked_peer("test-peers-1").await, peer.add_linked_peer("test-peers-2").await);
    let reached = post("/v1/transactions?ack=2").await;
    assert_eq!((reached.code, &reached.json()["holders"]), (StatusCode::CREATED, &2.into()));
    assert_eq!(reached.json()["pending"], false);
}

#[tokio::test]
async fn a_durable_body_frees_its_budget_before_the_wait_for_holders() {
    const BYTES: u64 = 1 << 20;
    let peer = TestPeer::start().await;
    let body_budget = BodyBudget::new(BYTES, BYTES);
    let api = peer.new_api();
    let mut extensions = http::Extensions::new();
    extensions.insert(Access::Full);
    let context = RequestContext::new(&Arc::new(api), &extensions);
    let level = AckLevel::new(&peer.node, Some(1), "", 20_000).expect("a level");
    let body = body_budget.reserve(&Access::Full, noise(BYTES as usize).into()).expect("room");
    let submission = CompleteSubmission {
        register: "r".to_owned(),
        body,
        headers: sorcha_peer_core::headers::Headers::default(),
        idempotency_key: String::new(),
        submitted: None,
        level,
        privacy: Privacy::Optional,
    };
    let room = async {
        while body_budget.start(&Access::Full, Some(BYTES)).is_err() {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    tokio::select! {
        answer = submit::submit_one(&context, submission) => panic!("no other peer holds it: {answer:?}"),
        () = room => assert_eq!(*peer.store.head().borrow(), 1, "it is durable"),
    }
}

#[tokio::test]
async fn an_invalid_level_is_refused_before_the_transaction_is_accepted() {
    let peer = TestPeer::start().await;
    let check = async |query: &str, field: &str, message: &str| {
        let answer = http(Method::POST, &peer.api, &format!("/v1/transactions?{query}"), &[], "a").await;
        answer.assert_invalid(field, message);
    };
    check(
        "ack=all",
        "ack",
        "ack 'all' is not valid: write local, site, zone, or a number of peers from 1 to 64",
    )
    .await;
    check("ack=0", "ack", "is not valid").await;
    check("ack=65", "ack", "is too high: use at most 64").await;
    check("ack=1&wait=3600001", "wait", "use at most 1h").await;
    check("ack=1&wait=2h", "wait", "use at most 1h").await;
    check("ack=1&wait=1.5", "wait", "is not a number").await;
    check("ack=1&wait=soon", "wait", "is not a number").await;
    check("register=a&register=b", "register", "given twice").await;
    assert_eq!(*peer.store.head().borrow(), 0, "nothing was stored");
}

#[tokio::test]
async fn a_level_outside_needs_the_label_and_is_repeated_in_the_answer() {
    // The test peer has a site, and no zone.
    let peer = TestPeer::start().await;
    let post = async |query: &str| {
        http(Method::POST, &peer.api, &format!("/v1/transactions?{query}"), &[], "a").await
    };
    let refused = post("ack=zone").await;
    assert_eq!(refused.code, StatusCode::BAD_REQUEST);
    assert!(refused.json().to_string().contains("this peer has no zone"));
    let request = |outside: &str, holders| v1::SubmitRequest {
        outside: outside.to_owned(),
        holders,
        ..Default::default()
    };
    for wrong in [request("zone", None), request("rack", None), request("site", Some(2))] {
        assert_eq!(
            peer.client().await.submit(wrong).await.expect_err("refused").code(),
            Code::InvalidArgument
        );
    }
    assert_eq!(*peer.store.head().borrow(), 0, "nothing was stored");
    let pending = post("ack=site&wait=50ms").await;
    assert_eq!((pending.code, &pending.json()["outside"]), (StatusCode::ACCEPTED, &"site".into()));
    let _linked = peer.add_linked_peer("test-peers-1").await;
    assert_eq!(post("ack=site").await.code, StatusCode::CREATED);
}

#[tokio::test]
async fn levels_are_the_same_over_grpc() {
    let peer = TestPeer::start().await;
    let mut node = peer.client().await;
    let request = |register: &str, holders| v1::SubmitRequest {
        register: register.to_owned(),
        body: "a".into(),
        holders: Some(holders),
        wait_ms: 50,
        ..v1::SubmitRequest::default()
    };
    let pending = node.submit(request("r", 2)).await.expect("accepted").into_inner();
    assert_eq!((pending.holders, pending.pending, pending.id.len()), (0, true, 32));
    let refused = node.submit(request("r", 65)).await.expect_err("refused");
    assert_eq!(refused.code(), Code::InvalidArgument);
    let start = v1::SubmitStart { holders: Some(1), wait_ms: 50, ..v1::SubmitStart::default() };
    let parts = [Part::Start(start), Part::Body("a".into()), Part::End(v1::SubmitEnd {})];
    let mut answers = node.submit_stream(stream_of(parts)).await.expect("a stream").into_inner();
    let answer = answers.message().await.expect("accepted").expect("an answer");
    assert!(answer.pending);
    let asked = v1::GetHoldersRequest { id: answer.id, wanted: 1, wait_ms: 0 };
    assert_eq!(node.get_holders(asked).await.expect("answered").into_inner().holders, 0);

    let _holders = (peer.add_linked_peer("test-peers-1").await, peer.add_linked_peer("test-peers-2").await);
    let reached = node
        .submit(v1::SubmitRequest { wait_ms: 60_000, ..request("r", 2) })
        .await
        .expect("accepted")
        .into_inner();
    assert_eq!((reached.holders, reached.pending), (2, false));
}

#[tokio::test]
async fn only_a_pending_submission_from_the_future_sends_its_client_away() {
    let peer = TestPeer::start().await;
    let body = Arc::new(Body::new("a".into()));
    let date = WallTime::from_unix_ms(wall_now().as_unix_ms() + 3_600_000);
    let first = envelope((PeerId::of_uri(&peer.node.identity().uri), 1, 1), "r", &body, date);
    let (done, stored) = oneshot::channel();
    let source = Source::Client("ahead".to_owned());
    peer.store.persist(first, body, source, wall_now(), Box::new(move |result| drop(done.send(result))));
    stored.await.expect("answered").expect("stored");

    for (key, holders, is_sent_away) in [("ahead", 1, true), ("ahead", 0, false), ("timely", 1, false)] {
        let request = v1::SubmitRequest {
            register: "r".to_owned(),
            body: "a".into(),
            idempotency_key: key.to_owned(),
            holders: Some(holders),
            wait_ms: 1,
            ..v1::SubmitRequest::default()
        };
        let response = peer.client().await.submit(request).await.expect("accepted");
        assert_eq!(response.metadata().contains_key("sorcha-alone"), is_sent_away, "{response:?}");
        assert_eq!(response.get_ref().warning.contains("at another peer"), is_sent_away, "{response:?}");
    }
    let headers = [("idempotency-key", "ahead"), ("content-type", "application/json")];
    let batch = r#"{"submissions":[{"register":"r","body":"YQ==","key":"ahead"}]}"#;
    for (path, body) in
        [("/v1/transactions?register=r&ack=1&wait=1", "a"), ("/v1/submissions?ack=1&wait=1", batch)]
    {
        let answer = http(Method::POST, &peer.api, path, &headers, body).await;
        assert!(answer.headers.contains_key("sorcha-alone"), "{path}: {}", answer.text());
    }
}

#[tokio::test]
async fn the_outbox_lists_undeliverable_transactions() {
    let peer = TestPeer::start().await;
    peer.submit("r", "a").await;
    peer.submit("r", "b").await;
    peer.fail_second_delivery();
    let listed = get(&peer.api, "/v1/outbox").await.json();
    assert_eq!(listed["entries"].as_array().expect("a list").len(), 2);
    assert_eq!(listed["entries"][1]["undeliverable"], "linked peers do not take it");
    let one = get(&peer.api, "/v1/outbox?limit=1").await.json();
    assert_eq!(one["entries"].as_array().expect("a list").len(), 1);
    let id = listed["entries"][0]["id"].as_str().expect("an id");
    for verb in ["retry", "discard"] {
        let path = format!("/v1/outbox/{verb}");
        let all = http(Method::POST, &peer.api, &path, &[], "").await;
        assert_eq!(all.code, StatusCode::OK, "{}", all.text());
        let named = http(Method::POST, &peer.api, &format!("{path}?id={id}"), &[], "").await;
        assert_eq!(named.code, StatusCode::OK, "{}", named.text());
        let other = http(Method::POST, &peer.api, &format!("{path}?id={}", "0".repeat(64)), &[], "").await;
        assert!(other.code == StatusCode::NOT_FOUND && other.text().contains("is not in the outbox"));
    }
    assert!(!get(&peer.api, "/v1/outbox").await.text().contains(id), "it was discarded");
}

#[tokio::test]
async fn the_quarantine_lists_the_transaction_of_a_revoked_peer() {
    let peer = TestPeer::start().await;
    let id = peer.quarantine_one().await;
    let kept = get(&peer.api, "/v1/quarantine").await.json();
    assert_eq!(kept["entries"][0]["id"], id.to_string());
    assert!(kept["entries"][0]["reason"].to_string().contains("revoked"), "{kept}");
    let again = http(Method::POST, &peer.api, "/v1/quarantine/retry", &[], "").await;
    assert_eq!(again.code, StatusCode::OK);
}
