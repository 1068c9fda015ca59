//! Decides which operations the disk has room for. Those that lead to free space are always tried.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use sorcha_peer_core::event::StoreFault;

use crate::operation::WriteOperation;
use crate::queue::Request;
use crate::room::Purpose;
use crate::shared::Shared;

/// On a full disk the writer asks for a compaction after this time, or after it has written so many bytes (guesses).
const REMINDER_INTERVAL: Duration = Duration::from_secs(1);
const REMINDER_BYTES: u64 = 256 * 1024;

/// `None`: the operation may use the reserve.
fn find_purpose(shared: &Shared, operation: &WriteOperation) -> Option<Purpose> {
    match operation {
        WriteOperation::Persist { .. }
        | WriteOperation::PersistHeader { .. }
        | WriteOperation::TakeBack(_) => Some(Purpose::Transactions),
        WriteOperation::Replace(_) | WriteOperation::Acknowledge { .. } | WriteOperation::SaveRecord(_) => {
            Some(Purpose::Records)
        }
        WriteOperation::ChangeCursor(_, change) => {
            (!change.update.identity.is_deleted()).then_some(Purpose::Records)
        }
        // The declaration of a register with transactions may shorten their retention.
        WriteOperation::SaveRegister { update, .. } => {
            shared.contents.lock().private.get(update.id).is_empty().then_some(Purpose::Records)
        }
        WriteOperation::Erase { .. }
        | WriteOperation::ListOutbox(_)
        | WriteOperation::RemoveFromOutbox(_)
        | WriteOperation::ApplyRetention { .. }
        | WriteOperation::DeleteCursor(_)
        | WriteOperation::DeleteRecord(_)
        | WriteOperation::Append(_)
        | WriteOperation::Seal => None,
    }
}

/// Why each of these requests is refused, if it is. Those of one purpose are refused together, so that none overtakes an earlier one.
pub(super) fn find_refusals(shared: &Shared, requests: &[Request]) -> Vec<Option<StoreFault>> {
    let purposes: Vec<_> = requests.iter().map(|(operation, _)| find_purpose(shared, operation)).collect();
    let mut refusals = vec![None; requests.len()];
    for purpose in [Purpose::Transactions, Purpose::Records] {
        let indices = (0..requests.len()).filter(|index| purposes[*index] == Some(purpose));
        let bytes = indices.clone().map(|index| requests[index].0.bytes() as u64).sum();
        if let Err(error) = shared.folder.room.check(purpose, bytes) {
            indices.for_each(|index| refusals[index] = Some(error.to_fault()));
        }
    }
    refusals
}

/// Wakes the maintenance thread while the disk is full, so that it frees what the cursors write.
#[derive(Default)]
pub(super) struct CompactionReminder {
    /// When it last did, and the size of the store then.
    last: Option<(Instant, u64)>,
}

impl CompactionReminder {
    pub(super) fn remind_if_due(&mut self, shared: &Shared) {
        let bytes = shared.counters.disk_bytes.load(Ordering::Relaxed);
        let is_due = |(at, before): (Instant, u64)| {
            at.elapsed() >= REMINDER_INTERVAL || bytes.abs_diff(before) >= REMINDER_BYTES
        };
        if shared.folder.room.is_full() && self.last.is_none_or(is_due) {
            self.last = Some((Instant::now(), bytes));
            shared.tasks.request(|_| ());
        }
    }
}
