//! Load shedding for submissions that wait until other peers confirm that they have stored the transaction.
//!
//! The peer counts as overloaded when confirmations have been slow for a while. It then limits the number of
//! waiting submissions to the number that were confirmed within the last [`QUEUE_TIME`], and refuses the
//! rest. By Little's law, each accepted submission then waits about that long, whatever the load. Submissions
//! that wait for no confirmation are never refused by this rule.

use std::collections::VecDeque;
use std::time::Duration;

use crate::types::Time;

/// This many callers may always wait. Guess: more than a few clients keep in flight.
pub(super) const WAITS_MIN: usize = 256;
/// At most this many callers wait; a further one is answered at once with the current number of holders.
pub(super) const WAITS_MAX: usize = 8192;
/// A confirmation is slow if it takes this much longer than two round trips. Guess: several times what a
/// group commit takes at both ends.
const SLOW_CONFIRMATION_MIN: Duration = Duration::from_millis(400);
/// The target for how long callers wait during an overload, beyond two round trips. Measured with five peers:
/// twice this time gives no more throughput.
const QUEUE_TIME: Duration = Duration::from_millis(150);
/// Without a confirmation for this long the other peers are absent and not overloaded, and waits time out as
/// usual. Guess: longer than an overloaded peer pauses.
const ABSENT_AFTER: Duration = Duration::from_secs(2);
/// Confirmations must be slow for this long before submissions are refused, because the backlog after a pause
/// of a disk is no overload. CoDel (RFC 8289) tells a burst from a standing queue in the same way. Guess:
/// clearing the backlog of a pause of half a second takes this long.
const OVERLOAD_BEGINS_AFTER: Duration = Duration::from_secs(1);
/// With this many waiting callers, one slow confirmation begins an overload. A second later, links could have
/// more unacknowledged transactions than they can track. Guess.
const LONG_QUEUE_WAITS: usize = 2048;
/// An overload ends after this time without a slow confirmation or a refusal. Guess: the time in which a
/// queue drains and fills again.
const OVERLOAD_ENDS_AFTER: Duration = Duration::from_secs(2);

/// What is ahead of a new submission within this peer.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct SubmissionQueue {
    /// Submissions that are not durable yet, and will then wait for holders.
    pub(crate) wanting_holders: usize,
    /// How long flow control delays submissions.
    pub(crate) delay: Duration,
}

/// A period in which signs of overload have kept occurring. A *sign* is a slow confirmation or a refusal.
#[derive(Debug, Clone, Copy)]
struct Signs {
    first: Time,
    last: Time,
}

impl Signs {
    fn have_persisted(self) -> bool {
        self.last >= self.first + OVERLOAD_BEGINS_AFTER
    }
}

#[derive(Debug, Default)]
pub(super) struct Overload {
    /// When the last waits ended with enough holders, oldest first; at most `WAITS_MAX`.
    confirmed: VecDeque<Time>,
    /// How long the latest of those waits took.
    last_took: Duration,
    signs: Option<Signs>,
}

impl Overload {
    /// Notes that a wait has ended with enough holders.
    pub(super) fn note_confirmed(&mut self, took: Duration, now: Time) {
        if self.confirmed.len() == WAITS_MAX {
            self.confirmed.pop_front();
        }
        self.confirmed.push_back(now);
        self.last_took = took;
    }

    /// Whether to refuse a submission while `waits` callers are waiting, and flow control delays submissions
    /// by `delay`.
    pub(super) fn refuses(&mut self, waits: usize, delay: Duration, round_trip: Duration, now: Time) -> bool {
        if waits < WAITS_MIN {
            // The queue has drained before an overload began, so the next slow confirmation starts a new
            // count.
            self.signs.take_if(|signs| !signs.have_persisted());
            return false;
        }
        if self.confirmed.back().is_none_or(|last| now >= *last + ABSENT_AFTER) {
            return false;
        }
        self.signs.take_if(|signs| now >= signs.last + OVERLOAD_ENDS_AFTER);
        if delay + self.last_took > SLOW_CONFIRMATION_MIN + 2 * round_trip {
            self.note_sign(now);
        }
        let has_begun = self.signs.is_some_and(|signs| signs.have_persisted() || waits >= LONG_QUEUE_WAITS);
        let is_full = has_begun && waits >= self.count_confirmed_within(QUEUE_TIME + 2 * round_trip, now);
        if is_full {
            self.note_sign(now);
        }
        is_full
    }

