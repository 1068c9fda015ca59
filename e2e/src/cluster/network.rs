//! A network on a cluster, in its own namespace that is deleted with it.
//!
//! Relies on the names that the operator gives to its objects.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Context as _;
use serde_json::{Value, json};

use super::Cluster;
use crate::client::id_of;
use crate::wait;

/// Timeout for a network to become ready on a busy machine. The test that measures startup checks the 60 s
/// target.
const READY: Duration = Duration::from_secs(240);

/// Timeout for transactions to reach every peer once all peers are back.
const HEALED: Duration = Duration::from_secs(120);

/// A namespace in which only pods of the restricted Pod Security standard may run.
pub(super) fn namespace(name: &str) -> Value {
    let level = "restricted";
    json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name, "labels": {
        "pod-security.kubernetes.io/enforce": level,
        "pod-security.kubernetes.io/warn": level,
    }}})
}

/// The fields of a pod that tests check.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Pod {
    /// Also the peer's name.
    pub name: String,
    /// Changes when the pod is recreated.
    pub uid: String,
    /// Condition Ready.
    pub is_ready: bool,
    /// Its deletion has begun.
    pub is_terminating: bool,
    /// Label `controller-revision-hash`.
    pub revision: String,
    /// The image of each container, by container name.
    pub images: BTreeMap<String, String>,
    /// Restart count, summed over all containers.
    pub restarts: u64,
}

/// A network and its namespace. Dropping it deletes both, without waiting.
pub struct ClusterNetwork {
    /// The cluster that the network runs on.
    pub cluster: &'static Cluster,
    pub namespace: String,
    pub name: String,
}

impl ClusterNetwork {
    /// Creates the network's namespace, after deleting any earlier one of that name.
    pub fn new(cluster: &'static Cluster, name: &str) -> anyhow::Result<Self> {
        let network = Self { cluster, namespace: format!("sorcha-{name}"), name: name.to_owned() };
        network.recreate_namespace()?;
        Ok(network)
    }

    /// Deletes the namespace with all its objects and volume claims, and creates an empty one.
    pub fn recreate_namespace(&self) -> anyhow::Result<()> {
        self.cluster
            .kubectl(&["delete", "namespace", &self.namespace, "--ignore-not-found", "--timeout=120s"])?
            .ok()?;
        self.cluster.kubectl_with(&["create"], &namespace(&self.namespace))?.ok().map(drop)
    }

    /// Creates a network of `replicas` peers and waits until it is ready.
    pub fn start(cluster: &'static Cluster, name: &str, replicas: u32) -> anyhow::Result<Self> {
        let network = Self::new(cluster, name)?;
        network.apply(&json!({"replicas": replicas}))?;
        network.await_ready()?;
        Ok(network)
    }

    /// Applies the manifest with this spec.
    pub fn apply(&self, spec: &Value) -> anyhow::Result<()> {
        let manifest = json!({
            "apiVersion": "sorcha.org/v1alpha1",
            "kind": "SorchaPeerNetwork",
            "metadata": {"name": self.name, "namespace": self.namespace},
            "spec": spec,
        });
        self.cluster.kubectl_with(&["apply"], &manifest)?.ok()?;
        Ok(())
    }

    /// Changes the manifest by a merge patch of its spec.
    pub fn change(&self, spec: &Value) -> anyhow::Result<()> {
        let patch = json!({"spec": spec}).to_string();
        self.kubectl(&["patch", "spn", &self.name, "--type", "merge", "-p", &patch])?;
        Ok(())
    }

    /// Runs `kubectl` in the network's namespace and returns its output.
    pub fn kubectl(&self, args: &[&str]) -> anyhow::Result<String> {
        Ok(self.cluster.kubectl(&[&["-n", &self.namespace], args].concat())?.ok()?.text())
    }

    /// The manifest with its status.
    pub fn object(&self) -> anyhow::Result<Value> {
        self.cluster.json(&["-n", &self.namespace, "get", "spn", &self.name])
    }

    /// Waits until the operator reports Ready for the manifest's current generation.
    pub fn await_ready(&self) -> anyhow::Result<()> {
        let ready = wait::until(&format!("{} is ready", self.name), READY, || {
            let object = self.object().ok()?;
            let generation = &object["metadata"]["generation"];
            let conditions = object["status"]["conditions"].as_array()?;
            let ready = conditions.iter().find(|condition| condition["type"] == "Ready")?;
            let is_current = object["status"]["observedGeneration"] == *generation;
            (is_current && ready["status"] == "True").then_some(())
        });
        ready.with_context(|| self.story())
    }

    /// Waits until a condition, written as `Reason: message`, contains these words. Returns that text.
    pub fn await_condition(&self, type_: &str, words: &str) -> anyhow::Result<String> {
        let path = format!(
            r#"jsonpath={{range .status.conditions[?(@.type=="{type_}")]}}{{.reason}}: {{.message}}{{end}}"#
        );
        let read = || self.kubectl(&["get", "spn", &self.name, "-o", &path]);
        wait::for_answer(words, Duration::from_secs(240), read, |text: &String| text.contains(words))
            .with_context(|| self.story())
    }

