//! `Context`: the state that `Peer` passes to every subsystem. It holds the configuration, the identity, the
//! time of the current input, the timers, and the tables that several subsystems share (the submodules).
//!
//! A subsystem does no I/O and never calls a higher one. Instead it queues *outputs* for the driver,
//! *signals* for higher subsystems, and *evidence* against other peers. `Peer` takes them from these queues.

pub(crate) mod copy_checks;
pub(crate) mod erasure_table;
pub(crate) mod holder_table;
pub(crate) mod refused_registers;
pub(crate) mod register_table;
pub(crate) mod reputation;
pub(crate) mod timers;

use core::net::IpAddr;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use crate::clock_trust::{ClockTrust, TimeBounds};
use crate::config::{Identity, ProtocolConfig};
use crate::context::copy_checks::CopyChecks;
use crate::context::erasure_table::ErasureTable;
use crate::context::holder_table::HolderTable;
use crate::context::refused_registers::RefusedRegisters;
use crate::context::register_table::RegisterTable;
use crate::context::reputation::Reputation;
use crate::context::timers::{Timer, Timers};
use crate::data::envelope::{Header, SignedRecord};
use crate::data::erasure::SignedErasure;
use crate::data::register::RegisterId;
use crate::event::{Distrust, Event, EvidenceKind, Output, StoreFault};
use crate::message::{Hubs, Push};
use crate::network::address::AddressScope;
use crate::network::path::LocalAddress;
use crate::network::site::Sites;
use crate::retention::{RUN_INTERVAL, RetentionWindow, StoredFloor};
use crate::types::{LinkId, Now, OpId, PeerId, Time, TxId, WallTime};

/// Characters of an evidence detail that are kept for use in a ban's reason.
const EVIDENCE_CHARS_MAX: usize = 200;

/// Whether the peer takes part in the network.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Phase {
    #[default]
    Running,
    /// The record that tells other peers to forget this peer is being signed.
    Leaving,
    /// The peer has said goodbye on every link.
    Disconnected,
}

/// Progress of draining, leaving and shutdown.
#[derive(Debug, Default)]
pub(crate) struct Lifecycle {
    pub(crate) phase: Phase,
    /// Submissions are refused: stored transactions are being handed over, or have been.
    pub(crate) is_draining: bool,
    /// All transactions were handed over, and the network's members are told that this peer leaves.
    pub(crate) has_left: bool,
    /// The process is shutting down.
    pub(crate) is_stopping: bool,
}

/// If a body does not fit and the store has less room than this, the store counts as full. With more room, it
/// still takes most transactions. Guess.
const USABLE_ROOM_BYTES_MIN: u64 = 1024 * 1024;

#[derive(Debug)]
pub(crate) struct StoreStatus {
    /// Number of stored transactions: the store's count when the last round of reconciliation opened, plus
    /// arrivals since.
    pub(crate) held: u64,
    /// Counts the transactions of open registers that were written since the start, and losses through
    /// damage. Private transactions do not count, because every linked peer can see when this number changes.
    pub(crate) open_changes: u64,
    /// How far retention has deleted the open registers.
    pub(crate) floor: StoredFloor,
    /// Why the store cannot write; `None` while it works.
    pub(crate) fault: Option<StoreFault>,
    /// The write that tests whether the failed store works again, until it is answered.
    pub(crate) probe: Option<OpId>,
    /// The size of the largest body that the disk has room for.
    room_bytes: u64,
    /// The size of the smallest body that was left at other peers for lack of room, until there is room for
    /// it.
    pub(crate) unfetched_bytes: Option<u64>,
}

impl StoreStatus {
    pub(crate) fn new(held: u64, floor: WallTime) -> Self {
        Self {
            held,
            open_changes: 0,
            floor: StoredFloor::new(floor),
            fault: None,
            probe: None,
            room_bytes: u64::MAX,
            unfetched_bytes: None,
        }
    }

    /// Whether the last write has failed for another reason than lack of room.
    pub(crate) fn has_failed(&self) -> bool {
        matches!(self.fault, Some(StoreFault::Failed(_)))
    }

    /// Counts a written transaction. `private`: the id of its register, if that is private.
    pub(crate) fn note_transaction(&mut self, private: Option<RegisterId>) {
        self.open_changes += u64::from(private.is_none());
    }
}

