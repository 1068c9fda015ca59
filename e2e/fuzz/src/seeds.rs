//! Seed inputs made from real data: the test vectors and the documentation's examples. They save the fuzzer
//! from discovering the format of a frame or a certificate.

use std::sync::Arc;

use bytes::Bytes;
use prost::Message as _;
use sorcha_peer_api::fuzzing::list_operations;
use sorcha_peer_core::erasure::{
    Confirmation, Confirmations, Erasure, ErasureMessage, ErasureSummary, SignedErasure,
};
use sorcha_peer_core::message::{Frame, Message};
use sorcha_peer_core::path::{PunchStep, TraversalMessage};
use sorcha_peer_core::register::RegisterId;
use sorcha_peer_core::sequence::{Series, Stream};
use sorcha_peer_core::types::{PeerId, TxId, WallTime};
use sorcha_peer_cursors::failover::{CursorReplica, ParkedEntry, ParkedState};
use sorcha_proto::v1;

use crate::attackers::step;
use crate::ingest;
use crate::script::Writer;
use crate::vectors::{FRAMES, GROUP, ODD, PACKED, RECORD, REGISTERS, SIGNATURES, TRANSACTION, bytes, list};
use crate::wire::pack_pushes;

/// The seeds of a target; none if short inputs are enough for it.
pub(crate) fn of(target: &str) -> Vec<Vec<u8>> {
    match target {
        "frames" => frames(),
        "signed" => signed(),
        "declarations" => declarations(),
        "batches" => batches(),
        "packed" => packed(),
        "pushes" => packed_pushes(),
        "trees" => trees(),
        "certificates" => certificates(),
        "pem" => pem(),
        "denied" => vec![
            b"ban peer-3 # a remark\nban 10.1.0.0/16\nban ::1\nrevoke peer-4\nrevoke peer-4 2026-12-17T10:00:00Z\n"
                .to_vec(),
        ],
        "configuration" => configuration(),
        "manifest" => manifests(),
        "core" => sessions(),
        "signatures" => signatures(),
        "segment" => segments(),
        "journal" => journals(),
        "rows" => rows(),
        "api" => requests(),
        "ingest" => ingest::list_seeds(),
        "carried" => calls(),
        "stun" => stun(),
        "beacon" => vec![vec![0; 64]],
        "routers" => routers(),
        "control" => vec![b"\x07PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0".repeat(2)],
        "proxy" => vec![b"HTTP/1.1 407 Proxy Authentication Required\r\nVia: x\r\n\r\n".to_vec()],
        _ => Vec::new(),
    }
}

fn frames() -> Vec<Vec<u8>> {
    [&*FRAMES, &*ODD, &*REGISTERS]
        .into_iter()
        .flat_map(|file| list(&file["frames"]))
        .map(|of| bytes(&of["frame"]))
        .chain([bytes(&GROUP["group"]), cursor_exchange()])
        .chain(erasure_frames())
        .chain([removal_reports_frame(), introduction_frame()])
        .collect()
}

fn introduction_frame() -> Vec<u8> {
    let from = PeerId::from_bytes([7; 32]);
    let address = "198.51.100.4:7450".parse().ok();
    let message = Message::Traversal(TraversalMessage::Introduced { from, address, step: PunchStep::Start });
    sorcha_peer_wire::encode_frame(&Frame { sequence: 0, ack: 0, ack_bits: 0, message }).to_vec()
}

fn removal_reports_frame() -> Vec<u8> {
    let message = Message::RemovalReports(vec![(RegisterId([7; 16]), Bytes::from_static(b"reports"))]);
    sorcha_peer_wire::encode_frame(&Frame { sequence: 0, ack: 0, ack_bits: 0, message }).to_vec()
}

fn erasure() -> Erasure {
    Erasure {
        network: "net".to_owned(),
        register: RegisterId([7; 16]),
        name: "acme.example/orders".to_owned(),
        signer: "spiffe://acme.example/net/alice".to_owned(),
        issued_unix_ms: 1,
        reason: "request 14".to_owned(),
        ids: vec![[1; 32], [2; 32]],
    }
}

