//! A peer's simulated disk. Writes are queued and then committed together as a group; only a committed write
//! is sure to survive a crash.
//!
//! It behaves as the real store does towards the core (one writer, group commit, atomic groups, one order of
//! arrival, cursors) and can be slow, full, fail, lose power, or be replaced by an older copy. It knows
//! nothing of the network.

mod cursors;
mod erasures;
pub mod index;
mod ledger_reads;
mod log;
mod log_reads;
pub(crate) mod shared_bodies;
mod store;
mod write;

use std::collections::BTreeSet;

use sorcha_peer_core::config::next_incarnation;
use sorcha_peer_core::envelope::SyncKey;
use sorcha_peer_core::event::{Input, OutboxItem, OutboxList, RetentionLimits, RetentionStep, StoreFault};
use sorcha_peer_core::register::RegisterId;
use sorcha_peer_core::types::{TxId, WallTime};
use sorcha_peer_cursors::OperationId;
use sorcha_peer_cursors::delivery::position_before_start;

pub use self::cursors::{Cursors, StoredCursor};
pub use self::erasures::SavedErasures;
pub use self::ledger_reads::read_numbers;
pub use self::log::{Fate, Log, LogEntry, series_of};
pub use self::log_reads::read_log;
use self::store::replace;
pub use self::store::{SavedRegister, Store, StoredTransaction};
pub use self::write::Write;
use crate::injected_fault::InjectedFault;
use crate::queue::Micros;

/// With the injected fault of an omitted sync, only one in this many groups is synced; a crash loses the
/// later ones.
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

/// The current faults of a disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Trouble {
    /// It refuses transactions because it is out of space.
    pub full: bool,
    pub writes_fail: bool,
    pub reads_fail: bool,
    /// Single reads and writes of the cursor service fail or take long, at random.
    pub is_flaky: bool,
    /// The factor by which its latency is multiplied.
    pub slowness: u64,
}

