//! Sends pushes, the messages that carry a transaction to a peer unrequested, and retries them if no acknowledgement arrives.
//!
//! `push.rs` chooses the targets along the grid: peers are arranged in rows, and a head in each row relays to the rest. This file chooses
//! the form of each push: with the body or followed by chunks, and with the certificate in full or by its digest (a reference).

use std::sync::Arc;

use super::Dissemination;
use super::push::{self, Neighbour, Target};
use super::references::carried_on;
use crate::context::Context;
use crate::envelope::{Envelope, Header, Referring};
use crate::event::{SendPriority, TransportKind};
use crate::links::session::{AckTiming, HEAD_SENDS, LinkPhase, SENDS_MAX};
use crate::links::{Links, Session};
use crate::membership::Network;
use crate::message::{ChunkDelivery, GoodbyeReason, Message, Push};
use crate::payload::Payload;
use crate::timers::Timer;
use crate::types::bounds::PUSH_BODY_BYTES_MAX;
use crate::types::{LinkId, PeerId, Time};

/// A retry from the outbox (own transactions that no other peer is known to hold) goes to this many links at most: one peer that stores the
/// transaction is enough. Guess.
const RETRY_LINKS_MAX: usize = 8;

/// Whether a transaction of an open register is spread over this link. Relayed links are left out: they would carry it through a third peer
/// that has it already.
pub(super) fn is_neighbour(session: &Session, header: &Header, ctx: &Context) -> bool {
    session.transport != TransportKind::Relayed && session.takes(header, ctx)
}

/// The established links over which a transaction is spread, as input for choosing push targets.
pub(super) fn neighbours(header: &Header, links: &Links, ctx: &Context) -> Vec<Neighbour> {
    let (now, interval) = (ctx.now.time, ctx.config.heartbeat_interval);
    let neighbour = |session: &Session| Neighbour {
        peer: session.peer.id,
        link: session.link,
        rows: session.rows,
        live: !session.is_suspect(now, interval) && !ctx.reputation.is_graylisted(&session.peer.id, now),
        reachable: session.reachable,
    };
    links.standing().filter(|session| is_neighbour(session, header, ctx)).map(neighbour).collect()
}

impl Dissemination {
    /// Relays a transaction from the head of a row to the rest of it: hop 2. `push.rows` is the row count that the origin used.
    pub(super) fn push_to_row(&mut self, push: Push, holders: &[PeerId], net: &mut Network<'_>) {
        let (grid, rows) = (&net.directory.in_use, push.rows);
        let near = neighbours(push.envelope.header(), net.links, net.ctx);
        let named = if rows == grid.rows { grid.clone() } else { net.directory.grid_of(rows, net.ctx) };
        let targets = push::from_head(&net.ctx.me, grid, &named, &push.envelope.id(), &near, holders);
        self.push_to(&targets, push, net);
    }

    /// Sends a push to each target. A large body is left out; if it has few chunks, they follow the push, except under high loss.
    pub(super) fn push_to(&mut self, targets: &[Target], push: Push, net: &mut Network<'_>) {
        let reference = self.reference_to(&push.envelope, net);
        let body = push.body.filter(|body| body.len() <= PUSH_BODY_BYTES_MAX);
        // Under high loss each push goes to several heads, so chunks are then sent only on request.
        let pushes_chunks =
            body.is_none() && push.envelope.header().has_few_chunks() && !self.misses.is_lossy();
        let push =
            Push { body, chunks_follow: pushes_chunks || self.is_offered(&push.envelope.id()), ..push };
        let is_sparse = push.hops > 1 && push.body.is_some() && self.is_sparse(push.envelope.header(), net);
        for Target { link, head, rows } in targets.iter().copied() {
            if is_sparse {
                relay_unnumbered(link, Push { rows, head, ..push.clone() }, reference.as_ref(), net);
                continue;
            }
            send_push(link, Push { rows, head, ..push.clone() }, reference.as_ref(), 1, net);
            if pushes_chunks {
                self.serve_chunks(
                    link,
                    push.envelope.id(),
                    0..push.envelope.header().chunk_count(),
                    true,
                    net,
                );
            }
        }
    }

