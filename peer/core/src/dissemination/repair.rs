//! Repairs missed pushes (docs/internals/dissemination.md). After storing a received transaction, a peer announces its short id to a few
//! links. A peer that hears an unknown id waits briefly for the push, and then fetches the transaction from an announcer.
//!
//! Pushes travel along the grid: peers are arranged in rows, and in each row one peer, the head, relays to the rest. A whole row can miss a
//! push, so most announcements go to other rows, in waves of a few links each. While the peer is calm (it has seen no loss for a while), it
//! uses the cheaper announcements of `sparse.rs`.

use std::time::Duration;

use rand::Rng;

use super::announce::{AGE_MS_MAX, BATCH, BATCH_DIRECT, BATCH_SUCCESSORS, WAVES, WAVES_LOSSY};
use super::fetch::DueFetches;
use super::intake::Incoming;
use super::send::is_neighbour;
use super::sparse::came_by_grid;
use super::{Dissemination, announce};
use crate::context::{Context, Phase, Signal};
use crate::event::{EvidenceKind, SendPriority};
use crate::grid;
use crate::links::session::AckTiming;
use crate::links::{Links, Session};
use crate::membership::Network;
use crate::message::{Message, short_id};
use crate::timers::Timer;
use crate::types::bounds::IDS_PER_FRAME_MAX;
use crate::types::{LinkId, PeerId, TxId};

/// Wait before an announced transaction is fetched, in mean one-way delays, while few pushes are missed and while many are. Fetching before
/// the push arrives causes duplicates: 1.25 gives 1.081 copies of a transaction in 100 peers at 80 ms, 1.3 gives 1.07 (simulated).
const WAIT_DELAYS: f64 = 1.3;
const WAIT_DELAYS_LOSSY: f64 = 0.9;
/// Mean one-way delays between two waves of announcements, while few pushes are missed and while many are. Guess: by then the peers of the
/// previous wave would have fetched.
const WAVE_DELAYS: f64 = 1.5;
const WAVE_DELAYS_LOSSY: f64 = 0.75;
/// Shortest wait for an announced transaction whose push may be in flight; covers a scheduling delay. Guess.
const FETCH_WAIT_MIN: Duration = Duration::from_millis(10);
/// An announcement of more ids than this shows that the network is busy. Pushes may then be queued, and fetching them would double the
/// load just when there is too much of it. The wait grows with each further id. Guesses.
const IDS_WITHOUT_LOAD: usize = 8;
const WAIT_PER_ID: Duration = Duration::from_millis(10);
const LOAD_WAIT_MAX: Duration = Duration::from_secs(2);
/// Time that an announcer needs to answer, on top of the round trip: one read from its store. Guess.
const ANSWER_TIME: Duration = Duration::from_millis(30);
/// Peers asked for transactions that the disk has lost: one peer may not hold them, and reconciliation covers all others (guess).
const LOST_ASKED_MAX: usize = 3;

/// The timeout of a fetch on a link; `None` if the link is closed.
fn answer_time(links: &Links) -> impl Fn(LinkId) -> Option<Duration> {
    |link| links.get(link).map(|session| session.rtt.answer() + ANSWER_TIME)
}

/// Reports the peers that did not answer a fetch. This costs them no reputation, because they may be overloaded.
fn report_unanswered(in_vain: Vec<LinkId>, detail: &str, links: &Links, ctx: &mut Context) {
    for peer in in_vain.into_iter().filter_map(|link| links.get(link)).map(|session| session.peer.id) {
        ctx.report(peer, EvidenceKind::Unanswered, detail.to_owned());
    }
}

