//! A peer's disk: what was written is safe only once a group has been committed and synced.
//!
//! It behaves as the real store does towards the core (one writer, group commit, atomic groups, one order of
//! arrival, cursors) and can be slow, full, fail, lose power, or be replaced by an older copy. It knows nothing of the
//! network.

pub mod index;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use sorcha_peer_core::config::next_incarnation;
use sorcha_peer_core::delivery::CursorState;
use sorcha_peer_core::envelope::{Envelope, SignedRecord, SyncKey};
use sorcha_peer_core::event::{
    Input, LoadWhat, Loaded, OutboxList, RangeQuery, RangeView, RetentionLimits, RetentionStep, StoreFault,
};
use sorcha_peer_core::tree::{self, Body};
use sorcha_peer_core::types::{OpId, PeerId, TxId, WallTime, bounds};

use self::index::Index;
use crate::injected_fault::InjectedFault;
use crate::queue::Micros;

/// With the injected fault of an omitted sync, only one in this many groups is synced; a crash loses the later ones.
const OMITTED_SYNCS: u32 = 16;

/// How long the disk takes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Latency {
    /// One commit of a group with its fsync. 2 ms: docs/internals/benchmarks.md.
    pub sync: Micros,
    /// One read. 0.1 ms: guess, a cached page and a thread hop.
    pub read: Micros,
}

impl Default for Latency {
    fn default() -> Self {
        Self { sync: 2_000, read: 100 }
    }
}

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
    /// Replaces the envelope of a republished transaction; the core gets an answer when it is committed.
    Replace {
        /// The id of the effect.
        op: OpId,
        /// The envelope with its new signature.
        envelope: Arc<Envelope>,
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

/// An entry in the order of arrival. It remains after retention has removed the transaction.
#[derive(Debug, Clone, Copy)]
pub struct Arrived {
    /// The id of the transaction.
    pub id: TxId,
    /// The peer that published it.
    pub origin: PeerId,
    /// Its incarnation and sequence.
    pub number: (u64, u64),
    /// When it arrived, by the machine's own clock.
    pub at: WallTime,
}

/// The durable content of a disk.
#[derive(Debug, Clone, Default)]
pub struct Store {
    /// Everything held, by id.
    pub transactions: BTreeMap<TxId, (Arc<Envelope>, Arc<Body>)>,
    /// The same in the order of reconciliation.
    pub index: Index,
    /// Submitted here and not known to be held elsewhere.
    outbox: BTreeSet<SyncKey>,
    /// Transactions accepted here, by idempotency key.
    pub accepted: BTreeMap<String, TxId>,
    /// Records kept over restarts.
    pub records: BTreeMap<PeerId, Arc<SignedRecord>>,
    /// The retention floor: transactions published before it are removed, except those in the outbox.
    pub floor: WallTime,
    /// Transactions in the order of arrival; index 0 is position 1.
    pub log: Vec<Arrived>,
    /// Positions in `log` whose transactions retention has removed. Such a transaction may arrive again at a later position.
    removed: BTreeSet<u64>,
    /// The machine's wall clock, used as the arrival time of the next commits.
    pub now: WallTime,
    /// What the subscriber has acknowledged; positions count from 1.
    pub cursor: CursorState,
    /// The incarnation of the last start.
    incarnation: u64,
}

/// The current faults of a disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Trouble {
    /// It refuses transactions because it is out of space.
    pub full: bool,
    /// Writes fail.
    pub writes_fail: bool,
    /// Reads fail.
    pub reads_fail: bool,
    /// The factor by which its latency is multiplied.
    pub slowness: u64,
}

impl Default for Trouble {
    fn default() -> Self {
        Self { full: false, writes_fail: false, reads_fail: false, slowness: 1 }
    }
}

impl Trouble {
    /// The error that a write gets now, if any.
    pub fn write_fault(self) -> Option<StoreFault> {
        if self.full {
            return Some(StoreFault::Full("no space left on the simulated disk".into()));
        }
        self.writes_fail.then(|| StoreFault::Failed("the simulated disk does not write".into()))
    }
}

/// A disk with what is durable and what is not yet.
#[derive(Debug, Default)]
pub struct Disk {
    /// What is durable.
    pub store: Store,
    waiting: Vec<Write>,
    syncing: Vec<Write>,
    /// Its current faults.
    pub trouble: Trouble,
    /// The last copy of what was durable.
    pub backup: Option<Box<Store>>,
    /// The fault injected into its driver, if any.
    injected: Option<InjectedFault>,
    /// With [`InjectedFault::OmittedSync`]: what has really reached the disk, and commits since.
    reached: Box<Store>,
    unreached: u32,
}

