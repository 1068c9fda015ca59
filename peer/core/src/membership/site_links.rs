//! Chooses the extra links that keep a site reachable when none of its peers can be dialled from outside (a
//! *closed* site).
//!
//! The peers of a closed site dial the exposed peers of other sites. Transactions then enter the closed site
//! over these links (docs/internals/sites.md).

use super::directory::Directory;
use crate::context::Context;
use crate::network::grid::LINKS_PER_ROW;
use crate::types::PeerId;

/// The most exposed peers that one peer of a closed site dials for its site.
const ASSIGNED_MAX: usize = 64;

/// The exposed peers of other sites that this peer links to on behalf of its site; empty unless that site is
/// closed. Each exposed peer gets two links into the site, so that a transaction can reach the site through
/// any exposed peer.
pub(super) fn assigned_peers(directory: &Directory, ctx: &Context) -> Vec<PeerId> {
    if ctx.sites.own().is_none_or(|site| site.exposed > 0) {
        return Vec::new();
    }
    // Only peers with an address take part, because a peer without one is linked to only a part of its site.
    let local = directory
        .members
        .iter()
        .filter(|(_, member)| member.is_reachable && !ctx.sites.is_foreign(member.location));
    // `count` includes this peer, and `position` is its index among those peers by id.
    let (count, position) =
        local.fold((1, 0), |(count, position), (peer, _)| (count + 1, position + u64::from(*peer < ctx.me)));
    if count > 1 && ctx.config.advertise.is_empty() {
        return Vec::new();
    }
    // Each peer of the site has a different `position`, so the sum takes each value below `count` once. Thus
    // `LINKS_PER_ROW` peers of the site are assigned to each exposed peer.
    let is_assigned = |peer: &PeerId| (peer.prefix() % count + position) % count < LINKS_PER_ROW as u64;
    let exposed =
        directory.members.iter().filter(|(peer, member)| member.location.is_exposed && is_assigned(peer));
    exposed.map(|(peer, _)| *peer).take(ASSIGNED_MAX).collect()
}
