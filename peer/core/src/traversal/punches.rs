//! `Punches`: keeps a few links through NATs, by TCP hole punching. Runs on `Timer::Punches`.
//!
//! The steps follow the `DCUtR` protocol of libp2p. They go through an *introducer*, a third peer that is
//! linked to both peers and tells each the other's public address. One peer sends `Request`, and measures the
//! time until `Accept`. It then sends `Start`, and connects after half that time. The other peer connects
//! when `Start` arrives, so that the two SYNs cross between the NATs.
//!
//! The peers without an address form a ring by id (`ring.rs`). This peer punches to a *successor*, one of the
//! next peers on the ring, and possibly along a *chord*, a link across the ring.

use core::net::SocketAddr;
use std::collections::BTreeMap;
use std::time::Duration;

use super::attempt_log::{Attempt, AttemptLog};
use super::observation::own_mapping;
use super::pair::{Pair, Stage};
use super::ring::Ring;
use super::topology::Topology;
use crate::context::timers::Timer;
use crate::context::{Context, Phase};
use crate::event::{Event, Output};
use crate::links::session::LinkPhase;
use crate::links::{Links, Session};
use crate::network::address::AddressScope;
use crate::network::grid;
use crate::network::path::{
    LinkEnds, LinkPath, LocalAddress, NatMapping, Obstacle, Punch, PunchRefusal, PunchStep, TraversalMessage,
};
use crate::types::{LinkId, OpId, PeerId};
use crate::view::Size;

/// Maximum number of peers with a punch or a backoff. A further one replaces the peer whose last attempt is
/// oldest.
const PAIRS_MAX: usize = 256;
/// With this many punched links a peer refuses requests. From half as many on, it no longer punches to
/// replace relayed links, such as those to the members of its registers. Guess.
const PUNCHED_MAX: usize = 32;
/// With this many attempts under way a peer sends no further request. Guess.
const PENDING_MAX: usize = 4;
/// Introducers that one attempt asks in turn. Guess: as many as a peer that is cut off has links.
const INTRODUCERS_MAX: usize = 6;
/// Maximum number of failed punches in ten minutes to one IP address that one introducer has named.
const PUNCHES_PER_ADDRESS_MAX: usize = 2;
/// After this many failed successors a peer concludes that its own NAT is the cause, and tries no further
/// ones. Guess.
const FAILED_SUCCESSORS_MAX: usize = 8;
/// The limit that applies instead of `FAILED_SUCCESSORS_MAX` if this peer's NAT changes ports. Guess.
const FAILED_SUCCESSORS_MAX_CHANGING: usize = 3;
/// The wait before both ends of a link that has ended connect again. Guess: both old sockets have closed by
/// then.
const RECONNECT_DELAY: Duration = Duration::from_millis(200);
/// A younger link is not connected again, so that links that break at once do not make a busy loop.
const RECONNECT_AGE_MIN: Duration = Duration::from_secs(2);

/// The punches under way, and the results of earlier ones.
#[derive(Debug, Default)]
pub(super) struct Punches {
    pairs: BTreeMap<PeerId, Pair>,
    log: AttemptLog,
    ring: Ring,
    /// The digest of the list of members when `ring` was computed. The ring is computed again when the digest
    /// changes.
    ring_digest: [u8; 32],
}

impl Punches {
    pub(super) fn sizes(&self) -> [Size; 2] {
        [
            Size { name: "peers to punch", len: self.pairs.len(), max: PAIRS_MAX },
            self.log.size("failed punches"),
        ]
    }

    pub(super) fn obstacle(&self, peer: &PeerId) -> Option<Obstacle> {
        self.pairs.get(peer)?.obstacle()
    }

    /// The entry of `peer`, which is created if necessary.
    fn pair(&mut self, peer: PeerId) -> &mut Pair {
        if self.pairs.len() >= PAIRS_MAX
            && !self.pairs.contains_key(&peer)
            && let Some((&oldest, _)) = self.pairs.iter().min_by_key(|(_, pair)| pair.since)
        {
            self.pairs.remove(&oldest);
        }
        self.pairs.entry(peer).or_default()
    }

