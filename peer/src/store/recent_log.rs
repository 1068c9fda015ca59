//! The end of the log in memory, from which subscribers that keep up are served without a read of the database.
//!
//! The writer thread adds the transactions of each group (batch of operations) once it is durable. On a miss the subscriber reads the
//! database.

use std::collections::VecDeque;
use std::sync::Arc;

use super::group::AppliedGroup;
use super::operation::Operation;
use super::schema::INLINE_BYTES_MAX;
use super::types::{LogItem, StoredTransaction};

/// Transactions in memory, 4 MiB with bodies of 1 KiB (guess: as far as a subscriber falls behind on a busy machine).
const TRANSACTIONS_MAX: usize = 2048;
/// Transactions that arrived this many ms before the newest one are dropped, so that few stay in memory at low rates (guess).
const AGE_MS_MAX: u64 = 1000;

/// The last transactions, at consecutive positions.
#[derive(Default)]
pub(super) struct RecentLog(VecDeque<StoredTransaction>);

impl RecentLog {
    /// Adds the transactions of a durable group. Forgets all earlier ones where an operation may have changed or removed one.
    pub(super) fn add_group(&mut self, operations: &[Operation], group: &AppliedGroup) {
        let mut head = group.head_before;
        if self.0.back().is_some_and(|last| last.position != head) {
            self.clear();
        }
        for (operation, outcome) in operations.iter().zip(&group.outcomes) {
            let Ok(outcome) = outcome else { continue };
            match operation {
                Operation::Persist { envelope, body, received, .. } if outcome.position > head => {
                    head = outcome.position;
                    let body = Some(body.bytes()).filter(|body| body.len() <= INLINE_BYTES_MAX).cloned();
                    let envelope = Arc::clone(envelope);
                    self.push(StoredTransaction { position: head, envelope, received: *received, body });
                }
                Operation::ApplyRetention { .. } if outcome.retention.removed == 0 => {}
                Operation::ListOutbox(_)
                | Operation::RemoveFromOutbox(_)
                | Operation::IndexOpenRegisters
                | Operation::Acknowledge { .. }
                | Operation::DeleteCursor(_)
                | Operation::SaveRecord(_)
                | Operation::DeleteRecord(_) => {}
                Operation::Persist { .. }
                | Operation::Replace(_)
                | Operation::ApplyRetention { .. }
                | Operation::SaveRegister { .. }
                | Operation::RemoveDamaged { .. } => {
                    self.clear();
                    // Later operations of the group are left out too: only new positions are known to be consecutive.
                    return;
                }
            }
        }
    }

    fn push(&mut self, stored: StoredTransaction) {
        let since = stored.received.as_unix_ms().saturating_sub(AGE_MS_MAX);
        while self.0.len() >= TRANSACTIONS_MAX
            || self.0.front().is_some_and(|first| first.received.as_unix_ms() < since)
        {
            self.0.pop_front();
        }
        self.0.push_back(stored);
    }

    pub(super) fn clear(&mut self) {
        self.0.clear();
    }

    /// At most `limit` transactions after `position`; `None` unless the first of them is here.
    pub(super) fn after(&self, position: u64, limit: usize) -> Option<Vec<LogItem>> {
        let first = position.checked_add(1)?.checked_sub(self.0.front()?.position)?;
        let first = usize::try_from(first).ok().filter(|first| *first < self.0.len())?;
        Some(self.0.range(first..).take(limit).cloned().map(LogItem::Transaction).collect())
    }
}
