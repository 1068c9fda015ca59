//! Reduces pods, claims and StatefulSets to the fields that the planner needs, for the cache.

use std::collections::BTreeMap;

use k8s_openapi::api::apps::v1::{StatefulSetSpec, StatefulSetStatus};
use k8s_openapi::api::core::v1::{
    ContainerStateTerminated, ContainerStatus, PersistentVolumeClaimSpec, PersistentVolumeClaimStatus,
    PodSpec, PodStatus,
};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, Time};
use kube::core::Object;
use serde::Deserialize as _;
use serde_json::{Value, json};
use sorcha_crds::Delivery;
use sorcha_operator_kube::Kind;
use sorcha_operator_plan::names::{
    self, ANNOTATION_HANDED_OVER, ANNOTATION_RENDERED, ANNOTATION_STOPPED, ANNOTATION_UNUSED, CONTAINER,
    LABEL_NETWORK, LABEL_POOL,
};
use sorcha_operator_plan::observed::{
    FailureReason, FaultyContainer, ObservedApplication, ObservedClaim, ObservedPod,
};

use super::cache::{CachedClaim, CachedObject, CachedPod, CachedSet, Content};
use super::exposure::{balancer_host, route_answer};

pub(super) type Set = Object<StatefulSetSpec, StatefulSetStatus>;
pub(super) type Pod = Object<PodSpec, PodStatus>;
pub(super) type Claim = Object<PersistentVolumeClaimSpec, PersistentVolumeClaimStatus>;

const LABEL_REVISION: &str = "controller-revision-hash";

/// The kubelet's reasons for a pod of which some part is not ready (pkg/kubelet/status/generate.go).
const UNREADY_PARTS: [&str; 2] = ["ContainersNotReady", "ReadinessGatesNotReady"];

/// Longest message of a failure, in bytes. Some container runtimes write very long ones (a guess).
const MESSAGE_BYTES_MAX: usize = 512;

/// Reads an object from an API response; `None` if the operator does not use it.
pub(crate) fn read_answer(kind: Kind, live: &Value) -> Option<CachedObject> {
    let content = match kind {
        Kind::StatefulSet => Content::Set(set(&Set::deserialize(live).ok()?)?.into()),
        Kind::Service => Content::Service(balancer_host(live)),
        Kind::TlsRoute => {
            Content::Route(route_answer(live, live["metadata"]["generation"].as_i64()).map(Box::new))
        }
        _ => Content::Metadata,
    };
    Some(CachedObject::new(&ObjectMeta::deserialize(&live["metadata"]).ok()?, content))
}

/// A StatefulSet; none if its pool is unknown.
pub(super) fn set(set: &Set) -> Option<CachedSet> {
    let Set { metadata, spec, status, .. } = set;

    let status = status.as_ref();
    let immutable = json!({
        "selector": spec.selector,
        "serviceName": spec.service_name,
        "podManagementPolicy": spec.pod_management_policy,
        "volumeClaimTemplates": spec.volume_claim_templates,
    });
    Some(CachedSet {
        pool: set_pool(metadata)?.into(),
        created_unix_ms: unix_ms(metadata.creation_timestamp.as_ref()),
        replicas: spec.replicas.map_or(1, |replicas| u32::try_from(replicas).unwrap_or_default()),
        stopped: annotation(metadata, ANNOTATION_STOPPED).and_then(|it| it.parse().ok()).unwrap_or_default(),
        is_settled: status.and_then(|it| it.observed_generation) == metadata.generation,
        update_revision: status.and_then(|it| it.update_revision.as_deref()).map(Into::into),
        rendered: annotation(metadata, ANNOTATION_RENDERED).map(Into::into),
        immutable: immutable.to_string().into(),
    })
}

fn label<'a>(metadata: &'a ObjectMeta, key: &str) -> Option<&'a str> {
    metadata.labels.as_ref()?.get(key).map(String::as_str)
}

