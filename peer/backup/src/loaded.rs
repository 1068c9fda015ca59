//! A series with its journal and its latest checkpoint. It knows what the writer has acknowledged, and which
//! of those records are lost.

use std::collections::BTreeSet;

use sorcha_cli::Failure;
use sorcha_proto::v1::{BackupCheckpoint, BackupJournalEntry, BackupReceipt};

use crate::catalog::{Series, Stretch};
use crate::journal::Journal;
use crate::names::{ObjectName, RecordKind, SeriesName};
use crate::objects::Repository;

/// Checkpoints and receipts that stay, in case the latest is damaged or is that of a slower writer.
const CHECKPOINTS_KEPT: usize = 3;
/// The journal is merged once it has so many entries. Guess: few requests to read it, and a rare rewrite.
const JOURNAL_ENTRIES_MAX: usize = 12;

/// A series with all of its content except the transactions.
#[derive(Debug, Default)]
pub(crate) struct LoadedSeries {
    pub(crate) series: Series,
    pub(crate) journal: Journal,
    /// The latest sound checkpoint, or the default if there is none.
    pub(crate) checkpoint: BackupCheckpoint,
    /// What the latest checkpoints and receipts acknowledge together.
    acknowledged: BackupReceipt,
}

impl LoadedSeries {
    /// A series without objects.
    pub(crate) fn new(name: SeriesName) -> Self {
        Self { series: Series::new(name), ..Self::default() }
    }

    /// The time of its latest checkpoint, or else of its start.
    pub(crate) fn changed_unix_ms(&self) -> u64 {
        self.checkpoint.written_unix_ms.max(self.series.name.started_unix_ms)
    }

    /// Reads the records of a listed series.
    pub(crate) async fn read(repository: &Repository, mut series: Series) -> Result<Self, Failure> {
        let receipts: Vec<BackupReceipt> =
            series.read_latest(repository, RecordKind::Receipt, CHECKPOINTS_KEPT).await?;
        let checkpoints: Vec<BackupCheckpoint> =
            series.read_latest(repository, RecordKind::Checkpoint, CHECKPOINTS_KEPT).await?;
        let journal = Journal::read(repository, &mut series).await?;
        // The slower of two writers writes the latest checkpoint, although it may have acknowledged less.
        let mut acknowledged = BackupReceipt::default();
        let of_checkpoints = checkpoints.iter().map(|it| (it.position, &it.journal_ids));
        for (position, ids) in receipts.iter().map(|it| (it.position, &it.journal_ids)).chain(of_checkpoints)
        {
            acknowledged.position = acknowledged.position.max(position);
            acknowledged.journal_ids.extend(ids);
        }
        let checkpoint = checkpoints.into_iter().next().unwrap_or_default();
        if checkpoint.journal_ids.is_empty() {
            // Older checkpoints have only the number of journal entries. If some are lost, the checkpoint's
            // time stands in for their ids.
            let later = journal.count_written_after(checkpoint.written_unix_ms);
            let present = series.records(RecordKind::Journal).len().saturating_sub(later) as u64;
            acknowledged
                .journal_ids
                .extend((present < checkpoint.journal_entries).then_some(checkpoint.written_unix_ms));
        }
        Ok(Self { series, journal, checkpoint, acknowledged })
    }

    /// The position up to which the writer has acknowledged the packs, even if that checkpoint is lost.
    pub(crate) fn acknowledged_position(&self) -> u64 {
        self.acknowledged.position
    }

    fn latest_number(&self, kind: RecordKind) -> Option<u64> {
        self.series.records(kind).last().map(|record| record.number)
    }

    /// Whether the series has a sound checkpoint.
    pub(crate) fn has_checkpoint(&self) -> bool {
        self.latest_number(RecordKind::Checkpoint).is_some()
    }

    /// The number of the latest checkpoint, if that checkpoint is damaged or only its receipt is left.
    pub(crate) fn lost_checkpoint(&self) -> Option<u64> {
        let numbers = self.series.all_objects().filter_map(|object| match object {
            ObjectName::Record(record)
                if matches!(record.kind, RecordKind::Checkpoint | RecordKind::Receipt) =>
            {
                Some(record.number)
            }
            _ => None,
        });
        numbers.max().filter(|number| Some(*number) > self.latest_number(RecordKind::Checkpoint))
    }

