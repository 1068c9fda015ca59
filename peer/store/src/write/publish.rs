//! Makes a group visible once it is durable: applies its records to the store's state and indices, and wakes
//! the subscribers.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::appender::Written;
use super::group::Group;
use crate::contents::Contents;
use crate::log::change::Change;
use crate::log::record::Record;
use crate::shared::Shared;

pub(super) fn publish(shared: &Shared, group: &Group, written: &Written) {
    let mut contents = shared.contents.lock();
    let head_before = contents.state.positions.head;
    let missing_before = contents.state.losses.missing.len();
    apply(shared, group, &mut contents, written);
    let missing = &contents.state.losses.missing;
    if missing.len() < missing_before {
        // Wake the readers that wait for these lost transactions.
        shared.damage.note_returned(missing_before - missing.len(), missing);
    }
    let have_all_returned = missing_before > 0 && missing.is_empty() && !written.entries.is_empty();
    update_recent_log(shared, group, head_before);
    let head = contents.state.positions.head;
    drop(contents);
    if have_all_returned {
        tracing::info!("every damaged transaction that was known to be missing is restored");
    }
    shared.counters.disk_bytes.fetch_add(written.bytes, Ordering::Relaxed);
    shared.counters.removed.fetch_add(group.index.expired, Ordering::Relaxed);
    // Subscriptions also deliver erasures, so an erasure wakes them even if the head has not moved.
    // An erasure closes its group, so other groups need not be searched.
    let has_erasure = group.is_closed
        && group.records.iter().any(|record| matches!(record, Record::Change(Change::SaveErasure(_))));
    shared.head.send_if_modified(|known| {
        let has_moved = *known != head;
        *known = head;
        has_moved || has_erasure
    });
    if !group.index.unindexed.is_empty() {
        narrow_oldest_open(shared, group);
        // Wake the maintenance thread, which schedules the compaction of the removed records.
        shared.tasks.request(|_| ());
    }
}

/// Applies the records to the state, to the open segment's index, and to the lookup.
fn apply(shared: &Shared, group: &Group, contents: &mut Contents, written: &Written) {
    group.index.unindexed.iter().for_each(|entry| contents.unindex(entry));
    group.index.set_aside.iter().for_each(|entry| contents.index_as_set_aside(entry));
    for (register, oldest) in &group.index.oldest_private {
        contents.private.set_oldest(*register, *oldest);
    }
    let segment = Arc::clone(&contents.open_segment);
    let part_entries = shared.limits.part_entries;
    let mut entries = written.entries.iter();
    let mut keys = Vec::new();
    let mut last_certificate = None;
    for record in &group.records {
        match record {
            Record::Transaction(transaction) => {
                let placement = transaction.placement;
                let certificate = transaction.envelope.certificate();
                contents.state.add_transaction(transaction.position, placement);
                let entry = entries.next().expect("each transaction was written");
                contents.index(entry.clone(), placement.visibility(), part_entries);
                if last_certificate.replace(certificate) != Some(certificate) {
                    contents.view.last_entries(&segment, part_entries).add_certificate(certificate);
                }
                keys.extend(transaction.idempotency_key());
            }
            Record::IdempotencyKey(key) => keys.push(*key),
            Record::Change(change) => contents.state.apply(change),
        }
    }
    let last = contents.view.last_entries(&segment, part_entries);
    last.change_bytes += written.change_bytes;
    last.keys.extend(&keys);
    let ids = written.entries.iter().map(|entry| (entry.row.key.id, entry.row.position));
    shared.lookup().add(segment.name.number, ids, keys.into_iter());
}

/// Adds the new transactions to the cache from which subscribers read the end of the log. Clears the
/// cache instead if the group may have changed earlier transactions, or if there is no subscriber.
fn update_recent_log(shared: &Shared, group: &Group, head_before: u64) {
    let mut recent = shared.recent.lock();
    let only_appends =
        group.index.unindexed.is_empty() && group.index.set_aside.is_empty() && !group.is_closed;
    if !only_appends || shared.head.receiver_count() == 0 {
        return recent.clear();
    }
    for record in &group.records {
        if let Record::Transaction(transaction) = record
            && transaction.position > head_before
            && !transaction.placement.is_set_aside
        {
            recent.push(transaction.clone().into());
        }
    }
}

/// Updates the oldest publication time of each part of the index from which the group has removed an
/// open transaction. If the index cannot be read, the old time stays, which is still a lower bound.
fn narrow_oldest_open(shared: &Shared, group: &Group) {
    let open = group.index.unindexed.iter().filter(|entry| entry.private_register().is_none());
    let Some(removed_until) = open.map(|entry| entry.row.key.published).max() else { return };
    for (part, oldest) in shared.view().find_oldest_open(removed_until).unwrap_or_default() {
        shared.contents.lock().view.set_oldest_open(&part, oldest);
    }
}
