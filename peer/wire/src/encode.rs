//! Converts the core's frames, transaction headers and peer records to protobuf, for sending, signing and
//! storing. Cannot fail: the core keeps within the bounds that `decode` checks.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use prost::Message as _;
use sorcha_peer_core::envelope::{Carried, Envelope, Header, Record, SignedRecord};
use sorcha_peer_core::message::{
    BacklogMessage, Frame, GoodbyeReason, Message, Missing, PingNotice, Push, Sync, SyncBound, SyncContent,
    SyncRange,
};
use sorcha_peer_core::payload::{Coding, Payload};
use sorcha_peer_core::register::{OpenRegisters, RegisterId};
use sorcha_peer_core::types::bounds::DETAIL_BYTES_MAX;
use sorcha_peer_core::types::{Hash, TxId, WallTime};
use sorcha_proto::{declaration, v1};

use crate::erasures;
use crate::extension::{Extension, REQUIRED_FRAMES};
use crate::registers;
use crate::traversal;

/// Encodes a frame to its wire bytes.
pub fn encode_frame(frame: &Frame) -> Bytes {
    frame_to_proto(frame).encode_to_vec().into()
}

/// Encoded size of a frame, without the framing of the transport.
pub fn frame_len(frame: &Frame) -> usize {
    frame_to_proto(frame).encoded_len()
}

/// The frame as a protobuf message; payloads are shared, not copied.
pub fn frame_to_proto(frame: &Frame) -> v1::Frame {
    v1::Frame {
        sequence: frame.sequence,
        ack: frame.ack,
        ack_bits: frame.ack_bits,
        body: body(&frame.message),
    }
}

/// Encodes a transaction header to the bytes that its origin signs.
pub fn encode_header(header: &Header) -> Bytes {
    let (register, private_name) = match header.private {
        Some(_) => (registers::PRIVATE_LABEL.to_owned(), header.register.clone()),
        None => (header.register.clone(), String::new()),
    };
    v1::TransactionHeader {
        network: header.network.clone(),
        origin: Bytes::copy_from_slice(header.origin.as_bytes()),
        incarnation: header.incarnation,
        sequence: header.sequence,
        register,
        private_name,
        private_id: registers::id_bytes(header.private.as_slice()),
        register_sequence: header.register_sequence,
        published_unix_ms: header.published.as_unix_ms(),
        body_bytes: header.body_bytes,
        body_root: Bytes::copy_from_slice(header.body_root.as_bytes()),
        idempotency_hash: header.shared_key.as_ref().map_or_default(|key| Bytes::copy_from_slice(&key.hash)),
        serving_peers: header.shared_key.as_ref().map_or_default(|key| key.peers.to_string()),
        headers: Bytes::copy_from_slice(header.headers.encoded().as_bytes()),
        submitted_unix_ms: header
            .shared_key
            .as_ref()
            .and_then(|key| key.submitted)
            .unwrap_or_default()
            .as_unix_ms(),
    }
    .encode_to_vec()
    .into()
}

/// Encodes a record to the bytes that the peer signs.
pub fn encode_record(record: &Record) -> Bytes {
    v1::PeerRecord {
        uri: record.uri.clone(),
        incarnation: record.incarnation,
        sequence: record.sequence,
        addresses: record.addresses.iter().map(|address| address.as_str().to_owned()).collect(),
        site: record.site.clone(),
        zone: record.zone.clone(),
        node: record.node.map(|node| node.0),
        leaving: record.leaving,
        software: record.software.clone(),
        is_partial: record.is_partial,
        knows_sites: record.keeping.is_some(),
        is_partly_reachable: record.is_partly_reachable,
        keeping: record.keeping.map(|keeping| v1::Keeping {
            age_seconds: keeping.age.map(|age| age.as_secs()),
            bytes: keeping.bytes,
            private_age_seconds: keeping.private_age.map(|age| age.as_secs()),
            is_volatile: keeping.is_volatile,
            is_draining: keeping.is_draining,
        }),
    }
    .encode_to_vec()
    .into()
}

/// A signed record as one message, for the store.
pub fn encode_record_bytes(record: &SignedRecord) -> Bytes {
    signed_record(record).encode_to_vec().into()
}

