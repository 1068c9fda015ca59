//! Represents a subscriber's progress in a form that is valid at every peer, so that the subscriber can fail
//! over.
//!
//! Locally, progress is a set of *positions* in this peer's log. Positions differ between peers, because
//! transactions arrive in different orders. The sequence number that the publishing peer (the *origin*) gave
//! a transaction is the same everywhere. So a peer converts acknowledged positions to sequence numbers for
//! other peers, and converts the numbers that it receives back to positions.

use std::collections::BTreeMap;

use crate::data::envelope::Header;
use crate::data::register::RegisterId;
use crate::delivery::{Run, RunSet, Series};
use crate::types::PeerId;

/// The limit on streams of one cursor, about 1 MB. Beyond it, the streams of the earliest incarnations are
/// forgotten.
const STREAMS_MAX: usize = 8_192;
/// The limit on ranges of one stream, which then fill a third of a message. Beyond it, the earliest ranges
/// are forgotten, except the first, which is usually long.
const RANGES_MAX: usize = 1_024;

/// One series of sequence numbers of one start of an origin. An origin counts separately in each private
/// register, in each open register, and in all open registers together.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Stream {
    /// The number that identifies the origin's start. It is the first field, so that the oldest streams sort
    /// first.
    pub incarnation: u64,
    /// The publishing peer.
    pub origin: PeerId,
    /// Which of the origin's series of numbers this is.
    pub series: Series,
}

impl Stream {
    /// The private register of its transactions, if they have one.
    pub fn private(&self) -> Option<RegisterId> {
        match self.series {
            Series::Private(id) => Some(id),
            Series::AllOpen | Series::Open(_) => None,
        }
    }
}

/// A transaction's position at this peer, and its sequence number, which is the same at every peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Numbered {
    /// The transaction's place in this peer's order of arrival.
    pub position: u64,
    pub stream: Stream,
    /// The transaction's number within the stream.
    pub sequence: u64,
}

impl Numbered {
    /// Takes the stream and the number from a header. With `is_by_register`, an open transaction is numbered
    /// within its own register. A peer that holds only some open registers needs that, because it would see
    /// holes in the series that they all share.
    pub fn new(position: u64, header: &Header, is_by_register: bool) -> Self {
        let (series, sequence) =
            Series::of(header, is_by_register).unwrap_or((Series::AllOpen, header.sequence));
        Self {
            position,
            stream: Stream { incarnation: header.incarnation, origin: header.origin, series },
            sequence,
        }
    }
}

/// The acknowledged sequence numbers of each stream. At its size limits the set forgets numbers, whose
/// transactions may then be delivered again.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AcknowledgedNumbers(BTreeMap<Stream, RunSet>);

impl AcknowledgedNumbers {
    /// Each stream with its ranges: ascending, neither touching nor overlapping.
    pub fn iter(&self) -> impl Iterator<Item = (&Stream, &[Run])> {
        self.0.iter().map(|(stream, ranges)| (stream, &**ranges))
    }

    /// Whether no number is acknowledged.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn ranges(&self, stream: &Stream) -> &[Run] {
        self.0.get(stream).map_or(&[], |ranges| ranges)
    }

    /// Adds ranges, in any order.
    pub fn add(&mut self, stream: Stream, new: &[Run]) {
        self.add_ranges(stream, new);
        self.forget_excess();
    }

    fn add_ranges(&mut self, stream: Stream, new: &[Run]) {
        let mut ranges = self.0.remove(&stream).unwrap_or_default();
        ranges.extend(new.iter().copied());
        if let Some(excess) = ranges.len().checked_sub(RANGES_MAX) {
            ranges.remove_runs(1..=excess);
        }
        self.replace(stream, ranges);
    }

    /// Replaces the ranges of a stream, unless `ranges` is empty.
    pub(super) fn replace(&mut self, stream: Stream, ranges: RunSet) {
        if !ranges.is_empty() {
            self.0.insert(stream, ranges);
        }
    }

    /// Forgets the streams beyond `STREAMS_MAX`, the earliest first. Streams of ended incarnations go before
    /// those of running ones, which may publish more. No more than the excess is removed, so that replicas
    /// keep the same streams in whatever order they merge.
    fn forget_excess(&mut self) {
        let excess = self.0.len().saturating_sub(STREAMS_MAX);
        if excess == 0 {
            return;
        }
        let latest: BTreeMap<PeerId, u64> =
            self.0.keys().map(|stream| (stream.origin, stream.incarnation)).collect();
        let (ended, running): (Vec<Stream>, Vec<Stream>) =
            self.0.keys().partition(|stream| stream.incarnation < latest[&stream.origin]);
        for stream in ended.iter().chain(&running).take(excess) {
            self.0.remove(stream);
        }
    }

    /// Adds all numbers of `other`.
    pub fn merge(&mut self, other: &Self) {
        for (stream, ranges) in other.iter() {
            self.add_ranges(*stream, ranges);
        }
        self.forget_excess();
    }

    /// The last number of the range that contains `sequence`.
    pub(super) fn find_range_end(&self, stream: &Stream, sequence: u64) -> Option<u64> {
        self.0.get(stream)?.find_run(sequence).map(|(_, last)| last)
    }

    fn contains(&self, numbered: &Numbered) -> bool {
        self.find_range_end(&numbered.stream, numbered.sequence).is_some()
    }

    /// Whether the transaction is acknowledged. An open transaction has two numbers, one among all open
    /// registers and one within its own, and either counts.
    pub fn covers(&self, header: &Header) -> bool {
        // Only the stream and the number are looked up, so the position is given as 0.
        [false, true]
            .into_iter()
            .any(|is_by_register| self.contains(&Numbered::new(0, header, is_by_register)))
    }

    /// Whether all of these numbers are acknowledged in a stream.
    pub fn covers_range(&self, stream: &Stream, run: Run) -> bool {
        self.0.get(stream).is_some_and(|ranges| ranges.covers(run))
    }

    /// The highest acknowledged number below that of a transaction, in one of its series.
    pub fn last_before(&self, header: &Header, series: Series) -> Option<u64> {
        let Numbered { stream, sequence, .. } = Numbered::new(0, header, matches!(series, Series::Open(_)));
        self.0.get(&stream)?.last_before(sequence)
    }

    /// Converts these numbers to the positions that this peer can acknowledge. `unacknowledged` must list the
    /// next stored transactions after the position `after` that are not acknowledged here, without leaving
    /// one out.
    ///
    /// Positions without a stored transaction are included if the next transaction is acknowledged: the peer
    /// that served the cursor has reported what was missing.
    pub fn find_positions(&self, mut after: u64, unacknowledged: &[Numbered]) -> RunSet {
        let mut runs = RunSet::default();
        for numbered in unacknowledged {
            if self.contains(numbered) {
                runs.add((after + 1, numbered.position));
            }
            after = numbered.position;
        }
        runs
    }
}

