//! Announces a transaction to other sites, so that a site that has missed the push can fetch it
//! (docs/internals/sites.md). Few such announcements are sent, because each costs a packet between sites.
//!
//! A transaction normally enters a site by one push, to that site's head. Two kinds of announcement cover for
//! a head that fails. For example, take an origin in the site `us`, and the further sites `uk` and `asia`:
//!
//! 1. The origin pushes to a head in `uk`, and announces to a second peer there, the *substitute*. If the
//!    head fails, the substitute fetches the transaction and announces it within `uk`. The same goes for
//!    `asia`.
//! 2. The head in `uk` sends a *spare* announcement to a peer in the next site, `asia`. It is needed only if
//!    both the head and the substitute in `asia` fail. Sites follow each other in the order of their ids.
//!
//! The head and the substitute change with each transaction: they are the two peers of a site that
//! `grid::rank` puts first for the transaction's id.
//!
//! `Announcer` calls `announce_to_substitutes` for every transaction that this peer publishes, and `announce`
//! for the received transactions of open registers.

use std::cmp::Reverse;
use std::time::Duration;

use rand::seq::SliceRandom;

use super::queue::{Announcements, BATCH_DELAY};
use crate::data::envelope::Envelope;
use crate::dissemination::neighbours::{Neighbour, foreign_neighbours, neighbours};
use crate::dissemination::salts::ShortId;
use crate::dissemination::tables::intake::Incoming;
use crate::dissemination::tables::misses::LossEstimate;
use crate::membership::Network;
use crate::network::grid;
use crate::network::site::SiteId;
use crate::types::{PeerId, TxId};

/// The batching delay of spare announcements, which are seldom needed. Guess.
const SPARE_DELAY: Duration = Duration::from_millis(200);
/// How many peers of a site, on average, announce to a random peer of another site while many pushes are
/// lost. Guess.
const LOSSY_ANNOUNCERS: usize = 4;
/// How many peers, on average, get a spare announcement in a *closed* site: one that has no peer which other
/// sites can dial.
const CLOSED_SITE_RECEIVERS: usize = 2;
/// How many random links to other sites get an announcement if the network has partial peers.
const PARTIAL_LINKS: usize = 2;

/// Announces a transaction to the substitute in each site that this peer has pushed it to. `is_served` tells
/// whether this peer has pushed to a site.
pub(super) fn announce_to_substitutes(
    envelope: &Envelope,
    is_served: impl Fn(SiteId) -> bool,
    (salt, short): ShortId,
    queue: &mut Announcements,
    net: &Network<'_>,
) {
    let mut foreign = foreign_neighbours(envelope.header(), net.links, net.ctx);
    foreign.retain(|to| to.live && is_served(to.site));
    foreign.sort_by_cached_key(|to| (to.site, !to.reachable, grid::rank(&envelope.id(), &to.peer)));
    // Within each site, the first peer is the head and the second is the substitute.
    for site in foreign.chunk_by(|one, other| one.site == other.site) {
        if let Some(substitute) = site.get(1) {
            // A private transaction must not wait in the sparse batch: when a member is removed from the
            // register, only the usual batch is cleared of the announcements to that member.
            match envelope.header().private {
                Some(_) => queue.add(substitute.link, salt, short, net.ctx.now.time + BATCH_DELAY),
                None => queue.add_sparse(substitute.link, salt, short, net.ctx.now.time, BATCH_DELAY),
            }
        }
    }
}

