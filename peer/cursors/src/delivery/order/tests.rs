//! Tests of the order in which a subscriber gets transactions.

use std::iter;

use sorcha_peer_core::types::{Hash, WallTime};

use sorcha_peer_core::register::RegisterId;

use super::*;

fn header(origin: &str, incarnation: u64, sequence: u64) -> Header {
    Header {
        network: String::new(),
        origin: PeerId::of_uri(origin),
        incarnation,
        sequence,
        register: String::new(),
        private: None,
        register_sequence: 0,
        shared_key: None,
        headers: sorcha_peer_core::headers::Headers::default(),
        published: WallTime::default(),
        body_bytes: 0,
        body_root: Hash::from_bytes([0; 32]),
    }
}

/// Reads numbers of one origin from this position on, each by itself; the positions delivered, and gaps.
fn deliver(order: &mut StreamOrder, from: u64, numbers: &[Number], from_first: bool) -> Vec<String> {
    let until = Time::ZERO + PREDECESSOR_WAIT;
    let read = |(position, (incarnation, sequence)): (u64, &Number)| {
        let header = header("a", *incarnation, *sequence);
        order.accept(&header, position, from_first, until, iter::empty())
    };
    texts((from..).zip(numbers).flat_map(read).collect())
}

fn texts(items: Vec<FeedItem>) -> Vec<String> {
    items.into_iter().map(|item| text(&item)).collect()
}

fn text(item: &FeedItem) -> String {
    match item {
        FeedItem::Transaction { position, late } => {
            format!("{position}{}", if *late { " late" } else { "" })
        }
        FeedItem::Gap { incarnation, from, to, register: None, .. } => {
            format!("gap {incarnation}: {from}-{to}")
        }
        FeedItem::Gap { from, to, register: Some(register), .. } => {
            format!("gap {register}: {from}-{to}")
        }
    }
}

/// Reads the headers, then lets all waits run out.
fn deliver_all(mut order: StreamOrder, headers: &[Header]) -> Vec<String> {
    let until = Time::ZERO + PREDECESSOR_WAIT;
    let mut items = Vec::new();
    for (position, header) in (1..).zip(headers) {
        items.extend(order.accept(header, position, true, until, iter::empty()));
    }
    items.extend(order.take_overdue(headers.len() as u64, true, until));
    texts(items)
}

#[test]
fn a_private_register_has_its_own_order_and_its_gaps_name_it() {
    let private = |sequence: u64| Header {
        register: "example.org/orders".to_owned(),
        private: Some(RegisterId([7; 16])),
        ..header("a", 1, sequence)
    };
    let headers = [private(2), header("a", 1, 1), private(1), private(4), header("a", 1, 2)];
    assert_eq!(
        deliver_all(StreamOrder::default(), &headers),
        ["2", "3", "1", "5", "gap example.org/orders: 3-3", "4"]
    );
}

#[test]
fn a_partial_peer_orders_by_the_number_within_each_register() {
    let open = |register: &str, sequence: u64, register_sequence: u64| Header {
        register: register.to_owned(),
        register_sequence,
        ..header("a", 1, sequence)
    };
    let mut order = StreamOrder::default();
    order.order_by_register();
    let headers = [open("x", 9, 2), open("y", 7, 1), open("x", 3, 1), open("x", 50, 0), open("y", 20, 3)];
    assert_eq!(deliver_all(order, &headers), ["2", "3", "1", "4", "gap y: 2-2", "5"]);
}

#[test]
fn numbers_of_an_origin_come_in_order() {
    let check = |numbers: &[(u64, u64)], expected: &[&str]| {
        let mut order = StreamOrder::default();
        assert_eq!(deliver(&mut order, 1, numbers, true), expected, "{numbers:?}");
        assert_eq!(order.waiting, order.streams.values().map(|queue| queue.waiting.len()).sum::<usize>());
    };
    check(&[(1, 1), (1, 2), (1, 3)], &["1", "2", "3"]);
    check(&[(1, 2), (1, 3), (1, 1)], &["3", "1", "2"]);
    check(&[(1, 1), (1, 3), (1, 2), (1, 4)], &["1", "3", "2", "4"]);
    check(&[(1, 1), (2, 1), (2, 2)], &["1", "2", "3"]);
    check(&[(1, 1), (2, 2), (2, 1)], &["1", "3", "2"]);
    check(&[(1, 1), (1, 3), (2, 1), (1, 2)], &["1", "4", "2", "3"]);
    check(&[(1, 1), (2, 1), (1, 2)], &["1", "2", "3 late"]);
    check(&[(1, 1), (1, 1)], &["1", "2 late"]);
}

#[test]
fn a_stream_begins_at_the_first_number_seen() {
    assert_eq!(
        deliver(&mut StreamOrder::default(), 1, &[(3, 7), (3, 9), (3, 8), (3, 6)], false),
        ["1", "3", "2", "4 late"]
    );
    let mut order = StreamOrder::default();
    assert!(order.mark_delivered(&header("a", 3, 7), 1).is_empty());
    assert_eq!(deliver(&mut order, 2, &[(3, 9), (3, 8)], false), ["3", "2"]);
    assert_eq!(deliver(&mut order, 4, &[(4, 2), (4, 1)], false), ["5", "4"], "its next start is read whole");
}

