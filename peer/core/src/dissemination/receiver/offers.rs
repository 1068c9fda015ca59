//! Exchanges the chunks of a large body with its other receivers, the swarm
//! (docs/internals/dissemination.md).
//!
//! In periodic rounds each receiver sends offers of the chunks that it has or expects, and requests the
//! others. This file handles the messages; each body's `Swarm` decides.
//!
//! Chunks are preferably requested from *near* neighbours, those with a short round trip.

use rand::RngExt;

use crate::context::Context;
use crate::context::timers::Timer;
use crate::data::chunk_set::ChunkSet;
use crate::data::envelope::Envelope;
use crate::dissemination::neighbours::{exchanges_chunks, offer_interval};
use crate::dissemination::tables::Tables;
use crate::dissemination::tables::swarm::{Distance, Swarm};
use crate::event::SendPriority;
use crate::links::{Links, Session};
use crate::membership::Network;
use crate::message::Message;
use crate::types::bounds::CHUNKS_PUSHED_MAX;
use crate::types::{PeerId, TxId};

/// A neighbour is far if its round trip exceeds this many times the mean (simulated: 1.1 to 1.35 do equally
/// well).
const FAR_ROUND_TRIP_FACTOR: f64 = 1.2;
/// For how many mean round trips near neighbours are preferred: about as long as 4 MiB take at 100 Mbit/s. A
/// longer transfer needs the bandwidth of all neighbours.
const NEAR_FIRST_ROUND_TRIPS: u32 = 10;

/// Begins to exchange the chunks of an arriving body with the neighbours. A peer that is linked only to the
/// origin would wait for offers in vain, and requests the body instead.
pub(super) fn join_swarm(id: &TxId, tables: &mut Tables<'_>, links: &Links, ctx: &mut Context) {
    let Some(header) = tables.intake.get(id).map(|incoming| incoming.push.envelope.header()) else {
        return;
    };
    let may_offer =
        |session: &Session| session.peer.id != header.origin && exchanges_chunks(session, header, ctx);
    if !tables.bodies.has_swarm(id) && ctx.config.swarm_chunks_min.is_some() && links.active().any(may_offer)
    {
        // The random number makes peers choose differently among equally rare chunks.
        tables.bodies.join_swarm(id, ctx.rng.random(), ctx.now.time);
        ctx.wake_in(Timer::Offers, offer_interval(links));
    }
}

/// Handles a neighbour's offer of the chunks of an arriving transaction.
pub(crate) fn receive_offer(
    from: PeerId,
    id: TxId,
    chunks: &ChunkSet,
    tables: &mut Tables<'_>,
    net: &mut Network<'_>,
) {
    let Some((session, incoming)) = net.links.active_link_to(&from).zip(tables.intake.get_mut(&id)) else {
        return;
    };
    if from == incoming.push.envelope.header().origin {
        // An offer of the origin is a *promise*: it lists chunks that the origin sends unrequested. The list
        // is kept for the next round, because there is no swarm until the header is verified.
        incoming.promised = chunks.iter().take(CHUNKS_PUSHED_MAX as usize).collect();
    } else if session.takes(incoming.push.envelope.header(), net.ctx) {
        join_swarm(&id, tables, net.links, net.ctx);
        if tables.bodies.swarm(&id).is_some_and(|swarm| swarm.add_offer(from, chunks)) {
            request_from(&from, &id, tables, net.links, net.ctx);
        }
    }
}

/// Requests further chunks from a neighbour that has offered or delivered some.
pub(super) fn request_from(
    peer: &PeerId,
    id: &TxId,
    tables: &mut Tables<'_>,
    links: &mut Links,
    ctx: &mut Context,
) {
    if let Some((swarm, incoming)) = tables.bodies.swarm(id).zip(tables.intake.get(id)) {
        request(swarm, &incoming.push.envelope, peer, links, ctx);
    }
}

