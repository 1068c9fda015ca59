//! Mishaps with a private register.

use anyhow::ensure;
use sorcha_e2e::client::{await_answer, await_count, await_register, submit};
use sorcha_e2e::peer::Solo;
use sorcha_e2e::peers::network;

use super::scenario::Scenario;
use super::shell::{ensure_says, find_command, run};

const WAGES: &str = "solo.test/wages";

/// Creates the register, and waits until its members know it.
fn create_wages(owner: &Solo, others: &[&Solo]) -> anyhow::Result<()> {
    let uris: Vec<String> = others.iter().map(|peer| peer.uri()).collect();
    run(owner, &format!("sorcha-peer register create wages --members {}", uris.join(",")))?;
    others
        .iter()
        .try_for_each(|peer| await_register(peer, WAGES, |known| known["isMember"] == true).map(drop))
}

pub(super) fn a_register_has_one_member(scenario: &mut Scenario<'_>) -> anyhow::Result<()> {
    let [berlin, paris] = scenario.start_linked(network(["berlin", "paris"])?)?;
    run(&berlin, "sorcha-peer register create wages")?;
    submit(&berlin, WAGES, b"Ann")?;
    let problem = scenario.await_problem(&berlin, "RegisterSingleHolder", WAGES)?;
    let outside =
        await_answer(&paris, "/v1/problems?all=true", |list| list["problems"][0]["code"] == "LocalProblem")?;
    ensure!(!outside.to_string().contains("wages"), "paris is no member, but sees {outside}");

    run(&berlin, &find_command(&problem.step, "register add")?.replace("PEER", "paris"))?;
    await_count(&paris, 1)?;
    scenario.await_cure(&berlin, &problem)
}

pub(super) fn a_member_is_mistyped(scenario: &mut Scenario<'_>) -> anyhow::Result<()> {
    let [berlin, paris] = scenario.start_linked(network(["berlin", "paris"])?)?;
    let mistyped = paris.uri().replace("paris", "pairs");
    run(&berlin, &format!("sorcha-peer register create wages --members {mistyped} --yes"))?;
    let problem = scenario.await_problem(&berlin, "RegisterNotShared", WAGES)?;

    ensure_says(&run(&berlin, &problem.command)?, "pairs")?;
    ensure_says(&problem.step, "If a name is mistyped, add the right one with the same roles")?;
    ensure_says(&problem.step, "sorcha-peer register remove")?;
    run(&berlin, "sorcha-peer register add wages paris --writer")?;
    scenario.await_cure(&berlin, &problem)
}

pub(super) fn the_only_other_member_is_off(scenario: &mut Scenario<'_>) -> anyhow::Result<()> {
    let [berlin, paris, _rome] = scenario.start_linked(network(["berlin", "paris", "rome"])?)?;
    create_wages(&berlin, &[&paris])?;
    scenario.stop(&paris)?;
    let id = submit(&berlin, WAGES, b"Ann")?;
    let problem = scenario.await_problem(&berlin, "TransactionsNotDelivered", WAGES)?;

    ensure_says(&run(&berlin, &problem.command)?, &id[..8])?;
    ensure_says(&problem.step, "Check that the peers that should store them are running")?;
    scenario.restart(&paris)?;
    scenario.await_cure(&berlin, &problem)
}

pub(super) fn a_removal_waits_for_a_member(scenario: &mut Scenario<'_>) -> anyhow::Result<()> {
    let [berlin, paris, rome] = scenario.start_linked(network(["berlin", "paris", "rome"])?)?;
    create_wages(&berlin, &[&paris, &rome])?;
    scenario.stop(&paris)?;
    run(&berlin, "sorcha-peer register remove wages rome --writer")?;
    let problem = scenario.await_problem(&berlin, "RegisterChangeBlocked", WAGES)?;

    ensure_says(&run(&berlin, &problem.command)?, "paris may hold")?;
    ensure_says(&problem.step, "Start the members that the removal waits for")?;
    scenario.restart(&paris)?;
    scenario.await_cure(&berlin, &problem)
}

pub(super) fn a_member_claims_a_register(scenario: &mut Scenario<'_>) -> anyhow::Result<()> {
    let [berlin, paris, rome] = scenario.start_linked(network(["berlin", "paris", "rome"])?)?;
    create_wages(&berlin, &[&paris, &rome])?;
    run(&berlin, "sorcha-peer drain --leave --force")?;
    scenario.stop(&berlin)?;
    run(&paris, "sorcha-peer register recover wages --force")?;
    let problem = scenario.await_problem(&rome, "RegisterConflict", WAGES)?;

    let shown = run(&rome, &problem.command)?;
    run(&rome, find_command(&shown, "register recover")?)?;
    scenario.await_cure(&rome, &problem)
}
