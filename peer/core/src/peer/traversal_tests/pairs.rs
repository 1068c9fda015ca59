//! What works between two peers depends on where both are, and is tried again when either moves.

use std::sync::Arc;

use super::fixture::{PUBLIC, TestPeer, all_enabled, at, id, link, relayed_link};
use crate::event::{DialError, Event, Input, LinkOrigin, LinkUp, Output};
use crate::network::path::NatMapping::{Stable, Translated};
use crate::network::path::PunchStep::{Accept, AcceptAt, Refuse, Request, RequestAt, Start};
use crate::network::path::TraversalMessage::{Introduce, Introduced, LocalAddresses, Observe, Observed};
use crate::network::path::{LinkEnds, LinkPath, ObservedSource, Obstacle, Punch, PunchRefusal, PunchStep};
use crate::testing;
use crate::types::{Address, LinkId};

const ROME: &str = "198.51.100.4:41000";
const TILL: &str = "192.168.1.12:7450";

fn receive_step(peer: &mut TestPeer, introducer: LinkId, name: &str, seen: &str, step: PunchStep) {
    peer.receive(introducer, Introduced { from: id(name), address: Some(at(seen)), step });
}

fn take_steps(peer: &mut TestPeer) -> Vec<PunchStep> {
    let sent = peer.take_sent().into_iter();
    sent.filter_map(|(_, message)| if let Introduce { step, .. } = message { Some(step) } else { None })
        .collect()
}

fn take_punches(peer: &mut TestPeer) -> Vec<Punch> {
    peer.take(|output| if let Output::Punch(punch) = output { Some(*punch) } else { None })
}

fn obstacle(peer: &TestPeer, name: &str) -> Option<Obstacle> {
    let view = peer.peer.view().peers(peer.now).into_iter().find(|view| view.id == id(name))?;
    Some(view.detour?.obstacle)
}

fn timed_out() -> DialError {
    DialError::Unreachable("timed out".into())
}

#[test]
fn only_a_detected_lan_address_may_fail_from_a_shop_without_counting_as_a_failure() {
    for is_detected in [true, false] {
        let mut signed = (*testing::record("accounts", 1, 1)).clone();
        signed.record.addresses = vec![Address::new("10.0.0.20:7450")];
        signed.record.is_partly_reachable = is_detected;
        let mut peer = TestPeer::start_with_records(all_enabled(), vec![Arc::new(signed)], Vec::new());
        let dials = peer.take(|output| if let Output::Dial { op, .. } = output { Some(*op) } else { None });
        peer.add_observer("office", PUBLIC);
        peer.input(Input::DialFailed { op: dials[0], error: timed_out() });
        peer.run_for(2);
        let failures = peer.count(|output| matches!(output, Output::Event(Event::DialFailed { .. })));
        let redials = peer.count(|output| matches!(output, Output::Dial { .. }));
        assert_eq!([failures, redials], [usize::from(!is_detected); 2]);
        assert_eq!(take_steps(&mut peer).contains(&Request(Stable)), is_detected);
    }
}

#[test]
fn the_office_names_its_own_public_address_for_a_pc_on_its_lan() {
    let mut office = TestPeer::new(&["accounts", "rome"]);
    office.input(Input::Addresses { addresses: vec![Address::new("203.0.113.2:7450")] });
    let [accounts, rome] = [("accounts", "192.168.1.20:40000"), ("rome", ROME)].map(|(name, source)| {
        office.open(LinkUp { opened: LinkOrigin::Accepted, ..link(name, LinkPath::Direct, source) })
    });
    office.receive(rome, Introduce { to: id("accounts"), step: Request(Stable) });
    let refusal = Introduced { from: id("accounts"), address: None, step: Refuse(PunchRefusal::Busy) };
    assert_eq!(office.take_sent(), [(rome, Observe { finds_neighbours: false }), (rome, refusal)]);
    office.receive(rome, Observed { address: at("203.0.113.2:7450"), neighbours: Vec::new() });
    office.receive(accounts, Introduce { to: id("rome"), step: AcceptAt(at("192.168.1.20:62000")) });
    let step = AcceptAt(at("203.0.113.2:62000"));
    let address = Some(at("203.0.113.2:40000"));
    assert_eq!(office.take_sent(), [(rome, Introduced { from: id("accounts"), address, step })]);
}

#[test]
fn a_pc_that_the_office_has_dialled_punches_from_another_port_than_its_peer_port() {
    let mut peer = TestPeer::new(&["rome"]);
    peer.input(Input::Addresses { addresses: vec![Address::new("192.168.1.11:7450")] });
    let ends = Some(LinkEnds { local: at("192.168.1.11:7450"), remote: at("192.168.1.10:50000") });
    let opened = LinkOrigin::Accepted;
    let office = peer.open(LinkUp { opened, ends, ..link("office", LinkPath::Direct, "192.168.1.10:50000") });
    peer.run_for(3);
    peer.receive(office, Observed { address: at("192.168.1.11:7450"), neighbours: Vec::new() });
    peer.run_for(1);
    let [RequestAt(source)] = take_steps(&mut peer)[..] else { panic!("it has not named its port") };
    receive_step(&mut peer, office, "rome", ROME, Accept(Stable));
    assert_eq!(take_punches(&mut peer)[0].from, source);
    assert_ne!(source.port(), 7450);
}

