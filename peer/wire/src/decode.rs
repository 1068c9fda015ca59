//! Converts protobuf from other peers or from the store to the core's types: frames, transaction headers and
//! records. All input is untrusted until its bounds are checked here. Signatures are not verified here.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use prost::encoding::{DecodeContext, decode_key, skip_field};
use sorcha_peer_core::chunk_set::ChunkSet;
use sorcha_peer_core::envelope::{Carried, Envelope, Header, Record, SignedRecord};
use sorcha_peer_core::headers::Headers;
use sorcha_peer_core::keeping::Keeping;
use sorcha_peer_core::message::{
    BacklogMessage, BacklogPage, BacklogRequest, Fingerprint, Frame, GoodbyeReason, Hello, Hubs, Marks,
    Message, Missing, PingNotice, Push, Sync, SyncBound, SyncContent, SyncRange,
};
use sorcha_peer_core::payload::{Codings, Payload};
use sorcha_peer_core::register::RegisterId;
use sorcha_peer_core::shared_key::SharedKey;
use sorcha_peer_core::site::{SITES_MAX, SiteId};
use sorcha_peer_core::types::bounds::{
    ADDRESS_BYTES_MAX, BACKLOG_HELD_MAX, BODY_BYTES_MAX, CERTIFICATE_BYTES_MAX, CHUNK_BYTES,
    CHUNKS_PER_REQUEST_MAX, DETAIL_BYTES_MAX, FRAME_BYTES_MAX, HEADER_BYTES_MAX, IDS_PER_FRAME_MAX,
    LABEL_BYTES_MAX, MISSED_PER_FRAME_MAX, NETWORK_BYTES_MAX, OFFER_BYTES_MAX, PART_BITS_MAX,
    PROOF_HASHES_MAX, PUSH_BODY_BYTES_MAX, RECORD_ADDRESSES_MAX, RECORD_BYTES_MAX, RECORD_MARKS_MAX,
    RECORD_SIGNATURE_BYTES_MAX, RECORDS_PER_FRAME_MAX, REGISTER_BYTES_MAX, ROWS_MAX, SHORT_IDS_PER_FRAME_MAX,
    SIGNATURE_BYTES_MAX, SYNC_IDS_MAX, SYNC_RANGES_MAX, URI_BYTES_MAX,
};
use sorcha_peer_core::types::{Address, Hash, NodeId, PeerId, TxId, WallTime};
use sorcha_proto::v1;

use crate::coding::{read_coding, unpack};
use crate::deflate::inflate;
use crate::error::FrameError;
use crate::extension::{Extension, REQUIRED_FRAMES};
use crate::fields::{at_most, exactly, list, value_at_most};
use crate::{address, erasures, registers, traversal};

/// The field numbers of `headers` and `submitted_unix_ms` in `TransactionHeader`.
const NEWER_FIELDS: [u32; 2] = [14, 15];

/// Decodes one frame from its wire bytes (at most `FRAME_BYTES_MAX`).
pub fn decode_frame(bytes: Bytes) -> Result<Frame, FrameError> {
    at_most("frame", bytes.len(), FRAME_BYTES_MAX)?;
    frame_from_proto(v1::Frame::decode(bytes).map_err(|error| malformed("Frame", &error))?)
}

/// Converts a frame that a gRPC stream has decoded; a body of a later version becomes [`Message::Unknown`].
pub fn frame_from_proto(frame: v1::Frame) -> Result<Frame, FrameError> {
    let message = frame.body.map_or(Ok(Message::Unknown), message)?;
    Ok(Frame { sequence: frame.sequence, ack: frame.ack, ack_bits: frame.ack_bits, message })
}

