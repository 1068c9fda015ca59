//! The operator's rendered Helm chart: the permissions it grants and how it starts the operator.
//!
//! Tests take both from the chart, so that a missing permission or a renamed variable makes them fail.

use std::path::PathBuf;
use std::process::Command;

use anyhow::Context as _;
use serde_json::Value;

use crate::apiserver::built;
use crate::programs;

/// Name of the release, of the operator's service account and of its Lease.
pub const RELEASE: &str = "sorcha-operator";

/// Finds Helm in the cache of `cargo xtask assets`, otherwise in PATH.
pub fn helm() -> Result<PathBuf, String> {
    let kept = built("helm3/helm").filter(|helm| helm.is_file());
    let path = std::env::var_os("PATH").unwrap_or_default();
    let installed = || std::env::split_paths(&path).map(|at| at.join("helm")).find(|helm| helm.is_file());
    kept.or_else(installed).ok_or_else(|| "no Helm here: run `cargo xtask assets`, or install it".to_owned())
}

/// Renders the release's objects for a Kubernetes version and namespace. `values` use the syntax of
/// `--set-json`.
pub fn render(version: &str, namespace: &str, values: &[&str]) -> anyhow::Result<Vec<Value>> {
    let helm = helm().map_err(anyhow::Error::msg)?;
    let chart = crate::helm::chart();
    let mut command = Command::new(helm);
    command.args(["template", RELEASE]).arg(chart).args([
        "--namespace",
        namespace,
        "--kube-version",
        version,
    ]);
    for value in values {
        command.args(["--set-json", value]);
    }
    crate::helm::documents(&programs::run(&mut command)?.ok()?.text())
}

/// How the chart starts the operator.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Start {
    pub args: Vec<String>,
    /// Environment variables, except the pod's name, which the caller sets.
    pub environment: Vec<(String, String)>,
    /// The variable that carries the pod's name.
    pub pod_name: Option<String>,
}

impl Start {
    /// Reads the arguments and environment from the Deployment in `objects`.
    pub fn read(objects: &[Value], namespace: &str) -> anyhow::Result<Self> {
        let deployment = objects.iter().find(|object| object["kind"] == "Deployment");
        let deployment = deployment.context("the chart has no Deployment")?;
        let container = &deployment["spec"]["template"]["spec"]["containers"][0];
        let text = |value: &Value| value.as_str().map(str::to_owned);
        let args = container["args"].as_array().into_iter().flatten().filter_map(text).collect();
        let mut start = Self { args, environment: Vec::new(), pod_name: None };
        for variable in container["env"].as_array().into_iter().flatten() {
            let name = text(&variable["name"]).context("a variable has a name")?;
            match variable["valueFrom"]["fieldRef"]["fieldPath"].as_str() {
                Some("metadata.name") => start.pod_name = Some(name),
                Some("metadata.namespace") => start.environment.push((name, namespace.to_owned())),
                Some(other) => anyhow::bail!("{name} comes from {other}: teach the tests"),
                None => start.environment.push((name, text(&variable["value"]).unwrap_or_default())),
            }
        }
        Ok(start)
    }
}
