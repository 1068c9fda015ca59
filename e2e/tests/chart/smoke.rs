//! The failure cases of `sorcha-operator smoke`: no operator and no pods run here. The cluster tests cover
//! the successful case.

use anyhow::ensure;
use sorcha_e2e::apiserver::ApiServer;
use sorcha_e2e::programs::{self, ProgramOutput};

use crate::install::on_every_server_with_definition;

fn smoke(server: &ApiServer, namespace: &str, more: &[&str]) -> anyhow::Result<ProgramOutput> {
    let kubeconfig = server.kubeconfig();
    let args = ["smoke", "--kubeconfig", &kubeconfig.to_string_lossy(), "--namespace", namespace];
    programs::operator(&[&args, more].concat())
}

#[test]
fn a_missing_operator_is_reported_in_time_and_nothing_is_left() -> anyhow::Result<()> {
    on_every_server_with_definition("without_an_operator_it_says_so", |server, namespace| {
        let output = smoke(server, namespace, &["--deadline", "10"])?;
        ensure!(output.code == Some(5), "{output:?}");
        ensure!(output.err.contains("not within 10 s: a network that is ready"), "{}", output.err);
        ensure!(output.err.contains("no operator looks after this namespace"), "{}", output.err);
        let left = server.kubectl(&["get", "spn", "-n", namespace, "-o", "name"])?.ok()?.text();
        ensure!(left.is_empty(), "left: {left}");
        Ok(())
    })
}

#[test]
fn an_existing_network_is_left_alone() -> anyhow::Result<()> {
    on_every_server_with_definition("a_network_of_somebody", |server, namespace| {
        let manifest =
            "apiVersion: sorcha.org/v1alpha1\nkind: SorchaPeerNetwork\nmetadata: {name: mine}\nspec: {}\n";
        server.kubectl_with(&["apply", "--server-side", "-n", namespace], manifest)?.ok()?;
        let output = smoke(server, namespace, &["--name", "mine", "--deadline", "10"])?;
        ensure!(output.code == Some(4), "{output:?}");
        ensure!(output.err.contains("has a network mine that no smoke test made"), "{}", output.err);
        server.kubectl(&["get", "spn/mine", "-n", namespace])?.ok()?;
        Ok(())
    })
}

#[test]
fn a_kubeconfig_that_is_not_there_is_named() -> anyhow::Result<()> {
    let nowhere = ["smoke", "--kubeconfig", "nowhere", "--namespace", "default"];
    let output = programs::operator(&nowhere)?;
    ensure!(output.code == Some(2) && output.err.contains("nowhere"), "{output:?}");
    Ok(())
}