impl Dissemination {
    /// Announces a stored transaction to a few links, in other rows if there is more than one row.
    pub(super) fn announce(&mut self, incoming: &Incoming, net: &mut Network<'_>) {
        let (envelope, holders) = (&incoming.push.envelope, &incoming.holders);
        let (id, published) = (envelope.id(), envelope.header().published);
        let now = net.ctx.now;
        if now.wall.as_unix_ms().saturating_sub(published.as_unix_ms()) > AGE_MS_MAX {
            return;
        }
        let salt = self.announcements.salt(&net.ctx.config.network, now.wall);
        let short = short_id(salt, &id);
        let header = envelope.header();
        if header.private.is_some() {
            self.announce_private(incoming, (salt, short), net);
            return self.wake_for_announcements(net.ctx);
        }
        self.announce_in_row(incoming, (salt, short), net);
        if came_by_grid(incoming, net) && self.is_sparse(header, net) {
            if incoming.push.head {
                self.announce_to_next_rows(incoming, (salt, short), net);
            }
            return self.wake_for_announcements(net.ctx);
        }
        let Network { directory, links, ctx } = net;
        let (interval, grid) = (ctx.config.heartbeat_interval, &directory.in_use);
        let standing = links.standing_links();
        let is_lossy = self.misses.is_lossy();
        if grid.rows <= 1 && !is_lossy {
            let answers = |link| {
                links.get(link).is_some_and(|session| {
                    is_neighbour(session, header, ctx) && !session.is_suspect(now.time, interval)
                })
            };
            let pool = standing.iter().map(|(peer, link)| (peer, *link));
            let pool = pool.filter(|(peer, link)| !holders.contains(peer) && answers(*link));
            for link in announce::direct(&ctx.me, pool) {
                self.announcements.add(link, salt, short, now.time + BATCH_DIRECT);
            }
            return self.wake_for_announcements(ctx);
        }
        let own = grid.row(&ctx.me);
        let elsewhere = |peer: &PeerId| grid.len() <= 1 || grid.row(peer) != own;
        let peers = directory.network_size();
        let expected = grid::links_expected(peers, grid.rows);
        let first = announce::first_links(peers, links.linked(), expected);
        let wave = announce::wave_links(peers, first, is_lossy, !ctx.config.advertise.is_empty());
        let later = wave * if is_lossy { WAVES_LOSSY } else { WAVES };
        let wanted = first + later;
        let mut pool: Vec<u32> = (0..standing.len() as u32).collect();
        let mut drawn = Vec::with_capacity(wanted.min(pool.len()));
        while drawn.len() < wanted && !pool.is_empty() {
            let at = ctx.rng.random_range(0..pool.len());
            let (peer, link) = &standing[pool[at] as usize];
            let may_tell = elsewhere(peer) && !holders.contains(peer);
            let session = links.get(*link).filter(|session| may_tell && is_neighbour(session, header, ctx));
            let answers = session.filter(|session| !session.is_suspect(now.time, interval));
            // A peer that cannot be dialled has fewer links to receive pushes on, so it is drawn twice as often.
            if answers.is_some_and(|session| session.reachable && ctx.rng.random_bool(0.5)) {
                continue;
            }
            pool.swap_remove(at);
            if answers.is_some() {
                drawn.push(*link);
            }
        }
        let mut drawn = drawn.into_iter();
        for link in drawn.by_ref().take(first) {
            self.announcements.add(link, salt, short, now.time + BATCH);
        }
        let later = drawn.take(later).collect();
        self.announcements.add_later(id, wave, later, now.time + self.wave_interval(links));
        self.wake_for_announcements(ctx);
    }

    fn wave_interval(&self, links: &Links) -> Duration {
        links.mean_delay().mul_f64(if self.misses.is_lossy() { WAVE_DELAYS_LOSSY } else { WAVE_DELAYS })
    }

    pub(super) fn wake_for_announcements(&self, ctx: &mut Context) {
        ctx.reset_timer(Timer::Announce, self.announcements.next());
    }

    /// Sends the queued announcements and the waves that are due. Runs on `Timer::Announce`.
    pub(crate) fn send_announcements(&mut self, links: &mut Links, ctx: &mut Context) {
        let now = ctx.now;
        let waves = self.announcements.due_waves(now.time, self.wave_interval(links));
        if !waves.is_empty() {
            let salt = announce::salt(&ctx.config.network, now.wall);
            for (id, links) in waves {
                let short = short_id(salt, &id);
                for link in links {
                    self.announcements.add(link, salt, short, now.time + BATCH);
                }
            }
        }
        for ((link, salt), short_ids) in self.announcements.take() {
            links.send(link, SendPriority::Announce, Message::Announce { salt, short_ids }, ctx);
            if let Some(session) = links.get_mut(link) {
                session.expect_answer(now.time, AckTiming::Lazily);
            }
        }
        let is_last = ctx.lifecycle.phase == Phase::Disconnected;
        let sparse =
            self.announcements.take_sparse(if is_last { now.time + BATCH_SUCCESSORS } else { now.time });
        let is_silent = |session: &Session| session.is_suspect(now.time, ctx.config.heartbeat_interval);
        if !sparse.is_empty() && self.misses.is_calm(now.time) && links.standing().any(is_silent) {
            self.misses.disturb(now.time);
        }
        for ((link, salt), short_ids) in sparse {
            links.send_unnumbered(link, SendPriority::Announce, Message::Announce { salt, short_ids }, ctx);
        }
        self.wake_for_announcements(ctx);
    }

