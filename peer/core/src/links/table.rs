//! `Links`: the state (`Session`) of every connection to another peer, and the one active ("standing") link to each peer. It also schedules
//! acknowledgements, and shares the limit on bulk data among the links, round-robin.
//!
//! If there are two links to a peer, the link to its later process wins. Otherwise both peers keep the link on the better transport. On the
//! same transport they keep the link dialled by the lower peer id, or the newer link if the same side dialled both. So both decide alike
//! without negotiating.

use std::cmp::Ordering;
use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use litemap::LiteMap;

use super::budget::Item;
use super::caution::Cautions;
use super::clock::ClockWatch;
use super::pings::PendingPings;
use super::quiet::QuietLimits;
use super::session::{AckTiming, LinkPhase, Session};
use super::window::BulkWindow;
use crate::context::Context;
use crate::message::Frame;
use crate::types::{LinkId, PeerId, Time, WallTime};

/// Sessions by link, and active links by peer.
#[derive(Debug, Default)]
pub(crate) struct Links {
    /// Looked up for every frame. Links mostly arrive in id order, and a sorted list is faster to search than a tree.
    sessions: LiteMap<LinkId, Box<Session>>,
    /// The active link to each peer. Iterated for every transaction.
    standing: LiteMap<PeerId, LinkId>,
    /// Links with a pending acknowledgement, by due time; at most one entry per link. An entry is stale if the acknowledgement has
    /// since been sent with another frame.
    acks_due: BTreeSet<(Time, LinkId)>,
    /// A superset of the links that still wait for a hello.
    greeting: Vec<LinkId>,
    /// Number of *visits*, in any phase: links opened only to bootstrap or to check that a peer is alive. Usually zero.
    visits: usize,
    mean_rtt_us: u64,
    /// The same mean of each link's shortest recent round trip.
    idle_rtt_us: u64,
    /// Callers that wait for a pong.
    pub(super) pings: PendingPings,
    /// Bulk bytes in flight on all links; `window` is their limit.
    under_way: u64,
    window: TotalWindow,
    /// Round-robin queue of the links that have bulk data to send.
    turns: VecDeque<LinkId>,
    /// Peers whose path drops large data.
    pub(crate) cautions: Cautions,
    pub(super) clock: ClockWatch,
    pub(crate) quiet_limits: QuietLimits,
}

/// Unacknowledged bulk bytes on all links together. The maximum is half of what the transport queues in total before it closes
/// links (64 MiB). The first window fills 100 Mbit/s at a round trip of 120 ms. The minimum is 50 ms at 10 Mbit/s.
#[derive(Debug)]
struct TotalWindow(BulkWindow);

impl Default for TotalWindow {
    fn default() -> Self {
        Self(BulkWindow::new(64 * 1024, 1536 * 1024, 32 * 1024 * 1024))
    }
}

/// The outcome for a link whose hello has arrived.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LinkChoice {
    /// The only one to this peer.
    First,
    /// It replaces the given link.
    Replaces(LinkId),
    /// The given link stays active instead.
    Loses(LinkId),
}

impl Links {
    pub(crate) fn insert(&mut self, session: Session) {
        self.greeting.push(session.link);
        self.visits += usize::from(session.visit);
        self.sessions.insert(session.link, Box::new(session));
    }

    /// Removes a session. If it was the active link, its peer has none afterwards.
    pub(crate) fn remove(&mut self, link: LinkId) -> Option<Session> {
        let session = self.sessions.remove(&link)?;
        self.visits -= usize::from(session.visit);
        self.greeting.retain(|greeting| *greeting != link);
        self.under_way -= u64::from(session.bulk.counted);
        if session.bulk.in_turn {
            self.turns.retain(|waiting| *waiting != link);
        }
        self.release(&session.peer.id, link);
        match session.bulk.large_passed {
            Some(true) => self.cautions.passed(&session.peer.id),
            Some(false) => self.cautions.swallowed(session.peer.id),
            None => {}
        }
        Some(*session)
    }

    /// Stops using this link as the active link to its peer.
    pub(crate) fn release(&mut self, peer: &PeerId, link: LinkId) {
        if self.standing.get(peer) == Some(&link) {
            self.standing.remove(peer);
        }
    }

    pub(crate) fn get(&self, link: LinkId) -> Option<&Session> {
        self.sessions.get(&link).map(Box::as_ref)
    }

