//! Shares one limit (the *total window*) on unacknowledged bulk data among all links, round-robin. Each link
//! also has its own queue and limit. A *probe* is a ping behind the data, whose delay resizes both limits.
//! *Live* items are urgent: chunks that follow their header, and transactions fetched after an announcement.

use std::collections::VecDeque;

use super::black_holes::BlackHoles;
use super::budget::{Item, Lane};
use super::session::{Session, Sessions};
use super::window::BulkWindow;
use crate::types::{LinkId, Time};

/// Unacknowledged bulk bytes on all links together. The maximum is half of what the transport queues in total
/// before it closes links (64 MiB). The first window fills 100 Mbit/s at a round trip of 120 ms. The minimum
/// is 50 ms at 10 Mbit/s. The arguments are the minimum, the first window and the maximum.
const TOTAL_WINDOW: BulkWindow = BulkWindow::new(64 * 1024, 1536 * 1024, 32 * 1024 * 1024);

/// Decides which link may load its next bulk item.
#[derive(Debug)]
pub(super) struct BulkScheduler {
    /// Bulk bytes that are in flight or being loaded, on all links together. `window` is their limit.
    under_way: u64,
    window: BulkWindow,
    /// Round-robin queue of the links that have bulk data to send.
    turns: VecDeque<LinkId>,
    pub(super) black_holes: BlackHoles,
}

impl Default for BulkScheduler {
    fn default() -> Self {
        Self {
            under_way: 0,
            window: TOTAL_WINDOW,
            turns: VecDeque::new(),
            black_holes: BlackHoles::default(),
        }
    }
}

impl BulkScheduler {
    /// Starts bulk transfer on a new active link. If large data broke the last link to its peer, small frames
    /// go first.
    pub(super) fn add_link(&self, session: &mut Session, now: Time) {
        if let Some(pause) = self.black_holes.pause(&session.peer.id) {
            session.bulk.small_frames_until = Some(now + pause);
        }
    }

    /// Takes the bytes of a link that has ended out of the total, and remembers whether large data passed on
    /// it.
    pub(super) fn remove_link(&mut self, session: &Session) {
        self.under_way -= u64::from(session.bulk.counted);
        if session.bulk.is_enqueued {
            self.turns.retain(|waiting| *waiting != session.link);
        }
        if session.bulk.has_passed_large {
            self.black_holes.note_passed(&session.peer.id);
        } else if session.awaits_large_frame() {
            self.black_holes.note_dropped(session.peer.id);
        }
    }

    /// Updates the total of bulk bytes in flight after a change on this link.
    pub(super) fn recount(&mut self, session: &mut Session) {
        let under_way = session.bulk.under_way();
        self.under_way = self.under_way + u64::from(under_way) - u64::from(session.bulk.counted);
        session.bulk.counted = under_way;
    }

    /// The next live item to load from the store for this link. Such items are exempt from the total window.
    pub(super) fn next_live_bulk(&mut self, session: &mut Session, now: Time) -> Option<Item> {
        let item = session.bulk.next(Lane::Live, &session.line, now)?;
        self.recount(session);
        Some(item)
    }

    pub(super) fn enqueue(&mut self, session: &mut Session) {
        if !std::mem::replace(&mut session.bulk.is_enqueued, true) {
            self.turns.push_back(session.link);
        }
    }

    /// The next item to load and its link, round-robin over the links, while the total window has room.
    pub(super) fn next_bulk(&mut self, sessions: &mut Sessions, now: Time) -> Option<(LinkId, Item)> {
        while self.under_way < u64::from(self.window.bytes) || self.has_single_sender(sessions) {
            let link = self.turns.pop_front()?;
            let Some(session) = sessions.get_mut(&link) else { continue };
            if let Some(item) = session.bulk.next(Lane::Normal, &session.line, now) {
                self.turns.push_back(link);
                self.recount(session);
                return Some((link, item));
            }
            session.bulk.is_enqueued = false;
        }
        None
    }

    /// Whether one link alone is sending. Only its own window then limits it.
    fn has_single_sender(&self, sessions: &Sessions) -> bool {
        self.turns.len() == 1
            && sessions.get(&self.turns[0]).is_some_and(|only| u64::from(only.bulk.counted) == self.under_way)
    }

    /// Starts a probe on this link if one is due. Returns whether to send its ping.
    pub(super) fn begin_probe(&mut self, link: LinkId, sessions: &mut Sessions, now: Time) -> bool {
        let under_way = u32::try_from(self.under_way).unwrap_or(u32::MAX);
        let is_due = |session: &mut Box<Session>| {
            session.bulk.is_probe_due(under_way, &mut self.window, &session.line, now)
        };
        if !sessions.get_mut(&link).is_some_and(is_due) {
            return false;
        }
        let in_flight_bytes =
            sessions.values().fold(0, |sum, session| session.bulk.in_flight_bytes.saturating_add(sum));
        if let Some(session) = sessions.get_mut(&link) {
            session.bulk.begin_probe(in_flight_bytes, now);
        }
        true
    }

    /// Adjusts the windows to the pong for the ping sent at `sent`.
    pub(super) fn receive_pong(&mut self, session: &mut Session, sent: Time, now: Time) {
        session.bulk.receive_pong(sent, &session.line, &mut self.window, now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::links::session::tests::sessions;
    use crate::types::TxId;

    #[test]
    fn bulk_data_of_all_links_is_bounded_and_sent_round_robin() {
        let mut scheduler = BulkScheduler::default();
        let mut sessions = sessions(50);
        let id = |number: u64| TxId::of_header(&number.to_le_bytes());
        for (link, session) in &mut sessions {
            assert!((0..200).all(|index| session.bulk.push(Item::Chunk(id(link.0), index), Lane::Normal)));
            scheduler.enqueue(session);
        }
        let mut loaded = [0_u32; 50];
        let mut load_all = |scheduler: &mut BulkScheduler, sessions: &mut Sessions| {
            while let Some((link, _)) = scheduler.next_bulk(sessions, Time::ZERO) {
                loaded[link.0 as usize] += 1;
            }
            (*loaded.iter().min().expect("some"), *loaded.iter().max().expect("some"))
        };
        let (least, most) = load_all(&mut scheduler, &mut sessions);
        assert!(least > 0 && most <= least + 1, "{least} to {most}");
        assert!(scheduler.under_way < u64::from(scheduler.window.bytes) + 20 * 1024);
        // A link that ends leaves its share to the other links.
        for link in 0..25 {
            scheduler.remove_link(&sessions.shift_remove(&LinkId(link)).expect("it is there"));
        }
        assert!(load_all(&mut scheduler, &mut sessions).1 > most + 1);
        assert_eq!(scheduler.turns.len(), 25);
        // Live items are exempt from the total limit.
        let session = &mut sessions[&LinkId(49)];
        session.bulk.push(Item::Fetched(id(1)), Lane::Live);
        assert_eq!(scheduler.next_live_bulk(session, Time::ZERO), Some(Item::Fetched(id(1))));
    }
}
