//! Executes a network's plan: the steps that must precede the objects, then the Kubernetes objects that differ, then the other steps.
//!
//! The other steps are skipped if the API server refuses an object, or a new foreign object is found (it has a planned name but another
//! owner).

use std::time::Duration;

use serde_json::{Value, json};
use sorcha_operator_kube::{ErrorClass, Kind, StoredManifest, none_if_status};
use sorcha_operator_plan::names::{ANNOTATION_APPLICATIONS, ANNOTATION_HANDED_OVER, ANNOTATION_UNUSED};
use sorcha_operator_plan::observed::ObservedNetwork;
use sorcha_operator_plan::step::Step;
use sorcha_operator_plan::{NetworkPlan, names};
use sorcha_operator_services::error_chain;
use tracing::{info, warn};

use super::peers::drain_peer;
use super::{NetworkState, ReconcileError};
use crate::apply::step::{change_claim, confirm_gone, confirm_unused, delete, prune, recreate_set};
use crate::apply::{Applied, Executor};
use crate::ca::CaScope;
use crate::observe::{CachedClaim, Network};
use crate::peers::Peers;
use crate::queue::Next;
use crate::report::NetworkEvents;

/// The execution of one plan.
pub(super) struct Execution<'a> {
    pub(super) executor: Executor<'a>,
    pub(super) events: NetworkEvents<'a>,
    pub(super) peers: &'a Peers,
    pub(super) scope: &'a CaScope,
    /// The manifest that the plan was made for.
    pub(super) manifest: &'a StoredManifest,
    pub(super) state: &'a mut NetworkState,
    /// The reconcile's count of writes, which includes those before a failure.
    pub(super) writes: &'a mut usize,
}

