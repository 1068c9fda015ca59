//! A *group* is a batch of records that become durable with one sync. The writer thread collects the records
//! here, together with their effects on the index, and applies both to the store's contents after the sync.
//!
//! The operations of a group are planned against the store as it was before the group. An operation that
//! depends on an earlier operation of the same group *conflicts* with the group, and begins the next one.
//! That is rare.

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
    /// The last assigned position, including the positions that this group assigns.
    pub(super) head: u64,
    /// The index entries to remove: those of removed transactions, and of transactions that get a new record.
    pub(super) unindexed: Vec<Entry>,
    /// The entries of the private transactions that their register no longer allows, and that are hidden from
    /// readers.
    pub(super) set_aside: Vec<Entry>,
    /// The number of transactions that retention removes.
    pub(super) expired: u64,
    /// For each private register that retention has examined, the oldest publication time that remains.
    pub(super) oldest_private: Vec<(RegisterId, WallTime)>,
    /// The cursors that this group changes, with their new values.
    pub(super) cursors: BTreeMap<String, Cursor>,
    /// The cursor replicas that this group changes, with their new values.
    pub(super) replicas: Replicas,
    /// The idempotency keys that this group stores.
    pub(super) keys: BTreeSet<KeyDigest>,
    /// The transactions that this group writes.
    pub(super) ids: HashSet<TxId>,
    /// The private registers whose transactions or declarations this group writes.
    pub(super) registers: BTreeSet<RegisterId>,
    /// The private registers whose declarations this group writes.
    pub(super) saved_registers: BTreeSet<RegisterId>,
    /// The peers whose records this group saves or deletes.
    pub(super) peers: BTreeSet<PeerId>,
    /// The size of the already stored transactions that this group writes again with their bodies.
    pub(super) copied_bytes: u64,
    /// No further operation may join the group. Set by an operation that may affect any other, and by a
    /// transaction that needs a segment of its own.
    pub(super) is_closed: bool,
    /// The group's last operation has more to write, and is planned again once the group is durable.
    pub(super) is_unfinished: bool,
}

impl Group {
    /// An empty group that assigns the positions after `head`.
    pub(super) fn after(head: u64) -> Self {
        Self { head, ..Self::default() }
    }

    /// Whether this group must be committed before `operation` is planned. An empty group never conflicts.
    pub(super) fn conflicts_with(&self, operation: &WriteOperation) -> bool {
        // Whether the group already writes this transaction, or the declarations of its register.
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
            // These are planned against the group's own `cursors` and `replicas`, so they see its changes.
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

    /// Adds the record of a transaction. If the transaction is already stored, `replaced` is its current
    /// index entry.
    pub(super) fn add_transaction(&mut self, transaction: Transaction, replaced: Option<Entry>) {
        self.head = self.head.max(transaction.position);
        self.ids.insert(transaction.envelope.id());
        self.registers.extend(transaction.envelope.header().private);
        self.unindexed.extend(replaced);
        self.records.push(Record::Transaction(transaction));
    }

    /// Applies the durable group to the store's contents, and notifies the readers.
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
        // Subscriptions also deliver erasures, so an erasure wakes them even if the head has not moved.
        let has_erasure = self.is_closed
            && self.records.iter().any(|record| matches!(record, Record::Change(Change::SaveErasure(_))));
        shared.head.send_if_modified(|known| std::mem::replace(known, head) != head || has_erasure);
        if !self.unindexed.is_empty() {
            self.narrow_oldest_open(shared);
            shared.tasks.request(|_| ());
        }
    }

    /// Applies the records to the state, the index and the lookup of ids and idempotency keys.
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

    /// Adds the new transactions to the cache from which subscribers read the end of the log. Clears the
    /// cache instead if the group may have changed earlier transactions, or if there is no subscriber.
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

    /// Updates the oldest publication time of each part of the index from which this group has removed an
    /// open transaction. If the index cannot be read, the old time stays, which is still a lower bound.
    fn narrow_oldest_open(&self, shared: &Shared) {
        let open = self.unindexed.iter().filter(|entry| entry.private_register().is_none());
        let Some(removed_until) = open.map(|entry| entry.row.key.published).max() else { return };
        for (part, oldest) in shared.view().find_oldest_open(removed_until).unwrap_or_default() {
            shared.contents.lock().view.set_oldest_open(&part, oldest);
        }
    }
}
