//! Tracks the frames sent on one link that await acknowledgement, and decides which to resend.
//!
//! Such frames are *watched*. Only pushes are resent. Other frames are watched to release their share of the
//! bulk data window, or to learn that the remote peer holds a transaction of this peer.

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

/// Maximum number of watched frames on one link, not counting bulk data. Further frames are not resent if
/// they are lost; reconciliation repairs that.
pub(super) const WATCHED_MAX: usize = 4096;
/// Most recent watched frames searched for a transaction; they cover the last few milliseconds.
const RECENT_FRAMES_MAX: usize = 64;
/// Shortest wait for an acknowledgement: the other side verifies and syncs to disk before it acknowledges.
const RESEND_AFTER_MIN: Duration = Duration::from_millis(300);
/// If more pushes than this are unacknowledged, they probably wait in a queue of the remote peer, where
/// second copies would double its load just when it is overloaded. Each further push lengthens the wait
/// before a resend by `TIME_PER_QUEUED_PUSH`, up to `QUEUE_TIME_MAX`. Guesses.
const PUSHES_WITHOUT_QUEUE: usize = 16;
const TIME_PER_QUEUED_PUSH: Duration = Duration::from_millis(10);
const QUEUE_TIME_MAX: Duration = Duration::from_secs(3);
/// Maximum sends of an unacknowledged push on one link, including the first. The first three are evenly
/// spaced, because lost frames are more common than slow peers (simulated, ten peers, a fifth of all frames
/// lost, 60 seeds: the last of 10,800 deliveries took 1.8 s; with two evenly spaced, 4.8 s).
pub(crate) const SENDS_MAX: u8 = 6;
/// If a head has not acknowledged a transaction after this many sends, another peer replaces it as head for
/// that transaction.
const HEAD_SENDS: u8 = 2;

