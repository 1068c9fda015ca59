//! One run of the writer: it copies what the series of its peer lacks, acknowledges that with a checkpoint, and then deletes what is due.
//!
//! The writer keeps no state of its own. A listing says which positions the packs cover, so it continues after a kill, and writes a pack
//! again that is missing or cut short.

mod copy;
mod erase;
mod expire;

use std::time::{Duration, Instant};

use sorcha_cli::Failure;
use sorcha_cli::text::now_unix_ms;
use sorcha_client::Client;
use sorcha_proto::v1::read_records_request::Kind;
use sorcha_proto::v1::{BackupCheckpoint, BackupJournalEntry, BackupReport, BackupSource, FinishedRestore};

pub(crate) use self::copy::Copied;
use self::copy::Positions;
use self::erase::ErasureUpkeep;
use crate::calls::{describe, read_records};
use crate::catalog::{Series, list_series};
use crate::journal::{ErasedIds, Journal};
use crate::location::Location;
use crate::names::{ObjectName, RecordKind, SeriesName};
use crate::options::DeletionArgs;

/// How often a writer that follows lists the location again, which finds objects that were deleted or cut short since.
const LISTING_INTERVAL: Duration = Duration::from_secs(3600);
/// Checkpoints that stay, in case the latest is damaged.
const CHECKPOINTS_KEPT: usize = 3;

/// Writes the series of one peer's store. After an error a new one must be opened.
pub(crate) struct Writer {
    location: Location,
    series: Series,
    journal: Journal,
    /// The latest one that is whole.
    checkpoint: BackupCheckpoint,
    opened: Instant,
    /// The page of the peer's erasures that comes next.
    erasures_page: String,
    erasures: ErasureUpkeep,
    last_expiry: Option<Instant>,
    is_pruned: bool,
}

impl Writer {
    /// Continues the series of the peer's present store, or begins one.
    pub(crate) async fn open(location: Location, client: &Client) -> Result<Self, Failure> {
        let source = describe(client, 0).await?;
        location.prepare_for_writing().await?;
        let mut all = list_series(&location).await?;
        let started =
            all.last().map_or(0, |last| last.name.started_unix_ms.saturating_add(1)).max(now_unix_ms());
        let (mut own, mut elsewhere) = (None, Vec::new());
        while let Some(mut series) = all.pop() {
            if own.is_none() && series.name.is_of(&source.uri) {
                let last = series.read_checkpoint(&location).await?.unwrap_or_default();
                if describe(client, series.last_position().max(last.position)).await?.knows_position {
                    own = Some((series, last));
                    continue;
                }
            }
            elsewhere.push(Journal::read(&location, &mut series).await?.erasures);
        }
        let new =
            || (Series::new(SeriesName::new(&source.uri, started, source.head)), BackupCheckpoint::default());
        let (mut series, checkpoint) = own.unwrap_or_else(new);
        let mut journal = Journal::read(&location, &mut series).await?;
        // The peer may never get an erasure again that an earlier store of it had.
        elsewhere.into_iter().flatten().for_each(|(mark, erasure)| journal.adopt(mark, erasure));
        Ok(Self {
            journal,
            location,
            series,
            checkpoint,
            opened: Instant::now(),
            erasures_page: String::new(),
            erasures: ErasureUpkeep::default(),
            last_expiry: None,
            is_pruned: false,
        })
    }

    fn last_position(&self) -> u64 {
        self.series.last_position().max(self.checkpoint.position)
    }

    /// Whether another run may use this writer: the peer has the same store, and the location still has the series.
    pub(crate) async fn is_current(&self, client: &Client) -> Result<bool, Failure> {
        let source = describe(client, self.last_position()).await?;
        let Some(latest) = self.series.records(RecordKind::Checkpoint).pop() else { return Ok(false) };
        Ok(self.opened.elapsed() < LISTING_INTERVAL
            && source.knows_position
            && self.series.name.is_of(&source.uri)
            && self.location.read(self.series.name.path_of(&ObjectName::Record(latest)), 1).await?.is_some())
    }

    /// Copies all that the peer holds now, and acknowledges it.
    pub(crate) async fn back_up(&mut self, client: &Client) -> Result<Copied, Failure> {
        let last = self.last_position();
        let source = describe(client, last).await?;
        // Declarations and roots first, without which no transaction can be restored.
        self.write_journal(client, &source).await?;
        let mut copied = copy::copy_missing(
            &self.location,
            &mut self.series,
            client,
            Positions { acknowledged: self.checkpoint.position, last, head: source.head },
        )
        .await?;
        if copied.new_transactions > 0 {
            // A transaction may have been erased before it was read.
            self.write_journal(client, &source).await?;
        }
        let checkpoint = BackupCheckpoint {
            written_unix_ms: self.checkpoint.written_unix_ms,
            uri: source.uri,
            position: self.last_position(),
            journal_entries: self.series.records(RecordKind::Journal).len() as u64,
            revocations: source.revocations,
            cursors: read_records(client, Kind::Cursors, String::new()).await?.cursors,
        };
        copied.changed = checkpoint != self.checkpoint || copied.new_bytes > 0;
        if copied.changed {
            self.checkpoint = BackupCheckpoint { written_unix_ms: now_unix_ms(), ..checkpoint };
            self.series.write_record(&self.location, RecordKind::Checkpoint, &self.checkpoint).await?;
        }
        Ok(copied)
    }