    /// The words with which the journal accepts the loss of the latest checkpoint, if it is lost.
    pub(crate) fn describe_lost_checkpoint(&self) -> Option<String> {
        self.lost_checkpoint().map(|number| format!("checkpoint {number}"))
    }

    /// The ids of the acknowledged journal entries that are missing or damaged.
    pub(crate) fn lost_entries(&self) -> BTreeSet<u64> {
        self.acknowledged.journal_ids.iter().copied().filter(|id| !self.journal.has_entry(*id)).collect()
    }

    /// The acknowledged positions whose packs are missing. Without a checkpoint, any pack may have been
    /// acknowledged.
    pub(crate) fn lost_positions(&self) -> Vec<Stretch> {
        let assumed = if self.has_checkpoint() { 0 } else { self.series.last_position() };
        self.series.missing(self.acknowledged.position.max(assumed))
    }

    /// Whether the series is complete without these objects, and none of them is newer than the objects that
    /// it has.
    pub(crate) fn supersedes(&self, objects: &[ObjectName]) -> bool {
        let kinds = [RecordKind::Checkpoint, RecordKind::Journal, RecordKind::Expiry, RecordKind::Admission];
        let last_number = kinds.into_iter().filter_map(|kind| self.latest_number(kind)).max();
        let last_checkpoint = self.latest_number(RecordKind::Checkpoint);
        let last_position = self.series.last_position();
        let is_old = |object: &ObjectName| match object {
            ObjectName::Pack(pack) => pack.until <= last_position,
            ObjectName::Record(record) if record.kind == RecordKind::Checkpoint => {
                Some(record.number) <= last_checkpoint
            }
            ObjectName::Record(record) => Some(record.number) <= last_number,
        };
        self.has_checkpoint()
            && self.lost_entries().is_empty()
            && self.lost_positions().is_empty()
            && objects.iter().all(is_old)
    }

    /// Writes a journal entry, unless it is empty.
    pub(crate) async fn append(
        &mut self,
        repository: &Repository,
        entry: BackupJournalEntry,
        now_unix_ms: u64,
    ) -> Result<(), Failure> {
        if entry == BackupJournalEntry::default() {
            return Ok(());
        }
        // A merged entry sorts directly after its parts, so that it does not override what a second writer
        // has added since.
        let number_min = if entry.merged_objects.is_empty() { now_unix_ms } else { 0 };
        let entry =
            BackupJournalEntry { id: self.journal.choose_id(&entry), written_unix_ms: now_unix_ms, ..entry };
        self.series.write_record(repository, RecordKind::Journal, &entry, number_min).await?;
        self.journal.apply(entry);
        Ok(())
    }

    /// Writes a long journal as one entry. The other entries become needless with the next checkpoint.
    pub(crate) async fn merge_journal(
        &mut self,
        repository: &Repository,
        now_unix_ms: u64,
    ) -> Result<(), Failure> {
        if self.journal.needed_ids().count() < JOURNAL_ENTRIES_MAX {
            return Ok(());
        }
        let merged = self.journal.merge(&self.series.records(RecordKind::Journal));
        self.append(repository, merged, now_unix_ms).await
    }

    /// The entries that the next checkpoint lists. Lost entries stay in the list, so that no later run hides
    /// their loss.
    fn list_journal_ids(&self) -> Vec<u64> {
        self.journal.needed_ids().chain(self.lost_entries()).collect()
    }

    /// Whether the journal has changed since the latest checkpoint, or that checkpoint or its receipt is
    /// missing.
    pub(crate) fn needs_checkpoint(&self) -> bool {
        self.checkpoint.journal_ids != self.list_journal_ids()
            || self.lost_checkpoint().is_some()
            || self.latest_number(RecordKind::Receipt) != self.latest_number(RecordKind::Checkpoint)
    }