    /// Handles an announcement: unknown transactions are fetched from the announcer unless a push brings them soon.
    pub(crate) fn hear_announcement(
        &mut self,
        link: LinkId,
        salt: u64,
        short_ids: &[[u8; 8]],
        links: &Links,
        ctx: &mut Context,
    ) {
        // A peer that holds only some registers ignores announcements of older versions, which announce every register.
        let is_selective = |session: &&Session| session.knows_registers || !ctx.config.holds.is_partial();
        let Some(peer) = links.get(link).filter(is_selective).map(|session| session.peer.id) else { return };
        if !announce::is_salt(&ctx.config.network, ctx.now.wall, salt) {
            // The salt is of another epoch: the clocks differ by more than ten minutes. Reconciliation brings these transactions.
            return;
        }
        let delays = WAIT_DELAYS + (WAIT_DELAYS_LOSSY - WAIT_DELAYS) * self.misses.lossiness();
        let load_wait =
            (WAIT_PER_ID * short_ids.len().saturating_sub(IDS_WITHOUT_LOAD) as u32).min(LOAD_WAIT_MAX);
        let wait = links.mean_delay().mul_f64(delays).max(FETCH_WAIT_MIN) + load_wait;
        for short in short_ids {
            if let Some(id) = self.seen.by_short(salt, *short) {
                self.bodies.add_announcer(&id, peer);
            } else {
                let due = self.fetches.announced((salt, *short), link, ctx.now.time + wait);
                ctx.wake_at(Timer::Fetch, due);
            }
        }
    }

    /// Cancels the fetch of a transaction that has arrived. Returns the links that announced it.
    pub(super) fn take_announcers(&mut self, id: &TxId) -> Vec<LinkId> {
        if self.fetches.is_empty() {
            return Vec::new();
        }
        let fetches = &mut self.fetches;
        self.seen.salts().flat_map(|salt| fetches.arrived(&(salt, short_id(salt, id)))).collect()
    }

    /// Fetches announced transactions that have not arrived, and transactions whose certificate is unknown.
    pub(crate) fn fetch(&mut self, links: &mut Links, ctx: &mut Context) {
        let now = ctx.now.time;
        let DueFetches { requests, in_vain, given_up, next } = self.unresolved.due(now, answer_time(links));
        ctx.wake_at(Timer::Fetch, next);
        for (link, ids) in requests {
            let fetch = Message::Fetch { ids, salt: 0, short_ids: Vec::new(), whole: true };
            links.send(link, SendPriority::Control, fetch, ctx);
        }
        let detail = "a certificate that it referred to did not come when it was asked for";
        report_unanswered(in_vain, detail, links, ctx);
        for id in given_up {
            if self.intake.get(&id).is_none() {
                ctx.signal(Signal::Arrived { id, is_kept: false });
            }
        }
        let DueFetches { requests, in_vain, next, .. } = self.fetches.due(now, answer_time(links));
        ctx.wake_at(Timer::Fetch, next);
        for (link, missing) in requests {
            for of_salt in missing.chunk_by(|(one, _), (other, _)| one == other) {
                let (salt, short_ids) = (of_salt[0].0, of_salt.iter().map(|(_, short)| *short).collect());
                let fetch = Message::Fetch { ids: Vec::new(), salt, short_ids, whole: false };
                links.send(link, SendPriority::Control, fetch, ctx);
            }
        }
        report_unanswered(in_vain, "what it announced did not come when it was asked for", links, ctx);
    }
}

/// Asks a few peers for transactions that the disk has lost. Does nothing if this peer has private registers, because the ids may be
/// private. Reconciliation finds the transactions in either case.
pub(crate) fn fetch_lost(ids: &[TxId], links: &mut Links, ctx: &mut Context) {
    if !ctx.registers.is_empty() {
        return;
    }
    let standing = links.standing_links().iter().map(|(_, link)| *link);
    for link in standing.take(LOST_ASKED_MAX).collect::<Vec<_>>() {
        for ids in ids.chunks(IDS_PER_FRAME_MAX) {
            let fetch = Message::Fetch { ids: ids.to_vec(), salt: 0, short_ids: Vec::new(), whole: false };
            links.send(link, SendPriority::Control, fetch, ctx);
        }
    }
}