pub(crate) fn push_to_proto(push: &Push<Carried>) -> v1::Push {
    v1::Push {
        envelope: Some(carried_envelope(&push.envelope, push.body.as_ref())),
        rows: push.rows,
        head: push.head,
        hops: push.hops,
        chunks_follow: push.chunks_follow,
        onward_sites: push.onward.iter().map(|site| site.0).collect(),
    }
}

/// An envelope with its certificate, and without a body.
pub fn envelope_to_proto(envelope: &Arc<Envelope>) -> v1::Envelope {
    carried_envelope(&Carried::Whole(Arc::clone(envelope)), None)
}

/// An envelope as it travels between peers.
fn carried_envelope(envelope: &Carried, body: Option<&Payload>) -> v1::Envelope {
    let (certificate, certificate_sha256) = match envelope {
        Carried::Whole(envelope) => (envelope.certificate().clone(), Bytes::new()),
        Carried::Referring(referring) => {
            (Bytes::new(), Bytes::copy_from_slice(referring.digest().as_bytes()))
        }
    };
    let (body, coding) = body.map(carried).unzip();
    v1::Envelope {
        header: envelope.signed().clone(),
        signature: envelope.signature().clone(),
        certificate,
        body,
        body_coding: coding.unwrap_or(v1::Coding::Plain).into(),
        certificate_sha256,
        again_unix_ms: envelope.again().map_or(0, WallTime::as_unix_ms),
    }
}

/// The bytes to send, and their coding.
fn carried(payload: &Payload) -> (Bytes, v1::Coding) {
    match payload.coded() {
        Some((coding, packed)) => (packed.clone(), self::coding(coding)),
        None => (payload.plain().clone(), v1::Coding::Plain),
    }
}

fn coding(coding: Coding) -> v1::Coding {
    match coding {
        Coding::Lz4Block => v1::Coding::Lz4Block,
    }
}

fn signed_record(record: &SignedRecord) -> v1::SignedRecord {
    v1::SignedRecord {
        record: record.signed.clone(),
        signature: record.signature.clone(),
        certificate: record.certificate.clone(),
    }
}

