//! Transactions that retention removed before they were read: the subscriber gets a gap, and the stream
//! continues.

use http::Method;
use sorcha_peer_core::types::WallTime;
use sorcha_peer_cursors::failover::{CursorChange, CursorReplica};
use sorcha_peer_node::handle::Admission;
use sorcha_peer_store::Store;
use sorcha_proto::v1::SubscribeOpen;
use sorcha_proto::v1::subscribe_open::Start;
use tonic::Code;

use super::clients::{END, Reader, cursor, name, post_to_cursor};
use super::port_fixture::{PeerWithPort, until};
use crate::testing::{BODY_BYTES_MAX, TestPeer, get, noise};

/// Published when nothing has to stay ...
const OLD: WallTime = WallTime::from_unix_ms(1_000);
/// ... and when everything stays.
const YOUNG: WallTime = WallTime::from_unix_ms(3_000);
const BETWEEN: WallTime = WallTime::from_unix_ms(2_000);

/// Each is the first of an origin.
async fn arrive(peer: &TestPeer, published: &[WallTime]) {
    for published in published {
        let origin = format!("{}", *peer.store.head().borrow());
        peer.arrive_from((&origin, 3, 1), *published, origin.clone()).await;
    }
}

#[tokio::test]
async fn removed_positions_are_reported_as_gaps_anywhere_in_the_log() {
    let peer = TestPeer::start().await;
    arrive(&peer, &[OLD, YOUNG, OLD, OLD, YOUNG, OLD]).await;
    // The cursor stands at the beginning, with nothing but the third acknowledged.
    let state = sorcha_peer_store::CursorState { position: 0, ahead: [(3, 3)].into() };
    peer.store.advance_cursor("app", state).await.expect("durable");
    peer.expire(BETWEEN).await;
    let mut reader = Reader::open(&peer, cursor()).await;
    assert_eq!(reader.some(6).await, ["gone 1-1", "1", "gone 4-4", "1", "gone 6-6", END]);
    // What is gone is acknowledged like what is there.
    reader.ack_durably(6).await;
    assert_eq!(peer.store.cursor("app").expect("readable"), Some(6));
}

#[tokio::test]
async fn a_subscriber_that_starts_at_the_earliest_gets_no_gap() {
    let peer = TestPeer::start().await;
    for (sequence, published) in [(1, OLD), (2, OLD), (3, YOUNG), (4, YOUNG)] {
        for origin in ["a", "b"] {
            peer.arrive_from((origin, 3, sequence), published, origin).await;
        }
    }
    peer.expire(BETWEEN).await;
    for open in [SubscribeOpen::default(), cursor(), cursor()] {
        let mut reader = Reader::open(&peer, open).await;
        assert_eq!(reader.some(5).await, ["3", "3", "4", "4", END]);
    }
    let open = SubscribeOpen { start: Start::Position.into(), position: 1, ..SubscribeOpen::default() };
    assert_eq!(Reader::open(&peer, open).await.some(2).await, ["gone 2-4", "3"]);
}

#[tokio::test]
async fn a_transaction_removed_between_two_attempts_stays_a_gap_and_is_not_parked() {
    let peer = TestPeer::start().await;
    arrive(&peer, &[OLD]).await;
    let take = async |query: &str| post_to_cursor(&peer, &format!("take?parkAfter=1&{query}")).await;
    assert_eq!(take("wait=20s&worker=a&lease=50ms").await["events"][0]["event"], "transaction");
    peer.expire(BETWEEN).await;
    for (result, is_open) in [("f", true), ("a", false)] {
        let batch = take("wait=20s&worker=b").await;
        assert_eq!(batch["events"][0]["event"], "gap");
        take(&format!("max=0&worker=b&results={result}&done={}", name(&batch))).await;
        let shown = get(&peer.api, "/v1/cursors/app").await.json();
        assert_eq!(shown["parked"], 0);
        assert_eq!(shown["gap"] == true, is_open);
    }
}

#[tokio::test]
async fn a_body_removed_before_a_slow_reader_gets_it_is_a_gap() {
    let peer = TestPeer::start().await;
    // More than lies between the peer and its reader.
    peer.arrive_from(("a", 3, 1), YOUNG, noise(BODY_BYTES_MAX as usize)).await;
    peer.arrive_from(("b", 3, 1), OLD, noise(5_000)).await;
    peer.arrive_from(("c", 3, 1), YOUNG, noise(5_000)).await;
    let mut reader = Reader::open(&peer, SubscribeOpen::default()).await;
    assert_eq!(reader.next().await, "1", "all three were looked at");
    peer.expire(BETWEEN).await;
    assert_eq!(reader.some(3).await, ["gone 2-2", "1", END]);
}

#[tokio::test]
async fn a_body_removed_while_it_is_sent_is_a_gap_in_the_next_subscription() {
    let peer = TestPeer::start().await;
    peer.arrive_from(("a", 3, 1), OLD, noise(BODY_BYTES_MAX as usize)).await;
    arrive(&peer, &[YOUNG]).await;
    let mut reader = Reader::open(&peer, cursor()).await;
    assert_eq!(reader.next().await, "1");
    peer.expire(BETWEEN).await;
    let ended = reader.end().await;
    assert_eq!(ended.code(), Code::Unavailable, "which is to be tried again: {ended}");
    assert_eq!(Reader::open(&peer, cursor()).await.some(3).await, ["gone 1-1", "1", END]);
}

/// Transactions of these registers, each the first of an origin.
async fn arrive_in(peer: &TestPeer, published: WallTime, registers: &[&str]) {
    for register in registers {
        let origin = format!("{}", *peer.store.head().borrow());
        peer.arrive_in(register, (&origin, 3, 1), published, "x").await;
    }
}

