//! Runs one reconcile against Kubernetes and the peers. `sorcha_operator_plan::reconcile` says what is done
//! in which order, and this file sends its requests.

use std::time::Duration;

use futures::future::join_all;
use jiff::Timestamp;
use serde_json::{Value, json};
use sorcha_operator_kube::{ApiError, ErrorClass, Kind, none_if_status};
use sorcha_operator_plan::backup::BackupPlan;
use sorcha_operator_plan::names::{ANNOTATION_APPLICATIONS, ANNOTATION_HANDED_OVER, ANNOTATION_UNUSED};
use sorcha_operator_plan::observed::{
    ForeignObject, ForeignOwner, ObjectName, ObservedDrain, ObservedNetwork, RefusedObject,
};
use sorcha_operator_plan::reconcile::{
    self, ApplyReply, Cluster, Comparison, Failure, Memory, Operator, SecretGroup, SecretsReply, StepReply,
};
use sorcha_operator_plan::step::Step;
use sorcha_operator_plan::{NetworkPlan, Validated, hold, names};
use sorcha_operator_services::error_chain;
use tracing::{info, warn};

use super::ReconcileError;
use super::registers::declare_registers;
use super::run::Reconcile;
use crate::applications::WriteError;
use crate::apply::Executor;
use crate::apply::step::{
    change_claim, confirm_gone, confirm_unused, delete, prune, recreate_set, try_patch_pod,
};
use crate::ca::{CaError, CaScope};
use crate::observe::{CachedClaim, Network};
use crate::queue::Next;

/// How long a peer may wait for its drain to finish before it answers; the call blocks the reconcile. The
/// peer keeps draining afterwards, and the next reconcile asks again.
const DRAIN_WAIT: Duration = Duration::from_secs(2);

/// Validates the manifest, observes, and reconciles. Returns the longest time to the next reconcile.
pub(super) async fn run(
    reconcile: &mut Reconcile<'_>,
    memory: &mut Memory,
    cached: &Network,
) -> Result<Option<Duration>, ReconcileError> {
    let stored = match reconcile.manifest.validate() {
        Ok(stored) => stored,
        Err(invalid) => return reconcile.report_invalid(&invalid).await,
    };
    let scope = &CaScope::of(&reconcile.key.namespace, &stored);
    let mut observed = reconcile.observe(memory, cached, &stored, scope).await?;
    let validated = &match hold::review(stored, &observed) {
        Ok(validated) => validated,
        Err(invalid) => return reconcile.report_invalid(&invalid).await,
    };
    observed.registers =
        declare_registers(reconcile.context, &reconcile.events(), validated, scope, &observed).await;
    let mut cluster = LiveCluster { reconcile, cached, validated, scope };
    if validated.applies_changes() {
        cluster.update_common_metadata().await;
        cluster.protect_claims().await;
    }
    match Box::pin(reconcile::reconcile(&mut cluster, memory, validated, &mut observed)).await {
        Ok(next) if observed.refused.is_empty() => Ok(next),
        Ok(next) => {
            let (Next::After(wait) | Next::NotBefore(wait)) = reconcile.state.back_off(ErrorClass::Refused);
            Ok(Some(next.unwrap_or(wait).min(wait)))
        }
        Err(Failure::Invalid(invalid)) => reconcile.report_invalid(&invalid).await,
        Err(Failure::Inconsistent(inconsistency)) => {
            Err(ReconcileError::Inconsistent(inconsistency.to_string()))
        }
        Err(Failure::Request(error)) => Err(error),
    }
}

/// The real objects and peers of a network whose manifest is valid.
struct LiveCluster<'a, 'r> {
    reconcile: &'a mut Reconcile<'r>,
    cached: &'a Network,
    validated: &'a Validated,
    scope: &'a CaScope,
}

impl Cluster for LiveCluster<'_, '_> {
    type Error = ReconcileError;

    async fn compare(&mut self, objects: &[Value]) -> Vec<Result<Comparison, ReconcileError>> {
        let executor = self.reconcile.executor();
        let comparisons = join_all(objects.iter().map(|object| executor.compare(object))).await;
        comparisons.into_iter().map(|comparison| Ok(comparison?)).collect()
    }

    async fn confirm_manifest(&mut self) -> Result<(), ReconcileError> {
        Ok(self.reconcile.executor().confirm_manifest().await?)
    }

    async fn dry_run(&mut self, set: &Value, name: &str) -> Result<Option<RefusedObject>, ReconcileError> {
        Ok(self.reconcile.executor().dry_run(set, name).await?)
    }

    async fn apply(&mut self, object: &Value, exists: bool) -> Result<ApplyReply, ReconcileError> {
        let reply = self.reconcile.executor().apply(object, exists).await?;
        self.reconcile.writes += usize::from(matches!(reply, ApplyReply::Written { .. }));
        Ok(reply)
    }

