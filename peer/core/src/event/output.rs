//! Outputs of the core: what the driver must do, and why the core wants to be woken. The driver takes them
//! from `Peer::poll_output`.
//!
//! The driver answers an output that has a field `op` with an `Input` that repeats it; the comment on `op`
//! names that input. *Not answered* means that the core expects no such input.

use core::net::SocketAddr;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

#[cfg(doc)]
use super::Input;
use super::{Event, LoadWhat, RangeQuery, RestoreOutcome, StoreFault};
use crate::data::envelope::{Envelope, Header, Record, SignedRecord, SyncKey};
use crate::data::erasure::{Confirmations, SignedErasure};
use crate::data::register::{RegisterId, RegisterUpdate, Selection, SignedDeclaration, SignerCheck};
use crate::data::tree::Body;
use crate::message::Frame;
use crate::network::ban::Ban;
use crate::network::path::{FamilyProbe, Punch, PunchedPath};
use crate::retention::KnownHolder;
use crate::retention::RetentionLimits;
use crate::types::{Address, LinkId, OpId, PeerId, TxId, WallTime};

/// Something the driver shall do.
#[derive(Debug, Clone)]
pub enum Output {
    /// Put a frame on a link's queue.
    Send { link: LinkId, class: SendPriority, frame: Frame },
    /// Start or stop packing (compressing) the transactions of a link, which saves bytes and costs processor
    /// time; not answered.
    SetPacking { link: LinkId, is_on: bool },
    /// Open a link.
    Dial {
        /// Answered by `LinkUp` or `DialFailed`.
        op: OpId,
        address: Address,
        /// The peer expected at the address; `None` for a bootstrap address.
        expect: Option<PeerId>,
    },
    /// Open a link through another peer, which forwards the TLS connection.
    DialThrough {
        /// Answered by `LinkUp` or `DialFailed`.
        op: OpId,
        relay: LinkId,
        peer: PeerId,
    },
    /// Open a link to a neighbour on a LAN. The address may belong to another machine, so a failure is no
    /// cause for a warning.
    DialLocal {
        /// Answered by `LinkUp` or `DialFailed`.
        op: OpId,
        address: SocketAddr,
        /// The peer expected at the address.
        peer: PeerId,
    },
    /// Open a link through NATs, at the same time as the remote peer.
    Punch(Punch),
    /// Find out this peer's public address in the address family that its link to a peer does not use.
    /// [`Input::OtherFamilyObserved`] follows only on success.
    ObserveOtherFamily(FamilyProbe),
    /// Replace the stored addresses of links through NATs, for
    /// [`Start::punched_paths`](crate::Start::punched_paths); not answered.
    SavePunchedPaths(Vec<PunchedPath>),
    /// Broadcast a beacon, which announces this peer to its neighbours, on this machine's LANs; not answered.
    SendBeacon,
    /// Replace the stored neighbours, for [`Start::neighbours`](crate::Start::neighbours); not answered.
    SaveNeighbours(Vec<(PeerId, SocketAddr)>),
    /// Replace the stored facts about the peers that this peer's transactions may have to wait for, for
    /// [`Start::holders`](crate::Start::holders); not answered.
    SaveHolders(Vec<KnownHolder>),
    /// Replace the stored time, for [`Start::counted_time`](crate::Start::counted_time); not answered.
    SaveCountedTime(WallTime),
    /// Send the frames that are queued on a link, then close it.
    Close {
        /// The link; `LinkDown` follows.
        link: LinkId,
        /// Human-readable reason, for the log.
        reason: String,
    },
    /// The remote peer of a link that this peer dialled may have a new certificate. If the link was opened
    /// with a different certificate, open a new link and keep the old link meanwhile; not answered.
    RenewLink {
        link: LinkId,
        /// The new certificate, DER.
        certificate: Bytes,
    },
    /// Sign the header of a transaction. One signature may cover several headers, but only if their field
    /// `private` is equal.
    Sign {
        /// Answered by `Signed`.
        op: OpId,
        header: Header,
    },
    /// Sign this peer's own transaction again with the current certificate, to republish it.
    SignAgain {
        /// Answered by `Signed`.
        op: OpId,
        /// The envelope as previously signed.
        envelope: Arc<Envelope>,
        at: WallTime,
    },
    /// Encode and sign this peer's record.
    SignRecord {
        /// Answered by `RecordSigned`.
        op: OpId,
        record: Record,
    },
    /// Look up the transaction that was accepted under this idempotency key.
    LookupIdempotencyKey {
        /// Answered by `IdempotencyKeyLookedUp`.
        op: OpId,
        idempotency_key: String,
    },
    /// Check signature, chain, identity and validity.
    Verify {
        /// Answered by `Verified`.
        op: OpId,
        item: Verifiable,
    },
    /// Store a transaction durably. A local submission is also added to the outbox, which retention skips. If
    /// the transaction is already stored, the later publication replaces the earlier one.
    Persist {
        /// Answered by `Persisted`.
        op: OpId,
        envelope: Arc<Envelope>,
        body: Arc<Body>,
        /// `Some` if the transaction was submitted to this peer: its idempotency key, which may be empty.
        submitted: Option<String>,
    },
    /// Store a transaction whose body is erased.
    PersistHeader {
        /// Answered by `Persisted`.
        op: OpId,
        envelope: Arc<Envelope>,
    },
    /// Replace the earlier publication of this transaction, in the outbox too.
    Replace {
        /// Answered by `Persisted`.
        op: OpId,
        envelope: Arc<Envelope>,
    },
    /// Remove these transactions from the outbox, because they are delivered or discarded; not answered.
    RemoveFromOutbox(Vec<SyncKey>),
    /// List the outbox, after all earlier requests have been applied.
    ListOutbox {
        /// Answered by `OutboxListed`.
        op: OpId,
        /// Maximum number of entries, oldest first.
        limit: usize,
    },
    /// Read from the store.
    Load {
        /// Answered by `Loaded`.
        op: OpId,
        id: TxId,
        what: LoadWhat,
    },
    /// Look up which of these transactions the store holds.
    Lookup {
        /// Answered by `LookedUp`.
        op: OpId,
        /// At most `IDS_PER_FRAME_MAX`.
        ids: Vec<TxId>,
    },
    /// Summarise ranges of the store's transactions, for reconciliation.
    SummarizeRanges {
        /// Answered by `RangesSummarized`.
        op: OpId,
        /// At most `SYNC_RANGES_MAX`.
        queries: Vec<RangeQuery>,
        /// `None`: the transactions of all open registers, by publication time and id.
        selection: Option<Selection>,
    },
    /// Remove a limited batch of transactions that are beyond the retention limits, oldest first.
    Expire {
        /// Answered by `Expired`.
        op: OpId,
        /// The limits for open registers.
        limits: RetentionLimits,
        /// Private registers, each with the time before which its transactions are removed.
        private: Vec<(RegisterId, WallTime)>,
    },
    /// Remove these transactions of a private register as retention does, except those in the outbox.
    Trim {
        /// Answered by `Expired`.
        op: OpId,
        register: RegisterId,
        /// Transactions published at or after this time are kept.
        before: WallTime,
        /// At most `IDS_PER_FRAME_MAX`.
        ids: BTreeSet<TxId>,
    },
    /// Store the declarations of a private register, after all earlier writes. Set aside the transactions
    /// that they no longer allow, and restore those that they allow again.
    SaveRegister {
        /// Answered by `Persisted`.
        op: OpId,
        update: Arc<RegisterUpdate>,
    },
    /// Read the number of each origin's last transaction in a private register.
    ReadLastNumbers {
        /// Answered by `LastNumbersRead`.
        op: OpId,
        register: RegisterId,
    },
    /// Store an erasure, after all earlier writes, and reduce the transactions that it names in its register
    /// to their headers. The erasure may be stored already.
    SaveErasure {
        /// Answered by `Persisted`.
        op: OpId,
        erasure: Arc<SignedErasure>,
    },
    /// Physically remove from the disk all bodies that the saved erasures name.
    Purge {
        /// Answered by `Persisted`.
        op: OpId,
    },
    /// Replace the stored confirmations of erasures in a register; not answered.
    SaveConfirmations(Confirmations),
    /// Lower the floor to the Unix epoch, so that expired transactions are accepted again, and store when
    /// this was done.
    AcceptExpired {
        /// Answered by `Persisted`.
        op: OpId,
        /// See [`Start::accepts_expired_before`](crate::Start::accepts_expired_before).
        at: WallTime,
    },
    /// Write and sync something that changes nothing, to learn whether the store works again.
    ProbeStore {
        /// Answered by `Persisted`.
        op: OpId,
    },
    /// Persist this record across restarts; not answered.
    SaveRecord {
        /// The verified record.
        record: Arc<SignedRecord>,
    },
    /// Delete a persisted record; not answered.
    DeleteRecord { peer: PeerId },
    /// Bans have changed: persist all but the configured ones, and refuse connections from banned networks;
    /// not answered.
    SaveBans(Vec<Ban>),
    /// Answer to [`Input::Submit`].
    SubmitReply {
        token: u64,
        /// The durably stored transaction, or why it was refused.
        result: Result<Accepted, SubmitRefused>,
    },
    /// Answer to [`Input::AwaitHolders`].
    HoldersReply {
        token: u64,
        /// How many other peers are known to hold the transaction durably; at most 64 are counted.
        holders: u32,
    },
    /// Answer to [`Input::Declare`], and to the other inputs whose documentation names this output.
    DeclareReply {
        token: u64,
        /// `Ok` once the change is accepted and durable; otherwise the reason, as a sentence.
        result: Result<(), String>,
    },
    /// Answer to [`Input::Restore`].
    RestoreReply {
        token: u64,
        /// One for each transaction.
        outcomes: Vec<RestoreOutcome>,
    },
    /// Answer to [`Input::Ping`].
    PingReply {
        token: u64,
        /// `None`: there is no link, or it ended before the pong arrived.
        rtt: Option<Duration>,
    },
    /// For logs, metrics and event subscribers.
    Event(Event),
}

