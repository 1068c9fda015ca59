//! Snapshots of the state of the core, for status queries. They are copies, so no caller holds a reference
//! into the core.

pub mod isolation;
pub mod presence;
mod sync_state;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

pub use self::sync_state::{LagCause, SyncPhase, SyncState};
use crate::data::distrust::{Distrust, RemoteRefusal};
use crate::data::envelope::Envelope;
use crate::data::participation::Participation;
use crate::data::register::{Declaration, PendingRemovals, RegisterId, SignedDeclaration};
use crate::network::path::{Detour, LinkPath};
use crate::types::{Address, LinkId, PeerId, TransportKind, TxId, WallTime};

/// How well the peer is linked.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub enum State {
    /// All links that the grid needs and that can be dialled are up, or the peer is alone by configuration.
    Online,
    /// Fewer links than the grid wants.
    Degraded,
    /// No link; transactions are accepted and stored. This is the initial state.
    #[default]
    Offline,
    /// Stopping: nothing is accepted.
    Draining,
}

impl State {
    /// The word used in status, metrics and logs.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Online => "online",
            Self::Degraded => "degraded",
            Self::Offline => "offline",
            Self::Draining => "draining",
        }
    }
}

/// The peer at a glance.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StatusView {
    pub state: State,
    /// Peers known, itself not counted.
    pub peers_known: usize,
    /// Peers with an established link.
    pub peers_linked: usize,
    /// Sites that have a grid of their own; 1 if the network has one grid.
    pub sites: usize,
    /// The number of rows in the grid; 1 if every peer is sent everything.
    pub rows: u32,
    pub row: u32,
    /// This peer's advertised addresses.
    pub addresses: Vec<Address>,
    pub submissions_pending: usize,
    /// Bodies being fetched.
    pub fetches_pending: usize,
    /// Why the store refuses writes; `None` while it accepts them.
    pub store_fault: Option<String>,
    /// The size of the smallest body that is not fetched because the disk has no room for it.
    pub unfetched_body_bytes: Option<u64>,
    /// Transactions accepted here that no other peer is known to hold durably.
    pub outbox: u64,
    /// The part of `outbox` that is in open registers, as far as it is tracked in memory.
    pub outbox_open: u64,
    /// Transactions accepted here that no destination (a peer that is meant to keep them) is known to hold.
    /// They include `outbox`.
    pub undelivered: u64,
    /// The part of `undelivered` that is not in `outbox`, by register.
    pub delivery_waits: Vec<DeliveryWait>,
    /// This peer reaches its network by dialling out of its LAN, and now has links only within that LAN.
    pub is_confined_to_lan: bool,
    /// The backlogs that this peer is sending.
    pub backlogs: Vec<BacklogView>,
    /// See [`SyncState::is_caught_up`].
    pub caught_up: bool,
    /// The progress of the drain, if one was requested.
    pub drain: Option<DrainView>,
    /// Transactions quarantined because their signer is not trusted.
    pub quarantined: usize,
    pub bans: usize,
    pub bootstrap: Vec<BootstrapView>,
    /// Number of established links per transport.
    pub links: [(TransportKind, usize); 4],
    /// Another process that runs under this identity; `None` while none is known.
    pub duplicate: Option<DuplicateView>,
    /// The wall clock compared with those of linked peers.
    pub clock: ClockView,
    /// Transactions that wait because they are published more than `PUBLISHED_AHEAD_MS_MAX` ahead of the
    /// local clock.
    pub held_back: usize,
    /// The number of private registers in each condition.
    pub registers: RegisterCounts,
    /// The private registers whose declarations this peer refuses.
    pub refused_registers: Vec<RefusedRegister>,
    /// The peers that have lately been refused because of their version.
    pub too_old: Vec<TooOldPeer>,
}

/// Another process under this peer's identity. `Display` gives the warning with its advice.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DuplicateView {
    /// Where the two processes run, as a sentence without a full stop.
    pub fact: String,
    /// The other process started later, so other peers prefer it.
    pub is_displaced: bool,
}

impl fmt::Display for DuplicateView {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let advice = if self.is_displaced {
            "Others keep to the later one. Stop one of them or give it a certificate of its own, then start this one again"
        } else {
            "Others keep to this one. Stop the other, or give it a certificate of its own"
        };
        write!(formatter, "{}. {advice}", self.fact)
    }
}

/// Transactions that have a copy at another peer, but not yet at a destination.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeliveryWait {
    /// The full name of their private register; `None` for all open registers.
    pub private: Option<String>,
    pub transactions: u64,
    /// The time since the oldest was published.
    pub age: Duration,
    /// Retention would have deleted the oldest by now.
    pub is_past_retention: bool,
    /// SPIFFE URIs of a few peers, of which one must confirm them. Empty: any peer that is not draining.
    pub peers: Vec<String>,
    /// Whether a peer that can confirm them is linked.
    pub is_linked: bool,
}

