//! Failure detection on one link: when to ping the remote peer, when it is *suspect* (probably failed, so
//! that other peers are preferred), and when the link is dead.
//!
//! `interval` is the heartbeat interval throughout. A *pause* is the silence after which an idle link is
//! pinged: one interval, or several on a quiet link (see `links/quiet.rs`).

use std::time::Duration;

use super::acks::{ANNOUNCEMENTS_PER_ACK, AckTiming};
use crate::links::quiet::QuietLink;
use crate::links::rtt::Rtt;
use crate::message::{Message, PingNotice};
use crate::types::{Now, Time};

/// Even a busy link is pinged, because pings carry the checksum of the member list. The two sides take turns
/// of one or two pings. This peer waits at most one pause for each ping of the remote peer's turn, plus this
/// many pauses.
const PAUSES_AFTER_TURN_MAX: u32 = 2;
/// Maximum liveness checks per heartbeat interval, so that hundreds of links do not each wake the peer.
/// Guess: a ping can be an eighth of an interval late.
pub(crate) const CHECKS_PER_INTERVAL: u32 = 8;
/// Minimum wait for a pong before a silent peer becomes suspect (RFC 6298 § 2.4). Without it and the
/// allowance for late pings, pushes skip peers that were just pinged: one transaction in twenty then takes
/// 117 ms instead of 57 to reach the last of 50 peers (simulated, 20 ms, two transactions in 1.5 s).
const PONG_WAIT_MIN: Duration = Duration::from_secs(1);
/// Silent heartbeat intervals after which a link is dead, unless its round trips are slow.
const SILENT_INTERVALS_MAX: u32 = 3;
/// Measured pong timeouts (RFC 6298) after which a link is dead. Guess: TCP also gives up after several, not
/// one. On a machine so busy that answers take seconds, redialling closed links would cost more than keeping
/// them.
const SILENT_TIMEOUTS_MAX: u32 = 3;
/// Upper bound on the silence allowed because of slow round trips.
pub(super) const SILENCE_MAX: Duration = Duration::from_secs(60);
/// A peer that stays silent for this long after frames were sent to it is suspect: it should acknowledge
/// within `ACK_DELAY` and a round trip. Guess: long enough for a lost TCP segment and a busy disk.
const ANSWER_WAIT_MIN: Duration = Duration::from_secs(2);
/// Unanswered frames needed to make a peer suspect. Guess.
pub(super) const UNANSWERED_MIN: u32 = 3;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LivenessVerdict {
    /// There is nothing to do until this time.
    Fine(Time),
    Ping,
    /// The link has been silent for too long, usually three intervals.
    Dead,
}

/// The signs of life and the pings of one link.
#[derive(Debug, Default)]
pub(crate) struct Liveness {
    opened_at: Time,
    /// The last sign of life.
    pub(crate) last_received: Now,
    /// When the last ping was sent.
    pinged: Option<Time>,
    /// When the first ping since the last pong was sent.
    first_unanswered_ping: Option<Time>,
    /// `None` until the hello has arrived.
    pub(in crate::links) quiet: Option<QuietLink>,
    /// The number of frames that expect an acknowledgement and were sent since the last sign of life.
    unanswered: u32,
    /// Since when the remote peer has owed an acknowledgement.
    owes_since: Option<Time>,
}

impl Liveness {
    pub(super) fn new(now: Now) -> Self {
        Self { opened_at: now.time, last_received: now, ..Self::default() }
    }

    pub(crate) fn note_received(&mut self, now: Now) {
        if let Some(quiet) = &mut self.quiet {
            quiet.note_received(self.last_received.time, now.time);
        }
        self.last_received = now;
        self.unanswered = 0;
        self.owes_since = None;
    }

    /// Shortens the link's silence by `late`, the time for which this peer itself was stalled.
    pub(crate) fn postpone(&mut self, late: Duration, now: Time) {
        self.last_received.time = (self.last_received.time + late).min(now);
        if let Some(quiet) = &mut self.quiet {
            quiet.postpone(late, now);
        }
    }