/// Offers a body that has just become complete to all neighbours.
pub(super) fn offer_whole(id: TxId, tables: &Tables<'_>, links: &mut Links, ctx: &mut Context) {
    let Some(header) = tables.intake.get(&id).map(|incoming| incoming.push.envelope.header()) else {
        return;
    };
    let chunks: ChunkSet = (0..header.chunk_count()).collect();
    let neighbours = links.active().filter(|session| exchanges_chunks(session, header, ctx));
    for link in neighbours.map(|session| session.link).collect::<Vec<_>>() {
        links.send(link, SendPriority::Announce, Message::ChunkOffer { id, chunks: chunks.clone() }, ctx);
    }
}

/// Runs one round of requests and offers in every swarm. Returns whether there is a swarm.
pub(crate) fn run_round(tables: &mut Tables<'_>, net: &mut Network<'_>) -> bool {
    let now = net.ctx.now.time;
    let mut has_swarm = false;
    for (id, swarm) in tables.bodies.swarms() {
        let Some(incoming) = tables.intake.get_mut(id) else { continue };
        let origin = incoming.push.envelope.header().origin;
        swarm.add_promise(origin, std::mem::take(&mut incoming.promised), now);
        request_all(swarm, &incoming.push.envelope, net.links, net.ctx);
        offer(swarm, &incoming.push.envelope, net.links, net.ctx);
        has_swarm = true;
    }
    has_swarm
}

/// Classifies a neighbour as near or far. A neighbour without a measured round trip counts as far.
fn distance(session: &Session, links: &Links) -> Distance {
    let mean = 2 * links.mean_delay();
    match session.rtt.smoothed() {
        Some(round_trip) if round_trip <= mean.mul_f64(FAR_ROUND_TRIP_FACTOR) => Distance::Near,
        _ => Distance::Far { wait_max: mean * NEAR_FIRST_ROUND_TRIPS },
    }
}

/// Requests chunks from one neighbour, as far as its window allows.
fn request(swarm: &mut Swarm, envelope: &Envelope, peer: &PeerId, links: &mut Links, ctx: &mut Context) {
    // The neighbour may have been removed from the private register since its offer.
    let Some(session) =
        links.active_link_to(peer).filter(|session| session.may_know(envelope.header().private, ctx))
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

/// Requests the chunks that are overdue or not requested yet, from the nearest neighbours first. Neighbours
/// whose requests have timed out come last.
fn request_all(swarm: &mut Swarm, envelope: &Envelope, links: &mut Links, ctx: &mut Context) {
    swarm.expire(ctx.now.time);
    let mut sources: Vec<(bool, PeerId)> = swarm.sources().collect();
    sources.sort_by_cached_key(|(is_late, peer)| {
        (*is_late, links.active_link_to(peer).map(|session| session.rtt.answer()))
    });
    for (_, peer) in sources {
        request(swarm, envelope, &peer, links, ctx);
    }
}

/// Sends offers to the origin and to a few neighbours at random, near ones more often. The origin uses offers
/// to see how far its chunks have spread, so it is told only of the chunks that have arrived.
fn offer(swarm: &mut Swarm, envelope: &Envelope, links: &mut Links, ctx: &mut Context) {
    let header = envelope.header();
    let recipients = swarm.choose_recipients(|| {
        let mut neighbours: Vec<&Session> =
            links.active().filter(|session| exchanges_chunks(session, header, ctx)).collect();
        neighbours.sort_by_cached_key(|session| {
            // The fourth power favours near neighbours strongly, because far ones seldom request what they
            // are offered.
            let distance_weight = session.rtt.answer().as_micros().saturating_pow(4);
            let random_rank = distance_weight.saturating_mul(ctx.rng.random::<u16>().into());
            (session.peer.id != header.origin, random_rank)
        });
        neighbours.iter().map(|session| session.peer.id).collect()
    });
    if recipients.is_empty() {
        return;
    }
    let expected = swarm.held_or_expected();
    for peer in recipients {
        let Some(link) = links.active_link_to(&peer).map(|session| session.link) else { continue };
        let chunks = if peer == header.origin { &swarm.held } else { &expected };
        let offer = Message::ChunkOffer { id: envelope.id(), chunks: chunks.clone() };
        links.send(link, SendPriority::Announce, offer, ctx);
    }
}
