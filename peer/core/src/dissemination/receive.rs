//! Receives transactions from other peers: deduplicate, verify, relay and persist, then acknowledge and announce.
//!
//! `receive` handles a `Push` message. Store lookups, signature checks and writes are requested from the driver, and their results return
//! through `looked_up`, `verified` and `persisted`.
//!
//! Peers are arranged in rows; a push marked `head` asks this peer to relay it to its row. A holder is a peer known to have the
//! transaction. A declaration is the signed list of a private register's members and writers.

use std::sync::Arc;
use std::time::Duration;

use super::intake::{Incoming, VerifiedPart};
use super::transfer::VerifiedChunk;
use super::{Dissemination, Operation, TransactionStatus};
use crate::context::{Context, Signal};
use crate::envelope::{Carried, Header, SyncKey};
use crate::event::{Event, EvidenceKind, LoadWhat, Output, Verdict, Verifiable};
use crate::links::Links;
use crate::links::session::AckTiming;
use crate::membership::Network;
use crate::message::Push;
use crate::register::Presence;
use crate::timers::Timer;
use crate::tree::Body;
use crate::types::bounds::{BODY_BYTES_MAX, PUBLISHED_AHEAD_MS_MAX, PUSH_BODY_BYTES_MAX};
use crate::types::{LinkId, OpId, PeerId, TxId, WallTime};

/// How long a refused transaction is not requested again; the trusted certificates may have changed by then. Guess.
const REFUSED_FOR: Duration = Duration::from_secs(10 * 60);

/// Refuses an invalid transaction and reports its sender. It is not acknowledged, or the sender would count this peer as a holder.
pub(crate) fn refuse(link: LinkId, id: TxId, kind: EvidenceKind, detail: String, net: &mut Network<'_>) {
    net.ctx.signal(Signal::Arrived { id, is_kept: false });
    let Some(session) = net.links.get_mut(link) else { return };
    if session.refuse(id) {
        net.ctx.report(session.peer.id, kind, detail);
    }
}

/// Whether a push is a transaction of this network, in a form that this peer reads.
fn check_header(link: LinkId, push: &Push<Carried>, from: PeerId, net: &mut Network<'_>) -> bool {
    if matches!(push.envelope, Carried::Referring(_)) && net.ctx.config.references_after.is_none() {
        // Not acknowledged, because it is not stored.
        let detail = "a push refers to its certificate, which this peer does not read";
        net.links.fault(link, detail.to_owned(), net.ctx);
        return false;
    }
    let (id, header) = (push.envelope.id(), push.envelope.header());
    if header.network != net.ctx.config.network {
        let detail = format!("transaction {id} is of network '{}'", header.network);
        refuse(link, id, EvidenceKind::OtherNetwork, detail, net);
        return false;
    }
    let (published, now_ms) = (header.published.as_unix_ms(), net.ctx.now.wall.as_unix_ms());
    if header.origin == from && published.saturating_mul(1000).abs_diff(now_ms) < now_ms / 16 {
        let rule = "that is in seconds, and milliseconds are wanted";
        net.links.fault(link, format!("header.published_unix_ms is {published}: {rule}"), net.ctx);
        return false;
    }
    true
}

/// Whether this peer holds the register of a push, and the sender and the origin may publish it there. A failure is not reported against
/// the sender: one of the two peers may know a later declaration.
fn check_register(link: LinkId, sequence: u64, push: &Push<Carried>, net: &mut Network<'_>) -> bool {
    let (header, ctx) = (push.envelope.header(), &mut *net.ctx);
    let Some(session) = net.links.get(link) else { return false };
    let is_taken = match header.private {
        None => ctx.config.holds.contains(&header.register),
        private => session.may_know(private, ctx) && ctx.registers.is_valid(header),
    };
    if !is_taken {
        ctx.signal(Signal::Arrived { id: push.envelope.id(), is_kept: false });
        // Older versions push every register even to a peer that holds only some, and would retry without an acknowledgement. They do not
        // count such a peer as a holder.
        if !session.knows_registers && header.private.is_none() {
            net.links.acknowledge(link, sequence, AckTiming::Soon, ctx);
        }
    }
    is_taken
}

/// The retention floor of the transaction's register: transactions published before this time are not accepted.
fn floor_of(header: &Header, ctx: &Context) -> WallTime {
    header
        .private
        .and_then(|id| ctx.registers.get(&id))
        .map_or(ctx.store.floor, |register| register.floor(ctx.now.wall))
}

