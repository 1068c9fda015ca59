//! Finds the problems of a network's pods: peers and applications that do not run, and pods that do not
//! end. `nodes` reports the peers that their node keeps from running.

use std::collections::BTreeMap;

use sorcha_problems::Command;

use super::nodes::find_absence;
use crate::model::finding::{Finding, NextStep};
use crate::model::members::{Member, Members, SCHEDULING_MS};
use crate::model::observed::{FailureReason, ObservedNetwork, ObservedPod};
use crate::model::reason::Reason;
use crate::names::CONTAINER;
use crate::wording::{count_peers, without_full_stop};

/// A pod that is not ready for this long is reported even without a known reason, in milliseconds (a guess).
const STARTING_MS: i64 = 2 * 60 * 1000;

/// A pod that still exists this long after its grace period is reported as stuck, in milliseconds (a guess:
/// the kubelet takes a second or two).
const ENDING_MS: i64 = 30 * 1000;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum PodPart {
    Peer,
    Application,
}

struct PodFault<'a> {
    pod: &'a str,
    part: PodPart,
    reason: Reason,
    /// As the end of a sentence.
    why: String,
    step: NextStep,
}

/// One finding for each cause. `planned` are the findings of the plan, which knows better why a volume is not
/// bound.
pub(super) fn find(observed: &ObservedNetwork, members: &Members<'_>, planned: &[Finding]) -> Vec<Finding> {
    let now_unix_ms = observed.now_unix_ms;
    let unexplained = members.all.iter().filter(|member| find_absence(observed, member).is_none());
    let mut by_cause: BTreeMap<(PodPart, Reason), (PodFault<'_>, usize)> = BTreeMap::new();
    for fault in unexplained.filter_map(|member| find_fault(member, now_unix_ms)) {
        if planned.iter().all(|finding| finding.reason != fault.reason) {
            by_cause.entry((fault.part, fault.reason.clone())).or_insert((fault, 0)).1 += 1;
        }
    }
    let mut found: Vec<Finding> =
        by_cause.into_values().map(|(first, count)| describe_fault(first, count)).collect();
    found.extend(find_unconfirmed_deletions(members, now_unix_ms));
    found
}

fn find_fault<'a>(member: &Member<'a>, now_unix_ms: i64) -> Option<PodFault<'a>> {
    let pod = member.pod.filter(|pod| !pod.is_terminating)?;
    let age_ms = member.readiness_age_ms(now_unix_ms);
    let (part, trouble) = if pod.is_ready {
        (PodPart::Application, &pod.unready_application()?.trouble)
    } else {
        (PodPart::Peer, &pod.trouble)
    };
    if let Some(failure) = trouble {
        let is_early = failure.reason == "Unschedulable" && age_ms < SCHEDULING_MS;
        let (reason, step) = explain_failure(member, pod, failure);
        let why = without_full_stop(&failure.message).to_owned();
        return (!is_early).then_some(PodFault { pod: &pod.name, part, reason, why, step });
    }
    let (reason, subject, step) = match (part, &pod.culprit) {
        (PodPart::Peer, _) => {
            let read_log = Command::kubectl(["logs", &pod.name, "-c", CONTAINER]);
            (Reason::PeerNotReady, "it".to_owned(), NextStep::run("Look at its logs", read_log))
        }
        (PodPart::Application, Some(container)) => {
            // A log rarely shows a probe that is wrong itself.
            let words = "Look at the container's log, and at the probe that fails in the pod's Events";
            let step = NextStep::run(words, Command::kubectl(["describe", "pod", &pod.name]));
            (Reason::ApplicationNotReady, format!("container {}", container.name), step)
        }
        (PodPart::Application, None) => {
            (Reason::ApplicationNotReady, "a readiness gate".to_owned(), describe_pod(pod))
        }
    };
    let why = format!("{subject} has not been ready for minutes");
    (age_ms > STARTING_MS).then_some(PodFault { pod: &pod.name, part, reason, why, step })
}

fn describe_fault(PodFault { pod, part, reason, why, step }: PodFault<'_>, count: usize) -> Finding {
    let effect = "The peers keep serving, but the drain of a node may wait until the application is ready.";
    let facts = match (part, count) {
        (PodPart::Peer, 1) => format!("Peer {pod} does not run: {why}."),
        (PodPart::Peer, _) => format!("{count} peers do not run, such as {pod}: {why}."),
        (PodPart::Application, 1) => format!("The application in pod {pod} fails: {why}. {effect}"),
        (PodPart::Application, _) => {
            format!("The application fails in {count} pods, such as {pod}: {why}. {effect}")
        }
    };
    let finding = Finding::degraded(reason, facts, step).with_subject(pod);
    if finding.reason != Reason::VolumeNodeAway {
        return finding;
    }
    finding.with_last_resort(format!(
        "Only if the volume was a local disk of a node that is gone for good, run `kubectl sorcha replace {pod}`."
    ))
}

