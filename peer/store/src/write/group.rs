//! The group that the writer thread is collecting. To *plan* an operation is to turn it into records. The
//! group has those records and their effects on the index, and `publish` applies both after the sync.
//!
//! Planning sees the store as it was before the group. An operation that depends on the group's writes, such
//! as a second write of the same transaction, therefore *conflicts* with the group and begins the next one.

use sorcha_peer_core::register::RegisterId;
use sorcha_peer_core::types::WallTime;

use super::footprint::Footprint;
use crate::index::entry::Entry;
use crate::log::change::Change;
use crate::log::record::{Record, Transaction};
use crate::operation::WriteOperation;

/// What a group changes in the index, apart from adding the entries of its transactions.
#[derive(Default)]
pub(super) struct IndexChanges {
    /// The index entries to remove: those of removed transactions, and of transactions that get a new record.
    pub(super) unindexed: Vec<Entry>,
    /// The entries of the transactions that the group sets aside.
    pub(super) set_aside: Vec<Entry>,
    /// The number of transactions that retention removes.
    pub(super) expired: u64,
    /// For each private register that retention has examined, the oldest publication time that remains.
    pub(super) oldest_private: Vec<(RegisterId, WallTime)>,
}

#[derive(Default)]
pub(super) struct Group {
    pub(super) records: Vec<Record>,
    /// The last assigned position, including the positions that this group assigns.
    pub(super) head: u64,
    pub(super) index: IndexChanges,
    pub(super) footprint: Footprint,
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
        !self.records.is_empty() && (self.is_closed || self.footprint.conflicts_with(operation))
    }

    pub(super) fn add_change(&mut self, change: Change) {
        self.records.push(Record::Change(change));
    }

    /// Adds the record of a transaction. If the transaction is already stored, `replaced` is its current
    /// index entry.
    pub(super) fn add_transaction(&mut self, transaction: Transaction, replaced: Option<Entry>) {
        self.head = self.head.max(transaction.position);
        self.footprint.ids.insert(transaction.envelope.id());
        self.footprint.registers.extend(transaction.envelope.header().private);
        self.index.unindexed.extend(replaced);
        self.records.push(Record::Transaction(transaction));
    }
}
