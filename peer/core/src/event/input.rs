//! Inputs of the core, the peer's state machine without I/O. The driver (the code that does the I/O) passes each to `Peer::handle`.
//!
//! An input is an external event, or the result of an *effect*: an output that asked the driver to sign, verify, store, load or dial. A
//! result carries the token `op` of its effect.

use core::net::SocketAddr;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

#[cfg(doc)]
use super::Output;
use super::restore::RestoredTransaction;
use crate::data::envelope::{Envelope, SignedRecord, SyncKey};
use crate::data::erasure::SignedErasure;
use crate::data::headers::Headers;
use crate::data::participation::ParticipationChange;
use crate::data::payload::Payload;
use crate::data::register::{RegisterId, SignedDeclaration, StoredAs, TransactionNumber};
use crate::data::shared_key::SharedKey;
use crate::data::tree::Body;
use crate::failure_domain::FailureDomain;
use crate::message::{Fingerprint, Frame, LinkPeer, SyncBound};
use crate::network::ban::{Ban, Subject};
use crate::network::path::{LinkEnds, LinkPath, LocalAddress};
use crate::types::{Address, Hash, LinkId, OpId, PeerId, TransportKind, TxId, WallTime};

/// An external event or the result of an effect.
#[derive(Debug, Clone)]
pub enum Input {
    /// The deadline of `poll_deadline` has come.
    Tick,
    /// A local application wants a transaction accepted.
    Submit(Submit),
    /// As [`Input::Submit`], with [`Privacy::Required`].
    SubmitPrivate(Submit),
    /// A caller wants to know when this many other peers hold a transaction durably.
    AwaitHolders {
        /// Comes back in [`Output::HoldersReply`].
        token: u64,
        /// A transaction that this peer holds.
        id: TxId,
        /// Answered as soon as this many others hold it (at most 64).
        wanted: u32,
        /// Timeout after which the reply is sent anyway; zero: reply at once with the current count.
        wait: Duration,
    },
    /// As [`Input::AwaitHolders`], for one holder outside this peer's failure domain. The reply counts 1 or 0.
    AwaitHolderOutside {
        /// Comes back in [`Output::HoldersReply`].
        token: u64,
        /// A transaction that this peer holds.
        id: TxId,
        /// The kind of domain.
        domain: FailureDomain,
        /// Timeout after which the reply is sent anyway.
        wait: Duration,
    },
    /// A caller wants to know how long a round trip to a peer takes now.
    Ping {
        /// Comes back in [`Output::PingReply`].
        token: u64,
        /// The peer to be measured.
        peer: PeerId,
    },
    /// The trust configuration has changed: quarantined transactions are verified again.
    TrustChanged,
    /// The trust domains that the peer trusts have changed, see [`ProtocolConfig::trust_domains`](crate::ProtocolConfig::trust_domains).
    TrustDomains {
        /// All of them.
        domains: Vec<String>,
    },
    /// The peers that the network has removed, revoked or banned. This peer is `online` without links to them.
    Excluded(BTreeSet<PeerId>),
    /// When the network has last removed each of these peers. One that has returned under its name is sent nothing of a private register
    /// whose membership it was granted before.
    Removals {
        /// Unix time in milliseconds, by SPIFFE URI.
        removed_at: BTreeMap<String, u64>,
    },
    /// The local API or the operator hands over a declaration of a private register. It is verified like one from a peer.
    Declare {
        /// Comes back in [`Output::DeclareReply`].
        token: u64,
        /// Signed by an owner.
        declaration: Arc<SignedDeclaration>,
    },
    /// As [`Input::Declare`], for a declaration from a backup. Its signer's certificate may have been replaced since.
    RestoreDeclaration {
        /// Comes back in [`Output::DeclareReply`].
        token: u64,
        /// Signed by a present or former owner.
        declaration: Arc<SignedDeclaration>,
        /// Whether the peer that was backed up had witnessed it.
        is_witnessed: bool,
    },
    /// The local API hands over an erasure. It is verified like one from a peer.
    Erase {
        /// Comes back in [`Output::DeclareReply`].
        token: u64,
        /// Signed by an owner.
        erasure: Arc<SignedErasure>,
        /// It comes from a backup, so its signer may be a former owner.
        is_restored: bool,
    },
    /// Verify transactions from a backup, and store them in this order.
    Restore {
        /// Comes back in [`Output::RestoreReply`].
        token: u64,
        /// The caller bounds their number and size.
        transactions: Vec<RestoredTransaction>,
    },
    /// Accept transactions again that have expired under an earlier retention, as far as the present one allows.
    AcceptExpired {
        /// Comes back in [`Output::DeclareReply`].
        token: u64,
    },
    /// Leave a private register, or take part in it again.
    ChangeParticipation {
        /// Comes back in [`Output::DeclareReply`].
        token: u64,
        register: RegisterId,
        /// What the administrator asks for.
        change: ParticipationChange,
    },
    /// Compare a private register with all linked members, for [`RegisterView::uncovered`](crate::view::RegisterView::uncovered).
    CheckCopies {
        register: RegisterId,
        /// Forget what earlier comparisons have shown.
        is_new: bool,
    },
    /// This peer has a new certificate: its record is signed again, so that other peers learn of it, and failed dials are repeated.
    CertificateChanged,
    /// Send these transactions to other peers now. Those not in the outbox (the list of those without a known holder) are skipped.
    RetryOutbox { ids: Vec<TxId> },
    /// Stop tracking these transactions in the outbox; they stay in the store.
    DiscardOutbox { ids: Vec<TxId> },
    /// The store has removed these transactions because they were corrupted on disk. They are requested from other peers.
    Damaged { ids: Vec<TxId> },
    /// Answer to [`Output::Sign`] and [`Output::SignAgain`].
    Signed {
        /// The effect's token.
        op: OpId,
        /// The signed envelope, or why there is none.
        result: Result<Arc<Envelope>, String>,
    },
    /// Answer to [`Output::SignRecord`].
    RecordSigned {
        /// The effect's token.
        op: OpId,
        /// The signed record, or why there is none.
        result: Result<Arc<SignedRecord>, String>,
    },
    /// Answer to [`Output::LookupIdempotencyKey`].
    IdempotencyKeyLookedUp {
        /// The effect's token.
        op: OpId,
        /// The transaction accepted earlier under the key, if any, or the store's error.
        result: Result<Option<TxId>, StoreFault>,
    },
    /// Answer to [`Output::Verify`].
    Verified {
        /// The effect's token.
        op: OpId,
        /// The result of the verification.
        verdict: Verdict,
    },
    /// Answer to [`Output::Persist`] and the other writes to the store.
    Persisted {
        /// The effect's token.
        op: OpId,
        /// Durable, or why nothing was stored.
        result: Result<(), StoreFault>,
    },
    /// The room on the store's disk has changed. Until the first such input, every body is taken to fit.
    StoreRoom {
        /// The size of the largest body that the store would accept.
        body_bytes: u64,
    },
    /// Answer to [`Output::Load`].
    Loaded {
        /// The effect's token.
        op: OpId,
        /// What was found, if anything.
        found: Option<Loaded>,
    },
    /// Answer to [`Output::Lookup`]: which of the ids are held, in the order asked.
    LookedUp {
        /// The effect's token.
        op: OpId,
        /// One for each id.
        held: Vec<StoredAs>,
    },
    /// Answer to [`Output::SummarizeRanges`]: one view per query; empty if the store failed.
    RangesSummarized {
        /// The effect's token.
        op: OpId,
        /// In the order of the queries.
        views: Vec<RangeView>,
    },
    /// Answer to [`Output::Expire`]: the progress of retention.
    Expired {
        /// The effect's token.
        op: OpId,
        /// The durably completed step; `None` if the store failed.
        result: Option<RetentionStep>,
    },
    /// Answer to [`Output::ReadLastNumbers`].
    LastNumbersRead {
        /// The effect's token.
        op: OpId,
        /// By origin. `None`: the store cannot be read.
        numbers: Option<Vec<(PeerId, TransactionNumber)>>,
    },
    /// Answer to [`Output::ListOutbox`].
    OutboxListed {
        /// The effect's token.
        op: OpId,
        /// `None` if the store failed.
        list: Option<OutboxList>,
    },
    /// A link is up: the TLS handshake is done and the remote certificate is verified. `Hello` follows on it.
    LinkUp(LinkUp),
    /// A link is gone, for whatever reason; nothing more comes from it.
    LinkDown {
        link: LinkId,
        /// Human-readable reason.
        reason: String,
    },
    /// Answer to [`Output::Dial`], [`Output::DialThrough`], [`Output::DialLocal`] and [`Output::Punch`] if the dial failed.
    DialFailed {
        /// The effect's token.
        op: OpId,
        error: DialError,
    },
    /// A frame came in.
    Frame {
        /// On this link.
        link: LinkId,
        /// Decoded.
        frame: Frame,
        /// Its length on the wire.
        bytes: u32,
    },
    /// Data arrived that is not a valid frame; the link is still up.
    BadFrame {
        /// On this link.
        link: LinkId,
        /// What is wrong with it.
        error: String,
    },
    /// The address list that this peer publishes has changed.
    Addresses {
        /// Best first.
        addresses: Vec<Address>,
    },
    /// The addresses at which this peer listens on its LANs, at the start and after each change.
    LocalAddresses(Vec<LocalAddress>),
    /// A beacon of this network has arrived on a LAN. It may be a replay.
    BeaconHeard {
        peer: PeerId,
        /// The beacon's source, with the port at which the peer listens.
        address: SocketAddr,
    },
    /// The configured bootstrap addresses have changed.
    Bootstrap {
        /// All of them.
        addresses: Vec<Address>,
    },
    /// Bans a peer or a network; replaces an earlier ban of the same subject by the same authority.
    Ban(Ban),
    /// Lifts all bans of the subject except a configured one, and clears the peer's penalty points.
    Unban(Subject),
    /// The configured bans have changed.
    Bans {
        /// All of them.
        configured: Vec<Ban>,
    },
    /// Stop accepting submissions and hand all stored transactions over to peers that stay. Repeating it continues the drain.
    Drain {
        /// Peers that leave too: what they hold does not count (at most 10,000).
        leaving: Vec<PeerId>,
        /// Once that is done, tell the others to forget this peer.
        leave: bool,
    },
    /// Reconciles with the linked members of a private register, unless that was just done.
    CompareRegister(RegisterId),
    /// Cancel a drain and accept submissions again.
    Resume,
    /// Replaces the peers that keep the same cursors as this one. It stays linked to those of them that exist.
    CursorKeepers(Vec<PeerId>),
    /// Stop accepting, say goodbye on every link.
    Shutdown {
        /// Whether the peer leaves for good: its record says so, and the others forget it.
        leaving: bool,
    },
}