/// Evidence against a peer, queued until the current input has been handled.
#[derive(Debug)]
pub(crate) struct Evidence {
    pub(crate) peer: PeerId,
    pub(crate) kind: EvidenceKind,
    pub(crate) detail: String,
}

/// A notification from a subsystem to higher-level ones. `Peer` delivers it after the subsystem has returned.
#[derive(Debug)]
pub(crate) enum Signal {
    /// A transaction has arrived by any route, and was either stored durably or dropped.
    Arrived { id: TxId, is_kept: bool },
    /// A transaction that reconciliation waits for has come by a push; [`Signal::Arrived`] follows.
    Pushed { id: TxId },
    /// A part of a transaction has arrived.
    Progressed { id: TxId },
    /// Reconciliation has found that `peer` holds these transactions, which are arriving here.
    HeldBy { peer: PeerId, ids: Vec<TxId> },
    /// A transaction refers to a certificate that is not known here.
    UnknownCertificate { link: LinkId, from: PeerId },
    /// A transaction from `from` has an untrusted signer and is to be quarantined.
    Untrusted { push: Push, from: PeerId, distrust: Distrust },
    /// Requests rounds of reconciliation. A round shows with few queries which of this peer's own
    /// transactions other peers hold. It also brings restored transactions to other peers, and fetches
    /// transactions for which the disk has room again.
    Compare,
    /// Pushes to `peer` were dropped because its connection and its queue were full, so reconciliation has to
    /// bring their transactions.
    PushesDropped { peer: PeerId },
    /// Another peer's record was verified. It may be older than the record that is known.
    RecordVerified(Arc<SignedRecord>),
    /// Other peers are banned or removed from the network now.
    ShutOut,
    /// Transactions wait for one of these peers, and none of them is linked.
    DestinationsWanted(Vec<PeerId>),
    /// An erasure was admitted.
    Erased(Arc<SignedErasure>),
    /// The members, writers or retention of a private register have changed, or it is new or gone. `removed`:
    /// the peers that a declaration has just removed.
    RegisterChanged { id: RegisterId, removed: Vec<PeerId> },
}

#[derive(Debug)]
pub(crate) struct Context {
    pub(crate) config: ProtocolConfig,
    /// SPIFFE URI of this peer.
    pub(crate) uri: String,
    pub(crate) me: PeerId,
    pub(crate) incarnation: u64,
    /// When this peer started.
    pub(crate) began: Now,
    /// When the current input arrived.
    pub(crate) now: Now,
    pub(crate) clock: ClockTrust,
    pub(crate) rng: ChaCha8Rng,
    pub(crate) lifecycle: Lifecycle,
    pub(crate) store: StoreStatus,
    pub(crate) registers: RegisterTable,
    pub(crate) erasures: ErasureTable,
    pub(crate) holders: HolderTable,
    /// This peer's hubs; empty unless it has a thin line (`links/hubs.rs`).
    pub(crate) hubs: Hubs,
    /// The sites of the network. The membership subsystem keeps them up to date.
    pub(crate) sites: Sites,
    /// Where this peer listens on its LANs.
    pub(crate) local_addresses: Vec<LocalAddress>,
    /// Whether `config.advertise` has come from the configuration, rather than from the detection.
    has_configured_address: bool,
    pub(crate) refusals: RefusedRegisters,
    pub(crate) copy_checks: CopyChecks,
    pub(crate) reputation: Reputation,
    pub(crate) timers: Timers,
    pub(crate) outputs: VecDeque<Output>,
    pub(crate) evidence: Vec<Evidence>,
    pub(crate) signals: VecDeque<Signal>,
    last_op: u64,
}

impl Context {
    pub(crate) fn new(
        config: ProtocolConfig,
        identity: Identity,
        incarnation: u64,
        seed: u64,
        store: StoreStatus,
        now: Now,
    ) -> Self {
        Self {
            holders: HolderTable::new(&config, &identity.uri),
            hubs: Hubs::default(),
            has_configured_address: !config.advertise.is_empty(),
            config,
            me: identity.peer(),
            uri: identity.uri,
            incarnation,
            began: now,
            now,
            clock: ClockTrust::new(now),
            rng: ChaCha8Rng::seed_from_u64(seed),
            lifecycle: Lifecycle::default(),
            store,
            registers: RegisterTable::default(),
            erasures: ErasureTable::default(),
            sites: Sites::default(),
            local_addresses: Vec::new(),
            refusals: RefusedRegisters::default(),
            copy_checks: CopyChecks::default(),
            reputation: Reputation::default(),
            timers: Timers::default(),
            outputs: VecDeque::new(),
            evidence: Vec::new(),
            signals: VecDeque::new(),
            last_op: 0,
        }
    }

