//! Sends delayed acknowledgements when they are due, for all links. Owns `Timer::Acks`.
//!
//! An acknowledgement is delayed so that it can travel with the next outgoing frame instead of needing its
//! own.

use std::collections::BTreeSet;

use super::session::{AckTiming, Session, Sessions};
use crate::context::Context;
use crate::context::timers::Timer;
use crate::event::{Output, SendPriority};
use crate::message::Frame;
use crate::types::{LinkId, Time};

/// The links with a pending acknowledgement, ordered by due time, with at most one entry per link. An entry
/// is *stale* if its acknowledgement has since been sent with another frame.
#[derive(Debug, Default)]
pub(super) struct AckSchedule(BTreeSet<(Time, LinkId)>);

impl AckSchedule {
    /// Marks the received frame with this `sequence` number for acknowledgement. If that makes the link's
    /// acknowledgements due, sends them at once.
    pub(super) fn acknowledge(
        &mut self,
        session: &mut Session,
        sequence: u64,
        timing: AckTiming,
        ctx: &mut Context,
    ) {
        let link = session.link;
        let frames = self.mark(session, sequence, ctx.now.time, timing);
        self.send(frames.into_iter().map(|frame| (link, frame)), ctx);
    }

    pub(super) fn send_due(&mut self, by: Time, sessions: &mut Sessions, ctx: &mut Context) {
        let frames = self.take_due(by, sessions);
        self.send(frames, ctx);
    }

    fn send(&self, frames: impl IntoIterator<Item = (LinkId, Frame)>, ctx: &mut Context) {
        for (link, frame) in frames {
            ctx.output(Output::Send { link, class: SendPriority::Control, frame });
        }
        ctx.wake_at(Timer::Acks, self.next());
    }

    /// Marks a frame for acknowledgement, and reschedules the link if the new deadline is earlier. Returns
    /// the frames to send now.
    fn mark(&mut self, session: &mut Session, sequence: u64, now: Time, timing: AckTiming) -> Vec<Frame> {
        let due = session.acks.mark(sequence, now, timing);
        let frames = session.take_due_acks(now);
        if let Some(due) = due.filter(|due| *due > now)
            && session.acks.scheduled.is_none_or(|scheduled| due < scheduled)
        {
            if let Some(scheduled) = session.acks.scheduled.replace(due) {
                self.0.remove(&(scheduled, session.link));
            }
            self.0.insert((due, session.link));
        }
        frames
    }

    /// Takes the acknowledgements that are due. Also drops the stale entries at the front of the schedule,
    /// because each would wake the peer for nothing.
    fn take_due(&mut self, now: Time, sessions: &mut Sessions) -> Vec<(LinkId, Frame)> {
        let mut frames = Vec::new();
        while let Some((due, link)) = self.0.first().copied()
            && (due <= now || sessions.get(&link).is_none_or(|session| session.acks.due() != Some(due)))
        {
            self.0.pop_first();
            let Some(session) = sessions.get_mut(&link) else { continue };
            frames.extend(session.take_due_acks(now).into_iter().map(|frame| (link, frame)));
            session.acks.scheduled = session.acks.due();
            if let Some(due) = session.acks.scheduled {
                self.0.insert((due, link));
            }
        }
        frames
    }

    /// When the next acknowledgement may be due.
    pub(super) fn next(&self) -> Option<Time> {
        self.0.first().map(|(due, _)| *due)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::links::session::tests::{at, sessions};
    use crate::message::Message;

    #[test]
    fn acknowledgements_are_sent_when_they_are_due_and_not_earlier() {
        let mut schedule = AckSchedule::default();
        let mut sessions = sessions(5);
        for (link, session) in &mut sessions {
            assert!(schedule.mark(session, 1, at(link.0), AckTiming::Lazily).is_empty());
            schedule.mark(session, 2, at(link.0), AckTiming::Soon);
        }
        assert_eq!((schedule.0.len(), schedule.next()), (5, Some(at(40))));
        // One goes with another frame, one link ends.
        sessions[&LinkId(1)].stamp(Message::Ack);
        sessions.shift_remove(&LinkId(3));
        assert_eq!(schedule.take_due(at(39), &mut sessions), []);
        let due: Vec<u64> =
            schedule.take_due(at(50), &mut sessions).into_iter().map(|(link, _)| link.0).collect();
        assert_eq!(due, [0, 2, 4]);
        assert_eq!((schedule.0.len(), schedule.next()), (0, None));
        schedule.mark(&mut sessions[&LinkId(1)], 3, at(60), AckTiming::Soon);
        assert_eq!(schedule.next(), Some(at(100)));
    }

    #[test]
    fn acknowledgements_that_left_with_other_frames_wake_the_peer_only_once() {
        let mut schedule = AckSchedule::default();
        let mut sessions = sessions(5);
        for (link, session) in &mut sessions {
            schedule.mark(session, 1, at(link.0), AckTiming::Soon);
            session.stamp(Message::Ack);
        }
        schedule.mark(&mut sessions[&LinkId(2)], 2, at(30), AckTiming::Soon);
        assert_eq!(schedule.take_due(at(40), &mut sessions), []);
        assert_eq!(schedule.next(), Some(at(70)));
        assert_eq!(schedule.take_due(at(70), &mut sessions).len(), 1);
    }
}
