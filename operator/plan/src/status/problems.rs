//! Finds problems in the observed state of a network, such as refused objects or peers that do not answer.
//! Each becomes a finding for the `Degraded` condition. `pods` finds those of pods.

use sorcha_problems::Command;
use sorcha_registers::trust_domain_of;

use crate::model::finding::{Finding, NextStep};
use crate::model::members::{Member, Members, SILENT_MS};
use crate::model::network::Validated;
use crate::model::observed::{FailureReason, ObservedNetwork, RefusedObject, RootChange};
use crate::model::reason::Reason;
use crate::partners;
use crate::wording::{count_peers, without_full_stop};

/// The next step for an error of Kubernetes that the operator does not know.
const FIX_ERROR: &str = "Fix the reported error; the operator retries automatically.";

/// `planned` are the findings of the plan.
pub(super) fn find(
    network: &Validated,
    observed: &ObservedNetwork,
    members: &Members<'_>,
    planned: &[Finding],
) -> Vec<Finding> {
    let mut found = Vec::new();
    for foreign in &observed.foreign {
        let object = &foreign.object;
        let facts = format!(
            "{} {} exists already and belongs to {}, so it is not changed.",
            object.kind, object.name, foreign.owner
        );
        found.push(Finding::degraded(
            Reason::NameTaken,
            facts,
            "Delete it, or give the network or the pool another name.",
        ));
    }
    found.extend(observed.refused.iter().map(refused));
    for (pool, current) in &observed.pools {
        let lacks_pods = members.all.iter().any(|it| it.pool == pool && it.is_in_set && it.pod.is_none());
        if let Some(failure) = current.trouble.as_ref().filter(|_| lacks_pods) {
            let (reason, remedy) = explain_controller(failure);
            let facts =
                format!("Pods of pool {pool} are not created: {}.", without_full_stop(&failure.message));
            found.push(Finding::degraded(reason, facts, remedy));
        }
    }
    found.extend(super::pods::find(observed, members, planned));
    found.extend(find_peer_problems(members, observed.now_unix_ms));
    found.extend(find_quarantined(network, observed, members));
    found.extend(find_quarantined_of_partners(network, members));
    let own_roots = observed.authority.root.usable().map(|root| root.trusted_with(&root.retired));
    found.extend(partners::find_shared_identity(
        network,
        &members.reports(),
        &own_roots.unwrap_or_default(),
        &partners::show_command(network, &observed.namespace),
    ));
    found.extend(observed.failure.as_ref().map(failed));
    found
}

/// A failure that keeps the operator from acting.
pub(super) fn failed(failure: &FailureReason) -> Finding {
    let (reason, remedy) = match failure.reason.as_str() {
        _ if failure.message.contains("exceeded quota") => {
            // Only a claim that grows fails this way.
            (Reason::QuotaExceeded, "Raise the namespace's quota, or put storage.size back.")
        }
        "Forbidden" => (
            Reason::RequestForbidden,
            "Give the operator that right, as the chart of its version does, or change the policy that refuses.",
        ),
        _ => (Reason::ReconcileFailed, FIX_ERROR),
    };
    Finding::degraded(reason, format!("The operator cannot go on: {}", failure.message), remedy)
}

fn refused(refused: &RefusedObject) -> Finding {
    let RefusedObject { object, reason, message } = refused;
    let quota = message.contains("exceeded quota");
    let (finding_reason, remedy) = match (object.kind.as_str(), reason.as_str()) {
        _ if quota => (Reason::QuotaExceeded, "Raise the namespace's quota, or request fewer resources."),
        ("StatefulSet", "Invalid") => {
            (Reason::InvalidPodTemplate, "Correct podTemplate or placement of the pool.")
        }
        ("Service", "Invalid")
            if message.contains("loadBalancerClass") && message.contains("may not change") =>
        {
            (
                Reason::ObjectInvalid,
                "Put expose.loadBalancerClass back, or delete the Service: it is then created with a new balancer and a new address.",
            )
        }
        (_, "Invalid") => (Reason::ObjectInvalid, "Correct the reported field in the manifest."),
        (_, "Forbidden") => (
            Reason::ObjectForbidden,
            "Give the operator that right, or change the policy that denies the request.",
        ),
        _ => (Reason::ObjectRefused, FIX_ERROR),
    };
    let facts =
        format!("The API server refuses {} {}: {}.", object.kind, object.name, without_full_stop(message));
    Finding::degraded(finding_reason, facts, remedy)
}

