//! The *lookup* is one index over all segments. It finds a transaction's position by its id, and an
//! idempotency key by its digest.
//!
//! New entries are collected in memory. Those of sealed segments are then written to an LSM tree as one
//! sorted batch, called a *run*. The tree has a Bloom filter for each run, and its runs are merged in the
//! background. A *table* here is one file of that tree, and not the index file of a segment.
//!
//! A position from the lookup is only a hint, which the caller checks against the index row at that position.
//! Removing a transaction therefore needs no write to the lookup. Merges drop the entries that have become
//! stale.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use foldhash::HashMap;
use lsm_tree::compaction::filter::Context;
use lsm_tree::compaction::{CompactionFilter, Factory, ItemAccessor, Leveled, Verdict};
use lsm_tree::config::PinningPolicy;
use lsm_tree::{
    AbstractTree as _, AnyTree, Cache, Config, DescriptorTable, Guard as _, SeqNo, SequenceNumberCounter,
};
use parking_lot::Mutex;
use roaring::RoaringTreemap;
use sorcha_peer_core::types::{TxId, WallTime};

use crate::error::{StoreError, Suspect, catch_panic, is_unreadable};
use crate::folder::{inherit_owner_of_tree, sync_directory};
use crate::log::record::{IdempotencyKey, KeyDigest};
use crate::room::{MIB, Purpose, Room};

/// The first byte of a tree key that maps a `ShortId` to a position.
const ID: u8 = b'i';
/// The first byte of a tree key that maps a digest to the other fields of its [`IdempotencyKey`].
const KEY: u8 = b'k';
/// The tree key whose value is the number of the store, followed by the number of the last segment that the
/// tree covers.
const COVERED: &[u8] = b"s";

/// Merging begins when this many runs wait for their first merge. Each search has to check the filter of
/// every such run.
const UNMERGED_RUNS: u8 = 8;
/// With this many unmerged runs, `write_run` merges before it adds another. A rebuild of the lookup leaves
/// its runs unmerged until then, because merging less often is quicker (guess).
const RUNS_BEFORE_FORCED_MERGE: usize = 32;
/// The tree stores the number of a level's runs in one byte, and could not be opened again with more.
const RUNS_MAX: usize = u8::MAX as usize;
/// The free space that one step of merging asks for: twice what a step was measured to write.
const MERGE_STEP_BYTES_MAX: u64 = 96 * MIB;
/// The bytes that an id and an idempotency key take in the tree, with their shares of filters and block
/// indices (rounded up).
const ID_ENTRY_BYTES: u64 = 36;
const KEY_ENTRY_BYTES: u64 = 76;
/// The folder in which the tree has a file for each table, named by its number.
const TABLES_FOLDER: &str = "tables";
/// Small tables make each merge small, so that the writes of merging are spread evenly (measured: about 45 MB
/// in one step).
const TABLE_BYTES: u64 = 4 * 1024 * 1024;
const OPEN_FILES_MAX: usize = 128;

/// The beginning of an id. It is so long that a hostile peer cannot make another transaction whose id begins
/// the same.
type ShortId = [u8; 16];

fn shorten(id: &TxId) -> ShortId {
    *id.as_bytes().first_chunk().expect("an id has 32 bytes")
}

