//! Decides what is done for `spec.backup`: the writer's Deployment and certificate, and which roots of a
//! backup the network adopts.
//!
//! These are apart from the plan's objects and steps, so that a backup that fails stops nothing else.

use std::time::Duration;

use serde_json::Value;

use crate::decisions::backup_source;
use crate::kubernetes::{self, Objects};
use crate::model::backup::BackupRoot;
use crate::model::backup_state::BackupState;
use crate::model::members::Members;
use crate::model::network::Validated;
use crate::model::observed::{ObservedNetwork, SigningRoot};
use crate::{denied, names, sha256};

/// Time to the next reconcile, because no watch reports on a backup: while the writer starts or restores,
/// while it needs help, and otherwise (guesses).
const REQUEUE_STARTING: Duration = Duration::from_secs(3);
const REQUEUE_FAILING: Duration = Duration::from_secs(10);
const REQUEUE_WORKING: Duration = Duration::from_secs(30);

/// What one reconcile does for the backup, in the order of the fields.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct BackupPlan {
    /// Roots (PEM) to add to the authority's Secret. Peers accept transactions under them, and no links.
    pub adopt_roots: Vec<String>,
    /// Pods that lack adopted roots, with the value of [`names::ANNOTATION_ROOTS`] that makes the kubelet
    /// write them at once.
    pub refresh_pods: Option<(Vec<String>, String)>,
    /// Write the writer's Secret with a new certificate.
    pub issue: Option<CertificateOrder>,
    /// The writer's Deployment; none while the network is paused or held.
    pub deployment: Option<Value>,
    /// Delete the Deployment and then the Secret, because the manifest has no backup any more.
    pub remove: bool,
}

/// A certificate for the writer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CertificateOrder {
    pub uri: String,
    /// The earliest allowed start of its validity, in milliseconds since the Unix epoch. Earlier ones are
    /// revoked.
    pub valid_from: Option<i64>,
}

/// Plans the backup. `objects` has the pools' templates, except while the network is paused or held.
pub(crate) fn decide(
    network: &Validated,
    observed: &ObservedNetwork,
    members: &Members<'_>,
    objects: &Objects,
) -> (BackupPlan, Option<Duration>) {
    let has_secret = observed.owns("Secret", &names::backup_secret(&network.name));
    let may_change = network.applies_changes();
    let Some(state) = BackupState::of(network, observed) else {
        return (BackupPlan { remove: has_secret && may_change, ..BackupPlan::default() }, None);
    };
    let (source, record) = backup_source::decide(&state, members);
    let pool = objects.pools.iter().find(|pool| pool.pool == source.pool.name);
    let template = pool.map(|pool| &pool.stateful_set["spec"]["template"]);
    let deployment = template.map(|it| kubernetes::backup::deployment(&state, &source, record.as_ref(), it));
    let mut plan = BackupPlan { deployment, ..BackupPlan::default() };
    if let Some(root) = observed.authority.root.usable() {
        plan.issue = order_certificate(network, observed, root).filter(|_| has_secret || may_change);
        let (adopted, new): (Vec<&BackupRoot>, Vec<&BackupRoot>) =
            state.confirmed_roots().into_iter().partition(|it| root.restored.contains(&it.pem));
        if may_change && state.has_room_for_roots() {
            plan.adopt_roots = new.iter().map(|it| it.pem.clone()).collect();
        }
        if may_change && new.is_empty() && !adopted.is_empty() {
            let pods = members.all.iter().filter(|it| it.pod.is_some()).map(|it| it.name.clone());
            plan.refresh_pods = Some((pods.collect(), sha256(&root.restored)));
        }
    }
    (plan, Some(requeue_after(&state)))
}

/// A new certificate if there is none, the roots have changed, or it is revoked or due for renewal.
fn order_certificate(
    network: &Validated,
    observed: &ObservedNetwork,
    root: &SigningRoot,
) -> Option<CertificateOrder> {
    let uri = sorcha_registers::backup_uri(&network.spec.tls.trust_domain, &network.network_id);
    let now = observed.now_unix_ms;
    let valid_from = denied::valid_from(network, &uri, now);
    let is_current = observed.backup.certificate.as_ref().is_some_and(|writer| {
        writer.bundle == root.bundle && !writer.certificate.needs_replacing(valid_from, now)
    });
    (!is_current).then_some(CertificateOrder { uri, valid_from })
}

fn requeue_after(state: &BackupState<'_>) -> Duration {
    let has_trouble = state.observed.backup.refusal.is_some() || state.observed.backup.pod_trouble.is_some();
    let has_fault = state.report.is_some_and(|report| report.fault.is_some()) || state.has_problems();
    let is_restoring = state.is_restoring() && (!has_fault || !state.confirmed_roots().is_empty());
    let is_overdue = !state.wanted.is_restore_only() && !state.is_fresh();
    let is_starting = is_overdue && !has_fault && state.completed_unix_ms().is_none();
    if !state.peer.is_wanted() || !state.network.applies_changes() {
        REQUEUE_WORKING
    } else if !has_trouble && (is_restoring || is_starting) {
        REQUEUE_STARTING
    } else if has_trouble || has_fault || is_overdue || !state.observed.backup.is_rolled_out {
        REQUEUE_FAILING
    } else {
        REQUEUE_WORKING
    }
}
