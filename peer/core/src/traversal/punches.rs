//! `Punches`: keeps a few links through NATs, by TCP hole punching. Runs on `Timer::Punches`.
//!
//! The steps follow the `DCUtR` protocol of libp2p. They go through an introducer, which tells each peer the
//! other's public address. One peer sends `Request`, and measures the time until `Accept`. It then sends
//! `Start`, and connects after half that time. The other peer connects when `Start` arrives, so that the two
//! SYNs cross between the NATs.
//!
//! The peers that some members cannot dial form a ring by id. This peer punches to one of its *successors*
//! (the next ids), and possibly along a *chord* (to a peer across the ring). `check` chooses those peers and
//! sends the requests, and `receive_step` handles each step that arrives.

use core::net::{IpAddr, SocketAddr};
use core::ops::Range;
use std::collections::BTreeMap;
use std::time::Duration;

use rand::RngExt;

use super::attempt_log::AttemptLog;
use super::known_paths::KnownPaths;
use super::observation::own_mapping;
use super::other_family::{OtherFamily, ProbeState};
use super::pair::{Pair, Stage};
use super::ring::Ring;
use super::route::Route;
use super::topology::Topology;
use crate::context::Context;
use crate::context::timers::Timer;
use crate::event::{Event, Output};
use crate::links::{Links, Session};
use crate::network::grid;
use crate::network::path::{
    LinkEnds, LinkPath, NatMapping, Obstacle, Punch, PunchRefusal, PunchStep, TraversalMessage,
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
/// The ports among which a peer chooses if it cannot connect from the port of its link to the introducer: the
/// dynamic ports (RFC 6335) that Linux does not assign by itself.
const SPARE_PORTS: Range<u16> = 61_000..u16::MAX;

/// Where this peer connects from.
#[derive(Debug, Clone, Copy)]
struct Source {
    local: SocketAddr,
    /// The address to tell the remote peer; `None` if that is where the introducer sees this peer.
    reported: Option<SocketAddr>,
}

#[derive(Debug, Default)]
pub(super) struct Punches {
    pairs: BTreeMap<PeerId, Pair>,
    pub(super) known_paths: KnownPaths,
    pub(super) other_family: OtherFamily,
    log: AttemptLog,
    ring: Ring,
    /// The digest of the list of members when `ring` was computed. The ring is computed again when the digest
    /// changes.
    ring_digest: [u8; 32],
}

impl Punches {
    pub(super) fn sizes(&self) -> [Size; 3] {
        [
            Size { name: "peers to punch", len: self.pairs.len(), max: PAIRS_MAX },
            self.log.size("failed punches"),
            self.known_paths.size(),
        ]
    }

    pub(super) fn obstacle(&self, peer: &PeerId) -> Option<Obstacle> {
        self.pairs.get(peer)?.obstacle()
    }

    pub(super) fn local_addresses_changed(&mut self) {
        self.known_paths.reset_backoff();
        self.other_family = OtherFamily::default();
    }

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
        if !net.ctx.needs_punches() {
            return self.pairs.clear();
        }
        net.schedule_check(Timer::Punches);
        let now = net.ctx.now.time;
        // Forget a former member only once no attempt or backoff is in progress for it.
        self.pairs.retain(|peer, pair| net.is_member(peer) || !pair.may_ask(now));
        self.end_overdue(net);
        self.known_paths
            .check(|peer| self.pairs.get(peer).is_some_and(|pair| pair.stage != Stage::Idle), net);
        // No linked peer has reported this peer's public address yet, so none can be an introducer.
        if own_mapping(net.links) == NatMapping::Unknown {
            return;
        }
        // What has failed from another public address says nothing about the present NAT.
        let own_ips: Vec<IpAddr> = net.links.active().filter_map(own_public_ip).collect();
        self.pairs.retain(|_, pair| {
            pair.stage != Stage::Idle || pair.own_ip.is_none_or(|ip| own_ips.contains(&ip))
        });
        self.update_ring(net);
        let wanted = self.choose_wanted(net);
        // Surplus links are closed only once no promising link is waited for.
        let mut is_complete = true;
        for peer in &wanted {
            if !needs_punch(peer, net) || is_neighbour(peer) || !net.may_connect_to(peer) {
                continue;
            }
            is_complete &= !self.is_promising(peer, net);
            let pending = self.pairs.values().filter(|pair| pair.stage != Stage::Idle).count();
            if pending < PENDING_MAX && self.pairs.get(peer).is_none_or(|pair| pair.may_ask(now)) {
                // Turn 0 asks the best introducer.
                self.request(*peer, 0, net);
            }
        }
        if is_complete && net.has_public_peer() {
            net.close_surplus(LinkPath::Punched, &wanted);
        }
    }

    fn end_overdue(&mut self, net: &mut Topology<'_>) {
        let now = net.ctx.now.time;
        let overdue = self.pairs.iter().filter(|(_, pair)| pair.is_overdue(now));
        for (peer, stage) in overdue.map(|(peer, pair)| (*peer, pair.stage)).collect::<Vec<_>>() {
            match stage {
                Stage::Requested { turn, .. } => self.request(peer, turn + 1, net),
                Stage::Connecting(op) => self.dial_failed(op, net.links, net.ctx),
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

    /// The successors up to the first *working* one, which is linked, can be dialled, or may still be reached
    /// by a punch. A peer without a link to a *public peer* (one that all members can dial) wants two working
    /// successors, because if its only link failed, no peer could introduce it to another.
    fn choose_successors(&self, net: &Topology<'_>) -> Vec<PeerId> {
        let links_wanted = if net.has_public_peer() { 1 } else { 2 };
        let failed_max = if own_mapping(net.links).changes_ports() {
            FAILED_SUCCESSORS_MAX_CHANGING
        } else {
            FAILED_SUCCESSORS_MAX
        };
        let mut chosen = Vec::new();
        let mut working = 0;
        let mut failed = 0;
        for peer in &self.ring.successors {
            let may_punch_more = failed < failed_max;
            if !needs_punch(peer, net) || may_punch_more && self.is_promising(peer, net) {
                working += 1;
            } else if !may_punch_more {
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
        let needs_other_family = self.pair(peer).needs_other_family;
        let source = self.choose_source(introducer, needs_other_family, net);
        let pair = self.pair(peer);
        pair.own_ip = net.links.get(introducer).and_then(own_public_ip);
        match source {
            Ok(Source { local: from, reported }) => {
                pair.enter(Stage::Requested { introducer, turn, from }, now);
                let step = reported.map_or(PunchStep::Request(own_mapping(net.links)), PunchStep::RequestAt);
                net.send(introducer, TraversalMessage::Introduce { to: peer, step });
            }
            Err(refusal) => {
                // The remote peer may have both families by the time that the backoff ends.
                pair.needs_other_family &= refusal == PunchRefusal::Busy;
                pair.note_refusal(refusal.into(), now);
            }
        }
    }

    /// Chooses where to connect from. That is usually the port of the link to the introducer, because the
    /// introducer sees what the NAT makes of that port.
    fn choose_source(
        &mut self,
        introducer: LinkId,
        needs_other_family: bool,
        net: &mut Topology<'_>,
    ) -> Result<Source, PunchRefusal> {
        let session = net.links.get(introducer).ok_or(PunchRefusal::Busy)?;
        let LinkEnds { mut local, .. } = session.ends.ok_or(PunchRefusal::Busy)?;
        if needs_other_family {
            return match self.other_family.find_source(session, &net.membership.directory, net.ctx) {
                Ok(source) => Ok(Source { local: source.local, reported: Some(source.public) }),
                Err(ProbeState::Pending) => Err(PunchRefusal::Busy),
                Err(ProbeState::Impossible) => Err(PunchRefusal::OtherFamily),
            };
        }
        if session.dialled || session.is_shortcut() {
            return Ok(Source { local, reported: None });
        }
        // The introducer has dialled this peer, so the link uses the listening port, from which no connection
        // can leave.
        local.set_port(net.ctx.rng.random_range(SPARE_PORTS));
        Ok(Source { local, reported: Some(local) })
    }

    /// Handles a step of `peer`, which the introducer on `link` has forwarded together with the `address` at
    /// which it sees `peer`. A request is answered; any other step is ignored unless this peer waits for it.
    pub(super) fn receive_step(
        &mut self,
        link: LinkId,
        peer: PeerId,
        address: Option<SocketAddr>,
        step: PunchStep,
        net: &mut Topology<'_>,
    ) {
        let now = net.ctx.now.time;
        let stage = self.pairs.get(&peer).map_or_default(|pair| pair.stage);
        let remote_address = step.own_address().or(address);
        match (step, stage, remote_address) {
            // Of two requests that have crossed, the one from the lower id goes on.
            (_, Stage::Requested { .. }, _) if step.is_request() && net.ctx.me < peer => {}
            (_, _, Some(to)) if step.is_request() => {
                let step = self.answer_request(link, peer, to, step, net).unwrap_or_else(PunchStep::Refuse);
                net.send(link, TraversalMessage::Introduce { to: peer, step });
            }
            (
                PunchStep::Accept(_) | PunchStep::AcceptAt(_),
                Stage::Requested { introducer, from, .. },
                Some(to),
            ) if introducer == link => {
                self.pair(peer).mapping = step.mapping();
                let route = Route { from, to, is_self_reported: step.own_address().is_some() };
                self.connect(link, peer, route, net);
            }
            (PunchStep::Start, Stage::Accepted { introducer, route }, _) if introducer == link => {
                self.connect(link, peer, route, net);
            }
            (PunchStep::Refuse(refusal), Stage::Requested { introducer, turn, .. }, _)
                if introducer == link =>
            {
                let pair = self.pair(peer);
                match refusal {
                    PunchRefusal::NotLinked => self.request(peer, turn + 1, net),
                    PunchRefusal::OtherFamily if !pair.needs_other_family => {
                        pair.needs_other_family = true;
                        self.request(peer, turn, net);
                    }
                    _ => {
                        pair.needs_other_family &= refusal != PunchRefusal::OtherFamily;
                        pair.note_refusal(refusal.into(), now);
                    }
                }
            }
            _ => {}
        }
    }

    /// Decides whether to accept the `request` of `peer` for a punch to the address `to`, and returns the
    /// answer.
    fn answer_request(
        &mut self,
        introducer: LinkId,
        peer: PeerId,
        to: SocketAddr,
        request: PunchStep,
        net: &mut Topology<'_>,
    ) -> Result<PunchStep, PunchRefusal> {
        let now = net.ctx.now.time;
        if !is_enabled(net.ctx) {
            return Err(PunchRefusal::Disabled);
        }
        // The remote peer seems to have lost a link whose addresses are still in use here. A ping finds out
        // whether that link is dead.
        if let Some(stale) = net
            .links
            .active_link_to(&peer)
            .filter(|session| session.public_address() == Some(to))
            .map(|session| session.link)
        {
            net.links.ping(stale, net.ctx);
            return Err(PunchRefusal::Busy);
        }
        // The remote peer has moved, so its earlier failures say nothing about its present NAT.
        let has_moved =
            |pair: &Pair| pair.stage == Stage::Idle && pair.remote_ip.is_some_and(|ip| ip != to.ip());
        if self.pairs.get(&peer).is_some_and(has_moved) {
            self.pairs.remove(&peer);
        }
        let is_ready = net.ctx.needs_punches()
            && net.is_member(&peer)
            && count_links(LinkPath::Punched, net.links) < PUNCHED_MAX
            && self.pairs.get(&peer).is_none_or(|pair| pair.may_accept(now));
        let own_ip = net
            .links
            .get(introducer)
            .and_then(own_public_ip)
            .filter(|_| is_ready)
            .ok_or(PunchRefusal::Busy)?;
        let source = self.choose_source(introducer, own_ip.is_ipv4() != to.is_ipv4(), net)?;
        let route = Route { from: source.local, to, is_self_reported: request.own_address().is_some() };
        if !self.allows_route(introducer, peer, route, net) {
            return Err(PunchRefusal::Busy);
        }
        let own = own_mapping(net.links);
        let pair = self.pair(peer);
        pair.own_ip = Some(own_ip);
        pair.remote_ip = Some(to.ip());
        pair.mapping = request.mapping();
        if own == NatMapping::Varying && pair.mapping == NatMapping::Varying {
            pair.note_refusal(Obstacle::BothChangePorts, now);
            return Err(PunchRefusal::PortsVary);
        }
        pair.enter(Stage::Accepted { introducer, route }, now);
        Ok(source.reported.map_or(PunchStep::Accept(own), PunchStep::AcceptAt))
    }

    /// Whether this peer may connect on a route that `introducer` has arranged.
    fn allows_route(&self, introducer: LinkId, peer: PeerId, route: Route, net: &Topology<'_>) -> bool {
        let now = net.ctx.now.time;
        let Some(session) = net.links.get(introducer) else { return false };
        let mut attempts = route.list_attempts(session.peer.id, peer);
        route.is_plausible(session, net.ctx)
            && net.may_connect_to(&peer)
            && !net.is_banned(&peer, route.to)
            && attempts.all(|attempt| self.log.allows(attempt, PUNCHES_PER_ADDRESS_MAX, now))
            // Two attempts between the same ports would disagree about which side is the TLS client.
            && self.known_paths.pending_ends(&peer, now) != Some(LinkEnds { local: route.from, remote: route.to })
    }

    /// Asks the driver to connect. The peer that sent the request is the client: it also sends `Start`, and
    /// waits for half the measured round trip.
    fn connect(&mut self, introducer: LinkId, peer: PeerId, route: Route, net: &mut Topology<'_>) {
        let now = net.ctx.now.time;
        let allowed = net.links.get(introducer).filter(|_| self.allows_route(introducer, peer, route, net));
        let Some(session) = allowed else { return self.pair(peer).note_refusal(Obstacle::Postponed, now) };
        for attempt in route.list_attempts(session.peer.id, peer) {
            self.log.add(attempt, now);
        }
        let Route { from, to, .. } = route;
        let pair = self.pair(peer);
        let op = net.ctx.next_op();
        let is_client = matches!(pair.stage, Stage::Requested { .. });
        let after = if is_client { now.since(pair.since) / 2 } else { Duration::ZERO };
        pair.remote_ip = Some(to.ip());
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
        pair.note_failure(own_mapping(links), ctx.now.time);
        ctx.event(Event::PunchEnded { peer: *peer, is_linked: false });
    }

    pub(super) fn link_ready(&mut self, session: &Session, ctx: &mut Context) {
        let Some(address) = session.public_address() else { return };
        let peer = session.peer.id;
        if session.path == LinkPath::Punched {
            // The punch has succeeded, so it does not count towards the limit on failed punches.
            if self.pairs.remove(&peer).is_some_and(|pair| pair.op().is_some()) {
                self.log.refund(address.ip());
            }
            ctx.event(Event::PunchEnded { peer, is_linked: true });
        }
        for pair in self.pairs.values_mut() {
            pair.note_new_introducer(ctx.now.time);
        }
    }

    pub(super) fn link_ended(&mut self, session: &Session, ctx: &mut Context) {
        let pair = self.pair(session.peer.id);
        let is_arranging = pair.stage != Stage::Idle;
        if !is_arranging {
            *pair = Pair::after_link(ctx.now.time);
        }
        self.known_paths.link_ended(session, is_arranging, ctx);
    }
}

/// Whether only a punch can give this peer a link to `peer` that is not relayed.
fn needs_punch(peer: &PeerId, net: &Topology<'_>) -> bool {
    !net.is_linked_directly(peer) && !net.membership.directory.is_reachable(peer)
}

/// The IP address at which the remote peer of a link sees this peer.
fn own_public_ip(session: &Session) -> Option<IpAddr> {
    session.traversal.observed.map(|address| address.ip())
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

/// The links to the peers that may introduce this peer to `peer`, best first. Peers in the row of `peer` are
/// preferred, because `peer` is linked to every peer of its row that can be dialled.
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