/// A frame for each step of the exchange of erasures.
fn erasure_frames() -> [Vec<u8>; 5] {
    let erasure = erasure();
    let proof = Bytes::from_static(b"proof");
    let register = erasure.register;
    let signed =
        SignedErasure { signed: erasure.encode(), erasure, signature: proof.clone(), certificate: proof };
    let entries = vec![(PeerId::from_bytes([1; 32]), Confirmation { version: 1, count: 2, sum: 3 })];
    [
        ErasureMessage::Summaries(vec![ErasureSummary { register, sums: vec![1, 2], confirmations: 3 }]),
        ErasureMessage::List { register, range: 1..=9, marks: vec![2, 3] },
        ErasureMessage::Request { register, marks: vec![2] },
        ErasureMessage::Records(vec![Arc::new(signed)]),
        ErasureMessage::Confirmations(Confirmations { register, entries }),
    ]
    .map(|step| {
        let frame = Frame { sequence: 0, ack: 0, ack_bits: 0, message: Message::Erasures(step) };
        sorcha_peer_wire::encode_frame(&frame).to_vec()
    })
}

/// A batch with an open transaction and an erased private one.
fn batches() -> Vec<Vec<u8>> {
    let transaction = |header: &serde_json::Value, body| v1::BatchedTransaction {
        header: bytes(header).into(),
        signature: Bytes::from_static(b"signature"),
        body,
        ..Default::default()
    };
    let transactions = vec![
        transaction(&TRANSACTION["header"], Some(Bytes::from_static(b"body"))),
        transaction(&REGISTERS["private_header"]["header"], None),
    ];
    let certificates = vec![Bytes::from_static(b"certificate")];
    vec![v1::TransactionBatch { certificates, transactions, ..Default::default() }.encode_to_vec()]
}

/// A frame with the progress of a cursor and a parked transaction.
fn cursor_exchange() -> Vec<u8> {
    let peer = PeerId::from_bytes([1; 32]);
    let mut replica = CursorReplica::default().claimed_by(peer, None);
    replica
        .first
        .acknowledged
        .add(Stream { incarnation: 2, origin: peer, series: Series::AllOpen }, &[(1, 9)]);
    let changed = WallTime::from_unix_ms(3);
    let state = ParkedState::Parked;
    let reason = "failed".to_owned();
    let entry = ParkedEntry { changed, state, attempts: 4, reason, private: None };
    replica.parked.extend([(TxId::from_bytes([5; 32]), entry)]);
    let update = sorcha_peer_wire::encode_replica("shop/orders", &replica);
    let updates = vec![v1::CursorUpdate::decode(&update[..]).expect("it was just encoded")];
    let body = v1::frame::Body::CursorExchange(v1::CursorExchange { updates, ..Default::default() });
    v1::Frame { body: Some(body), ..Default::default() }.encode_to_vec()
}

fn signed() -> Vec<Vec<u8>> {
    let kind = |kind: u8, bytes: &[u8]| Writer::default().raw(&[kind]).raw(bytes).done();
    let mut found = vec![
        kind(0, &bytes(&TRANSACTION["header"])),
        kind(0, &bytes(&REGISTERS["private_header"]["header"])),
        kind(3, &erasure().encode()),
    ];
    // In a frame, a few header bytes precede the record or envelope. The fuzzer removes them.
    found.extend(frames().iter().flat_map(|frame| [kind(1, &frame[10.min(frame.len())..]), kind(2, frame)]));
    found
}

/// The declarations of one register: each alone, and all from the oldest and from the newest.
fn declarations() -> Vec<Vec<u8>> {
    let mut all: Vec<Vec<u8>> =
        list(&REGISTERS["declarations"]).map(|of| bytes(&of["declaration"])).collect();
    let script =
        |parts: &[Vec<u8>]| parts.iter().fold(Writer::default(), |script, part| script.part(part)).done();
    let mut found: Vec<Vec<u8>> = all.chunks(1).map(script).collect();
    found.push(script(&all));
    all.reverse();
    found.push(script(&all));
    found
}

fn packed() -> Vec<Vec<u8>> {
    let of = |block: &serde_json::Value| {
        let plain = &block["plain"];
        let length = plain["bytes"].as_u64().expect("a length") as u16 / 2;
        Writer::default().raw(&length.to_be_bytes()).raw(&bytes(&block["packed"])).done()
    };
    list(&PACKED["blocks"]).map(of).collect()
}