fn tree_key(kind: u8, rest: &[u8]) -> Vec<u8> {
    [&[kind], rest].concat()
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Search {
    /// Only the entries in memory, which are those of the segments after [`Lookup::covered`]. This never
    /// reads the disk. The writer uses it when the tree need not be searched, for example for a transaction
    /// that is newer than all sealed segments.
    Recent,
    /// The entries in memory, and then the tree.
    All,
}

/// Says which entries a merge keeps.
#[derive(Clone, Default)]
pub(crate) struct Needed {
    /// Ids are kept only if they lead to one of these positions.
    pub(crate) positions: RoaringTreemap,
    /// Idempotency keys that were accepted before this time have expired.
    pub(crate) keys_from: WallTime,
    /// Setting this flag aborts the merge with an error.
    pub(crate) is_cancelled: Arc<AtomicBool>,
}

/// Drops the entries that are not `Needed` during a merge.
struct StaleFilter(Arc<Needed>);

impl CompactionFilter for StaleFilter {
    fn filter_item(&mut self, item: ItemAccessor<'_>, _: &Context) -> lsm_tree::Result<Verdict> {
        if self.0.is_cancelled.load(Ordering::Relaxed) {
            return Err(std::io::Error::from(std::io::ErrorKind::Interrupted).into());
        }
        let is_needed = match item.key().split_first() {
            Some((&ID, _)) => {
                read_number(&item.value()?).is_some_and(|position| self.0.positions.contains(position))
            }
            Some((&KEY, _)) => read_number(&item.value()?) >= Some(self.0.keys_from.as_unix_ms()),
            _ => true,
        };
        // `Destroy` leaves no tombstone, so an older value of the same key may become visible again. That is
        // harmless, because the older value is stale too.
        Ok(if is_needed { Verdict::Keep } else { Verdict::Destroy })
    }
}

/// Hands the `StaleFilter` of the next merge to the tree.
#[derive(Default)]
struct StaleFilterFactory(std::sync::RwLock<Arc<Needed>>);

impl StaleFilterFactory {
    fn set(&self, needed: Needed) {
        *self.0.write().unwrap_or_else(std::sync::PoisonError::into_inner) = Arc::new(needed);
    }
}

impl Factory for StaleFilterFactory {
    fn name(&self) -> &'static str {
        "stale"
    }

    fn make_filter(&self, _: &Context) -> Box<dyn CompactionFilter> {
        Box::new(StaleFilter(Arc::clone(&self.0.read().unwrap_or_else(std::sync::PoisonError::into_inner))))
    }
}

fn read_number(bytes: &[u8]) -> Option<u64> {
    bytes.first_chunk().copied().map(u64::from_le_bytes)
}

struct Tree {
    path: PathBuf,
    tables: AnyTree,
    filter: Arc<StaleFilterFactory>,
}

impl Tree {
    fn open(path: PathBuf, cache_bytes: u64) -> Result<Self, StoreError> {
        let next = SequenceNumberCounter::default();
        let visible = SequenceNumberCounter::default();
        let filter = Arc::new(StaleFilterFactory::default());
        // Filters and block indices are read in small parts through the cache, so that memory does not grow
        // with the store.
        let config = Config::new(&path, next.clone(), visible.clone())
            .use_cache(Arc::new(Cache::with_capacity_bytes(cache_bytes)))
            .use_descriptor_table(Some(Arc::new(DescriptorTable::new(OPEN_FILES_MAX))))
            .filter_block_partitioning_policy(PinningPolicy::all(true))
            .index_block_partitioning_policy(PinningPolicy::all(true))
            .with_compaction_filter_factory(Some(Arc::clone(&filter) as Arc<dyn Factory>));
        let tables = call(&path, || config.open())?;
        let highest = tables.get_highest_seqno().map_or(1, |highest| highest + 1);
        next.set(highest);
        visible.set(highest);
        inherit_owner_of_tree(&path);
        Ok(Self { path, tables, filter })
    }

    /// Runs `work`, which writes tables. If it fails, deletes the new tables that the tree does not use,
    /// because the library would delete them only when it next opens the tree.
    fn write(&self, work: impl FnOnce() -> lsm_tree::Result<()>) -> Result<(), StoreError> {
        let first_new = self.tables.next_table_id();
        let written = call(&self.path, work);
        if written.is_err()
            && let Ok(version) = catch_panic(|| self.tables.current_version())
        {
            let used: BTreeSet<u64> = version.iter_tables().map(lsm_tree::Table::id).collect();
            for table in (first_new..self.tables.next_table_id()).filter(|table| !used.contains(table)) {
                let _removed_by_next_start =
                    std::fs::remove_file(self.path.join(TABLES_FOLDER).join(table.to_string()));
            }
        }
        inherit_owner_of_tree(&self.path);
        written
    }

    /// Runs `work`, a merge, with a filter that keeps only the `needed` entries.
    fn merge(&self, needed: Needed, work: impl FnOnce() -> lsm_tree::Result<()>) -> Result<(), StoreError> {
        self.filter.set(needed);
        let merged = self.write(work);
        self.filter.set(Needed::default());
        merged
    }

