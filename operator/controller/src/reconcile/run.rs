//! The state of one reconcile of one network, with its first and last parts: observing the cluster and the
//! peers, and writing the status.

use std::time::Duration;

use jiff::Timestamp;
use sorcha_crds::{Delivery, SorchaPeerNetworkStatus};
use sorcha_operator_kube::StoredManifest;
use sorcha_operator_plan::backup::BackupState;
use sorcha_operator_plan::observed::{ObservedNetwork, ObservedPod, RootChange};
use sorcha_operator_plan::reconcile::Memory;
use sorcha_operator_plan::status::{self, Note};
use sorcha_operator_plan::{Invalid, NetworkPlan, Validated, delivery};
use sorcha_pki::enrolment::NetworkRef;
use tracing::warn;

use super::{Context, NetworkMetrics, NetworkState, ReconcileError};
use crate::apply::Executor;
use crate::ca::CaScope;
use crate::observe::Network;
use crate::report::{self, NetworkEvents};

/// If an outdated CRD dropped fields of the status, it is written again after this time, in case the CRD was
/// updated (a guess).
const REWRITE_TRUNCATED_AFTER: Duration = Duration::from_secs(600);

/// A reconcile that is under way.
pub(super) struct Reconcile<'a> {
    pub(super) context: &'a Context,
    pub(super) key: &'a NetworkRef,
    pub(super) manifest: &'a StoredManifest,
    pub(super) state: &'a mut NetworkState,
    pub(super) writes: usize,
    pub(super) metrics: Option<NetworkMetrics>,
}

impl<'a> Reconcile<'a> {
    fn uid(&self) -> &'a str {
        self.manifest.object.metadata.uid.as_deref().unwrap_or_default()
    }

    pub(super) fn executor(&self) -> Executor<'a> {
        let Context { objects, watches, .. } = self.context;
        Executor { objects, cache: &watches.cache, key: self.key, uid: self.uid() }
    }

    pub(super) fn events(&self) -> NetworkEvents<'a> {
        NetworkEvents { reporter: &self.context.reporter, key: self.key, uid: self.uid() }
    }

    pub(super) async fn observe(
        &mut self,
        memory: &mut Memory,
        network: &Network,
        validated: &Validated,
        scope: &CaScope,
    ) -> Result<ObservedNetwork, ReconcileError> {
        let context = self.context;
        let options = &self.context.options;
        let executor = self.executor();
        let mut observed = ObservedNetwork {
            namespace: self.key.namespace.clone(),
            now_unix_ms: Timestamp::now().as_millisecond(),
            image_default: options.peer_image.clone(),
            enrolment_server: options
                .enrolment_address
                .0
                .and(options.enrolment_server.clone())
                .unwrap_or_default(),
            has_pod_monitors: context.watches.sources.has_pod_monitors(),
            exposure: network
                .exposure(executor.uid, context.watches.sources.route_support(&self.key.namespace)),
            assigns_ids: context.assigns_ids,
            architectures: options.peer_architectures(),
            metrics_namespaces: options.peer_metrics_namespaces(),
            pools: network.pools(executor.uid),
            claims: network.claims(),
            nodes: context.watches.nodes.nodes(),
            authority: context.authorities.observe(scope, &network.secrets(), Timestamp::now()).await?,
            foreign: executor.still_foreign(&memory.foreign).await?,
            owned: network.owned(executor.uid),
            failure: context.watches.sources.forbidden(),
            lost_fields: self.manifest.lost_fields.clone(),
            declared: context.watches.declared.observe(self.key),
            ..ObservedNetwork::default()
        };
        self.observe_applications(network, validated, &mut observed).await?;
        self.state.claims.update(&mut observed, context.watches.started.take(self.key));
        memory.complete(&mut observed, self.manifest.object.metadata.generation);
        context.diagnostics.complete(&mut observed, validated).await;
        Box::pin(self.state.volumes.complete(&context.watches.client, &mut observed)).await;
        Box::pin(context.diagnostics.read_gateways(&mut observed, validated, &options.namespaces())).await;
        context.peers.collect_reports(scope, &mut observed).await;
        let Context { backups, diagnostics, .. } = context;
        Box::pin(backups.observe(&mut self.state.backup, &executor, diagnostics, validated, &mut observed))
            .await;
        Ok(observed)
    }

    pub(super) async fn observe_applications(
        &mut self,
        network: &Network,
        validated: &Validated,
        observed: &mut ObservedNetwork,
    ) -> Result<(), ReconcileError> {
        let applications = &self.context.applications;
        let cache = &mut self.state.applications;
        observed.applications = applications.observe(cache, validated, observed, &network.secrets()).await?;
        Ok(())
    }

    pub(super) async fn report_invalid(
        &mut self,
        invalid: &Invalid,
    ) -> Result<Option<Duration>, ReconcileError> {
        let now = Timestamp::now().as_millisecond();
        let generation = self.manifest.object.metadata.generation;
        let status = status::status_invalid(invalid, generation, now, self.previous_status());
        self.metrics = Some(metrics_of_status(&status));
        self.write_status(&status).await?;
        Ok(None)
    }

    /// Writes an error to the status, if it ended the reconcile before a status was computed.
    pub(super) async fn report_early_failure(&mut self, error: &ReconcileError) {
        if self.metrics.is_some() {
            return;
        }
        let Some(failure) = self.state.record_failure(error) else { return };
        let generation = self.manifest.object.metadata.generation;
        let now = Timestamp::now().as_millisecond();
        let status = status::status_blocked(&failure, generation, now, self.previous_status());
        self.metrics = Some(metrics_of_status(&status));
        if let Err(error) = self.write_status(&status).await {
            warn!(network = %self.key, "the failure is not written to the status: {error}");
        }
    }

    pub(super) async fn report(
        &mut self,
        network: &Validated,
        plan: &NetworkPlan,
        observed: &ObservedNetwork,
    ) -> Result<(), ReconcileError> {
        self.context.watches.declared.set_verdicts(self.key, &plan.verdicts);
        let status = status::status(network, plan, observed, self.previous_status());
        self.metrics = Some(metrics(network, observed, &status));
        self.write_status(&status).await
    }

    /// The status that the cluster has now: the one last written, until the watch reports that write, and
    /// otherwise the cached manifest's.
    fn previous_status(&mut self) -> Option<&SorchaPeerNetworkStatus> {
        let number = |version: Option<&str>| version.and_then(|it| it.parse::<u64>().ok());
        let shown = number(self.manifest.object.metadata.resource_version.as_deref());
        let written = &mut self.state.written_status;
        written.take_if(|written| {
            let is_complete = written.missing_fields.is_none();
            shown >= number(Some(&written.version))
                && (is_complete || written.at.elapsed() >= REWRITE_TRUNCATED_AFTER)
        });
        written.as_ref().map(|written| &written.status).or(self.manifest.object.status.as_ref())
    }

    async fn write_status(&mut self, status: &SorchaPeerNetworkStatus) -> Result<(), ReconcileError> {
        let options = &self.context.options;
        let lease_namespace = options.lease_namespace.as_ref().filter(|_| options.leader_elect);
        let operator_lease = lease_namespace.map(|namespace| format!("{namespace}/{}", options.lease_name));
        let status = &SorchaPeerNetworkStatus { operator_lease, ..status.clone() };
        let previous = self.previous_status().cloned();
        let written = report::write_status(&self.context.objects, self.key, previous.as_ref(), status).await;
        let Some(written) = written.map_err(ReconcileError::Report)? else { return Ok(()) };
        self.writes += 1;
        let missing = written.missing_fields.clone();
        self.state.written_status = Some(written);
        if let Some(missing) = missing {
            warn!(network = %self.key, "the definition of SorchaPeerNetwork is older than the operator: {missing}");
            let note = format!(
                "The definition of SorchaPeerNetwork in this cluster is older than the operator, so that fields of the \
                 status are missing ({missing}). Update it: sorcha-operator crd | kubectl apply --server-side \
                 --filename -."
            );
            let warning = Note { is_warning: true, reason: "DefinitionIsOlder".to_owned(), note };
            self.events().record(&warning).await;
        }
        for note in status::events(previous.as_ref(), status) {
            self.events().record(&note).await;
        }
        Ok(())
    }
}

