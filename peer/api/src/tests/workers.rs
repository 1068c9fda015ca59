//! Consumers that name themselves: they share the work, keep what they are running, and survive a transaction
//! that kills them.

use http::Method;
use serde_json::{Value, json};
use sorcha_proto::v1;

use super::clients::{name, post_to_cursor, show_cursor, start_with_orders};
use super::port_fixture::until;
use crate::testing::{TestPeer, get, http, post};

fn ids(batch: &Value) -> Vec<&str> {
    let events = batch["events"].as_array().expect("a list");
    events.iter().map(|event| event["id"].as_str().expect("an id")).collect()
}

/// Says that a worker is running all transactions of a batch. Returns whether it may keep them.
async fn resume(peer: &TestPeer, worker: &str, batch: &Value) -> bool {
    let body = json!({ "batches": [{ "batch": name(batch), "ids": ids(batch) }] }).to_string();
    let path = format!("/v1/cursors/app/resume?worker={worker}");
    let answer = post(&peer.api, &path, body).await.json();
    answer["lost"].as_array().expect("a list").is_empty()
}

/// Repeats a step until it returns `true`.
async fn repeat_until(step: impl AsyncFn() -> bool) {
    until("the step succeeds", step).await;
}

#[tokio::test]
async fn a_worker_of_unknown_speed_gets_one_transaction_for_each_free_slot() {
    let peer = start_with_orders(24).await;
    assert_eq!(ids(&post_to_cursor(&peer, "take?wait=20s&worker=a").await).len(), 1);
    assert_eq!(ids(&post_to_cursor(&peer, "take?wait=20s&worker=b&slots=8&free=3").await).len(), 3);
    let shown = show_cursor(&peer).await;
    assert_eq!(shown["workers"][1]["name"], "b");
    assert_eq!(shown["workers"][1]["slots"], 8);
    assert_eq!(shown["workers"][1]["events"], 3);
    assert_eq!(shown["leases"][0]["worker"], "a");
    assert_eq!(
        ids(&post_to_cursor(&peer, "take?wait=20s").await).len(),
        20,
        "an anonymous consumer gets all"
    );
}

#[tokio::test]
async fn a_late_success_counts_even_if_another_worker_has_the_transaction() {
    let peer = start_with_orders(1).await;
    let late = post_to_cursor(&peer, "take?wait=20s&worker=a&lease=50ms").await;
    let repeated = post_to_cursor(&peer, "take?wait=20s&worker=b").await;
    assert_eq!(ids(&repeated), ids(&late));
    let done = format!("take?max=0&worker=a&done={}", name(&late));
    assert_eq!(post_to_cursor(&peer, &done).await["resume"], true);
    assert!(resume(&peer, "a", &late).await);
    assert_eq!(post_to_cursor(&peer, &done).await["acknowledged"], true);
    assert_eq!(show_cursor(&peer).await["behind"], 0);
    let after_failure =
        post_to_cursor(&peer, &format!("take?worker=b&results=f&done={}", name(&repeated))).await;
    assert_eq!(after_failure["acknowledged"], true);
    assert_eq!(name(&after_failure), "");
}

#[tokio::test]
async fn a_worker_whose_lease_has_expired_does_not_get_its_own_transaction_again() {
    let peer = start_with_orders(1).await;
    let running = post_to_cursor(&peer, "take?wait=20s&worker=a&slots=8&lease=50ms").await;
    let next = post_to_cursor(&peer, "take?wait=20s&worker=a&slots=8&free=7&held=1").await;
    assert_eq!(next["resume"], true);
    assert!(resume(&peer, "a", &running).await);
    assert_eq!(name(&post_to_cursor(&peer, "take?worker=b").await), "");
    assert_eq!(post_to_cursor(&peer, &format!("extend?batch={}", name(&running))).await["extended"], true);
    assert_eq!(show_cursor(&peer).await["leases"][0]["batch"], name(&running));
}

#[tokio::test]
async fn a_batch_cannot_be_resumed_after_an_administrator_has_ended_it() {
    let peer = start_with_orders(1).await;
    for action in ["release", "move?to=earliest"] {
        let batch = post_to_cursor(&peer, "take?wait=20s&worker=a").await;
        post_to_cursor(&peer, action).await;
        assert!(!resume(&peer, "a", &batch).await, "{action}");
    }
    let batch = post_to_cursor(&peer, "take?wait=20s&worker=a").await;
    http(Method::DELETE, &peer.api, "/v1/cursors/app", &[], "").await;
    assert!(!resume(&peer, "a", &batch).await);
    assert_eq!(get(&peer.api, "/v1/cursors").await.json()["cursors"], json!([]));
}