impl Output {
    /// The operation token, if this output expects an answer.
    pub const fn op(&self) -> Option<OpId> {
        match self {
            Self::Dial { op, .. }
            | Self::DialThrough { op, .. }
            | Self::DialLocal { op, .. }
            | Self::Punch(Punch { op, is_client: true, .. })
            | Self::SaveRegister { op, .. }
            | Self::ReadLastNumbers { op, .. }
            | Self::SaveErasure { op, .. }
            | Self::Purge { op }
            | Self::ProbeStore { op }
            | Self::AcceptExpired { op, .. }
            | Self::PersistHeader { op, .. }
            | Self::Sign { op, .. }
            | Self::SignAgain { op, .. }
            | Self::SignRecord { op, .. }
            | Self::Verify { op, .. }
            | Self::Persist { op, .. }
            | Self::Replace { op, .. }
            | Self::ListOutbox { op, .. }
            | Self::LookupIdempotencyKey { op, .. }
            | Self::Load { op, .. }
            | Self::Lookup { op, .. }
            | Self::SummarizeRanges { op, .. }
            | Self::Trim { op, .. }
            | Self::Expire { op, .. } => Some(*op),
            _ => None,
        }
    }
}

/// Queues of a link, most urgent first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum SendPriority {
    /// Hello, acknowledgements, pings, goodbyes, records, requests.
    Control,
    /// Announcements of transactions, and offers of chunks.
    Announce,
    /// Transactions that are sent as they spread.
    Push,
    /// Chunks of large bodies, and the transactions that reconciliation sends.
    Bulk,
}

