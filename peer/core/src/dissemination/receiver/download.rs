//! Downloads large bodies, which do not fit into a push. Owns `Timer::Bodies`. The chunks are requested from
//! the body's holders, and each is relayed as soon as it arrives.
//!
//! This file handles the messages and the timer; the `Bodies` table keeps the state of the transfers.

use std::sync::Arc;

use super::offers;
use crate::context::timers::Timer;
use crate::context::{Context, Signal};
use crate::data::tree::Body;
use crate::dissemination::sender::Sender;
use crate::dissemination::tables::bodies::ChunkOutcome;
use crate::dissemination::tables::intake::VerifiedPart;
use crate::dissemination::tables::swarm::CHUNK_WAIT_MIN;
use crate::dissemination::tables::transfer::{HolderLink, ReceivedChunk};
use crate::dissemination::tables::{DisseminationOperation, Tables};
use crate::event::{EvidenceKind, Output, SendPriority};
use crate::links::Links;
use crate::links::budget::{Item, Lane};
use crate::membership::Network;
use crate::message::{ChunkDelivery, Message};
use crate::types::bounds::CHUNKS_PUSHED_MAX;
use crate::types::{PeerId, TxId};

/// Starts the download of the body that belongs to a verified header. The push tells how the chunks come:
/// they follow it unrequested, other receivers offer them, or this peer requests them from the holders.
pub(super) fn start(id: TxId, tables: &mut Tables<'_>, net: &mut Network<'_>) {
    let Some(incoming) = tables.intake.get(&id) else { return };
    let header = incoming.push.envelope.header();
    let now = net.ctx.now.time;
    let body = (header.body_bytes, header.body_root);
    if tables.bodies.start(id, body, &header.origin, &incoming.holders, now) {
        match incoming.push.chunk_delivery() {
            ChunkDelivery::Pushed => tables.bodies.expect_pushed_chunks(&id, &incoming.from, now),
            ChunkDelivery::Offered => offers::join_swarm(&id, tables, net.links, net.ctx),
            ChunkDelivery::Requested => {}
        }
        request_chunks(tables, net.links, net.ctx);
    } else {
        // Too many bodies are being fetched. Reconciliation brings this one later.
        tables.give_up(id, net.ctx);
    }
}

/// Requests the next chunks, and abandons stalled transfers.
pub(crate) fn request_chunks(tables: &mut Tables<'_>, links: &mut Links, ctx: &mut Context) {
    let now = ctx.now.time;
    for (id, waiting) in tables.bodies.stalled(now) {
        let private = tables.intake.private_register_of(&id);
        tables.give_up(id, ctx);
        for link in waiting {
            // The waiting peer may have been removed from the private register since.
            if links.get(link).is_some_and(|session| session.may_know(private, ctx)) {
                links.send(link, SendPriority::Control, Message::Unavailable { ids: vec![id] }, ctx);
            }
        }
    }
    // A holder is *busy* if it owes chunks that may still be queued in the network. After the deadline,
    // `check_wait` sends a ping: if the pong arrives first, the chunks are not coming.
    let mut busy = tables.bodies.awaited_holders();
    busy.retain(|holder, since| {
        let link = links.active_link_to(holder).map(|session| session.link);
        link.is_some_and(|link| links.check_wait(link, *since + CHUNK_WAIT_MIN, ctx).is_some())
    });
    let link = |peer: &PeerId| {
        let session = links.active_link_to(peer)?;
        Some(HolderLink {
            link: session.link,
            timeout: session.rtt.timeout(),
            is_busy: busy.contains_key(peer),
        })
    };
    for request in tables.bodies.requests(now, link) {
        let id = request.id;
        let first = request.first;
        let count = request.count;
        let private = tables.intake.private_register_of(&id);
        // The holder may have been removed from the private register since, or may have announced a short id
        // without being a member.
        if let Some(session) = links.get(request.link).filter(|session| !session.may_know(private, ctx)) {
            tables.bodies.drop_holder(&id, &session.peer.id);
            continue;
        }
        links.send(request.link, SendPriority::Control, Message::ChunkRequest { id, first, count }, ctx);
    }
    ctx.reset_timer(Timer::Bodies, tables.bodies.next(now));
}

