//! The contents of a store in memory: its state and its index of transactions.
//!
//! One lock guards both, so that a reader sees them at the same moment. No thread waits for the disk while it
//! holds that lock.

use std::sync::Arc;

use crate::index::entry::Entry;
use crate::index::open_totals::{EntryChange, OpenTotalsCache};
use crate::index::private_totals::PrivateTotals;
use crate::index::view::View;
use crate::log::record::Visibility;
use crate::log::segment::Segment;
use crate::state::State;

pub(crate) struct Contents {
    pub(crate) state: State,
    /// The index of all segments. A reader clones it, and then reads the disk without the lock.
    pub(crate) view: View,
    /// The totals of each open register, once a reader has asked for them.
    pub(crate) open_totals: OpenTotalsCache,
    pub(crate) private: PrivateTotals,
    /// The totals in `private` still include transactions that the disk has lost. The maintenance thread
    /// counts again and clears this flag.
    pub(crate) is_private_stale: bool,
    pub(crate) open_segment: Arc<Segment>,
}

/// These methods change only the index. The caller changes the state to match.
impl Contents {
    /// Adds a transaction of the open segment to the index. That index is kept in parts of at most
    /// `part_entries` transactions.
    pub(crate) fn index(&mut self, entry: Entry, visibility: Visibility, part_entries: usize) {
        match entry.private_register() {
            Some(register) => self.private.add(register, &entry.row, visibility),
            None => self.open_totals.apply(&entry, EntryChange::Added),
        }
        self.view.append(&self.open_segment, part_entries, entry, visibility);
    }

    /// Removes a transaction from the index. Does nothing if the transaction has been lost since its entry
    /// was read.
    pub(crate) fn unindex(&mut self, entry: &Entry) {
        let Some(visibility) = self.view.remove(entry) else { return };
        match entry.private_register() {
            Some(register) => self.private.remove(register, &entry.row, visibility),
            None => self.open_totals.apply(entry, EntryChange::Removed),
        }
    }

    /// Marks a private transaction as set aside, in the index and in the totals of its register.
    pub(crate) fn index_as_set_aside(&mut self, entry: &Entry) {
        let Some(register) = entry.private_register() else { return };
        let was_held = self.view.set_aside(entry);
        if was_held {
            self.private.add(register, &entry.row, Visibility::SetAside);
            self.private.remove(register, &entry.row, Visibility::Held);
        }
    }
}
