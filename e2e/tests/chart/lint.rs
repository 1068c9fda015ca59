//! Helm's own checks of the chart: lint and version constraints.

use anyhow::ensure;
use sorcha_e2e::files::read_source;
use sorcha_e2e::helm;

use crate::{KUBERNETES, matrix, with_every_helm};

#[test]
fn helm_lint_reports_nothing() -> anyhow::Result<()> {
    with_every_helm(|helm| {
        let chart = helm::chart();
        for (name, more) in matrix()? {
            for kubernetes in KUBERNETES {
                let mut args = vec!["lint", "--strict", "--quiet", "--kube-version", kubernetes];
                args.extend(more.iter().map(String::as_str));
                let path = chart.to_string_lossy();
                args.push(&path);
                let output = helm.run(&args)?;
                ensure!(
                    output.code == Some(0) && output.text().trim().is_empty() && output.err.is_empty(),
                    "{name} for Kubernetes {kubernetes}: {}{}",
                    output.text(),
                    output.err
                );
            }
        }
        Ok(())
    })
}

#[test]
fn the_chart_has_the_version_of_the_programs() -> anyhow::Result<()> {
    let workspace = read_source("Cargo.toml")?;
    let version = workspace.lines().find_map(|line| line.strip_prefix("version = ")).unwrap_or_default();
    let chart = read_source("charts/sorcha-operator/Chart.yaml")?;
    for key in ["version", "appVersion"] {
        let line = format!("{key}: {}", version.trim_matches('"'));
        ensure!(chart.lines().any(|found| found == line), "Chart.yaml has no line `{line}`");
    }
    Ok(())
}

#[test]
fn an_older_kubernetes_is_refused() -> anyhow::Result<()> {
    with_every_helm(|helm| {
        for old in ["1.32.9", "1.32.0", "1.9.3"] {
            let Err(error) = helm.template(old, &[]) else { anyhow::bail!("{old} is too old") };
            ensure!(format!("{error:#}").contains("it needs 1.33 or later"), "{error:#}");
        }
        helm.template("1.33.0-gke.1", &[]).map(drop)
    })
}

#[test]
fn the_chart_renders_without_a_cluster() -> anyhow::Result<()> {
    with_every_helm(|helm| {
        let chart = helm::chart();
        let chart = chart.to_string_lossy();
        let objects = |more: &[&str]| {
            let output = helm.run(&[&["template", "sorcha-operator", &*chart], more].concat())?.ok()?;
            helm::documents(&output.text())
        };
        // Without a cluster, Helm assumes the Kubernetes version it was built for, which may be older than
        // the chart's minimum.
        let printed = objects(&[])?;
        ensure!(printed.iter().any(|object| object["kind"] == "Deployment"), "{} objects", printed.len());
        let hooks: Vec<_> =
            printed.iter().filter(|it| it["metadata"]["annotations"]["helm.sh/hook"].is_string()).collect();
        ensure!(hooks.is_empty(), "these would run at once: {hooks:?}");
        let output = helm.run(&["template", "sorcha-operator", &chart, "--kube-version", "1.32.9"])?;
        ensure!(output.code != Some(0), "an explicit version must be checked");
        Ok(())
    })
}
