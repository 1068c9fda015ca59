//! Spreads large bodies without overloading their origin, the peer that published them (docs/internals/dissemination.md).
//!
//! The origin hands each chunk to one of its neighbours, the seeds. The receivers form a swarm: in periodic rounds each sends offers, which
//! list the chunks that it has or expects, and requests the others. This file handles the messages and the timer; `seeding.rs` decides
//! for the origin, and `swarm.rs` for a receiver.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use rand::Rng;

use super::push::Target;
use super::seeding::Seeding;
use super::send::is_neighbour;
use super::swarm::{Distance, Swarm};
use super::{Dissemination, announce};
use crate::chunk_set::ChunkSet;
use crate::context::Context;
use crate::envelope::{Envelope, Header};
use crate::event::SendPriority;
use crate::links::budget::Item;
use crate::links::{Links, Session};
use crate::membership::Network;
use crate::message::{Message, short_id};
use crate::timers::Timer;
use crate::types::bounds::CHUNKS_PUSHED_MAX;
use crate::types::{LinkId, PeerId, TxId};

/// Most bodies that an origin hands out at once. Receivers request further bodies directly from the origin.
pub(super) const SEEDINGS_MAX: usize = 256;
/// Most seeds of one body; the nearest neighbours are chosen. Guess: enough connections to fill a line while TCP's windows are still small.
const SEEDS_MAX: usize = 64;
/// Rounds of offers in one mean one-way delay, and the shortest round. Guess: waiting for a round adds little to a hop of three delays.
const ROUNDS_PER_DELAY: u32 = 6;
const ROUND_MIN: Duration = Duration::from_millis(5);
/// A neighbour is far if its round trip is this many times the mean (simulated: 1.1 to 1.35 do equally well).
const FAR_FROM: f64 = 1.2;
/// For how many mean round trips near neighbours are preferred: about as long as 4 MiB take at 100 Mbit/s. A longer transfer needs the
/// lines of all neighbours.
const NEAR_FIRST_ROUND_TRIPS: u32 = 10;

/// Whether this peer and the remote one exchange the chunks of a transaction.
fn exchanges(session: &Session, header: &Header, ctx: &Context) -> bool {
    session.reads_offers
        && if header.private.is_some() {
            session.takes(header, ctx)
        } else {
            is_neighbour(session, header, ctx)
        }
}

/// The time between two rounds of offers.
fn round_interval(links: &Links) -> Duration {
    (links.mean_delay() / ROUNDS_PER_DELAY).max(ROUND_MIN)
}

/// A neighbour without a measured round trip counts as far.
fn distance(session: &Session, links: &Links) -> Distance {
    let mean = 2 * links.mean_delay();
    match session.rtt.smoothed() {
        Some(round_trip) if round_trip <= mean.mul_f64(FAR_FROM) => Distance::Near,
        _ => Distance::Far { wait_max: mean * NEAR_FIRST_ROUND_TRIPS },
    }
}

/// Requests chunks from one neighbour, as far as its window allows.
fn request(swarm: &mut Swarm, envelope: &Envelope, peer: &PeerId, links: &mut Links, ctx: &mut Context) {
    // The neighbour may have been removed from the private register since its offer.
    let Some(session) = links.of(peer).filter(|session| session.may_know(envelope.header().private, ctx))
    else {
        return swarm.remove(peer);
    };
    let link = session.link;
    let chosen = swarm.choose_requests(peer, distance(session, links), ctx.now.time);
    for run in chosen.chunk_by(|one, next| one + 1 == *next) {
        let request = Message::ChunkRequest { id: envelope.id(), first: run[0], count: run.len() as u32 };
        links.send(link, SendPriority::Control, request, ctx);
    }
}

