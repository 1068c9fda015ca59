//! Copies an *old* store (of version 0.1.0) into a new store that is open. An old store is a database and a
//! *journal*, a write-ahead log with numbered groups of operations that the database may lack.
//!
//! Everything goes through the new store's writer thread. `copy_transactions` copies the transactions to
//! their old positions. `copy_state` then copies the rest of the database, and replays the journal.

use std::path::Path;
use std::sync::Arc;

use roaring::RoaringTreemap;
use sorcha_peer_core::event::StoreFault;
use sorcha_peer_core::types::TxId;

use super::old::OldStore;
use super::old::log_entry::OldTransaction;
use super::old::transactions::ReadPoint;
use crate::error::{OpenError, StoreError};
use crate::index::lookup::Search;
use crate::log::change::{Change, RemovedLabel, Summary};
use crate::log::record::{IdempotencyKey, Record, Transaction};
use crate::log::register_record::RegisterRecord;
use crate::operation::{Outcome, WriteOperation};
use crate::queue::GROUP_BYTES_MAX;
use crate::report::FaultKind;
use crate::room::MIB;
use crate::shared::Shared;
use crate::state::cursors::read_state;

/// The most records that are sent to the writer as one operation, and the most operations in flight.
const GROUP_RECORDS: usize = 2048;
/// An upper bound on the transactions in one group of an old journal.
const JOURNAL_GROUP_TRANSACTIONS_MAX: u64 = 8192;
/// An upper bound on the groups that an old journal had room for.
const LOST_GROUPS_MAX: u64 = 65_536;
/// The lifetime of idempotency keys during an import, so long that none expires. This is the most that
/// `retention.idempotencyKeys` allows; the next start sets the real lifetime.
const KEY_AGE_MS: u64 = 365 * 24 * 60 * 60 * 1000;

/// Disk space for what is written after the idempotency keys, such as cursors and snapshots (guess).
const STATE_BYTES: u64 = 4 * MIB;

/// Estimates the disk space for what is copied after the database's transactions: idempotency keys, state
/// and journal. An index that would leave less space free is postponed until the old store is deleted.
pub(super) fn estimate_rest_bytes(old: &OldStore) -> u64 {
    let journal = old.journal.iter().flat_map(|group| group.operations.iter().flatten());
    let journal_bytes: usize = journal.map(WriteOperation::bytes).sum();
    old.state.keys * IdempotencyKey::RECORD_BYTES + STATE_BYTES.max(journal_bytes as u64)
}

/// Sends operations to the writer thread, and continues to read the old store while that thread writes.
pub(super) struct Copier<'a> {
    shared: &'a Shared,
    directory: &'a Path,
    /// The records that are not sent yet.
    records: Vec<Record>,
    /// The size of the bodies in `records`.
    bytes: usize,
    /// For each sent operation, a function that waits for its result.
    in_flight: Vec<Box<dyn FnOnce() -> Result<Outcome, StoreFault>>>,
}

impl<'a> Copier<'a> {
    pub(super) fn new(shared: &'a Shared, directory: &'a Path) -> Self {
        Self { shared, directory, records: Vec::new(), bytes: 0, in_flight: Vec::new() }
    }

    /// Waits for the sent operations. A refusal is not an error: the writer refuses only those operations of
    /// the journal that version 0.1.0 has refused too.
    fn wait(&mut self) -> Result<(), OpenError> {
        let failure = self
            .in_flight
            .drain(..)
            .filter_map(|outcome| outcome().err())
            .find(|fault| !matches!(fault, StoreFault::Refused(_)));
        failure.map_or(Ok(()), |fault| Err(StoreError::Refused(fault).to_open_error(self.directory)))
    }

    /// Waits for the earlier operations, and then sends these without waiting for the last of them.
    fn send(&mut self, operations: impl IntoIterator<Item = WriteOperation>) -> Result<(), OpenError> {
        self.wait()?;
        for operation in operations {
            if self.in_flight.len() == GROUP_RECORDS {
                self.wait()?;
            }
            self.in_flight.push(Box::new(self.shared.push_for_thread(operation)));
        }
        Ok(())
    }

    fn send_records(&mut self) -> Result<(), OpenError> {
        let records = std::mem::take(&mut self.records);
        self.bytes = 0;
        self.send([WriteOperation::Append(records)])
    }

    fn add(&mut self, record: Record, bytes: usize) -> Result<(), OpenError> {
        self.records.push(record);
        self.bytes += bytes;
        if self.records.len() >= GROUP_RECORDS || self.bytes >= GROUP_BYTES_MAX {
            self.send_records()
        } else {
            Ok(())
        }
    }

    /// Writes a change after all earlier records, and waits for it.
    fn write(&mut self, change: Change) -> Result<(), OpenError> {
        self.records.push(Record::Change(change));
        self.send_records()?;
        self.wait()
    }

