//! The durable content of a simulated disk (transactions, their order of arrival, the outbox, private
//! registers), and how writes and retention change it. `Disk` applies committed writes here; the core's reads
//! and the checker are answered from it.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use sorcha_peer_core::delivery::CursorState;
use sorcha_peer_core::envelope::{Envelope, Header, SignedRecord, SyncKey};
use sorcha_peer_core::erasure::{Confirmations, SignedErasure, erased_ids};
use sorcha_peer_core::event::{LoadWhat, Loaded, RangeQuery, RangeView, RetentionLimits, RetentionStep};
use sorcha_peer_core::message::SyncBound;
use sorcha_peer_core::register::{
    RegisterId, RegisterUpdate, Selection, StoredAs, StoredRegister, TransactionNumber,
};
use sorcha_peer_core::tree::{self, Body};
use sorcha_peer_core::types::{OpId, PeerId, TxId, WallTime, bounds};
use sorcha_registers::{Change, Declarations, Role};

use super::erasures::SavedErasures;
use super::index::{self, Index};
use crate::injected_fault::InjectedFault;

/// One write on its way to the disk.
#[derive(Debug, Clone)]
pub enum Write {
    /// A transaction; the core gets an answer when it is committed.
    Transaction {
        /// The id of the effect.
        op: OpId,
        /// Header and proof.
        envelope: Arc<Envelope>,
        /// The whole body.
        body: Arc<Body>,
        /// For a transaction submitted at this peer: its idempotency key, which may be empty.
        submitted: Option<String>,
    },
    /// A transaction whose body is erased; the core gets an answer when it is committed.
    Header {
        /// The id of the effect.
        op: OpId,
        /// Header and proof.
        envelope: Arc<Envelope>,
    },
    /// An erasure, which takes the bodies from the transactions that it names; the core gets an answer when
    /// it is committed.
    Erasure {
        /// The id of the effect.
        op: OpId,
        /// What to store.
        erasure: Arc<SignedErasure>,
    },
    /// Replaces the confirmations of a register's erasures.
    Confirmations(Confirmations),
    /// Replaces the envelope of a republished transaction; the core gets an answer when it is committed.
    Replace {
        /// The id of the effect.
        op: OpId,
        /// The envelope with its new signature.
        envelope: Arc<Envelope>,
    },
    /// The declarations of a private register; the core gets an answer when they are committed.
    Register {
        /// The id of the effect.
        op: OpId,
        /// What to store.
        update: Arc<RegisterUpdate>,
    },
    /// Removes these transactions from the outbox.
    Delivered(Vec<SyncKey>),
    /// Saves a peer's record.
    Remember(Arc<SignedRecord>),
    /// Deletes a peer's record.
    Forget(PeerId),
    /// Saves what the subscriber has acknowledged.
    Cursor(CursorState),
}

/// A transaction with its body, unless that is erased.
pub type StoredTransaction = (Arc<Envelope>, Option<Arc<Body>>);

/// An entry in the order of arrival. It remains after retention has removed the transaction.
#[derive(Debug, Clone, Copy)]
pub struct Arrived {
    /// The id of the transaction.
    pub id: TxId,
    /// The peer that published it. If it is numbered within its register: the [`stream_of`] that peer and
    /// that register.
    pub origin: PeerId,
    /// Its incarnation and sequence.
    pub number: (u64, u64),
    /// When it arrived, by the machine's own clock.
    pub at: WallTime,
}

/// Identifies the series of numbers in which a subscriber gets transactions; `register`: `None` for all open
/// ones together.
pub fn stream_of(origin: PeerId, register: Option<&str>) -> PeerId {
    register.map_or(origin, |register| PeerId::of_uri(&format!("{origin} {register}")))
}

/// A private register on a disk.
#[derive(Debug, Clone)]
pub struct SavedRegister {
    pub declarations: Declarations,
    /// The write that saved them.
    update: RegisterUpdate,
    /// The last position in the order of arrival when they were saved.
    pub saved_at: u64,
    /// For the checker: the members that this disk has ever had as removed by another peer, each with its
    /// changes then.
    pub removals: BTreeMap<String, Vec<Change>>,
}

