//! Decides how long a link may be idle without a ping (docs/internals/discovery.md#quiet-links). A *quiet*
//! link is pinged only once in several heartbeat intervals, which saves most heartbeats of a peer with many
//! links.
//!
//! Each peer asks one linked peer, its *watcher*, to watch it. Only that *watch link* keeps the usual
//! heartbeat. A peer that misses a pong raises an *alarm*, which pings carry over all links of the network:
//! every peer then checks all its links, as if none had been quiet.
//!
//! A link between two clients of one hub is a *spare*, and is pinged even less often. Some firewalls *cut*
//! connections that are idle for long, so `QuietLimits` has links to such peers pinged more often. `interval`
//! is the usual heartbeat interval throughout.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::message::PingNotice;
use crate::types::{PeerId, Time};
use crate::view::Size;

/// Heartbeat intervals between the pings of a quiet link.
const QUIET_INTERVALS: u32 = 9;
/// Upper bound of the time between the pings of a quiet link, unless the heartbeat interval is longer: below
/// the 50 s of haproxy's packaged configuration, and the 60 s of nginx, of AWS's load balancers and of the
/// transport's HTTP/2 pings.
const QUIET_MAX: Duration = Duration::from_secs(45);
/// How long a new link is not quiet. If a link is cut within this time, the peer moves to another kind of
/// transport, so it must notice the cut soon.
const NEW_LINK_PERIOD: Duration = Duration::from_secs(10);
/// Heartbeat intervals for which no link is quiet after an alarm, and no further alarm is relayed. Frequent
/// alarms, true or false, thus cost little more than the usual heartbeats. Guess: twice the time until a
/// silent link ends.
const ALARM_INTERVALS: u32 = 6;
/// How long links to a peer are not quiet after one was cut while it was idle. Guess: one lost link a day
/// bothers no operator.
const CUT_LINK_PERIOD: Duration = Duration::from_secs(24 * 60 * 60);
/// Peers whose cut links are remembered. Guess: more than a peer has links.
const CUT_PEERS_MAX: usize = 1024;