    fn get(&self, key: &[u8]) -> Result<Option<lsm_tree::Slice>, StoreError> {
        call(&self.path, || self.tables.get(key, SeqNo::MAX))
    }
}

/// Calls the tree's library and classifies its errors. A panic, or an error that means missing, unreadable or
/// invalid data, counts as damage. Other I/O errors, such as a full disk, do not.
fn call<T>(path: &std::path::Path, work: impl FnOnce() -> lsm_tree::Result<T>) -> Result<T, StoreError> {
    use std::io::ErrorKind::{InvalidData, InvalidInput, NotFound, Other, UnexpectedEof};
    match catch_panic(work) {
        Ok(Ok(result)) => Ok(result),
        Ok(Err(lsm_tree::Error::Io(error)))
            if !is_unreadable(&error)
                && !matches!(error.kind(), InvalidData | InvalidInput | NotFound | Other | UnexpectedEof) =>
        {
            Err(StoreError::io(path, error))
        }
        Ok(Err(error)) => Err(StoreError::damaged(Suspect::Lookup, path, error)),
        Err(panic) => Err(StoreError::damaged(Suspect::Lookup, path, panic)),
    }
}

/// An entry in memory, with the number of the segment that has its record.
#[derive(Clone, Copy)]
struct InSegment<T> {
    value: T,
    segment: u64,
}

/// The entries that are not in the tree yet, and the tree itself. The entries are bounded by
/// `Limits::run_entries` plus those of one segment.
#[derive(Default)]
struct Recent {
    ids: HashMap<ShortId, InSegment<u64>>,
    keys: HashMap<KeyDigest, InSegment<IdempotencyKey>>,
    /// `None` until the first run: a small store needs no tree.
    tree: Option<Arc<Tree>>,
    /// The last segment that the tree covers.
    covered: u64,
}

pub(crate) struct Lookup {
    /// The random number that identifies the store.
    store: u64,
    path: PathBuf,
    cache_bytes: u64,
    room: Arc<Room>,
    recent: Mutex<Recent>,
}

impl Lookup {
    /// Opens the tree at `path` if that folder exists, and otherwise starts empty. A tree that belongs to
    /// another store counts as damaged.
    pub(crate) fn open(
        store: u64,
        path: PathBuf,
        cache_bytes: u64,
        room: Arc<Room>,
    ) -> Result<Self, StoreError> {
        let mut recent = Recent::default();
        if path.exists() {
            let tree = Tree::open(path.clone(), cache_bytes)?;
            let stored = tree.get(COVERED)?;
            let of_this_store = stored.as_deref().and_then(|value| value.strip_prefix(&store.to_le_bytes()));
            let Some(covered) = of_this_store.and_then(read_number) else {
                return Err(StoreError::damaged(
                    Suspect::Lookup,
                    &path,
                    "it is incomplete, or of another store",
                ));
            };
            recent.tree = Some(Arc::new(tree));
            recent.covered = covered;
        }
        Ok(Self { store, path, cache_bytes, room, recent: Mutex::new(recent) })
    }

    /// An empty lookup of the same store, for a folder that does not exist yet.
    pub(crate) fn empty_copy(&self, path: PathBuf) -> Self {
        Self { path, room: Arc::clone(&self.room), recent: Mutex::default(), ..*self }
    }

    pub(crate) fn path(&self) -> &std::path::Path {
        &self.path
    }

    /// The number of the last segment whose entries are in the tree. After a start, the caller must add the
    /// entries of all later segments.
    pub(crate) fn covered(&self) -> u64 {
        self.recent.lock().covered
    }

    pub(crate) fn recent_len(&self) -> usize {
        let recent = self.recent.lock();
        recent.ids.len() + recent.keys.len()
    }

    /// The approximate number of entries in the tree, including stale ones.
    pub(crate) fn tree_len(&self) -> u64 {
        self.recent.lock().tree.as_ref().map_or(0, |tree| tree.tables.approximate_len() as u64)
    }

