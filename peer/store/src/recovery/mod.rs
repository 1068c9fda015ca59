//! Loads a store from its folder at startup, and detects lost transactions.
//!
//! Loading reads the last snapshot. For each segment before it, loading opens only the table. The records of
//! the later segments are replayed.
//!
//! The state lists the positions that should have a transaction, and the tables list the positions that have
//! a record. A position without a record is lost. This one comparison detects a flipped bit, a truncated file
//! and a missing file alike.
//!
//! Nothing here changes the log. Only missing or damaged tables are written, one at a time, so an interrupted
//! repair continues where it stopped.

pub(crate) mod findings;
pub(crate) mod listing;
pub(crate) mod lookup;
mod replay;
pub(crate) mod segment_scan;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use roaring::RoaringTreemap;

use self::findings::Findings;
use self::listing::Listing;
use self::replay::Replay;
use self::segment_scan::{ScannedSegment, scan_segment};
use crate::contents::Contents;
use crate::error::{StoreError, Suspect};
use crate::folder::Folder;
use crate::index::entry::Entries;
use crate::index::open_totals::OpenTotalsCache;
use crate::index::part::Part;
use crate::index::private_totals::PrivateTotals;
use crate::index::table::Table;
use crate::index::view::View;
use crate::log::name::{FileName, SNAPSHOT, TABLE};
use crate::log::outline::Outline;
use crate::log::segment::Segment;
use crate::report::FaultKind;
use crate::state::{State, snapshot};

/// Which segments to scan although they have a table.
#[derive(Default)]
pub(crate) struct Rescan {
    pub(crate) all: bool,
    pub(crate) numbers: BTreeSet<u64>,
}

pub(crate) struct Loaded {
    pub(crate) contents: Contents,
    /// The length of the open segment, to which the writer appends, without a last write that a crash has
    /// left incomplete.
    pub(crate) open_bytes: u64,
    /// The segments before this one are covered by a snapshot.
    pub(crate) snapshot_segment: u64,
    pub(crate) findings: Findings,
}

/// Runs a step that reads tables. If the step meets a damaged table, runs it again with that segment added to
/// `rescan`. Fails if the same segment is reported twice.
pub(crate) fn retry_with_rescan<T>(
    mut rescan: Rescan,
    mut step: impl FnMut(&Rescan) -> Result<T, StoreError>,
) -> Result<T, StoreError> {
    loop {
        match step(&rescan) {
            Err(StoreError::Damaged { suspect: Suspect::Segment(number), .. })
                if rescan.numbers.insert(number) => {}
            result => return result,
        }
    }
}

/// Loads the listed files into the store's state and index, and records what is lost.
pub(crate) fn load(folder: &Arc<Folder>, listing: &Listing, rescan: &Rescan) -> Result<Loaded, StoreError> {
    let mut findings = Findings::default();
    let snapshot = read_snapshot(folder, listing, &mut findings)?;
    let snapshot_segment = snapshot.as_ref().map_or(1, |(number, _)| *number);
    let mut tables = Vec::new();
    let mut replay = Replay::new(folder, listing, snapshot, &mut findings);
    let mut last_scanned = None;
    for (name, length) in &listing.segments {
        if name.number < snapshot_segment {
            tables.push((*name, open_table(folder, listing, *name, *length, rescan, replay.findings)?));
            continue;
        }
        let scanned = replay.replay_segment(*name, *length)?;
        // Only the last segment can stay open, so the one before this segment gets its table now.
        if let Some((previous_name, previous)) = last_scanned.replace((*name, scanned)) {
            tables.push((previous_name, ScannedSegment::into_table(previous, folder, previous_name)));
        }
    }
    let (mut state, ending) = replay.finish();
    // The writer continues the last segment only if it is undamaged. Otherwise a new segment is begun.
    let mut open_name = FileName::new(listing.store, ending.next_segment);
    let mut entries = Entries::default();
    let mut open_bytes = 0;
    if let Some((name, scanned)) = last_scanned {
        if ending.continues_last_segment {
            open_name = name;
            entries = scanned.entries;
            open_bytes = scanned.intact_bytes;
        } else {
            tables.push((name, scanned.into_table(folder, name)));
        }
    }

    // If a position has several records, the last one counts. So the parts of the index are built from the
    // last segment backwards, and each removes the positions that it has from `held` and `set_aside`.
    let mut held = state.positions.held.clone();
    let mut set_aside = state.positions.set_aside.clone();
    let open_segment = Segment::new(folder, open_name, BTreeMap::new());
    let mut parts = vec![Part::open(Arc::clone(&open_segment), entries, &mut held, &mut set_aside)];
    for (name, table) in tables.into_iter().rev() {
        let segment = Segment::new(folder, name, table.header.substitutes.clone());
        parts.push(Part::sealed(segment, &Arc::new(table), &mut held, &mut set_aside)?);
    }
    parts.reverse();
    let view = View::new(parts);

    // The remaining positions have no record. Those after `confirmed_head` were never acknowledged, so they
    // are dropped without counting as lost.
    let mut missing = held | set_aside;
    let unacknowledged: RoaringTreemap =
        missing.iter().filter(|position| *position > ending.confirmed_head).collect();
    missing -= &unacknowledged;
    state.remove(&unacknowledged);
    // Readers are not told that they have missed anything at a vacated position.
    state.positions.vacated |= unacknowledged;
    if !missing.is_empty() {
        find_lost_ids(folder, listing, &missing, &mut findings);
    }
    findings.add_lost(&missing, &state.outbox);
    // No reader has been told of a gap at these positions, so the transactions can return to them.
    state.losses.unseen |= &missing & &state.positions.held;
    state.lose(&missing);
    state.apply(&findings.to_loss_record().into());

    let private = PrivateTotals::count(&view)?;
    Ok(Loaded {
        contents: Contents {
            state,
            view,
            open_totals: OpenTotalsCache::Empty,
            private,
            is_private_stale: false,
            open_segment,
        },
        open_bytes,
        snapshot_segment,
        findings,
    })
}

