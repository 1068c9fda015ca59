//! `Neighbours`: finds the peers on this peer's LAN, and keeps local links to them. Runs on
//! `Timer::Neighbours`.
//!
//! A peer enters the table of neighbours in one of three ways:
//!
//! - This peer hears its beacon (`beacons.rs`), and dials the address in it.
//! - An observer *names* it: the observer sees both peers at the same public address, so they may share a
//!   LAN. The two then *exchange* their local addresses over a relayed or punched link, and dial those.
//! - The two peers have a local link, or had one in an earlier run. The address at which the neighbour
//!   listened is then *proven*, and the driver stores it.
//!
//! The neighbours of a LAN form a ring by id, and each links only to the next in both directions. So the
//! traffic of an idle peer does not grow with the number of neighbours. If an attempt to reach the next
//! neighbour fails, that neighbour is no longer *promising*, and this peer also tries the one after it.

use core::net::SocketAddr;
use std::collections::BTreeMap;

use super::attempt_log::AttemptLog;
use super::beacons::BeaconSchedule;
use super::neighbour::{ATTEMPT_TIMEOUT, HintSource, Neighbour, is_on_lan, is_usable_hint};
use super::topology::Topology;
use crate::context::Context;
use crate::context::timers::Timer;
use crate::event::{DialError, Output};
use crate::links::Session;
use crate::network::path::{LOCAL_ADDRESSES_MAX, LinkPath, NEIGHBOURS_MAX, TraversalMessage};
use crate::types::{LinkId, OpId, PeerId, TransportKind};
use crate::view::Size;

#[derive(Debug, Default)]
pub(crate) struct Neighbours {
    all: BTreeMap<PeerId, Neighbour>,
    log: AttemptLog,
    pub(super) beacons: BeaconSchedule,
    /// The proven addresses, as last given to the driver for storing.
    saved: Vec<(PeerId, SocketAddr)>,
}

impl Neighbours {
    pub(super) fn sizes(&self) -> [Size; 2] {
        [
            Size { name: "neighbours on the LAN", len: self.all.len(), max: NEIGHBOURS_MAX },
            self.log.size("failed dials to local addresses"),
        ]
    }

    pub(super) fn is_promising(&self, peer: &PeerId) -> bool {
        self.all.get(peer).is_some_and(Neighbour::is_promising)
    }

    pub(super) fn is_blocked(&self, peer: &PeerId) -> bool {
        self.all.get(peer).is_some_and(Neighbour::is_blocked)
    }

    pub(super) fn load(&mut self, remembered: &[(PeerId, SocketAddr)], ctx: &mut Context) {
        for (peer, address) in remembered {
            if let Some(neighbour) = self.admit(*peer, ctx) {
                neighbour.proven = Some(*address);
            }
        }
        self.saved = self.list_proven();
    }

    /// Returns the entry of a neighbour, which is added if necessary, and schedules a check. Returns `None`
    /// if LAN discovery is off, or if the table is full of promising neighbours.
    fn admit(&mut self, peer: PeerId, ctx: &mut Context) -> Option<&mut Neighbour> {
        if ctx.config.traversal.is_none() || !ctx.config.discovery.lan || peer == ctx.me {
            return None;
        }
        if !self.all.contains_key(&peer) {
            if self.all.len() >= NEIGHBOURS_MAX {
                let failing = self.all.iter().filter(|(_, neighbour)| !neighbour.is_promising());
                // A neighbour that has never had a local link is evicted first.
                let evicted = *failing.min_by_key(|(_, neighbour)| neighbour.proven.is_some())?.0;
                self.all.remove(&evicted);
            }
            // The new neighbour may not have heard this peer's beacon yet, so send the next one soon.
            self.beacons.restart();
        }
        ctx.wake_at(Timer::Neighbours, ctx.now.time);
        Some(self.all.entry(peer).or_default())
    }

    /// Handles a change of this machine's addresses: sends beacons at the shortest pause, retries every
    /// neighbour, and sends the new addresses to the linked ones.
    pub(super) fn restart_search(&mut self, net: &mut Topology<'_>) {
        self.beacons.restart();
        for (peer, neighbour) in &mut self.all {
            neighbour.end_backoff();
            if let Some(session) = net.links.active_link_to_mut(peer) {
                session.traversal.has_sent_addresses = false;
            }
            net.ctx.wake_at(Timer::Neighbours, net.ctx.now.time);
        }
    }