fn annotation<'a>(metadata: &'a ObjectMeta, key: &str) -> Option<&'a str> {
    metadata.annotations.as_ref()?.get(key).map(String::as_str)
}

/// The pool by label, or by the name `<network>-<pool>`.
fn set_pool(metadata: &ObjectMeta) -> Option<&str> {
    label(metadata, LABEL_POOL).or_else(|| {
        let network = label(metadata, LABEL_NETWORK)?;
        metadata.name.as_deref()?.strip_prefix(network)?.strip_prefix('-')
    })
}

/// A pod of a pool; none if its label or ordinal is missing.
pub(super) fn pod(pod: &Pod) -> Option<CachedPod> {
    let metadata = &pod.metadata;
    let name = metadata.name.as_deref()?;
    let status = pod.status.clone().unwrap_or_default();
    let ready = status.conditions.iter().flatten().find(|it| it.type_ == "Ready");
    let mut owners = metadata.owner_references.iter().flatten();
    let peer = || statuses(&status).filter(|it| it.name == CONTAINER);
    let is_pod_ready = ready.is_some_and(|condition| condition.status == "True");
    // When a node fails, the pod becomes unready without a reason, and the statuses of its containers stay as
    // they were.
    let is_from_kubelet = ready
        .and_then(|condition| condition.reason.as_deref())
        .is_some_and(|reason| UNREADY_PARTS.contains(&reason));
    let is_ready = is_pod_ready || is_from_kubelet && peer().any(|container| container.ready);
    let culprit = find_culprit(&status);
    let is_peer_spared =
        culprit.is_some_and(|container| container.name != CONTAINER) && peer().any(is_running);
    let application = has_application(&pod.spec).then(|| ObservedApplication {
        is_ready: is_pod_ready,
        has_restarted: statuses(&status)
            .any(|container| container.name != CONTAINER && container.restart_count > 0),
        trouble: culprit.filter(|_| is_peer_spared).and_then(container_failure),
    });
    Some(CachedPod {
        pool: label(metadata, LABEL_POOL)?.into(),
        ordinal: ordinal(name)?,
        pod: ObservedPod {
            name: name.to_owned(),
            uid: metadata.uid.clone().unwrap_or_default(),
            created_unix_ms: unix_ms(metadata.creation_timestamp.as_ref()),
            is_terminating: metadata.deletion_timestamp.is_some(),
            ends_unix_ms: metadata.deletion_timestamp.as_ref().map(|time| time.0.as_millisecond()),
            is_orphan: !owners.any(|owner| owner.controller == Some(true)),
            node: pod.spec.node_name.clone(),
            delivery: delivery(&pod.spec),
            revision: label(metadata, LABEL_REVISION).map(str::to_owned),
            applications_digest: annotation(metadata, names::ANNOTATION_APPLICATIONS).map(str::to_owned),
            has_application_port: pod
                .spec
                .volumes
                .iter()
                .flatten()
                .any(|volume| volume.name == names::APPLICATIONS_VOLUME),
            is_ready,
            has_ready_label: label(metadata, names::LABEL_PEER_READY).is_some(),
            has_copy_label: label(metadata, names::LABEL_COPY).is_some(),
            is_node_silent: ready.is_some() && !is_ready && peer().any(|container| container.ready),
            application,
            ready_changed_unix_ms: ready
                .and_then(|it| it.last_transition_time.as_ref())
                .map(|time| time.0.as_millisecond()),
            has_started: peer().any(|it| may_have_served(it) || is_running(it)),
            is_running: peer().any(is_running),
            has_served: peer().any(may_have_served),
            image: image(&pod.spec),
            address: status.pod_ip.as_deref().and_then(|ip| ip.parse().ok()),
            trouble: pod_failure(&status).filter(|_| !is_peer_spared),
            culprit: culprit.map(|container| FaultyContainer {
                name: container.name.clone(),
                is_out_of_memory: last_end(container)
                    .is_some_and(|end| end.reason.as_deref() == Some("OOMKilled")),
            }),
            peer: None,
            drain: None,
        },
    })
}