    /// Copies the transactions that the new store lacks, and the idempotency keys. May be repeated after a
    /// kill. `on_transaction` gets the number copied so far, and whether damage has been found.
    pub(super) fn copy_transactions(
        &mut self,
        old: &mut OldStore,
        mut on_transaction: impl FnMut(u64, bool) -> Result<(), OpenError>,
    ) -> Result<(), OpenError> {
        self.write(Change::Restore(Box::new(Summary { key_age_ms: KEY_AGE_MS, ..Summary::default() })))?;
        // An interrupted import continues after the last transaction that the new store already has.
        let copied = self.shared.contents.lock().state.positions.kept();
        let mut count = copied.len();
        let start = ReadPoint { after: copied.max().unwrap_or(0), count };
        old.visit_transactions(start, |transaction, placement, has_damage| {
            let OldTransaction { position, envelope, body, received } = transaction;
            count += 1;
            on_transaction(count, has_damage)?;
            // This transaction was already copied to an earlier position. The writer must have stored that
            // record before it can move the transaction here.
            if placement.moved_from.is_some() {
                self.send_records()?;
            }
            let bytes = body.bytes().len();
            let copy = Transaction { position, envelope, received, body: body.into(), placement, key: None };
            self.add(Record::Transaction(copy), bytes)
        })?;
        // Record the positions whose transactions could not be read.
        self.write(Change::Lose((&old.findings.lost).into()))?;
        // The key of a lost transaction is dropped, so that a retry submits it again.
        let has_loss = old.findings.lost_count() > 0
            && old.findings.faults.iter().any(|fault| fault.kind == FaultKind::Database);
        let mut rest_bytes = estimate_rest_bytes(old);
        old.visit_keys(|key| {
            rest_bytes = rest_bytes.saturating_sub(IdempotencyKey::RECORD_BYTES).max(STATE_BYTES);
            // The indices must leave enough disk space for what is still to be copied.
            self.shared.folder.room.keep_for_import(rest_bytes);
            let is_lost = has_loss && !self.is_stored(&key.id);
            if is_lost { Ok(()) } else { self.add(Record::IdempotencyKey(key), 0) }
        })
    }

    /// Whether the new store has this transaction. A failed read counts as false.
    fn is_stored(&self, id: &TxId) -> bool {
        let found = self.shared.read(|| self.shared.find(id, Search::All));
        matches!(found, Ok(Some(_)))
    }

    /// Copies the rest of the database, and applies the journal.
    pub(super) fn copy_state(&mut self, old: &mut OldStore) -> Result<(), OpenError> {
        let state = std::mem::take(&mut old.state);
        let kept = self.shared.contents.lock().state.positions.kept();
        let mut summary = state.summary;
        // At each start of the peer, positions jump over `last + 1..=head`. A repair by version 0.1.0 may
        // have recorded false starts, so keep only those that jump over no transaction.
        summary.starts.retain(|head, last| *last < *head && kept.range_cardinality(*last + 1..=*head) == 0);
        self.write(Change::Restore(Box::new(summary)))?;
        self.send(state.cursors.into_iter().map(|cursor| WriteOperation::Acknowledge {
            state: read_state(cursor.position, &cursor.ahead),
            name: cursor.name,
            filter: cursor.filter,
        }))?;
        self.send(state.peers.into_iter().map(|record| WriteOperation::SaveRecord(Arc::new(record))))?;
        // Saving a register also hides the transactions that it does not allow. The scan of a damaged
        // database may have found such transactions on outdated pages.
        let updates = state.registers.iter().filter_map(RegisterRecord::to_update);
        self.send(
            updates.map(|update| WriteOperation::SaveRegister { update: Arc::new(update), own: None }),
        )?;
        self.replay_journal(old, state.group)
    }

    /// Applies the groups of the journal. `last_intact` is the number of the last group that the database
    /// has.
    fn replay_journal(&mut self, old: &mut OldStore, mut last_intact: u64) -> Result<(), OpenError> {
        let has_heads = old.journal.iter().any(|group| group.head.is_some());

        for group in std::mem::take(&mut old.journal) {
            self.wait()?;
            // Subscribers may have acknowledged the positions of a lost group, so these must be skipped.
            // `group.head` is the last position before this group. If the journal is too old to record it,
            // assume that each lost group was full.
            let lost_groups =
                if has_heads { 0 } else { (group.number - last_intact - 1).min(LOST_GROUPS_MAX) };
            // A damaged group counts as lost when the next group is applied.
            last_intact = if group.is_intact { group.number } else { group.number - 1 };
            let head = group.head.unwrap_or(self.head() + lost_groups * JOURNAL_GROUP_TRANSACTIONS_MAX);
            if head > self.head() {
                self.skip_to(head)?;
            }
            let mut intact = Vec::new();
            for operation in group.operations {
                if let Some(operation) = operation {
                    intact.push(operation);
                    continue;
                }
                // The damaged operation may have been a transaction, so the next position counts as lost.
                self.send(std::mem::take(&mut intact))?;
                self.wait()?;
                let position = self.head() + 1;
                old.findings.add_unreadable(position, None);
                self.write(Change::Lose((&RoaringTreemap::from_iter([position])).into()))?;
            }
            self.send(intact)?;
        }
        self.wait()
    }