/// Checks the size and the body of a push against its header. A push without a body passes if the size is allowed.
fn check_body(link: LinkId, push: &Push<Carried>, net: &mut Network<'_>) -> bool {
    let (id, header) = (push.envelope.id(), push.envelope.header());
    if header.body_bytes > BODY_BYTES_MAX {
        let detail = format!("transaction {id} has {} bytes, more than {BODY_BYTES_MAX}", header.body_bytes);
        refuse(link, id, EvidenceKind::Protocol, detail, net);
        return false;
    }
    let Some(body) = &push.body else { return true };
    let is_whole = body.len() as u64 == header.body_bytes && body.len() <= PUSH_BODY_BYTES_MAX;
    let is_right = is_whole && Body::new(body.plain().clone()).root() == header.body_root;
    if !is_right {
        let detail = format!("the body of transaction {id} does not match its header");
        refuse(link, id, EvidenceKind::BadBody, detail, net);
    }
    is_right
}

impl Dissemination {
    /// Handles a push that arrived as frame `sequence` of a link. `is_wanted`: whether reconciliation has found a transaction missing.
    pub(crate) fn receive(
        &mut self,
        link: LinkId,
        sequence: u64,
        mut push: Push<Carried>,
        is_wanted: impl Fn(&TxId) -> bool,
        net: &mut Network<'_>,
    ) {
        let Some(session) = net.links.get_mut(link) else { return };
        if push.hops <= 1 && push.rows > session.rows {
            session.rows = push.rows;
        }
        let from = session.peer.id;
        if !check_header(link, &push, from, net) || !check_register(link, sequence, &push, net) {
            return;
        }
        push.head &= push.envelope.header().private.is_none();
        // A frame with a body is acknowledged once the transaction is durable. A header alone promises nothing.
        let ack = push.body.is_some().then_some((link, sequence));
        let (SyncKey { published, id }, now) = (push.envelope.key(), net.ctx.now.time);
        if published < floor_of(push.envelope.header(), net.ctx) {
            // Older than the retention floor, so it is dropped. The sender is not at fault.
            if ack.is_none() {
                net.links.acknowledge(link, sequence, AckTiming::Soon, net.ctx);
            }
            self.take_announcers(&id);
            self.unresolved.remove(&id);
            net.ctx.signal(Signal::Arrived { id, is_kept: false });
            // The next declaration may lower the floor of a private register.
            if push.envelope.header().private.is_none() {
                self.seen.refused(id, published, now + REFUSED_FOR);
            }
            net.ctx.event(Event::TooOld { from });
            return;
        }
        if !check_body(link, &push, net) {
            return;
        }
        let known = match self.seen.known(&id, published, now) {
            // The cache says held, but reconciliation found it missing: retention removed it, and a later declaration retains for longer.
            TransactionStatus::Held if push.envelope.header().private.is_some() && is_wanted(&id) => {
                TransactionStatus::MaybeHeld
            }
            known => known,
        };
        let (is_held, is_refused) = (known == TransactionStatus::Held, known == TransactionStatus::Refused);
        if is_held || ack.is_none() && !is_refused {
            net.links.acknowledge(link, sequence, AckTiming::Soon, net.ctx);
        }
        if is_held || is_refused {
            net.ctx.event(Event::Duplicate { from });
            if push.hops > 0 {
                self.misses.pushed(&id);
            }
            if push.head && is_held && self.seen.relay(&id) {
                // It arrived earlier by another path, but this peer must still relay it to its row. The stored envelope is relayed, because
                // this copy is not verified.
                let holders = vec![from, push.envelope.header().origin];
                let (rows, hops) = (push.rows, push.hops.saturating_add(1));
                let op = self.operations.begin(Operation::LoadForRow { rows, hops, holders }, net.ctx);
                net.ctx.output(Output::Load { op, id, what: LoadWhat::Envelope });
            }
            return;
        }
        let resolved = self.resolve(push, net.directory);
        if known == TransactionStatus::Pending {
            self.bodies.add_holder(&id, from);
            if self.bodies.len() > 0 {
                net.ctx.wake_at(Timer::Bodies, now);
            }
            let is_acknowledged = match resolved {
                Ok(push) => self.intake.add_duplicate(&push, from, ack),
                Err(push) => self.intake.record_duplicate(&id, &push, from, ack),
            };
            if is_acknowledged {
                net.ctx.event(Event::Duplicate { from });
            }
            return self.relay(&id, net);
        }
        match resolved {
            Ok(mut push) => {
                let earlier = self.unresolved.arrived(&id, &mut push);
                let mut incoming = Incoming::new(push, from, ack);
                incoming.acks.extend(earlier);
                let maybe_held = known == TransactionStatus::MaybeHeld && !is_wanted(&id);
                self.take_in(incoming, maybe_held, net.links, net.ctx);
            }
            // The referenced certificate is unknown. The sender is not at fault, and can supply the full envelope.
            Err(push) => {
                let on = self.take_announcers(&id).into_iter().chain([link]);
                net.ctx.wake_at(Timer::Fetch, self.unresolved.came(id, &push, ack, on, now));
                net.ctx.signal(Signal::Progressed { id });
                net.ctx.signal(Signal::UnknownCertificate { link, from });
            }
        }
    }

