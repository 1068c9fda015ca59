//! In local mode, the operator, `status --all` and the dashboards agree about problems.

use std::time::Duration;

use anyhow::ensure;
use serde_json::Value;
use sorcha_e2e::network::{Network, manifest};
use sorcha_e2e::{plain, programs, wait};

const DEADLINE: Duration = Duration::from_secs(60);

#[test]
fn an_invalid_manifest_fails_the_check_until_it_is_muted_or_corrected() -> anyhow::Result<()> {
    let mut network = Network::start("slip", 1)?;
    std::fs::write(network.manifest_file(), manifest("slip", 1).replace("replicas", "replica"))?;
    network.await_event("manifest-rejected")?;
    wait::until("the operator reports a failure", DEADLINE, || {
        network.events("problems").into_iter().find(|event| event["health"] == "failing")
    })?;
    let check = || network.cli("0", &["status", "--all", "--check"]);
    let failed = check()?;
    let text = failed.text();
    ensure!(
        failed.code == Some(1) && text.starts_with("slip: failing") && text.contains("replica"),
        "{text}"
    );

    network.cli("0", &["status", "mute", "NetworkDegraded"])?.ok()?;
    ensure!(check()?.text().contains("1 muted"));
    network.cli("0", &["status", "unmute", "NetworkDegraded"])?.ok()?;
    std::fs::write(network.manifest_file(), manifest("slip", 1))?;
    wait::until("the problem ends", DEADLINE, || {
        let text = check().ok()?.text();
        (text.starts_with("slip: working") && !text.contains("NetworkDegraded")).then_some(())
    })
}

#[test]
fn a_network_with_a_ban_becomes_ready() -> anyhow::Result<()> {
    let mut network = Network::start("apart", 3)?;
    network.cli("0", &["ban", "peers-1", "--yes"])?.ok()?;
    network.restart(|_| Ok(()))
}

#[test]
fn a_command_on_the_dashboard_of_any_peer_acts_on_the_peer_with_the_problem() -> anyhow::Result<()> {
    let network = Network::start("pasted", 3)?;
    // A register with one member is a problem at once.
    network.cli("1", &["register", "create", "salaries"])?.ok()?;
    let admin = network.endpoint("2")?.admin;
    let command = wait::until("another peer's dashboard lists the problem", DEADLINE, || {
        let list: Value = serde_json::from_str(&plain::ask(&admin, "/dashboard/problems")?.1).ok()?;
        let problem =
            list["problems"].as_array()?.iter().find(|problem| problem["code"] == "LocalProblem")?;
        problem["command"].as_str().map(str::to_owned)
    })?;
    ensure!(command.ends_with(" --peer pasted-peers-1 status"), "{command}");
    let mut shell = programs::command_of("/bin/sh".as_ref());
    let text = programs::run(shell.env("PATH", programs::directory()).args(["-c", &command]))?.ok()?.text();
    ensure!(text.starts_with("pasted-peers-1: ") && text.contains("RegisterSingleHolder"), "{text}");
    Ok(())
}
