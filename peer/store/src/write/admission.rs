//! Decides which write operations the disk has room for. Each operation has a *purpose*, and a disk that
//! fills up refuses one purpose after another (see `room`). It refuses new transactions (`Transactions`)
//! first, and cursors and other records (`Records`) later, so that subscribers can still acknowledge.
//!
//! Operations that help to free space, such as retention, are always tried. *Planning*, the next step, turns
//! an admitted operation into records of the log. It checks the room again if the operation copies stored
//! transactions with their bodies, so such an operation may still be refused.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use sorcha_peer_core::event::StoreFault;

use crate::operation::WriteOperation;
use crate::queue::Request;
use crate::room::Purpose;
use crate::shared::Shared;

/// On a full disk the writer asks for a compaction after this time, or once the store's size has changed by
/// `REMINDER_BYTES` (guesses).
const REMINDER_INTERVAL: Duration = Duration::from_secs(1);
const REMINDER_BYTES: u64 = 256 * 1024;

/// The purpose for which an operation needs room. `None`: the operation is always tried, and may use the disk
/// reserve.
fn find_purpose(shared: &Shared, operation: &WriteOperation) -> Option<Purpose> {
    match operation {
        WriteOperation::Persist { .. }
        | WriteOperation::PersistHeader { .. }
        | WriteOperation::TakeBack(_) => Some(Purpose::Transactions),
        WriteOperation::Replace(_) | WriteOperation::Acknowledge { .. } | WriteOperation::SaveRecord(_) => {
            Some(Purpose::Records)
        }
        WriteOperation::ChangeCursor(_, change) => {
            // A change that deletes the cursor is always tried.
            (!change.update.identity.is_deleted()).then_some(Purpose::Records)
        }
        // If the register has transactions, its new declaration may shorten their retention and so free
        // space.
        WriteOperation::SaveRegister { update, .. } => {
            shared.contents.lock().private.get(update.id).is_empty().then_some(Purpose::Records)
        }
        // Most of these remove data, and `ListOutbox` only reads.
        WriteOperation::Erase { .. }
        | WriteOperation::ListOutbox(_)
        | WriteOperation::RemoveFromOutbox(_)
        | WriteOperation::ApplyRetention { .. }
        | WriteOperation::Trim { .. }
        | WriteOperation::DeleteCursor(_)
        | WriteOperation::DeleteRecord(_)
        // `Append` writes ready-made records, such as those of a start or a repair, which must work on a full
        // disk. `Seal` closes the current segment, which compaction needs to free its space.
        | WriteOperation::Append(_)
        | WriteOperation::Seal => None,
    }
}

/// Returns one entry for each request: the reason for its refusal, or `None` if it is admitted. All requests
/// of one purpose are refused together, so that a small one cannot overtake an earlier large one.
pub(super) fn find_refusals(shared: &Shared, requests: &[Request]) -> Vec<Option<StoreFault>> {
    let purposes: Vec<_> = requests.iter().map(|request| find_purpose(shared, &request.operation)).collect();
    let mut refusals = vec![None; requests.len()];
    for purpose in [Purpose::Transactions, Purpose::Records] {
        let indices = (0..requests.len()).filter(|index| purposes[*index] == Some(purpose));
        let bytes = indices.clone().map(|index| requests[index].operation.bytes() as u64).sum();
        if let Err(error) = shared.folder.room.check(purpose, bytes) {
            indices.for_each(|index| refusals[index] = Some(error.to_fault()));
        }
    }
    refusals
}

/// Wakes the maintenance thread regularly while the disk is full. Cursors keep writing records then, and
/// compaction must free that space again.
#[derive(Default)]
pub(super) struct CompactionReminder {
    /// When the thread was last woken, and the size of the store at that time.
    last: Option<(Instant, u64)>,
}

impl CompactionReminder {
    pub(super) fn remind_if_due(&mut self, shared: &Shared) {
        let bytes = shared.counters.disk_bytes.load(Ordering::Relaxed);
        let is_due = |(reminded_at, bytes_before): (Instant, u64)| {
            reminded_at.elapsed() >= REMINDER_INTERVAL || bytes.abs_diff(bytes_before) >= REMINDER_BYTES
        };
        if shared.folder.room.is_full() && self.last.is_none_or(is_due) {
            self.last = Some((Instant::now(), bytes));
            // The request names no task, and only wakes the thread.
            shared.tasks.request(|_| ());
        }
    }
}

#[cfg(test)]
mod tests {
    use sorcha_peer_cursors::failover::{CursorIdentity, CursorReplica};

    use super::*;
    use crate::room::MIB;
    use crate::tests::parts::{folder_with_room, store_without_threads};

    #[test]
    fn a_full_disk_refuses_all_changes_of_cursors_but_deletions() {
        let (_directory, mut shared) = store_without_threads(0);
        shared.folder = folder_with_room(shared.folder.path(), 0);
        let identity = CursorIdentity::default();
        let requests =
            [(identity, 8 << 20), (identity.deleted(), 1), (identity, 1)].map(|(identity, bytes)| {
                let change = Box::new(CursorReplica::empty(identity).into());
                Request { operation: WriteOperation::ChangeCursor("c".repeat(bytes), change), reply: None }
            });
        assert!(find_refusals(&shared, &requests).iter().map(Option::is_some).eq([true, false, true]));
    }

    #[test]
    fn a_full_disk_asks_for_a_compaction_once_enough_is_written() {
        let (_directory, mut shared) = store_without_threads(0);
        // No time elapses since an instant in the future.
        let mut reminder = CompactionReminder { last: Some((Instant::now() + Duration::from_secs(3600), 0)) };
        for (room_bytes, written, requests) in [(MIB, MIB, 0), (0, MIB / 4 - 1, 0), (0, MIB / 4, 1)] {
            shared.folder = folder_with_room(shared.folder.path(), room_bytes);
            shared.counters.disk_bytes.store(written, Ordering::Relaxed);
            reminder.remind_if_due(&shared);
            assert_eq!(shared.tasks.take(Instant::now()).number, requests);
        }
    }
}
