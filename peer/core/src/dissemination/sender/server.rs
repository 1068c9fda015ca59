//! Serves other peers' requests for transactions and for the chunks of large bodies.
//!
//! An [`Item`] is one transaction or chunk to send, and its variant says how it was requested. Items are
//! queued for each link, urgent ones in `Lane::Live`. `send_bulk` asks the store for as many as the link's
//! send window allows, and `loaded` sends each result. Transactions of a private register are revealed only
//! to its members.
//!
//! A link's backlog is sent last. It has the pages of transactions that the remote peer is downloading, and
//! the pushes that were deferred because the line was full.

use std::collections::BTreeMap;
use std::ops::Range;

use crate::context::timers::Timer;
use crate::data::envelope::Envelope;
use crate::data::payload::Payload;
use crate::dissemination::salts;
use crate::dissemination::tables::references::carried_on;
use crate::dissemination::tables::transfer::ReceivedChunk;
use crate::dissemination::tables::{DisseminationOperation, Tables};
use crate::event::{LoadWhat, Loaded, Output, SendPriority};
use crate::links::backlog_queue::DeferredPush;
use crate::links::budget::{Item, Lane};
use crate::links::session::SentFrame;
use crate::membership::Network;
use crate::message::{BacklogMessage, Message, Push};
use crate::types::{LinkId, TxId};

/// Approximate bytes of a bulk frame in addition to its payload.
const FRAME_OVERHEAD_BYTES: usize = 128;

/// The approximate size of a transaction in a frame, in bytes. The certificate is not counted, because frames
/// that are sent as a group share it.
pub(super) fn push_bytes(envelope: &Envelope, body: Option<&Payload>) -> u32 {
    (FRAME_OVERHEAD_BYTES + envelope.signed().len() + body.map_or(0, Payload::carried_len)) as u32
}

#[derive(Debug)]
pub(crate) struct FetchRequest<'a> {
    pub(crate) ids: Vec<TxId>,
    pub(crate) salt: u64,
    pub(crate) short_ids: &'a [[u8; 8]],
    /// Certificates are to be sent in full, not by reference.
    pub(crate) whole: bool,
}

/// Loads and sends requested items. Each link's session keeps its queue and its send window.
#[derive(Debug, Default)]
pub(crate) struct Server {
    /// Links that wait for a chunk that is being read from the store. Each link has at most `LOADS_MAX` reads
    /// in progress.
    chunk_loads: BTreeMap<(TxId, u32), Vec<LinkId>>,
}

impl Server {
    /// Queues the transactions that the remote peer has requested by id or by short id.
    pub(crate) fn serve_fetch(
        &mut self,
        link: LinkId,
        request: FetchRequest<'_>,
        tables: &mut Tables<'_>,
        net: &mut Network<'_>,
    ) {
        let FetchRequest { ids, salt, short_ids, whole } = request;
        let by_id = if whole { Item::Whole } else { Item::Fetched };
        let mut items: Vec<Item> = ids.into_iter().map(by_id).collect();
        if salts::is_salt(&net.ctx.config.network, net.ctx.now.wall, salt) {
            let ids = short_ids.iter().filter_map(|short| tables.seen.by_short(salt, *short));
            // A missing `Announced` item gets no `Unavailable`, which would reveal the full id of a private
            // transaction.
            items.extend(ids.map(if net.ctx.registers.is_empty() { by_id } else { Item::Announced }));
        }
        // The remote peer could not resolve a certificate's digest, so it gets full certificates for a while.
        if let Some(session) = net.links.get_mut(link).filter(|_| whole) {
            let references_from = net.ctx.config.references_after.map(|after| net.ctx.now.time + after);
            session.transactions.refer_later(references_from);
        }
        self.queue_bulk(link, items.into_iter(), Lane::Live, tables, net);
    }

