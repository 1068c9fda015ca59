//! Gathers what the judge needs to know about a location. The listing, the checkpoints and the journals are
//! always read. The search for erased bodies and the check of all signatures cost more, so a command asks for
//! them separately.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use sorcha_cli::Failure;
use sorcha_proto::v1::{BackupExpiry, BackupJournalEntry};

use super::erased::BodySearch;
use super::listing::{ListingRemarks, build_admission, list_series, mark_path};
use super::signatures::{CheckedPack, Roots, SignatureFault, check_journal, check_pack};
use crate::catalog::VersionStamp;
use crate::encryption::KeyId;
use crate::journal::{ErasedIds, Journal, JournalErasure};
use crate::loaded::LoadedSeries;
use crate::names::{ObjectName, PackName, RecordKind, SeriesName};
use crate::objects::{Repository, check_stored, compute, read_content};
use crate::pack::Pack;

/// Listings at most, if a writer keeps changing the location meanwhile. Guess.
const LISTINGS_MAX: usize = 8;
/// Packs that are read or checked at a time.
const READS_MAX: usize = 4;
/// A locked bucket keeps thousands of superseded checkpoints, which the writer deletes as soon as it can
/// anyway. Only a thorough check searches more than the newest of them for erased bodies. Guess.
const CHECKPOINTS_SEARCHED_MAX: usize = 16;

/// What was read from a location.
#[derive(Debug, Default)]
pub(crate) struct Evidence {
    /// The oldest first.
    pub(crate) series: Vec<LoadedSeries>,
    pub(super) location: String,
    /// The keys in the key file, the current key first.
    pub(super) keys: Vec<KeyId>,
    pub(super) remarks: ListingRemarks,
    /// The search for the erased bodies whose delay has passed.
    pub(super) overdue: BodySearch,
    /// When the locks of the objects with such bodies end, by path.
    pub(super) lock_ends_unix_ms: BTreeMap<String, u64>,
    /// By path.
    pub(super) checked_packs: BTreeMap<String, CheckedPack>,
    pub(super) journal_faults: BTreeMap<SeriesName, Vec<(u64, String, SignatureFault)>>,
    /// Whether the current version at each path is wrong, for the objects with several versions.
    overwritten: BTreeMap<(String, VersionStamp), bool>,
    /// Whether [`Self::check_contents`] has run.
    pub(super) is_thorough: bool,
    /// The present time, if the dates in the backup are to be judged.
    pub(crate) now_unix_ms: Option<u64>,
}

impl Evidence {
    /// Reads the listing, the checkpoints and the journals. Fails if every object needs a key that is
    /// missing.
    pub(crate) async fn read(repository: &Repository) -> Result<Self, Failure> {
        let mut evidence = Self::default();
        evidence.refresh(repository).await?;
        Ok(evidence)
    }

    /// As [`Self::read`], but fails if the location has no backup.
    pub(crate) async fn read_existing(repository: &Repository) -> Result<Self, Failure> {
        let evidence = Self::read(repository).await?;
        if evidence.series.is_empty() {
            let remark = evidence.remarks.warning.map_or_default(|warning| format!(" ({warning})"));
            return Err(Failure::Failed(format!(
                "{repository} has no backup: give the same location that you gave to `backup write`{remark}"
            )));
        }
        Ok(evidence)
    }

    /// Reads the location again, and keeps the results of earlier searches and checks.
    ///
    /// A listing can miss objects that a writer adds meanwhile, so a loss counts only once two listings in a
    /// row show it.
    pub(crate) async fn refresh(&mut self, repository: &Repository) -> Result<(), Failure> {
        let mut previous = None;
        for _ in 0..LISTINGS_MAX {
            self.load(repository).await?;
            let losses: Vec<_> = self
                .series
                .iter()
                .map(|loaded| (loaded.lost_positions(), loaded.lost_entries(), loaded.lost_checkpoint()))
                .filter(|(positions, entries, checkpoint)| {
                    !positions.is_empty() || !entries.is_empty() || checkpoint.is_some()
                })
                .collect();
            let is_settled = losses.is_empty() || previous.as_ref() == Some(&losses);
            if is_settled && !self.is_outdated() {
                break;
            }
            previous = Some(losses);
        }
        if self.series.is_empty() { self.require_keys() } else { Ok(()) }
    }

