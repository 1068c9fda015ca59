//! The checker: verifies each [`Property`] during a run and records violations.
//!
//! `World` calls the `on_*` methods as things happen. The checker observes from the outside: disks, replies,
//! deliveries and frames. From the core (the protocol state machine) it reads only the views that the real
//! peer also exposes.

pub(crate) mod absences;
mod convergence;
pub mod cursors;
mod delivery;
mod erasure_spread;
pub(crate) mod erasures;
pub(crate) mod history;
mod liveness;
pub(crate) mod registers;
mod removed_writers;
pub(crate) mod sales;
mod secrecy;
mod sequence;
pub(crate) mod shortcuts;

use std::any::Any;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use sorcha_peer_core::envelope::{Envelope, Header};
use sorcha_peer_core::event::{EvidenceKind, Verdict, Verifiable};
use sorcha_peer_core::message::{Frame, Message, short_id};
use sorcha_peer_core::register::RegisterId;
use sorcha_peer_core::sequence::{Series, Stream};
use sorcha_peer_core::tree::Body;
use sorcha_peer_core::types::{LinkId, PeerId, TxId};
use sorcha_peer_cursors::Event;
use sorcha_peer_cursors::delivery::Run;
use sorcha_peer_cursors::ledger::MissedNumbers;

pub use self::convergence::{Holdings, counts, floor};
use self::cursors::CursorChecker;
use self::delivery::Delivery;
pub use self::delivery::SUBSCRIBER_CURSOR;
pub use self::erasures::ErasureChecker;
pub use self::liveness::EFFECT_MAX;
use self::registers::Finding;
pub use self::removed_writers::RemovedWriters;
pub use self::secrecy::Secrecy;
use crate::disk::{Disk, Store};
use crate::ledger::Ledger;
use crate::network::Network;
use crate::peers::Machine;
use crate::property::Property;
use crate::queue::Micros;
use crate::seal;

/// Maximum number of violations kept per run; the first ones show the cause.
const VIOLATIONS_MAX: usize = 20;

/// A violation of a property.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Violation {
    /// The violated property.
    pub property: Property,
    /// The virtual time of the violation.
    pub at: Micros,
    /// Peers concerned.
    pub peers: Vec<usize>,
    /// A description of what happened.
    pub detail: String,
}

impl Violation {
    /// The violation for a panic that has ended a run.
    pub(crate) fn of_panic(at: Micros, panic: &(dyn Any + Send)) -> Self {
        let text = panic.downcast_ref::<String>().map(String::as_str);
        let text = text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("no message");
        Self { property: Property::NoPanic, at, peers: Vec::new(), detail: text.to_owned() }
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let at = self.at as f64 / 1e6;
        let description = self.property.description();
        write!(f, "at {at:.6} s, violated \"{description}\": {}", self.detail)
    }
}

/// Watches one run.
#[derive(Debug, Default)]
pub struct Checker {
    /// What the network must not lose.
    pub holdings: Holdings,
    /// Transactions that retention has removed, each with the peer that removed it.
    expired: BTreeSet<(usize, TxId)>,
    /// When each peer gets the answer to its latest lookup of a transaction in its store.
    lookups: BTreeMap<(usize, TxId), Micros>,
    /// The frames whose transaction a peer has removed during a lookup, by peer, link and sequence number.
    overtaken: BTreeSet<(usize, LinkId, u64)>,
    /// The transactions that each peer has claimed to hold.
    promised: BTreeMap<usize, BTreeSet<TxId>>,
    deliveries: BTreeMap<usize, Delivery>,
    keys: BTreeMap<(usize, String), TxId>,
    sequences: BTreeMap<(PeerId, Option<RegisterId>, u64, u64), TxId>,
    /// How many headers were signed, by origin, incarnation and private register.
    signed: BTreeMap<(PeerId, u64, Option<RegisterId>), u64>,
    /// Inspects frames for leaks.
    pub secrecy: Secrecy,
    /// Follows erasures.
    pub erasures: ErasureChecker,
    /// Follows the cursors of the workers, if the run has any.
    pub cursors: Option<CursorChecker>,
    /// Complete transactions received and not yet acknowledged, by receiving link end and frame number.
    arrived: BTreeMap<LinkId, BTreeMap<u64, TxId>>,
    /// The violations so far.
    pub violations: Vec<Violation>,
}