/// The group of the test vectors and each of their pushes, with and without deflate.
fn packed_pushes() -> Vec<Vec<u8>> {
    let pushes_of = |encoded: &Vec<u8>| {
        let frame = v1::Frame::decode(&encoded[..]).ok()?;
        let pushes = match frame.body {
            Some(v1::frame::Body::PushGroup(group)) => sorcha_peer_wire::split_group(group, 0, 0).ok()?,
            Some(v1::frame::Body::Push(_)) => vec![frame],
            _ => return None,
        };
        pushes.into_iter().map(|push| sorcha_peer_wire::frame_from_proto(push).ok()).collect()
    };
    let pack =
        |pushes: Vec<Frame>| [false, true].map(|may_deflate| pack_pushes(&pushes, may_deflate).1.to_vec());
    frames().iter().filter_map(pushes_of).flat_map(pack).collect()
}

fn trees() -> Vec<Vec<u8>> {
    let of = |index: u64, count: u64, hashes: usize| {
        Writer::default()
            .raw(&index.to_be_bytes())
            .raw(&count.to_be_bytes())
            .raw(&vec![7; 32 * hashes])
            .done()
    };
    vec![of(0, 1, 0), of(4, 9, 4), of(1 << 40, u64::MAX, 64), of(u64::MAX - 1, u64::MAX, 64)]
}

/// Every certificate of the vectors, as the leaf of a chain with its authority.
fn certificates() -> Vec<Vec<u8>> {
    let authority = bytes(&SIGNATURES["authority"]["certificate"]);
    let of = |name: &str| {
        let leaf = bytes(&SIGNATURES[name]["certificate"]);
        Writer::default().part(&leaf).part(&authority).done()
    };
    ["origin", "elsewhere", "stranger", "authority"].map(of).to_vec()
}

fn pem() -> Vec<Vec<u8>> {
    let authority = &SIGNATURES["authority"];
    let text = |name: &str| authority[name].as_str().expect("a text").as_bytes().to_vec();
    vec![text("certificate_pem"), text("key_pem"), [text("certificate_pem"), text("key_pem")].concat()]
}

fn configuration() -> Vec<Vec<u8>> {
    let of = |name: &str, value: &str, yaml: &str| {
        Writer::default().part(name.as_bytes()).part(value.as_bytes()).raw(yaml.as_bytes()).done()
    };
    let yaml = "configVersion: 1\nname: alice\nnetworkId: payments\ntrustDomain: example.org\n\
                listen: {peer: '0.0.0.0:7450', api: '127.0.0.1:7451'}\n\
                bootstrap: {addresses: ['peers-0.example:7450']}\nlimits: {linksMax: 100}\nstate: {cacheBytesMax: 64MiB}\n";
    let minimal = "networkId: payments\ntrustDomain: example.org\n";
    vec![of("SITE", "", yaml), of("LIMITS_LINKS_MAX", "12", yaml), of("NAME", "bob", minimal)]
}

fn manifests() -> Vec<Vec<u8>> {
    vec![sorcha_crds::QUICKSTART.as_bytes().to_vec(), sorcha_crds::EVERYTHING.as_bytes().to_vec()]
}

fn signatures() -> Vec<Vec<u8>> {
    let several = &SIGNATURES["several"];
    let of =
        |(id, field): (&serde_json::Value, _)| Writer::default().raw(&bytes(id)).raw(&bytes(field)).done();
    let alone = Writer::default().raw(&[0; 32]).raw(&bytes(&SIGNATURES["transaction"]["signature"])).done();
    list(&several["ids"]).zip(list(&several["fields"])).map(of).chain([alone]).collect()
}

/// Sessions that start with a greeting: one with all frames of the vectors, one for each frame, one with
/// several attackers, and one about registers.
fn sessions() -> Vec<Vec<u8>> {
    let frames = frames();
    let send =
        |script: Writer, attacker: u8, frame: &[u8]| script.raw(&[attacker << 6 | step::FRAME]).part(frame);
    let greeted = || send(Writer::default(), 0, &frames[0]);
    let wait = |script: Writer, ms: u16| script.raw(&[step::WAIT]).raw(&ms.to_be_bytes());
    let submitted = greeted().raw(&[step::SUBMIT]).part(b"a body");
    let all = frames.iter().fold(submitted, |script, frame| send(script, 0, frame));
    let two = send(send(greeted(), 1, &frames[0]), 2, &frames[0]);
    let end = |script| wait(script, 500).raw(&[step::BREAK]).done();
    let mut found: Vec<Vec<u8>> =
        frames[1..].iter().map(|frame| wait(send(greeted(), 0, frame), 100).done()).collect();
    let of_registers = list(&REGISTERS["frames"]).map(|of| bytes(&of["frame"]));
    let member = of_registers.fold(Writer::default(), |script, frame| send(script, 0, &frame));
    found.extend([end(all), end(two), end(member)]);
    found
}

