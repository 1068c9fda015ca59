//! `Links`: the state (`Session`) of every link, and the one *active* link to each peer, which carries the
//! traffic. Subsystems look links up here, send on them and close them.
//!
//! If there are two links to a peer, the link to its later process wins. Otherwise both peers keep the link
//! on the better path or transport. If those are equal, they keep the link dialled by the lower peer id, or
//! the newer link if the same side dialled both. So both decide alike without negotiating.
//!
//! The table also owns what spans several links: when acknowledgements are due, and whose turn it is to send
//! bulk data, such as the chunks of large bodies.

use std::cmp::Ordering;
use std::time::Duration;

use litemap::LiteMap;

use super::ack_schedule::AckSchedule;
use super::budget::Item;
use super::bulk_scheduler::BulkScheduler;
use super::line::LIST_IDS_MIN;
use super::rtt::MeanRtt;
use super::session::{AckTiming, Acknowledged, LinkPhase, SentFrame, Session, Sessions};
use super::too_old::TooOldPeers;
use super::window::QUEUE_DELAY_TARGET;
use crate::clock_trust::LinkedClocks;
use crate::context::Context;
use crate::context::timers::Timer;
use crate::event::{EvidenceKind, Output, SendPriority, TransportKind};
use crate::message::{Frame, GoodbyeReason, Message};
use crate::types::{LinkId, Now, PeerId, Time, TxId, WallTime};
use crate::view::Size;

/// A replaced link is still read for this long, so that frames in flight are not lost.
const LINGER: Duration = Duration::from_secs(2);

/// Delay between a pong and the check of the deadlines that waited for it. The awaited answer may follow the
/// pong by a disk write and a delayed acknowledgement. Guess.
const ANSWER_AFTER_PONG: Duration = Duration::from_millis(60);
/// The longest silence of a working link while one frame arrives: a chunk takes 4.4 s at 32 kbit/s.
const FRAME_TIME_MAX: Duration = Duration::from_secs(5);
/// Upper bound on how long the remote peer's other frames can prolong the wait for a pong. Guess: no queue in
/// the network is longer.
const PONG_WAIT_MAX: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(crate) struct Links {
    sessions: Sessions,
    /// The active link to each peer. Iterated for every transaction.
    active: LiteMap<PeerId, LinkId>,
    /// A superset of the links that still wait for a hello.
    awaiting_hello: Vec<LinkId>,
    /// The visits, in any phase. This list and the next two are short.
    visits: Vec<(PeerId, LinkId)>,
    /// The links through a relay, in any phase.
    relayed: Vec<(PeerId, LinkId)>,
    /// The shortcuts, in any phase.
    shortcuts: Vec<(PeerId, LinkId)>,
    acks: AckSchedule,
    bulk: BulkScheduler,
    mean_rtt: MeanRtt,
    /// The peers that were refused because of their version.
    pub(crate) too_old: TooOldPeers,
}

/// The outcome for a link whose hello has arrived.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LinkChoice {
    /// The new link is the only one to its peer, and is now active.
    First,
    /// The new link is now active, and replaces the given link.
    Replaces(LinkId),
    /// The given link stays active instead.
    Loses(LinkId),
}

impl Links {
    pub(super) fn insert(&mut self, session: Session) {
        self.awaiting_hello.push(session.link);
        let entry = (session.peer.id, session.link);
        self.visits.extend(session.visit.then_some(entry));
        self.relayed.extend((session.transport == TransportKind::Relayed).then_some(entry));
        self.shortcuts.extend(session.is_shortcut().then_some(entry));
        self.sessions.insert_sorted(session.link, Box::new(session));
    }

    /// Removes a session. If it was the active link, its peer has none afterwards.
    pub(crate) fn remove(&mut self, link: LinkId) -> Option<Session> {
        let session = self.sessions.shift_remove(&link)?;
        self.visits.retain(|(_, visit)| *visit != link);
        self.relayed.retain(|(_, relayed)| *relayed != link);
        self.shortcuts.retain(|(_, shortcut)| *shortcut != link);
        self.awaiting_hello.retain(|waiting| *waiting != link);
        self.bulk.remove_link(&session);
        self.release(&session.peer.id, link);
        Some(*session)
    }