    pub(crate) fn get_mut(&mut self, link: LinkId) -> Option<&mut Session> {
        self.sessions.get_mut(&link).map(Box::as_mut)
    }

    /// SPIFFE URI of a peer with a link, whatever its phase.
    pub(crate) fn uri_of(&self, peer: &PeerId) -> Option<&str> {
        let mut sessions = self.sessions.values();
        sessions.find(|session| session.peer.id == *peer).map(|session| session.peer.uri.as_str())
    }

    /// The active link to a peer.
    pub(crate) fn of(&self, peer: &PeerId) -> Option<&Session> {
        self.get(*self.standing.get(peer)?)
    }

    /// The active link to a peer.
    pub(crate) fn of_mut(&mut self, peer: &PeerId) -> Option<&mut Session> {
        self.get_mut(*self.standing.get(peer)?)
    }

    /// All sessions, whatever their phase.
    pub(crate) fn len(&self) -> usize {
        self.sessions.len()
    }

    /// Peers with an active link, by id, and that link. Cheap: it touches no session, and those are scattered in memory.
    pub(crate) fn standing_links(&self) -> &[(PeerId, LinkId)] {
        self.standing.as_slice()
    }

    /// Number of peers with an active link.
    pub(crate) fn linked(&self) -> usize {
        self.standing.len()
    }

    /// Peers with an active link or a handshake in progress, by id.
    pub(crate) fn reached(&self) -> Vec<PeerId> {
        let greeting = self.greeting().map(|session| session.peer.id);
        let mut reached: Vec<PeerId> = self.standing.keys().copied().chain(greeting).collect();
        reached.sort_unstable();
        reached.dedup();
        reached
    }

    /// Peers whose active link is a visit, by id.
    pub(crate) fn visited(&self) -> Vec<PeerId> {
        if !self.has_visits() {
            return Vec::new();
        }
        self.standing().filter(|session| session.visit).map(|session| session.peer.id).collect()
    }

    /// Whether there is a visit: a link that is not needed for spreading transactions.
    pub(crate) fn has_visits(&self) -> bool {
        self.visits > 0
    }

    /// Number of dialled links that still wait for a hello.
    pub(crate) fn greeting_dialled(&self) -> usize {
        self.greeting().filter(|session| session.dialled).count()
    }

    /// Links that still wait for a hello.
    fn greeting(&self) -> impl Iterator<Item = &Session> {
        let greeting = self.greeting.iter().filter_map(|link| self.get(*link));
        greeting.filter(|session| session.phase == LinkPhase::Greeting)
    }

    pub(crate) fn is_linked(&self, peer: &PeerId) -> bool {
        self.standing.contains_key(peer)
    }

    /// Active links in the order of their peers' ids.
    pub(crate) fn standing(&self) -> impl Iterator<Item = &Session> {
        self.standing.values().filter_map(|link| self.get(*link))
    }

    /// How far the local wall clock is ahead of each linked peer that has sent its time, in ms.
    pub(crate) fn clock_offsets_ms(&self) -> Vec<i64> {
        let ready = self.sessions.values().filter(|session| session.phase == LinkPhase::Ready);
        ready.filter_map(|session| session.clock_offset_ms).collect()
    }