/// Why a StatefulSet's controller creates no pods.
fn explain_controller(failure: &FailureReason) -> (Reason, &'static str) {
    let mentions = |words: &str| failure.message.contains(words);
    if mentions("exceeded quota") {
        (Reason::QuotaExceeded, "Raise the namespace's quota, or ask for fewer or smaller peers.")
    } else if mentions("PodSecurity") {
        (Reason::PodSecurity, "Correct podTemplate so that it fits the namespace's Pod Security standard.")
    } else {
        let step = "Fix the reported error. If a policy demands a label, set spec.commonLabels.";
        (Reason::Kubernetes(failure.reason.clone()), step)
    }
}

/// Reports peers that have set aside (quarantined) transactions of their own network, because these were
/// signed under an authority that is no longer trusted. Quarantined transactions of other networks and of
/// revoked peers are expected. Nothing is reported during a rotation of the root, when peers check their
/// quarantine again.
fn find_quarantined(
    network: &Validated,
    observed: &ObservedNetwork,
    members: &Members<'_>,
) -> Option<Finding> {
    if observed.authority.root.usable()?.change != RootChange::None {
        return None;
    }
    let is_lost = |origin: &&String| network.is_own_unrevoked_peer(origin);
    let keeps = |member: &Member<'_>| member.report()?.quarantined_origins.iter().find(is_lost).cloned();
    let keeping: Vec<_> = members.all.iter().filter_map(|member| Some((member, keeps(member)?))).collect();
    let (first, origin) = keeping.first()?;
    let facts = format!(
        "Transactions are quarantined at {}, because this network does not trust the authority that they were signed \
         under: {} has quarantined transactions from {origin}.",
        count_peers(keeping.len()),
        first.name
    );
    let step =
        NextStep::run("If it is the network's former authority, name its root", Command::plugin(["recover"]));
    Some(
        Finding::degraded(Reason::TransactionsQuarantined, facts, step)
            .with_subject(&network.spec.tls.trust_domain),
    )
}

/// Reports quarantined transactions of an entry of `spec.partners` that the peers have roots for: it signs
/// under a root that they lack.
fn find_quarantined_of_partners(network: &Validated, members: &Members<'_>) -> Option<Finding> {
    let is_revoked = |origin: &str| network.spec.revoked.iter().any(|revoked| revoked.peer == origin);
    let is_listed = |domain: &str| network.active_partners().any(|partner| partner.trust_domain == domain);
    let domains = members.reports().into_iter().flat_map(|report| {
        let origins = report.quarantined_origins.iter().filter(|origin| !is_revoked(origin));
        origins
            .map(|origin| trust_domain_of(origin))
            .filter(|domain| report.partner(domain).is_some() && is_listed(domain))
    });
    let domain = domains.min()?;
    let facts = format!(
        "Transactions of {domain} are quarantined, probably because it has replaced its certificate authority."
    );
    let step = "Add what `kubectl sorcha partner show` prints there. If that changes nothing, they are signed under a former root: add \
                that root to retiredRoots of its entry in spec.partners (docs/operating/restore.md#a-site-is-lost).";
    Some(Finding::degraded(Reason::PartnerQuarantined, facts, step).with_subject(domain))
}

/// Peers that run but do not answer, or whose store fails.
fn find_peer_problems(members: &Members<'_>, now_unix_ms: i64) -> Vec<Finding> {
    let mut found = Vec::new();
    let ready = || members.all.iter().filter(|member| member.is_available());
    let old = |it: &&Member<'_>| it.readiness_age_ms(now_unix_ms) > SILENT_MS;
    let silent: Vec<(&Member<'_>, &String)> =
        ready().filter(old).filter_map(|it| Some((it, it.pod?.peer.as_ref()?.as_ref().err()?))).collect();
    if let Some((first, why)) = silent.first() {
        let facts = format!(
            "{} did not answer the operator, such as {}: {}.",
            count_peers(silent.len()),
            first.name,
            without_full_stop(why)
        );
        let step =
            "Rollouts and scaling down wait. Check that the operator reaches port 7450 of the peers' pods.";
        found.push(Finding::degraded(Reason::PeersSilent, facts, step).with_subject(&first.name));
    }
    for member in &members.all {
        if let Some(fault) = member.report().and_then(|report| report.store_fault.as_ref()) {
            let facts = format!("The store of peer {} fails: {}.", member.name, without_full_stop(fault));
            let step = "Raise storage.size if the volume is full, and otherwise check the disk.";
            found.push(Finding::degraded(Reason::StoreRefuses, facts, step).with_subject(&member.name));
        }
    }
    found
}
