//! Dials the peers that this peer needs in addition to its regular links. The regular links follow the
//! *grid*, which groups peers into rows by their ids and ignores what they store. `Connector` dials those
//! first, and then calls this file for links to:
//!
//! - the other members of this peer's private registers (its *co-members*);
//! - the peers with which it replicates cursors for failover;
//! - peers that keep transactions for longer, and must confirm this peer's (its *destinations*);
//! - other sites, which are groups of nearby peers such as one cluster (`site_links.rs`);
//! - other failure domains, if applications wait for a copy there;
//! - peers that hold all open registers, if some peers are *partial* (hold only some).
//!
//! A co-member that cannot be dialled is reached through a relay: a peer that is linked to both. A *shortcut*
//! is a link over a LAN or through NATs to a peer that could not be dialled.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::backoff::Retry;
use super::directory::Directory;
use super::site_links::assigned_peers;
use crate::context::timers::Timer;
use crate::context::{Context, Operations};
use crate::event::{DialError, Output, TransportKind};
use crate::failure_domain::{FailureDomain, FailureDomains};
use crate::links::{Links, Session};
use crate::network::grid;
use crate::network::site::{SiteId, Sites};
use crate::types::bounds::GRID_PEERS_MIN;
use crate::types::{OpId, PeerId, Time};
use crate::view::Size;

/// How often missing links are looked for. Guess: they are also needed when the grid changes or a link ends.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How long a peer holds back its first dial, so that the dials for the grid or the remote peer can open the
/// link first. Guess: two WAN handshakes.
const FIRST_DIAL_DELAY: Duration = Duration::from_millis(1500);
/// Maximum number of pending dials. Further ones wait for the next check.
const DIALS_MAX: usize = 16;
/// Peers with all open registers that a partial peer links to: one may be down, and one behind.
const FULL_HOLDERS: usize = 3;
/// Peers outside a failure domain that this peer links to, so that they can hold copies: one may be down, and
/// one behind.
const OUTSIDE_HOLDERS: usize = 3;
/// Destinations that this peer links to: one may be down.
const DESTINATIONS: usize = 2;

/// A peer to which a link is wanted.
#[derive(Debug, Default)]
struct Target {
    retry: Retry,
    /// Since when the link to this peer has been missing; `None` while the link exists.
    missing_since: Option<Time>,
    /// The incarnation (start number) in the target's record at the last attempt. A target that has restarted
    /// since is dialled at once.
    incarnation: Option<u64>,
    /// Whether a dial to the target is pending.
    is_dialled: bool,
    last_error: Option<String>,
}

/// The values whose change makes other links wanted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct TargetInputs {
    registers_version: u64,
    members_checksum: u64,
    partial_peers: u16,
    /// The number of peers that other sites can dial.
    exposed_peers: usize,
}

/// The wanted links and their dials.
#[derive(Debug, Default)]
pub(crate) struct CoMembers {
    targets: BTreeMap<PeerId, Target>,
    /// The inputs that `targets` was computed from. `None`
    /// forces a recomputation.
    computed_from: Option<TargetInputs>,
    /// The peers with which this peer replicates cursors.
    cursor_keepers: Vec<PeerId>,
    /// The peers that this peer's transactions have last waited for.
    destinations: Vec<PeerId>,
    /// The failure domains outside which an application has waited for a copy.
    wanted_outside: FailureDomains,
    /// The pending dials, each with its target.
    pub(crate) operations: Operations<PeerId>,
}

/// The members that `me` links to, most important first: all of a small set; in a large one those at
/// distances 1, 2, 4, ... in both directions on the ring of ids, so that both ends want each link. `set` is
/// sorted and contains `me`.
fn neighbours_in(set: &[PeerId], me: &PeerId) -> Vec<PeerId> {
    let own = set.partition_point(|peer| peer < me);
    let len = set.len();
    let distances = (1..=len / 2).filter(|distance| len < GRID_PEERS_MIN || distance.is_power_of_two());
    distances.flat_map(|distance| [set[(own + distance) % len], set[(own + len - distance) % len]]).collect()
}

