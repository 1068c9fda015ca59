//! Sends and receives the chunks of large bodies, which do not fit into a push. A body is fetched from its holders (the peers known to have
//! it), and each chunk is relayed as soon as it arrives.
//!
//! This file handles the messages and the timer; `bodies.rs` keeps the state of the transfers.

use std::ops::Range;

use super::Dissemination;
use super::bodies::ChunkOutcome;
use super::intake::VerifiedPart;
use super::transfer::VerifiedChunk;
use crate::context::{Context, Signal};
use crate::event::{EvidenceKind, SendPriority};
use crate::links::Links;
use crate::links::budget::Item;
use crate::membership::Network;
use crate::message::{ChunkDelivery, Message};
use crate::register::RegisterId;
use crate::timers::Timer;
use crate::types::bounds::CHUNKS_PUSHED_MAX;
use crate::types::{LinkId, PeerId, TxId};

impl Dissemination {
    /// Sends chunks over a link. `live`: they belong to a push, and are sent before bulk data.
    pub(crate) fn serve_chunks(
        &mut self,
        link: LinkId,
        id: TxId,
        asked: Range<u32>,
        live: bool,
        net: &mut Network<'_>,
    ) {
        let private = self.private_register_of(&id);
        let may_wait = net.links.get(link).is_some_and(|session| session.may_know(private, net.ctx));
        // `wait_for` notes the link for each chunk that has not arrived yet; `take_chunk` sends it then.
        let here: Vec<u32> =
            asked.filter(|index| !(may_wait && self.bodies.wait_for(&id, *index, link))).collect();
        self.queue_bulk(link, here.into_iter().map(|index| Item::Chunk(id, index)), live, net);
    }

    /// The private register of an arriving transaction.
    pub(super) fn private_register_of(&self, id: &TxId) -> Option<RegisterId> {
        self.intake.get(id)?.push.envelope.header().private
    }

    /// Returns a chunk, with its proof, that is verified and not yet on the disk.
    pub(super) fn piece(&self, id: &TxId, index: u32) -> Option<VerifiedChunk> {
        match self.intake.get(id).map(|incoming| &incoming.verified) {
            Some(VerifiedPart::Whole(_, pieces)) => pieces.get(index as usize).cloned(),
            Some(_) => self.bodies.piece(id, index),
            None => None,
        }
    }

    /// Starts to fetch the body of a verified header from its holders, unless its chunks are being pushed anyway.
    pub(super) fn fetch_body(&mut self, id: TxId, net: &mut Network<'_>) {
        let Some(incoming) = self.intake.get(&id) else { return };
        let (header, now) = (incoming.push.envelope.header(), net.ctx.now.time);
        let body = (header.body_bytes, header.body_root);
        if self.bodies.start(id, body, &header.origin, &incoming.holders, now) {
            match incoming.push.chunk_delivery() {
                ChunkDelivery::Pushed => self.bodies.follow(&id, &incoming.from, now),
                ChunkDelivery::Offered => self.join_swarm(&id, net.links, net.ctx),
                ChunkDelivery::Requested => {}
            }
            self.request_chunks(net.links, net.ctx);
        } else {
            // Too many bodies are being fetched. Reconciliation brings this one later.
            self.give_up(id, net.ctx);
        }
    }

    /// Drops an arriving transaction so that it can be received again, and tells the subsystems that wait for it.
    pub(super) fn give_up(&mut self, id: TxId, ctx: &mut Context) {
        self.intake.remove(&id);
        self.seen.release(&id);
        ctx.signal(Signal::Arrived { id, is_kept: false });
    }

    /// Requests the next chunks, and abandons stalled transfers.
    pub(crate) fn request_chunks(&mut self, links: &mut Links, ctx: &mut Context) {
        let now = ctx.now.time;
        for (id, waiting) in self.bodies.stalled(now) {
            let private = self.private_register_of(&id);
            self.give_up(id, ctx);
            for link in waiting {
                // The waiting peer may have been removed from the private register since.
                if links.get(link).is_some_and(|session| session.may_know(private, ctx)) {
                    links.send(link, SendPriority::Control, Message::Unavailable { ids: vec![id] }, ctx);
                }
            }
        }
        let link = |peer: &PeerId| links.of(peer).map(|session| (session.link, session.rtt.timeout()));
        for request in self.bodies.requests(now, link) {
            let (id, first, count) = (request.id, request.first, request.count);
            let private = self.private_register_of(&id);
            // The holder may have been removed from the private register since, or may have announced a short id without being a member.
            if let Some(session) = links.get(request.link).filter(|session| !session.may_know(private, ctx)) {
                self.bodies.drop_holder(&id, &session.peer.id);
                continue;
            }
            links.send(request.link, SendPriority::Control, Message::ChunkRequest { id, first, count }, ctx);
        }
        ctx.reset_timer(Timer::Bodies, self.bodies.next(now));
    }

    /// Handles a received chunk: checks it against the header, relays it to the links that wait for it, and requests further ones.
    /// A chunk that arrives while the signature of its header is being verified is set aside until then.
    pub(crate) fn take_chunk(
        &mut self,
        from: PeerId,
        id: TxId,
        index: u32,
        piece: VerifiedChunk,
        net: &mut Network<'_>,
    ) {
        if self.intake.keep_early(&id, &from, index, &piece) {
            return;
        }
        let is_offered = self.bodies.has_swarm(&id);
        let waiting = match self.bodies.chunk(&id, &from, index, piece, net.ctx.now.time) {
            ChunkOutcome::Nothing => return,
            ChunkOutcome::Bad => {
                let detail = format!("chunk {index} of transaction {id} does not match its root");
                net.ctx.report(from, EvidenceKind::BadBody, detail);
                Vec::new()
            }
            ChunkOutcome::Progress(waiting) => waiting,
            ChunkOutcome::Whole(body, pieces, waiting) => {
                self.complete(id, body, pieces, net);
                if is_offered {
                    self.offer_whole(id, net.links, net.ctx);
                }
                waiting
            }
        };
        // Relay the chunk. If the body has few chunks, it is sent as part of the push.
        let live = index < CHUNKS_PUSHED_MAX
            && self.intake.get(&id).is_some_and(|it| it.push.envelope.header().has_few_chunks());
        for link in waiting {
            self.queue_bulk(link, std::iter::once(Item::Chunk(id, index)), live, net);
        }
        net.ctx.signal(Signal::Progressed { id });
        self.request_from(&from, &id, net.links, net.ctx);
        self.request_chunks(net.links, net.ctx);
    }

    /// Handles a chunk that fails to decompress, in the same way as one that does not match its header.
    pub(crate) fn refuse_chunk(&mut self, from: PeerId, id: &TxId, detail: String, net: &mut Network<'_>) {
        net.ctx.report(from, EvidenceKind::BadBody, detail);
        self.bodies.drop_holder(id, &from);
        self.request_chunks(net.links, net.ctx);
    }

    /// Handles a peer's reply that it does not have the requested transactions.
    pub(crate) fn unavailable(&mut self, from: PeerId, ids: &[TxId], links: &mut Links, ctx: &mut Context) {
        for id in ids {
            self.bodies.drop_holder(id, &from);
            if self.intake.get(id).is_none() {
                ctx.signal(Signal::Arrived { id: *id, is_kept: false });
            }
        }
        self.request_chunks(links, ctx);
    }
}
