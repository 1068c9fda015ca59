//! Finds problems in the observed state of a network, such as pods that do not start or peers that do not answer. Each becomes a finding
//! for the `Degraded` condition, with a reason and a message that says what to do.

use std::collections::BTreeMap;

use sorcha_registers::trust_domain_of;

use crate::model::finding::{Finding, FindingKind};
use crate::model::members::{Member, Members, SCHEDULING_MS, SILENT_MS};
use crate::model::network::Validated;
use crate::model::observed::{FailureReason, ObservedNetwork, RefusedObject, RootChange};
use crate::partners;
use crate::wording::{count_peers, without_full_stop};

/// A pod that is not ready for this long is reported even without a known reason, in milliseconds (a guess).
const STARTING_MS: i64 = 2 * 60 * 1000;
/// A pod that still exists this long after its grace period is reported as stuck, in milliseconds (a guess: the kubelet takes a second or
/// two).
const ENDING_MS: i64 = 30 * 1000;

pub(super) fn find(network: &Validated, observed: &ObservedNetwork, members: &Members<'_>) -> Vec<Finding> {
    let mut found = Vec::new();
    for foreign in &observed.foreign {
        let object = &foreign.object;
        let message = format!(
            "{} {} exists already and belongs to {}, so it is not changed. Delete it, or give the network or the pool another \
             name.",
            object.kind, object.name, foreign.owner
        );
        found.push(trouble("NameTaken", message));
    }
    found.extend(observed.refused.iter().map(refused));
    for (pool, current) in &observed.pools {
        let lacks_pods = members.all.iter().any(|it| it.pool == pool && it.is_in_set && it.pod.is_none());
        if let Some(failure) = current.trouble.as_ref().filter(|_| lacks_pods) {
            let (reason, remedy) = explain_controller(failure);
            let message = format!(
                "Pods of pool {pool} are not created: {}. {remedy}",
                without_full_stop(&failure.message)
            );
            found.push(trouble(reason, message));
        }
    }
    found.extend(find_pod_problems(members, observed.now_unix_ms));
    found.extend(find_unconfirmed_deletions(members, observed.now_unix_ms));
    found.extend(find_peer_problems(members, observed.now_unix_ms));
    found.extend(find_quarantined(network, observed, members));
    found.extend(find_quarantined_of_partners(network, members));
    let own_roots = observed.authority.root.usable().map(|root| root.trusted_with(&root.retired));
    found.extend(partners::find_shared_identity(
        network,
        &members.reports(),
        &own_roots.unwrap_or_default(),
        &partners::show_command(network),
    ));
    found.extend(observed.failure.as_ref().map(failed));
    found
}

/// A failure that keeps the operator from acting.
pub(super) fn failed(failure: &FailureReason) -> Finding {
    let (reason, remedy) = match failure.reason.as_str() {
        _ if failure.message.contains("exceeded quota") => {
            // Only a claim that grows fails this way, and storage.size cannot be lowered again.
            ("QuotaExceeded", "Raise the namespace's quota.")
        }
        "Forbidden" => (
            "RequestForbidden",
            "Give the operator that right, as the chart of its version does, or change the policy that refuses.",
        ),
        _ => ("ReconcileFailed", "Fix the reported error; the operator retries automatically."),
    };
    trouble(reason, format!("The operator cannot go on: {}. {remedy}", without_full_stop(&failure.message)))
}

fn trouble(reason: &str, message: String) -> Finding {
    Finding::new(FindingKind::Degraded, reason, message)
}

fn refused(refused: &RefusedObject) -> Finding {
    let RefusedObject { object, reason, message } = refused;
    let quota = message.contains("exceeded quota");
    let (finding_reason, remedy) = match (object.kind.as_str(), reason.as_str()) {
        _ if quota => ("QuotaExceeded", "Raise the namespace's quota, or request fewer resources."),
        ("StatefulSet", "Invalid") => ("InvalidPodTemplate", "Correct podTemplate or placement of the pool."),
        ("Service", "Invalid")
            if message.contains("loadBalancerClass") && message.contains("may not change") =>
        {
            (
                "ObjectInvalid",
                "Put expose.loadBalancerClass back, or delete the Service: it is then created with a new balancer and a new address.",
            )
        }
        (_, "Invalid") => ("ObjectInvalid", "Correct the reported field in the manifest."),
        (_, "Forbidden") => {
            ("ObjectForbidden", "Give the operator that right, or change the policy that denies the request.")
        }
        _ => ("ObjectRefused", "Fix the reported error; the operator retries automatically."),
    };
    let message = format!(
        "The API server refuses {} {}: {}. {remedy}",
        object.kind,
        object.name,
        without_full_stop(message)
    );
    trouble(finding_reason, message)
}