    /// Whether this peer has detected only addresses that some members may be unable to dial: those of a
    /// private network, and IPv6 addresses.
    pub(crate) fn is_partly_reachable(&self) -> bool {
        let addresses = &self.config.advertise;
        let is_limited = |ip: IpAddr| match AddressScope::of(ip) {
            Some(AddressScope::Private) => true,
            Some(AddressScope::Global) => ip.is_ipv6(),
            None => false,
        };
        !self.has_configured_address
            && !addresses.is_empty()
            && addresses.iter().all(|address| address.ip().is_some_and(is_limited))
    }

    /// Whether some or all members need hole punching to link to this peer.
    pub(crate) fn needs_punches(&self) -> bool {
        self.config.advertise.is_empty() || self.is_partly_reachable()
    }

    /// A token for an effect. Tokens are unique across all subsystems.
    pub(crate) fn next_op(&mut self) -> OpId {
        self.last_op += 1;
        OpId(self.last_op)
    }

    pub(crate) fn output(&mut self, output: Output) {
        self.outputs.push_back(output);
    }

    pub(crate) fn event(&mut self, event: Event) {
        self.refusals.observe(&event);
        self.output(Output::Event(event));
    }

    pub(crate) fn signal(&mut self, signal: Signal) {
        self.signals.push_back(signal);
    }

    /// Reports evidence against a peer. It is evaluated after the current input, because a ban closes links.
    pub(crate) fn report(&mut self, peer: PeerId, kind: EvidenceKind, detail: String) {
        self.evidence.push(Evidence {
            peer,
            kind,
            detail: detail.chars().take(EVIDENCE_CHARS_MAX).collect(),
        });
        self.event(Event::Evidence { peer, kind, detail });
    }

    /// Sets the time of the next input. Returns whether the wall clock has jumped since the last input.
    pub(crate) fn set_time(&mut self, now: Now) -> bool {
        self.now = now;
        if self.store.floor.follow_clock(now, self.config.retention.age) {
            // The floor lay in the future and was lowered. More transactions are accepted now, so
            // reconciliation must not skip its next rounds.
            self.store.open_changes += 1;
            self.wake_in(Timer::Retention, RUN_INTERVAL);
        }
        let has_jumped = self.clock.observe(now);
        if let Some(counted) = self.clock.take_unsaved_count() {
            self.output(Output::SaveCountedTime(counted));
        }
        has_jumped
    }

    /// What is known of the true time of the current input.
    pub(crate) fn time_bounds(&self) -> TimeBounds {
        self.clock.bounds(self.now)
    }

    /// The retention window of the `private` register. If that is `None` or unknown, returns the window of
    /// the open registers.
    pub(crate) fn retention_window(&self, private: Option<RegisterId>) -> RetentionWindow {
        match private.and_then(|id| self.registers.get(&id)) {
            Some(register) => register.retention.window(),
            None => self.store.floor.window(self.config.retention.age),
        }
    }

    /// Whether retention lets this peer take a transaction that was last published at this time.
    pub(crate) fn accepts(&self, header: &Header, published: WallTime) -> bool {
        self.retention_window(header.private).accepts(published, self.now.wall)
    }

    /// The publication time before which this peer accepts nothing of the open registers.
    pub(crate) fn open_floor(&self) -> WallTime {
        self.retention_window(None).floor(self.now.wall)
    }

    /// Updates the store's fault status from the result of a write.
    pub(crate) fn note_written(&mut self, result: &Result<(), StoreFault>) {
        let fault = result.as_ref().err();
        // A store that is busy, or refuses one request, is not faulty.
        let is_no_fault = matches!(fault, Some(StoreFault::Busy(_) | StoreFault::Refused(_)));
        if !is_no_fault && self.store.fault.as_ref() != fault {
            self.store.fault = fault.cloned();
            self.event(Event::StoreFault { fault: fault.cloned() });
        }
    }