impl Input {
    /// The token of the effect that this input answers, if any.
    pub const fn op(&self) -> Option<OpId> {
        match self {
            Self::LinkUp(LinkUp { opened: LinkOrigin::Dialled(op), .. })
            | Self::DialFailed { op, .. }
            | Self::Signed { op, .. }
            | Self::RecordSigned { op, .. }
            | Self::IdempotencyKeyLookedUp { op, .. }
            | Self::Verified { op, .. }
            | Self::Persisted { op, .. }
            | Self::OutboxListed { op, .. }
            | Self::LastNumbersRead { op, .. }
            | Self::Loaded { op, .. }
            | Self::LookedUp { op, .. }
            | Self::RangesSummarized { op, .. }
            | Self::Expired { op, .. } => Some(*op),
            _ => None,
        }
    }
}

/// What is in the outbox.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct OutboxList {
    /// The oldest entries.
    pub oldest: Vec<OutboxItem>,
    /// Total number of entries.
    pub len: u64,
}

/// One transaction in the outbox.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OutboxItem {
    pub key: SyncKey,
    /// Its register, if that is private.
    pub private: Option<RegisterId>,
    /// The transaction is set aside, because this peer was removed as a writer of the register.
    pub is_returned: bool,
}

/// A transaction as an application hands it over.
#[derive(Debug, Clone)]
pub struct Submit {
    /// Comes back in [`Output::SubmitReply`].
    pub token: u64,
    /// Register label.
    pub register: String,
    /// Body with its tree, hashed by the API that took it in.
    pub body: Arc<Body>,
    /// Empty: none.
    pub idempotency_key: String,
    /// Goes into the header, so that other peers know the idempotency key too.
    pub shared_key: Option<SharedKey>,
    /// What the application attaches to the transaction.
    pub headers: Headers,
    /// Submissions with this flag are numbered in the order of their arrival, however long the lookups of their keys take.
    pub is_ordered: bool,
    /// Other peers that the caller will wait for. A private register with fewer other members refuses the submission.
    pub holders_wanted: u32,
}