/// The durable content of a disk.
#[derive(Debug, Clone, Default)]
pub struct Store {
    /// Everything held, by id.
    pub transactions: BTreeMap<TxId, StoredTransaction>,
    /// Transactions that a saved declaration makes invalid. They are neither served, compared nor delivered.
    pub set_aside: BTreeMap<TxId, StoredTransaction>,
    /// Positions in `log` whose transactions were set aside. A restored transaction gets a new position.
    pub hidden: BTreeSet<u64>,
    /// The private registers.
    pub registers: BTreeMap<RegisterId, SavedRegister>,
    pub erasures: SavedErasures,
    /// The highest number of each origin in each private register that was ever held.
    pub last_numbers: BTreeMap<(RegisterId, PeerId), TransactionNumber>,
    /// The peer that uses the store.
    pub peer: PeerId,
    /// Whether that peer holds only some of the open registers.
    pub is_partial: bool,
    /// The transactions of open registers in the order of reconciliation.
    pub index: Index,
    /// Submitted here and not known to be held elsewhere.
    pub outbox: BTreeSet<SyncKey>,
    /// Transactions accepted here, by idempotency key.
    pub accepted: BTreeMap<String, TxId>,
    /// Records kept over restarts.
    pub records: BTreeMap<PeerId, Arc<SignedRecord>>,
    /// The neighbours in the LAN, which a real peer keeps in a file beside its store.
    pub neighbours: Vec<(PeerId, SocketAddr)>,
    /// The retention floor: transactions published before it are removed, except those in the outbox.
    pub floor: WallTime,
    /// Transactions in the order of arrival; index 0 is position 1.
    pub log: Vec<Arrived>,
    /// Positions in `log` whose transactions retention has removed. Such a transaction may arrive again at a
    /// later position.
    removed: BTreeSet<u64>,
    /// The machine's wall clock, used as the arrival time of the next commits.
    pub now: WallTime,
    /// What the subscriber has acknowledged; positions count from 1.
    pub cursor: CursorState,
    /// The incarnation of the last start.
    pub(super) incarnation: u64,
}

impl Store {
    /// Applies a write. Returns the transactions that were not held before.
    pub(super) fn apply(&mut self, write: Write, injected: Option<InjectedFault>) -> Vec<TxId> {
        match write {
            Write::Transaction { envelope, body, submitted, .. } => {
                return self.add((envelope, Some(body)), submitted, injected);
            }
            Write::Header { envelope, .. } => return self.add((envelope, None), None, injected),
            Write::Erasure { erasure, .. } => self.erase(erasure, injected),
            Write::Confirmations(all) => drop(self.erasures.confirmations.insert(all.register, all)),
            Write::Register { update, .. } => return self.save_register(&update, injected),
            Write::Replace { envelope, .. } => self.replace(envelope),
            Write::Delivered(keys) => self.outbox.retain(|key| !keys.contains(key)),
            Write::Remember(record) => drop(self.records.insert(record.peer, record)),
            Write::Forget(peer) => drop(self.records.remove(&peer)),
            Write::Cursor(state) => self.cursor.merge(&state),
        }
        Vec::new()
    }

    /// Stores a transaction. Returns its id if it was not held before.
    fn add(
        &mut self,
        (envelope, body): StoredTransaction,
        submitted: Option<String>,
        injected: Option<InjectedFault>,
    ) -> Vec<TxId> {
        let id = envelope.id();
        let arrived = self.arrival(&envelope);
        let new = !self.holds(&id);
        if new {
            self.outbox.extend(submitted.is_some().then(|| envelope.key()));
            self.hold(envelope, body);
        } else {
            self.replace(envelope);
        }
        if let Some(key) = submitted.filter(|key| !key.is_empty()) {
            self.accepted.entry(key).or_insert(id);
        }
        if new || injected == Some(InjectedFault::DeliveredTwice) {
            self.log.push(arrived);
        }
        Vec::from_iter(new.then_some(id))
    }

