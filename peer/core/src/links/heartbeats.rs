//! `Heartbeats`: pings silent links, closes dead ones, and handles the pings and pongs of other peers. It
//! runs on `Timer::Liveness`.
//!
//! Most idle links are quiet. Each peer keeps the usual heartbeat with one linked peer, its *watcher*. A
//! missing pong raises an *alarm*, which pings carry through the network, and which returns all links to the
//! usual heartbeat for a while (`quiet.rs`).

use std::time::Duration;

use super::clock::measure_offset_ms;
use super::hubs;
use super::quiet::{QuietLimits, QuietLink};
use super::session::{CHECKS_PER_INTERVAL, LinkPhase, LivenessVerdict, Session};
use super::table::Links;
use crate::context::Context;
use crate::context::timers::Timer;
use crate::event::{SendPriority, TransportKind};
use crate::message::{GoodbyeReason, Hello, PingNotice};
use crate::types::bounds::CLOCK_OFFSET_MS_MAX;
use crate::types::{LinkId, Now, PeerId, Time, WallTime};
use crate::view::Size;

#[derive(Debug, Default)]
pub(crate) struct Heartbeats {
    quiet_limits: QuietLimits,
}

impl Heartbeats {
    pub(crate) fn size(&self) -> Size {
        self.quiet_limits.size()
    }

    pub(super) fn start_link(&self, peer: &PeerId, theirs: &Hello, ctx: &Context) -> QuietLink {
        let mut link = self.quiet_limits.start_link(peer, theirs.incarnation, ctx.now.time);
        // The two sides take turns at pinging. With double turns, each side sends two pings before the other
        // side takes over. Each side needs a pong in every sync interval to skip its round of
        // reconciliation, so the four pings of both turns must fit in that interval.
        link.has_double_turns = 4 * ctx.config.discovery.heartbeat_interval <= ctx.config.sync_interval;
        link
    }

    /// Pings silent links and closes dead ones. Returns the links that were closed because no hello arrived.
    /// `members` is the checksum of the member list, which pings carry.
    ///
    /// `due` is when this check was scheduled. If it runs much later, this peer itself was stalled and has
    /// unread input, so the delay does not count against any link (as in Lifeguard, arXiv:1707.00788).
    pub(crate) fn check(
        &mut self,
        due: Time,
        members: u64,
        links: &mut Links,
        ctx: &mut Context,
    ) -> Vec<LinkId> {
        let now = ctx.now.time;
        let interval = ctx.config.discovery.heartbeat_interval;
        if now.since(due) > interval {
            for session in links.iter_mut() {
                session.liveness.postpone(now.since(due), now);
            }
        }
        hubs::update(links, ctx);
        choose_watcher(links, ctx);
        self.report_missing_pongs(links, now, interval);
        let mut next: Option<Time> = None;
        let mut wake_by = |at: Time| next = Some(next.map_or(at, |next| next.min(at)));
        let mut pings = Vec::new();
        let mut dead = Vec::new();
        // Links that this peer has retired with a goodbye, and that the remote peer has not closed in time.
        let mut lingered = Vec::new();
        let mut without_hello = Vec::new();
        for session in links.iter_mut() {
            let link = session.link;
            match (session.phase, session.closure.deadline) {
                (LinkPhase::Closing, Some(at)) if at <= now => {
                    lingered.push((link, session.closure.retirement_reason().to_owned()));
                }
                (LinkPhase::Closing, Some(at)) => wake_by(at),
                (LinkPhase::Closing, None) => {}
                (phase, _) => match session.liveness.check(session.rtt, now, interval) {
                    LivenessVerdict::Dead => {
                        let silent_ms = session.patience(interval).as_millis();
                        let reason = if phase == LinkPhase::AwaitingHello {
                            without_hello.push(link);
                            format!("no hello came within {silent_ms} ms")
                        } else {
                            format!("nothing was heard for {silent_ms} ms")
                        };
                        dead.push((link, reason));
                    }
                    LivenessVerdict::Ping if phase == LinkPhase::Ready => {
                        pings.push((link, session.ping(members, now)));
                        // The link may time out, or have a further `PingNotice` to send, before its next
                        // heartbeat.
                        match session.liveness.check(session.rtt, now, interval) {
                            LivenessVerdict::Fine(at) => wake_by(at),
                            LivenessVerdict::Ping | LivenessVerdict::Dead => wake_by(now),
                        }
                    }
                    LivenessVerdict::Ping => wake_by(now + interval),
                    LivenessVerdict::Fine(at) => wake_by(at),
                },
            }
            if let Some(at) = session.alarm_at(interval) {
                wake_by(at);
            }
        }
        for (link, ping) in pings {
            links.send(link, SendPriority::Control, ping, ctx);
        }
        for (link, reason) in dead.into_iter().chain(lingered) {
            if without_hello.contains(&link) {
                links.close(link, GoodbyeReason::Unspecified, &reason, ctx);
            } else {
                links.close_quietly(link, reason, ctx);
            }
        }
        ctx.wake_at(Timer::Liveness, next.map(|next| next.max(now + interval / CHECKS_PER_INTERVAL)));
        without_hello
    }

