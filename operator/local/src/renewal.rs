//! Says when to check the peers' certificates. It goes by the wall clock, as certificates do: timers stand
//! still while a machine sleeps.

use std::time::Duration;

use jiff::{SignedDuration, Timestamp};
use tokio::time::{Interval, MissedTickBehavior};

/// How often certificates are checked. They are renewed ten days before they expire.
const CHECK_INTERVAL: SignedDuration = SignedDuration::from_hours(1);
/// How often the wall clock is read.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct RenewalTimer {
    checked: Timestamp,
    polls: Interval,
}

impl RenewalTimer {
    pub(super) fn new(checked: Timestamp) -> Self {
        let mut polls = tokio::time::interval(POLL_INTERVAL);
        polls.set_missed_tick_behavior(MissedTickBehavior::Delay);
        Self { checked, polls }
    }

    /// Waits until the clock is an interval away from the last check, in either direction. It is safe to
    /// cancel.
    pub(super) async fn tick(&mut self) {
        while Timestamp::now().duration_since(self.checked).abs() < CHECK_INTERVAL {
            self.polls.tick().await;
        }
        self.checked = Timestamp::now();
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::timeout;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_jump_of_the_clock_causes_one_check_at_once() {
        for hours in [-1000, 1000] {
            let mut timer = RenewalTimer::new(Timestamp::now() + SignedDuration::from_hours(hours));
            assert!(timeout(2 * POLL_INTERVAL, timer.tick()).await.is_ok());
            assert!(timeout(2 * POLL_INTERVAL, timer.tick()).await.is_err());
        }
    }
}
