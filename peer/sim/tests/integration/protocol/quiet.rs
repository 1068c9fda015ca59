//! Idle links: how seldom they are pinged, and that failures are noticed as soon as with a heartbeat on every
//! link.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use sorcha_peer_core::event::Event;
use sorcha_peer_core::message::{Message, PingNotice};
use sorcha_peer_sim::peers::address_of;

use super::Network;

const SECOND: Duration = Duration::from_secs(1);

fn at_rest(count: usize) -> Network {
    let mut network = Network::new(count);
    network.run_for(120 * SECOND);
    network.probe.sent.clear();
    network
}

/// The pings on each link since the trace was cleared, in both directions.
fn pings(network: &Network) -> BTreeMap<(usize, usize), usize> {
    let mut pings = BTreeMap::new();
    for (from, to, message) in &network.probe.sent {
        if matches!(message, Message::Ping { .. }) {
            *pings.entry((*from.min(to), *from.max(to))).or_default() += 1;
        }
    }
    pings
}

/// How long `other` has been silent for no good reason, as peer `at` sees it; `None` without a link.
fn silence(network: &Network, at: usize, other: usize) -> Option<Duration> {
    let peers = network.machines[at].peer().view().peers(network.now_at(at));
    let view = peers.into_iter().find(|peer| peer.id == network.machines[other].id)?;
    Some(view.link?.silence)
}

fn links_ended(network: &Network) -> usize {
    network
        .machines
        .iter()
        .map(|machine| machine.journal.count(|event| matches!(event, Event::LinkEnded { .. })))
        .sum()
}

/// Drops all frames and dials between the peers that `is_cut` names, without closing a connection.
fn cut(network: &mut Network, is_cut: impl Fn(usize, usize) -> bool + 'static) {
    let count = network.machines.len();
    let pairs = (0..count).flat_map(|one| (one + 1..count).map(move |other| (one, other)));
    network.probe.cut = pairs.filter(|(one, other)| is_cut(*one, *other)).collect();
    network.probe.tamper = Some(Box::new(move |from, to, _| !is_cut(from.min(to), from.max(to))));
}

/// Two peers whose link is quiet.
fn quiet_pair(network: &mut Network) -> (usize, usize) {
    network.run_for(100 * SECOND);
    pings(network).into_iter().find(|(_, pings)| *pings <= 3).expect("most links are quiet").0
}

#[test]
fn one_link_of_each_peer_keeps_its_heartbeat_and_no_link_is_idle_for_50_seconds() {
    let mut network = at_rest(10);
    for _ in 0..10 {
        network.probe.sent.clear();
        network.run_for(46 * SECOND);
        let is_used =
            |one, other| network.probe.sent.iter().any(|(from, to, _)| (*from, *to) == (one, other));
        assert!((0..10).all(|one| (0..10).all(|other| one == other || is_used(one, other))));
        assert_eq!(pings(&network).values().filter(|pings| **pings > 3).count(), 10);
        assert!((1..10).all(|other| silence(&network, 0, other).is_some_and(|it| it < 6 * SECOND)));
    }
    assert_eq!(links_ended(&network), 0);
}

#[test]
fn all_links_to_a_peer_that_falls_silent_end_within_three_heartbeats() {
    // Without and with a grid, and at different moments between two heartbeats.
    for (count, dead) in [3, 10, 50].into_iter().flat_map(|count| (0..3).map(move |dead| (count, dead))) {
        let mut network = at_rest(count);
        network.run_for(SECOND * 17 * dead as u32 / 10);
        cut(&mut network, move |one, other| one == dead || other == dead);
        let others = || (0..count).filter(|at| *at != dead);
        network.run_for(15 * SECOND / 2);
        let is_overdue = |at| silence(&network, at, dead).is_none_or(|silence| silence > 6 * SECOND);
        assert!(others().all(is_overdue), "{count} peers, peer {dead}");
        // A peer checks its links eight times in a heartbeat interval.
        network.run_until(15 * SECOND / 2 + 5 * SECOND / 8, "its links have ended", |network| {
            network.linked()[dead] == 0 && others().all(|at| silence(network, at, dead).is_none())
        });
    }
}

#[test]
fn all_links_to_a_peer_whose_connections_are_reset_when_used_end_within_two_heartbeats() {
    for dead in 0..5 {
        let mut network = at_rest(10);
        network.probe.cut = (0..10).map(|other| (dead.min(other), dead.max(other))).collect();
        let used = Rc::new(RefCell::new(Vec::new()));
        let noted = Rc::clone(&used);
        network.probe.tamper = Some(Box::new(move |from, to, _| {
            noted.borrow_mut().extend((to == dead).then_some(from));
            from != dead && to != dead
        }));
        for _ in 0..100 {
            network.run_for(SECOND / 10);
            for from in used.take() {
                network.reset(from, dead);
            }
        }
        assert!((0..10).all(|at| silence(&network, at, dead).is_none()), "peer {dead}");
    }
}

