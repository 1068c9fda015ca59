//! Compressed bodies: sent only to peers that support the coding, and relayed as received.

use std::time::Duration;

use sorcha_peer_core::event::{Event, EvidenceKind};
use sorcha_peer_core::message::Message;
use sorcha_peer_core::payload::{Codings, Payload};
use sorcha_peer_core::tree::Body;
use sorcha_peer_core::types::bounds::CHUNK_BYTES;

use super::Network;

const SECOND: Duration = Duration::from_secs(1);

/// Submits a body that is compressed, as a peer's API does it.
fn submit(network: &mut Network, at: usize, token: u64, body: Vec<u8>) {
    network.submit_with(at, token, Body::of(sorcha_peer_wire::pack(body.into())), "");
}

/// Peers that know one another; those in `older` support no codings.
fn linked(count: usize, older: &[usize]) -> Network {
    let mut network = Network::with(count, |at, config| {
        if older.contains(&at) {
            config.codings = Codings::NONE;
        }
    });
    network.run_until(10 * SECOND, "all know all", |network| {
        network.machines.iter().all(|machine| machine.peer().view().status().peers_known == count - 1)
    });
    network.run_for(5 * SECOND);
    network.probe.sent.clear();
    network
}

/// Counts the bodies and chunks sent between matching (sender, receiver) pairs, as (packed, all).
fn sent(network: &Network, matches: impl Fn(usize, usize) -> bool) -> (usize, usize) {
    let bodies = network.probe.sent.iter().filter(|(from, to, _)| matches(*from, *to));
    let bodies: Vec<&Payload> = bodies.filter_map(|(_, _, message)| message.payload()).collect();
    (bodies.iter().filter(|body| body.coded().is_some()).count(), bodies.len())
}

#[test]
fn a_current_peer_gets_packed_bodies_and_an_older_peer_plain_ones() {
    let mut network = linked(3, &[2]);
    for (token, at, bytes) in [(1, 0, 2000), (2, 0, 20 * CHUNK_BYTES), (3, 2, 2000), (4, 2, 20 * CHUNK_BYTES)]
    {
        let body = vec![token as u8; bytes];
        submit(&mut network, at, token, body.clone());
        let id = network.accepted(at, token);
        network.run_until(20 * SECOND, "all hold it", |network| network.holders(&id) == 3);
        assert!(
            network.machines.iter().all(|machine| machine.disk.store.body(&id) == Some(body.clone().into()))
        );
    }
    let (packed, all) = sent(&network, |from, to| from == 0 && to == 1);
    assert!(packed > 0 && packed == all, "{packed} of {all} bodies went packed to the one who reads that");
    let (packed, all) = sent(&network, |from, to| from == 2 || to == 2);
    assert!(packed == 0 && all > 20, "{packed} of {all} bodies went packed to or from the older peer");
}

#[test]
fn relays_pass_a_body_on_as_it_came() {
    let mut network = linked(30, &[]);
    submit(&mut network, 3, 1, vec![5; 3000]);
    let id = network.accepted(3, 1);
    network.run_until(5 * SECOND, "all hold it", |network| network.holders(&id) == 30);
    let (packed, all) = sent(&network, |from, _| from != 3);
    assert!(all > 0, "there are relays among 30 peers");
    assert_eq!(packed, all);
    assert_eq!(network.machines[29].disk.store.body(&id), Some(vec![5; 3000].into()));
}

#[test]
fn packed_bytes_that_do_not_unpack_are_a_bad_body_and_come_from_another() {
    let mut network = linked(3, &[]);
    network.probe.tamper = Some(Box::new(|from, to, frame| {
        let garbled = match &frame.message {
            Message::Chunk { id, index, .. } => Some((*id, Some(*index))),
            Message::Push(push) if push.body.is_some() => Some((push.envelope.id(), None)),
            _ => None,
        };
        if let (0, 2, Some((id, chunk))) = (from, to, garbled) {
            frame.message = Message::Garbled { id, chunk, detail: "it is a bomb".into() };
        }
        true
    }));
    for (token, bytes) in [(1, 20 * CHUNK_BYTES), (2, 3000)] {
        submit(&mut network, 0, token, vec![9; bytes]);
        let id = network.accepted(0, token);
        let took = network.run_until(20 * SECOND, "all hold it", |network| network.holders(&id) == 3);
        assert!(
            bytes < CHUNK_BYTES || took < 2 * SECOND,
            "no peer waits for chunks that came broken: {took:?}"
        );
    }
    let origin = network.machines[0].id;
    let is_bomb_evidence = |event: &Event| {
        matches!(event, Event::Evidence { peer, kind: EvidenceKind::BadBody, detail }
            if *peer == origin && detail.ends_with("it is a bomb"))
    };
    assert!(network.machines[2].journal.count(is_bomb_evidence) >= 2);
    assert_eq!(network.machines[1].journal.count(is_bomb_evidence), 0);
    assert_eq!(network.linked(), [1, 2, 1], "who sends many is banned; what it publishes comes by another");
}