/// A signed value that the driver verifies, with the rule for its signer's certificate.
#[derive(Debug, Clone)]
pub enum Verifiable {
    /// A transaction's header: the certificate must have been valid when it was published.
    Envelope(Arc<Envelope>),
    /// As `Envelope`, but the certificate may be revoked, because the administrator vouches for the
    /// transaction.
    VouchedEnvelope(Arc<Envelope>),
    /// A peer's record: the certificate must be valid now.
    Record(Arc<SignedRecord>),
    /// A register's declaration: the certificate must have been valid when it was issued, and must pass this
    /// check now.
    Declaration(Arc<SignedDeclaration>, SignerCheck),
    /// As `Declaration`, but it may be dated in the future, because it comes from a backup.
    RestoredDeclaration(Arc<SignedDeclaration>, SignerCheck),
    /// An erasure: as for a declaration.
    Erasure(Arc<SignedErasure>, SignerCheck),
}

/// A submission that is durable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Accepted {
    pub id: TxId,
    /// The idempotency key was already known, so `id` is that of the transaction accepted earlier.
    pub duplicate: bool,
    /// When it was published, milliseconds since the Unix epoch; 0 for a duplicate.
    pub published_unix_ms: u64,
    /// Whether the register that the submission names is private. The earlier transaction of a duplicate may
    /// be of another register.
    pub is_private: bool,
    /// Whether the transaction might not reach any other member of that private register, because of a name
    /// conflict or a removal from the network.
    pub may_be_isolated: bool,
}

