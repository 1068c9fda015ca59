//! Tests the frames and fields for registers: compatibility with older versions, size limits, and invalid
//! input.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use sorcha_peer_core::envelope::Header;
use sorcha_peer_core::headers::Headers;
use sorcha_peer_core::message::{Frame, Hello, Message, SyncBound};
use sorcha_peer_core::payload::Codings;
use sorcha_peer_core::register::OpenRegisters;
use sorcha_peer_core::types::{Hash, PeerId, WallTime, bounds};
use sorcha_peer_wire::{
    decode_frame, decode_header, encode_frame, encode_header, frame_from_proto, frame_to_proto,
};
use sorcha_proto::v1::frame::Body;
use sorcha_proto::{declaration, v1};
use sorcha_registers::{
    DECLARATION_BYTES_MAX, Declaration, Edit, EditError, RegisterId, Roles, SignedDeclaration,
    TransactionNumber, operator_uri,
};
use sorcha_stopwatch::Stopwatch;

const FOUNDER: &str = "spiffe://acme.example/net/alice";
const OWNER: Roles = Roles { is_writer: true, is_owner: true };
/// In the year 2100.
const NOW_MS: u64 = 4_102_444_800_000;

fn frame(message: Message) -> Frame {
    Frame { sequence: u64::MAX, ack: u64::MAX, ack_bits: u64::MAX, message }
}

fn read(body: Body) -> Result<Message, String> {
    let frame = frame_from_proto(v1::Frame { body: Some(body), ..v1::Frame::default() });
    frame.map(|frame| frame.message).map_err(|error| error.to_string())
}

fn zeros(bytes: usize) -> Bytes {
    vec![0; bytes].into()
}

fn hello(holds: OpenRegisters) -> Hello {
    Hello {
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
        holds,
        is_too_old: false,
        is_hub: false,
    }
}

fn hello_on_the_wire(holds: OpenRegisters) -> v1::Hello {
    let Some(Body::Hello(hello)) = frame_to_proto(&frame(Message::Hello(hello(holds)))).body else {
        panic!("not a Hello")
    };
    hello
}

fn private_header() -> v1::TransactionHeader {
    let header = Header {
        network: "net".into(),
        origin: PeerId::of_uri(FOUNDER),
        incarnation: 1,
        sequence: 1,
        register: "acme.example/orders".into(),
        private: Some(RegisterId([7; 16])),
        register_sequence: 0,
        shared_key: None,
        headers: Headers::default(),
        published: WallTime::from_unix_ms(1),
        body_bytes: 0,
        body_root: Hash::from_bytes([0; 32]),
    };
    v1::TransactionHeader::decode(encode_header(&header)).unwrap()
}

fn header_refusal(spoil: impl FnOnce(&mut v1::TransactionHeader)) -> String {
    let mut header = private_header();
    spoil(&mut header);
    decode_header(header.encode_to_vec().into()).unwrap_err().to_string()
}

#[test]
fn a_version_without_private_registers_refuses_a_private_header() {
    let refusal = header_refusal(|header| (header.private_id, header.private_name) = Default::default());
    assert!(refusal.ends_with("no control characters"), "{refusal}");
}

#[test]
fn a_private_header_that_an_older_version_would_spread_is_refused() {
    let refusal = header_refusal(|header| header.register = "orders".into());
    assert_eq!(refusal, "header.register is 'orders': U+0000 in a private register");
}

#[test]
fn id_and_name_in_a_private_header_are_checked() {
    assert_eq!(
        header_refusal(|header| header.private_id = zeros(15)),
        "header.private_id has 15 bytes, not 16"
    );
    assert_eq!(
        header_refusal(|header| header.private_name = "a".repeat(129)),
        "header.register is 129, more than 128"
    );
    assert!(header_refusal(|header| header.private_name = "a\nb".into()).ends_with("no control characters"));
}

#[test]
fn a_hello_that_lacks_a_required_frame_is_too_old() {
    let current = hello(OpenRegisters::All);
    for lacking in [35, 36, 37, 40, 43, 44, 48] {
        let mut proto = hello_on_the_wire(OpenRegisters::All);
        proto.extensions.retain(|number| *number != lacking);
        assert_eq!(
            read(Body::Hello(proto)),
            Ok(Message::Hello(Hello { is_too_old: true, ..current.clone() }))
        );
    }
    assert_eq!(read(Body::Hello(hello_on_the_wire(OpenRegisters::All))), Ok(Message::Hello(current)));
}

