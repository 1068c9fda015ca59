//! The messages between peers, in decoded form: one variant per frame of `sorcha.peer.v1` (proto/link.proto).

pub(crate) mod digests;
mod fingerprint;
mod hubs;

use std::ops::RangeInclusive;
use std::sync::Arc;

use bytes::Bytes;

pub use self::fingerprint::Fingerprint;
pub use self::hubs::{HUBS_MAX, Hubs};
use crate::data::chunk_set::ChunkSet;
use crate::data::envelope::{Carried, Envelope, SignedRecord};
use crate::data::erasure::ErasureMessage;
use crate::data::payload::{Codings, Payload};
use crate::data::register::{OpenRegisters, RegisterId, Scope, SignedDeclaration};
use crate::network::path::TraversalMessage;
use crate::network::site::SiteId;
use crate::sha256::sha256;
use crate::types::{Hash, PeerId, TxId, WallTime};

/// A message with its sequence number, and with the acknowledgements for the opposite direction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Frame {
    /// Counts from 1 in each direction; 0: the frame needs no acknowledgement.
    pub sequence: u64,
    /// The highest sequence number received from the remote peer.
    pub ack: u64,
    /// Which of the 64 frames before `ack` were received (bit 0: `ack - 1`).
    pub ack_bits: u64,
    pub message: Message,
}

/// Lists the records that a peer has, by the mark of each. The list covers only the peers whose ids have a
/// given prefix.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Marks {
    /// Length of the prefix in bits, at most `PART_BITS_MAX`; 0: all peers.
    pub part_bits: u32,
    /// The prefix.
    pub part: u32,
    /// The first bytes of each record's [`mark`](crate::data::envelope::mark); at most `RECORD_MARKS_MAX`.
    pub marks: Vec<[u8; 8]>,
}

impl Marks {
    /// Whether the peer's id has the prefix.
    pub fn covers(&self, peer: &PeerId) -> bool {
        let first_32_bits = peer.prefix() >> 32;
        first_32_bits >> (32 - self.part_bits.min(32)) == u64::from(self.part)
    }

    /// The range of ids that have the prefix.
    pub fn covered(&self) -> RangeInclusive<PeerId> {
        let free_bits = 32 - self.part_bits.min(32);
        let first = (u64::from(self.part) << free_bits) as u32;
        let last = first | ((1_u64 << free_bits) - 1) as u32;
        let id_with_prefix = |start: u32, rest| {
            let mut bytes = [rest; 32];
            bytes[..4].copy_from_slice(&start.to_be_bytes());
            PeerId::from_bytes(bytes)
        };
        id_with_prefix(first, 0)..=id_with_prefix(last, u8::MAX)
    }
}