impl Disk {
    /// An empty disk, whose driver may have an injected fault.
    pub fn new(injected: Option<InjectedFault>) -> Self {
        Self { injected, ..Self::default() }
    }

    /// Queues a write. Returns true if no group is being committed, so the caller must begin one.
    pub fn write(&mut self, write: Write) -> bool {
        self.waiting.push(write);
        self.syncing.is_empty()
    }

    /// Moves all queued writes into one group, to be committed after `Latency::sync`. Returns false if nothing is queued or a group is in
    /// progress.
    pub fn begin(&mut self) -> bool {
        if !self.syncing.is_empty() {
            return false;
        }
        self.syncing = std::mem::take(&mut self.waiting);
        !self.syncing.is_empty()
    }

    /// Makes the current group durable. Returns its new transactions and the answers to its effects.
    pub fn commit(&mut self) -> (Vec<TxId>, Vec<Input>) {
        let (mut new, mut done) = (Vec::new(), Vec::new());
        for write in std::mem::take(&mut self.syncing) {
            match &write {
                // Retention has removed it since the peer loaded it.
                Write::Replace { op, envelope } if !self.store.holds(&envelope.id()) => {
                    let fault =
                        StoreFault::Refused(format!("transaction {} is not held any more", envelope.id()));
                    done.push(Input::Persisted { op: *op, result: Err(fault) });
                }
                Write::Transaction { op, .. } | Write::Replace { op, .. } => {
                    done.push(Input::Persisted { op: *op, result: Ok(()) });
                }
                _ => {}
            }
            new.extend(self.store.apply(write, self.injected));
        }
        if self.injected == Some(InjectedFault::OmittedSync) {
            self.unreached += 1;
            if self.unreached >= OMITTED_SYNCS {
                self.unreached = 0;
                *self.reached = self.store.clone();
            }
        }
        (new, done)
    }

    /// Simulates a power loss: queued writes are lost; the group in progress reaches the disk entirely or not at all.
    pub fn crash(&mut self, group_landed: bool) {
        if group_landed {
            self.commit();
        }
        self.syncing.clear();
        self.waiting.clear();
        match self.injected {
            Some(InjectedFault::OmittedSync) => self.store = (*self.reached).clone(),
            Some(InjectedFault::KeysForgotten) => self.store.accepted.clear(),
            _ => {}
        }
    }

    /// Records a start durably and returns the new incarnation, see [`next_incarnation`].
    pub fn begin_incarnation(&mut self, wall: WallTime, is_steady: bool, entropy: u64) -> u64 {
        if self.injected != Some(InjectedFault::SequenceReused) || self.store.incarnation == 0 {
            self.store.incarnation = next_incarnation(self.store.incarnation, wall, is_steady, entropy);
        }
        *self.reached = self.store.clone();
        self.store.incarnation
    }

    /// Replaces the durable content with the last backup, or with an empty store if there is none or `by_backup` is false. The peer must
    /// not be running. Returns the previous content.
    pub fn replace(&mut self, by_backup: bool) -> Store {
        let new = self.backup.as_deref().filter(|_| by_backup).cloned().unwrap_or_default();
        *self.reached = new.clone();
        std::mem::replace(&mut self.store, new)
    }

    /// Applies retention like the real store, but in one step. Returns the result and the removed ids.
    pub fn expire(&mut self, limits: &RetentionLimits) -> (RetentionStep, Vec<TxId>) {
        if self.injected == Some(InjectedFault::OutboxForgotten) {
            self.store.outbox.clear();
        }
        self.store.expire(limits)
    }

    /// The outbox, including pending writes; lists at most `limit` entries.
    pub fn outbox(&self, limit: usize) -> OutboxList {
        let mut outbox = self.store.outbox.clone();
        for write in self.syncing.iter().chain(&self.waiting) {
            match write {
                Write::Transaction { envelope, submitted: Some(_), .. } => {
                    outbox.insert(envelope.key());
                }
                Write::Replace { envelope, .. } => replace(&mut outbox, envelope),
                Write::Delivered(keys) => outbox.retain(|key| !keys.contains(key)),
                _ => {}
            }
        }
        OutboxList { oldest: outbox.iter().take(limit).copied().collect(), len: outbox.len() as u64 }
    }