    async fn send(&mut self, step: &Step) -> Result<StepReply, ReconcileError> {
        let executor = &self.reconcile.executor();
        let events = self.reconcile.events();
        let peers = &self.reconcile.context.peers;
        let mut reply = StepReply::Done;
        match step {
            Step::RecreateSet { set, uid, why } => {
                recreate_set(executor, set, uid, why).await?;
                events.record_normal("StatefulSetRecreated", why).await;
            }
            Step::ConfirmUnused { pod, uid } => {
                confirm_unused(executor, pod, uid).await?;
                return Ok(reply);
            }
            Step::ConfirmGone { claim } => {
                confirm_gone(executor, claim).await?;
                return Ok(reply);
            }
            Step::MarkClaim { claim, is_handed_over } => {
                let value = if *is_handed_over { json!("true") } else { Value::Null };
                let change = json!({"metadata": {"annotations": {ANNOTATION_HANDED_OVER: value}}});
                let record = |seen: &mut CachedClaim| seen.claim.is_handed_over = *is_handed_over;
                change_claim(executor, claim, "annotated", &change, record).await?;
            }
            Step::MarkUnused { claim, set_version } => {
                let change = json!({"metadata": {"annotations": {ANNOTATION_UNUSED: set_version}}});
                let record = |seen: &mut CachedClaim| seen.claim.unused_at_version.clone_from(set_version);
                change_claim(executor, claim, "annotated", &change, record).await?;
            }
            Step::MarkMoved { claim, free_nodes } => {
                let change = json!({"metadata": {"annotations": {names::ANNOTATION_MOVED: free_nodes}}});
                let record = |seen: &mut CachedClaim| seen.claim.moved_for.clone_from(free_nodes);
                change_claim(executor, claim, "annotated", &change, record).await?;
            }
            Step::GrowClaim { claim, size } => {
                let change = json!({"spec": {"resources": {"requests": {"storage": size}}}});
                change_claim(executor, claim, "expanded", &change, |_| ()).await?;
            }
            Step::ReplacePod { pod, uid, why } | Step::RemovePod { pod, uid, why } => {
                let (verb, reason) = match step {
                    Step::ReplacePod { .. } => ("replaced", "PeerReplaced"),
                    _ => ("removed", "PeerRemoved"),
                };
                info!(network = %executor.key, pod, "{verb}: {why}");
                if delete(executor, Kind::Pod, pod, uid).await? {
                    events.record_normal(reason, why).await;
                    reply = StepReply::PodDeleted;
                }
            }
            Step::RefreshApplications { pod, digest } => {
                let change = json!({"metadata": {"annotations": {ANNOTATION_APPLICATIONS: digest}}});
                let consequence = "changed applications may take a minute to reach this peer";
                try_patch_pod(executor, pod, &change, consequence).await;
            }
            Step::LabelPod { pod, is_peer_ready } => {
                let change = json!({"metadata": {"labels": {names::LABEL_PEER_READY: is_peer_ready.then_some("true")}}});
                let consequence = "its Services may not follow the readiness of this peer";
                try_patch_pod(executor, pod, &change, consequence).await;
            }
            Step::LabelCopy { pod, uid } => {
                let change = json!({"metadata": {"uid": uid, "labels": {names::LABEL_COPY: "true"}}});
                try_patch_pod(executor, pod, &change, "evictions wait until this pod is labelled").await;
            }
            Step::Prune(object) => prune(executor, object).await?,
            Step::Reload { peer, denied } => {
                peers.reload(self.scope, peer, denied).await?;
                return Ok(reply);
            }
            Step::Drain { peer, leaving, leave } => {
                let answer = peers.drain(self.scope, peer, leaving, *leave, DRAIN_WAIT).await?;
                return Ok(StepReply::Draining(ObservedDrain {
                    since_unix_ms: Timestamp::now().as_millisecond(),
                    is_leaving: *leave,
                    is_drained: answer.drained,
                    reason: answer.reason,
                }));
            }
            Step::Resume(peer) => {
                peers.resume(self.scope, peer).await?;
                return Ok(reply);
            }
        }
        self.reconcile.writes += 1;
        Ok(reply)
    }
}

impl Operator for LiveCluster<'_, '_> {
    async fn write_secrets(
        &mut self,
        group: SecretGroup,
        plan: &NetworkPlan,
        observed: &mut ObservedNetwork,
    ) -> Result<SecretsReply, ReconcileError> {
        let reply = match group {
            SecretGroup::Peers => self.write_peer_secrets(plan, observed).await?,
            SecretGroup::Applications => self.write_application_secrets(plan, observed).await?,
        };
        match group {
            _ if reply == SecretsReply::Unchanged => {}
            SecretGroup::Peers => {
                let authorities = &self.reconcile.context.authorities;
                observed.authority =
                    authorities.observe(self.scope, &self.cached.secrets(), Timestamp::now()).await?;
            }
            SecretGroup::Applications => {
                self.reconcile.observe_applications(self.cached, self.validated, observed).await?;
            }
        }
        Ok(reply)
    }