    /// Decides whether to wait, ping or close the link. The link is dead after `silence_allowed` without a
    /// sign of life. After the hello, a ping must be overdue too, because a quiet link is silent on purpose.
    ///
    /// Otherwise a ping is due one pause after the last sign of life or ping. It is due earlier if the remote
    /// peer has owed an acknowledgement for an interval, and at once if a `PingNotice` is urgent.
    pub(crate) fn check(&self, rtt: Rtt, now: Time, interval: Duration) -> LivenessVerdict {
        let last_received = self.last_received.time;
        let patience = silence_allowed(rtt, interval);
        let pinged = self.pinged.unwrap_or(self.opened_at);
        let pauses_max = self.quiet.as_ref().map_or(1, QuietLink::pings_per_turn) + PAUSES_AFTER_TURN_MAX;
        let ping_after = |pause| (last_received.max(pinged) + pause).min(pinged + pause * pauses_max);
        let (ping_at, dead_at) = match &self.quiet {
            None => (ping_after(interval), Some(last_received + patience)),
            Some(quiet) => {
                let heartbeat_at = ping_after(quiet.pause(last_received, interval));
                let ack_overdue_at = self.owes_since.map(|since| since.max(pinged) + interval);
                let notice_at = quiet.has_notice().then_some(now);
                let ping_at = ack_overdue_at.into_iter().chain(notice_at).fold(heartbeat_at, Time::min);
                // A quiet link is pinged when an alarm arrives, which is up to half an interval later than
                // the usual heartbeat. The wait for the pong is shorter by that much.
                let wait = patience.saturating_sub(interval + interval / 2);
                let dead_at = quiet.probed().map(|probed| (probed + wait).max(last_received + patience));
                (ping_at, dead_at)
            }
        };
        if dead_at.is_some_and(|at| now >= at) {
            LivenessVerdict::Dead
        } else if now >= ping_at {
            LivenessVerdict::Ping
        } else {
            LivenessVerdict::Fine(dead_at.into_iter().fold(ping_at, Time::min))
        }
    }

    /// Whether the remote peer is suspect: it has been silent for an interval plus a ping timeout, or its
    /// acknowledgements are overdue. On a quiet link, silence counts only if a ping is overdue too.
    pub(crate) fn is_suspect(&self, rtt: Rtt, now: Time, interval: Duration) -> bool {
        let timeout = rtt.timeout();
        let answer_wait = ANSWER_WAIT_MIN.max(timeout * 4);
        let pong_wait = timeout.max(PONG_WAIT_MIN);
        let is_overdue =
            |quiet: &QuietLink| quiet.probed().is_some_and(|probed| now.since(probed) > pong_wait);
        let silence_max = interval + interval / CHECKS_PER_INTERVAL + pong_wait;
        let is_silent =
            now.since(self.last_received.time) > silence_max && self.quiet.as_ref().is_none_or(is_overdue);
        let owes_acks = self.unanswered >= UNANSWERED_MIN
            && self.owes_since.is_some_and(|since| now.since(since) > answer_wait);
        is_silent || owes_acks
    }

    /// How long the link has been silent without being pinged (see [`QuietLink::idle`]); zero on a link that
    /// cannot be quiet.
    pub(crate) fn idle(&self, now: Time) -> Duration {
        self.quiet.as_ref().map_or(Duration::ZERO, |quiet| quiet.idle(self.last_received.time, now))
    }

    /// Whether another ping is useful: the remote peer has been heard since the last ping, or that ping is at
    /// least `pause` old.
    pub(crate) fn may_ping_again(&self, pause: Duration, now: Time) -> bool {
        let unanswered = self.pinged.filter(|pinged| *pinged > self.last_received.time);
        unanswered.is_none_or(|pinged| pinged + pause <= now)
    }

    /// Builds a ping and records it as sent. Its nonce is the time, so that the pong measures the round trip.
    /// `members` is the checksum of the member list (see [`Message::Ping`]).
    pub(crate) fn ping(&mut self, members: u64, now: Time) -> Message {
        self.pinged = Some(now);
        self.first_unanswered_ping.get_or_insert(now);
        let notice = self.quiet.as_mut().and_then(|quiet| {
            quiet.note_ping_sent(now);
            quiet.take_notice()
        });
        Message::Ping { nonce: now.as_micros(), members, notice }
    }

    /// Handles a ping of the remote peer. `dialled`: this peer dialled the link.
    pub(crate) fn note_ping(&mut self, notice: Option<PingNotice>, dialled: bool) {
        if let Some(quiet) = &mut self.quiet {
            // If two pings have crossed, the ping of the side that dialled counts as the earlier one.
            quiet.note_ping_received(notice, self.first_unanswered_ping.is_none() || dialled);
        }
    }

    /// Handles a pong. Returns the round-trip time if the nonce is that of the last ping, or of the first
    /// unanswered one.
    pub(crate) fn note_pong(&mut self, nonce: u64, now: Time) -> Option<Duration> {
        let pinged = self
            .first_unanswered_ping
            .take()
            .into_iter()
            .chain(self.pinged)
            .find(|at| at.as_micros() == nonce)?;
        Some(now.since(pinged))
    }

    /// Records an outgoing frame that the remote peer should acknowledge with this timing.
    pub(crate) fn expect_answer(&mut self, now: Time, answer: AckTiming) {
        self.unanswered = self.unanswered.saturating_add(1);
        if answer == AckTiming::Soon || self.unanswered as usize >= ANNOUNCEMENTS_PER_ACK {
            self.owes_since.get_or_insert(now);
        }
    }
}

/// How long the remote peer may be silent before the link is dead.
pub(super) fn silence_allowed(rtt: Rtt, interval: Duration) -> Duration {
    let usual = interval * SILENT_INTERVALS_MAX;
    let slow = rtt.smoothed().map(|_| interval + rtt.timeout() * SILENT_TIMEOUTS_MAX);
    slow.map_or(usual, |slow| usual.max(slow.min(SILENCE_MAX)))
}
