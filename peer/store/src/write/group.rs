//! A group: the records that become durable with one sync, and what they change in the index.
//!
//! The operations of a group are planned against the store as it was before the group. One that depends on an earlier operation of the same
//! group *conflicts* with it, and begins the next group. That is rare.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use foldhash::HashSet;
use sorcha_peer_core::failover::Replicas;
use sorcha_peer_core::register::RegisterId;
use sorcha_peer_core::types::{PeerId, TxId, WallTime};

use super::appender::Written;
use crate::contents::Contents;
use crate::index::entry::Entry;
use crate::log::change::Change;
use crate::log::record::{KeyDigest, Record, Transaction};
use crate::operation::WriteOperation;
use crate::shared::Shared;
use crate::state::cursors::Cursor;

#[derive(Default)]
pub(super) struct Group {
    pub(super) records: Vec<Record>,
    /// The last assigned position, with those of this group.
    pub(super) head: u64,
    /// Transactions whose present records stop counting: removed ones, and those that get a new record.
    pub(super) unindexed: Vec<Entry>,
    pub(super) set_aside: Vec<Entry>,
    /// What retention has found: how many transactions it removes, and the oldest that it leaves in private registers.
    pub(super) expired: u64,
    pub(super) oldest_private: Vec<(RegisterId, WallTime)>,
    /// The cursors, idempotency keys, transactions, private registers and peers that the records concern.
    pub(super) cursors: BTreeMap<String, Cursor>,
    pub(super) replicas: Replicas,
    pub(super) keys: BTreeSet<KeyDigest>,
    pub(super) ids: HashSet<TxId>,
    pub(super) registers: BTreeSet<RegisterId>,
    pub(super) saved_registers: BTreeSet<RegisterId>,
    pub(super) peers: BTreeSet<PeerId>,
    /// The size of the stored transactions that it writes again with their bodies.
    pub(super) copied_bytes: u64,
    /// It has an operation that may concern anything.
    pub(super) is_closed: bool,
    /// Its last operation has more to write, and is planned again once the group is durable.
    pub(super) is_unfinished: bool,
}

impl Group {
    pub(super) fn after(head: u64) -> Self {
        Self { head, ..Self::default() }
    }

    pub(super) fn conflicts_with(&self, operation: &WriteOperation) -> bool {
        let is_taken = |id: &TxId, private: Option<RegisterId>| {
            self.ids.contains(id) || private.is_some_and(|register| self.saved_registers.contains(&register))
        };
        let conflicts = match operation {
            WriteOperation::Persist { envelope, .. }
            | WriteOperation::PersistHeader { envelope, .. }
            | WriteOperation::Replace(envelope) => is_taken(&envelope.id(), envelope.header().private),
            WriteOperation::TakeBack(found) => {
                is_taken(&found.envelope.id(), found.envelope.header().private)
            }
            WriteOperation::RemoveFromOutbox(keys) => {
                !self.saved_registers.is_empty() || keys.iter().any(|key| self.ids.contains(&key.id))
            }
            WriteOperation::SaveRegister { update, .. } => self.registers.contains(&update.id),
            WriteOperation::SaveRecord(record) => self.peers.contains(&record.peer),
            WriteOperation::DeleteRecord(peer) => self.peers.contains(peer),
            WriteOperation::Acknowledge { .. } | WriteOperation::ChangeCursor(..) => false,
            WriteOperation::Erase { .. }
            | WriteOperation::ListOutbox(_)
            | WriteOperation::ApplyRetention { .. }
            | WriteOperation::DeleteCursor(_)
            | WriteOperation::Append(_)
            | WriteOperation::Seal => true,
        };
        !self.records.is_empty() && (conflicts || self.is_closed)
    }

    pub(super) fn add_change(&mut self, change: Change) {
        self.records.push(Record::Change(change));
    }

    /// Adds the record of a transaction. `replaced` is its entry until now.
    pub(super) fn add_transaction(&mut self, transaction: Transaction, replaced: Option<Entry>) {
        self.head = self.head.max(transaction.position);
        self.ids.insert(transaction.envelope.id());
        self.registers.extend(transaction.envelope.header().private);
        self.unindexed.extend(replaced);
        self.records.push(Record::Transaction(transaction));
    }

