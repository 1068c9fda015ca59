//! Peers that are off, cut off or drained.

use sorcha_e2e::client::submit;
use sorcha_e2e::peer::Solo;
use sorcha_e2e::peers::{await_linked, bootstrap, configure, network};

use super::scenario::Scenario;
use super::shell::{ensure_says, find_command, run};

pub(super) fn a_peer_is_off(scenario: &mut Scenario<'_>) -> anyhow::Result<()> {
    let [berlin, paris] = scenario.start_linked(network(["berlin", "paris"])?)?;
    scenario.stop(&paris)?;
    let problem = scenario.await_problem(&berlin, "PeerAway", "paris")?;

    ensure_says(&problem.step, "Check that it is on and connected, and run there")?;
    scenario.restart(&paris)?;
    run(&paris, &problem.command)?;
    scenario.await_cure(&berlin, &problem)
}

pub(super) fn a_drain_is_forgotten(scenario: &mut Scenario<'_>) -> anyhow::Result<()> {
    let [berlin, _paris] = scenario.start_linked(network(["berlin", "paris"])?)?;
    run(&berlin, "sorcha-peer drain")?;
    let problem = scenario.await_problem(&berlin, "PeerDrained", "berlin")?;

    run(&berlin, &problem.command)?;
    scenario.await_cure(&berlin, &problem)?;
    submit(&berlin, "news", b"accepted again").map(drop)
}

pub(super) fn the_bootstrap_address_is_wrong(scenario: &mut Scenario<'_>) -> anyhow::Result<()> {
    let berlin = scenario.start(Solo::prepare("berlin")?)?;
    let paris = berlin.beside("paris")?;
    let never_started = berlin.beside("rome")?;
    paris.configure(&bootstrap([&never_started]))?;
    let paris = scenario.start(paris)?;
    let problem = scenario.await_problem(&paris, "NoLinks", "paris")?;

    ensure_says(&problem.step, "If bootstrap.addresses is wrong, correct it and restart paris")?;
    paris.configure(&bootstrap([&*berlin]))?;
    scenario.restart(&paris)?;
    // The restart alone would hide the problem for a minute.
    await_linked([&*berlin, &*paris])?;
    scenario.await_cure(&paris, &problem)
}

pub(super) fn a_partner_is_off(scenario: &mut Scenario<'_>) -> anyhow::Result<()> {
    let berlin = Solo::prepare("berlin")?;
    let partner = Solo::prepare_in("partner.test", "rome")?;
    berlin.trust(&partner)?;
    partner.trust(&berlin)?;
    configure(&[&berlin, &partner], "")?;
    let [berlin, partner] = scenario.start_linked([berlin, partner])?;
    scenario.stop(&partner)?;
    let problem = scenario.await_problem(&berlin, "PartnerNotLinked", "partner.test")?;

    ensure_says(&problem.step, "Check that the partner's peers run")?;
    scenario.restart(&partner)?;
    scenario.await_cure(&berlin, &problem)
}

pub(super) fn a_peer_runs_twice(scenario: &mut Scenario<'_>) -> anyhow::Result<()> {
    let [berlin, paris] = scenario.start_linked(network(["berlin", "paris"])?)?;
    let copy = berlin.beside("paris")?;
    copy.configure(&bootstrap([&*berlin]))?;
    let copy = scenario.start(copy)?;
    let problem = scenario.await_problem(&paris, "DuplicateIdentity", "paris")?;

    ensure_says(&problem.step, "Stop one of the two processes")?;
    scenario.stop(&copy)?;
    ensure_says(&problem.step, "Then restart the other")?;
    scenario.restart(&paris)?;
    await_linked([&*berlin, &*paris])?;
    scenario.await_cure(&paris, &problem)
}

pub(super) fn the_wrong_peer_is_banned(scenario: &mut Scenario<'_>) -> anyhow::Result<()> {
    let [berlin, paris] = scenario.start_linked(network(["berlin", "paris"])?)?;
    run(&berlin, "sorcha-peer ban paris --reason 'it floods'")?;
    let problem = scenario.await_problem(&paris, "PeerBanned", "paris")?;

    ensure_says(&run(&berlin, find_command(&problem.step, "bans")?)?, "it floods")?;
    run(&berlin, find_command(&problem.step, "unban")?)?;
    scenario.await_cure(&paris, &problem)?;
    await_linked([&*berlin, &*paris])
}
