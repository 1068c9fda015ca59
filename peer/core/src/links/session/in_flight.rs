//! Tracks the frames sent on one link that await acknowledgement. Such frames are *watched*.
//!
//! A link loses no frame while it is open, so nothing is sent twice on it. A push is watched so that another
//! head or another link can take it over. Other frames are watched to release their share of the bulk data
//! window, or to learn that the remote peer holds a transaction of this peer.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use super::acks::ACK_DELAY;
use super::timeouts::LinkTimeouts;
use crate::links::budget::{Bulk, Content};
use crate::links::line::{LineEstimate, SendMark};
use crate::links::rtt::Rtt;
use crate::message::Push;
use crate::types::{Time, TxId};

/// Maximum number of watched frames on one link, not counting bulk data. Further frames are not watched.
pub(super) const WATCHED_MAX: usize = 4096;
/// Most recent watched frames searched for a transaction; they cover the last few milliseconds.
const RECENT_FRAMES_MAX: usize = 64;
/// Shortest wait for an acknowledgement: the other side verifies and syncs to disk before it acknowledges.
const ACK_TIMEOUT_MIN: Duration = Duration::from_millis(300);
/// If more pushes than this are unacknowledged, they probably wait in a queue of the remote peer. Each
/// further push lengthens the waits by `TIME_PER_QUEUED_PUSH`, up to `QUEUE_TIME_MAX`. Guesses.
const PUSHES_WITHOUT_QUEUE: usize = 16;
const TIME_PER_QUEUED_PUSH: Duration = Duration::from_millis(10);
const QUEUE_TIME_MAX: Duration = Duration::from_secs(3);
/// If a head has not acknowledged a transaction after this many timeouts, another peer replaces it as head
/// for that transaction.
const HEAD_TIMEOUTS: u32 = 2;
/// A frame is watched for this many timeouts. The remote peer has then refused it, for example because its
/// disk is full, and reconciliation repairs that.
const WATCH_TIMEOUTS: u32 = 4;

#[derive(Debug, Default)]
pub(crate) struct SentFrame {
    pub(crate) bytes: u32,
    /// The frame counts in the window for bulk data.
    pub(crate) is_bulk: bool,
    /// The transaction or chunk that the frame carries, if any.
    pub(crate) content: Option<Content>,
    /// The push that a new link to the same peer has to repeat, if this link is replaced.
    pub(crate) push: Option<Arc<Push>>,
    /// The remote peer is to relay `push`, and another head replaces it if it stays silent.
    pub(crate) has_substitute: bool,
    /// The frame carries a whole transaction of this peer. The acknowledgement then confirms that the remote
    /// peer holds it.
    pub(crate) is_own: bool,
}

impl SentFrame {
    fn own(&self) -> Option<TxId> {
        self.content.filter(|_| self.is_own).map(|(id, _)| id)
    }
}

/// A frame that awaits acknowledgement.
#[derive(Debug)]
struct Watched {
    sequence: u64,
    sent: SendMark,
    /// When the frame has probably left the network's queues. Its timeout starts then.
    left_at: Time,
    frame: SentFrame,
}

/// The latest acknowledgement of a push that came after the usual timeout. It shows that the pushes behind it
/// are in a queue that moves.
#[derive(Debug, Clone, Copy)]
struct LateAck {
    sequence: u64,
    at: Time,
}

#[derive(Debug, Default)]
pub(crate) struct Acknowledged {
    /// Whether any bulk frame was acknowledged.
    pub(crate) bulk: bool,
    /// This peer's own transactions that the remote peer now holds.
    pub(crate) own: Vec<TxId>,
}

/// What to do about the frames whose acknowledgement is overdue.
#[derive(Debug, Default)]
pub(crate) struct Overdue {
    /// Pushes whose head has not answered in time. Another head is to relay them.
    pub(crate) to_substitute: Vec<Arc<Push>>,
    /// A deadline is reached, and a ping has to show whether its frame is lost or merely queued.
    pub(crate) needs_ping: bool,
    /// When to check again.
    pub(crate) next: Option<Time>,
}

/// The frames on one link that await acknowledgement, in the order of their sequence numbers.
#[derive(Debug, Default)]
pub(super) struct InFlight {
    watched: VecDeque<Watched>,
    late_ack: Option<LateAck>,
}

/// How long an acknowledgement may take on a link without queues.
fn ack_timeout(rtt: Rtt) -> Duration {
    (rtt.timeout() + ACK_DELAY).max(ACK_TIMEOUT_MIN)
}

impl InFlight {
    pub(super) fn len(&self) -> usize {
        self.watched.len()
    }