    /// Retries pushes that were not acknowledged in time, and continues bulk transfers.
    pub(crate) fn resend(&mut self, net: &mut Network<'_>) {
        let (mut again, mut pings) = (Vec::new(), Vec::new());
        let mut next: Option<Time> = None;
        let now = net.ctx.now.time;
        for session in net.links.iter_mut() {
            let overdue = session.overdue(now, net.ctx.config.heartbeat_interval);
            if overdue.ask && session.phase == LinkPhase::Ready {
                pings.push((session.link, session.ping(net.directory.checksum(), now)));
            }
            next = next.into_iter().chain(overdue.next).min();
            again.extend(overdue.again.into_iter().map(|(push, sends)| (session.link, push, sends)));
        }
        net.ctx.wake_at(Timer::Resend, next);
        for (link, ping) in pings {
            net.links.send(link, SendPriority::Control, ping, net.ctx);
        }
        for (link, push, sends) in again {
            if push.head && sends == HEAD_SENDS {
                let near = neighbours(push.envelope.header(), net.links, net.ctx);
                if let Some(other) = push::another_head(&push.envelope.id(), &near, link) {
                    send_push(other, (*push).clone(), None, SENDS_MAX, net);
                }
            }
            if net.links.get(link).is_some_and(|session| session.phase == LinkPhase::Ready) {
                send_push(link, *push, None, sends + 1, net);
            }
        }
        for link in net.links.ids() {
            net.links.count_bulk(link);
            self.send_bulk(link, net);
        }
    }
}

/// Sends a push, with the certificate by reference if the remote peer supports that. A retry carries the full certificate, in case the
/// reference caused the failure. Without a grid a push is retried until it is acknowledged; in a grid announcements repair losses.
fn send_push(link: LinkId, mut push: Push, reference: Option<&Referring>, sends: u8, net: &mut Network<'_>) {
    // Checked on a retry too: the members or writers of a private register may have changed since the first send.
    let header = push.envelope.header();
    if !net.ctx.registers.is_valid(header)
        || !net.links.get(link).is_some_and(|session| session.takes(header, net.ctx))
    {
        return;
    }
    if push.chunk_delivery() == ChunkDelivery::Offered {
        push.chunks_follow = net.links.get(link).is_some_and(|session| session.reads_offers);
    }
    let watched = net.directory.in_use.rows <= 1 || header.private.is_some();
    let again = watched.then(|| (Box::new(push.clone()), sends));
    let last_own = (header.origin == net.ctx.me).then(|| push.envelope.id());
    // Only the acknowledgement of a push with a body shows that the remote peer stores the transaction.
    let own = last_own.filter(|_| push.body.is_some());
    let envelope = carried_on(link, &push.envelope, reference, net.links, net.ctx);
    net.links.send(link, SendPriority::Push, Message::Push(push.with(envelope)), net.ctx);
    let Some(session) = net.links.get_mut(link) else { return };
    session.expect_answer(net.ctx.now.time, AckTiming::Soon);
    session.last_own = last_own.or(session.last_own);
    if watched || own.is_some() {
        net.ctx.wake_at(Timer::Resend, session.watch(net.ctx.now.time, 0, again, own));
    }
}

/// Relays a push in the grid without asking for an acknowledgement, which would only be a sign of life.
fn relay_unnumbered(link: LinkId, push: Push, reference: Option<&Referring>, net: &mut Network<'_>) {
    let envelope = carried_on(link, &push.envelope, reference, net.links, net.ctx);
    net.links.send_unnumbered(link, SendPriority::Push, Message::Push(push.with(envelope)), net.ctx);
}

/// Sends a transaction of the outbox to linked peers once more, as if it had just been accepted.
pub(crate) fn push_again(envelope: Arc<Envelope>, body: Option<Payload>, net: &mut Network<'_>) {
    let rows = net.directory.wanted.rows;
    let push = Push { envelope, body, rows, head: false, hops: 1, chunks_follow: false };
    let standing = net.links.standing().filter(|session| session.takes(push.envelope.header(), net.ctx));
    let standing = standing.map(|session| session.link);
    for link in standing.take(RETRY_LINKS_MAX).collect::<Vec<_>>() {
        send_push(link, push.clone(), None, 1, net);
    }
}

/// Replaces link `old` by `new`, and resends the pushes that `old` has not acknowledged.
pub(crate) fn replace_link(old: LinkId, new: LinkId, net: &mut Network<'_>) {
    let pushes = net.links.get_mut(old).map(Session::unacknowledged).unwrap_or_default();
    net.links.retire(old, GoodbyeReason::Duplicate, net.ctx);
    for push in pushes {
        send_push(new, push, None, 1, net);
    }
}
