//! The origin of a large body hands each chunk to one neighbour, and the receivers exchange the chunks.

use std::time::Duration;

use sorcha_peer_core::chunk_set::ChunkSet;
use sorcha_peer_core::config::ProtocolConfig;
use sorcha_peer_core::event::Event;
use sorcha_peer_core::message::Message;
use sorcha_peer_core::payload::Payload;
use sorcha_peer_core::types::TxId;
use sorcha_peer_core::types::bounds::{CHUNK_BYTES, OFFER_BYTES_MAX};

use super::Network;

const SECOND: Duration = Duration::from_secs(1);
const ORIGIN: usize = 1;
const CHUNKS: usize = 64;

fn linked(peers: usize, adjust: impl Fn(usize, &mut ProtocolConfig)) -> Network {
    let mut network = Network::with(peers, |at, config| {
        config.swarm_chunks_min = Some(0);
        adjust(at, config);
    });
    network.run_for(15 * SECOND);
    network.probe.sent.clear();
    network
}

fn submit(network: &mut Network) -> TxId {
    network.submit(ORIGIN, 1, (0..CHUNKS * CHUNK_BYTES - 5).map(|at| (at / 1000) as u8).collect());
    network.accepted(ORIGIN, 1)
}

/// Submits a body, and waits until this many peers hold it.
fn spread(network: &mut Network, holders: usize, within: Duration) {
    let id = submit(network);
    network.run_until(within, "they hold it", |network| network.holders(&id) >= holders);
}

fn chunks_sent(network: &Network, by: impl Fn(usize) -> bool) -> usize {
    let chunks = network.probe.sent.iter().filter(|(.., message)| matches!(message, Message::Chunk { .. }));
    chunks.filter(|(from, ..)| by(*from)).count()
}

#[test]
fn the_origin_sends_one_copy_and_every_peer_receives_one() {
    for peers in [10, 40] {
        let mut network = linked(peers, |_, _| {});
        spread(&mut network, peers, SECOND / 4);
        network.run_for(5 * SECOND);
        assert_eq!(chunks_sent(&network, |from| from == ORIGIN), CHUNKS, "{peers} peers");
        assert_eq!(chunks_sent(&network, |_| true), CHUNKS * (peers - 1), "{peers} peers");
    }
}

#[test]
fn seeds_offer_promised_chunks_before_they_arrive_but_not_to_the_origin() {
    let mut network = linked(10, |_, _| {});
    network.probe.tamper = Some(Box::new(|_, _, frame| !matches!(frame.message, Message::Chunk { .. })));
    submit(&mut network);
    network.run_for(SECOND / 10);
    let offers = network.probe.sent.iter().filter(|(from, _, message)| {
        *from == 2 && matches!(message, Message::ChunkOffer { chunks, .. } if *chunks != ChunkSet::default())
    });
    let mut offered_to: Vec<usize> = offers.map(|(_, to, _)| *to).collect();
    offered_to.sort_unstable();
    assert_eq!(offered_to, [0, 3, 4, 5, 6, 7, 8, 9]);
}

#[test]
fn the_chunks_of_silent_and_withholding_peers_are_handed_to_others() {
    let mut network = linked(10, |_, _| {});
    network.probe.tamper = Some(Box::new(|from, _, frame| {
        let is_withheld = [3, 4].contains(&from) && matches!(frame.message, Message::Chunk { .. });
        from != 2 && !is_withheld
    }));
    spread(&mut network, 9, SECOND);
    let of_origin = chunks_sent(&network, |from| from == ORIGIN);
    assert!(of_origin > CHUNKS && of_origin < 2 * CHUNKS, "{of_origin}");
}

#[test]
fn a_peer_that_sends_wrong_chunks_is_reported_and_delays_no_peer() {
    let mut network = linked(10, |_, _| {});
    network.probe.tamper = Some(Box::new(|from, _, frame| {
        match &mut frame.message {
            Message::Chunk { data, .. } if from == 2 => {
                *data = Payload::from(bytes::Bytes::from_static(b"x"));
            }
            Message::ChunkOffer { chunks, .. } if from == 2 => {
                *chunks = ChunkSet(vec![0xff; OFFER_BYTES_MAX]);
            }
            _ => {}
        }
        true
    }));
    spread(&mut network, 9, 3 * SECOND);
    let liar = network.machines[2].id;
    let events = network.machines.iter().flat_map(|machine| &machine.journal.events);
    let accused: Vec<_> = events
        .filter_map(|event| if let Event::Evidence { peer, .. } = event { Some(*peer) } else { None })
        .collect();
    assert!(!accused.is_empty() && accused.iter().all(|peer| *peer == liar), "{accused:?}");
}

#[test]
fn a_peer_that_misses_the_header_fetches_it_from_a_peer_that_offers_chunks() {
    let mut network = linked(10, |_, _| {});
    network.probe.tamper = Some(Box::new(|from, to, frame| {
        (from, to) != (ORIGIN, 2) && !matches!(frame.message, Message::Announce { .. })
    }));
    spread(&mut network, 10, SECOND);
}

#[test]
fn without_any_offer_the_receivers_ask_the_origin() {
    let mut network = linked(10, |_, _| {});
    network.probe.tamper = Some(Box::new(|_, _, frame| !matches!(frame.message, Message::ChunkOffer { .. })));
    spread(&mut network, 10, 4 * SECOND);
}

#[test]
fn older_versions_are_sent_nothing_new_and_request_the_body() {
    let is_old = |at: usize| at.is_multiple_of(3);
    for peers in [10, 40] {
        let mut network = linked(peers, |at, config| config.swarm_chunks_min = (!is_old(at)).then_some(0));
        spread(&mut network, peers, SECOND / 2);
        let is_new = |message: &Message| match message {
            Message::Push(push) => push.chunks_follow,
            message => matches!(message, Message::ChunkOffer { .. }),
        };
        let new: Vec<_> = network.probe.sent.iter().filter(|(.., message)| is_new(message)).collect();
        assert!(!new.is_empty() && new.iter().all(|(from, to, _)| !is_old(*from) && !is_old(*to)));
    }
}

#[test]
fn receivers_that_cannot_reach_each_other_request_from_the_origin_at_once() {
    let mut network = linked(10, |at, config| {
        if at > ORIGIN {
            config.advertise.clear();
        }
    });
    spread(&mut network, 10, SECOND / 10);
    assert!(network.probe.sent.iter().all(|(.., message)| !matches!(message, Message::ChunkOffer { .. })));
}

#[test]
fn a_receiver_that_is_linked_only_to_the_origin_does_not_wait_for_offers() {
    let mut network = linked(10, |_, _| {});
    for other in (0..10).filter(|other| ![ORIGIN, 2].contains(other)) {
        network.probe.cut.extend([(2, other), (other, 2)]);
        network.reset(2, other);
    }
    network.run_for(5 * SECOND);
    let id = submit(&mut network);
    network.run_until(SECOND / 10, "it holds the body", |network| network.machines[2].disk.store.holds(&id));
}

#[test]
fn a_body_arrives_soon_after_its_only_holder_can_read_again() {
    let mut network = linked(2, |_, config| config.swarm_chunks_min = None);
    let id = submit(&mut network);
    network.machines[ORIGIN].disk.trouble.reads_fail = true;
    network.run_for(SECOND);
    assert!(network.probe.sent.iter().any(|(_, _, message)| matches!(message, Message::Unavailable { .. })));
    network.machines[ORIGIN].disk.trouble.reads_fail = false;
    network.run_until(30 * SECOND, "both hold it", |network| network.holders(&id) == 2);
}
