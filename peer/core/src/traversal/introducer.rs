//! Helps other peers behind NATs. As an *observer*, this peer tells a peer at which public address it sees
//! that peer. As an introducer, it tells each of two peers the other's public address, and forwards the
//! *steps* (messages) by which they agree on a punch. It keeps no state about a pair, and opens no
//! connection.
//!
//! A peer on the introducer's own LAN is seen at a private address. It shares the introducer's NAT, so a peer
//! on the internet is told the introducer's public IP address in its place.

use core::net::SocketAddr;
use std::time::Duration;

use super::topology::Topology;
use crate::links::Session;
use crate::network::address::AddressScope;
use crate::network::path::{LinkPath, NEIGHBOURS_MAX, PunchRefusal, PunchStep, TraversalMessage};
use crate::types::{LinkId, PeerId};

/// The least pause between two requests for this peer's own public address on one link. Guess.
const OBSERVE_PAUSE: Duration = Duration::from_secs(10);

/// Answers an `Observe` request with the address at which this peer sees the sender.
///
/// Peers at the same public IP address may be neighbours on one LAN. If the sender looks for neighbours, the
/// answer names the other such peers, and on the first request those are told about the sender too.
pub(super) fn report_address(link: LinkId, finds_neighbours: bool, net: &mut Topology<'_>) {
    let Some(session) = net.links.get_mut(link) else { return };
    let Some(address) = session.public_address() else { return };
    let peer = session.peer.id;
    let is_new = !session.traversal.finds_neighbours;
    session.traversal.finds_neighbours |= finds_neighbours;
    let mut others: Vec<_> = net
        .links
        .active()
        .filter(|other| finds_neighbours && other.traversal.finds_neighbours && other.peer.id != peer)
        .filter_map(|other| Some((other.peer.id, other.link, other.public_address()?)))
        .filter(|(.., seen)| seen.ip() == address.ip())
        .collect();
    // A peer links to the neighbours whose ids are nearest to its own.
    others.sort_by_key(|(other, ..)| other.prefix().abs_diff(peer.prefix()));
    others.truncate(NEIGHBOURS_MAX);
    let neighbours = others.iter().map(|(other, ..)| *other).collect();
    net.send(link, TraversalMessage::Observed { address, neighbours });
    if is_new {
        for (_, link, address) in others {
            net.send(link, TraversalMessage::Observed { address, neighbours: vec![peer] });
        }
    }
}

/// Forwards a step to the peer `to`, with the address at which this peer sees the sender. If a request cannot
/// be forwarded, the sender gets a refusal.
pub(super) fn forward_step(link: LinkId, to: PeerId, step: PunchStep, net: &mut Topology<'_>) {
    let Some(sender) = net.links.get(link) else { return };
    let from = sender.peer.id;
    let address = sender.public_address();
    // A step without a known sender address, or to the sender itself, fails like one to an unlinked peer.
    let target = net.links.active_link_to(&to).filter(|_| address.is_some() && to != from);
    let onward = check_destination(target).and_then(|onward| {
        // The answer will take the opposite way.
        require_own_address(link, onward, net)?;
        require_own_address(onward, link, net)?;
        Ok(onward)
    });
    match onward {
        Ok(onward) => {
            let Some(destination) = net.links.get(onward) else { return };
            let step = match step {
                PunchStep::RequestAt(own) => PunchStep::RequestAt(translate(own, destination)),
                PunchStep::AcceptAt(own) => PunchStep::AcceptAt(translate(own, destination)),
                other => other,
            };
            let address = address.map(|seen| translate(seen, destination));
            net.send(onward, TraversalMessage::Introduced { from, address, step });
        }
        Err(refusal) if step.is_request() => {
            let step = PunchStep::Refuse(refusal);
            net.send(link, TraversalMessage::Introduced { from: to, address: None, step });
        }
        Err(_) => {}
    }
}

/// Whether `address` is a private IPv4 address, which the remote peer of `destination` cannot reach from the
/// internet.
fn needs_translation(address: SocketAddr, destination: &Session) -> bool {
    let is_ipv4_in =
        |at: SocketAddr, scope: AddressScope| at.is_ipv4() && AddressScope::of(at.ip()) == Some(scope);
    is_ipv4_in(address, AddressScope::Private)
        && destination.public_address().is_some_and(|remote| is_ipv4_in(remote, AddressScope::Global))
}

/// The address at which the remote peer of `destination` reaches `address`, if this peer's NAT preserves
/// ports. A private IP address is replaced by this peer's public one, as that same remote peer has reported
/// it. So a remote peer that lies about the address misleads only itself.
fn translate(address: SocketAddr, destination: &Session) -> SocketAddr {
    match destination.traversal.observed {
        Some(own) if needs_translation(address, destination) => SocketAddr::new(own.ip(), address.port()),
        _ => address,
    }
}

/// Fails if the address of the link `source` has to be translated for the link `destination`, and this peer
/// does not know its own public address there. It then asks for that address.
fn require_own_address(
    source: LinkId,
    destination: LinkId,
    net: &mut Topology<'_>,
) -> Result<(), PunchRefusal> {
    let now = net.ctx.now.time;
    let address = net.links.get(source).and_then(Session::public_address);
    let Some(session) = net.links.get_mut(destination) else { return Ok(()) };
    if session.traversal.observed.is_some()
        || !address.is_some_and(|address| needs_translation(address, session))
    {
        return Ok(());
    }
    if session.traversal.asked_at.is_none_or(|at| now.since(at) >= OBSERVE_PAUSE) {
        session.traversal.asked_at = Some(now);
        net.send(destination, TraversalMessage::Observe { finds_neighbours: false });
    }
    Err(PunchRefusal::Busy)
}

/// Returns the link on which to forward a step to its destination, or the reason why the step cannot be
/// forwarded.
fn check_destination(session: Option<&Session>) -> Result<LinkId, PunchRefusal> {
    match session.filter(|session| session.is_ordinary() || session.path == LinkPath::Punched) {
        None => Err(PunchRefusal::NotLinked),
        Some(session) if !session.capabilities.traverses => Err(PunchRefusal::Unsupported),
        // The TCP addresses of the destination's link are unknown, so there is no address to punch to.
        Some(session) if session.ends.is_none() => Err(PunchRefusal::Disabled),
        Some(session) => Ok(session.link),
    }
}
