//! The chart of a release, whose images are in a registry and run on two architectures.

use std::process::Command;

use anyhow::{Context as _, ensure};
use serde_json::json;
use sorcha_e2e::files::repository;
use sorcha_e2e::{helm, programs};

use crate::{KUBERNETES, of_kind, with_every_helm};

#[test]
fn the_chart_of_a_release_runs_on_amd64_and_arm64() -> anyhow::Result<()> {
    with_every_helm(|helm| {
        let directory = tempfile::tempdir()?;
        let chart = directory.path().join("chart").to_string_lossy().into_owned();
        programs::run(
            Command::new(repository("charts/prepare-release")).arg("registry.example/team").arg(&chart),
        )?
        .ok()?;
        let rendered = helm.run(&["template", "operator", &chart, "--kube-version", KUBERNETES[0]])?.ok()?;
        let objects = helm::documents(&rendered.text())?;
        let deployment = of_kind(&objects, "Deployment").pop().context("the chart has a Deployment")?;
        let pod = &deployment["spec"]["template"]["spec"];
        ensure!(pod["nodeSelector"] == json!({"kubernetes.io/os": "linux"}), "{pod}");

        let image = |name: &str| format!("registry.example/team/{name}:{}", env!("CARGO_PKG_VERSION"));
        let container = &pod["containers"][0];
        ensure!(container["image"] == image("sorcha-operator"), "{container}");
        let variables = container["env"].as_array().context("the operator has variables")?;
        for wanted in [
            json!({"name": "SORCHA_PEER_IMAGE", "value": image("sorcha-peer")}),
            json!({"name": "SORCHA_PEER_ARCHITECTURES", "value": "amd64,arm64"}),
        ] {
            ensure!(variables.contains(&wanted), "{container}");
        }
        Ok(())
    })
}
