//! Leases, attempts and parked transactions of a shared cursor.

use http::{Method, StatusCode};
use serde_json::{Value, json};

use super::clients::{name, start_with_orders};
use crate::testing::{TestPeer, get, http, send_request};

async fn post(peer: &TestPeer, rest: &str) -> Value {
    http(Method::POST, &peer.api, &format!("/v1/cursors/{rest}"), &[], "").await.json()
}

async fn show(peer: &TestPeer, rest: &str) -> Value {
    get(&peer.api, &format!("/v1/cursors/{rest}")).await.json()
}

fn events(batch: &Value) -> &[Value] {
    batch["events"].as_array().expect("a list")
}

/// Position and attempt of each event.
fn attempts(batch: &Value) -> Value {
    events(batch).iter().map(|event| json!([event["position"], event["attempt"]])).collect()
}

/// A batch with all of the first `count` transactions, which the subscription may still be reading.
async fn take_all(peer: &TestPeer, count: usize, query: &str) -> Value {
    loop {
        let batch = post(peer, &format!("app/take?max={count}&wait=20s&{query}")).await;
        if events(&batch).len() == count {
            return batch;
        }
        http(Method::DELETE, &peer.api, "/v1/cursors/app", &[], "").await;
    }
}

#[tokio::test]
async fn an_extended_lease_keeps_its_batch_and_saves_what_is_processed() {
    let peer = start_with_orders(3).await;
    let batch = take_all(&peer, 3, "lease=50ms").await;
    let extend = async |query: &str| post(&peer, &format!("app/extend?batch={}&{query}", name(&batch))).await;
    assert_eq!(extend("lease=1h&processed=1").await["extended"], true);
    assert_eq!(name(&post(&peer, "app/take?wait=300ms").await), "");
    let cursor = show(&peer, "app").await;
    assert_eq!((&cursor["behind"], &cursor["leases"][0]["events"]), (&json!(2), &json!(2)), "{cursor}");
    assert_eq!(extend("lease=1ms").await["extended"], true);
    assert_eq!(attempts(&post(&peer, "app/take?wait=20s").await), json!([[2, 2], [3, 2]]));
    assert_eq!(extend("lease=1h").await["extended"], false);
}

#[tokio::test]
async fn one_bad_order_in_1200_is_parked_and_can_be_retried_and_dropped() {
    let peer = start_with_orders(1_200).await;
    let take =
        async |done: &str| post(&peer, &format!("app/take?wait=1s&parkAfter=3&backoff=10ms&{done}")).await;
    let mut done = String::new();
    let mut processed = 0;
    while processed < 1_199 || show(&peer, "app").await["parked"] == 0 {
        let batch = take(&done).await;
        // As with a database transaction, one failure undoes the whole batch.
        let fails = events(&batch).iter().any(|event| event["position"] == 700);
        processed += if fails { 0 } else { events(&batch).len() };
        done = format!("done={}&{}", name(&batch), if fails { "processed=0&reason=%1B[2Jbad" } else { "" });
    }
    take(&done).await;
    let cursor = show(&peer, "app").await;
    let list = show(&peer, "app/parked").await;
    assert_eq!((processed, &cursor["behind"], &cursor["parked"]), (1_199, &json!(0), &json!(1)));
    let parked = &list["parked"][0];
    let id = list["parked"][0]["id"].as_str().expect("an id");
    let reason = parked["reason"].as_str().expect("text");
    assert!(parked["attempts"] == 3 && reason.ends_with("bad") && !reason.contains('\x1b'), "{parked}");

    assert_eq!(
        post(&peer, &format!("app/parked/retry?id={}", &id[..9])).await["parked"][0]["retrying"],
        true
    );
    let batch = post(&peer, "app/take?wait=20s&parkAfter=1").await;
    assert_eq!(attempts(&batch), json!([[700, 1]]));
    post(&peer, &format!("app/take?max=0&processed=0&done={}", name(&batch))).await;
    assert_eq!(show(&peer, "app/parked").await["parked"][0]["retrying"], false, "it has failed again");

    assert_eq!(post(&peer, "app/parked/drop").await["status"], 400, "all are dropped only on request");
    assert_eq!(post(&peer, "app/parked/drop?id=00000000").await["status"], 404);
    assert_eq!(post(&peer, &format!("app/parked/drop?id={id}")).await, json!({"parked": []}));
    assert_eq!(name(&post(&peer, "app/take").await), "");
}

#[tokio::test]
async fn a_retried_transaction_is_parked_again_while_nothing_else_comes_and_stays_dropped() {
    let peer = start_with_orders(1).await;
    let take =
        async |wait: &str| post(&peer, &format!("app/take?wait={wait}&parkAfter=2&backoff=10ms")).await;
    let fail =
        async |batch: Value| post(&peer, &format!("app/take?max=0&processed=0&done={}", name(&batch))).await;
    for _ in 0..2 {
        fail(take("20s").await).await;
        fail(take("20s").await).await;
        assert_eq!(show(&peer, "app/parked").await["parked"][0]["retrying"], false);
        post(&peer, "app/parked/retry").await;
    }
    fail(take("20s").await).await;
    let last_attempt = take("20s").await;
    post(&peer, "app/parked/drop?all=true").await;
    fail(last_attempt).await;
    assert_eq!(show(&peer, "app/parked").await, json!({"parked": []}));
}

#[tokio::test]
async fn a_transaction_that_is_dropped_between_two_retries_does_not_come_again() {
    let peer = start_with_orders(1).await;
    let fail = async |park_after: u32| {
        let batch = post(&peer, &format!("app/take?wait=20s&parkAfter={park_after}&backoff=10ms")).await;
        post(&peer, &format!("app/take?max=0&processed=0&done={}", name(&batch))).await
    };
    fail(1).await;
    post(&peer, "app/parked/retry").await;
    fail(5).await;
    post(&peer, "app/parked/drop?all=true").await;
    assert_eq!(name(&post(&peer, "app/take?wait=300ms").await), "");
}

#[tokio::test]
async fn leases_of_dead_consumers_are_named_and_can_be_released() {
    let peer = start_with_orders(4_100).await;
    let mut leased = 0;
    while leased < 4_000 {
        leased += events(&post(&peer, "app/take?lease=1h&wait=20s").await).len();
    }
    let empty = post(&peer, "app/take").await;
    assert!(empty["warning"].as_str().is_some_and(|text| text.contains("cursors release app")), "{empty}");
    assert_eq!(post(&peer, "app/release").await["leases"], json!([]));
    assert_eq!(attempts(&post(&peer, "app/take?max=1").await), json!([[1, 1]]));
}

#[tokio::test]
async fn idle_cursors_give_up_their_place_and_continue_later() {
    let peer = start_with_orders(2).await;
    for number in 0..300 {
        let batch = post(&peer, &format!("c{number}/take?max=1&wait=20s")).await;
        post(&peer, &format!("c{number}/take?max=0&done={}", name(&batch))).await;
    }
    assert_eq!(attempts(&post(&peer, "c0/take?wait=20s").await), json!([[2, 1]]));
    let stream = send_request(Method::GET, &peer.api, "/v1/subscribe", &[], "").await;
    assert_ne!(stream.status(), StatusCode::TOO_MANY_REQUESTS);
}
