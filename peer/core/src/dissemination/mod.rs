//! Spreads transactions between peers. The peer's state machine (`peer.rs`) passes messages, timers and store results to `Dissemination`,
//! whose methods are in the files of this folder.
//!
//! Peers are arranged in a grid of rows. The origin (the publishing peer) pushes a transaction to its own row and to a head in every other
//! row, which relays it to that row (`push`, `send`, `receive`). Receivers then announce its id, so that a peer that missed the push can
//! fetch it (`repair`, `serve`). Large bodies travel in chunks (`chunks`, `offers`).

mod announce;
mod bodies;
mod chunks;
mod fetch;
mod intake;
mod misses;
mod offers;
mod origins;
mod private;
mod push;
mod receive;
mod references;
mod repair;
mod seeding;
mod seen;
mod send;
mod serve;
mod sparse;
mod swarm;
mod transfer;
mod unresolved;

use std::collections::BTreeMap;
use std::sync::Arc;

use self::announce::Announcements;
use self::bodies::Bodies;
use self::fetch::{Fetches, ShortId};
use self::intake::Intake;
use self::misses::LossEstimate;
use self::origins::OriginSequences;
use self::references::CertificateDigests;
use self::seeding::Seeding;
use self::seen::RecentTransactions;
use self::unresolved::UnresolvedPushes;
use crate::context::{Context, Operations};
use crate::envelope::{Envelope, SyncKey};
use crate::links::budget::Item;
use crate::membership::Network;
use crate::message::Push;
use crate::payload::Payload;
use crate::register::RegisterId;
use crate::timers::Timer;
use crate::types::{LinkId, Now, PeerId, TxId};
use crate::view::Size;

pub use self::announce::salt;
pub(crate) use self::intake::PENDING_MAX;
pub(crate) use self::receive::refuse;
pub(crate) use self::repair::fetch_lost;
pub(crate) use self::seen::TransactionStatus;
pub(crate) use self::send::{push_again, replace_link};
pub(crate) use self::transfer::VerifiedChunk;

/// Why a pending request to the driver (a signature check or a store access) was made.
#[derive(Debug)]
pub(crate) enum Operation {
    Verify(TxId),
    Persist(TxId),
    /// Checks whether a received transaction is already stored.
    LookUp(TxId),
    /// Checks which of these are stored, to answer the remote peer of a link.
    AnswerHolds {
        link: LinkId,
        ids: Vec<TxId>,
    },
    /// Reads an item that the remote peer of a link has requested.
    Load {
        link: LinkId,
        item: Item,
    },
    /// Reads a stored transaction to relay it to this peer's row.
    LoadForRow {
        rows: u32,
        hops: u32,
        holders: Vec<PeerId>,
    },
}

/// State of the dissemination subsystem.
#[derive(Debug)]
pub(crate) struct Dissemination {
    pub(crate) seen: RecentTransactions,
    pub(crate) intake: Intake,
    pub(crate) misses: LossEstimate,
    announcements: Announcements,
    fetches: Fetches<ShortId>,
    unresolved: UnresolvedPushes,
    digests: CertificateDigests,
    pub(crate) bodies: Bodies,
    /// The large bodies of this peer that it is handing out.
    seedings: BTreeMap<TxId, (Arc<Envelope>, Seeding)>,
    origins: OriginSequences,
    /// Links that wait for a chunk that is being read from the store. Each link has at most `LOADS_MAX` reads in progress.
    chunk_loads: BTreeMap<(TxId, u32), Vec<LinkId>>,
    /// Transactions that have just become durable, each with its private register, by the link that asked about them before.
    /// `confirm_stored` sends them in a batch, on a timer that is due at once.
    confirmations: BTreeMap<LinkId, Vec<(TxId, Option<RegisterId>)>>,
    pub(crate) operations: Operations<Operation>,
}

impl Dissemination {
    pub(crate) fn new(fetch_bytes_max: u64, now: Now) -> Self {
        Self {
            seen: RecentTransactions::new(now.wall),
            intake: Intake::default(),
            misses: LossEstimate::default(),
            announcements: Announcements::default(),
            fetches: Fetches::new(fetch::ANNOUNCED),
            unresolved: UnresolvedPushes::default(),
            digests: CertificateDigests::default(),
            bodies: Bodies::new(fetch_bytes_max),
            seedings: BTreeMap::new(),
            origins: OriginSequences::default(),
            chunk_loads: BTreeMap::new(),
            confirmations: BTreeMap::new(),
            operations: Operations::default(),
        }
    }

    /// Records that a transaction of this peer is durable.
    pub(crate) fn own_persisted(&mut self, envelope: &Envelope, ctx: &mut Context) {
        let SyncKey { published, id } = envelope.key();
        self.seen.held(id, published, ctx.now.time);
        ctx.store.held += 1;
        ctx.store.note_transaction(envelope.header().private);
        ctx.registers.note_stored(envelope.header().private);
        // The origin pushes to its own row itself, so a later push that makes it a head must not be relayed.
        self.seen.relay(&id);
        self.origins.used(envelope.header(), id);
    }

    /// Pushes a transaction of this peer: hop 1.
    pub(crate) fn publish(&mut self, envelope: Arc<Envelope>, body: Option<Payload>, net: &mut Network<'_>) {
        let push = Push { envelope, body, rows: 1, head: false, hops: 1, chunks_follow: false };
        let (id, header) = (push.envelope.id(), push.envelope.header());
        let origin = push::Origin {
            me: &net.ctx.me,
            reachable: !net.ctx.config.advertise.is_empty(),
            grid: &net.directory.in_use,
            heads: self.misses.heads(),
        };
        let mut targets = match header.private {
            Some(_) => private::targets(header, net),
            None => push::from_origin(&origin, &id, &send::neighbours(header, net.links, net.ctx)),
        };
        let goes_to_all = header.private.is_none() && net.directory.in_use.rows <= 1;
        self.start_seeding(&push.envelope, &mut targets, net);
        self.push_to(&targets, push, net);
        self.hand_out_first(id, net);
        // Announcements can share the packets of the push.
        if goes_to_all && self.announcements.make_due_if_many(net.ctx.now.time) {
            self.wake_for_announcements(net.ctx);
        }
    }

    /// Forgets transactions that were corrupted on disk and are no longer stored.
    pub(crate) fn forget(&mut self, ids: &[TxId], ctx: &mut Context) {
        for id in ids {
            self.seen.forget(id);
        }
        ctx.store.held = ctx.store.held.saturating_sub(ids.len() as u64);
        ctx.store.open_changes += 1;
    }

    /// Handles a newly established link, which may lead to a holder of a body that is being fetched.
    pub(crate) fn link_ready(&mut self, ctx: &mut Context) {
        self.misses.disturb(ctx.now.time);
        if self.bodies.len() > 0 {
            ctx.wake_at(Timer::Bodies, ctx.now.time);
        }
    }

    pub(crate) fn sizes(&self) -> Vec<Size> {
        let several = [&self.seen.sizes()[..], &self.intake.sizes(), &self.misses.sizes()].concat();
        let single =
            [self.announcements.size(), self.fetches.size(), self.unresolved.size(), self.bodies.size()];
        let seedings = Size {
            name: "large bodies being handed out",
            len: self.seedings.len(),
            max: offers::SEEDINGS_MAX,
        };
        several.into_iter().chain(single).chain([seedings]).collect()
    }
}