    /// Admits a new transaction: holds it back if it is dated in the future, and otherwise starts its store lookup or verification.
    fn take_in(&mut self, mut incoming: Incoming, maybe_held: bool, links: &Links, ctx: &mut Context) {
        let (key, is_again) = (incoming.key(), incoming.push.envelope.again().is_some());
        let limit = ctx.now.wall.as_unix_ms().saturating_add(PUBLISHED_AHEAD_MS_MAX);
        if key.published.as_unix_ms() > limit {
            let ahead = key.published.as_unix_ms() - ctx.now.wall.as_unix_ms();
            let detail = format!("transaction {} is published {ahead} ms from now", key.id);
            ctx.report(incoming.push.envelope.header().origin, EvidenceKind::ClockAhead, detail);
            // It is held back and not stored, so it is not acknowledged.
            incoming.acks.clear();
            self.intake.hold_back(incoming);
            ctx.signal(Signal::Arrived { id: key.id, is_kept: false });
            self.wake_for_held_back(ctx);
            return;
        }
        self.unresolved.remove(&key.id);
        for announcer in self.take_announcers(&key.id) {
            if let Some(session) = links.get(announcer) {
                incoming.holders.push(session.peer.id);
            }
        }
        if self.intake.add(incoming).is_err() {
            // Reconciliation brings it later.
            return;
        }
        self.seen.pending(key.id, key.published);
        if maybe_held || is_again {
            let op = self.operations.begin(Operation::LookUp(key.id), ctx);
            ctx.output(Output::Lookup { op, ids: vec![key.id] });
        } else {
            self.verify(key.id, ctx);
        }
    }

    /// Handles the store's answer to a lookup of ids.
    pub(crate) fn looked_up(&mut self, op: OpId, held: &[Presence], net: &mut Network<'_>) {
        let id = match self.operations.end(op) {
            Some(Operation::LookUp(id)) => id,
            Some(Operation::AnswerHolds { link, ids }) => return self.say_held(link, ids, held, net),
            _ => return,
        };
        let is_stored = held.first().is_some_and(|held| *held != Presence::Absent);
        let Some(incoming) = self.intake.get_mut(&id) else { return };
        if !is_stored || incoming.push.envelope.again().is_some() {
            incoming.is_stored = is_stored;
            return self.verify(id, net.ctx);
        }
        if let Some(incoming) = self.intake.remove(&id) {
            self.seen.held(id, incoming.key().published, net.ctx.now.time);
            net.ctx.signal(Signal::Arrived { id, is_kept: false });
            acknowledge_all(&incoming, net.links, net.ctx);
            net.ctx.event(Event::Duplicate { from: incoming.from });
        }
    }

    fn verify(&mut self, id: TxId, ctx: &mut Context) {
        if let Some(incoming) = self.intake.get(&id) {
            let op = self.operations.begin(Operation::Verify(id), ctx);
            let item = Verifiable::Envelope(incoming.push.envelope.clone());
            ctx.output(Output::Verify { op, item });
        }
    }