/// A length-delimited Protocol Buffers field.
fn field(number: u8, bytes: &[u8]) -> Vec<u8> {
    let mut written = vec![number << 3 | 2];
    let mut length = bytes.len();
    while length > 0x7f {
        written.push(length as u8 | 0x80);
        length >>= 7;
    }
    written.push(length as u8);
    written.extend(bytes);
    written
}

/// A group for each kind of operation (`peer/store/src/import/old/journal_record.rs`), all in one journal and
/// each in its own.
fn journals() -> Vec<Vec<u8>> {
    let header = bytes(&TRANSACTION["header"]);
    let persist =
        [field(1, &header), field(2, b"s"), field(3, b"c"), field(4, &bytes(&TRANSACTION["body"]))].concat();
    let runs = [field(1, b"cursor"), vec![2 << 3, 9], field(3, &[11, 12, 14, 14])].concat();
    let record = field(1, &bytes(&RECORD["record"]));
    let kinds =
        [field(1, &persist), field(2, &runs), field(3, b"cursor"), field(4, &record), field(5, &[7; 32])];
    let groups = kinds.map(|kind| [vec![1 << 3, 1], field(2, &kind)].concat());
    let journal = |groups: &[Vec<u8>]| {
        let begin = Writer::default().raw(&[groups.len() as u8]);
        groups.iter().fold(begin, |script, group| script.raw(&[0]).part(group)).done()
    };
    groups.iter().map(|group| journal(std::slice::from_ref(group))).chain([journal(&groups)]).collect()
}

/// A certificate and a transaction that names it, alone and with each of some changes
/// (`peer/store/src/log/change.rs`).
fn segments() -> Vec<Vec<u8>> {
    let header = bytes(&TRANSACTION["header"]);
    let body = bytes(&TRANSACTION["body"]);
    let position = [&[1 << 3 | 1][..], &1_u64.to_le_bytes()].concat();
    let transaction = [position, field(3, &header), field(4, b"s"), field(7, &body)].concat();
    let cursor = [field(1, b"cursor"), vec![2 << 3, 9], field(3, &[11, 12])].concat();
    let changes =
        [field(1, &[1 << 3, 5]), field(2, &[1 << 3, 5, 3 << 3, 9]), field(6, &cursor), field(7, b"cursor")];
    let begin =
        |frames: u8| Writer::default().raw(&[frames, 3]).part(b"\0\0\0\0c").raw(&[1]).part(&transaction);
    changes.iter().map(|change| begin(3).raw(&[6]).part(change).done()).chain([begin(2).done()]).collect()
}

fn rows() -> Vec<Vec<u8>> {
    use sha2::{Digest as _, Sha256};
    let header = bytes(&TRANSACTION["header"]);
    let certificate = b"c";
    let body = bytes(&TRANSACTION["body"]);
    let entry = [field(1, &header), field(2, b"s"), field(3, &Sha256::digest(certificate))].concat();
    let inline = [entry.clone(), field(5, &body)].concat();
    let runs: Vec<u8> = [7_u64, 9, 11, 12].iter().flat_map(|number| number.to_le_bytes()).collect();
    let record = field(1, &bytes(&RECORD["record"]));
    let of = |entry: &[u8], segment: &[u8]| {
        let script = Writer::default().part(entry).part(certificate).part(segment);
        script.part(&[7; 96]).part(&runs).raw(&record).done()
    };
    vec![of(&inline, b""), of(&entry, &body)]
}

