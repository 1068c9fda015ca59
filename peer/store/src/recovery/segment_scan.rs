//! Scans one segment, collects the entries of its index, and notes its damage. Startup, repair and compaction
//! use the result to build the segment's table.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use crate::error::StoreError;
use crate::folder::Folder;
use crate::index::entry::{Entries, EntryCollector, Row};
use crate::index::table::{SegmentFacts, Table};
use crate::log::name::FileName;
use crate::log::scan::{Scanned, scan};

pub(crate) struct ScannedSegment {
    pub(crate) entries: Entries,
    /// Transactions whose record is intact, but not their body, certificate or signature.
    pub(crate) incomplete: Vec<Row>,
    /// The byte ranges without an intact record.
    pub(crate) damage: Vec<Range<u64>>,
    pub(crate) bytes: u64,
    /// Where the last intact record ends.
    pub(crate) intact_bytes: u64,
    /// The offsets of the pages that the disk failed to read.
    pub(crate) unreadable_pages: BTreeSet<u64>,
    /// A certificate or signature end that transactions share is stored several times in the segment. If its
    /// first copy is damaged, this maps that copy's offset to the offset of an intact copy.
    pub(crate) substitutes: BTreeMap<u32, u32>,
}

/// Reads the first `bytes` bytes of a segment. `visit` sees everything that the scan finds.
pub(crate) fn scan_segment(
    folder: &Arc<Folder>,
    name: FileName,
    bytes: u64,
    mut visit: impl FnMut(&Scanned),
) -> Result<ScannedSegment, StoreError> {
    let mut collector = EntryCollector::default();
    let mut damage = Vec::new();
    let result = scan(folder, name, bytes, |scanned| {
        visit(&scanned);
        collector.add(&scanned);
        if let Scanned::Damage(range) = scanned {
            damage.push(range);
        }
    })?;
    let (entries, incomplete) = collector.finish(&result);
    let copies = result.shared.iter().filter(|(name, frame)| **name != frame.offset);
    Ok(ScannedSegment {
        entries,
        incomplete,
        intact_bytes: damage.last().filter(|last| last.end == bytes).map_or(bytes, |last| last.start),
        damage,
        bytes,
        unreadable_pages: result.unreadable_pages,
        substitutes: copies.map(|(name, frame)| (*name, frame.offset)).collect(),
    })
}

impl ScannedSegment {
    pub(crate) fn build_table(&self) -> Table {
        let is_damaged = !self.damage.is_empty() || !self.incomplete.is_empty();
        Table::build(
            &self.entries,
            SegmentFacts { bytes: self.bytes, is_damaged, substitutes: self.substitutes.clone() },
        )
    }

    /// Builds the segment's table and writes it. If the write fails, the table stays in memory until the
    /// maintenance thread succeeds in writing it.
    pub(crate) fn into_table(self, folder: &Arc<Folder>, name: FileName) -> Table {
        let table = self.build_table();
        table.write(folder, name).unwrap_or(table)
    }
}
