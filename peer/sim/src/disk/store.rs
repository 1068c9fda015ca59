//! The model of the peer's store: the durable content of a simulated disk (transactions, their order of
//! arrival, the outbox, private registers, cursors), and how writes and retention change it. `Disk` applies
//! committed writes here; the reads of the core, the cursor service and the checker are answered from it.
//!
//! `tests/integration/real_store/` compares its answers with those of `sorcha-peer-store`.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use sorcha_peer_core::KnownHolder;
use sorcha_peer_core::envelope::{Envelope, Header, SignedRecord, SyncKey};
use sorcha_peer_core::erasure::{SignedErasure, erased_ids};
use sorcha_peer_core::event::{
    LoadWhat, Loaded, RangeQuery, RangeView, RetentionLimits, RetentionStep, StoreFault,
};
use sorcha_peer_core::message::SyncBound;
use sorcha_peer_core::participation::Participation;
use sorcha_peer_core::path::PunchedPath;
use sorcha_peer_core::register::{
    RegisterId, RegisterUpdate, Selection, StoredAs, StoredRegister, TransactionNumber,
};
use sorcha_peer_core::sequence::Numbered;
use sorcha_peer_core::tree::{self, Body};
use sorcha_peer_core::types::{PeerId, TxId, WallTime, bounds};
use sorcha_peer_cursors::failover::{self};
use sorcha_peer_cursors::ledger::ExpectedTimes;
use sorcha_peer_cursors::{RemovedRange, RemovedRanges};
use sorcha_registers::{Change, Declarations, Role};

use super::cursors::{Cursors, Surroundings};
use super::erasures::SavedErasures;
use super::index::{self, Index};
use super::log::{Fate, Log, LogEntry};
use super::write::Write;
use crate::injected_fault::InjectedFault;
use crate::queue::Micros;

/// A transaction with its body, unless that is erased.
pub type StoredTransaction = (Arc<Envelope>, Option<Arc<Body>>);

/// A private register on a disk.
#[derive(Debug, Clone)]
pub struct SavedRegister {
    pub declarations: Declarations,
    /// The write that saved them.
    pub(super) update: RegisterUpdate,
    /// The last position in the order of arrival when they were saved.
    pub saved_at: u64,
    /// For the checker: the members that this disk has ever had as removed by another peer, each with its
    /// changes then.
    pub removals: BTreeMap<String, Vec<Change>>,
}

impl SavedRegister {
    fn is_left(&self) -> bool {
        self.update.participation == Participation::Left
    }
}

/// The durable content of a disk.
#[derive(Debug, Clone, Default)]
pub struct Store {
    /// Everything held, by id.
    pub transactions: BTreeMap<TxId, StoredTransaction>,
    /// Transactions that a saved declaration makes invalid. They are neither served, compared nor delivered.
    pub set_aside: BTreeMap<TxId, StoredTransaction>,
    /// The private registers.
    pub registers: BTreeMap<RegisterId, SavedRegister>,
    pub erasures: SavedErasures,
    /// The peer that uses the store.
    pub peer: PeerId,
    /// Whether that peer holds only some of the open registers.
    pub is_partial: bool,
    /// The transactions of open registers in the order of reconciliation.
    pub index: Index,
    /// Submitted here and not known to be delivered.
    pub outbox: BTreeSet<SyncKey>,
    /// Transactions accepted here, by idempotency key.
    pub accepted: BTreeMap<String, TxId>,
    /// Records kept over restarts.
    pub records: BTreeMap<PeerId, Arc<SignedRecord>>,
    /// The neighbours in the LAN, which a real peer keeps in a file beside its store.
    pub neighbours: Vec<(PeerId, SocketAddr)>,
    /// The addresses of its links through NATs, which are in such a file too.
    pub punched_paths: Vec<PunchedPath>,
    /// The peers that its transactions may have to wait for, which are in such a file too.
    pub holders: Vec<KnownHolder>,
    /// The time up to which the peer has counted, which is in such a file too.
    pub counted_time: Option<WallTime>,
    /// Since when the peer expects the transactions of each register, which is in such a file too.
    pub expected_times: Option<ExpectedTimes>,
    /// The retention floor: transactions published before it are removed, except those in the outbox.
    pub floor: WallTime,
    /// The transactions in the order of arrival.
    pub log: Log,
    /// The sequence numbers of the transactions that retention has removed.
    pub removed_ranges: Arc<RemovedRanges>,
    /// The last removed position whose number is no longer in `removed_ranges`; 0 if there is none.
    pub last_unnumbered: u64,
    /// When the latest removed transaction of each origin in each open register was published.
    pub(super) last_removed_open: BTreeMap<(PeerId, RegisterId), WallTime>,
    pub cursors: Cursors,
    /// The machine's wall clock, used as the arrival time of the next commits.
    pub now: WallTime,
    /// The virtual time of the next commits.
    pub time: Micros,
    /// The incarnation of the last start.
    pub(super) incarnation: u64,
}

