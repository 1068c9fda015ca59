//! Estimates the interval of a backup writer that runs once each time it is started, as by cron. Such a
//! writer cannot state its interval.

/// A run that follows the previous one sooner is not counted, so that repeating a command by hand makes no
/// schedule. Guess: below an hour, so that every run of an hourly job counts.
const GAP_MS_MIN: u64 = 50 * 60_000;
/// Gaps that ended longer ago are forgotten. It is more than a week, so that a weekend without runs is always
/// among the gaps.
const REMEMBERED_MS: u64 = 8 * 86_400_000;

/// The recent successful runs at one location: about 230 at most, given the two limits above.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct ObservedSchedule {
    /// The oldest first.
    pub(super) runs_unix_ms: Vec<u64>,
}

impl ObservedSchedule {
    pub(super) fn add_run(&mut self, now_unix_ms: u64) {
        let runs = &mut self.runs_unix_ms;
        // The clock may have been set back.
        runs.retain(|run| *run <= now_unix_ms);
        if runs.last().is_none_or(|last| now_unix_ms - last >= GAP_MS_MIN) {
            runs.push(now_unix_ms);
        }
        let old = runs.partition_point(|run| now_unix_ms - run > REMEMBERED_MS);
        // The last old run begins the first recent gap.
        runs.drain(..old.saturating_sub(1));
    }

    /// The longest recent gap between two runs; `None` for a single copy.
    pub(super) fn estimate_interval_ms(&self) -> Option<u64> {
        self.runs_unix_ms.windows(2).map(|pair| pair[1].saturating_sub(pair[0])).max()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: u64 = 24 * 60;

    /// Both the runs and the result are in minutes.
    fn estimate(runs: impl IntoIterator<Item = u64>) -> Option<u64> {
        let mut schedule = ObservedSchedule::default();
        for minute in runs {
            schedule.add_run(minute * 60_000);
        }
        schedule.estimate_interval_ms().map(|ms| ms / 60_000)
    }

    #[test]
    fn the_interval_is_the_longest_recent_gap() {
        assert_eq!(estimate([0, 1, 20]), None, "a command that was repeated by hand");
        assert_eq!(estimate(0..200), Some(50), "every minute");
        assert_eq!(
            estimate((0..26).filter(|day| day % 7 < 5).map(|day| day * DAY)),
            Some(3 * DAY),
            "on weekdays"
        );
        assert_eq!(estimate([0, 30 * DAY, 60 * DAY]), Some(30 * DAY), "monthly");
        assert_eq!(
            estimate([0].into_iter().chain((20..30).map(|day| day * DAY))),
            Some(DAY),
            "after an outage"
        );
    }
}