/// Whether the pod's readiness depends on more than the peer.
fn has_application(spec: &PodSpec) -> bool {
    let sidecars = spec
        .init_containers
        .iter()
        .flatten()
        .filter(|container| container.restart_policy.as_deref() == Some("Always"));
    sidecars.chain(&spec.containers).any(|container| container.name != CONTAINER)
        || spec.readiness_gates.iter().flatten().next().is_some()
}

/// The first container that fails, or else the first that is not ready.
fn find_culprit(status: &PodStatus) -> Option<&ContainerStatus> {
    let failing = statuses(status).find(|container| container_failure(container).is_some());
    failing.or_else(|| statuses(status).find(|container| !container.ready))
}

/// Statuses of all containers. The peer may be an init container that keeps running.
fn statuses(status: &PodStatus) -> impl Iterator<Item = &ContainerStatus> {
    status.init_container_statuses.iter().chain(&status.container_statuses).flatten()
}

fn is_running(container: &ContainerStatus) -> bool {
    container.state.as_ref().is_some_and(|state| state.running.is_some())
}

/// Whether a pod's peer may have passed its startup probe, and so accepted transactions; true if its status
/// cannot be read.
pub(crate) fn has_served(live: &Value) -> bool {
    let status = PodStatus::deserialize(&live["status"]);
    status.ok().is_none_or(|status| statuses(&status).any(|it| it.name == CONTAINER && may_have_served(it)))
}

/// `started` describes only the current container. An earlier one may have served.
fn may_have_served(container: &ContainerStatus) -> bool {
    container.started == Some(true) || container.restart_count > 0 || last_end(container).is_some()
}

/// Derives the delivery from the pod's volumes: a Secret with certificates, or a token for enrolment.
fn delivery(spec: &PodSpec) -> Option<Delivery> {
    let volume = spec.volumes.iter().flatten().find(|volume| volume.name == "tls")?;
    match (&volume.secret, &volume.projected) {
        (Some(_), _) => Some(Delivery::Secret),
        (None, Some(_)) => Some(Delivery::Enrol),
        (None, None) => None,
    }
}

fn image(spec: &PodSpec) -> Option<String> {
    let mut containers = spec.init_containers.iter().flatten().chain(&spec.containers);
    containers.find(|container| container.name == CONTAINER)?.image.clone()
}

/// Whether an object has every annotation of [`names::keep_annotations`].
pub(crate) fn is_kept(metadata: &ObjectMeta) -> bool {
    names::keep_annotations().iter().all(|(key, value)| annotation(metadata, key) == Some(value))
}

/// A volume claim; none if its name has no ordinal.
pub(super) fn claim(claim: &Claim) -> Option<CachedClaim> {
    let metadata = &claim.metadata;
    let name = metadata.name.as_deref()?;
    let status = claim.status.clone().unwrap_or_default();
    let storage = |amounts: Option<&BTreeMap<String, Quantity>>| Some(amounts?.get("storage")?.0.clone());
    let requests = claim.spec.resources.as_ref().and_then(|resources| resources.requests.as_ref());
    let lost = (status.phase.as_deref() == Some("Lost")).then(|| FailureReason {
        reason: "VolumeLost".to_owned(),
        message: format!("the volume of claim {name} is lost: restore it, or delete the claim and its pod."),
    });
    let mut conditions = status.conditions.iter().flatten();
    let resizing = conditions.find(|it| it.type_.ends_with("Error") && it.status == "True");

    Some(CachedClaim {
        is_unprotected: metadata.owner_references.iter().flatten().next().is_none() && !is_kept(metadata),

        claim: ObservedClaim {
            name: name.to_owned(),
            pool: label(metadata, LABEL_POOL)?.to_owned(),
            ordinal: ordinal(name)?,
            requested: storage(requests).unwrap_or_default(),
            capacity: storage(status.capacity.as_ref()),
            class: claim.spec.storage_class_name.clone(),
            volume: claim.spec.volume_name.clone(),
            volume_nodes: None,
            moved_for: annotation(metadata, names::ANNOTATION_MOVED).map(str::to_owned),
            has_source: claim.spec.volume_name.is_some()
                || claim.spec.data_source.is_some()
                || claim.spec.data_source_ref.is_some(),
            is_terminating: metadata.deletion_timestamp.is_some(),
            is_handed_over: annotation(metadata, ANNOTATION_HANDED_OVER).is_some(),
            is_unused: false,
            unused_at_version: annotation(metadata, ANNOTATION_UNUSED).map(str::to_owned),
            created_unix_ms: unix_ms(metadata.creation_timestamp.as_ref()),
            can_grow: None,
            trouble: lost.or_else(|| resizing.map(|it| failure(&it.type_, it.message.as_deref()))),
        },
    })
}

