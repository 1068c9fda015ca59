//! Tests of one link's state.

use super::liveness::SILENCE_MAX;
use super::*;
use crate::types::PeerId;

pub(super) fn session() -> Session {
    let up = LinkUp {
        link: LinkId(1),
        opened: LinkOrigin::Replacement,
        peer: LinkPeer { id: PeerId::of_uri("a"), uri: "a".into() },
        address: Address::new("a:1"),
        transport: TransportKind::Stream,
        path: LinkPath::Direct,
        ends: None,
    };
    Session::new(up, false, Now::default())
}

/// Sessions on the links `0..count`.
pub(crate) fn sessions(count: u64) -> Sessions {
    (0..count).map(LinkId).map(|link| (link, Box::new(Session { link, ..session() }))).collect()
}

pub(crate) fn at(ms: u64) -> Time {
    Time::from_micros(ms * 1000)
}

pub(super) fn now_at(time: Time) -> Now {
    Now { time, ..Now::default() }
}

#[test]
fn every_marked_number_is_reported_once_in_any_order() {
    let orders: [Vec<u64>; 4] = [
        (1..=200).collect(),
        (1..=200).rev().collect(),
        (101..=200).chain(1..=100).collect(),
        vec![1, u64::MAX, 2, 70, u64::MAX - 64, u64::MAX - 65],
    ];
    for order in orders {
        let mut session = session();
        let mut reported = BTreeSet::new();
        for sequence in &order {
            let due = session.acks.mark(*sequence, at(0), AckTiming::Soon).expect("a number is marked");
            if due == at(0) {
                reported.extend(session.take_due_acks(at(0)).iter().flat_map(numbers));
            }
        }
        reported.extend(session.take_due_acks(at(1000)).iter().flat_map(numbers));
        assert_eq!(reported, order.iter().copied().collect());
    }
}

fn numbers(frame: &Frame) -> Vec<u64> {
    let behind = (0..64).filter(|bit| frame.ack_bits >> bit & 1 == 1).map(|bit| frame.ack - 1 - bit);
    std::iter::once(frame.ack).chain(behind).collect()
}

#[test]
fn lazy_acknowledgements_of_all_links_fall_due_together() {
    let due = |ms| {
        let mut session = session();
        assert_eq!(session.acks.mark(1, at(ms), AckTiming::Lazily), None, "one waits for a frame to ride on");
        session.acks.mark(2, at(ms), AckTiming::Lazily)
    };
    assert_eq!([due(0), due(1), due(249), due(250)], [500, 500, 500, 750].map(|ms| Some(at(ms))));
    assert_eq!(session().acks.mark(1, at(1), AckTiming::Soon), Some(at(41)));
}

#[test]
fn a_silent_link_is_pinged_after_one_interval_and_dead_after_three() {
    let second = Duration::from_secs(1);
    let mut session = session();
    assert_eq!(session.liveness.check(session.rtt, at(999), second), LivenessVerdict::Fine(at(1000)));
    assert_eq!(session.liveness.check(session.rtt, at(1000), second), LivenessVerdict::Ping);
    session.ping(0, at(1000));
    assert_eq!(session.liveness.check(session.rtt, at(1500), second), LivenessVerdict::Fine(at(2000)));
    assert_eq!(session.liveness.check(session.rtt, at(3000), second), LivenessVerdict::Dead);
    session.liveness.note_received(now_at(at(2900)));
    assert!(matches!(session.liveness.check(session.rtt, at(3000), second), LivenessVerdict::Fine(_)));
}

#[test]
fn a_link_whose_answers_take_long_is_given_longer_and_not_for_ever() {
    let second = Duration::from_secs(1);
    let mut session = session();
    let (Message::Ping { nonce, .. }, Message::Ping { .. }) =
        (session.ping(0, at(1000)), session.ping(0, at(2000)))
    else {
        panic!("a ping is a ping");
    };
    assert_eq!(
        session.receive_pong(nonce, at(3500)),
        Some(Duration::from_millis(2500)),
        "the first was answered late"
    );
    assert_eq!(session.receive_pong(nonce, at(3600)), None, "once");
    // 2.5 s and four variations of 1.25 s, three times, after one interval.
    session.liveness.note_received(now_at(at(4000)));
    assert!(matches!(
        session.liveness.check(session.rtt, at(27_499), second),
        LivenessVerdict::Ping | LivenessVerdict::Fine(_)
    ));
    assert_eq!(session.liveness.check(session.rtt, at(27_500), second), LivenessVerdict::Dead);
    session.ping(0, at(30_000));
    session.receive_pong(at(30_000).as_micros(), at(300_000));
    assert_eq!(session.patience(second), SILENCE_MAX);
}

#[test]
fn signs_of_life_are_not_numbered() {
    let mut session = session();
    let ping = session.ping(0, at(0));
    assert_eq!(session.stamp(ping).sequence, 0);
    assert_eq!(
        session.stamp(Message::Pong { nonce: 1, members: 0, clock: None, transactions: 0 }).sequence,
        0
    );
    assert_eq!(session.stamp(Message::Unavailable { ids: Vec::new() }).sequence, 1);
}

#[test]
fn a_peer_that_does_not_acknowledge_is_suspect_until_a_frame_arrives() {
    let mut session = session();
    let interval = Duration::from_secs(3600);
    assert!(!session.is_suspect(at(60_000), interval), "nothing was sent");
    session.expect_answer(at(60_000), AckTiming::Soon);
    session.expect_answer(at(61_000), AckTiming::Soon);
    assert!(!session.is_suspect(at(65_000), interval), "two frames may be lost");
    session.expect_answer(at(62_000), AckTiming::Soon);
    assert!(!session.is_suspect(at(62_000), interval));
    assert!(session.is_suspect(at(65_000), interval));
    session.liveness.note_received(now_at(at(65_000)));
    assert!(!session.is_suspect(at(65_000), interval));

    session.expect_answer(at(66_000), AckTiming::Lazily);
    session.expect_answer(at(70_000), AckTiming::Lazily);
    session.expect_answer(at(71_000), AckTiming::Lazily);
    assert!(!session.is_suspect(at(74_000), interval), "it had no reason to answer before the second");
    assert!(session.is_suspect(at(74_001), interval));
}