/// Why a StatefulSet's controller creates no pods.
fn explain_controller(failure: &FailureReason) -> (&str, &'static str) {
    let mentions = |words: &str| failure.message.contains(words);
    if mentions("exceeded quota") {
        ("QuotaExceeded", "Raise the namespace's quota, or ask for fewer or smaller peers.")
    } else if mentions("PodSecurity") {
        ("PodSecurity", "Correct podTemplate so that it fits the namespace's Pod Security standard.")
    } else {
        (&failure.reason, "Fix the reported error; the operator retries automatically.")
    }
}

/// Why pods do not run, one finding for each reason.
fn find_pod_problems(members: &Members<'_>, now_unix_ms: i64) -> Vec<Finding> {
    let mut by_reason: BTreeMap<&str, Vec<(&Member<'_>, &str, &str)>> = BTreeMap::new();
    for member in &members.all {
        let Some(pod) = member.pod.filter(|pod| !pod.is_ready && !pod.is_terminating) else { continue };
        let age = member.readiness_age_ms(now_unix_ms);
        let (reason, why, remedy) = match &pod.trouble {
            Some(failure) if failure.reason == "Unschedulable" && age < SCHEDULING_MS => continue,
            Some(failure) => {
                let (reason, remedy) = explain_pod(failure);
                (reason, without_full_stop(&failure.message), remedy)
            }
            None if age > STARTING_MS => {
                let remedy = "Look at its logs: `kubectl logs POD -c peer`.";
                ("PeerNotReady", "it has not been ready for minutes", remedy)
            }
            None => continue,
        };
        by_reason.entry(reason).or_default().push((member, why, remedy));
    }
    let findings = by_reason.into_iter().map(|(reason, pods)| {
        let (first, why, remedy) = &pods[0];
        let subject = match pods.len() {
            1 => format!("Peer {} does not run", first.name),
            count => format!("{} do not run, such as {}", count_peers(count), first.name),
        };
        trouble(reason, format!("{subject}: {why}. {}", remedy.replace("POD", &first.name)))
            .with_subject(&first.name)
    });
    findings.collect()
}

fn explain_pod(failure: &FailureReason) -> (&str, &'static str) {
    match failure.reason.as_str() {
        "ErrImagePull" | "ImagePullBackOff" | "ErrImageNeverPull" | "InvalidImageName"
        | "ImageInspectError" => (&failure.reason, "Correct the image, or make it available to the nodes."),
        "Unschedulable" => unschedulable(&failure.message),
        "FailedMount" | "CreateContainerConfigError" => (
            &failure.reason,
            "Create the Secret, ConfigMap or volume that the message names, or correct podTemplate.",
        ),
        "CrashLoopBackOff" => (&failure.reason, "Look at `kubectl logs POD -c peer --previous`."),
        _ => (&failure.reason, "Look at `kubectl describe pod POD`."),
    }
}

/// Reason and remedy for the scheduler's message (the `ErrReason...` texts of kube-scheduler's plugins), most specific first.
fn unschedulable(message: &str) -> (&'static str, &'static str) {
    let mentions = |words: &[&str]| words.iter().any(|words| message.contains(words));
    let make_room = "Make room on the nodes, or lower resources or relax placement in the manifest.";
    if mentions(&["didn't match PersistentVolume's node affinity", "volume node affinity conflict"]) {
        let remedy = "The peer's volume is on a node that accepts no pods now: bring that node back (`kubectl get nodes`, `kubectl \
                       uncordon NODE`). If the node is lost, so is the volume: delete the volume claim state-POD and the pod POD.";
        ("VolumeNodeAway", remedy)
    } else if mentions(&["PersistentVolume", "volume"]) {
        (
            "VolumeNotBound",
            "Provide volumes that match the manifest's storage settings, or correct storage.className.",
        )
    } else if mentions(&["Insufficient", "Too many pods"]) {
        ("Unschedulable", make_room)
    } else if mentions(&["were unschedulable"]) {
        ("Unschedulable", "Nodes are cordoned: uncordon them (`kubectl uncordon NODE`), or add others.")
    } else if mentions(&["untolerated taint", "had taint"]) {
        let remedy =
            "Bring back the nodes that are not ready, or tolerate their taints in placement.tolerations.";
        ("Unschedulable", remedy)
    } else {
        ("Unschedulable", make_room)
    }
}

/// Deleted pods whose node does not confirm their termination. Kubernetes waits indefinitely, and creates no replacement meanwhile.
fn find_unconfirmed_deletions(members: &Members<'_>, now_unix_ms: i64) -> Option<Finding> {
    let ends = |member: &Member<'_>| member.pod.and_then(|pod| pod.ends_unix_ms);
    let is_late = |member: &&Member<'_>| ends(member).is_some_and(|ends| now_unix_ms - ends > ENDING_MS);
    let late: Vec<&Member<'_>> = members.all.iter().filter(is_late).collect();
    let first = late.first()?;
    let node = first.pod.and_then(|pod| pod.node.as_deref()).unwrap_or("NODE");
    let subject = match late.len() {
        1 => format!("The pod of peer {} was", first.name),
        count => format!("The pods of {}, such as {}, were", count_peers(count), first.name),
    };
    let message = format!(
        "{subject} deleted, and node {node} does not confirm that it has ended, so that it is not created again. Bring the node back. If \
         it is off for good, tell Kubernetes: `kubectl taint nodes {node} node.kubernetes.io/out-of-service=nodeshutdown:NoExecute`, or \
         `kubectl delete pod {} --force`; do neither while the peer may still run there.",
        first.name
    );
    Some(trouble("PodNeverEnds", message).with_subject(&first.name))
}

/// Reports peers that have set aside (quarantined) transactions of their own network, because these were signed under an authority that is
/// no longer trusted. Quarantined transactions of other networks and of revoked peers are expected. Nothing is reported during a rotation
/// of the root, when peers check their quarantine again.
fn find_quarantined(
    network: &Validated,
    observed: &ObservedNetwork,
    members: &Members<'_>,
) -> Option<Finding> {
    if observed.authority.root.usable()?.change != RootChange::None {
        return None;
    }
    let own = network.peer_uri("");
    let is_revoked = |peer: &str| network.spec.revoked.iter().any(|revoked| revoked.peer == peer);
    let is_lost = |origin: &&String| {
        origin.strip_prefix(&own).is_some_and(|peer| !is_revoked(peer) && !is_revoked(origin))
    };
    let keeps = |member: &Member<'_>| member.report()?.quarantined_origins.iter().find(is_lost).cloned();
    let keeping: Vec<_> = members.all.iter().filter_map(|member| Some((member, keeps(member)?))).collect();
    let (first, origin) = keeping.first()?;
    let message = format!(
        "Transactions are quarantined at {}, because this network does not trust the authority that they were signed \
         under: {} has quarantined transactions from {origin}. If it is the network's former authority, add its root to \
         retiredRoots of this network's own entry in spec.partners (docs/operating/restore.md#a-site-is-lost). `sorcha-peer \
         quarantine` lists them.",
        count_peers(keeping.len()),
        first.name
    );
    Some(trouble("TransactionsQuarantined", message).with_subject(&network.spec.tls.trust_domain))
}

/// Reports quarantined transactions of an entry of `spec.partners` that the peers have roots for: it signs under a root that they lack.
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
    let message = format!(
        "Transactions of {domain} are quarantined, probably because it has replaced its certificate authority: add what `kubectl sorcha \
         partner show` prints there. If that changes nothing, they are signed under a former root: add that root to retiredRoots of its \
         entry in spec.partners (docs/operating/restore.md#a-site-is-lost). `sorcha-peer quarantine` lists them with the reason."
    );
    Some(trouble("PartnerQuarantined", message).with_subject(domain))
}