/// What a caller demands of the register that it submits to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Privacy {
    /// The register may be open or private.
    Optional,
    /// The submission is refused unless the register is private.
    Required,
}

/// A newly opened link.
#[derive(Debug, Clone)]
pub struct LinkUp {
    /// New, never used before.
    pub link: LinkId,
    /// Which side opened it.
    pub opened: LinkOrigin,
    /// From the certificate alone.
    pub peer: LinkPeer,
    /// The dialled address, or the remote peer's source address, for display.
    pub address: Address,
    pub transport: TransportKind,
    pub path: LinkPath,
    /// `None` if a tunnel, a relay, a proxy or a gateway hides the addresses.
    pub ends: Option<LinkEnds>,
}

/// Which side opened a link, and what for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LinkOrigin {
    /// This side, for this dial.
    Dialled(OpId),
    /// This side's transport, unprompted, to replace a link on a worse transport or with older certificates.
    Replacement,
    /// The other side.
    Accepted,
}

/// Why a dial failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DialError {
    /// A different peer than expected answered at the address.
    #[error("{address} answers as {found}, not as the peer that was expected there")]
    OtherPeer {
        /// What was dialled.
        address: String,
        /// SPIFFE URI found.
        found: String,
    },
    /// The certificate of either side was refused.
    #[error("{0}")]
    Untrusted(DialFailure),
    /// No connection: name resolution, refused, timed out.
    #[error("{0}")]
    Unreachable(DialFailure),
    /// A peer accepted the connection, but it broke or timed out during the handshake. Usually the machine is overloaded.
    #[error("{0}")]
    Unfinished(DialFailure),
}

