//! A bounded cache of recent transaction ids and their status. It deduplicates incoming transactions without
//! a store read, and finds the id behind a short id (see `salts.rs`).
//!
//! The cache has two generations: when the young one is full, the old one is evicted. An evicted transaction
//! may still be stored: [`TransactionStatus::MaybeHeld`] means that the store must be checked.
//!
//! An origin can republish a transaction: the id stays the same, and the publication time is later. Retention
//! deletes stored transactions by their publication time.

use std::collections::VecDeque;
use std::time::Duration;

use crate::collections::generations::Generations;
use crate::message::short_id;
use crate::types::{Time, TxId, WallTime};
use crate::view::Size;

/// How many of the newest ids are always remembered: 57 s at 1,000 tx/s. The cache holds at most twice as
/// many, in 9 MB.
const IDS_PER_GENERATION: usize = 57_344;
/// How many of the newest ids can always be found by their short id. Fewer are enough, because announcements
/// arrive within seconds.
const SHORT_IDS_PER_GENERATION: usize = 7_168;
/// A store read that began before a transaction became durable has finished after this time. Guess: many
/// times what a read takes.
const SETTLED_AFTER: Duration = Duration::from_secs(30);
/// Retention keeps every transaction for at least a minute after its publication. A transaction counts as
/// surely stored for half of that, which leaves time for the answer to reach the peer that asked.
const RETENTION_SAFE_AGE_MS: u64 = 30_000;
/// This many salts are in use at once: the salt changes with each epoch of ten minutes, and the previous,
/// current and next are accepted.
const SALTS_MAX: usize = 3;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    Pending,
    /// Durable since this time.
    Held(Time),
    /// Refused until this time.
    Refused(Time),
}

#[derive(Debug, Clone, Copy)]
struct Entry {
    state: State,
    /// This peer has relayed the transaction to its row.
    relayed: bool,
    /// The transaction came from another peer, was stored, and belongs to an open register. So any peer may
    /// be told of it.
    is_received_open: bool,
    published: WallTime,
}

/// What is known of an id.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum TransactionStatus {
    /// Never seen.
    New,
    /// Not remembered, but it may be in the store.
    MaybeHeld,
    /// Arriving, not durable yet.
    Pending,
    /// Durable here.
    Held,
    Refused,
}

fn status_of(entry: Option<&Entry>, now: Time) -> TransactionStatus {
    match entry.map(|entry| entry.state) {
        Some(State::Pending) => TransactionStatus::Pending,
        Some(State::Held(_)) => TransactionStatus::Held,
        Some(State::Refused(until)) if until > now => TransactionStatus::Refused,
        Some(State::Refused(_)) | None => TransactionStatus::New,
    }
}

#[derive(Debug, Default)]
pub(crate) struct RecentTransactions {
    states: Generations<TxId, Entry, IDS_PER_GENERATION>,
    /// The last [`SHORT_IDS_PER_GENERATION`] ids, for the index of a new salt.
    newest: VecDeque<TxId>,
    /// The latest publication time in the young and in the old generation of `states`.
    latest_published: [WallTime; 2],
    /// Every transaction that was seen and published since this time is still in the cache.
    complete_since: WallTime,
    /// When the latest refusal ends.
    last_refusal_ends: Time,
    /// Refusals that end at or before this time no longer count: lookups treat this time as already reached.
    forgotten_until: Time,
    /// The short ids of the newest ids, by salt.
    short: Vec<(u64, Generations<[u8; 8], TxId, SHORT_IDS_PER_GENERATION>)>,
}

impl RecentTransactions {
    pub(crate) fn sizes(&self) -> [Size; 3] {
        let short = self.short.iter().map(|(_, index)| index.len());
        [
            Size { name: "ids remembered", len: self.states.len(), max: 2 * IDS_PER_GENERATION },
            Size { name: "ids in order", len: self.newest.len(), max: SHORT_IDS_PER_GENERATION },
            Size {
                name: "ids found by short forms",
                len: short.max().unwrap_or(0),
                max: 2 * SHORT_IDS_PER_GENERATION,
            },
        ]
    }