    /// Whether a punch to `peer` is allowed and may still succeed.
    fn is_promising(&self, peer: &PeerId, net: &Topology<'_>) -> bool {
        net.may_connect_to(peer) && self.pairs.get(peer).is_none_or(Pair::is_promising)
    }

    /// Ends overdue attempts, asks for the missing links, and closes surplus ones. `is_neighbour`: whether a
    /// local link may reach a peer.
    pub(super) fn check(&mut self, is_neighbour: impl Fn(&PeerId) -> bool, net: &mut Topology<'_>) {
        if !net.ctx.config.advertise.is_empty() {
            return self.pairs.clear();
        }
        net.schedule_check(Timer::Punches);
        let now = net.ctx.now.time;
        // Forget a former member only once no attempt or backoff is in progress for it.
        self.pairs.retain(|peer, pair| net.is_member(peer) || !pair.may_ask(now));
        self.end_overdue(net);
        // No linked peer has reported this peer's public address yet, so none can be an introducer.
        if own_mapping(net.links) == NatMapping::Unknown {
            return;
        }
        self.update_ring(net);
        let wanted = self.choose_wanted(net);
        // Surplus links are closed only once no promising link is waited for.
        let mut is_complete = true;
        for peer in &wanted {
            if net.is_linked_directly(peer) || is_neighbour(peer) || !net.may_connect_to(peer) {
                continue;
            }
            is_complete &= !self.is_promising(peer, net);
            let pending = self.pairs.values().filter(|pair| pair.stage != Stage::Idle).count();
            if pending < PENDING_MAX && self.pairs.get(peer).is_none_or(|pair| pair.may_ask(now)) {
                // Turn 0 asks the best introducer.
                self.request(*peer, 0, net);
            }
        }
        if is_complete {
            net.close_surplus(LinkPath::Punched, &wanted);
        }
    }

    fn end_overdue(&mut self, net: &mut Topology<'_>) {
        let now = net.ctx.now.time;
        let overdue = self.pairs.iter().filter(|(_, pair)| pair.is_overdue(now));
        for (peer, stage) in overdue.map(|(peer, pair)| (*peer, pair.stage)).collect::<Vec<_>>() {
            match stage {
                Stage::Requested { turn, .. } => self.request(peer, turn + 1, net),
                Stage::Connecting(op) | Stage::Reconnecting(op) => self.dial_failed(op, net.links, net.ctx),
                Stage::Accepted { .. } | Stage::Idle => self.pair(peer).stage = Stage::Idle,
            }
        }
    }

    fn update_ring(&mut self, net: &Topology<'_>) {
        let directory = &net.membership.directory;
        let digest = directory.digest();
        if std::mem::replace(&mut self.ring_digest, digest) != digest {
            self.ring = Ring::new(net.ctx.me, &directory.list_hidden());
        }
    }

    /// The peers to link to, most important first: the successors, the chord, and the peers that need a link
    /// and have a relayed one.
    fn choose_wanted(&self, net: &Topology<'_>) -> Vec<PeerId> {
        let mut wanted = self.choose_successors(net);
        // Two links on a LAN cross the ring too, so they replace the chord.
        wanted.extend(self.ring.chord.filter(|_| count_links(LinkPath::Local, net.links) < 2));
        if count_links(LinkPath::Punched, net.links) < PUNCHED_MAX / 2 {
            let is_hidden =
                |peer: &&PeerId| net.links.active_link_to(peer).is_some_and(|session| !session.reachable);
            wanted.extend(
                net.links
                    .relayed()
                    .filter(is_hidden)
                    .filter(|peer| net.membership.connector.needs_link(peer)),
            );
        }
        wanted
    }

