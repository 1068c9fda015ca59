//! Builds the pod template for a pool. It meets the `restricted` Pod Security standard.
//!
//! A peer's certificate is either mounted from a Secret, or the peer gets it by enrolment, with its pod's
//! service-account token as proof.

use serde_json::{Value, json};
use sorcha_crds::{Delivery, Pool, Quantities, Resources, Size, Spread, SpreadRule};

use super::{merge, trust_bundle, without_empty};
use crate::applications;
use crate::model::common_metadata::CommonMetadata;
use crate::model::delivery;
use crate::model::network::{Validated, grace_seconds};
use crate::model::nodes::{LABEL_HOSTNAME, LABEL_ZONE};
use crate::model::observed::ObservedNetwork;
use crate::names::{
    self, ANNOTATION_CONFIG, APPLICATIONS_VOLUME, CONTAINER, ORDINAL_VARIABLE, PORT_ADMIN, PORT_APPLICATIONS,
    PORT_PEER,
};
use crate::version::Version;

/// Default CPU request of a peer (a guess).
const CPU_REQUEST: &str = "50m";
/// Default memory request of a peer: twice the 64 MiB target for a peer in a network of 1,000 (a guess).
const MEMORY_REQUEST: &str = "128Mi";
const CONFIG_DIRECTORY: &str = "/etc/sorcha";
pub(super) const STATE_DIRECTORY: &str = "/var/lib/sorcha";
/// Mount path of the certificates, or of what a peer needs to enrol.
pub(super) const TLS_DIRECTORY: &str = "/run/sorcha/tls";
/// Folder of the certificates of a peer that enrols itself: on its volume, so that it can start without the
/// operator.
pub(super) const OWN_TLS_DIRECTORY: &str = "/var/lib/sorcha/tls";
pub(super) const PROXY_DIRECTORY: &str = "/run/sorcha/proxy";
pub(super) const APPLICATIONS_DIRECTORY: &str = "/run/sorcha/applications";
/// Validity of a pod's enrolment token, in seconds. The kubelet replaces it after 80 % of that.
const TOKEN_SECONDS: u32 = 3600;
/// Audience of that token, as in `sorcha_pki::enrolment::AUDIENCE`.
const AUDIENCE: &str = "sorcha-enrol";
/// File mode of mounted keys, tokens and passwords: readable only by the peer's user and group.
pub(super) const SECRET_MODE: u32 = 0o440;
/// Label that the kubelet puts on its node.
const LABEL_ARCHITECTURE: &str = "kubernetes.io/arch";

/// User and group id of the peer: the non-root user of distroless images. Not set in clusters that assign
/// ids, because they refuse any other id.
const USER: u32 = 65_532;
/// Failure threshold of the startup probe, which runs every two seconds while the peer opens its store: a
/// week. A repair or migration that is killed begins again, so the limit must not end one; a peer that fails
/// to start exits by itself.
const STARTUP_FAILURES_MAX: u32 = 302_400;

/// The template for peers of this image with the configuration file of this hash.
pub(crate) fn build(
    network: &Validated,
    observed: &ObservedNetwork,
    pool: &Pool,
    image: &str,
    config_hash: &str,
) -> Value {
    let (node_selector, affinity) = choose_nodes(observed, pool);
    let template = without_empty(json!({
        "metadata": {
            "labels": names::pool_labels(&network.name, &pool.name),
            "annotations": {ANNOTATION_CONFIG: config_hash},
        },
        "spec": {
            "serviceAccountName": network.name,
            "automountServiceAccountToken": false,
            "enableServiceLinks": false,
            "terminationGracePeriodSeconds": grace_seconds(&network.spec),
            "securityContext": pod_security(observed),
            "containers": [container(network, observed, pool, image)],
            "volumes": volumes(network, observed, pool),
            "nodeSelector": node_selector,
            "affinity": affinity,
            "tolerations": pool.placement.tolerations,
            "priorityClassName": pool.placement.priority_class_name,
            "topologySpreadConstraints": spread(network, pool),
        },
    }));
    let template = CommonMetadata::of(network).add_to(template);
    match &pool.pod_template {
        Some(additions) => merge::merge_pod_template(template, &additions.0),
        None => template,
    }
}

/// The `securityContext` of a pod, with nulls for fields that it leaves out.
pub(super) fn pod_security(observed: &ObservedNetwork) -> Value {
    let id = (!observed.assigns_ids).then_some(USER);
    json!({
        "runAsNonRoot": true,
        "runAsUser": id,
        "runAsGroup": id,
        "fsGroup": id,
        "fsGroupChangePolicy": "OnRootMismatch",
        "seccompProfile": {"type": "RuntimeDefault"},
    })
}

