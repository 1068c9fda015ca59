//! Builds the Deployment of a backup's writer, which copies what one peer, the source, holds to a bucket or a volume.
//!
//! No NetworkPolicy of the network selects its pod, and the peers' TLS port is open to all, so it reaches both the source and the bucket.

use serde_json::{Value, json};
use sorcha_crds::Restore;
use sorcha_text::{format_time, parse_time};

use super::pod_template::{self, SECRET_MODE, TLS_DIRECTORY};
use super::{metadata, without_empty};
use crate::model::backup::{CLAIM_DIRECTORY, WantedBackup};
use crate::model::network::Validated;
use crate::model::observed::ObservedNetwork;
use crate::names::{self, ANNOTATION_ROOTS, PORT_PEER};
use crate::sha256;

/// Mount path of `credentialsSecret`.
const CREDENTIALS_DIRECTORY: &str = "/run/sorcha/credentials";
/// A pod counts as available after this many seconds, by when its first report has replaced that of the previous pod (a guess).
const READY_SECONDS: u32 = 2;

/// The Deployment. `peer_template` is the pod template of the source's pool, whose image and nodes the writer shares.
pub(crate) fn deployment(
    network: &Validated,
    observed: &ObservedNetwork,
    backup: &WantedBackup<'_>,
    peer_template: &Value,
) -> Value {
    let (spec, peer_pod) = (backup.spec, &peer_template["spec"]);
    let peer_container = pod_template::container_of(peer_template).unwrap_or(&Value::Null);
    let (volumes, mounts) = volumes_and_mounts(network, backup);
    // The kubelet replaces `$(NAME)` in arguments, and `$$` by `$`.
    let args: Vec<String> =
        arguments(network, observed, backup).iter().map(|it| it.replace('$', "$$")).collect();
    // The kubelet takes a minute to update a mounted Secret, and a rotation may be faster. A new pod has it at once.
    let roots = observed.authority.root.usable().map(|root| sha256(&root.bundle));
    let template = without_empty(json!({
        "metadata": {"labels": names::backup_labels(&network.name), "annotations": {ANNOTATION_ROOTS: roots}},
        "spec": {
            "serviceAccountName": spec.service_account_name.as_ref().unwrap_or(&network.name),
            "automountServiceAccountToken": false,
            "enableServiceLinks": false,
            "securityContext": pod_template::pod_security(observed),
            "containers": [{
                "name": "backup",
                "image": peer_container["image"],
                "imagePullPolicy": peer_container["imagePullPolicy"],
                "args": args,
                "resources": pod_template::resources(spec.resources.as_ref()),
                "securityContext": pod_template::container_security(),
                "terminationMessagePolicy": "FallbackToLogsOnError",
                "volumeMounts": mounts,
            }],
            "volumes": volumes,
            "imagePullSecrets": peer_pod["imagePullSecrets"],
            "nodeSelector": peer_pod["nodeSelector"],
            "affinity": {"nodeAffinity": peer_pod["affinity"]["nodeAffinity"]},
            "tolerations": peer_pod["tolerations"],
            "priorityClassName": peer_pod["priorityClassName"],
        },
    }));
    let mut metadata = metadata(&names::backup(&network.name), network, observed);
    metadata["labels"] = json!(names::backup_labels(&network.name));
    json!({
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": metadata,
        "spec": {
            "replicas": u32::from(backup.has_source()),
            "strategy": {"type": "Recreate"},
            "minReadySeconds": READY_SECONDS,
            "revisionHistoryLimit": 0,
            "selector": {"matchLabels": names::backup_selector(&network.name)},
            "template": template,
        },
    })
}

fn volumes_and_mounts(network: &Validated, backup: &WantedBackup<'_>) -> (Vec<Value>, Vec<Value>) {
    let tls = json!({"secretName": names::backup_secret(&network.name), "defaultMode": SECRET_MODE});
    let mut volumes = vec![json!({"name": "tls", "secret": tls})];
    let mut mounts = vec![json!({"name": "tls", "mountPath": TLS_DIRECTORY, "readOnly": true})];
    if let Some(secret) = &backup.spec.credentials_secret {
        // Optional, so that the writer starts without it and reports what it lacks.
        let secret = json!({"secretName": secret, "defaultMode": SECRET_MODE, "optional": true});
        volumes.push(json!({"name": "credentials", "secret": secret}));
        mounts.push(json!({"name": "credentials", "mountPath": CREDENTIALS_DIRECTORY, "readOnly": true}));
    }
    if let Some(claim) = &backup.spec.claim_name {
        volumes.push(json!({"name": "backup", "persistentVolumeClaim": {"claimName": claim}}));
        mounts.push(json!({"name": "backup", "mountPath": CLAIM_DIRECTORY}));
    }
    (volumes, mounts)
}

fn arguments(network: &Validated, observed: &ObservedNetwork, backup: &WantedBackup<'_>) -> Vec<String> {
    let spec = backup.spec;
    let peer_port = |pool: &str, ordinal: u32| {
        let peer = names::peer(&network.name, pool, ordinal);
        let host = names::host(&peer, &network.name, pool, &observed.namespace);
        format!("--peer-port={peer}={host}:{PORT_PEER}")
    };
    let source = (backup.pool.name.as_str(), backup.ordinal);
    let mut args = Vec::from(["backup", "write", backup.location.as_str(), "--follow"].map(str::to_owned));
    args.extend([format!("--every={}", spec.every), format!("--erasure-delay={}", spec.erasure_delay)]);
    args.extend(spec.retention.as_ref().map(|retention| format!("--retention={retention}")));
    args.extend(spec.credentials_secret.as_ref().map(|_| format!("--credentials={CREDENTIALS_DIRECTORY}")));
    args.extend([format!("--certificates={TLS_DIRECTORY}"), peer_port(source.0, source.1)]);
    let Some(restore) = &spec.restore else { return args };
    let Restore { trust_roots: _, until, registers, include_expired, ignore_revocations, cursors } = restore;
    if *include_expired {
        // Each peer refuses what it has once expired until it is told otherwise.
        let others = network.wanted_peers().filter(|peer| *peer != source);
        args.extend(others.map(|(pool, ordinal)| peer_port(pool, ordinal)));
    }
    args.push("--restore".to_owned());
    args.extend(backup.trust_roots().iter().map(|fingerprint| format!("--trust-root={fingerprint}")));
    args.extend(registers.iter().map(|name| format!("--register={name}")));
    let until = until.as_deref().and_then(|text| parse_time(text).ok());
    args.extend(until.map(|unix_ms| format!("--until={}", format_time(unix_ms))));
    let flags = [
        ("--include-expired", *include_expired),
        ("--ignore-revocations", *ignore_revocations),
        ("--no-cursors", !cursors),
    ];
    args.extend(flags.into_iter().filter(|(_, is_set)| *is_set).map(|(flag, _)| flag.to_owned()));
    args
}
