//! Tracks the pings that callers have requested with `Input::Ping` to measure a round trip, until the pong
//! arrives or the link ends. Heartbeat pings are not tracked here.

use std::collections::VecDeque;

use super::table::Links;
use crate::context::Context;
use crate::event::{Output, SendPriority};
use crate::types::{LinkId, PeerId, Time};

/// Callers that can wait at the same time; one more evicts the oldest. Guess: people send these pings by
/// hand, so few wait at once.
const WAITING_MAX: usize = 256;

#[derive(Debug)]
struct PendingPing {
    /// Identifies the caller's request, and is repeated in the reply.
    token: u64,
    link: LinkId,
    sent_at: Time,
}

/// The callers that wait for a pong, oldest first.
#[derive(Debug, Default)]
pub(crate) struct PendingPings(VecDeque<PendingPing>);

impl PendingPings {
    /// Pings a peer to measure one round trip for a caller. Replies at once if there is no link. `members` is
    /// the checksum of the member list, which pings carry.
    pub(crate) fn send(
        &mut self,
        token: u64,
        peer: &PeerId,
        members: u64,
        links: &mut Links,
        ctx: &mut Context,
    ) {
        let now = ctx.now.time;
        let Some(session) = links.active_link_to_mut(peer) else {
            return ctx.output(Output::PingReply { token, rtt: None });
        };
        let link = session.link;
        let ping = session.ping(members, now);
        if let Some(token) = self.add(token, link, now) {
            ctx.output(Output::PingReply { token, rtt: None });
        }
        links.send(link, SendPriority::Control, ping, ctx);
    }

    /// Replies to the callers whose ping was sent on this link at `sent`.
    pub(crate) fn receive_pong(&mut self, link: LinkId, sent: Time, ctx: &mut Context) {
        for token in self.take(link, Some(sent)) {
            ctx.output(Output::PingReply { token, rtt: Some(ctx.now.time.since(sent)) });
        }
    }

    /// Fails the pending pings of a link that has ended.
    pub(crate) fn link_ended(&mut self, link: LinkId, ctx: &mut Context) {
        for token in self.take(link, None) {
            ctx.output(Output::PingReply { token, rtt: None });
        }
    }

    /// Adds a caller whose ping was sent. Returns the caller that was evicted to make room.
    fn add(&mut self, token: u64, link: LinkId, sent_at: Time) -> Option<u64> {
        let evicted = if self.0.len() < WAITING_MAX { None } else { self.0.pop_front() };
        self.0.push_back(PendingPing { token, link, sent_at });
        evicted.map(|pending| pending.token)
    }

    /// Removes the callers whose ping was sent on this link at `sent_at`, and returns their tokens. If
    /// `sent_at` is `None`, the link was closed, and all its callers are removed.
    fn take(&mut self, link: LinkId, sent_at: Option<Time>) -> Vec<u64> {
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