    /// Queues the `asked` chunks of a body, which this peer may still be downloading itself.
    pub(crate) fn serve_chunks(
        &mut self,
        link: LinkId,
        id: TxId,
        asked: Range<u32>,
        lane: Lane,
        tables: &mut Tables<'_>,
        net: &mut Network<'_>,
    ) {
        if net.ctx.erasures.names(&id) && !net.ctx.erasures.undeliverable.contains_key(&id) {
            // The body may be erased. The remote peer would ask again for as long as reconciliation lists the
            // transaction. To hide it there, this peer must look up its register.
            let op = tables.operations.begin(DisseminationOperation::LookUpErased(id), net.ctx);
            net.ctx.output(Output::Lookup { op, ids: vec![id] });
        }
        let private = tables.intake.private_register_of(&id);
        let may_wait = net.links.get(link).is_some_and(|session| session.may_know(private, net.ctx));
        // `wait_for` notes the link for each chunk that has not arrived yet; the download sends it then.
        let to_load: Vec<u32> =
            asked.filter(|index| !(may_wait && tables.bodies.wait_for(&id, *index, link))).collect();
        self.queue_bulk(link, to_load.into_iter().map(|index| Item::Chunk(id, index)), lane, tables, net);
    }

    /// Queues items for a link, and starts to send them. Items that do not fit into the queue are dropped.
    pub(crate) fn queue_bulk(
        &mut self,
        link: LinkId,
        items: impl Iterator<Item = Item>,
        lane: Lane,
        tables: &mut Tables<'_>,
        net: &mut Network<'_>,
    ) {
        let Some(session) = net.links.get_mut(link) else { return };
        let mut items: Vec<Item> = items.collect();
        // A transaction that is requested now need not be sent from the backlog as well.
        session.bulk.backlog.remove(
            items.iter().filter(|item| !matches!(item, Item::Chunk(..))).map(|item| item.content().0),
        );
        if session.line.is_slow() {
            // On a slow connection the remote peer requests items that are already on their way. Only a
            // request for a missing certificate needs a second copy.
            let under_way = session.contents_under_way();
            items.retain(|item| matches!(item, Item::Whole(_)) || !under_way.contains(&item.content()));
        }
        for item in items {
            if !session.bulk.push(item, lane) {
                break;
            }
        }
        self.send_bulk(link, tables, net);
    }

    /// Loads queued items for this link, and for the links that wait for their turn, as far as their send
    /// windows allow.
    pub(crate) fn send_bulk(&mut self, link: LinkId, tables: &mut Tables<'_>, net: &mut Network<'_>) {
        let now = net.ctx.now.time;
        // The remote peer requests a backlog in pages, and a message marks the start of each.
        while let Some(session) = net.links.get_mut(link)
            && let Some(page) =
                session.bulk.take_page_start(|id| net.ctx.registers.may_disclose(Some(*id), &session.peer.id))
        {
            net.links.send(link, SendPriority::Bulk, Message::Backlog(BacklogMessage::Page(page)), net.ctx);
        }
        // Urgent items go first, and are exempt from the window that all links share.
        while let Some(item) = net.links.next_live_bulk(link, now) {
            self.load(link, item, tables, net);
        }
        // For all other items the links take turns, so the loop may serve other links too.
        net.links.enqueue_bulk(link);
        while let Some((link, item)) = net.links.next_bulk(now) {
            self.load(link, item, tables, net);
        }
        // Some items are released by time and not by an acknowledgement.
        let tries_at = net.links.get(link).and_then(|session| session.bulk.tries_at(&session.line, now));
        net.ctx.wake_at(Timer::Unacknowledged, tries_at.filter(|at| *at > now));
    }

    /// Continues after the remote peer has acknowledged bulk data.
    pub(crate) fn bulk_acknowledged(&mut self, link: LinkId, tables: &mut Tables<'_>, net: &mut Network<'_>) {
        self.send_bulk(link, tables, net);
        // A probe (a ping that measures the line) that is sent now usually travels alone. Together with a
        // chunk, it would wait for TCP's slow start if the connection was idle.
        send_probe_if_due(link, net);
    }

    /// Asks the store for an item. A chunk that is verified but not on the disk yet is sent from memory at
    /// once.
    fn load(&mut self, link: LinkId, item: Item, tables: &mut Tables<'_>, net: &mut Network<'_>) {
        if let Item::Chunk(id, index) = item
            && let Some(ReceivedChunk { data, proof }) = tables.unsynced_chunk(&id, index)
        {
            let chunk = Some(Loaded::Chunk { data, proof, private: tables.intake.private_register_of(&id) });
            send_item(link, item, chunk, tables, net);
            return send_probe_if_due(link, net);
        }
        let (id, what) = match item.content() {
            (id, None) => (id, LoadWhat::Envelope),
            (id, Some(index)) => {
                // Many links request the same chunk at the same time, so it is read only once.
                let waiting = self.chunk_loads.entry((id, index)).or_default();
                waiting.push(link);
                if waiting.len() > 1 {
                    return;
                }
                (id, LoadWhat::Chunk { index })
            }
        };
        let op = tables.operations.begin(DisseminationOperation::Load { link, item }, net.ctx);
        net.ctx.output(Output::Load { op, id, what });
    }