    /// Decides which link to a peer is the active one, after a hello has arrived on `link`.
    pub(crate) fn choose_active(&mut self, me: &PeerId, link: LinkId) -> Option<LinkChoice> {
        self.awaiting_hello.retain(|waiting| *waiting != link);
        let new = self.sessions.get(&link)?;
        let peer = new.peer.id;
        let Some(old) = self.active.get(&peer).and_then(|old| self.sessions.get(old)) else {
            self.active.insert(peer, link);
            return Some(LinkChoice::First);
        };
        // The higher incarnation wins, and then the lower rank (the better path or transport).
        let by_rank = old.rank().cmp(&new.rank());
        let wins = match new.incarnation.cmp(&old.incarnation).then(by_rank) {
            Ordering::Equal => {
                let is_dialled_by_lower_id = new.dialled == (*me < peer);
                old.dialled == new.dialled || is_dialled_by_lower_id
            }
            better => better == Ordering::Greater,
        };
        let old = old.link;
        if wins {
            self.active.insert(peer, link);
            Some(LinkChoice::Replaces(old))
        } else {
            Some(LinkChoice::Loses(old))
        }
    }

    /// Stops using this link as the active link to its peer.
    pub(crate) fn release(&mut self, peer: &PeerId, link: LinkId) {
        if self.active.get(peer) == Some(&link) {
            self.active.remove(peer);
        }
    }

    pub(crate) fn get(&self, link: LinkId) -> Option<&Session> {
        self.sessions.get(&link).map(Box::as_ref)
    }

    pub(crate) fn get_mut(&mut self, link: LinkId) -> Option<&mut Session> {
        self.sessions.get_mut(&link).map(Box::as_mut)
    }

    pub(crate) fn active_link_to(&self, peer: &PeerId) -> Option<&Session> {
        self.get(*self.active.get(peer)?)
    }

    pub(crate) fn active_link_to_mut(&mut self, peer: &PeerId) -> Option<&mut Session> {
        self.get_mut(*self.active.get(peer)?)
    }

    /// Number of sessions, whatever their phase.
    pub(crate) fn len(&self) -> usize {
        self.sessions.len()
    }

    pub(crate) fn ids(&self) -> Vec<LinkId> {
        self.sessions.keys().copied().collect()
    }

    /// All sessions, whatever their phase.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Session> {
        self.sessions.values().map(Box::as_ref)
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = &mut Session> {
        self.sessions.values_mut().map(Box::as_mut)
    }

    /// Active links in the order of their peers' ids.
    pub(crate) fn active(&self) -> impl Iterator<Item = &Session> {
        self.active.values().filter_map(|link| self.get(*link))
    }

    /// Peers with an active link, by id, and that link. Cheap: it touches no session, and those are scattered
    /// in memory.
    pub(crate) fn active_links(&self) -> &[(PeerId, LinkId)] {
        self.active.as_slice()
    }

    /// Number of peers with an active link.
    pub(crate) fn linked(&self) -> usize {
        self.active.len()
    }

    pub(crate) fn is_linked(&self, peer: &PeerId) -> bool {
        self.active.contains_key(peer)
    }

    /// Peers with an active link or a handshake in progress, by id.
    pub(crate) fn reached(&self) -> Vec<PeerId> {
        let handshaking = self.awaiting_hello().map(|session| session.peer.id);
        let mut reached: Vec<PeerId> = self.active.keys().copied().chain(handshaking).collect();
        // Unlike the unstable sort, this one makes use of the long sorted run.
        reached.sort();
        reached.dedup();
        reached
    }

    /// Whether a peer is one of [`Links::reached`].
    pub(crate) fn is_reached(&self, peer: &PeerId) -> bool {
        self.is_linked(peer) || self.awaiting_hello().any(|session| session.peer.id == *peer)
    }

    /// As [`Links::is_reached`], but shortcuts do not count.
    pub(crate) fn is_reached_without_shortcut(&self, peer: &PeerId) -> bool {
        let mut sessions = self.active_link_to(peer).into_iter().chain(self.awaiting_hello());
        sessions.any(|session| session.peer.id == *peer && !session.is_shortcut())
    }

    /// Peers whose active link is a visit, in no particular order.
    pub(crate) fn visited(&self) -> impl Iterator<Item = &PeerId> {
        self.active_among(&self.visits)
    }

    /// Peers whose active link goes through a relay, in no particular order.
    pub(crate) fn relayed(&self) -> impl Iterator<Item = &PeerId> {
        self.active_among(&self.relayed)
    }

    /// The active shortcuts, in no particular order.
    pub(crate) fn shortcuts(&self) -> impl Iterator<Item = &Session> {
        self.active_among(&self.shortcuts).filter_map(|peer| self.active_link_to(peer))
    }

    /// The number of active links that show that this peer reaches the wider network. Shortcuts do not count.
    /// If there is a shortcut, relayed links do not count either, because they may run through it.
    pub(crate) fn count_outward(&self) -> usize {
        match self.shortcuts().count() {
            0 => self.linked(),
            shortcuts => self.linked().saturating_sub(shortcuts + self.relayed().count()),
        }
    }