    /// The successors up to the first that is linked or promising. A peer that is cut off from the wider
    /// network goes on to the second such successor, because once the first has failed, no peer could
    /// introduce it to another.
    fn choose_successors(&self, net: &Topology<'_>) -> Vec<PeerId> {
        let links_wanted = if net.links.is_cut_off() { 2 } else { 1 };
        let failed_max = if own_mapping(net.links).changes_ports() {
            FAILED_SUCCESSORS_MAX_CHANGING
        } else {
            FAILED_SUCCESSORS_MAX
        };
        let mut chosen = Vec::new();
        let mut working = 0;
        let mut failed = 0;
        for peer in &self.ring.successors {
            if net.is_linked_directly(peer) || failed < failed_max && self.is_promising(peer, net) {
                working += 1;
            } else if failed >= failed_max {
                continue;
            } else if self.pairs.get(peer).is_some_and(Pair::has_failed) {
                failed += 1;
            }
            chosen.push(*peer);
            if working == links_wanted {
                break;
            }
        }
        chosen
    }

    /// Sends a request through the introducer at index `turn`, or backs off if all introducers were asked.
    fn request(&mut self, peer: PeerId, turn: usize, net: &mut Topology<'_>) {
        let now = net.ctx.now.time;
        let Some(introducer) = list_introducers(&peer, net).get(turn).copied() else {
            return self.pair(peer).note_refusal(Obstacle::NoIntroducer, now);
        };
        self.pair(peer).enter(Stage::Requested { introducer, turn }, now);
        let step = PunchStep::Request(own_mapping(net.links));
        net.send(introducer, TraversalMessage::Introduce { to: peer, step });
    }

    /// Handles a step of `peer` that the remote peer of `link` has forwarded. A step that this peer does not
    /// wait for is ignored.
    pub(super) fn receive_step(
        &mut self,
        link: LinkId,
        peer: PeerId,
        address: Option<SocketAddr>,
        step: PunchStep,
        net: &mut Topology<'_>,
    ) {
        let now = net.ctx.now.time;
        let stage = self.pairs.get(&peer).map(|pair| pair.stage).unwrap_or_default();
        match (step, stage, address) {
            // Of two requests that have crossed, the one from the lower id goes on.
            (PunchStep::Request(_), Stage::Requested { .. }, _) if net.ctx.me < peer => {}
            (PunchStep::Request(mapping), _, Some(address)) => {
                let step = self.answer_request(link, peer, address, mapping, net);
                net.send(link, TraversalMessage::Introduce { to: peer, step });
            }
            (PunchStep::Accept(mapping), Stage::Requested { introducer, .. }, Some(address))
                if introducer == link =>
            {
                self.pair(peer).mapping = mapping;
                self.connect(link, peer, address, net);
            }
            (PunchStep::Start, Stage::Accepted { introducer, address }, _) if introducer == link => {
                self.connect(link, peer, address, net);
            }
            (PunchStep::Refuse(refusal), Stage::Requested { introducer, turn }, _) if introducer == link => {
                if refusal == PunchRefusal::NotLinked {
                    self.request(peer, turn + 1, net);
                } else {
                    self.pair(peer).note_refusal(refusal.into(), now);
                }
            }
            _ => {}
        }
    }