impl Checker {
    /// Records a violation that involves these peers.
    pub fn violated(&mut self, at: Micros, property: Property, peers: &[usize], detail: String) {
        if self.violations.len() < VIOLATIONS_MAX {
            self.violations.push(Violation { property, at, peers: peers.to_vec(), detail });
        }
    }

    /// A submission was answered with an id.
    pub fn on_acknowledged(&mut self, at: Micros, peer: usize, key: &str, id: TxId, disk: &Disk) {
        // A retried submission may have been accepted so long ago that retention has removed it.
        if disk.store.holds(&id) || !self.expired.contains(&(peer, id)) {
            self.promises(at, peer, id, (Property::AcknowledgedIsDurable, "acknowledged"), disk);
        }
        self.holdings.add_acknowledged(peer, id, &disk.store);
        if key.is_empty() {
            return;
        }
        let first = *self.keys.entry((peer, key.to_owned())).or_insert(id);
        if first != id {
            let detail = format!("peer {peer} answered key '{key}' with {first} and later with {id}");
            self.violated(at, Property::OneKeyOneId, &[peer], detail);
        }
    }

    /// A frame of an honest peer is about to be handed to the core at this link end. If it carries a
    /// complete, valid transaction, that is remembered: the receiver may acknowledge the frame only once the
    /// transaction is on its disk.
    pub fn on_frame(&mut self, link: LinkId, frame: &Frame) {
        let Message::Push(push) = &frame.message else { return };
        let Some(body) = &push.body else { return };
        let header = push.envelope.header();
        let whole = Body::new(body.plain().clone()).root() == header.body_root;
        let signed = seal::holds(push.envelope.signature());
        if frame.sequence > 0 && whole && signed {
            self.arrived.entry(link).or_default().insert(frame.sequence, push.envelope.id());
        }
    }

    /// A link has ended at this end.
    pub fn on_link_down(&mut self, link: LinkId) {
        self.arrived.remove(&link);
        self.overtaken.retain(|(_, other, _)| *other != link);
    }

    /// A peer looks transactions up in its store, and gets the answer after `delay`.
    pub fn on_lookup(&mut self, at: Micros, peer: usize, ids: &[TxId], delay: Micros) {
        self.lookups.retain(|_, answered_at| *answered_at >= at);
        self.lookups.extend(ids.iter().map(|id| ((peer, *id), at + delay)));
    }

    /// Retention removes these transactions at a peer. If the answer to a lookup of one is under way, the
    /// frames that have already brought it may still be acknowledged. Their sender cannot tell that from an
    /// acknowledgement that left just before the removal.
    pub fn excuse_overtaken_frames(&mut self, at: Micros, peer: usize, removed: &[TxId]) {
        for id in removed {
            if self.lookups.get(&(peer, *id)).is_none_or(|answered_at| *answered_at < at) {
                continue;
            }
            for (link, frames) in &self.arrived {
                let copies = frames.iter().filter(|(_, carried)| *carried == id);
                self.overtaken.extend(copies.map(|(sequence, _)| (peer, *link, *sequence)));
            }
        }
    }

    /// A peer sends a frame: checks that the transactions that it acknowledges, announces or claims to hold
    /// are on its disk.
    pub fn on_sent(&mut self, at: Micros, peer: usize, link: LinkId, frame: &Frame, disk: &Disk) {
        for id in self.acknowledged_by(peer, link, frame.ack, frame.ack_bits) {
            self.promises(at, peer, id, (Property::HeldIsDurable, "acknowledged the frame of"), disk);
        }
        match &frame.message {
            Message::Announce { salt, short_ids } => {
                for id in disk.unsynced().filter(|id| !disk.store.holds(id)) {
                    if short_ids.contains(&short_id(*salt, &id)) {
                        let detail = format!("peer {peer} announced {id}, which is not on its disk yet");
                        self.violated(at, Property::AnnouncedIsDurable, &[peer], detail);
                    }
                }
            }
            Message::Holds { ids } => {
                for id in ids {
                    self.promises(at, peer, *id, (Property::HeldIsDurable, "said that it holds"), disk);
                }
            }
            _ => {}
        }
    }

