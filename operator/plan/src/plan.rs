//! `plan` computes what one reconcile must do for a network in a cluster. It runs the decisions
//! (certificates, scaling, rollout, volumes and so on) on the manifest and the observed state, and combines
//! their results into one `NetworkPlan`.

use std::time::Duration;

use crate::decisions::backup::{self, BackupPlan};
use crate::decisions::{
    applications, certificates, copy_labels, handover, prune, ready_labels, refresh, rollout, rotation,
    scale, spread, volumes,
};
use crate::declared::{Admission, ObjectVerdict};
use crate::kubernetes::{Objects, Sizes};
use crate::model::copies::Copies;
use crate::model::finding::Finding;
use crate::model::members::{Member, Members};
use crate::model::network::{Invalid, Validated};
use crate::model::observed::{ObservedNetwork, RootChange};
use crate::model::registers::RegistersState;
use crate::model::step::{ApplicationsPlan, AuthorityPlan, CertificatePlan, Step};

/// What one reconcile must do for a network in a cluster.
#[derive(Debug, Clone, PartialEq)]
pub struct NetworkPlan {
    pub network: String,
    pub namespace: String,
    /// The objects, to be applied as they are.
    pub objects: Objects,
    /// What is done to the Secret with the private key of the root certificate authority.
    pub authority: AuthorityPlan,
    /// What the pools' Secrets must hold. Empty while no certificate can be issued.
    pub certificates: Vec<CertificatePlan>,
    pub applications: ApplicationsPlan,
    pub verdicts: Vec<ObjectVerdict>,
    /// What is done for the backup, after everything else.
    pub backup: BackupPlan,
    /// Other steps, in this order.
    pub steps: Vec<Step>,
    /// Time to the next reconcile, even if no change is observed.
    pub requeue_after: Option<Duration>,
    /// What the decisions report. [`crate::status::status`] turns them into conditions.
    pub findings: Vec<Finding>,
}

/// Time to the next reconcile while a network is starting, unhealthy or healthy (guesses).
const REQUEUE_STARTING: Duration = Duration::from_secs(3);
const REQUEUE_UNHEALTHY: Duration = Duration::from_secs(30);
const REQUEUE_HEALTHY: Duration = Duration::from_secs(60);
/// Time to the next reconcile of a network with partners, whose state no watch reports: while one is awaited,
/// and otherwise (guesses).
const REQUEUE_PARTNER_AWAITED: Duration = Duration::from_secs(10);
const REQUEUE_PARTNERS: Duration = Duration::from_secs(20);
/// A pod younger than this is starting, in milliseconds (a guess).
const STARTING_MS: i64 = 2 * 60 * 1000;

