//! Spreads transactions between peers. The peer's state machine (`peer.rs`) passes messages, timers and store
//! results to `Dissemination`, which routes each to the part that handles it.
//!
//! The origin pushes a transaction to its own row and to a head in every other row, which relays it to that
//! row. Receivers then announce its id, so that a peer that missed the push can fetch it. Reconciliation
//! delivers what dissemination misses.
//!
//! Large bodies travel in chunks. In this folder, the `holders` of a transaction are the peers that are known
//! to have it, even if they are still receiving it.
//!
//! | part | does |
//! |---|---|
//! | `receiver/` | admits, verifies and persists pushes; fetches missing transactions and large bodies |
//! | `sender/` | pushes and relays; hands out this peer's large bodies; serves requests |
//! | `announcer/` | announces stored transactions |
//! | `holds.rs` | answers which transactions this peer stores |
//! | `hub_routes.rs` | lets a peer on a thin line leave the spreading to a peer with a better line |
//! | `tables/` | what several parts consult: known and arriving transactions, the loss estimate |

mod announcer;
mod holds;
mod hub_routes;
mod neighbours;
mod receiver;
mod salts;
mod sender;
mod tables;

use std::ops::Range;
use std::sync::Arc;

use self::announcer::Announcer;
use self::holds::Confirmations;
use self::neighbours::offer_interval;
use self::receiver::{Receiver, download, offers, verification};
use self::sender::{FetchRequest, Sender};
use self::tables::bodies::Bodies;
pub(crate) use self::tables::intake::Refetch;
use self::tables::intake::{Intake, VerifiedPart};
use self::tables::misses::LossEstimate;
use self::tables::references::CertificateDigests;
use self::tables::seen::RecentTransactions;
use self::tables::{DisseminationOperation, Tables};
use crate::context::timers::Timer;
use crate::context::{Context, Operations};
use crate::data::chunk_set::ChunkSet;
use crate::data::envelope::{Carried, Envelope, SyncKey};
use crate::data::erasure::{SignedErasure, erased_ids};
use crate::data::payload::Payload;
use crate::data::register::{RegisterId, StoredAs};
use crate::event::{Loaded, Verdict};
use crate::links::budget::{Item, Lane};
use crate::links::{Links, Session};
use crate::membership::Network;
use crate::message::{Push, short_id};
use crate::types::{LinkId, Now, OpId, PeerId, TxId};
use crate::view::Size;

pub(crate) use self::receiver::verification::REFUSED_FOR;
pub(crate) use self::receiver::{fetch_lost, refuse};
pub use self::salts::salt;
pub(crate) use self::sender::{push_again, replace_link};
pub(crate) use self::tables::intake::PENDING_MAX;
pub(crate) use self::tables::seen::TransactionStatus;
pub(crate) use self::tables::transfer::ReceivedChunk;

/// The dissemination subsystem: its shared tables (see [`Tables`]) and its parts.
#[derive(Debug)]
pub(crate) struct Dissemination {
    pub(crate) seen: RecentTransactions,
    pub(crate) intake: Intake,
    pub(crate) bodies: Bodies,
    pub(crate) misses: LossEstimate,
    digests: CertificateDigests,
    pub(crate) operations: Operations<DisseminationOperation>,
    sender: Sender,
    receiver: Receiver,
    announcer: Announcer,
    confirmations: Confirmations,
}

impl Dissemination {
    pub(crate) fn new(fetch_bytes_max: u64, now: Now) -> Self {
        Self {
            seen: RecentTransactions::new(now.wall),
            intake: Intake::default(),
            bodies: Bodies::new(fetch_bytes_max),
            misses: LossEstimate::default(),
            digests: CertificateDigests::default(),
            operations: Operations::default(),
            sender: Sender::default(),
            receiver: Receiver::default(),
            announcer: Announcer::default(),
            confirmations: Confirmations::default(),
        }
    }

    /// Borrows the tables, the sender and the receiver separately, so that one call can use all of them.
    fn split(&mut self) -> (Tables<'_>, &mut Sender, &mut Receiver) {
        let Self { seen, intake, bodies, misses, digests, operations, sender, receiver, .. } = self;
        (Tables { seen, intake, bodies, misses, digests, operations }, sender, receiver)
    }

