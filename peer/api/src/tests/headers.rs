//! The headers that an application attaches to a transaction, over REST and gRPC.

use std::collections::BTreeMap;

use http::Method;
use serde_json::json;
use sorcha_proto::v1;
use sorcha_proto::v1::submit_part::Part;
use tonic::Code;

use super::clients::stream_of;
use super::port_fixture::PeerWithPort;
use crate::testing::{TestPeer, get, http, post};

#[tokio::test]
async fn headers_reach_lists_and_batches_and_are_absent_if_there_are_none() {
    let peer = TestPeer::start().await;
    let path = "/v1/transactions?header=Content-Type:text/plain&header=note:Zo%C3%AB:+1";
    assert_eq!(post(&peer.api, path, "a").await.code, 201);
    peer.submit("", "b").await;
    let expected = json!({ "content-type": "text/plain", "note": "Zoë: 1" });
    let page = get(&peer.api, "/v1/transactions").await.json();
    assert_eq!(page["transactions"][0]["headers"], expected);
    assert_eq!(page["transactions"][1].get("headers"), None);
    let batch = post(&peer.api, "/v1/cursors/app/take?wait=30s", "").await.json();
    assert_eq!(batch["events"][0]["headers"], expected);
}

#[tokio::test]
async fn a_stated_content_type_becomes_a_header_and_the_default_of_a_tool_does_not() {
    let peer = TestPeer::start().await;
    let full = format!("?header=note:{}", "x".repeat(1010));
    let cases = [
        ("", "application/json", json!("application/json")),
        ("?header=content-type:text/csv", "application/json", json!("text/csv")),
        (full.as_str(), "application/json", json!(null)),
        ("", "application/x-www-form-urlencoded", json!(null)),
        ("", "application/octet-stream", json!(null)),
        ("", "text/plain;charset=UTF-8", json!(null)),
    ];
    for (index, (query, stated, kept)) in cases.into_iter().enumerate() {
        let path = format!("/v1/transactions{query}");
        assert_eq!(http(Method::POST, &peer.api, &path, &[("content-type", stated)], "{}").await.code, 201);
        let page = get(&peer.api, "/v1/transactions").await.json();
        assert_eq!(page["transactions"][index]["headers"]["content-type"], kept, "{stated}");
    }
}

#[tokio::test]
async fn a_submission_with_invalid_headers_is_refused() {
    let peer = TestPeer::start().await;
    let long = format!("a:{}", "x".repeat(1022));
    for header in ["", "a", ":1", "a+b:1", "a:%0A", "a:1&header=A:2", long.as_str()] {
        let answer = post(&peer.api, &format!("/v1/transactions?header={header}"), "").await;
        assert!(answer.code == 400 && answer.json()["field"] == "header", "{header}: {}", answer.text());
    }
    let request =
        v1::SubmitRequest { headers: [("a b".to_owned(), String::new())].into(), ..Default::default() };
    assert_eq!(peer.client().await.submit(request).await.expect_err("refused").code(), Code::InvalidArgument);
    assert_eq!(*peer.store.head().borrow(), 0, "nothing was stored");
}

#[tokio::test]
async fn grpc_takes_headers_in_a_request_and_in_a_stream() {
    let peer = TestPeer::start().await;
    let mut node = peer.client().await;
    let headers = BTreeMap::from([("a".to_owned(), "1".to_owned())]);
    let request = v1::SubmitRequest { headers: headers.clone(), ..Default::default() };
    let single = node.submit(request).await.expect("accepted").into_inner();
    let start = v1::SubmitStart { headers: headers.clone(), ..Default::default() };
    let parts = [Part::Start(start), Part::End(v1::SubmitEnd {})];
    let mut answers = node.submit_stream(stream_of(parts)).await.expect("open").into_inner();
    let streamed = answers.message().await.expect("accepted").expect("an answer");
    for response in [single, streamed] {
        assert!(response.headers_accepted);
        let request = v1::GetTransactionRequest { id: response.id, header_only: true };
        assert_eq!(node.get_transaction(request).await.expect("held").into_inner().headers, headers);
    }
}

#[tokio::test]
async fn only_a_reader_of_the_register_sees_headers() {
    let port = PeerWithPort::start().await;
    let path = "/v1/transactions?register=salaries&header=note:confidential";
    let submitted = port.call("payroll", Method::POST, path).await.json();
    let id = submitted["id"].as_str().expect("accepted");
    for rest in [String::new(), "?latest=5".to_owned(), format!("/{id}"), format!("/{id}/trace")] {
        for (token, may_read) in [("payroll", true), ("slow", false)] {
            let text = port.call(token, Method::GET, &format!("/v1/transactions{rest}")).await.text();
            assert_eq!(text.contains("confidential"), may_read, "{token} {rest}: {text}");
        }
    }
}
