//! Recovers lost transactions from the copies of damaged segments in the folder `damaged/`. A page that the
//! disk could not read may be readable again, and an administrator may have put an intact copy of a segment
//! there.
//!
//! This runs at each start of the peer, before a purge deletes the copies, and in `store repair` and
//! `store import`. To *take back* a transaction is to append it to the log again.

use std::collections::BTreeMap;
use std::sync::Arc;

use roaring::RoaringTreemap;
use sorcha_peer_core::event::StoreFault;
use sorcha_peer_cursors::delivery::position_before_start;
use sorcha_peer_system::{clock, random};

use crate::contents::Contents;
use crate::damaged_copies::DAMAGED_DIRECTORY;
use crate::error::StoreError;
use crate::folder::{Folder, ignore_missing, sync_directory};
use crate::log::change::{Change, Summary};
use crate::log::name::{FileName, SEGMENT};
use crate::log::record::{Placement, Record, Transaction};
use crate::log::scan::Scanned;
use crate::log::segment::Segment;
use crate::operation::WriteOperation;
use crate::recovery::segment_scan::scan_segment;
use crate::shared::Shared;

/// The size of the read cache, which is for the certificates of one segment.
const CACHE_BYTES: u64 = 1024 * 1024;
/// Most transactions that are queued for the writer thread at a time.
const BATCH_TRANSACTIONS: usize = 256;

/// The caller of `salvage`, which decides what to look for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Salvager {
    /// A running peer looks only for the transactions that count as missing.
    Peer,
    /// `store repair` also looks for transactions whose loss was accepted, or that an older store has lost
    /// without counting them as missing.
    Repair,
}

#[derive(Default)]
pub(crate) struct Salvaged {
    /// The positions that the recovered transactions had before their loss.
    pub(crate) positions: RoaringTreemap,
    /// A sentence for each file that has yielded transactions, or has failed.
    pub(crate) notes: Vec<String>,
    /// Why the store has refused a recovered transaction, for example because the disk is full.
    pub(crate) refusal: Option<StoreFault>,
}

/// Handles an intact copy of a damaged segment that an administrator has put back into the store's folder.
/// The store no longer keeps the missing transactions in that segment, so compaction would delete them. This
/// links each such segment into `damaged/`, where `salvage` finds it.
///
/// `damaged/` may already have a file of that name. If the lost transactions are all intact in that file, it
/// stays: the segment's table may be older than the damage, and so may list transactions that are not intact.
pub(crate) fn keep_returned_segments(folder: &Folder, contents: &Contents) {
    let directory = folder.path().with_file_name(DAMAGED_DIRECTORY);
    let sealed = contents.view.parts().iter().filter(|part| part.entries().is_none());
    for part in sealed.filter(|part| !part.table().positions.is_disjoint(&contents.state.losses.missing)) {
        let file = part.segment.name.with_extension(SEGMENT);
        let lost = &contents.state.losses.missing | &contents.state.positions.lost;
        if has_intact_copy(folder, part.segment.name, &(lost & &part.table().positions)) {
            continue;
        }
        let kept = sorcha_pki::files::make_directory(&directory).is_ok()
            && ignore_missing(std::fs::remove_file(directory.join(&file)))
                .and_then(|()| std::fs::hard_link(folder.path().join(&file), directory.join(&file)))
                .and_then(|()| sync_directory(&directory))
                .is_ok();
        if !kept {
            tracing::warn!("{file} has lost transactions: put a copy of it into {}", directory.display());
        }
    }
}

/// Whether `damaged/` has a file of this name in which the transactions at all these positions are intact.
fn has_intact_copy(folder: &Folder, name: FileName, positions: &RoaringTreemap) -> bool {
    let copies = Arc::new(folder.beside(DAMAGED_DIRECTORY, CACHE_BYTES));
    let files = copies.list().unwrap_or_default();
    let Some(length) = files.get(&name.with_extension(SEGMENT)) else { return false };
    let Ok(scanned) = scan_segment(&copies, name, *length, |_| ()) else { return false };
    let intact: RoaringTreemap =
        scanned.entries.transactions.iter().map(|entry| entry.row.position).collect();
    positions.is_subset(&intact)
}