/// Reads the ids of lost transactions from the tables whose segments are gone, and from the outlines.
fn find_lost_ids(folder: &Arc<Folder>, listing: &Listing, lost: &RoaringTreemap, findings: &mut Findings) {
    for item in listing.outlines.iter().flat_map(|name| Outline::read(folder, *name, u64::MAX).items) {
        if let Some(id) = item.transaction_id().filter(|_| lost.contains(item.position)) {
            findings.add_unreadable(item.position, Some(id));
        }
    }
    for name in listing.tables.iter().filter(|name| !listing.segments.contains_key(name)) {
        if let Ok(table) = Table::open(folder, *name) {
            findings.add_ids(*name, &table, &(&table.positions & lost));
        }
    }
}

/// Returns the number of the first segment after the last intact snapshot, and that snapshot's state.
///
/// A snapshot whose copies are all corrupt is skipped. If no copy is intact and the disk fails to read one,
/// this fails instead, because a read error may be temporary.
fn read_snapshot(
    folder: &Folder,
    listing: &Listing,
    findings: &mut Findings,
) -> Result<Option<(u64, State)>, StoreError> {
    let numbers: BTreeSet<u64> = listing.snapshots.iter().map(|name| name.number).collect();
    for number in numbers.into_iter().rev() {
        let mut state = None;
        let mut error = None;
        for name in listing.snapshots.iter().filter(|name| name.number == number) {
            let file = name.with_extension(SNAPSHOT);
            match folder.read_file(&file).map(|bytes| snapshot::decode(*name, &bytes)) {
                Ok(Some(intact)) => state = Some(intact),
                Ok(None) => {
                    findings.add_fault(FaultKind::Database, format!("the snapshot {file} is corrupt"));
                }
                Err(failed) => {
                    findings.add_fault(FaultKind::Database, format!("a snapshot cannot be read: {failed}"));
                    error = Some(failed);
                }
            }
        }
        match (state, error) {
            (Some(state), _) => {
                let copies = listing.snapshots.iter().filter(|name| name.number == number).count();
                findings.needs_snapshot |= copies < snapshot::COPIES as usize;
                return Ok(Some((number, state)));
            }
            (None, Some(error)) => return Err(error),
            (None, None) => {}
        }
    }
    Ok(None)
}

/// Opens the table of a segment that a snapshot covers. Scans the segment and rebuilds the table if the table
/// is missing, damaged or states another length, or if `rescan` asks for it.
fn open_table(
    folder: &Arc<Folder>,
    listing: &Listing,
    name: FileName,
    length: u64,
    rescan: &Rescan,
    findings: &mut Findings,
) -> Result<Table, StoreError> {
    let must_rescan = rescan.all || rescan.numbers.contains(&name.number);
    let stored = listing.tables.contains(&name).then(|| Table::open(folder, name));
    let old = match stored.transpose() {
        Ok(Some(table)) if table.header.segment_bytes == length && !must_rescan => return Ok(table),
        Ok(old) => old,
        Err(damage @ StoreError::Damaged { .. }) => {
            findings.add_fault(FaultKind::Index, damage.to_string());
            None
        }
        Err(error) => return Err(error),
    };
    let scanned = scan_segment(folder, name, length, |_| ())?;
    findings.add_damage(name, &scanned.damage, &scanned);
    let new = scanned.build_table();
    if let Some(old) = old {
        match old.verify_equal(&new) {
            Ok(true) => return Ok(old),
            Ok(false) if old.header.segment_bytes > length => {
                let message =
                    format!("segment {} has {length} of its {} bytes", name.number, old.header.segment_bytes);
                findings.add_fault(FaultKind::Envelope, message);
            }
            // The damage in the segment explains the difference, and is reported above.
            Ok(false) if new.header.is_damaged => {}
            Ok(false) => findings.add_fault(
                FaultKind::Index,
                format!("{} does not match its segment", name.with_extension(TABLE)),
            ),
            Err(damage) => findings.add_fault(FaultKind::Index, damage.to_string()),
        }
        findings.add_ids(name, &old, &(&old.positions - &new.positions));
    }
    // If the write fails, the table stays in memory.
    Ok(new.write(folder, name).unwrap_or(new))
}
