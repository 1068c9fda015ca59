//! Checks alerts, runbooks and dashboards against what the programs export, and against a real Prometheus.

mod live;
mod names;
mod rules;

use std::path::{Path, PathBuf};

use anyhow::Context as _;

/// A file of the repository.
fn repository(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(path)
}

/// A file of the repository, as text.
fn read(path: &str) -> anyhow::Result<String> {
    std::fs::read_to_string(repository(path)).with_context(|| format!("{path} cannot be read"))
}

/// The rules of all groups in the alerts file.
fn rules() -> anyhow::Result<Vec<serde_json::Value>> {
    let text = std::fs::read_to_string(sorcha_e2e::prometheus::alerts_file())?;
    let file = sorcha_e2e::helm::documents(&text)?.remove(0);
    let groups = file["groups"].as_array().context("the file has groups")?;
    Ok(groups.iter().flat_map(|group| group["rules"].as_array().into_iter().flatten()).cloned().collect())
}
