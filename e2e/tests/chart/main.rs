//! The operator's Helm chart: linted, rendered by Helm 3 and 4 with every value, validated against strict
//! schemas, and installed, upgraded and removed on real API servers. `cargo xtask chart --prepare` fetches
//! the tools; without them each test is skipped.

mod install;
mod lint;
mod objects;
mod release;
mod rollback;
mod smoke;
mod strict;
mod values;

use anyhow::Context as _;
use serde_json::Value;
use sorcha_e2e::helm::{self, Helm};
use sorcha_e2e::require;

/// The oldest and newest Kubernetes that the chart is rendered for.
const KUBERNETES: [&str; 2] = ["1.33.0", "1.37.0"];

/// Runs a check with each available Helm. Skips the test if there is none.
fn with_every_helm(check: impl Fn(&Helm) -> anyhow::Result<()>) -> anyhow::Result<()> {
    let helms = require!(helm::helms()?);
    for helm in &helms {
        check(helm).with_context(|| format!("with Helm {}", helm.version()))?;
    }
    Ok(())
}

/// Named sets of Helm arguments: the defaults, and each values file in the chart's `ci` directory. Together
/// they set every value, which `values.rs` checks.
fn matrix() -> anyhow::Result<Vec<(String, Vec<String>)>> {
    let mut all = vec![("default".to_owned(), Vec::new())];
    let mut files = Vec::new();
    for entry in std::fs::read_dir(helm::chart().join("ci"))? {
        files.push(entry?.path());
    }
    files.sort();
    for file in files {
        let name = file.file_stem().context("a file has a name")?.to_string_lossy().into_owned();
        all.push((name, vec!["--values".to_owned(), file.to_string_lossy().into_owned()]));
    }
    Ok(all)
}

/// Renders the chart's objects with one set of arguments.
fn rendered(helm: &Helm, kubernetes: &str, more: &[String]) -> anyhow::Result<Vec<Value>> {
    helm.template(kubernetes, &more.iter().map(String::as_str).collect::<Vec<_>>())
}

/// The objects of a kind.
fn of_kind<'a>(objects: &'a [Value], kind: &str) -> Vec<&'a Value> {
    objects.iter().filter(|object| object["kind"] == kind).collect()
}