#[tokio::test]
async fn a_retry_does_not_run_beside_the_delivery_of_a_moved_cursor() {
    for is_retry_first in [true, false] {
        let peer = start_with_orders(1).await;
        let failed = post_to_cursor(&peer, "take?wait=20s&worker=a&parkAfter=1").await;
        post_to_cursor(&peer, &format!("take?max=0&worker=a&parkAfter=1&results=f&done={}", name(&failed)))
            .await;
        post_to_cursor(&peer, "move?to=earliest").await;
        let retry = async || {
            let answer = post_to_cursor(&peer, &format!("parked/retry?id={}", ids(&failed)[0])).await;
            assert_eq!(answer["parked"][0]["retrying"], true, "{answer}");
        };
        if is_retry_first {
            retry().await;
        }
        let running = post_to_cursor(&peer, "take?wait=20s&worker=a").await;
        assert_eq!(ids(&running), ids(&failed));
        if !is_retry_first {
            retry().await;
        }
        assert_eq!(name(&post_to_cursor(&peer, "take?wait=500ms&worker=b").await), "");
        post_to_cursor(&peer, &format!("take?max=0&worker=a&done={}", name(&running))).await;
        let shown = show_cursor(&peer).await;
        assert!(shown["behind"] == 0 && shown["parked"] == 0, "{shown}");
    }
}

#[tokio::test]
async fn a_transaction_that_is_parked_by_hand_and_retried_stays_with_the_worker_that_runs_it() {
    for is_retried in [true, false] {
        let peer = start_with_orders(1).await;
        let take = "take?parkAfter=9&backoff=1ms";
        let failed = post_to_cursor(&peer, &format!("{take}&wait=20s&worker=a")).await;
        let running =
            post_to_cursor(&peer, &format!("{take}&wait=20s&worker=a&results=f&done={}", name(&failed)))
                .await;
        assert_eq!(ids(&running), ids(&failed));
        post_to_cursor(&peer, "failing/park?all=true").await;
        assert_eq!(show_cursor(&peer).await["parked"], 1);
        if is_retried {
            post_to_cursor(&peer, &format!("parked/retry?id={}", ids(&failed)[0])).await;
        }
        assert_eq!(name(&post_to_cursor(&peer, &format!("{take}&wait=500ms&worker=b")).await), "");
        post_to_cursor(&peer, &format!("take?max=0&worker=a&done={}", name(&running))).await;
        let shown = show_cursor(&peer).await;
        assert!(shown["behind"] == 0 && shown["parked"] == 0, "the success counts: {shown}");
    }
}

#[tokio::test]
async fn after_a_crash_each_suspect_runs_alone_and_only_the_killer_is_parked() {
    let peer = start_with_orders(3).await;
    let take = "take?slots=8&parkAfter=1";
    let crashed = post_to_cursor(&peer, &format!("{take}&wait=20s&worker=a&lease=50ms")).await;
    assert_eq!(ids(&crashed).len(), 3);
    for id in &ids(&crashed)[..2] {
        let trial = post_to_cursor(&peer, &format!("{take}&wait=20s&worker=b")).await;
        assert_eq!(ids(&trial), [*id]);
        assert_eq!(name(&post_to_cursor(&peer, &format!("{take}&worker=b&held=1")).await), "");
        post_to_cursor(&peer, &format!("take?max=0&worker=b&done={}", name(&trial))).await;
    }
    let killer = post_to_cursor(&peer, &format!("{take}&wait=20s&worker=b&lease=50ms")).await;
    repeat_until(async || {
        assert_eq!(name(&post_to_cursor(&peer, &format!("{take}&worker=c")).await), "");
        show_cursor(&peer).await["parked"] == 1
    })
    .await;
    assert_eq!(get(&peer.api, "/v1/cursors/app/parked").await.json()["parked"][0]["id"], ids(&killer)[0]);
}

/// The client libraries ask for a batch whenever a slot is free, and report results on the same connection.
#[tokio::test]
async fn a_request_for_a_batch_does_not_delay_the_result_of_a_suspect() {
    let peer = start_with_orders(2).await;
    post_to_cursor(&peer, "take?slots=8&wait=20s&worker=a&lease=50ms").await;
    let take = "take?slots=8&wait=20s&worker=b&lease=19s";
    let trial = post_to_cursor(&peer, take).await;
    assert_eq!(ids(&trial).len(), 1);

    // If this request waited for all of its time, the lease of the suspect would expire.
    assert_eq!(name(&post_to_cursor(&peer, &format!("{take}&free=7&held=1")).await), "");

    let next = post_to_cursor(&peer, &format!("{take}&done={}", name(&trial))).await;
    assert_eq!(next["acknowledged"], true);
    assert_eq!(ids(&next).len(), 1);
}