    async fn load(&mut self, repository: &Repository) -> Result<(), Failure> {
        let (listed, remarks) = list_series(repository).await?;
        let mut all = Vec::new();
        for mut series in listed {
            // A listing does not show whether a pack with a wrong hash has been repaired.
            let damaged: Vec<PackName> =
                self.find(&series.name).into_iter().flat_map(|known| known.series.damaged_packs()).collect();
            for pack in damaged {
                if series.packs.contains(&pack) {
                    let read = read_content(repository, &series.name, ObjectName::Pack(pack)).await?;
                    series.note_read(ObjectName::Pack(pack), read);
                }
            }
            all.push(LoadedSeries::read(repository, series).await?);
        }
        self.series = all;
        self.remarks = remarks;
        self.location = repository.to_string();
        self.keys = repository.keys.ids();
        Ok(())
    }

    fn is_outdated(&self) -> bool {
        self.series.iter().any(|loaded| loaded.series.is_outdated)
    }

    fn find(&self, name: &SeriesName) -> Option<&LoadedSeries> {
        self.series.iter().find(|loaded| loaded.series.name == *name)
    }

    /// Whether an administrator has given up this transaction or object.
    pub(super) fn is_accepted(&self, item: u64) -> bool {
        self.journals().any(|journal| journal.accepted_items.contains(&item))
    }

    /// The keys that the key file lacks, each with the paths of the objects that a restore may need.
    /// Leftovers of an old key do not count.
    pub(super) fn list_missing_keys(&self) -> BTreeMap<KeyId, Vec<String>> {
        let mut missing: BTreeMap<KeyId, Vec<String>> = BTreeMap::new();
        for (name, objects) in &self.remarks.unreadable {
            let mut objects = objects.clone();
            objects.retain(|object| !self.is_accepted(mark_path(&name.path_of(object))));
            let is_replaced =
                self.is_expired(name) || self.find(name).is_some_and(|loaded| loaded.supersedes(&objects));
            if is_replaced && self.is_encrypted() {
                continue;
            }
            for object in objects {
                if let Some(key) = object.key() {
                    missing.entry(key).or_default().push(name.path_of(&object));
                }
            }
        }
        missing
    }

    /// Fails if a key is missing. A writer must not go on then, because it might add unencrypted objects to
    /// an encrypted backup.
    pub(crate) fn require_keys(&self) -> Result<(), Failure> {
        let needed: Vec<KeyId> = self.list_missing_keys().into_keys().collect();
        if needed.is_empty() {
            return Ok(());
        }
        let advice = if self.keys.is_empty() {
            ": give its key file with --key-file, or with keySecret in a manifest".to_owned()
        } else {
            format!(", but the key file has only {}: add what is missing to that file", name_keys(&self.keys))
        };
        let hint = if self.series.is_empty() { "" } else { ". If you have no such key, run `backup verify`" };
        Err(Failure::Refused(format!(
            "{} is encrypted with {}{advice}{hint}",
            self.location,
            name_keys(&needed)
        )))
    }

    /// The objects of all series, including damaged ones.
    pub(super) fn objects(&self) -> impl Iterator<Item = ObjectName> {
        self.series.iter().flat_map(|loaded| loaded.series.all_objects())
    }

    /// The journals of all series.
    pub(super) fn journals(&self) -> impl Iterator<Item = &Journal> {
        self.series.iter().map(|loaded| &loaded.journal)
    }

    /// Whether any object is encrypted.
    pub(crate) fn is_encrypted(&self) -> bool {
        self.objects().any(|object| object.key().is_some())
    }

    /// The roots of all series, DER.
    pub(crate) fn roots(&self) -> BTreeSet<Bytes> {
        self.journals().flat_map(|journal| journal.roots.iter().cloned()).collect()
    }

    /// Whether a writer has recorded that it deletes this series.
    pub(crate) fn is_expired(&self, name: &SeriesName) -> bool {
        let name = name.to_string();
        self.journals().any(|journal| journal.expired_series.contains(&name))
    }

    /// Whether an expired series has lost its checkpoints, after which a restore no longer reads its packs.
    pub(crate) fn is_half_deleted(&self, loaded: &LoadedSeries) -> bool {
        !loaded.has_checkpoint() && self.is_expired(&loaded.series.name)
    }

    /// The names of the series that once had a checkpoint, and that may not be missing.
    pub(super) fn expected_series(&self) -> BTreeSet<String> {
        let is_released = |name: &String| {
            self.journals()
                .any(|journal| journal.expired_series.contains(name) || journal.lost_series.contains(name))
        };
        let finished = self.series.iter().filter(|loaded| loaded.has_checkpoint());
        let present = finished.map(|loaded| loaded.series.name.to_string());
        let known = self.journals().flat_map(|journal| journal.known_series.iter().cloned());
        present.chain(known).filter(|name| !is_released(name)).collect()
    }

