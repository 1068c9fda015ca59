//! Subscriptions: order, resumption, acknowledgement, fencing, bounds.

use bytes::{Bytes, BytesMut};
use sorcha_proto::v1::subscribe_event::Event;
use sorcha_proto::v1::subscribe_open::Start;
use sorcha_proto::v1::{SubscribeAck, SubscribeOpen, subscribe_request};
use tonic::Code;

use super::clients::Reader;
use crate::store_reads::BODY_CHUNK_BYTES_MAX;
use crate::testing::{TEST_TIMEOUT, TestPeer, noise};

fn named(cursor: &str) -> SubscribeOpen {
    SubscribeOpen { cursor: cursor.to_owned(), start: Start::Earliest.into(), ..SubscribeOpen::default() }
}

fn positions(found: &[(u64, Bytes)]) -> Vec<u64> {
    found.iter().map(|(position, _)| *position).collect()
}

#[tokio::test]
async fn stored_transactions_come_in_order_and_then_new_ones() {
    let peer = TestPeer::start().await;
    for number in 0..150 {
        peer.store.head();
        peer.submit("r", format!("{number}")).await;
    }
    let mut subscriber = Reader::open(&peer, SubscribeOpen::default()).await;
    let held = subscriber.until_caught_up().await;
    assert_eq!(positions(&held), (1..=150).collect::<Vec<_>>());
    assert_eq!(held[149].1, "149");
    peer.submit("r", "live").await;
    let Event::Delivery(live) = subscriber.next_event().await.expect("open") else { panic!("a delivery") };
    assert_eq!((live.position, live.more), (151, false));
}

#[tokio::test]
async fn registers_and_start_are_respected() {
    let peer = TestPeer::start().await;
    for register in ["a", "b", "a", "c"] {
        peer.submit(register, register.to_owned()).await;
    }
    let check = async |open: SubscribeOpen, expected: &[u64]| {
        let found = Reader::open(&peer, open.clone()).await.until_caught_up().await;
        assert_eq!(positions(&found), expected, "{open:?}");
    };
    let registers = |names: &[&str]| names.iter().map(|it| (*it).to_owned()).collect::<Vec<_>>();
    check(SubscribeOpen { registers: registers(&["a"]), ..SubscribeOpen::default() }, &[1, 3]).await;
    check(SubscribeOpen { registers: registers(&["b", "c"]), ..SubscribeOpen::default() }, &[2, 4]).await;
    check(SubscribeOpen { start: Start::Latest.into(), ..SubscribeOpen::default() }, &[]).await;
    check(SubscribeOpen { start: Start::Position.into(), position: 2, ..SubscribeOpen::default() }, &[3, 4])
        .await;
}

#[tokio::test]
async fn a_cursor_resumes_after_its_last_acknowledgement() {
    let peer = TestPeer::start().await;
    for number in 0..4 {
        peer.submit("r", format!("{number}")).await;
    }
    let mut first = Reader::open(&peer, named("app")).await;
    assert_eq!(positions(&first.until_caught_up().await), [1, 2, 3, 4]);
    first.ack(2).await;
    let Event::AckDurable(durable) = first.next_event().await.expect("open") else {
        panic!("an acknowledgement")
    };
    assert_eq!(durable.position, 2);
    drop(first);
    let mut second = Reader::open(&peer, named("app")).await;
    assert_eq!(positions(&second.until_caught_up().await), [3, 4]);
}

#[tokio::test]
async fn a_new_cursor_from_the_latest_keeps_its_place_without_any_acknowledgement() {
    let peer = TestPeer::start().await;
    peer.submit("r", "before").await;
    let open = SubscribeOpen { start: Start::Latest.into(), ..named("late") };
    assert_eq!(Reader::open(&peer, open.clone()).await.until_caught_up().await, []);
    peer.submit("r", "between").await;
    assert_eq!(positions(&Reader::open(&peer, open).await.until_caught_up().await), [2]);
}

#[tokio::test]
async fn a_second_subscriber_of_a_cursor_fences_the_first() {
    let peer = TestPeer::start().await;
    peer.submit("r", "a").await;
    let mut first = Reader::open(&peer, named("app")).await;
    first.until_caught_up().await;
    let mut other = Reader::open(&peer, named("other")).await;
    other.until_caught_up().await;
    let mut second = Reader::open(&peer, named("app")).await;
    assert_eq!(positions(&second.until_caught_up().await), [1]);
    let ended = first.end().await;
    assert_eq!(ended.code(), Code::Aborted);
    assert!(ended.message().contains("took over cursor 'app'"), "{ended}");
    second.ack(1).await;
    assert!(matches!(second.next_event().await.expect("open"), Event::AckDurable(_)));
    other.ack(1).await;
    assert!(matches!(other.next_event().await.expect("still open"), Event::AckDurable(_)));
}