    /// Raises an alarm if any link's pong is overdue. Each silence raises only one.
    fn report_missing_pongs(&mut self, links: &mut Links, now: Time, interval: Duration) {
        let mut is_missing = false;
        for session in
            links.iter_mut().filter(|session| session.alarm_at(interval).is_some_and(|at| at <= now))
        {
            if let Some(quiet) = &mut session.liveness.quiet {
                quiet.note_reported(session.liveness.last_received.time);
                is_missing = true;
            }
        }
        if is_missing {
            self.raise_alarm(links, now, interval);
        }
    }

    /// Returns all quiet links to the usual heartbeat for a while, and has a ping notify their peers of the
    /// alarm.
    fn raise_alarm(&mut self, links: &mut Links, now: Time, interval: Duration) {
        let quiet = links.iter_mut().filter_map(|session| session.liveness.quiet.as_mut());
        self.quiet_limits.raise_alarm(quiet, now, interval);
    }

    /// Handles the loss of the last link to a peer: remembers that the network may have cut the link because
    /// it was idle, and raises an alarm if one of the two peers was the other's watcher.
    pub(crate) fn link_ended(&mut self, session: &Session, links: &mut Links, ctx: &mut Context) {
        let is_lost =
            !session.closure.unused && !session.closure.superseded && !links.is_linked(&session.peer.id);
        let Some(quiet) = session.liveness.quiet.as_ref().filter(|_| is_lost) else { return };
        let now = ctx.now.time;
        let interval = ctx.config.discovery.heartbeat_interval;
        let process = (session.peer.id, session.incarnation);
        self.quiet_limits.end_link(process, quiet, session.liveness.idle(now), now, interval);
        if quiet.is_watch_link() {
            // A firewall or a rebooted machine answers a ping by resetting the connection. No pong is then
            // overdue, so the end of the link must raise the alarm.
            if session.phase == LinkPhase::Ready {
                self.raise_alarm(links, now, interval);
            }
            ctx.wake_at(Timer::Liveness, now);
        }
    }

    /// Handles a received ping: applies its notice, and notes which side pings next.
    pub(crate) fn receive_ping(
        &mut self,
        link: LinkId,
        notice: Option<PingNotice>,
        links: &mut Links,
        ctx: &mut Context,
    ) {
        let now = ctx.now.time;
        if let Some(PingNotice::Hubs(list)) = notice {
            // This ping is sent out of turn, and is no heartbeat.
            return hubs::receive_list(link, list, links, ctx);
        }
        if notice == Some(PingNotice::Alarm) && !self.quiet_limits.is_alarmed(now) {
            self.raise_alarm(links, now, ctx.config.discovery.heartbeat_interval);
            ctx.wake_at(Timer::Liveness, now);
        }
        if let Some(session) = links.get_mut(link) {
            session.liveness.note_ping(notice, session.dialled);
        }
    }

    /// Handles a pong. Its nonce is the time at which the ping was sent; `clock` is the remote peer's wall
    /// clock.
    pub(crate) fn receive_pong(
        &mut self,
        link: LinkId,
        nonce: u64,
        clock: Option<WallTime>,
        links: &mut Links,
        ctx: &mut Context,
    ) {
        let now = ctx.now.time;
        let sent = Time::from_micros(nonce);
        let Some(session) = links.get_mut(link) else { return };
        let rtt = session.receive_pong(nonce, now);
        let offset_ms = clock.zip(rtt).and_then(|(theirs, rtt)| measure_offset_ms(ctx.now.wall, theirs, rtt));
        let jump_ms = offset_ms.zip(session.clock_offset_ms).map_or(0, |(new, old)| new.abs_diff(old));
        session.clock_offset_ms = offset_ms.or(session.clock_offset_ms);
        session.remote_clock = clock.map(|wall| Now { time: now, wall });
        if let Some(theirs) = clock {
            ctx.clock.receive_time(theirs, links.active().map(|session| session.remote_clock));
        }
        if jump_ms > CLOCK_OFFSET_MS_MAX / 2 {
            // One of the two clocks was set. The alarm pings all links, and their pongs show which clock it
            // was.
            self.raise_alarm(links, now, ctx.config.discovery.heartbeat_interval);
            ctx.wake_at(Timer::Liveness, now);
        }
        links.record_pong(link, sent, rtt, clock, ctx);
    }
}

/// Chooses this peer's watcher: the responsive linked peer with the next higher id, wrapping around. The
/// watched links thus form long chains: if a peer fails together with its watcher, the first live peer along
/// the chain raises the alarm. Peers that can be dialled are preferred, because any other peer may have no
/// second link to carry its alarm. A peer on a thin line prefers a hub, on which it relies for transactions.
fn choose_watcher(links: &mut Links, ctx: &Context) {
    let now = ctx.now.time;
    let interval = ctx.config.discovery.heartbeat_interval;
    let candidates = links.active().filter(|session| !session.is_suspect(now, interval));
    let watcher = candidates.min_by_key(|session| {
        // Sort key: first the hubs, then the other peers that can be dialled, then the ids above this peer's,
        // then the lowest id.
        let is_indirect = !session.reachable || session.transport == TransportKind::Relayed;
        (!ctx.hubs.contains(&session.peer.id), is_indirect, session.peer.id < ctx.me, session.peer.id)
    });
    let watcher = watcher.map(|session| session.link);
    for session in links.iter_mut() {
        if let Some(quiet) = &mut session.liveness.quiet {
            quiet.is_watcher = Some(session.link) == watcher;
        }
    }
}
