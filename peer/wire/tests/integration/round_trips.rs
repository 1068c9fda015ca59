//! Tests that every encoded value decodes to the same value, and that arbitrary bytes never make a decoder
//! panic.
//! Size: one generator for each type of the protocol, which build on each other.

use std::sync::Arc;

use bytes::Bytes;
use proptest::prelude::*;
use prost::Message as _;
use sorcha_peer_core::chunk_set::ChunkSet;
use sorcha_peer_core::envelope::{Carried, Envelope, Header, Record, Referring, SignedRecord};
use sorcha_peer_core::headers::Headers;
use sorcha_peer_core::keeping::Keeping;
use sorcha_peer_core::message::{
    Fingerprint, Frame, GoodbyeReason, Hello, Marks, Message, Missing, PingNotice, Push, Sync, SyncBound,
    SyncContent, SyncRange,
};
use sorcha_peer_core::payload::{Codings, Payload};
use sorcha_peer_core::register::{OpenRegisters, RegisterId, Scope};
use sorcha_peer_core::site::SiteId;
use sorcha_peer_core::types::{Address, Hash, NodeId, PeerId, TxId, WallTime, bounds};
use sorcha_peer_wire::{
    decode_frame, decode_header, decode_record_bytes, encode_frame, encode_header, encode_record,
    encode_record_bytes, frame_from_proto, frame_len, frame_to_proto, pack,
};

static NOTICES: [PingNotice; 3] = [PingNotice::Watch, PingNotice::Unwatch, PingNotice::Alarm];

fn id() -> impl Strategy<Value = TxId> {
    any::<[u8; 32]>().prop_map(TxId::from_bytes)
}

fn register_id() -> impl Strategy<Value = RegisterId> {
    any::<[u8; 16]>().prop_map(RegisterId)
}

fn register_ids() -> impl Strategy<Value = Vec<RegisterId>> {
    proptest::collection::vec(register_id(), 0..5)
}

fn holds() -> impl Strategy<Value = OpenRegisters> {
    prop_oneof![Just(OpenRegisters::All), register_ids().prop_map(OpenRegisters::chosen)]
}

fn marks() -> impl Strategy<Value = Marks> {
    let marks = proptest::collection::vec(any::<[u8; 8]>(), 0..5);
    (0..=bounds::PART_BITS_MAX, any::<u32>(), marks).prop_map(|(part_bits, part, marks)| Marks {
        part_bits,
        part: part & ((1 << part_bits) - 1),
        marks,
    })
}

fn ids() -> impl Strategy<Value = Vec<TxId>> {
    proptest::collection::vec(id(), 0..5)
}

fn bytes(max: usize) -> impl Strategy<Value = Bytes> {
    proptest::collection::vec(any::<u8>(), 0..max).prop_map(Bytes::from)
}

fn header() -> impl Strategy<Value = Header> {
    (
        "[a-z]{1,20}",
        any::<[u8; 32]>(),
        any::<u64>(),
        1..u64::MAX,
        ("[a-zé/]{0,40}", proptest::option::of(register_id()), any::<u64>()),
        any::<u64>(),
        0..1000_u64,
        any::<[u8; 32]>(),
    )
        .prop_map(|(network, origin, incarnation, sequence, register, published, body_bytes, root)| {
            let (register, private, register_sequence) = register;
            Header {
                network,
                origin: PeerId::from_bytes(origin),
                incarnation,
                sequence,
                register,
                private,
                register_sequence,
                shared_key: None,
                headers: Headers::default(),
                published: WallTime::from_unix_ms(published),
                body_bytes,
                body_root: Hash::from_bytes(root),
            }
        })
}

/// Repetitive bytes, like text; in some cases packed, if that saves enough.
fn payload(max: usize) -> impl Strategy<Value = Payload> {
    (proptest::collection::vec(any::<u8>(), 1..40), 0..max, any::<bool>()).prop_map(
        |(pattern, length, packs)| {
            let plain: Bytes = pattern.iter().copied().cycle().take(length).collect();
            if packs { pack(plain) } else { plain.into() }
        },
    )
}