    fn head(&self) -> u64 {
        *self.shared.head.borrow()
    }

    /// Continues after positions whose groups are missing in the journal.
    fn skip_to(&mut self, head: u64) -> Result<(), OpenError> {
        // A `RemovedLabel` without an origin says that any transaction up to `head` may have been removed, so
        // subscribers are told of a gap.
        let removed_labels = vec![RemovedLabel { position: head, ..RemovedLabel::default() }];
        self.write(Change::Restore(Box::new(Summary { head, removed_labels, ..Summary::default() })))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::folder::Folder;
    use crate::import::old::journal::JournalGroup;
    use crate::import::old::schema::DATABASE_FILE;
    use crate::import::old::tables::OldState;
    use crate::open::{Settings, open_folder};
    use crate::tests::parts::store_without_threads;

    /// An old store without content, for the test to fill.
    fn open_empty_store() -> OldStore {
        let directory = tempfile::tempdir().expect("a directory");
        std::fs::write(directory.path().join(DATABASE_FILE), "").expect("written");
        let mut old = OldStore::open(directory.path()).expect("readable").expect("an old store");
        old.state = OldState::default();
        old
    }

    #[test]
    fn each_key_adds_its_record_to_the_room_for_the_rest() {
        let mut old = open_empty_store();
        old.state.keys = 3;
        assert_eq!(estimate_rest_bytes(&old), 4 * MIB + 3 * IdempotencyKey::RECORD_BYTES);
    }

    #[test]
    fn records_are_sent_once_they_fill_a_group() {
        let (directory, shared) = store_without_threads(0);
        for (count, bytes) in [(GROUP_RECORDS, 0), (2, GROUP_BYTES_MAX / 2)] {
            let mut copier = Copier::new(&shared, directory.path());
            for added in 1..=count {
                copier.add(Record::Change(Change::AcceptExpired(1)), bytes).expect("added");
                assert_eq!(copier.in_flight.len(), usize::from(added == count));
            }
        }
    }

    #[test]
    fn a_full_disk_ends_an_import_and_a_refused_operation_does_not() {
        let (directory, shared) = store_without_threads(0);
        for (fault, in_flight) in
            [(StoreFault::Full(String::new()), None), (StoreFault::Refused(String::new()), Some(2))]
        {
            let mut copier = Copier::new(&shared, directory.path());
            copier.in_flight.push(Box::new(move || Err(fault)));
            let sent = copier.send([WriteOperation::Seal, WriteOperation::Seal]);
            assert_eq!(sent.is_ok().then_some(copier.in_flight.len()), in_flight);
        }
    }

    #[test]
    fn an_import_skips_the_positions_of_lost_groups_and_keeps_only_plausible_starts() {
        let group =
            |number, head, is_intact| JournalGroup { number, head, operations: Vec::new(), is_intact };
        for (journal, head) in [
            (vec![group(11, None, true), group(12, None, true)], 30),
            (vec![group(13, None, true)], 30 + 2 * JOURNAL_GROUP_TRANSACTIONS_MAX),
            (vec![group(11, None, false), group(12, None, true)], 30 + JOURNAL_GROUP_TRANSACTIONS_MAX),
            (vec![group(13, Some(40), true), group(15, None, true)], 40),
            (vec![JournalGroup { operations: vec![None], ..group(11, None, false) }], 31),
        ] {
            let (directory, closed) = store_without_threads(3);
            let mut old = open_empty_store();
            let folder = Folder::new(closed.folder.path().to_owned(), MIB, None);
            let (shared, _) = open_folder(folder, &Settings::default(), None).expect("the store opens");
            old.state.group = 10;
            old.journal = journal;
            old.state.summary =
                Summary { head: 30, starts: [(2, 1), (9, 3), (20, 20)].into(), ..Summary::default() };
            Copier::new(&shared, directory.path()).copy_state(&mut old).expect("copied");
            shared.close();
            let contents = shared.contents.lock();
            assert_eq!(contents.state.positions.head, head);
            assert_eq!(contents.state.positions.unassigned((1, head)).collect::<Vec<_>>(), [(4, 9)]);
        }
    }
}
