//! Finds the difference between two peers' sets of records.
//!
//! The requesting peer lists a short id, or *mark*, for each record that it has. From that list the other
//! peer works out which records to send, and whether it lacks any itself.

use std::sync::Arc;

use rand::RngExt;

use crate::data::envelope::{SignedRecord, mark};
use crate::message::Marks;
use crate::types::bounds::{PART_BITS_MAX, RECORD_MARKS_MAX};

/// A record with its mark.
pub(crate) type MarkedRecord<'a> = ([u8; 8], &'a Arc<SignedRecord>);

pub(crate) struct Difference {
    /// Records that the requesting peer lacks.
    pub(crate) missing_remotely: Vec<Arc<SignedRecord>>,
    /// Whether the requesting peer has records that are not known here.
    pub(crate) is_missing_locally: bool,
}

/// The short id of a record in a records request.
pub(crate) fn short_id(record: &SignedRecord) -> [u8; 8] {
    mark(&record.peer, &record.record).prefix().to_be_bytes()
}

/// Chooses the range of peer ids that a request covers: all ids if the marks of `count` records fit in a
/// frame, or else a random part. The result lists no marks yet.
pub(crate) fn choose_part(count: usize, rng: &mut impl RngExt) -> Marks {
    // The ids are split into 2^`part_bits` parts. Ids are hashes, so a part seldom has more than twice its
    // share of the records.
    let part_bits = (2 * count).div_ceil(RECORD_MARKS_MAX).next_power_of_two().trailing_zeros();
    let part_bits = if count <= RECORD_MARKS_MAX { 0 } else { part_bits.min(PART_BITS_MAX) };
    Marks { part_bits, part: rng.random_range(0..1 << part_bits), marks: Vec::new() }
}

/// Lists the short ids of `records` for a request about `part`.
pub(crate) fn list<'a>(part: &Marks, records: impl Iterator<Item = MarkedRecord<'a>>) -> Marks {
    let marks = records.map(|(mark, _)| mark).take(RECORD_MARKS_MAX).collect();
    Marks { part_bits: part.part_bits, part: part.part, marks }
}

/// Compares the requester's short ids (`known`) with this peer's `records`, which must cover the same range
/// of ids. Without `known`, the requester is taken to lack all records.
pub(crate) fn compare<'a>(
    known: Option<&Marks>,
    records: impl Iterator<Item = MarkedRecord<'a>>,
) -> Difference {
    let mut theirs = known.map_or_default(|known| known.marks.clone());
    theirs.sort_unstable();
    theirs.dedup();
    let mut missing_remotely = Vec::new();
    let mut shared = 0;
    for (mark, record) in records {
        if theirs.binary_search(&mark).is_ok() {
            shared += 1;
        } else {
            missing_remotely.push(record.clone());
        }
    }
    Difference { missing_remotely, is_missing_locally: known.is_none() || shared < theirs.len() }
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng;
    use rand_chacha::ChaCha8Rng;

    use super::*;
    use crate::testing::record;

    fn named(records: &[Arc<SignedRecord>]) -> impl Iterator<Item = MarkedRecord<'_>> {
        records.iter().map(|record| (short_id(record), record))
    }

    #[test]
    fn only_missing_records_are_sent_and_requested() {
        let of = |range: std::ops::Range<u64>| -> Vec<Arc<SignedRecord>> {
            range.map(|number| record(&number.to_string(), 1, 1)).collect()
        };
        let mut rng = ChaCha8Rng::seed_from_u64(1);
        let known = |records: &[Arc<SignedRecord>], rng: &mut _| {
            list(&choose_part(records.len(), rng), named(records))
        };
        let here = of(0..100);
        let there = of(10..110);
        let difference = compare(Some(&known(&there, &mut rng)), named(&here));
        assert_eq!(difference.missing_remotely, here[..10]);
        assert!(difference.is_missing_locally);
        let difference = compare(Some(&known(&there[..90], &mut rng)), named(&here));
        assert!(!difference.is_missing_locally, "it has nothing that is not here");
        let newer = [record("5", 1, 2)];
        let difference = compare(Some(&known(&here, &mut rng)), named(&newer));
        assert_eq!(difference.missing_remotely, newer);
        let difference = compare(None, named(&here));
        assert_eq!((difference.missing_remotely.len(), difference.is_missing_locally), (100, true));
    }

    #[test]
    fn a_request_covers_only_a_part_of_very_many_records() {
        let records: Vec<_> =
            (0..3 * RECORD_MARKS_MAX).map(|number| record(&number.to_string(), 1, 1)).collect();
        let mut rng = ChaCha8Rng::seed_from_u64(1);
        let part = choose_part(records.len(), &mut rng);
        let covered: Vec<_> = records.into_iter().filter(|record| part.covers(&record.peer)).collect();
        let known = list(&part, named(&covered));
        assert_eq!((known.part_bits, known.marks.len()), (3, covered.len()));
        assert!((1..RECORD_MARKS_MAX).contains(&covered.len()), "{}", covered.len());
        let difference = compare(Some(&known), named(&covered));
        assert!(difference.missing_remotely.is_empty() && !difference.is_missing_locally);
    }
}