    fn erase(&mut self, signed: Arc<SignedErasure>, injected: Option<InjectedFault>) {
        let register = signed.erasure.register;
        for id in erased_ids(&signed) {
            if let Some((envelope, body)) =
                self.transactions.get_mut(&id).or_else(|| self.set_aside.get_mut(&id))
                && (envelope.header().private == Some(register)
                    || injected == Some(InjectedFault::ErasedAnywhere))
            {
                self.erasures.unpurged.extend(body.take().map(|body| (id, (register, body))));
            }
        }
        self.erasures.save(signed);
    }

    /// Whether the body of a transaction of this private register is on the disk, even if the store no longer
    /// reads it.
    pub fn has_bytes(&self, register: RegisterId, id: &TxId) -> bool {
        let stored = self.transactions.get(id).or_else(|| self.set_aside.get(id));
        stored.is_some_and(|(envelope, body)| envelope.header().private == Some(register) && body.is_some())
            || self.erasures.unpurged.get(id).is_some_and(|(of, _)| *of == register)
    }

    fn arrival(&self, envelope: &Envelope) -> Arrived {
        let header = envelope.header();
        let is_by_register = header.private.is_none() && self.is_partial;
        let register = (header.private.is_some() || is_by_register).then_some(&*header.register);
        let sequence = if is_by_register { header.register_sequence } else { header.sequence };
        let origin = stream_of(header.origin, register);
        Arrived { id: envelope.id(), origin, number: (header.incarnation, sequence), at: self.now }
    }

    fn hold(&mut self, envelope: Arc<Envelope>, body: Option<Arc<Body>>) {
        let header = envelope.header();
        if let Some(register) = header.private {
            let last = self.last_numbers.entry((register, header.origin)).or_default();
            *last = header.number().max(*last);
            self.set_aside.remove(&envelope.id());
        } else {
            self.index.insert(envelope.key());
        }
        self.transactions.insert(envelope.id(), (envelope, body));
    }

    /// Saves declarations, sets aside the transactions that they make invalid, and restores those that are
    /// valid again. Returns the restored ones.
    fn save_register(&mut self, update: &RegisterUpdate, injected: Option<InjectedFault>) -> Vec<TxId> {
        let validity = |header: &Header| {
            (header.private == Some(update.id)).then(|| update.allows(&header.origin, header.number()))
        };
        let invalid = self.transactions.extract_if(.., |_, (held, _)| validity(held.header()) == Some(false));
        for (id, (envelope, body)) in invalid {
            let places = (1..).zip(&self.log).filter(|(_, arrived)| arrived.id == id);
            self.hidden.extend(places.map(|(position, _)| position));
            if envelope.header().origin == self.peer && injected != Some(InjectedFault::NotReturned) {
                self.outbox.insert(envelope.key());
            }
            self.set_aside.insert(id, (envelope, body));
        }
        let valid = self.set_aside.values().filter(|(envelope, _)| validity(envelope.header()) == Some(true));
        let mut valid: Vec<_> = valid.cloned().collect();
        valid.sort_by_key(|(envelope, _)| (envelope.header().origin, envelope.header().number()));
        let restored = valid.iter().map(|(envelope, _)| envelope.id()).collect();
        for (envelope, body) in valid {
            self.log.push(self.arrival(&envelope));
            self.hold(envelope, body);
        }
        let saved_at = self.log.len() as u64;
        let before = self.registers.remove(&update.id);
        let recoveries_before = before.as_ref().map_or(0, |saved| saved.declarations.merged().recoveries);
        let mut removals = before.map(|saved| saved.removals).unwrap_or_default();
        if let Some(declarations) = Declarations::restore(update.declarations.clone(), &update.bases) {
            let known = declarations.merged();
            if known.recoveries > recoveries_before {
                // The administrator has consented to this owner, also if an earlier one had removed it.
                removals.retain(|peer, _| !known.has(peer, Role::Owner));
            }
            for peer in known.peers() {
                let changes = known.changes(peer, Role::Member);
                if changes.last().is_some_and(|last| !last.is_grant && PeerId::of_uri(&last.by) != self.peer)
                {
                    removals.insert(peer.to_owned(), changes.to_vec());
                }
            }
            let saved = SavedRegister { declarations, update: update.clone(), saved_at, removals };
            self.registers.insert(update.id, saved);
        }
        restored
    }

