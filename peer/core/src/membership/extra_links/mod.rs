//! Dials the peers that this peer needs in addition to the grid's links. The grid ignores what peers store.
//! `Connector` dials the grid's links first, and then calls `ExtraLinks` for links to:
//!
//! - the other members of this peer's private registers (its *co-members*);
//! - the peers with which it replicates cursors for failover;
//! - its destinations, which must confirm its transactions (see `retention/holder.rs`);
//! - other sites (`site_links.rs`);
//! - other failure domains, if applications wait for a copy there;
//! - peers that hold all open registers, if the network has partial peers.
//!
//! This file keeps the set of these *targets*. `choice` picks them, and `target` decides how each is dialled.

mod choice;
mod target;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use self::choice::{choose_destinations, full_holders, neighbours_in, outside_holders};
use self::target::{Route, Situation, Target};
use super::backoff::Retry;
use super::directory::Directory;
use super::site_links::assigned_peers;
use crate::context::timers::Timer;
use crate::context::{Context, Operations};
use crate::event::{DialError, Output};
use crate::failure_domain::{FailureDomain, FailureDomains};
use crate::links::Links;
use crate::types::{OpId, PeerId};
use crate::view::Size;

/// How often missing links are looked for. Guess: they are also needed when the grid changes or a link ends.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum number of pending dials. Further ones wait for the next check.
const DIALS_MAX: usize = 16;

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
pub(crate) struct ExtraLinks {
    targets: BTreeMap<PeerId, Target>,
    /// The inputs that `targets` was computed from. `None` forces a recomputation.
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

impl ExtraLinks {
    pub(super) fn size(&self, ctx: &Context) -> Size {
        Size { name: "extra links wanted", len: self.targets.len(), max: ctx.config.limits.links_max }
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

    pub(super) fn wants(&self, peer: &PeerId) -> bool {
        self.targets.contains_key(peer)
    }

    /// Why the last dial to a wanted peer has failed.
    pub(super) fn last_error(&self, peer: &PeerId) -> Option<String> {
        self.targets.get(peer)?.last_error.clone()
    }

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
        // Each holder set is the members of one or more private registers.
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
        // The peers with a link, or with a handshake in progress.
        let reached = links.reached();
        for (peer, target) in &mut self.targets {
            let situation = Situation::of(*peer, directory, links, &ctx.sites);
            if reached.binary_search(peer).is_ok() && !situation.can_replace_stopgap() {
                if let Some(session) = links.active_link_to(peer) {
                    target.note_linked(session, now);
                }
                continue;
            }
            let is_due = target.note_missing(&situation, ctx);
            let pending = self.operations.len();
            let has_room = pending < DIALS_MAX && links.len() + pending < ctx.config.limits.links_max;
            if !is_due || !has_room || banned.contains(peer) {
                continue;
            }
            let route = target.choose_route(&situation, may_dial(peer), &ctx.sites);
            // The backoff is set before the dial, as if it had failed already. A turn without a route counts
            // too if the target has an address, so that the direct turn comes next.
            if route.is_some() || !situation.addresses.is_empty() {
                target.retry.failed(now, &mut ctx.rng);
            }
            let Some(route) = route else { continue };
            target.is_dialled = true;
            let op = self.operations.begin(*peer, ctx);
            ctx.output(match route {
                Route::Direct(address) => Output::Dial { op, address, expect: Some(*peer) },
                Route::Relayed(relay) => Output::DialThrough { op, relay, peer: *peer },
            });
        }
        if self.targets.values().any(|target| target.missing_since.is_some()) {
            ctx.wake_in(Timer::Dial, CHECK_INTERVAL);
        }
    }
}
