//! A transaction that was signed with an expired certificate reaches every peer once its origin has signed it
//! again.

use sorcha_peer_core::event::{Verdict, Verifiable};

use super::Network;
use super::held::{SECOND, linked, outbox};

#[test]
fn a_transaction_signed_with_an_expired_certificate_arrives_once_it_is_signed_again() {
    let mut network = linked(3);
    network.probe.cut.extend([(0, 1), (0, 2)]);
    network.break_all();
    // Only republished transactions are trusted; they stand for those signed with a renewed certificate.
    network.probe.verdict = Some(|item| match item {
        Verifiable::Envelope(envelope) if envelope.again().is_none() => {
            Verdict::Untrusted("ended".to_owned())
        }
        _ => Verdict::Valid,
    });
    for token in 0..20 {
        network.submit(0, token, token.to_le_bytes().to_vec());
    }
    network.run_for(60 * SECOND);
    network.probe.cut.clear();
    let took = network.run_until(600 * SECOND, "all are everywhere", |network| {
        network.machines.iter().all(|machine| machine.disk.store.transactions.len() == 20)
    });
    assert!(took < 180 * SECOND, "{took:?}");
    network.run_until(20 * SECOND, "that is known", |network| outbox(network, 0) == 0);
    network.run_for(900 * SECOND);
    assert!(network.machines.iter().all(|machine| machine.peer().view().status().quarantined == 0));
}

/// The third peer has quarantined a transaction, and was cut off while the first one signed it again.
fn with_a_missed_signature() -> Network {
    let mut network = linked(3);
    network.probe.verdict = Some(|item| match item {
        Verifiable::Envelope(envelope) if envelope.again().is_none() => {
            Verdict::Untrusted("ended".to_owned())
        }
        _ => Verdict::Valid,
    });
    network.submit(0, 1, b"an order".to_vec());
    network.run_until(30 * SECOND, "it is quarantined", |network| {
        network.machines[2].peer().view().status().quarantined == 1
    });
    network.probe.cut.extend([(0, 2), (1, 2)]);
    network.break_all();
    network.run_until(300 * SECOND, "the second peer has it", |network| outbox(network, 0) == 0);
    network.run_for(60 * SECOND);
    network
}

fn has_left_quarantine(network: &Network) -> bool {
    let machine = &network.machines[2];
    machine.disk.store.transactions.len() == 1 && machine.peer().view().status().quarantined == 0
}

#[test]
fn a_missed_new_signature_is_fetched_once_its_origin_is_linked() {
    let mut network = with_a_missed_signature();
    network.probe.cut.clear();
    network.run_until(180 * SECOND, "the third peer has it", has_left_quarantine);
}

#[test]
fn a_missed_new_signature_is_fetched_from_another_peer_if_its_origin_is_gone() {
    let mut network = with_a_missed_signature();
    network.kill(0);
    network.probe.cut.clear();
    network.run_until(700 * SECOND, "the third peer has it", has_left_quarantine);
}