/// An envelope with its certificate or a reference to it, and an optional body whose length matches the
/// header.
fn with_body() -> impl Strategy<Value = (Carried, Option<Payload>)> {
    let certificate = prop_oneof![bytes(600).prop_map(Ok), any::<[u8; 32]>().prop_map(Err)];
    let parts = (header(), bytes(72), certificate, proptest::option::of(payload(4096)));
    parts.prop_map(|(mut header, signature, certificate, body)| {
        header.body_bytes = body.as_ref().map_or(header.body_bytes, |body| body.len() as u64);
        let signed = encode_header(&header);
        let carried = match certificate {
            Ok(none) if none.is_empty() => Err([0; 32]),
            other => other,
        };
        let carried = match carried {
            Ok(certificate) => Arc::new(Envelope::new(header, signed, signature, certificate)).into(),
            Err(digest) => {
                Carried::Referring(Referring::new(header, signed, signature, Hash::from_bytes(digest)))
            }
        };
        (carried, body)
    })
}

fn record() -> impl Strategy<Value = Arc<SignedRecord>> {
    (
        "spiffe://[a-z]{1,9}/[a-z]{1,9}/[a-z]{1,9}",
        any::<u64>(),
        any::<u64>(),
        proptest::collection::vec("[a-z]{1,20}:[1-9][0-9]{0,3}", 0..8),
        "[a-z]{0,20}",
        any::<bool>(),
        bytes(72),
        bytes(600),
    )
        .prop_map(|(uri, incarnation, sequence, addresses, site, leaving, signature, certificate)| {
            let is_partial = sequence.is_multiple_of(2);
            let keeping = (!sequence.is_multiple_of(3)).then(|| Keeping {
                age: is_partial.then(|| std::time::Duration::from_secs(incarnation)),
                bytes: incarnation.is_multiple_of(2).then_some(sequence),
                private_age: leaving.then(|| std::time::Duration::from_secs(sequence)),
                is_volatile: leaving,
                is_draining: is_partial,
            });
            let record = Record {
                uri,
                incarnation,
                sequence,
                addresses: addresses.into_iter().map(Address::new).collect(),
                zone: site.chars().rev().collect(),
                node: NodeId::of_name(&site),
                site,
                leaving,
                software: "sorcha-peer/0.1".to_owned(),
                is_partial,
                is_partly_reachable: leaving,
                keeping,
            };
            let signed = encode_record(&record);
            Arc::new(SignedRecord { peer: record.peer(), record, signed, signature, certificate })
        })
}

fn range() -> impl Strategy<Value = SyncRange> {
    let bound = || {
        let register = prop_oneof![Just(RegisterId::MIN), Just(RegisterId::MAX), register_id()];
        (register, any::<u64>(), any::<[u8; 32]>(), 0..=32_usize).prop_map(
            |(register, published, mut id, used)| {
                id[used..].fill(0);
                SyncBound { register, published: WallTime::from_unix_ms(published), id }
            },
        )
    };
    let content = prop_oneof![
        (any::<u64>(), any::<[u8; 32]>())
            .prop_map(|(count, sum)| SyncContent::Fingerprint(Fingerprint { count, sum })),
        ids().prop_map(SyncContent::Ids),
    ];
    (bound(), bound(), content).prop_map(|(one, two, content)| SyncRange {
        lower: one.min(two),
        upper: one.max(two),
        content,
    })
}

