//! Order within each origin, in what arrives in any order.

use std::time::Duration;

use futures::future::join_all;
use sorcha_peer_core::types::{PeerId, WallTime};
use sorcha_peer_cursors::delivery::PREDECESSOR_WAIT;
use sorcha_peer_system::clock::wall_now;
use sorcha_proto::v1::SubscribeOpen;
use sorcha_proto::v1::subscribe_open::Start;
use sorcha_stopwatch::Stopwatch;

use super::clients::{END, Reader, cursor};
use crate::testing::TestPeer;

#[tokio::test]
async fn transactions_are_delivered_in_the_sequence_order_of_their_origin() {
    let peer = TestPeer::start().await;
    for sequence in [2, 4, 1, 3] {
        peer.arrive("a", sequence).await;
    }
    let mut reader = Reader::open(&peer, SubscribeOpen::default()).await;
    assert_eq!(reader.some(5).await, ["1", "2", "3", "4", END]);
    peer.arrive("a", 6).await;
    peer.arrive("b", 1).await;
    assert_eq!(reader.next().await, "1", "another origin is not held up");
    peer.arrive("a", 5).await;
    assert_eq!(reader.some(2).await, ["5", "6"]);
}

#[tokio::test]
async fn a_delivery_acknowledged_out_of_arrival_order_is_not_repeated() {
    let peer = TestPeer::start().await;
    for sequence in [3, 1, 2] {
        peer.arrive("a", sequence).await;
    }
    let mut reader = Reader::open(&peer, cursor()).await;
    assert_eq!(reader.some(4).await, ["1", "2", "3", END]);
    // The delivery of number 1, which arrived second.
    reader.ack_durably(2).await;
    drop(reader);
    let state = peer.store.cursor_state("app").expect("readable").expect("a cursor");
    assert_eq!((state.position, state.ahead), (0, [(2, 2)].into()));
    let mut reader = Reader::open(&peer, cursor()).await;
    assert_eq!(reader.some(3).await, ["2", "3", END]);
    reader.ack_durably(1).await;
    assert_eq!(peer.store.cursor("app").expect("readable"), Some(3));
}

#[tokio::test]
async fn a_missing_sequence_number_is_a_gap_and_is_delivered_late() {
    let peer = TestPeer::start().await;
    peer.arrive("a", 1).await;
    let mut reader = Reader::open(&peer, SubscribeOpen::default()).await;
    assert_eq!(reader.some(2).await, ["1", END]);
    let began = Stopwatch::start();
    peer.arrive("a", 3).await;
    assert_eq!(reader.some(2).await, ["gap 2-2", "3"]);
    let waited = began.elapsed();
    assert!(
        waited + Duration::from_secs(1) > PREDECESSOR_WAIT
            && began.elapsed_without_load() < PREDECESSOR_WAIT + Duration::from_secs(20),
        "{waited:?}"
    );
    peer.arrive("a", 2).await;
    peer.arrive("a", 4).await;
    assert_eq!(reader.some(2).await, ["late 2", "4"]);
}

#[tokio::test]
async fn an_origin_that_was_silent_for_long_is_delivered_without_delay() {
    let peer = TestPeer::start().await;
    for sequence in 1..=3 {
        peer.arrive("silent", sequence).await;
    }
    join_all((1..=1_100).map(|sequence| peer.arrive("busy", sequence))).await;
    let latest = SubscribeOpen { start: Start::Latest.into(), ..SubscribeOpen::default() };
    let mut reader = Reader::open(&peer, latest).await;
    assert_eq!(reader.next().await, END);
    let began = Stopwatch::start();
    peer.arrive("silent", 4).await;
    assert_eq!(reader.next().await, "4");
    assert!(began.elapsed_without_load() < PREDECESSOR_WAIT / 2, "{:?}", began.elapsed());
    peer.arrive("silent", 6).await;
    peer.arrive("silent", 5).await;
    assert_eq!(reader.some(2).await, ["5", "6"]);
}

#[tokio::test]
async fn a_new_origin_is_delivered_from_its_first_sequence_number() {
    let peer = TestPeer::start().await;
    let mut reader = Reader::open(&peer, SubscribeOpen::default()).await;
    assert_eq!(reader.next().await, END);
    let now = wall_now();
    for sequence in [2, 1] {
        peer.arrive_from(("new", now.as_unix_ms(), sequence), now, format!("{sequence}")).await;
    }
    assert_eq!(reader.some(2).await, ["1", "2"]);
}

#[tokio::test]
async fn a_reader_that_begins_at_the_earliest_gets_first_numbers_in_order() {
    let peer = TestPeer::start_with_real_positions().await;
    let now = wall_now();
    let arrive = async |sequence| {
        peer.arrive_from(("new", now.as_unix_ms(), sequence), now, format!("{sequence}")).await;
    };
    arrive(2).await;
    let mut reader = Reader::open(&peer, SubscribeOpen::default()).await;
    arrive(1).await;
    assert_eq!(reader.some(2).await, ["1", "2"]);
}

#[tokio::test]
async fn only_the_requested_origins_are_delivered() {
    let peer = TestPeer::start().await;
    for origin in ["a", "b", "c"] {
        peer.arrive(origin, 1).await;
    }
    let b = PeerId::of_uri("spiffe://test.local/test/b").to_string();
    let c = "spiffe://test.local/test/c".to_owned();
    for (origins, count) in [(vec!["a".to_owned()], 1), (vec![b, c], 2), (vec!["d".to_owned()], 0)] {
        let open = SubscribeOpen { origins: origins.clone(), ..SubscribeOpen::default() };
        let mut reader = Reader::open(&peer, open).await;
        let mut found = 0;
        while reader.next().await == "1" {
            found += 1;
        }
        assert_eq!(found, count, "{origins:?}");
    }
}

#[tokio::test]
async fn more_than_a_batch_that_a_late_transaction_held_back_is_delivered_once_and_in_order() {
    let peer = TestPeer::start().await;
    peer.arrive("a", 1).await;
    // Each pair is swapped, so that the positions do not rise with the sequence numbers.
    join_all((4..=601).chain([2, 3]).map(|sequence| peer.arrive("a", sequence ^ 1))).await;
    let mut reader = Reader::open(&peer, SubscribeOpen::default()).await;
    assert_eq!(reader.some(601).await, (1..=601).map(|sequence| sequence.to_string()).collect::<Vec<_>>());
    assert_eq!(reader.next().await, END);
}

#[tokio::test]
async fn numbers_that_overtook_a_long_backlog_before_the_subscription_began_are_no_gap() {
    let peer = TestPeer::start().await;
    let an_hour_ago = WallTime::from_unix_ms(wall_now().as_unix_ms() - 3_600_000);
    peer.arrive_from(("a", 1, 2_501), wall_now(), "new").await;
    peer.arrive_from(("a", 1, 2_503), wall_now(), "new").await;
    join_all((1..=2_500).map(|sequence| peer.arrive_from(("a", 1, sequence), an_hour_ago, "old"))).await;
    let latest = SubscribeOpen { start: Start::Latest.into(), ..SubscribeOpen::default() };
    let mut reader = Reader::open(&peer, latest).await;
    assert_eq!(reader.next().await, END);
    peer.arrive_from(("a", 1, 2_504), wall_now(), "new").await;
    peer.arrive_from(("a", 1, 2_502), wall_now(), "new").await;
    assert_eq!(reader.some(2).await, ["2502", "2504"]);
}
