//! Announces stored transactions, so that a peer that missed the push can fetch them
//! (docs/internals/dissemination.md). Owns `Timer::Announce`.
//!
//! A whole row can miss a push, so most announcements go to other rows, in *waves*: on a few links at once,
//! and on further links a little later. A peer that has missed no push for a while is *calm*, and sends fewer
//! announcements, which are not acknowledged (*sparse* ones). `sites.rs` adds the announcements between
//! sites. The transactions of a private register are announced only to its members.

mod queue;
mod sites;
mod sparse;

use std::time::Duration;

use rand::RngExt;

use self::queue::{
    AGE_MS_MAX, Announcements, BATCH_DELAY, BATCH_DELAY_DIRECT, BATCH_DELAY_SUCCESSORS, WAVES, WAVES_LOSSY,
};
pub(super) use self::sparse::uses_sparse_mode;
use super::hub_routes::is_from_client;
use super::neighbours::{is_neighbour, member_links, shortcut_links};
use super::salts::{self, SaltCache, ShortId};
use super::tables::intake::Incoming;
use super::tables::misses::LossEstimate;
use crate::context::register_table::Register;
use crate::context::timers::Timer;
use crate::context::{Context, Phase};
use crate::data::envelope::Envelope;
use crate::data::register::RegisterId;
use crate::event::SendPriority;
use crate::links::session::AckTiming;
use crate::links::{Links, Session};
use crate::membership::Network;
use crate::message::{Message, short_id};
use crate::network::grid;
use crate::types::bounds::GRID_PEERS_MIN;
use crate::types::{LinkId, PeerId};
use crate::view::Size;

/// The time between two waves of announcements, in mean one-way delays, while few pushes are missed. Guess:
/// by then the peers of the previous wave would have fetched.
const WAVE_DELAYS: f64 = 1.5;
/// The time between two waves while many pushes are missed. Guess.
const WAVE_DELAYS_LOSSY: f64 = 0.75;

/// Chooses the links that get an announcement, and sends the announcements in batches.
#[derive(Debug, Default)]
pub(crate) struct Announcer {
    queue: Announcements,
    salts: SaltCache,
}

impl Announcer {
    pub(crate) fn size(&self) -> Size {
        self.queue.size()
    }

    /// Announces a received transaction that is now stored. A private transaction is announced to members. An
    /// open one is announced to other sites and within this peer's row, and then in one of three ways:
    ///
    /// - If it came along the grid and may be announced sparsely, only a head announces it to other rows.
    /// - Without a grid and with little loss, it is announced to the two peers with the next ids.
    /// - Otherwise it is announced in waves.
    pub(crate) fn announce(&mut self, incoming: &Incoming, misses: &LossEstimate, net: &mut Network<'_>) {
        let envelope = &incoming.push.envelope;
        let id = envelope.id();
        let published = envelope.header().published;
        let now = net.ctx.now;
        if now.wall.as_unix_ms().saturating_sub(published.as_unix_ms()) > AGE_MS_MAX {
            return;
        }
        // The origin's hub need not announce what it has pushed on all its links, with retries.
        let pushes_to_all = envelope.header().private.is_some() || net.directory.routing_grid.len() <= 1;
        if is_from_client(&incoming.push, net.links) && pushes_to_all {
            return;
        }
        let salt = self.salts.get(&net.ctx.config.network, now.wall);
        let short = short_id(salt, &id);
        let salted = (salt, short);
        if envelope.header().private.is_some() {
            self.announce_private(incoming, salted, net);
            return self.set_timer(net.ctx);
        }
        // Each site has a grid of its own, so the other sites need separate announcements.
        if net.ctx.sites.is_split() {
            sites::announce(incoming, salted, &mut self.queue, misses, net);
        }
        sparse::announce_in_row(incoming, salted, &mut self.queue, misses, net);
        if sparse::arrived_by_grid(incoming, net) && uses_sparse_mode(envelope.header(), misses, net) {
            if incoming.push.head {
                sparse::announce_to_next_rows(incoming, salted, &mut self.queue, net);
            }
        } else if net.directory.routing_grid.rows <= 1 && !misses.is_lossy() {
            self.announce_without_grid(incoming, salted, net);
        } else {
            self.announce_in_waves(incoming, salted, misses, net);
        }
        // Always announce over shortcuts, because the peers that can be dialled may have failed unnoticed.
        for link in shortcut_links(envelope.header(), &incoming.holders, net.links, net.ctx) {
            self.queue.add_once(link, salt, short, now.time + BATCH_DELAY_DIRECT);
        }
        self.set_timer(net.ctx);
    }