/// The body of a frame.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Message {
    /// The first message from each side.
    Hello(Hello),
    /// Carries only its frame's acknowledgement.
    Ack,
    /// A heartbeat and round-trip probe.
    Ping {
        /// Comes back in the pong.
        nonce: u64,
        /// Checksum of the sender's members, itself included: sum of the first 8 bytes of their ids
        /// (big-endian, modulo 2^64); 0: not sent.
        members: u64,
        notice: Option<PingNotice>,
    },
    /// The response to a ping.
    Pong {
        /// The ping's nonce.
        nonce: u64,
        /// As in the ping, but 0 if it equals the ping's checksum.
        members: u64,
        /// The sender's wall clock; `None`: not sent.
        clock: Option<WallTime>,
        /// Digest of the transactions in the sender's open registers, as proto/link.proto defines it; 0: not
        /// sent.
        transactions: u64,
    },
    /// The sender is closing the link.
    Goodbye { reason: GoodbyeReason, detail: String },
    /// A transaction.
    Push(Push<Carried>),
    /// The sender holds these transactions.
    Announce {
        /// Salt of the short ids.
        salt: u64,
        /// See [`short_id`].
        short_ids: Vec<[u8; 8]>,
    },
    /// Requests transactions.
    Fetch {
        /// The transactions that are requested by their full ids.
        ids: Vec<TxId>,
        /// Salt of the announcement that `short_ids` come from.
        salt: u64,
        /// The transactions that are requested by the short ids of an announcement.
        short_ids: Vec<[u8; 8]>,
        /// Whether the envelopes must contain their certificates, instead of referring to them by hash.
        whole: bool,
    },
    /// Requests chunks of a body.
    ChunkRequest {
        /// The transaction that the body belongs to.
        id: TxId,
        first: u32,
        count: u32,
    },
    /// One chunk with its proof.
    Chunk {
        /// The transaction that the body belongs to.
        id: TxId,
        index: u32,
        data: Payload,
        /// Inclusion proof, leaf side first.
        proof: Vec<Hash>,
    },
    /// The sender has or expects these chunks of a body, and serves requests for them. If the sender is the
    /// origin, it sends them without a request.
    ChunkOffer {
        /// The transaction that the body belongs to.
        id: TxId,
        /// All such chunks so far. They need not be durable.
        chunks: ChunkSet,
    },
    /// The sender does not hold these transactions.
    Unavailable {
        /// The ids that the receiver has requested.
        ids: Vec<TxId>,
    },
    /// Asks which of these transactions the receiver holds durably.
    HoldsRequest {
        /// At most `IDS_PER_FRAME_MAX`.
        ids: Vec<TxId>,
    },
    /// The requested transactions that the sender holds durably.
    Holds {
        /// At most `IDS_PER_FRAME_MAX`.
        ids: Vec<TxId>,
    },
    /// Requests records that the sender may lack.
    RecordsRequest {
        /// Maximum number of records; 0: the receiver decides.
        limit: u32,
        /// Digest of the records that the sender has, as proto/link.proto defines it.
        digest: Bytes,
        /// The records that the sender has of the peers with one id prefix. The sender wants only the records
        /// that it lacks among those peers.
        known: Option<Marks>,
    },
    /// Records of peers.
    Records {
        /// Each signed by its peer.
        records: Vec<Arc<SignedRecord>>,
        /// Whether the receiver should forward them.
        news: bool,
        /// The records are periodic renewals that travel along the rows of the grid, not by gossip.
        routed: bool,
    },
    /// Reports members that did not answer a dial.
    Missed {
        /// At most `MISSED_PER_FRAME_MAX`.
        peers: Vec<Missing>,
    },
    /// A step of set reconciliation.
    Sync(Sync),
    /// A step of the bulk download of transactions that a peer has missed.
    Backlog(BacklogMessage),
    /// Asks the receiver to compare the declarations of the private registers that both are members of.
    RegisterDigest {
        /// The register ids are divided into equal parts, and this has the sum of the registers' digests in
        /// each part. The length is a power of two up to `REGISTER_SUMS_MAX`.
        sums: Vec<u64>,
    },
    /// The response to a `RegisterDigest` whose sums differ from the receiver's.
    RegisterList {
        /// The range of register ids that the list covers.
        ids: RangeInclusive<RegisterId>,
        /// The registers in that range of which both peers are members, with their digests; at most
        /// `REGISTERS_PER_FRAME_MAX`.
        entries: Vec<(RegisterId, u64)>,
    },
    /// Declarations of private registers, requests for them, and refusals.
    RegisterDeclarations {
        /// Each signed by an owner.
        declarations: Vec<Arc<SignedDeclaration>>,
        /// Registers whose declarations the sender asks for.
        wanted: Vec<RegisterId>,
        /// Registers whose declarations the sender has refused.
        refused: Vec<RegisterId>,
    },
    /// *Witnessed* declarations: they were stored before any removal of their signer was known, either by the
    /// sender or by a member from which the sender has them.
    WitnessedDeclarations {
        /// Each signed by a present or former owner.
        declarations: Vec<Arc<SignedDeclaration>>,
    },
    /// Reports of which transactions the members hold of removed writers: for each register, its encoded
    /// `sorcha_registers::PendingRemovals`.
    RemovalReports(Vec<(RegisterId, Bytes)>),
    /// A step of the exchange of erasures.
    Erasures(ErasureMessage),
    /// A step towards a link between two peers that cannot be dialled.
    Traversal(TraversalMessage),
    /// A frame of a later version, or an extension: ignored, and not acknowledged.
    Unknown,
    /// A push or chunk whose compressed bytes do not decompress correctly. Produced by decoding, never sent.
    Garbled {
        /// The transaction that the body belongs to.
        id: TxId,
        /// The chunk's index; `None`: the body inside a push.
        chunk: Option<u32>,
        detail: String,
    },
}

impl Message {
    /// Records for the receiver alone, as opposed to gossip.
    pub(crate) fn records_answer(records: Vec<Arc<SignedRecord>>) -> Self {
        Self::Records { records, news: false, routed: false }
    }

    /// The body or chunk that this message carries, if any.
    pub fn payload(&self) -> Option<&Payload> {
        match self {
            Self::Push(push) => push.body.as_ref(),
            Self::Chunk { data, .. } => Some(data),
            _ => None,
        }
    }

    /// Drops the compressed form of the body unless the receiver supports its coding.
    #[must_use]
    pub(crate) fn for_reader_of(mut self, codings: Codings) -> Self {
        match &mut self {
            Self::Push(push) => push.body = push.body.take().map(|body| body.for_reader_of(codings)),
            Self::Chunk { data, .. } => *data = std::mem::take(data).for_reader_of(codings),
            _ => {}
        }
        self
    }
}

