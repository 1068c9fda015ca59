//! Runs the commands of docs/start/kubernetes.md and of the README as they stand there, from `helm install`
//! to a first transaction.

use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use sorcha_e2e::cluster::{Cluster, OPERATOR_NAMESPACE, clone};
use sorcha_e2e::files::read_source;
use sorcha_e2e::rest::define_foreign_kind;
use sorcha_e2e::{figure, require, wait};

/// The indented lines of the numbered sections.
fn commands() -> anyhow::Result<Vec<String>> {
    let page = read_source("docs/start/kubernetes.md")?;
    let steps =
        page.split("\n## ").filter(|section| section.starts_with(|first: char| first.is_ascii_digit()));
    // The other parts between fences are programs and manifests.
    let text = steps.flat_map(|section| section.split("```").step_by(2));
    Ok(text.flat_map(str::lines).filter_map(|line| line.strip_prefix("    ")).map(str::to_owned).collect())
}

fn follow(cluster: &Cluster, commands: &[String]) -> anyhow::Result<()> {
    // The commands write a file, and must not write it into the checkout.
    let directory = tempfile::tempdir()?;
    for folder in ["charts", "crds", "docs"] {
        std::os::unix::fs::symlink(clone(folder), directory.path().join(folder))?;
    }
    // The last command shows the Deployment's log, and is repeated until the order is there.
    let (show_log, commands) = commands.split_last().context("the page has no commands")?;
    let run = || {
        let began = Instant::now();
        let mut last = String::new();
        for command in commands {
            last = cluster.shell(directory.path(), command)?.ok().context(command.clone())?.text();
        }
        ensure!(last.contains("a first order"), "`tail` prints: {last}");
        figure(&format!("{} commands in {:.1} s", commands.len(), began.elapsed().as_secs_f64()))?;
        wait::until("the Deployment reads its order", Duration::from_secs(60), || {
            let log = cluster.shell(directory.path(), show_log).ok()?;
            log.text().contains("got order").then_some(())
        })
    };
    let outcome = run().with_context(|| {
        let story =
            "kubectl describe spn ledger; kubectl get pods -A; kubectl logs -n shop --selector app=web";
        cluster.shell(directory.path(), story).map_or_default(|output| output.text())
    });
    let remove = "kubectl delete --ignore-not-found --wait=false -f docs/start/web/deployment.yaml && \
                  kubectl delete --ignore-not-found --cascade=foreground -f crds/examples/ledger.yaml && \
                  kubectl delete secrets,pvc --selector app.kubernetes.io/instance=ledger";
    let removed = cluster.shell(directory.path(), remove)?.ok();
    outcome.and(removed.map(drop))
}

#[test]
fn the_guide_leads_from_helm_install_to_a_first_transaction() -> anyhow::Result<()> {
    let cluster = require!(Cluster::own());
    let commands = commands()?;
    ensure!(commands.first().is_some_and(|first| first.starts_with("helm install")), "{commands:?}");
    run_without_operator(cluster, || follow(cluster, &commands))
}

#[test]
fn the_readme_leads_from_helm_install_to_prometheus() -> anyhow::Result<()> {
    let cluster = require!(Cluster::own());
    for kind in ["PodMonitor", "PrometheusRule"] {
        cluster.kubectl_with(&["apply"], &define_foreign_kind(kind, "monitoring.coreos.com"))?.ok()?;
    }
    let outcome = run_without_operator(cluster, || follow_readme(cluster));
    let remove = "kubectl delete secrets,pvc --selector app.kubernetes.io/instance=ledger && \
                  kubectl delete crd podmonitors.monitoring.coreos.com prometheusrules.monitoring.coreos.com";
    let removed = cluster.shell(&std::env::temp_dir(), remove)?.ok();
    outcome.and(removed.map(drop))
}

fn follow_readme(cluster: &Cluster) -> anyhow::Result<()> {
    let readme = read_source("README.md")?;
    let section = readme.split("\n## ").find(|section| section.starts_with("Run it on Kubernetes"));
    let section = section.context("the README has no section on Kubernetes")?;
    let manifest = section.split("```").nth(1).and_then(|block| block.strip_prefix("yaml\n"));
    let directory = tempfile::tempdir()?;
    std::os::unix::fs::symlink(clone("charts"), directory.path().join("charts"))?;
    std::fs::write(directory.path().join("ledger.yaml"), manifest.context("the README has no manifest")?)?;

    let quoted_lines = section.lines().filter_map(|line| line.trim().strip_prefix('`')?.strip_suffix('`'));
    let mut printed = String::new();
    for command in quoted_lines.filter(|line| !line.starts_with('`')) {
        printed += &cluster.shell(directory.path(), command)?.ok().context(command.to_owned())?.text();
    }
    ensure!(printed.contains("hello"), "`tail` did not print the transaction: {printed}");
    wait::until("the operator and the peers are monitored", Duration::from_secs(60), || {
        let listed = cluster.json(&["get", "podmonitors,prometheusrules", "--all-namespaces"]).ok()?;
        let items = listed["items"].as_array()?;
        let exists = |kind: &str, namespace: &str| {
            items.iter().any(|item| item["kind"] == kind && item["metadata"]["namespace"] == namespace)
        };
        let is_monitored = exists("PodMonitor", OPERATOR_NAMESPACE) && exists("PodMonitor", "default");
        (is_monitored && exists("PrometheusRule", OPERATOR_NAMESPACE)).then_some(())
    })
}

/// Runs `steps` on a node without the operator. The steps install the release `sorcha-operator`.
fn run_without_operator(cluster: &Cluster, steps: impl FnOnce() -> anyhow::Result<()>) -> anyhow::Result<()> {
    cluster.uninstall("sorcha")?;
    cluster.kubectl(&["delete", "namespace", OPERATOR_NAMESPACE, "shop", "--ignore-not-found"])?.ok()?;
    let outcome = steps();
    // Later tests need their own release, whatever the outcome.
    cluster.uninstall("sorcha-operator")?;
    cluster.upgrade(&[])?;
    outcome
}

#[test]
fn smoke_7_a_deployment_in_another_namespace_publishes_and_reads() -> anyhow::Result<()> {
    let cluster = require!(Cluster::own());
    cluster.install()?;
    cluster.kubectl(&["delete", "namespace", "shop", "--ignore-not-found"])?.ok()?;
    follow(cluster, &commands()?[1..])
}
