//! Adaptive limit on concurrent dials.
//!
//! Works like TCP's slow start and congestion avoidance (RFC 5681 § 3.1). The limit starts low, doubles with
//! each round of successful dials, and halves when a peer answers but sends no hello in time. So when many
//! peers start on machines busy with handshakes, they slow down instead of timing out and retrying. Addresses
//! that do not answer at all do not affect the limit.
//!
//! `DialScheduler` applies the limit. The dials of `ExtraLinks`, for example to members of private
//! registers, have a separate, fixed limit.

use std::time::Duration;

use crate::types::Time;

/// Maximum concurrent dials: enough to open a grid's links in seconds, few enough for any file descriptor
/// limit.
pub(crate) const DIALS_MAX: usize = 32;
/// Initial limit. Guess.
const DIALS_START: usize = 4;
/// The limit is halved at most once in this time. Guess: what a loaded machine needs to finish its pending
/// handshakes.
const DECREASE_INTERVAL_MIN: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub(crate) struct DialWindow {
    /// Number of concurrent dials allowed.
    pub(crate) width: usize,
    /// Slow-start threshold: from here on the width grows by one per `width` successful dials.
    slow_from: usize,
    /// Successful dials since the width last changed.
    answered: usize,
    halved_at: Option<Time>,
}

impl Default for DialWindow {
    fn default() -> Self {
        Self { width: DIALS_START, slow_from: DIALS_MAX, answered: 0, halved_at: None }
    }
}

impl DialWindow {
    /// Records a dial whose handshake completed.
    pub(crate) fn answered(&mut self) {
        self.answered += 1;
        if self.width < self.slow_from || self.answered >= self.width {
            self.answered = 0;
            self.width = (self.width + 1).min(DIALS_MAX);
        }
    }

    /// Records a dial that was answered but whose handshake did not complete in time.
    pub(crate) fn unfinished(&mut self, now: Time) {
        if self.halved_at.is_none_or(|halved_at| now >= halved_at + DECREASE_INTERVAL_MIN) {
            self.halved_at = Some(now);
            self.width = (self.width / 2).max(1);
            self.slow_from = self.width;
            self.answered = 0;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_grows_fast_at_first_and_slowly_after_a_decrease() {
        let mut window = DialWindow::default();
        (DIALS_START..DIALS_MAX + 9).for_each(|_| window.answered());
        assert_eq!(window.width, DIALS_MAX);
        for _ in 0..20 {
            window.unfinished(Time::ZERO);
        }
        assert_eq!(window.width, DIALS_MAX / 2, "one moment counts once");
        (0..DIALS_MAX / 2).for_each(|_| window.answered());
        assert_eq!(window.width, DIALS_MAX / 2 + 1);
        for second in (2..40).step_by(2) {
            window.unfinished(Time::ZERO + Duration::from_secs(second));
        }
        assert_eq!(window.width, 1, "one is always tried");
    }
}
