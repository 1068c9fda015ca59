//! Inputs of the core: external events, and the results of effects. The driver passes each to `Peer::handle`.
//!
//! A field `op` repeats the operation id of the effect that the input answers. A field `token` is chosen by
//! the caller, and comes back in the core's reply.

use core::net::SocketAddr;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

#[cfg(doc)]
use super::Output;
use super::link::{DialError, LinkOrigin, LinkUp};
use super::restore::RestoredTransaction;
use crate::data::distrust::{Distrust, DistrustCause};
use crate::data::envelope::{Envelope, SignedRecord, SyncKey};
use crate::data::erasure::SignedErasure;
use crate::data::headers::Headers;
use crate::data::participation::ParticipationChange;
use crate::data::payload::Payload;
use crate::data::register::{RegisterId, SignedDeclaration, StoredAs, TransactionNumber};
use crate::data::shared_key::SharedKey;
use crate::data::sharing::OpenSharing;
use crate::data::tree::Body;
use crate::failure_domain::FailureDomain;
use crate::message::{Fingerprint, Frame, SyncBound};
use crate::network::ban::{Ban, Subject};
use crate::network::path::{LocalAddress, ObservedSource};
use crate::types::{Address, Hash, LinkId, OpId, PeerId, TxId, WallTime};

/// An external event or the result of an effect.
#[derive(Debug, Clone)]
pub enum Input {
    /// The deadline of `poll_deadline` has come.
    Tick,
    /// A local application submits a transaction.
    Submit(Submit),
    /// As [`Input::Submit`], with [`Privacy::Required`].
    SubmitPrivate(Submit),
    /// A caller wants to know when this many other peers hold a transaction durably.
    AwaitHolders {
        /// Comes back in [`Output::HoldersReply`].
        token: u64,
        /// A transaction that this peer holds.
        id: TxId,
        /// The reply is sent as soon as this many other peers hold the transaction (at most 64).
        wanted: u32,
        /// Timeout after which the reply is sent anyway; zero: reply at once with the current count.
        wait: Duration,
    },
    /// As [`Input::AwaitHolders`], for one holder outside this peer's failure domain. The reply counts 1
    /// or 0.
    AwaitHolderOutside {
        /// Comes back in [`Output::HoldersReply`].
        token: u64,
        /// A transaction that this peer holds.
        id: TxId,
        /// The kind of failure domain: the site or the zone.
        domain: FailureDomain,
        /// Timeout after which the reply is sent anyway.
        wait: Duration,
    },
    /// A caller wants to know how long a round trip to a peer takes now.
    Ping {
        /// Comes back in [`Output::PingReply`].
        token: u64,
        peer: PeerId,
    },
    /// The trust configuration has changed. Transactions that were quarantined because their signer was not
    /// trusted are verified again.
    TrustChanged,
    /// The trust domains that the peer trusts have changed, see
    /// [`ProtocolConfig::trust_domains`](crate::ProtocolConfig::trust_domains).
    TrustDomains {
        /// The complete new list.
        domains: Vec<String>,
        /// Which of them share the open registers. Links for which this has changed are opened again.
        sharing: OpenSharing,
    },
    /// The peers that the network has removed, revoked or banned. This peer needs no links to them to count
    /// as `online`.
    Excluded(BTreeSet<PeerId>),
    /// The members of a network that no Kubernetes operator manages.
    ///
    /// If the list has another peer that is not excluded, this peer does not count as caught up while it has
    /// no link. That holds even after this peer has dropped the other peer from its member table as
    /// unreachable.
    Roster(BTreeSet<PeerId>),
    /// When the network last removed each of these peers. A peer that has returned under the same name is
    /// sent nothing of a private register whose membership it was granted before the removal.
    Removals {
        /// Unix time in milliseconds, by SPIFFE URI.
        removed_at: BTreeMap<String, u64>,
    },
    /// The local API or the operator hands over a declaration of a private register. It is verified like one
    /// from a peer.
    Declare {
        /// Comes back in [`Output::DeclareReply`].
        token: u64,
        /// Signed by an owner.
        declaration: Arc<SignedDeclaration>,
    },
    /// As [`Input::Declare`], for a declaration from a backup. Its signer's certificate may have been
    /// replaced since.
    RestoreDeclaration {
        /// Comes back in [`Output::DeclareReply`].
        token: u64,
        /// Signed by a present or former owner.
        declaration: Arc<SignedDeclaration>,
        /// Whether the peer that was backed up had witnessed the declaration (see
        /// `Message::WitnessedDeclarations`).
        is_witnessed: bool,
    },
    /// The local API hands over an erasure. It is verified like one from a peer.
    Erase {
        /// Comes back in [`Output::DeclareReply`].
        token: u64,
        /// Signed by an owner.
        erasure: Arc<SignedErasure>,
        /// Whether the erasure comes from a backup. If so, its signer may be a former owner.
        is_restored: bool,
    },
    /// Verify transactions from a backup, and store them in this order.
    Restore {
        /// Comes back in [`Output::RestoreReply`].
        token: u64,
        /// The caller bounds their number and size.
        transactions: Vec<RestoredTransaction>,
    },
    /// Accept transactions that have expired under an earlier retention setting again, as far as the present
    /// setting allows.
    AcceptExpired {
        /// Comes back in [`Output::DeclareReply`].
        token: u64,
    },
    /// Leave a private register, or take part in it again.
    ChangeParticipation {
        /// Comes back in [`Output::DeclareReply`].
        token: u64,
        register: RegisterId,
        change: ParticipationChange,
    },
    /// This peer is about to leave a private register, or no longer is. Meanwhile it answers no round of
    /// reconciliation that covers the register, so that no member relies on this peer's copy.
    Leaving { register: RegisterId, is_leaving: bool },
    /// Compare a private register with all linked members, to find the transactions that only this peer
    /// holds. The result appears in [`RegisterView::uncovered`](crate::view::RegisterView::uncovered).
    CheckCopies {
        register: RegisterId,
        /// Whether to start afresh, and forget what earlier comparisons have shown.
        is_new: bool,
    },
    /// This peer has a new certificate: its record is signed again, so that other peers learn of it, and
    /// failed dials are repeated.
    CertificateChanged,
    /// When this peer's certificate became valid. If the peer corrects a wall clock that is ahead, it still
    /// dates no transaction before this time.
    CertificateStart(WallTime),
    /// Send these transactions to other peers now. Ids that are not in the outbox are skipped.
    RetryOutbox { ids: Vec<TxId> },
    /// Stop tracking these transactions in the outbox; they stay in the store.
    DiscardOutbox { ids: Vec<TxId> },
    /// The store has removed these transactions because they were corrupted on disk. They are requested from
    /// other peers.
    Damaged { ids: Vec<TxId> },
    /// Answer to [`Output::Sign`] and [`Output::SignAgain`].
    Signed { op: OpId, result: Result<Arc<Envelope>, String> },
    /// Answer to [`Output::SignRecord`].
    RecordSigned { op: OpId, result: Result<Arc<SignedRecord>, String> },
    /// Answer to [`Output::LookupIdempotencyKey`].
    IdempotencyKeyLookedUp {
        op: OpId,
        /// The transaction accepted earlier under the key, if any, or the store's error.
        result: Result<Option<TxId>, StoreFault>,
    },
    /// Answer to [`Output::Verify`].
    Verified { op: OpId, verdict: Verdict },
    /// Answer to [`Output::Persist`] and the other writes to the store.
    Persisted {
        op: OpId,
        /// `Ok` once the write is durable; otherwise why nothing was stored.
        result: Result<(), StoreFault>,
    },
    /// The free space on the store's disk has changed. Until the first such input, the core assumes that
    /// every body fits.
    StoreRoom {
        /// The size of the largest body that the store would accept.
        body_bytes: u64,
    },
    /// Answer to [`Output::Load`].
    Loaded { op: OpId, found: Option<Loaded> },
    /// Answer to [`Output::Lookup`]: which of the ids are held, in the order asked.
    LookedUp {
        op: OpId,
        /// One for each id.
        held: Vec<StoredAs>,
    },
    /// Answer to [`Output::SummarizeRanges`]: one view per query; empty if the store failed.
    RangesSummarized {
        op: OpId,
        /// In the order of the queries.
        views: Vec<RangeView>,
    },
    /// Answer to [`Output::Expire`] or [`Output::Trim`]: the progress of retention.
    Expired {
        op: OpId,
        /// The durably completed step; `None` if the store failed.
        result: Option<RetentionStep>,
    },
    /// Answer to [`Output::ReadLastNumbers`].
    LastNumbersRead {
        op: OpId,
        /// The number of each origin's last transaction. `None`: the store cannot be read.
        numbers: Option<Vec<(PeerId, TransactionNumber)>>,
    },
    /// Answer to [`Output::ListOutbox`].
    OutboxListed {
        op: OpId,
        /// `None` if the store failed.
        list: Option<OutboxList>,
    },
    /// A link is up: the TLS handshake is done and the remote certificate is verified. `Hello` follows on it.
    LinkUp(LinkUp),
    /// A link is gone, for whatever reason; nothing more comes from it.
    LinkDown { link: LinkId, reason: String },
    /// Answer to [`Output::Dial`], [`Output::DialThrough`], [`Output::DialLocal`] and [`Output::Punch`] if
    /// the dial failed.
    DialFailed { op: OpId, error: DialError },
    /// A frame has arrived.
    Frame {
        link: LinkId,
        frame: Frame,
        /// Its length on the wire.
        bytes: u32,
    },
    /// Data arrived that is not a valid frame; the link is still up.
    BadFrame { link: LinkId, error: String },
    /// The address list that this peer publishes has changed.
    Addresses {
        /// Best first.
        addresses: Vec<Address>,
    },
    /// The addresses at which this peer listens on its LANs, at the start and after each change.
    LocalAddresses(Vec<LocalAddress>),
    /// A beacon, the broadcast by which a peer of this network announces itself, has arrived on a LAN. It may
    /// be a replay.
    BeaconHeard {
        peer: PeerId,
        /// The beacon's source, with the port at which the peer listens.
        address: SocketAddr,
    },
    /// The result of [`Output::ObserveOtherFamily`].
    OtherFamilyObserved(ObservedSource),
    /// The configured bootstrap addresses have changed.
    Bootstrap {
        /// The complete new list.
        addresses: Vec<Address>,
    },
    /// Bans a peer or a network; replaces an earlier ban of the same subject by the same authority.
    Ban(Ban),
    /// Lifts all bans of the subject except a configured one, and clears the peer's penalty points.
    Unban(Subject),
    /// The configured bans have changed.
    Bans {
        /// The complete new list.
        configured: Vec<Ban>,
    },
    /// Begin a drain: stop accepting submissions, and hand all stored transactions over to peers that stay.
    /// Repeating the input continues the drain.
    Drain {
        /// Other peers that are leaving too, and therefore do not count as holders (at most 10,000).
        leaving: Vec<PeerId>,
        /// Whether to tell the other peers to forget this peer once the drain is done.
        leave: bool,
    },
    /// Reconciles with the linked members of a private register, unless that was just done. Unlike
    /// `CheckCopies`, it only fetches and sends missing transactions, and produces no report.
    CompareRegister(RegisterId),
    /// Cancel a drain and accept submissions again.
    Resume,
    /// Replaces the list of the keepers that replicate the same cursors as this peer. This peer stays linked
    /// to those of them that exist.
    CursorKeepers(Vec<PeerId>),
    /// Stop accepting submissions, and send a goodbye on every link.
    Shutdown {
        /// Whether the peer leaves for good. If so, its record says so, and the other peers forget it.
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

/// What is in the outbox. A transaction stays there until a destination has confirmed it.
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
    /// The transaction is back in the outbox and hidden from readers, because this peer was removed as a
    /// writer of the register.
    pub is_returned: bool,
}

/// A transaction as an application hands it over.
#[derive(Debug, Clone)]
pub struct Submit {
    /// Comes back in [`Output::SubmitReply`].
    pub token: u64,
    /// The name of the register.
    pub register: String,
    /// The body with the hashes of its chunks, which the API has computed on receiving it.
    pub body: Arc<Body>,
    /// The key by which a retry of this submission is recognised; empty if there is none.
    pub idempotency_key: String,
    /// Goes into the header, so that other peers know the idempotency key too.
    pub shared_key: Option<SharedKey>,
    /// What the application attaches to the transaction.
    pub headers: Headers,
    /// Submissions with this flag are numbered in the order of their arrival, however long the lookups of
    /// their keys take.
    pub is_ordered: bool,
    /// How many other holders the caller will wait for. The submission is refused if its register is private
    /// and has fewer other members. Unless this is 0, it is also refused as busy while other peers confirm
    /// too slowly.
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

/// The result of verifying a signed value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    /// Signature, chain, identity and validity period are all correct.
    Valid,
    /// The signature or the identity is wrong: evidence against its sender.
    Forged(String),
    /// The signer is unknown, expired or revoked. The peer that relayed the value is not at fault. A
    /// transaction with this verdict is quarantined.
    Untrusted(Distrust),
}

impl Verdict {
    /// The verdict on a signer that this peer may trust later.
    pub fn untrusted(reason: impl Into<String>) -> Self {
        Self::Untrusted(Distrust { cause: DistrustCause::Signer, reason: reason.into() })
    }
}

/// Why a request to the store has failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum StoreFault {
    /// No space left on the device.
    #[error("the state directory is full: {0}")]
    Full(String),
    /// The disk's write queue is full; this is transient.
    #[error("{0}")]
    Busy(String),
    /// The store works but refuses this request, for example because the transaction is no longer stored. A
    /// retry is refused too.
    #[error("{0}")]
    Refused(String),
    /// Any other failure.
    #[error("the store failed: {0}")]
    Failed(String),
}

