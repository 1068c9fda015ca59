//! Opens the folder of a store: reads it, cleans up after a crash, and starts the writer thread and the
//! maintenance thread. Both a starting peer and the commands `store repair` and `store import` use this.

use std::fs::File;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use sorcha_peer_core::types::WallTime;
use sorcha_peer_system::clock::wall_now;
use sorcha_tasks::run_essential;
use tokio::sync::watch;

use crate::contents::Contents;
use crate::damage::DamageTracker;
use crate::error::{OpenError, StoreError, Suspect};
use crate::folder::{Folder, ignore_missing};
use crate::index::listed::ListedPositions;
use crate::index::lookup::{Lookup, Needed};
use crate::limits::Limits;
use crate::log::name::TABLE;
use crate::maintenance::Maintenance;
use crate::operation::WriteOperation;
use crate::private_names::PrivateNames;
use crate::queue::WriteQueue;
use crate::recovery::findings::Findings;
use crate::recovery::listing::Listing;
use crate::recovery::lookup::{catch_up, path_of};
use crate::recovery::{Loaded, Rescan, load, retry_with_rescan};
use crate::salvage::keep_returned_segments;
use crate::shared::{Counters, Shared};
use crate::state::snapshot::Snapshot;
use crate::tasks::Tasks;
use crate::write::Writer;
use crate::write::appender::Appender;

/// The default of `state.cacheBytesMax`, for commands that have no configuration.
const CACHE_BYTES: u64 = 32 * 1024 * 1024;

#[derive(Clone)]
pub(crate) struct Settings {
    /// Memory for caches. Half of it is for the tables of the segments, and half for the lookup.
    pub(crate) cache_bytes: u64,
    pub(crate) limits: Limits,
    /// The wall clock, for the age of idempotency keys.
    pub(crate) clock: Arc<dyn Fn() -> WallTime + Send + Sync>,
    /// Scan every segment instead of trusting its table, and rebuild the lookup. `store repair` sets this.
    pub(crate) distrusts_indices: bool,
    /// The peer holds only some open registers; see `StoreOptions::is_partial`.
    pub(crate) is_partial: bool,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            cache_bytes: CACHE_BYTES,
            limits: Limits::default(),
            clock: Arc::new(wall_now),
            distrusts_indices: false,
            is_partial: false,
        }
    }
}

/// Opens a store, which holds `lock`, the lock of the state directory, until it is closed. Logs and returns
/// the damage that was found.
pub(crate) fn open_folder(
    folder: Folder,
    settings: &Settings,
    lock: Option<File>,
) -> Result<(Arc<Shared>, Findings), OpenError> {
    let folder = Arc::new(folder);
    let directory = folder.path().parent().unwrap_or(folder.path());
    let failed = |error: StoreError| error.to_open_error(directory);
    let limits =
        folder.room.space().map_or(settings.limits, |space| settings.limits.on_disk_of(space.size_bytes));
    folder.retries.set_patience(limits.read_patience);
    let listing = Listing::read(&folder, directory)?;
    // Remove unfinished files first, because they may be what has filled the disk.
    listing.unfinished.iter().try_for_each(|file| folder.remove(file)).map_err(failed)?;
    let loaded =
        retry_with_rescan(Rescan { all: settings.distrusts_indices, ..Rescan::default() }, |rescan| {
            let loaded = load(&folder, &listing, rescan)?;
            let lookup = open_lookup(&folder, &listing, &loaded, settings, &limits)?;
            Ok((loaded, lookup))
        });
    let (Loaded { contents, open_bytes, mut snapshot_segment, mut findings }, lookup) =
        loaded.map_err(failed)?;
    findings.keep_damaged_segments(&folder);
    findings.log(folder.path());
    // From here on, a failed read is no longer retried: a running store must not block for that.
    folder.retries.set_patience(Duration::ZERO);
    // An administrator may have put an intact copy of a damaged segment back into the folder. Link it into
    // `damaged/`, so that its missing transactions can be recovered before compaction deletes them.
    keep_returned_segments(&folder, &contents);

    let open_segment = contents.open_segment.name;
    let has_file = listing.segments.contains_key(&open_segment);
    let is_new_store = open_segment.number <= 1 && !findings.needs_snapshot;
    if !has_file && !is_new_store {
        // Write the snapshot before the open segment's file is created. Otherwise the next start would take
        // an incomplete end of the previous segment for damage.
        Snapshot::new(open_segment, &contents.state).write(&folder).map_err(failed)?;
        snapshot_segment = open_segment.number;
        findings.needs_snapshot = false;
    }
    let appender = Appender::resume(&folder, &contents, open_bytes).map_err(failed)?;
    let mut orphaned_tables = listing.tables.iter().filter(|name| !listing.segments.contains_key(name));
    orphaned_tables.try_for_each(|name| folder.remove(&name.with_extension(TABLE))).map_err(failed)?;

    let shared = build_shared(Arc::clone(&folder), contents, lookup, settings, limits);
    // Note the end of the log in the file `tail`, by which the next start detects a truncated log.
    appender.write_tail(&shared);
    folder.room.note_snapshot_size(listing.snapshot_bytes);
    shared.measure_size();
    start_threads(&shared, appender, snapshot_segment, lock).map_err(|error| {
        OpenError::failed(folder.path(), &format_args!("its thread could not be started: {error}"))
    })?;
    if findings.needs_snapshot {
        // Sealing writes a snapshot. Without one, the next start would find the same damage again.
        let _sealed = shared.write(WriteOperation::Seal);
    }
    Ok((shared, findings))
}

