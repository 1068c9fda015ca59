//! Searching transactions, and which cursors have passed one.

use std::time::Duration;

use http::Method;
use serde_json::{Value, json};
use sorcha_peer_store::{CursorFilter, CursorState};
use sorcha_peer_system::clock::wall_now;
use sorcha_proto::v1;
use tonic::Code;

use super::clients::name;
use crate::auth::token::ApiAuth;
use crate::testing::{HttpResponse, TestPeer, get, http};

async fn post(address: &str, path: &str, headers: &[(&str, &str)]) -> HttpResponse {
    http(Method::POST, address, path, headers, "").await
}

/// Runs all steps of a search, and returns the matches of each.
async fn search_in_steps(address: &str, query: &str, headers: &[(&str, &str)]) -> Vec<Vec<Value>> {
    let mut steps = Vec::new();
    let mut start = 0;
    loop {
        let answer = post(address, &format!("/v1/search?{query}&start={start}"), headers).await;
        assert_eq!(answer.code, 200, "{query}: {}", answer.text());
        let step = answer.json();
        steps.push(step["matches"].as_array().expect("a list").clone());
        start = step["next"].as_u64().expect("a position");
        if start == 0 {
            return steps;
        }
    }
}

fn excerpts(steps: &[Vec<Value>]) -> Vec<&str> {
    steps.iter().flatten().map(|found| found["excerpt"].as_str().expect("a text")).collect()
}

#[tokio::test]
async fn transactions_are_found_by_text_header_register_and_time() {
    let peer = TestPeer::start().await;
    let first = r#"{"order":1001,"name":"M\u00fcller"}"#;
    peer.submit("orders", first).await;
    peer.submit("invoices", "for ORDER 1001").await;
    tokio::time::sleep(Duration::from_millis(5)).await;
    let between = sorcha_cli::text::time(wall_now().as_unix_ms());
    tokio::time::sleep(Duration::from_millis(5)).await;
    let path = "/v1/transactions?register=orders&header=Order-Id:1001&header=type:refund";
    assert_eq!(http(Method::POST, &peer.api, path, &[], "refund").await.code, 201);
    let later = format!("from={between}");
    let earlier = format!("until={between}&register=orders");
    for (query, expected) in [
        ("text=1001", vec!["refund", "for ORDER 1001", first]),
        ("text=1001&oldestFirst=true&register=orders", vec![first, "refund"]),
        ("text=order&text=1001", vec!["for ORDER 1001", first]),
        ("text=order+1001", vec!["for ORDER 1001"]),
        ("text=m%C3%BCller", vec![first]),
        ("registerPattern=inv*", vec!["for ORDER 1001"]),
        ("header=ORDER-ID:+1001&header=type", vec!["refund"]),
        ("header=order-id:100", vec![]),
        ("text=1002", vec![]),
        (later.as_str(), vec!["refund"]),
        (earlier.as_str(), vec![first]),
        ("from=2999-01-01T00:00:00Z", vec![]),
        ("until=2001-01-01T00:00:00Z", vec![]),
    ] {
        assert_eq!(excerpts(&search_in_steps(&peer.api, query, &[]).await), expected, "{query}");
    }
}

#[tokio::test]
async fn pages_reach_every_transaction_once_in_both_directions() {
    let peer = TestPeer::start_with_real_positions().await;
    for group in 0..12 {
        let submissions = (0..50).map(|number| peer.submit("orders", format!("{group}.{number}")));
        futures::future::join_all(submissions).await;
    }
    let newest_first = search_in_steps(&peer.api, "limit=100", &[]).await;
    assert!(newest_first.iter().all(|step| (1..=100).contains(&step.len())), "no page is empty");
    let mut bodies = excerpts(&newest_first);
    bodies.reverse();
    assert_eq!(bodies, excerpts(&search_in_steps(&peer.api, "limit=1000&oldestFirst=true", &[]).await));
    bodies.sort_unstable();
    bodies.dedup();
    assert_eq!(bodies.len(), 600);
    let step = post(&peer.api, "/v1/search?limit=1", &[]).await.json();
    assert_eq!(json!([step["searched"], step["remaining"], step["total"]]), json!([1, 599, 600]));
}

#[tokio::test]
async fn a_text_is_found_across_the_parts_of_a_large_body() {
    let peer = TestPeer::start().await;
    let at: usize = 1024 * 1024 - 2;
    peer.submit("files", format!("{}needle.{}", "é".repeat(at / 2), "é".repeat(5_000))).await;
    let request = v1::SearchRequest { texts: vec!["NEEDLE".to_owned()], ..Default::default() };
    let response = peer.client().await.search_transactions(request).await.expect("searched").into_inner();
    let [found] = response.matches.as_slice() else { panic!("{response:?}") };
    assert_eq!(found.excerpt, format!("{}needle.{}", "é".repeat(16), "é".repeat(60)));
    assert_eq!((found.excerpt_offset, found.more), (at as u64 - 32, true));
}