    /// Ids that were written and are not durable yet.
    pub fn unsynced(&self) -> impl Iterator<Item = TxId> {
        self.waiting.iter().chain(&self.syncing).filter_map(|write| match write {
            Write::Transaction { envelope, .. } => Some(envelope.id()),
            _ => None,
        })
    }
}

impl Store {
    /// Applies a write. Returns the id if it added a transaction that was not held before.
    fn apply(&mut self, write: Write, injected: Option<InjectedFault>) -> Option<TxId> {
        match write {
            Write::Transaction { envelope, body, submitted, .. } => {
                let (id, header) = (envelope.id(), envelope.header());
                let number = (header.incarnation, header.sequence);
                let arrived = Arrived { id, origin: header.origin, number, at: self.now };
                let new = !self.holds(&id);
                if new {
                    self.index.insert(envelope.key());
                    self.outbox.extend(submitted.is_some().then(|| envelope.key()));
                    self.transactions.insert(id, (envelope, body));
                } else {
                    self.replace(envelope);
                }
                if let Some(key) = submitted.filter(|key| !key.is_empty()) {
                    self.accepted.entry(key).or_insert(id);
                }
                if new || injected == Some(InjectedFault::DeliveredTwice) {
                    self.log.push(arrived);
                }
                return new.then_some(id);
            }
            Write::Replace { envelope, .. } => self.replace(envelope),
            Write::Delivered(keys) => self.outbox.retain(|key| !keys.contains(key)),
            Write::Remember(record) => drop(self.records.insert(record.peer, record)),
            Write::Forget(peer) => drop(self.records.remove(&peer)),
            Write::Cursor(state) => self.cursor.merge(&state),
        }
        None
    }

    /// Replaces the stored envelope if this one was published later.
    fn replace(&mut self, envelope: Arc<Envelope>) {
        let Some((held, _)) = self.transactions.get_mut(&envelope.id()) else { return };
        if envelope.key() > held.key() {
            self.index.remove(&held.key());
            self.index.insert(envelope.key());
            replace(&mut self.outbox, &envelope);
            *held = envelope;
        }
    }

    fn expire(&mut self, limits: &RetentionLimits) -> (RetentionStep, Vec<TxId>) {
        let mut bytes = if limits.bytes_max == u64::MAX {
            0
        } else {
            self.transactions.values().map(|(_, body)| body.bytes().len() as u64).sum()
        };
        self.floor = limits.floor(self.floor);
        let (mut removed, mut passed_over) = (Vec::new(), 0);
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
            if let Some((_, body)) = self.transactions.remove(&key.id) {
                bytes = bytes.saturating_sub(body.bytes().len() as u64);
            }
            removed.push(key.id);
        }
        let places = (1..).zip(&self.log).filter(|(_, arrived)| removed.contains(&arrived.id));
        self.removed.extend(places.map(|(position, _)| position));
        (RetentionStep { floor: self.floor, removed: removed.len() as u64, more: false }, removed)
    }

    /// Whether the transaction at a position (from 1) is still stored.
    pub fn is_at(&self, position: u64) -> bool {
        position <= self.log.len() as u64 && !self.removed.contains(&position)
    }

    /// The last position that retention has emptied; 0: none.
    pub fn removed_to(&self) -> u64 {
        self.removed.last().copied().unwrap_or(0)
    }

    /// Whether a transaction is held.
    pub fn holds(&self, id: &TxId) -> bool {
        self.transactions.contains_key(id)
    }

    /// Reads as `Output::Load` asks.
    pub fn load(&self, id: &TxId, what: &LoadWhat) -> Option<Loaded> {
        let (envelope, body) = self.transactions.get(id)?;
        match what {
            LoadWhat::Envelope => {
                let small = body.bytes().len() <= bounds::PUSH_BODY_BYTES_MAX;
                let body = small.then(|| body.payload().clone());
                Some(Loaded::Envelope { envelope: envelope.clone(), body })
            }
            LoadWhat::Chunk { index } => {
                let proof = tree::proof(body.leaves(), *index as usize)?;
                let data = sorcha_peer_wire::pack(chunk(body.bytes(), *index as usize));
                Some(Loaded::Chunk { data, proof })
            }
        }
    }

    /// Answers range queries.
    pub fn inspect(&self, queries: &[RangeQuery]) -> Vec<RangeView> {
        queries.iter().map(|query| self.index.view(query)).collect()
    }

    /// Whether two stores hold the same transactions published at or after `since`.
    pub fn is_equal(&self, other: &Self, since: WallTime) -> bool {
        self.index.sum_since(since) == other.index.sum_since(since)
    }
}