#[test]
fn a_peer_that_is_linked_over_ipv6_finds_its_ipv4_address_for_a_peer_without_ipv6() {
    let own = at("[2001:db8:1::11]:40000");
    let ends = Some(LinkEnds { local: own, remote: at("[2001:db8::2]:7450") });
    let address = Address::new("office.example:7450");
    let mut peer = TestPeer::new(&["rome"]);
    let office = peer.open(LinkUp { address, ends, ..link("office", LinkPath::Direct, PUBLIC) });
    peer.run_for(3);
    peer.receive(office, Observed { address: own, neighbours: Vec::new() });
    peer.run_for(1);
    assert_eq!(take_steps(&mut peer), [Request(Stable)]);
    receive_step(&mut peer, office, "rome", ROME, Refuse(PunchRefusal::OtherFamily));
    assert_eq!(peer.count(|output| matches!(output, Output::ObserveOtherFamily(probe) if probe.is_ipv4)), 1);
    let source = ObservedSource { local: at("192.168.1.11:42000"), public: at("198.51.100.1:42000") };
    peer.input(Input::OtherFamilyObserved(source));
    peer.run_for(2);
    assert_eq!(take_steps(&mut peer), [RequestAt(source.public)]);
    receive_step(&mut peer, office, "rome", ROME, Accept(Stable));
    let punch = take_punches(&mut peer)[0];
    assert_eq!((punch.from, punch.to), (source.local, at(ROME)));
}

#[test]
fn addresses_that_members_name_for_themselves_have_the_limits_of_an_introducer() {
    let names = ["a", "b", "c", "d"];
    for (target, expected) in
        [("192.0.2.7:80", 2), ("127.0.0.1:80", 0), ("192.168.1.1:80", 0), ("10.0.0.1:80", 0)]
    {
        let mut peer = TestPeer::new(&names);
        let office = peer.add_observer("office", PUBLIC);
        for name in names {
            receive_step(&mut peer, office, name, ROME, RequestAt(at(target)));
            receive_step(&mut peer, office, name, ROME, Start);
        }
        assert_eq!(take_punches(&mut peer).len(), expected, "{target}");
    }
}

/// Has a punch with rome fail while the office sees this peer at `seen`. Returns the link to the office.
fn fail_punch(peer: &mut TestPeer, seen: &str) -> LinkId {
    let office = peer.add_observer("office", seen);
    receive_step(peer, office, "rome", ROME, Request(Translated));
    receive_step(peer, office, "rome", ROME, Start);
    let op = take_punches(peer)[0].op;
    peer.input(Input::DialFailed { op, error: timed_out() });
    peer.take_sent();
    office
}

#[test]
fn a_laptop_that_comes_home_from_a_hotspot_asks_again_at_once() {
    let mut laptop = TestPeer::new(&["rome"]);
    let office = fail_punch(&mut laptop, "192.0.2.50:5");
    laptop.break_link(office);
    laptop.add_observer("office", PUBLIC);
    laptop.run_for(1);
    assert_eq!(take_steps(&mut laptop), [Request(Stable)]);
    assert_eq!(obstacle(&laptop, "rome"), Some(Obstacle::Connecting));
}

#[test]
fn a_peer_that_has_moved_is_accepted_although_its_last_punch_has_failed() {
    let mut shop = TestPeer::new(&["rome"]);
    let office = fail_punch(&mut shop, PUBLIC);
    for seen in [ROME, "192.0.2.60:41000"] {
        receive_step(&mut shop, office, "rome", seen, Request(Stable));
    }
    assert_eq!(take_steps(&mut shop), [Refuse(PunchRefusal::Busy), Accept(Stable)]);
}

fn count_local_dials(peer: &mut TestPeer) -> usize {
    peer.count(|output| matches!(output, Output::DialLocal { .. }))
}

#[test]
fn a_neighbour_behind_a_firewall_is_explained_and_dialled_with_its_first_beacon() {
    let mut peer = TestPeer::new(&["till"]);
    let office = peer.add_observer("office", PUBLIC);
    peer.receive(office, Observed { address: at(PUBLIC), neighbours: vec![id("till")] });
    let till = peer.open(relayed_link("till"));
    peer.receive(till, LocalAddresses(vec![at(TILL)]));
    peer.run_for(400);
    assert_eq!((count_local_dials(&mut peer), obstacle(&peer, "till")), (2, Some(Obstacle::BlockedOnLan)));
    assert!(peer.count(|output| matches!(output, Output::SendBeacon)) > 400 / 17);
    peer.input(Input::BeaconHeard { peer: id("till"), address: at(TILL) });
    peer.run_for(0);
    assert_eq!(count_local_dials(&mut peer), 1);
}

#[test]
fn the_dials_to_a_neighbour_that_sends_beacons_and_never_answers_are_spread() {
    let mut peer = TestPeer::new(&["till"]);
    for _ in 0..4 {
        for _ in 0..31 {
            peer.input(Input::BeaconHeard { peer: id("till"), address: at(TILL) });
            peer.run_for(10);
        }
        assert!(count_local_dials(&mut peer) > 0);
    }
}
