//! Receives transactions from other peers: deduplicates a push, admits it, and acknowledges it once it is
//! durable. Owns `Timer::HeldBack`.
//!
//! Between admission and the disk a transaction is in the `Intake` table, and passes through
//! `verification.rs` and, if its body is large, `download.rs`.
//!
//! Reconciliation delivers the transactions that are dropped here.

mod checks;
pub(super) mod download;
mod fetcher;
mod fetches;
pub(super) mod offers;
mod origins;
mod unresolved;
pub(super) mod verification;

use std::time::Duration;

pub(crate) use self::checks::refuse;
use self::checks::{check_body, check_header, check_register};
use self::fetcher::Fetcher;
pub(crate) use self::fetcher::fetch_lost;
use self::origins::OriginSequences;
use self::verification::{REFUSED_FOR, acknowledge_all};
use super::sender::Sender;
use super::tables::intake::{Incoming, Refetch};
use super::tables::routing::Routing;
use super::tables::seen::TransactionStatus;
use super::tables::{DisseminationOperation, Tables};
use crate::context::timers::Timer;
use crate::context::{Context, Signal};
use crate::data::envelope::{Carried, Envelope, SyncKey};
use crate::event::{Event, EvidenceKind, LoadWhat, Output};
use crate::links::Links;
use crate::links::session::AckTiming;
use crate::membership::Network;
use crate::message::Push;
use crate::types::bounds::PUBLISHED_AHEAD_MS_MAX;
use crate::types::{LinkId, PeerId, TxId, WallTime};

/// Admits the transactions that other peers push or that this peer fetches.
#[derive(Debug, Default)]
pub(crate) struct Receiver {
    pub(super) fetcher: Fetcher,
    origins: OriginSequences,
}

impl Receiver {
    /// Handles a push that arrived as frame `sequence` of a link. `is_wanted`: whether reconciliation has
    /// found a transaction missing. The first case that applies decides:
    ///
    /// 1. The push is invalid, older than the floor, or was refused recently: it is dropped.
    /// 2. The transaction is stored: the push is acknowledged, and relayed if that is still to be done.
    /// 3. Another copy is arriving: the two are merged.
    /// 4. The certificate is unknown: the transaction is fetched again with its full certificate.
    /// 5. Otherwise the transaction is admitted.
    pub(crate) fn receive(
        &mut self,
        (link, sequence): (LinkId, u64),
        mut push: Push<Carried>,
        is_wanted: impl Fn(&TxId) -> bool,
        sender: &mut Sender,
        tables: &mut Tables<'_>,
        net: &mut Network<'_>,
    ) {
        let Some(session) = net.links.get_mut(link) else { return };
        // A push that was not relayed shows how many rows the sender's grid has. This peer compares that with
        // its own grid, to notice that it knows too few peers.
        if push.hops <= 1 && push.rows > session.rows {
            session.rows = push.rows;
        }
        let from = session.peer.id;
        let is_from_client = session.hubs.is_client;
        if !check_header(link, &push, from, net) || !check_register(link, &push, net) {
            return;
        }
        if push.envelope.header().private.is_some() {
            // In a private register this peer relays only for a member in another site or on a thin line, and
            // only within its own site. So it ignores `onward`, the further sites that the sender asks it to
            // push to.
            push.head = push.head && (is_from_client || net.directory.is_foreign(&from, net.ctx));
            push.onward = Box::default();
        }
        // A frame with a body is acknowledged only once the transaction is durable. A frame without a body
        // can be acknowledged on arrival, because that does not claim that the transaction is stored.
        let ack = push.body.is_some().then_some((link, sequence));
        let SyncKey { published, id } = push.envelope.key();
        let now = net.ctx.now.time;
        if !net.ctx.accepts(push.envelope.header(), published) {
            // The transaction was published before the floor, so it is dropped. The sender is not at fault. A
            // frame with a body gets no acknowledgement, which would claim that the transaction is stored.
            if ack.is_none() {
                net.links.acknowledge(link, sequence, AckTiming::Soon, net.ctx);
            }
            self.fetcher.cancel(&id, tables.seen);
            net.ctx.signal(Signal::Arrived { id, is_kept: false });
            // A private transaction is not marked as refused, because the next declaration may lower the
            // floor of its register.
            if push.envelope.header().private.is_none() {
                tables.seen.refused(id, published, now + REFUSED_FOR);
            }
            net.ctx.event(Event::TooOld { from });
            return;
        }
        if !check_body(link, &push, net) {
            return;
        }
        let known = match tables.seen.known(&id, published, now) {
            // The cache does not learn what retention removes, so the store must be asked about a transaction
            // this old.
            TransactionStatus::Held if net.ctx.store.floor.may_have_deleted(published) => {
                TransactionStatus::MaybeHeld
            }
            known => known,
        };
        let is_held = known == TransactionStatus::Held;
        let is_refused = known == TransactionStatus::Refused;
        // A refused transaction is never acknowledged. One that is still to be stored is acknowledged now
        // only if its frame has no body.
        if is_held || (ack.is_none() && !is_refused) {
            net.links.acknowledge(link, sequence, AckTiming::Soon, net.ctx);
        }
        if is_held || is_refused {
            net.ctx.event(Event::Duplicate { from });
            if !push.was_requested() {
                // If this peer has fetched the transaction, the push was only late, and must not count in the
                // estimate of lost pushes.
                tables.misses.pushed(&id);
            }
            if push.is_relayed() && is_held && tables.seen.mark_relayed(&id) {
                // The sender asks this peer to relay the transaction (`is_relayed`). It arrived earlier by
                // another path, and has not been relayed yet. The stored envelope is relayed, because this
                // copy is not verified.
                let holders = vec![from, push.envelope.header().origin];
                let mut routing = Routing::of(&push);
                routing.hops = routing.hops.saturating_add(1);
                let op =
                    tables.operations.begin(DisseminationOperation::LoadForRow { routing, holders }, net.ctx);
                net.ctx.output(Output::Load { op, id, what: LoadWhat::Envelope });
            }
            return;
        }
        // A push may name its certificate by a digest. `Err` has the push if that digest is unknown here.
        let resolved = tables.digests.resolve(push, net.directory);
        if known == TransactionStatus::Pending {
            // Another copy is being verified, downloaded or written. This sender is one more source of its
            // chunks.
            tables.bodies.add_holder(&id, from);
            if tables.bodies.len() > 0 {
                net.ctx.wake_at(Timer::Bodies, now);
            }
            // Both calls merge this copy into the pending entry, and return whether its frame will be
            // acknowledged once the transaction is durable. `add_duplicate` also keeps a differing envelope,
            // in case the first copy is forged; that needs the certificate.
            let is_acknowledged = match resolved {
                Ok(push) => tables.intake.add_duplicate(&push, from, ack),
                Err(push) => tables.intake.record_duplicate(&id, &push, from, ack),
            };
            if is_acknowledged {
                net.ctx.event(Event::Duplicate { from });
            }
            // This copy may be the first that asks this peer to relay.
            return sender.relay(&id, tables, net);
        }
        match resolved {
            Ok(mut push) => {
                let earlier_ack = self.fetcher.restore_route(&id, &mut push);
                let mut incoming = Incoming::new(push, from, ack);
                incoming.acks.extend(earlier_ack);
                // If reconciliation has found the transaction missing, the store need not be asked.
                let maybe_held = known == TransactionStatus::MaybeHeld && !is_wanted(&id);
                self.admit(incoming, maybe_held, tables, net.links, net.ctx);
            }
            // The sender is not at fault for the unknown digest, and can supply the full envelope.
            Err(push) => {
                self.fetcher.add_unresolved(link, &push, id, ack, tables.seen, net.ctx);
                net.ctx.signal(Signal::Progressed { id });
                net.ctx.signal(Signal::UnknownCertificate { link, from });
            }
        }
    }

