//! The test vectors about registers: ids, declarations and their digests, headers and frames.

use std::sync::Arc;

use bytes::Bytes;
use serde_json::{Value, json};
use sorcha_peer_core::envelope::Header;
use sorcha_peer_core::message::{
    Fingerprint, Frame, Hello, Message, Sync, SyncBound, SyncContent, SyncRange,
};
use sorcha_peer_core::payload::Codings;
use sorcha_peer_core::register::{OpenRegisters, Scope};
use sorcha_peer_core::types::{TxId, WallTime};
use sorcha_peer_wire::{decode_frame, decode_header, encode_frame, encode_header};
use sorcha_proto::declaration;
use sorcha_registers::{Declaration, Edit, RegisterId, Roles, SignedDeclaration, TransactionNumber};

use super::{URI, bytes, header, hello, signed, support};

const NAME: &str = "acme.example/orders";
const NONCE: [u8; 16] = [0x5a; 16];
const SECOND_OWNER: &str = "spiffe://acme.example/payments/peers-1";
const PARTNER: &str = "spiffe://partner.example/payments/paris";
const NOW_MS: u64 = 1_700_000_000_000;

fn private_id() -> RegisterId {
    RegisterId::of_private(NAME, URI, &NONCE)
}

fn declarations() -> [(&'static str, Declaration); 3] {
    let owner = Roles { is_writer: true, is_owner: true };
    let writer = Roles { is_writer: true, is_owner: false };
    let mut edit = Edit::default();
    edit.members.extend([(URI.to_owned(), owner), (PARTNER.to_owned(), writer)]);
    let first = Declaration::founded("payments", NAME, URI, NONCE).edited(&edit, URI, NOW_MS).unwrap();
    edit.members.insert(SECOND_OWNER.to_owned(), owner);
    edit.retention_age_ms = Some(86_400_000);
    let second = first.edited(&edit, URI, NOW_MS + 1000).unwrap();
    edit.members.remove(PARTNER);
    edit.last_numbers.insert(PARTNER.to_owned(), TransactionNumber { incarnation: 3, sequence: 17 });
    let third = second.edited(&edit, SECOND_OWNER, NOW_MS + 2000).unwrap();
    // The vectors leave out this optional field.
    let [first, second, third] =
        [first, second, third].map(|one| Declaration { concurrent_removals: None, ..one });
    [
        ("peers-0 founds the register, with paris as a writer", first),
        ("peers-0 adds the owner peers-1 and sets a retention of one day", second),
        ("peers-1 removes paris, whose last valid transaction is 17 of incarnation 3", third),
    ]
}

fn headers() -> [(&'static str, Header); 2] {
    [
        ("private_header", Header { register: NAME.into(), private: Some(private_id()), ..header() }),
        ("numbered_header", Header { register_sequence: 7, ..header() }),
    ]
}

fn frames() -> Vec<(&'static str, Frame)> {
    let id = private_id();
    let open = header().register_id();
    let [.., (_, latest)] = declarations();
    let digest = latest.digest();
    let mut sums = vec![0; 2];
    sums[usize::from(id.0[0] / 128)] = digest;
    let latest = SignedDeclaration {
        signed: declaration::encode(&latest),
        declaration: Arc::new(latest),
        signature: Bytes::new(),
        certificate: signed("/origin/certificate"),
    };
    let greet = |holds| Message::Hello(Hello { holds, ..hello(Codings::ALL, true) });
    let declare =
        |declarations, wanted, refused| Message::RegisterDeclarations { declarations, wanted, refused };
    let sync = |scope, register| {
        let lower = SyncBound { register, ..SyncBound::MIN };
        let content = SyncContent::Fingerprint(Fingerprint::default());
        Message::Sync(Sync {
            round: 9,
            ranges: vec![SyncRange { lower, upper: SyncBound::MAX, content }],
            scope,
            floor: WallTime::from_unix_ms(NOW_MS),
            want: Vec::new(),
            opening: true,
            partial: false,
        })
    };
    let all = RegisterId::MIN..=RegisterId::MAX;
    let messages = [
        ("hello", greet(OpenRegisters::All)),
        ("register_declarations", declare(vec![Arc::new(latest)], Vec::new(), Vec::new())),
        ("register_digest", Message::RegisterDigest { sums }),
        ("register_list", Message::RegisterList { ids: all, entries: vec![(id, digest)] }),
        ("register_wanted", declare(Vec::new(), vec![id], Vec::new())),
        ("register_refused", declare(Vec::new(), Vec::new(), vec![id])),
        ("sync_private", sync(Scope::Private, id)),
        ("sync_chosen", sync(Scope::Chosen, open)),
        ("hello_chosen", greet(OpenRegisters::chosen([open]))),
    ];
    let frame = |(name, message): (_, Message)| {
        let sequence = u64::from(matches!(message, Message::Hello(_) | Message::Sync(_)));
        (name, Frame { sequence, ack: 0, ack_bits: 0, message })
    };
    messages.into_iter().map(frame).collect()
}

fn value() -> Value {
    let declarations = declarations().map(|(what, declaration)| {
        json!({
            "what": what,
            "declaration": hex::encode(declaration::encode(&declaration)),
            "digest": hex::encode(declaration.digest().to_be_bytes()),
        })
    });
    let frame = |(name, frame)| json!({"name": name, "frame": hex::encode(encode_frame(&frame))});
    let mut file = json!({
        "about": "An open and a private register. Each declaration contains the one before it. The headers are that of \
                  transaction.json, in the private register and with register_sequence 7. The frames are about these two \
                  registers and the last declaration, whose signature is left out.",
        "open": {"label": header().register, "id": header().register_id().to_string()},
        "private": {"name": NAME, "founder": URI, "nonce": hex::encode(NONCE), "id": private_id().to_string()},
        "declarations": declarations,
        "frames": frames().into_iter().map(frame).collect::<Vec<_>>(),
    });
    for (name, header) in headers() {
        let signed = encode_header(&header);
        file[name] = json!({"header": hex::encode(&signed), "id": TxId::of_header(&signed).to_string()});
    }
    file
}

#[test]
fn this_version_writes_and_reads_the_vectors_of_registers() {
    support::check("registers", &value());
    let file = support::read("registers").expect("the vectors are there");
    for (name, header) in headers() {
        assert_eq!(decode_header(bytes(&file[name]["header"])), Ok(header), "{name}");
    }
    for (at, (name, frame)) in frames().into_iter().enumerate() {
        assert_eq!(decode_frame(bytes(&file["frames"][at]["frame"])), Ok(frame), "{name}");
    }
}
