//! The role of the *introducer*: a peer that helps two other peers behind NATs to link. It tells each peer
//! the public address at which it sees the other, and forwards the *steps* (messages) by which the two agree
//! on a hole punch. It keeps no state about a pair, and opens no connection.

use super::topology::Topology;
use crate::links::Session;
use crate::network::path::{LinkPath, NEIGHBOURS_MAX, PunchRefusal, PunchStep, TraversalMessage};
use crate::types::{LinkId, PeerId};

/// Answers an `Observe` request with the address at which this peer sees the sender.
///
/// Peers at the same public IP address may be *neighbours* on one LAN. If the sender looks for neighbours,
/// the answer names the other such peers, and on the first request those are told about the sender too.
pub(super) fn report_address(link: LinkId, finds_neighbours: bool, net: &mut Topology<'_>) {
    let Some(session) = net.links.get_mut(link) else { return };
    let (peer, Some(address)) = (session.peer.id, session.public_address()) else { return };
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

/// Forwards a step to the peer `to`, with the address at which this peer sees the sender. The sender thus
/// cannot choose where `to` connects. If a request cannot be forwarded, the sender gets a refusal.
pub(super) fn forward_step(link: LinkId, to: PeerId, step: PunchStep, net: &mut Topology<'_>) {
    let Some(sender) = net.links.get(link) else { return };
    let from = sender.peer.id;
    let address = sender.public_address();
    // A step without a known sender address, or to the sender itself, fails like one to an unlinked peer.
    match check_destination(net.links.active_link_to(&to).filter(|_| address.is_some() && to != from)) {
        Ok(onward) => net.send(onward, TraversalMessage::Introduced { from, address, step }),
        Err(refusal) if matches!(step, PunchStep::Request(_)) => {
            let step = PunchStep::Refuse(refusal);
            net.send(link, TraversalMessage::Introduced { from: to, address: None, step });
        }
        Err(_) => {}
    }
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
