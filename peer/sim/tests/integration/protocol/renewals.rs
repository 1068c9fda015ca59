//! Periodic renewals of records: what they cost, and that no living member is forgotten when they do not get
//! through.

use std::collections::BTreeSet;
use std::time::Duration;

use sorcha_peer_core::event::Event;
use sorcha_peer_core::message::Message;

use super::Network;

const MINUTE: Duration = Duration::from_secs(60);

/// Runs for longer than a record is valid. Returns how many copies of a renewal were sent for each receiver.
fn copies_of_renewals(network: &mut Network) -> f64 {
    network.run_for(2 * MINUTE);
    let mut renewals = BTreeSet::new();
    let mut copies = 0;
    for _ in 0..100 {
        network.probe.sent.clear();
        network.run_for(MINUTE);
        for (_, _, message) in &network.probe.sent {
            if let Message::Records { records, .. } = message {
                renewals.extend(records.iter().map(|record| (record.peer, record.record.sequence)));
                copies += records.len();
            }
        }
    }
    let count = network.machines.len();
    assert!(renewals.len() >= 2 * count, "{} renewals", renewals.len());
    assert!(
        network
            .machines
            .iter()
            .all(|machine| machine.journal.count(|event| matches!(event, Event::PeerLeft { .. })) == 0)
    );
    copies as f64 / (renewals.len() * (count - 1)) as f64
}

#[test]
fn each_peer_gets_one_copy_of_a_renewal() {
    for count in [10, 40] {
        let copies = copies_of_renewals(&mut Network::new(count));
        assert!((0.99..1.05).contains(&copies), "{count} peers: {copies}");
    }
}

#[test]
fn no_member_is_forgotten_if_no_peer_relays_a_renewal_to_its_row() {
    let mut network = Network::new(40);
    let ids: Vec<_> = network.machines.iter().map(|machine| machine.id).collect();
    network.probe.tamper = Some(Box::new(move |from, _, frame| match &frame.message {
        Message::Records { records, routed: true, .. } => records[0].peer == ids[from],
        _ => true,
    }));
    copies_of_renewals(&mut network);
}

#[test]
fn no_member_is_forgotten_among_peers_that_cannot_be_dialled() {
    let mut network = Network::with(40, |at, config| {
        if at % 3 == 1 {
            config.advertise.clear();
        }
    });
    copies_of_renewals(&mut network);
}