    /// Announces a transaction that this peer has just pushed to other sites. In each site a second peer gets
    /// the announcement, in case the head that got the push fails.
    pub(crate) fn announce_own(&mut self, envelope: &Envelope, net: &mut Network<'_>) {
        if net.ctx.sites.is_split() {
            let salt = self.salts.get(&net.ctx.config.network, net.ctx.now.wall);
            let short = (salt, short_id(salt, &envelope.id()));
            sites::announce_to_substitutes(envelope, |_| true, short, &mut self.queue, net);
            self.set_timer(net.ctx);
        }
    }

    /// Announces a transaction of this peer on all links but `hub`, whose remote peer was to spread it and
    /// has not acknowledged it. Pushes would be quicker, but the cause may be a congested line.
    pub(crate) fn announce_past_hub(&mut self, envelope: &Envelope, hub: LinkId, net: &mut Network<'_>) {
        let header = envelope.header();
        if !net.ctx.registers.is_valid(header) || net.ctx.erasures.covers(envelope) {
            return;
        }
        let now = net.ctx.now;
        let salt = self.salts.get(&net.ctx.config.network, now.wall);
        let short = short_id(salt, &envelope.id());
        for session in
            net.links.active().filter(|session| session.link != hub && session.takes(header, net.ctx))
        {
            self.queue.add(session.link, salt, short, now.time + BATCH_DELAY);
        }
        self.set_timer(net.ctx);
    }

    /// In a small network with little loss: announces to the peers with the next ids.
    fn announce_without_grid(&mut self, incoming: &Incoming, (salt, short): ShortId, net: &Network<'_>) {
        let Network { links, ctx, .. } = net;
        let header = incoming.push.envelope.header();
        let holders = &incoming.holders;
        let now = ctx.now;
        let interval = ctx.config.discovery.heartbeat_interval;
        let active_links = links.active_links();
        let is_live_neighbour = |link| {
            links.get(link).is_some_and(|session| {
                is_neighbour(session, header, ctx) && !session.is_suspect(now.time, interval)
            })
        };
        let pool = active_links.iter().map(|(peer, link)| (peer, *link));
        let pool = pool.filter(|(peer, link)| !holders.contains(peer) && is_live_neighbour(*link));
        for link in queue::successor_links(&ctx.me, pool) {
            self.queue.add(link, salt, short, now.time + BATCH_DELAY_DIRECT);
        }
    }

    /// Announces to random links in other rows: to some at once, and to further ones in later waves.
    fn announce_in_waves(
        &mut self,
        incoming: &Incoming,
        (salt, short): ShortId,
        misses: &LossEstimate,
        net: &mut Network<'_>,
    ) {
        let Network { directory, links, ctx } = net;
        let envelope = &incoming.push.envelope;
        let holders = &incoming.holders;
        let id = envelope.id();
        let header = envelope.header();
        let grid = &directory.routing_grid;
        let now = ctx.now;
        let interval = ctx.config.discovery.heartbeat_interval;
        let active_links = links.active_links();
        let is_lossy = misses.is_lossy();
        let own_row = grid.row(&ctx.me);
        // If there is only one row, every peer qualifies.
        let is_in_other_row = |peer: &PeerId| grid.len() <= 1 || grid.row(peer) != own_row;
        let peers = directory.grid_size();
        let expected = grid::links_expected(peers, grid.rows);
        // `first`, `wave` and `later` count links: of the first wave, of one later wave, and of all later
        // waves.
        let first = queue::first_links(peers, links.linked(), expected);
        let is_dialable = !ctx.config.advertise.is_empty();
        let wave = queue::wave_links(peers, first, is_lossy, is_dialable);
        let later = wave * if is_lossy { WAVES_LOSSY } else { WAVES };
        let wanted = first + later;
        let mut pool: Vec<u32> = (0..active_links.len() as u32).collect();
        let mut drawn = Vec::with_capacity(wanted.min(pool.len()));
        while drawn.len() < wanted && !pool.is_empty() {
            let at = ctx.rng.random_range(0..pool.len());
            let (peer, link) = &active_links[pool[at] as usize];
            let may_lack = is_in_other_row(peer) && !holders.contains(peer);
            let session = links.get(*link).filter(|session| may_lack && is_neighbour(session, header, ctx));
            let live_session = session.filter(|session| !session.is_suspect(now.time, interval));
            // A dialable (`reachable`) peer is put back half of the time. That favours the other peers, which
            // have fewer links to receive pushes on.
            if live_session.is_some_and(|session| session.reachable && ctx.rng.random_bool(0.5)) {
                continue;
            }
            pool.swap_remove(at);
            if live_session.is_some() {
                drawn.push(*link);
            }
        }
        let mut drawn = drawn.into_iter();
        for link in drawn.by_ref().take(first) {
            self.queue.add(link, salt, short, now.time + BATCH_DELAY);
        }
        let later = drawn.take(later).collect();
        self.queue.add_later(id, wave, later, now.time + wave_interval(misses, links));
    }