#[tokio::test]
async fn a_gap_is_sent_only_to_subscribers_whose_filter_matches_it() {
    let peer = TestPeer::start().await;
    let only = |register: &str| SubscribeOpen { registers: vec![register.to_owned()], ..cursor() };
    arrive_in(&peer, YOUNG, &["orders"]).await;
    let mut reader = Reader::open(&peer, only("orders")).await;
    assert_eq!(reader.some(2).await, ["1", END]);
    reader.ack_durably(1).await;
    drop(reader);

    arrive_in(&peer, OLD, &["logs", "logs", "events"]).await;
    arrive_in(&peer, YOUNG, &["logs"]).await;
    peer.expire(BETWEEN).await;
    assert_eq!(Reader::open(&peer, only("orders")).await.next().await, END, "none of them was an order");
    let after = |register: &str, position| SubscribeOpen {
        start: Start::Position.into(),
        position,
        registers: vec![register.to_owned()],
        ..SubscribeOpen::default()
    };
    assert_eq!(Reader::open(&peer, after("logs", 1)).await.some(3).await, ["gone 2-4", "1", END]);
    assert_eq!(Reader::open(&peer, after("logs", 3)).await.some(2).await, ["1", END], "it had read both");
    assert_eq!(Reader::open(&peer, after("events", 1)).await.some(2).await, ["gone 2-4", END]);
    let everything = SubscribeOpen { registers: Vec::new(), ..after("", 1) };
    assert_eq!(Reader::open(&peer, everything).await.some(3).await, ["gone 2-4", "1", END]);
    let of_unknown_origin = SubscribeOpen { origins: vec!["stranger".to_owned()], ..after("logs", 1) };
    assert_eq!(Reader::open(&peer, of_unknown_origin).await.next().await, END);

    arrive_in(&peer, OLD, &["orders", "logs"]).await;
    peer.expire(BETWEEN).await;
    let events = Reader::open(&peer, only("orders")).await.some(3).await;
    assert_eq!(events, ["gone 2-4", "gone 6-7", END], "a subscriber that missed one order gets every gap");
}

#[tokio::test]
async fn a_position_that_was_never_assigned_is_a_gap_before_the_earliest() {
    let peer = TestPeer::start().await;
    arrive(&peer, &[YOUNG, YOUNG]).await;
    for open in [SubscribeOpen::default(), cursor()] {
        let open = SubscribeOpen { start: Start::Position.into(), position: 780, ..open };
        assert_eq!(Reader::open(&peer, open).await.some(4).await, ["gone 3-780", "1", "1", END]);
    }
    let known = SubscribeOpen { start: Start::Position.into(), position: 2, ..SubscribeOpen::default() };
    assert_eq!(Reader::open(&peer, known).await.next().await, END);
}

#[tokio::test]
async fn after_a_wrong_clock_a_position_of_another_store_is_a_gap_and_starts_at_the_earliest() {
    let peer = TestPeer::start_on(|options| {
        Store::open_at(options, Some(WallTime::default()))?.0.close();
        Store::open(options)
    })
    .await;
    let position = *peer.store.head().borrow() - 5;
    arrive(&peer, &[YOUNG]).await;
    let open = SubscribeOpen { start: Start::Position.into(), position, ..SubscribeOpen::default() };
    let gap = format!("gone {position}-{position}");
    assert_eq!(Reader::open(&peer, open).await.some(3).await, [gap.as_str(), "1", END]);
}

#[tokio::test]
async fn a_damaged_transaction_returns_only_for_the_subscriber_that_had_a_gap() {
    let peer = TestPeer::start().await;
    peer.arrive_from(("a", 3, 1), YOUNG, "first").await;
    let mut done = Reader::open(&peer, cursor()).await;
    assert_eq!(done.some(2).await, ["1", END]);
    done.ack_durably(1).await;
    for file in std::fs::read_dir(peer.state().join("store")).expect("the store").flatten() {
        if file.path().extension().is_some_and(|extension| extension == "log") {
            std::fs::write(file.path(), "").expect("emptied");
        }
    }
    let open = SubscribeOpen { start: Start::Position.into(), ..SubscribeOpen::default() };
    let mut behind = Reader::open(&peer, open).await;
    assert_eq!(behind.some(2).await, ["gone 1-1", END]);
    peer.arrive_from(("a", 3, 1), YOUNG, "first").await;
    peer.arrive_from(("a", 3, 2), YOUNG, "second").await;
    assert_eq!(behind.some(2).await, ["1", "2"]);
    assert_eq!(done.next().await, "2");
}

#[tokio::test]
async fn a_cursor_that_fails_over_gets_a_restored_transaction_after_it_has_passed_the_gap() {
    let port = PeerWithPort::start().await;
    let peer = &port.peer;
    peer.arrive_in("orders", ("a", 3, 1), OLD, "expires").await;
    peer.arrive_in("orders", ("b", 3, 1), YOUNG, "stays").await;
    peer.expire(BETWEEN).await;
    let positions = sorcha_peer_store::CursorState::at(2);
    let passed = CursorChange { positions, ..CursorReplica::default().into() };
    peer.store.change_cursor("shop/app", passed).await.expect("durable");
    until("the export", async || {
        peer.store.replica("shop/app").is_some_and(|it| !it.first.missed.is_empty())
    })
    .await;

    peer.node.registers().admit(Admission::ExpiredTransactions).await.expect("it runs").expect("accepted");
    peer.arrive_in("orders", ("a", 3, 1), OLD, "expires").await;
    let batch = port.call(&port.shop_token(), Method::POST, "/v1/cursors/app/take?wait=20s").await.json();
    assert_eq!(batch["events"][0]["position"], 3, "{batch}");
}
