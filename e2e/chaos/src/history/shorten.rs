//! Shortens a failing history by leaving out ever smaller groups of steps (delta debugging).

use super::timeline::History;

/// Returns the shortest sublist found for which `still_fails` is true. `still_fails` returns `None` to end
/// the search.
///
/// The steps keep their times, and the history keeps its length, because a fault may need something to
/// expire.
pub(crate) fn shorten(
    mut history: History,
    mut still_fails: impl FnMut(&History) -> Option<bool>,
) -> History {
    let mut group = history.steps.len();
    loop {
        group = group.min(history.steps.len()).div_ceil(2);
        // Late steps go first, because no earlier step depends on them.
        let mut end = history.steps.len();
        while end > 0 {
            let start = end.saturating_sub(group);
            let mut candidate = history.clone();
            candidate.steps.drain(start..end);
            match still_fails(&candidate) {
                Some(true) => history = candidate,
                Some(false) => {}
                None => return history,
            }
            end = start;
        }
        if group <= 1 {
            return history;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::step::{Action, Step};
    use crate::history::timeline::TimedStep;

    fn twenty_steps() -> History {
        let steps = (0..20).map(|second| TimedStep { second, step: Step::Action(Action::Drill) }).collect();
        History { seed: 1, seconds: 20, steps, ..History::default() }
    }

    fn times(history: &History) -> Vec<u64> {
        history.steps.iter().map(|timed| timed.second).collect()
    }

    #[test]
    fn only_the_steps_that_cause_the_failure_remain() {
        for causes in [vec![], vec![7], vec![0, 11, 19]] {
            let shortest = shorten(twenty_steps(), |candidate| {
                Some(causes.iter().all(|cause| times(candidate).contains(cause)))
            });
            assert_eq!(times(&shortest), causes);
        }
    }

    #[test]
    fn a_search_that_is_ended_returns_the_last_history_that_failed() {
        let mut answers = [true, false].into_iter();
        assert_eq!(times(&shorten(twenty_steps(), |_| answers.next())), (0..10).collect::<Vec<u64>>());
    }
}
