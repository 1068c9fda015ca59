//! The end of the log in memory, from which subscribers that keep up are served without a read of the disk.
//!
//! The writer thread adds the transactions of each group once it is durable. It clears this cache when a
//! group may have changed earlier transactions, or when there is no subscriber.

use std::collections::VecDeque;

use crate::types::{LogItem, StoredTransaction};

/// Most transactions in memory, which is 4 MiB with bodies of 1 KiB (guess: as far as a subscriber falls
/// behind on a busy machine).
const TRANSACTIONS_MAX: usize = 2048;
/// Transactions that arrived this many ms before the newest one are dropped, so that few stay in memory at
/// low rates (guess).
const AGE_MS_MAX: u64 = 1000;

/// The last transactions, at consecutive positions.
#[derive(Default)]
pub(crate) struct RecentLog(VecDeque<StoredTransaction>);

impl RecentLog {
    /// Appends the newest transaction, and drops those that are too old or too many. If its position does not
    /// follow the previous one, all earlier transactions are dropped.
    pub(crate) fn push(&mut self, stored: StoredTransaction) {
        if self.0.back().is_some_and(|last| last.position + 1 != stored.position) {
            self.clear();
        }
        let since = stored.received.as_unix_ms().saturating_sub(AGE_MS_MAX);
        while self.0.len() >= TRANSACTIONS_MAX
            || self.0.front().is_some_and(|first| first.received.as_unix_ms() < since)
        {
            self.0.pop_front();
        }
        self.0.push_back(stored);
    }

    pub(crate) fn clear(&mut self) {
        self.0.clear();
    }

    /// At most `limit` transactions after `position`; `None` unless the first of them is here. After `None`,
    /// the caller reads the log from the disk.
    pub(crate) fn after(&self, position: u64, limit: usize) -> Option<Vec<LogItem>> {
        let first = position.checked_add(1)?.checked_sub(self.0.front()?.position)?;
        let first = usize::try_from(first).ok().filter(|first| *first < self.0.len())?;
        Some(self.0.range(first..).take(limit).cloned().map(LogItem::Transaction).collect())
    }
}
