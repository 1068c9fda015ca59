//! Helm 3 and Helm 4, and the chart of this repository.
//!
//! This module finds and runs Helm; the tests check the chart's contents.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context as _, ensure};
use serde_json::Value;

use crate::apiserver::built;
use crate::files::repository;
use crate::programs::{self, ProgramOutput};

/// Subdirectories of the `cargo xtask assets` cache that contain a `helm`, oldest major version first.
const BUILT: [&str; 2] = ["helm3", "helm4"];

/// One Helm binary.
pub struct Helm {
    program: PathBuf,
    version: String,
    /// Holds Helm's caches and settings, so that the user's own are not used.
    home: tempfile::TempDir,
}

/// The chart's directory.
pub fn chart() -> PathBuf {
    repository("charts/sorcha-operator")
}

/// The Helm binaries built by `cargo xtask assets`, otherwise the one in PATH. The inner error explains why
/// there is none, for [`crate::skip!`].
pub fn helms() -> anyhow::Result<Result<Vec<Helm>, &'static str>> {
    let kept = |name| built(name).map(|at| at.join("helm")).filter(|at| at.is_file());
    let mut found: Vec<PathBuf> = BUILT.into_iter().filter_map(kept).collect();
    if found.is_empty() && Command::new("helm").arg("version").output().is_ok() {
        found.push(PathBuf::from("helm"));
    }
    if found.is_empty() {
        return Ok(Err("no Helm here: run `cargo xtask chart --prepare`"));
    }
    Ok(Ok(found.into_iter().map(Helm::at).collect::<anyhow::Result<_>>()?))
}

impl Helm {
    fn at(program: PathBuf) -> anyhow::Result<Self> {
        let home = tempfile::Builder::new().prefix("sorcha-helm-").tempdir()?;
        let mut helm = Self { program, version: String::new(), home };
        let printed = helm.run(&["version", "--template", "{{ .Version }}"])?.ok()?.text();
        printed.trim().clone_into(&mut helm.version);
        Ok(helm)
    }

    /// The Helm version, such as `v3.19.0`.
    pub fn version(&self) -> &str {
        &self.version
    }

    /// Builds a Helm command that has no cluster access.
    pub fn command(&self, args: &[&str]) -> Command {
        let mut command = Command::new(&self.program);
        command
            .args(args)
            .env("HELM_CACHE_HOME", self.home.path().join("cache"))
            .env("HELM_CONFIG_HOME", self.home.path().join("config"))
            .env("HELM_DATA_HOME", self.home.path().join("data"))
            .env("KUBECONFIG", self.home.path().join("no-cluster"))
            .stdin(Stdio::null());
        command
    }

    /// Runs Helm without cluster access.
    pub fn run(&self, args: &[&str]) -> anyhow::Result<ProgramOutput> {
        programs::run(&mut self.command(args))
    }

    /// Runs Helm against the cluster of `kubeconfig`.
    pub fn run_with(&self, kubeconfig: &Path, args: &[&str]) -> anyhow::Result<ProgramOutput> {
        programs::run(self.command(args).env("KUBECONFIG", kubeconfig))
    }

    /// The objects of our chart for a release `sorcha-operator` in `sorcha-system`, as `helm install` renders
    /// it for a cluster of this version; `more` are further arguments.
    pub fn template(&self, kubernetes: &str, more: &[&str]) -> anyhow::Result<Vec<Value>> {
        let chart = chart();
        let args = ["template", "sorcha-operator", &chart.to_string_lossy(), "--namespace", "sorcha-system"];
        let output = self
            .run(
                &[&args, more, &["--kube-version", kubernetes, "--api-versions", "apps/v1/Deployment"]]
                    .concat(),
            )?
            .ok()?;
        ensure!(output.err.is_empty(), "helm warns: {}", output.err);
        documents(&output.text())
    }
}

/// The documents of a YAML text, empty ones left out.
pub fn documents(text: &str) -> anyhow::Result<Vec<Value>> {
    let all: Vec<Value> = serde_saphyr::from_multiple(text).context("what was rendered is no YAML")?;
    Ok(all.into_iter().filter(|document| !document.is_null()).collect())
}
