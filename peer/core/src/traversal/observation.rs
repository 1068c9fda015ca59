//! Asks linked peers (*observers*) from which address they see this peer connect. Unlike STUN, that shows
//! what the NAT does with TCP.

use std::time::Duration;

use super::topology::Topology;
use crate::context::timers::Timer;
use crate::links::Links;
use crate::links::session::LinkPhase;
use crate::network::path::{LinkPath, NatMapping, TraversalMessage};

/// The least pause before an unanswered request is repeated (a guess). The pause grows with the link's age,
/// because a remote peer never answers if a proxy or gateway in front of it hides this peer's address.
const REPEAT_AFTER_MIN: Duration = Duration::from_secs(3);
/// Maximum number of observations that are compared. Guess: more would seldom change the result.
const COMPARED_MAX: usize = 8;

/// Sends `Observe` on each link that leaves through this peer's NAT, until it is answered. Runs on
/// `Timer::Observe`.
pub(crate) fn request_observations(net: &mut Topology<'_>) {
    if net.ctx.config.traversal.is_none() || !net.ctx.needs_punches() {
        return;
    }
    net.schedule_check(Timer::Observe);
    // Just after its start, this peer may still learn that it can be dialled, and then needs no observer.
    if !net.is_settled() {
        return;
    }
    let now = net.ctx.now.time;
    let is_hidden = net.ctx.config.advertise.is_empty();
    let mut requests = Vec::new();
    for session in net.links.iter_mut() {
        // A peer that advertises an address gets here if only some members can dial it, as with a LAN
        // address. Its only introducer may be one that has dialled it, so it asks on accepted links too.
        let is_useful = session.dialled || session.path == LinkPath::Punched || !is_hidden;
        let can_answer = session.phase == LinkPhase::Ready
            && session.capabilities.traverses
            && session.public_address().is_some();
        let is_due = session
            .traversal
            .asked_at
            .is_none_or(|at| now.since(at) >= REPEAT_AFTER_MIN.max(at.since(session.since.time)));
        if is_useful && can_answer && is_due && session.traversal.observed.is_none() {
            session.traversal.asked_at = Some(now);
            // A peer that advertises no address also asks which peers share its public address, because they
            // may be on its LAN. It asks that only on ordinary links.
            requests.push((session.link, is_hidden && net.ctx.config.discovery.lan && session.is_ordinary()));
        }
    }
    for (link, finds_neighbours) in requests {
        net.send(link, TraversalMessage::Observe { finds_neighbours });
    }
}

/// How this peer's NAT maps ports. Only links that leave from the same local port can be compared. The result
/// decides whether hole punching is tried: not while it is `Unknown`, nor between two peers that are both
/// `Varying`.
pub(super) fn own_mapping(links: &Links) -> NatMapping {
    // Each entry is the local address of a link, and the public port that its observer sees.
    let observed =
        links.active().filter_map(|session| Some((session.ends?.local, session.traversal.observed?.port())));
    let mut observed: Vec<_> = observed.take(COMPARED_MAX).collect();
    observed.sort_unstable();
    let observers_agree = observed.windows(2).any(|pair| pair[0] == pair[1]);
    let has_two_observers_of_a_port = observed.windows(2).any(|pair| pair[0].0 == pair[1].0);
    let keeps_local_port = observed.iter().any(|(local, public_port)| local.port() == *public_port);
    if observed.is_empty() {
        NatMapping::Unknown
    } else if observers_agree {
        NatMapping::Stable
    } else if has_two_observers_of_a_port {
        NatMapping::Varying
    } else if keeps_local_port {
        NatMapping::Stable
    } else {
        // The NAT has changed the port, and no second observer shows whether the new port is stable.
        NatMapping::Translated
    }
}