#[tokio::test]
async fn an_invalid_subscription_ends_with_its_reason() {
    let peer = TestPeer::start().await;
    peer.submit("r", "a").await;
    let check = async |open: SubscribeOpen, ack: Option<u64>, message: &str| {
        let mut subscriber = Reader::open(&peer, open).await;
        if let Some(position) = ack {
            subscriber.until_caught_up().await;
            subscriber.ack(position).await;
        }
        let ended = subscriber.end().await;
        assert_eq!(ended.code(), Code::InvalidArgument, "{ended}");
        assert!(ended.message().contains(message), "{ended}");
    };
    check(named("Not A Name"), None, "cursor 'Not A Name' is not a name").await;
    check(named(&"x".repeat(64)), None, "at most 63 characters").await;
    check(SubscribeOpen { start: 99, ..SubscribeOpen::default() }, None, "start 99 is not known").await;
    check(
        SubscribeOpen { registers: vec!["r".to_owned(); 65], ..SubscribeOpen::default() },
        None,
        "at most 64",
    )
    .await;
    check(named("app"), Some(2), "position 2 is not delivered yet: the last one delivered is 1").await;
    check(SubscribeOpen::default(), Some(1), "nothing to acknowledge without a cursor").await;

    let ack = subscribe_request::Request::Ack(SubscribeAck { position: 1 });
    let ended = Reader::begin_with(&peer, ack).await.next_event().await.expect_err("refused");
    assert_eq!((ended.code(), ended.message()), (Code::InvalidArgument, "the first request must be 'open'"));
}

#[tokio::test]
async fn a_large_body_comes_in_parts() {
    let peer = TestPeer::start().await;
    let sizes = [0, 1, BODY_CHUNK_BYTES_MAX, BODY_CHUNK_BYTES_MAX + 1, 10 << 20];
    for size in sizes {
        peer.submit("r", noise(size)).await;
    }
    let mut subscriber = Reader::open(&peer, SubscribeOpen::default()).await;
    for size in sizes {
        let mut body = BytesMut::new();
        loop {
            let (part, more) = match subscriber.next_event().await.expect("open") {
                Event::Delivery(delivery) => {
                    (delivery.transaction.expect("a transaction").body, delivery.more)
                }
                Event::BodyPart(part) => (part.body, part.more),
                other => panic!("{other:?}"),
            };
            assert!(part.len() <= BODY_CHUNK_BYTES_MAX);
            body.extend_from_slice(&part);
            if !more {
                break;
            }
        }
        assert!(body == noise(size), "{size} bytes");
    }
    let open = SubscribeOpen { headers_only: true, ..SubscribeOpen::default() };
    let headers = Reader::open(&peer, open).await.until_caught_up().await;
    assert!(headers.len() == sizes.len() && headers.iter().all(|(_, body)| body.is_empty()));
}

#[tokio::test]
async fn a_stalled_subscriber_delays_no_other_client_and_misses_nothing() {
    let peer = TestPeer::start().await;
    for number in 0..8 {
        peer.submit("r", noise((1 << 20) + number)).await;
    }
    let mut slow = Reader::open(&peer, named("slow")).await;
    let mut fast =
        Reader::open(&peer, SubscribeOpen { headers_only: true, ..SubscribeOpen::default() }).await;
    assert_eq!(fast.until_caught_up().await.len(), 8);
    peer.submit("r", "after").await;
    assert!(matches!(fast.next_event().await.expect("open"), Event::Delivery(it) if it.position == 9));
    let mut bytes = 0;
    let mut position = 0;
    while position < 9 {
        match slow.next_event().await.expect("open") {
            Event::Delivery(delivery) => {
                position = delivery.position;
                bytes += delivery.transaction.expect("a transaction").body.len();
            }
            Event::BodyPart(part) => bytes += part.body.len(),
            Event::CaughtUp(_) => {}
            other => panic!("{other:?}"),
        }
    }
    assert_eq!(bytes, 8 * (1 << 20) + 28 + "after".len());
}

#[tokio::test]
async fn a_shutdown_ends_open_subscriptions() {
    let mut peer = TestPeer::start().await;
    peer.submit("r", "a").await;
    let mut subscriber = Reader::open(&peer, SubscribeOpen::default()).await;
    subscriber.until_caught_up().await;
    peer.shutdown.cancel();
    assert_eq!(subscriber.end().await.code(), Code::Unavailable);
    let ending = peer.servers.take().expect("running");
    tokio::time::timeout(TEST_TIMEOUT, ending).await.expect("in time").expect("ended in order");
}