#[test]
fn frames_about_registers_fit_at_their_bounds() {
    let ids: Vec<RegisterId> =
        (0..bounds::REGISTERS_PER_FRAME_MAX).map(|number| RegisterId::of_open(&number.to_string())).collect();
    let entries = ids.iter().map(|id| (*id, u64::MAX)).collect();
    for message in [
        Message::Hello(hello(OpenRegisters::chosen(ids.clone()))),
        Message::RegisterDigest { sums: vec![u64::MAX; bounds::REGISTER_SUMS_MAX] },
        Message::RegisterList { ids: RegisterId::MIN..=RegisterId::MAX, entries },
        Message::RegisterDeclarations { declarations: Vec::new(), wanted: ids.clone(), refused: ids },
    ] {
        let frame = frame(message);
        assert_eq!(decode_frame(encode_frame(&frame)), Ok(frame));
    }
}

#[test]
fn a_register_field_beyond_its_bound_is_refused_by_name() {
    let digest = |sums| Body::RegisterDigest(v1::RegisterDigest { sums: vec![0; sums] });
    let list = |first, last, entries| {
        Body::RegisterList(v1::RegisterList {
            first: zeros(first),
            last: zeros(last),
            entries: zeros(entries),
        })
    };
    let ask = |wanted, refused| {
        let wanted = zeros(wanted);
        let refused = zeros(refused);
        Body::RegisterDeclarations(v1::RegisterDeclarations { declarations: Vec::new(), wanted, refused })
    };
    let chosen = |bytes| {
        let chosen = Some(v1::ChosenRegisters { ids: zeros(bytes), keeps_nothing: false });
        Body::Hello(v1::Hello { chosen, ..hello_on_the_wire(OpenRegisters::All) })
    };
    let lower = v1::SyncBound { register: zeros(15), ..v1::SyncBound::default() };
    for (body, expected) in [
        (digest(0), "register_digest.sums is '0 sums'"),
        (digest(3), "register_digest.sums is '3 sums'"),
        (digest(512), "register_digest.sums is '512 sums'"),
        (list(0, 16, 0), "register_list.first has 0 bytes, not 16"),
        (list(16, 17, 0), "register_list.last has 17 bytes, not 16"),
        (list(16, 16, 25), "register_list.entries has 25 bytes, no multiple of 24"),
        (list(16, 16, 24 * 1025), "register_list.entries is 1025, more than 1024"),
        (ask(16 * 1025, 0), "register_declarations.wanted is 1025, more than 1024"),
        (ask(0, 17), "register_declarations.refused has 17 bytes, no multiple of 16"),
        (chosen(16 * 1025), "hello.chosen.ids is 1025, more than 1024"),
        (chosen(1), "hello.chosen.ids has 1 bytes, no multiple of 16"),
        (Body::Sync(v1::Sync { scope: 3, ..v1::Sync::default() }), "sync.scope is '3'"),
        (sync_of(lower.clone(), lower), "has 15 bytes, not 16"),
    ] {
        let refusal = read(body).expect_err(expected);
        assert!(refusal.contains(expected), "{refusal}");
    }
}

fn sync_of(lower: v1::SyncBound, upper: v1::SyncBound) -> Body {
    let range = v1::SyncRange { lower: Some(lower), upper: Some(upper), content: None };
    Body::Sync(v1::Sync { ranges: vec![range], ..v1::Sync::default() })
}

#[test]
fn the_range_over_everything_of_an_older_version_covers_all_registers() {
    let end =
        v1::SyncBound { published_unix_ms: u64::MAX, id: vec![0xff; 32].into(), register: Bytes::new() };
    let Ok(Message::Sync(sync)) = read(sync_of(v1::SyncBound::default(), end.clone())) else {
        panic!("not a Sync")
    };
    assert_eq!((sync.ranges[0].lower, sync.ranges[0].upper), (SyncBound::MIN, SyncBound::MAX));
    let Some(Body::Sync(sent)) = frame_to_proto(&frame(Message::Sync(sync))).body else {
        panic!("not a Sync")
    };
    assert_eq!(sent.ranges[0].upper, Some(end));
}

fn small_declaration() -> v1::Declaration {
    let edit = Edit { members: [(FOUNDER.to_owned(), OWNER)].into(), ..Edit::default() };
    let founded = Declaration::founded("net", "acme.example/orders", FOUNDER, [1; 16]);
    v1::Declaration::decode(declaration::encode(&founded.edited(&edit, FOUNDER, NOW_MS).unwrap())).unwrap()
}

fn declare(signed: v1::SignedDeclaration) -> Result<Message, String> {
    read(Body::RegisterDeclarations(v1::RegisterDeclarations {
        declarations: vec![signed],
        ..Default::default()
    }))
}

fn unsigned(declaration: impl Into<Bytes>) -> v1::SignedDeclaration {
    v1::SignedDeclaration { declaration: declaration.into(), ..Default::default() }
}