    fn note_sign(&mut self, now: Time) {
        self.signs = Some(Signs { first: self.signs.map_or(now, |signs| signs.first), last: now });
    }

    fn count_confirmed_within(&self, time: Duration, now: Time) -> usize {
        self.confirmed.len() - self.confirmed.partition_point(|at| *at + time <= now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CONFIRMED_PER_MS: usize = 2;

    /// A queue of waits, which other peers confirm at a fixed rate.
    #[derive(Default)]
    struct Queue {
        overload: Overload,
        waits: VecDeque<Time>,
        delay: Duration,
        is_paused: bool,
        now: Time,
    }

    impl Queue {
        /// Offers submissions for some time. Returns how many were accepted, and the longest wait.
        fn offer(&mut self, per_ms: usize, ms: usize) -> (usize, Duration) {
            let mut accepted = 0;
            let mut longest = Duration::ZERO;
            for _ in 0..ms {
                self.now = self.now + Duration::from_millis(1);
                let confirmed = if self.is_paused { 0 } else { CONFIRMED_PER_MS.min(self.waits.len()) };
                for since in self.waits.drain(..confirmed) {
                    self.overload.note_confirmed(self.now.since(since), self.now);
                    longest = longest.max(self.now.since(since));
                }
                for _ in 0..per_ms {
                    if !self.overload.refuses(self.waits.len(), self.delay, Duration::ZERO, self.now) {
                        self.waits.push_back(self.now);
                        accepted += 1;
                    }
                }
            }
            (accepted, longest)
        }
    }

    #[test]
    fn a_lasting_overload_keeps_the_rate_and_the_waiting_time_however_large_it_is() {
        for per_ms in [3, 4, 10] {
            let mut queue = Queue::default();
            queue.offer(per_ms, 10_000);
            assert_eq!(queue.offer(per_ms, 10_000), (10_000 * CONFIRMED_PER_MS, QUEUE_TIME), "{per_ms}");
        }
    }

    #[test]
    fn a_steep_overload_is_limited_before_its_first_second_has_passed() {
        let (_, longest) = Queue::default().offer(5, 5_000);
        assert!(longest < Duration::from_millis(1_100), "{longest:?}");
    }

    #[test]
    fn the_delay_by_flow_control_counts_as_waiting_time() {
        let mut queue = Queue::default();
        queue.offer(2 * WAITS_MIN, 1);
        assert_eq!(queue.offer(CONFIRMED_PER_MS, 2_000).0, 4_000);
        queue.delay = SLOW_CONFIRMATION_MIN;
        assert!(queue.offer(CONFIRMED_PER_MS, 2_000).0 < 4_000);
    }

    #[test]
    fn repeated_pauses_are_no_overload_if_the_queue_drains_between_them() {
        let mut queue = Queue::default();
        for _ in 0..5 {
            for (is_paused, ms) in [(false, 1_000), (true, 500)] {
                queue.is_paused = is_paused;
                assert_eq!(queue.offer(1, ms).0, ms);
            }
        }
    }

    #[test]
    fn a_burst_is_accepted_again_once_the_overload_has_ended() {
        let mut queue = Queue::default();
        queue.offer(4, 10_000);
        assert!(queue.offer(100, 10).0 < 100);
        queue.offer(1, 3_000);
        assert_eq!(queue.offer(100, 10).0, 1_000);
    }
}