    /// Announces a transaction of a private register to other members. In a register with few members the
    /// origin is linked to each, so two announcements are enough to cover for a missing link. With many
    /// members few pairs are linked, so the transaction is announced on all links to members. So is a
    /// transaction that did not come by a push.
    fn announce_private(&mut self, incoming: &Incoming, (salt, short): ShortId, net: &mut Network<'_>) {
        let header = incoming.push.envelope.header();
        let now = net.ctx.now.time;
        let register = header.private.and_then(|id| net.ctx.registers.get(&id));
        let is_small = register.is_some_and(|register| register.members.len() < GRID_PEERS_MIN);
        let sessions = member_links(header, net.links, net.ctx);
        let pool = sessions.iter().map(|session| (&session.peer.id, session.link));
        let pool = pool.filter(|(peer, _)| !incoming.holders.contains(peer));
        let (links, delay): (Vec<LinkId>, _) = if is_small && incoming.pushed {
            (queue::successor_links(&net.ctx.me, pool), BATCH_DELAY_DIRECT)
        } else {
            (pool.map(|(_, link)| link).collect(), BATCH_DELAY)
        };
        for link in links {
            self.queue.add(link, salt, short, now + delay);
        }
    }

    /// Ends the batching delay if many ids wait, so that they can share the packets of a push that has just
    /// gone to all links.
    pub(crate) fn send_early_if_many(&mut self, ctx: &mut Context) {
        if self.queue.make_due_if_many(ctx.now.time) {
            self.set_timer(ctx);
        }
    }

    /// Sends the queued announcements and the waves that are due. Runs on `Timer::Announce`.
    pub(crate) fn send_due(&mut self, misses: &mut LossEstimate, links: &mut Links, ctx: &mut Context) {
        let now = ctx.now;
        let waves = self.queue.due_waves(now.time, wave_interval(misses, links));
        if !waves.is_empty() {
            let salt = salts::salt(&ctx.config.network, now.wall);
            for (id, links) in waves {
                let short = short_id(salt, &id);
                for link in links {
                    self.queue.add(link, salt, short, now.time + BATCH_DELAY);
                }
            }
        }
        for ((link, salt), short_ids) in self.queue.take() {
            links.send(link, SendPriority::Announce, Message::Announce { salt, short_ids }, ctx);
            if let Some(session) = links.get_mut(link) {
                session.expect_answer(now.time, AckTiming::Lazily);
            }
        }
        // Once this peer has disconnected, sparse announcements no longer wait for their batching delay.
        let is_disconnected = ctx.lifecycle.phase == Phase::Disconnected;
        let due_by = if is_disconnected { now.time + BATCH_DELAY_SUCCESSORS } else { now.time };
        let sparse = self.queue.take_sparse(due_by);
        let is_silent =
            |session: &Session| session.is_suspect(now.time, ctx.config.discovery.heartbeat_interval);
        // A silent neighbour may have failed, so this peer stops being calm and returns to the usual
        // announcements.
        if !sparse.is_empty() && misses.is_calm(now.time) && links.active().any(is_silent) {
            misses.disturb(now.time);
        }
        for ((link, salt), short_ids) in sparse {
            links.send_unnumbered(link, SendPriority::Announce, Message::Announce { salt, short_ids }, ctx);
        }
        self.set_timer(ctx);
    }

    /// Drops the queued announcements for peers that may just have been removed from register `id`. That also
    /// drops their announcements of other registers; reconciliation brings those transactions.
    ///
    /// Later waves and sparse announcements stay queued. They reveal nothing private, because only
    /// transactions of open registers get them.
    pub(crate) fn register_changed(
        &mut self,
        id: RegisterId,
        removed: &[PeerId],
        links: &Links,
        ctx: &Context,
    ) {
        let declaration = ctx.registers.get(&id).map(Register::declaration);
        let is_removed = |session: &Session| {
            // A declaration lists former members too, except those whose membership has become void. Those
            // are only in `removed`.
            let was_member = removed.contains(&session.peer.id)
                || declaration
                    .as_ref()
                    .is_none_or(|declaration| declaration.peers().any(|peer| peer == session.peer.uri));
            was_member && !session.may_know(Some(id), ctx)
        };
        self.queue.drop_where(|link| links.get(link).is_some_and(is_removed));
    }

    fn set_timer(&self, ctx: &mut Context) {
        ctx.reset_timer(Timer::Announce, self.queue.next());
    }
}

fn wave_interval(misses: &LossEstimate, links: &Links) -> Duration {
    links.mean_delay().mul_f64(if misses.is_lossy() { WAVE_DELAYS_LOSSY } else { WAVE_DELAYS })
}