/// The heartbeat of one link, from the arrival of its hello on.
#[derive(Debug, Default)]
pub(crate) struct QuietLink {
    /// The link is quiet once the remote peer has been heard at this time or later.
    quiet_from: Time,
    /// This peer has chosen the remote peer as its watcher.
    pub(super) is_watcher: bool,
    /// The value of `is_watcher` that this peer last sent to the remote peer.
    notified_is_watcher: bool,
    /// The remote peer has chosen this peer as its watcher.
    is_watched: bool,
    /// The link is a spare, and is pinged every `QUIET_MAX`.
    pub(super) shares_hub: bool,
    /// An earlier link to the remote peer was cut in the long silence of a spare link.
    was_cut_as_spare: bool,
    /// Set while the remote peer has yet to be told of an alarm, with how soon to tell it.
    alarm: Option<Urgency>,
    /// Which side pings next. The sides take turns, so that their pings do not cross and both measure the
    /// round trip.
    turn: Turn,
    /// Whether each turn has two pings while this is a watch link. That saves packets: Linux acknowledges the
    /// first ping with a packet of its own, but the second together with the pong.
    pub(super) has_double_turns: bool,
    /// One ping of a double turn has been sent or received.
    is_in_mid_turn: bool,
    /// When this peer sent the first ping since the remote peer was last heard; `None` if it has sent none.
    probed: Option<Time>,
    /// Identifies the last silence that has raised an alarm, by the time at which it began. Each silence
    /// raises only one alarm.
    alarmed_silence: Option<Time>,
    /// The longest time without traffic or ping that the link has survived.
    longest_idle: Duration,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Urgency {
    AtOnce,
    WithNextPing,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
enum Turn {
    Local,
    #[default]
    Remote,
}

/// The time between the pings of a quiet link that is not a spare.
fn quiet_pause(interval: Duration) -> Duration {
    (interval * QUIET_INTERVALS).min(QUIET_MAX).max(interval)
}

impl QuietLink {
    /// The silence after which the link is pinged. `last_received` is the last sign of life.
    pub(super) fn pause(&self, last_received: Time, interval: Duration) -> Duration {
        let is_quiet = last_received >= self.quiet_from && !self.is_watch_link() && self.probed.is_none();
        let pause = if !is_quiet {
            interval
        } else if self.shares_hub && !self.was_cut_as_spare {
            QUIET_MAX.max(interval)
        } else {
            quiet_pause(interval)
        };
        // The side whose turn it is pings a sixteenth earlier. That lead is longer than most one-way delays:
        // 0.3 s or more by default.
        if self.turn == Turn::Local { pause * 15 / 16 } else { pause }
    }

    /// Whether one of the two peers is the watcher of the other.
    pub(super) fn is_watch_link(&self) -> bool {
        self.is_watcher || self.is_watched
    }

    /// Whether a ping must go out at once, to tell the remote peer of an alarm or of a change of watcher.
    pub(super) fn has_notice(&self) -> bool {
        self.alarm == Some(Urgency::AtOnce) || self.is_watcher != self.notified_is_watcher
    }

    /// Takes the notice for the next ping.
    pub(super) fn take_notice(&mut self) -> Option<PingNotice> {
        if self.alarm.take().is_some() {
            return Some(PingNotice::Alarm);
        }
        let is_new = std::mem::replace(&mut self.notified_is_watcher, self.is_watcher) != self.is_watcher;
        is_new.then_some(if self.is_watcher { PingNotice::Watch } else { PingNotice::Unwatch })
    }

    pub(super) fn note_ping_sent(&mut self, now: Time) {
        self.probed.get_or_insert(now);
        self.count_ping(Turn::Local, Turn::Remote);
    }

    /// Counts a ping of `sender`. The turn passes to the `other` side, unless this was the first ping of a
    /// double turn.
    fn count_ping(&mut self, sender: Turn, other: Turn) {
        let is_second = self.is_in_mid_turn && self.turn == sender;
        self.is_in_mid_turn = self.pings_per_turn() > 1 && !is_second;
        self.turn = if self.is_in_mid_turn { sender } else { other };
    }

    pub(super) fn pings_per_turn(&self) -> u32 {
        if self.has_double_turns && self.is_watch_link() { 2 } else { 1 }
    }

    /// Handles a ping of the remote peer. `is_latest` is false if the ping has crossed one of this peer's
    /// pings and counts as the earlier of the two. It then does not change the turn.
    pub(super) fn note_ping_received(&mut self, notice: Option<PingNotice>, is_latest: bool) {
        match notice {
            Some(PingNotice::Watch) => self.is_watched = true,
            Some(PingNotice::Unwatch) => self.is_watched = false,
            Some(PingNotice::Alarm) => self.alarm = None,
            Some(PingNotice::Hubs(_)) | None => {}
        }
        if is_latest {
            self.count_ping(Turn::Remote, Turn::Local);
        }
    }

    /// Records a sign of life; `last_received` is the one before it.
    pub(super) fn note_received(&mut self, last_received: Time, now: Time) {
        self.longest_idle = self.longest_idle.max(self.idle(last_received, now));
        self.probed = None;
    }

    /// Records that this peer itself was stalled for `late`, which does not count against the remote peer.
    pub(super) fn postpone(&mut self, late: Duration, now: Time) {
        self.probed = self.probed.map(|probed| (probed + late).min(now));
    }

    /// Since when a ping has been unanswered.
    pub(super) fn probed(&self) -> Option<Time> {
        self.probed
    }

    /// The part of the silence since `last_received` in which the remote peer was not pinged.
    pub(super) fn idle(&self, last_received: Time, now: Time) -> Duration {
        self.probed.unwrap_or(now).since(last_received)
    }

    /// When the unanswered ping raises an alarm; `None` if no ping is unanswered, or this silence has raised
    /// an alarm already. The pong gets `timeout`, but at least a fifth of an interval, and the whole silence
    /// must have lasted an interval.
    pub(super) fn alarm_at(
        &self,
        last_received: Time,
        timeout: Duration,
        interval: Duration,
    ) -> Option<Time> {
        let probed = self.probed.filter(|_| self.alarmed_silence != Some(last_received))?;
        Some((probed + timeout.max(interval / 5)).max(last_received + interval))
    }

    /// Records that the silence since `last_received` has raised an alarm.
    pub(super) fn note_reported(&mut self, last_received: Time) {
        self.alarmed_silence = Some(last_received);
    }
}

/// A link that has ended during a long silence.
#[derive(Debug, Clone, Copy)]
struct Cut {
    incarnation: u64,
    /// Until when links to that peer are pinged more often.
    until: Time,
    /// The silence was longer than that of a usual quiet link, so later links may still be quiet.
    was_spare: bool,
}

/// What keeps links from being quiet: an alarm, and paths that cut idle connections.
#[derive(Debug, Default)]
pub(crate) struct QuietLimits {
    /// When the current or last alarm ends.
    alarm_until: Time,
    /// Peers whose link ended during a longer silence than it had survived before, so the network may cut
    /// idle connections to them.
    cut: BTreeMap<PeerId, Cut>,
}

impl QuietLimits {
    pub(crate) fn size(&self) -> Size {
        Size { name: "peers whose idle link was cut", len: self.cut.len(), max: CUT_PEERS_MAX }
    }

    /// Creates the heartbeat state of a new link to this incarnation of a peer.
    pub(super) fn start_link(&self, peer: &PeerId, incarnation: u64, now: Time) -> QuietLink {
        // If the peer has restarted since, the restart explains the lost link, and the limit does not apply.
        let cut = self.cut.get(peer).filter(|cut| cut.incarnation == incarnation && now < cut.until);
        let barred_until = cut.filter(|cut| !cut.was_spare).map_or(Time::ZERO, |cut| cut.until);
        QuietLink {
            quiet_from: self.alarm_until.max(barred_until).max(now + NEW_LINK_PERIOD),
            was_cut_as_spare: cut.is_some(),
            ..QuietLink::default()
        }
    }

    /// Handles the end of a link that had been [idle](QuietLink::idle) for this long. If the link had never
    /// survived such a silence, links to its peer are pinged more often for `CUT_LINK_PERIOD`.
    pub(super) fn end_link(
        &mut self,
        (peer, incarnation): (PeerId, u64),
        link: &QuietLink,
        idle: Duration,
        now: Time,
        interval: Duration,
    ) {
        if idle <= link.longest_idle.max(interval) {
            return;
        }
        let was_spare = idle > quiet_pause(interval) + interval;
        self.cut.insert(peer, Cut { incarnation, until: now + CUT_LINK_PERIOD, was_spare });
        if self.cut.len() > CUT_PEERS_MAX
            && let Some((&oldest, _)) = self.cut.iter().min_by_key(|(_, cut)| cut.until)
        {
            self.cut.remove(&oldest);
        }
    }

    pub(super) fn is_alarmed(&self, now: Time) -> bool {
        now < self.alarm_until
    }

    /// Raises an alarm on these links. If an alarm is in force already, the linked peers almost certainly
    /// know of it, so the notice waits for the next regular ping.
    pub(super) fn raise_alarm<'a>(
        &mut self,
        links: impl Iterator<Item = &'a mut QuietLink>,
        now: Time,
        interval: Duration,
    ) {
        let is_new = !self.is_alarmed(now);
        if is_new {
            self.alarm_until = now + interval * ALARM_INTERVALS;
        }
        for link in links {
            link.quiet_from = link.quiet_from.max(self.alarm_until);
            link.alarm =
                if is_new { Some(Urgency::AtOnce) } else { link.alarm.or(Some(Urgency::WithNextPing)) };
        }
    }
}
