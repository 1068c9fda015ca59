//! Statistics of a simulated run, which `World` records: frames and bytes by kind, and for each transaction
//! which peers held it when.
//!
//! It only counts; `check` and the scenarios evaluate the numbers.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::ops::Range;

use clap::ValueEnum;
use sorcha_peer_core::envelope::Header;
use sorcha_peer_core::event::Wake;
use sorcha_peer_core::message::Message;
use sorcha_peer_core::types::{Hash, TxId};

use crate::queue::Micros;

/// Bytes around a frame that travels alone in one packet: gRPC 5, HTTP/2 9, TLS 22, TCP and IPv4 52, and 52
/// for TCP's acknowledgement.
pub const FRAME_OVERHEAD_BYTES: u64 = 140;

/// Kinds of frames as counted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub enum Kind {
    /// Hello and goodbye, and the frames that arrange links in LANs and through NATs.
    Session,
    /// Acknowledgements without anything else.
    Ack,
    /// Pings and pongs.
    Ping,
    /// Pushed transactions.
    Push,
    /// Short ids, and offers of chunks.
    Announce,
    /// Requests for transactions or chunks, and `Unavailable` answers.
    Fetch,
    /// Chunks of bodies.
    Chunk,
    /// Records of peers and requests for them.
    Records,
    /// Reconciliation.
    Sync,
    /// Declarations and erasures of private registers, and their comparison.
    Declarations,
}

/// The kinds of frames that a transaction causes directly. Excludes reconciliation, which also runs without
/// new transactions.
pub const GOSSIP: [Kind; 4] = [Kind::Push, Kind::Announce, Kind::Fetch, Kind::Chunk];

impl Kind {
    /// The kind of a message.
    pub fn of(message: &Message) -> Self {
        match message {
            Message::Hello(_) | Message::Goodbye { .. } | Message::Traversal(_) => Self::Session,
            Message::Ack | Message::Unknown | Message::Garbled { .. } => Self::Ack,
            Message::Ping { .. } | Message::Pong { .. } => Self::Ping,
            Message::Push(_) => Self::Push,
            Message::Announce { .. } | Message::ChunkOffer { .. } => Self::Announce,
            Message::Fetch { .. } | Message::ChunkRequest { .. } | Message::Unavailable { .. } => Self::Fetch,
            Message::Chunk { .. } => Self::Chunk,
            Message::RecordsRequest { .. } | Message::Records { .. } | Message::Missed { .. } => {
                Self::Records
            }
            Message::Sync(_) | Message::Backlog(_) | Message::HoldsRequest { .. } | Message::Holds { .. } => {
                Self::Sync
            }
            Message::RegisterDigest { .. }
            | Message::RegisterList { .. }
            | Message::RegisterDeclarations { .. }
            | Message::WitnessedDeclarations { .. }
            | Message::RemovalReports(_)
            | Message::Erasures(_) => Self::Declarations,
        }
    }

    /// The word in reports.
    pub fn word(self) -> String {
        format!("{self:?}").to_lowercase()
    }
}

/// Frames and bytes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Count {
    pub frames: u64,
    /// Bytes of their encoding.
    pub bytes: u64,
}

impl Count {
    /// Adds frames and bytes.
    pub fn add(&mut self, other: Self) {
        self.frames += other.frames;
        self.bytes += other.bytes;
    }
}

/// One submission and its result.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Submission {
    /// The peer at which it was submitted.
    pub peer: usize,
    /// The time of submission.
    pub at: Micros,
    /// The machine's epoch at submission, which identifies the run of its peer.
    pub epoch: u32,
    /// Empty if the submission has no key.
    pub idempotency_key: String,
    /// The id or the refusal, once answered.
    pub reply: Option<Result<TxId, String>>,
}