/// Opens the newest lookup, deletes older ones, and adds the segments that the lookup lacks. Rebuilds the
/// lookup if it is damaged, or may not match this log.
fn open_lookup(
    folder: &Folder,
    listing: &Listing,
    loaded: &Loaded,
    settings: &Settings,
    limits: &Limits,
) -> Result<Lookup, StoreError> {
    let Contents { state, view, open_segment, .. } = &loaded.contents;
    let number = listing.lookups.last().copied().unwrap_or(1);
    let remove = |number| {
        let path = path_of(folder, number);
        ignore_missing(std::fs::remove_dir_all(&path)).map_err(|error| StoreError::io(&path, error))
    };
    listing.lookups.range(..number).try_for_each(|earlier| remove(*earlier))?;
    let open = || {
        Lookup::open(
            listing.store,
            path_of(folder, number),
            settings.cache_bytes / 2,
            Arc::clone(&folder.room),
        )
    };
    let is_trusted = !settings.distrusts_indices && !loaded.findings.more_may_be_lost;
    let lookup = match is_trusted.then(open) {
        // A lookup covers only sealed segments. One that claims the open segment does not match this log.
        Some(Ok(lookup)) if lookup.covered() < open_segment.name.number => lookup,
        Some(Err(error)) if !matches!(error, StoreError::Damaged { suspect: Suspect::Lookup, .. }) => {
            return Err(error);
        }
        unusable => {
            if let Some(Err(error)) = &unusable {
                tracing::warn!("{error}; it is rebuilt from the log, and nothing is lost");
            }
            drop(unusable);
            remove(number).and_then(|()| open())?
        }
    };
    // The lookup also keeps the ids of missing transactions, to recognise them when they arrive again.
    let needed = Needed {
        positions: state.positions.kept() | &state.losses.missing,
        keys_from: state.keys_from((settings.clock)()),
        ..Needed::default()
    };
    // `u64::MAX` is the last segment to add: add all of them, including the open one.
    catch_up(&lookup, view, u64::MAX, open_segment.name.number, limits, needed).map(|()| lookup)
}

fn build_shared(
    folder: Arc<Folder>,
    contents: Contents,
    lookup: Lookup,
    settings: &Settings,
    limits: Limits,
) -> Arc<Shared> {
    let damage = DamageTracker::new(limits.refetch_wait);
    // No reader has been told of a gap at the `unseen` lost positions. Readers wait there for a while, so
    // that the transactions can return to their old positions.
    damage.reserve(&contents.state.losses.unseen);
    Arc::new(Shared {
        folder,
        limits,
        is_partial: settings.is_partial,
        clock: Arc::clone(&settings.clock),
        head: watch::Sender::new(contents.state.positions.head),
        contents: Mutex::new(contents),
        lookup: Mutex::new(Arc::new(lookup)),
        listed: ListedPositions::default(),
        open_count: Mutex::default(),
        private_names: PrivateNames::default(),
        queue: WriteQueue::default(),
        tasks: Tasks::default(),
        damage,
        counters: Counters::default(),
        recent: Mutex::default(),
        writer: Mutex::new(None),
    })
}

/// Starts the maintenance thread and the writer thread. `snapshot_segment` is the number of the segment that
/// follows the last snapshot.
fn start_threads(
    shared: &Arc<Shared>,
    appender: Appender,
    snapshot_segment: u64,
    lock: Option<File>,
) -> std::io::Result<()> {
    let thread = |name: &str| std::thread::Builder::new().name(name.to_owned());
    let maintenance = Maintenance::new(Arc::clone(shared), snapshot_segment);
    let maintenance =
        Some(thread("store-upkeep").spawn(move || run_essential("store upkeep", || maintenance.run()))?);
    let writer = Writer { shared: Arc::clone(shared), appender, maintenance, lock };
    *shared.writer.lock() = Some(thread("store").spawn(move || run_essential("store", || writer.run()))?);
    Ok(())
}
