//! How a peer links through NATs, and why it does not.

use std::time::Duration;

use super::fixture::{PUBLIC, SOURCE, TestPeer, all_enabled, at, id, in_ring_order, link, relayed_link};
use crate::event::{DialError, Input, Output};
use crate::network::ban::{Ban, BannedBy, Subject};
use crate::network::path::NatMapping::{Stable, Translated, Varying};
use crate::network::path::PunchStep::{Accept, Refuse, Request, Start};
use crate::network::path::TraversalMessage::{Introduce, Introduced, Observed};
use crate::network::path::{Detour, LinkPath, Obstacle, Punch, PunchRefusal, PunchStep, TraversalConfig};
use crate::types::LinkId;

const REMOTE: &str = "198.51.100.4:41000";

fn receive_step(peer: &mut TestPeer, introducer: LinkId, name: &str, step: PunchStep) {
    peer.receive(introducer, Introduced { from: id(name), address: Some(at(REMOTE)), step });
}

fn has_sent(peer: &mut TestPeer, introducer: LinkId, name: &str, step: PunchStep) -> bool {
    peer.take_sent().contains(&(introducer, Introduce { to: id(name), step }))
}

fn take_punches(peer: &mut TestPeer) -> Vec<Punch> {
    peer.take(|output| match output {
        Output::Punch(punch) => Some(*punch),
        _ => None,
    })
}

fn detour(peer: &TestPeer, name: &str) -> Option<Detour> {
    peer.peer.view().peers(peer.now).into_iter().find(|view| view.id == id(name))?.detour
}

fn via_office(obstacle: Obstacle) -> Detour {
    Detour { via: Some("office".to_owned()), obstacle }
}

#[test]
fn the_peer_that_asks_connects_after_half_a_round_trip_and_reconnects_without_an_introducer() {
    let mut peer = TestPeer::new(&["paris"]);
    let office = peer.add_observer("office", PUBLIC);
    peer.run_for(1);
    assert!(has_sent(&mut peer, office, "paris", Request(Stable)));
    peer.run_for(1);
    receive_step(&mut peer, office, "paris", Accept(Stable));
    assert!(has_sent(&mut peer, office, "paris", Start));
    let punch = take_punches(&mut peer)[0];
    assert_eq!((punch.from, punch.to, punch.is_client), (at(SOURCE), at(REMOTE), true));
    assert_eq!(punch.after, Duration::from_millis(500));
    let punched = peer.open(link("paris", LinkPath::Punched, REMOTE));
    peer.run_for(60);
    assert_eq!(detour(&peer, "paris"), None);
    peer.break_link(office);
    peer.break_link(punched);
    let again = take_punches(&mut peer)[0];
    assert_eq!((again.from, again.to, again.is_client), (punch.from, punch.to, true));
}

#[test]
fn there_is_no_path_to_a_removed_or_banned_peer_or_without_a_link() {
    let names = ["oslo", "paris", "rome"];
    let have_paths = |peer: &TestPeer| names.map(|name| detour(peer, name).is_some());
    let mut peer = TestPeer::new(&names);
    let office = peer.add_observer("office", PUBLIC);
    assert_eq!(have_paths(&peer), [true; 3]);
    peer.input(Input::Excluded([id("oslo")].into()));
    let ban = Ban {
        subject: Subject::Peer(id("paris")),
        name: String::new(),
        by: BannedBy::Person,
        reason: String::new(),
        since: peer.now.wall,
        until: None,
    };
    peer.input(Input::Ban(ban));
    assert_eq!(have_paths(&peer), [false, false, true]);
    peer.break_link(office);
    assert_eq!(have_paths(&peer), [false; 3]);
}

#[test]
fn of_two_requests_that_cross_the_one_from_the_lower_id_goes_on() {
    for name in ["a", "b", "c", "d", "e", "f"] {
        let mut peer = TestPeer::new(&[name]);
        let office = peer.add_observer("office", PUBLIC);
        peer.run_for(1);
        receive_step(&mut peer, office, name, Request(Stable));
        assert_eq!(has_sent(&mut peer, office, name, Accept(Stable)), id(name) < id("me"));
    }
}

#[test]
fn a_failed_punch_is_explained_and_not_repeated_for_ten_minutes() {
    for (seen, theirs, obstacle) in [
        (PUBLIC, Stable, Obstacle::Blocked),
        (PUBLIC, Varying, Obstacle::RemoteNatChangesPorts),
        ("198.51.100.1:5", Stable, Obstacle::OwnNatChangesPorts),
        ("198.51.100.1:5", Translated, Obstacle::BothChangePorts),
    ] {
        let mut peer = TestPeer::new(&["rome"]);
        let office = peer.add_observer("office", seen);
        receive_step(&mut peer, office, "rome", Request(theirs));
        receive_step(&mut peer, office, "rome", Start);
        let punch = take_punches(&mut peer)[0];
        assert_eq!((punch.after, punch.is_client), (Duration::ZERO, false));
        peer.input(Input::DialFailed { op: punch.op, error: DialError::Unreachable("timed out".into()) });
        peer.take_sent();
        peer.run_for(599);
        receive_step(&mut peer, office, "rome", Request(theirs));
        assert_eq!(
            peer.take_sent(),
            [(office, Introduce { to: id("rome"), step: Refuse(PunchRefusal::Busy) })]
        );
        assert_eq!(detour(&peer, "rome"), Some(via_office(obstacle)));
        peer.run_for(1);
        assert_eq!(peer.take_sent().len(), 1);
    }
}

