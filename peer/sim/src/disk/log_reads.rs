//! Answers the cursor service's reads of a simulated disk, as `peer/api/src/cursor_service/storage.rs` does
//! from the real store. A *position* is a transaction's place in the order of arrival.
//!
//! The real store may answer a read with a filter by leaving out the other transactions. This model always
//! returns all of them, which the service accepts too.

use sorcha_peer_core::sequence::Numbered;
use sorcha_peer_core::types::WallTime;
use sorcha_peer_cursors::delivery::{LogItem, StartWindow, StoredTransaction, position_before_start};
use sorcha_peer_cursors::{LogData, LogRead, Start};

use super::log::{Fate, LogEntry};
use super::store::Store;

/// Performs a read. The transactions come without their bodies.
pub fn read_log(store: &Store, read: &LogRead) -> LogData {
    let log = &store.log;
    match read {
        LogRead::Start(start) => LogData::Start(find_start(store, *start), None),
        LogRead::Window(StartWindow { position, before, after }) => {
            let mut entries: Vec<&LogEntry> = log.held_within((1, *position)).rev().take(*before).collect();
            entries.reverse();
            entries.extend(log.held_within((position + 1, log.head())).take(*after));
            to_transactions(store, entries.into_iter())
        }
        LogRead::After { position, limit, .. } => LogData::Items(list_items(store, *position, *limit)),
        LogRead::Positions(positions) => {
            to_transactions(store, positions.iter().filter_map(|position| log.get(*position)))
        }
        LogRead::Ids(ids) => to_transactions(store, ids.iter().filter_map(|id| log.find(id))),
        LogRead::Numbers { runs, limit } => {
            let held = runs.iter().flat_map(|run| log.held_within(*run)).take(*limit);
            let to_number =
                |entry: &LogEntry| Numbered::new(entry.position, entry.header(), store.is_partial);
            LogData::Numbers(held.map(to_number).collect())
        }
    }
}

fn to_stored(store: &Store, entry: &LogEntry) -> StoredTransaction {
    let (envelope, body) = &store.transactions[&entry.id()];
    StoredTransaction {
        position: entry.position,
        envelope: envelope.clone(),
        received: entry.received,
        body: None,
        is_erased: body.is_none(),
    }
}

fn to_transactions<'a>(store: &Store, entries: impl Iterator<Item = &'a LogEntry>) -> LogData {
    let held = entries.filter(|entry| entry.is_held());
    LogData::Transactions(held.map(|entry| to_stored(store, entry)).collect())
}

/// At most `limit` transactions after a position, and the empty positions before, between and after them.
fn list_items(store: &Store, after: u64, limit: usize) -> Vec<LogItem> {
    let log = &store.log;
    let mut items = Vec::new();
    let mut next = after + 1;
    if let Some(last) = log.end_of_unassigned(next).filter(|_| log.is_foreign(next)) {
        // The reader has its position from another store, and misses what that store held.
        items.push(LogItem::Removed { from: next, to: last });
        next = last + 1;
    }
    let mut transactions = 0;
    for entry in log.within((next, log.head())) {
        if transactions == limit {
            return items;
        }
        let position = entry.position;
        if position > next {
            items.push(LogItem::Unassigned { from: next, to: position - 1 });
        }
        next = position + 1;
        match (entry.fate, items.last_mut()) {
            (Fate::Held, _) => {
                transactions += 1;
                items.push(LogItem::Transaction(to_stored(store, entry)));
            }
            (Fate::Removed, Some(LogItem::Removed { to, .. }))
            | (Fate::Vacated, Some(LogItem::Unassigned { to, .. })) => *to = position,
            (Fate::Removed, _) => items.push(LogItem::Removed { from: position, to: position }),
            (Fate::Vacated, _) => items.push(LogItem::Unassigned { from: position, to: position }),
        }
    }
    if transactions < limit && next <= log.head() {
        items.push(LogItem::Unassigned { from: next, to: log.head() });
    }
    items
}

/// The position after which a new cursor starts.
fn find_start(store: &Store, start: Start) -> u64 {
    let log = &store.log;
    let head = log.head();
    let oldest = log.held_within((1, head)).next().map(|entry| entry.position);
    match start {
        Start::Earliest => {
            let before_oldest = oldest.map_or(head, |position| position - 1);
            if log.removed_within((1, before_oldest)).next().is_some() { before_oldest } else { 0 }
        }
        Start::Latest => head,
        Start::Position(position) => position,
        Start::ReceivedFrom(time) => find_last_before(store, time),
        Start::Time(time) => {
            let position = find_last_before(store, time);
            if oldest.is_none_or(|oldest| oldest <= position.max(position_before_start(0, time, 0))) {
                return position;
            }
            // The store is younger than the time, so a catch-up has brought its first transactions. Their
            // time of publication counts instead of their arrival.
            let is_earlier = |entry: &&LogEntry| store.transactions[&entry.id()].0.key().published < time;
            let earlier = log.held_within((position + 1, head)).take_while(is_earlier);
            earlier.last().map_or(position, |entry| entry.position)
        }
    }
}

/// The last position of a transaction that was received before a time. Like the real search, this one is
/// binary, and so may find another such position if the clock was set back.
fn find_last_before(store: &Store, time: WallTime) -> u64 {
    let head = store.log.head();
    let mut low = 0;
    let mut high = head;
    while low < high {
        let middle = low + (high - low) / 2;
        match store.log.held_within((middle + 1, head)).next() {
            Some(entry) if entry.received < time => low = entry.position.min(high),
            _ => high = middle,
        }
    }
    low
}
