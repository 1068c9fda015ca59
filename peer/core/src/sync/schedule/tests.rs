//! When rounds of reconciliation start, wait and end.

use super::*;
use crate::sync::round::ROUND_MAX;

/// Ends the rounds on links without a queue.
fn finish(schedule: &mut Schedule, now: Time) -> Vec<(Side, Round)> {
    let check_wait = |_, round: &Round| Some(round.idle_deadline(Time::ZERO)).filter(|at| *at > now);
    schedule.finished(check_wait, now).into_iter().map(|(_, side, round)| (side, round)).collect()
}

#[test]
fn a_round_ends_when_all_requested_transactions_have_arrived() {
    let mut schedule = Schedule::default();
    let peer = PeerId::of_uri("a");
    let id = TxId::from_bytes([1; 32]);
    schedule.enqueue(peer, RegisterKind::Open);
    schedule.enqueue(peer, RegisterKind::Open);
    assert_eq!(schedule.next(), Some((peer, RegisterKind::Open)));
    assert!(schedule.start(LinkId(1), Side::Own, peer, 9, Time::ZERO));
    schedule.enqueue(peer, RegisterKind::Open);
    assert_eq!(schedule.next(), None, "one at a time");
    schedule.want(LinkId(1), Side::Own, &[id]);
    assert!(!schedule.may_want(&id));
    schedule.find(LinkId(1), 9).expect("it runs").1.turn = Turn::Ended;
    assert!(finish(&mut schedule, Time::ZERO).is_empty());
    assert!(schedule.arrived(&id, true, Time::ZERO));
    assert_eq!(finish(&mut schedule, Time::ZERO)[0].1.transfer.received, 1);
    assert_eq!(schedule.next(), Some((peer, RegisterKind::Open)));
}

#[test]
fn a_long_gap_fills_without_a_pause_between_rounds() {
    let mut schedule = Schedule::default();
    let peer = PeerId::of_uri("a");
    let link = LinkId(1);
    let ids: Vec<TxId> =
        (0..IDS_PER_FRAME_MAX).map(|number| TxId::of_header(&number.to_le_bytes())).collect();
    let later = |ms: u64| Time::from_micros(ms * 1000);
    schedule.start(link, Side::Own, peer, 9, Time::ZERO);
    schedule.want(link, Side::Own, &ids);
    schedule.find(link, 9).expect("it runs").1.turn = Turn::Ended;
    let (first, rest) = ids.split_at(IDS_PER_FRAME_MAX - NEXT_ROUND_AT);
    for id in &first[1..] {
        schedule.arrived(id, true, later(1));
    }
    assert_eq!(schedule.nearly_over(), None);
    schedule.arrived(&first[0], true, later(2));
    assert_eq!(schedule.nearly_over(), Some(link));

    let last = schedule.follow(link, 10, later(2)).expect("it ran");
    assert_eq!((last.transfer.received, last.is_caught_up()), (first.len() as u64, false));
    assert!(!schedule.may_want(&rest[0]), "what is on its way is not asked for twice");
    assert!(finish(&mut schedule, later(2)).is_empty());
    schedule.find(link, 10).expect("it runs").1.turn = Turn::Ended;
    assert_eq!(schedule.nearly_over(), None, "it has asked for nothing itself");
    for id in rest {
        schedule.arrived(id, true, later(3));
    }
    let (_, next) = finish(&mut schedule, later(3)).pop().expect("over");
    assert!(next.is_caught_up() && next.transfer.received == rest.len() as u64);
}

#[test]
fn a_round_ends_even_if_transactions_trickle_in() {
    let mut schedule = Schedule::default();
    let peer = PeerId::of_uri("a");
    let link = LinkId(1);
    schedule.start(link, Side::Own, peer, 9, Time::ZERO);
    schedule.want(link, Side::Own, &[TxId::from_bytes([1; 32])]);
    for second in 1..60 {
        let now = Time::ZERO + Duration::from_secs(second);
        schedule.progress(link, Side::Own, now);
        assert!(finish(&mut schedule, now).is_empty(), "{second}");
    }
    assert_eq!(finish(&mut schedule, Time::ZERO + ROUND_MAX).len(), 1);
}

#[test]
fn a_timeout_takes_some_round_trips_and_repeated_timeouts_back_off() {
    let mut schedule = Schedule::default();
    let peer = PeerId::of_uri("a");
    let link = LinkId(1);
    let mut now = Time::ZERO;
    let mut waited = Vec::new();
    for number in 0..8 {
        assert!(schedule.open(link, peer, number, Duration::from_millis(200), now));
        let timeout = schedule.next_timeout(Time::ZERO).expect("a round runs");
        waited.push(timeout.since(now).as_millis());
        now = timeout;
        assert_eq!(finish(&mut schedule, now).len(), 1);
    }
    assert_eq!(waited, [400, 400, 400, 400, 800, 1600, 2000, 2000]);
    schedule.open(link, peer, 8, Duration::from_millis(20), now);
    schedule.find(link, 8).expect("it runs").1.turn = Turn::Ended;
    assert_eq!(finish(&mut schedule, now).len(), 1);
    schedule.open(link, peer, 9, Duration::from_millis(20), now);
    assert_eq!(schedule.next_timeout(Time::ZERO), Some(now + ANSWER_TIMEOUT_MIN));
}

#[test]
fn a_silent_round_times_out_and_frees_its_wanted_ids() {
    let mut schedule = Schedule::default();
    let peer = PeerId::of_uri("a");
    let id = TxId::from_bytes([1; 32]);
    schedule.start(LinkId(1), Side::Answer, peer, 9, Time::ZERO);
    schedule.want(LinkId(1), Side::Answer, &[id]);
    let later = schedule.next_timeout(Time::ZERO).expect("a round runs");
    assert_eq!(finish(&mut schedule, later).len(), 1);
    assert!(schedule.may_want(&id));
    for link in 0..9 {
        let expected = link < ANSWERING_MAX as u64;
        assert_eq!(schedule.start(LinkId(link), Side::Answer, peer, 1, Time::ZERO), expected);
    }
}