    async fn write_backup(&mut self, plan: &BackupPlan, observed: &mut ObservedNetwork) -> bool {
        let backups = &self.reconcile.context.backups;
        let executor = self.reconcile.executor();
        Box::pin(backups.execute(&mut self.reconcile.state.backup, &executor, self.scope, plan, observed))
            .await
    }

    async fn report(
        &mut self,
        plan: &NetworkPlan,
        observed: &mut ObservedNetwork,
        failure: Option<&ReconcileError>,
    ) -> Result<(), ReconcileError> {
        observed.is_interrupted = matches!(failure, Some(ReconcileError::Apply(_)));
        if let Some(lasting) = failure.and_then(|error| self.reconcile.state.record_failure(error)) {
            observed.failure = Some(lasting);
        }
        self.reconcile.report(self.validated, plan, observed).await
    }
}

impl LiveCluster<'_, '_> {
    /// Gives existing Secrets and claims the manifest's common labels and annotations. A failure is logged,
    /// and tried again later.
    async fn update_common_metadata(&mut self) {
        let Executor { objects, key, .. } = self.reconcile.executor();
        for (kind, name, patch) in self.cached.metadata_patches(&self.scope.common_metadata) {
            if let Err(error) =
                none_if_status(404, objects.merge_metadata(kind, &key.namespace, name, &patch).await)
            {
                return warn!(network = %key, name, "common labels and annotations are not updated: {}", error_chain(&error));
            }
            self.reconcile.writes += 1;
        }
    }

    /// Annotates volume claims so that tools do not prune them. A failure is logged, and the next reconcile
    /// tries again.
    async fn protect_claims(&mut self) {
        let executor = &self.reconcile.executor();
        let change = json!({"metadata": {"annotations": names::keep_annotations()}});
        for claim in self.cached.unprotected_claims() {
            let record = |seen: &mut CachedClaim| seen.is_unprotected = false;
            match change_claim(executor, claim, "annotated", &change, record).await {
                Ok(()) => self.reconcile.writes += 1,
                Err(error) => {
                    warn!(network = %executor.key, claim, "not protected from pruning: {}", error_chain(&error));
                    return;
                }
            }
        }
    }

    async fn write_application_secrets(
        &mut self,
        plan: &NetworkPlan,
        observed: &mut ObservedNetwork,
    ) -> Result<SecretsReply, ReconcileError> {
        let applications = &self.reconcile.context.applications;
        let cache = &mut self.reconcile.state.applications;
        match applications.ensure(cache, self.scope, &plan.applications).await {
            Ok(0) => Ok(SecretsReply::Unchanged),
            Ok(writes) => {
                self.reconcile.writes += writes;
                Ok(SecretsReply::Written)
            }
            Err(WriteError { secret, error }) if error.class() == ErrorClass::Refused => {
                add_refused_secret(error, &secret, observed);
                Ok(SecretsReply::Refused)
            }
            Err(WriteError { error, .. }) => Err(error.into()),
        }
    }

    async fn write_peer_secrets(
        &mut self,
        plan: &NetworkPlan,
        observed: &mut ObservedNetwork,
    ) -> Result<SecretsReply, ReconcileError> {
        let authorities = &self.reconcile.context.authorities;
        match authorities.ensure(self.scope, &plan.authority, &plan.certificates, Timestamp::now()).await {
            Ok(written) => {
                self.reconcile.writes += written.len();
                for written in written.iter().filter(|written| !written.issued.is_empty()) {
                    info!(network = %self.reconcile.key, secret = written.secret, peers = ?written.issued, "issued certificates");
                }
                Ok(if written.is_empty() { SecretsReply::Unchanged } else { SecretsReply::Written })
            }
            Err(CaError::Awaited { why }) => {
                observed.pending_root = why;
                Ok(SecretsReply::Refused)
            }
            Err(error) if error.class() == ErrorClass::Refused => {
                add_refused_secret(error, &plan.authority.secret, observed);
                Ok(SecretsReply::Refused)
            }
            Err(error) => Err(error.into()),
        }
    }
}

/// Adds a Secret that could not be written to the foreign or refused objects. `default_secret` is meant if
/// the error names none.
fn add_refused_secret(error: CaError, default_secret: &str, observed: &mut ObservedNetwork) {
    let object = |name: &str| ObjectName { kind: Kind::Secret.name().to_owned(), name: name.to_owned() };
    if let CaError::Foreign { secret, owner } = error {
        observed.foreign.retain(|foreign| foreign.object.name != secret);
        observed.foreign.push(ForeignObject { object: object(&secret), owner: ForeignOwner::Other(owner) });
        return;
    }
    let secret = match &error {
        CaError::NoAuthority { secret, .. } | CaError::TooLarge { secret, .. } => secret,
        _ => default_secret,
    };
    let reason = match &error {
        CaError::Api(ApiError::Answered { reason, .. }) => reason.clone(),
        CaError::TooLarge { .. } => "TooLarge".to_owned(),
        _ => "NotIssued".to_owned(),
    };
    let refused = RefusedObject { object: object(secret), reason, message: error.to_string() };
    observed.refused.retain(|it| it.object != refused.object);
    observed.refused.push(refused);
}