    pub(crate) fn sizes(&self) -> Vec<Size> {
        [
            &self.seen.sizes()[..],
            &self.intake.sizes(),
            &self.misses.sizes(),
            &[self.announcer.size()],
            &self.receiver.fetcher.sizes(),
            &[self.bodies.size(), self.sender.seeder.size()],
        ]
        .concat()
    }

    // Changes at this peer.

    /// Records that a transaction is durable which did not come from another peer: it was published here, or
    /// restored from a backup.
    pub(crate) fn note_stored(&mut self, envelope: &Envelope, ctx: &mut Context) {
        let SyncKey { published, id } = envelope.key();
        self.seen.held(id, published, ctx.now.time);
        ctx.store.held += 1;
        let private = envelope.header().private;
        ctx.store.note_transaction(private);
        // A private transaction normally makes this peer compare its register more often for a while. That is
        // not needed if a hub is a member (`has_hub`): the hub spreads the transaction, and the outbox keeps
        // it until a peer beyond this peer's line has it.
        let register = private.filter(|_| !ctx.hubs.is_empty()).and_then(|id| ctx.registers.get(&id));
        let has_hub =
            register.is_some_and(|register| register.members.iter().any(|peer| ctx.hubs.contains(peer)));
        ctx.registers.note_stored(private, has_hub);
    }

    /// Records that a transaction of this peer is durable.
    pub(crate) fn own_persisted(&mut self, envelope: &Envelope, ctx: &mut Context) {
        self.note_stored(envelope, ctx);
        // The origin pushes to its own row itself, so a later push that makes it a head must not be relayed.
        self.seen.mark_relayed(&envelope.id());
        self.receiver.record_own_sequence(envelope);
    }

    /// Pushes a transaction of this peer. `is_awaited`: its submitter waits for other peers to store it.
    pub(crate) fn publish(
        &mut self,
        envelope: &Arc<Envelope>,
        body: Option<Payload>,
        is_awaited: bool,
        net: &mut Network<'_>,
    ) {
        let (tables, sender, _) = &mut self.split();
        let went_to_all = sender.publish(Arc::clone(envelope), body, is_awaited, tables, net);
        self.announcer.announce_own(envelope, net);
        // Every link is about to carry a packet, which the waiting announcements can share.
        if went_to_all {
            self.announcer.send_early_if_many(net.ctx);
        }
    }

    /// Forgets transactions that were corrupted on disk and are no longer stored, so that they can be
    /// received again.
    pub(crate) fn forget(&mut self, ids: &[TxId], ctx: &mut Context) {
        for id in ids {
            self.seen.forget(id);
        }
        ctx.store.held = ctx.store.held.saturating_sub(ids.len() as u64);
        // The store has changed, so reconciliation must not skip its next rounds.
        ctx.store.open_changes += 1;
    }

    /// Handles an erasure. Stops downloading the bodies that it names, and stores only their headers.
    pub(crate) fn erase(&mut self, signed: &SignedErasure, ctx: &mut Context) {
        let (tables, ..) = &mut self.split();
        for id in erased_ids(signed) {
            let awaits_body = tables
                .intake
                .get(&id)
                .is_some_and(|incoming| matches!(incoming.verified, VerifiedPart::Header));
            if awaits_body && tables.intake.private_register_of(&id) == Some(signed.erasure.register) {
                verification::persist_header(id, tables, ctx);
                ctx.wake_at(Timer::Bodies, ctx.now.time);
            }
        }
    }

    /// Handles a change of which signers are trusted. Refused transactions may be received again, and a
    /// signature check that is in progress is repeated if it finds the signer untrusted.
    pub(crate) fn trust_changed(&mut self) {
        self.seen.forget_refusals();
        self.intake.trust_changes += 1;
    }

    /// Checks a transaction again that was quarantined because its signer was not trusted.
    pub(crate) fn reconsider(
        &mut self,
        push: Push,
        from: PeerId,
        refetch: Refetch,
        links: &Links,
        ctx: &mut Context,
    ) {
        let (tables, _, receiver) = &mut self.split();
        receiver.reconsider(push, from, refetch, tables, links, ctx);
    }

