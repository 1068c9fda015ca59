//! NAT traversal: links the peers that cannot be dialled to each other, so that they stay connected when the
//! peers that can be dialled are lost (docs/internals/traversal.md).
//!
//! Such a link is a *shortcut*. It goes over a LAN to a neighbour (a *local link*), or through NATs by a
//! punch. An *ordinary* link is neither a shortcut nor relayed. A peer without an ordinary link may be *cut
//! off* from the wider network: its shortcuts lead only to peers that cannot be dialled.
//!
//! A linked third peer helps in two roles. As an *observer*, it reports the public address at which it sees
//! this peer. As an *introducer*, it forwards the *steps* (messages) by which two peers agree on a punch.
//!
//! | part | does | timer |
//! |---|---|---|
//! | `Neighbours` | finds the peers on this peer's LAN, and dials their local addresses | `Neighbours` |
//! | `Punches` | links to a few peers through NATs | `Punches` |
//! | `KnownPaths` | reopens lost punched links at their old addresses, without an introducer | `Punches` |
//! | `observation.rs` | learns where other peers see this one, and what that says about its NAT | `Observe` |
//! | `introducer.rs` | serves other peers as observer and introducer | |
//!
//! A peer that all members can dial sets none of these timers, unless it has a neighbour that cannot be
//! dialled.

mod attempt_log;
mod beacons;
mod introducer;
mod known_paths;
mod neighbour;
mod neighbours;
mod observation;
mod other_family;
mod pair;
mod punches;
mod ring;
mod route;
mod topology;

use core::net::SocketAddr;

pub(crate) use self::neighbour::HintSource;
use self::neighbours::Neighbours;
pub(crate) use self::observation::request_observations;
use self::punches::Punches;
pub(crate) use self::topology::Topology;
use crate::context::Context;
use crate::context::timers::Timer;
use crate::event::DialError;
use crate::links::{Links, Session};
use crate::membership::Membership;
use crate::network::path::{
    Detour, LinkPath, LocalAddress, ObservedSource, Obstacle, PunchedPath, TraversalMessage,
};
use crate::types::{LinkId, OpId, PeerId, TransportKind};
use crate::view::presence::name_of;
use crate::view::{PeerView, Size};

/// Addresses of this machine that are kept; further ones are ignored. Guess: a host of containers has dozens.
const OWN_ADDRESSES_MAX: usize = 256;

#[derive(Debug, Default)]
pub(crate) struct Traversal {
    pub(crate) neighbours: Neighbours,
    punches: Punches,
}

impl Traversal {
    /// Starts the subsystem. `remembered` lists the neighbours that earlier runs have stored, with their LAN
    /// addresses, and `punched` their links through NATs.
    pub(crate) fn start(
        &mut self,
        remembered: &[(PeerId, SocketAddr)],
        punched: &[PunchedPath],
        ctx: &mut Context,
    ) {
        self.punches.known_paths.load(punched);
        self.neighbours.load(remembered, ctx);
        start_timers(ctx);
    }

    pub(crate) fn sizes(&self) -> impl Iterator<Item = Size> {
        self.neighbours.sizes().into_iter().chain(self.punches.sizes())
    }

    /// Replaces this machine's LAN addresses, and returns whether they have changed. If so, the search for
    /// neighbours starts again, and lost links are retried soon.
    pub(crate) fn set_local_addresses(
        &mut self,
        mut addresses: Vec<LocalAddress>,
        net: &mut Topology<'_>,
    ) -> bool {
        addresses.truncate(OWN_ADDRESSES_MAX);
        let has_changed = addresses != net.ctx.local_addresses;
        if has_changed {
            net.ctx.local_addresses = addresses;
            self.neighbours.restart_search(net);
            self.punches.local_addresses_changed();
        }
        has_changed
    }

    /// Runs on `Timer::Punches`. No punch is made to a neighbour that a local link may still reach.
    pub(crate) fn check_punches(&mut self, net: &mut Topology<'_>) {
        self.punches.check(|peer| self.neighbours.is_promising(peer), net);
    }