#[test]
fn peers_that_cannot_be_dialled_do_not_hide_the_end_of_a_peer() {
    for dead in 0..6 {
        // The last twelve have no address, and reach one of the first six each.
        let mut network = Network::with(18, |at, config| {
            if at >= 6 {
                config.advertise.clear();
                config.bootstrap = vec![address_of(at % 6)];
            }
        });
        let is_apart = |one: usize, other: usize| other >= 6 && other % 6 != one;
        cut(&mut network, is_apart);
        network.run_for((300 + 7 * dead as u32) * SECOND);
        cut(&mut network, move |one, other| is_apart(one, other) || one == dead || other == dead);
        network.run_until(15 * SECOND, "its links have ended", |network| {
            (0..18).all(|at| silence(network, at, dead).is_none())
        });
    }
}

#[test]
fn a_partition_is_noticed_within_three_heartbeats() {
    let mut network = at_rest(12);
    cut(&mut network, |one, other| (one < 4) != (other < 4));
    network.run_until(15 * SECOND, "each side is by itself", |network| {
        network.linked().iter().enumerate().all(|(at, linked)| *linked == if at < 4 { 3 } else { 7 })
    });
}

#[test]
fn a_broken_path_is_noticed_within_three_heartbeats_of_its_next_use() {
    let mut network = at_rest(10);
    let pair = quiet_pair(&mut network);
    cut(&mut network, move |one, other| (one, other) == pair);
    network.submit(pair.0, 1, b"small".to_vec());
    network.run_until(15 * SECOND, "the link ends", |network| silence(network, pair.0, pair.1).is_none());
}

#[test]
fn a_path_that_drops_idle_connections_loses_one_link_and_then_keeps_its_heartbeat() {
    let mut network = Network::new(10);
    // A NAT before peer 3 forgets a connection after 20 s. The tamper function has no clock of its own.
    let second = Rc::new(Cell::new(0));
    let now = Rc::clone(&second);
    let mut last_used = BTreeMap::new();
    network.probe.tamper = Some(Box::new(move |from, to, frame| {
        let last = last_used.entry((from.min(to), from.max(to))).or_insert(0);
        let passes =
            from != 3 && to != 3 || now.get() - *last < 20 || matches!(frame.message, Message::Hello(_));
        if passes {
            *last = now.get();
        }
        passes
    }));
    let run = |network: &mut Network, seconds| {
        for _ in 0..seconds {
            second.set(second.get() + 1);
            network.run_for(SECOND);
        }
        links_ended(network)
    };
    let ended = run(&mut network, 300);
    assert!((1..=2 * 9).contains(&ended), "both ends of at most nine links: {ended}");
    assert_eq!(run(&mut network, 1_800), ended);
    assert_eq!(network.linked(), [9; 10]);
}

#[test]
fn endless_alarms_cost_little_more_than_a_heartbeat_on_every_link_and_end_with_their_cause() {
    let mut network = at_rest(10);
    network.probe.tamper = Some(Box::new(|from, _, frame| {
        if let (0, Message::Ping { notice: notice @ None, .. }) = (from, &mut frame.message) {
            *notice = Some(PingNotice::Alarm);
        }
        true
    }));
    let pings_in_5_minutes = |network: &mut Network| {
        network.run_for(60 * SECOND);
        network.probe.sent.clear();
        network.run_for(300 * SECOND);
        pings(network).values().sum::<usize>()
    };
    let usual = 45 * 300 / 5;
    let alarmed = pings_in_5_minutes(&mut network);
    assert!((usual / 2..usual * 3 / 2).contains(&alarmed), "{alarmed}");
    network.probe.tamper = None;
    let calm = pings_in_5_minutes(&mut network);
    assert!(calm < usual * 2 / 5, "{calm}");
    assert_eq!(links_ended(&network), 0);
}

#[test]
fn a_clock_that_jumps_is_reported_although_most_links_are_quiet() {
    let mut network = at_rest(20);
    network.machines[1].wall_ahead_ms = 600_000;
    network.run_until(20 * SECOND, "it says so", |network| {
        network.machines[1].peer().view().status().clock.fault.is_some()
    });
}

#[test]
fn peers_that_hold_the_same_seldom_open_a_round() {
    let mut network = at_rest(10);
    network.submit(0, 1, b"small".to_vec());
    network.run_for(60 * SECOND);
    network.probe.sent.clear();
    network.run_for(600 * SECOND);
    let is_opening = |message: &Message| matches!(message, Message::Sync(sync) if sync.opening);
    let rounds = network.probe.sent.iter().filter(|(_, _, message)| is_opening(message)).count();
    assert!((80..200).contains(&rounds), "of 600 periodic rounds: {rounds}");
}

#[test]
fn a_peer_at_rest_that_has_missed_everything_of_a_transaction_finds_it_by_the_digests() {
    for deaf in 1..10 {
        let mut network = at_rest(10);
        // Only its own round can help it.
        network.probe.tamper = Some(Box::new(move |_, to, frame| match &frame.message {
            Message::Push(push) => to != deaf || push.hops == 0,
            Message::Sync(sync) => to != deaf || !sync.opening,
            Message::Announce { .. } => to != deaf,
            _ => true,
        }));
        network.submit(0, 1, b"small".to_vec());
        let id = network.accepted(0, 1);
        network.run_until(16 * SECOND, "all hold it", |network| network.holders(&id) == 10);
    }
}