    /// The transactions that any erasure names.
    pub(crate) fn erased_ids(&self) -> ErasedIds {
        self.due_ids(u64::MAX)
    }

    /// The erasures that a writer first saw up to this time, or has recorded as due. They are keyed by their
    /// marks.
    pub(super) fn due_erasures(&self, seen_before_unix_ms: u64) -> BTreeMap<u64, &JournalErasure> {
        let is_recorded = |mark: u64| self.journals().any(|journal| journal.due.contains(&mark));
        let all =
            self.journals().flat_map(|journal| &journal.erasures).map(|(mark, erasure)| (*mark, erasure));
        all.filter(|(mark, erasure)| erasure.seen_unix_ms <= seen_before_unix_ms || is_recorded(*mark))
            .collect()
    }

    /// The transactions whose bodies must leave the backup.
    pub(crate) fn due_ids(&self, seen_before_unix_ms: u64) -> ErasedIds {
        ErasedIds::of(self.due_erasures(seen_before_unix_ms).into_values())
    }

    /// Returns the objects that hold any of the [`Self::due_ids`]. Only new objects are read, until another
    /// erasure falls due.
    pub(crate) async fn search_erased(
        &mut self,
        repository: &Repository,
        seen_before_unix_ms: u64,
    ) -> Result<Vec<(SeriesName, ObjectName)>, Failure> {
        let due = self.due_ids(seen_before_unix_ms);
        if due != self.overdue.wanted {
            self.overdue = BodySearch::new(due);
        }
        let checkpoints_max = if self.is_thorough { usize::MAX } else { CHECKPOINTS_SEARCHED_MAX };
        let mut found = Vec::new();
        for LoadedSeries { series, .. } in &mut self.series {
            self.overdue.search(repository, series, checkpoints_max).await?;
            found.extend(
                self.overdue.list_found(series).into_iter().map(|(object, _)| (series.name.clone(), object)),
            );
        }
        Ok(found)
    }

    /// Sets the present time, and asks until when the objects are locked that [`Self::search_erased`] has
    /// found and that still exist.
    pub(crate) async fn read_locks(&mut self, repository: &Repository, now_unix_ms: u64) {
        self.now_unix_ms = Some(now_unix_ms);
        let mut paths = Vec::new();
        for LoadedSeries { series, .. } in &self.series {
            paths.extend(
                self.overdue.list_found(series).iter().map(|(object, _)| series.name.path_of(object)),
            );
        }
        let known = std::mem::take(&mut self.lock_ends_unix_ms);
        for path in paths {
            let end = match known.get(&path) {
                Some(end) if *end > now_unix_ms => Some(*end),
                _ => repository.location.find_lock_end(&path).await,
            };
            self.lock_ends_unix_ms.extend(end.filter(|end| *end > now_unix_ms).map(|end| (path, end)));
        }
    }

    /// Notes the objects as hidden that were overwritten with content of the same length. It reads the needed
    /// objects that have several versions, unless they are unchanged since the last call.
    pub(crate) async fn search_overwritten(&mut self, repository: &Repository) -> Result<(), Failure> {
        let known = std::mem::take(&mut self.overwritten);
        for loaded in &mut self.series {
            let needless = loaded.needless();
            let series = &mut loaded.series;
            let doubtful: Vec<(ObjectName, VersionStamp)> = series
                .objects()
                .filter(|object| !needless.contains(object) && !series.hidden.contains(object))
                .filter_map(|object| Some((object, *series.ambiguous.get(&object)?)))
                .collect();
            for (object, stamp) in doubtful {
                let path = series.name.path_of(&object);
                let is_sound = move |stored: Bytes| check_stored(&object, stored).is_ok();
                let is_overwritten = match known.get(&(path.clone(), stamp)) {
                    Some(result) => *result,
                    None => {
                        repository.location.is_overwritten(&path, object.checksum().bytes, is_sound).await?
                    }
                };
                series.hidden.extend(is_overwritten.then_some(object));
                self.overwritten.insert((path, stamp), is_overwritten);
            }
        }
        Ok(())
    }

    /// Reads every pack and expiry, and checks all hashes and signatures. `on_progress` gets a sentence after
    /// each pack.
    pub(crate) async fn check_contents(
        &mut self,
        repository: &Repository,
        mut on_progress: impl FnMut(String),
    ) -> Result<(), Failure> {
        self.is_thorough = true;
        self.check_new_objects(repository, &mut on_progress).await?;
        for _ in 1..LISTINGS_MAX {
            if !self.is_outdated() {
                break;
            }
            self.refresh(repository).await?;
            self.check_new_objects(repository, &mut on_progress).await?;
        }
        Ok(())
    }

