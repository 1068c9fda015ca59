//! What the journal of a series adds up to: roots, the latest declarations of each register, and erasures.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use sorcha_cli::Failure;
use sorcha_cli::text::now_unix_ms;
use sorcha_peer_core::envelope::Envelope;
use sorcha_proto::erasure;
use sorcha_proto::v1::{BackedUpRegister, BackupJournalEntry, FinishedRestore};
use sorcha_registers::{RegisterId, SignedErasure};

use crate::catalog::Series;
use crate::location::Location;
use crate::names::{ObjectName, RecordKind};
use crate::objects::read_object;

/// Entries that are read at a time.
const READS_MAX: usize = 8;

/// An erasure in a backup.
#[derive(Debug)]
pub(crate) struct JournalErasure {
    pub(crate) signed: SignedErasure,
    /// When the writer first saw it. The delay counts from here, because a stolen owner could date it back.
    pub(crate) seen_unix_ms: u64,
    /// Its bodies have left the backup.
    pub(crate) is_dropped: bool,
    /// Only the journal of another series has it.
    pub(crate) is_adopted: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Journal {
    /// DER.
    pub(crate) roots: BTreeSet<Bytes>,
    /// By full name.
    pub(crate) registers: BTreeMap<String, BackedUpRegister>,
    /// By mark.
    pub(crate) erasures: BTreeMap<u64, JournalErasure>,
    pub(crate) restore: Option<FinishedRestore>,
    /// Marks of the erasures that the writer of this series has dropped, adopted ones too.
    dropped: BTreeSet<u64>,
}

impl Journal {
    /// Reads all entries of a series. Damaged ones are noted there.
    pub(crate) async fn read(location: &Location, series: &mut Series) -> Result<Self, Failure> {
        let (mut journal, name) = (Self::default(), &series.name.clone());
        let read = async |object| Ok::<_, Failure>((object, read_object(location, name, object).await?));
        let objects = series.records(RecordKind::Journal).into_iter().map(ObjectName::Record);
        let mut entries = std::pin::pin!(stream::iter(objects).map(&read).buffered(READS_MAX));
        while let Some((object, entry)) = entries.try_next().await? {
            match entry {
                Ok(entry) => journal.apply(entry),
                Err(fault) => series.note_fault(object, fault),
            }
        }
        Ok(journal)
    }

    /// Writes an entry, unless it is empty.
    pub(crate) async fn append(
        &mut self,
        location: &Location,
        series: &mut Series,
        entry: BackupJournalEntry,
    ) -> Result<(), Failure> {
        if entry != BackupJournalEntry::default() {
            let entry = BackupJournalEntry { written_unix_ms: now_unix_ms(), ..entry };
            series.write_record(location, RecordKind::Journal, &entry).await?;
            self.apply(entry);
        }
        Ok(())
    }

    /// Adds an erasure of another series in memory, so that this writer drops its bodies too.
    pub(crate) fn adopt(&mut self, mark: u64, other: JournalErasure) {
        if let Some(own) = self.erasures.get_mut(&mark) {
            own.seen_unix_ms = own.seen_unix_ms.min(other.seen_unix_ms);
        } else if !other.is_dropped && !self.dropped.contains(&mark) {
            self.erasures.insert(mark, JournalErasure { is_adopted: true, ..other });
        }
    }

    /// The erasures whose delay has passed, and whose bodies are not dropped yet.
    pub(crate) fn due_erasures(&self, delay: Duration) -> impl Iterator<Item = (&u64, &JournalErasure)> {
        let seen_before = now_unix_ms().saturating_sub(delay.as_millis() as u64);
        self.erasures
            .iter()
            .filter(move |(_, erasure)| !erasure.is_dropped && erasure.seen_unix_ms <= seen_before)
    }

    fn apply(&mut self, entry: BackupJournalEntry) {
        let BackupJournalEntry { written_unix_ms, roots, registers, erasures, dropped, restore } = entry;
        self.roots.extend(roots);
        self.registers.extend(registers.into_iter().map(|register| (register.name.clone(), register)));
        for signed in erasures.iter().filter_map(|signed| erasure::from_proto(signed).ok()) {
            let mark = signed.mark();
            let new = JournalErasure {
                signed,
                seen_unix_ms: written_unix_ms,
                is_dropped: false,
                is_adopted: false,
            };
            self.erasures.entry(mark).or_insert(new).is_adopted = false;
        }
        for mark in dropped {
            self.erasures.entry(mark).and_modify(|erasure| erasure.is_dropped = true);
            self.dropped.insert(mark);
        }
        self.restore = restore.or(self.restore.take());
    }
}

/// The transactions that some erasures name.
#[derive(Debug, Default)]
pub(crate) struct ErasedIds(BTreeSet<([u8; 32], RegisterId)>);

impl ErasedIds {
    pub(crate) fn of<'a>(erasures: impl Iterator<Item = &'a JournalErasure>) -> Self {
        Self(
            erasures
                .flat_map(|it| it.signed.erasure.ids.iter().map(|id| (*id, it.signed.erasure.register)))
                .collect(),
        )
    }

    pub(crate) fn covers(&self, envelope: &Envelope) -> bool {
        envelope.header().private.is_some_and(|register| self.contains(register, envelope.id().as_bytes()))
    }

    pub(crate) fn contains(&self, register: RegisterId, id: &[u8; 32]) -> bool {
        self.0.contains(&(*id, register))
    }

    pub(crate) fn ids(&self) -> impl Iterator<Item = &[u8; 32]> {
        self.0.iter().map(|(id, _)| id)
    }
}