    /// Adds ids with their positions, and idempotency keys, that lie in a segment.
    pub(crate) fn add(
        &self,
        segment: u64,
        ids: impl Iterator<Item = (TxId, u64)>,
        keys: impl Iterator<Item = IdempotencyKey>,
    ) {
        let mut recent = self.recent.lock();
        recent.ids.extend(ids.map(|(id, position)| (shorten(&id), InSegment { value: position, segment })));
        for key in keys {
            // The log may have the key of one transaction twice: with the time in the header, and with the
            // later time of arrival. The later time counts.
            let known = recent.keys.get(&key.digest).map(|entry| entry.value);
            if known.is_none_or(|known| known.id != key.id || known.accepted <= key.accepted) {
                recent.keys.insert(key.digest, InSegment { value: key, segment });
            }
        }
    }

    /// Copies the in-memory entries of the segments after `segment` from another lookup.
    pub(crate) fn add_later(&self, other: &Self, segment: u64) {
        let other = other.recent.lock();
        let mut recent = self.recent.lock();
        recent.ids.extend(other.ids.iter().filter(|(_, entry)| entry.segment > segment));
        recent.keys.extend(other.keys.iter().filter(|(_, entry)| entry.segment > segment));
    }

    /// The probable position of a transaction.
    pub(crate) fn position_of(&self, id: &TxId, search: Search) -> Result<Option<u64>, StoreError> {
        let short = shorten(id);
        let recent = self.recent.lock();
        if let Some(entry) = recent.ids.get(&short) {
            return Ok(Some(entry.value));
        }
        let Some(tree) = recent.tree.as_ref().filter(|_| search == Search::All).cloned() else {
            return Ok(None);
        };
        drop(recent);
        Ok(tree.get(&tree_key(ID, &short))?.as_deref().and_then(read_number))
    }

    /// Calls `visit` with the probable position of each id that begins with a prefix, until it returns
    /// `false`.
    pub(crate) fn visit_prefix(
        &self,
        prefix: &[u8],
        mut visit: impl FnMut(u64) -> Result<bool, StoreError>,
    ) -> Result<(), StoreError> {
        let prefix = &prefix[..prefix.len().min(size_of::<ShortId>())];
        let recent = self.recent.lock();
        let matching = recent.ids.iter().filter(|(id, _)| id.starts_with(prefix));
        let positions: Vec<u64> = matching.map(|(_, entry)| entry.value).collect();
        let tree = recent.tree.clone();
        drop(recent);
        for position in positions {
            if !visit(position)? {
                return Ok(());
            }
        }
        let Some(tree) = tree else { return Ok(()) };
        let mut items = call(&tree.path, || Ok(tree.tables.prefix(tree_key(ID, prefix), SeqNo::MAX, None)))?;
        while let Some(value) =
            call(&tree.path, || items.next().map(lsm_tree::IterGuardImpl::value).transpose())?
        {
            if !read_number(&value).map_or(Ok(true), &mut visit)? {
                break;
            }
        }
        Ok(())
    }

    /// The latest key with this digest, which may have expired.
    pub(crate) fn find_key(
        &self,
        digest: &KeyDigest,
        search: Search,
    ) -> Result<Option<IdempotencyKey>, StoreError> {
        let recent = self.recent.lock();
        if let Some(entry) = recent.keys.get(digest) {
            return Ok(Some(entry.value));
        }
        let Some(tree) = recent.tree.as_ref().filter(|_| search == Search::All).cloned() else {
            return Ok(None);
        };
        drop(recent);
        let rest = tree.get(&tree_key(KEY, digest))?;
        Ok(rest.and_then(|rest| IdempotencyKey::from_bytes(&[&digest[..], &rest].concat())))
    }

