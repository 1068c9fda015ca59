//! The part of a reconcile that calls the network's peers: it collects their reports for the planner, and tells peers to drain (to accept
//! no more transactions and pass their own to other peers).

use std::time::Duration;

use jiff::Timestamp;
use sorcha_operator_plan::observed::{ObservedDrain, ObservedNetwork, ObservedPod};
use sorcha_operator_plan::step::PeerAddress;
use sorcha_operator_services::error_chain;

use super::ReconcileError;
use super::run::Reconcile;
use crate::ca::CaScope;

/// How long a peer may wait for its drain to finish before it answers; the call blocks the reconcile. The peer keeps draining afterwards,
/// and the next reconcile asks again.
const DRAIN_WAIT: Duration = Duration::from_secs(2);

impl Reconcile<'_> {
    /// Calls every peer that has an address, all at once.
    pub(super) async fn call_peers(&mut self, scope: &CaScope, observed: &mut ObservedNetwork) {
        let pods = || observed.pools.values().flat_map(|pool| pool.pods.values());
        self.state.drains.retain(|uid, _| pods().any(|pod| *pod.uid == **uid));
        let mut pods: Vec<&mut ObservedPod> =
            observed.pools.values_mut().flat_map(|pool| pool.pods.values_mut()).collect();
        pods.retain(|pod| pod.address.is_some() && pod.has_started && !pod.is_terminating);
        let peers: Vec<PeerAddress> =
            pods.iter().filter_map(|pod| PeerAddress::of(pod, scope.peer_uri(&pod.name))).collect();
        let peers_of_all = &self.context.peers;
        let answers =
            futures::future::join_all(peers.iter().map(|peer| peers_of_all.report(scope, peer))).await;
        for (pod, answer) in pods.into_iter().zip(answers) {
            pod.peer = Some(answer.map_err(|error| error_chain(&error)));
            pod.drain = self.state.drains.get(pod.uid.as_str()).cloned();
        }
    }

    /// Tells a peer to drain, and keeps its answer for the next plan.
    pub(super) async fn drain(
        &mut self,
        scope: &CaScope,
        peer: &PeerAddress,
        leaving: &[String],
        leave: bool,
    ) -> Result<(), ReconcileError> {
        let answer = self.context.peers.drain(scope, peer, leaving, leave, DRAIN_WAIT).await?;
        let before = self.state.drains.get(peer.pod_uid.as_str()).filter(|before| before.is_leaving == leave);
        let drain = ObservedDrain {
            since_unix_ms: before.map_or_else(|| Timestamp::now().as_millisecond(), |it| it.since_unix_ms),
            is_leaving: leave,
            is_drained: answer.drained,
            reason: answer.reason,
        };
        self.state.drains.insert(peer.pod_uid.as_str().into(), drain);
        Ok(())
    }
}
