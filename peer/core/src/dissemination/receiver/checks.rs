//! Validates a received push: its network, register, size and body. Each check returns whether the push
//! passes. The signature is verified separately.

use crate::context::Signal;
use crate::data::envelope::Carried;
use crate::data::tree::Body;
use crate::event::EvidenceKind;
use crate::membership::Network;
use crate::message::Push;
use crate::types::bounds::{BODY_BYTES_MAX, PUSH_BODY_BYTES_MAX};
use crate::types::{LinkId, PeerId, TxId};

/// Refuses an invalid transaction, and reports its sender unless this transaction was refused on the link
/// before. The frame is not acknowledged, or the sender would count this peer as a holder.
pub(crate) fn refuse(link: LinkId, id: TxId, kind: EvidenceKind, detail: String, net: &mut Network<'_>) {
    net.ctx.signal(Signal::Arrived { id, is_kept: false });
    let Some(session) = net.links.get_mut(link) else { return };
    if session.transactions.refuse(id) {
        net.ctx.report(session.peer.id, kind, detail);
    }
}

/// Whether a push is a transaction of this network, in a form that this peer reads.
pub(super) fn check_header(link: LinkId, push: &Push<Carried>, from: PeerId, net: &mut Network<'_>) -> bool {
    if matches!(push.envelope, Carried::Referring(_)) && net.ctx.config.references_after.is_none() {
        // The push has only a digest of its certificate, and this peer is configured not to accept that. It
        // is not stored, so it is not acknowledged.
        let detail = "a push refers to its certificate, which this peer does not read";
        net.links.fault(link, detail.to_owned(), net.ctx);
        return false;
    }
    let id = push.envelope.id();
    let header = push.envelope.header();
    if header.network != net.ctx.config.network {
        let detail = format!("transaction {id} is of network '{}'", header.network);
        refuse(link, id, EvidenceKind::OtherNetwork, detail, net);
        return false;
    }
    let published = header.published.as_unix_ms();
    let now_ms = net.ctx.now.wall.as_unix_ms();
    // Detects an origin that writes seconds instead of milliseconds: a thousand times its value is close to
    // the present time. A sixteenth of the time since 1970 is between three and four years.
    let is_in_seconds = published.saturating_mul(1000).abs_diff(now_ms) < now_ms / 16;
    if header.origin == from && is_in_seconds {
        let rule = "that is in seconds, and milliseconds are wanted";
        net.links.fault(link, format!("header.published_unix_ms is {published}: {rule}"), net.ctx);
        return false;
    }
    true
}

/// Whether this peer holds the register of a push, and the sender and the origin may publish it there. A
/// failure is not reported against the sender: one of the two peers may know a later declaration.
pub(super) fn check_register(link: LinkId, push: &Push<Carried>, net: &mut Network<'_>) -> bool {
    let header = push.envelope.header();
    let ctx = &mut *net.ctx;
    let Some(session) = net.links.get(link) else { return false };
    let is_accepted = match header.private {
        None => session.may_know(None, ctx) && ctx.config.holds.contains(&header.register),
        private => session.may_know(private, ctx) && ctx.registers.is_valid(header),
    };
    if !is_accepted {
        ctx.signal(Signal::Arrived { id: push.envelope.id(), is_kept: false });
    }
    is_accepted
}

/// Checks the size and the body of a push against its header. A push without a body passes if the size is
/// allowed.
pub(super) fn check_body(link: LinkId, push: &Push<Carried>, net: &mut Network<'_>) -> bool {
    let id = push.envelope.id();
    let header = push.envelope.header();
    if header.body_bytes > BODY_BYTES_MAX {
        let detail = format!("transaction {id} has {} bytes, more than {BODY_BYTES_MAX}", header.body_bytes);
        refuse(link, id, EvidenceKind::Protocol, detail, net);
        return false;
    }
    let Some(body) = &push.body else { return true };
    let is_whole = body.len() as u64 == header.body_bytes && body.len() <= PUSH_BODY_BYTES_MAX;
    let is_valid = is_whole && Body::new(body.plain().clone()).root() == header.body_root;
    if !is_valid {
        let detail = format!("the body of transaction {id} does not match its header");
        refuse(link, id, EvidenceKind::BadBody, detail, net);
    }
    is_valid
}