    /// Handles a traversal message. It is ignored unless the remote peer has announced support for traversal.
    pub(crate) fn receive(&mut self, link: LinkId, message: TraversalMessage, net: &mut Topology<'_>) {
        let Some(session) = net.links.get_mut(link).filter(|session| session.capabilities.traverses) else {
            return;
        };
        let sender = session.peer.id;
        let now = net.ctx.now.time;
        match message {
            TraversalMessage::Observe { finds_neighbours } => {
                if session.traversal.admit_request(now) {
                    introducer::report_address(link, finds_neighbours, net);
                }
            }
            TraversalMessage::Introduce { to, step } => {
                if session.traversal.admit_request(now) {
                    introducer::forward_step(link, to, step, net);
                }
            }
            // An answer that this peer has not asked for is ignored.
            TraversalMessage::Observed { .. } if session.traversal.asked_at.is_none() => {}
            TraversalMessage::Observed { address, neighbours } => {
                session.traversal.observed = Some(address);
                // `Direct` means that the link is not a shortcut. Only requests on ordinary links ask for
                // neighbours, so a list that arrives on a shortcut is ignored.
                if session.path == LinkPath::Direct {
                    self.neighbours.receive_names(sender, &neighbours, net);
                }
            }
            TraversalMessage::LocalAddresses(addresses) => {
                self.neighbours.receive_addresses(link, &addresses, net);
            }
            TraversalMessage::Introduced { from, address, step } => {
                self.punches.receive_step(link, from, address, step, net);
            }
        }
    }

    /// Handles a link on which both hellos were exchanged.
    pub(crate) fn link_ready(&mut self, link: LinkId, links: &Links, ctx: &mut Context) {
        if let Some(session) = links.get(link) {
            self.neighbours.link_ready(session, ctx);
            self.punches.link_ready(session, ctx);
        }
    }

    /// Handles the end of the last link to a peer.
    pub(crate) fn last_link_ended(&mut self, session: &Session, ctx: &mut Context) {
        match session.path {
            // A LAN link that was not closed on purpose (`unused`) is lost. The beacons return to their
            // shortest pause, so that the two peers soon meet again.
            LinkPath::Local if !session.closure.unused => self.neighbours.beacons.restart(),
            // A punched link is connected again only if it was the link in use (`was_active`).
            LinkPath::Punched if session.was_active => self.punches.link_ended(session, ctx),
            _ => {}
        }
    }

    /// Handles this peer's public address in the address family that its links do not use.
    pub(crate) fn other_family_observed(&mut self, source: ObservedSource, ctx: &Context) {
        self.punches.other_family.observed(source, ctx.now.time);
    }

    pub(crate) fn dial_failed(&mut self, op: OpId, error: &DialError, links: &Links, ctx: &mut Context) {
        self.neighbours.dial_failed(op, error);
        self.punches.dial_failed(op, links, ctx);
    }

    /// Sets [`PeerView::detour`] for the peers to which this peer has no direct link because neither can
    /// dial the other: the peer that traffic goes through, and why there is no shortcut.
    pub(crate) fn add_detours(
        &self,
        peers: &mut [PeerView],
        membership: &Membership,
        links: &Links,
        ctx: &Context,
    ) {
        if ctx.config.traversal.is_none() || !ctx.needs_punches() {
            return;
        }
        // Without a link to a peer, the view names the remote peer of any ordinary link as the way to it.
        let default_via =
            links.active().find(|session| session.is_ordinary()).map(|session| name_of(&session.peer.uri));
        let untried = punches::obstacle_of_untried(links, ctx);
        for peer in peers.iter_mut().filter(|peer| !membership.directory.is_reachable(&peer.id)) {
            let via = match &peer.link {
                Some(link) if link.transport == TransportKind::Relayed => {
                    link.address.as_str().strip_prefix("via ")
                }
                Some(_) => continue,
                // No detour is shown if this peer has no link at all, or the other peer is shut out.
                None if links.linked() == 0 || membership.connector.is_shut_out(&peer.id) => continue,
                None => default_via,
            };
            let obstacle = if self.neighbours.is_blocked(&peer.id) {
                Obstacle::BlockedOnLan
            } else {
                self.punches.obstacle(&peer.id).unwrap_or(untried)
            };
            peer.detour = Some(Detour { via: via.map(str::to_owned), obstacle });
        }
    }
}

/// Starts the timers of the parts if some members cannot dial this peer. Each part then sets its own timer
/// for as long as it has work.
pub(crate) fn start_timers(ctx: &mut Context) {
    let Some(config) = ctx.config.traversal.filter(|_| ctx.needs_punches()) else { return };
    let now = ctx.now.time;
    ctx.wake_at(Timer::Observe, (ctx.config.discovery.lan || config.punches).then_some(now));
    ctx.wake_at(Timer::Neighbours, ctx.config.discovery.lan.then_some(now));
    ctx.wake_at(Timer::Punches, config.punches.then_some(now));
}