fn message() -> impl Strategy<Value = Message> {
    let rows = || (0..10_u32).prop_map(|power| 1 << power);
    let shorts = || proptest::collection::vec(any::<[u8; 8]>(), 0..5);
    let reasons = [
        GoodbyeReason::Unspecified,
        GoodbyeReason::Shutdown,
        GoodbyeReason::Duplicate,
        GoodbyeReason::Incompatible,
        GoodbyeReason::Full,
        GoodbyeReason::Banned,
        GoodbyeReason::OneSelf,
        GoodbyeReason::Unused,
    ];
    prop_oneof![
        (
            any::<u32>(),
            any::<u32>(),
            "[a-z]{1,20}",
            any::<u64>(),
            any::<[u8; 16]>(),
            any::<u64>(),
            rows(),
            proptest::option::of(record()),
            holds()
        )
            .prop_map(
                |(version, version_min, network, incarnation, session, number, rows, record, holds)| {
                    Message::Hello(Hello {
                        version,
                        version_min,
                        network,
                        incarnation,
                        session,
                        rows,
                        record,
                        keeps_nothing: incarnation.is_multiple_of(2),
                        codings: if number.is_multiple_of(2) { Codings::ALL } else { Codings::NONE },
                        references: number.is_multiple_of(3),
                        offers: number.is_multiple_of(5),
                        traversal: number.is_multiple_of(5),
                        holds,
                        is_too_old: number.is_multiple_of(7),
                        is_hub: number.is_multiple_of(13),
                    })
                }
            ),
        Just(Message::Ack),
        (any::<(u64, u64)>(), proptest::option::of(proptest::sample::select(&NOTICES[..])))
            .prop_map(|((nonce, members), notice)| Message::Ping { nonce, members, notice }),
        any::<(u64, u64, u64, u64)>().prop_map(|(nonce, members, clock, transactions)| Message::Pong {
            nonce,
            members,
            clock: (clock % 4 > 0).then(|| WallTime::from_unix_ms(clock)),
            transactions,
        }),
        (proptest::sample::select(reasons.to_vec()), "[ -~]{0,60}")
            .prop_map(|(reason, detail)| Message::Goodbye { reason, detail }),
        (
            with_body(),
            rows(),
            any::<bool>(),
            any::<u32>(),
            any::<bool>(),
            proptest::collection::vec(any::<u32>(), 0..3)
        )
            .prop_map(|((envelope, body), rows, head, hops, chunks_follow, sites)| {
                let onward = sites.into_iter().map(SiteId).collect();
                Message::Push(Push { envelope, body, rows, head, hops, chunks_follow, onward })
            }),
        (any::<u64>(), shorts()).prop_map(|(salt, short_ids)| Message::Announce { salt, short_ids }),
        (ids(), any::<u64>(), shorts(), any::<bool>())
            .prop_map(|(ids, salt, short_ids, whole)| { Message::Fetch { ids, salt, short_ids, whole } }),
        (id(), any::<u32>(), 0..=64_u32).prop_map(|(id, first, count)| Message::ChunkRequest {
            id,
            first,
            count
        }),
        (id(), any::<u32>(), payload(16 * 1024), proptest::collection::vec(any::<[u8; 32]>(), 0..15))
            .prop_map(|(id, index, data, proof)| {
                let proof = proof.into_iter().map(Hash::from_bytes).collect();
                Message::Chunk { id, index, data, proof }
            }),
        (id(), proptest::collection::vec(any::<u8>(), 0..=2048))
            .prop_map(|(id, chunks)| Message::ChunkOffer { id, chunks: ChunkSet(chunks) }),
        ids().prop_map(|ids| Message::Unavailable { ids }),
        ids().prop_map(|ids| Message::HoldsRequest { ids }),
        ids().prop_map(|ids| Message::Holds { ids }),
        (any::<u32>(), proptest::option::of(any::<[u8; 32]>()), proptest::option::of(marks())).prop_map(
            |(limit, digest, known)| {
                let digest = digest.map_or_else(Bytes::new, |digest| Bytes::copy_from_slice(&digest));
                Message::RecordsRequest { limit, digest, known }
            }
        ),
        (proptest::collection::vec(record(), 0..3), any::<(bool, bool)>())
            .prop_map(|(records, (news, routed))| Message::Records { records, news, routed }),
        proptest::collection::vec((any::<[u8; 32]>(), any::<u64>(), any::<u64>()), 0..5).prop_map(|peers| {
            let missing = |(peer, incarnation, sequence)| Missing {
                peer: PeerId::from_bytes(peer),
                incarnation,
                sequence,
            };
            Message::Missed { peers: peers.into_iter().map(missing).collect() }
        }),
        (any::<u64>(), proptest::collection::vec(range(), 0..4), any::<u64>(), ids(), any::<bool>())
            .prop_map(|(round, ranges, floor, want, opening)| {
                let floor = WallTime::from_unix_ms(floor);
                Message::Sync(Sync {
                    round,
                    ranges,
                    scope: [Scope::Open, Scope::Chosen, Scope::Private][(round % 3) as usize],
                    floor,
                    want,
                    opening,
                    partial: !opening,
                })
            }),
        (0..=8_u32, any::<u64>())
            .prop_map(|(bits, sum)| Message::RegisterDigest { sums: vec![sum; 1 << bits] }),
        (register_id(), register_id(), proptest::collection::vec((register_id(), any::<u64>()), 0..5))
            .prop_map(|(first, last, entries)| Message::RegisterList { ids: first..=last, entries }),
        (register_ids(), register_ids()).prop_map(|(wanted, refused)| Message::RegisterDeclarations {
            declarations: Vec::new(),
            wanted,
            refused
        }),
        Just(Message::WitnessedDeclarations { declarations: Vec::new() }),
        Just(Message::Unknown),
    ]
}

