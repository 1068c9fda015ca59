//! Routes the result of each read from the store to the subsystem that requested it. Several subsystems
//! request the same kinds of reads, so the id `op` of the operation decides.

use super::Peer;
use crate::data::register::StoredAs;
use crate::dissemination::push_again;
use crate::event::{Loaded, RangeView};
use crate::types::OpId;

/// Handles a transaction that the store has loaded, or has not `found`.
pub(super) fn loaded(local: &mut Peer, op: OpId, found: Option<Loaded>) {
    let Peer { context: ctx, links, membership, dissemination, durability, .. } = local;
    if durability.operations.contains(op) {
        for (envelope, body) in durability.loaded(op, found, ctx) {
            push_again(envelope, body, &mut membership.network(links, ctx));
        }
    } else {
        // An own, undelivered transaction whose certificate other peers would refuse is signed again instead
        // of being sent.
        let found = durability.withhold_untrusted(found, ctx);
        dissemination.loaded(op, found, &mut membership.network(links, ctx));
    }
}

/// Handles the store's answer about which transactions it holds.
pub(super) fn looked_up(local: &mut Peer, op: OpId, held: &[StoredAs]) {
    let Peer { context: ctx, links, membership, dissemination, durability, restores, .. } = local;
    if durability.operations.contains(op) {
        durability.looked_up(op, held);
    } else if restores.operations.contains(op) {
        restores.looked_up(op, held, ctx);
    } else {
        dissemination.looked_up(op, held, &mut membership.network(links, ctx));
    }
}

/// Handles the store's summaries or lists of the transactions in some ranges.
pub(super) fn ranges_summarized(local: &mut Peer, op: OpId, views: Vec<RangeView>) {
    let Peer { context: ctx, links, membership, dissemination, sync, durability, .. } = local;
    if sync.pages.operations.contains(op) {
        if let Some(link) = sync.pages.queue_page(op, views, links) {
            dissemination.send_bulk(link, &mut membership.network(links, ctx));
        }
    } else if sync.downloads.operations.contains(op) {
        sync.downloads.request_page(op, views, &mut sync.schedule, links, ctx);
    } else if durability.trimming.operations.contains(op) {
        durability.trimming.listed(op, views, ctx);
    } else {
        sync.inspected(op, views, dissemination, links, ctx);
    }
}