    /// Adds the roots, declarations and erasures to the journal that it lacks.
    async fn write_journal(&mut self, client: &Client, source: &BackupSource) -> Result<(), Failure> {
        let Self { location, series, journal, erasures_page, .. } = self;
        let roots = source.roots.iter().filter(|root| !journal.roots.contains(*root)).cloned().collect();
        journal
            .append(location, series, BackupJournalEntry { roots, ..BackupJournalEntry::default() })
            .await?;
        let mut page = String::new();
        loop {
            let mut read = read_records(client, Kind::Registers, page).await?;
            read.registers.retain(|register| journal.registers.get(&register.name) != Some(register));
            journal
                .append(
                    location,
                    series,
                    BackupJournalEntry { registers: read.registers, ..BackupJournalEntry::default() },
                )
                .await?;
            if read.next.is_empty() {
                break;
            }
            page = read.next;
        }
        loop {
            let mut read = read_records(client, Kind::Erasures, erasures_page.clone()).await?;
            read.erasures.retain(|signed| {
                sorcha_proto::erasure::from_proto(signed)
                    .is_ok_and(|it| journal.erasures.get(&it.mark()).is_none_or(|known| known.is_adopted))
            });
            journal
                .append(
                    location,
                    series,
                    BackupJournalEntry { erasures: read.erasures, ..BackupJournalEntry::default() },
                )
                .await?;
            if read.next.is_empty() {
                return Ok(());
            }
            *erasures_page = read.next;
        }
    }

    /// After [`Self::back_up`]: deletes objects that others have replaced, erased bodies, and expired transactions.
    pub(crate) async fn clean_up(&mut self, client: &Client, args: DeletionArgs) -> Result<(), Failure> {
        let Self { location, series, journal, .. } = self;
        if !std::mem::replace(&mut self.is_pruned, true) {
            let is_needless =
                |object: &ObjectName| !matches!(object, ObjectName::Pack(pack) if !series.has_replaced(pack));
            for damaged in series.damaged.keys().copied().filter(is_needless).collect::<Vec<_>>() {
                series.delete(location, damaged).await?;
            }
            let superseded =
                series.records(RecordKind::Checkpoint).into_iter().rev().skip(CHECKPOINTS_KEPT).rev();
            series.delete_all(location, superseded.map(ObjectName::Record).collect()).await?;
        }
        self.erasures.drop_due(location, series, journal, args.erasure_delay).await?;
        if let Some(retention) = args.retention
            && self.last_expiry.is_none_or(|last| last.elapsed() >= expire::interval(retention))
        {
            let erased = ErasedIds::of(journal.due_erasures(args.erasure_delay).map(|(_, erasure)| erasure));
            expire::apply_retention(location, series, client, retention, &erased).await?;
            self.last_expiry = Some(Instant::now());
        }
        Ok(())
    }

    /// Sets the fields of a report that describe the backup's content.
    pub(crate) fn describe_content(&self, report: &mut BackupReport) {
        let names = |is_member: bool| {
            self.journal
                .registers
                .values()
                .filter(move |it| it.member == is_member)
                .map(|it| it.name.clone())
                .collect()
        };
        (report.registers, report.lacking_registers) = (names(true), names(false));
        report.transactions = self.series.count_transactions();
        report.pending_erasures =
            self.journal.erasures.values().filter(|erasure| !erasure.is_dropped).count() as u64;
        report.locked_objects.clone_from(&self.erasures.locked);
    }

    /// The last restore with these options into the peer's present store.
    pub(crate) async fn find_restore(
        &self,
        client: &Client,
        options: &str,
    ) -> Result<Option<FinishedRestore>, Failure> {
        let Some(last) = self.journal.restore.as_ref().filter(|last| last.options == options) else {
            return Ok(None);
        };
        Ok(describe(client, last.position).await?.knows_position.then(|| last.clone()))
    }

    pub(crate) async fn record_restore(&mut self, restore: FinishedRestore) -> Result<(), Failure> {
        let entry = BackupJournalEntry { restore: Some(restore), ..BackupJournalEntry::default() };
        self.journal.append(&self.location, &mut self.series, entry).await
    }

    pub(crate) fn location(&self) -> &Location {
        &self.location
    }
}
