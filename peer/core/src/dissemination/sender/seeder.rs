//! Hands out the large bodies that this peer publishes, without overloading its uplink
//! (docs/internals/dissemination.md).
//!
//! Each chunk goes to one neighbour, a *seed*, and the receivers exchange the chunks among themselves. Their
//! offers show how far a body has spread. This file handles the messages; `seeding.rs` decides for one body.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::seeding::Seeding;
use super::server::Server;
use super::targets::Target;
use crate::context::timers::Timer;
use crate::data::chunk_set::ChunkSet;
use crate::data::envelope::Envelope;
use crate::dissemination::neighbours::{exchanges_chunks, offer_interval};
use crate::dissemination::tables::Tables;
use crate::event::SendPriority;
use crate::links::Session;
use crate::links::budget::{Item, Lane};
use crate::membership::Network;
use crate::message::Message;
use crate::types::{LinkId, PeerId, TxId};
use crate::view::Size;

/// Most bodies that an origin hands out at once. Receivers request further bodies directly from the origin.
const SEEDINGS_MAX: usize = 256;
/// Most seeds of one body; the nearest neighbours are chosen. Guess: enough connections to fill a line while
/// TCP's windows are still small.
const SEEDS_MAX: usize = 64;

/// The large bodies that this peer is handing out.
#[derive(Debug, Default)]
pub(crate) struct Seeder {
    seedings: BTreeMap<TxId, (Arc<Envelope>, Seeding)>,
}

impl Seeder {
    pub(crate) fn size(&self) -> Size {
        Size { name: "large bodies being handed out", len: self.seedings.len(), max: SEEDINGS_MAX }
    }

    pub(crate) fn is_seeding(&self, id: &TxId) -> bool {
        self.seedings.contains_key(id)
    }

    /// Prepares to hand out the chunks of this peer's transaction, if sending every chunk to every target
    /// would reach `swarm_chunks_min`. `targets` are the links that the header is pushed to; the seeds are
    /// added to them.
    pub(super) fn start(
        &mut self,
        envelope: &Arc<Envelope>,
        targets: &mut Vec<Target>,
        net: &mut Network<'_>,
    ) {
        let header = envelope.header();
        let ctx = &mut *net.ctx;
        let count = header.chunk_count();
        let now = ctx.now.time;
        let is_large =
            ctx.config.swarm_chunks_min.is_some_and(|least| count as usize * targets.len() >= least);
        // A republished transaction (`again`) is not seeded: most peers have it already.
        if !is_large
            || header.has_few_chunks()
            || envelope.again().is_some()
            || self.seedings.len() >= SEEDINGS_MAX
        {
            return;
        }
        // A seed must be dialable: a peer that cannot be dialled may have no link to the other receivers.
        let can_seed = |session: &&Session| {
            exchanges_chunks(session, header, ctx)
                && session.reachable
                && !session.is_suspect(now, ctx.config.discovery.heartbeat_interval)
                && !ctx.reputation.is_graylisted(&session.peer.id, now)
        };
        let mut seeds: Vec<&Session> = net.links.active().filter(can_seed).collect();
        if seeds.len() < 2 {
            return;
        }
        seeds.sort_by_key(|seed| seed.rtt.answer());
        seeds.truncate(SEEDS_MAX.min(count as usize));
        for seed in &seeds {
            if targets.iter().all(|target| target.link != seed.link) {
                targets.push(Target::plain(seed.link, net.directory.routing_grid.rows));
            }
        }
        let seeds: Vec<PeerId> = seeds.iter().map(|seed| seed.peer.id).collect();
        self.seedings.insert(envelope.id(), (envelope.clone(), Seeding::new(count, &seeds, now)));
        ctx.wake_in(Timer::Offers, offer_interval(net.links));
    }

    /// Sends each seed its first chunks, preceded by a *promise*: an offer that lists these chunks. On an
    /// idle connection the promise arrives a round trip before the chunks, so the seed can already offer them
    /// to its neighbours.
    pub(super) fn hand_out_first(
        &mut self,
        id: TxId,
        server: &mut Server,
        tables: &mut Tables<'_>,
        net: &mut Network<'_>,
    ) {
        let handed = self.choose_chunks(id, net);
        let mut promises: BTreeMap<LinkId, ChunkSet> = BTreeMap::new();
        for (link, index) in &handed {
            promises.entry(*link).or_default().insert(*index);
        }
        for (link, chunks) in promises {
            // The promise has the same priority as the header, so that it does not overtake the header.
            net.links.send(link, SendPriority::Push, Message::ChunkOffer { id, chunks }, net.ctx);
        }
        send_chunks(id, handed, server, tables, net);
    }

    /// Handles a neighbour's offer. A seed's offer confirms the chunks that it was handed, which makes room
    /// for further chunks.
    pub(crate) fn receive_offer(
        &mut self,
        from: PeerId,
        id: TxId,
        chunks: &ChunkSet,
        server: &mut Server,
        tables: &mut Tables<'_>,
        net: &mut Network<'_>,
    ) {
        if let Some((envelope, seeding)) = self.seedings.get_mut(&id)
            && net
                .links
                .active_link_to(&from)
                .is_some_and(|session| session.takes(envelope.header(), net.ctx))
        {
            seeding.add_offer(from, chunks, net.ctx.now.time);
            self.hand_out(id, server, tables, net);
        }
    }

    /// Forgets the bodies that have spread, and hands out further chunks of the others. Returns whether any
    /// body is left.
    pub(crate) fn run_round(
        &mut self,
        server: &mut Server,
        tables: &mut Tables<'_>,
        net: &mut Network<'_>,
    ) -> bool {
        let delay = net.links.mean_delay();
        let now = net.ctx.now.time;
        self.seedings.retain(|_, (_, seeding)| seeding.repeat_if_stalled(delay, now));
        for id in self.seedings.keys().copied().collect::<Vec<_>>() {
            self.hand_out(id, server, tables, net);
        }
        !self.seedings.is_empty()
    }

    /// Sends the seeds of a body as many chunks as their windows allow.
    fn hand_out(&mut self, id: TxId, server: &mut Server, tables: &mut Tables<'_>, net: &mut Network<'_>) {
        let handed = self.choose_chunks(id, net);
        send_chunks(id, handed, server, tables, net);
    }

    /// The chunks to hand out now, each with the link to its seed.
    fn choose_chunks(&mut self, id: TxId, net: &Network<'_>) -> Vec<(LinkId, u32)> {
        let Some((envelope, seeding)) = self.seedings.get_mut(&id) else { return Vec::new() };
        let with_link = |(peer, index)| {
            let session = net.links.active_link_to(&peer)?;
            session.may_know(envelope.header().private, net.ctx).then_some((session.link, index))
        };
        seeding.hand_out().into_iter().filter_map(with_link).collect()
    }
}

fn send_chunks(
    id: TxId,
    handed: Vec<(LinkId, u32)>,
    server: &mut Server,
    tables: &mut Tables<'_>,
    net: &mut Network<'_>,
) {
    for (link, index) in handed {
        server.queue_bulk(link, std::iter::once(Item::Chunk(id, index)), Lane::Normal, tables, net);
    }
}
