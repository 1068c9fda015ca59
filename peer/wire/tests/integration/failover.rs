//! Tests the encoding of the cursor state that peers exchange and store for failover.

use bytes::Bytes;
use prost::Message as _;
use sorcha_peer_core::register::RegisterId;
use sorcha_peer_core::sequence::{Series, Stream};
use sorcha_peer_core::types::{PeerId, TxId, WallTime};
use sorcha_peer_cursors::failover::{
    Claim, CursorIdentity, CursorReplica, ExchangeMessage, ParkedEntry, ParkedState, Phase, REASON_CHARS_MAX,
    RegisterLabel, Selection, SharedFilter,
};
use sorcha_peer_wire::{decode_replica, encode_replica, exchange_from_proto, exchange_to_proto};
use sorcha_proto::v1;

/// Has every kind of entry and of series.
fn replica() -> CursorReplica {
    let peer = PeerId::from_bytes([1; 32]);
    let register = RegisterId([2; 16]);
    let entry = |(number, state, private)| {
        let changed = WallTime::from_unix_ms(3);
        let reason = "ü".repeat(REASON_CHARS_MAX);
        (TxId::from_bytes([number; 32]), ParkedEntry { changed, state, attempts: 4, reason, private })
    };
    let entries = [
        (1, ParkedState::Parked, None),
        (2, ParkedState::Retrying, Some(register)),
        (3, ParkedState::Gone, None),
    ];
    let mut replica = CursorReplica {
        claim: Some(Claim { number: 5, server: peer }),
        filter: Some(SharedFilter { encoded: Bytes::from_static(b"filter"), private: vec![register] }),
        parked: entries.into_iter().map(entry).collect(),
        ..CursorReplica::empty(CursorIdentity { life: 6, started_unix_ms: 7 })
    };
    let labels = [(RegisterLabel::all(), None), (RegisterLabel::Name("a/b".to_owned()), Some(register))];
    replica.history.adopt(
        &Selection { labels: labels.into(), origins: [peer].into() },
        1,
        WallTime::from_unix_ms(2),
    );
    replica.history.adopt(&Selection::default(), 1 << 60, WallTime::from_unix_ms(3));
    for filter in replica.history.uses.values_mut() {
        filter.private_count = 2;
        filter.passed = 4;
    }
    for series in [Series::AllOpen, Series::Open(register), Series::Private(register)] {
        replica
            .first
            .acknowledged
            .add(Stream { incarnation: 8, origin: peer, series }, &[(1, 9), (11, u64::MAX)]);
        replica.first.missed.add(Stream { incarnation: 8, origin: peer, series }, &[(10, 10)]);
    }
    replica.add_numbers(replica.history.current_track(), &replica.first.clone());
    replica
}

fn message(phase: Phase) -> ExchangeMessage {
    ExchangeMessage {
        incarnation: 1,
        number: 2,
        receiver_incarnation: 3,
        stored: 4,
        phase,
        is_complete: true,
        in_use: vec![9],
        workers: vec![10],
        new_disk_age_ms: Some(11),
        updates: vec![
            ("shop/orders".to_owned(), replica()),
            ("shop/new".to_owned(), CursorReplica::default()),
        ],
    }
}

#[test]
fn a_message_is_the_same_after_encoding_and_decoding() {
    for message in [Phase::Starting, Phase::CatchingUp, Phase::Serving, Phase::Leaving].map(message) {
        let bytes = exchange_to_proto(&message).encode_to_vec();
        let decoded = v1::CursorExchange::decode(bytes.as_slice()).expect("protobuf");
        assert_eq!(exchange_from_proto(decoded).expect("valid"), message);
    }
}

#[test]
fn a_stored_replica_is_the_same_after_encoding_and_decoding() {
    let decoded = decode_replica(&encode_replica("shop/orders", &replica())).expect("valid");
    assert_eq!(decoded, ("shop/orders".to_owned(), replica()));
}

#[test]
fn a_year_of_daily_starts_is_stored_densely_and_an_earlier_release_reads_the_latest() {
    const DAY_MS: u64 = 86_400_000;
    let mut replica = replica();
    for till in 10..50 {
        let origin = PeerId::from_bytes([till; 32]);
        let series = Series::Private(RegisterId([till / 2; 16]));
        for day in 0..365 {
            let stream = Stream { incarnation: (20_000 + day) * DAY_MS, origin, series };
            replica.first.acknowledged.add(stream, &[(1, 200 + day)]);
            replica.first.missed.add(stream, &[(1_000, 1_001), (1_003, 1_003)]);
        }
    }
    let encoded = encode_replica("shop/orders", &replica);
    assert_eq!(decode_replica(&encoded).expect("valid").1, replica);
    let fields = v1::CursorUpdate::decode(encoded.as_slice()).expect("protobuf");
    assert_eq!(fields.acknowledged.len(), 8_192);
    assert_eq!(
        fields.acknowledged.iter().filter(|numbers| numbers.incarnation == 20_364 * DAY_MS).count(),
        40
    );
    let earlier_bytes: usize = fields.earlier_acknowledged.iter().map(prost::Message::encoded_len).sum();
    assert!(earlier_bytes < 10 * (40 * 365 - 8_192), "{earlier_bytes}");
}

#[test]
fn an_unknown_phase_serves_nothing_and_an_unknown_state_stays_parked() {
    let mut encoded = exchange_to_proto(&message(Phase::Serving));
    encoded.phase = 99;
    encoded.updates[0].parked.iter_mut().for_each(|entry| entry.state = 99);
    let decoded = exchange_from_proto(encoded).expect("valid");
    assert_eq!(decoded.phase, Phase::Starting);
    assert!(decoded.updates[0].1.parked.iter().all(|(_, entry)| entry.state == ParkedState::Parked));
}

#[test]
fn a_wrong_field_is_refused_by_name() {
    let check = |field: &str, change: fn(&mut v1::CursorUpdate)| {
        let mut encoded = exchange_to_proto(&message(Phase::Serving));
        change(&mut encoded.updates[0]);
        let error = exchange_from_proto(encoded).expect_err(field).to_string();
        assert!(error.contains(field), "{error}");
    };
    check("update.name", |update| update.name = "x".repeat(128));
    check("update.server", |update| update.server.truncate(31));
    check("parked.id", |update| update.parked[0].id.clear());
    check("parked.reason", |update| update.parked[0].reason.push('x'));
    check("numbers.origin", |update| update.acknowledged[0].origin.clear());
    check("numbers.register_id", |update| update.acknowledged[0].is_private = true);
}