    /// Whether this peer has no link to the wider network (see [`Links::count_outward`]). It then cannot tell
    /// which members have failed.
    pub(crate) fn is_cut_off(&self) -> bool {
        self.count_outward() == 0
    }

    fn active_among<'a>(&'a self, links: &'a [(PeerId, LinkId)]) -> impl Iterator<Item = &'a PeerId> {
        links.iter().filter(|(peer, link)| self.active.get(peer) == Some(link)).map(|(peer, _)| peer)
    }

    /// Number of dialled links that still wait for a hello.
    pub(crate) fn count_dialled_awaiting_hello(&self) -> usize {
        self.awaiting_hello().filter(|session| session.dialled).count()
    }

    fn awaiting_hello(&self) -> impl Iterator<Item = &Session> {
        let handshaking = self.awaiting_hello.iter().filter_map(|link| self.get(*link));
        handshaking.filter(|session| session.phase == LinkPhase::AwaitingHello)
    }

    /// How far the local wall clock is ahead of each linked peer that has sent its time, in ms.
    pub(crate) fn clock_offsets_ms(&self) -> Vec<i64> {
        let ready = self.sessions.values().filter(|session| session.phase == LinkPhase::Ready);
        ready.filter_map(|session| session.clock_offset_ms).collect()
    }

    /// The wall clocks of the linked peers at `now`.
    pub(crate) fn clocks(&self, now: Now) -> LinkedClocks {
        LinkedClocks::new(self.active().map(|session| session.remote_clock), now)
    }

    /// The median, over the responsive linked peers, of the number of sent or deferred pushes that a peer has
    /// yet to acknowledge. Flow control delays new submissions by this number.
    pub(crate) fn count_backlog(&self, ctx: &Context) -> usize {
        let answering = self
            .active()
            .filter(|session| !session.is_suspect(ctx.now.time, ctx.config.discovery.heartbeat_interval));
        let mut backlogs: Vec<usize> = answering
            .map(|session| session.count_unacknowledged_pushes() + session.bulk.count_deferred())
            .collect();
        let Some(last) = backlogs.len().checked_sub(1) else { return 0 };
        let (_, median, _) = backlogs.select_nth_unstable(last / 2);
        *median
    }

    /// Mean round trip over all links without the time in queues; zero while nothing is measured.
    pub(crate) fn idle_round_trip(&self) -> Duration {
        self.mean_rtt.idle()
    }

    /// Mean one-way delay over all links.
    pub(crate) fn mean_delay(&self) -> Duration {
        self.mean_rtt.one_way_delay()
    }

    pub(crate) fn sizes(&self, ctx: &Context) -> impl Iterator<Item = Size> {
        let links = Size { name: "links", len: self.len(), max: ctx.config.limits.links_max };
        self.iter().flat_map(Session::sizes).chain([self.bulk.black_holes.size(), self.too_old.size(), links])
    }

    pub(crate) fn send(&mut self, link: LinkId, class: SendPriority, message: Message, ctx: &mut Context) {
        if let Some(session) = self.get_mut(link) {
            if matches!(message, Message::ChunkOffer { .. }) {
                session.bulk.offered_at = Some(ctx.now.time);
            }
            let frame = session.stamp(message);
            ctx.output(Output::Send { link, class, frame });
        }
    }

    /// Sends a message that lists `ids` transaction ids. The acknowledgement of a long list is tracked, so
    /// that its bytes count in the estimate of the link's rate.
    pub(crate) fn send_list(&mut self, link: LinkId, message: Message, ids: usize, ctx: &mut Context) {
        self.send(link, SendPriority::Bulk, message, ctx);
        if let Some(session) = self.get_mut(link).filter(|_| ids >= LIST_IDS_MIN) {
            let frame = SentFrame { bytes: (ids * size_of::<TxId>()) as u32, ..SentFrame::default() };
            ctx.wake_at(Timer::Unacknowledged, session.watch(frame, ctx.now.time));
        }
    }

    /// Pings an idle link that may be dead, so that it times out soon if it is.
    pub(crate) fn ping(&mut self, link: LinkId, ctx: &mut Context) {
        let now = ctx.now.time;
        let interval = ctx.config.discovery.heartbeat_interval;
        if let Some(session) =
            self.get_mut(link).filter(|session| session.liveness.may_ping_again(interval, now))
        {
            // 0: the ping carries no checksum of the member list.
            let ping = session.ping(0, now);
            self.send(link, SendPriority::Control, ping, ctx);
            ctx.wake_in(Timer::Liveness, interval);
        }
    }

