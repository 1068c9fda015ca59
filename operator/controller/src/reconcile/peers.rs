//! The part of a reconcile that calls the network's peers: it collects their reports and disk space for the
//! planner, and tells peers to drain (to accept no more transactions and pass their own to other peers).

use std::collections::HashMap;
use std::net::IpAddr;
use std::time::Duration;

use jiff::Timestamp;
use sorcha_operator_plan::names::PORT_ADMIN;
use sorcha_operator_plan::observed::{
    ObservedDiskSpace, ObservedDrain, ObservedNetwork, ObservedPod, ObservedPool,
};
use sorcha_operator_plan::step::PeerAddress;
use sorcha_operator_services::error_chain;
use tracing::warn;

use super::ReconcileError;
use crate::ca::CaScope;
use crate::peers::Peers;

/// How long a peer may wait for its drain to finish before it answers; the call blocks the reconcile. The
/// peer keeps draining afterwards, and the next reconcile asks again.
const DRAIN_WAIT: Duration = Duration::from_secs(2);

/// The last disk space that was read of each peer, by uid of its pod; `None` if every attempt has failed.
pub(super) type DiskSpaces = HashMap<Box<str>, Option<ObservedDiskSpace>>;

/// Calls every peer that has an address, all at once.
pub(super) async fn collect_reports(peers: &Peers, scope: &CaScope, observed: &mut ObservedNetwork) {
    let mut pods: Vec<&mut ObservedPod> =
        observed.pools.values_mut().flat_map(|pool| pool.pods.values_mut()).collect();
    pods.retain(|pod| pod.can_be_called());
    let addresses: Vec<PeerAddress> =
        pods.iter().filter_map(|pod| PeerAddress::of(pod, scope.peer_uri(&pod.name))).collect();
    let answers = futures::future::join_all(addresses.iter().map(|peer| peers.report(scope, peer))).await;
    for (pod, answer) in pods.into_iter().zip(answers) {
        pod.peer = Some(answer.map_err(|error| error_chain(&error)));
    }
}

/// Reads the disk space of the peers that the plan asks for, by their reports. A failure keeps the last
/// figures: the plan replaces a peer whose figures are unknown, and one lost answer must not cause that.
pub(super) async fn collect_disk_space(
    peers: &Peers,
    known: &mut DiskSpaces,
    observed: &mut ObservedNetwork,
) {
    let all = || observed.pools.values().flat_map(|pool| pool.pods.values());
    known.retain(|uid, _| all().any(|pod| *pod.uid == **uid));
    let pods: Vec<(&ObservedPod, IpAddr)> = observed
        .pools
        .values()
        .flat_map(ObservedPool::pods_to_measure)
        .filter_map(|pod| Some((pod, pod.address?)))
        .collect();
    let scrapes: Vec<_> = pods.iter().map(|(_, address)| peers.disk_space(*address)).collect();
    let answers = futures::future::join_all(scrapes).await;
    for ((pod, _), answer) in pods.into_iter().zip(answers) {
        if let Err(error) = &answer
            && !known.contains_key(pod.uid.as_str())
        {
            warn!(
                namespace = observed.namespace,
                pod = pod.name,
                "cannot check the room for an import of the store, because the metrics at port {PORT_ADMIN} are not readable: {error}"
            );
        }
        let last = known.entry(pod.uid.as_str().into()).or_default();
        *last = answer.ok().or(*last);
    }
    for pod in observed.pools.values_mut().flat_map(|pool| pool.pods.values_mut()) {
        pod.disk_space = known.get(pod.uid.as_str()).copied().flatten();
    }
}

/// Tells a peer to drain, and returns its answer.
pub(super) async fn drain_peer(
    peers: &Peers,
    scope: &CaScope,
    peer: &PeerAddress,
    leaving: &[String],
    leave: bool,
) -> Result<ObservedDrain, ReconcileError> {
    let answer = peers.drain(scope, peer, leaving, leave, DRAIN_WAIT).await?;
    Ok(ObservedDrain {
        since_unix_ms: Timestamp::now().as_millisecond(),
        is_leaving: leave,
        is_drained: answer.drained,
        reason: answer.reason,
    })
}
