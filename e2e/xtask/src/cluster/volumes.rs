//! The volume provisioner of the one-node test cluster. It gives each claim a directory of the node, as a
//! `local` volume, so that the directory gets the owner that the pod asks for. It grows the volume with the
//! claim, and removes it with the claim.
//!
//! It watches claims through `kubectl`, exits when the API server does, and is restarted like the node's
//! other programs.

use std::process::Stdio;

use anyhow::{Context as _, Result, bail};
use serde_json::{Deserializer, Value, json};

use super::kubectl::Kubectl;
use super::layout::{Layout, NODE, STORAGE_CLASS};
use crate::shell::print_line;

/// Marks volumes that are made here.
const LABEL: &str = "sorcha.org/test-volume";

/// Follows claims until the API server closes the watch.
pub(super) fn run(layout: &Layout) -> Result<()> {
    let kubectl = Kubectl::of_node(layout);
    remove_orphans(layout, &kubectl)?;
    let mut watch = kubectl
        .command(&["get", "persistentvolumeclaims", "-A", "-o", "json", "--watch", "--output-watch-events"])
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .spawn()
        .context("kubectl does not start")?;
    let events = watch.stdout.take().context("its output is piped")?;
    for event in Deserializer::from_reader(events).into_iter::<Value>() {
        let event = event.context("kubectl writes no JSON")?;
        let claim = &event["object"];
        if claim["spec"]["storageClassName"] != STORAGE_CLASS {
            continue;
        }
        let outcome = match event["type"].as_str() {
            Some("ADDED" | "MODIFIED") => update(layout, &kubectl, claim),
            Some("DELETED") => remove(layout, &kubectl, &volume_name(claim)),
            _ => Ok(()),
        };
        if let Err(error) = outcome {
            print_line(&format!("volume of {}: {error:#}", claim["metadata"]["name"]));
        }
    }
    watch.wait()?;
    bail!("the watch of claims has ended")
}

fn volume_name(claim: &Value) -> String {
    format!("pv-{}", claim["metadata"]["uid"].as_str().unwrap_or_default())
}

/// Makes the volume of a claim, or grows it.
fn update(layout: &Layout, kubectl: &Kubectl, claim: &Value) -> Result<()> {
    let name = volume_name(claim);
    let metadata = &claim["metadata"];
    let asked = &claim["spec"]["resources"]["requests"]["storage"];
    let capacity = json!({"capacity": {"storage": asked}});
    if claim["status"]["phase"] != "Bound" {
        if metadata["deletionTimestamp"].is_null() {
            let directory = layout.path("volumes").join(&name);
            std::fs::create_dir_all(&directory)?;
            kubectl.apply(&volume(&name, &directory.to_string_lossy(), claim))?;
        }
    } else if claim["status"]["capacity"]["storage"] != *asked {
        let spec = json!({"spec": capacity}).to_string();
        kubectl.run(&["patch", "persistentvolume", &name, "--type=merge", "--patch", &spec])?;
        let text = |field: &str| metadata[field].as_str().unwrap_or_default();
        let claim = ["patch", "persistentvolumeclaim", text("name"), "--namespace", text("namespace")];
        let status = json!({"status": capacity}).to_string();
        kubectl.run(&[&claim[..], &["--subresource=status", "--type=merge", "--patch", &status]].concat())?;
    }
    Ok(())
}

fn volume(name: &str, directory: &str, claim: &Value) -> Value {
    let metadata = &claim["metadata"];
    let spec = &claim["spec"];
    json!({
        "apiVersion": "v1",
        "kind": "PersistentVolume",
        "metadata": {"name": name, "labels": {LABEL: "true"}},
        "spec": {
            "capacity": {"storage": spec["resources"]["requests"]["storage"]},
            "accessModes": spec["accessModes"],
            "persistentVolumeReclaimPolicy": "Retain",
            "storageClassName": STORAGE_CLASS,
            "local": {"path": directory},
            "claimRef": {
                "apiVersion": "v1",
                "kind": "PersistentVolumeClaim",
                "namespace": metadata["namespace"],
                "name": metadata["name"],
                "uid": metadata["uid"],
            },
            "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [
                {"key": "kubernetes.io/hostname", "operator": "In", "values": [NODE]},
            ]}]}},
        },
    })
}

fn remove(layout: &Layout, kubectl: &Kubectl, name: &str) -> Result<()> {
    kubectl.run(&["delete", "persistentvolume", name, "--ignore-not-found", "--wait=false"])?;
    let directory = layout.path("volumes").join(name);
    if directory.is_dir() {
        std::fs::remove_dir_all(&directory)?;
    }
    Ok(())
}

/// Removes volumes whose claims were deleted while this program did not run.
fn remove_orphans(layout: &Layout, kubectl: &Kubectl) -> Result<()> {
    let list = |args: &[&str]| -> Result<Vec<Value>> {
        let list: Value = serde_json::from_str(&kubectl.run(&[&["get", "-o", "json"], args].concat())?)?;
        Ok(list["items"].as_array().cloned().unwrap_or_default())
    };
    let wanted: Vec<String> = list(&["persistentvolumeclaims", "-A"])?.iter().map(volume_name).collect();
    for volume in list(&["persistentvolumes", "-l", LABEL])? {
        let name = volume["metadata"]["name"].as_str().unwrap_or_default();
        if !wanted.iter().any(|wanted| wanted == name) {
            remove(layout, kubectl, name)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_volume_is_bound_to_the_claim_that_it_was_made_for() {
        let claim = json!({
            "metadata": {"name": "state-a-0", "namespace": "n", "uid": "u"},
            "spec": {"resources": {"requests": {"storage": "1Gi"}}, "accessModes": ["ReadWriteOnce"]},
        });
        let made = volume(&volume_name(&claim), "volumes/pv-u", &claim);
        assert_eq!(made["spec"]["claimRef"]["uid"], "u");
        assert_eq!(made["spec"]["capacity"]["storage"], "1Gi");
        assert_eq!(made["metadata"]["name"], "pv-u");
    }
}