fn explain_failure(member: &Member<'_>, pod: &ObservedPod, failure: &FailureReason) -> (Reason, NextStep) {
    let container = pod.culprit.as_ref().map_or(CONTAINER, |container| &container.name);
    let is_out_of_memory = pod.culprit.as_ref().is_some_and(|container| container.is_out_of_memory);
    let step = match failure.reason.as_str() {
        "Unschedulable" => {
            let is_volume_known = member.claim.is_some_and(|claim| claim.volume_nodes.is_some());
            let (reason, step) = explain_scheduler(&failure.message, is_volume_known);
            return (reason, step.into());
        }
        "ErrImagePull" | "ImagePullBackOff" | "ErrImageNeverPull" | "InvalidImageName"
        | "ImageInspectError" => "Correct the image, or make it available to the nodes.".into(),
        "FailedMount" | "CreateContainerConfigError" => {
            "Create the Secret, ConfigMap or volume that the message names, or correct podTemplate.".into()
        }
        _ if is_out_of_memory && container == CONTAINER => {
            "Raise resources.limits.memory of the peer's pool.".into()
        }
        _ if is_out_of_memory => {
            format!("Raise resources.limits.memory of container {container} in podTemplate.").into()
        }
        "CrashLoopBackOff" => NextStep::run(
            "Look at its logs",
            Command::kubectl(["logs", &pod.name, "-c", container, "--previous"]),
        ),
        _ => describe_pod(pod),
    };
    (Reason::Kubernetes(failure.reason.clone()), step)
}

fn describe_pod(pod: &ObservedPod) -> NextStep {
    NextStep::run("Look at the pod", Command::kubectl(["describe", "pod", &pod.name]))
}

/// The scheduler gives its causes only as text (the `ErrReason...` constants of its plugins). The most
/// specific one comes first. If the nodes of the volume are known, `nodes` has ruled out that they are away.
fn explain_scheduler(message: &str, is_volume_known: bool) -> (Reason, &'static str) {
    let mentions = |phrases: &[&str]| phrases.iter().any(|phrase| message.contains(phrase));
    let make_room = "Make room on the nodes, or lower resources or relax placement in the manifest.";
    let is_tied =
        mentions(&["didn't match PersistentVolume's node affinity", "volume node affinity conflict"]);
    if is_tied && (is_volume_known || mentions(&["Insufficient", "Too many pods"])) {
        (
            Reason::Unschedulable,
            "The peer's volume is intact. Make room on a node that can mount it, or add such a node.",
        )
    } else if is_tied {
        let step = "No node that can mount the peer's volume accepts pods now: bring one back (`kubectl get nodes`, `kubectl \
                    uncordon NODE`).";
        (Reason::VolumeNodeAway, step)
    } else if mentions(&["PersistentVolume", "volume"]) {
        (
            Reason::VolumeNotBound,
            "Provide volumes that match the manifest's storage settings, or correct storage.className.",
        )
    } else if mentions(&["Insufficient", "Too many pods"]) {
        (Reason::Unschedulable, make_room)
    } else if mentions(&["were unschedulable"]) {
        (Reason::Unschedulable, "Nodes are cordoned: uncordon them (`kubectl uncordon NODE`), or add others.")
    } else if mentions(&["untolerated taint", "had taint"]) {
        (
            Reason::Unschedulable,
            "Bring back the nodes that are not ready, or tolerate their taints in placement.tolerations.",
        )
    } else {
        (Reason::Unschedulable, make_room)
    }
}

/// Deleted pods whose node does not confirm their termination. Kubernetes waits indefinitely, and creates no
/// replacement meanwhile.
fn find_unconfirmed_deletions(members: &Members<'_>, now_unix_ms: i64) -> Option<Finding> {
    let pods = members.all.iter().filter_map(|member| member.pod);
    let late: Vec<&ObservedPod> =
        pods.filter(|pod| pod.ends_unix_ms.is_some_and(|ends| now_unix_ms - ends > ENDING_MS)).collect();
    let ObservedPod { name, node, .. } = late.first()?;
    let node = node.as_deref().unwrap_or("NODE");
    let subject = match late.len() {
        1 => format!("The pod of peer {name} was"),
        count => format!("The pods of {}, such as {name}, were", count_peers(count)),
    };
    let facts = format!(
        "{subject} deleted, and node {node} does not confirm that it has ended, so that it is not created again."
    );
    let last_resort = format!(
        "If it is off for good, tell Kubernetes: `kubectl taint nodes {node} node.kubernetes.io/out-of-service=nodeshutdown:NoExecute`, or \
         `kubectl delete pod {name} --force`; do neither while the peer may still run there."
    );
    Some(
        Finding::degraded(Reason::PodNeverEnds, facts, "Bring the node back.")
            .with_subject(name)
            .with_last_resort(last_resort),
    )
}
