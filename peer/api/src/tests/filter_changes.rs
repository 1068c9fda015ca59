//! A cursor whose filter changes gets what it would have got had it named its registers from its start.

use futures::future::join_all;
use serde_json::{Value, json};
use sorcha_peer_core::types::WallTime;
use sorcha_peer_cursors::failover::{CursorIdentity, CursorReplica};
use sorcha_peer_store::CursorFilter;
use sorcha_peer_system::clock::wall_now;
use sorcha_proto::v1::{BackupRecords, SubscribeOpen};

use super::clients::{END, Reader, cursor};
use super::port_fixture::until;
use crate::backup::cursors::NumbersCache;
use crate::backup::restore::restore_records;
use crate::testing::{TestPeer, get, post};

const OLD: WallTime = WallTime::from_unix_ms(1_000);
const BETWEEN: WallTime = WallTime::from_unix_ms(2_000);
const YOUNG: WallTime = WallTime::from_unix_ms(3_000);

/// Stores one transaction in each register, with its position as its sequence number.
async fn arrive(peer: &TestPeer, published: WallTime, registers: &[&str]) {
    for register in registers {
        let sequence = *peer.store.head().borrow() + 1;
        peer.arrive_in(register, ("a", 3, sequence), published, "body").await;
    }
}

async fn open(peer: &TestPeer, registers: &[&str]) -> Reader {
    let registers = registers.iter().map(|register| (*register).to_owned()).collect();
    Reader::open(peer, SubscribeOpen { registers, ..cursor() }).await
}

/// Reads what waits, and acknowledges it. No registers: all.
async fn process(peer: &TestPeer, registers: &[&str]) -> Vec<String> {
    let mut reader = open(peer, registers).await;
    let mut events = Vec::new();
    while let event = reader.next().await
        && event != END
    {
        events.push(event);
    }
    if let Some(last) = events.last().and_then(|event| event.rsplit('-').next()) {
        reader.ack_durably(last.parse().expect("a position")).await;
    }
    events
}

/// What the cursor reports once a subscriber with these registers has arrived: `behind` and `gap`.
async fn read_lag(peer: &TestPeer, registers: &[&str]) -> Value {
    open(peer, registers).await.next().await;
    let cursor = get(&peer.api, "/v1/cursors/app").await.json();
    json!([cursor["behind"], cursor["gap"]])
}

#[tokio::test]
async fn an_added_register_is_delivered_and_counted_from_the_start() {
    let peer = TestPeer::start().await;
    arrive(&peer, YOUNG, &["refunds", "orders", "news", "refunds", "orders"]).await;
    assert_eq!(process(&peer, &["orders"]).await, ["2", "5"]);
    arrive(&peer, YOUNG, &["orders"]).await;
    assert_eq!(read_lag(&peer, &[]).await, json!([4, false]));
    assert_eq!(read_lag(&peer, &["orders", "refunds"]).await, json!([3, false]));
    assert_eq!(process(&peer, &["orders", "refunds"]).await, ["1", "4", "6"]);
    assert_eq!(process(&peer, &["orders"]).await, [""; 0]);
    assert_eq!(process(&peer, &[]).await, ["3"]);
}

#[tokio::test]
async fn an_added_register_has_a_gap_only_if_retention_has_removed_one_of_its_transactions() {
    for (expired, expected) in [("orders", ["4"].as_slice()), ("refunds", &["gone 1-2", "4"])] {
        for wider in [["orders", "refunds"].as_slice(), &[]] {
            let peer = TestPeer::start().await;
            arrive(&peer, OLD, &[expired, "orders"]).await;
            arrive(&peer, YOUNG, &["orders", "refunds", "orders"]).await;
            process(&peer, &["orders"]).await;
            peer.expire(BETWEEN).await;
            assert_eq!(read_lag(&peer, wider).await, json!([1, expired == "refunds"]), "{wider:?}");
            assert_eq!(process(&peer, wider).await, expected, "{wider:?}");
            assert_eq!(process(&peer, wider).await, [""; 0], "{wider:?}");
        }
    }
}

#[tokio::test]
async fn an_added_register_is_found_far_behind_the_end_of_the_log() {
    const COUNT: u64 = 6_000;
    let peer = TestPeer::start().await;
    for first in (1..=COUNT).step_by(500) {
        join_all((first..first + 500).map(|sequence| {
            let register = if sequence % 1_500 == 1 { "refunds" } else { "orders" };
            peer.arrive_in(register, ("a", 3, sequence), YOUNG, "body")
        }))
        .await;
    }
    assert_eq!(process(&peer, &["orders"]).await.len(), 5_996);
    assert_eq!(process(&peer, &["orders", "refunds"]).await, ["1", "1501", "3001", "4501"]);
    until("the skipped orders are stored", async || peer.store.cursor("app") == Ok(Some(COUNT))).await;
}

/// Such a cursor has only its positions and its filter, and the time of its last move.
#[tokio::test]
async fn a_cursor_of_an_earlier_release_gets_an_added_register_from_its_last_move() {
    for (is_moved, expected) in [(false, ["1", "2"].as_slice()), (true, &["2"])] {
        let peer = TestPeer::start().await;
        arrive(&peer, YOUNG, &["refunds"]).await;
        let arrived = wall_now();
        until("the clock advances", async || wall_now() > arrived).await;
        let started_unix_ms = wall_now().as_unix_ms();
        arrive(&peer, wall_now(), &["refunds", "orders"]).await;
        let filter = CursorFilter { registers: vec!["orders".to_owned()], ..CursorFilter::default() };
        peer.store.start_cursor("app", 3, filter).await.expect("durable");
        if is_moved {
            let moved = CursorReplica::empty(CursorIdentity { life: 2, started_unix_ms });
            peer.store.change_cursor("app", moved.into()).await.expect("durable");
        }
        assert_eq!(process(&peer, &["orders", "refunds"]).await, expected);
    }
}

#[tokio::test]
async fn a_restored_cursor_knows_its_start_and_its_progress_under_each_filter() {
    let [peer, restored] = [TestPeer::start().await, TestPeer::start().await];
    let registers = ["news", "refunds", "news", "orders", "refunds"];
    arrive(&peer, YOUNG, &registers[..1]).await;
    let created = "/v1/cursors/app/take?register=orders&from=latest";
    assert_eq!(post(&peer.api, created, "").await.json()["events"], json!([]));
    arrive(&peer, YOUNG, &registers[1..]).await;
    assert_eq!(process(&peer, &["orders"]).await, ["4"]);
    assert_eq!(process(&peer, &["refunds"]).await, ["2", "5"]);

    let exported = NumbersCache::default().export(&peer.node).expect("readable");
    let cursors = exported.into_iter().map(|(_, encoded)| encoded.into()).collect();
    restore_records(&restored.node, BackupRecords { cursors, ..Default::default() }).await.expect("restored");
    arrive(&restored, YOUNG, &registers).await;
    assert_eq!(process(&restored, &[]).await, ["3"]);
}