    /// Creates an empty cache. Transactions published before `wall` may be in the store.
    pub(crate) fn new(wall: WallTime) -> Self {
        Self { complete_since: wall, ..Self::default() }
    }

    /// The status of an id with this publication time. If the transaction was republished since it was seen,
    /// the cached status is unreliable: retention may have removed the stored copy, and the transaction's age
    /// counts from the new time.
    pub(crate) fn known(&self, id: &TxId, published: WallTime, now: Time) -> TransactionStatus {
        let entry = self.states.get(id);
        let is_republished = entry.is_some_and(|entry| entry.published < published);
        match status_of(entry, now.max(self.forgotten_until)) {
            TransactionStatus::Held if is_republished => TransactionStatus::MaybeHeld,
            TransactionStatus::Refused if is_republished => TransactionStatus::New,
            TransactionStatus::New if entry.is_none() && published <= self.complete_since => {
                TransactionStatus::MaybeHeld
            }
            known => known,
        }
    }

    /// The cached status of an id, regardless of its publication time: pending, held, refused, or new as far
    /// as the cache knows.
    pub(crate) fn remembered(&self, id: &TxId, now: Time) -> TransactionStatus {
        status_of(self.states.get(id), now.max(self.forgotten_until))
    }

    /// Whether a transaction has been durable for so long that every store read includes it. If a read of its
    /// time range still lacks the transaction, reconciliation concludes that it was republished, and fetches
    /// it.
    pub(crate) fn is_settled(&self, id: &TxId, now: Time) -> bool {
        let state = self.states.get(id).map(|entry| entry.state);
        matches!(state, Some(State::Held(since)) if since + SETTLED_AFTER <= now)
    }

    /// Whether the store surely has a transaction, and any peer may be told so. It must be of an open
    /// register and come from another peer. It must also be safe from retention: young, and not before the
    /// `floor`.
    pub(crate) fn is_surely_stored(&self, id: &TxId, now: WallTime, floor: WallTime) -> bool {
        self.states.get(id).is_some_and(|entry| {
            let is_young = now.as_unix_ms().abs_diff(entry.published.as_unix_ms()) < RETENTION_SAFE_AGE_MS;
            matches!(entry.state, State::Held(_))
                && entry.is_received_open
                && is_young
                && entry.published >= floor
        })
    }

    /// Notes that a transaction from another peer, which has just become durable, belongs to an open
    /// register.
    pub(crate) fn mark_received_open(&mut self, id: &TxId) {
        if let Some(entry) = self.states.get_mut(id) {
            entry.is_received_open = true;
        }
    }

    pub(crate) fn pending(&mut self, id: TxId, published: WallTime) {
        self.set(id, published, State::Pending);
    }

    pub(crate) fn held(&mut self, id: TxId, published: WallTime, now: Time) {
        self.set(id, published, State::Held(now));
    }

    pub(crate) fn refused(&mut self, id: TxId, published: WallTime, until: Time) {
        self.set(id, published, State::Refused(until));
        self.last_refusal_ends = until;
    }

    /// Whether any transaction was refused since the start.
    pub(crate) fn has_refused(&self) -> bool {
        self.last_refusal_ends > Time::ZERO
    }

    /// Ends all refusals so far, because a signer that was not trusted may be trusted now.
    pub(crate) fn forget_refusals(&mut self) {
        self.forgotten_until = self.last_refusal_ends;
    }

    /// Lets a refused transaction be requested again.
    pub(crate) fn end_refusal(&mut self, id: &TxId) {
        if self.states.get(id).is_some_and(|entry| matches!(entry.state, State::Refused(_))) {
            self.forget(id);
        }
    }

    /// Forgets a pending transaction that was not stored, so that it can be received again.
    pub(crate) fn release(&mut self, id: &TxId) {
        if self.states.get(id).is_some_and(|entry| entry.state == State::Pending) {
            self.forget(id);
        }
    }

    /// Forgets a transaction that is no longer stored, so that it can be received again.
    pub(crate) fn forget(&mut self, id: &TxId) {
        self.states.remove(id);
        for (salt, index) in &mut self.short {
            index.remove(&short_id(*salt, id));
        }
    }

