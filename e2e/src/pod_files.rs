//! The files that a kubelet mounts into a pod, written for a peer that runs as a local process.

use std::net::Ipv4Addr;
use std::path::Path;

use anyhow::Context as _;
use base64::Engine as _;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use crate::rest::{Rest, path};

/// Writes or updates the files of a pod's ConfigMaps, Secrets and service account token in `at`. `get` reads
/// an object by its resource and name.
pub(crate) fn write(
    rest: &Rest,
    get: impl Fn(&'static str, &str) -> anyhow::Result<Option<Value>>,
    at: &Path,
    pod: &Value,
) -> anyhow::Result<()> {
    let namespace = pod["metadata"]["namespace"].as_str().context("a pod has a namespace")?;
    for volume in pod["spec"]["volumes"].as_array().into_iter().flatten() {
        let folder = at.join(text(&volume["name"]));
        let parts = match volume["projected"]["sources"].as_array() {
            Some(sources) => sources.as_slice(),
            None => std::slice::from_ref(volume),
        };
        for part in parts {
            let wanted = &part["serviceAccountToken"];
            if wanted.is_object() {
                // A recreated pod reuses this folder, unlike in a cluster, so the marker ties the token to
                // the pod's UID.
                let marker = folder.join(format!("token-of-{}", text(&pod["metadata"]["uid"])));
                if !marker.exists() {
                    let token = token(rest, namespace, pod, wanted)?;
                    put(&folder.join(text(&wanted["path"])), token.into_bytes())?;
                    put(&marker, Vec::new())?;
                }
                continue;
            }
            let names = [&part["configMap"]["name"], &part["secret"]["secretName"]];
            let (resource, object) = match names {
                [Value::String(name), _] => ("configmaps", name),
                [_, Value::String(name)] => ("secrets", name),
                _ => continue,
            };
            let held = get(resource, object)?;
            let held = held.with_context(|| format!("{resource} {object} is not there yet"))?;
            let items = part["configMap"]["items"].as_array();
            for (key, content) in held["data"].as_object().into_iter().flatten() {
                let item = items.map(|items| items.iter().find(|item| item["key"] == key.as_str()));
                let name = match item {
                    None => key.clone(),
                    Some(Some(item)) => text(&item["path"]),
                    Some(None) => continue,
                };
                let content = match resource {
                    "secrets" => base64::engine::general_purpose::STANDARD.decode(text(content))?,
                    _ if name == "partners" || name == "vacant" => {
                        resolve_pods(namespace, &text(content)).into_bytes()
                    }
                    _ => text(content).into_bytes(),
                };
                put(&folder.join(name), content)?;
            }
        }
    }
    Ok(())
}

/// The address of a pod, derived from its namespace and name so that no DNS is needed.
pub fn address_of(namespace: &str, pod: &str) -> Ipv4Addr {
    let hash = Sha256::digest(format!("{namespace}/{pod}"));
    // 127.0.0.x and 127.255.x.x are reserved for other uses.
    Ipv4Addr::new(127, 1 + hash[0] % 250, hash[1], 1 + hash[2] % 250)
}

/// Replaces names such as `<peer>.<pool>.<namespace>.svc:7450` by pod addresses.
fn resolve_pods(namespace: &str, file: &str) -> String {
    let suffix = format!(".{namespace}.svc:7450");
    let resolve = |word: &str| match word.strip_suffix(&suffix).and_then(|host| host.split_once('.')) {
        Some((pod, _)) => format!("{}:7450", address_of(namespace, pod)),
        None => word.to_owned(),
    };
    file.lines().map(|line| line.split(' ').map(resolve).collect::<Vec<_>>().join(" ") + "\n").collect()
}

/// Requests a pod-bound token, as a kubelet does. It is not renewed: tests finish before it expires.
fn token(rest: &Rest, namespace: &str, pod: &Value, wanted: &Value) -> anyhow::Result<String> {
    let metadata = &pod["metadata"];
    let bound = json!({
        "apiVersion": "v1", "kind": "Pod", "name": metadata["name"], "uid": metadata["uid"],
    });
    let asked = json!({
        "apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest",
        "spec": {
            "audiences": [wanted["audience"]], "expirationSeconds": wanted["expirationSeconds"],
            "boundObjectRef": bound,
        },
    });
    let account = format!("{}/token", text(&pod["spec"]["serviceAccountName"]));
    let given = rest.create(&path("serviceaccounts", namespace, &account), &asked)?.ok()?;
    Ok(text(&given["status"]["token"]))
}

/// Replaces a file atomically if its content differs.
fn put(file: &Path, content: Vec<u8>) -> anyhow::Result<()> {
    if std::fs::read(file).ok().as_ref() == Some(&content) {
        return Ok(());
    }
    std::fs::create_dir_all(file.parent().context("it lies in a folder")?)?;
    let aside = file.with_extension("new");
    std::fs::write(&aside, content)?;
    Ok(std::fs::rename(aside, file)?)
}

/// The value as a string; empty if it is not a string.
pub(crate) fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}
