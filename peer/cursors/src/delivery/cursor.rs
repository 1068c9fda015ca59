//! The positions that a subscriber has acknowledged.
//!
//! Transactions may be delivered out of the order of their positions, so the state is everything up to one
//! position, plus runs of positions beyond it.

use super::{Run, RunSet};

/// The acknowledged positions of a cursor.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CursorState {
    /// Everything up to here is acknowledged.
    pub position: u64,
    /// The acknowledged positions beyond `position`.
    pub ahead: RunSet,
}

impl CursorState {
    /// A cursor that has acknowledged everything up to `position`, and nothing beyond it.
    pub fn at(position: u64) -> Self {
        Self { position, ahead: RunSet::default() }
    }

    /// Acknowledges one more run.
    pub fn add(&mut self, (from, to): Run) {
        if to <= self.position {
            return;
        }
        let next = self.position + 1;
        // The usual case: the subscriber acknowledges in order.
        if from <= next && self.ahead.is_empty() {
            self.position = to;
            return;
        }
        self.ahead.add((from.max(next), to));
        if let Some((_, last)) = self.ahead.find_run(next) {
            self.position = last;
            self.ahead.remove_runs(..1);
        }
    }

    /// Acknowledges everything up to this position.
    pub fn add_up_to(&mut self, position: u64) {
        self.add((self.position.saturating_add(1), position));
    }

    /// Adds what another state of the same cursor has acknowledged. No acknowledgement is undone.
    pub fn merge(&mut self, other: &Self) {
        self.add_up_to(other.position);
        for run in other.ahead.iter() {
            self.add(*run);
        }
    }

    /// Whether this position is acknowledged.
    pub fn has(&self, position: u64) -> bool {
        position <= self.position || self.ahead.find_run(position).is_some()
    }

    /// Checks a state that a subscriber has kept itself against a store whose last position is `head`. The
    /// error has the positions that this store has not assigned. The subscriber then gets them as a gap, and
    /// starts at the earliest stored transaction.
    pub fn resume(self, head: u64) -> Result<Self, Run> {
        let last = self.ahead.last().map_or(self.position, |(_, to)| *to).max(self.position);
        if last > head { Err((head.saturating_add(1), last)) } else { Ok(self) }
    }

    /// The parts of this run that are not acknowledged.
    pub fn lacks(&self, (from, to): Run) -> Vec<Run> {
        if to <= self.position { Vec::new() } else { self.ahead.lacks((from.max(self.position + 1), to)) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn runs_grow_together_and_into_the_position() {
        let check = |runs: &[Run], position: u64, ahead: &[Run]| {
            let mut state = CursorState::at(10);
            for run in runs {
                state.add(*run);
            }
            assert_eq!((state.position, &*state.ahead), (position, ahead), "{runs:?}");
        };
        check(&[(1, 10)], 10, &[]);
        check(&[(11, 12)], 12, &[]);
        check(&[(9, 12)], 12, &[]);
        check(&[(13, 14)], 10, &[(13, 14)]);
        check(&[(13, 14), (16, 16), (15, 15)], 10, &[(13, 16)]);
        check(&[(20, 21), (13, 14)], 10, &[(13, 14), (20, 21)]);
        check(&[(13, 14), (20, 21), (11, 12)], 14, &[(20, 21)]);
        check(&[(13, 14), (20, 21), (12, 30)], 10, &[(12, 30)]);
        check(&[(13, 14), (20, 21), (11, 30)], 30, &[]);
        check(&[(13, 12), (13, u64::MAX), (20, 21)], 10, &[(13, u64::MAX)]);
        check(&[(11, u64::MAX), (12, 13)], u64::MAX, &[]);
        let mut state = CursorState { position: 3, ahead: [(5, 6)].into() };
        assert_eq!([3, 4, 5, 6, 7].map(|position| state.has(position)), [true, false, true, true, false]);
        assert_eq!(state.ahead.count_numbers(), 2);
        state.add_up_to(4);
        assert_eq!(state, CursorState::at(6));
    }

    #[test]
    fn positions_that_the_store_never_assigned_are_a_gap() {
        let state =
            |position, ahead: &[Run]| CursorState { position, ahead: ahead.iter().copied().collect() };
        for known in [state(0, &[]), state(9, &[]), state(3, &[(5, 9)])] {
            assert_eq!(known.clone().resume(9), Ok(known));
        }
        assert_eq!(state(10, &[]).resume(9), Err((10, 10)));
        assert_eq!(state(3, &[(5, 12)]).resume(9), Err((10, 12)));
        assert_eq!(state(u64::MAX, &[]).resume(0), Err((1, u64::MAX)));
    }

    #[test]
    fn unacknowledged_positions_lie_between_the_runs() {
        let state = CursorState { position: 4, ahead: [(7, 8), (10, 10), (20, 30)].into() };
        let check = |run: Run, expected: &[Run]| assert_eq!(state.lacks(run), expected, "{run:?}");
        check((5, 5), &[(5, 5)]);
        check((5, 12), &[(5, 6), (9, 9), (11, 12)]);
        check((3, 7), &[(5, 6)]);
        check((8, 10), &[(9, 9)]);
        check((22, 25), &[]);
        check((25, 40), &[(31, 40)]);
    }
}
