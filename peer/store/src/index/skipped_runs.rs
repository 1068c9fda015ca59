//! Collects the sequence numbers of the transactions that a subscriber's filter skips, and joins consecutive
//! numbers into runs. Without these runs, a subscription would take the skipped numbers for missing
//! transactions.
//!
//! A *series* here is the numbering of one origin in one incarnation. A scan passes tens of thousands of
//! index rows, so the caller looks a series up once, and a row that continues a run then costs one
//! comparison.

use foldhash::HashMap;
use sorcha_peer_core::types::PeerId;
use sorcha_peer_cursors::delivery::{SequenceRun, SkippedNumbers};

use super::entry::Row;

/// Identifies a series within one [`SkippedRuns`].
#[derive(Clone, Copy)]
pub(super) struct SeriesIndex(u32);

struct OpenRun {
    origin: PeerId,
    incarnation: u64,
    /// The first and the last number of the run that further rows may continue.
    open: Option<(u64, u64)>,
}

#[derive(Default)]
pub(super) struct SkippedRuns {
    series: Vec<OpenRun>,
    indices: HashMap<(PeerId, u64), SeriesIndex>,
    skipped: SkippedNumbers,
}

impl OpenRun {
    fn end_run(&mut self, skipped: &mut SkippedNumbers) {
        if let Some((from, to)) = self.open.take() {
            skipped.numbers.add(SequenceRun { origin: self.origin, incarnation: self.incarnation, from, to });
        }
    }
}

impl SkippedRuns {
    /// The index of a series, which is added if it is new.
    pub(super) fn series_of(&mut self, origin: PeerId, incarnation: u64) -> SeriesIndex {
        *self.indices.entry((origin, incarnation)).or_insert_with(|| {
            self.series.push(OpenRun { origin, incarnation, open: None });
            SeriesIndex(self.series.len() as u32 - 1)
        })
    }

    pub(super) fn add_row(&mut self, index: SeriesIndex, row: &Row) {
        self.skipped.has_reconciled |= row.is_reconciled;
        let series = &mut self.series[index.0 as usize];
        match &mut series.open {
            Some((_, last)) if last.checked_add(1) == Some(row.sequence) => *last = row.sequence,
            _ => {
                series.end_run(&mut self.skipped);
                series.open = Some((row.sequence, row.sequence));
            }
        }
    }

    /// Adds the runs that an index table has stored for all its rows. `has_reconciled` says whether any of
    /// those transactions arrived long after its publication.
    pub(super) fn add_runs(&mut self, runs: impl Iterator<Item = SequenceRun>, has_reconciled: bool) {
        runs.for_each(|run| self.skipped.numbers.add(run));
        self.skipped.has_reconciled |= has_reconciled;
    }

    pub(super) fn finish(mut self) -> SkippedNumbers {
        self.series.iter_mut().for_each(|series| series.end_run(&mut self.skipped));
        self.skipped
    }
}