    /// Sends the result of a store read to the links that requested it.
    pub(crate) fn loaded(
        &mut self,
        link: LinkId,
        item: Item,
        found: Option<Loaded>,
        tables: &mut Tables<'_>,
        net: &mut Network<'_>,
    ) {
        if let Item::Chunk(id, index) = item {
            for link in self.chunk_loads.remove(&(id, index)).unwrap_or_default() {
                send_item(link, item, found.clone(), tables, net);
                send_probe_if_due(link, net);
                self.send_bulk(link, tables, net);
            }
            return;
        }
        let Some(session) = net.links.get_mut(link) else { return };
        // Where saving bytes is worth the processor time, transactions of the backlog are collected and sent
        // as a group.
        if item.is_backlog() && session.line.is_worth_packing() {
            session.bulk.add_to_group(item, found);
        } else {
            send_item(link, item, found, tables, net);
        }
        let mut group = net.links.get_mut(link).map_or_default(|session| session.bulk.take_group());
        // Sort the group by origin and sequence number: loads end in any order, and transactions of the same
        // millisecond are listed by id.
        group.sort_by_key(|(_, found)| match found {
            Some(Loaded::Envelope { envelope, .. }) => {
                Some((envelope.header().origin, envelope.header().private, envelope.header().number()))
            }
            _ => None,
        });
        for (item, found) in group {
            send_item(link, item, found, tables, net);
        }
        self.send_bulk(link, tables, net);
        send_probe_if_due(link, net);
    }
}

/// Sends what the store has `found` for an item. The item counts as not found if the remote peer may not know
/// of it, or if it is a chunk of an erased body. An item that is not found is answered with `Unavailable`,
/// but only if the remote peer has requested it by its full id.
fn send_item(
    link: LinkId,
    item: Item,
    found: Option<Loaded>,
    tables: &mut Tables<'_>,
    net: &mut Network<'_>,
) {
    let Some(session) = net.links.get_mut(link) else { return };
    session.bulk.loaded(item);
    let codings = session.capabilities.codings;
    let (id, chunk) = item.content();
    // If the body has a swarm, this peer will offer the chunks that it has.
    let offers_follow = session.capabilities.reads_offers
        && !net.ctx.sites.is_foreign(session.location)
        && tables.bodies.has_swarm(&id);
    // A transaction that the store lacks may be verified and still on its way to the disk (*unsynced*). This
    // peer may have pushed it already, or offered its chunks, so such requests are answered from memory.
    let follows_push = matches!(item, Item::Whole(_) | Item::Deferred(_));
    let may_follow_offer =
        session.capabilities.reads_offers && matches!(item, Item::Fetched(_) | Item::Announced(_));
    let may_send_unsynced = follows_push || may_follow_offer;
    let found = found.or_else(|| tables.unsynced_envelope(&id).filter(|_| may_send_unsynced));
    // A peer that is not a member of a private register gets the same answer as for a transaction that does
    // not exist.
    let found = found.filter(|found| match found {
        Loaded::Envelope { envelope, .. } => {
            session.may_know(envelope.header().private, net.ctx)
                && net.ctx.registers.is_valid(envelope.header())
        }
        Loaded::Chunk { private, .. } => session.may_know(*private, net.ctx),
        Loaded::Untrusted { .. } => false,
    });
    // Of an erased transaction only the header is sent.
    let found = found.and_then(|found| match found {
        Loaded::Envelope { envelope, .. } if net.ctx.erasures.covers(&envelope) => {
            // If the remote peer refuses the header alone, mark the transaction as undeliverable.
            // Reconciliation then hides it, or the remote peer would request it again and again.
            let register = envelope.header().register_id();
            if session.registers.refuses_header(register, &id, net.ctx.now.time) {
                net.ctx.erasures.undeliverable.insert(id, register);
            }
            Some(Loaded::Envelope { envelope, body: None })
        }
        Loaded::Chunk { private, .. } if net.ctx.erasures.is_erased(private, &id) => None,
        found => Some(found),
    });
    match (chunk, found) {
        (None, Some(Loaded::Envelope { envelope, body })) => {
            let body = body.map(|body| body.for_reader_of(codings));
            let push = match item {
                Item::Deferred(DeferredPush { rows, head, hops, .. }) => {
                    Push { head, ..Push::plain(envelope, body, rows, hops) }
                }
                // 0 hops marks the answer to a request, so that the remote peer does not count it as a push
                // that reached it unrequested.
                _ => Push {
                    chunks_follow: offers_follow,
                    ..Push::plain(envelope, body, net.directory.routing_grid.rows, 0)
                },
            };
            send_transaction(link, item, push, tables, net);
        }
        (Some(index), Some(Loaded::Chunk { data, proof, .. })) => {
            let data = data.for_reader_of(codings);
            let proof_bytes = 32 * proof.len();
            let bytes = (FRAME_OVERHEAD_BYTES + data.carried_len() + proof_bytes) as u32;
            net.links.send(link, SendPriority::Bulk, Message::Chunk { id, index, data, proof }, net.ctx);
            track_sent_frame(link, item, bytes, false, net);
        }
        // No `Unavailable` is sent: the remote peer has not named the full id, and may not be entitled to it.
        _ if matches!(item, Item::Announced(_) | Item::Paged(_) | Item::Deferred(_)) => {}
        _ => net.links.send(link, SendPriority::Control, Message::Unavailable { ids: vec![id] }, net.ctx),
    }
    net.links.recount_bulk(link);
}

