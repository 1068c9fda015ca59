//! Keeps transactions of the outbox in the order in which this peer began to track them.
//!
//! `Outbox` reads a queue from its oldest end, to find the transactions that are old enough to ask other
//! peers about, or that a reconciliation round has covered. Each private register has its own queue, because
//! only its members may be asked about it. The open registers share one queue.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use crate::data::envelope::SyncKey;
use crate::data::register::RegisterId;
use crate::types::Time;

/// Transactions, each with the time at which this peer began to track it.
pub(super) type Queue = BTreeSet<(Time, SyncKey)>;

/// A queue for each private register, and one under `None` for all open registers. No queue is empty.
#[derive(Debug, Default)]
pub(super) struct Queues(BTreeMap<Option<RegisterId>, Queue>);

impl Queues {
    pub(super) fn insert(&mut self, private: Option<RegisterId>, key: (Time, SyncKey)) {
        self.0.entry(private).or_default().insert(key);
    }

    pub(super) fn remove(&mut self, private: Option<RegisterId>, key: &(Time, SyncKey)) {
        if let Entry::Occupied(mut queue) = self.0.entry(private) {
            queue.get_mut().remove(key);
            if queue.get().is_empty() {
                queue.remove();
            }
        }
    }

    /// The transactions of one private register, or of all open registers for `None`, oldest first.
    pub(super) fn of(&self, private: Option<RegisterId>) -> impl Iterator<Item = &(Time, SyncKey)> {
        self.0.get(&private).into_iter().flatten()
    }

    pub(super) fn count(&self, private: Option<RegisterId>) -> usize {
        self.0.get(&private).map_or(0, Queue::len)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (Option<RegisterId>, &Queue)> {
        self.0.iter().map(|(private, queue)| (*private, queue))
    }
}