/// Reads a header from the bytes that were signed.
pub fn decode_header(signed: Bytes) -> Result<Header, FrameError> {
    at_most("envelope.header", signed.len(), HEADER_BYTES_MAX)?;
    let mut header = v1::TransactionHeader::decode(signed.clone())
        .or_else(|_| decode_without_newer_fields(signed))
        .map_err(|error| malformed("TransactionHeader", &error))?;
    at_most("header.network", header.network.len(), NETWORK_BYTES_MAX)?;
    let mut private = None;
    if !header.private_id.is_empty() {
        if header.register != registers::PRIVATE_LABEL {
            let actual = address::shown(&header.register);
            return Err(FrameError::invalid("header.register", actual, "U+0000 in a private register"));
        }
        private = Some(RegisterId(exactly("header.private_id", &header.private_id)?));
        header.register = header.private_name;
    }
    at_most("header.register", header.register.len(), REGISTER_BYTES_MAX)?;
    if header.register.chars().any(char::is_control) {
        let actual = address::shown(&header.register);
        return Err(FrameError::invalid("header.register", actual, "no control characters"));
    }
    if header.sequence == 0 {
        return Err(FrameError::invalid("header.sequence", 0, "sequences start at 1"));
    }
    value_at_most("header.body_bytes", header.body_bytes, BODY_BYTES_MAX)?;
    // Older stored headers may have any value in these fields, so a wrong one must not make the header
    // invalid.
    let hash = header.idempotency_hash[..].try_into().ok();
    let has_peers = (1..=SharedKey::PEERS_BYTES_MAX).contains(&header.serving_peers.len());
    Ok(Header {
        shared_key: hash.filter(|_| has_peers).map(|hash| SharedKey {
            hash,
            peers: header.serving_peers.into(),
            submitted: SharedKey::check_time(header.submitted_unix_ms),
        }),
        headers: Headers::decode(&header.headers).unwrap_or_default(),
        network: header.network,
        origin: PeerId::from_bytes(exactly("header.origin", &header.origin)?),
        incarnation: header.incarnation,
        sequence: header.sequence,
        register: header.register,
        private,
        register_sequence: header.register_sequence,
        published: WallTime::from_unix_ms(header.published_unix_ms),
        body_bytes: header.body_bytes,
        body_root: Hash::from_bytes(exactly("header.body_root", &header.body_root)?),
    })
}

/// Skips [`NEWER_FIELDS`]. In an older stored header, one of these fields may have another wire type, and
/// such a header must stay valid.
fn decode_without_newer_fields(mut rest: Bytes) -> Result<v1::TransactionHeader, prost::DecodeError> {
    let mut header = v1::TransactionHeader::default();
    while !rest.is_empty() {
        let (number, wire_type) = decode_key(&mut rest)?;
        if NEWER_FIELDS.contains(&number) {
            skip_field(wire_type, number, &mut rest, DecodeContext::default())?;
        } else {
            header.merge_field(number, wire_type, &mut rest, DecodeContext::default())?;
        }
    }
    Ok(header)
}

/// Reads the time at which a transaction was republished. 0 on the wire means never, and gives `None`.
pub(crate) fn again(
    field: &'static str,
    header: &Header,
    unix_ms: u64,
) -> Result<Option<WallTime>, FrameError> {
    let again = (unix_ms > 0).then(|| WallTime::from_unix_ms(unix_ms));
    if again.is_some_and(|again| again < header.published) {
        let rule = "nothing is published again before it was published";
        return Err(FrameError::invalid(field, unix_ms, rule));
    }
    Ok(again)
}

/// An envelope and its body. The body is an error if it cannot be decompressed; the envelope is usable even
/// then.
type WithBody = (Carried, Result<Option<Payload>, FrameError>);

