//! What the store remembers of transactions that retention has removed. It keeps three things.
//!
//! For each *label*, a pair of origin and register, it keeps the last removed position. That tells whether a
//! subscriber with a filter may have missed a transaction. If there are too many labels, the older ones are
//! dropped and become *unknown*: their removals then match every filter.
//!
//! For each private register, it keeps the highest removed sequence number of each origin, because the
//! removal of a writer needs that writer's highest number, even if retention has removed the transaction.
//!
//! For cursors that fail over to other peers, it keeps the removed sequence numbers, as *ranges*.
//! `RemovedRanges` limits the number of ranges, and evicts some beyond that limit.

use std::collections::BTreeMap;
use std::sync::Arc;

use sorcha_peer_core::register::{RegisterId, TransactionNumber};
use sorcha_peer_core::types::{PeerId, WallTime};
use sorcha_peer_cursors::RemovedRanges;
use sorcha_registers::wildcard::matches_any;

use crate::filter::CursorFilter;
use crate::log::change::{RemovedLabel, RemovedNumber};
use crate::log::range_record::RangesRecord;

/// Most labels that are kept, which take 1 MB. Beyond that, the older half becomes unknown (guess: a network
/// has fewer).
const LABELS_MAX: usize = 8192;

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Label {
    origin: PeerId,
    /// The register's name, which an open and a private register may share.
    register: String,
    is_private: bool,
}

/// The highest position and the latest publication time among the removed transactions of one label.
#[derive(Default)]
struct LastRemoved {
    position: u64,
    published_unix_ms: u64,
}

#[derive(Default)]
pub(crate) struct Removed {
    last_positions: BTreeMap<Label, LastRemoved>,
    /// The last removed position whose label is unknown; 0 if there is none.
    last_unknown: u64,
    /// The highest removed number of each origin in each private register.
    numbers: BTreeMap<(RegisterId, PeerId), TransactionNumber>,
    pub(crate) ranges: Arc<RemovedRanges>,
    /// The last removed position whose sequence number is not in `ranges`, although its label is known.
    last_unnumbered: u64,
}

impl Removed {
    /// Notes the removal of a transaction under its label.
    pub(crate) fn add_label(
        &mut self,
        origin: PeerId,
        register: &str,
        is_private: bool,
        position: u64,
        published_unix_ms: u64,
    ) {
        let key = Label { origin, register: register.to_owned(), is_private };
        let last = self.last_positions.entry(key).or_default();
        last.position = last.position.max(position);
        last.published_unix_ms = last.published_unix_ms.max(published_unix_ms);
        if self.last_positions.len() > LABELS_MAX {
            let mut positions: Vec<u64> = self.last_positions.values().map(|last| last.position).collect();
            let (_, &mut median, _) = positions.select_nth_unstable(LABELS_MAX / 2);
            self.last_positions.retain(|_, last| last.position > median);
            self.add_unknown(median);
        }
    }

    /// Notes that any transaction up to this position may be gone.
    pub(crate) fn add_unknown(&mut self, position: u64) {
        self.last_unknown = self.last_unknown.max(position);
    }

    pub(crate) fn add_number(&mut self, register: RegisterId, origin: PeerId, number: TransactionNumber) {
        let highest = self.numbers.entry((register, origin)).or_default();
        *highest = number.max(*highest);
    }

    /// Applies a record of removals. `record` has their ranges; older records have none, so their removals
    /// count as unnumbered.
    pub(super) fn add(
        &mut self,
        labels: &[RemovedLabel],
        numbers: &[RemovedNumber],
        record: Option<&RangesRecord>,
    ) {
        if let Some(record) = record {
            let ranges = Arc::make_mut(&mut self.ranges);
            ranges.add(&record.to_ranges());
            ranges.add_evicted(record.evicted());
            self.last_unnumbered = self.last_unnumbered.max(record.last_unnumbered);
        } else {
            self.last_unnumbered =
                labels.iter().map(|label| label.position).fold(self.last_unnumbered, u64::max);
        }
        for label in labels {
            let RemovedLabel { is_private, position, published_unix_ms, .. } = *label;
            match PeerId::from_slice(&label.origin) {
                Some(origin) => {
                    self.add_label(origin, &label.register, is_private, position, published_unix_ms);
                }
                None => self.add_unknown(position),
            }
        }
        for RemovedNumber { register, origin, incarnation, sequence } in numbers {
            if let (Ok(register), Some(origin)) = (register[..].try_into(), PeerId::from_slice(origin)) {
                let number = TransactionNumber { incarnation: *incarnation, sequence: *sequence };
                self.add_number(RegisterId(register), origin, number);
            }
        }
    }

    /// Forgets the ranges of the private register with this id.
    pub(super) fn forget_ranges(&mut self, register: &[u8]) {
        let Ok(register) = register.try_into().map(RegisterId) else { return };
        let last = Arc::make_mut(&mut self.ranges).forget_register(register);
        self.last_unnumbered = self.last_unnumbered.max(last);
    }