    /// Removes and returns the complete transactions received at this link end that `ack` and `bits`
    /// acknowledge. Those of `overtaken` frames are removed, but not returned.
    fn acknowledged_by(&mut self, peer: usize, link: LinkId, ack: u64, bits: u64) -> Vec<TxId> {
        let Some(arrived) = self.arrived.get_mut(&link) else { return Vec::new() };
        let mut ids = Vec::new();
        arrived.retain(|sequence, id| {
            let is_acknowledged = match ack.checked_sub(*sequence) {
                Some(0) => true,
                Some(behind @ 1..=64) => bits >> (behind - 1) & 1 == 1,
                _ => false,
            };
            if is_acknowledged && !self.overtaken.remove(&(peer, link, *sequence)) {
                ids.push(*id);
            }
            !is_acknowledged
        });
        ids
    }

    /// A peer has claimed to hold a transaction: checks that it is on its disk, and records that it must stay
    /// there.
    fn promises(
        &mut self,
        at: Micros,
        peer: usize,
        id: TxId,
        (property, how): (Property, &str),
        disk: &Disk,
    ) {
        if disk.store.find(&id).is_some() || disk.store.has_discarded(&id) {
            self.promised.entry(peer).or_default().insert(id);
        } else {
            let detail = format!("peer {peer} {how} {id}, which is not on its disk");
            self.violated(at, property, &[peer], detail);
        }
    }

    /// A peer has signed a header.
    pub fn on_signed(&mut self, at: Micros, peer: usize, envelope: &Envelope) {
        let Header { origin, incarnation, sequence, register, private, .. } = envelope.header();
        let count = self.signed.entry((*origin, *incarnation, *private)).or_default();
        *count += 1;
        if *sequence > *count || private.is_some() && envelope.header().register_sequence > 0 {
            let detail = format!(
                "peer {peer} gave number {sequence} to transaction {count} of the series of {register}"
            );
            self.violated(at, Property::OwnSeries, &[peer], detail);
        }
        if let Some(private) = private {
            self.secrecy.add(envelope.id(), *private);
        } else if register.contains('/') {
            let detail = format!("peer {peer} published {} of {register} to all peers", envelope.id());
            self.violated(at, Property::OnlyMembersLearn, &[peer], detail);
        }
    }

    /// A peer hands a transaction to its disk.
    pub fn on_written(&mut self, at: Micros, machine: &Machine, envelope: &Envelope) {
        let header = envelope.header();
        self.holdings.writers.on_written(machine, envelope);
        let property = match &header.private {
            None if !machine.holds.contains(&header.register) => Property::HoldsChosen,
            Some(id) if !machine.counts_as_member(machine, id) => Property::OnlyMembersLearn,
            Some(id) if !self.holdings.writers.may_hold(&machine.registers[id], header) => {
                Property::OnlyWritersPublish
            }
            _ => return,
        };
        let detail = format!("peer {} stores {} of {}", machine.number, envelope.id(), header.register);
        self.violated(at, property, &[machine.number], detail);
    }

