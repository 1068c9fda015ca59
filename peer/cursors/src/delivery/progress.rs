//! Acknowledgements of one subscription: which positions were delivered, in which order, and which of them
//! are acknowledged.
//!
//! Usually, acknowledging one delivery acknowledges all earlier ones, and the positions that a filter skipped
//! between them. Consumers that share a cursor acknowledge each delivery separately.

use std::collections::VecDeque;
use std::fmt::Write as _;

use super::{CursorState, Run};

/// The limit on runs of unacknowledged deliveries, 256 KiB. Deliveries in the order of arrival form a single
/// run.
const RUNS_MAX: usize = 16_384;

/// What counts as an acknowledgement.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AckMode {
    /// A delivery counts as acknowledged at once. The subscriber sends no acknowledgements.
    Automatic,
    /// An acknowledgement covers all earlier deliveries.
    Cumulative,
    /// An acknowledgement covers one delivery.
    Individual,
}

/// Deliveries and acknowledgements of one subscription.
#[derive(Debug)]
pub struct Progress {
    acknowledged: CursorState,
    /// The positions that are delivered and not acknowledged, in the order of delivery.
    delivered: VecDeque<Run>,
    last_delivered: u64,
    mode: AckMode,
}

/// More than `RUNS_MAX` runs are unacknowledged.
#[derive(Debug, PartialEq, Eq)]
pub struct TooManyUnacknowledged;

impl Progress {
    /// Begins after what is acknowledged.
    pub fn new(acknowledged: CursorState, mode: AckMode) -> Self {
        Self { last_delivered: acknowledged.position, acknowledged, delivered: VecDeque::new(), mode }
    }

    /// Everything that is acknowledged so far.
    pub fn acknowledged(&self) -> &CursorState {
        &self.acknowledged
    }

    /// Position of the last delivery.
    pub fn last_delivered(&self) -> u64 {
        self.last_delivered
    }

    /// Records positions that are not delivered: a filter excludes them, or they are gone. In cumulative mode
    /// they are acknowledged together with a later delivery, and otherwise at once.
    pub fn add_skipped(&mut self, run: Run) -> Result<(), TooManyUnacknowledged> {
        if self.mode == AckMode::Cumulative {
            return self.add_unacknowledged(run);
        }
        self.acknowledged.add(run);
        Ok(())
    }

    /// Records positions that were reported to the subscriber as a gap. They are acknowledged like
    /// deliveries.
    pub fn add_gap(&mut self, run: Run) -> Result<(), TooManyUnacknowledged> {
        if self.mode == AckMode::Automatic {
            self.acknowledged.add(run);
            return Ok(());
        }
        self.add_unacknowledged(run)
    }

    fn add_unacknowledged(&mut self, run: Run) -> Result<(), TooManyUnacknowledged> {
        if run.0 > run.1 {
            return Ok(());
        }
        let full = self.delivered.len() >= RUNS_MAX;
        match self.delivered.back_mut() {
            Some(last) if last.1 + 1 == run.0 => last.1 = run.1,
            _ if full => return Err(TooManyUnacknowledged),
            _ => self.delivered.push_back(run),
        }
        Ok(())
    }

    /// Records a delivery.
    pub fn add_delivered(&mut self, position: u64) -> Result<(), TooManyUnacknowledged> {
        // A delivery is tracked exactly like a reported gap: both await an acknowledgement.
        self.add_gap((position, position))?;
        self.last_delivered = position;
        Ok(())
    }

    /// Acknowledges the delivery of this position and all deliveries before it. `None`: it was not delivered
    /// yet.
    pub fn acknowledge(&mut self, position: u64) -> Option<&CursorState> {
        let found = self.delivered.iter().position(|(from, to)| (*from..=*to).contains(&position));
        let Some(found) = found else {
            // The position is either acknowledged already, or was never delivered.
            return self.acknowledged.has(position).then_some(&self.acknowledged);
        };
        for run in self.delivered.drain(..found) {
            self.acknowledged.add(run);
        }
        if let Some((from, to)) = self.delivered.pop_front() {
            self.acknowledged.add((from, position));
            if position < to {
                self.delivered.push_front((position + 1, to));
            }
        }
        Some(&self.acknowledged)
    }

