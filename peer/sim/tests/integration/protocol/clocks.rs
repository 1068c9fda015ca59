//! Peers whose wall clocks differ: which of them reports a wrong clock, and how each dates its transactions.

use std::time::Duration;

use sorcha_peer_core::ban::{Ban, BannedBy, Subject};
use sorcha_peer_core::event::{Event, Input};
use sorcha_peer_core::message::Message;
use sorcha_peer_core::types::{PeerId, WallTime};
use sorcha_peer_core::view::{ClockView, State};

use super::Network;

const SECOND: Duration = Duration::from_secs(1);
const MINUTE_MS: i64 = 60_000;
const HOUR_MS: i64 = 60 * MINUTE_MS;

/// Peers with these clocks, after they have been linked for a while.
fn with_clocks(offsets_ms: &[i64]) -> Network {
    let mut network = Network::new(offsets_ms.len());
    for (machine, offset_ms) in network.machines.iter_mut().zip(offsets_ms) {
        machine.wall_ahead_ms = *offset_ms;
    }
    network.run_for(30 * SECOND);
    assert!(network.linked().iter().all(|linked| *linked == offsets_ms.len() - 1));
    network
}

fn faults(network: &Network) -> Vec<String> {
    network
        .machines
        .iter()
        .map(|machine| machine.peer().view().status().clock.fault.unwrap_or_default())
        .collect()
}

/// The clock faults that a peer has reported: `true` if one began, `false` if one ended.
fn reported(network: &Network, at: usize) -> Vec<bool> {
    let events = network.machines[at].journal.events.iter();
    events
        .filter_map(
            |event| if let Event::ClockFault { fault } = event { Some(fault.is_some()) } else { None },
        )
        .collect()
}

#[test]
fn of_three_peers_the_one_with_the_wrong_clock_reports_it_until_it_is_set() {
    let mut network = with_clocks(&[0, -10 * MINUTE_MS, 0]);
    network.submit(0, 1, b"an order".to_vec());
    let id = network.accepted(0, 1);
    network.run_for(SECOND);
    let warning = "this clock is 10 minutes behind that of 2 peers: set it by NTP";
    assert_eq!(faults(&network), ["", warning, ""]);
    let status = network.machines[1].peer().view().status();
    assert_eq!((status.state, status.caught_up, status.held_back), (State::Online, true, 1));
    assert_eq!(status.clock.offset_ms.map(|ms| (ms + 10 * MINUTE_MS).abs() < 100), Some(true));
    assert_eq!(network.holders(&id), 2);

    let differ = |at: usize| {
        let peers = network.machines[at].peer().view().peers(network.now_at(at)).into_iter();
        let faults = peers.filter_map(|peer| Some((peer.uri, peer.link?.clock_fault?)));
        faults.collect::<Vec<_>>()
    };
    let late = network.machines[1].identity.uri.clone();
    assert_eq!(differ(0), [(late, "its clock is 10 minutes behind this peer's".to_owned())]);
    assert_eq!(differ(1).len(), 2);

    network.machines[1].wall_ahead_ms = 0;
    network.run_until(30 * SECOND, "it is right again", |network| reported(network, 1) == [true, false]);
    assert_eq!(faults(&network), [""; 3]);
    assert_eq!(network.holders(&id), 3, "what was held back is taken at once");
    assert_eq!(network.machines[1].peer().view().status().held_back, 0);
    assert!([0, 2].iter().all(|at| reported(&network, *at).is_empty()));
}

#[test]
fn of_two_peers_both_report_that_one_clock_is_wrong() {
    let network = with_clocks(&[0, 2 * MINUTE_MS]);
    let end = "that of 1 peer: one of the two is wrong, set it by NTP";
    let expected = ["behind", "ahead of"].map(|side| format!("this clock is 2 minutes {side} {end}"));
    assert_eq!(faults(&network), expected);
}

#[test]
fn one_lying_peer_of_five_alarms_no_other() {
    let mut network = with_clocks(&[0; 5]);
    network.probe.tamper = Some(Box::new(|from, _, frame| {
        if let (0, Message::Pong { clock, .. }) = (from, &mut frame.message) {
            *clock = Some(WallTime::from_unix_ms(u64::MAX));
        }
        true
    }));
    // Each peer links to the lying peer first, and for a moment to no other.
    for at in 1..5 {
        network.kill(at);
    }
    for at in 1..5 {
        network.start(at);
        network.run_for(3 * SECOND);
    }
    network.run_for(60 * SECOND);
    assert_eq!(faults(&network), [""; 5]);
    assert!((0..5).all(|at| reported(&network, at).is_empty()));
}