/// The peers with all open registers that this peer should link to; empty if no peer is partial. With partial
/// peers, the grid alone connects neither the full peers to each other nor every partial peer to a full peer.
fn full_holders(directory: &Directory, ctx: &Context) -> Vec<PeerId> {
    let is_partial = ctx.config.holds.is_partial();
    if !is_partial && directory.members.known.partial == 0 {
        return Vec::new();
    }
    let full = directory.members.iter().filter(|(_, member)| !member.record.record.is_partial);
    if is_partial {
        let mut full: Vec<_> = full.map(|(peer, member)| (!member.is_reachable, *peer)).collect();
        // Peers with an address come first. `preference` differs from peer to peer, which spreads the links.
        full.sort_by_key(|(is_hidden, peer)| (*is_hidden, grid::preference(&ctx.me, peer)));
        return full.into_iter().take(FULL_HOLDERS).map(|(_, peer)| peer).collect();
    }
    let mut full: Vec<PeerId> = full.map(|(peer, _)| *peer).chain([ctx.me]).collect();
    full.sort_unstable();
    neighbours_in(&full, &ctx.me)
}

/// Chooses up to `OUTSIDE_HOLDERS` of `peers` that are outside this peer's failure domain, from as many sites
/// as possible. Peers that hold all registers and can be dialled come first.
fn outside_holders<'a>(
    domain: FailureDomain,
    peers: impl Iterator<Item = &'a PeerId>,
    directory: &Directory,
    ctx: &Context,
) -> Vec<PeerId> {
    let mut by_site: BTreeMap<SiteId, Vec<_>> = BTreeMap::new();
    for (peer, member) in peers.filter_map(|peer| Some((peer, directory.members.get(peer)?))) {
        let record = &member.record.record;
        if FailureDomains::between(&ctx.config, record).contains(domain) {
            let rank = (
                record.is_partial,
                !directory.is_dialable(peer, &ctx.sites),
                grid::preference(&ctx.me, peer),
            );
            by_site.entry(member.location.site).or_default().push((rank, *peer));
        }
    }
    // Sorting by the position within the site takes the best peer of every site before the second best of
    // any.
    let mut ranked = Vec::new();
    for mut peers in by_site.into_values() {
        peers.sort_unstable();
        ranked.extend(peers.into_iter().take(OUTSIDE_HOLDERS).enumerate());
    }
    ranked.sort_unstable();
    ranked.into_iter().take(OUTSIDE_HOLDERS).map(|(_, (_, peer))| peer).collect()
}

/// Chooses up to `DESTINATIONS` of `peers` that are members now. Peers that can be dialled come first.
fn choose_destinations(peers: &[PeerId], directory: &Directory, ctx: &Context) -> Vec<PeerId> {
    let mut members: Vec<PeerId> =
        peers.iter().copied().filter(|peer| directory.members.get(peer).is_some()).collect();
    members.sort_by_key(|peer| (!directory.is_dialable(peer, &ctx.sites), grid::preference(&ctx.me, peer)));
    members.truncate(DESTINATIONS);
    members
}

/// The links to the peers that may relay to `peer`, best first. Relays in the row of `peer` come first,
/// because `peer` is linked to every peer of its row that can be dialled. A relay in this peer's site is
/// preferred to one in another site, which may be lost.
fn relays<'a>(peer: &PeerId, directory: &Directory, links: &'a Links, sites: &Sites) -> Vec<&'a Session> {
    let serves = |session: &&Session| {
        session.capabilities.knows_registers && session.transport != TransportKind::Relayed
    };
    let mut relays: Vec<&Session> = links.active().filter(serves).collect();
    let any_reachable = relays.iter().any(|relay| relay.reachable);
    relays.retain(|relay| relay.reachable || !any_reachable || directory.is_dialable(peer, sites));
    let row = directory.link_row(peer, sites);
    relays.sort_by_key(|relay| {
        // In a network of several sites, a relay is hidden if peers of other sites cannot dial it.
        let is_hidden = sites.is_split() && !relay.location.is_exposed;
        let is_elsewhere = directory.link_row(&relay.peer.id, sites) != row;
        (is_elsewhere, is_hidden, sites.is_foreign(relay.location), grid::preference(peer, &relay.peer.id))
    });
    relays
}

impl CoMembers {
    pub(super) fn size(&self, ctx: &Context) -> Size {
        Size { name: "links wanted to co-members", len: self.targets.len(), max: ctx.config.limits.links_max }
    }

    pub(super) fn set_cursor_keepers(&mut self, keepers: Vec<PeerId>) {
        self.cursor_keepers = keepers;
        self.computed_from = None;
    }

    /// Returns whether the destinations have changed.
    pub(super) fn set_destinations(&mut self, destinations: Vec<PeerId>) -> bool {
        let is_new = self.destinations != destinations;
        if is_new {
            self.destinations = destinations;
            self.computed_from = None;
        }
        is_new
    }

