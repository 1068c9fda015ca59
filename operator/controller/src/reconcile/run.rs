//! One reconcile of one network. `Reconcile::run` validates the manifest, observes the cluster and the peers, plans (and writes the
//! certificate Secrets), checks and executes the plan, and writes the status.
//!
//! A foreign object has a planned name but another owner. A refused object is one that could not be written as planned.

use std::time::Duration;

use jiff::Timestamp;
use sorcha_crds::{Delivery, SorchaPeerNetworkStatus};
use sorcha_operator_kube::{ApiError, ErrorClass, Kind, StoredManifest};
use sorcha_operator_plan::applications::ObservedApplications;
use sorcha_operator_plan::backup::{BackupState, ObservedBackup};
use sorcha_operator_plan::check::check_network;
use sorcha_operator_plan::observed::{ForeignObject, ObjectName, ObservedNetwork, RefusedObject, RootChange};
use sorcha_operator_plan::status::{self, Note};
use sorcha_operator_plan::{Invalid, NetworkPlan, Validated, delivery, plan};
use sorcha_pki::enrolment::NetworkRef;
use tracing::{info, warn};

use super::execute::Execution;
use super::peers::{collect_disk_space, collect_reports};
use super::registers::declare_registers;
use super::{Context, NetworkMetrics, NetworkState, ReconcileError};
use crate::applications::WriteError;
use crate::apply::Executor;
use crate::ca::{CaError, CaScope};
use crate::observe::Network;
use crate::report::{self, NetworkEvents};

/// Time to the next reconcile while a foreign object has a planned name (a guess: a person removes it).
const REQUEUE_FOREIGN: Duration = Duration::from_secs(30);
/// Time to the next reconcile while pods are missing, because no watch reports why their controller does not create them.
const REQUEUE_SHORT: Duration = Duration::from_secs(10);
/// Time to the next reconcile after a write for the backup, because no watch reports how its writer starts (a guess).
const REQUEUE_BACKUP: Duration = Duration::from_secs(3);
/// Longest time to the next reconcile while an object is refused, because the peers may still be running (a guess).
const REQUEUE_REFUSED_MAX: Duration = Duration::from_secs(60);
/// If an outdated CRD dropped fields of the status, it is written again after this time, in case the CRD was updated (a guess).
const REWRITE_TRUNCATED_AFTER: Duration = Duration::from_secs(600);
/// Maximum rounds of Secret writes in one reconcile: a new root or a rotation step, then the pools' certificates.
const CERTIFICATE_ROUNDS_MAX: usize = 3;