#[test]
fn the_clock_offset_of_an_older_peer_is_unknown() {
    let mut network = Network::new(3);
    network.machines[0].wall_ahead_ms = 10 * MINUTE_MS;
    network.probe.tamper = Some(Box::new(|_, _, frame| {
        if let Message::Pong { clock, .. } = &mut frame.message {
            *clock = None;
        }
        true
    }));
    network.run_for(30 * SECOND);
    for machine in &network.machines {
        assert_eq!(machine.peer().view().status().clock, ClockView::default());
    }
}

#[test]
fn a_jump_of_the_clock_does_not_end_a_ban() {
    let mut network = with_clocks(&[0, 0]);
    let since = network.now_at(0).wall;
    for (name, length_ms) in [("short", 10_000), ("long", 60_000)] {
        let subject = Subject::Peer(PeerId::of_uri(name));
        let until = Some(WallTime::from_unix_ms(since.as_unix_ms() + length_ms));
        let name = name.to_owned();
        let reason = String::new();
        network.input(0, Input::Ban(Ban { subject, name, by: BannedBy::Person, reason, since, until }));
    }
    network.machines[0].wall_ahead_ms = 60 * MINUTE_MS;
    for remaining in [1, 0] {
        network.run_for(40 * SECOND);
        assert_eq!(network.machines[0].peer().view().status().bans, remaining);
    }
}

#[test]
fn a_clock_that_is_set_before_it_was_reported_releases_what_it_held_back() {
    let mut network = with_clocks(&[0, 0]);
    let held_back = |network: &Network| network.machines[1].peer().view().status().held_back;
    network.machines[1].wall_ahead_ms = -10 * MINUTE_MS;
    network.submit(0, 1, b"an order".to_vec());
    network.run_until(SECOND, "it is held back", |network| held_back(network) == 1);
    // Otherwise a repeated push would deliver it.
    network.kill(0);
    network.machines[1].wall_ahead_ms = 0;
    network.run_until(20 * SECOND, "it is released", |network| held_back(network) == 0);
}

/// How far the date of a submission at the first peer lies behind that peer's clock, in whole minutes.
fn submit_and_measure_backdating(network: &mut Network, token: u64) -> i64 {
    network.submit(0, token, b"an order".to_vec());
    network.run_for(3 * SECOND);
    let id = network.accepted(0, token);
    let published = network.machines[0].disk.store.transactions[&id].0.key().published;
    (network.now_at(0).wall.as_unix_ms().cast_signed() - published.as_unix_ms().cast_signed()) / MINUTE_MS
}

#[test]
fn the_orders_of_a_peer_whose_clock_is_ahead_reach_the_others_at_once() {
    for offsets_ms in [&[9 * HOUR_MS, 0][..], &[9 * HOUR_MS, 0, 0], &[9 * HOUR_MS, 9 * HOUR_MS, 0, 0]] {
        let mut network = with_clocks(offsets_ms);
        assert_eq!(submit_and_measure_backdating(&mut network, 1), 9 * 60);
        assert_eq!(network.holders(&network.accepted(0, 1)), offsets_ms.len());
    }
}

#[test]
fn the_first_order_after_each_jump_has_the_right_date() {
    let mut network = with_clocks(&[0, 0, 0]);
    for (token, hours) in (1..).zip([9, 30, 4, 0]) {
        network.machines[0].wall_ahead_ms = hours * HOUR_MS;
        assert_eq!(submit_and_measure_backdating(&mut network, token), hours * 60);
        assert_eq!(network.holders(&network.accepted(0, token)), 3);
    }
}

#[test]
fn a_peer_that_has_slept_dates_by_its_own_clock() {
    for is_answered in [true, false] {
        let mut network = with_clocks(&[0, 0]);
        if !is_answered {
            network.switch_off(1);
        }
        network.set_clocks_ahead(Duration::from_hours(9));
        assert_eq!(submit_and_measure_backdating(&mut network, 1), 0);
    }
}

#[test]
fn a_peer_remembers_offline_that_its_clock_is_ahead() {
    let mut network = with_clocks(&[9 * HOUR_MS, 0]);
    network.kill(1);
    network.run_for(60 * SECOND);
    assert_eq!(submit_and_measure_backdating(&mut network, 1), 9 * 60);
    network.start(1);
    let id = network.accepted(0, 1);
    network.run_until(60 * SECOND, "both hold it", |network| network.holders(&id) == 2);
}
