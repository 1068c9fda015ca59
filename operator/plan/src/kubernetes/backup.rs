//! Builds the Deployment of a backup's writer, which copies what the source peer holds to a bucket or a
//! volume.
//!
//! No NetworkPolicy of the network selects its pod, and the peers' TLS port is open to all, so it reaches
//! both the source and the bucket.

use serde_json::{Value, json};
use sorcha_crds::Restore;
use sorcha_problems::Command;
use sorcha_text::{format_time, parse_time};

use super::pod_template::{self, SECRET_MODE, TLS_DIRECTORY};
use super::{metadata, without_empty};
use crate::model::backup::{BackupLocation, CLAIM_DIRECTORY, WantedBackup};
use crate::model::backup_source::{SourcePeer, SourceRecord};
use crate::model::backup_state::BackupState;
use crate::model::common_metadata::CommonMetadata;
use crate::model::network::Validated;
use crate::names::{self, ANNOTATION_BACKUP_SOURCE, ANNOTATION_ROOTS, LABEL_ENCRYPTED, PORT_PEER};
use crate::sha256;

/// The user's Secrets are mounted below this path, each in a directory with the name of its volume.
const SECRETS_DIRECTORY: &str = "/run/sorcha";
/// The entry of `keySecret` that has the keys.
const KEY_FILE: &str = "backup.key";
/// Begins the names of the options and volumes for `restore.from`.
const RESTORE_PREFIX: &str = "restore-";
/// Tells a network from a copy with the same names.
const INSTANCE_VARIABLE: &str = "SORCHA_BACKUP_NETWORK_INSTANCE";
/// A pod counts as available after this many seconds, by when its first report has replaced that of the
/// previous pod (a guess).
const READY_SECONDS: u32 = 2;