    /// Handles a newly established link, which may lead to a holder of a body that is being fetched.
    pub(crate) fn link_ready(&mut self, ctx: &mut Context) {
        // Pushes may be missed while links change, so this peer announces to more peers for a while.
        self.misses.disturb(ctx.now.time);
        if self.bodies.len() > 0 {
            ctx.wake_at(Timer::Bodies, ctx.now.time);
        }
    }

    /// Handles the end of the link to a hub. Announces the transactions that the hub has not acknowledged.
    pub(crate) fn hub_link_ended(&mut self, session: &mut Session, net: &mut Network<'_>) {
        for push in session.unacknowledged() {
            if hub_routes::is_left_to_hub(&push, session, net.ctx) {
                self.announcer.announce_past_hub(&push.envelope, session.link, net);
            }
        }
    }

    /// Drops the queued announcements for peers that are no longer members of the private register `id`.
    pub(crate) fn register_changed(
        &mut self,
        id: RegisterId,
        removed: &[PeerId],
        links: &Links,
        ctx: &Context,
    ) {
        self.announcer.register_changed(id, removed, links, ctx);
    }

    // Messages.

    /// Handles a push that arrived as frame `sequence` of a link. `is_wanted`: whether reconciliation has
    /// found a transaction missing.
    pub(crate) fn receive(
        &mut self,
        link: LinkId,
        sequence: u64,
        push: Push<Carried>,
        is_wanted: impl Fn(&TxId) -> bool,
        net: &mut Network<'_>,
    ) {
        let (tables, sender, receiver) = &mut self.split();
        receiver.receive((link, sequence), push, is_wanted, sender, tables, net);
    }

    /// Handles an announcement, whose short ids were made with `salt` (see `salts.rs`).
    pub(crate) fn receive_announcement(
        &mut self,
        link: LinkId,
        salt: u64,
        short_ids: &[[u8; 8]],
        links: &Links,
        ctx: &mut Context,
    ) {
        let (tables, _, receiver) = &mut self.split();
        receiver.fetcher.receive_announcement(link, salt, short_ids, tables, links, ctx);
    }

    /// Handles an offer of chunks. For a body that this peer is handing out, the offer shows how far the
    /// chunks have spread. For a body that it is receiving, the offer shows which chunks it can request.
    pub(crate) fn receive_offer(&mut self, from: PeerId, id: TxId, chunks: &ChunkSet, net: &mut Network<'_>) {
        let Some(session) =
            net.links.active_link_to(&from).filter(|session| session.capabilities.reads_offers)
        else {
            return;
        };
        let (tables, sender, _) = &mut self.split();
        if sender.seeder.is_seeding(&id) {
            sender.seeder.receive_offer(from, id, chunks, &mut sender.server, tables, net);
        } else if tables.intake.get(&id).is_some() {
            offers::receive_offer(from, id, chunks, tables, net);
        } else {
            // The push of the header may be lost, so the offer counts as an announcement.
            let salt = salt(&net.ctx.config.network, net.ctx.now.wall);
            self.receive_announcement(session.link, salt, &[short_id(salt, &id)], net.links, net.ctx);
        }
    }

    pub(crate) fn receive_chunk(
        &mut self,
        from: PeerId,
        id: TxId,
        index: u32,
        piece: ReceivedChunk,
        net: &mut Network<'_>,
    ) {
        let (tables, sender, _) = &mut self.split();
        download::receive_chunk(from, id, index, piece, sender, tables, net);
    }

    /// Handles a chunk that failed to decompress: reports its sender, and requests the body from other
    /// holders.
    pub(crate) fn refuse_chunk(&mut self, from: PeerId, id: &TxId, detail: String, net: &mut Network<'_>) {
        download::refuse_chunk(from, id, detail, &mut self.split().0, net);
    }

    /// Handles a peer's reply that it cannot supply these requested transactions.
    pub(crate) fn unavailable(&mut self, from: PeerId, ids: &[TxId], links: &mut Links, ctx: &mut Context) {
        download::receive_unavailable(from, ids, &mut self.split().0, links, ctx);
    }