    /// Diagnostics for a failure message: objects, status, events and the operator's log.
    pub fn story(&self) -> String {
        let mut text = String::new();
        let asked: [&[&str]; 3] = [
            &["get", "spn,sts,pods,pvc", "-o", "wide"],
            &["get", "spn", &self.name, "-o", "jsonpath={.status}"],
            &["get", "events", "--sort-by=.lastTimestamp"],
        ];
        for args in asked {
            text += &self.kubectl(args).unwrap_or_else(|error| format!("{error:#}"));
            text += "\n";
        }
        text + &self.cluster.operator_log().unwrap_or_else(|error| format!("{error:#}"))
    }

    /// The peers' pods, sorted by name.
    pub fn pods(&self) -> anyhow::Result<Vec<Pod>> {
        let select = format!("app.kubernetes.io/instance={},app.kubernetes.io/name=sorcha-peer", self.name);
        let list = self.cluster.json(&["-n", &self.namespace, "get", "pods", "-l", &select])?;
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let pod = |item: &Value| {
            let conditions = item["status"]["conditions"].as_array().cloned().unwrap_or_default();
            let containers = item["spec"]["containers"].as_array().cloned().unwrap_or_default();
            let early = item["spec"]["initContainers"].as_array().cloned().unwrap_or_default();
            let statuses = ["containerStatuses", "initContainerStatuses"]
                .iter()
                .flat_map(|kind| item["status"][*kind].as_array().cloned().unwrap_or_default());
            Pod {
                name: text(&item["metadata"]["name"]),
                uid: text(&item["metadata"]["uid"]),
                is_ready: conditions
                    .iter()
                    .any(|condition| condition["type"] == "Ready" && condition["status"] == "True"),
                is_terminating: !item["metadata"]["deletionTimestamp"].is_null(),
                revision: text(&item["metadata"]["labels"]["controller-revision-hash"]),
                images: containers
                    .iter()
                    .chain(&early)
                    .map(|container| (text(&container["name"]), text(&container["image"])))
                    .collect(),
                restarts: statuses.filter_map(|status| status["restartCount"].as_u64()).sum(),
            }
        };
        let mut pods: Vec<Pod> = list["items"].as_array().into_iter().flatten().map(pod).collect();
        pods.sort_by(|one, other| (one.name.len(), &one.name).cmp(&(other.name.len(), &other.name)));
        Ok(pods)
    }

    /// Waits until there are exactly `count` pods, all ready, and none of `without` remains.
    pub fn await_pods(&self, count: usize, without: &[Pod]) -> anyhow::Result<Vec<Pod>> {
        let description = format!("{count} pods of {} are ready, {} of them new", self.name, without.len());
        let pods = wait::until(&description, READY, || {
            let pods = self.pods().ok()?;
            let is_whole = pods.len() == count && pods.iter().all(|pod| pod.is_ready && !pod.is_terminating);
            let is_new = !pods.iter().any(|pod| without.iter().any(|old| old.uid == pod.uid));
            (is_whole && is_new).then_some(pods)
        });
        pods.with_context(|| self.story())
    }

    /// Names of the pods of the default pool.
    pub fn peers(&self, count: u32) -> Vec<String> {
        (0..count).map(|ordinal| format!("{}-peers-{ordinal}", self.name)).collect()
    }

    /// Submits a text at a peer and returns the transaction id.
    pub fn submit(&self, pod: &str, text: &str) -> anyhow::Result<String> {
        let args = ["submit", "--text", text, "-o", "json", "--timeout", "3s"];
        let output = self.cluster.beside_peer(&self.namespace, pod, &args)?.ok()?;
        id_of(&output.json()?)
    }

    /// Ids that a peer holds.
    pub fn held(&self, pod: &str) -> anyhow::Result<Vec<String>> {
        let status = ["status", "-o", "json", "--timeout", "5s"];
        let status = self.cluster.beside_peer(&self.namespace, pod, &status)?.ok()?.json()?;
        let count = status["transactions"].as_u64().context("status counts transactions")?;
        if count == 0 {
            return Ok(Vec::new());
        }
        let count = count.to_string();
        let tail = ["tail", "--from", "earliest", "--count", &count, "-o", "json", "--timeout", "60s"];
        let output = self.cluster.beside_peer(&self.namespace, pod, &tail)?.ok()?;
        output.json_lines()?.iter().map(id_of).collect()
    }

    /// Waits until each of these peers holds all of these transactions.
    pub fn await_held(&self, pods: &[String], ids: &[String]) -> anyhow::Result<()> {
        for pod in pods {
            let mut missing = ids.len();
            let held = wait::until(&format!("{pod} holds {} transactions", ids.len()), HEALED, || {
                let held: std::collections::BTreeSet<String> = self.held(pod).ok()?.into_iter().collect();
                missing = ids.iter().filter(|id| !held.contains(*id)).count();
                (missing == 0).then_some(())
            });
            held.with_context(|| format!("{missing} of {} are missing at {pod}", ids.len()))?;
        }
        Ok(())
    }
}

impl Drop for ClusterNetwork {
    fn drop(&mut self) {
        // Failure messages include `story()`, so the namespace is deleted even after a failed test.
        drop(self.cluster.kubectl(&["delete", "namespace", &self.namespace, "--wait=false"]));
    }
}