    /// Handles the result of verifying a transaction's signature and certificate.
    pub(crate) fn verified(&mut self, op: OpId, verdict: Verdict, net: &mut Network<'_>) {
        let Some(Operation::Verify(id)) = self.operations.end(op) else { return };
        let Some(incoming) = self.intake.get(&id) else { return };
        let (from, published) = (incoming.from, incoming.key().published);
        match verdict {
            Verdict::Valid if !net.ctx.registers.is_valid(incoming.push.envelope.header()) => {
                self.give_up(id, net.ctx);
            }
            Verdict::Valid if incoming.is_stored => {
                let envelope = incoming.push.envelope.clone();
                let op = self.operations.begin(Operation::Persist(id), net.ctx);
                net.ctx.output(Output::Replace { op, envelope });
            }
            Verdict::Valid => match incoming.push.body.clone() {
                Some(body) => {
                    // The body is a single chunk, so its hash is the root. `check_body` compared it with the header on arrival.
                    let leaves = vec![incoming.push.envelope.header().body_root];
                    self.complete(id, Arc::new(Body::from_verified(body, leaves)), Vec::new(), net);
                }
                None => self.header_verified(id, net),
            },
            Verdict::Forged(detail) => {
                net.ctx.report(from, EvidenceKind::BadSignature, detail);
                if self.intake.next_copy(&id).is_some() {
                    self.verify(id, net.ctx);
                } else {
                    self.seen.release(&id);
                    net.ctx.signal(Signal::Arrived { id, is_kept: false });
                }
            }
            Verdict::Untrusted(reason) => {
                let until = net.ctx.now.time + REFUSED_FOR;
                // Quarantined and not acknowledged, or its origin would count this peer as a holder.
                if let Some(Incoming { push, from, .. }) = self.intake.remove(&id) {
                    net.ctx.signal(Signal::Untrusted { push, from, reason });
                    net.ctx.wake_at(Timer::Quarantine, until);
                }
                net.ctx.signal(Signal::Arrived { id, is_kept: false });
                self.seen.refused(id, published, until);
            }
        }
    }

    /// Handles the verified header of a chunked body: relays the header at once, and the chunks as they arrive.
    fn header_verified(&mut self, id: TxId, net: &mut Network<'_>) {
        let early = self.intake.take_early(&id);
        let Some(incoming) = self.intake.get_mut(&id) else { return };
        incoming.verified = VerifiedPart::Header;
        let from = incoming.from;
        self.fetch_body(id, net);
        self.relay(&id, net);
        for (index, piece) in early {
            self.take_chunk(from, id, index, piece, net);
        }
    }

    /// Header and body are verified: passes them on and makes them durable.
    pub(super) fn complete(
        &mut self,
        id: TxId,
        body: Arc<Body>,
        pieces: Vec<VerifiedChunk>,
        net: &mut Network<'_>,
    ) {
        let Some(incoming) = self.intake.get_mut(&id) else { return };
        // A declaration may have removed the origin as a writer while the body arrived. The store sets aside only the transactions that it
        // was given before that declaration.
        if !net.ctx.registers.is_valid(incoming.push.envelope.header()) {
            return self.give_up(id, net.ctx);
        }
        incoming.verified = VerifiedPart::Whole(body.payload().clone(), pieces);
        let envelope = incoming.push.envelope.clone();
        self.relay(&id, net);
        let op = self.operations.begin(Operation::Persist(id), net.ctx);
        net.ctx.output(Output::Persist { op, envelope, body, submitted: None });
    }

    /// Relays a verified incoming transaction to this peer's row, once, if this peer is the row's head for it.
    fn relay(&mut self, id: &TxId, net: &mut Network<'_>) {
        let Some(incoming) = self.intake.get(id).filter(|incoming| incoming.push.head) else { return };
        let is_large = incoming.push.envelope.header().body_bytes > PUSH_BODY_BYTES_MAX as u64;
        let body = match &incoming.verified {
            VerifiedPart::Whole(body, _) => Some(body.clone()),
            VerifiedPart::Header if is_large => None,
            VerifiedPart::Header | VerifiedPart::Nothing => return,
        };
        if self.seen.relay(id) {
            let (holders, hops) = (incoming.holders.clone(), incoming.push.hops.saturating_add(1));
            let push = Push { body, hops, ..incoming.push.clone() };
            self.push_to_row(push, &holders, net);
        }
    }