    /// Handles the news that `holder` has these transactions. A download that has no other holder left to ask
    /// continues from `holder`.
    pub(crate) fn resume_transfers(&mut self, holder: PeerId, ids: &[TxId], ctx: &Context) {
        for id in ids {
            self.bodies.resume(id, holder, ctx.now.time);
        }
    }

    /// Serves a request for transactions by id or short id. `whole`: certificates are to be sent in full, not
    /// as digests.
    pub(crate) fn serve_fetch(
        &mut self,
        link: LinkId,
        ids: Vec<TxId>,
        salt: u64,
        short_ids: &[[u8; 8]],
        whole: bool,
        net: &mut Network<'_>,
    ) {
        let (tables, sender, _) = &mut self.split();
        sender.server.serve_fetch(link, FetchRequest { ids, salt, short_ids, whole }, tables, net);
    }

    /// Queues stored transactions for the remote peer, such as those that reconciliation found missing there.
    pub(crate) fn serve_sync(&mut self, link: LinkId, wanted: Vec<TxId>, net: &mut Network<'_>) {
        let (tables, sender, _) = &mut self.split();
        sender.server.queue_bulk(link, wanted.into_iter().map(Item::Envelope), Lane::Normal, tables, net);
    }

    pub(crate) fn serve_chunks(
        &mut self,
        link: LinkId,
        id: TxId,
        asked: Range<u32>,
        lane: Lane,
        net: &mut Network<'_>,
    ) {
        let (tables, sender, _) = &mut self.split();
        sender.server.serve_chunks(link, id, asked, lane, tables, net);
    }

    /// Sends queued transactions and chunks, as far as the link's send window allows.
    pub(crate) fn send_bulk(&mut self, link: LinkId, net: &mut Network<'_>) {
        let (tables, sender, _) = &mut self.split();
        sender.server.send_bulk(link, tables, net);
    }

    pub(crate) fn bulk_acknowledged(&mut self, link: LinkId, net: &mut Network<'_>) {
        let (tables, sender, _) = &mut self.split();
        sender.server.bulk_acknowledged(link, tables, net);
    }

    /// Tells the remote peer which of these transactions this peer stores.
    pub(crate) fn answer_holds(&mut self, link: LinkId, ids: Vec<TxId>, net: &mut Network<'_>) {
        holds::answer(link, ids, &mut self.split().0, net);
    }

    // Results from the driver.

    /// Handles the result of a store lookup. `held` has one entry for each id that was looked up.
    pub(crate) fn looked_up(&mut self, op: OpId, held: &[StoredAs], net: &mut Network<'_>) {
        let (tables, ..) = &mut self.split();
        match tables.operations.end(op) {
            Some(DisseminationOperation::LookUp(id)) => verification::looked_up(id, held, tables, net),
            Some(DisseminationOperation::LookUpErased(id)) => {
                // A remote peer keeps requesting this erased body. Record the register, so that
                // reconciliation can hide the transaction.
                if let [StoredAs::Private(register)] = held {
                    net.ctx.erasures.undeliverable.insert(id, *register);
                }
            }
            Some(DisseminationOperation::AnswerHolds { link, ids }) => {
                holds::answer_from_store(link, ids, held, tables, net);
            }
            _ => {}
        }
    }

    /// Handles the result of checking a received transaction's signature and certificate.
    pub(crate) fn verified(&mut self, op: OpId, verdict: Verdict, net: &mut Network<'_>) {
        let Some(DisseminationOperation::Verify(id)) = self.operations.end(op) else { return };
        let (tables, sender, _) = &mut self.split();
        verification::finish(id, verdict, sender, tables, net);
    }