    /// Watches a frame, and returns when to check it; `None` if too many frames are watched.
    pub(super) fn watch(
        &mut self,
        sequence: u64,
        frame: SentFrame,
        bulk: &mut Bulk,
        line: &mut LineEstimate,
        rtt: Rtt,
        now: Time,
    ) -> Option<Time> {
        // Bulk frames are limited by their window, which only works if all of them are watched.
        if frame.is_bulk {
            bulk.sent(frame.bytes);
        } else if self.watched.len() - bulk.count_in_flight() >= WATCHED_MAX {
            return None;
        }
        // A push is first checked after one timeout, because a late push causes a ping.
        let timeouts = if frame.push.is_some() { 1 } else { WATCH_TIMEOUTS };
        let sent = line.note_sent(frame.bytes, now);
        let left_at = now + line.queue_time();
        self.watched.push_back(Watched { sequence, sent, left_at, frame });
        Some(left_at + ack_timeout(rtt) * timeouts)
    }

    /// Processes the remote peer's acknowledgement of the sequence number `ack`. Bit `n` of `bits`
    /// acknowledges the number `ack - 1 - n`.
    pub(super) fn acknowledge(
        &mut self,
        ack: u64,
        bits: u64,
        bulk: &mut Bulk,
        line: &mut LineEstimate,
        rtt: Rtt,
        now: Time,
    ) -> Acknowledged {
        let mut found = Acknowledged::default();
        let mut bytes = 0;
        let mut newest = None;
        // Frames are watched in the order of their numbers, and an acknowledgement covers the 65 up to `ack`.
        let mut at = self.watched.partition_point(|watched| watched.sequence < ack.saturating_sub(64));
        while let Some(behind) = self.watched.get(at).and_then(|watched| ack.checked_sub(watched.sequence)) {
            let is_acknowledged = behind == 0 || (bits >> (behind - 1)) & 1 == 1;
            if !is_acknowledged {
                at += 1;
                continue;
            }
            let Some(Watched { sequence, sent, frame, .. }) = self.watched.remove(at) else { break };
            if frame.is_bulk {
                bulk.acknowledged(frame.bytes);
                bulk.confirmed_at = Some(now);
                found.bulk = true;
            }
            found.own.extend(frame.own());
            bytes += frame.bytes;
            newest = Some((sequence, sent));
        }
        if let Some((sequence, sent)) = newest {
            line.note_delivered(bytes, sent, bulk.has_more(), now);
            if now > sent.at + ack_timeout(rtt) {
                self.late_ack = Some(LateAck { sequence, at: now });
            }
        }
        found
    }

    /// This peer's own transactions in the most recent watched frames, newest first.
    pub(super) fn recent_own(&self) -> impl Iterator<Item = TxId> {
        self.watched.iter().rev().take(RECENT_FRAMES_MAX).filter_map(|watched| watched.frame.own())
    }

    /// The watched frames with the times at which they were sent, oldest first.
    pub(super) fn frames(&self) -> impl Iterator<Item = (Time, &SentFrame)> {
        self.watched.iter().map(|watched| (watched.sent.at, &watched.frame))
    }

    /// Checks the deadlines of the watched frames. A late push first causes a ping. After `HEAD_TIMEOUTS`, a
    /// push with `has_substitute` goes to another head. After `WATCH_TIMEOUTS`, any frame counts as lost and
    /// is no longer watched, but only once a pong has shown that it is not merely queued (`timeouts`).
    pub(super) fn take_overdue(
        &mut self,
        timeouts: &LinkTimeouts,
        bulk: &mut Bulk,
        line: &mut LineEstimate,
        rtt: Rtt,
        now: Time,
    ) -> Overdue {
        let mut found = Overdue::default();
        let mut check_at = |at: Time| found.next = Some(found.next.map_or(at, |next: Time| next.min(at)));
        let queued = self.watched.iter().filter(|watched| watched.frame.push.is_some()).count();
        let queue_time =
            (TIME_PER_QUEUED_PUSH * queued.saturating_sub(PUSHES_WITHOUT_QUEUE) as u32).min(QUEUE_TIME_MAX);
        self.watched.retain_mut(|Watched { sequence, left_at, frame, .. }| {
            let timeout = ack_timeout(rtt);
            let queue_time = if frame.push.is_some() { queue_time } else { Duration::ZERO };
            if frame.has_substitute {
                // Another head may deliver sooner, whether this one is dead or slow.
                let substitute_at = *left_at + (timeout * HEAD_TIMEOUTS).max(timeout + queue_time);
                if substitute_at <= now {
                    found.to_substitute.extend(frame.push.clone());
                    frame.has_substitute = false;
                } else {
                    check_at(substitute_at);
                }
            }
            // The timeout restarts whenever the queue moves, as in TCP (RFC 6298, section 5.3).
            let moved_at =
                self.late_ack.filter(|ack| ack.sequence < *sequence).map_or(Time::ZERO, |ack| ack.at);
            let waits_from = moved_at.max(*left_at) + queue_time;
            // A late push causes a ping, whose round trip shows early that the line has a queue.
            let ping_due = frame.push.is_some().then_some(waits_from + timeout);
            let mut deadlines = ping_due.into_iter().chain([waits_from + timeout * WATCH_TIMEOUTS]);
            if let Some(due) = deadlines.find(|due| !timeouts.has_passed(*due)) {
                if due > now {
                    check_at(due);
                } else {
                    found.needs_ping = true;
                }
                return true;
            }
            line.note_lost(frame.bytes);
            if frame.is_bulk {
                bulk.remove_frame(frame.bytes);
            }
            false
        });
        found
    }