/// Moves a republished transaction to its new time in the outbox, if it is in the outbox.
fn replace(outbox: &mut BTreeSet<SyncKey>, envelope: &Envelope) {
    let old = outbox.iter().find(|key| key.id == envelope.id()).copied();
    if old.is_some_and(|old| outbox.remove(&old)) {
        outbox.insert(envelope.key());
    }
}

fn chunk(body: &Bytes, index: usize) -> Bytes {
    let start = (index * bounds::CHUNK_BYTES).min(body.len());
    body.slice(start..(start + bounds::CHUNK_BYTES).min(body.len()))
}

#[cfg(test)]
mod tests {
    use sorcha_peer_core::envelope::Header;
    use sorcha_peer_core::types::Hash;

    use super::*;

    fn transaction(n: u64, bytes: usize) -> Write {
        let body = Arc::new(Body::new(Bytes::from(vec![n as u8; bytes])));
        let header = Header {
            network: "sim".into(),
            origin: PeerId::from_bytes([1; 32]),
            incarnation: 1,
            sequence: n,
            register: String::new(),
            published: WallTime::from_unix_ms(n),
            body_bytes: bytes as u64,
            body_root: Hash::from_bytes([0; 32]),
        };
        let signed = Bytes::from(n.to_le_bytes().to_vec());
        let envelope = Arc::new(Envelope::new(header, signed, Bytes::new(), Bytes::new()));
        Write::Transaction { op: OpId(n), envelope, body, submitted: Some(format!("key-{n}")) }
    }

    fn held(disk: &Disk) -> Vec<u64> {
        (0..9).filter(|n| disk.store.accepted.contains_key(&format!("key-{n}"))).collect()
    }

    #[test]
    fn a_crash_loses_exactly_the_unsynced_writes() {
        for landed in [false, true] {
            let mut disk = Disk::default();
            assert!(disk.write(transaction(1, 10)), "an idle disk begins at once");
            assert!(disk.begin());
            assert!(!disk.write(transaction(2, 10)), "a busy disk gathers the next group");
            assert!(!disk.write(transaction(3, 10)));
            let (new, done) = disk.commit();
            assert_eq!(new.len(), 1);
            assert!(matches!(done[..], [Input::Persisted { op: OpId(1), result: Ok(()) }]), "{done:?}");
            assert!(disk.begin());
            assert!(!disk.write(transaction(4, 10)));
            assert_eq!(disk.unsynced().count(), 3);
            disk.crash(landed);
            let expected: &[u64] = if landed { &[1, 2, 3] } else { &[1] };
            assert_eq!(held(&disk), expected);
            assert_eq!(disk.unsynced().count(), 0);
            assert!(!disk.begin(), "nothing is left to be written");
        }
    }

    #[test]
    fn a_transaction_written_twice_is_new_once() {
        let mut disk = Disk::default();
        disk.write(transaction(1, 10));
        disk.write(transaction(1, 10));
        disk.begin();
        let (new, done) = disk.commit();
        assert_eq!((new.len(), done.len(), disk.store.log.len()), (1, 2, 1));
    }

    #[test]
    fn a_large_body_is_loaded_in_chunks_that_prove_themselves() {
        let bytes = bounds::CHUNK_BYTES * 2 + 5;
        let mut disk = Disk::default();
        disk.write(transaction(7, bytes));
        disk.begin();
        let id = disk.commit().0[0];
        let Some(Loaded::Envelope { body: None, .. }) = disk.store.load(&id, &LoadWhat::Envelope) else {
            panic!("a large body must not travel with its envelope");
        };
        let root = Body::new(Bytes::from(vec![7; bytes])).root();
        for index in 0..3_u32 {
            let Some(Loaded::Chunk { data, proof }) = disk.store.load(&id, &LoadWhat::Chunk { index }) else {
                panic!("chunk {index} is missing");
            };
            assert!(tree::verify(tree::leaf(data.plain()), u64::from(index), 3, &proof, &root));
        }
        assert!(disk.store.load(&id, &LoadWhat::Chunk { index: 3 }).is_none());
    }
}
