//! What the journal of a series adds up to: roots, the roster, the latest declarations of each register, and
//! erasures.
//!
//! Each entry has an id, and a checkpoint lists the ids that it needs. The id is a hash of the entry's
//! content, so the loss of an entry ends if the writer copies the same content from the peer again.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use futures::future::try_join_all;
use prost::Message as _;
use sorcha_cli::Failure;
use sorcha_peer_core::envelope::Envelope;
use sorcha_proto::erasure;
use sorcha_proto::v1::{BackedUpRegister, BackupJournalEntry, FinishedRestore, Rollback};
use sorcha_registers::{RegisterId, SignedErasure};

use crate::catalog::Series;
use crate::names::{Checksum, ObjectName, RecordKind, RecordName};
use crate::objects::{Repository, read_object};

/// How `accepted_losses` names lost journal entries. Backups store these words, so they must stay.
pub(crate) const LOST_ENTRIES: &str = "objects in journal/";

/// Entries that are read at a time.
const READS_MAX: usize = 8;

/// An erasure in a backup.
#[derive(Debug)]
pub(crate) struct JournalErasure {
    pub(crate) signed: SignedErasure,
    /// When the writer first saw it. The delay counts from here, because a stolen owner could date it back.
    pub(crate) seen_unix_ms: u64,
}

/// The sum of a series' journal entries. `BackupJournalEntry` in `backup.proto` describes the fields.
#[derive(Debug, Default)]
pub(crate) struct Journal {
    /// DER.
    pub(crate) roots: BTreeSet<Bytes>,
    /// Empty unless `init` created the network.
    pub(crate) roster: Bytes,
    /// By full name.
    pub(crate) registers: BTreeMap<String, BackedUpRegister>,
    /// By mark.
    pub(crate) erasures: BTreeMap<u64, JournalErasure>,
    pub(crate) restore: Option<FinishedRestore>,
    /// By the time at which each was made.
    pub(crate) rollbacks: BTreeMap<u64, Rollback>,
    /// Marks of the erasures whose delay has passed, including those of other series.
    pub(crate) due: BTreeSet<u64>,
    pub(crate) known_series: BTreeSet<String>,
    pub(crate) expired_series: BTreeSet<String>,
    pub(crate) lost_series: BTreeSet<String>,
    pub(crate) accepted_losses: BTreeSet<String>,
    pub(crate) accepted_items: BTreeSet<u64>,
    /// Whether the loss of entries was accepted. Any definition of a register may then be missing or
    /// outdated.
    pub(crate) has_given_up_entries: bool,
    /// When each entry was written, by its id.
    written_unix_ms: BTreeMap<u64, u64>,
    replaced_ids: BTreeSet<u64>,
    merged_objects: BTreeSet<u64>,
}

fn hash_entry(entry: &BackupJournalEntry) -> u64 {
    Checksum::of(&BackupJournalEntry { written_unix_ms: 0, ..entry.clone() }.encode_to_vec()).short_hash()
}

impl Journal {
    /// Reads the entries of a series, except those that were merged into a later one. Damaged entries are
    /// noted in the series.
    pub(crate) async fn read(repository: &Repository, series: &mut Series) -> Result<Self, Failure> {
        let mut journal = Self::default();
        let mut newest_first = Vec::new();
        for names in series.records(RecordKind::Journal).rchunks(READS_MAX) {
            let objects: Vec<ObjectName> = names
                .iter()
                .rev()
                .filter(|name| !journal.has_merged(name))
                .copied()
                .map(ObjectName::Record)
                .collect();
            let reads: Vec<_> = objects
                .iter()
                .map(|object| read_object::<BackupJournalEntry>(repository, &series.name, *object))
                .collect();
            let reads = try_join_all(reads).await?;
            for (object, read) in objects.into_iter().zip(reads) {
                if let Some(entry) = series.note_read(object, read) {
                    journal.merged_objects.extend(&entry.merged_objects);
                    newest_first.push(entry);
                }
            }
        }
        for entry in newest_first.into_iter().rev() {
            journal.apply(entry);
        }
        Ok(journal)
    }

    /// Whether the entry with this id is there, or is no longer needed.
    pub(crate) fn has_entry(&self, id: u64) -> bool {
        self.written_unix_ms.contains_key(&id) || self.has_replaced(id)
    }

    /// Whether a later entry has taken the place of the entry with this id.
    pub(crate) fn has_replaced(&self, id: u64) -> bool {
        self.replaced_ids.contains(&id)
    }

    /// Whether a later entry has the content of this object.
    pub(crate) fn has_merged(&self, name: &RecordName) -> bool {
        self.merged_objects.contains(&name.checksum.short_hash())
    }