    /// Recomputes the targets at the next check, because a member has moved to another site or zone.
    pub(super) fn note_moved(&mut self) {
        self.computed_from = None;
    }

    /// Asks for links to peers outside this peer's `domain` from now on. Returns `false` if they were wanted
    /// already.
    pub(super) fn want_outside(&mut self, domain: FailureDomain) -> bool {
        let is_new = !self.wanted_outside.contains(domain);
        if is_new {
            self.wanted_outside = self.wanted_outside.union(FailureDomains::of(domain));
            self.computed_from = None;
        }
        is_new
    }

    /// Whether a link to this peer is wanted.
    pub(super) fn wants(&self, peer: &PeerId) -> bool {
        self.targets.contains_key(peer)
    }

    /// Why the last dial to a wanted peer has failed.
    pub(super) fn last_error(&self, peer: &PeerId) -> Option<String> {
        self.targets.get(peer)?.last_error.clone()
    }

    /// The backoff of every wanted peer.
    pub(super) fn retries_mut(&mut self) -> impl Iterator<Item = &mut Retry> {
        self.targets.values_mut().map(|target| &mut target.retry)
    }

    /// Ends a dial, and returns its peer. If the dial has failed, the backoff that was set at its start
    /// applies.
    pub(super) fn dial_ended(&mut self, op: OpId, error: Option<&DialError>) -> Option<PeerId> {
        let peer = self.operations.end(op)?;
        let target = self.targets.get_mut(&peer)?;
        target.is_dialled = false;
        target.last_error = error.map(ToString::to_string);
        Some(peer)
    }

    /// Recomputes the wanted links if their inputs have changed. They take at most half of `links_max`: the
    /// first choice of every list of peers, then the second choice of every list, and so on.
    fn update_targets(&mut self, directory: &Directory, ctx: &Context) {
        let exposed = ctx.sites.others().chain(ctx.sites.own()).map(|site| site.exposed).sum();
        let inputs = TargetInputs {
            registers_version: ctx.registers.version,
            members_checksum: directory.checksum(),
            partial_peers: directory.members.known.partial,
            exposed_peers: exposed,
        };
        if self.computed_from.replace(inputs) == Some(inputs) {
            return;
        }
        let sets = ctx.registers.holder_sets().map(|set| neighbours_in(set, &ctx.me));
        let keepers = self.cursor_keepers.iter().filter(|peer| directory.members.get(peer).is_some());
        let outside = self.wanted_outside.iter().flat_map(|domain| {
            let of_registers = ctx
                .registers
                .holder_sets()
                .map(move |set| outside_holders(domain, set.iter(), directory, ctx));
            of_registers.chain([outside_holders(domain, directory.peers(), directory, ctx)])
        });
        // `assigned_peers` are the peers of other sites that this peer links to on behalf of its own site.
        let mut ranked: Vec<(usize, PeerId)> = sets
            .chain([full_holders(directory, ctx), keepers.copied().collect(), assigned_peers(directory, ctx)])
            .chain([choose_destinations(&self.destinations, directory, ctx)])
            .chain(outside)
            .flat_map(|peers| peers.into_iter().enumerate())
            .collect();
        ranked.sort_unstable();
        let mut wanted = BTreeSet::new();
        for (_, peer) in ranked {
            if wanted.len() < ctx.config.limits.links_max.div_ceil(2) {
                wanted.insert(peer);
            }
        }
        self.targets.retain(|peer, _| wanted.contains(peer));
        for peer in wanted {
            self.targets.entry(peer).or_default();
        }
    }

