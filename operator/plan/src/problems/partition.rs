//! Finds running peers that have split into groups. No peer can report that if the groups have never met,
//! because each group looks complete from the inside.

use std::time::Duration;

use sorcha_problems::{Code, Problem, Severity};

use crate::model::observed::ObservedPeer;
use crate::model::peer_state::PeerState;

/// Peers may be apart this long before it is a problem (a guess: a kubelet takes up to 90 s to deliver new
/// addresses, and a peer waits up to 30 s between two dials).
pub const PARTITION_DELAY: Duration = Duration::from_secs(3 * 60);

/// The problem of a network whose `peers`, given by name and report, have split.
///
/// The smallest group of any split has at most half of the peers, so a single missing link is not taken for a
/// split. A peer that drains, or reports an error that keeps it from linking, is left out.
pub fn find_partition<'a>(peers: impl Iterator<Item = (&'a str, &'a ObservedPeer)>) -> Option<Problem> {
    let count_reached =
        |report: &ObservedPeer| report.own_peers.map_or(report.peers_known, |own| own.reachable) as usize;
    let peers =
        peers.filter(|(_, report)| report.state != PeerState::Draining && !explains_isolation(report));
    let reached: Vec<(usize, &str)> = peers.map(|(name, report)| (count_reached(report), name)).collect();
    let &(fewest, name) = reached.iter().min().filter(|(fewest, _)| *fewest < reached.len() / 2)?;
    let others = reached.len() - 1;
    let message =
        format!("The network has split: {name} reaches {fewest} of the {others} other running peers.");
    Some(Problem::new(Code::NetworkDegraded, "PeersApart", message).with_step(
        "Check that the peers of all pools can resolve each other's names, and that no NetworkPolicy or firewall blocks them.",
    ))
}

fn explains_isolation(report: &ObservedPeer) -> bool {
    let mut problems = report.problems.iter().flat_map(|list| &list.problems);
    report.peers_linked == 0 && problems.any(|problem| problem.severity == Severity::Error)
}