/// One step of retention.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RetentionStep {
    /// The floor after this step. It only rises, except that a floor above `RetentionLimits::floor_max` is
    /// lowered to it.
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
        /// The signed header with its certificate.
        envelope: Arc<Envelope>,
        /// The body, if it is small enough to be sent in one frame with the envelope.
        body: Option<Payload>,
    },
    /// A transaction that this peer signed under an earlier certificate which other peers would refuse. An
    /// example is the self-signed certificate that a peer has before it is issued one.
    Untrusted {
        /// The signed header with its certificate.
        envelope: Arc<Envelope>,
        /// The body, if it is small enough to be sent in one frame with the envelope.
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

/// Asks the store to summarise one range of its transactions, for reconciliation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RangeQuery {
    /// Inclusive.
    pub lower: SyncBound,
    /// Exclusive.
    pub upper: SyncBound,
    /// List the ids if there are at most this many.
    pub ids_max: u32,
    /// If the range has more than `ids_max` ids, split it into this many parts with about as many ids each.
    /// With 0, list the first `ids_max` ids instead.
    pub parts: u32,
    /// Neither list nor split the range if it has this fingerprint.
    pub unless: Option<Fingerprint>,
}

/// What the store holds in a range.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RangeView {
    /// The fingerprint of the whole range.
    pub fingerprint: Fingerprint,
    /// The range's ids or parts.
    pub detail: RangeDetail,
}

/// A range listed or split.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RangeDetail {
    /// All ids, in order.
    Ids(Vec<TxId>),
    /// Adjacent parts, each up to its (exclusive) bound; the last ends at the range's upper bound. Empty if
    /// the fingerprint matched `unless`.
    Parts(Vec<(SyncBound, Fingerprint)>),
    /// The first ids, in order, and the (exclusive) bound up to which the list is complete.
    First {
        /// As many as asked for.
        ids: Vec<TxId>,
        /// Below the range's upper bound.
        until: SyncBound,
    },
}
