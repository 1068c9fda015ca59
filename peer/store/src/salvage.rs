//! Takes lost transactions back from the segments in `damaged/`. A page that the disk could not read may be readable again, and an
//! administrator may have put an intact copy of a segment there.

use std::collections::BTreeMap;
use std::sync::Arc;

use roaring::RoaringTreemap;
use sorcha_peer_core::delivery::position_before_start;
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

/// For the certificates of one segment.
const CACHE_BYTES: u64 = 1024 * 1024;
/// Transactions that wait for the writer at a time.
const BATCH_TRANSACTIONS: usize = 256;

/// Who takes transactions back.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Salvager {
    /// A peer looks for what counts as missing.
    Peer,
    /// `store repair` also looks for losses that were accepted, or that version 0.2.0 has recorded.
    Repair,
}

/// What was taken back.
#[derive(Default)]
pub(crate) struct Salvaged {
    /// The positions that the transactions had.
    pub(crate) positions: RoaringTreemap,
    /// A sentence for each file that has yielded transactions, or has failed.
    pub(crate) notes: Vec<String>,
}

/// Links the segments into `damaged/` that have missing transactions, because they were put back into the store. Compaction would delete
/// them otherwise.
pub(crate) fn keep_returned_segments(folder: &Folder, contents: &Contents) {
    let directory = folder.path().with_file_name(DAMAGED_DIRECTORY);
    let sealed = contents.view.parts().iter().filter(|part| part.entries().is_none());
    for part in sealed.filter(|part| !part.table().positions.is_disjoint(&contents.state.losses.missing)) {
        let file = part.segment.name.with_extension(SEGMENT);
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

pub(crate) fn salvage(shared: &Shared, salvager: Salvager) -> Salvaged {
    let contents = shared.contents.lock();
    let mut salvaged = Salvaged::default();
    let store = contents.open_segment.name.store;
    let mut wanted = contents.state.losses.missing.clone();
    if salvager == Salvager::Repair {
        wanted |= &contents.state.positions.lost;
    }
    drop(contents);
    if wanted.is_empty() {
        return salvaged;
    }
    let folder = Arc::new(shared.folder.beside(DAMAGED_DIRECTORY, CACHE_BYTES));
    let mut reader = KeptSegments { shared, folder, wanted, needs_jump: salvager == Salvager::Repair };
    // The last record of a position counts.
    for (file, length) in reader.folder.list().unwrap_or_default().into_iter().rev() {
        let Some(name) = FileName::parse(&file, SEGMENT).filter(|name| name.store == store) else { continue };
        let path = reader.folder.path().join(&file);
        let mut taken = RoaringTreemap::new();
        if let Err(error) = reader.take_back(name, length, &mut taken) {
            salvaged
                .notes
                .push(format!("{} may have more of the lost transactions: {error}", path.display()));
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

/// The segments in `damaged/`.
struct KeptSegments<'a> {
    shared: &'a Shared,
    folder: Arc<Folder>,
    wanted: RoaringTreemap,
    /// No run has begun, so the next positions may be ones that the original of a restored store has assigned.
    needs_jump: bool,
}

impl KeptSegments<'_> {
    /// Stores the wanted transactions that are whole in a segment, and adds their positions to `taken`.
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
                taken.extend(answer().map_err(StoreError::Refused)?.existed.then_some(row.position));
            }
        }
        let is_used_up = !rows.is_empty() && taken.len() == rows.len() as u64 && scanned.damage.is_empty();
        if is_used_up { self.folder.remove(&name.with_extension(SEGMENT)) } else { Ok(()) }
    }

    /// Moves the head as a start does.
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