fn body(message: &Message) -> Option<v1::frame::Body> {
    use v1::frame::Body;
    Some(match message {
        Message::Hello(hello) => Body::Hello(v1::Hello {
            version: hello.version,
            version_min: hello.version_min,
            network: hello.network.clone(),
            incarnation: hello.incarnation,
            session: Bytes::copy_from_slice(&hello.session),
            received: 0,
            rows: hello.rows,
            record: hello.record.as_deref().map(signed_record),
            keeps_nothing: hello.keeps_nothing,
            codings: hello.codings.iter().map(|coding| self::coding(coding).into()).collect(),
            references: hello.references,
            quiet: !hello.is_too_old,
            is_hub: hello.is_hub,
            extensions: REQUIRED_FRAMES
                .into_iter()
                .chain(hello.offers.then_some(Extension::ChunkOffer as u32))
                .chain(hello.traversal.then_some(Extension::Traversal as u32))
                .collect::<BTreeSet<u32>>()
                .into_iter()
                .collect(),
            chosen: match &hello.holds {
                OpenRegisters::Chosen(ids) => Some(v1::ChosenRegisters {
                    ids: registers::id_bytes(ids),
                    keeps_nothing: hello.keeps_nothing,
                }),
                OpenRegisters::All => None,
            },
        }),
        Message::Ack => Body::AckOnly(v1::Ack {}),
        Message::Ping { nonce, members, notice } => {
            let hubs = if let Some(PingNotice::Hubs(hubs)) = notice {
                hubs.prefixes().collect()
            } else {
                Vec::new()
            };
            Body::Ping(v1::Ping {
                nonce: *nonce,
                members: *members,
                notice: ping_notice(*notice).into(),
                hubs,
            })
        }
        Message::Pong { nonce, members, clock, transactions } => Body::Pong(v1::Pong {
            nonce: *nonce,
            members: *members,
            clock_unix_ms: clock.map_or(0, WallTime::as_unix_ms),
            transactions: *transactions,
        }),
        Message::Goodbye { reason, detail } => {
            Body::Goodbye(v1::Goodbye { reason: goodbye(*reason).into(), detail: cut(detail) })
        }
        Message::Push(push) => Body::Push(push_to_proto(push)),
        Message::Announce { salt, short_ids } => {
            Body::Announce(v1::Announce { salt: *salt, short_ids: short_ids.concat().into() })
        }
        Message::Fetch { ids, salt, short_ids, whole } => Body::Fetch(v1::Fetch {
            ids: concat_ids(ids),
            salt: *salt,
            short_ids: short_ids.concat().into(),
            whole: *whole,
        }),
        Message::ChunkRequest { id, first, count } => {
            Body::ChunkRequest(v1::ChunkRequest { id: id_bytes(id), first: *first, count: *count })
        }
        Message::Chunk { id, index, data, proof } => {
            let (carried, coding) = carried(data);
            let is_plain = coding == v1::Coding::Plain;
            Body::Chunk(v1::Chunk {
                id: id_bytes(id),
                index: *index,
                data: carried,
                proof: proof.iter().flat_map(Hash::as_bytes).copied().collect(),
                coding: coding.into(),
                plain_bytes: if is_plain { 0 } else { data.len() as u32 },
                is_deflated: false,
            })
        }
        Message::ChunkOffer { id, chunks } => {
            Body::ChunkOffer(v1::ChunkOffer { id: id_bytes(id), chunks: chunks.0.clone().into() })
        }
        Message::Unavailable { ids } => Body::Unavailable(v1::Unavailable { ids: concat_ids(ids) }),
        Message::HoldsRequest { ids } => Body::HoldsRequest(v1::HoldsRequest { ids: concat_ids(ids) }),
        Message::Holds { ids } => Body::Holds(v1::Holds { ids: concat_ids(ids) }),
        Message::RecordsRequest { limit, digest, known } => Body::RecordsRequest(v1::RecordsRequest {
            limit: *limit,
            digest: digest.clone(),
            known: known.as_ref().map(|known| v1::Marks {
                part_bits: known.part_bits,
                part: known.part,
                marks: known.marks.concat().into(),
            }),
        }),
        Message::Records { records, news, routed } => Body::Records(v1::Records {
            records: records.iter().map(|record| signed_record(record)).collect(),
            news: *news,
            routed: *routed,
        }),
        Message::Missed { peers } => {
            let missed = |missing: &Missing| v1::MissedPeer {
                peer_id: Bytes::copy_from_slice(missing.peer.as_bytes()),
                incarnation: missing.incarnation,
                sequence: missing.sequence,
            };
            Body::Missed(v1::Missed { peers: peers.iter().map(missed).collect() })
        }
        Message::Backlog(message) => Body::Backlog(backlog(message)),
        Message::Sync(sync) => Body::Sync(sync_body(sync)),
        Message::RegisterDigest { sums } => Body::RegisterDigest(v1::RegisterDigest { sums: sums.clone() }),
        Message::RegisterList { ids, entries } => Body::RegisterList(v1::RegisterList {
            first: registers::id_bytes(&[*ids.start()]),
            last: registers::id_bytes(&[*ids.end()]),
            entries: registers::entry_bytes(entries),
        }),
        Message::RegisterDeclarations { declarations, wanted, refused } => {
            Body::RegisterDeclarations(v1::RegisterDeclarations {
                declarations: declarations.iter().map(|signed| declaration::to_proto(signed)).collect(),
                wanted: registers::id_bytes(wanted),
                refused: registers::id_bytes(refused),
            })
        }
        Message::RemovalReports(reports) => Body::RemovalReports(registers::reports_to_proto(reports)),
        Message::Traversal(message) => Body::Traversal(traversal::to_proto(message)),
        Message::Erasures(message) => Body::ErasureExchange(erasures::to_proto(message)),
        Message::WitnessedDeclarations { declarations } => {
            Body::WitnessedDeclarations(v1::WitnessedDeclarations {
                declarations: declarations.iter().map(|signed| declaration::to_proto(signed)).collect(),
            })
        }
        // These stand for received frames that could not be decoded, and have no encoding.
        Message::Unknown | Message::Garbled { .. } => return None,
    })
}