proptest! {
    #[test]
    fn every_frame_survives_the_wire(sequence: u64, ack: u64, ack_bits: u64, message in message()) {
        let frame = Frame { sequence, ack, ack_bits, message };
        let bytes = encode_frame(&frame);
        prop_assert_eq!(bytes.len(), frame_len(&frame));
        prop_assert_eq!(decode_frame(bytes), Ok(frame));
    }

    #[test]
    fn a_stored_record_comes_back(record in record()) {
        prop_assert_eq!(decode_record_bytes(encode_record_bytes(&record)), Ok((*record).clone()));
    }

    #[test]
    fn hostile_bytes_never_panic(noise in bytes(300), message in message(), at: usize, byte: u8) {
        let _ = decode_frame(noise.clone());
        let _ = decode_header(noise.clone());
        let _ = decode_record_bytes(noise);
        let mut bytes = encode_frame(&Frame { sequence: 1, ack: 2, ack_bits: 3, message }).to_vec();
        let length = bytes.len();
        bytes[at % length] = byte;
        let _ = decode_frame(bytes.into());
    }
}

/// Checks that a frame with one invalid field is refused with the expected error.
fn check(spoil: impl FnOnce(&mut sorcha_proto::v1::frame::Body), message: Message, expected: &str) {
    let mut frame = frame_to_proto(&Frame { sequence: 1, ack: 0, ack_bits: 0, message });
    spoil(frame.body.as_mut().expect("a known body"));
    let error = frame_from_proto(frame).expect_err(expected);
    assert_eq!(error.to_string(), expected);
}

