//! Named cursors: what a subscriber has acknowledged, and which transactions it wants.
//!
//! A cursor is a position up to which everything is acknowledged, and runs (inclusive ranges) of further positions that were acknowledged
//! out of order.

use std::collections::BTreeMap;

use sorcha_peer_core::delivery::CursorState;

use crate::filter::CursorFilter;
use crate::log::change::CursorRecord;

#[derive(Clone, Default, PartialEq)]
pub(crate) struct Cursor {
    pub(crate) state: CursorState,
    /// Of its last subscriber. Cursors of release 780105f have none.
    pub(crate) filter: Option<CursorFilter>,
}

impl Cursor {
    /// The record that saves this cursor. It has the filter only `with_filter`, because that may be long and seldom changes.
    pub(crate) fn to_record(&self, name: &str, with_filter: bool) -> CursorRecord {
        CursorRecord {
            name: name.to_owned(),
            position: self.state.position,
            ahead: self.state.ahead.iter().flat_map(|(from, to)| [*from, *to]).collect(),
            filter: self.filter.as_ref().filter(|_| with_filter).cloned(),
        }
    }
}

/// The acknowledged positions in a record.
pub(crate) fn read_state(record: &CursorRecord) -> CursorState {
    let ahead = record.ahead.as_chunks().0.iter().map(|[from, to]| (*from, *to));
    let mut state = CursorState { position: record.position, ahead: Vec::new() };
    ahead.filter(|(from, to)| from <= to).for_each(|run| state.add(run));
    state
}

#[derive(Default)]
pub(crate) struct Cursors(BTreeMap<String, Cursor>);

impl Cursors {
    pub(crate) fn get(&self, name: &str) -> Option<&Cursor> {
        self.0.get(name)
    }

    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    /// All cursors, by name.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&String, &Cursor)> {
        self.0.iter()
    }

    pub(super) fn save(&mut self, record: &CursorRecord) {
        let cursor = self.0.entry(record.name.clone()).or_default();
        cursor.state.merge(&read_state(record));
        if record.filter.is_some() {
            cursor.filter.clone_from(&record.filter);
        }
    }

    pub(super) fn delete(&mut self, name: &str) {
        self.0.remove(name);
    }

    pub(super) fn to_records(&self) -> impl Iterator<Item = CursorRecord> {
        self.0.iter().map(|(name, cursor)| cursor.to_record(name, true))
    }
}