    /// Handles a possible LAN address of `peer`, from a beacon or from that peer itself.
    pub(crate) fn add_hint(
        &mut self,
        peer: PeerId,
        hint: SocketAddr,
        source: HintSource,
        net: &mut Topology<'_>,
    ) {
        if is_usable_hint(peer, hint, &self.log, net)
            && let Some(neighbour) = self.admit(peer, net.ctx)
            && (neighbour.proven != Some(hint) || !net.is_linked_directly(&peer))
        {
            neighbour.add_hint(hint, source, net.ctx.now.time);
        }
    }

    /// Handles the peers that an observer has named. They are ignored if this machine has no LAN address.
    pub(super) fn receive_names(&mut self, observer: PeerId, peers: &[PeerId], net: &mut Topology<'_>) {
        for peer in peers {
            if !net.ctx.local_addresses.is_empty()
                && *peer != observer
                && let Some(neighbour) = self.admit(*peer, net.ctx)
            {
                neighbour.set_observer(observer);
            }
        }
    }

    /// Handles the local addresses of a link's remote peer. They are ignored unless that peer is a neighbour
    /// already.
    pub(super) fn receive_addresses(
        &mut self,
        link: LinkId,
        addresses: &[SocketAddr],
        net: &mut Topology<'_>,
    ) {
        let Some(session) = net.links.get(link) else { return };
        let peer = session.peer.id;
        let Some(neighbour) = self.all.get_mut(&peer) else { return };
        if let Some(source) = lan_address_of(session, net.ctx) {
            // This is a local link. If the neighbour has dialled it, this peer learns only from these
            // addresses at which port the neighbour listens.
            let listening = addresses.iter().copied().find(|address| address.ip() == source.ip());
            neighbour.proven = listening.or(neighbour.proven);
        } else if neighbour.observer.is_some() {
            neighbour.end_exchange();
            // Each hint goes to the front of the list, so the reverse order preserves the sender's order.
            for address in addresses.iter().rev() {
                self.add_hint(peer, *address, HintSource::Exchange, net);
            }
        }
    }

    pub(super) fn link_ready(&mut self, session: &Session, ctx: &mut Context) {
        if let Some(address) = lan_address_of(session, ctx)
            && let Some(neighbour) = self.admit(session.peer.id, ctx)
        {
            neighbour.link_ready();
            if session.dialled {
                neighbour.proven = Some(address);
            }
            // The dial has succeeded, so it does not count towards the limit on failed dials.
            self.log.refund(address.ip());
        } else if self.all.contains_key(&session.peer.id) {
            ctx.wake_at(Timer::Neighbours, ctx.now.time);
        }
    }

    pub(super) fn dial_failed(&mut self, op: OpId, error: &DialError) {
        for neighbour in self.all.values_mut() {
            neighbour.dial_failed(op, error);
        }
    }

    /// Sends the beacons, dials and addresses that are due, closes the relayed links that only served to
    /// exchange addresses, and stores the neighbours' addresses if they have changed.
    pub(crate) fn check(&mut self, net: &mut Topology<'_>) {
        // Forget the neighbours that can be dialled and have an ordinary link, because they need no shortcut.
        self.all.retain(|peer, _| {
            !net.links.active_link_to(peer).is_some_and(|session| session.is_ordinary() && session.reachable)
        });
        // A peer that advertises no address cannot be dialled from outside its LAN.
        let is_hidden = net.ctx.config.advertise.is_empty();
        if is_hidden || !self.all.is_empty() {
            net.schedule_check(Timer::Neighbours);
        }
        // A peer that has just started may still find an address to advertise. Until it is settled, it
        // therefore sends beacons only if it already knows a neighbour.
        let sends_beacons =
            is_hidden && !net.ctx.local_addresses.is_empty() && (net.is_settled() || !self.all.is_empty());
        let is_urgent = net.links.is_cut_off() || self.all.values().any(Neighbour::is_blocked);
        if sends_beacons && self.beacons.take_due(is_urgent, net.ctx.now.time) {
            net.ctx.output(Output::SendBeacon);
        }
        self.keep_links(net);
        self.send_addresses(net);
        net.close_unneeded(ATTEMPT_TIMEOUT, |session| {
            session.transport == TransportKind::Relayed && session.traversal.has_sent_addresses
        });
        let proven = self.list_proven();
        if proven != self.saved {
            self.saved.clone_from(&proven);
            net.ctx.output(Output::SaveNeighbours(proven));
        }
    }