/// The transactions that one peer has missed, and that wait to be sent to it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BacklogView {
    pub link: LinkId,
    /// SPIFFE URI of the receiver.
    pub uri: String,
    /// About how many transactions are left.
    pub transactions: u64,
    /// The estimated time until all are sent, at the present rate.
    pub time_left: Duration,
    /// Whether the receiver has recently confirmed a part of the backlog.
    pub is_moving: bool,
    /// The transfer rate on the wire. The core does not know it, so the driver fills it in.
    pub bytes_per_second: u64,
}

/// A private register whose declarations other peers offer and this peer refuses.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RefusedRegister {
    /// Its full name.
    pub name: String,
    /// Why the latest declaration was refused. It may quote the remote peer.
    pub reason: String,
}

/// A peer whose links this peer refuses because of its version.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TooOldPeer {
    pub uri: String,
    /// `None` if the peer does not say.
    pub version: Option<String>,
}

impl TooOldPeer {
    /// The refusal with its cure, as a sentence without a full stop that calls the peer `name`.
    pub fn describe(&self, name: &str) -> String {
        let version = self.version.as_deref().unwrap_or("an earlier release than 0.4.0");
        format!("{name} runs {version}: upgrade it to 0.4.0 first")
    }
}

/// How many private registers are in each condition. Each field counts the registers to which its description
/// applies.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct RegisterCounts {
    /// This peer is a member.
    pub held: usize,
    /// This peer is a member, and the operator has founded the register.
    pub of_operator: usize,
    /// This peer is the only member, so its disk holds the only copy.
    pub single_holder: usize,
    /// There are other members, and none is linked.
    pub unlinked: usize,
    /// This peer was removed as a member, and keeps the transactions that it had.
    pub removed: usize,
    /// Another register of the same name lists this peer, and is ignored.
    pub conflicts: usize,
    /// Some of its transactions are in quarantine.
    pub incomplete: usize,
    /// A linked member refuses it.
    pub not_shared: usize,
    /// The register has no owner, or another peer claims its ownership.
    pub to_recover: usize,
    /// Not a count: the XOR of the ids of the held registers, except those that this peer's own operator has
    /// founded. The operator compares it between peers when it chooses the source of a backup.
    pub foreign_digest: u128,
}

/// One private register.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RegisterView {
    pub id: RegisterId,
    /// The result of merging its declarations.
    pub declaration: Arc<Declaration>,
    /// The declarations that a new member needs, oldest first.
    pub signed: Vec<Arc<SignedDeclaration>>,
    /// The declaration on which this peer would base a claim to the register's ownership. It differs from
    /// `declaration` if this peer and another owner have removed each other.
    pub for_claim: Arc<Declaration>,
    /// The declarations that this peer follows only if its administrator consents: claims to the register's
    /// ownership, and the declaration of another register with the same name.
    pub offered: Vec<Arc<SignedDeclaration>>,
    pub is_member: bool,
    /// Whether this peer takes part. If it has left or suspended the register, `is_member` is false.
    pub participation: Participation,
    /// Other members that have reported leaving the register.
    pub left: Vec<PeerId>,
    /// The result of [`Input::CheckCopies`](crate::Input::CheckCopies): the transactions that this peer
    /// holds, and that no member compared since then holds. Some may belong to other registers. `None`: no
    /// member was compared.
    pub uncovered: Option<Vec<TxId>>,
    /// The members, including this peer, that are known to keep less of the register than it declares,
    /// because of their `retention.privateAge`.
    pub keeping_less: Vec<PeerId>,
    /// Other members to which there is a link.
    pub linked: Vec<PeerId>,
    /// This peer has been found to hold what the linked members hold, or there is no other member.
    pub is_caught_up: bool,
    /// The signer of another register of this name that lists this peer.
    pub conflict: Option<Arc<str>>,
    /// That other register was created before this one.
    pub is_later_namesake: bool,
    /// This peer refuses submissions, because they may be meant for that other register.
    pub is_ambiguous: bool,
    /// Linked members that hold nothing that this peer lacks, according to a recent round of reconciliation.
    pub compared: Vec<PeerId>,
    /// Linked members that refuse its declarations, and get none of its transactions.
    pub refusing: Vec<PeerId>,
    /// The removals of writers that wait for reports of the members.
    pub removals: PendingRemovals,
    /// The origins of its transactions that are in quarantine.
    pub quarantined: Vec<PeerId>,
    /// Why this peer keeps refusing a declaration that other members offer.
    pub refusal: Option<String>,
    /// Whether an owner is among the known peers, or is this peer or the operator.
    pub is_owner_present: bool,
}

/// How the wall clock compares with those of linked peers.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ClockView {
    /// How far it is ahead of them, in ms (median); negative: behind. `None` while no linked peer has sent
    /// its time.
    pub offset_ms: Option<i64>,
    /// Linked peers that have sent their time.
    pub peers: usize,
    /// A warning with advice if the clock is wrong; otherwise `None`.
    pub fault: Option<String>,
}