    /// The private registers, as a starting peer gets them.
    pub fn stored_registers(&self) -> Vec<StoredRegister> {
        let stored = |(id, saved): (&RegisterId, &SavedRegister)| {
            let (declarations, bases) = saved.declarations.to_stored();
            let has_transactions = self.of_register(*id).next().is_some();
            let has_invalid = (self.of_register(*id).map(|held| held.header()))
                .any(|header| !saved.update.allows(&header.origin, header.number()));
            StoredRegister {
                declarations,
                bases,
                reports: saved.update.reports.clone(),
                has_transactions,
                participation: saved.update.participation,
                has_invalid,
                ignored_expiry: saved.update.ignored_expiry,
            }
        };
        self.registers.iter().map(stored).collect()
    }

    /// The held transactions of a private register.
    pub fn of_register(&self, id: RegisterId) -> impl Iterator<Item = &Arc<Envelope>> {
        let held = self.transactions.values().map(|(envelope, _)| envelope);
        held.filter(move |envelope| envelope.header().private == Some(id))
    }

    /// Replaces the stored envelope if this one was published later.
    fn replace(&mut self, envelope: Arc<Envelope>) {
        let Some((held, _)) = self.transactions.get_mut(&envelope.id()) else { return };
        if envelope.key() > held.key() {
            if self.index.remove(&held.key()) {
                self.index.insert(envelope.key());
            }
            replace(&mut self.outbox, &envelope);
            *held = envelope;
        }
    }

    pub(super) fn expire(
        &mut self,
        limits: &RetentionLimits,
        private: &[(RegisterId, WallTime)],
    ) -> (RetentionStep, Vec<TxId>) {
        let mut bytes =
            if limits.bytes_max == u64::MAX { 0 } else { self.transactions.values().map(stored_bytes).sum() };
        self.floor = limits.floor(self.floor);
        let mut removed = Vec::new();
        let mut passed_over = 0;
        while let Some(key) = self.index.keys().get(passed_over).copied() {
            if !limits.removes(key.published, self.floor, bytes) {
                break;
            }
            if self.outbox.contains(&key) {
                passed_over += 1;
                continue;
            }
            self.floor = self.floor.max(WallTime::from_unix_ms(key.published.as_unix_ms() + 1));
            self.index.remove(&key);
            if let Some(stored) = self.transactions.remove(&key.id) {
                bytes = bytes.saturating_sub(stored_bytes(&stored));
            }
            removed.push(key.id);
        }
        for (register, floor) in private {
            let old = self.transactions.extract_if(.., |_, (envelope, _)| {
                let key = envelope.key();
                envelope.header().private == Some(*register)
                    && key.published < *floor
                    && !self.outbox.contains(&key)
            });
            for (id, (_, body)) in old {
                self.erasures.unpurged.extend(body.map(|body| (id, (*register, body))));
                removed.push(id);
            }
        }
        let places = (1..).zip(&self.log).filter(|(_, arrived)| removed.contains(&arrived.id));
        self.removed.extend(places.map(|(position, _)| position));
        (RetentionStep { floor: self.floor, removed: removed.len() as u64, more: false }, removed)
    }

    /// Whether the transaction at a position (from 1) is still stored.
    pub fn is_at(&self, position: u64) -> bool {
        position <= self.log.len() as u64
            && !self.removed.contains(&position)
            && !self.hidden.contains(&position)
    }

    /// The last position that retention has emptied; 0: none.
    pub fn removed_to(&self) -> u64 {
        self.removed.last().copied().unwrap_or(0)
    }

