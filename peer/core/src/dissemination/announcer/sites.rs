//! Announces the ids of new transactions to peers in other sites. `Announcer` calls this for received
//! transactions of open registers, and for all transactions that this peer publishes.
//!
//! A *site* is a group of peers that are close to each other, such as one cluster. A transaction normally
//! enters a site through one peer, the *head*. If the head fails, these announcements let the site fetch the
//! transaction. Few are sent, because each costs a packet between sites (docs/internals/sites.md).
//!
//! The *origin* is the peer that published the transaction. A peer is *exposed* if other sites can dial it. A
//! head's *substitute* is the peer that ranks second as head of its site. A *spare* announcement is needed
//! only if both of them fail.
//!
//! The head of a site changes with each transaction: `grid::rank` orders the peers by the transaction's id.
//! The *sparse* queue holds announcements that are not acknowledged.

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
use crate::types::TxId;

/// The batching delay of announcements that are needed only if both the head of a site and its substitute
/// fail. Guess.
const SPARE_DELAY: Duration = Duration::from_millis(200);
/// How many peers of a site, on average, announce to a random peer of another site while many pushes are
/// lost. Guess.
const LOSSY_ANNOUNCERS: usize = 4;
/// How many peers, on average, get a spare announcement in a site that has no exposed peer.
const CLOSED_SITE_RECEIVERS: usize = 2;
/// How many random links to other sites get an announcement if there are partial peers, which hold only some
/// registers.
const PARTIAL_LINKS: usize = 2;

/// Announces a transaction to the substitute in each site that this peer has pushed it to. `is_served`
/// selects those sites.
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
    for site in foreign.chunk_by(|one, other| one.site == other.site) {
        if let Some(substitute) = site.get(1) {
            // A private transaction is not queued as sparse: when a member is removed, only the usual queue
            // is cleared of its announcements.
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
    // `onward` lists the sites that the sender asked this peer to push to.
    if !incoming.push.onward.is_empty() {
        announce_to_substitutes(
            envelope,
            |site| incoming.push.onward.contains(&site),
            (salt, short),
            queue,
            net,
        );
    }
    let is_from_other_site = net.directory.is_foreign(&incoming.from, net.ctx);
    if is_from_other_site && !incoming.push.head {
        // The transaction entered this site without a head to spread it, so all neighbours in this site are
        // told.
        for to in neighbours(envelope.header(), net.links, net.ctx) {
            queue.add(to.link, salt, short, now + BATCH_DELAY);
        }
    }
    let mut foreign = foreign_neighbours(envelope.header(), net.links, net.ctx);
    let origin_site = net.directory.foreign_site(&envelope.header().origin, net.ctx);
    foreign.retain(|to| to.live && !incoming.holders.contains(&to.peer) && Some(to.site) != origin_site);
    let id = envelope.id();
    let me = net.ctx.me;
    let sites = &net.ctx.sites;
    // Whether `peer` is one of about `chosen` out of `members` peers. The choice depends on the transaction,
    // and needs no coordination.
    let is_among =
        |chosen: usize, members: usize, peer| grid::rank(&id, peer) % (members.max(1) as u64) < chosen as u64;
    let members = sites.own().map_or(1, |site| site.members);
    // The peer through which the transaction entered this site announces it to the next site. The origin's
    // site has no such peer, so one of its peers, on average, takes that part.
    let announces_for_site = is_from_other_site || origin_site.is_none() && is_among(1, members, &me);
    // If the transaction came from another site but not as a push to a head, the next two sites are told
    // without the spare delay.
    let has_missed_head = is_from_other_site && !(incoming.pushed && incoming.push.head);
    let next_sites = if has_missed_head { 2 } else { usize::from(announces_for_site) };
    let delay = if has_missed_head { BATCH_DELAY } else { SPARE_DELAY };
    let spares =
        sites.others().filter_map(|site| last_ranked(&id, foreign.iter().filter(|to| to.site == site.id)));
    for to in spares.take(next_sites) {
        queue.add_sparse(to.link, salt, short, now, delay);
    }
    // A site without an exposed peer cannot be dialled. The origin, and the peer that it asked to reach that
    // site, may both lack a link to it. Some peers of each exposed site have one, so one exposed site, chosen
    // by the transaction's id, announces there.
    if sites.exposed_site(id.prefix()) == sites.own() {
        for to in &foreign {
            let closed = sites.foreign(to.site).filter(|site| site.exposed == 0);
            match closed {
                // The peers of that site have no links to each other, so each needs its own announcement.
                Some(site) if site.is_unlinked() => queue.add(to.link, salt, short, now + BATCH_DELAY),
                Some(site) if is_among(CLOSED_SITE_RECEIVERS, site.members, &to.peer) => {
                    queue.add_sparse(to.link, salt, short, now, SPARE_DELAY);
                }
                _ => {}
            }
        }
    }
    // Partial peers leave gaps in the grids of sites, which only announcements bridge.
    let count = if net.directory.has_partial_peers(net.ctx) {
        PARTIAL_LINKS
    } else {
        usize::from(misses.is_lossy() && is_among(LOSSY_ANNOUNCERS, members, &me))
    };
    for to in foreign.partial_shuffle(&mut net.ctx.rng, count).0 {
        queue.add(to.link, salt, short, now + BATCH_DELAY);
    }
}

/// Picks the peer of a site that gets a spare announcement, preferably a dialable one. The head of a site
/// ranks first, so the peer that ranks last is unlikely to be the head.
fn last_ranked<'a>(id: &TxId, peers: impl Iterator<Item = &'a Neighbour>) -> Option<&'a Neighbour> {
    peers.min_by_key(|to| (!to.reachable, Reverse(grid::rank(id, &to.peer))))
}