#[test]
fn a_field_beyond_its_bound_is_refused_by_name() {
    use sorcha_proto::v1::frame::Body;
    let announce = || Message::Announce { salt: 1, short_ids: Vec::new() };
    check(
        |body| {
            if let Body::Announce(announce) = body {
                announce.short_ids = vec![0; 9].into();
            }
        },
        announce(),
        "announce.short_ids has 9 bytes, no multiple of 8",
    );
    check(
        |body| {
            if let Body::Announce(announce) = body {
                announce.short_ids = vec![0; 8 * 1025].into();
            }
        },
        announce(),
        "announce.short_ids is 1025, more than 1024",
    );
    let offer = Message::ChunkOffer { id: TxId::from_bytes([1; 32]), chunks: ChunkSet(vec![0; 2049]) };
    check(|_| {}, offer, "chunk_offer.chunks is 2049, more than 2048");
    let request = Message::ChunkRequest { id: TxId::from_bytes([1; 32]), first: 0, count: 1 };
    check(
        |body| {
            if let Body::ChunkRequest(request) = body {
                request.count = 65;
            }
        },
        request.clone(),
        "chunk_request.count is 65, more than 64",
    );
    check(
        |body| {
            if let Body::ChunkRequest(request) = body {
                request.id = vec![0; 31].into();
            }
        },
        request,
        "chunk_request.id has 31 bytes, not 32",
    );
    let known = Some(Marks { part_bits: 3, part: 7, marks: Vec::new() });
    let asked = Message::RecordsRequest { limit: 0, digest: Bytes::new(), known };
    let marks = |change: fn(&mut sorcha_proto::v1::Marks)| {
        move |body: &mut Body| {
            if let Body::RecordsRequest(sorcha_proto::v1::RecordsRequest { known: Some(known), .. }) = body {
                change(known);
            }
        }
    };
    let rule = "at most 16 bits, of which the number has no more";
    let part = |value: &str| format!("records_request.known.part is '{value}': {rule}");
    check(marks(|known| known.part = 8), asked.clone(), &part("8 in 3 bits"));
    check(marks(|known| known.part_bits = 17), asked.clone(), &part("7 in 17 bits"));
    check(
        marks(|known| known.marks = vec![0; 8 * 4097].into()),
        asked,
        "records_request.known.marks is 4097, more than 4096",
    );
    let hello = Message::Hello(Hello {
        version: 1,
        version_min: 1,
        network: "net".into(),
        incarnation: 1,
        session: [0; 16],
        rows: 1,
        record: None,
        keeps_nothing: false,
        codings: Codings::NONE,
        references: false,
        offers: false,
        traversal: false,
        holds: OpenRegisters::All,
        is_too_old: false,
        is_hub: false,
    });
    check(
        |body| {
            if let Body::Hello(hello) = body {
                hello.rows = 3;
            }
        },
        hello,
        "hello.rows is '3': a row count is a power of two",
    );
}

fn record_at(address: &str) -> SignedRecord {
    let record = Record {
        uri: "spiffe://d/net/a".into(),
        incarnation: 1,
        sequence: 1,
        addresses: vec![Address::new("good:7450"), Address::new(address)],
        site: String::new(),
        leaving: false,
        software: String::new(),
        is_partial: false,
        is_partly_reachable: false,
        keeping: None,
        zone: String::new(),
        node: None,
    };
    let signed = encode_record(&record);
    let nothing = Bytes::new();
    SignedRecord { peer: record.peer(), record, signed, signature: nothing.clone(), certificate: nothing }
}

#[test]
fn a_record_with_an_undialable_address_is_refused_from_its_peer_and_skipped_from_others() {
    let good = Arc::new(record_at("[2001:db8::1]:7450"));
    for wrong in
        ["10.0.0.1", "peer.example.org", "10.0.0.1:0", "10.0.0.1:99999", "2001:db8::1:7450", "a b:7450"]
    {
        let bad = Arc::new(record_at(wrong));
        let error = decode_record_bytes(encode_record_bytes(&bad)).expect_err(wrong).to_string();
        assert!(error.starts_with(&format!("record.addresses is '{wrong}': ")), "{error}");
        let records = |records| Frame {
            sequence: 0,
            ack: 0,
            ack_bits: 0,
            message: Message::Records { records, news: true, routed: false },
        };
        let mixed = records(vec![good.clone(), bad, good.clone()]);
        assert_eq!(
            decode_frame(encode_frame(&mixed)),
            Ok(records(vec![good.clone(), good.clone()])),
            "{wrong}"
        );
    }
}

#[test]
fn a_range_of_a_later_kind_counts_as_different() {
    use sorcha_proto::v1::frame::Body;
    let lower = SyncBound::MIN;
    let upper = SyncBound::MAX;
    let range = SyncRange { lower, upper, content: SyncContent::Fingerprint(Fingerprint::default()) };
    let sync = Sync {
        round: 1,
        ranges: vec![range.clone(), range.clone()],
        scope: Scope::Open,
        floor: WallTime::default(),
        want: Vec::new(),
        opening: true,
        partial: false,
    };
    let frame = Frame { sequence: 1, ack: 0, ack_bits: 0, message: Message::Sync(sync.clone()) };
    let mut later = frame_to_proto(&frame);
    if let Some(Body::Sync(sync)) = &mut later.body {
        sync.ranges[1].content = None;
    }
    let ranges =
        vec![range.clone(), SyncRange { content: SyncContent::Fingerprint(Fingerprint::UNEQUAL), ..range }];
    let read = frame_from_proto(later).expect("tolerated").message;
    assert_eq!(read, Message::Sync(Sync { ranges, ..sync }));
}