    /// Tests a failed store with a write of its own, for when no transaction is waiting to be written. A full
    /// store needs no test, because [`Self::note_room`] reports its recovery.
    pub(crate) fn probe_failed_store(&mut self) {
        if self.store.has_failed() && self.store.probe.is_none() {
            let op = self.next_op();
            self.store.probe = Some(op);
            self.output(Output::ProbeStore { op });
        }
    }

    /// Records the size of the largest body that the disk has room for. If a full store is usable again, or a
    /// skipped body fits now, requests reconciliation to fetch what is missing.
    pub(crate) fn note_room(&mut self, body_bytes: u64) {
        let has_grown = std::mem::replace(&mut self.store.room_bytes, body_bytes) < body_bytes;
        if has_grown
            && body_bytes >= USABLE_ROOM_BYTES_MIN
            && matches!(self.store.fault, Some(StoreFault::Full(_)))
        {
            // Clears the fault, as a successful write would.
            self.note_written(&Ok(()));
            self.signal(Signal::Compare);
        }
        if self.store.unfetched_bytes.take_if(|bytes| *bytes <= body_bytes).is_some() {
            self.signal(Signal::Compare);
        }
    }

    /// Whether the store refuses transactions until [`Self::note_room`] reports free space.
    pub(crate) fn is_disk_full(&self) -> bool {
        self.store.room_bytes < USABLE_ROOM_BYTES_MIN && matches!(self.store.fault, Some(StoreFault::Full(_)))
    }

    /// Whether the store has room for a body that is about to be downloaded. If it has not, remembers the
    /// size for [`Self::note_room`], and marks the store as full if hardly any room is left.
    pub(crate) fn check_room(&mut self, body_bytes: u64) -> bool {
        if body_bytes <= self.store.room_bytes {
            return true;
        }
        self.store.unfetched_bytes = Some(body_bytes.min(self.store.unfetched_bytes.unwrap_or(u64::MAX)));
        if self.store.room_bytes < USABLE_ROOM_BYTES_MIN && self.store.fault.is_none() {
            let detail = "there is no room for the transactions of other peers; accepting again as soon as there is space";
            self.note_written(&Err(StoreFault::Full(detail.to_owned())));
        }
        false
    }

    /// Sets the timer to `at`, unless it is already set to an earlier time. `None` changes nothing.
    pub(crate) fn wake_at(&mut self, timer: Timer, at: impl Into<Option<Time>>) {
        if let Some(at) = at.into() {
            self.timers.set(timer, at);
        }
    }

    /// As [`Context::wake_at`], after a pause.
    pub(crate) fn wake_in(&mut self, timer: Timer, pause: Duration) {
        self.timers.set(timer, self.now.time + pause);
    }

    /// Sets the timer to `at`, replacing any previous deadline.
    pub(crate) fn reset_timer(&mut self, timer: Timer, at: Option<Time>) {
        self.timers.clear(timer);
        self.wake_at(timer, at);
    }

    /// A random duration between 0.5 and 1.5 times `interval`.
    pub(crate) fn jitter(&mut self, interval: Duration) -> Duration {
        let us = interval.as_micros() as u64;
        Duration::from_micros(self.rng.random_range(us / 2..=us / 2 + us))
    }
}

/// The effects that a subsystem waits for. Each has a *purpose* `P`: what the subsystem needs to handle the
/// answer.
#[derive(Debug)]
pub(crate) struct Operations<P>(BTreeMap<OpId, P>);

impl<P> Default for Operations<P> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<P> Operations<P> {
    /// Registers an effect and returns its token, which the caller puts into the `Output`.
    pub(crate) fn begin(&mut self, purpose: P, ctx: &mut Context) -> OpId {
        let op = ctx.next_op();
        self.0.insert(op, purpose);
        op
    }

    pub(crate) fn end(&mut self, op: OpId) -> Option<P> {
        self.0.remove(&op)
    }

    pub(crate) fn get_mut(&mut self, op: OpId) -> Option<&mut P> {
        self.0.get_mut(&op)
    }

    pub(crate) fn has_any(&self, matches: impl Fn(&P) -> bool) -> bool {
        self.0.values().any(matches)
    }

    pub(crate) fn contains(&self, op: OpId) -> bool {
        self.0.contains_key(&op)
    }

    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }
}
