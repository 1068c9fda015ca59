//! How far cursors are behind, in what their subscribers want.

use http::Method;
use sorcha_peer_core::types::WallTime;
use sorcha_peer_system::clock::wall_now;
use sorcha_proto::v1::SubscribeOpen;

use super::clients::{END, Reader, cursor, name, post_to_cursor};
use super::port_fixture::until;
use crate::testing::{TestPeer, get, http, read_response, send_request};

/// `behind` of a cursor, by REST and in the figures of the admin port.
async fn behind(peer: &TestPeer, name: &str) -> u64 {
    let listed = get(&peer.api, "/v1/cursors").await.json();
    let cursors = listed["cursors"].as_array().expect("a list");
    let cursor = cursors.iter().find(|cursor| cursor["name"] == name).expect("it is there");
    let behind = cursor["behind"].as_u64().expect("a number");
    let one = get(&peer.api, &format!("/v1/cursors/{name}")).await.json();
    assert_eq!(one["behind"], behind);
    let figures = get(&peer.admin, "/metrics").await.text();
    let line = format!("sorcha_peer_cursor_behind_transactions{{cursor=\"{name}\"}} {behind}");
    assert!(figures.lines().any(|found| found == line), "{line}");
    behind
}

/// `gap` of a cursor, by REST and in the metrics.
async fn has_gap(peer: &TestPeer, name: &str) -> bool {
    let gap = get(&peer.api, &format!("/v1/cursors/{name}")).await.json()["gap"] == true;
    let line = format!("sorcha_peer_cursor_gap{{cursor=\"{name}\"}} {}", u8::from(gap));
    assert!(get(&peer.admin, "/metrics").await.text().lines().any(|found| found == line), "{line}");
    gap
}

async fn submit(peer: &TestPeer, register: &str, count: u32) {
    for number in 0..count {
        peer.submit(register, format!("{register} {number}")).await;
    }
}

#[tokio::test]
async fn a_reader_that_has_read_its_register_is_not_behind() {
    let peer = TestPeer::start().await;
    submit(&peer, "orders", 2).await;
    let orders = || SubscribeOpen { registers: vec!["orders".to_owned()], ..cursor() };
    let mut reader = Reader::open(&peer, orders()).await;
    assert_eq!(reader.some(3).await, ["1", "2", END]);
    assert_eq!(behind(&peer, "app").await, 2, "nothing is acknowledged");
    reader.ack_durably(2).await;
    submit(&peer, "logs", 60).await;
    assert_eq!(behind(&peer, "app").await, 0);
    drop(reader);
    submit(&peer, "orders", 3).await;
    submit(&peer, "logs", 5).await;
    assert_eq!(behind(&peer, "app").await, 3, "also while no subscriber reads");

    // A reader of everything, one of another register, one of a peer that has published nothing.
    let all = SubscribeOpen { cursor: "all".to_owned(), ..SubscribeOpen::default() };
    let logs = SubscribeOpen { cursor: "logs".to_owned(), registers: vec!["logs".to_owned()], ..all.clone() };
    let stranger =
        SubscribeOpen { cursor: "stranger".to_owned(), origins: vec!["other".to_owned()], ..all.clone() };
    for (open, expected) in [(all, 70), (logs, 65), (stranger, 0)] {
        let name = open.cursor.clone();
        let _reader = Reader::open(&peer, open).await.next().await;
        assert_eq!(behind(&peer, &name).await, expected, "{name}");
    }
    assert_eq!(http(Method::DELETE, &peer.api, "/v1/cursors/app", &[], "").await.code, 204);
    let figures = get(&peer.admin, "/metrics").await.text();
    assert!(figures.contains("sorcha_peer_cursors 3") && !figures.contains("cursor=\"app\""));
}