    /// The last position whose transaction may have been removed without its number being in `ranges`.
    pub(crate) fn last_unnumbered(&self) -> u64 {
        self.last_unnumbered.max(self.last_unknown)
    }

    pub(super) fn to_ranges_record(&self) -> RangesRecord {
        let ranges: Vec<_> = self.ranges.iter().cloned().collect();
        RangesRecord::new(&ranges, self.ranges.evicted(), self.last_unnumbered)
    }

    /// The labels in their stored form. The last entry has no origin, and stands for the unknown labels.
    pub(crate) fn labels(&self) -> Vec<RemovedLabel> {
        let known = self.last_positions.iter().map(|(key, last)| RemovedLabel {
            origin: key.origin.as_bytes().to_vec(),
            register: key.register.clone(),
            is_private: key.is_private,
            position: last.position,
            published_unix_ms: last.published_unix_ms,
        });
        known.chain([RemovedLabel { position: self.last_unknown, ..RemovedLabel::default() }]).collect()
    }

    pub(crate) fn numbers(&self) -> Vec<RemovedNumber> {
        let record =
            |((register, origin), number): (&(RegisterId, PeerId), &TransactionNumber)| RemovedNumber {
                register: register.0.to_vec(),
                origin: origin.as_bytes().to_vec(),
                incarnation: number.incarnation,
                sequence: number.sequence,
            };
        self.numbers.iter().map(record).collect()
    }

    /// The highest removed number of each origin in a private register.
    pub(crate) fn numbers_of(&self, register: RegisterId) -> BTreeMap<PeerId, TransactionNumber> {
        let all = self.numbers.range((register, PeerId::from_bytes([0; 32]))..);
        all.take_while(|((id, _), _)| *id == register)
            .map(|((_, origin), number)| (*origin, *number))
            .collect()
    }

    /// For each origin and open register, when the latest removed transaction was published.
    pub(crate) fn last_open(&self) -> Vec<(PeerId, RegisterId, WallTime)> {
        let open = self.last_positions.iter().filter(|(key, _)| !key.is_private);
        open.map(|(key, last)| {
            (key.origin, RegisterId::of_open(&key.register), WallTime::from_unix_ms(last.published_unix_ms))
        })
        .collect()
    }

    /// The names of the open registers from which a transaction of this origin was removed.
    pub(crate) fn open_registers_of(&self, origin: PeerId) -> Vec<String> {
        let own = self.last_positions.keys().filter(|key| key.origin == origin && !key.is_private);
        own.map(|key| key.register.clone()).collect()
    }

    /// The origins of the transactions that were removed from this open register.
    pub(crate) fn publishers_of(&self, name: &str) -> impl Iterator<Item = PeerId> {
        self.last_positions
            .keys()
            .filter(move |key| !key.is_private && key.register == name)
            .map(|key| key.origin)
    }

    /// Whether a transaction that matches a filter may have been removed at or after `from`. A label is
    /// ignored if `is_passed` is true for its origin, its register and its last removed position.
    ///
    /// A name in the filter means the private register if `is_private_name` says so, and otherwise the open
    /// one. Both can exist, because an older store may have open transactions under the name of a private
    /// register.
    pub(super) fn has_match(
        &self,
        from: u64,
        filter: &CursorFilter,
        is_private_name: impl Fn(&str) -> bool,
        is_passed: impl Fn(&PeerId, &str, u64) -> bool,
    ) -> bool {
        let matches = |Label { origin, register, is_private }: &Label| {
            let is_named = || filter.registers.contains(register) && *is_private == is_private_name(register);
            filter.matches_origin(origin)
                && (filter.matches_all_registers() || is_named() || matches_any(&filter.patterns, register))
        };
        let has_unknown = self.last_unknown > 0 && self.last_unknown >= from;
        let is_missed = |(label, last): (&Label, &LastRemoved)| {
            last.position >= from
                && matches(label)
                && !is_passed(&label.origin, &label.register, last.position)
        };
        has_unknown || self.last_positions.iter().any(is_missed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn registers_beyond_the_limit_are_merged_and_none_is_forgotten() {
        let mut removed = Removed::default();
        let last = LABELS_MAX as u64 + 1;
        for position in 1..=last {
            removed.add_label(PeerId::of_uri("a"), &position.to_string(), false, position, 0);
        }
        assert!(removed.last_positions.len() <= LABELS_MAX / 2 + 1);
        let may_miss = |from: u64, register: String| {
            removed.has_match(
                from,
                &CursorFilter { registers: vec![register], ..Default::default() },
                |_| false,
                |_, _, _| false,
            )
        };
        assert!([1, 2, last / 2, last].into_iter().all(|position| may_miss(position, position.to_string())));
        assert!(!may_miss(last * 3 / 4, "another".to_owned()), "later ones are still told apart");
    }
}
