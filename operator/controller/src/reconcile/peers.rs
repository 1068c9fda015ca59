//! The part of a reconcile that calls the network's peers: it collects their reports for the planner, and
//! tells peers to drain.

use std::time::Duration;

use jiff::Timestamp;
use sorcha_operator_plan::observed::{ObservedDrain, ObservedNetwork, ObservedPod};
use sorcha_operator_plan::step::PeerAddress;
use sorcha_operator_services::error_chain;

use super::ReconcileError;
use crate::ca::CaScope;
use crate::peers::Peers;

/// How long a peer may wait for its drain to finish before it answers; the call blocks the reconcile. The
/// peer keeps draining afterwards, and the next reconcile asks again.
const DRAIN_WAIT: Duration = Duration::from_secs(2);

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