    /// Decides whether to accept a request of `peer`, and returns the answer. `mapping` describes the NAT of
    /// `peer`.
    fn answer_request(
        &mut self,
        introducer: LinkId,
        peer: PeerId,
        address: SocketAddr,
        mapping: NatMapping,
        net: &mut Topology<'_>,
    ) -> PunchStep {
        let now = net.ctx.now.time;
        let own = own_mapping(net.links);
        if !is_enabled(net.ctx) {
            return PunchStep::Refuse(PunchRefusal::Disabled);
        }
        // The remote peer seems to have lost a link whose addresses are still in use here. A ping finds out
        // whether that link is dead.
        if let Some(stale) = net
            .links
            .active_link_to(&peer)
            .filter(|session| session.public_address() == Some(address))
            .map(|session| session.link)
        {
            net.links.ping(stale, net.ctx);
            return PunchStep::Refuse(PunchRefusal::Busy);
        }
        let is_ready = net.ctx.config.advertise.is_empty()
            && net.is_member(&peer)
            && count_links(LinkPath::Punched, net.links) < PUNCHED_MAX
            && self.pairs.get(&peer).is_none_or(|pair| pair.may_accept(now))
            && self.check_target(introducer, &peer, address, net).is_some();
        if !is_ready {
            return PunchStep::Refuse(PunchRefusal::Busy);
        }
        let pair = self.pair(peer);
        if own == NatMapping::Varying && mapping == NatMapping::Varying {
            pair.note_refusal(Obstacle::BothChangePorts, now);
            return PunchStep::Refuse(PunchRefusal::PortsVary);
        }
        pair.mapping = mapping;
        pair.enter(Stage::Accepted { introducer, address }, now);
        PunchStep::Accept(own)
    }

    /// Checks whether this peer may connect to `to`, an address that an introducer has named. If so, returns
    /// the local address to connect from, and the entry for the log of attempts.
    fn check_target(
        &self,
        introducer: LinkId,
        peer: &PeerId,
        to: SocketAddr,
        net: &Topology<'_>,
    ) -> Option<(SocketAddr, Attempt)> {
        let session = net.links.get(introducer).filter(|session| session.traversal.observed.is_some())?;
        let ends = session.ends?;
        let attempt = Attempt { source: Some(session.peer.id), target: to.ip() };
        let is_allowed = may_be_nat(to, ends, net.ctx)
            && net.may_connect_to(peer)
            && !net.is_banned(peer, to)
            && self.log.allows(attempt, PUNCHES_PER_ADDRESS_MAX, net.ctx.now.time);
        is_allowed.then_some((ends.local, attempt))
    }

    /// Asks the driver to connect. The peer that sent the request is the client: it also sends `Start`, and
    /// waits for half the measured round trip.
    fn connect(&mut self, introducer: LinkId, peer: PeerId, to: SocketAddr, net: &mut Topology<'_>) {
        let now = net.ctx.now.time;
        let Some((from, attempt)) = self.check_target(introducer, &peer, to, net) else {
            return self.pair(peer).note_refusal(Obstacle::Postponed, now);
        };
        self.log.add(attempt, now);
        let pair = self.pair(peer);
        let op = net.ctx.next_op();
        let is_client = matches!(pair.stage, Stage::Requested { .. });
        let after = if is_client { now.since(pair.since) / 2 } else { Duration::ZERO };
        pair.enter(Stage::Connecting(op), now);
        if is_client {
            net.send(introducer, TraversalMessage::Introduce { to: peer, step: PunchStep::Start });
        }
        net.ctx.output(Output::Punch(Punch { op, peer, from, to, after, is_client }));
    }

    pub(super) fn dial_failed(&mut self, op: OpId, links: &Links, ctx: &mut Context) {
        let Some((peer, pair)) = self.pairs.iter_mut().find(|(_, pair)| pair.op() == Some(op)) else {
            return;
        };
        if pair.stage == Stage::Reconnecting(op) {
            // The remote peer has probably stopped, which says nothing about the NATs.
            pair.stage = Stage::Idle;
        } else {
            pair.note_failure(own_mapping(links), ctx.now.time);
        }
        ctx.event(Event::PunchEnded { peer: *peer, is_linked: false });
    }

    pub(super) fn link_ready(&mut self, session: &Session, ctx: &mut Context) {
        let (peer, Some(address)) = (session.peer.id, session.public_address()) else { return };
        if session.path == LinkPath::Punched
            && let Some(pair) = self.pairs.remove(&peer)
            && pair.op().is_some()
        {
            // The punch has succeeded, so it does not count towards the limit on failed punches.
            self.log.refund(address.ip());
            ctx.event(Event::PunchEnded { peer, is_linked: true });
        }
        for pair in self.pairs.values_mut() {
            pair.note_new_introducer(ctx.now.time);
        }
    }

