//! What a peer tells and believes: lying members, older versions, and settings that turn the links off.

use std::net::SocketAddr;

use sorcha_peer_core::event::{Event, Input};
use sorcha_peer_core::message::{Frame, Message};
use sorcha_peer_core::path::{NatMapping, Obstacle, PunchStep, TraversalConfig, TraversalMessage};
use sorcha_peer_sim::network::lans::Router;

use super::chain::{Chain, MINUTE, OFFICE, OPEN, PRIVATE, Route, SECOND, settings};

/// Hands till 1 a message that the core of `liar` has not made.
#[track_caller]
fn lie(chain: &mut Chain, liar: usize, message: TraversalMessage) {
    let link = chain.world.state.network.carrier(1, liar);
    let link = link.unwrap_or_else(|| panic!("till 1 has no link to peer {liar}{chain}"));
    let frame = Frame { sequence: 0, ack: 0, ack_bits: 0, message: Message::Traversal(message) };
    chain.world.send_input(1, Input::Frame { link, frame, bytes: 60 });
}

/// For nine minutes, the office tells till 1 that other tills wait at ever new ports of `ip`.
fn chain_with_lying_office(ip: &str) -> Chain {
    let mut chain = Chain::new(settings(1, 20.0), &[Router::default(); 6], 1);
    chain.world.state.probe.tamper = Some(Box::new(|_, _, frame| {
        !matches!(frame.message, Message::Traversal(TraversalMessage::Introduce { .. }))
    }));
    chain.start_all();
    for (port, till) in (2000..2108).zip((2..=6).cycle()) {
        chain.run_for(5 * SECOND);
        let from = chain.world.state.machines[till].id;
        let address = Some(SocketAddr::new(ip.parse().expect("it is an IP address"), port));
        let mapping = NatMapping::Stable;
        for step in [PunchStep::Accept(mapping), PunchStep::Request(mapping), PunchStep::Start] {
            lie(&mut chain, OFFICE, TraversalMessage::Introduced { from, address, step });
        }
    }
    chain
}

#[test]
fn a_lying_introducer_gets_two_attempts_at_an_address_of_its_choosing() {
    let chain = chain_with_lying_office("192.0.2.7");
    assert!((1..=2).contains(&chain.punch_times(1).len()), "{chain}");
}

#[test]
fn a_lying_introducer_gets_no_attempt_at_the_machine_or_its_lan() {
    for ip in ["127.0.0.1", "::1", "0.0.0.0", "169.254.1.1", "224.0.0.1", "192.168.1.1", "::ffff:192.168.1.1"]
    {
        let chain = chain_with_lying_office(ip);
        assert!(chain.punch_times(1).is_empty(), "{ip}{chain}");
    }
}

#[test]
fn a_member_in_another_shop_cannot_make_a_till_dial_into_its_lan() {
    let mut chain = Chain::settled(&[Router::default(); 2], 1);
    let router = SocketAddr::from(([192, 168, 1, 1], 80));
    lie(&mut chain, 2, TraversalMessage::LocalAddresses(vec![router]));
    chain.run_for(MINUTE);
    assert!(chain.world.state.ledger.local_dials.is_empty(), "{chain}");
}

#[test]
fn a_replayed_beacon_causes_few_dials_and_discloses_no_address() {
    let mut chain = Chain::settled(&[Router::default(); 2], 1);
    let peer = chain.world.state.machines[2].id;
    let address = SocketAddr::from(([192, 168, 1, 99], 7450));
    for _ in 0..500 {
        chain.world.send_input(1, Input::BeaconHeard { peer, address });
        chain.run_for(SECOND);
    }
    assert!(chain.world.state.ledger.local_dials.len() <= 3, "{chain}");
}

#[test]
fn local_addresses_go_only_to_neighbours_and_into_no_record() {
    let chain = Chain::settled(&[Router { blocks_beacons: true, ..Router::default() }; 3], 2);
    let state = &chain.world.state;
    let frames = state.probe.sent.iter();
    let telling: Vec<_> =
        frames.filter(|(_, _, message)| format!("{message:?}").contains("192.168.")).collect();
    assert!(!telling.is_empty(), "no till has told its address{chain}");
    for (from, to, message) in telling {
        let is_allowed =
            state.network.lans.are_neighbours(*from, *to) && matches!(message, Message::Traversal(_));
        assert!(is_allowed, "peer {from} sent peer {to} {message:?}");
    }
}

/// The checker fails this test if the old peer gets a frame that it cannot read.
#[test]
fn an_older_version_is_never_asked_and_keeps_the_relay() {
    for old in [OFFICE, 1, 2, 3] {
        let mut chain = Chain::new(settings(1, 20.0), &[Router::default(); 2], 2);
        chain.world.state.machines[old].traversal = None;
        chain.start_all();
        chain.run_for(SECOND);
        chain.declare(&[1, 2, 3, 4]);
        chain.run_for(2 * MINUTE);
        for origin in chain.tills() {
            chain.expect_delivery(SECOND, OPEN, origin, &[OFFICE, 1, 2, 3, 4]);
            chain.expect_delivery(SECOND, PRIVATE, origin, &[1, 2, 3, 4]);
        }
        let (pair, route) = if old == OFFICE { ([1, 2], Route::Lan) } else { ([old, 4], Route::Relay) };
        chain.expect_route(SECOND, pair, route);
        chain.expect_no_event(|event| matches!(event, Event::Evidence { .. } | Event::PeerLeft { .. }));
    }
}

#[test]
fn a_till_with_both_settings_off_tries_nothing_and_says_why() {
    let mut chain = Chain::new(settings(1, 20.0), &[Router::default(); 2], 2);
    chain.world.state.machines[1].traversal = Some(TraversalConfig { punches: false });
    chain.world.state.machines[1].ignores_lan = true;
    chain.start_all();
    chain.run_for(2 * MINUTE);
    let ledger = &chain.world.state.ledger;
    assert!(ledger.punches.iter().chain(&ledger.local_dials).all(|attempt| attempt.peer != 1), "{chain}");
    assert_eq!((ledger.beacons.get(&1), chain.route(1, 2)), (None, None), "{chain}");
    let obstacle = chain.view(1, 3).and_then(|view| view.detour).map(|detour| detour.obstacle);
    assert_eq!(obstacle, Some(Obstacle::DisabledHere), "{chain}");
    chain.expect_delivery(SECOND, OPEN, 1, &[2, 3, 4]);
}