impl DialError {
    /// [`Self::Unreachable`] for this reason.
    pub fn unreachable(reason: String) -> Self {
        Self::Unreachable(reason.into())
    }

    /// The details of the error.
    pub fn to_failure(&self) -> DialFailure {
        match self {
            Self::OtherPeer { .. } => self.to_string().into(),
            Self::Untrusted(failure) | Self::Unreachable(failure) | Self::Unfinished(failure) => {
                failure.clone()
            }
        }
    }
}

/// The details of a failed dial.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DialFailure {
    /// The error of the first transport.
    pub reason: String,
    /// The errors of the transports that were tried after it.
    pub fallbacks: Vec<String>,
    /// The SPIFFE URI that the remote certificate states, if its CA is unknown.
    pub untrusted_uri: Option<String>,
}

impl<T: Into<String>> From<T> for DialFailure {
    fn from(reason: T) -> Self {
        Self { reason: reason.into(), ..Self::default() }
    }
}

impl std::fmt::Display for DialFailure {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str(&self.reason)?;
        self.fallbacks.iter().try_for_each(|error| write!(formatter, "; {error}"))
    }
}

/// The result of verifying a signed value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    /// Signature, chain, identity and validity period are all correct.
    Valid,
    /// The signature or the identity is wrong: evidence against its sender.
    Forged(String),
    /// The signer is unknown, expired or revoked. The relay is not at fault; a transaction is quarantined.
    Untrusted(String),
}

/// Why the store did not store.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum StoreFault {
    /// No space left on the device.
    #[error("the state directory is full: {0}")]
    Full(String),
    /// The disk's write queue is full; this is transient.
    #[error("{0}")]
    Busy(String),
    /// The store works but refuses this request, for example because the transaction is no longer stored. A retry is refused too.
    #[error("{0}")]
    Refused(String),
    /// Any other failure.
    #[error("the store failed: {0}")]
    Failed(String),
}

/// One step of retention.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RetentionStep {
    /// Transactions published before this are removed and not accepted again. Moves back only to `RetentionLimits::floor_max`.
    pub floor: WallTime,
    /// Transactions removed by this step.
    pub removed: u64,
    /// There is more to be removed.
    pub more: bool,
}

/// What [`Output::Load`] asks for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LoadWhat {
    /// The envelope, with its body if that is at most `PUSH_BODY_BYTES_MAX`.
    Envelope,
    /// One chunk with its proof.
    Chunk { index: u32 },
}

/// What [`Output::Load`] found.
#[derive(Debug, Clone)]
pub enum Loaded {
    /// The envelope, and the body if it is small.
    Envelope {
        /// Header and proof.
        envelope: Arc<Envelope>,
        /// The body, if it fits in a push.
        body: Option<Payload>,
    },
    /// A transaction of this peer under an earlier certificate that other peers would refuse, such as the self-signed one that it had
    /// before its first.
    Untrusted {
        /// Header and proof.
        envelope: Arc<Envelope>,
        /// The body, if it fits in a push.
        body: Option<Payload>,
    },
    Chunk {
        data: Payload,
        /// Inclusion proof, leaf side first.
        proof: Vec<Hash>,
        /// The transaction's register, if that is private.
        private: Option<RegisterId>,
    },
}

/// A query about one range of the store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RangeQuery {
    /// Inclusive.
    pub lower: SyncBound,
    /// Exclusive.
    pub upper: SyncBound,
    /// List the ids if there are at most this many.
    pub ids_max: u32,
    /// Otherwise split into this many parts of about equal count; 0: list the first `ids_max` instead.
    pub parts: u32,
    /// Neither list nor split the range if it has this fingerprint.
    pub unless: Option<Fingerprint>,
}

/// What the store holds in a range.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RangeView {
    /// Fingerprint of the whole range.
    pub fingerprint: Fingerprint,
    /// The range's ids or parts.
    pub detail: RangeDetail,
}

/// A range listed or split.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RangeDetail {
    /// All ids, in order.
    Ids(Vec<TxId>),
    /// Adjacent parts, each up to its (exclusive) bound; the last ends at the range's upper bound. Empty if the fingerprint matched
    /// `unless`.
    Parts(Vec<(SyncBound, Fingerprint)>),
    /// The first ids, in order, and the (exclusive) bound up to which the list is complete.
    First {
        /// As many as asked for.
        ids: Vec<TxId>,
        /// Below the range's upper bound.
        until: SyncBound,
    },
}