impl Dissemination {
    /// Prepares to hand out the chunks of this peer's transaction, if it has enough chunks and targets for a swarm. Adds the seeds to
    /// `targets`, the links that its header is pushed to.
    pub(super) fn start_seeding(
        &mut self,
        envelope: &Arc<Envelope>,
        targets: &mut Vec<Target>,
        net: &mut Network<'_>,
    ) {
        let (header, ctx) = (envelope.header(), &mut *net.ctx);
        let (count, now) = (header.chunk_count(), ctx.now.time);
        let is_large =
            ctx.config.swarm_chunks_min.is_some_and(|least| count as usize * targets.len() >= least);
        // A republished transaction (`again`) needs no swarm: most peers have it already.
        if !is_large
            || header.has_few_chunks()
            || envelope.again().is_some()
            || self.seedings.len() >= SEEDINGS_MAX
        {
            return;
        }
        // A peer that cannot be dialled may have no link to the other receivers.
        let serves = |session: &&Session| {
            exchanges(session, header, ctx)
                && session.reachable
                && !session.is_suspect(now, ctx.config.heartbeat_interval)
                && !ctx.reputation.is_graylisted(&session.peer.id, now)
        };
        let mut seeds: Vec<&Session> = net.links.standing().filter(serves).collect();
        if seeds.len() < 2 {
            return;
        }
        seeds.sort_by_key(|seed| seed.rtt.answer());
        seeds.truncate(SEEDS_MAX.min(count as usize));
        for seed in &seeds {
            if targets.iter().all(|target| target.link != seed.link) {
                targets.push(Target { link: seed.link, head: false, rows: net.directory.in_use.rows });
            }
        }
        let seeds: Vec<PeerId> = seeds.iter().map(|seed| seed.peer.id).collect();
        self.seedings.insert(envelope.id(), (envelope.clone(), Seeding::new(count, &seeds, now)));
        ctx.wake_in(Timer::Offers, round_interval(net.links));
    }

    /// Sends each seed its first chunks, behind an offer that names them: a promise. On an idle connection the promise arrives a round trip
    /// before the chunks, and the seed offers them meanwhile.
    pub(super) fn hand_out_first(&mut self, id: TxId, net: &mut Network<'_>) {
        let handed = self.choose_handed(id, net);
        let mut promises: BTreeMap<LinkId, ChunkSet> = BTreeMap::new();
        for (link, index) in &handed {
            promises.entry(*link).or_default().insert(*index);
        }
        for (link, chunks) in promises {
            // With the priority of the header, so as not to overtake it.
            net.links.send(link, SendPriority::Push, Message::ChunkOffer { id, chunks }, net.ctx);
        }
        self.send_handed(id, handed, net);
    }

    /// Sends the seeds of a body as many chunks as their windows allow.
    fn hand_out(&mut self, id: TxId, net: &mut Network<'_>) {
        let handed = self.choose_handed(id, net);
        self.send_handed(id, handed, net);
    }

    /// The chunks to hand out now, each with the link to its seed.
    fn choose_handed(&mut self, id: TxId, net: &Network<'_>) -> Vec<(LinkId, u32)> {
        let Some((envelope, seeding)) = self.seedings.get_mut(&id) else { return Vec::new() };
        let with_link = |(peer, index)| {
            let session = net.links.of(&peer)?;
            session.may_know(envelope.header().private, net.ctx).then_some((session.link, index))
        };
        seeding.hand_out().into_iter().filter_map(with_link).collect()
    }

    fn send_handed(&mut self, id: TxId, handed: Vec<(LinkId, u32)>, net: &mut Network<'_>) {
        for (link, index) in handed {
            self.queue_bulk(link, std::iter::once(Item::Chunk(id, index)), false, net);
        }
    }

    /// Whether the chunks of this body are handed out or offered here.
    pub(super) fn is_offered(&self, id: &TxId) -> bool {
        self.seedings.contains_key(id) || self.bodies.has_swarm(id)
    }

    /// Begins to exchange the chunks of an arriving body with the neighbours. A peer that is linked only to the origin would wait for
    /// offers in vain, and requests the body instead.
    pub(super) fn join_swarm(&mut self, id: &TxId, links: &Links, ctx: &mut Context) {
        let Some(header) = self.intake.get(id).map(|incoming| incoming.push.envelope.header()) else {
            return;
        };
        let may_offer =
            |session: &Session| session.peer.id != header.origin && exchanges(session, header, ctx);
        if !self.bodies.has_swarm(id)
            && ctx.config.swarm_chunks_min.is_some()
            && links.standing().any(may_offer)
        {
            self.bodies.join_swarm(id, ctx.rng.random(), ctx.now.time);
            ctx.wake_in(Timer::Offers, round_interval(links));
        }
    }

    /// Handles a neighbour's offer.
    pub(crate) fn hear_offer(&mut self, from: PeerId, id: TxId, chunks: &ChunkSet, net: &mut Network<'_>) {
        let Some(session) = net.links.of(&from).filter(|session| session.reads_offers) else { return };
        let now = net.ctx.now;
        if let Some((envelope, seeding)) = self.seedings.get_mut(&id) {
            if session.takes(envelope.header(), net.ctx) {
                seeding.add_offer(from, chunks, now.time);
                self.hand_out(id, net);
            }
        } else if let Some(incoming) = self.intake.get_mut(&id) {
            if from == incoming.push.envelope.header().origin {
                // The header may not be verified yet, and then there is no swarm.
                incoming.promised = chunks.iter().take(CHUNKS_PUSHED_MAX as usize).collect();
            } else if session.takes(incoming.push.envelope.header(), net.ctx) {
                self.join_swarm(&id, net.links, net.ctx);
                if self.bodies.swarm(&id).is_some_and(|swarm| swarm.add_offer(from, chunks)) {
                    self.request_from(&from, &id, net.links, net.ctx);
                }
            }
        } else {
            // The push of the header may be lost, so the offer counts as an announcement.
            let salt = announce::salt(&net.ctx.config.network, now.wall);
            self.hear_announcement(session.link, salt, &[short_id(salt, &id)], net.links, net.ctx);
        }
    }

