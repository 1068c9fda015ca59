//! Timers of the links to other peers: heartbeats, pings and their timeouts, delayed acknowledgements, and the clock check.
//!
//! Most idle links are *quiet*: they are pinged seldom. Each peer asks one linked peer, its *watcher*, to keep the usual heartbeat. A
//! missing pong raises an *alarm*, which spreads in pings and makes every peer check all its links (see `quiet.rs`).

use std::time::Duration;

use super::handshake::retired;
use super::session::{LOOKS_PER_INTERVAL, LinkPhase, Liveness, Session};
use super::table::Links;
use crate::context::Context;
use crate::event::{Event, Output, SendPriority, TransportKind};
use crate::links::clock::measure_offset_ms;
use crate::message::{GoodbyeReason, Message, PingNotice};
use crate::timers::Timer;
use crate::types::bounds::CLOCK_OFFSET_MS_MAX;
use crate::types::{LinkId, PeerId, Time, WallTime};
use crate::view::ClockView;

impl Links {
    /// Pings silent links and closes dead ones. `due` is when this check was scheduled. If it runs much later, this peer itself was
    /// stalled and has unread input, so the delay does not count against any link (as in Lifeguard, arXiv:1707.00788). Returns the
    /// links that were closed because no hello arrived.
    pub(crate) fn check_liveness(&mut self, due: Time, members: u64, ctx: &mut Context) -> Vec<LinkId> {
        let (now, interval) = (ctx.now.time, ctx.config.heartbeat_interval);
        if now.since(due) > interval {
            self.postpone(now.since(due), now);
        }
        self.choose_watcher(ctx);
        self.report_missing_pongs(now, interval);
        let mut next: Option<Time> = None;
        let mut lower = |at: Time| next = Some(next.map_or(at, |next| next.min(at)));
        let (mut pings, mut dead, mut lingered, mut ungreeted) =
            (Vec::new(), Vec::new(), Vec::new(), Vec::new());
        for session in self.iter_mut() {
            let link = session.link;
            match (session.phase, session.close_at) {
                (LinkPhase::Closing, Some(at)) if at <= now => {
                    lingered.push((link, retired(session.unused).to_owned()));
                }
                (LinkPhase::Closing, Some(at)) => lower(at),
                (LinkPhase::Closing, None) => {}
                (phase, _) => match session.liveness(now, interval) {
                    Liveness::Dead => {
                        let silent_ms = session.patience(interval).as_millis();
                        dead.push(if phase == LinkPhase::Greeting {
                            ungreeted.push(link);
                            (link, format!("no hello came within {silent_ms} ms"))
                        } else {
                            (link, format!("nothing was heard for {silent_ms} ms"))
                        });
                    }
                    Liveness::Ping if phase == LinkPhase::Ready => {
                        pings.push((link, session.ping(members, now)));
                        // The link may time out, or have a further `PingNotice` to send, before its next heartbeat.
                        lower(if let Liveness::Fine(at) = session.liveness(now, interval) {
                            at
                        } else {
                            now
                        });
                    }
                    Liveness::Ping => lower(now + interval),
                    Liveness::Fine(at) => lower(at),
                },
            }
            if let Some(at) = session.alarm_at(interval) {
                lower(at);
            }
        }
        for (link, ping) in pings {
            self.send(link, SendPriority::Control, ping, ctx);
        }
        for (link, reason) in dead.into_iter().chain(lingered) {
            if ungreeted.contains(&link) {
                self.close(link, GoodbyeReason::Unspecified, &reason, ctx);
            } else {
                self.close_quietly(link, reason, ctx);
            }
        }
        ctx.wake_at(Timer::Liveness, next.map(|next| next.max(now + interval / LOOKS_PER_INTERVAL)));
        ungreeted
    }

    /// Takes the time for which this peer was stalled off the silence of every link.
    fn postpone(&mut self, late: Duration, now: Time) {
        for session in self.iter_mut() {
            session.heard.time = (session.heard.time + late).min(now);
            if let Some(quiet) = &mut session.quiet {
                quiet.postpone(late, now);
            }
        }
    }

    /// Chooses the responsive linked peer with the next id as this peer's watcher. The watched links thus form long chains: if a peer fails
    /// together with its watcher, the first live peer along the chain raises the alarm. Peers that can be dialled go first: any other peer
    /// may have no second link to carry its alarm.
    fn choose_watcher(&mut self, ctx: &Context) {
        let (now, interval) = (ctx.now.time, ctx.config.heartbeat_interval);
        let able =
            self.standing().filter(|session| session.quiet.is_some() && !session.is_suspect(now, interval));
        let watcher = able.min_by_key(|session| {
            let is_indirect = !session.reachable || session.transport == TransportKind::Relayed;
            (is_indirect, session.peer.id < ctx.me, session.peer.id)
        });
        let watcher = watcher.map(|session| session.link);
        for session in self.iter_mut() {
            if let Some(quiet) = &mut session.quiet {
                quiet.is_watcher = Some(session.link) == watcher;
            }
        }
    }

    /// Raises an alarm if a pong has become overdue.
    fn report_missing_pongs(&mut self, now: Time, interval: Duration) {
        let mut is_missing = false;
        for session in
            self.iter_mut().filter(|session| session.alarm_at(interval).is_some_and(|at| at <= now))
        {
            if let Some(quiet) = &mut session.quiet {
                quiet.note_reported(session.heard.time);
                is_missing = true;
            }
        }
        if is_missing {
            self.raise_alarm(now, interval);
        }
    }