impl Store {
    /// Why the store refuses a write, if it does.
    pub(super) fn refusal(&self, write: &Write) -> Option<StoreFault> {
        let reason = match write {
            // Retention has removed the transaction since the peer loaded it.
            Write::Replace { envelope, .. } if !self.holds(&envelope.id()) => {
                format!("transaction {} is not held any more", envelope.id())
            }
            Write::Transaction { envelope, .. } | Write::Header { envelope, .. }
                if self.set_aside.contains_key(&envelope.id()) =>
            {
                format!("transaction {} is set aside", envelope.id())
            }
            _ => return None,
        };
        Some(StoreFault::Refused(reason))
    }

    /// Applies a write. Adds the transactions that were not held before to `new`. Returns false if the write
    /// was for a cursor that another one has replaced.
    pub(super) fn apply(
        &mut self,
        write: Write,
        new: &mut Vec<TxId>,
        injected: Option<InjectedFault>,
    ) -> bool {
        match write {
            Write::Transaction { envelope, body, submitted, .. } => {
                new.extend(self.add((envelope, Some(body)), submitted, injected));
            }
            Write::Header { envelope, .. } => new.extend(self.add((envelope, None), None, injected)),
            Write::Erasure { erasure, .. } => self.erase(erasure, injected),
            Write::Confirmations(all) => drop(self.erasures.confirmations.insert(all.register, all)),
            Write::Register { update, .. } => new.extend(self.save_register(&update, injected)),
            Write::Replace { envelope, .. } => self.replace(envelope),
            Write::Probe { .. } => {}
            Write::Delivered(keys) => self.remove_from_outbox(&keys),
            Write::Remember(record) => self.save_record(record),
            Write::Forget(peer) => drop(self.records.remove(&peer)),
            Write::Cursor { name, write, .. } => {
                return self.change_cursors(|cursors, store| cursors.write(&name, &write, store));
            }
        }
        true
    }