    /// Handles the end of a punched link. If the transport has ended it, as it does for a new certificate,
    /// both peers learn of that at almost the same time, and their NATs still have the mappings. They then
    /// connect again without an introducer.
    pub(super) fn link_ended(&mut self, session: &Session, ctx: &mut Context) {
        let peer = session.peer.id;
        let now = ctx.now.time;
        let pair = self.pair(peer);
        if pair.stage != Stage::Idle {
            return;
        }
        *pair = Pair::after_link(now);
        if let Some(LinkEnds { local: from, remote: to }) = session.ends
            && session.phase == LinkPhase::Ready
            && !session.closure.superseded
            && now.since(session.since.time) >= RECONNECT_AGE_MIN
            && ctx.lifecycle.phase == Phase::Running
        {
            let op = ctx.next_op();
            pair.enter(Stage::Reconnecting(op), now);
            ctx.output(Output::Punch(Punch {
                op,
                peer,
                from,
                to,
                after: RECONNECT_DELAY,
                is_client: session.dialled,
            }));
        }
    }
}

/// Why this peer has no shortcut to a peer with which it has made no attempt.
pub(super) fn obstacle_of_untried(links: &Links, ctx: &Context) -> Obstacle {
    match own_mapping(links) {
        _ if !is_enabled(ctx) => Obstacle::DisabledHere,
        NatMapping::Unknown => Obstacle::NoIntroducer,
        own if own.changes_ports() && count_links(LinkPath::Punched, links) == 0 => {
            Obstacle::OwnNatChangesPorts
        }
        _ => Obstacle::NotNeeded,
    }
}

fn is_enabled(ctx: &Context) -> bool {
    ctx.config.traversal.is_some_and(|config| config.punches)
}

fn count_links(path: LinkPath, links: &Links) -> usize {
    links.active().filter(|session| session.path == path).count()
}

/// The links to the peers that may introduce this peer to `peer`, best first. The *grid* divides the network
/// into rows of peers. Peers in the row of `peer` are preferred, because `peer` is linked to every peer of
/// its row that can be dialled.
fn list_introducers(peer: &PeerId, net: &Topology<'_>) -> Vec<LinkId> {
    let ctx = &*net.ctx;
    let directory = &net.membership.directory;
    let serves = |session: &&Session| {
        session.traversal.observed.is_some()
            && !session.is_suspect(ctx.now.time, ctx.config.discovery.heartbeat_interval)
    };
    let mut introducers: Vec<&Session> = net.links.active().filter(serves).collect();
    let row = directory.link_row(peer, &ctx.sites);
    introducers.sort_by_key(|session| {
        let introducer = &session.peer.id;
        (session.path, directory.link_row(introducer, &ctx.sites) != row, grid::preference(peer, introducer))
    });
    introducers.iter().map(|session| session.link).take(INTRODUCERS_MAX).collect()
}

/// Whether `target` is plausible as the address of another NAT, as seen by the introducer at the other end of
/// `ends`. The introducer sees private addresses only if it has one itself, and an address on this peer's own
/// LAN is ruled out.
fn may_be_nat(target: SocketAddr, ends: LinkEnds, ctx: &Context) -> bool {
    let is_visible = AddressScope::of(target.ip()).is_some_and(|scope| {
        scope == AddressScope::Global || AddressScope::of(ends.remote.ip()) == Some(scope)
    });
    // This peer may not listen on the subnet that the link leaves from. The size of that subnet is then
    // unknown, so the usual size is assumed.
    let source = LocalAddress { address: ends.local, prefix: if ends.local.is_ipv4() { 24 } else { 64 } };
    let is_own_lan = ctx.local_addresses.iter().chain([&source]).any(|own| own.is_on_link(target.ip()));
    is_visible && !is_own_lan && target.port() != 0 && target.is_ipv4() == ends.local.is_ipv4()
}