/// Handles a received chunk: checks it against the header, relays it to the links that wait for it, and
/// requests further ones. A chunk that arrives while the signature of its header is being verified is set
/// aside until then.
pub(crate) fn receive_chunk(
    from: PeerId,
    id: TxId,
    index: u32,
    piece: ReceivedChunk,
    sender: &mut Sender,
    tables: &mut Tables<'_>,
    net: &mut Network<'_>,
) {
    if tables.intake.keep_early(&id, &from, index, &piece) {
        return;
    }
    let is_offered = tables.bodies.has_swarm(&id);
    let waiting = match tables.bodies.chunk(&id, &from, index, piece, net.ctx.now.time) {
        ChunkOutcome::Ignored => return,
        ChunkOutcome::Bad => {
            let detail = format!("chunk {index} of transaction {id} does not match its root");
            net.ctx.report(from, EvidenceKind::BadBody, detail);
            Vec::new()
        }
        ChunkOutcome::Progress(waiting) => waiting,
        ChunkOutcome::Whole(body, pieces, waiting) => {
            complete(id, body, pieces, sender, tables, net);
            if is_offered {
                offers::offer_whole(id, tables, net.links, net.ctx);
            }
            waiting
        }
    };
    // Relay the chunk. If the body has few chunks, the chunk counts as part of the push, and is sent
    // before other bulk data.
    let is_part_of_push = index < CHUNKS_PUSHED_MAX
        && tables.intake.get(&id).is_some_and(|incoming| incoming.push.envelope.header().has_few_chunks());
    let lane = if is_part_of_push { Lane::Live } else { Lane::Normal };
    for link in waiting {
        sender.server.queue_bulk(link, std::iter::once(Item::Chunk(id, index)), lane, tables, net);
    }
    net.ctx.signal(Signal::Progressed { id });
    offers::request_from(&from, &id, tables, net.links, net.ctx);
    request_chunks(tables, net.links, net.ctx);
}

/// Handles a chunk that fails to decompress, in the same way as one that does not match its header.
pub(crate) fn refuse_chunk(
    from: PeerId,
    id: &TxId,
    detail: String,
    tables: &mut Tables<'_>,
    net: &mut Network<'_>,
) {
    net.ctx.report(from, EvidenceKind::BadBody, detail);
    tables.bodies.drop_holder(id, &from);
    request_chunks(tables, net.links, net.ctx);
}

/// Handles a peer's reply that it does not have the requested transactions.
pub(crate) fn receive_unavailable(
    from: PeerId,
    ids: &[TxId],
    tables: &mut Tables<'_>,
    links: &mut Links,
    ctx: &mut Context,
) {
    for id in ids {
        tables.bodies.suspend_holder(id, &from, ctx.now.time);
        if tables.intake.get(id).is_none() {
            ctx.signal(Signal::Arrived { id: *id, is_kept: false });
        }
    }
    request_chunks(tables, links, ctx);
}

/// Handles a transaction whose header and body are both verified: relays it if this peer was asked to, and
/// writes it to the store. `pieces`: the chunks of a large body as they were received.
pub(super) fn complete(
    id: TxId,
    body: Arc<Body>,
    pieces: Vec<ReceivedChunk>,
    sender: &mut Sender,
    tables: &mut Tables<'_>,
    net: &mut Network<'_>,
) {
    let Some(incoming) = tables.intake.get_mut(&id) else { return tables.release_body(&id, net.ctx) };
    // A new declaration may have removed the origin as a writer while the body arrived. The check is needed
    // here, because the store sets aside only the transactions that it was given before that declaration.
    if !net.ctx.registers.is_valid(incoming.push.envelope.header()) {
        return tables.give_up(id, net.ctx);
    }
    incoming.verified = VerifiedPart::Whole(body.payload().clone(), pieces);
    let envelope = incoming.push.envelope.clone();
    sender.relay(&id, tables, net);
    let op = tables.operations.begin(DisseminationOperation::Persist(id), net.ctx);
    net.ctx.output(Output::Persist { op, envelope, body, submitted: None });
}