/// First frame of each side of a session.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Hello {
    /// Highest version spoken.
    pub version: u32,
    /// Lowest version accepted.
    pub version_min: u32,
    pub network: String,
    pub incarnation: u64,
    /// 16 random bytes that the dialling peer chooses, and that the other peer repeats.
    pub session: [u8; 16],
    /// The number of rows in the grid, as the sender sees it.
    pub rows: u32,
    /// The sender's own record, once it is signed.
    pub record: Option<Arc<SignedRecord>>,
    /// The sender stores nothing that outlives its machine, so its copy of a transaction does not count as
    /// durable.
    pub keeps_nothing: bool,
    /// Compressions that the sender can decode.
    pub codings: Codings,
    /// The sender supports envelopes that refer to their certificate by hash.
    pub references: bool,
    /// The sender supports `Message::ChunkOffer`.
    pub offers: bool,
    /// The sender reads [`Message::Traversal`].
    pub traversal: bool,
    /// The open registers that the sender holds.
    pub holds: OpenRegisters,
    /// The sender lacks a required part of the protocol.
    pub is_too_old: bool,
    /// The sender has a configured address, and offers to spread the transactions of peers on thin lines.
    pub is_hub: bool,
}

/// What a ping tells the other end of a link, which is pinged seldom while it is idle.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PingNotice {
    /// Asks the receiver to keep the regular heartbeat on this link, so that it notices when the sender
    /// fails.
    Watch,
    /// Ends [`PingNotice::Watch`].
    Unwatch,
    /// Some peer has failed to answer a ping. The receiver checks all its links, and passes the alarm on to
    /// the peers at their other ends.
    Alarm,
    /// The sender is linked to these hubs, and gets the transactions that they spread.
    Hubs(Hubs),
}

/// A member that is reported as unreachable.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Missing {
    pub peer: PeerId,
    /// Incarnation of its last known record. The report does not apply to a process that started later.
    pub incarnation: u64,
    /// Sequence of that record.
    pub sequence: u64,
}

/// Builds the report about a member from its last known record.
impl From<&SignedRecord> for Missing {
    fn from(last: &SignedRecord) -> Self {
        Self { peer: last.peer, incarnation: last.record.incarnation, sequence: last.record.sequence }
    }
}

/// The reason for closing a link, as sent to the remote peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum GoodbyeReason {
    /// No reason was given, or one that only a later version knows.
    Unspecified,
    /// The process stops.
    Shutdown,
    /// The two peers have another link.
    Duplicate,
    /// Versions or networks differ.
    Incompatible,
    /// The sender has too many links.
    Full,
    /// The receiver is banned.
    Banned,
    /// The peer has dialled itself.
    OneSelf,
    /// The grid no longer needs the link.
    Unused,
}

/// A transaction pushed through the grid. Inside the core, `E` is a complete envelope. On the wire it is
/// [`Carried`], which may omit the certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Push<E = Arc<Envelope>> {
    /// The signed header with its certificate.
    pub envelope: E,
    /// The body, if it is sent inline.
    pub body: Option<Payload>,
    /// The number of rows in the grid, as the sender sees it.
    pub rows: u32,
    /// Whether the receiver is a head, and relays the transaction to its row. If the push comes from another
    /// site, the receiver spreads it in its whole site.
    pub head: bool,
    /// Hop count, 1 from the origin; 0 if it was requested after an announcement or by reconciliation.
    pub hops: u32,
    /// Chunks may follow without a request: all of them if the body has few, and otherwise some. See
    /// [`Push::chunk_delivery`].
    pub chunks_follow: bool,
    /// Sites that the sender has no link to. The receiver pushes to a head in each.
    pub onward: Box<[SiteId]>,
}

/// How the chunks of a body reach the receiver of a push.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ChunkDelivery {
    /// The receiver requests them.
    Requested,
    /// All follow the push, as if the receiver had requested them.
    Pushed,
    /// Some may follow the push, and the receiver waits for its neighbours to offer the others.
    Offered,
}

impl Push {
    /// How the chunks of its body travel.
    pub fn chunk_delivery(&self) -> ChunkDelivery {
        if !self.chunks_follow {
            ChunkDelivery::Requested
        } else if self.envelope.header().has_few_chunks() {
            ChunkDelivery::Pushed
        } else {
            ChunkDelivery::Offered
        }
    }
}

impl<E> Push<E> {
    /// A push that its receiver does not pass on.
    pub fn plain(envelope: E, body: Option<Payload>, rows: u32, hops: u32) -> Self {
        Self { envelope, body, rows, head: false, hops, chunks_follow: false, onward: Box::default() }
    }

