//! `bundle`: collects the state of a network and its peers in an archive, without fields in which people may
//! store secrets, such as environment variables and annotations.

use k8s_openapi::api::core::v1::Event;
use kube::api::ListParams;
use kube::{Api, ResourceExt as _};
use serde::Serialize;
use serde_json::{Value, json};
use sorcha_cli::{Console, Failure};
use sorcha_client::bundle::{self, Archive, BundleArgs};
use sorcha_operator_plan::names;

use super::PROGRAM;
use super::cluster::{Cluster, Network, status_of};

pub(super) async fn bundle(
    cluster: &Cluster,
    args: &BundleArgs,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let network = cluster.network().await?;
    let peers = cluster.all_peers().await?;
    let mut archive = Archive::create(args)?;
    archive.add("about.txt", &bundle::about(PROGRAM, env!("CARGO_PKG_VERSION")))?;
    let version = cluster.call("asking for the version", cluster.client.apiserver_version()).await?;
    archive.add("kubernetes.txt", format!("{}\n", version.git_version).as_bytes())?;
    archive.add("network.yaml", &yaml(&without_secrets(&network))?)?;
    let pods = cluster.pods();
    for (peer, _) in &peers {
        // The pod may have been deleted meanwhile.
        if let Some(pod) = cluster.call("reading a pod", pods.get_opt(peer)).await? {
            let summary = json!({ "name": peer, "nodeName": pod.spec.and_then(|spec| spec.node_name), "status": pod.status });
            archive.add(&format!("{peer}/pod.yaml"), &yaml(&summary)?)?;
        }
    }
    archive.add("events.txt", events(cluster, &network).await?.as_bytes())?;
    for (peer, connection) in &peers {
        bundle::collect(&mut archive, peer, None, connection.timeout_or_default(), || connection.admin())
            .await?;
    }
    archive.end(console)
}

fn yaml(value: &impl Serialize) -> Result<Vec<u8>, Failure> {
    let text = serde_saphyr::to_string(value);
    text.map(String::into_bytes)
        .map_err(|error| Failure::Failed(format!("an object cannot be written as YAML: {error}")))
}

/// The stored manifest without fields that may contain secrets.
fn without_secrets(network: &impl Serialize) -> Value {
    let mut network = serde_json::to_value(network).expect("our own kind is JSON");
    if let Some(metadata) = network["metadata"].as_object_mut() {
        metadata.remove("managedFields");
        if let Some(annotations) = metadata.get_mut("annotations").and_then(Value::as_object_mut) {
            annotations.retain(|key, _| key.starts_with("sorcha.org/"));
        }
    }
    hide(&mut network["spec"]);
    network
}

/// Removes values of environment variables, arguments and annotations, which may contain passwords, but keeps
/// their names.
fn hide(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            for (key, field) in fields {
                match key.as_str() {
                    "env" => field.as_array_mut().into_iter().flatten().for_each(|variable| {
                        if let Some(value) = variable.get_mut("value") {
                            *value = json!("(left out)");
                        }
                    }),
                    "args" | "command" | "annotations" | "httpHeaders" => *field = json!("(left out)"),
                    _ => hide(field),
                }
            }
        }
        Value::Array(items) => items.iter_mut().for_each(hide),
        _ => {}
    }
}

/// Whether `object` is the name of one of the network's objects. Events carry no labels, and may outlive
/// their object.
fn is_object_of(network: &str, pools: &[String], object: &str) -> bool {
    let authority = names::authority_secret(network);
    let (stem, suffix) = object.rsplit_once('-').unwrap_or_default();
    let is_of_pool = |pool: &String| {
        let is_of_peer = suffix.parse().is_ok_and(|ordinal| {
            object == names::peer(network, pool, ordinal) || object == names::claim(network, pool, ordinal)
        });
        is_of_peer || object == names::pool(network, pool) || object == names::tls_secret(network, pool)
    };
    object == network
        || object == names::trust_bundle(network)
        || object == authority
        // A CertificateRequest for the authority.
        || stem == authority
        || pools.iter().any(is_of_pool)
}

/// The Events of the network's objects, one per line.
async fn events(cluster: &Cluster, network: &Network) -> Result<String, Failure> {
    let name = network.name_any();
    let mut pools = vec![names::POOL.to_owned()];
    pools.extend(status_of(network).pools.into_iter().map(|pool| pool.name));
    let events: Api<Event> = cluster.api();
    let mut found = cluster.call("listing events", events.list(&ListParams::default())).await?.items;
    found.retain(|event| {
        event.involved_object.name.as_ref().is_some_and(|object| is_object_of(&name, &pools, object))
    });
    found.sort_by_key(|event| event.last_timestamp.as_ref().map(|time| time.0));
    let line = |event: &Event| {
        let text = |text: &Option<String>| text.clone().unwrap_or_default();
        let at = event.last_timestamp.as_ref().map_or_default(|time| time.0.to_string());
        let object = &event.involved_object;
        format!(
            "{at}  {}  {} {}  {}: {}\n",
            text(&event.type_),
            text(&object.kind),
            text(&object.name),
            text(&event.reason),
            text(&event.message)
        )
    };
    Ok(found.iter().map(line).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_of_networks_with_similar_names_are_left_out() {
        let pools = ["peers".to_owned(), "edge".to_owned()];
        for own in ["net", "net-ca", "net-ca-1f2e", "net-peers", "net-edge-10", "state-net-peers-0"] {
            assert!(is_object_of("net", &pools, own), "{own}");
        }
        for other in ["network-2", "net-2", "net-2-peers-0", "subnet-peers-0", "state-net-2-peers-0"] {
            assert!(!is_object_of("net", &pools, other), "{other}");
        }
    }

    #[test]
    fn fields_that_may_hold_secrets_are_left_out() {
        let network = json!({
            "metadata": {
                "name": "a", "managedFields": [{}],
                "annotations": { "kubectl.kubernetes.io/last-applied-configuration": "hunter2", "sorcha.org/rotate-authority": "1" },
            },
            "spec": { "podTemplate": {
                "metadata": { "annotations": { "vault": "hunter2" } },
                "spec": { "containers": [{
                    "name": "app", "args": ["--password=hunter2"], "command": ["sh", "-c", "hunter2"],
                    "env": [{ "name": "PASSWORD", "value": "hunter2" }, { "name": "OTHER", "valueFrom": { "secretKeyRef": { "name": "s", "key": "k" } } }],
                    "livenessProbe": { "httpGet": { "httpHeaders": [{ "name": "Authorization", "value": "hunter2" }] } },
                }] },
            } },
        });
        let text = without_secrets(&network).to_string();
        assert!(!text.contains("hunter2"), "{text}");
        assert!(
            text.contains("PASSWORD") && text.contains("secretKeyRef") && text.contains("rotate-authority"),
            "{text}"
        );
    }
}
