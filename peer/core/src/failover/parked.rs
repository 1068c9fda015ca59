//! The dead-letter list of a cursor (a named subscription that the peer stores). A transaction is *parked* here when its
//! consumers keep failing to process it. The cursor treats a parked transaction as acknowledged, so only this list shows that it
//! is unprocessed.

use std::collections::BTreeMap;

use crate::data::register::RegisterId;
use crate::types::{TxId, WallTime};

/// A cursor with so many parked transactions parks no more (guess: more than a person looks through).
pub const PARKED_MAX: usize = 1_000;
/// Entries of transactions that have left the list. Without its entry, another peer's older one would park a transaction again.
const GONE_MAX: usize = 1_000;
/// Characters of a reason.
pub const REASON_CHARS_MAX: usize = 200;

/// What is to happen with a transaction that was parked.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ParkedState {
    /// It waits for a person.
    Parked,
    /// It is to be delivered again.
    Retrying,
    /// It was processed or dropped.
    Gone,
}

/// Of two entries for one transaction, the greater wins.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct ParkedEntry {
    /// When it got this state; later than the entry that it replaces, whatever the clock says.
    pub changed: WallTime,
    pub state: ParkedState,
    /// Failed attempts.
    pub attempts: u32,
    /// What the last consumer said.
    pub reason: String,
    /// The transaction's register, if that is private.
    pub private: Option<RegisterId>,
}

/// The entries of one cursor.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ParkedSet(BTreeMap<TxId, ParkedEntry>);

impl ParkedSet {
    /// All entries, by id.
    pub fn iter(&self) -> impl Iterator<Item = (&TxId, &ParkedEntry)> {
        self.0.iter()
    }

    /// The entries of the transactions that are parked or being retried.
    pub fn present(&self) -> impl Iterator<Item = (&TxId, &ParkedEntry)> {
        self.iter().filter(|(_, entry)| entry.state != ParkedState::Gone)
    }

    /// The entry of a transaction.
    pub fn get(&self, id: &TxId) -> Option<&ParkedEntry> {
        self.0.get(id)
    }

    /// `entry`, changed so that it wins against the present one of this transaction.
    pub fn succeed(&self, id: &TxId, entry: ParkedEntry) -> ParkedEntry {
        let after = self.get(id).map_or(0, |present| present.changed.as_unix_ms().saturating_add(1));
        ParkedEntry { changed: entry.changed.max(WallTime::from_unix_ms(after)), ..entry }
    }

    /// The private transactions that have a reason, which may quote their bodies.
    pub fn with_private_reason(&self) -> impl Iterator<Item = (RegisterId, &TxId)> {
        self.iter()
            .filter(|(_, entry)| !entry.reason.is_empty())
            .filter_map(|(id, entry)| Some((entry.private?, id)))
    }

    /// Removes the reasons of erased transactions. Each changed entry wins against the one before, also at the other keepers.
    pub fn erase_reasons(&mut self, is_erased: impl Fn(RegisterId, &TxId) -> bool) {
        for (id, entry) in &mut self.0 {
            if !entry.reason.is_empty() && entry.private.is_some_and(|register| is_erased(register, id)) {
                entry.reason = String::new();
                entry.changed = WallTime::from_unix_ms(entry.changed.as_unix_ms().saturating_add(1));
            }
        }
    }

    /// Keeps the greater entry of each transaction. No parked transaction is forgotten, also beyond [`PARKED_MAX`].
    pub fn merge(&mut self, other: &Self) {
        self.extend(other.iter().map(|(id, entry)| (*id, entry.clone())));
        let gone = self.iter().filter(|(_, entry)| entry.state == ParkedState::Gone);
        let mut gone: Vec<(WallTime, TxId)> = gone.map(|(id, entry)| (entry.changed, *id)).collect();
        gone.sort_unstable();
        for (_, id) in gone.iter().rev().skip(GONE_MAX) {
            self.0.remove(id);
        }
    }
}

impl Extend<(TxId, ParkedEntry)> for ParkedSet {
    fn extend<I: IntoIterator<Item = (TxId, ParkedEntry)>>(&mut self, entries: I) {
        for (id, entry) in entries {
            if self.get(&id).is_none_or(|present| *present < entry) {
                self.0.insert(id, entry);
            }
        }
    }
}

impl FromIterator<(TxId, ParkedEntry)> for ParkedSet {
    fn from_iter<I: IntoIterator<Item = (TxId, ParkedEntry)>>(entries: I) -> Self {
        let mut set = Self::default();
        set.extend(entries);
        set
    }
}