#[tokio::test]
async fn transactions_that_retention_removed_count_as_a_gap_and_not_as_lag() {
    let peer = TestPeer::start().await;
    let old = WallTime::from_unix_ms(1_000);
    let young = WallTime::from_unix_ms(3_000);
    for (at, published) in [old, old, old, young].into_iter().enumerate() {
        peer.arrive_in("logs", (&format!("{at}"), 3, 1), published, "x").await;
    }
    let logs = SubscribeOpen { registers: vec!["logs".to_owned()], ..cursor() };
    let all = SubscribeOpen { cursor: "all".to_owned(), ..SubscribeOpen::default() };
    let orders =
        SubscribeOpen { cursor: "orders".to_owned(), registers: vec!["orders".to_owned()], ..all.clone() };
    for open in [logs, all, orders] {
        Reader::open(&peer, open).await.next().await;
    }
    assert_eq!((behind(&peer, "app").await, behind(&peer, "all").await), (4, 4));
    assert!(!has_gap(&peer, "app").await && !has_gap(&peer, "all").await);
    peer.expire(WallTime::from_unix_ms(2_000)).await;
    assert_eq!((behind(&peer, "app").await, behind(&peer, "all").await), (1, 1));
    assert!(has_gap(&peer, "app").await && has_gap(&peer, "all").await);
    assert!(!has_gap(&peer, "orders").await, "nothing of its register was removed");
}

#[tokio::test]
async fn a_cursor_beyond_the_limit_is_refused_with_advice() {
    let peer = TestPeer::start().await;
    let names = (0..4_096).map(|number| format!("cursor-{number}"));
    let made = names.map(|name| {
        let store = peer.store.clone();
        async move { store.advance_cursor(&name, sorcha_peer_store::CursorState::default()).await }
    });
    for made in futures::future::join_all(made).await {
        made.expect("there is room");
    }
    let subscribe = async |cursor: &str| {
        let path = format!("/v1/subscribe?cursor={cursor}");
        send_request(Method::GET, &peer.api, &path, &[], "").await
    };
    let refused = read_response(subscribe("one-more").await).await;
    assert_eq!(refused.code, 409, "{}", refused.text());
    assert!(refused.text().contains("sorcha-peer cursors delete NAME"), "{}", refused.text());
    assert!(!refused.text().contains("the store failed"), "{}", refused.text());
    assert_eq!(subscribe("cursor-7").await.status(), 200, "an existing one goes on");
    http(Method::DELETE, &peer.api, "/v1/cursors/cursor-8", &[], "").await;
    assert_eq!(subscribe("one-more").await.status(), 200, "there is room again");
}

#[tokio::test]
async fn a_transaction_of_another_register_that_had_to_wait_leaves_no_hole_in_the_stored_cursor() {
    let peer = TestPeer::start().await;
    let take = async |query: &str| post_to_cursor(&peer, &format!("take?register=orders&{query}")).await;
    for (register, number) in [("logs", ("a", 3, 1)), ("logs", ("a", 3, 3)), ("orders", ("b", 3, 1))] {
        peer.arrive_in(register, number, wall_now(), "x").await;
    }
    let batch = take("wait=20s").await;
    take(&format!("wait=50ms&done={}", name(&batch))).await;
    peer.arrive_in("logs", ("a", 3, 2), wall_now(), "x").await;
    until("the stored cursor has passed the order", async || {
        take("wait=50ms").await;
        peer.store.cursor("app").expect("readable") >= Some(3)
    })
    .await;
}

#[tokio::test]
async fn a_stream_leaves_no_hole_whether_it_skips_before_or_after_the_acknowledgement() {
    for skips_first in [false, true] {
        let peer = TestPeer::start().await;
        let orders = SubscribeOpen { registers: vec!["orders".to_owned()], ..cursor() };
        let mut reader = Reader::open(&peer, orders).await;
        assert_eq!(reader.next().await, END);
        for (register, number) in [("logs", ("a", 3, 1)), ("logs", ("a", 3, 3)), ("orders", ("b", 3, 1))] {
            peer.arrive_in(register, number, wall_now(), "x").await;
        }
        assert_eq!(reader.next().await, "1");
        if !skips_first {
            reader.ack_durably(3).await;
        }
        peer.arrive_in("logs", ("a", 3, 2), wall_now(), "x").await;
        if skips_first {
            assert_eq!(behind(&peer, "app").await, 1, "skipping acknowledges no delivery");
            reader.ack(3).await;
        }
        until("the stored cursor has passed the order", async || {
            peer.store.cursor("app").expect("readable") >= Some(3)
        })
        .await;
    }
}