/// Takes back all wanted transactions that the files in `damaged/` contain. Blocks until they are durable.
pub(crate) fn salvage(shared: &Shared, salvager: Salvager) -> Salvaged {
    let contents = shared.contents.lock();
    let mut salvaged = Salvaged::default();
    let store = contents.open_segment.name.store;
    let lost = &contents.state.losses.missing | &contents.state.positions.lost;
    let wanted = match salvager {
        Salvager::Peer => contents.state.losses.missing.clone(),
        Salvager::Repair => lost.clone(),
    };
    drop(contents);
    if wanted.is_empty() {
        return salvaged;
    }
    let folder = Arc::new(shared.folder.beside(DAMAGED_DIRECTORY, CACHE_BYTES));
    let mut reader = CopyReader { shared, folder, wanted, lost, needs_jump: salvager == Salvager::Repair };
    // Read the newest segment first, because the last record of a position is the valid one.
    for (file, length) in reader.folder.list().unwrap_or_default().into_iter().rev() {
        let Some(name) = FileName::parse(&file, SEGMENT).filter(|name| name.store == store) else { continue };
        let path = reader.folder.path().join(&file);
        let mut taken = RoaringTreemap::new();
        if let Err(error) = reader.take_back(name, length, &mut taken) {
            salvaged
                .notes
                .push(format!("{} may have more of the lost transactions: {error}", path.display()));
            if let StoreError::Refused(fault) = error {
                salvaged.refusal = Some(fault);
            }
        }
        if !taken.is_empty() {
            salvaged.notes.push(format!(
                "recovered {} of the lost transactions from {}",
                taken.len(),
                path.display()
            ));
        }
        salvaged.positions |= taken;
    }
    for note in &salvaged.notes {
        tracing::warn!("{note}");
    }
    salvaged
}

struct CopyReader<'a> {
    shared: &'a Shared,
    folder: Arc<Folder>,
    /// The positions of the lost transactions to take back.
    wanted: RoaringTreemap,
    /// The positions of all lost transactions, including those that only `store repair` takes back.
    lost: RoaringTreemap,
    /// Positions must skip ahead before anything is stored, as they do at a start of the peer. Otherwise a
    /// store that was restored from a copy could assign positions that the original has assigned too. Only
    /// `store repair` needs this, because it runs without such a start.
    needs_jump: bool,
}

impl CopyReader<'_> {
    /// Stores the wanted transactions that are intact in a segment, and adds their positions to `taken`.
    /// Deletes the segment if it has no damage and all of its lost transactions were stored. A transaction
    /// whose loss was accepted thus keeps the segment, so that `store repair` can still recover it.
    fn take_back(
        &mut self,
        name: FileName,
        length: u64,
        taken: &mut RoaringTreemap,
    ) -> Result<(), StoreError> {
        let mut submitted_here = RoaringTreemap::new();
        let scanned = scan_segment(&self.folder, name, length, |scanned| {
            if let Scanned::Transaction(found) = scanned {
                submitted_here.extend(found.record.enters_outbox.then_some(found.record.position));
            }
        })?;
        let keys: BTreeMap<_, _> =
            scanned.entries.keys.iter().map(|key| (key.position, key.digest)).collect();
        let rows = scanned.entries.transactions.iter().map(|entry| entry.row);
        let lost_count = rows.clone().filter(|row| self.lost.contains(row.position)).count() as u64;
        let rows: Vec<_> = rows.filter(|row| self.wanted.contains(row.position)).collect();
        let segment = Segment::new(&self.folder, name, scanned.substitutes);
        for rows in rows.chunks(BATCH_TRANSACTIONS) {
            self.jump_once()?;
            let mut answers = Vec::new();
            for row in rows {
                let frame = segment.read(row.extent.offset.into(), row.extent.bytes as usize)?;
                let transaction = Transaction {
                    placement: Placement {
                        enters_outbox: submitted_here.contains(row.position),
                        ..Placement::default()
                    },
                    key: keys.get(&row.position).copied(),
                    ..Transaction::decode(&segment, row.extent, &frame)?
                };
                answers.push(self.shared.push_for_thread(WriteOperation::TakeBack(Box::new(transaction))));
            }
            for (row, answer) in rows.iter().zip(answers) {
                let outcome = answer().map_err(StoreError::Refused)?;
                if outcome.is_applied() {
                    taken.insert(row.position);
                }
            }
        }
        let is_used_up = !rows.is_empty() && taken.len() == lost_count && scanned.damage.is_empty();
        if is_used_up { self.folder.remove(&name.with_extension(SEGMENT)) } else { Ok(()) }
    }

    /// Moves the head forward to the current time, as a start of the peer does, if that is still needed.
    fn jump_once(&mut self) -> Result<(), StoreError> {
        if self.needs_jump {
            let last = *self.shared.head.borrow();
            let head = position_before_start(last, clock::wall_now(), random::number());
            let summary = Summary { head, starts: [(head, last)].into(), ..Summary::default() };
            self.shared
                .write(WriteOperation::Append(vec![Record::Change(Change::Restore(Box::new(summary)))]))?;
            self.needs_jump = false;
        }
        Ok(())
    }
}