/// How one transaction spread.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Journey {
    pub submitted: Micros,
    /// The peer at which it was submitted.
    pub origin: usize,
    /// When it became durable at each peer; `None` while it has not.
    held: Vec<Option<Micros>>,
    /// Body bytes that were sent, by pushes and chunks.
    pub payload_sent: u64,
    /// The part of `payload_sent` that the origin sent.
    pub payload_of_origin: u64,
    /// The part of `payload_sent` that went from one region to another.
    pub payload_between_regions: u64,
    /// The part of `payload_sent` that arrived at a running peer.
    pub payload_arrived: u64,
    /// Hops of the first copy, summed over the peers that got it by gossip.
    pub hops_sum: u64,
    /// Peers in that sum.
    pub hops_count: u64,
    /// The highest hop count.
    pub hops_max: u32,
}

impl Journey {
    /// Time from submission until it was durable at a peer; `None` if it is not durable there.
    pub fn time_to(&self, peer: usize) -> Option<Micros> {
        Some((*self.held.get(peer)?)? - self.submitted)
    }

    /// `time_to` for each of these peers at which the transaction is durable.
    pub fn times_to(&self, peers: Range<usize>) -> impl Iterator<Item = Micros> {
        peers.filter_map(move |peer| self.time_to(peer))
    }
}

/// An attempt to connect within a LAN or through NATs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Attempt {
    pub at: Micros,
    /// The machine that connects.
    pub peer: usize,
    pub to: SocketAddr,
}

/// The statistics of one run.
#[derive(Debug, Default)]
pub struct Ledger {
    /// Frames sent in the current measurement period by kind, including shed ones.
    pub sent: BTreeMap<Kind, Count>,
    /// Dials in the current measurement period.
    pub dials: u64,
    /// Gossip frames that each peer sent in the current measurement period.
    pub egress: BTreeMap<usize, u64>,
    /// Submissions in order; the index is the token.
    pub submissions: Vec<Submission>,
    /// Tokens of the submissions that are not signed yet and so have no id, by peer and body root.
    unsealed: BTreeMap<(usize, Hash), u64>,
    /// One for every transaction that got an id, accepted or not.
    journeys: BTreeMap<TxId, Journey>,
    /// Evidence that cores reported, by kind.
    pub evidence: BTreeMap<&'static str, u64>,
    /// How often cores were woken, by reason.
    pub wakes: BTreeMap<Wake, u64>,
    /// Reports of a duplicate identity: time, reporting peer and detail.
    pub doubles: Vec<(Micros, usize, String)>,
    /// Round trips of the pings that were asked for and answered.
    pub pings: Vec<Micros>,
    /// Bytes of the frames that each peer sent and received; counted only if a scenario sets it to `Some`.
    pub traffic: Option<BTreeMap<usize, u64>>,
    /// Body bytes that went from one region to another, of any transaction.
    pub payload_between_regions: u64,
    /// Transactions that subscribers got after a later one of the same origin.
    pub late_deliveries: u64,
    /// How often a peer has warned that it has missed transactions for good.
    pub missed_warnings: u64,
    /// Chunks that arrived at each peer.
    pub chunks: BTreeMap<usize, u64>,
    /// Beacons that each peer sent.
    pub beacons: BTreeMap<usize, u64>,
    /// Dials within LANs.
    pub local_dials: Vec<Attempt>,
    /// The links that those dials opened.
    pub local_links: u64,
    /// Each side of each simultaneous open through NATs.
    pub punches: Vec<Attempt>,
    /// The links that those punches opened.
    pub punched_links: u64,
}

/// The transaction whose body a message carries, and how much of it; an empty body counts as one byte.
fn body_in(message: &Message) -> Option<(TxId, u64)> {
    let (id, bytes) = match message {
        Message::Push(push) => (push.envelope.id(), push.body.as_ref()?.len()),
        Message::Chunk { id, data, .. } => (*id, data.len()),
        _ => return None,
    };
    Some((id, bytes.max(1) as u64))
}