    /// Adds the time and the journal's entries to a checkpoint, and writes the checkpoint and then its
    /// receipt.
    pub(crate) async fn write_checkpoint(
        &mut self,
        repository: &Repository,
        checkpoint: BackupCheckpoint,
        now_unix_ms: u64,
    ) -> Result<(), Failure> {
        let receipt = BackupReceipt { position: checkpoint.position, journal_ids: self.list_journal_ids() };
        let checkpoint = BackupCheckpoint {
            written_unix_ms: now_unix_ms,
            journal_entries: receipt.journal_ids.len() as u64,
            journal_ids: receipt.journal_ids.clone(),
            ..checkpoint
        };
        let number_min = self.lost_checkpoint().map_or(0, |lost| lost.saturating_add(1)).max(now_unix_ms);
        let name =
            self.series.write_record(repository, RecordKind::Checkpoint, &checkpoint, number_min).await?;
        self.checkpoint = checkpoint;
        self.acknowledged = receipt;
        self.series
            .write_numbered_record(repository, RecordKind::Receipt, name.number, &self.acknowledged)
            .await?;
        Ok(())
    }

    /// Whether a restore lacks nothing without this damaged object, or an administrator has accepted its
    /// loss.
    pub(crate) fn can_spare(&self, damaged: &ObjectName) -> bool {
        match damaged {
            ObjectName::Pack(pack) => {
                let is_accepted = self.journal.accepted_losses.contains(&damaged.to_string());
                self.series.has_replaced(pack)
                    || is_accepted && self.series.incomplete((pack.after, pack.until)).is_empty()
            }
            ObjectName::Record(record) => match record.kind {
                RecordKind::Journal => self.lost_entries().is_empty(),
                RecordKind::Checkpoint => self.describe_lost_checkpoint().is_none_or(|words| {
                    Some(record.number) <= self.latest_number(RecordKind::Checkpoint)
                        || self.journal.accepted_losses.contains(&words)
                }),
                RecordKind::Receipt => Some(record.number) <= self.latest_number(RecordKind::Checkpoint),
                RecordKind::Expiry | RecordKind::Admission => true,
            },
        }
    }

    /// The objects that can be deleted without any loss, the oldest of each kind first.
    pub(crate) fn needless(&self) -> BTreeSet<ObjectName> {
        let Self { series, journal, checkpoint, .. } = self;
        // A record and its replacement have the same number, so both are kept.
        let oldest_kept = |kind| {
            series.records(kind).iter().nth_back(CHECKPOINTS_KEPT - 1).map_or(0, |record| record.number)
        };
        let first_checkpoint = oldest_kept(RecordKind::Checkpoint);
        let first_receipt = oldest_kept(RecordKind::Receipt);
        let is_merge_acknowledged = !checkpoint.journal_ids.is_empty()
            && checkpoint.journal_ids.iter().all(|id| !journal.has_replaced(*id));
        let replaced = series.objects().filter(|object| match object {
            ObjectName::Pack(pack) => pack.is_partial && series.has_replaced(pack),
            ObjectName::Record(record) => match record.kind {
                RecordKind::Journal => is_merge_acknowledged && journal.has_merged(record),
                RecordKind::Checkpoint => record.number < first_checkpoint,
                RecordKind::Receipt => record.number < first_receipt,
                RecordKind::Expiry | RecordKind::Admission => false,
            },
        });
        replaced.chain(series.damaged.keys().copied().filter(|object| self.can_spare(object))).collect()
    }

    /// All objects, in an order of deletion in which an interruption leaves no gap, and no body without its
    /// erasure.
    pub(crate) fn deletion_order(&self) -> Vec<ObjectName> {
        let mut objects: Vec<ObjectName> = self.series.all_objects().collect();
        objects.sort_by_key(|object| match object {
            ObjectName::Record(record) => match record.kind {
                RecordKind::Receipt | RecordKind::Expiry => (0, record.number),
                RecordKind::Checkpoint => (1, record.number),
                RecordKind::Journal => (3, record.number),
                RecordKind::Admission => (4, record.number),
            },
            ObjectName::Pack(pack) => (2, u64::MAX - pack.until),
        });
        objects
    }
}