#[tokio::test]
async fn a_wrong_search_is_refused_with_its_field() {
    let peer = TestPeer::start().await;
    for (query, field) in [
        ("header=type=refund", "header"),
        ("header=:x", "header"),
        ("from=yesterday", "from"),
        ("from=2027-01-02T00:00:00Z&until=2027-01-01T00:00:00Z", "until"),
    ] {
        let answer = post(&peer.api, &format!("/v1/search?{query}"), &[]).await;
        assert!(answer.code == 400 && answer.json()["field"] == field, "{query}: {}", answer.text());
    }
    for request in [
        v1::SearchRequest { texts: vec![String::new()], ..Default::default() },
        v1::SearchRequest { texts: vec!["a".to_owned(); 17], ..Default::default() },
        v1::SearchRequest { texts: vec!["a".repeat(1025)], ..Default::default() },
        v1::SearchRequest { limit: 1_001, ..Default::default() },
    ] {
        let refused = peer.client().await.search_transactions(request).await.expect_err("refused");
        assert_eq!(refused.code(), Code::InvalidArgument);
    }
}

#[tokio::test]
async fn a_search_tells_a_caller_nothing_of_bodies_that_it_may_not_read() {
    let peer = TestPeer::start().await;
    let token = peer.state().join("token");
    let applications = peer.state().join("applications.yaml");
    std::fs::write(&token, "admin").expect("written");
    let list = "applications:\n- {name: shop, token: shop, read: [orders]}\n- {name: till, token: till, write: [orders]}\n";
    std::fs::write(&applications, list).expect("written");
    let auth = ApiAuth::new(Some(token)).with_applications(Some(applications), peer.node.admin_log());
    let (api, admin) = peer.serve_with(auth).await;
    let order = peer.submit("orders", "order of alice").await;
    peer.submit("salaries", "salary of alice").await;
    let shop = [("Authorization", "Bearer shop")];
    let administrator = [("Authorization", "Bearer admin")];
    assert_eq!(excerpts(&search_in_steps(&admin, "text=alice", &administrator).await).len(), 2);
    for query in ["text=alice", "text=alice&registerPattern=*"] {
        assert_eq!(excerpts(&search_in_steps(&api, query, &shop).await), ["order of alice"]);
    }
    let right_guess = post(&api, "/v1/search?text=salary&limit=1", &shop).await.json();
    assert_eq!(right_guess, post(&api, "/v1/search?text=other&limit=1", &shop).await.json());

    assert_eq!(post(&api, "/v1/search?register=salaries", &shop).await.code, 403);
    assert_eq!(post(&api, "/v1/search", &[("Authorization", "Bearer till")]).await.code, 403);
    assert_eq!(post(&admin, "/v1/search", &shop).await.code, 403);
    for address in [&api, &admin] {
        assert_eq!(post(address, "/v1/search", &[]).await.code, 401);
    }
    // Without tokens, a page of another origin can neither read nor time a search.
    for address in [&peer.api, &peer.admin] {
        assert_eq!(post(address, "/v1/search", &[("Origin", "https://other.example")]).await.code, 403);
        assert_eq!(get(address, "/v1/search").await.code, 405);
    }

    for name in ["shop:billing", "other:billing"] {
        peer.store.start_cursor(name, 0, CursorFilter::default()).await.expect("created");
    }
    let trace = http(Method::GET, &api, &format!("/v1/transactions/{order}/trace"), &shop, "").await.json();
    assert_eq!(trace["cursors"], json!([{"name": "billing", "state": "waiting"}]));
}

#[tokio::test]
async fn a_trace_lists_the_cursors_that_select_the_transaction_with_their_progress() {
    let peer = TestPeer::start().await;
    let id = peer.submit("orders", "a").await;
    for (name, register) in [("archive", "orders"), ("billing", "orders"), ("news", "news")] {
        let filter = CursorFilter { registers: vec![register.to_owned()], ..CursorFilter::default() };
        peer.store.start_cursor(name, 0, filter).await.expect("created");
    }
    peer.store.advance_cursor("archive", CursorState::at(1)).await.expect("saved");
    let take = "/v1/cursors/shipping/take?parkAfter=1";
    let batch = post(&peer.api, &format!("{take}&wait=30s"), &[]).await.json();
    let batch = name(&batch);
    post(&peer.api, &format!("{take}&max=0&processed=0&done={batch}&reason=no"), &[]).await;
    let expected = json!([
        {"name": "archive", "state": "passed"},
        {"name": "billing", "state": "waiting"},
        {"name": "shipping", "state": "parked"},
    ]);
    assert_eq!(get(&peer.api, &format!("/v1/transactions/{id}/trace")).await.json()["cursors"], expected);
}