    /// Handles the result of writing a received transaction. If the transaction is new here, confirms it to
    /// the peers that have asked about it, and announces it. `is_wanted`: whether reconciliation waits for a
    /// transaction.
    pub(crate) fn persisted(
        &mut self,
        op: OpId,
        is_durable: bool,
        is_wanted: impl Fn(&TxId) -> bool,
        net: &mut Network<'_>,
    ) {
        let Some(DisseminationOperation::Persist(id)) = self.operations.end(op) else { return };
        let (tables, sender, receiver) = &mut self.split();
        if let Some(mut stored) = receiver.persisted(id, is_durable, &is_wanted, tables, net) {
            // A transaction that came only by reconciliation is not passed on: the other peers probably have
            // it.
            if stored.pushed || !is_wanted(&id) {
                sender.flood_shortcuts(&stored, tables, net);
            }
            self.confirmations.add(&stored, net.ctx);
            // The peers that get the transaction from a hub need no announcement.
            let hub = hub_routes::find_spreading_hub(&stored, net.links, net.ctx);
            if let Some(hub) = hub {
                stored.holders.extend(hub_routes::list_served(hub, net.links));
            }
            net.ctx.registers.note_stored(stored.push.envelope.header().private, hub.is_some());
            // An erased transaction is not announced: its header is not urgent, and reconciliation brings it.
            if !net.ctx.erasures.covers(&stored.push.envelope) {
                self.announcer.announce(&stored, &self.misses, net);
            }
        }
    }

    /// Handles the result of a store read, which was made to serve a request or to relay a stored
    /// transaction.
    pub(crate) fn loaded(&mut self, op: OpId, found: Option<Loaded>, net: &mut Network<'_>) {
        let (tables, sender, _) = &mut self.split();
        match tables.operations.end(op) {
            Some(DisseminationOperation::Load { link, item }) => {
                sender.server.loaded(link, item, found, tables, net);
            }
            Some(DisseminationOperation::LoadForRow { routing, holders }) => {
                if let Some(Loaded::Envelope { envelope, body }) = found {
                    // The zeros are placeholders for the row count and the hop count, which `routing` sets.
                    let mut push = Push::plain(envelope, body, 0, 0);
                    routing.apply_to(&mut push);
                    sender.pass_on(push, &holders, tables, net);
                }
            }
            _ => {}
        }
    }

    // Timers.

    /// On `Timer::Unacknowledged`: replaces silent heads, and continues bulk transfers.
    pub(crate) fn handle_overdue(&mut self, net: &mut Network<'_>) {
        let (tables, sender, _) = &mut self.split();
        for (hub, push) in sender.handle_overdue(tables, net) {
            self.announcer.announce_past_hub(&push.envelope, hub, net);
        }
    }

    pub(crate) fn send_announcements(&mut self, links: &mut Links, ctx: &mut Context) {
        self.announcer.send_due(&mut self.misses, links, ctx);
    }

    /// On `Timer::Fetch`: requests the missing transactions whose fetch is due.
    pub(crate) fn fetch(&mut self, links: &mut Links, ctx: &mut Context) {
        self.receiver.fetcher.send_due(&self.intake, links, ctx);
    }

    pub(crate) fn request_chunks(&mut self, links: &mut Links, ctx: &mut Context) {
        download::request_chunks(&mut self.split().0, links, ctx);
    }

    /// On `Timer::Offers`: runs one round for the large bodies that this peer hands out or exchanges with
    /// other receivers.
    pub(crate) fn exchange_offers(&mut self, net: &mut Network<'_>) {
        let (tables, sender, _) = &mut self.split();
        let is_seeding = sender.seeder.run_round(&mut sender.server, tables, net);
        let is_in_swarm = offers::run_round(tables, net);
        if is_seeding || is_in_swarm {
            net.ctx.wake_in(Timer::Offers, offer_interval(net.links));
        }
    }

    /// On `Timer::HeldBack`: admits the transactions that were dated in the future, once their time has come.
    pub(crate) fn release_held_back(&mut self, links: &Links, ctx: &mut Context) {
        let (tables, _, receiver) = &mut self.split();
        receiver.release_held_back(tables, links, ctx);
    }

    /// On `Timer::ConfirmStored`: answers the peers that asked about transactions that are now durable.
    pub(crate) fn confirm_stored(&mut self, links: &mut Links, ctx: &mut Context) {
        self.confirmations.send(links, ctx);
    }
}