/// The number at the end of a name.
fn ordinal(name: &str) -> Option<u32> {
    name.rsplit_once('-')?.1.parse().ok()
}

fn unix_ms(time: Option<&Time>) -> i64 {
    time.map_or(0, |time| time.0.as_millisecond())
}

/// Why a pod does not start: why it is not scheduled, what a container waits for, or how one ended.
pub(super) fn pod_failure(status: &PodStatus) -> Option<FailureReason> {
    if status.phase.as_deref() == Some("Failed") {
        let reason = status.reason.as_deref().unwrap_or("PodFailed");
        return Some(failure(reason, status.message.as_deref()));
    }
    let mut conditions = status.conditions.iter().flatten();
    let unscheduled = conditions.find(|it| it.type_ == "PodScheduled" && it.status == "False");
    if let Some(condition) = unscheduled {
        let reason = condition.reason.as_deref().unwrap_or("Unschedulable");
        return Some(failure(reason, condition.message.as_deref()));
    }
    statuses(status).find_map(container_failure)
}

/// Reasons of the kubelet for containers that are starting normally.
const STARTING: [&str; 2] = ["ContainerCreating", "PodInitializing"];

/// Reason of the kubelet for a container that crashes repeatedly.
const CRASHES: &str = "CrashLoopBackOff";
/// The kubelet resets a container's crash backoff once it has run this long (twice `MaxContainerBackOff`).
const FORGOTTEN_MS: i64 = 10 * 60 * 1000;

fn container_failure(container: &ContainerStatus) -> Option<FailureReason> {
    let waiting = container.state.as_ref().and_then(|state| state.waiting.as_ref());
    let reason = waiting.and_then(|waiting| waiting.reason.as_deref());
    let reason = reason.filter(|reason| !STARTING.contains(reason));
    let reason = reason.or_else(|| keeps_crashing(container).then_some(CRASHES))?;
    let mut message = format!("container {}", container.name);
    if reason == CRASHES {
        // The kubelet's message has a time that changes with each attempt.
        message.push_str(" exits soon after each start");
    } else if let Some(detail) = waiting.and_then(|waiting| waiting.message.as_ref()) {
        message = format!("{message}: {detail}");
    }
    if let Some(last) = last_end(container) {
        let how = last.reason.as_deref().unwrap_or("ended");
        message = format!("{message} (last: {how}, exit code {})", last.exit_code);
        if let Some(words) = last.message.as_deref().filter(|words| !words.is_empty()) {
            message = format!("{message}: {words}");
        }
    }
    Some(failure(reason, Some(&message)))
}

fn last_end(container: &ContainerStatus) -> Option<&ContainerStateTerminated> {
    let mut states = [&container.state, &container.last_state].into_iter().flatten();
    states.find_map(|state| state.terminated.as_ref())
}

/// Whether a container crashes repeatedly, though it runs at the moment or has just ended.
fn keeps_crashing(container: &ContainerStatus) -> bool {
    let end = container.state.as_ref().and_then(|state| state.terminated.as_ref());
    let has_completed = end.is_some_and(|end| end.exit_code == 0);
    let Some(last) = last_end(container).filter(|_| !has_completed) else { return false };
    let ran_ms = unix_ms(last.finished_at.as_ref()) - unix_ms(last.started_at.as_ref());
    container.restart_count >= 2 && container.started != Some(true) && ran_ms < FORGOTTEN_MS
}