    /// Requests further chunks from a neighbour that has offered or delivered some.
    pub(super) fn request_from(&mut self, peer: &PeerId, id: &TxId, links: &mut Links, ctx: &mut Context) {
        if let Some((swarm, incoming)) = self.bodies.swarm(id).zip(self.intake.get(id)) {
            request(swarm, &incoming.push.envelope, peer, links, ctx);
        }
    }

    /// Offers a body that has just become complete to all neighbours.
    pub(super) fn offer_whole(&self, id: TxId, links: &mut Links, ctx: &mut Context) {
        let Some(header) = self.intake.get(&id).map(|incoming| incoming.push.envelope.header()) else {
            return;
        };
        let chunks: ChunkSet = (0..header.chunk_count()).collect();
        let neighbours = links.standing().filter(|session| exchanges(session, header, ctx));
        for link in neighbours.map(|session| session.link).collect::<Vec<_>>() {
            links.send(link, SendPriority::Announce, Message::ChunkOffer { id, chunks: chunks.clone() }, ctx);
        }
    }

    /// Runs one round for every body that is handed out or exchanged.
    pub(crate) fn exchange_offers(&mut self, net: &mut Network<'_>) {
        let (delay, now) = (net.links.mean_delay(), net.ctx.now.time);
        self.seedings.retain(|_, (_, seeding)| seeding.repair(delay, now));
        for id in self.seedings.keys().copied().collect::<Vec<_>>() {
            self.hand_out(id, net);
        }
        let mut is_busy = !self.seedings.is_empty();
        for (id, swarm) in self.bodies.swarms() {
            let Some(incoming) = self.intake.get_mut(id) else { continue };
            let origin = incoming.push.envelope.header().origin;
            swarm.add_promise(origin, std::mem::take(&mut incoming.promised), now);
            request_all(swarm, &incoming.push.envelope, net.links, net.ctx);
            offer(swarm, &incoming.push.envelope, net.links, net.ctx);
            is_busy = true;
        }
        if is_busy {
            net.ctx.wake_in(Timer::Offers, round_interval(net.links));
        }
    }
}

/// Requests the chunks that are overdue or not requested yet, from the nearest neighbours first.
fn request_all(swarm: &mut Swarm, envelope: &Envelope, links: &mut Links, ctx: &mut Context) {
    swarm.expire(ctx.now.time);
    let mut sources: Vec<(bool, PeerId)> = swarm.sources().collect();
    sources
        .sort_by_cached_key(|(is_late, peer)| (*is_late, links.of(peer).map(|session| session.rtt.answer())));
    for (_, peer) in sources {
        request(swarm, envelope, &peer, links, ctx);
    }
}

/// Sends offers to the origin and to a few neighbours at random, near ones more often. The origin follows the spread of its chunks, so it is
/// told only of those that have arrived.
fn offer(swarm: &mut Swarm, envelope: &Envelope, links: &mut Links, ctx: &mut Context) {
    let header = envelope.header();
    let told = swarm.choose_told(|| {
        let mut neighbours: Vec<&Session> =
            links.standing().filter(|session| exchanges(session, header, ctx)).collect();
        neighbours.sort_by_cached_key(|session| {
            // The fourth power favours near neighbours strongly, because far ones seldom request what they are offered.
            let lot = session
                .rtt
                .answer()
                .as_micros()
                .saturating_pow(4)
                .saturating_mul(ctx.rng.random::<u16>().into());
            (session.peer.id != header.origin, lot)
        });
        neighbours.iter().map(|session| session.peer.id).collect()
    });
    if told.is_empty() {
        return;
    }
    let expected = swarm.held_or_expected();
    for peer in told {
        let Some(link) = links.of(&peer).map(|session| session.link) else { continue };
        let chunks = if peer == header.origin { &swarm.held } else { &expected };
        let offer = Message::ChunkOffer { id: envelope.id(), chunks: chunks.clone() };
        links.send(link, SendPriority::Announce, offer, ctx);
    }
}