    /// Moves the in-memory entries of the segments up to `segment` into the tree, leaving out those that are
    /// not `needed`. Only one thread at a time may write runs and merge.
    pub(crate) fn write_run(&self, segment: u64, needed: &Needed) -> Result<(), StoreError> {
        let runs = self.recent.lock().tree.as_ref().map_or(0, |tree| tree.tables.l0_run_count());
        if runs >= RUNS_MAX {
            self.merge_all(needed.clone(), self.tree_len())?;
        } else if runs >= RUNS_BEFORE_FORCED_MERGE {
            // Below `RUNS_MAX` the tree can take another run, so a merge that lacks disk space is skipped.
            self.merge_step(needed.clone())
                .or_else(|error| if error.is_lack_of_room() { Ok(()) } else { Err(error) })?;
        }
        let recent = self.recent.lock();
        let ids = recent.ids.iter().filter(|(_, entry)| entry.segment <= segment);
        let mut ids: Vec<(ShortId, u64)> = ids.map(|(id, entry)| (*id, entry.value)).collect();
        let keys = recent
            .keys
            .values()
            .filter(|entry| entry.segment <= segment && entry.value.accepted >= needed.keys_from);
        let mut keys: Vec<IdempotencyKey> = keys.map(|entry| entry.value).collect();
        let tree = recent.tree.clone();
        drop(recent);
        ids.retain(|(_, position)| needed.positions.contains(*position));
        self.room
            .check(Purpose::Index, ids.len() as u64 * ID_ENTRY_BYTES + keys.len() as u64 * KEY_ENTRY_BYTES)?;
        ids.sort_unstable_by_key(|(id, _)| u128::from_be_bytes(*id));
        keys.sort_unstable();

        let tree = match tree {
            Some(tree) => tree,
            None => Arc::new(Tree::open(self.path.clone(), self.cache_bytes)?),
        };
        tree.write(|| {
            let mut run = tree.tables.ingestion()?;
            for (id, position) in ids {
                run.write(tree_key(ID, &id), position.to_le_bytes())?;
            }
            for key in keys {
                run.write(tree_key(KEY, &key.digest), &key.to_bytes()[size_of::<KeyDigest>()..])?;
            }
            run.write(COVERED, [self.store.to_le_bytes(), segment.to_le_bytes()].concat())?;
            run.finish()?;
            Ok(self.path.parent().map_or(Ok(()), sync_directory)?)
        })?;

        let mut recent = self.recent.lock();
        recent.ids.retain(|_, entry| entry.segment > segment);
        recent.keys.retain(|_, entry| entry.segment > segment);
        recent.tree = Some(tree);
        recent.covered = segment;
        Ok(())
    }

    /// Merges the tables that need it most. Calling this once for each written run is enough to keep up.
    pub(crate) fn merge_step(&self, needed: Needed) -> Result<(), StoreError> {
        let Some(tree) = self.recent.lock().tree.clone() else { return Ok(()) };
        self.room.check(Purpose::Index, tree.tables.disk_space().min(MERGE_STEP_BYTES_MAX))?;
        tree.merge(needed, || {
            let strategy = Arc::new(
                Leveled::default().with_l0_threshold(UNMERGED_RUNS).with_table_target_size(TABLE_BYTES),
            );
            // If the waiting runs exceed one and a half times `UNMERGED_RUNS`, take further steps to catch
            // up.
            let is_behind = tree.tables.l0_run_count() > usize::from(UNMERGED_RUNS) * 3 / 2;
            let steps = if is_behind { 3 } else { 1 };
            (0..steps).try_for_each(|_| tree.tables.compact(Arc::clone(&strategy) as _, SeqNo::MAX))
        })
    }

    /// Merges all tables. `entries` is the number of entries that are still needed. The merge asks for free
    /// space only for those, so its demand does not grow with the stale entries while it waits for space.
    pub(crate) fn merge_all(&self, needed: Needed, entries: u64) -> Result<(), StoreError> {
        let Some(tree) = self.recent.lock().tree.clone() else { return Ok(()) };
        let bytes_per_entry = tree.tables.disk_space().div_ceil(self.tree_len().max(1));
        let bytes = entries * bytes_per_entry;
        self.room.check(Purpose::Compaction, bytes)?;
        let _loan = self.room.lend_to_compaction(bytes);
        tree.merge(needed, || tree.tables.major_compact(TABLE_BYTES, SeqNo::MAX))
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Error, ErrorKind};

    use super::*;

    #[test]
    fn only_an_error_that_concerns_the_files_counts_as_damage() {
        let errors = [
            (Error::from(rustix::io::Errno::IO), true),
            (Error::from(ErrorKind::NotFound), true),
            (Error::from(ErrorKind::PermissionDenied), false),
            (Error::from(ErrorKind::StorageFull), false),
        ];
        for (error, is_damage) in errors {
            let failed: Result<(), _> = call(std::path::Path::new("lookup"), || Err(error.into()));
            assert_eq!(matches!(failed, Err(StoreError::Damaged { .. })), is_damage, "{failed:?}");
        }
    }
}