fn envelope_and_body(envelope: v1::Envelope) -> Result<WithBody, FrameError> {
    at_most("envelope.signature", envelope.signature.len(), SIGNATURE_BYTES_MAX)?;
    at_most("envelope.certificate", envelope.certificate.len(), CERTIFICATE_BYTES_MAX)?;
    if let Some(body) = &envelope.body {
        at_most("envelope.body", body.len(), PUSH_BODY_BYTES_MAX)?;
    }
    let header = decode_header(envelope.header.clone())?;
    let again = again("envelope.again_unix_ms", &header, envelope.again_unix_ms)?;
    let coding = read_coding("envelope.body_coding", envelope.body_coding)?;
    let body = match (envelope.body, coding) {
        (Some(packed), Some(coding)) => {
            let plain = header.body_bytes as usize;
            at_most("header.body_bytes of a packed body", plain, PUSH_BODY_BYTES_MAX)?;
            unpack("envelope.body", coding, packed, plain).map(Some)
        }
        (body, _) => Ok(body.map(Payload::from)),
    };
    let certificate = envelope.certificate;
    let reference = envelope.certificate_sha256;
    let is_whole = match (certificate.len(), reference.len()) {
        (0, 0) => return Err(FrameError::missing("envelope.certificate")),
        (bytes @ 1.., 1..) => {
            let rule = "an envelope carries its certificate or refers to it, not both";
            return Err(FrameError::invalid("envelope.certificate", format!("{bytes} bytes"), rule));
        }
        (bytes, _) => bytes > 0,
    };
    let envelope = Envelope::published_again(header, envelope.header, again, envelope.signature, certificate);
    let carried = if is_whole {
        Carried::Whole(Arc::new(envelope))
    } else {
        let digest = exactly("envelope.certificate_sha256", &reference)?;
        Carried::Referring(envelope.referring(Hash::from_bytes(digest)))
    };
    Ok((carried, body))
}

/// Converts a signed record. Addresses beyond `RECORD_ADDRESSES_MAX` are dropped, and the others must be
/// `host:port`.
pub fn decode_record(record: v1::SignedRecord) -> Result<SignedRecord, FrameError> {
    let record = read_record(record)?;
    check_addresses(&record)?;
    Ok(record)
}

fn check_addresses(record: &SignedRecord) -> Result<(), FrameError> {
    record.record.addresses.iter().try_for_each(|advertised| address::check(advertised.as_str()))
}

fn read_record(record: v1::SignedRecord) -> Result<SignedRecord, FrameError> {
    at_most("record.signature", record.signature.len(), RECORD_SIGNATURE_BYTES_MAX)?;
    at_most("record.certificate", record.certificate.len(), CERTIFICATE_BYTES_MAX)?;
    at_most("record", record.record.len(), RECORD_BYTES_MAX)?;
    let proto =
        v1::PeerRecord::decode(record.record.clone()).map_err(|error| malformed("PeerRecord", &error))?;
    at_most("record.uri", proto.uri.len(), URI_BYTES_MAX)?;
    at_most("record.site", proto.site.len(), LABEL_BYTES_MAX)?;
    at_most("record.zone", proto.zone.len(), LABEL_BYTES_MAX)?;
    at_most("record.software", proto.software.len(), LABEL_BYTES_MAX)?;
    for address in &proto.addresses {
        at_most("record.addresses", address.len(), ADDRESS_BYTES_MAX)?;
    }
    let addresses = proto.addresses.into_iter().take(RECORD_ADDRESSES_MAX).map(Address::new).collect();
    let [signed, signature, certificate] = together([record.record, record.signature, record.certificate]);
    Ok(SignedRecord {
        peer: PeerId::of_uri(&proto.uri),
        record: Record {
            uri: proto.uri,
            incarnation: proto.incarnation,
            sequence: proto.sequence,
            addresses,
            site: proto.site,
            zone: proto.zone,
            node: proto.node.map(NodeId),
            leaving: proto.leaving,
            software: proto.software,
            is_partial: proto.is_partial,
            is_partly_reachable: proto.is_partly_reachable,
            keeping: proto.keeping.map(|keeping| Keeping {
                age: keeping.age_seconds.map(Duration::from_secs),
                bytes: keeping.bytes,
                private_age: keeping.private_age_seconds.map(Duration::from_secs),
                is_volatile: keeping.is_volatile,
                is_draining: keeping.is_draining,
            }),
        },
        signed,
        signature,
        certificate,
    })
}