/// The Deployment. `peer_template` is the pod template of the source's pool, whose image and nodes the writer
/// shares.
pub(crate) fn deployment(
    state: &BackupState<'_>,
    source: &SourcePeer<'_>,
    record: Option<&SourceRecord>,
    peer_template: &Value,
) -> Value {
    let network = state.network;
    let observed = state.observed;
    let backup = &state.wanted;
    let spec = backup.spec;
    let peer_pod = &peer_template["spec"];
    let peer_container = pod_template::container_of(peer_template).unwrap_or(&Value::Null);
    let (volumes, mounts) = volumes_and_mounts(network, backup);
    // The kubelet replaces `$(NAME)` in arguments, and `$$` by `$`.
    let args: Vec<String> = arguments(state, source).iter().map(|it| it.replace('$', "$$")).collect();
    let variables = network.uid.as_ref().map(|uid| json!([{"name": INSTANCE_VARIABLE, "value": uid}]));
    // The kubelet takes a minute to update a mounted Secret, and a rotation may be faster. A new pod has it
    // at once.
    let roots = observed.authority.root.usable().map(|root| sha256(&root.bundle));
    let mut labels = names::backup_labels(&network.name);
    let mut selector = names::backup_selector(&network.name);
    // The label outlasts `keySecret`, because a selector is immutable.
    if spec.key_secret.is_some() || observed.backup.has_had_key {
        for map in [&mut labels, &mut selector] {
            map.insert(LABEL_ENCRYPTED.to_owned(), "true".to_owned());
        }
    }
    let template = without_empty(json!({
        "metadata": {"labels": labels, "annotations": {ANNOTATION_ROOTS: roots}},
        "spec": {
            "serviceAccountName": spec.service_account_name.as_ref().unwrap_or(&network.name),
            "automountServiceAccountToken": false,
            "enableServiceLinks": false,
            "securityContext": pod_template::pod_security(observed),
            "containers": [{
                "name": "backup",
                "image": choose_image(state, peer_container["image"].as_str()),
                "imagePullPolicy": peer_container["imagePullPolicy"],
                "args": args,
                "env": variables,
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
    if let Some(record) = record {
        metadata["annotations"] = json!({ANNOTATION_BACKUP_SOURCE: json!(record).to_string()});
    }
    // `Recreate` waits until the old pod has ended, which never happens if that pod has shared a dead node
    // with the old source.
    let strategy = if record.is_some_and(|record| record.has_moved) {
        json!({"type": "RollingUpdate", "rollingUpdate": {"maxSurge": 0, "maxUnavailable": 1}})
    } else {
        json!({"type": "Recreate"})
    };
    let common = CommonMetadata::of(network);
    common.add_to(json!({
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": metadata,
        "spec": {
            "replicas": u32::from(source.is_wanted()),
            "strategy": strategy,
            "minReadySeconds": READY_SECONDS,
            "revisionHistoryLimit": 0,
            "selector": {"matchLabels": selector},
            "template": common.add_to(template),
        },
    }))
}

/// The writer gets a new image only once a peer is ready with it, so that a mistyped image does not end the
/// backup.
fn choose_image<'a>(state: &BackupState<'a>, planned: Option<&'a str>) -> Option<&'a str> {
    let ready = state.pod.into_iter().chain(state.observed.pods()).filter(|pod| pod.is_ready);
    let proven: Vec<&str> = ready.filter_map(|pod| pod.image.as_deref()).collect();
    planned.filter(|image| proven.contains(image)).or(proven.first().copied()).or(planned)
}

fn volumes_and_mounts(network: &Validated, backup: &WantedBackup<'_>) -> (Vec<Value>, Vec<Value>) {
    let tls = json!({"secretName": names::backup_secret(&network.name), "defaultMode": SECRET_MODE});
    let mut volumes = vec![json!({"name": "tls", "secret": tls})];
    let mut mounts = vec![json!({"name": "tls", "mountPath": TLS_DIRECTORY, "readOnly": true})];
    let restore_from = backup.restore_from.iter().map(|location| (RESTORE_PREFIX, location));
    for (prefix, location) in [("", &backup.location)].into_iter().chain(restore_from) {
        for (content, secret) in [("credentials", location.credentials_secret), ("key", location.key_secret)]
        {
            let Some(secret) = secret else { continue };
            // Optional, so that the writer starts without it and reports what it lacks.
            let secret = json!({"secretName": secret, "defaultMode": SECRET_MODE, "optional": true});
            let name = format!("{prefix}{content}");
            volumes.push(json!({"name": name, "secret": secret}));
            mounts.push(
                json!({"name": name, "mountPath": format!("{SECRETS_DIRECTORY}/{name}"), "readOnly": true}),
            );
        }
    }
    if let Some(claim) = &backup.spec.claim_name {
        volumes.push(json!({"name": "backup", "persistentVolumeClaim": {"claimName": claim}}));
        mounts.push(json!({"name": "backup", "mountPath": CLAIM_DIRECTORY}));
    }
    (volumes, mounts)
}

/// The options that name a location's Secrets.
fn secret_options(prefix: &str, location: &BackupLocation<'_>) -> Vec<String> {
    let credentials = location
        .credentials_secret
        .map(|_| format!("--{prefix}credentials={SECRETS_DIRECTORY}/{prefix}credentials"));
    let key =
        location.key_secret.map(|_| format!("--{prefix}key-file={SECRETS_DIRECTORY}/{prefix}key/{KEY_FILE}"));
    credentials.into_iter().chain(key).collect()
}

/// The command line that runs `sorcha-peer backup <command>` on the backup, in the writer's pod.
pub(crate) fn exec_command(state: &BackupState<'_>, command: &str) -> Command {
    let deployment = format!("deployment/{}", names::backup(&state.network.name));
    let location = &state.wanted.location;
    let start = ["exec", &deployment, "--", "/sorcha-peer", "backup", command, &location.address];
    Command::kubectl(start.map(str::to_owned).into_iter().chain(secret_options("", location)))
}

fn arguments(state: &BackupState<'_>, source: &SourcePeer<'_>) -> Vec<String> {
    let network = state.network;
    let backup = &state.wanted;
    let spec = state.wanted.spec;
    let peer_port = |pool: &str, ordinal: u32| {
        let peer = names::peer(&network.name, pool, ordinal);
        let host = names::host(&peer, &network.name, pool, &state.observed.namespace);
        format!("--peer-port={peer}={host}:{PORT_PEER}")
    };
    let source = (source.pool.name.as_str(), source.ordinal);
    let mut args =
        Vec::from(["backup", "write", backup.location.address.as_str(), "--follow"].map(str::to_owned));
    args.extend([format!("--every={}", spec.every), format!("--erasure-delay={}", spec.erasure_delay)]);
    args.extend(
        spec.retention.as_ref().map(|retention| format!("--retention={}", retention.to_retention_text())),
    );
    args.extend(secret_options("", &backup.location));
    args.extend([format!("--certificates={TLS_DIRECTORY}"), peer_port(source.0, source.1)]);
    let Some(restore) = &spec.restore else { return args };
    let Restore { until, registers, include_expired, ignore_revocations, cursors, .. } = restore;
    if *include_expired || !network.spec.revoked.is_empty() {
        // Each peer refuses expired transactions and those of revoked peers, until the writer tells it
        // otherwise.
        let others = network.wanted_peers().filter(|peer| *peer != source);
        args.extend(others.map(|(pool, ordinal)| peer_port(pool, ordinal)));
    }
    args.push("--restore".to_owned());
    if let Some(from) = &backup.restore_from {
        args.push(format!("--restore-from={}", from.address));
        args.extend(secret_options(RESTORE_PREFIX, from));
    }
    args.extend(backup.trust_roots().iter().map(|fingerprint| format!("--trust-root={fingerprint}")));
    args.extend(registers.iter().map(|name| format!("--register={name}")));
    args.extend(restore.skip_series.iter().map(|name| format!("--skip-series={name}")));
    let until = until.as_deref().and_then(|text| parse_time(text).ok());
    args.extend(until.map(|unix_ms| format!("--until={}", format_time(unix_ms))));
    let flags = [
        ("--restore-only", backup.is_restore_only()),
        ("--include-copies", restore.include_copies),
        ("--include-expired", *include_expired),
        ("--ignore-revocations", *ignore_revocations),
        ("--no-cursors", !cursors),
    ];
    args.extend(flags.into_iter().filter(|(_, is_set)| *is_set).map(|(flag, _)| flag.to_owned()));
    args
}
