//! `POST /v1/submissions`.

use http::Method;
use serde_json::{Value, json};

use super::clients::column;
use super::port_fixture::PeerWithPort;
use crate::testing::{HttpResponse, TestPeer, get, http, read_response};

const PATH: &str = "/v1/submissions";

async fn post(peer: &TestPeer, query: &str, submissions: &[Value]) -> HttpResponse {
    let body = json!({ "submissions": submissions }).to_string();
    http(Method::POST, &peer.api, &format!("{PATH}?{query}"), &[], body).await
}

async fn post_as(port: &PeerWithPort, token: &str, submissions: &[Value]) -> HttpResponse {
    let body = json!({ "submissions": submissions }).to_string();
    read_response(port.rest().await.send(token, Method::POST, PATH, &[], body).await).await
}

fn statuses(response: &HttpResponse) -> Vec<Value> {
    assert_eq!(response.code, 200, "{}", response.text());
    column(&response.json()["results"], "status")
}

#[tokio::test]
async fn submissions_with_and_without_keys_are_numbered_in_order() {
    let peer = TestPeer::start().await;
    let submissions: Vec<Value> = (0..1000)
        .map(|at| json!({ "body": "YQ==", "key": (at % 3 > 0).then(|| format!("key {at}")) }))
        .collect();
    let response = post(&peer, "", &submissions).await;
    assert_eq!(statuses(&response), [201; 1000]);
    let page = get(&peer.api, "/v1/transactions?limit=1000").await.json();
    assert_eq!(column(&page["transactions"], "id"), column(&response.json()["results"], "id"));
    assert_eq!(column(&page["transactions"], "sequence"), (1..=1000).collect::<Vec<u64>>());
}

#[tokio::test]
async fn a_final_refusal_affects_only_its_own_submission() {
    let peer = TestPeer::start().await;
    let submissions = [
        json!({ "body": "YQ==", "key": "first", "headers": { "A": "1" } }),
        json!({ "body": "not base64" }),
        json!({ "body": "", "key": "\u{1}" }),
        json!({ "body": "", "headers": { "a b": "" } }),
        json!({ "body": "", "register": "orders", "private": true }),
        json!({ "body": "YQ==", "key": "first" }),
        json!({ "body": "Yg==", "key": "first" }),
        json!({ "body": "", "headers": null }),
    ];
    let response = post(&peer, "", &submissions).await;
    assert_eq!(statuses(&response), [201, 400, 400, 400, 409, 200, 422, 201]);
    assert_eq!(column(&response.json()["results"], "field")[1..5], ["body", "key", "header", "register"]);
    let page = get(&peer.api, "/v1/transactions").await.json();
    assert_eq!(column(&page["transactions"], "headers"), [json!({ "a": "1" }), Value::Null]);
}

#[tokio::test]
async fn a_malformed_or_oversized_request_submits_nothing() {
    let peer = TestPeer::start().await;
    let valid = json!({ "body": "" });
    for (wrong, code) in [
        (json!({}), 400),
        (json!({ "body": "", "privat": true }), 400),
        (json!({ "body": "A".repeat(4 << 20) }), 413),
    ] {
        assert_eq!(post(&peer, "", &[valid.clone(), wrong]).await.code.as_u16(), code);
    }
    assert_eq!(post(&peer, "", &vec![valid; 1001]).await.code, 400);
    assert!(statuses(&post(&peer, "", &[]).await).is_empty());
    assert_eq!(*peer.store.head().borrow(), 0);
}

#[tokio::test]
async fn the_acknowledgement_level_applies_to_each_submission() {
    let peer = TestPeer::start().await;
    let submissions = [json!({ "body": "YQ==" }), json!({ "body": "Yg==" })];
    assert_eq!(statuses(&post(&peer, "ack=1&wait=50ms", &submissions).await), [202, 202]);
    let _linked = peer.add_linked_peer("test-peers-1").await;
    assert_eq!(statuses(&post(&peer, "ack=1", &submissions).await), [201, 201]);
}

#[tokio::test]
async fn the_rights_of_an_application_apply_to_each_submission() {
    let port = PeerWithPort::start().await;
    let submissions = ["orders", "salaries", "invoices"].map(|name| json!({ "register": name, "body": "" }));
    assert_eq!(statuses(&post_as(&port, &port.shop_token(), &submissions).await), [201, 403, 201]);
}

#[tokio::test]
async fn nothing_is_accepted_after_the_rate_is_used_up() {
    let port = PeerWithPort::start().await;
    let mut submissions = vec![json!({ "register": "orders", "body": "" }); 200];
    submissions.push(json!({ "register": "orders", "body": "not base64" }));
    let statuses = statuses(&post_as(&port, "slow", &submissions).await);
    let accepted = statuses.iter().take_while(|status| **status == 201).count();
    assert!(accepted >= 2 && statuses[accepted..].iter().all(|status| *status == 429), "{statuses:?}");
    assert_eq!(*port.peer.store.head().borrow(), accepted as u64);
}
