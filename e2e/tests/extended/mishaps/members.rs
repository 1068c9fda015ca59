//! Mishaps in a network that `init` has created.

use std::fs;
use std::rc::Rc;

use anyhow::Context as _;
use serde_json::Value;
use sorcha_e2e::client::{await_answer, items};
use sorcha_e2e::peer::Solo;
use sorcha_e2e::peers::await_linked;

use super::scenario::Scenario;
use super::shell::{INPUT_FILE, ensure_says, find_command, run};

/// Runs `init` or `join` for a peer that listens on loopback and never asks a router for a port. Returns the
/// output too.
fn set_up(name: &str, arguments: &str) -> anyhow::Result<(Solo, String)> {
    let mut machine = Solo::prepare_in("solo", name)?;
    machine.set_environment(vec![("SORCHA_NAT_PORT_MAPPING".to_owned(), "false".to_owned())]);
    let file = machine.config_file();
    let peer = machine.peer_address();
    let api = machine.api();
    let admin = machine.admin();
    fs::remove_file(&file)?;
    let line = format!(r#"sudo sorcha-peer {arguments} --no-start --state "$PWD/state" --advertise {peer}"#);
    let printed = run(&machine, &line)?;
    let config = fs::read_to_string(&file)?;
    fs::write(
        file,
        format!("{config}\nlisten: {{peer: '{peer}', api: '{api}', admin: '{admin}', tokenFile: none}}\n"),
    )?;
    Ok((machine, printed))
}

/// The first machine creates the network and invites the others. Each administrator has the recovery code
/// ready.
fn start_machines<const N: usize>(
    scenario: &mut Scenario<'_>,
    names: [&str; N],
) -> anyhow::Result<[Rc<Solo>; N]> {
    let (first, printed) = set_up(names[0], &format!("init solo --name {}", names[0]))?;
    let code = printed.lines().find_map(|line| line.strip_prefix("Recovery code: ")).context("a code")?;
    let mut machines = vec![scenario.start(first)?];
    for name in &names[1..] {
        let invitation = run(&machines[0], &format!("sudo sorcha-peer invite {name}"))?;
        machines.push(scenario.start(set_up(name, &format!("join '{}'", invitation.trim()))?.0)?);
    }
    for machine in &machines {
        fs::write(machine.path().join(INPUT_FILE), code)?;
    }
    await_linked(machines.iter().map(|machine| &**machine))?;
    machines.try_into().ok().context("each name has its machine")
}

fn await_member(observer: &Solo, name: &str, is_wanted: impl Fn(&Value) -> bool) -> anyhow::Result<()> {
    let has_member =
        |list: &Value| items(&list["members"]).iter().any(|it| it["name"] == name && is_wanted(it));
    await_answer(observer, "/v1/members", has_member).map(drop)
}

pub(super) fn no_second_issuer_is_promoted(scenario: &mut Scenario<'_>) -> anyhow::Result<()> {
    let [office, shop] = start_machines(scenario, ["office", "shop"])?;
    let problem = scenario.await_problem(&office, "TooFewIssuers", "solo")?;

    ensure_says(&problem.step, "such as shop")?;
    run(&shop, &problem.command)?;
    scenario.await_cure(&office, &problem)
}

pub(super) fn the_wrong_machine_is_removed(scenario: &mut Scenario<'_>) -> anyhow::Result<()> {
    let [office, shop, laptop] = start_machines(scenario, ["office", "shop", "laptop"])?;
    run(&shop, "sudo sorcha-peer promote")?;
    await_member(&office, "laptop", |member| member["state"] == "connected")?;
    run(&office, "sudo sorcha-peer remove laptop")?;
    let problem = scenario.await_problem(&laptop, "PeerRemoved", "laptop")?;

    run(&office, find_command(&problem.step, "readmit")?)?;
    scenario.await_cure(&laptop, &problem)
}

pub(super) fn a_stolen_issuer_has_removed_a_machine(scenario: &mut Scenario<'_>) -> anyhow::Result<()> {
    let [office, stolen, shop, _laptop] = start_machines(scenario, ["office", "stolen", "shop", "laptop"])?;
    for (machine, name) in [(&stolen, "stolen"), (&shop, "shop")] {
        run(machine, "sudo sorcha-peer promote")?;
        await_member(&office, name, |member| member["issuer"] == true)?;
    }
    await_member(&stolen, "laptop", |member| member["state"] == "connected")?;
    scenario.stop(&office)?;
    run(&stolen, "sudo sorcha-peer remove laptop")?;
    await_member(&shop, "laptop", |member| member["state"] == "removed")?;
    scenario.stop(&stolen)?;
    run(&office, "sudo sorcha-peer remove stolen")?;
    scenario.restart(&office)?;
    let problem = scenario.await_problem(&office, "RemovalUnfinished", "laptop")?;

    run(&office, &problem.command)?;
    scenario.await_cure(&office, &problem)
}