    /// Takes the unacknowledged pushes, to send them on another link to the same peer.
    pub(super) fn take_pushes(&mut self) -> Vec<Push> {
        let pushes = self.watched.iter_mut().filter_map(|watched| watched.frame.push.take());
        pushes.map(Arc::unwrap_or_clone).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::super::Session;
    use super::super::tests::{at, now_at, session};
    use super::*;

    fn send(session: &mut Session, count: usize, head: bool) -> TxId {
        let push = Push { head, ..crate::testing::push(1, 10) };
        let content = Some((push.envelope.id(), None));
        for _ in 0..count {
            session.stamp(push.clone().into());
            let frame = SentFrame {
                bytes: 300,
                content,
                push: Some(Arc::new(push.clone())),
                has_substitute: head,
                is_own: true,
                ..SentFrame::default()
            };
            session.watch(frame, at(0));
        }
        push.envelope.id()
    }

    /// What is overdue on a link whose pings meet no queue.
    fn overdue_after_pong(session: &mut Session, now: Time) -> Overdue {
        session.timeouts.note_pong(now, false, now);
        session.overdue(now)
    }

    #[test]
    fn a_watch_ends_with_an_acknowledgement_or_with_a_pong_that_has_overtaken_it() {
        let mut session = session();
        let id = send(&mut session, 2, false);
        assert_eq!(session.receive_ack(2, 0, now_at(at(10))).own, [id]);
        assert!(session.overdue(at(60_000)).needs_ping);
        assert_eq!(session.count_unacknowledged_pushes(), 1);
        overdue_after_pong(&mut session, at(60_000));
        assert_eq!(session.count_unacknowledged_pushes(), 0);
    }

    #[test]
    fn the_more_pushes_are_unacknowledged_the_later_they_are_overdue() {
        let overdue_at = |pushes: usize| {
            let mut session = session();
            send(&mut session, pushes, false);
            session.overdue(at(0)).next.expect("they are watched")
        };
        assert_eq!(overdue_at(PUSHES_WITHOUT_QUEUE), overdue_at(1));
        assert_eq!(overdue_at(PUSHES_WITHOUT_QUEUE + 100), overdue_at(1) + Duration::from_secs(1));
        assert_eq!(overdue_at(WATCHED_MAX), overdue_at(1) + QUEUE_TIME_MAX);
    }

    /// Sends 2,000 pushes at once to a peer that stores 100 a second. Returns how many it has confirmed, and
    /// how many got another head.
    fn push_to_slow_peer(head: bool) -> (usize, usize) {
        let mut session = session();
        send(&mut session, 2_000, head);
        let mut confirmed = 0;
        let mut substituted = 0;
        for sequence in 1..=2_000 {
            let now = at(10 * sequence);
            confirmed += session.receive_ack(sequence, 0, now_at(now)).own.len();
            substituted += overdue_after_pong(&mut session, now).to_substitute.len();
        }
        (confirmed, substituted)
    }

    #[test]
    fn pushes_in_a_queue_that_moves_stay_watched() {
        assert_eq!(push_to_slow_peer(false), (2_000, 0));
    }

    #[test]
    fn a_head_with_a_long_queue_is_replaced() {
        assert!(push_to_slow_peer(true).1 > 1_000);
    }

    #[test]
    fn a_silent_head_is_replaced_once_and_without_a_pong() {
        let mut session = session();
        send(&mut session, 1, true);
        assert_eq!(session.overdue(at(4_100)).to_substitute.len(), 1);
        assert!(overdue_after_pong(&mut session, at(9_500)).to_substitute.is_empty());
    }
}