/// Why a submission was not accepted. Nothing was stored; [`Self::is_temporary`] says whether trying again
/// helps.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SubmitRefused {
    /// The body is larger than this peer's limit.
    #[error(
        "the body has {bytes} bytes; this peer accepts at most {max}: split it, or raise limits.bodyBytesMax"
    )]
    BodyTooLarge { bytes: u64, max: u64 },
    /// Register label longer than 128 bytes or with control characters.
    #[error("'{register}' is not a valid register name: use at most 128 bytes without control characters")]
    BadRegister {
        /// The submitted label, cut to 80 characters.
        register: String,
    },
    /// The idempotency key is longer than 64 bytes.
    #[error("the idempotency key has {bytes} bytes; use at most 64")]
    BadKey { bytes: usize },
    /// Too many submissions are under way, or too many wait for holders while other peers confirm slowly.
    #[error("{pending} submissions are under way, which is this peer's limit: try again in {} ms", retry_after.as_millis())]
    Busy { pending: usize, retry_after: Duration },
    /// The store refused.
    #[error("{0}")]
    Store(StoreFault),
    /// No signature could be made.
    #[error("the transaction could not be signed: {0}")]
    Unsigned(String),
    /// The peer is shutting down or being drained.
    #[error("the peer is shutting down or being drained: submit to another, or to this one later")]
    Draining,
    /// The name is that of a private register of which this peer has no declaration.
    #[error(
        "this peer does not have the member list of the private register '{register}': add the peer to the register, or wait until it has connected to a member. If this is an open register, list it in registers.open"
    )]
    Undeclared { register: String },
    /// The caller requires a private register, and this peer knows none of this name.
    #[error(
        "this peer knows no private register '{register}', and the submission must stay private: write the full name, <trust domain>/<name>, add the peer to the register, or wait until it has reached a member"
    )]
    NotPrivate { register: String },
    /// The register is neither private nor listed, and the setting `registers.onlyListed` is on.
    #[error(
        "this peer knows no private register '{register}', and accepts only listed open ones (registers.onlyListed): correct the name, or list it in registers.open"
    )]
    NotListed { register: String },
    /// Two private registers have this name, and the submission may be meant for the one that is ignored.
    #[error(
        "two private registers are named {register}: `sorcha-peer register show {register}` says how to keep the right one"
    )]
    Ambiguous {
        /// Their full name.
        register: String,
    },
    /// This peer may not publish in the private register.
    #[error(
        "this peer is not a writer of register {register}: submit to a peer that is a writer, or ask an owner to give this peer that role"
    )]
    NotAWriter {
        /// Its full name.
        register: String,
    },
    /// This peer has left or suspended the private register. The text says which, and what to do.
    #[error("{0}")]
    Withdrawn(String),
    /// This peer holds only some of the open registers, and not this one.
    #[error(
        "this peer does not hold register '{register}': submit at another peer, or add it to registers.hold"
    )]
    NotHeld { register: String },
    /// The caller wants more holders than the private register has.
    #[error("ack={wanted} cannot be met: register {register} has {others} members besides this peer")]
    TooFewHolders {
        /// Its full name.
        register: String,
        /// The number of other peers that the submission wanted as holders.
        wanted: u32,
        /// The number of members besides this peer.
        others: usize,
    },
}

impl SubmitRefused {
    /// Whether the cause lies in the peer's condition and not in the submission, so that the caller should
    /// retry.
    pub fn is_temporary(&self) -> bool {
        matches!(
            self,
            Self::Busy { .. }
                | Self::Store(StoreFault::Busy(_) | StoreFault::Full(_) | StoreFault::Failed(_))
                | Self::Unsigned(_)
                | Self::Draining
        )
    }
}

/// Why the core wants to be woken. `Peer::poll_deadline` reports the reason of the earliest deadline.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Wake {
    /// A link is to be dialled.
    Dial,
    /// A link is to be pinged or closed.
    Liveness,
    /// Records are to be exchanged.
    PeerExchange,
    /// A push, a fetch or an announcement is to be repeated or sent.
    Gossip,
    /// A round of reconciliation is due.
    Sync,
    /// A member is to be forgotten, or a ban ends.
    Membership,
    /// Retention is due to remove old transactions.
    Retention,
}
