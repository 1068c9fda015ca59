//! Warns of peers that share a node or a zone: while a free one exists, or while most of a pool is on one
//! node.

use sorcha_crds::{Pool, SpreadRule};
use sorcha_problems::Command;

use crate::model::finding::{Finding, FindingKind, NextStep};
use crate::model::members::Members;
use crate::model::network::Validated;
use crate::model::observed::ObservedNetwork;
use crate::model::reason::Reason;
use crate::model::sharing::{self, FailureDomain, Sharing};

/// Peers that a finding names.
const PEERS_NAMED_MAX: usize = 4;

/// At most one finding for each pool.
pub(super) fn find_all(
    network: &Validated,
    observed: &ObservedNetwork,
    members: &Members<'_>,
) -> Vec<Finding> {
    network.pools.iter().filter_map(|pool| find(pool, observed, members)).collect()
}

fn find(pool: &Pool, observed: &ObservedNetwork, members: &Members<'_>) -> Option<Finding> {
    let total = pool.peers() as usize;
    // A cluster of one node gets no warning, unless the manifest asks for more.
    let is_crowded = |sharing: &Sharing<'_>| {
        let count = sharing.peers.len();
        sharing.domain == FailureDomain::Node
            && count * 2 > total
            && (count < total || pool.placement.spread.nodes == SpreadRule::Required)
    };
    let shared = sharing::find(pool, observed, members);
    let sharing = shared.iter().find(|sharing| !sharing.free_nodes.is_empty() || is_crowded(sharing))?;
    let domain = sharing.domain.as_str();
    let names: Vec<&str> =
        sharing.peers.iter().take(PEERS_NAMED_MAX).map(|peer| peer.name.as_str()).collect();
    let facts = format!(
        "{} of the {total} peers of pool {} share {domain} {}, and would fail together: {}.",
        sharing.peers.len(),
        pool.name,
        sharing.place,
        names.join(", ")
    );
    let reason = match sharing.domain {
        FailureDomain::Node => Reason::PeersShareNode,
        FailureDomain::Zone => Reason::PeersShareZone,
    };
    Some(
        Finding::new(FindingKind::Warning, reason, facts)
            .with_step(advise(sharing)?)
            .with_subject(sharing.place),
    )
}

fn advise(sharing: &Sharing<'_>) -> Option<NextStep> {
    let last = &sharing.find_movable().or(sharing.peers.last().copied())?.name;
    let delete = Command::kubectl(["delete", "pod", last]);
    let Some((free, _)) = sharing.free_nodes.first() else {
        let words = "Add or uncordon a node, or set placement.spread.nodes to none";
        return Some(NextStep::run(words, Command::kubectl(["get", "nodes"])));
    };
    let mut volumes = sharing.peers.iter().map(|member| member.claim?.volume_nodes.as_ref());
    Some(if sharing.find_movable().is_some() {
        let words = format!(
            "The operator moves a peer once the network has been healthy for a minute. If the peer stays, make room on node {free}, \
             and restart it"
        );
        NextStep::run(words, delete)
    } else if volumes.any(|volume| volume.is_none()) {
        NextStep::run(format!("Node {free} is free. If the volume can move, restart the peer"), delete)
    } else {
        let words =
            format!("Node {free} is free, but the volumes cannot move there. Give one peer a new volume");
        NextStep::run(words, Command::plugin(["replace", last]))
    })
}