    fn change_cursors<T>(&mut self, change: impl FnOnce(&mut Cursors, &Surroundings<'_>) -> T) -> T {
        let forbids_body = |register: RegisterId, id: &TxId| {
            self.erasures.names(register, id)
                || self.registers.get(&register).is_some_and(SavedRegister::is_left)
        };
        let store = Surroundings { head: self.log.head(), time: self.time, forbids_body: &forbids_body };
        change(&mut self.cursors, &store)
    }

    fn save_record(&mut self, new: Arc<SignedRecord>) {
        if self.records.get(&new.peer).is_none_or(|known| new.record.is_newer_than(&known.record)) {
            self.records.insert(new.peer, new);
        }
    }

    /// Takes transactions out of the outbox, and deletes those among them that are set aside.
    fn remove_from_outbox(&mut self, keys: &[SyncKey]) {
        for key in keys {
            if self.outbox.remove(key) {
                self.discard(|id, _| *id == key.id);
            }
        }
    }

    /// Deletes transactions that are set aside. The bytes of their bodies stay until a purge.
    fn discard(&mut self, is_discarded: impl Fn(&TxId, &Envelope) -> bool) {
        let discarded = self.set_aside.extract_if(.., |id, (envelope, _)| is_discarded(id, envelope));
        for (id, (envelope, body)) in discarded {
            self.erasures.unpurged.extend(envelope.header().private.zip(body).map(|bytes| (id, bytes)));
        }
    }

    /// Stores a transaction. Returns its id if it was not held before.
    fn add(
        &mut self,
        (envelope, body): StoredTransaction,
        submitted: Option<String>,
        injected: Option<InjectedFault>,
    ) -> Option<TxId> {
        let id = envelope.id();
        let is_new = !self.holds(&id);
        if is_new || injected == Some(InjectedFault::DeliveredTwice) {
            self.log.append(envelope.clone(), self.now, self.is_partial);
        }
        if is_new {
            self.outbox.extend(submitted.is_some().then(|| envelope.key()));
            self.hold(envelope, body);
        } else {
            self.replace(envelope);
        }
        if let Some(key) = submitted.filter(|key| !key.is_empty()) {
            self.accepted.entry(key).or_insert(id);
        }
        is_new.then_some(id)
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
        self.erasures.save(signed, self.now);
        self.change_cursors(|cursors, store| cursors.erase_reasons(store.forbids_body));
    }

    /// Whether the body of a transaction of this private register is on the disk, even if the store no longer
    /// reads it.
    pub fn has_bytes(&self, register: RegisterId, id: &TxId) -> bool {
        let stored = self.transactions.get(id).or_else(|| self.set_aside.get(id));
        stored.is_some_and(|(envelope, body)| envelope.header().private == Some(register) && body.is_some())
            || self.erasures.unpurged.get(id).is_some_and(|(of, _)| *of == register)
    }

    fn hold(&mut self, envelope: Arc<Envelope>, body: Option<Arc<Body>>) {
        if envelope.header().private.is_none() {
            self.index.insert(envelope.key());
        }
        self.transactions.insert(envelope.id(), (envelope, body));
    }

    /// Sets aside the transactions that a register's declarations make invalid.
    fn set_invalid_aside(&mut self, update: &RegisterUpdate, injected: Option<InjectedFault>) {
        let is_invalid = |header: &Header| {
            header.private == Some(update.id) && !update.allows(&header.origin, header.number())
        };
        let invalid: BTreeMap<TxId, StoredTransaction> =
            self.transactions.extract_if(.., |_, (held, _)| is_invalid(held.header())).collect();
        if !invalid.is_empty() {
            self.log.empty(Fate::Vacated, |id| invalid.contains_key(id));
        }
        // A peer that has withdrawn from the register has not lost its right to write.
        if !update.participation.is_withdrawn() && injected != Some(InjectedFault::NotReturned) {
            let own = invalid.values().filter(|(envelope, _)| envelope.header().origin == self.peer);
            self.outbox.extend(own.map(|(envelope, _)| envelope.key()));
        }
        self.set_aside.extend(invalid);
    }

    /// Gives new positions to the transactions that are set aside and valid again, in the order of their old
    /// ones. Returns their ids.
    fn restore_valid(&mut self, update: &RegisterUpdate) -> Vec<TxId> {
        let is_valid = |header: &Header| {
            header.private == Some(update.id) && update.allows(&header.origin, header.number())
        };
        let valid = self.set_aside.iter().filter(|(_, (envelope, _))| is_valid(envelope.header()));
        let mut arrivals: Vec<LogEntry> = valid.filter_map(|(id, _)| self.log.find(id)).cloned().collect();
        arrivals.sort_by_key(|entry| entry.position);
        for entry in &arrivals {
            let (envelope, body) = self.set_aside.remove(&entry.id()).expect("it was just found");
            self.log.append(envelope.clone(), entry.received, self.is_partial);
            self.hold(envelope, body);
        }
        arrivals.iter().map(LogEntry::id).collect()
    }

    /// Deletes all that the store has of a register that this peer leaves. Call it once the register's
    /// transactions are set aside.
    fn leave_register(&mut self, register: RegisterId) {
        let is_of_register = |envelope: &Envelope| envelope.header().private == Some(register);
        let set_aside = &self.set_aside;
        self.outbox
            .retain(|key| !set_aside.get(&key.id).is_some_and(|(envelope, _)| is_of_register(envelope)));
        self.discard(|_, envelope| is_of_register(envelope));
        let last = Arc::make_mut(&mut self.removed_ranges).forget_register(register);
        self.last_unnumbered = self.last_unnumbered.max(last);
        self.change_cursors(|cursors, store| cursors.erase_reasons(store.forbids_body));
    }

    /// Saves declarations, sets aside the transactions that they make invalid, and restores those that are
    /// valid again. Returns the restored ones.
    fn save_register(&mut self, update: &RegisterUpdate, injected: Option<InjectedFault>) -> Vec<TxId> {
        self.set_invalid_aside(update, injected);
        let restored = self.restore_valid(update);
        let saved_at = self.log.head();
        let before = self.registers.remove(&update.id);
        let recoveries_before = before.as_ref().map_or(0, |saved| saved.declarations.merged().recoveries);
        let mut removals = before.map_or_default(|saved| saved.removals);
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
        if update.participation == Participation::Left {
            self.leave_register(update.id);
        }
        restored
    }

    /// The id of the private register with this full name.
    pub fn private_id(&self, name: &str) -> Option<RegisterId> {
        let found = self.registers.iter().find(|(_, saved)| saved.declarations.merged().name == name);
        found.map(|(id, _)| *id)
    }

    /// The highest valid number of each origin in a private register. Transactions that retention has removed
    /// count too.
    pub fn last_numbers(&self, register: RegisterId) -> Vec<(PeerId, TransactionNumber)> {
        let mut highest: BTreeMap<PeerId, TransactionNumber> = BTreeMap::new();
        let entries = self.log.entries().iter().filter(|entry| entry.fate != Fate::Vacated);
        for header in entries.map(LogEntry::header).filter(|header| header.private == Some(register)) {
            let known = highest.entry(header.origin).or_default();
            *known = header.number().max(*known);
        }
        let Some(saved) = self.registers.get(&register) else { return highest.into_iter().collect() };
        let valid = saved.update.last_valid.iter();
        valid
            .filter_map(|(origin, last_valid)| Some((*origin, *highest.get(origin)?.min(last_valid))))
            .collect()
    }

    /// The time from which the store keeps transactions, for the open registers (key `None`) and for each
    /// private register. Only transactions in the outbox may have been published earlier.
    pub fn kept_from(&self) -> BTreeMap<Option<RegisterId>, WallTime> {
        let never = WallTime::from_unix_ms(u64::MAX);
        let oldest_open = self.index.keys().first().map_or(never, |key| key.published);
        let joined = self.registers.iter().filter(|(_, saved)| !saved.is_left());
        let private = joined.map(|(id, _)| {
            let oldest = self.kept_of_register(*id).map(|envelope| envelope.key().published).min();
            (Some(*id), oldest.unwrap_or(never))
        });
        private.chain([(None, oldest_open.max(self.floor))]).collect()
    }

    /// Whether a subscriber with this filter may have missed a transaction at or after a position, other than
    /// those that one of `except` selects.
    pub fn may_have_removed(
        &self,
        from: u64,
        selection: &failover::Selection,
        except: &[&failover::Selection],
    ) -> bool {
        let mut removed = self.log.removed_within((from, self.log.head())).map(LogEntry::header);
        self.log.is_foreign(from)
            || removed.any(|header| {
                let selects =
                    |selection: &&failover::Selection| selection.matches(&header.origin, &header.register);
                selects(&selection) && !except.iter().any(selects)
            })
    }

    /// The private registers, as a starting peer gets them.
    pub fn stored_registers(&self) -> Vec<StoredRegister> {
        let stored = |(id, saved): (&RegisterId, &SavedRegister)| {
            let (declarations, bases) = saved.declarations.to_stored();
            let has_transactions = self.kept_of_register(*id).next().is_some();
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

    /// The transactions of a private register that are held or set aside.
    fn kept_of_register(&self, id: RegisterId) -> impl Iterator<Item = &Arc<Envelope>> {
        let kept = self.transactions.values().chain(self.set_aside.values()).map(|(envelope, _)| envelope);
        kept.filter(move |envelope| envelope.header().private == Some(id))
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
        may_remove: impl Fn(&TxId) -> bool,
    ) -> (RetentionStep, Vec<TxId>) {
        let mut bytes =
            if limits.bytes_max == u64::MAX { 0 } else { self.transactions.values().map(stored_bytes).sum() };
        self.floor = limits.floor(self.floor);
        let mut removed = BTreeMap::new();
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
            removed.insert(key.id, key.published);
        }
        for (register, floor) in private {
            let outbox = self.outbox.clone();
            let is_due = |envelope: &Envelope| {
                let key = envelope.key();
                envelope.header().private == Some(*register)
                    && key.published < *floor
                    && !outbox.contains(&key)
                    && may_remove(&key.id)
            };
            for (id, (envelope, body)) in
                self.transactions.extract_if(.., |_, (envelope, _)| is_due(envelope))
            {
                self.erasures.unpurged.extend(body.map(|body| (id, (*register, body))));
                removed.insert(id, envelope.key().published);
            }
            self.discard(|_, envelope| is_due(envelope));
        }
        if !removed.is_empty() {
            self.record_removal(&removed);
        }
        let step = RetentionStep { floor: self.floor, removed: removed.len() as u64, more: false };
        (step, removed.into_keys().collect())
    }

    /// Empties the positions of removed transactions, and remembers their sequence numbers. `removed` has the
    /// time of each transaction's last publication.
    fn record_removal(&mut self, removed: &BTreeMap<TxId, WallTime>) {
        let emptied = self.log.empty(Fate::Removed, |id| removed.contains_key(id));
        for entry in emptied.iter().filter(|entry| entry.header().private.is_none()) {
            let header = entry.header();
            let last = self.last_removed_open.entry((header.origin, header.register_id())).or_default();
            *last = removed[&entry.id()].max(*last);
        }
        let to_range = |entry: &LogEntry| {
            let numbered = Numbered::new(entry.position, entry.header(), self.is_partial);
            RemovedRange::new(numbered, &entry.header().register, removed[&entry.id()])
        };
        let mut ranges = emptied.iter().map(to_range).collect();
        RemovedRange::join_all(&mut ranges);
        Arc::make_mut(&mut self.removed_ranges).add(&ranges);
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
        self.log.empty(Fate::Removed, is_lost);
    }

    /// Whether the store has deleted a transaction after setting it aside.
    pub fn has_discarded(&self, id: &TxId) -> bool {
        self.find(id).is_none() && self.log.find(id).is_some_and(|entry| entry.fate == Fate::Vacated)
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