    /// Forgets all stored transactions that may be private, so that the store is asked about them again.
    /// Needed when this peer takes part in a private register again whose transactions the store has deleted:
    /// the cache does not know which ids those are.
    pub(crate) fn forget_private(&mut self) {
        self.states.retain(|entry| entry.is_received_open || !matches!(entry.state, State::Held(_)));
        self.complete_since = self.latest_published.into_iter().fold(self.complete_since, WallTime::max);
        self.short.clear();
    }

    /// Marks a transaction as relayed to this peer's row. Returns `true` if it is in the cache and was not
    /// relayed before.
    pub(crate) fn mark_relayed(&mut self, id: &TxId) -> bool {
        self.states.get_mut(id).is_some_and(|entry| !std::mem::replace(&mut entry.relayed, true))
    }

    /// Sets the state of an id. A new id is also added to the indexes of short ids.
    fn set(&mut self, id: TxId, published: WallTime, state: State) {
        if let Some(known) = self.states.get_mut(&id) {
            // A republished transaction is relayed again.
            if known.published != published {
                known.relayed = false;
                // The entry may be in either generation, so the latest time of both is raised.
                self.latest_published = self.latest_published.map(|latest| latest.max(published));
            }
            known.state = state;
            known.published = published;
            return;
        }
        let [young, old] = self.latest_published;
        let entry = Entry { state, relayed: false, is_received_open: false, published };
        let has_evicted_old = self.states.insert(id, entry);
        if has_evicted_old {
            // Ids up to the latest publication time of the evicted generation may now be missing.
            self.complete_since = self.complete_since.max(old);
            self.latest_published = [published, young];
        } else {
            self.latest_published = [young.max(published), old];
        }
        if self.newest.len() >= SHORT_IDS_PER_GENERATION {
            self.newest.pop_front();
        }
        self.newest.push_back(id);
        for (salt, index) in &mut self.short {
            index.insert(short_id(*salt, &id), id);
        }
    }

    /// Finds the id with this short id among the newest. A salt is indexed on first use; the caller accepts
    /// only salts of the current epochs, so that a remote peer cannot force new indexes to be built.
    pub(crate) fn by_short(&mut self, salt: u64, short: [u8; 8]) -> Option<TxId> {
        if !self.short.iter().any(|(known, _)| *known == salt) {
            if self.short.len() >= SALTS_MAX {
                self.short.remove(0);
            }
            let mut index = Generations::default();
            for id in self.newest.iter().filter(|id| self.states.get(id).is_some()) {
                index.insert(short_id(salt, id), *id);
            }
            self.short.push((salt, index));
        }
        let (_, index) = self.short.iter().find(|(known, _)| *known == salt)?;
        index.get(&short).copied()
    }