    /// Acknowledges these deliveries and gaps, and no others.
    pub fn acknowledge_each(&mut self, runs: &[Run]) -> &CursorState {
        for &(from, to) in runs {
            let Some(at) = self.delivered.iter().position(|(start, end)| *start <= from && to <= *end) else {
                continue;
            };
            let (start, end) = self.delivered[at];
            self.delivered.remove(at);
            for rest in [(to + 1, end), (start, from - 1)].into_iter().filter(|(from, to)| from <= to) {
                self.delivered.insert(at, rest);
            }
            self.acknowledged.add((from, to));
        }
        &self.acknowledged
    }

    /// A token with which a client without a cursor continues after its last delivery. `12+15-20,22-22`
    /// stands for all positions up to 12, and 15 to 20, and 22. Without further runs, the token is just `12`.
    pub fn resume_token(&self) -> String {
        let mut state = self.acknowledged.clone();
        for run in &self.delivered {
            state.add(*run);
        }
        let mut token = state.position.to_string();
        for (at, (from, to)) in state.ahead.iter().enumerate() {
            // Writing to a string does not fail.
            let _ = write!(token, "{}{from}-{to}", if at == 0 { '+' } else { ',' });
        }
        token
    }
}

/// Parses a token of [`Progress::resume_token`].
pub fn parse_resume_token(text: &str) -> Option<CursorState> {
    let (position, rest) =
        text.split_once('+').map_or((text, None), |(position, rest)| (position, Some(rest)));
    let mut state = CursorState::at(position.parse().ok()?);
    for run in rest.into_iter().flat_map(|rest| rest.split(',')) {
        let (from, to) = run.split_once('-')?;
        let from: u64 = from.parse().ok()?;
        let to: u64 = to.parse().ok()?;
        if from > to || state.ahead.len() >= RUNS_MAX {
            return None;
        }
        state.add((from, to));
    }
    Some(state)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_acknowledgement_covers_all_earlier_deliveries() {
        let mut progress = Progress::new(CursorState::default(), AckMode::Cumulative);
        for position in [1, 3, 4] {
            progress.add_delivered(position).expect("few");
        }
        progress.add_skipped((5, 9)).expect("few");
        progress.add_delivered(2).expect("few");
        assert_eq!((progress.last_delivered(), progress.resume_token().as_str()), (2, "9"));
        assert_eq!(progress.acknowledge(4), Some(&CursorState { position: 1, ahead: [(3, 4)].into() }));
        assert_eq!(progress.acknowledge(4).map(|state| state.position), Some(1), "once more");
        assert_eq!(progress.acknowledge(10), None);
        assert_eq!(progress.acknowledge(2), Some(&CursorState::at(9)));
        assert!(progress.delivered.is_empty());
    }

    #[test]
    fn a_resume_token_restores_the_progress() {
        let mut progress = Progress::new(CursorState::at(7), AckMode::Automatic);
        for position in [8, 10, 11, 14] {
            progress.add_delivered(position).expect("few");
        }
        let token = progress.resume_token();
        assert_eq!(token, "8+10-11,14-14");
        assert_eq!(parse_resume_token(&token).as_ref(), Some(&progress.acknowledged));
        assert_eq!(parse_resume_token("8").map(|state| state.position), Some(8));
        for wrong in ["", "x", "8+", "8+9", "8+9-", "8+9-7", "-1", "8+1-2,"] {
            assert_eq!(parse_resume_token(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn unacknowledged_runs_are_bounded() {
        let mut progress = Progress::new(CursorState::default(), AckMode::Cumulative);
        for number in 0..RUNS_MAX as u64 {
            progress.add_delivered(2 * number + 2).expect("few");
        }
        assert_eq!(progress.add_delivered(1), Err(TooManyUnacknowledged));
    }

    #[test]
    fn consumers_acknowledge_each_delivery_by_itself() {
        let mut progress = Progress::new(CursorState::at(10), AckMode::Individual);
        progress.add_skipped((11, 12)).expect("few");
        for position in 13..=17 {
            progress.add_delivered(position).expect("few");
        }
        progress.add_gap((18, 20)).expect("few");
        assert_eq!(*progress.acknowledge_each(&[(15, 15), (30, 30)]).ahead, [(15, 15)]);
        assert_eq!(
            progress.acknowledge_each(&[]).position,
            12,
            "what a filter skipped needs no acknowledgement"
        );
        assert_eq!(*progress.acknowledge_each(&[(18, 20), (13, 13)]).ahead, [(15, 15), (18, 20)]);
        assert_eq!(progress.acknowledge_each(&[(14, 14), (16, 16), (17, 17)]).position, 20);
    }
}