/// Sends the transaction of an item, and counts it in the link's send window.
fn send_transaction(link: LinkId, item: Item, push: Push, tables: &mut Tables<'_>, net: &mut Network<'_>) {
    let bytes = push_bytes(&push.envelope, push.body.as_ref());
    let is_own = push.envelope.header().origin == net.ctx.me;
    let has_body = push.body.is_some();
    if let Some(session) = net.links.get_mut(link) {
        session.bulk.note_transaction(bytes, if has_body { 0 } else { push.envelope.header().body_bytes });
    }
    let reference =
        tables.digests.reference_to(&push.envelope, net).filter(|_| !matches!(item, Item::Whole(_)));
    let envelope = carried_on(link, &push.envelope, reference.as_ref(), net.links, net.ctx);
    let class = if item.is_backlog() { SendPriority::Bulk } else { SendPriority::Push };
    net.links.send(link, class, Message::Push(push.with(envelope)), net.ctx);
    track_sent_frame(link, item, bytes, is_own && has_body, net);
    if is_own && !has_body && item.is_backlog() {
        // The acknowledgement of a header does not show that the remote peer stores this peer's transaction,
        // so ask. The answer comes when the body is stored, and takes the transaction out of the outbox.
        net.links.send(link, class, Message::HoldsRequest { ids: vec![item.content().0] }, net.ctx);
    }
}

/// Counts the frame that was just sent in the link's send window, until it is acknowledged. `is_own`: the
/// frame has a transaction of this peer with its body, so its acknowledgement shows that the remote peer
/// stores it.
fn track_sent_frame(link: LinkId, item: Item, bytes: u32, is_own: bool, net: &mut Network<'_>) {
    if let Some(session) = net.links.get_mut(link) {
        let frame =
            SentFrame { bytes, is_bulk: true, content: Some(item.content()), is_own, ..SentFrame::default() };
        net.ctx.wake_at(Timer::Unacknowledged, session.watch(frame, net.ctx.now.time));
    }
}

/// Sends a *probe* if one is due: a ping behind the bulk data, whose delay resizes the send windows.
fn send_probe_if_due(link: LinkId, net: &mut Network<'_>) {
    let now = net.ctx.now.time;
    if net.links.probe(link, now) {
        let ping = Message::Ping { nonce: now.as_micros(), members: net.directory.checksum(), notice: None };
        // An urgent ping would overtake the data that it is to measure.
        net.links.send(link, SendPriority::Bulk, ping, net.ctx);
    }
}
