//! Checks alerts, runbooks and dashboards against what the programs export, and against a real Prometheus.

mod live;
mod names;
mod rules;

use anyhow::Context as _;

/// The rules of all groups in the alerts file.
fn rules() -> anyhow::Result<Vec<serde_json::Value>> {
    let text = std::fs::read_to_string(sorcha_e2e::prometheus::alerts_file())?;
    let file = sorcha_e2e::helm::documents(&text)?.remove(0);
    let groups = file["groups"].as_array().context("the file has groups")?;
    Ok(groups.iter().flat_map(|group| group["rules"].as_array().into_iter().flatten()).cloned().collect())
}