/// Queues the announcements that concern other sites, for a transaction that this peer has received and
/// stored.
pub(super) fn announce(
    incoming: &Incoming,
    (salt, short): ShortId,
    queue: &mut Announcements,
    misses: &LossEstimate,
    net: &mut Network<'_>,
) {
    let envelope = &incoming.push.envelope;
    let now = net.ctx.now.time;
    // If the origin had no link to some sites, it has asked this peer to push to them (`onward`). So this
    // peer also announces to their substitutes.
    if !incoming.push.onward.is_empty() {
        let is_served = |site: SiteId| incoming.push.onward.contains(&site);
        announce_to_substitutes(envelope, is_served, (salt, short), queue, net);
    }
    let is_from_other_site = net.directory.is_foreign(&incoming.from, net.ctx);
    if is_from_other_site && !incoming.push.head {
        // The transaction came from another site, but this peer is not the head: it may have fetched the
        // transaction as the substitute. This site's head may have failed, so this peer announces the
        // transaction to all its neighbours in this site.
        for to in neighbours(envelope.header(), net.links, net.ctx) {
            queue.add(to.link, salt, short, now + BATCH_DELAY);
        }
    }
    // All further announcements go to `foreign`: the live peers of other sites that may lack the transaction.
    // The origin's site is left out. `origin_site` is `None` if that is this peer's own site.
    let mut foreign = foreign_neighbours(envelope.header(), net.links, net.ctx);
    let origin_site = net.directory.foreign_site(&envelope.header().origin, net.ctx);
    foreign.retain(|to| to.live && !incoming.holders.contains(&to.peer) && Some(to.site) != origin_site);
    let id = envelope.id();
    let sites = &net.ctx.sites;
    let (next_sites, delay) = plan_spares(incoming, net);
    let spares =
        sites.others().filter_map(|site| last_ranked(&id, foreign.iter().filter(|to| to.site == site.id)));
    for to in spares.take(next_sites) {
        queue.add_sparse(to.link, salt, short, now, delay);
    }
    // Spare announcements for closed sites. A closed site has only the links that its own peers have dialled,
    // so the origin and the peer that it asked to push there may both lack a link to it. But every site that
    // can be dialled has some peers with such a link. The transaction's id picks one of those sites, whose
    // peers announce on their links to closed sites.
    if sites.exposed_site(id.prefix()) == sites.own() {
        for to in &foreign {
            let closed = sites.foreign(to.site).filter(|site| site.exposed == 0);
            match closed {
                // The peers of that site have no links to each other, so each needs its own announcement.
                Some(site) if site.is_unlinked() => queue.add(to.link, salt, short, now + BATCH_DELAY),
                Some(site) if is_among(CLOSED_SITE_RECEIVERS, site.members, &id, &to.peer) => {
                    queue.add_sparse(to.link, salt, short, now, SPARE_DELAY);
                }
                _ => {}
            }
        }
    }
    let count = count_random_links(&id, misses, net);
    for to in foreign.partial_shuffle(&mut net.ctx.rng, count).0 {
        queue.add(to.link, salt, short, now + BATCH_DELAY);
    }
}

/// Returns how many of the next sites get a spare announcement from this peer, and its batching delay.
fn plan_spares(incoming: &Incoming, net: &Network<'_>) -> (usize, Duration) {
    let envelope = &incoming.push.envelope;
    let is_from_other_site = net.directory.is_foreign(&incoming.from, net.ctx);
    if is_from_other_site && !(incoming.pushed && incoming.push.head) {
        // The transaction has entered this site without a push to a head, so other sites may have missed
        // their push too.
        return (2, BATCH_DELAY);
    }
    // One peer of each site sends the spare announcement: the peer that got the transaction from another
    // site. The origin's site has no such peer, so one of its peers, on average, is drawn by lot.
    let is_origin_site = !net.directory.is_foreign(&envelope.header().origin, net.ctx);
    let members = net.ctx.sites.own().map_or(1, |site| site.members);
    let is_drawn = is_origin_site && is_among(1, members, &envelope.id(), &net.ctx.me);
    (usize::from(is_from_other_site || is_drawn), SPARE_DELAY)
}

/// On how many random links to other sites this peer announces. Partial peers leave gaps in the grids of
/// sites, which only announcements bridge, so every peer announces if there are any. Otherwise a few peers of
/// this site announce on one link each, but only while many pushes are lost.
fn count_random_links(id: &TxId, misses: &LossEstimate, net: &Network<'_>) -> usize {
    if net.directory.has_partial_peers(net.ctx) {
        return PARTIAL_LINKS;
    }
    let members = net.ctx.sites.own().map_or(1, |site| site.members);
    usize::from(misses.is_lossy() && is_among(LOSSY_ANNOUNCERS, members, id, &net.ctx.me))
}

/// Draws lots: true for about `chosen` of the `members` peers of a site. The result depends only on the ids
/// of the transaction and of the peer, so the peers need no coordination.
fn is_among(chosen: usize, members: usize, id: &TxId, peer: &PeerId) -> bool {
    grid::rank(id, peer) % (members.max(1) as u64) < chosen as u64
}

/// Picks the peer of a site that gets a spare announcement, preferably a dialable one. The head of a site
/// ranks first, so the peer that ranks last is unlikely to be the head.
fn last_ranked<'a>(id: &TxId, peers: impl Iterator<Item = &'a Neighbour>) -> Option<&'a Neighbour> {
    peers.min_by_key(|to| (!to.reachable, Reverse(grid::rank(id, &to.peer))))
}