/// Converts a relayed record of a third peer. One with an invalid address is skipped, because the sender may
/// have it from its store, and the other records of the frame are valid.
fn relayed_record(record: v1::SignedRecord) -> Option<Result<Arc<SignedRecord>, FrameError>> {
    match read_record(record) {
        Ok(record) if check_addresses(&record).is_err() => None,
        read => Some(read.map(Arc::new)),
    }
}

/// Copies the parts into one new allocation. Decoded fields share the buffer of their whole frame, and a
/// record is kept for as long as its peer is a member.
fn together<const N: usize>(parts: [Bytes; N]) -> [Bytes; N] {
    let mut all = Bytes::from(parts.concat());
    parts.map(|part| all.split_to(part.len()))
}

/// Reads a signed record as [`crate::encode_record_bytes`] wrote it.
pub fn decode_record_bytes(bytes: Bytes) -> Result<SignedRecord, FrameError> {
    at_most("record", bytes.len(), FRAME_BYTES_MAX)?;
    decode_record(v1::SignedRecord::decode(bytes).map_err(|error| malformed("SignedRecord", &error))?)
}

fn message(body: v1::frame::Body) -> Result<Message, FrameError> {
    use v1::frame::Body;
    Ok(match body {
        Body::Hello(hello) => Message::Hello(self::hello(hello)?),
        Body::AckOnly(v1::Ack {}) => Message::Ack,
        Body::Ping(ping) => {
            Message::Ping { nonce: ping.nonce, members: ping.members, notice: ping_notice(&ping) }
        }
        Body::Pong(pong) => Message::Pong {
            nonce: pong.nonce,
            members: pong.members,
            clock: (pong.clock_unix_ms > 0).then(|| WallTime::from_unix_ms(pong.clock_unix_ms)),
            transactions: pong.transactions,
        },
        Body::Goodbye(goodbye) => {
            at_most("goodbye.detail", goodbye.detail.len(), DETAIL_BYTES_MAX)?;
            Message::Goodbye { reason: reason(goodbye.reason()), detail: goodbye.detail }
        }
        Body::Push(push) => {
            let envelope = push.envelope.ok_or_else(|| FrameError::missing("push.envelope"))?;
            let (envelope, body) = envelope_and_body(envelope)?;
            let rows = rows("push.rows", push.rows)?;
            let body = match body {
                Ok(body) => body,
                Err(error) => return Ok(garbled(envelope.id(), None, &error)),
            };
            let head = push.head;
            let hops = push.hops;
            let chunks_follow = push.chunks_follow;
            at_most("push.onward_sites", push.onward_sites.len(), SITES_MAX)?;
            let onward = push.onward_sites.into_iter().map(SiteId).collect();
            Message::Push(Push { envelope, body, rows, head, hops, chunks_follow, onward })
        }
        Body::Announce(announce) => Message::Announce {
            salt: announce.salt,
            short_ids: short_ids("announce.short_ids", &announce.short_ids)?,
        },
        Body::Fetch(fetch) => Message::Fetch {
            ids: ids("fetch.ids", &fetch.ids)?,
            salt: fetch.salt,
            short_ids: short_ids("fetch.short_ids", &fetch.short_ids)?,
            whole: fetch.whole,
        },
        Body::ChunkRequest(request) => {
            let max = u64::from(CHUNKS_PER_REQUEST_MAX);
            value_at_most("chunk_request.count", u64::from(request.count), max)?;
            let id = TxId::from_bytes(exactly("chunk_request.id", &request.id)?);
            Message::ChunkRequest { id, first: request.first, count: request.count }
        }
        Body::Chunk(chunk) => {
            at_most("chunk.data", chunk.data.len(), CHUNK_BYTES)?;
            let proof: Vec<[u8; 32]> = list("chunk.proof", &chunk.proof, PROOF_HASHES_MAX)?;
            let id = TxId::from_bytes(exactly("chunk.id", &chunk.id)?);
            let data = match read_coding("chunk.coding", chunk.coding)? {
                None if !chunk.is_deflated => Payload::from(chunk.data),
                coding => {
                    let plain = chunk.plain_bytes as usize;
                    at_most("chunk.plain_bytes", plain, CHUNK_BYTES)?;
                    let data = match coding {
                        Some(coding) => unpack("chunk.data", coding, chunk.data, plain),
                        None => {
                            inflate("chunk.data", &chunk.data, plain).map(|data| Bytes::from(data).into())
                        }
                    };
                    match data {
                        Ok(data) => data,
                        Err(error) => return Ok(garbled(id, Some(chunk.index), &error)),
                    }
                }
            };
            let proof = proof.into_iter().map(Hash::from_bytes).collect();
            Message::Chunk { id, index: chunk.index, data, proof }
        }
        Body::ChunkOffer(offer) => {
            at_most("chunk_offer.chunks", offer.chunks.len(), OFFER_BYTES_MAX)?;
            let id = TxId::from_bytes(exactly("chunk_offer.id", &offer.id)?);
            Message::ChunkOffer { id, chunks: ChunkSet(offer.chunks.into()) }
        }
        Body::Unavailable(gone) => Message::Unavailable { ids: ids("unavailable.ids", &gone.ids)? },
        Body::HoldsRequest(asked) => Message::HoldsRequest { ids: ids("holds_request.ids", &asked.ids)? },
        Body::Holds(held) => Message::Holds { ids: ids("holds.ids", &held.ids)? },
        Body::RecordsRequest(request) => {
            if !request.digest.is_empty() {
                exactly::<32>("records_request.digest", &request.digest)?;
            }
            let known = request.known.map(marks).transpose()?;
            Message::RecordsRequest { limit: request.limit, digest: request.digest, known }
        }
        Body::Records(records) => {
            at_most("records.records", records.records.len(), RECORDS_PER_FRAME_MAX)?;
            let news = records.news;
            let routed = records.routed;
            let records = records.records.into_iter().filter_map(relayed_record).collect::<Result<_, _>>();
            Message::Records { records: records?, news, routed }
        }
        Body::Missed(missed) => {
            at_most("missed.peers", missed.peers.len(), MISSED_PER_FRAME_MAX)?;
            let missing = |missed: v1::MissedPeer| {
                let peer = PeerId::from_bytes(exactly("missed.peers.peer_id", &missed.peer_id)?);
                Ok(Missing { peer, incarnation: missed.incarnation, sequence: missed.sequence })
            };
            Message::Missed { peers: missed.peers.into_iter().map(missing).collect::<Result<_, _>>()? }
        }
        Body::Backlog(v1::Backlog { step }) => {
            step.map(backlog).transpose()?.map_or(Message::Unknown, Message::Backlog)
        }
        Body::Sync(sync) => Message::Sync(self::sync(sync)?),
        Body::RegisterDigest(digest) => registers::read_digest(digest)?,
        Body::RegisterList(list) => registers::read_list(&list)?,
        Body::RegisterDeclarations(proto) => registers::read_declarations(&proto)?,
        Body::Traversal(step) => traversal::from_proto(step)?,
        Body::RemovalReports(reports) => registers::read_reports(reports)?,
        Body::ErasureExchange(exchange) => erasures::from_proto(exchange)?,
        Body::WitnessedDeclarations(witnessed) => {
            Message::WitnessedDeclarations { declarations: registers::read_signed(&witnessed.declarations)? }
        }
        // The transport handles these without the core.
        Body::ReportRequest(_)
        | Body::Reports(_)
        | Body::Relay(_)
        | Body::PushGroup(_)
        | Body::PackedPushes(_)
        | Body::ExpiredNumbers(_)
        | Body::CursorExchange(_) => Message::Unknown,
    })
}