/// The description of a sent frame that is to be watched.
#[derive(Debug, Default)]
pub(crate) struct SentFrame {
    pub(crate) bytes: u32,
    /// The frame counts in the window for bulk data.
    pub(crate) is_bulk: bool,
    /// The transaction or chunk that the frame carries, if any.
    pub(crate) content: Option<Content>,
    /// The push to resend if the frame is lost, and how often it was sent; `None` if the frame is not resent.
    pub(crate) again: Option<(Arc<Push>, u8)>,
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

/// What an acknowledgement has confirmed.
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
    /// Pushes to resend, with how often each was sent.
    pub(crate) again: Vec<(Arc<Push>, u8)>,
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

/// How long to wait for the acknowledgement of a frame that was sent `sends` times. The wait doubles with the
/// fourth send and again with the fifth.
fn resend_after(rtt: Rtt, sends: u8) -> Duration {
    let base = (rtt.timeout() + ACK_DELAY).max(RESEND_AFTER_MIN);
    base.saturating_mul(1 << u32::from(sends.saturating_sub(3)).min(2))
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
        let sends = frame.again.as_ref().map_or(SENDS_MAX, |(_, sends)| *sends);
        let sent = line.note_sent(frame.bytes, now);
        let left_at = now + line.queue_time();
        self.watched.push_back(Watched { sequence, sent, left_at, frame });
        Some(left_at + resend_after(rtt, sends))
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
            let is_done = behind == 0 || bits >> (behind - 1) & 1 == 1;
            let Some(Watched { sequence, sent, frame, .. }) =
                is_done.then(|| self.watched.remove(at)).flatten()
            else {
                at += 1;
                continue;
            };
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
            // The acknowledgement is late if it took longer than the timeout of a first send.
            if now > sent.at + resend_after(rtt, 1) {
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

    /// Handles the frames whose timeouts have passed on the link: returns pushes for resending and drops the
    /// rest.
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
        let queued = self.watched.iter().filter(|watched| watched.frame.again.is_some()).count();
        let queue_time =
            (TIME_PER_QUEUED_PUSH * queued.saturating_sub(PUSHES_WITHOUT_QUEUE) as u32).min(QUEUE_TIME_MAX);
        self.watched.retain_mut(|Watched { sequence, left_at, frame, .. }| {
            let wait = frame
                .again
                .as_ref()
                .map_or(resend_after(rtt, SENDS_MAX), |(_, sends)| resend_after(rtt, *sends) + queue_time);
            if let Some((push, sends @ ..=HEAD_SENDS)) = &mut frame.again
                && push.is_relayed()
            {
                // Another head may deliver sooner, whether this one is dead or slow.
                let substitute_at =
                    *left_at + (resend_after(rtt, 1) * u32::from(HEAD_SENDS + 1 - *sends)).max(wait);
                if substitute_at <= now {
                    found.to_substitute.push(Arc::clone(push));
                    // The higher count keeps the head from being replaced a second time.
                    *sends = HEAD_SENDS + 1;
                } else {
                    check_at(substitute_at);
                }
            }
            // The timeout restarts whenever the queue moves, as in TCP (RFC 6298, section 5.3).
            let moved_at =
                self.late_ack.filter(|ack| ack.sequence < *sequence).map_or(Time::ZERO, |ack| ack.at);
            let due = moved_at.max(*left_at) + wait;
            if !timeouts.has_passed(due) {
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
            found.again.extend(frame.again.take().filter(|(_, sends)| *sends < SENDS_MAX));
            false
        });
        found
    }

    /// Takes the unacknowledged pushes, to send them on another link to the same peer.
    pub(super) fn take_pushes(&mut self) -> Vec<Push> {
        let pushes = self.watched.iter_mut().filter_map(|watched| watched.frame.again.take());
        pushes.map(|(push, _)| Arc::unwrap_or_clone(push)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::super::Session;
    use super::super::tests::{at, now_at, session};
    use super::*;

    fn send(session: &mut Session, count: usize, head: bool, sends: u8) -> TxId {
        let push = Push { head, ..crate::testing::push(1, 10) };
        let content = Some((push.envelope.id(), None));
        for _ in 0..count {
            session.stamp(push.clone().into());
            let again = Some((Arc::new(push.clone()), sends));
            session.watch(SentFrame { bytes: 300, is_bulk: false, content, again, is_own: true }, at(0));
        }
        push.envelope.id()
    }

    /// What is overdue on a link whose pings meet no queue.
    fn overdue_after_pong(session: &mut Session, now: Time) -> Overdue {
        session.timeouts.note_pong(now, false, now);
        session.overdue(now)
    }

    #[test]
    fn an_acknowledgement_ends_the_watch_and_a_missing_one_returns_the_push() {
        let mut session = session();
        let id = send(&mut session, 2, false, 1);
        assert_eq!(session.receive_ack(2, 0, now_at(at(10))).own, [id]);
        assert_eq!(overdue_after_pong(&mut session, at(5_000)).again.len(), 1);
        send(&mut session, 1, false, SENDS_MAX);
        assert!(overdue_after_pong(&mut session, at(60_000)).again.is_empty());
    }

    #[test]
    fn the_more_pushes_are_unacknowledged_the_later_they_are_sent_again() {
        let resent_at = |pushes: usize| {
            let mut session = session();
            send(&mut session, pushes, false, 1);
            session.overdue(at(0)).next.expect("they are watched")
        };
        assert_eq!(resent_at(PUSHES_WITHOUT_QUEUE), resent_at(1));
        assert_eq!(resent_at(PUSHES_WITHOUT_QUEUE + 100), resent_at(1) + Duration::from_secs(1));
        assert_eq!(resent_at(WATCHED_MAX), resent_at(1) + QUEUE_TIME_MAX);
    }

    /// Sends 1,000 pushes at once to a peer that stores 100 a second. Returns how many are sent again, to any
    /// peer, within 15 s.
    fn count_resends(head: bool, is_acknowledged: impl Fn(u64) -> bool) -> usize {
        let mut session = session();
        send(&mut session, 1_000, head, 1);
        let step = |sequence| {
            let now = at(10 * sequence);
            if is_acknowledged(sequence) {
                session.receive_ack(sequence, 0, now_at(now));
            }
            let overdue = overdue_after_pong(&mut session, now);
            overdue.again.len() + overdue.to_substitute.len()
        };
        (1..=1_500).map(step).sum()
    }

    #[test]
    fn pushes_in_a_queue_that_moves_are_not_sent_again() {
        assert_eq!(count_resends(false, |_| true), 0);
    }

    #[test]
    fn a_queued_push_is_sent_again_if_it_is_lost_or_the_queue_stops() {
        assert_eq!(count_resends(false, |sequence| sequence != 500), 1);
        assert_eq!(count_resends(false, |sequence| sequence <= 700), 300);
    }

    #[test]
    fn a_head_with_a_long_queue_is_still_replaced() {
        assert!(count_resends(true, |_| true) > 500);
    }

    #[test]
    fn a_push_is_sent_again_only_after_a_pong_but_a_silent_head_is_replaced() {
        let mut session = session();
        send(&mut session, 1, true, 1);
        let overdue = session.overdue(at(4_100));
        assert!(overdue.again.is_empty() && overdue.needs_ping);
        assert_eq!(overdue.to_substitute.len(), 1);
        let overdue = overdue_after_pong(&mut session, at(9_500));
        assert_eq!((overdue.again.len(), overdue.to_substitute.len()), (1, 0));
    }
}
