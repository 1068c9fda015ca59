//! How a peer finds and dials the peers of its LAN.

use core::net::SocketAddr;

use super::fixture::{LISTENER, PUBLIC, TestPeer, all_enabled, at, id, in_ring_order, link, relayed_link};
use crate::event::{Event, Input, LinkOrigin, LinkUp, Output};
use crate::network::path::LinkPath;
use crate::network::path::TraversalMessage::{LocalAddresses, Observed};
use crate::types::PeerId;
use crate::view::State;

const TILL: &str = "192.168.1.12:7450";

fn hear(peer: &mut TestPeer, name: &str, address: &str) {
    peer.input(Input::BeaconHeard { peer: id(name), address: at(address) });
}

fn take_dials(peer: &mut TestPeer) -> Vec<(PeerId, SocketAddr)> {
    peer.run_for(0);
    peer.take(|output| match output {
        Output::DialLocal { peer, address, .. } => Some((*peer, *address)),
        _ => None,
    })
}

fn count_beacons(peer: &mut TestPeer) -> usize {
    peer.count(|output| matches!(output, Output::SendBeacon))
}

#[test]
fn both_ends_of_a_local_link_remember_it_and_dial_after_a_restart() {
    for (opened, remote) in [(LinkOrigin::Replacement, TILL), (LinkOrigin::Accepted, "192.168.1.12:50000")] {
        let mut peer = TestPeer::new(&["till"]);
        let local = peer.open(LinkUp { opened, ..link("till", LinkPath::Local, remote) });
        peer.receive(local, LocalAddresses(vec![at("192.168.1.99:7450"), at(TILL)]));
        peer.run_for(5);
        let saved = peer.take(|output| match output {
            Output::SaveNeighbours(all) => Some(all.clone()),
            _ => None,
        });
        assert_eq!(saved, [vec![(id("till"), at(TILL))]]);
        let mut restarted = TestPeer::start(all_enabled(), &["till"], saved.concat());
        assert_eq!((take_dials(&mut restarted), count_beacons(&mut restarted)), (saved.concat(), 1));
        hear(&mut restarted, "till", "192.168.1.50:7450");
        assert_eq!(
            take_dials(&mut restarted),
            [(id("till"), at("192.168.1.50:7450"))],
            "a new address does not wait"
        );
    }
}

#[test]
fn repeated_beacons_cause_three_dials_on_the_own_subnet_and_no_warning() {
    let mut peer = TestPeer::new(&["till"]);
    for _ in 0..500 {
        for address in [TILL, LISTENER, "192.168.2.12:7450", "127.0.0.1:7450"] {
            hear(&mut peer, "till", address);
        }
        peer.run_for(1);
    }
    assert_eq!(take_dials(&mut peer), [(id("till"), at(TILL)); 3]);
    assert_eq!(
        peer.count(|output| matches!(
            output,
            Output::Event(Event::DialFailed { .. } | Event::Evidence { .. })
        )),
        0
    );
}

#[test]
fn local_addresses_go_only_to_a_peer_at_the_same_public_address() {
    let mut peer = TestPeer::new(&["till", "stranger"]);
    let office = peer.add_observer("office", PUBLIC);
    peer.receive(office, Observed { address: at(PUBLIC), neighbours: vec![id("till"), id("office")] });
    peer.run_for(0);
    assert_eq!(peer.count(|output| matches!(output, Output::DialThrough { .. })), 1);
    let [till, stranger] = ["till", "stranger"].map(|name| peer.open(relayed_link(name)));
    for link in [till, stranger] {
        peer.receive(link, LocalAddresses(vec![at(TILL)]));
    }
    assert_eq!(take_dials(&mut peer), [(id("till"), at(TILL))]);
    assert_eq!(peer.take_sent(), [(till, LocalAddresses(vec![at(LISTENER)]))]);
    peer.run_for(8);
    assert_eq!(peer.count(|output| matches!(output, Output::Close { link, .. } if *link == till)), 1);
}

#[test]
fn a_beacon_from_another_shop_discloses_no_address() {
    let mut peer = TestPeer::new(&["paris"]);
    peer.open(relayed_link("paris"));
    hear(&mut peer, "paris", TILL);
    peer.run_for(10);
    assert_eq!(peer.take_sent(), []);
}

#[test]
fn addresses_are_exchanged_again_when_the_proven_one_fails() {
    let mut peer = TestPeer::new(&["till"]);
    let local = peer.open(link("till", LinkPath::Local, TILL));
    let office = peer.add_observer("office", PUBLIC);
    peer.receive(office, Observed { address: at(PUBLIC), neighbours: vec![id("till")] });
    peer.break_link(local);
    assert_eq!(take_dials(&mut peer), [(id("till"), at(TILL))]);
    peer.run_for(6);
    assert_eq!(peer.count(|output| matches!(output, Output::DialThrough { .. })), 1);
}

#[test]
fn of_many_neighbours_the_two_with_the_nearest_ids_are_dialled() {
    let names = in_ring_order(["a", "b", "c", "d", "e"]);
    let mut peer = TestPeer::new(&names);
    for (name, host) in names.iter().zip(20..30) {
        hear(&mut peer, name, &format!("192.168.1.{host}:7450"));
    }
    let mut expected = [(id(names[0]), at("192.168.1.20:7450")), (id(names[4]), at("192.168.1.24:7450"))];
    expected.sort_unstable();
    assert_eq!(take_dials(&mut peer), expected);
}

#[test]
fn beacons_become_rare_unless_the_peer_is_cut_off() {
    let mut peer = TestPeer::new(&[]);
    let office = peer.add_observer("office", PUBLIC);
    peer.run_for(900);
    assert_eq!(count_beacons(&mut peer), 10);
    peer.break_link(office);
    peer.run_for(160);
    assert_eq!(count_beacons(&mut peer), 10);
}

#[test]
fn a_peer_with_the_search_turned_off_neither_dials_nor_sends_beacons() {
    let mut config = all_enabled();
    config.discovery.lan = false;
    let mut peer = TestPeer::start(config, &["till"], vec![(id("till"), at(TILL))]);
    hear(&mut peer, "till", TILL);
    peer.run_for(10);
    assert_eq!((take_dials(&mut peer).len(), count_beacons(&mut peer)), (0, 0));
}

#[test]
fn a_relayed_link_that_claims_to_be_local_does_not_cut_the_peer_off() {
    let mut peer = TestPeer::new(&["paris"]);
    peer.add_observer("office", PUBLIC);
    peer.open(LinkUp { path: LinkPath::Local, ..relayed_link("paris") });
    assert!(!peer.peer.links.is_cut_off());
}

#[test]
fn a_peer_with_only_a_local_link_is_degraded_and_forgets_no_member() {
    let mut peer = TestPeer::new(&["till", "paris"]);
    peer.open(link("till", LinkPath::Local, TILL));
    let lost = peer.open(relayed_link("paris"));
    peer.break_link(lost);
    peer.run_for(600);
    let status = peer.peer.view().status();
    assert_eq!((status.state, status.peers_known), (State::Degraded, 2));
}