    async fn check_new_objects(
        &mut self,
        repository: &Repository,
        on_progress: &mut impl FnMut(String),
    ) -> Result<(), Failure> {
        let roots = &Arc::new(Roots::parse(&self.roots()));
        for LoadedSeries { series, journal, .. } in &mut self.series {
            let name = &series.name.clone();
            let path_of = |pack: PackName| name.path_of(&ObjectName::Pack(pack));
            // The newest packs come first, because a running writer soon merges them.
            let packs: Vec<PackName> = series
                .packs
                .iter()
                .rev()
                .copied()
                .filter(|pack| !self.checked_packs.contains_key(&path_of(*pack)))
                .collect();
            let check = async |pack: PackName| {
                let read = Pack::read(repository, name, pack).await?;
                let roots = Arc::clone(roots);
                Ok::<_, Failure>((pack, compute(move || read.map(|read| check_pack(&read, &roots))).await?))
            };
            let mut done = 0;
            let total = packs.len();
            let mut checks = std::pin::pin!(stream::iter(packs).map(&check).buffered(READS_MAX));
            while let Some((pack, checked)) = checks.try_next().await? {
                done += 1;
                on_progress(format!("verified {done} of {total} packs of {}", name.peer));
                if let Some(checked) = series.note_read(ObjectName::Pack(pack), checked) {
                    self.checked_packs.insert(path_of(pack), checked);
                }
            }
            for expiry in series.records(RecordKind::Expiry) {
                series.read_record::<BackupExpiry>(repository, expiry).await?;
            }
            self.journal_faults.insert(name.clone(), check_journal(journal, roots));
        }
        Ok(())
    }

    /// What the writer's own journal does not yet say about the other series and about due erasures.
    ///
    /// Every series repeats these facts, so that they outlive the series that first recorded them.
    pub(crate) fn news_for(&self, own: &LoadedSeries, seen_before_unix_ms: u64) -> BackupJournalEntry {
        let mut others = self.expected_series();
        others.remove(&own.series.name.to_string());
        let expired: BTreeSet<String> =
            self.journals().flat_map(|journal| &journal.expired_series).cloned().collect();
        let lost: BTreeSet<String> =
            self.journals().flat_map(|journal| &journal.lost_series).cloned().collect();
        let accepted: BTreeSet<u64> =
            self.journals().flat_map(|journal| &journal.accepted_items).copied().collect();
        let due = self.due_erasures(seen_before_unix_ms).into_keys();
        BackupJournalEntry {
            known_series: others.difference(&own.journal.known_series).cloned().collect(),
            expired_series: expired.difference(&own.journal.expired_series).cloned().collect(),
            lost_series: lost.difference(&own.journal.lost_series).cloned().collect(),
            accepted_items: accepted.difference(&own.journal.accepted_items).copied().collect(),
            due: due.filter(|mark| !own.journal.due.contains(mark)).collect(),
            ..BackupJournalEntry::default()
        }
    }

    /// Whether the key file still has the keys with which the location was read. Otherwise the evidence must
    /// be refreshed.
    pub(crate) fn has_keys_of(&self, repository: &Repository) -> bool {
        self.keys == repository.keys.ids()
    }

    /// Admits the objects of an unencrypted backup when the writer is first given a key. Call it before each
    /// run's first write.
    pub(crate) async fn begin_writing(
        &mut self,
        repository: &Repository,
        now_unix_ms: u64,
    ) -> Result<(), Failure> {
        if repository.keys.current().is_none() || self.is_encrypted() {
            return Ok(());
        }
        let mut paths = Vec::new();
        for LoadedSeries { series, .. } in &self.series {
            paths.extend(series.all_objects().map(|object| series.name.path_of(&object)));
        }
        self.admit(repository, &paths, now_unix_ms).await
    }

    /// Makes unencrypted objects a part of an encrypted backup. The record goes into the newest series, which
    /// expires last.
    pub(crate) async fn admit(
        &mut self,
        repository: &Repository,
        paths: &[String],
        now_unix_ms: u64,
    ) -> Result<(), Failure> {
        if !paths.is_empty()
            && let Some(newest) = self.series.last_mut()
        {
            let admission = build_admission(paths);
            newest.series.write_record(repository, RecordKind::Admission, &admission, now_unix_ms).await?;
        }
        Ok(())
    }
}

fn name_keys<'a>(ids: impl IntoIterator<Item = &'a KeyId>) -> String {
    ids.into_iter().map(|id| format!("the key {id}")).collect::<Vec<_>>().join(" and ")
}