    /// Admits a new transaction: holds it back if it is dated in the future, and otherwise starts its
    /// verification. If it may be stored already (`maybe_held`) or is republished, it is first looked up in
    /// the store.
    fn admit(
        &mut self,
        mut incoming: Incoming,
        maybe_held: bool,
        tables: &mut Tables<'_>,
        links: &Links,
        ctx: &mut Context,
    ) {
        let key = incoming.key();
        let is_republished = incoming.push.envelope.again().is_some();
        let limit = ctx.now.wall.as_unix_ms().saturating_add(PUBLISHED_AHEAD_MS_MAX);
        if key.published.as_unix_ms() > limit {
            let ahead = key.published.as_unix_ms() - ctx.now.wall.as_unix_ms();
            let detail = format!("transaction {} is published {ahead} ms from now", key.id);
            ctx.report(incoming.push.envelope.header().origin, EvidenceKind::ClockAhead, detail);
            // It is held back and not stored, so it is not acknowledged.
            incoming.acks.clear();
            tables.intake.hold_back(incoming);
            ctx.signal(Signal::Arrived { id: key.id, is_kept: false });
            wake_for_held_back(tables, ctx);
            return;
        }
        for announcer in self.fetcher.cancel(&key.id, tables.seen) {
            if let Some(session) = links.get(announcer) {
                incoming.holders.push(session.peer.id);
            }
        }
        if tables.intake.add(incoming).is_err() {
            // Too many transactions are arriving. Reconciliation brings this one later.
            return;
        }
        tables.seen.pending(key.id, key.published);
        if maybe_held || is_republished {
            let op = tables.operations.begin(DisseminationOperation::LookUp(key.id), ctx);
            ctx.output(Output::Lookup { op, ids: vec![key.id] });
        } else {
            verification::start(key.id, tables, ctx);
        }
    }

