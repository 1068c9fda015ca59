//! The log of transactions at one keeper. It answers reads as `peer/store` does, and remembers for the
//! checker what retention has removed.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use sorcha_peer_core::delivery::{LogItem, Run, StartWindow, StoredTransaction};
use sorcha_peer_core::failover::Numbered;
use sorcha_peer_core::register::RegisterId;
use sorcha_peer_core::types::{TxId, WallTime};
use sorcha_peer_cursors::{LogData, LogRead, RemovedRange, RemovedRanges, Start};

use super::origins::Transaction;
use crate::queue::Micros;

#[derive(Debug)]
pub(super) struct LogEntry {
    pub(super) position: u64,
    pub(super) transaction: Rc<Transaction>,
    /// By the keeper's clock.
    pub(super) received: WallTime,
    pub(super) arrived_at: Micros,
    pub(super) removed_at: Option<Micros>,
}

impl LogEntry {
    fn to_stored(&self) -> StoredTransaction {
        let envelope = Arc::clone(&self.transaction.envelope);
        StoredTransaction {
            position: self.position,
            envelope,
            received: self.received,
            body: None,
            is_erased: false,
        }
    }

    pub(super) fn is_held(&self) -> bool {
        self.removed_at.is_none()
    }
}

#[derive(Debug, Default)]
pub(super) struct Log {
    entries: Vec<LogEntry>,
    /// Retention has removed so many of the first entries.
    removed: usize,
    pub(super) removed_ranges: Arc<RemovedRanges>,
    by_id: BTreeMap<TxId, usize>,
    /// The last position that was assigned or left out.
    pub(super) head: u64,
}

impl Log {
    pub(super) fn append(&mut self, transaction: Rc<Transaction>, received: WallTime, now: Micros) {
        self.head += 1;
        self.by_id.insert(transaction.id(), self.entries.len());
        self.entries.push(LogEntry {
            position: self.head,
            transaction,
            received,
            arrived_at: now,
            removed_at: None,
        });
    }

    pub(super) fn held(&self) -> &[LogEntry] {
        &self.entries[self.removed..]
    }

    /// When the oldest held transaction of a private register, or of the open ones, was published.
    pub(super) fn find_oldest(&self, register: Option<RegisterId>) -> WallTime {
        let headers = self.held().iter().map(|entry| entry.transaction.header());
        let times = headers.filter(|header| header.private == register).map(|header| header.published);
        times.min().unwrap_or(WallTime::from_unix_ms(u64::MAX))
    }

    pub(super) fn remove_oldest(&mut self, now: Micros, is_partial: bool) {
        let entry = &mut self.entries[self.removed];
        entry.removed_at = Some(now);
        let header = entry.transaction.header();
        let numbered = Numbered::new(entry.position, header, is_partial);
        let range = RemovedRange::new(numbered, &header.register, header.published);
        Arc::make_mut(&mut self.removed_ranges).add(&[range]);
        self.removed += 1;
    }

    /// Also finds a removed transaction.
    pub(super) fn find(&self, id: &TxId) -> Option<&LogEntry> {
        self.by_id.get(id).map(|index| &self.entries[*index])
    }

    /// Includes the removed transactions.
    pub(super) fn within(&self, (from, to): Run) -> &[LogEntry] {
        let rest = &self.entries[self.entries.partition_point(|entry| entry.position < from)..];
        &rest[..rest.partition_point(|entry| entry.position <= to)]
    }

    pub(super) fn read(&self, read: &LogRead, is_partial: bool) -> LogData {
        match read {
            LogRead::Start(start) => LogData::Start(self.find_start(*start), None),
            LogRead::Window(StartWindow { position, before, after }) => {
                let middle = self.held().partition_point(|entry| entry.position <= *position);
                to_transactions(self.held().iter().take(middle + after).skip(middle.saturating_sub(*before)))
            }
            LogRead::After { position, limit, .. } => LogData::Items(self.items_after(*position, *limit)),
            LogRead::Positions(positions) => {
                to_transactions(positions.iter().flat_map(|it| self.within((*it, *it))))
            }
            LogRead::Ids(ids) => to_transactions(ids.iter().filter_map(|id| self.find(id))),
            LogRead::Numbers { runs, limit } => {
                let held = runs.iter().flat_map(|run| self.within(*run)).filter(|entry| entry.is_held());
                let number = |it: &LogEntry| Numbered::new(it.position, it.transaction.header(), is_partial);
                LogData::Numbers(held.take(*limit).map(number).collect())
            }
        }
    }

    fn find_start(&self, start: Start) -> u64 {
        match start {
            Start::Earliest if self.removed == 0 => 0,
            Start::Earliest => self.held().first().map_or(self.head, |first| first.position - 1),
            Start::Latest => self.head,
            Start::Time(time) => {
                self.held().iter().rfind(|it| it.received < time).map_or(0, |it| it.position)
            }
            Start::Position(position) => position,
        }
    }

    fn items_after(&self, mut position: u64, limit: usize) -> Vec<LogItem> {
        let mut items = Vec::new();
        for entry in self.within((position + 1, self.head)) {
            if items.len() >= limit {
                return items;
            }
            if entry.position > position + 1 {
                items.push(LogItem::Unassigned { from: position + 1, to: entry.position - 1 });
            }
            position = entry.position;
            match items.last_mut() {
                _ if entry.is_held() => items.push(LogItem::Transaction(entry.to_stored())),
                Some(LogItem::Removed { to, .. }) => *to = position,
                _ => items.push(LogItem::Removed { from: position, to: position }),
            }
        }
        items.extend(
            (position < self.head).then_some(LogItem::Unassigned { from: position + 1, to: self.head }),
        );
        items
    }
}

fn to_transactions<'a>(entries: impl Iterator<Item = &'a LogEntry>) -> LogData {
    LogData::Transactions(entries.filter(|entry| entry.is_held()).map(LogEntry::to_stored).collect())
}