    pub(crate) fn ids(&self) -> Vec<LinkId> {
        self.sessions.keys().copied().collect()
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = &mut Session> {
        self.sessions.iter_mut().map(|(_, session)| session.as_mut())
    }

    /// Returns all quiet (seldom pinged) links to the usual heartbeat for a while, and has a ping tell their peers of the alarm.
    pub(super) fn raise_alarm(&mut self, now: Time, interval: Duration) {
        let links = self.sessions.iter_mut().filter_map(|(_, session)| session.quiet.as_mut());
        self.quiet_limits.raise_alarm(links, now, interval);
    }

    /// Marks a frame for acknowledgement. Returns the acknowledgements that are due at once.
    pub(super) fn mark(&mut self, link: LinkId, sequence: u64, now: Time, answer: AckTiming) -> Vec<Frame> {
        let Some(session) = self.sessions.get_mut(&link) else { return Vec::new() };
        let due = session.mark(sequence, now, answer);
        let frames = session.acks_due(now);
        if let Some(due) = due.filter(|due| *due > now)
            && session.ack_listed.is_none_or(|listed| due < listed)
        {
            if let Some(listed) = session.ack_listed.replace(due) {
                self.acks_due.remove(&(listed, link));
            }
            self.acks_due.insert((due, link));
        }
        frames
    }

    /// All acknowledgements that are due.
    pub(crate) fn acks_due(&mut self, now: Time) -> Vec<(LinkId, Frame)> {
        let mut all = Vec::new();
        while let Some((due, link)) = self.acks_due.first().copied()
            && due <= now
        {
            self.acks_due.pop_first();
            let Some(session) = self.sessions.get_mut(&link) else { continue };
            all.extend(session.acks_due(now).into_iter().map(|frame| (link, frame)));
            session.ack_listed = session.ack_due();
            if let Some(due) = session.ack_listed {
                self.acks_due.insert((due, link));
            }
        }
        all
    }

    /// When the next acknowledgement may be due.
    pub(crate) fn next_ack(&self) -> Option<Time> {
        self.acks_due.first().map(|(due, _)| *due)
    }

    /// Decides which link to a peer is the active one, after a hello has arrived on `link`.
    pub(crate) fn settle(&mut self, me: &PeerId, link: LinkId) -> Option<LinkChoice> {
        self.greeting.retain(|greeting| *greeting != link);
        let new = self.sessions.get(&link)?;
        let peer = new.peer.id;
        let Some(old) = self.standing.get(&peer).and_then(|old| self.sessions.get(old)) else {
            self.standing.insert(peer, link);
            return Some(LinkChoice::First);
        };
        // Better transports sort lower, so they are swapped in this comparison.
        let wins = match (new.incarnation, old.transport).cmp(&(old.incarnation, new.transport)) {
            Ordering::Equal => old.dialled == new.dialled || new.dialled == (*me < peer),
            better => better == Ordering::Greater,
        };
        let old = old.link;
        if wins {
            self.standing.insert(peer, link);
            Some(LinkChoice::Replaces(old))
        } else {
            Some(LinkChoice::Loses(old))
        }
    }

    /// Updates the total of bulk bytes in flight after a change on this link.
    pub(crate) fn count_bulk(&mut self, link: LinkId) {
        if let Some(session) = self.sessions.get_mut(&link) {
            let under_way = session.bulk.under_way();
            self.under_way = self.under_way + u64::from(under_way) - u64::from(session.bulk.counted);
            session.bulk.counted = under_way;
        }
    }

    /// Starts bulk transfer on a new active link. If large data broke the last link to its peer, small frames go first.
    pub(crate) fn begin_bulk(&mut self, link: LinkId, now: Time) {
        if let Some(session) = self.sessions.get_mut(&link)
            && let Some(pause) = self.cautions.pause(&session.peer.id)
        {
            session.bulk.careful_until = Some(now + pause);
        }
    }

    /// The next urgent ("live") item to load from the store for this link. Such items are exempt from the total window.
    pub(crate) fn next_live(&mut self, link: LinkId, now: Time) -> Option<Item> {
        let item = self.sessions.get_mut(&link)?.bulk.next(true, now)?;
        self.count_bulk(link);
        Some(item)
    }

    /// Adds the link to the round-robin queue for bulk data.
    pub(crate) fn take_turns(&mut self, link: LinkId) {
        if let Some(session) = self.sessions.get_mut(&link)
            && !std::mem::replace(&mut session.bulk.in_turn, true)
        {
            self.turns.push_back(link);
        }
    }

    /// The next item to load and its link, round-robin over the links, while the total window has room.
    pub(crate) fn next_in_turn(&mut self, now: Time) -> Option<(LinkId, Item)> {
        while self.under_way < u64::from(self.window.0.bytes) {
            let link = self.turns.pop_front()?;
            let Some(session) = self.sessions.get_mut(&link) else { continue };
            if let Some(item) = session.bulk.next(false, now) {
                self.turns.push_back(link);
                self.count_bulk(link);
                return Some((link, item));
            }
            session.bulk.in_turn = false;
        }
        None
    }

    /// Whether to send a ping on this link to measure the delay that bulk data adds.
    pub(crate) fn probe(&mut self, link: LinkId, now: Time) -> bool {
        let under_way = u32::try_from(self.under_way).unwrap_or(u32::MAX);
        let Self { sessions, window, .. } = self;
        let is_due = |session: &mut Box<Session>| session.bulk.is_probe_due(under_way, &mut window.0, now);
        if !sessions.get_mut(&link).is_some_and(is_due) {
            return false;
        }
        let flying = sessions.values().fold(0, |sum, session| session.bulk.flying.saturating_add(sum));
        if let Some(session) = sessions.get_mut(&link) {
            session.bulk.begin_probe(flying, now);
        }
        true
    }

    /// Handles the pong for the ping sent on this link at `sent`. `rtt`: the round-trip time, if the pong is a valid sample.
    pub(super) fn ponged(
        &mut self,
        link: LinkId,
        sent: Time,
        rtt: Option<Duration>,
        clock: Option<WallTime>,
        now: Time,
    ) {
        let Some(session) = self.sessions.get_mut(&link) else { return };
        if let Some(rtt) = rtt {
            let least = session.bulk.measured(rtt, now);
            for (mean_us, sample) in [(&mut self.mean_rtt_us, rtt), (&mut self.idle_rtt_us, least)] {
                let us = sample.as_micros() as u64;
                *mean_us = if *mean_us == 0 { us } else { (15 * *mean_us + us) / 16 };
            }
        }
        session.bulk.ponged(sent, clock, &mut self.window.0, now);
    }

    /// The number of pushes that more than half of the answering peers have yet to acknowledge.
    pub(crate) fn count_backlog(&self, ctx: &Context) -> usize {
        let answering = self
            .standing()
            .filter(|session| !session.is_suspect(ctx.now.time, ctx.config.heartbeat_interval));
        let mut backlogs: Vec<usize> = answering.map(Session::count_unacknowledged_pushes).collect();
        backlogs.len().checked_sub(1).map_or(0, |last| *backlogs.select_nth_unstable(last / 2).1)
    }

    /// Mean round trip over all links without the time in queues; zero while nothing is measured.
    pub(crate) fn idle_round_trip(&self) -> Duration {
        Duration::from_micros(self.idle_rtt_us)
    }

    /// Mean one-way delay over all links; 25 ms while nothing is measured (guess: one continent).
    pub(crate) fn mean_delay(&self) -> Duration {
        if self.mean_rtt_us == 0 {
            Duration::from_millis(25)
        } else {
            Duration::from_micros(self.mean_rtt_us / 2)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::event::{LinkOrigin, LinkUp, TransportKind};
    use crate::message::{LinkPeer, Message};
    use crate::types::{Address, Now, TxId};

    fn open(links: &mut Links, link: u64, peer: &str, dialled: bool, incarnation: u64) {
        let up = LinkUp {
            link: LinkId(link),
            opened: if dialled { LinkOrigin::Replacement } else { LinkOrigin::Accepted },
            peer: LinkPeer { id: PeerId::of_uri(peer), uri: peer.into() },
            address: Address::new("x:1"),
            transport: TransportKind::Stream,
        };
        let mut session = Session::new(up, false, Now::default());
        session.incarnation = incarnation;
        links.insert(session);
    }

    #[test]
    fn queues_lengthen_the_mean_delay_but_not_the_idle_round_trip() {
        let mut links = Links::default();
        open(&mut links, 1, "a", true, 1);
        for ms in [20, 900, 900] {
            links.ponged(LinkId(1), Time::ZERO, Some(Duration::from_millis(ms)), None, Time::ZERO);
        }
        assert!(links.mean_delay() > Duration::from_millis(50));
        assert_eq!(links.idle_round_trip(), Duration::from_millis(20));
    }

    #[test]
    fn both_sides_keep_the_link_that_the_lower_id_dialled() {
        let (a, b) = ("a", "b");
        let (low, high) = if PeerId::of_uri(a) < PeerId::of_uri(b) { (a, b) } else { (b, a) };
        // Link 1 was dialled by the lower id, link 2 by the higher; each side may see them in either order.
        for (me, other, mine) in [(low, high, true), (high, low, false)] {
            for order in [[1, 2], [2, 1]] {
                let mut links = Links::default();
                open(&mut links, 1, other, mine, 1);
                open(&mut links, 2, other, !mine, 1);
                let me = PeerId::of_uri(me);
                assert_eq!(links.settle(&me, LinkId(order[0])), Some(LinkChoice::First));
                links.settle(&me, LinkId(order[1]));
                assert_eq!(links.of(&PeerId::of_uri(other)).map(|session| session.link), Some(LinkId(1)));
            }
        }
    }

    #[test]
    fn both_sides_keep_the_link_on_the_better_rung_whoever_dialled_it() {
        let (me, other) = (PeerId::of_uri("me"), PeerId::of_uri("other"));
        for better_is_ours in [true, false] {
            for order in [[1, 2], [2, 1]] {
                let mut links = Links::default();
                open(&mut links, 1, "other", better_is_ours, 1);
                open(&mut links, 2, "other", !better_is_ours, 1);
                links.get_mut(LinkId(2)).expect("it is there").transport = TransportKind::Rest;
                for link in order {
                    links.settle(&me, LinkId(link));
                }
                assert_eq!(links.of(&other).map(|session| session.link), Some(LinkId(1)));
            }
        }
    }

    #[test]
    fn acknowledgements_are_found_when_they_are_due_and_only_then() {
        let mut links = Links::default();
        for link in 0..5 {
            open(&mut links, link, &link.to_string(), true, 1);
        }
        let at = |ms: u64| Time::from_micros(ms * 1000);
        for link in 0..5 {
            assert!(links.mark(LinkId(link), 1, at(link), AckTiming::Lazily).is_empty());
            links.mark(LinkId(link), 2, at(link), AckTiming::Soon);
        }
        assert_eq!((links.acks_due.len(), links.next_ack()), (5, Some(at(40))));
        // One goes with another frame, one link ends.
        links.get_mut(LinkId(1)).expect("it is there").stamp(Message::Ack);
        links.remove(LinkId(3));
        assert_eq!(links.acks_due(at(39)), []);
        let due: Vec<u64> = links.acks_due(at(50)).into_iter().map(|(link, _)| link.0).collect();
        assert_eq!(due, [0, 2, 4]);
        assert_eq!((links.acks_due.len(), links.next_ack()), (0, None));
        links.mark(LinkId(1), 3, at(60), AckTiming::Soon);
        assert_eq!(links.next_ack(), Some(at(100)));
    }

    #[test]
    fn what_all_links_have_under_way_is_bounded_and_goes_by_turns() {
        let mut links = Links::default();
        let id = |number: u64| TxId::of_header(&number.to_le_bytes());
        for link in 0..50 {
            open(&mut links, link, &link.to_string(), true, 1);
            for index in 0..200 {
                assert!(
                    links
                        .get_mut(LinkId(link))
                        .expect("it is there")
                        .bulk
                        .push(Item::Chunk(id(link), index), false)
                );
            }
            links.take_turns(LinkId(link));
        }
        let mut loaded = [0_u32; 50];
        let mut go_on = |links: &mut Links| {
            while let Some((link, _)) = links.next_in_turn(Time::ZERO) {
                loaded[link.0 as usize] += 1;
            }
            (*loaded.iter().min().expect("some"), *loaded.iter().max().expect("some"))
        };
        let (least, most) = go_on(&mut links);
        assert!(least > 0 && most <= least + 1, "{least} to {most}");
        assert!(links.under_way < u64::from(links.window.0.bytes) + 20 * 1024);
        // A link that ends leaves its share to the others.
        for link in 0..25 {
            links.remove(LinkId(link));
        }
        assert!(go_on(&mut links).1 > most + 1);
        assert_eq!(links.turns.len(), 25);
        // Live items are exempt from the total limit.
        links.get_mut(LinkId(49)).expect("it is there").bulk.push(Item::Fetched(id(1)), true);
        assert_eq!(links.next_live(LinkId(49), Time::ZERO), Some(Item::Fetched(id(1))));
    }

    #[test]
    fn a_restarted_peer_replaces_its_old_link() {
        let mut links = Links::default();
        let me = PeerId::of_uri("me");
        for dialled in [true, false] {
            open(&mut links, 1, "other", true, 1);
            links.settle(&me, LinkId(1));
            open(&mut links, 2, "other", dialled, 2);
            assert_eq!(links.settle(&me, LinkId(2)), Some(LinkChoice::Replaces(LinkId(1))));
            links.remove(LinkId(1));
            assert!(links.is_linked(&PeerId::of_uri("other")));
            links.remove(LinkId(2));
            assert!(!links.is_linked(&PeerId::of_uri("other")));
        }
    }
}