    /// Applies the durable group to the store's contents, and lets readers know.
    pub(super) fn publish(self, shared: &Shared, written: &Written) {
        let mut contents = shared.contents.lock();
        let head_before = contents.state.positions.head;
        let missing_before = contents.state.losses.missing.len();
        self.apply(&mut contents, shared, written);
        let missing = &contents.state.losses.missing;
        if missing.len() < missing_before {
            shared.damage.note_returned(missing_before - missing.len(), missing);
        }
        let is_whole_again = missing_before > 0 && missing.is_empty() && !written.entries.is_empty();
        self.update_recent_log(shared, head_before);
        let head = contents.state.positions.head;
        drop(contents);
        if is_whole_again {
            tracing::info!("every damaged transaction that was known to be missing is restored");
        }
        shared.counters.disk_bytes.fetch_add(written.bytes, Ordering::Relaxed);
        shared.counters.removed.fetch_add(self.expired, Ordering::Relaxed);
        // Subscriptions also wait for erasures.
        let has_erasure = self.is_closed
            && self.records.iter().any(|record| matches!(record, Record::Change(Change::SaveErasure(_))));
        shared.head.send_if_modified(|known| std::mem::replace(known, head) != head || has_erasure);
        if !self.unindexed.is_empty() {
            self.narrow_oldest_open(shared);
            shared.tasks.request(|_| ());
        }
    }

    fn apply(&self, contents: &mut Contents, shared: &Shared, written: &Written) {
        self.unindexed.iter().for_each(|entry| contents.unindex(entry));
        self.set_aside.iter().for_each(|entry| contents.index_as_set_aside(entry));
        for (register, oldest) in &self.oldest_private {
            contents.private.set_oldest(*register, *oldest);
        }
        let segment = Arc::clone(&contents.open_segment);
        let part_entries = shared.limits.part_entries;
        let mut entries = written.entries.iter();
        let mut keys = Vec::new();
        let mut last_certificate = None;
        for record in &self.records {
            match record {
                Record::Transaction(transaction) => {
                    let placement = transaction.placement;
                    let certificate = transaction.envelope.certificate();
                    contents.state.add_transaction(transaction.position, placement);
                    let entry = entries.next().expect("each transaction was written");
                    contents.index(entry.clone(), placement.is_set_aside, part_entries);
                    if last_certificate.replace(certificate) != Some(certificate) {
                        contents.view.last_entries(&segment, part_entries).add_certificate(certificate);
                    }
                    keys.extend(transaction.idempotency_key());
                }
                Record::IdempotencyKey(key) => keys.push(*key),
                Record::Change(change) => contents.state.apply(change),
            }
        }
        let last = contents.view.last_entries(&segment, part_entries);
        last.change_bytes += written.change_bytes;
        last.keys.extend(&keys);
        let ids = written.entries.iter().map(|entry| (entry.row.key.id, entry.row.position));
        shared.lookup().add(segment.name.number, ids, keys.into_iter());
    }

    fn update_recent_log(&self, shared: &Shared, head_before: u64) {
        let mut recent = shared.recent.lock();
        let only_appends = self.unindexed.is_empty() && self.set_aside.is_empty() && !self.is_closed;
        if !only_appends || shared.head.receiver_count() == 0 {
            return recent.clear();
        }
        for record in &self.records {
            if let Record::Transaction(transaction) = record
                && transaction.position > head_before
                && !transaction.placement.is_set_aside
            {
                recent.push(transaction.clone().into());
            }
        }
    }

    /// Finds the oldest open transaction of the parts that have lost one. Where the index cannot be read, the old bound stays.
    fn narrow_oldest_open(&self, shared: &Shared) {
        let open = self.unindexed.iter().filter(|entry| entry.private_register().is_none());
        let Some(removed_until) = open.map(|entry| entry.row.key.published).max() else { return };
        for (part, oldest) in shared.view().find_oldest_open(removed_until).unwrap_or_default() {
            shared.contents.lock().view.set_oldest_open(&part, oldest);
        }
    }
}