    pub(crate) fn salts(&self) -> impl Iterator<Item = u64> {
        self.short.iter().map(|(salt, _)| *salt)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(number: u64) -> TxId {
        TxId::of_header(&number.to_le_bytes())
    }

    fn at(ms: u64) -> WallTime {
        WallTime::from_unix_ms(ms)
    }

    #[test]
    fn an_evicted_id_may_still_be_stored() {
        let mut seen = RecentTransactions::new(at(100));
        assert_eq!(seen.known(&id(1), at(100), Time::ZERO), TransactionStatus::MaybeHeld);
        assert_eq!(seen.known(&id(1), at(101), Time::ZERO), TransactionStatus::New);
        let kept = IDS_PER_GENERATION as u64;
        seen.by_short(7, [0; 8]);
        for number in 0..=2 * kept {
            seen.held(id(number), at(1000 + number), Time::ZERO);
            assert!(seen.sizes().iter().all(|size| size.len <= size.max));
        }
        assert_eq!(seen.known(&id(kept - 1), at(999 + kept), Time::ZERO), TransactionStatus::MaybeHeld);
        assert_eq!(seen.known(&id(kept), at(1000 + kept), Time::ZERO), TransactionStatus::Held);
        assert_eq!(seen.known(&id(u64::MAX), at(1000 + kept), Time::ZERO), TransactionStatus::New);
    }

    #[test]
    fn a_released_or_no_longer_refused_id_is_new_again() {
        let mut seen = RecentTransactions::new(at(0));
        seen.pending(id(1), at(1));
        assert_eq!(seen.known(&id(1), at(1), Time::ZERO), TransactionStatus::Pending);
        assert_eq!(seen.by_short(7, short_id(7, &id(1))), Some(id(1)));
        seen.release(&id(1));
        assert_eq!([7, 8].map(|salt| seen.by_short(salt, short_id(salt, &id(1)))), [None, None]);
        assert_eq!(seen.known(&id(1), at(1), Time::ZERO), TransactionStatus::New);
        seen.refused(id(1), at(1), Time::from_micros(10));
        assert_eq!(seen.known(&id(1), at(1), Time::from_micros(9)), TransactionStatus::Refused);
        assert_eq!(seen.known(&id(1), at(1), Time::from_micros(10)), TransactionStatus::New);
    }

    #[test]
    fn a_republished_transaction_is_checked_again() {
        let mut seen = RecentTransactions::new(at(0));
        seen.held(id(1), at(1), Time::ZERO);
        seen.refused(id(2), at(2), Time::from_micros(10));
        let known = |id, published| seen.known(&id, at(published), Time::ZERO);
        assert_eq!(
            (known(id(1), 1), known(id(1), 5)),
            (TransactionStatus::Held, TransactionStatus::MaybeHeld)
        );
        assert_eq!((known(id(2), 2), known(id(2), 5)), (TransactionStatus::Refused, TransactionStatus::New));
        assert_eq!(seen.remembered(&id(1), Time::ZERO), TransactionStatus::Held);
        assert!(!seen.is_settled(&id(1), Time::ZERO) && seen.is_settled(&id(1), Time::ZERO + SETTLED_AFTER));
        seen.held(id(1), at(5), Time::ZERO);
        assert_eq!(
            seen.known(&id(1), at(1), Time::ZERO),
            TransactionStatus::Held,
            "the earlier one comes late"
        );
    }

    #[test]
    fn short_ids_are_found_whenever_their_salt_was_first_used() {
        let mut seen = RecentTransactions::new(at(0));
        seen.held(id(1), at(1), Time::ZERO);
        assert_eq!(seen.by_short(7, short_id(7, &id(1))), Some(id(1)));
        seen.held(id(2), at(2), Time::ZERO);
        assert_eq!(seen.by_short(7, short_id(7, &id(2))), Some(id(2)));
        assert_eq!(seen.by_short(7, short_id(7, &id(3))), None);
        for salt in 0..9 {
            seen.by_short(salt, [0; 8]);
        }
        assert_eq!(seen.salts().count(), SALTS_MAX);
    }

    #[test]
    fn only_a_young_open_transaction_that_is_durable_is_surely_stored() {
        let mut seen = RecentTransactions::new(at(0));
        let is_sure =
            |seen: &RecentTransactions, now, floor| seen.is_surely_stored(&id(1), at(now), at(floor));
        seen.held(id(1), at(100), Time::ZERO);
        assert!(!is_sure(&seen, 100, 0), "it may be private");
        seen.mark_received_open(&id(1));
        assert!(is_sure(&seen, 100, 100));
        assert!(!is_sure(&seen, 100, 101) && !is_sure(&seen, 100 + RETENTION_SAFE_AGE_MS, 0), "retention");
        seen.forget(&id(1));
        assert!(!is_sure(&seen, 100, 0), "it was damaged");
    }

    #[test]
    fn a_transaction_is_relayed_once() {
        let mut seen = RecentTransactions::new(at(0));
        assert!(!seen.mark_relayed(&id(1)), "it is not known");
        seen.pending(id(1), at(1));
        assert!(seen.mark_relayed(&id(1)));
        seen.held(id(1), at(1), Time::ZERO);
        assert!(!seen.mark_relayed(&id(1)));
    }
}