impl Ledger {
    /// Starts a new measurement period: resets the counts of frames and dials.
    pub fn begin_stretch(&mut self) {
        self.sent.clear();
        self.dials = 0;
        self.egress.clear();
    }

    /// The journey of an accepted submission.
    pub fn journey(&self, token: u64) -> Option<&Journey> {
        self.journeys.get(self.submissions[token as usize].reply.as_ref()?.as_ref().ok()?)
    }

    /// A frame was put on a link.
    pub fn on_sent(&mut self, peer: usize, message: &Message, bytes: u32, crosses_regions: bool) {
        let kind = Kind::of(message);
        self.sent.entry(kind).or_default().add(Count { frames: 1, bytes: u64::from(bytes) });
        if GOSSIP.contains(&kind) {
            *self.egress.entry(peer).or_default() += 1;
        }
        self.payload_between_regions +=
            body_in(message).filter(|_| crosses_regions).map_or(0, |(_, bytes)| bytes);
        if let Some((journey, bytes)) = self.carried(message) {
            journey.payload_sent += bytes;
            journey.payload_between_regions += if crosses_regions { bytes } else { 0 };
            journey.payload_of_origin += if peer == journey.origin { bytes } else { 0 };
        }
    }

    /// A frame is on its way between these two peers.
    pub fn on_traffic(&mut self, peers: [usize; 2], bytes: u32) {
        if let Some(traffic) = &mut self.traffic {
            for peer in peers {
                *traffic.entry(peer).or_default() += u64::from(bytes);
            }
        }
    }

    /// A frame arrived at a running peer.
    pub fn on_arrived(&mut self, peer: usize, message: &Message) {
        if matches!(message, Message::Chunk { .. }) {
            *self.chunks.entry(peer).or_default() += 1;
        }
        if let Some((journey, bytes)) = self.carried(message) {
            journey.payload_arrived += bytes;
        }
    }

    fn carried(&mut self, message: &Message) -> Option<(&mut Journey, u64)> {
        let (id, bytes) = body_in(message)?;
        Some((self.journeys.get_mut(&id)?, bytes))
    }

    /// Records a submission and returns its token.
    pub fn on_submit(&mut self, submission: Submission, body_root: Hash) -> u64 {
        let token = self.submissions.len() as u64;
        self.unsealed.insert((submission.peer, body_root), token);
        self.submissions.push(submission);
        token
    }

    /// Records the reply to a submission. Returns false if it was already answered or does not exist.
    pub fn on_reply(&mut self, token: u64, reply: Result<TxId, String>) -> bool {
        match self.submissions.get_mut(token as usize) {
            Some(submission) if submission.reply.is_none() => {
                submission.reply = Some(reply);
                true
            }
            _ => false,
        }
    }

    /// A peer's transaction got its id: the journey of the submission with this body begins.
    pub fn on_sealed(&mut self, origin: usize, id: TxId, header: &Header) {
        if let Some(token) = self.unsealed.remove(&(origin, header.body_root)) {
            let submitted = self.submissions[token as usize].at;
            self.journeys.insert(id, Journey { submitted, origin, ..Journey::default() });
        }
    }

    /// A transaction became durable at a peer.
    pub fn on_durable(&mut self, at: Micros, peer: usize, id: &TxId) {
        let Some(journey) = self.journeys.get_mut(id) else { return };
        if journey.held.len() <= peer {
            journey.held.resize(peer + 1, None);
        }
        journey.held[peer].get_or_insert(at);
    }

    /// Records the hop count that the core reported for a transaction; 0 means reconciliation and is not
    /// counted.
    pub fn on_received(&mut self, id: &TxId, hops: u32) {
        if let Some(journey) = self.journeys.get_mut(id)
            && hops > 0
        {
            journey.hops_sum += u64::from(hops);
            journey.hops_count += 1;
            journey.hops_max = journey.hops_max.max(hops);
        }
    }
}
