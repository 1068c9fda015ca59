//! A set of whole numbers, kept as runs of consecutive ones. It holds positions in the log and sequence
//! numbers, which have few gaps.
//!
//! The runs are a sorted slice, because frames and stored records have them in that form.

use std::ops::{Deref, RangeBounds};

/// Consecutive numbers: the first and the last, both included. It is empty if the first is the greater one.
pub type Run = (u64, u64);

/// A set of numbers. It dereferences to its runs, which are ascending, and neither touch nor overlap.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RunSet(Vec<Run>);

impl RunSet {
    /// Adds one run. For many runs in no order, `extend` is faster.
    pub fn add(&mut self, (from, to): Run) {
        if from > to {
            return;
        }
        let start = self.partition_point(|(_, last)| last.saturating_add(1) < from);
        let end = self.partition_point(|(first, _)| *first <= to.saturating_add(1));
        let touching = &self[start..end];
        let first = touching.first().map_or(from, |(first, _)| from.min(*first));
        let last = touching.last().map_or(to, |(_, last)| to.max(*last));
        self.0.splice(start..end, [(first, last)]);
    }

    /// Removes the runs at these indexes. Panics if one of them does not exist.
    pub fn remove_runs(&mut self, indexes: impl RangeBounds<usize>) {
        self.0.drain(indexes);
    }

    /// Keeps only the first `count` runs.
    pub fn truncate(&mut self, count: usize) {
        self.0.truncate(count);
    }

    /// The run that contains a number.
    pub fn find_run(&self, number: u64) -> Option<Run> {
        self.runs_from(number).first().copied().filter(|(first, _)| *first <= number)
    }

    /// Whether the set has every number of a run.
    pub fn covers(&self, (from, to): Run) -> bool {
        self.find_run(from).is_some_and(|(_, last)| to <= last)
    }

    /// The highest number in the set that is below `limit`.
    pub fn last_before(&self, limit: u64) -> Option<u64> {
        let (_, last) = self[..self.partition_point(|(first, _)| *first < limit)].last()?;
        Some((*last).min(limit - 1))
    }

    /// How many numbers the set has, at most `u64::MAX`.
    pub fn count_numbers(&self) -> u64 {
        self.iter().map(|(first, last)| (last - first).saturating_add(1)).fold(0, u64::saturating_add)
    }

    /// The parts of a run that are not in the set, ascending.
    pub fn lacks(&self, (from, to): Run) -> Vec<Run> {
        let mut missing = Vec::new();
        let mut next = from;
        for &(first, last) in self.runs_from(from).iter().take_while(|(first, _)| *first <= to) {
            if next < first {
                missing.push((next, first - 1));
            }
            if last >= to {
                return missing;
            }
            next = last + 1;
        }
        if next <= to {
            missing.push((next, to));
        }
        missing
    }

    /// The runs that do not end before `number`.
    fn runs_from(&self, number: u64) -> &[Run] {
        &self[self.partition_point(|(_, last)| *last < number)..]
    }
}

/// Extends `run` by `next`, if `next` begins within it or directly after it. Returns whether it has.
fn join(run: &mut Run, next: Run) -> bool {
    let touches = (run.0..=run.1.saturating_add(1)).contains(&next.0);
    if touches {
        run.1 = run.1.max(next.1);
    }
    touches
}

impl Extend<Run> for RunSet {
    fn extend<I: IntoIterator<Item = Run>>(&mut self, runs: I) {
        for run in runs.into_iter().filter(|(from, to)| from <= to) {
            // Joining at once keeps millions of consecutive numbers from taking memory.
            if !self.0.last_mut().is_some_and(|last| join(last, run)) {
                self.0.push(run);
            }
        }
        self.0.sort_unstable();
        self.0.dedup_by(|next, run| join(run, *next));
    }
}

impl FromIterator<Run> for RunSet {
    fn from_iter<I: IntoIterator<Item = Run>>(runs: I) -> Self {
        let mut set = Self::default();
        set.extend(runs);
        set
    }
}

impl FromIterator<u64> for RunSet {
    fn from_iter<I: IntoIterator<Item = u64>>(numbers: I) -> Self {
        numbers.into_iter().map(|number| (number, number)).collect()
    }
}

impl<const N: usize> From<[Run; N]> for RunSet {
    fn from(runs: [Run; N]) -> Self {
        runs.into_iter().collect()
    }
}

impl Deref for RunSet {
    type Target = [Run];

    fn deref(&self) -> &[Run] {
        &self.0
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use rand::rngs::StdRng;
    use rand::{RngExt as _, SeedableRng as _};

    use super::*;

    fn list_numbers(runs: &[Run]) -> Vec<u64> {
        runs.iter().flat_map(|(first, last)| *first..=*last).collect()
    }

    #[test]
    fn it_answers_as_a_set_of_single_numbers_does() {
        let mut rng = StdRng::seed_from_u64(1);
        for lowest in [0, u64::MAX - 40].repeat(300) {
            let mut choose_run = || {
                let from = lowest + rng.random_range(0..=40);
                // Some of them are empty.
                (from, from.saturating_add_signed(rng.random_range(-2..6)))
            };
            let runs: Vec<Run> = std::iter::repeat_with(&mut choose_run).take(6).collect();
            let model: BTreeSet<u64> = list_numbers(&runs).into_iter().collect();
            let mut set = RunSet::default();
            for run in &runs {
                set.add(*run);
            }
            assert_eq!(list_numbers(&set), Vec::from_iter(model.clone()), "{runs:?}");
            assert!(set.windows(2).all(|pair| pair[0].1 + 1 < pair[1].0), "{set:?}");
            assert_eq!(runs.iter().copied().collect::<RunSet>(), set);
            assert_eq!(set.count_numbers(), model.len() as u64);

            let (from, to) = choose_run();
            let missing: Vec<u64> = (from..=to).filter(|number| !model.contains(number)).collect();
            assert_eq!(list_numbers(&set.lacks((from, to))), missing, "{set:?} {from} {to}");
            assert!(from > to || set.covers((from, to)) == missing.is_empty(), "{set:?} {from} {to}");
            assert_eq!(set.find_run(from).is_some(), model.contains(&from));
            assert_eq!(set.last_before(from), model.range(..from).next_back().copied());
        }
    }
}