/// The examples of the API's own documentation, and an empty message for each method.
fn requests() -> Vec<Vec<u8>> {
    let of = |operation: u8, place: &str, query: &str, body: &[u8]| {
        let script = Writer::default().raw(&[operation]).part(place.as_bytes()).part(query.as_bytes());
        script.part(b"key").raw(body).done()
    };
    let id = "ab".repeat(32);
    let query = format!(
        "register=r&ack=2&wait=5&after=0&limit=9&who=bob&reason=x&duration=7&cursor=c&position=1&from=2&id={id}&origin=bob"
    );
    let operations: Vec<(u8, &str)> = (0..=u8::MAX).zip(list_operations()).collect();
    let find = |wanted: &str| operations.iter().find(|(_, name)| *name == wanted).expect("it exists").0;
    let each = operations.iter().map(|(operation, _)| of(*operation, &id, "", &[]));
    let search = v1::SearchRequest {
        texts: vec!["Zo\u{eb}".to_owned()],
        headers: vec!["type:order".to_owned()],
        register_patterns: vec!["shop-*".to_owned()],
        until_unix_ms: Some(9),
        ..Default::default()
    };
    let take = v1::TakeRequest {
        open: Some(v1::SubscribeOpen { cursor: "c".to_owned(), ..Default::default() }),
        worker: Some(v1::Worker { name: "w".to_owned(), slots: 2, ..Default::default() }),
        ..Default::default()
    };
    let batches = vec![v1::HeldBatch { batch: "1-1".to_owned(), ids: vec![id.clone()] }];
    let resume = v1::ResumeLeasesRequest { take: Some(take), batches };
    let filled = [
        of(find("searchTransactions"), "", "text=1001&header=type:order&from=2027-01-01T08:00:00Z", b""),
        of(find("SearchTransactions"), "", "", &search.encode_to_vec()),
        of(find("ResumeLeases"), "", "", &resume.encode_to_vec()),
    ];
    let names =
        ["register=r&ack=2&wait=5", "after=0&limit=9", "who=bob&reason=it%20floods&duration=3600000", &query];
    let asked =
        names.iter().flat_map(|query| (0..28).step_by(3).map(|operation| of(operation, "name", query, b"")));
    each.chain(asked).chain(filled).collect()
}

/// Calls that carry parts of a stream: in order, overlapping, with a gap, and the end.
fn calls() -> Vec<Vec<u8>> {
    let call = |offset: u64, data: &'static [u8], ends: bool| {
        let request = v1::ExchangeRequest {
            session: vec![7; 16].into(),
            offset,
            data: data.into(),
            ends,
            received: offset,
            ..Default::default()
        };
        prost::Message::encode_to_vec(&request)
    };
    let calls =
        [call(0, b"hello", false), call(3, b"lo, you", false), call(40, b"gap", false), call(10, b"", true)];
    vec![calls.iter().fold(Writer::default(), |script, call| script.part(call)).done()]
}

fn stun() -> Vec<Vec<u8>> {
    // RFC 5769 § 2.2, and a request with CHANGE-REQUEST.
    let answer = "0101003c2112a442b7e7a701bc34d686fa87dfae8022000b7465737420766563746f7220002000080001a147e112a643\
                  000800142b91f599fd9e90c38c7489f92af9ba53f06be7d780280004c07d4c96";
    let request = "000100082112a442b7e7a701bc34d686fa87dfae0003000400000006";
    [answer, request].map(|text| hex::decode(text).expect("hexadecimal")).to_vec()
}

fn routers() -> Vec<Vec<u8>> {
    let pcp = [
        &[2, 0x81, 0, 0, 0, 0, 2, 88][..],
        &[0; 16],
        &[7; 12],
        &[6, 0, 0, 0, 0x1d, 0x1a, 0x23, 0x28],
        &[0; 10],
    ];
    let pcp = [&pcp.concat()[..], &[0xff, 0xff, 198, 51, 100, 7]].concat();
    let pmp = hex::decode("00820000000000091d1a232800000258").expect("hexadecimal");
    let found = b"HTTP/1.1 200 OK\r\nST: x\r\nLocation: http://192.168.1.1:5000/a/root.xml\r\n\r\n".to_vec();
    let described = b"<root><service><serviceType>urn:schemas-upnp-org:service:WANIPConnection:1</serviceType>\
                      <controlURL>ctl?a=1&amp;b=2</controlURL></service><e:errorCode>718</e:errorCode></root>";
    vec![pcp, pmp, found, described.to_vec()]
}

#[cfg(test)]
mod tests {
    use sorcha_config::{Mode, Surroundings};

    use crate::script::Script;

    #[test]
    fn every_configuration_seed_is_valid() {
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        for seed in super::configuration() {
            let mut script = Script::new(&seed);
            let variable = (format!("SORCHA_{}", text(script.part())), text(script.part()));
            let surroundings = Surroundings { environment: [variable].into(), host_name: None };
            let loaded = sorcha_config::load(&text(script.rest()), &surroundings, Mode::Strict);
            assert!(loaded.is_ok(), "{loaded:?}");
        }
    }
}