#[test]
fn an_earlier_number_that_is_held_already_comes_first() {
    let mut order = StreamOrder::default();
    let until = Time::ZERO + PREDECESSOR_WAIT;
    let numbers = [7, 8, 6, 5].map(|sequence| header("a", 3, sequence));
    let items = order.accept(&numbers[0], 1, false, until, numbers[1..3].iter());
    assert_eq!(items, [], "6 was read with it");
    assert_eq!(deliver(&mut order, 2, &[(3, 8), (3, 6), (3, 5)], false), ["3", "1", "2", "4 late"]);
    let mut order = StreamOrder::default();
    for header in &numbers {
        order.note_upcoming(header);
    }
    assert_eq!(deliver(&mut order, 1, &[(3, 7), (3, 8), (3, 6), (3, 5)], false), ["4", "3", "1", "2"]);
}

#[test]
fn numbers_that_retention_has_taken_are_not_waited_for() {
    let mut order = StreamOrder::default();
    assert_eq!(deliver(&mut order, 1, &[(3, 1), (3, 2), (3, 4)], false), ["1", "2"]);
    order.note_removed(9);
    assert_eq!(deliver(&mut order, 10, &[(3, 6)], false), ["gap 3: 3-3", "3"], "4 has waited");
    assert_eq!(deliver(&mut order, 11, &[(3, 5)], false), ["11", "10"]);
    order.note_removed(20);
    assert_eq!(deliver(&mut order, 21, &[(3, 9)], true), ["gap 3: 7-8", "21"]);
    order.note_removed(30);
    assert_eq!(
        deliver(&mut order, 31, &[(4, 8)], true),
        ["31"],
        "the subscription has not seen how that start began"
    );
}

#[test]
fn an_overdue_transaction_is_a_gap_and_is_marked_late_if_it_arrives() {
    let mut order = StreamOrder::default();
    let begin = Time::from_micros(1);
    assert_eq!(order.accept(&header("a", 1, 3), 1, true, begin + PREDECESSOR_WAIT, iter::empty()), []);
    assert_eq!(
        order.accept(&header("b", 1, 1), 2, true, begin + PREDECESSOR_WAIT, iter::empty()).len(),
        1,
        "others go on"
    );
    assert_eq!((order.lowest_waiting(), order.deadline()), (Some(1), Some(begin + PREDECESSOR_WAIT)));
    assert_eq!(order.take_overdue(2, false, begin + 2 * PREDECESSOR_WAIT), [], "there is more to read");
    assert_eq!(order.take_overdue(2, true, begin + PREDECESSOR_WAIT / 2), []);
    let items = order.take_overdue(2, true, begin + PREDECESSOR_WAIT);
    assert_eq!(texts(items), ["gap 1: 1-2", "1"]);
    let late = order.accept(&header("a", 1, 2), 3, true, begin, iter::empty());
    assert_eq!(late, [FeedItem::Transaction { position: 3, late: true }]);
    assert_eq!((order.waiting, order.lowest_waiting()), (0, None));
}

#[test]
fn waiting_transactions_and_read_ahead_are_bounded() {
    let mut order = StreamOrder::default();
    let until = Time::ZERO + PREDECESSOR_WAIT;
    let mut items = Vec::new();
    for number in 0..=WAITING_MAX as u64 {
        let header = header(&format!("{number}"), 1, 2);
        items.extend(order.accept(&header, number + 1, true, until, iter::empty()));
    }
    assert_eq!(texts(items), ["gap 1: 1-1", "1"], "the oldest goes on");
    assert_eq!(order.waiting, WAITING_MAX);
    assert_eq!(order.take_overdue(READ_AHEAD_MAX + 1, false, Time::ZERO), []);
    assert_eq!(order.take_overdue(READ_AHEAD_MAX + 2, false, Time::ZERO).len(), 2);
}

#[test]
fn predecessors_are_waited_for_while_reconciliation_brings_more_and_not_for_ever() {
    let begin = Time::from_micros(1);
    let second = Duration::from_secs(1);
    let mut order = StreamOrder::default();
    assert_eq!(order.accept(&header("a", 1, 3), 1, true, begin + PREDECESSOR_WAIT, iter::empty()), []);
    for at in 1..=6 {
        let now = begin + 9 * second * at;
        order.note_reconciled(2_000 * u64::from(at), now + PREDECESSOR_WAIT);
        assert_eq!(order.take_overdue(2_000 * u64::from(at), true, now), [], "{at}");
    }
    assert_eq!(order.deadline(), Some(begin + 64 * second));
    let items = order.take_overdue(12_000, true, begin + 64 * second);
    assert_eq!(texts(items), ["gap 1: 1-2", "1"]);

    assert_eq!(order.accept(&header("b", 1, 3), 13_000, true, begin + PREDECESSOR_WAIT, iter::empty()), []);
    order.note_reconciled(14_000, begin + 9_000 * second);
    assert_eq!(order.deadline(), Some(begin + PREDECESSOR_WAIT + CATCHING_UP_WAIT_MAX));
}

#[test]
fn a_stream_that_was_evicted_continues_without_a_gap() {
    let mut order = StreamOrder::default();
    let mut accept = |origin: usize, sequence, position: usize| {
        order.accept(
            &header(&origin.to_string(), 1, sequence),
            position as u64,
            true,
            Time::ZERO,
            iter::empty(),
        )
    };
    for origin in 0..=STREAMS_MAX {
        assert_eq!(accept(origin, 1, 1 + origin).len(), 1);
    }
    for origin in 0..=STREAMS_MAX {
        assert_eq!(accept(origin, 2, 2 + STREAMS_MAX + origin).len(), 1, "origin {origin} waits");
    }
}