#[test]
fn a_malformed_declaration_is_refused() {
    let spoilt = |spoil: fn(&mut v1::Declaration)| {
        let mut proto = small_declaration();
        spoil(&mut proto);
        unsigned(proto.encode_to_vec())
    };
    for (signed, expected) in [
        (unsigned(vec![0xff; 9]), "not a valid protobuf message"),
        (unsigned(zeros(DECLARATION_BYTES_MAX + 1)), "more than 55296"),
        (v1::SignedDeclaration { signature: zeros(129), ..spoilt(|_| {}) }, "signature has 129 bytes"),
        (v1::SignedDeclaration { certificate: zeros(8193), ..spoilt(|_| {}) }, "certificate has 8193 bytes"),
        (spoilt(|proto| proto.signer = 1), "refers to URI 1, but lists only 1"),
        (spoilt(|proto| proto.history[0].by = u32::MAX), "refers to URI 4294967295"),
        (spoilt(|proto| proto.history[0].role = -1), "unknown role -1"),
        (spoilt(|proto| proto.history[0].role = 3), "unknown role 3"),
        (spoilt(|proto| proto.nonce = zeros(15)), "nonce is not 16 bytes long"),
        (spoilt(|proto| proto.history.reverse()), "not sorted"),
    ] {
        let refusal = declare(signed).expect_err(expected);
        assert!(refusal.contains(expected), "{refusal}");
    }
}

#[test]
fn fields_of_a_later_version_stay_in_a_declaration() {
    // Field 40 (varint).
    let later = [small_declaration().encode_to_vec(), vec![0xc0, 0x02, 0x05]].concat();
    let Ok(Message::RegisterDeclarations { declarations, .. }) = declare(unsigned(later.clone())) else {
        panic!("not tolerated")
    };
    assert_eq!(declaration::to_proto(&declarations[0]).declaration, later);
}

#[test]
fn many_changes_of_one_long_uri_are_refused_quickly() {
    let mut proto = small_declaration();
    proto.uris[0].push_str(&"a".repeat(27_000));
    proto.history = vec![v1::RoleChange::default(); 13_000];
    let began = Stopwatch::start();
    assert!(declare(unsigned(proto.encode_to_vec())).unwrap_err().contains("SPIFFE URI"));
    assert!(began.elapsed_without_load() < Duration::from_secs(2), "{:?}", began.elapsed());
}

#[test]
fn the_largest_declaration_fits_a_frame_after_every_role_is_removed() {
    let long_domain = "d".repeat(126);
    let long_network = "n".repeat(63);
    for (domain, network, name_bytes) in [("d", "n", 1), (&long_domain[..], &long_network[..], 253)] {
        for is_of_operator in [true, false] {
            let uri = |number: usize| format!("spiffe://{domain}/{network}/{number:0name_bytes$}");
            // The founder sorts last, so that its index is as long as any.
            let peer = format!("spiffe://{domain}/{network}/z");
            let founder = if is_of_operator { operator_uri(domain, network) } else { peer };
            let mut founded = Declaration::founded(network, &format!("{domain}/r"), &founder, [1; 16]);
            let mut least = Edit { retention_age_ms: Some(u64::MAX), ..Edit::default() };
            least.members.extend((!is_of_operator).then(|| (founder.clone(), OWNER)));
            founded =
                Declaration { number: u32::MAX - 2, ..founded.edited(&least, &founder, NOW_MS).unwrap() };
            let with = |members: usize| {
                let mut edit = least.clone();
                let roles = Roles { is_writer: true, is_owner: !is_of_operator };
                edit.members.extend((0..members).map(|number| (uri(number), roles)));
                founded.edited(&edit, &founder, NOW_MS)
            };
            let counts: Vec<usize> = (1..2000).collect();
            let most = counts.partition_point(|members| with(*members).is_ok());
            assert!(most > 70 && matches!(with(most + 1), Err(EditError::Full { .. })), "{most}");

            let last_numbers = (0..most).map(|number| (uri(number), TransactionNumber::MAX)).collect();
            let removal = Edit { last_numbers, ..least.clone() };
            let emptied = with(most).unwrap().edited(&removal, &founder, NOW_MS).unwrap();
            let concurrent_removals = emptied.concurrent_removals.as_ref().map(|_| (0..32).collect());
            let emptied = Declaration { concurrent_removals, expired_before_unix_ms: NOW_MS, ..emptied };
            let signed = declaration::encode(&emptied);
            assert!(signed.len() <= DECLARATION_BYTES_MAX, "{} bytes for {most} members", signed.len());
            let signature = zeros(128);
            let certificate = zeros(bounds::CERTIFICATE_BYTES_MAX);
            let signed = SignedDeclaration { declaration: Arc::new(emptied), signed, signature, certificate };
            let declarations = vec![Arc::new(signed)];
            let wanted = Vec::new();
            let refused = Vec::new();
            let frame = frame(Message::RegisterDeclarations { declarations, wanted, refused });
            assert_eq!(decode_frame(encode_frame(&frame)), Ok(frame));
        }
    }
}
