//! A refused transaction is not acknowledged, so its origin keeps looking for a holder. It holds up no other
//! transaction.

use std::time::Duration;

use bytes::Bytes;
use sorcha_peer_core::Input;
use sorcha_peer_core::envelope::{Carried, Header};
use sorcha_peer_core::event::{Event, EvidenceKind, Verdict, Verifiable};
use sorcha_peer_core::message::{Message, Push, SyncContent, SyncRange};
use sorcha_peer_core::payload::{Coding, Payload};
use sorcha_peer_core::tree::Body;

use super::Network;

const SECOND: Duration = Duration::from_secs(1);

/// Corrupts a push in flight.
type Spoil = fn(&mut Push<Carried>);

fn with_header(push: &mut Push<Carried>, change: impl FnOnce(&mut Header)) {
    let mut header = push.envelope.header().clone();
    change(&mut header);
    let envelope = sorcha_peer_sim::seal::envelope(header, &Bytes::from_static(b"c"));
    push.envelope = envelope.into();
}

/// Runs two peers: the first accepts one transaction, and all its pushes are corrupted.
fn sent_spoilt(spoil: Spoil) -> Network {
    let mut network = Network::new(2);
    network.run_until(3 * SECOND, "they are linked", |network| network.linked() == [1, 1]);
    network.run_for(3 * SECOND);
    network.probe.tamper = Some(Box::new(move |from, _, frame| {
        if let (0, Message::Push(push)) = (from, &mut frame.message) {
            spoil(push);
        }
        true
    }));
    network.submit(0, 1, b"a body".to_vec());
    let id = network.accepted(0, 1);
    network.input(0, Input::AwaitHolders { token: 7, id, wanted: 1, wait: 20 * SECOND });
    network.run_for(30 * SECOND);
    network
}

#[test]
fn a_refused_transaction_is_not_acknowledged_as_held() {
    let spoils: [(&str, Spoil, EvidenceKind); 6] = [
        (
            "another body",
            |push| push.body = Some(Bytes::from_static(b"a bodY").into()),
            EvidenceKind::BadBody,
        ),
        (
            "a longer body",
            |push| push.body = Some(Bytes::from_static(b"a body.").into()),
            EvidenceKind::BadBody,
        ),
        ("no body at all", |push| push.body = Some(Bytes::new().into()), EvidenceKind::BadBody),
        ("a wrong length", |push| with_header(push, |header| header.body_bytes += 1), EvidenceKind::BadBody),
        (
            "another network",
            |push| with_header(push, |header| header.network = "another".into()),
            EvidenceKind::OtherNetwork,
        ),
        (
            "more than any body may have",
            |push| with_header(push, |header| header.body_bytes = u64::MAX),
            EvidenceKind::Protocol,
        ),
    ];
    for (what, spoil, expected) in spoils {
        let network = sent_spoilt(spoil);
        assert_eq!(network.machines[0].journal.holders_replies, [(7, 0)], "{what}");
        assert_eq!(network.machines[0].peer().view().status().outbox, 1, "{what}");
        let kinds: Vec<EvidenceKind> = network.machines[1]
            .journal
            .events
            .iter()
            .filter_map(|event| match event {
                Event::Evidence { kind, .. } => Some(*kind),
                _ => None,
            })
            .collect();
        assert!(!kinds.is_empty() && kinds.iter().all(|kind| *kind == expected), "{what}: {kinds:?}");
        assert!(
            network.machines[1].peer().view().bans().is_empty(),
            "{what}: one mistake is no reason for a ban"
        );
    }
}

#[test]
fn a_body_that_does_not_unpack_is_not_acknowledged_as_held() {
    let mut network = Network::new(2);
    network.run_until(3 * SECOND, "they are linked", |network| network.linked() == [1, 1]);
    network.probe.tamper = Some(Box::new(|from, _, frame| {
        if let (0, Message::Push(push)) = (from, &frame.message) {
            // The form in which `sorcha-peer-wire` reports it.
            let id = push.envelope.id();
            let detail = "they make 3".to_owned();
            frame.message = Message::Garbled { id, chunk: None, detail };
        }
        true
    }));
    let body =
        Payload::packed(Bytes::from_static(b"a body"), Coding::Lz4Block, Bytes::from_static(b"no block"));
    network.submit_with(0, 1, Body::of(body), "");
    network.run_for(30 * SECOND);
    assert_eq!(network.machines[0].peer().view().status().outbox, 1);
}

