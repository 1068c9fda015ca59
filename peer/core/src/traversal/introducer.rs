//! What a peer does for two others that want to link: it tells each where it sees the other, and forwards their steps. It keeps no state
//! about a pair, and opens no connection.

use super::topology::Topology;
use crate::links::Session;
use crate::network::path::{LinkPath, NEIGHBOURS_MAX, PunchRefusal, PunchStep, TraversalMessage};
use crate::types::{LinkId, PeerId};

/// Answers an `Observe`. If the remote peer looks for neighbours, it and the other such peers at its IP address are named to each other.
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

/// Forwards a step to the peer `to`, with the address that its sender comes from. A sender thus cannot choose where `to` connects.
pub(super) fn forward_step(link: LinkId, to: PeerId, step: PunchStep, net: &mut Topology<'_>) {
    let Some(sender) = net.links.get(link) else { return };
    let from = sender.peer.id;
    let address = sender.public_address();
    match check_destination(net.links.active_link_to(&to).filter(|_| address.is_some() && to != from)) {
        Ok(onward) => net.send(onward, TraversalMessage::Introduced { from, address, step }),
        Err(refusal) if matches!(step, PunchStep::Request(_)) => {
            let step = PunchStep::Refuse(refusal);
            net.send(link, TraversalMessage::Introduced { from: to, address: None, step });
        }
        Err(_) => {}
    }
}

fn check_destination(session: Option<&Session>) -> Result<LinkId, PunchRefusal> {
    match session.filter(|session| session.is_ordinary() || session.path == LinkPath::Punched) {
        None => Err(PunchRefusal::NotLinked),
        Some(session) if !session.capabilities.traverses => Err(PunchRefusal::Unsupported),
        Some(session) if session.ends.is_none() => Err(PunchRefusal::Disabled),
        Some(session) => Ok(session.link),
    }
}