    /// Whether a transaction is held.
    pub fn holds(&self, id: &TxId) -> bool {
        self.transactions.contains_key(id)
    }

    /// The body of a transaction that is held.
    pub fn body(&self, id: &TxId) -> Option<Bytes> {
        self.transactions.get(id)?.1.as_ref().map(|body| body.bytes().clone())
    }

    /// Puts a transaction on the disk without its peer's knowledge.
    pub fn insert(&mut self, transaction: StoredTransaction) {
        self.add(transaction, None, None);
    }

    /// Removes transactions without their peer's knowledge, as damage does.
    pub fn lose(&mut self, is_lost: impl Fn(&TxId) -> bool) {
        for (_, (envelope, _)) in self.transactions.extract_if(.., |id, _| is_lost(id)) {
            self.index.remove(&envelope.key());
        }
    }

    /// The envelope of a transaction that is held or set aside.
    pub fn find(&self, id: &TxId) -> Option<&Arc<Envelope>> {
        self.transactions.get(id).or_else(|| self.set_aside.get(id)).map(|(envelope, _)| envelope)
    }

    /// Answers `Output::Lookup` for one id.
    pub fn presence(&self, id: &TxId) -> StoredAs {
        self.transactions.get(id).map_or(StoredAs::Absent, |(held, _)| StoredAs::of(held.header().private))
    }

    /// Reads as `Output::Load` asks.
    pub fn load(&self, id: &TxId, what: &LoadWhat) -> Option<Loaded> {
        let (envelope, body) = self.transactions.get(id)?;
        match what {
            LoadWhat::Envelope => {
                let small = body.as_ref().filter(|body| body.bytes().len() <= bounds::PUSH_BODY_BYTES_MAX);
                let body = small.map(|body| body.payload().clone());
                Some(Loaded::Envelope { envelope: envelope.clone(), body })
            }
            LoadWhat::Chunk { index } => {
                let body = body.as_ref()?;
                let proof = tree::proof(body.leaves(), *index as usize)?;
                let data = sorcha_peer_wire::pack(chunk(body.bytes(), *index as usize));
                Some(Loaded::Chunk { data, proof, private: envelope.header().private })
            }
        }
    }

    /// Answers range queries.
    pub fn inspect(&self, queries: &[RangeQuery], selection: Option<&Selection>) -> Vec<RangeView> {
        let Some(Selection { is_open, registers }) = selection else {
            return queries.iter().map(|query| self.index.view(query)).collect();
        };
        let place = |(envelope, _): &StoredTransaction| {
            let header = envelope.header();
            let key = envelope.key();
            let register = (header.private.is_none() == *is_open).then(|| header.register_id())?;
            let is_selected = registers.iter().any(|(id, floor)| *id == register && key.published >= *floor);
            is_selected.then(|| SyncBound { register, ..index::bound_of(&key) })
        };
        let mut places: Vec<SyncBound> = self.transactions.values().filter_map(place).collect();
        places.sort_unstable();
        queries.iter().map(|query| index::view_of_places(&places, query)).collect()
    }

    /// Whether two stores hold the same open transactions published at or after `since`.
    pub fn is_equal(&self, other: &Self, since: WallTime) -> bool {
        self.index.sum_since(since) == other.index.sum_since(since)
    }
}

/// Moves a republished transaction to its new time in the outbox, if it is in the outbox.
pub(super) fn replace(outbox: &mut BTreeSet<SyncKey>, envelope: &Envelope) {
    let old = outbox.iter().find(|key| key.id == envelope.id()).copied();
    if old.is_some_and(|old| outbox.remove(&old)) {
        outbox.insert(envelope.key());
    }
}

fn stored_bytes((_, body): &StoredTransaction) -> u64 {
    body.as_ref().map_or(0, |body| body.bytes().len() as u64)
}

fn chunk(body: &Bytes, index: usize) -> Bytes {
    let start = (index * bounds::CHUNK_BYTES).min(body.len());
    body.slice(start..(start + bounds::CHUNK_BYTES).min(body.len()))
}
