//! Serves other peers' requests for transactions and for the chunks of large bodies.
//!
//! Requested items are queued for each link. `send_bulk` asks the store for as many as the link's send window allows, and `loaded` sends
//! each result. Transactions of a private register are revealed only to its members.

use std::collections::BTreeMap;
use std::ops::Range;

use crate::dissemination::salts;
use crate::dissemination::tables::references::carried_on;
use crate::dissemination::tables::transfer::VerifiedChunk;
use crate::dissemination::tables::{DisseminationOperation, Tables};
use crate::event::{LoadWhat, Loaded, Output, SendPriority};
use crate::links::budget::Item;
use crate::membership::Network;
use crate::message::{Message, Push};
use crate::payload::Payload;
use crate::timers::Timer;
use crate::types::{LinkId, TxId};

/// Approximate bytes of a bulk frame in addition to its payload.
const FRAME_OVERHEAD_BYTES: usize = 128;

/// The fields of a `Fetch` message.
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
    /// Links that wait for a chunk that is being read from the store. Each link has at most `LOADS_MAX` reads in progress.
    chunk_loads: BTreeMap<(TxId, u32), Vec<LinkId>>,
}

impl Server {
    /// Serves a fetch of transactions by id or short id.
    pub(crate) fn serve_fetch(
        &mut self,
        link: LinkId,
        request: FetchRequest<'_>,
        tables: &mut Tables<'_>,
        net: &mut Network<'_>,
    ) {
        let FetchRequest { ids: wanted, salt, short_ids: short, whole } = request;
        let by_id = if whole { Item::Whole } else { Item::Fetched };
        let mut items: Vec<Item> = wanted.into_iter().map(by_id).collect();
        if salts::is_salt(&net.ctx.config.network, net.ctx.now.wall, salt) {
            let ids = short.iter().filter_map(|short| tables.seen.by_short(salt, *short));
            // A missing `Announced` item gets no `Unavailable`, which would reveal the full id of a private transaction.
            items.extend(ids.map(if net.ctx.registers.is_empty() { by_id } else { Item::Announced }));
        }
        if let Some(session) = net.links.get_mut(link).filter(|_| whole) {
            session
                .transactions
                .refer_later(net.ctx.config.references_after.map(|after| net.ctx.now.time + after));
        }
        self.queue_bulk(link, items.into_iter(), true, tables, net);
    }

    /// Sends chunks over a link. `live`: they belong to a push, and are sent before bulk data.
    pub(crate) fn serve_chunks(
        &mut self,
        link: LinkId,
        id: TxId,
        asked: Range<u32>,
        live: bool,
        tables: &mut Tables<'_>,
        net: &mut Network<'_>,
    ) {
        if net.ctx.erasures.names(&id) && !net.ctx.erasures.undeliverable.contains_key(&id) {
            // The remote peer asks again for as long as reconciliation lists the transaction. Hiding it there requires its register.
            let op = tables.operations.begin(DisseminationOperation::LookUpErased(id), net.ctx);
            net.ctx.output(Output::Lookup { op, ids: vec![id] });
        }
        let private = tables.intake.private_register_of(&id);
        let may_wait = net.links.get(link).is_some_and(|session| session.may_know(private, net.ctx));
        // `wait_for` notes the link for each chunk that has not arrived yet; the download sends it then.
        let here: Vec<u32> =
            asked.filter(|index| !(may_wait && tables.bodies.wait_for(&id, *index, link))).collect();
        self.queue_bulk(link, here.into_iter().map(|index| Item::Chunk(id, index)), live, tables, net);
    }

    /// Queues items for a link. `live`: they are small and the remote peer is waiting for them.
    pub(crate) fn queue_bulk(
        &mut self,
        link: LinkId,
        items: impl Iterator<Item = Item>,
        live: bool,
        tables: &mut Tables<'_>,
        net: &mut Network<'_>,
    ) {
        let Some(session) = net.links.get_mut(link) else { return };
        for item in items {
            if !session.bulk.push(item, live) {
                break;
            }
        }
        self.send_bulk(link, tables, net);
    }

    /// Loads queued items for this link, and for the links that wait for their turn, as far as their send windows allow.
    pub(crate) fn send_bulk(&mut self, link: LinkId, tables: &mut Tables<'_>, net: &mut Network<'_>) {
        let now = net.ctx.now.time;
        while let Some(item) = net.links.next_live_bulk(link, now) {
            self.load(link, item, tables, net);
        }
        net.links.enqueue_bulk(link);
        while let Some((link, item)) = net.links.next_bulk(now) {
            self.load(link, item, tables, net);
        }
        let tries_at = net.links.get(link).and_then(|session| session.bulk.tries_at());
        net.ctx.wake_at(Timer::Resend, tries_at.filter(|at| *at > now));
    }

    /// Continues after the remote peer has acknowledged bulk data.
    pub(crate) fn bulk_acknowledged(&mut self, link: LinkId, tables: &mut Tables<'_>, net: &mut Network<'_>) {
        self.send_bulk(link, tables, net);
        // A probe that travels with a chunk waits for TCP's slow start if the connection was idle. This one usually travels alone.
        probe(link, net);
    }

