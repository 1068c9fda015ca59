//! The list of a cursor's parked transactions (its dead-letter list). The cursor treats a parked transaction
//! as acknowledged, so only this list shows that it is unprocessed.

use std::collections::BTreeMap;

use sorcha_peer_core::register::RegisterId;
use sorcha_peer_core::types::{TxId, WallTime};

/// A cursor with this many parked transactions parks no more. Guess: more than a person looks through.
pub const PARKED_MAX: usize = 1_000;
/// The limit on tombstones: entries of transactions that have left the list. Without the tombstone, an older
/// entry from another peer would park the transaction again.
const GONE_MAX: usize = 1_000;
/// The limit on the characters of a failure's reason.
pub const REASON_CHARS_MAX: usize = 200;

/// What is to happen with a transaction that was parked.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ParkedState {
    /// The transaction waits for an administrator to retry or drop it.
    Parked,
    /// An administrator has asked for the transaction to be delivered again.
    Retrying,
    /// The transaction was processed or dropped. The entry remains as a tombstone.
    Gone,
}

/// The state of one transaction in the list. When peers merge their lists, the greater entry wins, so
/// `changed` must be the first field.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct ParkedEntry {
    /// When the transaction got this state. It is always later than in the entry that this one replaces, even
    /// if the clock is behind.
    pub changed: WallTime,
    pub state: ParkedState,
    /// The number of failed attempts.
    pub attempts: u32,
    /// The reason that the last consumer gave for the failure.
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

    /// Returns `entry` with its time raised, if necessary, so that it wins against the transaction's present
    /// entry. The set does not change.
    pub fn succeed(&self, id: &TxId, entry: ParkedEntry) -> ParkedEntry {
        let after = self.get(id).map_or(0, |present| present.changed.as_unix_ms().saturating_add(1));
        ParkedEntry { changed: entry.changed.max(WallTime::from_unix_ms(after)), ..entry }
    }

    /// The private transactions whose entry has a reason. A reason may quote the body, so it has to be erased
    /// with the body.
    pub fn with_private_reason(&self) -> impl Iterator<Item = (RegisterId, &TxId)> {
        self.iter()
            .filter(|(_, entry)| !entry.reason.is_empty())
            .filter_map(|(id, entry)| Some((entry.private?, id)))
    }

    /// Removes the reasons of erased transactions. Each changed entry gets a later time, so that it also
    /// replaces the old entry at other peers.
    pub fn erase_reasons(&mut self, is_erased: impl Fn(RegisterId, &TxId) -> bool) {
        for (id, entry) in &mut self.0 {
            if !entry.reason.is_empty() && entry.private.is_some_and(|register| is_erased(register, id)) {
                entry.reason = String::new();
                entry.changed = WallTime::from_unix_ms(entry.changed.as_unix_ms().saturating_add(1));
            }
        }
    }

    /// Adds the entries of `other`. Where both sets have an entry for a transaction, the one that changed
    /// later stays. No parked transaction is forgotten, even if there are more than [`PARKED_MAX`].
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