    /// Handles the loss of the last link to a peer: remembers that the network may have cut the link because it was idle, and raises an
    /// alarm if one of the two peers was the other's watcher.
    pub(crate) fn end_quiet(&mut self, session: &Session, ctx: &mut Context) {
        let is_lost = !session.unused && !session.superseded && !self.is_linked(&session.peer.id);
        let Some(quiet) = session.quiet.as_ref().filter(|_| is_lost) else { return };
        let (now, interval) = (ctx.now.time, ctx.config.heartbeat_interval);
        let process = (session.peer.id, session.incarnation);
        self.quiet_limits.end_link(process, quiet, session.idle(now), now, interval);
        if quiet.is_watch_link() {
            // A firewall or a rebooted machine resets a connection only when it is used, so no pong becomes overdue.
            if session.phase == LinkPhase::Ready {
                self.raise_alarm(now, interval);
            }
            ctx.wake_at(Timer::Liveness, now);
        }
    }

    /// Reports when the local wall clock becomes wrong or right again. Returns whether it has just become right.
    pub(crate) fn check_clock(&mut self, ctx: &mut Context) -> bool {
        let (interval, offsets_ms) = (ctx.config.heartbeat_interval, self.clock_offsets_ms());
        // Every new link is pinged at once, so all linked peers have sent their time within one interval.
        let is_wrong = self.clock.update(offsets_ms, ctx.now.time, interval);
        if is_wrong.is_some() {
            let fault = self.clock_view().fault;
            ctx.event(Event::ClockFault { fault });
        }
        let waits_since = self.clock.contradicted_since;
        ctx.wake_at(Timer::Liveness, waits_since.map(|since| since + interval));
        is_wrong == Some(false)
    }

    pub(crate) fn clock_view(&self) -> ClockView {
        self.clock.view(self.clock_offsets_ms())
    }

    /// Sends the acknowledgements that are due at `by`.
    pub(crate) fn send_acks(&mut self, by: Time, ctx: &mut Context) {
        for (link, frame) in self.acks_due(by) {
            ctx.output(Output::Send { link, class: SendPriority::Control, frame });
        }
        ctx.wake_at(Timer::Acks, self.next_ack());
    }

    /// Measures one round trip to a peer for a caller. Replies at once if there is no link.
    pub(crate) fn ping(&mut self, token: u64, peer: &PeerId, members: u64, ctx: &mut Context) {
        let now = ctx.now.time;
        let Some(session) = self.of_mut(peer) else {
            return ctx.output(Output::PingReply { token, rtt: None });
        };
        let (link, ping) = (session.link, session.ping(members, now));
        if let Some(token) = self.pings.add(token, link, now) {
            ctx.output(Output::PingReply { token, rtt: None });
        }
        self.send(link, SendPriority::Control, ping, ctx);
    }

    /// Handles a received ping: applies its notice (watch, unwatch or alarm), and notes which side pings next.
    pub(crate) fn take_ping(&mut self, link: LinkId, notice: Option<PingNotice>, ctx: &mut Context) {
        let now = ctx.now.time;
        if notice == Some(PingNotice::Alarm) && !self.quiet_limits.is_alarmed(now) {
            self.raise_alarm(now, ctx.config.heartbeat_interval);
            ctx.wake_at(Timer::Liveness, now);
        }
        if let Some(session) = self.get_mut(link) {
            session.note_ping(notice);
        }
    }

    /// Answers a ping. `members` and `transactions`: see [`Message::Pong`].
    pub(crate) fn answer_ping(
        &mut self,
        link: LinkId,
        nonce: u64,
        members: u64,
        transactions: u64,
        ctx: &mut Context,
    ) {
        let pong = Message::Pong { nonce, members, clock: Some(ctx.now.wall), transactions };
        self.send(link, SendPriority::Control, pong, ctx);
    }

    /// Handles a pong. Its nonce is the time at which the ping was sent; `clock` is the remote peer's wall clock.
    pub(crate) fn take_pong(&mut self, link: LinkId, nonce: u64, clock: Option<WallTime>, ctx: &mut Context) {
        let (now, sent) = (ctx.now.time, Time::from_micros(nonce));
        for token in self.pings.take(link, Some(sent)) {
            ctx.output(Output::PingReply { token, rtt: Some(now.since(sent)) });
        }
        let Some(session) = self.get_mut(link) else { return };
        let rtt = session.pong(nonce, now);
        let offset_ms = clock.zip(rtt).and_then(|(theirs, rtt)| measure_offset_ms(ctx.now.wall, theirs, rtt));
        let jump_ms = offset_ms.zip(session.clock_offset_ms).map_or(0, |(new, old)| new.abs_diff(old));
        session.clock_offset_ms = offset_ms.or(session.clock_offset_ms);
        if jump_ms > CLOCK_OFFSET_MS_MAX / 2 {
            // Only the pongs of the other links tell which of the two clocks was set.
            self.raise_alarm(now, ctx.config.heartbeat_interval);
            ctx.wake_at(Timer::Liveness, now);
        }
        self.ponged(link, sent, rtt, clock, now);
    }

    /// Fails the pending pings of a link that has ended.
    pub(crate) fn end_pings(&mut self, link: LinkId, ctx: &mut Context) {
        for token in self.pings.take(link, None) {
            ctx.output(Output::PingReply { token, rtt: None });
        }
    }
}
