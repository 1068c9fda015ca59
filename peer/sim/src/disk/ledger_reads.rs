//! Answers the reads of the ledger that finds which transactions a peer has missed for good, as
//! `peer/node/src/absences/storage.rs` does from the real store.
//!
//! A *stream* is one series of sequence numbers of one start of a publishing peer.

use std::collections::BTreeMap;
use std::sync::Arc;

use sorcha_peer_core::register::{RegisterId, TransactionNumber};
use sorcha_peer_core::sequence::{Numbered, Stream};
use sorcha_peer_core::types::{PeerId, WallTime};
use sorcha_peer_cursors::RemovedRanges;
use sorcha_peer_cursors::delivery::CursorState;
use sorcha_peer_cursors::ledger::{DatedNumber, LedgerData, LedgerRead, LedgerStore};

use super::store::Store;

/// Performs a read.
pub fn read_numbers(store: &Store, read: &LedgerRead) -> LedgerData {
    match read {
        LedgerRead::Summary { position, limit } => {
            let last_received = store.log.held_within((1, *position)).next_back().map(|entry| entry.received);
            LedgerData::Summary { highest: find_highest(store, *position, *limit), last_received }
        }
        LedgerRead::Arrivals { positions, limit } => {
            LedgerData::Arrivals(list_held(store, *positions).take(*limit).collect())
        }
        LedgerRead::Held(last_numbers) => {
            let mut held: BTreeMap<Stream, CursorState> = BTreeMap::new();
            for (envelope, _) in store.transactions.values().chain(store.set_aside.values()) {
                let Numbered { stream, sequence, .. } = Numbered::new(0, envelope.header(), false);
                if last_numbers.get(&stream).is_some_and(|last| sequence <= *last) {
                    held.entry(stream).or_default().add((sequence, sequence));
                }
            }
            LedgerData::Held(held)
        }
    }
}

/// The number of each held transaction at these positions, and the time of its last publication.
fn list_held(store: &Store, positions: (u64, u64)) -> impl Iterator<Item = (Numbered, WallTime)> {
    store.log.held_within(positions).map(|entry| {
        (
            Numbered::new(entry.position, entry.header(), false),
            store.transactions[&entry.id()].0.key().published,
        )
    })
}

/// For each of the `limit` newest streams, the highest number that has arrived up to a position.
fn find_highest(store: &Store, position: u64, limit: usize) -> BTreeMap<Stream, DatedNumber> {
    let removed = store.removed_ranges.iter();
    let removed =
        removed.filter(|range| range.positions.0 <= position && range.positions.1 > store.last_unnumbered);
    let removed = removed.map(|range| (range.stream, range.numbers.1, range.published));
    let held = list_held(store, (1, position))
        .map(|(number, published)| (number.stream, number.sequence, published));
    let mut highest: BTreeMap<Stream, DatedNumber> = BTreeMap::new();
    for (stream, sequence, published) in removed.chain(held) {
        let number = DatedNumber { sequence, published };
        highest.entry(stream).and_modify(|known| *known = number.max(*known)).or_insert(number);
    }
    // Streams sort by the start of their origin.
    highest.into_iter().rev().take(limit).collect()
}

impl LedgerStore for Store {
    fn head(&self) -> u64 {
        self.log.head()
    }

    fn removed_ranges(&self) -> Arc<RemovedRanges> {
        Arc::clone(&self.removed_ranges)
    }

    fn last_removed_open(&self) -> Vec<(PeerId, RegisterId, WallTime)> {
        self.last_removed_open
            .iter()
            .map(|((origin, register), published)| (*origin, *register, *published))
            .collect()
    }

    fn last_unnumbered(&self) -> u64 {
        self.last_unnumbered
    }

    fn kept_from(&self) -> BTreeMap<Option<RegisterId>, WallTime> {
        Self::kept_from(self)
    }

    fn oldest_open(&self) -> Option<WallTime> {
        self.index.keys().first().map(|key| key.published)
    }

    fn last_valid(&self, register: RegisterId, origin: PeerId) -> Option<TransactionNumber> {
        let last_valid = &self.registers.get(&register)?.update.last_valid;
        last_valid.iter().find(|(peer, _)| *peer == origin).map(|(_, number)| *number)
    }
}