/// The result of writing a plan's Secrets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Secrets {
    /// They were as planned.
    Unchanged,
    /// Some were written.
    Written,
    /// Some cannot be written. The reason was added to the observed network.
    Refused,
}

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

    fn executor(&self) -> Executor<'a> {
        let Context { objects, cache, .. } = self.context;
        Executor { objects, cache, key: self.key, uid: self.uid() }
    }

    fn events(&self) -> NetworkEvents<'a> {
        let Context { reporter, .. } = self.context;
        NetworkEvents { reporter, key: self.key, uid: self.uid() }
    }

    /// Runs the reconcile. Returns the longest time to the next one.
    pub(super) async fn run(&mut self, network: &Network) -> Result<Option<Duration>, ReconcileError> {
        let validated = match self.manifest.validate() {
            Ok(validated) => validated,
            Err(invalid) => return self.report_invalid(&invalid).await,
        };
        let scope = CaScope::of(&self.key.namespace, &validated);
        let mut observed = self.observe(network, &validated, &scope).await?;
        observed.registers =
            declare_registers(self.context, &self.events(), &validated, &scope, &observed).await;
        let plan = match self.plan(network, &validated, &scope, &mut observed).await? {
            Ok(plan) => plan,
            Err(invalid) => return self.report_invalid(&invalid).await,
        };
        if let Some(inconsistency) = check_network(&plan, &validated).first() {
            return Err(ReconcileError::Inconsistent(inconsistency.to_string()));
        }
        let obstacles = (observed.foreign.clone(), observed.refused.clone());
        let mut execution = Execution {
            executor: self.executor(),
            events: self.events(),
            peers: &self.context.peers,
            scope: &scope,
            manifest: self.manifest,
            state: &mut *self.state,
            writes: &mut self.writes,
        };
        let executed = execution.run(network, &plan, &mut observed).await;
        if let Err(error) = &executed {
            observed.failure = self.state.record_failure(error).or(observed.failure);
        }
        let (backups, executor) = (&self.context.backups, self.executor());
        let is_backup_changing =
            Box::pin(backups.execute(&mut self.state.backup, &executor, &scope, &plan.backup, &mut observed))
                .await;
        let plan = if obstacles == (observed.foreign.clone(), observed.refused.clone()) {
            plan
        } else {
            // The status also reports what execution has found.
            sorcha_operator_plan::plan(&validated, &observed).unwrap_or(plan)
        };
        let reported = self.report(&validated, &plan, &observed).await;
        let requeue_after = executed?;
        reported?;
        let next = next_reconcile(requeue_after, &plan, &observed);
        Ok(next.into_iter().chain(is_backup_changing.then_some(REQUEUE_BACKUP)).min())
    }

    async fn observe(
        &mut self,
        network: &Network,
        validated: &Validated,
        scope: &CaScope,
    ) -> Result<ObservedNetwork, ReconcileError> {
        let (context, options, executor) = (self.context, &self.context.options, self.executor());
        let is_refused = self.state.refused_generation == self.manifest.object.metadata.generation;
        let mut observed = ObservedNetwork {
            namespace: self.key.namespace.clone(),
            now_unix_ms: Timestamp::now().as_millisecond(),
            image_default: options.peer_image.clone(),
            enrolment_server: options
                .enrolment_address
                .0
                .and(options.enrolment_server.clone())
                .unwrap_or_default(),
            has_pod_monitors: context.sources.has_pod_monitors(),
            exposure: network.exposure(executor.uid, context.sources.route_support(&self.key.namespace)),
            assigns_ids: context.assigns_ids,
            architectures: options.peer_architectures(),
            pools: network.pools(executor.uid),
            claims: network.claims(),
            authority: context.authorities.observe(scope, &network.secrets(), Timestamp::now()).await?,
            pending_root: String::new(),
            foreign: executor.still_foreign(&self.state.foreign).await?,
            owned: network.owned(executor.uid),
            refused: if is_refused { self.state.refused.clone() } else { Vec::new() },
            failure: context.sources.forbidden(),
            registers: None,
            applications: ObservedApplications::default(),
            backup: ObservedBackup::default(),
        };
        self.observe_applications(network, validated, &mut observed).await?;
        self.state.claims.update(&mut observed, context.started.take(self.key));
        let were_deleted = std::mem::take(&mut self.state.deleted_pods);
        for pod in observed.pools.values_mut().flat_map(|pool| pool.pods.values_mut()) {
            if !pod.is_terminating && were_deleted.contains(&pod.uid) {
                pod.is_terminating = true;
                self.state.deleted_pods.insert(pod.uid.clone());
            }
        }
        context.diagnostics.complete(&mut observed, validated, &network.classes()).await;
        collect_reports(&context.peers, &mut self.state.drains, scope, &mut observed).await;
        collect_disk_space(&context.peers, &mut self.state.disk_spaces, &mut observed).await;
        let Context { backups, diagnostics, .. } = context;
        Box::pin(backups.observe(&mut self.state.backup, &executor, diagnostics, validated, &mut observed))
            .await;
        Ok(observed)
    }

    async fn observe_applications(
        &mut self,
        network: &Network,
        validated: &Validated,
        observed: &mut ObservedNetwork,
    ) -> Result<(), ReconcileError> {
        let (applications, cache) = (&self.context.applications, &mut self.state.applications);
        observed.applications = applications.observe(cache, validated, observed, &network.secrets()).await?;
        Ok(())
    }

    /// Plans and writes the certificate Secrets. The other objects depend on them, so it plans again until the Secrets match the plan.
    async fn plan(
        &mut self,
        network: &Network,
        validated: &Validated,
        scope: &CaScope,
        observed: &mut ObservedNetwork,
    ) -> Result<Result<NetworkPlan, Invalid>, ReconcileError> {
        let mut planned = plan(validated, observed);
        for _ in 0..CERTIFICATE_ROUNDS_MAX {
            let Ok(plan) = &planned else { break };
            let secrets = self.write_secrets(scope, plan, observed).await?;
            if secrets == Secrets::Unchanged {
                break;
            }
            observed.authority =
                self.context.authorities.observe(scope, &network.secrets(), Timestamp::now()).await?;
            planned = sorcha_operator_plan::plan(validated, observed);
            if secrets == Secrets::Refused {
                break;
            }
        }
        for _ in 0..CERTIFICATE_ROUNDS_MAX {
            let Ok(plan) = &planned else { break };
            let secrets = self.write_application_secrets(scope, plan, observed).await?;
            if secrets == Secrets::Unchanged {
                break;
            }
            self.observe_applications(network, validated, observed).await?;
            planned = sorcha_operator_plan::plan(validated, observed);
            if secrets == Secrets::Refused {
                break;
            }
        }
        Ok(planned)
    }

    async fn write_application_secrets(
        &mut self,
        scope: &CaScope,
        plan: &NetworkPlan,
        observed: &mut ObservedNetwork,
    ) -> Result<Secrets, ReconcileError> {
        match self.context.applications.ensure(&mut self.state.applications, scope, &plan.applications).await
        {
            Ok(0) => Ok(Secrets::Unchanged),
            Ok(writes) => {
                self.writes += writes;
                Ok(Secrets::Written)
            }
            Err(WriteError { secret, error }) if error.class() == ErrorClass::Refused => {
                add_refused_secret(error, &secret, observed);
                Ok(Secrets::Refused)
            }
            Err(WriteError { error, .. }) => Err(error.into()),
        }
    }

    async fn write_secrets(
        &mut self,
        scope: &CaScope,
        plan: &NetworkPlan,
        observed: &mut ObservedNetwork,
    ) -> Result<Secrets, ReconcileError> {
        let now = Timestamp::now();
        match self.context.authorities.ensure(scope, &plan.authority, &plan.certificates, now).await {
            Ok(written) => {
                self.writes += written.len();
                for written in written.iter().filter(|written| !written.issued.is_empty()) {
                    info!(network = %self.key, secret = written.secret, peers = ?written.issued, "issued certificates");
                }
                Ok(if written.is_empty() { Secrets::Unchanged } else { Secrets::Written })
            }
            Err(CaError::Awaited { why }) => {
                observed.pending_root = why;
                Ok(Secrets::Refused)
            }
            Err(error) if error.class() == ErrorClass::Refused => {
                add_refused_secret(error, &plan.authority.secret, observed);
                Ok(Secrets::Refused)
            }
            Err(error) => Err(error.into()),
        }
    }

    async fn report_invalid(&mut self, invalid: &Invalid) -> Result<Option<Duration>, ReconcileError> {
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
        let (generation, now) = (self.manifest.object.metadata.generation, Timestamp::now().as_millisecond());
        let status = status::status_blocked(&failure, generation, now, self.previous_status());
        self.metrics = Some(metrics_of_status(&status));
        if let Err(error) = self.write_status(&status).await {
            warn!(network = %self.key, "the failure is not written to the status: {error}");
        }
    }

    async fn report(
        &mut self,
        network: &Validated,
        plan: &NetworkPlan,
        observed: &ObservedNetwork,
    ) -> Result<(), ReconcileError> {
        let status = status::status(network, plan, observed, self.previous_status());
        self.metrics = Some(metrics(network, observed, &status));
        self.write_status(&status).await
    }

    /// The status that the cluster has now: the one last written, until the watch reports that write, and otherwise the cached manifest's.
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

