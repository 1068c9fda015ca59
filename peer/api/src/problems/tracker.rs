//! Decides which of the problems that the rules find are shown, by the delays of their codes. Pure: the
//! caller passes the time.

use std::collections::BTreeMap;
use std::time::Duration;

use sorcha_problems::{Code, Problem};

/// Problems that are tracked. The least urgent ones are left out. Guess: far more than people read.
pub(super) const PROBLEMS_MAX: usize = 512;

#[derive(Debug)]
struct TrackedProblem {
    problem: Problem,
    first_found: Duration,
    last_found: Duration,
}

impl TrackedProblem {
    fn is_shown(&self, code: Code) -> bool {
        self.last_found >= self.first_found + code.appears_after()
    }
}

/// The problems of the last checks, by code and subject.
#[derive(Debug, Default)]
pub(super) struct ProblemTracker {
    tracked: BTreeMap<(Code, String), TrackedProblem>,
}

impl ProblemTracker {
    /// Takes the result of a check, the most urgent problem first, and returns the problems to show. The
    /// delays use `uptime`, so that setting the clock does not affect them.
    pub(super) fn update(
        &mut self,
        found: impl IntoIterator<Item = Problem>,
        uptime: Duration,
        now_unix_ms: u64,
    ) -> Vec<Problem> {
        let mut earlier = std::mem::take(&mut self.tracked);
        for mut problem in found.into_iter().take(PROBLEMS_MAX) {
            let Some(code) = Code::parse(&problem.code) else { continue };
            let key = (code, problem.subject.clone());
            let (first_found, since_unix_ms) = earlier
                .remove(&key)
                .map_or((uptime, now_unix_ms), |it| (it.first_found, it.problem.since_unix_ms));
            if problem.since_unix_ms == 0 {
                // The clock may have been set back.
                problem.since_unix_ms = since_unix_ms.min(now_unix_ms);
            }
            self.tracked.insert(key, TrackedProblem { problem, first_found, last_found: uptime });
        }
        earlier
            .retain(|(code, _), gone| gone.is_shown(*code) && uptime < gone.last_found + code.clears_after());
        let room = PROBLEMS_MAX - self.tracked.len();
        self.tracked.extend(earlier.into_iter().take(room));
        let shown = self.tracked.iter().filter(|((code, _), tracked)| tracked.is_shown(*code));
        shown.map(|(_, tracked)| tracked.problem.clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs a check at this second. Returns the second since which the problem exists, if it is shown.
    fn check(tracker: &mut ProblemTracker, second: u64, found: Option<Code>) -> Option<u64> {
        let found = found.map(|code| Problem::new(code, "paris", "It is wrong."));
        let shown = tracker.update(found, Duration::from_secs(second), second * 1_000);
        shown.first().map(|problem| problem.since_unix_ms / 1_000)
    }

    #[test]
    fn a_problem_appears_once_its_cause_has_lasted_without_a_break() {
        let tracker = &mut ProblemTracker::default();
        let away = Some(Code::PeerAway);
        let delay = Code::PeerAway.appears_after().as_secs();
        assert_eq!(check(tracker, 1, away), None);
        assert_eq!(check(tracker, 2, None), None);
        assert_eq!(check(tracker, 3, away), None);
        assert_eq!(check(tracker, 2 + delay, away), None);
        assert_eq!(check(tracker, 3 + delay, away), Some(3));
        assert_eq!(check(tracker, 3 + delay, None), None);
    }

    #[test]
    fn a_cause_that_comes_and_goes_is_one_steady_problem() {
        let tracker = &mut ProblemTracker::default();
        let refuses = Some(Code::StoreRefuses);
        assert_eq!(check(tracker, 1, refuses), Some(1));
        assert_eq!(check(tracker, 2, None), Some(1));
        assert_eq!(check(tracker, 3, refuses), Some(1));
        assert_eq!(check(tracker, 3 + Code::StoreRefuses.clears_after().as_secs(), None), None);
    }
}