fn metrics(
    network: &Validated,
    observed: &ObservedNetwork,
    status: &SorchaPeerNetworkStatus,
) -> NetworkMetrics {
    let root = observed.authority.root.usable();
    // The certificates of peers that enrol themselves are in no Secret, but in their reports.
    let reports = observed.pods().filter_map(ObservedPod::report);
    let reported = reports.map(|report| report.certificate_not_after_unix_ms);
    let reported = reported.filter(|_| delivery::of(network, observed) == Delivery::Enrol);
    let issued = observed.authority.certificates.values().map(|certificate| certificate.not_after_unix_ms);
    let backup = BackupState::of(network, observed);
    NetworkMetrics {
        backup_completed_unix_ms: backup.as_ref().and_then(BackupState::completed_unix_ms),
        wanted: network.peers(),
        ready: observed.pods().filter(|pod| pod.is_ready).count() as u32,
        certificate_end_unix_ms: issued.chain(reported).min(),
        authority_end_unix_ms: root.map(|it| it.not_after_unix_ms),
        is_authority_changing: root.is_some_and(|it| it.change != RootChange::None),
        ..metrics_of_status(status)
    }
}

/// The metrics that follow from a status alone. For an invalid manifest nothing more is known.
fn metrics_of_status(status: &SorchaPeerNetworkStatus) -> NetworkMetrics {
    let count = |count: i32| u32::try_from(count).unwrap_or_default();
    NetworkMetrics {
        wanted: status.pools.iter().map(|pool| count(pool.wanted)).sum(),
        ready: count(status.peers_ready),
        conditions: status.conditions.iter().map(|it| (it.type_.clone(), it.status == "True")).collect(),
        partners: status.partners.clone(),
        problems: status.problems.clone(),
        ..NetworkMetrics::default()
    }
}