    /// Sends a message without its usual sequence number, so that the remote peer does not acknowledge it.
    pub(crate) fn send_unnumbered(
        &mut self,
        link: LinkId,
        class: SendPriority,
        message: Message,
        ctx: &mut Context,
    ) {
        if let Some(session) = self.get_mut(link) {
            let frame = session.stamp_as(0, message);
            ctx.output(Output::Send { link, class, frame });
        }
    }

    /// Records a received frame as a sign of life. Returns what it acknowledges.
    pub(crate) fn receive(&mut self, link: LinkId, frame: &Frame, ctx: &mut Context) -> Acknowledged {
        let Some(session) = self.sessions.get_mut(&link) else { return Acknowledged::default() };
        let acknowledged = session.receive_ack(frame.ack, frame.ack_bits, ctx.now);
        session.update_packing(ctx);
        if acknowledged.bulk {
            self.bulk.recount(session);
        }
        acknowledged
    }

    /// Handles the pong for the ping sent on this link at `sent`. `rtt`: the round-trip time, if the pong is
    /// a valid sample.
    pub(super) fn record_pong(
        &mut self,
        link: LinkId,
        sent: Time,
        rtt: Option<Duration>,
        clock: Option<WallTime>,
        ctx: &mut Context,
    ) {
        let now = ctx.now.time;
        self.count_loaded_links(link);
        let Some(session) = self.sessions.get_mut(&link).filter(|_| sent <= now) else { return };
        // A probe is a ping behind bulk data. Its round trip shows how long that data is queued.
        if rtt.is_some() || session.bulk.is_probe(sent) {
            session.line.note_pong(sent, clock, now);
        }
        let idle_rtt = session.line.idle_rtt().unwrap_or_default();
        if let Some(rtt) = rtt {
            self.mean_rtt.sample(rtt, idle_rtt);
        }
        self.bulk.receive_pong(session, sent, now);
        let was_queued = now.since(sent) > idle_rtt + QUEUE_DELAY_TARGET;
        if session.timeouts.note_pong(sent, was_queued, now) {
            // A timeout was waiting for this pong. It may belong to any of these timers, so all of them
            // check.
            for timer in [Timer::Unacknowledged, Timer::Bodies, Timer::SyncRound] {
                ctx.wake_in(timer, ANSWER_AFTER_PONG);
            }
        }
        session.update_packing(ctx);
    }

    /// On a link with a short round trip, processors limit the rate, not the line. If this link is such a
    /// link and is under load, its estimate of the rate is told how many others compete with it.
    fn count_loaded_links(&mut self, link: LinkId) {
        if self.get(link).is_some_and(|session| session.line.is_near_and_loaded()) {
            let loaded = self.sessions.values().filter(|session| session.line.is_near_and_loaded()).count();
            self.sessions[&link].line.other_loaded_links = loaded as u64 - 1;
        }
    }

    /// Sends a ping behind everything that is queued, unless it is too early for another. Its pong shows that
    /// an awaited answer is missing and not merely queued (see `session/timeouts.rs`). Returns when to try
    /// again; `None` if the link is not ready.
    pub(crate) fn ping_for_timeout(&mut self, link: LinkId, ctx: &mut Context) -> Option<Time> {
        let now = ctx.now.time;
        let session = self.get_mut(link).filter(|session| session.phase == LinkPhase::Ready)?;
        if session.timeouts.ping_at() <= now {
            session.timeouts.note_ping(now);
            // 0: the ping carries no checksum of the member list.
            let ping = session.ping(0, now);
            ctx.output(Output::Send { link, class: SendPriority::Bulk, frame: session.stamp(ping) });
        }
        Some(session.timeouts.ping_at())
    }

    /// Checks whether the wait for an answer on this link has timed out. Returns when to check again, or
    /// `None` if the wait is over.
    ///
    /// At the `deadline`, the answer may still be queued in the network, so the peer sends a ping. A link
    /// delivers in order: if the pong arrives first, there is no answer. The wait also ends if the link is
    /// silent for `FRAME_TIME_MAX`.
    pub(crate) fn check_wait(&mut self, link: LinkId, deadline: Time, ctx: &mut Context) -> Option<Time> {
        if deadline > ctx.now.time {
            return Some(deadline);
        }
        let session = self.get(link).filter(|session| !session.timeouts.has_passed(deadline))?;
        // A remote peer that keeps sending, but no pong, cannot prolong the wait without end.
        let heard_at = session.liveness.last_received.time.clamp(deadline, deadline + PONG_WAIT_MAX);
        let silent_at = heard_at + FRAME_TIME_MAX;
        if silent_at <= ctx.now.time {
            return None;
        }
        Some(self.ping_for_timeout(link, ctx)?.min(silent_at))
    }

