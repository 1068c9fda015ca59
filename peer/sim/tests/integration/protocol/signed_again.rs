//! A transaction that was signed with an expired certificate reaches every peer once its origin has signed it
//! again. If the origin has lost it, it leaves the quarantine.

use sorcha_peer_core::event::{Distrust, DistrustCause, Event, Verdict, Verifiable};

use super::Network;
use super::held::{SECOND, linked, outbox};

fn expired() -> Verdict {
    Verdict::Untrusted(Distrust { cause: DistrustCause::CertificateDates, reason: "expired".to_owned() })
}

/// Republished transactions stand for those signed with a renewed certificate.
fn trust_republished(item: &Verifiable) -> Verdict {
    match item {
        Verifiable::Envelope(envelope) if envelope.again().is_none() => expired(),
        _ => Verdict::Valid,
    }
}

#[test]
fn a_transaction_signed_with_an_expired_certificate_arrives_once_it_is_signed_again() {
    let mut network = linked(3);
    network.probe.cut.extend([(0, 1), (0, 2)]);
    network.break_all();
    network.probe.verdict = Some(trust_republished);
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
    network.probe.verdict = Some(trust_republished);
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

fn quarantined(network: &Network) -> usize {
    network.machines[1].peer().view().status().quarantined
}

/// The second of two peers has quarantined a transaction of the first. No signature of it is ever valid.
fn with_a_quarantined_transaction(verdict: fn(&Verifiable) -> Verdict) -> Network {
    let mut network = linked(2);
    network.probe.verdict = Some(verdict);
    network.submit(0, 1, b"an order".to_vec());
    network.run_until(30 * SECOND, "it is quarantined", |network| quarantined(network) == 1);
    network
}

fn has_warned_of_the_loss(network: &Network) -> bool {
    let events = &network.machines[1].journal.events;
    events.iter().any(|event| matches!(event, Event::QuarantineDropped { count: 1, .. }))
}

fn always_expired(item: &Verifiable) -> Verdict {
    if matches!(item, Verifiable::Envelope(_)) { expired() } else { Verdict::Valid }
}

#[test]
fn it_leaves_the_quarantine_when_its_origin_returns_without_it() {
    let mut network = with_a_quarantined_transaction(always_expired);
    network.kill(0);
    network.machines[0].disk.store.lose(|_| true);
    network.run_for(60 * SECOND);
    assert_eq!(quarantined(&network), 1, "the origin may yet return with it");
    network.start(0);
    network.run_until(30 * SECOND, "it is dropped", |network| quarantined(network) == 0);
    assert!(has_warned_of_the_loss(&network));
}

#[test]
fn it_leaves_the_quarantine_when_its_origin_never_returns() {
    let mut network = with_a_quarantined_transaction(always_expired);
    network.kill(0);
    let took = network.run_until(2_100 * SECOND, "it is dropped", |network| quarantined(network) == 0);
    assert!(took > 1_200 * SECOND, "{took:?}");
    assert!(has_warned_of_the_loss(&network));
}

#[test]
fn it_stays_in_the_quarantine_while_its_origin_keeps_sending_it() {
    let mut network = with_a_quarantined_transaction(always_expired);
    for second in 0..7_200 {
        network.run_for(SECOND);
        assert_eq!(quarantined(&network), 1, "after {second} s");
    }
}

#[test]
fn a_transaction_of_an_unknown_signer_stays_although_its_origin_has_lost_it() {
    let mut network = with_a_quarantined_transaction(|item| match item {
        Verifiable::Envelope(_) => Verdict::untrusted("unknown root"),
        _ => Verdict::Valid,
    });
    network.kill(0);
    network.machines[0].disk.store.lose(|_| true);
    network.start(0);
    network.run_for(3_600 * SECOND);
    assert_eq!(quarantined(&network), 1, "the administrator may still add the root");
}