    /// A transaction has become durable at an honest peer.
    pub fn on_durable(&mut self, at: Micros, peer: usize, id: &TxId, store: &Store) {
        let Some((envelope, body)) = store.transactions.get(id) else { return };
        let header = envelope.header();
        self.holdings.add_durable(peer, *id, header.private.is_some());
        let signed = seal::verdict(&Verifiable::Envelope(envelope.clone())) == Verdict::Valid;
        if !signed
            || body.as_ref().is_some_and(|body| Body::new(body.bytes().clone()).root() != header.body_root)
        {
            let what = if signed { "with a body that is not its own" } else { "with a forged signature" };
            let detail = format!("peer {peer} stored {id} {what}");
            self.violated(at, Property::NothingForgedStored, &[peer], detail);
        }
        let number = (header.origin, header.private, header.incarnation, header.sequence);
        let first = *self.sequences.entry(number).or_insert(*id);
        if first != *id && signed {
            let detail = format!(
                "{first} and {id} are both number {} of incarnation {} of {}",
                header.sequence, header.incarnation, header.origin
            );
            self.violated(at, Property::OneSequenceOneId, &[peer], detail);
        }
    }

    /// Retention has removed these transactions at a peer.
    pub fn on_expired(&mut self, peer: usize, ids: &[TxId]) {
        if let Some(promised) = self.promised.get_mut(&peer) {
            promised.retain(|id| !ids.contains(id));
        }
        self.expired.extend(ids.iter().map(|id| (peer, *id)));
        self.deliveries.entry(peer).or_default().expired(ids);
    }

    /// A peer's list of the transactions that it has missed for good is about to change. `has_retention` says
    /// whether any transactions of the run expire.
    pub fn on_missed(&mut self, at: Micros, machine: &Machine, missed: &MissedNumbers, has_retention: bool) {
        let count_signed = |stream: &Stream| match stream.series {
            Series::Open(_) => None,
            _ => self.signed.get(&(stream.origin, stream.incarnation, stream.private())).copied(),
        };
        let without_cause = || format!("{} transactions, although nothing expires", missed.count());
        let wrong = absences::find_false_alarm(machine, missed, count_signed);
        if let Some(what) = wrong.or_else(|| (!has_retention && missed.count() > 0).then(without_cause)) {
            let peer = machine.number;
            self.violated(
                at,
                Property::MissedIsTrue,
                &[peer],
                format!("peer {peer} says that it has missed {what}"),
            );
        }
    }

    /// Checks that each peer knows what it has missed under this retention, after it has been in sync for
    /// long.
    pub fn expect_losses_reported(&mut self, at: Micros, machines: &[Machine], retention: Duration) {
        self.record(at, machines.iter().find_map(|machine| absences::find_silent_loss(machine, retention)));
    }

    /// A core reported evidence against an honest peer.
    pub fn on_accused(&mut self, at: Micros, peer: usize, accused: usize, kind: EvidenceKind, detail: &str) {
        if matches!(kind, EvidenceKind::Protocol | EvidenceKind::BadSignature | EvidenceKind::BadBody) {
            let kind = kind.as_str();
            let detail = format!("peer {peer} accuses peer {accused} of {kind}: {detail}");
            self.violated(at, Property::NobodyAccused, &[peer, accused], detail);
        }
    }

    /// A peer has crashed; this is what its disk still has.
    pub fn on_crash(&mut self, at: Micros, peer: usize, store: &Store) {
        let is_lost = |id: &&TxId| store.find(id).is_none() && !store.has_discarded(id);
        let lost = self.promised.get(&peer).and_then(|ids| ids.iter().find(is_lost)).copied();
        if let Some(id) = lost {
            let detail = format!("peer {peer} said that it holds {id}; after a crash it is not on its disk");
            self.violated(at, Property::SurvivesCrash, &[peer], detail);
        }
        // The group that was being committed may have reached the disk.
        for (id, _) in self.secrecy.transactions().iter().filter(|(id, _)| store.find(id).is_some()) {
            self.holdings.add_private_holder(peer, *id);
        }
        for id in store.transactions.keys() {
            self.holdings.add_durable(peer, *id, false);
        }
    }

    /// A peer's disk was replaced by one with less data. Transactions in `nowhere_else` had no other copy, so
    /// their loss is excused.
    pub fn on_other_disk(&mut self, peer: usize, store: &Store, nowhere_else: Vec<TxId>) {
        self.holdings.replace_disk(peer, store, nowhere_else);
        if let Some(ids) = self.promised.get_mut(&peer) {
            ids.retain(|id| store.holds(id));
        }
        self.keys.retain(|(at, key), id| *at != peer || store.accepted.get(key) == Some(id));
        self.deliveries.entry(peer).or_default().disk_replaced(store);
    }