    /// Marks a frame for acknowledgement, and sends the acknowledgements that are due.
    pub(crate) fn acknowledge(&mut self, link: LinkId, sequence: u64, timing: AckTiming, ctx: &mut Context) {
        match self.sessions.get_mut(&link) {
            Some(session) => self.acks.acknowledge(session, sequence, timing, ctx),
            None => ctx.wake_at(Timer::Acks, self.acks.next()),
        }
    }

    /// Sends the acknowledgements that are due at `by`.
    pub(crate) fn send_acks(&mut self, by: Time, ctx: &mut Context) {
        self.acks.send_due(by, &mut self.sessions, ctx);
    }

    /// Starts bulk transfer on a new active link: see [`BulkScheduler::add_link`].
    pub(crate) fn begin_bulk(&mut self, link: LinkId, now: Time) {
        if let Some(session) = self.sessions.get_mut(&link) {
            self.bulk.add_link(session, now);
        }
    }

    /// Updates the total of bulk bytes after a change on this link: see [`BulkScheduler::recount`].
    pub(crate) fn recount_bulk(&mut self, link: LinkId) {
        if let Some(session) = self.sessions.get_mut(&link) {
            self.bulk.recount(session);
        }
    }

    /// Queues this link for its turn to send bulk data: see [`BulkScheduler::enqueue`].
    pub(crate) fn enqueue_bulk(&mut self, link: LinkId) {
        if let Some(session) = self.sessions.get_mut(&link) {
            self.bulk.enqueue(session);
        }
    }

    /// The next chunk or transaction that the remote peer of this link is waiting for. The caller loads it
    /// from the store, and sends it.
    pub(crate) fn next_live_bulk(&mut self, link: LinkId, now: Time) -> Option<Item> {
        self.bulk.next_live_bulk(self.sessions.get_mut(&link)?, now)
    }

    /// The next chunk or transaction to load and send, with its link. The links take turns.
    pub(crate) fn next_bulk(&mut self, now: Time) -> Option<(LinkId, Item)> {
        self.bulk.next_bulk(&mut self.sessions, now)
    }

    /// Returns whether to send a ping behind the bulk data of this link now, to measure its queue.
    pub(crate) fn probe(&mut self, link: LinkId, now: Time) -> bool {
        self.bulk.begin_probe(link, &mut self.sessions, now)
    }

    /// Handles a protocol violation. Closes the link with a goodbye that repeats the logged detail, because
    /// it may be a bug in another implementation. Violations in frames that were already in flight are not
    /// counted.
    pub(crate) fn fault(&mut self, link: LinkId, detail: String, ctx: &mut Context) {
        if let Some(session) = self.get_mut(link).filter(|session| session.phase != LinkPhase::Closing) {
            session.closure.misbehaved = true;
            let peer = session.peer.id;
            self.close(link, GoodbyeReason::Unspecified, &detail, ctx);
            ctx.report(peer, EvidenceKind::Protocol, detail);
        }
    }

    /// Sends a goodbye but keeps reading until the remote peer closes or `LINGER` has passed.
    pub(crate) fn retire(&mut self, link: LinkId, reason: GoodbyeReason, ctx: &mut Context) {
        if let Some(session) = self.get_mut(link) {
            session.phase = LinkPhase::Closing;
            session.closure.deadline = Some(ctx.now.time + LINGER);
            session.closure.unused = reason == GoodbyeReason::Unused;
            let detail = session.closure.retirement_reason().to_owned();
            self.send(link, SendPriority::Control, Message::Goodbye { reason, detail }, ctx);
        }
        ctx.wake_in(Timer::Liveness, LINGER);
    }

    /// Sends a goodbye and closes the link.
    pub(crate) fn close(&mut self, link: LinkId, reason: GoodbyeReason, detail: &str, ctx: &mut Context) {
        self.send(link, SendPriority::Control, Message::Goodbye { reason, detail: detail.to_owned() }, ctx);
        self.close_quietly(link, detail.to_owned(), ctx);
    }

    /// Closes without a goodbye.
    pub(crate) fn close_quietly(&mut self, link: LinkId, reason: String, ctx: &mut Context) {
        if let Some(session) = self.get_mut(link) {
            session.phase = LinkPhase::Closing;
            session.closure.deadline = None;
            session.closure.reason.get_or_insert_with(|| reason.clone());
            let peer = session.peer.id;
            self.release(&peer, link);
            ctx.output(Output::Close { link, reason });
        }
    }
}

#[cfg(test)]
mod tests;