/// One bootstrap address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BootstrapView {
    /// `host:port`.
    pub address: Address,
    /// The peer that answered at the address or claims it; may be this peer itself.
    pub peer: Option<PeerId>,
    /// Consecutive failed dials.
    pub failures: u32,
    /// Error of the last dial; empty if it succeeded.
    pub last_error: String,
    /// `last_error` without the errors of the fallback transports.
    pub first_error: String,
    /// The SPIFFE URI in the remote certificate of the last dial, if its CA is unknown.
    pub untrusted_uri: Option<String>,
    /// The last dial met a certificate that names no peer, as a web server or a captive portal has.
    pub is_web_server: bool,
    pub refusal: Option<RemoteRefusal>,
}

/// One transaction that no other peer is known to hold durably.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OutboxView {
    pub id: TxId,
    /// How long it has been waiting.
    pub age: Duration,
    /// How much longer other peers will hold the transaction back, because this peer's clock was ahead when
    /// it was published.
    pub held_back_for: Duration,
    /// How often a linked peer has answered that it does not hold the transaction.
    pub denied: u32,
    /// As `denied`, but including the answers from before the transaction was last republished.
    pub denied_in_all: u32,
    /// Why it is considered undeliverable; empty while it waits for links or is in flight.
    pub undeliverable: String,
    /// The transaction is back in the outbox because this peer was removed as a writer. Discarding it deletes
    /// it.
    pub is_returned: bool,
    pub route: OutboxRoute,
    /// The full name of its register, if that is private.
    pub private: Option<String>,
}

/// The best route by which a transaction in the outbox can reach another peer. The variants are ordered from
/// worst to best.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum OutboxRoute {
    /// No linked peer may store it.
    Unlinked,
    /// A linked peer may store it.
    Linked,
    /// A backlog is moving to such a peer, and nothing else is known to stop the transaction.
    Moving,
}

/// One quarantined transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QuarantineView {
    pub envelope: Arc<Envelope>,
    /// The peer that sent it; not at fault.
    pub from: PeerId,
    pub distrust: Distrust,
    pub since: WallTime,
}

/// The progress of a drain.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DrainView {
    /// Whether every transaction of this peer is held by a peer that stays. If the drain was requested with
    /// `leave`, the other peers must also have been told.
    pub drained: bool,
    /// Transactions that no staying peer is known to hold, also those of other origins. Until the drain is
    /// done, this is at least [`StatusView::undelivered`].
    pub remaining: u64,
    /// Why the drain is stalled; empty while it makes progress.
    pub reason: String,
}

/// One other peer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerView {
    pub id: PeerId,
    /// SPIFFE URI.
    pub uri: String,
    /// Its row in the grid, given the number of rows that this peer uses. Each other site is one further row.
    pub row: u32,
    /// Its current incarnation: later starts have higher ones.
    pub incarnation: u64,
    pub addresses: Vec<Address>,
    /// The configured label for its location.
    pub site: String,
    /// The configured label for its availability zone.
    pub zone: String,
    /// Program and version.
    pub software: String,
    pub is_partial: bool,
    pub link: Option<LinkView>,
    /// How the peer is reached, if neither it nor this peer can be dialled and their link is relayed or
    /// absent. `None` if the peer is banned, revoked or removed, or there is no link at all.
    pub detour: Option<Detour>,
    /// Last sign of life, if there was one in this run.
    pub last_seen: Option<WallTime>,
    /// The error of the last failed dial since the last link.
    pub last_error: Option<String>,
    pub refusal: Option<RemoteRefusal>,
    /// Penalty points: from 50 on it is graylisted, at 100 it is banned temporarily
    /// (docs/operating/remove-access.md).
    pub points: u32,
    pub is_banned: bool,
}

impl PeerView {
    /// Whether the peer has an address that is not known to be out of this peer's reach.
    pub fn is_dialable(&self) -> bool {
        !self.addresses.is_empty() && self.detour.is_none()
    }
}

/// A known peer to which there is a link.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LinkedPeer {
    pub link: LinkId,
    pub id: PeerId,
    pub is_partial: bool,
}

/// The retention of one series of sequence numbers: of a private register, of all open registers, or of one
/// open register at a peer that holds only some.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SeriesRetention {
    /// The lowest age at which retention may remove a transaction.
    pub age: Duration,
    /// When this peer became a member of the private register; 0 for open registers.
    pub held_since: WallTime,
}

/// One link.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LinkView {
    pub link: LinkId,
    pub dialled: bool,
    /// Address dialled, or source address.
    pub address: Address,
    pub transport: TransportKind,
    pub path: LinkPath,
    /// Smoothed round-trip time (RFC 6298), once measured.
    pub rtt: Option<Duration>,
    /// When the link was opened.
    pub since: WallTime,
    /// A warning about the offset of the remote peer's clock; `None` while it is within
    /// `CLOCK_OFFSET_MS_MAX`.
    pub clock_fault: Option<String>,
    /// How long the remote peer has been silent. An idle link may be pinged seldom on purpose; that pause
    /// counts as at most one heartbeat interval.
    pub silence: Duration,
}

/// How full one of the core's collections is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Size {
    pub name: &'static str,
    pub len: usize,
    /// The collection's size limit.
    pub max: usize,
}