/// The message for a push or chunk whose body cannot be decompressed. The rest of its frame stays valid.
fn garbled(id: TxId, chunk: Option<u32>, error: &FrameError) -> Message {
    Message::Garbled { id, chunk, detail: error.to_string() }
}

fn hello(hello: v1::Hello) -> Result<Hello, FrameError> {
    at_most("hello.network", hello.network.len(), NETWORK_BYTES_MAX)?;
    // Codings of later versions are ignored.
    let known =
        hello.codings.iter().filter_map(|coding| read_coding("hello.codings", *coding).ok().flatten());
    let codings = known.fold(Codings::NONE, Codings::with);
    let holds = registers::read_holds(&hello)?;
    let chosen = hello.chosen;
    Ok(Hello {
        version: hello.version,
        version_min: hello.version_min,
        network: hello.network,
        incarnation: hello.incarnation,
        session: exactly("hello.session", &hello.session)?,
        rows: rows("hello.rows", hello.rows)?,
        record: hello.record.map(decode_record).transpose()?.map(Arc::new),
        keeps_nothing: chosen.map_or(hello.keeps_nothing, |chosen| chosen.keeps_nothing),
        holds,
        codings,
        references: hello.references,
        offers: Extension::ChunkOffer.is_in(&hello.extensions),
        traversal: Extension::Traversal.is_in(&hello.extensions),
        is_too_old: !hello.quiet || !REQUIRED_FRAMES.iter().all(|frame| hello.extensions.contains(frame)),
        is_hub: hello.is_hub,
    })
}