impl FromIterator<Numbered> for AcknowledgedNumbers {
    fn from_iter<I: IntoIterator<Item = Numbered>>(all: I) -> Self {
        let mut streams: BTreeMap<Stream, Vec<u64>> = BTreeMap::new();
        for Numbered { stream, sequence, .. } in all {
            streams.entry(stream).or_default().push(sequence);
        }
        let mut numbers = Self::default();
        for (stream, sequences) in streams {
            numbers.add(stream, &RunSet::from_iter(sequences));
        }
        numbers
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::envelope;

    fn stream(incarnation: u64) -> Stream {
        Stream { incarnation, origin: PeerId::of_uri("origin"), series: Series::AllOpen }
    }

    fn numbered(position: u64, sequence: u64) -> Numbered {
        Numbered { position, stream: stream(1), sequence }
    }

    #[test]
    fn a_hole_stays_open_when_later_numbers_are_acknowledged() {
        let mut numbers: AcknowledgedNumbers =
            [5, 1, 2, 9].into_iter().map(|sequence| numbered(0, sequence)).collect();
        numbers.add(stream(1), &[(6, 7), (4, 3), (u64::MAX, u64::MAX)]);
        assert_eq!(numbers.ranges(&stream(1)), [(1, 2), (5, 7), (9, 9), (u64::MAX, u64::MAX)]);
        // This peer has received them in another order, and has started again before position 100.
        let log = [(11, 2), (12, 1), (13, 3), (100, 5), (101, 6), (102, 8)]
            .map(|(at, sequence)| numbered(at, sequence));
        assert_eq!(*numbers.find_positions(10, &log), [(11, 12), (14, 101)]);
    }

    #[test]
    fn at_its_bounds_it_forgets_numbers_and_invents_none() {
        let mut numbers: AcknowledgedNumbers =
            (0..2 * RANGES_MAX as u64).map(|index| numbered(0, 2 * index + 1)).collect();
        let ranges = numbers.ranges(&stream(1));
        assert_eq!((ranges.len(), ranges[0]), (RANGES_MAX, (1, 1)));
        assert!(ranges.iter().all(|(from, to)| from == to && from % 2 == 1));
        assert!(numbers.contains(&numbered(0, 4 * RANGES_MAX as u64 - 1)), "new progress is kept");
        let never_restarted = Stream { origin: PeerId::from_bytes([77; 32]), ..stream(0) };
        numbers.add(never_restarted, &[(1, 5)]);
        for incarnation in 2..=STREAMS_MAX as u64 + 1 {
            numbers.add(stream(incarnation), &[(1, 1)]);
        }
        assert_eq!(numbers.ranges(&never_restarted), [(1, 5)]);
        assert_eq!(numbers.iter().count(), STREAMS_MAX);
        assert_eq!(numbers.ranges(&stream(1)), []);
    }

    #[test]
    fn a_transaction_is_covered_by_its_number_within_its_register_too() {
        let header = |register: &str| Header {
            register: register.to_owned(),
            register_sequence: 1,
            ..envelope(9, 0).header().clone()
        };
        let numbers: AcknowledgedNumbers = [Numbered::new(1, &header("orders"), true)].into_iter().collect();
        assert!(numbers.covers(&header("orders")) && !numbers.covers(&header("invoices")));
    }
}