    /// The subscriber at a peer subscribes, for the first time or again.
    pub fn on_subscribed(&mut self, peer: usize, store: &Store) {
        self.deliveries.entry(peer).or_default().subscribed(store);
    }

    /// The subscriber at a peer receives an event.
    pub fn on_subscriber_event(&mut self, at: Micros, peer: usize, event: &Event, store: &Store) {
        // What arrived after the last save was checked by `on_written`, against a declaration that the disk
        // may have refused.
        if let Event::Transaction { stored, .. } = event
            && let header = stored.envelope.header()
            && let Some(saved) = header.private.and_then(|register| store.registers.get(&register))
            && stored.position <= saved.saved_at
            && !self.holdings.writers.may_hold(saved.declarations.merged(), header)
        {
            let id = stored.envelope.id();
            let detail = format!("peer {peer} delivered {id}, which its saved declaration makes invalid");
            self.violated(at, Property::OnlyWritersPublish, &[peer], detail);
        }
        let found = self.deliveries.entry(peer).or_default().check_event(at, event, store);
        if let Some((property, what)) = found {
            self.violated(at, property, &[peer], format!("peer {peer}: {what}"));
        }
    }

    /// The subscription at a peer passes positions without telling its subscriber.
    pub fn on_subscriber_skip(&mut self, peer: usize, run: Run, store: &Store) {
        self.deliveries.entry(peer).or_default().skipped(run, store);
    }

    /// A peer's disk has committed a group of writes: checks that the subscriber's cursor has skipped no
    /// transaction.
    pub fn on_cursor(&mut self, at: Micros, peer: usize, store: &Store) {
        if let Some(what) = self.deliveries.entry(peer).or_default().check_commit(at, store) {
            self.violated(at, Property::DeliveredOnce, &[peer], format!("peer {peer}: {what}"));
        }
    }

    /// Checks effects and bounds. Called periodically while faults are injected.
    pub fn watch(&mut self, at: Micros, machines: &[Machine], network: &Network) {
        self.record(at, liveness::find_stuck_or_oversized(at, machines, network));
    }

    /// Whether all stores are equal and hold all that was acknowledged, and all outboxes are empty.
    pub fn has_converged(&self, at: Micros, machines: &[Machine]) -> bool {
        self.holdings.has_converged(at, machines, &self.secrecy)
    }

    /// Checks private registers and partial peers, after they have had enough time to converge.
    pub fn expect_settled(&mut self, at: Micros, machines: &[Machine]) {
        self.record(at, self.holdings.find_unsettled(at, machines));
    }

    /// Runs the final checks, after all faults have ended and enough time has passed.
    pub fn finish(&mut self, at: Micros, machines: &[Machine], network: &Network, ledger: &Ledger) {
        self.record(at, self.holdings.find_lost(machines, &self.secrecy));
        for machine in convergence::counted(machines) {
            self.record(at, convergence::find_unconverged(machine, machines, &self.secrecy));
            let peer = machine.number;
            let store = &machine.disk.store;
            let delivery = self.deliveries.entry(peer).or_default();
            if let Some(id) = delivery.find_undelivered(store, store.log.head()).filter(|_| machine.runs()) {
                let detail = format!("peer {peer}: the subscriber never got {id}");
                self.violated(at, Property::DeliveredOnce, &[peer], detail);
            }
        }
        self.expect_settled(at, machines);
        self.record(at, self.erasures.find_wrongly_erased(machines));
        self.record(at, liveness::find_unanswered(machines, ledger));
        self.watch(at, machines, network);
    }

    /// Records violations.
    pub(crate) fn record(&mut self, at: Micros, findings: impl IntoIterator<Item = Finding>) {
        for (property, peers, detail) in findings {
            self.violated(at, property, &peers, detail);
        }
    }
}