    fn list_proven(&self) -> Vec<(PeerId, SocketAddr)> {
        self.all.iter().filter_map(|(peer, neighbour)| Some((*peer, neighbour.proven?))).collect()
    }

    /// Connects to the wanted neighbours that have no link. The local links to other neighbours are closed
    /// only once each wanted neighbour is linked or no longer promising, because they may be needed until
    /// then.
    fn keep_links(&mut self, net: &mut Topology<'_>) {
        let wanted = self.choose_wanted(net);
        let mut is_complete = true;
        for (peer, neighbour) in &mut self.all {
            if wanted.contains(peer) && !is_linked_on_lan(peer, net) && net.may_connect_to(peer) {
                is_complete &= !neighbour.is_promising();
                neighbour.connect(*peer, &mut self.log, net);
            }
        }
        if is_complete {
            net.close_surplus(LinkPath::Local, &wanted);
        }
    }

    /// The neighbours to link to. In each direction of the ring, these are all neighbours up to and including
    /// the first that is linked or promising. If there is no such neighbour, all are wanted. A neighbour is
    /// also wanted if this peer needs a link to it anyway, as for a private register, because that link would
    /// otherwise be relayed.
    fn choose_wanted(&self, net: &Topology<'_>) -> Vec<PeerId> {
        let me = net.ctx.me;
        // The ring begins after this peer's id. Its first entries are therefore the next neighbours, and its
        // last entries the previous ones.
        let ring: Vec<PeerId> =
            self.all.range(me..).chain(self.all.range(..me)).map(|(peer, _)| *peer).collect();
        let works = |peer: &PeerId| {
            is_linked_on_lan(peer, net) || self.is_promising(peer) && net.may_connect_to(peer)
        };
        let (Some(next), Some(previous)) = (ring.iter().position(works), ring.iter().rposition(works)) else {
            return ring;
        };
        let is_wanted = |(at, peer): &(usize, PeerId)| {
            *at <= next || *at >= previous || net.membership.connector.needs_link(peer)
        };
        ring.into_iter().enumerate().filter(is_wanted).map(|(_, peer)| peer).collect()
    }

    /// Sends this peer's local addresses once on each local link, and on relayed or punched links to a peer
    /// that an observer has named. A beacon alone is no reason to send them, because it may be a replay from
    /// another LAN.
    fn send_addresses(&self, net: &mut Topology<'_>) {
        for (peer, neighbour) in &self.all {
            if let Some(session) = net.links.active_link_to_mut(peer)
                && session.capabilities.traverses
                && !session.is_ordinary()
                && (neighbour.observer.is_some() || lan_address_of(session, net.ctx).is_some())
                && !std::mem::replace(&mut session.traversal.has_sent_addresses, true)
            {
                let link = session.link;
                let addresses =
                    net.ctx.local_addresses.iter().map(|own| own.address).take(LOCAL_ADDRESSES_MAX).collect();
                net.send(link, TraversalMessage::LocalAddresses(addresses));
            }
        }
    }
}

/// Whether a neighbour needs no new local link, because it has a local or an ordinary link. An ordinary link
/// counts even if it leaves the LAN, because a local link would not replace it.
fn is_linked_on_lan(peer: &PeerId, net: &Topology<'_>) -> bool {
    net.links
        .active_link_to(peer)
        .is_some_and(|session| session.path == LinkPath::Local || session.is_ordinary())
}

/// The remote address of a local link. `None` for any other link, and if the dialler claims that the link is
/// local but its address is not on this machine's LAN.
fn lan_address_of(session: &Session, ctx: &Context) -> Option<SocketAddr> {
    if session.path != LinkPath::Local {
        return None;
    }
    let remote = session.ends.map(|ends| ends.remote).or_else(|| session.address.as_str().parse().ok());
    remote.filter(|remote| is_on_lan(*remote, ctx))
}