fn ping_notice(ping: &v1::Ping) -> Option<PingNotice> {
    use v1::ping::Notice;
    match ping.notice() {
        Notice::Unspecified => None,
        Notice::Watch => Some(PingNotice::Watch),
        Notice::Unwatch => Some(PingNotice::Unwatch),
        Notice::Alarm => Some(PingNotice::Alarm),
        Notice::Hubs => Some(PingNotice::Hubs(Hubs::from_prefixes(ping.hubs.iter().copied()))),
    }
}

fn sync(sync: v1::Sync) -> Result<Sync, FrameError> {
    at_most("sync.ranges", sync.ranges.len(), SYNC_RANGES_MAX)?;
    let ranges = sync.ranges.into_iter().map(range).collect::<Result<Vec<_>, _>>()?;
    let listed: usize = ranges
        .iter()
        .map(|range| if let SyncContent::Ids(ids) = &range.content { ids.len() } else { 0 })
        .sum();
    at_most("sync.ranges.ids", listed, SYNC_IDS_MAX)?;
    Ok(Sync {
        round: sync.round,
        scope: registers::read_scope(sync.scope)?,
        ranges,
        floor: WallTime::from_unix_ms(sync.floor_unix_ms),
        want: ids("sync.want", &sync.want)?,
        opening: sync.opening,
        partial: sync.partial,
    })
}

fn backlog(step: v1::backlog::Step) -> Result<BacklogMessage, FrameError> {
    use v1::backlog::Step;
    Ok(match step {
        Step::Request(request) => {
            let lower = bound("backlog.request.lower", request.lower)?;
            let upper = bound("backlog.request.upper", request.upper)?;
            check_order("backlog.request", lower, upper)?;
            let held = list("backlog.request.held", &request.held, BACKLOG_HELD_MAX)?;
            BacklogMessage::Request(Box::new(BacklogRequest {
                download: request.download,
                scope: registers::read_scope(request.scope)?,
                floor: WallTime::from_unix_ms(request.floor_unix_ms),
                lower,
                upper,
                held: held.into_iter().map(u64::from_be_bytes).collect(),
                held_later: request.held_later,
            }))
        }
        Step::Page(page) => BacklogMessage::Page(BacklogPage {
            download: page.download,
            until: bound("backlog.page.until", page.until)?,
            count: page.count,
        }),
        Step::Cancel(scope) => BacklogMessage::Cancel(registers::read_scope(scope)?),
    })
}

fn check_order(field: &'static str, lower: SyncBound, upper: SyncBound) -> Result<(), FrameError> {
    if lower <= upper {
        return Ok(());
    }
    let actual = format!("{}..{}", lower.published.as_unix_ms(), upper.published.as_unix_ms());
    Err(FrameError::invalid(field, actual, "lower comes before upper"))
}