#[tokio::test]
async fn a_cursor_is_stuck_while_its_workers_cannot_begin_any_work() {
    let peer = start_with_orders(1).await;
    repeat_until(async || {
        let batch = post_to_cursor(&peer, "take?wait=20s&worker=a&problem=no+database").await;
        post_to_cursor(&peer, &format!("take?max=0&worker=a&results=-&done={}", name(&batch))).await;
        show_cursor(&peer).await["stuck"]
            .as_str()
            .is_some_and(|stuck| stuck.ends_with("a reports: no database"))
    })
    .await;
    let batch = post_to_cursor(&peer, "take?wait=20s&worker=a").await;
    post_to_cursor(&peer, &format!("take?max=0&worker=a&done={}", name(&batch))).await;
    assert_eq!(show_cursor(&peer).await["stuck"], Value::Null);
}

#[tokio::test]
async fn a_worker_with_a_mistyped_register_is_named_to_those_that_it_keeps_out() {
    let peer = start_with_orders(1).await;
    let holding = repeat_until(async || {
        post_to_cursor(&peer, "take?wait=20s&worker=typo&register=ordres").await;
        false
    });
    let asking = async {
        repeat_until(async || show_cursor(&peer).await["workers"][0]["name"] == "typo").await;
        let difference = "asks for 'orders', but the cursor is in use for 'ordres'";
        let refusal = post_to_cursor(&peer, "take?register=orders").await.to_string();
        assert!(refusal.contains(&format!("{difference}; worker typo holds the cursor")), "{refusal}");
        let shown = show_cursor(&peer).await;
        assert_eq!(shown["workers"][1]["name"], "(anonymous)");
        assert_eq!(shown["workers"][1]["problem"], format!("refused: {difference}"));
        assert_eq!(shown["stuck"], Value::Null);
        repeat_until(async || {
            post_to_cursor(&peer, "take?worker=right&register=orders").await;
            show_cursor(&peer).await["stuck"]
                .as_str()
                .is_some_and(|stuck| stuck.contains("worker right is refused"))
        })
        .await;
    };
    tokio::select! {
        () = holding => {}
        () = asking => {}
    }
}

#[tokio::test]
async fn a_worker_that_hangs_is_shown_and_its_cursor_is_stuck_until_another_does_its_work() {
    let peer = start_with_orders(1).await;
    post_to_cursor(&peer, "take?wait=20s&worker=a&lease=50ms").await;
    repeat_until(async || {
        show_cursor(&peer).await["stuck"]
            .as_str()
            .is_some_and(|stuck| stuck.starts_with("worker a let its lease expire"))
    })
    .await;
    let batch = post_to_cursor(&peer, "take?wait=20s&worker=b").await;
    post_to_cursor(&peer, &format!("take?max=0&worker=b&done={}", name(&batch))).await;
    let shown = show_cursor(&peer).await;
    assert_eq!(shown["stuck"], Value::Null);
    assert_eq!(shown["workers"][0]["problem"], "let its lease expire, and has been silent since");
}

#[tokio::test]
async fn a_worker_resumes_over_grpc_and_a_wrong_request_is_explained() {
    let peer = start_with_orders(1).await;
    let mut client = peer.client().await;
    let take = v1::TakeRequest {
        open: Some(v1::SubscribeOpen { cursor: "app".to_owned(), ..v1::SubscribeOpen::default() }),
        max: 10,
        wait_ms: 20_000,
        worker: Some(v1::Worker { name: "a".to_owned(), ..v1::Worker::default() }),
        ..v1::TakeRequest::default()
    };
    let batch = client.take(take.clone()).await.expect("a batch").into_inner().batch;
    let request = |take: &v1::TakeRequest, id: &str| v1::ResumeLeasesRequest {
        take: Some(take.clone()),
        batches: vec![v1::HeldBatch { batch: batch.clone(), ids: vec![id.to_owned()] }],
    };
    assert!(client.resume_leases(request(&take, "")).await.expect("resumed").into_inner().lost.is_empty());
    let refusal = client.resume_leases(request(&take, "9f2c")).await.expect_err("a short id");
    assert!(refusal.message().contains("send all 64 digits"), "{refusal}");
    let anonymous = v1::TakeRequest { worker: None, ..take };
    let refusal = client.resume_leases(request(&anonymous, "")).await.expect_err("no name");
    assert!(refusal.message().contains("only a named worker"), "{refusal}");
}