pub(super) fn container_security() -> Value {
    json!({
        "allowPrivilegeEscalation": false,
        "readOnlyRootFilesystem": true,
        "capabilities": {"drop": ["ALL"]},
    })
}

pub(crate) fn image_of(template: &Value) -> Option<&str> {
    container_of(template)?["image"].as_str()
}

pub(super) fn container_of(template: &Value) -> Option<&Value> {
    let lists = ["containers", "initContainers"].map(|kind| template["spec"][kind].as_array());
    let mut containers = lists.into_iter().flatten().flatten();
    containers.find(|container| container["name"] == CONTAINER)
}

fn container(network: &Validated, observed: &ObservedNetwork, pool: &Pool, image: &str) -> Value {
    let mut mounts = vec![
        json!({"name": "config", "mountPath": CONFIG_DIRECTORY, "readOnly": true}),
        json!({"name": "tls", "mountPath": TLS_DIRECTORY, "readOnly": true}),
        json!({"name": "state", "mountPath": STATE_DIRECTORY}),
    ];
    if network.spec.proxy.credentials_secret.is_some() {
        mounts.push(json!({"name": "proxy", "mountPath": PROXY_DIRECTORY, "readOnly": true}));
    }
    let port = |name: &str, number: u16| json!({"name": name, "containerPort": number, "protocol": "TCP"});
    let mut ports = vec![port("peer", PORT_PEER), port("admin", PORT_ADMIN)];
    let mut readiness_seconds = 5;
    if applications::has_port(&network.spec, &pool.name) {
        mounts.push(
            json!({"name": APPLICATIONS_VOLUME, "mountPath": APPLICATIONS_DIRECTORY, "readOnly": true}),
        );
        ports.push(port("applications", PORT_APPLICATIONS));
        // Readiness decides which peers the Service offers to a client that has lost its own.
        readiness_seconds = 2;
    }
    json!({
        "name": CONTAINER,
        "image": image,
        "args": ["run"],
        "env": environment(network, observed, pool, image),
        "ports": ports,
        "startupProbe": probe("/healthz", 2, STARTUP_FAILURES_MAX),
        "livenessProbe": probe("/healthz", 10, 3),
        "readinessProbe": probe("/readyz", readiness_seconds, 2),
        "resources": resources(pool.resources.as_ref()),
        "securityContext": container_security(),
        "volumeMounts": mounts,
    })
}

fn probe(path: &str, period_seconds: u32, failures_max: u32) -> Value {
    json!({
        "httpGet": {"path": path, "port": "admin"},
        "periodSeconds": period_seconds,
        "failureThreshold": failures_max,
        "timeoutSeconds": 2,
    })
}

/// Variables that differ from pod to pod: the name, the addresses that contain it, the zone and the node.
fn environment(network: &Validated, observed: &ObservedNetwork, pool: &Pool, image: &str) -> Vec<Value> {
    let of_pod =
        |name: &str, field: &str| json!({"name": name, "valueFrom": {"fieldRef": {"fieldPath": field}}});
    let host = names::host("$(SORCHA_NAME)", &network.name, &pool.name, &observed.namespace);
    let mut advertise = format!("{host}:{PORT_PEER}");
    let mut variables = vec![of_pod("SORCHA_NAME", "metadata.name")];
    if let Some(address) = pool.expose.as_ref().and_then(|expose| expose.address.as_ref()) {
        variables.push(of_pod(ORDINAL_VARIABLE, "metadata.labels['apps.kubernetes.io/pod-index']"));
        let outside = address.replace("{ordinal}", &format!("$({ORDINAL_VARIABLE})"));
        advertise = format!("{advertise},{outside}");
    }
    variables.push(json!({"name": "SORCHA_ADVERTISE", "value": advertise}));
    // Kubernetes copies the label from the node since 1.35 (KEP-4742). Without it the variable is empty.
    variables.push(of_pod("SORCHA_ZONE", &format!("metadata.labels['{LABEL_ZONE}']")));
    // A peer of 0.4 takes the variable for a misspelling, and reports it as a problem.
    if Version::from_image(image) != Some(Version::OLDEST_SUPPORTED) {
        variables.push(of_pod("SORCHA_NODE", "spec.nodeName"));
    }
    variables
}