#[test]
fn a_frame_that_is_not_understood_is_not_acknowledged() {
    let mut network = Network::new(2);
    network.run_until(3 * SECOND, "they are linked", |network| network.linked() == [1, 1]);
    network.run_for(3 * SECOND);
    let acknowledged = std::rc::Rc::new(std::cell::Cell::new(false));
    let seen = acknowledged.clone();
    let mut number = None;
    network.probe.tamper = Some(Box::new(move |from, _, frame| {
        if let (0, Message::Push(_)) = (from, &frame.message) {
            // A later version's kind of frame.
            frame.message = Message::Unknown;
            number = Some(frame.sequence);
        } else if let (1, Some(number)) = (from, number) {
            let behind = frame.ack.checked_sub(number);
            let is_acknowledged = behind == Some(0)
                || behind.is_some_and(|behind| {
                    (1..=64).contains(&behind) && frame.ack_bits >> (behind - 1) & 1 == 1
                });
            seen.set(seen.get() || is_acknowledged);
        }
        true
    }));
    network.submit(0, 1, b"a body".to_vec());
    network.run_for(SECOND / 4);
    assert!(!acknowledged.get());
}

/// The first peer holds `count` transactions of one byte and then 20 of two bytes. The second one is empty
/// and stopped.
fn with_history(count: u64) -> Network {
    let mut network = Network::new(2);
    network.kill(1);
    for token in 0..count + 20 {
        network.submit(0, token, vec![0; if token < count { 1 } else { 2 }]);
        network.run_for(SECOND / 1000);
    }
    // Only reconciliation spreads them.
    network.kill(0);
    network.machines[0].disk.store.outbox.clear();
    network.start(0);
    network
}

#[test]
fn untrusted_transactions_hold_up_no_others_and_are_not_listed_again_and_again() {
    let mut network = with_history(4_000);
    network.probe.verdict = Some(|item| match item {
        Verifiable::Envelope(envelope) if envelope.header().body_bytes == 1 => Verdict::untrusted("revoked"),
        _ => Verdict::Valid,
    });
    network.start(1);
    let caught_up = |network: &Network| network.machines[1].peer().view().status().caught_up;
    network.run_until(10 * SECOND, "it has caught up", caught_up);
    assert_eq!(network.machines[1].disk.store.transactions.len(), 20);

    network.probe.sent.clear();
    network.run_for(60 * SECOND);
    let refused = network.accepted(0, 2_500);
    let is_listed =
        |range: &SyncRange| matches!(&range.content, SyncContent::Ids(ids) if ids.contains(&refused));
    assert!(
        !network
            .probe
            .sent
            .iter()
            .any(|(.., sent)| matches!(sent, Message::Sync(sync) if sync.ranges.iter().any(is_listed)))
    );

    let until = network.elapsed() + 700 * SECOND;
    network.run_until(710 * SECOND, "the refusals have expired", |network| {
        assert!(caught_up(network));
        network.elapsed() >= until
    });
}

#[test]
fn transactions_that_are_listed_and_never_delivered_hold_up_no_others() {
    let mut network = with_history(1_500);
    let delivered: Vec<_> = (1_500..1_520).map(|token| network.accepted(0, token)).collect();
    network.probe.tamper = Some(Box::new(move |_, _, frame| {
        if let Message::Sync(sync) = &mut frame.message {
            sync.want.retain(|id| delivered.contains(id));
        }
        !matches!(frame.message, Message::Fetch { .. })
    }));
    network.start(1);
    network.run_until(120 * SECOND, "the others arrive", |network| {
        network.machines[1].disk.store.transactions.len() == 20
    });
    assert!(!network.machines[1].peer().view().status().caught_up);
}