/// Plans everything for a network. The same input gives the same plan. A manifest that runs without
/// Kubernetes may be refused here, if it asks for more than a cluster can hold.
pub fn plan(network: &Validated, observed: &ObservedNetwork) -> Result<NetworkPlan, Invalid> {
    let problems = certificates::find_oversized_pools(network, observed);
    if !problems.is_empty() {
        return Err(Invalid { problems });
    }
    let members = Members::new(network, observed);
    let (authority, certificates, issuing) = certificates::decide(network, observed);
    let reload = refresh::reload(network, observed, &members);
    let Admission { entries: admitted, verdicts, finding } = Admission::decide(network, observed);
    let (applications, mut serving) = applications::decide(network, &admitted, observed);
    serving.findings.extend(finding);
    serving.steps.extend(ready_labels::decide(&members));
    let copies = Copies::count(&members);
    let labelling = copy_labels::decide(&copies);
    serving.steps.extend(labelling.steps);
    // The issuer that the manifest names has not signed the next root certificate yet.
    let awaits_root = !observed.pending_root.is_empty();
    let has_active_peers = network.peers() > 0 && !network.spec.paused;
    // The declaration of a private register in `spec.registers` has not reached the peers yet.
    let awaits_registers =
        has_active_peers && observed.registers.as_ref().is_some_and(RegistersState::is_pending);
    let requeue = [
        Some(requeue_after(&members, observed)),
        requeue_for_partners(network, observed, &members).filter(|_| has_active_peers),
        issuing.requeue_after,
        labelling.requeue_after,
        reload.requeue_after,
        awaits_root.then_some(REQUEUE_UNHEALTHY),
        awaits_registers.then_some(REQUEUE_STARTING),
    ];
    let mut plan = NetworkPlan {
        network: network.name.clone(),
        namespace: observed.namespace.clone(),
        objects: Objects::default(),
        authority,
        certificates,
        applications,
        verdicts,
        backup: BackupPlan::default(),
        steps: [serving.steps.as_slice(), &reload.steps].concat(),
        requeue_after: requeue.into_iter().flatten().min(),
        findings: [issuing.findings, reload.findings, serving.findings].concat(),
    };
    if network.spec.paused {
        return Ok(with_backup(plan, network, observed, &members));
    }
    let (rotation_step, rotation_finding) = rotation::decide(network, observed, &members);
    plan.authority.rotation = rotation_step;
    plan.findings.extend(rotation_finding);
    if network.is_held() {
        plan.objects = Objects::build_held(network, observed);
        // A peer that a rollout has drained would refuse submissions for as long as the hold lasts.
        plan.steps.extend(refresh::resume(&members, &[]));
        return Ok(with_backup(plan, network, observed, &members));
    }
    let (replicas, scale) = scale::decide(network, observed, &members);
    let (stopped, handover) = handover::decide(network, observed, &members, &replicas);
    let rollout = rollout::decide(&members, observed.now_unix_ms, network.drain_deadline_ms);
    let volumes = volumes::decide(network, observed, &members);
    let is_rolling_out = members.all.iter().any(|member| member.is_outdated);
    let moves =
        if is_rolling_out { Vec::new() } else { spread::decide(network, observed, &members, &copies) };
    let sizes = Sizes { replicas, stopped, copies_kept: copies.min_available() };
    plan.objects = Objects::build(network, &admitted, observed, &sizes);
    let resume = refresh::resume(&members, &rollout.steps);
    let prune = prune::decide(network, observed, &plan.objects);
    // A step that fails ends the reconcile, so the hand-over comes first: it records which volumes may hold
    // the only copy of a transaction. The steps for applications cannot end it.
    let unused = handover::mark_unused(observed, &members);
    plan.steps = [
        serving.steps,
        handover.steps,
        rollout.steps,
        resume,
        scale.steps,
        prune,
        reload.steps,
        unused,
        volumes.steps,
        moves,
    ]
    .concat();
    plan.findings.extend(rollout.findings);
    plan.findings.extend([scale.findings, handover.findings, volumes.findings].concat());
    let requeue = [plan.requeue_after, rollout.requeue_after, scale.requeue_after];
    plan.requeue_after = requeue.into_iter().flatten().min();
    Ok(with_backup(plan, network, observed, &members))
}

/// Adds the backup, whose writer takes its image from the planned pools.
fn with_backup(
    plan: NetworkPlan,
    network: &Validated,
    observed: &ObservedNetwork,
    members: &Members<'_>,
) -> NetworkPlan {
    let (backup, requeue_after) = backup::decide(network, observed, members, &plan.objects);
    NetworkPlan { backup, requeue_after: plan.requeue_after.into_iter().chain(requeue_after).min(), ..plan }
}

fn requeue_for_partners(
    network: &Validated,
    observed: &ObservedNetwork,
    members: &Members<'_>,
) -> Option<Duration> {
    let has_partners = network.active_partners().next().is_some();
    let is_announced =
        observed.authority.root.usable().is_some_and(|root| root.change == RootChange::NextTrusted);
    if members.has_unlinked_partner || is_announced && !network.federated_roots().is_empty() {
        Some(REQUEUE_PARTNER_AWAITED)
    } else {
        has_partners.then_some(REQUEUE_PARTNERS)
    }
}

/// When to reconcile again, by the health of the peers.
fn requeue_after(members: &Members<'_>, observed: &ObservedNetwork) -> Duration {
    let unhealthy: Vec<_> = members
        .wanted()
        .filter(|member| members.health_problem(member).is_some() || member.has_unready_application())
        .collect();
    // A pod cannot be created while another owner has an object's name, or the API server refuses an object.
    // That needs no quick polls: a watch reports the pod when it appears.
    let is_blocked = |pool: &str| {
        let has_obstacle = !observed.foreign.is_empty() || !observed.refused.is_empty();
        has_obstacle || observed.pools.get(pool).is_some_and(|pool| pool.trouble.is_some())
    };
    let is_starting = |member: &&Member<'_>| match member.pod {
        None => !is_blocked(member.pool),
        Some(_) => member.age_ms(observed.now_unix_ms) < STARTING_MS,
    };
    if unhealthy.is_empty() {
        REQUEUE_HEALTHY
    } else if unhealthy.iter().any(is_starting) {
        REQUEUE_STARTING
    } else {
        REQUEUE_UNHEALTHY
    }
}
