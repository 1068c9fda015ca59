//! Sparse announcements: the cheaper way to announce a small transaction while this peer is *calm*, which
//! means that its recent pushes have all arrived and its links are steady. They go to few peers and are not
//! acknowledged. Called by `Announcer` (docs/internals/dissemination.md).
//!
//! Only the heads announce to other rows, which covers for a failed head. Each peer also announces to its
//! *successor*, the peer with the next id in its row, which covers for a single lost push.

use std::cmp::Reverse;

use super::queue::{Announcements, BATCH_DELAY, BATCH_DELAY_SUCCESSORS};
use crate::data::envelope::Header;
use crate::dissemination::neighbours::{is_neighbour, neighbours};
use crate::dissemination::salts::ShortId;
use crate::dissemination::tables::intake::Incoming;
use crate::dissemination::tables::misses::LossEstimate;
use crate::membership::Network;
use crate::network::grid;
use crate::types::bounds::PUSH_BODY_BYTES_MAX;

/// How many rows a head announces to, so each row hears from this many heads. Guess: one of them may have
/// failed too.
const NEXT_ROWS: usize = 2;

/// Whether a transaction may be announced sparsely. A large transaction may not, because its announcers are
/// spare sources of its chunks. Nor may any while there are partial peers: they leave gaps in the grid that
/// only announcements bridge.
fn may_be_sparse(header: &Header, net: &Network<'_>) -> bool {
    net.directory.routing_grid.len() > 1
        && header.private.is_none()
        && header.body_bytes <= PUSH_BODY_BYTES_MAX as u64
        && !net.directory.has_partial_peers(net.ctx)
}

/// Whether a transaction came by the two hops of the grid. If the origin retries a transaction or ignores the
/// grid, it reaches only some peers. The other peers then depend on the usual announcements.
pub(super) fn arrived_by_grid(incoming: &Incoming, net: &Network<'_>) -> bool {
    let push = &incoming.push;
    let grid = &net.directory.routing_grid;
    // The sender used a grid of several rows, and this peer is either a head or got the push within its row.
    incoming.pushed && push.rows > 1 && (push.head || grid.row(&incoming.from) == grid.row(&net.ctx.me))
}

/// Whether this peer announces a transaction sparsely, and relays it without asking for acknowledgements.
pub(crate) fn uses_sparse_mode(header: &Header, misses: &LossEstimate, net: &Network<'_>) -> bool {
    misses.is_calm(net.ctx.now.time) && may_be_sparse(header, net)
}

/// At a head: announces a transaction to one peer in each of the next rows, in case the head of that row has
/// failed.
pub(super) fn announce_to_next_rows(
    incoming: &Incoming,
    (salt, short): ShortId,
    queue: &mut Announcements,
    net: &Network<'_>,
) {
    let envelope = &incoming.push.envelope;
    let grid = &net.directory.routing_grid;
    let id = envelope.id();
    let header = envelope.header();
    let own_row = grid.row(&net.ctx.me);
    // An origin that can be dialled serves its row without a head.
    let origin_row = net
        .links
        .active_link_to(&header.origin)
        .filter(|origin| origin.reachable)
        .map(|_| grid.row(&header.origin));
    let mut candidates = neighbours(header, net.links, net.ctx);
    candidates.retain(|to| {
        let row = grid.row(&to.peer);
        to.live && row != own_row && Some(row) != origin_row && !incoming.holders.contains(&to.peer)
    });
    // Keep one peer of each row: a dialable (`reachable`) one if possible, and of those the last by
    // `grid::rank`. The head of a row ranks first, so that peer is unlikely to be the head.
    candidates.sort_by_cached_key(|to| {
        let rows_after_own = grid.row(&to.peer).wrapping_sub(own_row);
        (rows_after_own, !to.reachable, Reverse(grid::rank(&id, &to.peer)))
    });
    candidates.dedup_by_key(|to| grid.row(&to.peer));
    for to in candidates.iter().take(NEXT_ROWS) {
        queue.add_sparse(to.link, salt, short, net.ctx.now.time, BATCH_DELAY);
    }
}

/// Announces a transaction in this peer's row. This peer does so even if it is not calm, because the other
/// peers of the row may be.
pub(super) fn announce_in_row(
    incoming: &Incoming,
    (salt, short): ShortId,
    queue: &mut Announcements,
    misses: &LossEstimate,
    net: &Network<'_>,
) {
    let header = incoming.push.envelope.header();
    let ctx = &*net.ctx;
    let grid = &net.directory.routing_grid;
    if !may_be_sparse(header, net) {
        return;
    }
    let now = ctx.now.time;
    let own_row = grid.row(&ctx.me);
    let active_links = net.links.active_links();
    let (before, after) = active_links.split_at(active_links.partition_point(|(peer, _)| *peer < ctx.me));
    let successors = after
        .iter()
        .chain(before)
        .filter(|(peer, _)| grid.row(peer) == own_row && !incoming.holders.contains(peer))
        .filter_map(|(_, link)| net.links.get(*link))
        .filter(|to| {
            is_neighbour(to, header, ctx) && !to.is_suspect(now, ctx.config.discovery.heartbeat_interval)
        });
    // The transaction was fetched from a peer that announces sparsely: the whole row may have missed the
    // push, and few of its peers have had an announcement.
    let row_may_lack = !incoming.pushed
        && net.links.active_link_to(&incoming.from).is_some_and(|from| from.transactions.announces_sparsely);
    if row_may_lack {
        return successors.for_each(|to| queue.add(to.link, salt, short, now + BATCH_DELAY));
    }
    // With many losses no peer is calm, so the usual announcements are enough. If this peer cannot be
    // dialled, its predecessor announces in its place.
    let is_dialable = !ctx.config.advertise.is_empty();
    if misses.is_lossy() || !is_dialable {
        return;
    }
    for successor in successors {
        queue.add_sparse(successor.link, salt, short, now, BATCH_DELAY_SUCCESSORS);
        // A successor that cannot be dialled may have no link to the next peer, so this peer announces in its
        // place.
        if successor.reachable {
            break;
        }
    }
}
