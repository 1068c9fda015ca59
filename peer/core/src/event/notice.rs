//! Events that the core reports for logs and metrics. The core works the same whether or not they are read.

use super::{DialError, StoreFault};
use crate::data::participation::Participation;
use crate::message::LinkPeer;
use crate::network::ban::Ban;
use crate::types::{Address, LinkId, PeerId, TxId, WallTime};
use crate::view::State;

/// An event for logs and metrics. Variant names appear in logs and are stable.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Event {
    /// A link completed its handshake.
    LinkReady {
        link: LinkId,
        peer: LinkPeer,
        /// Whether this peer dialled the link.
        dialled: bool,
    },
    LinkEnded {
        link: LinkId,
        peer: LinkPeer,
        reason: String,
    },
    DialFailed {
        address: Address,
        /// The peer that was expected there; `None` at a bootstrap address.
        peer: Option<PeerId>,
        failures: u32,
        error: DialError,
    },
    /// An attempt to link to a peer through NATs has ended.
    PunchEnded {
        peer: PeerId,
        is_linked: bool,
    },
    /// A peer became known.
    PeerJoined {
        peer: PeerId,
        /// SPIFFE URI.
        uri: String,
    },
    /// A peer was forgotten.
    PeerLeft {
        peer: PeerId,
        /// SPIFFE URI.
        uri: String,
        reason: String,
        /// The peer fell silent. Otherwise it has left the network, or was evicted from a full member table.
        is_lost: bool,
    },
    /// This peer's advertised addresses have changed.
    Readdressed {
        /// Best first; none: this peer cannot be dialled.
        addresses: Vec<Address>,
    },
    /// Two processes run under one identity, this peer's or another's. Repeated periodically.
    DuplicateIdentity {
        peer: PeerId,
        /// SPIFFE URI.
        uri: String,
        /// Human-readable message: the URI, the addresses of both processes, and what to do.
        detail: String,
    },
    /// The number of rows in the grid has changed.
    RowsChanged {
        from: u32,
        to: u32,
    },
    /// A transaction submitted to this peer is durable.
    Accepted {
        id: TxId,
        body_bytes: u64,
    },
    /// A transaction from another peer is durable.
    Received {
        id: TxId,
        from: PeerId,
        /// Hops from the origin; 0 if it was fetched after an announcement or by reconciliation.
        hops: u32,
        body_bytes: u64,
        /// Time from publication to durability by the two peers' wall clocks, in ms; 0 if the clocks
        /// disagree.
        age_ms: u64,
    },
    /// A known transaction was received again.
    Duplicate {
        from: PeerId,
    },
    /// A transaction refers to an unknown certificate and is requested again with the certificate. The sender
    /// is not at fault.
    Unresolved {
        from: PeerId,
    },
    /// The store has started to fail, or has recovered.
    StoreFault {
        /// `None`: it works again.
        fault: Option<StoreFault>,
    },
    /// The wall clock of this peer is wrong, or is right again.
    ClockFault {
        /// Human-readable message: the offset from linked peers' clocks, and what to do. `None`: the clock is
        /// right again.
        fault: Option<String>,
    },
    /// The peer's connectivity state has changed.
    StateChanged {
        from: State,
        to: State,
    },
    /// A drain is complete: every transaction of this peer is also held by a peer that stays.
    Drained,
    /// A transaction was quarantined because its signer is not trusted.
    Quarantined {
        id: TxId,
        /// The signer named in its header.
        origin: PeerId,
        reason: String,
    },
    /// Quarantined transactions are being verified again.
    QuarantineReleased {
        count: usize,
    },
    /// Transactions that were signed outside the validity of their certificate have left the quarantine. They
    /// are lost unless their origin still has them.
    QuarantineDropped {
        origin: PeerId,
        count: usize,
    },
    /// An origin has published two transactions under one number; both are held.
    Equivocation {
        origin: PeerId,
        incarnation: u64,
        /// The sequence number used twice.
        sequence: u64,
        /// The transaction that was already stored.
        first: TxId,
        /// The transaction that just arrived.
        second: TxId,
    },
    /// A round of reconciliation has ended.
    SyncEnded {
        peer: PeerId,
        /// Transactions received in the round.
        received: u64,
        /// Transactions sent in the round.
        sent: u64,
    },
    /// Retention has removed the oldest transactions.
    Expired {
        removed: u64,
        /// Transactions published before this time are gone.
        floor: WallTime,
    },
    /// This peer republished its own transaction: it was not delivered, and other peers would refuse its age
    /// or its certificate.
    PublishedAgain {
        id: TxId,
    },
    /// A received transaction is older than this peer retains. The sender is not at fault: its retention is
    /// longer.
    TooOld {
        from: PeerId,
    },
    /// A peer or network was banned.
    Banned(Ban),
    /// A ban has expired or was lifted.
    Unbanned(Ban),
    /// This peer has accepted a declaration of a private register.
    RegisterChanged {
        /// Its full name.
        register: String,
        /// The highest number among its declarations.
        number: u32,
        /// Whether this peer is a member now.
        is_member: bool,
        /// SPIFFE URI of the owner that signed the declaration.
        signer: String,
        /// The changes of roles and retention, in words; empty: none.
        changes: String,
    },
    /// A member of a private register has reported which transactions it holds of a writer that was removed.
    RemovalReported {
        /// The register's full name.
        register: String,
    },
    /// This peer has refused a declaration from another peer.
    DeclarationRefused {
        /// The register's full name.
        register: String,
        from: PeerId,
        reason: String,
    },
    /// This peer has left, suspended or rejoined a private register.
    ParticipationChanged {
        /// Its full name.
        register: String,
        participation: Participation,
    },
    /// This peer has accepted an erasure.
    Erased {
        /// The register's full name.
        register: String,
        /// SPIFFE URI of the owner that signed it.
        signer: String,
        /// The number of transactions that it names.
        count: usize,
    },
    /// This peer has refused an erasure from another peer.
    ErasureRefused {
        /// The register's full name.
        register: String,
        from: PeerId,
        reason: String,
    },
    /// Evidence was recorded about a peer.
    Evidence {
        peer: PeerId,
        kind: EvidenceKind,
        detail: String,
    },
}

/// Kinds of evidence against a peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum EvidenceKind {
    /// A frame that cannot be read or breaks its bounds.
    Protocol,
    BadSignature,
    /// A body or chunk that does not match the Merkle root in the transaction's header.
    BadBody,
    /// An envelope or hello of another network.
    OtherNetwork,
    /// A publication time in the future. This points to a wrong clock, not to an attack.
    ClockAhead,
    /// A signer that is unknown, expired or revoked. The peer that relayed the value is not at fault.
    UntrustedSigner,
    /// An announced transaction was not delivered.
    Unanswered,
}

impl EvidenceKind {
    /// The word used in metrics and logs.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Protocol => "protocol",
            Self::BadSignature => "bad_signature",
            Self::BadBody => "bad_body",
            Self::OtherNetwork => "other_network",
            Self::ClockAhead => "clock_ahead",
            Self::UntrustedSigner => "untrusted_signer",
            Self::Unanswered => "unanswered",
        }
    }
}