    fn load(&mut self, link: LinkId, item: Item, tables: &mut Tables<'_>, net: &mut Network<'_>) {
        if let Item::Chunk(id, index) = item
            && let Some(VerifiedChunk { data, proof }) = tables.unsynced_chunk(&id, index)
        {
            let chunk = Some(Loaded::Chunk { data, proof, private: tables.intake.private_register_of(&id) });
            return send_item(link, item, chunk, tables, net);
        }
        let (id, what) = match item {
            Item::Envelope(id) | Item::Fetched(id) | Item::Announced(id) | Item::Whole(id) => {
                (id, LoadWhat::Envelope)
            }
            Item::Chunk(id, index) => {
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
                self.send_bulk(link, tables, net);
            }
            return;
        }
        send_item(link, item, found, tables, net);
        self.send_bulk(link, tables, net);
    }
}

/// Sends a requested item, or `Unavailable` if it was not found.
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
    let id = match item {
        Item::Envelope(id)
        | Item::Fetched(id)
        | Item::Announced(id)
        | Item::Whole(id)
        | Item::Chunk(id, _) => id,
    };
    // `Whole`: the remote peer could not resolve the short reference that usually replaces a certificate.
    let is_whole = matches!(item, Item::Whole(_));
    // Where the receivers of a large body exchange its chunks (a swarm), this peer will offer the chunks that it has.
    let offers_follow = session.capabilities.reads_offers
        && !net.ctx.sites.is_foreign(session.location)
        && tables.bodies.has_swarm(&id);
    let may_send_unsynced = is_whole
        || session.capabilities.reads_offers && matches!(item, Item::Fetched(_) | Item::Announced(_));
    let found = found.or_else(|| tables.unsynced_envelope(&id).filter(|_| may_send_unsynced));
    // A peer that is no member gets the same answer as for a transaction that does not exist.
    let found = found.filter(|found| match found {
        Loaded::Envelope { envelope, .. } => {
            session.may_know(envelope.header().private, net.ctx)
                && net.ctx.registers.is_valid(envelope.header())
        }
        Loaded::Chunk { private, .. } => session.may_know(*private, net.ctx),
        Loaded::Untrusted { .. } => false,
    });
    // Of an erased transaction only the header is sent, and only to a peer that can store it so.
    let found = found.and_then(|found| match found {
        Loaded::Envelope { envelope, .. } if net.ctx.erasures.covers(&envelope) => {
            let register = envelope.header().register_id();
            if !session.capabilities.reads_erasures
                || session.registers.refuses_header(register, &id, net.ctx.now.time)
            {
                net.ctx.erasures.undeliverable.insert(id, register);
            }
            session.capabilities.reads_erasures.then_some(Loaded::Envelope { envelope, body: None })
        }
        Loaded::Chunk { private, .. } if net.ctx.erasures.is_erased(private, &id) => None,
        found => Some(found),
    });
    let (class, message, bytes) = match (item, found) {
        (
            Item::Envelope(_) | Item::Fetched(_) | Item::Announced(_) | Item::Whole(_),
            Some(Loaded::Envelope { envelope, body }),
        ) => {
            let body = body.map(|body| body.for_reader_of(codings));
            let payload = body.as_ref().map_or(0, Payload::carried_len) + envelope.signed().len();
            let reference = tables.digests.reference_to(&envelope, net).filter(|_| !is_whole);
            let envelope = carried_on(link, &envelope, reference.as_ref(), net.links, net.ctx);
            let bytes = payload + envelope.certificate_len();
            let is_bulk = matches!(item, Item::Envelope(_));
            let class = if is_bulk { SendPriority::Bulk } else { SendPriority::Push };
            // 0 hops marks a repair, so that the remote peer does not count it as a push of the grid.
            let rows = net.directory.routing_grid.rows;
            let push = Push { chunks_follow: offers_follow, ..Push::plain(envelope, body, rows, 0) };
            (class, Message::Push(push), bytes)
        }
        (Item::Chunk(_, index), Some(Loaded::Chunk { data, proof, .. })) => {
            let data = data.for_reader_of(codings);
            let bytes = data.carried_len() + 32 * proof.len();
            (SendPriority::Bulk, Message::Chunk { id, index, data, proof }, bytes)
        }
        // An unknown short id gets no answer either.
        (Item::Announced(_), _) => return net.links.recount_bulk(link),
        _ => (SendPriority::Control, Message::Unavailable { ids: vec![id] }, 0),
    };
    let now = net.ctx.now.time;
    net.links.send(link, class, message, net.ctx);
    if bytes > 0
        && let Some(session) = net.links.get_mut(link)
    {
        let due = session.watch(now, (bytes + FRAME_OVERHEAD_BYTES) as u32, None, None);
        net.ctx.wake_at(Timer::Resend, due);
    }
    net.links.recount_bulk(link);
    probe(link, net);
}

/// Sends a ping that measures the delay which bulk data adds, if one is due.
fn probe(link: LinkId, net: &mut Network<'_>) {
    let now = net.ctx.now.time;
    if net.links.probe(link, now) {
        let ping = Message::Ping { nonce: now.as_micros(), members: net.directory.checksum(), notice: None };
        net.links.send(link, SendPriority::Control, ping, net.ctx);
    }
}