    /// Handles the result of persisting a transaction. `is_wanted`: whether reconciliation waits for it.
    pub(crate) fn persisted(
        &mut self,
        op: OpId,
        is_durable: bool,
        is_wanted: impl Fn(&TxId) -> bool,
        net: &mut Network<'_>,
    ) {
        let Some(Operation::Persist(id)) = self.operations.end(op) else { return };
        let incoming = self.intake.remove(&id);
        if !is_durable {
            // Not stored, so not acknowledged: the sender or reconciliation delivers it again.
            self.seen.release(&id);
            net.ctx.signal(Signal::Arrived { id, is_kept: false });
            return;
        }
        let Some(incoming) = incoming else { return };
        let (header, now) = (incoming.push.envelope.header(), net.ctx.now);
        self.seen.held(id, incoming.key().published, now.time);
        if header.private.is_none() {
            self.seen.received_open(&id);
        }
        net.ctx.store.note_transaction(header.private);
        let is_wanted = is_wanted(&id);
        if is_wanted && incoming.pushed {
            net.ctx.signal(Signal::Pushed { id });
        }
        net.ctx.signal(Signal::Arrived { id, is_kept: true });
        // The origin may have been removed meanwhile. The transaction is then set aside, and this peer does not count as a holder.
        if !net.ctx.registers.is_valid(header) {
            return;
        }
        if incoming.is_stored {
            return acknowledge_all(&incoming, net.links, net.ctx);
        }
        net.ctx.store.held += 1;
        net.ctx.registers.note_stored(header.private);
        if let Some(first) = self.origins.used(header, id) {
            let (origin, incarnation, sequence) = (header.origin, header.incarnation, header.sequence);
            net.ctx.event(Event::Equivocation { origin, incarnation, sequence, first, second: id });
        }
        acknowledge_all(&incoming, net.links, net.ctx);
        for link in &incoming.asked {
            self.confirmations.entry(*link).or_default().push((id, header.private));
            net.ctx.wake_at(Timer::Holds, now.time);
        }
        let age_ms = now.wall.as_unix_ms().saturating_sub(header.published.as_unix_ms());
        let (hops, body_bytes) = (incoming.push.hops, header.body_bytes);
        net.ctx.reputation.credit(&incoming.from);
        net.ctx.event(Event::Received { id, from: incoming.from, hops, body_bytes, age_ms });
        if header.private.is_none() && (incoming.pushed || !is_wanted) {
            // Transactions from reconciliation do not count as missed pushes: many were published while this peer was offline.
            self.misses.received(id, incoming.pushed, now.time);
        }
        self.announce(&incoming, net);
        if is_wanted {
            net.ctx.wake_at(Timer::SyncRound, now.time);
        }
    }

    /// Processes a quarantined transaction again.
    pub(crate) fn reconsider(&mut self, push: Push, from: PeerId, links: &Links, ctx: &mut Context) {
        self.seen.release(&push.envelope.id());
        // The original hop count no longer means anything, and the chunks that followed the push were dropped.
        let push = Push { hops: 0, head: false, chunks_follow: false, ..push };
        self.take_in(Incoming::new(push, from, None), true, links, ctx);
    }

    fn wake_for_held_back(&mut self, ctx: &mut Context) {
        if let Some(published) = self.intake.next_release() {
            let until = published.as_unix_ms().saturating_sub(PUBLISHED_AHEAD_MS_MAX);
            let wait = until.saturating_sub(ctx.now.wall.as_unix_ms()).clamp(10, 60_000);
            ctx.wake_in(Timer::HeldBack, Duration::from_millis(wait));
        }
    }

    /// Processes future-dated transactions whose time has come.
    pub(crate) fn release_held_back(&mut self, links: &Links, ctx: &mut Context) {
        let now = ctx.now;
        let until = WallTime::from_unix_ms(now.wall.as_unix_ms().saturating_add(PUBLISHED_AHEAD_MS_MAX));
        for incoming in self.intake.release(until) {
            let SyncKey { published, id } = incoming.key();
            let known = self.seen.known(&id, published, now.time);
            if matches!(known, TransactionStatus::New | TransactionStatus::MaybeHeld) {
                self.take_in(incoming, known == TransactionStatus::MaybeHeld, links, ctx);
            }
        }
        self.wake_for_held_back(ctx);
    }
}

fn acknowledge_all(incoming: &Incoming, links: &mut Links, ctx: &mut Context) {
    for (link, sequence) in &incoming.acks {
        links.acknowledge(*link, *sequence, AckTiming::Soon, ctx);
    }
}