/// Peers that run but do not answer, or whose store fails.
fn find_peer_problems(members: &Members<'_>, now_unix_ms: i64) -> Vec<Finding> {
    let mut found = Vec::new();
    let ready =
        || members.all.iter().filter(|it| it.pod.is_some_and(|pod| pod.is_ready && !pod.is_terminating));
    let old = |it: &&Member<'_>| it.readiness_age_ms(now_unix_ms) > SILENT_MS;
    let silent: Vec<(&Member<'_>, &String)> =
        ready().filter(old).filter_map(|it| Some((it, it.pod?.peer.as_ref()?.as_ref().err()?))).collect();
    if let Some((first, why)) = silent.first() {
        let message = format!(
            "{} did not answer the operator, such as {}: {}. Rollouts and scaling down wait. Check that the operator reaches \
             port 7450 of the peers' pods.",
            count_peers(silent.len()),
            first.name,
            without_full_stop(why)
        );
        found.push(trouble("PeersSilent", message).with_subject(&first.name));
    }
    for member in &members.all {
        if let Some(fault) = member.report().and_then(|report| report.store_fault.as_ref()) {
            let message = format!(
                "The store of peer {} fails: {}. The other peers continue.",
                member.name,
                without_full_stop(fault)
            );
            found.push(trouble("StoreRefuses", message).with_subject(&member.name));
        }
    }
    found
}