    /// Dials the wanted peers that have no link, and those whose link is relayed or a shortcut although they
    /// have an address. `may_dial` returns `false` for a peer that is already being dialled for the grid.
    pub(super) fn dial(
        &mut self,
        banned: &BTreeSet<PeerId>,
        may_dial: impl Fn(&PeerId) -> bool,
        directory: &Directory,
        links: &Links,
        ctx: &mut Context,
    ) {
        self.update_targets(directory, ctx);
        // A relayed link to a peer that can be dialled is replaced by a direct one. It carries no
        // transactions of open registers, but would keep the grid from dialling that peer. The same holds for
        // a shortcut to a peer that has found an address since.
        for peer in links.relayed().chain(links.shortcuts().map(|session| &session.peer.id)) {
            if self.targets.len() < ctx.config.limits.links_max && directory.is_dialable(peer, &ctx.sites) {
                self.targets.entry(*peer).or_default();
            }
        }
        if self.targets.is_empty() {
            return;
        }
        let now = ctx.now.time;
        let reached = links.reached();
        for (peer, target) in &mut self.targets {
            let member = directory.members.get(peer);
            let record = member.map(|member| &member.record.record);
            let ranked = member
                .filter(|member| member.is_reachable)
                .map(|member| ctx.sites.rank_addresses(member.location, &member.record.record.addresses));
            let addresses = ranked.unwrap_or_default();
            let is_provisional = links.active_link_to(peer).is_some_and(|session| !session.is_ordinary());
            if reached.binary_search(peer).is_ok() && (!is_provisional || addresses.is_empty()) {
                // The backoff is cleared only once the link has lasted for a while.
                if links
                    .active_link_to(peer)
                    .is_some_and(|session| now.since(session.since.time) >= FIRST_DIAL_DELAY)
                {
                    target.retry = Retry::default();
                    target.missing_since = None;
                }
                continue;
            }
            let incarnation = record.map(|record| record.incarnation);
            if std::mem::replace(&mut target.incarnation, incarnation) != incarnation {
                target.retry.reset();
            }
            // The side that can dial the other goes first; if both or neither can, the lower id does.
            let goes_first = (addresses.is_empty(), ctx.me) < (ctx.config.advertise.is_empty(), *peer);
            // A grid of one row links all peers, so the grid's own dial gets time to open this link.
            let is_for_grid = !addresses.is_empty() && directory.link_rows(&ctx.sites).is_single();
            let wait = FIRST_DIAL_DELAY * (u32::from(!goes_first) + u32::from(is_for_grid));
            let is_due = *target.missing_since.get_or_insert(now) + wait <= now && target.retry.next <= now;
            let pending = self.operations.len();
            let has_room = pending < DIALS_MAX && links.len() + pending < ctx.config.limits.links_max;
            if !is_due || !has_room || target.is_dialled || banned.contains(peer) {
                continue;
            }
            // Direct and relayed attempts alternate, each with the next address or relay.
            let attempt = target.retry.failures as usize;
            // If the peer's addresses are not expected to work from here (cluster names of another site), the
            // relay is tried first.
            let goes_direct = attempt.is_multiple_of(2) == directory.is_dialable(peer, &ctx.sites);
            let is_direct = !addresses.is_empty() && may_dial(peer) && (is_provisional || goes_direct);
            let relays = if is_direct || is_provisional {
                Vec::new()
            } else {
                relays(peer, directory, links, &ctx.sites)
            };
            let turn = if addresses.is_empty() { attempt } else { attempt / 2 };
            // Every second turn goes to the best relay, which may have lacked its link to the peer before.
            let rank = if turn.is_multiple_of(2) { 0 } else { turn.div_ceil(2) };
            let relay = relays.get(rank % relays.len().max(1)).map(|relay| relay.link);
            if !is_direct && relay.is_none() && addresses.is_empty() {
                continue;
            }
            // The backoff is set before the dial, as if it had failed already.
            target.retry.failed(now, &mut ctx.rng);
            if is_direct || relay.is_some() {
                target.is_dialled = true;
                let op = self.operations.begin(*peer, ctx);
                ctx.output(match relay {
                    Some(relay) => Output::DialThrough { op, relay, peer: *peer },
                    None => Output::Dial {
                        op,
                        address: addresses[turn % addresses.len()].clone(),
                        expect: Some(*peer),
                    },
                });
            }
        }
        if self.targets.values().any(|target| target.missing_since.is_some()) {
            ctx.wake_in(Timer::Dial, CHECK_INTERVAL);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(len: usize) -> Vec<PeerId> {
        let mut set: Vec<PeerId> = (0..len).map(|number| PeerId::of_uri(&number.to_string())).collect();
        set.sort_unstable();
        set
    }

    #[test]
    fn a_small_set_is_linked_fully_and_a_large_one_by_few_links_that_both_ends_want() {
        for len in [1, 2, 3, 10, 23, 24, 250] {
            let set = set(len);
            for me in &set {
                let wanted: BTreeSet<PeerId> = neighbours_in(&set, me).into_iter().collect();
                assert!(!wanted.contains(me));
                assert!(wanted.iter().all(|other| neighbours_in(&set, other).contains(me)));
                assert!(
                    if len < GRID_PEERS_MIN { wanted.len() == len - 1 } else { wanted.len() <= 14 },
                    "{len}"
                );
            }
        }
    }
}