impl Default for Trouble {
    fn default() -> Self {
        Self { full: false, writes_fail: false, reads_fail: false, is_flaky: false, slowness: 1 }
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

/// What the commit of a group has done.
#[derive(Debug, Default)]
pub struct Commit {
    /// The transactions that were not held before.
    pub new: Vec<TxId>,
    /// The answers to the core's effects.
    pub answers: Vec<Input>,
    /// For each write to a cursor, the service's operation and whether the write had an effect.
    pub cursor_writes: Vec<(Option<OperationId>, bool)>,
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
    /// While this is set, writes are queued and no commit begins.
    pub is_stalled: bool,
    /// How often the durable content was replaced by a backup or by an empty store.
    pub replacements: u32,
    /// The last copy of what was durable.
    pub backup: Option<Box<Store>>,
    /// The fault injected into its driver, if any.
    pub(crate) injected: Option<InjectedFault>,
    /// With [`InjectedFault::OmittedSync`]: what has really reached the disk, and the number of commits since
    /// then.
    reached: Box<Store>,
    unreached: u32,
}

impl Disk {
    /// An empty disk, whose driver may have an injected fault.
    pub fn new(injected: Option<InjectedFault>) -> Self {
        Self { injected, ..Self::default() }
    }

    /// Queues a write. Returns true if no group is being committed, so the caller must begin one.
    pub fn write(&mut self, mut write: Write) -> bool {
        match (self.injected, &mut write) {
            (Some(InjectedFault::FilterHistoryForgotten), Write::Cursor { write, .. }) => {
                cursors::drop_filter_history(write);
            }
            (Some(InjectedFault::HeldBackPassed), Write::Cursor { write, .. }) => cursors::close_holes(write),
            _ => {}
        }
        self.waiting.push(write);
        self.syncing.is_empty()
    }

    /// Moves all queued writes into one group, to be committed after `Latency::sync`. Returns false if
    /// nothing is queued or a group is in progress.
    pub fn begin(&mut self) -> bool {
        if self.is_stalled || !self.syncing.is_empty() {
            return false;
        }
        self.syncing = std::mem::take(&mut self.waiting);
        !self.syncing.is_empty()
    }

    /// Makes the current group durable.
    pub fn commit(&mut self) -> Commit {
        let mut commit = Commit::default();
        for write in std::mem::take(&mut self.syncing) {
            let refusal = self.store.refusal(&write);
            let is_refused = refusal.is_some();
            let mut cursor_operation = None;
            match &write {
                Write::Transaction { op, .. }
                | Write::Replace { op, .. }
                | Write::Register { op, .. }
                | Write::Header { op, .. }
                | Write::Probe { op }
                | Write::Erasure { op, .. } => {
                    commit.answers.push(Input::Persisted { op: *op, result: refusal.map_or(Ok(()), Err) });
                }
                Write::Cursor { operation, .. } => cursor_operation = Some(*operation),
                _ => {}
            }
            let has_effect = !is_refused && self.store.apply(write, &mut commit.new, self.injected);
            commit.cursor_writes.extend(cursor_operation.map(|operation| (operation, has_effect)));
        }
        if self.injected == Some(InjectedFault::OmittedSync) {
            self.unreached += 1;
            if self.unreached >= OMITTED_SYNCS {
                self.unreached = 0;
                *self.reached = self.store.clone();
            }
        }
        commit
    }

    /// Simulates a power loss: queued writes are lost; the group in progress reaches the disk entirely or not
    /// at all. Only an erasure at its start may be cut short as in the real store: its record is saved, and
    /// the bodies stay.
    pub fn crash(&mut self, is_group_committed: bool) {
        if is_group_committed {
            self.commit();
        } else if let Some(Write::Erasure { erasure, .. }) = self.syncing.first()
            && erasure.mark().is_multiple_of(2)
        {
            self.store.erasures.save(erasure.clone(), self.store.now);
        }
        self.syncing.clear();
        self.waiting.clear();
        match self.injected {
            Some(InjectedFault::OmittedSync) => self.store = (*self.reached).clone(),
            Some(InjectedFault::KeysForgotten) => self.store.accepted.clear(),
            _ => {}
        }
    }

    /// Records a start durably and returns the new incarnation, see [`next_incarnation`]. The log continues
    /// at a much higher position.
    pub fn begin_incarnation(&mut self, wall: WallTime, is_steady: bool, entropy: u64) -> u64 {
        if self.injected != Some(InjectedFault::SequenceReused) || self.store.incarnation == 0 {
            self.store.incarnation = next_incarnation(self.store.incarnation, wall, is_steady, entropy);
        }
        self.store.log.skip_to(position_before_start(self.store.log.head(), wall, entropy));
        if self.injected == Some(InjectedFault::OmittedSync) {
            *self.reached = self.store.clone();
        }
        self.store.incarnation
    }

    /// Replaces the durable content with the last backup, or with an empty store if there is none or
    /// `by_backup` is false. The peer must not be running. Returns the previous content.
    pub fn replace(&mut self, by_backup: bool) -> Store {
        let new = self.backup.as_deref().filter(|_| by_backup).cloned().unwrap_or_default();
        *self.reached = new.clone();
        self.replacements += 1;
        std::mem::replace(&mut self.store, new)
    }

    /// Applies retention like the real store, but in one step. Returns the result and the removed ids.
    pub fn expire(
        &mut self,
        limits: &RetentionLimits,
        private: &[(RegisterId, WallTime)],
    ) -> (RetentionStep, Vec<TxId>) {
        if self.injected == Some(InjectedFault::OutboxForgotten) {
            self.store.outbox.clear();
        }
        self.store.expire(limits, private, |_| true)
    }

    /// Removes these transactions of a private register like the real store. Returns the result and the
    /// removed ids.
    pub fn trim(
        &mut self,
        register: RegisterId,
        before: WallTime,
        ids: &BTreeSet<TxId>,
    ) -> (RetentionStep, Vec<TxId>) {
        self.store.expire(&RetentionLimits::sparing_open(), &[(register, before)], |id| ids.contains(id))
    }

    /// The outbox, including pending writes; lists at most `limit` entries.
    pub fn outbox(&self, limit: usize) -> OutboxList {
        let mut outbox = self.store.outbox.clone();
        let mut pending = Vec::new();
        for write in self.syncing.iter().chain(&self.waiting) {
            match write {
                Write::Transaction { envelope, submitted: Some(_), .. } => {
                    outbox.insert(envelope.key());
                    pending.push(envelope);
                }
                Write::Replace { envelope, .. } => replace(&mut outbox, envelope),
                Write::Delivered(keys) => outbox.retain(|key| !keys.contains(key)),
                _ => {}
            }
        }
        let item = |key: &SyncKey| {
            let envelope =
                self.store.find(&key.id).or_else(|| pending.iter().copied().find(|one| one.id() == key.id));
            let private = envelope.and_then(|envelope| envelope.header().private);
            OutboxItem { key: *key, private, is_returned: self.store.set_aside.contains_key(&key.id) }
        };
        OutboxList { oldest: outbox.iter().take(limit).map(item).collect(), len: outbox.len() as u64 }
    }

    /// Whether a transaction is stored or waits for its commit.
    pub fn has_received(&self, id: &TxId) -> bool {
        self.store.holds(id) || self.unsynced().any(|written| written == *id)
    }

    /// Ids that were written and are not durable yet.
    pub fn unsynced(&self) -> impl Iterator<Item = TxId> {
        self.waiting.iter().chain(&self.syncing).filter_map(|write| match write {
            Write::Transaction { envelope, .. } | Write::Header { envelope, .. } => Some(envelope.id()),
            _ => None,
        })
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use bytes::Bytes;
    use sorcha_peer_core::envelope::{Envelope, Header};
    use sorcha_peer_core::event::{LoadWhat, Loaded};
    use sorcha_peer_core::headers::Headers;
    use sorcha_peer_core::tree::{self, Body};
    use sorcha_peer_core::types::{Hash, OpId, PeerId, bounds};

    use super::*;

    fn transaction(n: u64, bytes: usize) -> Write {
        let body = Arc::new(Body::new(Bytes::from(vec![n as u8; bytes])));
        let header = Header {
            network: "sim".into(),
            origin: PeerId::from_bytes([1; 32]),
            incarnation: 1,
            sequence: n,
            register: String::new(),
            private: None,
            register_sequence: 0,
            shared_key: None,
            headers: Headers::default(),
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
        for is_committed in [false, true] {
            let mut disk = Disk::default();
            assert!(disk.write(transaction(1, 10)), "an idle disk begins at once");
            assert!(disk.begin());
            assert!(!disk.write(transaction(2, 10)), "a busy disk gathers the next group");
            assert!(!disk.write(transaction(3, 10)));
            let Commit { new, answers, .. } = disk.commit();
            assert_eq!(new.len(), 1);
            assert!(matches!(answers[..], [Input::Persisted { op: OpId(1), result: Ok(()) }]), "{answers:?}");
            assert!(disk.begin());
            assert!(!disk.write(transaction(4, 10)));
            assert_eq!(disk.unsynced().count(), 3);
            disk.crash(is_committed);
            let expected: &[u64] = if is_committed { &[1, 2, 3] } else { &[1] };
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
        let Commit { new, answers, .. } = disk.commit();
        assert_eq!((new.len(), answers.len(), disk.store.log.entries().len()), (1, 2, 1));
    }

    #[test]
    fn a_large_body_is_loaded_in_chunks_that_prove_themselves() {
        let bytes = bounds::CHUNK_BYTES * 2 + 5;
        let mut disk = Disk::default();
        disk.write(transaction(7, bytes));
        disk.begin();
        let id = disk.commit().new[0];
        let Some(Loaded::Envelope { body: None, .. }) = disk.store.load(&id, &LoadWhat::Envelope) else {
            panic!("a large body must not travel with its envelope");
        };
        let root = Body::new(Bytes::from(vec![7; bytes])).root();
        for index in 0..3_u32 {
            let Some(Loaded::Chunk { data, proof, .. }) = disk.store.load(&id, &LoadWhat::Chunk { index })
            else {
                panic!("chunk {index} is missing");
            };
            assert!(tree::verify(tree::leaf(data.plain()), u64::from(index), 3, &proof, &root));
        }
        assert!(disk.store.load(&id, &LoadWhat::Chunk { index: 3 }).is_none());
    }
}