#[test]
fn two_nats_are_not_tried_if_both_show_each_observer_another_port() {
    for (second, answer) in
        [("198.51.100.1:5", Accept(Stable)), ("198.51.100.1:6", Refuse(PunchRefusal::PortsVary))]
    {
        let mut peer = TestPeer::new(&["rome"]);
        let branch = peer.open(link("branch", LinkPath::Direct, "203.0.113.3:7450"));
        let office = peer.add_observer("office", "198.51.100.1:5");
        peer.receive(branch, Observed { address: at(second), neighbours: Vec::new() });
        receive_step(&mut peer, office, "rome", Request(Varying));
        assert!(has_sent(&mut peer, office, "rome", answer));
    }
}

#[test]
fn an_introducer_gets_two_punches_to_a_public_address_and_none_to_any_other() {
    let names = ["a", "b", "c", "d"];
    for (target, expected) in
        [(REMOTE, 2), ("127.0.0.1:80", 0), ("169.254.1.1:80", 0), ("192.168.1.1:80", 0), ("10.0.0.1:80", 0)]
    {
        let mut peer = TestPeer::new(&names);
        let office = peer.add_observer("office", PUBLIC);
        for step in [Start, Accept(Stable), Request(Stable), Start, Start] {
            for name in names {
                peer.receive(office, Introduced { from: id(name), address: Some(at(target)), step });
            }
        }
        assert_eq!(take_punches(&mut peer).len(), expected, "{target}");
    }
}

#[test]
fn a_peer_with_punching_turned_off_neither_asks_nor_accepts() {
    let mut config = all_enabled();
    config.traversal = Some(TraversalConfig { punches: false });
    let mut peer = TestPeer::start(config, &["rome"], Vec::new());
    let office = peer.add_observer("office", PUBLIC);
    peer.run_for(10);
    receive_step(&mut peer, office, "rome", Request(Stable));
    assert_eq!(
        peer.take_sent(),
        [(office, Introduce { to: id("rome"), step: Refuse(PunchRefusal::Disabled) })]
    );
    assert_eq!(detour(&peer, "rome"), Some(via_office(Obstacle::DisabledHere)));
}

#[test]
fn the_ring_skips_an_older_version() {
    let [old, next] = in_ring_order(["a", "b"]);
    let mut peer = TestPeer::new(&[old, next]);
    let office = peer.add_observer("office", PUBLIC);
    peer.run_for(1);
    assert!(!has_sent(&mut peer, office, next, Request(Stable)));
    receive_step(&mut peer, office, old, Refuse(PunchRefusal::Unsupported));
    peer.run_for(1);
    assert!(has_sent(&mut peer, office, next, Request(Stable)));
    assert_eq!(detour(&peer, old), Some(via_office(Obstacle::Unsupported)));
}

#[test]
fn a_peer_that_is_cut_off_has_its_successor_introduce_the_next_one() {
    let [first, second] = in_ring_order(["a", "b"]);
    let mut peer = TestPeer::new(&[first, second]);
    let successor = peer.open(link(first, LinkPath::Punched, REMOTE));
    let office = peer.add_observer("office", PUBLIC);
    peer.receive(successor, Observed { address: at(PUBLIC), neighbours: Vec::new() });
    peer.run_for(5);
    assert_eq!(detour(&peer, second), Some(via_office(Obstacle::NotNeeded)));
    peer.break_link(office);
    peer.run_for(1);
    assert!(has_sent(&mut peer, successor, second, Request(Stable)));
}

#[test]
fn a_punched_link_replaces_a_relayed_one_and_stays_while_it_is_needed() {
    let [first, second] = in_ring_order(["a", "b"]);
    let mut peer = TestPeer::new(&[first, second]);
    peer.open(link(first, LinkPath::Punched, "198.51.100.9:1"));
    peer.open(relayed_link(second));
    // Like the members of a private register, cursor keepers need a link.
    peer.input(Input::CursorKeepers(vec![id(second)]));
    let office = peer.add_observer("office", PUBLIC);
    peer.run_for(1);
    assert!(has_sent(&mut peer, office, second, Request(Stable)));
    peer.open(link(second, LinkPath::Punched, REMOTE));
    peer.run_for(60);
    assert_eq!(detour(&peer, second), None);
    peer.input(Input::CursorKeepers(Vec::new()));
    peer.run_for(1);
    assert_eq!(detour(&peer, second), Some(via_office(Obstacle::NotNeeded)));
}