impl Execution<'_> {
    /// Executes the plan, and adds foreign and refused objects to `observed`. Returns the longest time to the next reconcile.
    pub(super) async fn run(
        &mut self,
        network: &Network,
        plan: &NetworkPlan,
        observed: &mut ObservedNetwork,
    ) -> Result<Option<Duration>, ReconcileError> {
        if !self.manifest.object.spec.paused {
            self.protect_claims(network).await;
        }
        let (before, after): (Vec<&Step>, Vec<&Step>) =
            plan.steps.iter().partition(|step| step.is_before_objects());
        let recreated = before.iter().filter_map(|step| match step {
            Step::RecreateSet { set, .. } => Some(set.as_str()),
            _ => None,
        });
        let recreated: Vec<&str> = recreated.collect();
        let objects = plan.objects.to_json();
        let mut applied = self.executor.compare(&objects, &recreated).await;
        if applied.refused.is_empty() {
            let result = self.write_objects(&before, &mut applied).await;
            *self.writes += applied.written;
            for (pool, set) in &mut observed.pools {
                set.is_settled &= !applied.unsettled.contains(&names::pool(&self.executor.key.network, pool));
            }
            result?;
        }
        let has_new_foreign = !applied.foreign.is_empty();
        observed.foreign.extend(applied.foreign);
        // Each reconcile finds refused and foreign Secrets again, so they are not kept in `self.state`.
        let is_secret = |kind: &str| kind == Kind::Secret.name();
        observed.refused.retain(|refused| is_secret(&refused.object.kind));
        observed.refused.extend(applied.refused);
        self.state.foreign.clone_from(&observed.foreign);
        self.state.foreign.retain(|foreign| !is_secret(&foreign.object.kind));
        self.state.refused.clone_from(&observed.refused);
        self.state.refused.retain(|refused| !is_secret(&refused.object.kind));
        self.state.refused_generation = self.manifest.object.metadata.generation;
        if !observed.refused.is_empty() {
            let (Next::After(wait) | Next::NotBefore(wait)) = self.state.back_off(ErrorClass::Refused);
            return Ok(Some(wait));
        }
        // A new foreign object changes the plan, so plan again at once.
        if has_new_foreign {
            return Ok(Some(Duration::ZERO));
        }
        for step in after {
            self.execute_step(step).await?;
        }
        Ok(None)
    }

    /// Executes the steps that precede the objects, and writes the objects that differ.
    async fn write_objects(
        &mut self,
        steps: &[&Step],
        applied: &mut Applied<'_>,
    ) -> Result<(), ReconcileError> {
        if !applied.is_incomplete() {
            for step in steps {
                self.execute_step(step).await?;
            }
        }
        Ok(self.executor.write(applied).await?)
    }

    /// Annotates volume claims so that tools do not prune them. A failure is logged, and the next reconcile tries again.
    async fn protect_claims(&mut self, network: &Network) {
        let change = json!({"metadata": {"annotations": names::keep_annotations()}});
        for claim in network.unprotected_claims() {
            let record = |seen: &mut CachedClaim| seen.is_unprotected = false;
            match change_claim(&self.executor, claim, "annotated", &change, record).await {
                Ok(()) => *self.writes += 1,
                Err(error) => {
                    warn!(network = %self.executor.key, claim, "not protected from pruning: {}", error_chain(&error));
                    return;
                }
            }
        }
    }

    async fn execute_step(&mut self, step: &Step) -> Result<(), ReconcileError> {
        match step {
            Step::RecreateSet { set, uid, why } => {
                recreate_set(&self.executor, set, uid, why).await?;
                self.events.record_normal("StatefulSetRecreated", why).await;
            }
            Step::ConfirmUnused { pod, uid } => return Ok(confirm_unused(&self.executor, pod, uid).await?),
            Step::ConfirmGone { claim } => return Ok(confirm_gone(&self.executor, claim).await?),
            Step::MarkClaim { claim, is_handed_over } => {
                let value = if *is_handed_over { json!("true") } else { Value::Null };
                let change = json!({"metadata": {"annotations": {ANNOTATION_HANDED_OVER: value}}});
                let record = |seen: &mut CachedClaim| seen.claim.is_handed_over = *is_handed_over;
                change_claim(&self.executor, claim, "annotated", &change, record).await?;
            }
            Step::MarkUnused { claim, set_version } => {
                let change = json!({"metadata": {"annotations": {ANNOTATION_UNUSED: set_version}}});
                let record = |seen: &mut CachedClaim| seen.claim.unused_at_version.clone_from(set_version);
                change_claim(&self.executor, claim, "annotated", &change, record).await?;
            }
            Step::GrowClaim { claim, size } => {
                let change = json!({"spec": {"resources": {"requests": {"storage": size}}}});
                change_claim(&self.executor, claim, "expanded", &change, |_| ()).await?;
            }
            Step::ReplacePod { pod, uid, why } | Step::RemovePod { pod, uid, why } => {
                let (verb, reason) = match step {
                    Step::ReplacePod { .. } => ("replaced", "PeerReplaced"),
                    _ => ("removed", "PeerRemoved"),
                };
                info!(network = %self.executor.key, pod, "{verb}: {why}");
                if delete(&self.executor, Kind::Pod, pod, uid).await? {
                    self.state.drains.remove(uid.as_str());
                    self.state.deleted_pods.insert(uid.clone());
                    self.events.record_normal(reason, why).await;
                }
            }
            Step::RefreshApplications { pod, digest } => {
                let change = json!({"metadata": {"annotations": {ANNOTATION_APPLICATIONS: digest}}});
                let Executor { objects, key, .. } = self.executor;
                let patched = objects.merge(Kind::Pod, &key.namespace, pod, &change).await;
                if let Err(error) = none_if_status(404, patched) {
                    warn!(network = %key, pod, "changed applications may take a minute to reach this peer: {}", error_chain(&error));
                    return Ok(());
                }
            }
            Step::Prune(object) => prune(&self.executor, object).await?,
            Step::Reload { peer, denied } => {
                self.peers.reload(self.scope, peer, denied).await?;
                return Ok(());
            }
            Step::Drain { peer, leaving, leave } => {
                return drain_peer(self.peers, &mut self.state.drains, self.scope, peer, leaving, *leave)
                    .await;
            }
            Step::Resume(peer) => {
                self.peers.resume(self.scope, peer).await?;
                self.state.drains.remove(peer.pod_uid.as_str());
                return Ok(());
            }
        }
        *self.writes += 1;
        Ok(())
    }
}