    /// Whether it answers a request of its receiver.
    pub(crate) fn was_requested(&self) -> bool {
        self.hops == 0
    }

    /// Whether the receiver has to relay the transaction to further peers.
    pub fn is_relayed(&self) -> bool {
        self.head || !self.onward.is_empty()
    }

    /// This push with another envelope, or with the same envelope in another form.
    pub fn with<F>(self, envelope: F) -> Push<F> {
        let Self { envelope: _, body, rows, head, hops, chunks_follow, onward } = self;
        Push { envelope, body, rows, head, hops, chunks_follow, onward }
    }
}

impl From<Push> for Message {
    fn from(push: Push) -> Self {
        let envelope = Carried::Whole(push.envelope.clone());
        Self::Push(push.with(envelope))
    }
}

/// A step of reconciliation. The peers compare summaries of ranges, split the ranges that differ, and list
/// the ids of small ranges.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Sync {
    /// Identifies the round; chosen by the peer that started it.
    pub round: u64,
    /// The ranges to compare, in order; there may be gaps between them.
    pub ranges: Vec<SyncRange>,
    pub scope: Scope,
    /// The sender holds no transaction published before this time. With [`Scope::Private`] this is the
    /// sender's current time instead, from which each register's retention age is subtracted.
    pub floor: WallTime,
    /// Transactions that the sender requests.
    pub want: Vec<TxId>,
    /// The first message of a round.
    pub opening: bool,
    /// The sender has left something out, so the receiver must not assume that an unmentioned range is equal.
    pub partial: bool,
}

/// A step of a download: the transfer of all transactions that a peer lacks from some point on, without an
/// exchange of their ids.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BacklogMessage {
    Request(Box<BacklogRequest>),
    Page(BacklogPage),
    /// The sender no longer wants the pages that it has requested in this scope.
    Cancel(Scope),
}

/// Requests one page of a download: the first transactions of a range, except those that the sender already
/// has.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BacklogRequest {
    /// The number of the download, which its pages repeat.
    pub download: u64,
    pub scope: Scope,
    /// As [`Sync::floor`].
    pub floor: WallTime,
    /// Inclusive.
    pub lower: SyncBound,
    /// Exclusive.
    pub upper: SyncBound,
    /// The [prefixes](TxId::prefix) of the transactions to leave out; at most `BACKLOG_HELD_MAX`.
    pub held: Vec<u64>,
    /// How many transactions the sender holds from `upper` on.
    pub held_later: u64,
}

/// The header of one page. It precedes the transactions that answer a [`BacklogRequest`], and follows all
/// transactions of earlier pages.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BacklogPage {
    pub download: u64,
    /// The exclusive end of the part of the range that the page covers.
    pub until: SyncBound,
    /// At most this many transactions follow.
    pub count: u32,
}

/// One range and the sender's summary of it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SyncRange {
    /// Inclusive.
    pub lower: SyncBound,
    /// Exclusive.
    pub upper: SyncBound,
    pub content: SyncContent,
}

/// A point in the order of (register, publication time, id).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct SyncBound {
    /// [`RegisterId::MIN`] with [`Scope::Open`], which orders all registers together.
    pub register: RegisterId,
    pub published: WallTime,
    /// An id, or an id prefix padded with zeros.
    pub id: [u8; 32],
}

impl SyncBound {
    /// Before every transaction.
    pub const MIN: Self =
        Self { register: RegisterId::MIN, published: WallTime::from_unix_ms(0), id: [0; 32] };
    /// After every transaction.
    pub const MAX: Self =
        Self { register: RegisterId::MAX, published: WallTime::from_unix_ms(u64::MAX), id: [0xff; 32] };

    /// A point in the order of [`Scope::Open`].
    pub const fn open(published: WallTime, id: [u8; 32]) -> Self {
        Self { register: RegisterId::MIN, published, id }
    }
}

/// What a peer holds in a range.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SyncContent {
    /// A summary, if there are too many ids to list.
    Fingerprint(Fingerprint),
    /// All ids in the range.
    Ids(Vec<TxId>),
}

/// The short form of an id in an announcement with this salt.
pub fn short_id(salt: u64, id: &TxId) -> [u8; 8] {
    let digest = sha256(&[&salt.to_le_bytes(), id.as_bytes()]);
    let mut short = [0; 8];
    short.copy_from_slice(&digest[..8]);
    short
}

/// The peer at the other end of a link, from its certificate alone.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct LinkPeer {
    /// SHA-256 of the URI.
    pub id: PeerId,
    /// SPIFFE URI of the certificate.
    pub uri: String,
}
