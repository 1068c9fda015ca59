//! Decides whether a wait for an answer on one link is over.
//!
//! The clock alone cannot tell, because the request or its answer may still be in a router's buffer. But a
//! link delivers in order. At the deadline the peer therefore sends a ping, and the deadline has *passed* if
//! the pong arrives without the answer (as in TCP's RACK, RFC 8985).
//!
//! If the ping itself was queued, the request may have only just arrived. The deadline then passes only with
//! the pong of a second ping, sent `ANSWER_TIME` later.

use std::time::Duration;

use crate::types::Time;

/// How long the remote peer gets to answer after the pong of a queued ping. Guess: a busy disk.
const ANSWER_TIME: Duration = Duration::from_millis(300);
/// The interval between pings that are not answered. Guess.
const PING_AGAIN_AFTER: Duration = Duration::from_millis(1500);

/// A ping that was queued in one of the two directions.
#[derive(Debug, Clone, Copy)]
struct QueuedPing {
    sent: Time,
    answered: Time,
}

/// Which deadlines have passed on one link.
#[derive(Debug, Default)]
pub(crate) struct LinkTimeouts {
    /// Deadlines up to this time have passed.
    passed: Time,
    /// The queued ping that waits for a second ping to confirm it.
    queued_ping: Option<QueuedPing>,
    /// When the unanswered ping for a deadline was sent.
    pinged: Option<Time>,
}

impl LinkTimeouts {
    pub(crate) fn has_passed(&self, deadline: Time) -> bool {
        deadline <= self.passed
    }

    /// The earliest time at which another ping is useful.
    pub(crate) fn ping_at(&self) -> Time {
        let retry_at = self.pinged.map(|at| at + PING_AGAIN_AFTER);
        retry_at.max(self.queued_ping.map(|ping| ping.answered + ANSWER_TIME)).unwrap_or_default()
    }

    pub(crate) fn awaits_pong(&self) -> bool {
        self.pinged.is_some()
    }

    pub(crate) fn note_ping(&mut self, now: Time) {
        self.pinged = Some(now);
    }

    /// Handles the pong for any ping of the link, which was sent at `sent`. `was_queued`: the round trip took
    /// clearly longer than on an idle link. Returns whether a deadline was waiting for this pong.
    pub(crate) fn note_pong(&mut self, sent: Time, was_queued: bool, now: Time) -> bool {
        let is_too_soon = self.queued_ping.is_some_and(|earlier| sent < earlier.answered + ANSWER_TIME);
        if !is_too_soon {
            let earlier = self.queued_ping;
            self.queued_ping = was_queued.then_some(QueuedPing { sent, answered: now });
            // A prompt pong passes the deadlines up to its own ping. A queued ping passes only those up to
            // the earlier queued ping, if there is one.
            let passed = if was_queued { earlier.map_or(Time::ZERO, |earlier| earlier.sent) } else { sent };
            self.passed = self.passed.max(passed);
        }
        self.pinged.take_if(|pinged| *pinged <= sent).is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::at;
    use super::*;

    #[test]
    fn after_a_queued_ping_the_remote_peer_still_gets_time_to_answer() {
        let mut timeouts = LinkTimeouts::default();
        timeouts.note_pong(at(300), true, at(5_000));
        timeouts.note_pong(at(5_010), false, at(5_050));
        assert!(!timeouts.has_passed(at(300)));
        timeouts.note_pong(timeouts.ping_at(), true, at(9_000));
        assert!(timeouts.has_passed(at(300)) && !timeouts.has_passed(at(301)));
        timeouts.note_pong(at(10_000), false, at(10_040));
        assert!(timeouts.has_passed(at(10_000)));
    }
}
