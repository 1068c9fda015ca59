//! Tracks the pings that callers have requested with `Input::Ping` to measure a round trip, until the pong arrives or the link ends.
//! Heartbeat pings are not tracked here.

use std::collections::VecDeque;

use crate::types::{LinkId, Time};

/// Callers that can wait at the same time; one more evicts the oldest. Guess: people send these pings by hand, so few wait at once.
const WAITING_MAX: usize = 256;

#[derive(Debug)]
struct PendingPing {
    /// Comes back in the reply to the caller.
    token: u64,
    link: LinkId,
    sent_at: Time,
}

/// The callers that wait for a pong, oldest first.
#[derive(Debug, Default)]
pub(crate) struct PendingPings(VecDeque<PendingPing>);

impl PendingPings {
    /// Adds a caller whose ping was sent. Returns the caller that was evicted to make room.
    pub(crate) fn add(&mut self, token: u64, link: LinkId, sent_at: Time) -> Option<u64> {
        let evicted = if self.0.len() < WAITING_MAX { None } else { self.0.pop_front() };
        self.0.push_back(PendingPing { token, link, sent_at });
        evicted.map(|pending| pending.token)
    }

    /// Takes the callers that a pong answers: the time at which its ping was sent identifies the ping on its link. Without a time,
    /// takes all callers of the link, because it was closed.
    pub(crate) fn take(&mut self, link: LinkId, sent_at: Option<Time>) -> Vec<u64> {
        let is_done = |pending: &PendingPing| {
            pending.link == link && sent_at.is_none_or(|sent_at| sent_at == pending.sent_at)
        };
        let done = self.0.iter().filter(|pending| is_done(pending)).map(|pending| pending.token).collect();
        self.0.retain(|pending| !is_done(pending));
        done
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_waiting_caller_is_answered_once() {
        let at = Time::from_micros;
        let mut pings = PendingPings::default();
        assert_eq!(pings.add(1, LinkId(7), at(5)), None);
        assert_eq!(pings.add(2, LinkId(7), at(5)), None);
        assert_eq!(pings.add(3, LinkId(8), at(5)), None);
        assert_eq!(pings.take(LinkId(7), Some(at(4))), []);
        assert_eq!(pings.take(LinkId(7), Some(at(5))), [1, 2]);
        assert_eq!(pings.take(LinkId(8), None), [3]);
        for token in 0..WAITING_MAX as u64 {
            assert_eq!(pings.add(token, LinkId(1), at(token)), None);
        }
        assert_eq!(pings.add(999, LinkId(1), at(999)), Some(0), "the oldest is evicted");
    }
}