    /// Handles the result of persisting a transaction. `is_wanted`: whether reconciliation waits for it.
    /// Returns the transaction if this peer has newly become one of its holders.
    pub(crate) fn persisted(
        &mut self,
        id: TxId,
        is_durable: bool,
        is_wanted: impl Fn(&TxId) -> bool,
        tables: &mut Tables<'_>,
        net: &mut Network<'_>,
    ) -> Option<Box<Incoming>> {
        let incoming = tables.intake.remove(&id);
        tables.release_body(&id, net.ctx);
        if !is_durable {
            // Not stored, so not acknowledged: the sender or reconciliation delivers it again.
            tables.seen.release(&id);
            net.ctx.signal(Signal::Arrived { id, is_kept: false });
            return None;
        }
        let incoming = incoming?;
        let header = incoming.push.envelope.header();
        let now = net.ctx.now;
        tables.seen.held(id, incoming.key().published, now.time);
        if header.private.is_none() {
            tables.seen.mark_received_open(&id);
        }
        net.ctx.store.note_transaction(header.private);
        let is_wanted = is_wanted(&id);
        if is_wanted && incoming.pushed {
            net.ctx.signal(Signal::Pushed { id });
        }
        net.ctx.signal(Signal::Arrived { id, is_kept: true });
        // A declaration may have removed the origin as a writer during the write. The store then sets the
        // transaction aside, and this peer does not count as a holder.
        if !net.ctx.registers.is_valid(header) {
            return None;
        }
        // A republished transaction that was stored before: only its envelope was replaced.
        if incoming.is_stored {
            acknowledge_all(&incoming, net.links, net.ctx);
            return None;
        }
        net.ctx.store.held += 1;
        // Reports an origin that has given two transactions the same sequence number.
        if let Some(first) = self.origins.record(header, id) {
            let origin = header.origin;
            let incarnation = header.incarnation;
            let sequence = header.sequence;
            net.ctx.event(Event::Equivocation { origin, incarnation, sequence, first, second: id });
        }
        acknowledge_all(&incoming, net.links, net.ctx);
        let age_ms = now.wall.as_unix_ms().saturating_sub(header.published.as_unix_ms());
        let hops = incoming.push.hops;
        let body_bytes = header.body_bytes;
        net.ctx.reputation.credit(&incoming.from);
        net.ctx.event(Event::Received { id, from: incoming.from, hops, body_bytes, age_ms });
        if header.private.is_none() && (incoming.pushed || !is_wanted) {
            // Transactions from reconciliation do not count as missed pushes: many were published while this
            // peer was offline.
            tables.misses.received(id, incoming.pushed, now.time);
        }
        if is_wanted {
            net.ctx.wake_at(Timer::SyncRound, now.time);
        }
        Some(incoming)
    }

    /// Records the sequence number of a transaction of this peer, so that a second process with its identity
    /// is noticed.
    pub(crate) fn record_own_sequence(&mut self, envelope: &Envelope) {
        self.origins.record(envelope.header(), envelope.id());
    }

    /// Checks a transaction again that was quarantined because its signer was not trusted.
    pub(crate) fn reconsider(
        &mut self,
        push: Push,
        from: PeerId,
        refetch: Refetch,
        tables: &mut Tables<'_>,
        links: &Links,
        ctx: &mut Context,
    ) {
        tables.seen.release(&push.envelope.id());
        // The original hop count no longer means anything, and the chunks that followed the push were
        // dropped.
        let push = Push::plain(push.envelope, push.body, push.rows, 0);
        let mut incoming = Incoming::new(push, from, None);
        incoming.refetch = refetch;
        // The transaction may have been stored meanwhile.
        let maybe_held = true;
        self.admit(incoming, maybe_held, tables, links, ctx);
    }

    /// Processes future-dated transactions whose time has come.
    pub(crate) fn release_held_back(&mut self, tables: &mut Tables<'_>, links: &Links, ctx: &mut Context) {
        let now = ctx.now;
        let until = WallTime::from_unix_ms(now.wall.as_unix_ms().saturating_add(PUBLISHED_AHEAD_MS_MAX));
        for incoming in tables.intake.release(until) {
            let SyncKey { published, id } = incoming.key();
            let known = tables.seen.known(&id, published, now.time);
            // Retention's age limit may have passed the transaction as the clock advanced.
            if matches!(known, TransactionStatus::New | TransactionStatus::MaybeHeld)
                && ctx.accepts(incoming.push.envelope.header(), published)
            {
                self.admit(incoming, known == TransactionStatus::MaybeHeld, tables, links, ctx);
            }
        }
        wake_for_held_back(tables, ctx);
    }
}

/// Sets the timer for the first held-back transaction, with a wait between 10 ms and a minute.
fn wake_for_held_back(tables: &Tables<'_>, ctx: &mut Context) {
    if let Some(published) = tables.intake.next_release() {
        let until = published.as_unix_ms().saturating_sub(PUBLISHED_AHEAD_MS_MAX);
        let wait = until.saturating_sub(ctx.now.wall.as_unix_ms()).clamp(10, 60_000);
        ctx.wake_in(Timer::HeldBack, Duration::from_millis(wait));
    }
}