/// A failure with a message of bounded length.
pub(super) fn failure(reason: &str, message: Option<&str>) -> FailureReason {
    let mut message = message.unwrap_or(reason).trim().to_owned();
    if message.len() > MESSAGE_BYTES_MAX {
        message.truncate(message.floor_char_boundary(MESSAGE_BYTES_MAX));
        message.push('…');
    }
    FailureReason { reason: reason.to_owned(), message }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn observed(status: &Value) -> ObservedPod {
        let object = json!({
            "metadata": {
                "name": "ledger-peers-12",
                "namespace": "a",
                "uid": "u",
                "creationTimestamp": "2026-01-01T00:00:01Z",
                "labels": {"sorcha.org/pool": "peers", "controller-revision-hash": "r1"},
            },
            "spec": {"containers": [{"name": "peer", "image": "x"}]},
            "status": status,
        });
        let seen = pod(&serde_json::from_value(object).expect("a pod")).expect("it has a pool");
        assert_eq!((&*seen.pool, seen.ordinal), ("peers", 12));
        seen.pod
    }

    fn reason(status: &Value) -> Option<String> {
        observed(status).trouble.map(|trouble| trouble.reason)
    }

    #[test]
    fn a_ready_pod_is_read() {
        let pod = observed(&json!({
            "podIP": "10.0.0.7",
            "conditions": [{"type": "Ready", "status": "True"}],
            "containerStatuses": [{"name": "peer", "state": {"running": {}}, "restartCount": 1}],
        }));
        assert!(pod.is_ready && !pod.is_terminating && pod.trouble.is_none());
        assert_eq!(pod.created_unix_ms, 1_767_225_601_000);
        assert!(pod.has_started);
        assert_eq!(pod.image.as_deref(), Some("x"));
        assert_eq!(pod.address, Some([10, 0, 0, 7].into()));
        assert_eq!(pod.revision.as_deref(), Some("r1"));
    }

    #[test]
    fn a_peer_is_ready_beside_a_failing_application_but_not_on_a_lost_node() {
        let status = |reason: Option<&str>| {
            json!({
                "conditions": [{"type": "Ready", "status": "False", "reason": reason}],
                "initContainerStatuses": [{"name": "peer", "ready": true, "state": {"running": {}}}],
                "containerStatuses": [{
                    "name": "shop",
                    "state": {"waiting": {"reason": "CrashLoopBackOff"}},
                    "lastState": {"terminated": {"reason": "OOMKilled", "exitCode": 137}},
                }],
            })
        };
        let pod = observed(&status(Some("ContainersNotReady")));
        assert!(pod.is_ready && pod.trouble.is_none());
        assert_eq!(pod.culprit, Some(FaultyContainer { name: "shop".to_owned(), is_out_of_memory: true }));
        assert!(!pod.is_node_silent);
        let lost = observed(&status(None));
        assert!(!lost.is_ready && lost.is_node_silent);
    }

    #[test]
    fn whether_a_peer_has_served_is_known_from_its_container() {
        let served = |container: &str| {
            let container: Value = serde_json::from_str(container).expect("JSON");
            let pod = observed(&json!({"containerStatuses": [container]}));
            (pod.is_running, pod.has_started, pod.has_served)
        };
        // The peer is waiting for its certificate.
        assert_eq!(
            served(r#"{"name": "peer", "started": false, "state": {"running": {}}}"#),
            (true, true, false)
        );
        assert_eq!(
            served(r#"{"name": "peer", "started": true, "state": {"running": {}}}"#),
            (true, true, true)
        );
        assert_eq!(
            served(
                r#"{"name": "peer", "started": false, "restartCount": 1, "state": {"waiting": {"reason": "CrashLoopBackOff"}}}"#
            ),
            (false, true, true),
            "the container before may have served"
        );
        assert_eq!(
            served(r#"{"name": "peer", "started": false, "state": {"waiting": {"reason": "ErrImagePull"}}}"#),
            (false, false, false)
        );
    }

    #[test]
    fn where_a_certificate_comes_from_is_read_from_the_volumes() {
        let delivery = |volume: Value| {
            let spec = json!({"volumes": [{"name": "config"}, volume], "containers": []});
            delivery(&serde_json::from_value(spec).expect("a spec"))
        };
        assert_eq!(delivery(json!({"name": "tls", "secret": {"secretName": "a"}})), Some(Delivery::Secret));
        assert_eq!(delivery(json!({"name": "tls", "projected": {"sources": []}})), Some(Delivery::Enrol));
        assert_eq!(delivery(json!({"name": "tls", "emptyDir": {}})), None);
    }

    #[test]
    fn the_cause_of_a_pod_that_does_not_start_is_named() {
        let waiting = |reason| json!({"containerStatuses": [{"name": "peer", "state": {"waiting": {"reason": reason, "message": "m"}}}]});
        assert_eq!(reason(&waiting("ContainerCreating")), None);
        assert_eq!(reason(&waiting("ErrImageNeverPull")).as_deref(), Some("ErrImageNeverPull"));
        let unscheduled = json!({"conditions": [{"type": "PodScheduled", "status": "False", "reason": "Unschedulable", "message": "0/1 nodes"}]});
        assert_eq!(reason(&unscheduled).as_deref(), Some("Unschedulable"));
        assert_eq!(reason(&json!({"phase": "Failed", "reason": "Evicted"})).as_deref(), Some("Evicted"));
    }

    #[test]
    fn a_crash_loop_is_reported_with_its_termination_message_also_between_crashes() {
        let trouble_of = |started: bool, restarts: u32, state: &Value, last: &Value| {
            let container = json!({"name": "peer", "started": started, "restartCount": restarts, "state": state, "lastState": last});
            observed(&json!({"containerStatuses": [container]})).trouble
        };
        let end = |minutes: u32| {
            json!({"terminated": {
                "reason": "Error", "exitCode": 2, "message": "error: no certificate",
                "startedAt": "2026-01-01T00:00:00Z", "finishedAt": format!("2026-01-01T00:{minutes:02}:01Z"),
            }})
        };
        let waits = json!({"waiting": {"reason": "CrashLoopBackOff", "message": "back-off 40s"}});
        let runs = json!({"running": {}});
        let crashes = trouble_of(false, 4, &waits, &end(0)).expect("it crashes");
        assert_eq!(crashes.reason, "CrashLoopBackOff");
        assert_eq!(
            crashes.message,
            "container peer exits soon after each start (last: Error, exit code 2): error: no certificate"
        );
        assert_eq!(trouble_of(false, 5, &runs, &end(0)).as_ref(), Some(&crashes), "it runs for a moment");
        assert_eq!(trouble_of(false, 5, &end(0), &end(0)).as_ref(), Some(&crashes), "it has just ended");
        assert_eq!(trouble_of(true, 5, &runs, &end(0)), None, "it serves");
        assert_eq!(trouble_of(false, 1, &runs, &end(0)), None, "it has crashed once");
        assert_eq!(trouble_of(false, 5, &runs, &end(20)), None, "it has run for long");
        let done = json!({"terminated": {"reason": "Completed", "exitCode": 0}});
        assert_eq!(trouble_of(false, 3, &done, &end(0)), None, "a container that prepares the pod is done");
    }

    #[test]
    fn a_long_message_is_cut_at_a_character() {
        let trouble = failure("R", Some(&"ä".repeat(MESSAGE_BYTES_MAX)));
        assert!(trouble.message.len() <= MESSAGE_BYTES_MAX + '…'.len_utf8());
        assert!(trouble.message.ends_with("ä…"));
    }
}