#[test]
fn a_longer_frame_than_allowed_is_refused_unread() {
    let error = decode_frame(Bytes::from(vec![0; bounds::FRAME_BYTES_MAX + 1])).expect_err("too long");
    assert_eq!(error.to_string(), "frame is 65537, more than 65536");
}

#[test]
fn a_round_of_reconciliation_fits_into_a_frame_at_its_bounds() {
    let ids = |count: usize| -> Vec<TxId> {
        (0..count).map(|number| TxId::of_header(&number.to_le_bytes())).collect()
    };
    let bound = |ms| SyncBound { published: WallTime::from_unix_ms(ms), ..SyncBound::MAX };
    let range = |at: u64, content| SyncRange {
        lower: bound(u64::MAX - 99 + at),
        upper: bound(u64::MAX - 1),
        content,
    };
    let fingerprint = Fingerprint { count: u64::MAX, sum: [0xff; 32] };
    let mut ranges = vec![range(0, SyncContent::Ids(ids(bounds::SYNC_IDS_MAX)))];
    ranges.extend(
        (1..bounds::SYNC_RANGES_MAX as u64).map(|at| range(at, SyncContent::Fingerprint(fingerprint))),
    );
    let want = ids(bounds::IDS_PER_FRAME_MAX);
    let floor = WallTime::from_unix_ms(u64::MAX);
    let sync = |ranges| {
        let sync = Sync {
            round: u64::MAX,
            scope: Scope::Private,
            ranges,
            floor,
            want: want.clone(),
            opening: true,
            partial: true,
        };
        Frame { sequence: u64::MAX, ack: u64::MAX, ack_bits: u64::MAX, message: Message::Sync(sync) }
    };
    let bytes = encode_frame(&sync(ranges.clone()));
    assert!(bytes.len() <= bounds::FRAME_BYTES_MAX, "{} bytes", bytes.len());
    assert_eq!(decode_frame(bytes), Ok(sync(ranges.clone())));
    ranges[0].content = SyncContent::Ids(ids(bounds::SYNC_IDS_MAX + 1));
    assert!(decode_frame(encode_frame(&sync(ranges))).is_err());
}

#[test]
fn a_body_of_a_later_version_is_unknown_and_keeps_its_number() {
    // Field 63 of Frame, empty message: not known to this version.
    let mut bytes = sorcha_proto::v1::Frame { sequence: 7, ..Default::default() }.encode_to_vec();
    bytes.extend([0xfa, 0x03, 0x00]);
    let frame = decode_frame(bytes.into()).expect("tolerated");
    assert_eq!((frame.sequence, frame.message), (7, Message::Unknown));
}

#[test]
fn fields_of_a_later_version_survive_relaying() {
    let header = Header {
        network: "net".into(),
        origin: PeerId::of_uri("origin"),
        incarnation: 1,
        sequence: 1,
        register: String::new(),
        private: None,
        register_sequence: 0,
        shared_key: None,
        headers: Headers::default(),
        published: WallTime::from_unix_ms(1),
        body_bytes: 0,
        body_root: Hash::from_bytes([0; 32]),
    };
    let mut signed = encode_header(&header).to_vec();
    // Field 40 (varint) of TransactionHeader.
    signed.extend([0xc0, 0x02, 0x05]);
    let signed = Bytes::from(signed);
    let decoded = decode_header(signed.clone()).expect("tolerated");
    let envelope = Arc::new(Envelope::new(decoded, signed.clone(), Bytes::new(), Bytes::from_static(b"c")));
    let push = Push::plain(envelope.clone(), None, 1, 1);
    let frame = Frame { sequence: 1, ack: 0, ack_bits: 0, message: push.into() };
    let Message::Push(relayed) = decode_frame(encode_frame(&frame)).expect("a frame").message else {
        panic!("not a push")
    };
    assert_eq!((relayed.envelope.signed(), relayed.envelope.id()), (&signed, envelope.id()));
}