fn range(range: v1::SyncRange) -> Result<SyncRange, FrameError> {
    use v1::sync_range::Content;
    let lower = bound("sync.ranges.lower", range.lower)?;
    let upper = bound("sync.ranges.upper", range.upper)?;
    check_order("sync.ranges", lower, upper)?;
    let content = match range.content {
        // A content kind of a later version: treat the range as different, so that it is compared by the
        // kinds that this one knows.
        None => SyncContent::Fingerprint(Fingerprint::UNEQUAL),
        Some(Content::Fingerprint(fingerprint)) => SyncContent::Fingerprint(Fingerprint {
            count: fingerprint.count,
            sum: exactly("sync.ranges.fingerprint.sum", &fingerprint.sum)?,
        }),
        Some(Content::Ids(bytes)) => {
            let ids = list("sync.ranges.ids", &bytes, SYNC_IDS_MAX)?;
            SyncContent::Ids(ids.into_iter().map(TxId::from_bytes).collect())
        }
    };
    Ok(SyncRange { lower, upper, content })
}

fn bound(field: &'static str, bound: Option<v1::SyncBound>) -> Result<SyncBound, FrameError> {
    let bound = bound.ok_or_else(|| FrameError::missing(field))?;
    at_most(field, bound.id.len(), 32)?;
    let mut id = [0; 32];
    id[..bound.id.len()].copy_from_slice(&bound.id);
    let open = SyncBound::open(WallTime::from_unix_ms(bound.published_unix_ms), id);
    let last = SyncBound { register: RegisterId::MAX, ..open };
    Ok(match &bound.register[..] {
        [] if last == SyncBound::MAX => last,
        [] => open,
        register => SyncBound { register: RegisterId(exactly(field, register)?), ..open },
    })
}

fn reason(reason: v1::goodbye::Reason) -> GoodbyeReason {
    use v1::goodbye::Reason;
    match reason {
        Reason::Unspecified => GoodbyeReason::Unspecified,
        Reason::Shutdown => GoodbyeReason::Shutdown,
        Reason::Duplicate => GoodbyeReason::Duplicate,
        Reason::Incompatible => GoodbyeReason::Incompatible,
        Reason::Full => GoodbyeReason::Full,
        Reason::Banned => GoodbyeReason::Banned,
        Reason::Self_ => GoodbyeReason::OneSelf,
        Reason::Unused => GoodbyeReason::Unused,
    }
}

/// Reads the number of rows in the sender's grid (the groups of peers along which pushes are relayed). 0
/// (unset) counts as 1.
fn rows(field: &'static str, rows: u32) -> Result<u32, FrameError> {
    value_at_most(field, u64::from(rows), u64::from(ROWS_MAX))?;
    let rows = rows.max(1);
    if rows.is_power_of_two() {
        Ok(rows)
    } else {
        Err(FrameError::invalid(field, rows, "a row count is a power of two"))
    }
}

fn ids(field: &'static str, bytes: &[u8]) -> Result<Vec<TxId>, FrameError> {
    Ok(list(field, bytes, IDS_PER_FRAME_MAX)?.into_iter().map(TxId::from_bytes).collect())
}

fn short_ids(field: &'static str, bytes: &[u8]) -> Result<Vec<[u8; 8]>, FrameError> {
    list(field, bytes, SHORT_IDS_PER_FRAME_MAX)
}

fn marks(known: v1::Marks) -> Result<Marks, FrameError> {
    let v1::Marks { part_bits, part, marks } = known;
    let field = "records_request.known.part";
    let rule = "at most 16 bits, of which the number has no more";
    if part_bits > PART_BITS_MAX || part >> part_bits != 0 {
        return Err(FrameError::invalid(field, format!("{part} in {part_bits} bits"), rule));
    }
    Ok(Marks { part_bits, part, marks: list("records_request.known.marks", &marks, RECORD_MARKS_MAX)? })
}

fn malformed(what: &'static str, error: &prost::DecodeError) -> FrameError {
    FrameError(format!("{what} is not a valid protobuf message: {error}"))
}