    /// The ids of the entries that no other entry replaces.
    pub(crate) fn needed_ids(&self) -> impl Iterator<Item = u64> {
        self.written_unix_ms.keys().copied().filter(|id| !self.has_replaced(*id))
    }

    /// Counts the entries that were written after this time.
    pub(crate) fn count_written_after(&self, unix_ms: u64) -> usize {
        self.written_unix_ms.values().filter(|written| **written > unix_ms).count()
    }

    /// Chooses the id of a new entry. An entry that repeats an earlier one gets an id of its own, because
    /// their order matters.
    pub(crate) fn choose_id(&self, entry: &BackupJournalEntry) -> u64 {
        let mut id = hash_entry(entry);
        while self.has_entry(id) {
            id = id.wrapping_add(1);
        }
        id
    }

    /// Returns one entry with the content of all entries, which are stored in `objects`.
    pub(crate) fn merge(&self, objects: &[RecordName]) -> BackupJournalEntry {
        BackupJournalEntry {
            roots: self.roots.iter().cloned().collect(),
            roster: self.roster.clone(),
            registers: self.registers.values().cloned().collect(),
            erasures: self.erasures.values().map(|known| erasure::to_proto(&known.signed)).collect(),
            erasures_seen_unix_ms: self.erasures.values().map(|known| known.seen_unix_ms).collect(),
            restore: self.restore.clone(),
            rollbacks: self.rollbacks.values().cloned().collect(),
            due: self.due.iter().copied().collect(),
            known_series: self.known_series.iter().cloned().collect(),
            expired_series: self.expired_series.iter().cloned().collect(),
            lost_series: self.lost_series.iter().cloned().collect(),
            accepted_losses: self.accepted_losses.iter().cloned().collect(),
            accepted_items: self.accepted_items.iter().copied().collect(),
            // The checkpoint of a second writer may still list an entry that was merged long ago.
            replaced_ids: self.needed_ids().chain(self.replaced_ids.iter().copied()).collect(),
            merged_objects: objects.iter().map(|name| name.checksum.short_hash()).collect(),
            ..BackupJournalEntry::default()
        }
    }

    /// Returns an entry that restarts the delay of each pending erasure that was seen by a clock that was
    /// ahead.
    pub(crate) fn redate_erasures(&self, now_unix_ms: u64) -> BackupJournalEntry {
        let mut entry = BackupJournalEntry::default();
        for (mark, known) in &self.erasures {
            if known.seen_unix_ms > now_unix_ms && !self.due.contains(mark) {
                entry.erasures.push(erasure::to_proto(&known.signed));
                entry.erasures_seen_unix_ms.push(now_unix_ms);
            }
        }
        entry
    }

    /// Adds an entry that is newer than all others.
    pub(crate) fn apply(&mut self, entry: BackupJournalEntry) {
        let id = if entry.id == 0 { hash_entry(&entry) } else { entry.id };
        self.written_unix_ms.insert(id, entry.written_unix_ms);
        for (index, proto) in entry.erasures.iter().enumerate() {
            let Ok(signed) = erasure::from_proto(proto) else { continue };
            let seen_unix_ms =
                entry.erasures_seen_unix_ms.get(index).copied().unwrap_or(entry.written_unix_ms);
            let known = self.erasures.entry(signed.mark()).or_insert(JournalErasure { signed, seen_unix_ms });
            known.seen_unix_ms = known.seen_unix_ms.min(seen_unix_ms);
        }
        self.roots.extend(entry.roots);
        if !entry.roster.is_empty() {
            self.roster = entry.roster;
        }
        self.registers.extend(entry.registers.into_iter().map(|register| (register.name.clone(), register)));
        self.restore = entry.restore.or(self.restore.take());
        self.rollbacks.extend(entry.rollbacks.into_iter().map(|rollback| (rollback.made_unix_ms, rollback)));
        self.due.extend(entry.due.into_iter().chain(entry.dropped));
        self.known_series.extend(entry.known_series);
        self.expired_series.extend(entry.expired_series);
        self.lost_series.extend(entry.lost_series);
        self.has_given_up_entries |= entry.accepted_losses.iter().any(|words| words == LOST_ENTRIES);
        self.accepted_losses.extend(entry.accepted_losses);
        self.accepted_items.extend(entry.accepted_items);
        self.replaced_ids.extend(entry.replaced_ids);
        self.merged_objects.extend(entry.merged_objects);
    }
}

/// The transactions that some erasures name.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct ErasedIds(BTreeSet<([u8; 32], RegisterId)>);

impl ErasedIds {
    pub(crate) fn of<'a>(erasures: impl Iterator<Item = &'a JournalErasure>) -> Self {
        let erasures = erasures.map(|known| &known.signed.erasure);
        Self(erasures.flat_map(|erasure| erasure.ids.iter().map(|id| (*id, erasure.register))).collect())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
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