fn sync_body(sync: &Sync) -> v1::Sync {
    v1::Sync {
        round: sync.round,
        scope: registers::scope(sync.scope).into(),
        ranges: sync.ranges.iter().map(range).collect(),
        floor_unix_ms: sync.floor.as_unix_ms(),
        lists: 0,
        want: concat_ids(&sync.want),
        opening: sync.opening,
        partial: sync.partial,
    }
}

fn backlog(message: &BacklogMessage) -> v1::Backlog {
    use v1::backlog::Step;
    let step = match message {
        BacklogMessage::Request(request) => Step::Request(v1::BacklogRequest {
            download: request.download,
            scope: registers::scope(request.scope).into(),
            floor_unix_ms: request.floor.as_unix_ms(),
            lower: Some(bound(&request.lower)),
            upper: Some(bound(&request.upper)),
            held: request.held.iter().flat_map(|prefix| prefix.to_be_bytes()).collect(),
            held_later: request.held_later,
        }),
        BacklogMessage::Page(page) => Step::Page(v1::BacklogPage {
            download: page.download,
            until: Some(bound(&page.until)),
            count: page.count,
        }),
        BacklogMessage::Cancel(scope) => Step::Cancel(registers::scope(*scope).into()),
    };
    v1::Backlog { step: Some(step) }
}

fn range(range: &SyncRange) -> v1::SyncRange {
    use v1::sync_range::Content;
    v1::SyncRange {
        lower: Some(bound(&range.lower)),
        upper: Some(bound(&range.upper)),
        content: Some(match &range.content {
            SyncContent::Fingerprint(fingerprint) => Content::Fingerprint(v1::SyncFingerprint {
                count: fingerprint.count,
                sum: Bytes::copy_from_slice(&fingerprint.sum),
            }),
            SyncContent::Ids(ids) => Content::Ids(concat_ids(ids)),
        }),
    }
}

/// Encodes the bound of a reconciliation range. Zeroes at the end of the id are left out; the decoder pads
/// them back.
fn bound(bound: &SyncBound) -> v1::SyncBound {
    let used = bound.id.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
    let has_register = bound.register != RegisterId::MIN && *bound != SyncBound::MAX;
    v1::SyncBound {
        register: registers::id_bytes(has_register.then_some(bound.register).as_slice()),
        published_unix_ms: bound.published.as_unix_ms(),
        id: Bytes::copy_from_slice(&bound.id[..used]),
    }
}

fn id_bytes(id: &TxId) -> Bytes {
    Bytes::copy_from_slice(id.as_bytes())
}

fn concat_ids(ids: &[TxId]) -> Bytes {
    ids.iter().flat_map(TxId::as_bytes).copied().collect()
}

fn ping_notice(notice: Option<PingNotice>) -> v1::ping::Notice {
    use v1::ping::Notice;
    match notice {
        None => Notice::Unspecified,
        Some(PingNotice::Watch) => Notice::Watch,
        Some(PingNotice::Unwatch) => Notice::Unwatch,
        Some(PingNotice::Alarm) => Notice::Alarm,
        Some(PingNotice::Hubs(_)) => Notice::Hubs,
    }
}

fn goodbye(reason: GoodbyeReason) -> v1::goodbye::Reason {
    use v1::goodbye::Reason;
    match reason {
        GoodbyeReason::Unspecified => Reason::Unspecified,
        GoodbyeReason::Shutdown => Reason::Shutdown,
        GoodbyeReason::Duplicate => Reason::Duplicate,
        GoodbyeReason::Incompatible => Reason::Incompatible,
        GoodbyeReason::Full => Reason::Full,
        GoodbyeReason::Banned => Reason::Banned,
        GoodbyeReason::OneSelf => Reason::Self_,
        GoodbyeReason::Unused => Reason::Unused,
    }
}

/// The longest prefix of whole characters within the bound.
fn cut(text: &str) -> String {
    text[..text.floor_char_boundary(DETAIL_BYTES_MAX)].to_owned()
}