/// The longest time to the next reconcile; `requeue_after` is what execution asks for.
fn next_reconcile(
    requeue_after: Option<Duration>,
    plan: &NetworkPlan,
    observed: &ObservedNetwork,
) -> Option<Duration> {
    // A refused object ends the execution, so that the plan's other times do not apply.
    if !observed.refused.is_empty()
        && let Some(wait) = requeue_after
    {
        return Some(wait.min(REQUEUE_REFUSED_MAX));
    }
    let lacks_pods =
        observed.pools.values().any(|pool| pool.is_settled && pool.pods.len() < pool.replicas as usize);
    let times = [
        requeue_after,
        plan.requeue_after,
        (!observed.foreign.is_empty()).then_some(REQUEUE_FOREIGN),
        lacks_pods.then_some(REQUEUE_SHORT),
    ];
    times.into_iter().flatten().min()
}

/// Adds a Secret that could not be written to the foreign or refused objects. `default_secret` is meant if the error names none.
fn add_refused_secret(error: CaError, default_secret: &str, observed: &mut ObservedNetwork) {
    let object = |name: &str| ObjectName { kind: Kind::Secret.name().to_owned(), name: name.to_owned() };
    if let CaError::Foreign { secret, owner } = error {
        observed.foreign.retain(|foreign| foreign.object.name != secret);
        observed.foreign.push(ForeignObject { object: object(&secret), owner });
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

fn metrics(
    network: &Validated,
    observed: &ObservedNetwork,
    status: &SorchaPeerNetworkStatus,
) -> NetworkMetrics {
    let pods = observed.pools.values().flat_map(|pool| pool.pods.values());
    let root = observed.authority.root.usable();
    // The certificates of peers that enrol themselves are in no Secret, but in their reports.
    let reports = pods.clone().filter_map(|pod| pod.peer.as_ref()?.as_ref().ok());
    let reported = reports.map(|report| report.certificate_not_after_unix_ms);
    let reported = reported.filter(|_| delivery::of(network, observed) == Delivery::Enrol);
    let issued = observed.authority.certificates.values().map(|certificate| certificate.not_after_unix_ms);
    let backup = BackupState::of(network, observed);
    NetworkMetrics {
        backup_completed_unix_ms: backup.as_ref().and_then(BackupState::completed_unix_ms),
        wanted: network.peers(),
        ready: pods.filter(|pod| pod.is_ready).count() as u32,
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
        ..NetworkMetrics::default()
    }
}