/// Node selector and affinity. They keep peers on nodes whose processor architecture their image supports,
/// unless the manifest names an architecture. A node selector cannot express several.
fn choose_nodes(observed: &ObservedNetwork, pool: &Pool) -> (Value, Value) {
    let mut node_selector = json!(pool.placement.node_selector);
    if node_selector.get(LABEL_ARCHITECTURE).is_some() {
        return (node_selector, Value::Null);
    }
    match observed.architectures.as_slice() {
        [] => (node_selector, Value::Null),
        [only] => {
            node_selector[LABEL_ARCHITECTURE] = only.as_str().into();
            (node_selector, Value::Null)
        }
        several => {
            let is_one = json!({"key": LABEL_ARCHITECTURE, "operator": "In", "values": several});
            let terms = json!({"nodeSelectorTerms": [{"matchExpressions": [is_one]}]});
            let affinity = json!({"requiredDuringSchedulingIgnoredDuringExecution": terms});
            (node_selector, json!({"nodeAffinity": affinity}))
        }
    }
}

/// Topology spread constraints over nodes and zones, counted within the pool.
fn spread(network: &Validated, pool: &Pool) -> Vec<Value> {
    let Spread { nodes, zones } = &pool.placement.spread;
    let rules = [(LABEL_HOSTNAME, nodes), (LABEL_ZONE, zones)];
    let constraints = rules.into_iter().filter_map(|(topology_key, rule)| {
        let when_unsatisfiable = match rule {
            SpreadRule::Preferred => "ScheduleAnyway",
            SpreadRule::Required => "DoNotSchedule",
            SpreadRule::None => return None,
        };
        Some(json!({
            "topologyKey": topology_key,
            "maxSkew": 1,
            "whenUnsatisfiable": when_unsatisfiable,
            // Otherwise a tainted node, such as a control plane, counts as an empty one, and pods stay
            // pending.
            "nodeTaintsPolicy": (*rule == SpreadRule::Required).then_some("Honor"),
            "labelSelector": {"matchLabels": names::pool_selector(&network.name, &pool.name)},
        }))
    });
    constraints.collect()
}

fn volumes(network: &Validated, observed: &ObservedNetwork, pool: &Pool) -> Vec<Value> {
    let of_secret = |name: &str, secret: &str| json!({"name": name, "secret": {"secretName": secret, "defaultMode": SECRET_MODE}});
    let tls = match delivery::of(network, observed) {
        Delivery::Secret => of_secret("tls", &names::tls_secret(&network.name, &pool.name)),
        Delivery::Enrol => enrolment_volume(&network.name),
    };
    let config = json!({"name": "config", "configMap": {"name": names::pool(&network.name, &pool.name)}});
    let proxy = network.spec.proxy.credentials_secret.as_ref().map(|secret| of_secret("proxy", secret));
    let applications = applications::has_port(&network.spec, &pool.name)
        .then(|| of_secret(APPLICATIONS_VOLUME, &names::application_service(&network.name, &pool.name)));
    [config, tls].into_iter().chain(proxy).chain(applications).collect()
}

/// Everything that a peer needs to enrol: a token of its identity, the server's address, and the roots to
/// trust.
fn enrolment_volume(network: &str) -> Value {
    let token = json!({"audience": AUDIENCE, "expirationSeconds": TOKEN_SECONDS, "path": "token"});
    let trust = json!({
        "name": names::trust_bundle(network),
        "items": [
            {"key": trust_bundle::PEERS, "path": "ca.crt"},
            {"key": trust_bundle::RETIRED, "path": "retired.crt"},
            {"key": trust_bundle::ENROLMENT, "path": "enrolment"},
        ],
    });
    let sources = json!([{"serviceAccountToken": token}, {"configMap": trust}]);
    json!({"name": "tls", "projected": {"defaultMode": SECRET_MODE, "sources": sources}})
}

/// The container's resources. A request that the manifest omits gets the default, or the limit if that is
/// lower.
pub(super) fn resources(given: Option<&Resources>) -> Value {
    let given = given.cloned().unwrap_or_default();
    let limits = given.limits.unwrap_or_default();
    let least = |default: &str, limit: Option<&Size>| {
        let default = Size::new(default);
        limit.filter(|limit| limit.thousandths() < default.thousandths()).cloned().unwrap_or(default)
    };
    let requests = given.requests.unwrap_or_default();
    let requests = Quantities {
        cpu: requests.cpu.or_else(|| Some(least(CPU_REQUEST, limits.cpu.as_ref()))),
        memory: requests.memory.or_else(|| Some(least(MEMORY_REQUEST, limits.memory.as_ref()))),
        ephemeral_storage: requests.ephemeral_storage,
    };
    json!({"requests": requests, "limits": limits})
}
