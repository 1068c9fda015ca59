//! Wrong settings of a peer or of its machine.

use sorcha_e2e::clock::Clock;
use sorcha_e2e::peer::Solo;
use sorcha_e2e::peers::{certify, configure, network};

use super::scenario::Scenario;
use super::shell::ensure_says;

pub(super) fn a_clock_is_slow(scenario: &mut Scenario<'_>) -> anyhow::Result<()> {
    let [berlin, paris] = network(["berlin", "paris"])?;
    configure(&[&berlin, &paris], "discovery: {heartbeatInterval: 2s}\n")?;
    let clock = Clock::make(paris.path())?;
    clock.set(-120)?;
    certify(&clock, &[&berlin, &paris])?;
    let [_berlin, paris] = scenario.start_linked([berlin, paris.with_clock(&clock)])?;
    let problem = scenario.await_problem(&paris, "ClockWrong", "paris")?;

    // This command would change the machine that runs the tests.
    ensure_says(&problem.command, "sudo timedatectl set-ntp true")?;
    clock.set(0)?;
    scenario.await_cure(&paris, &problem)
}

pub(super) fn a_line_of_partners_lacks_its_trust_domain(scenario: &mut Scenario<'_>) -> anyhow::Result<()> {
    let berlin = Solo::prepare("berlin")?;
    let partner = Solo::prepare_in("partner.test", "rome")?;
    berlin.trust(&partner)?;
    partner.trust(&berlin)?;
    let berlin = scenario.start(berlin)?;
    let partner = scenario.start(partner)?;
    let file = berlin.path().join("partners");
    let address = partner.peer_address();
    std::fs::write(&file, format!("{address}\n"))?;
    let problem = scenario.await_problem(&berlin, "ConfigFaulty", "berlin")?;

    ensure_says(&problem.step, "Correct it")?;
    std::fs::write(&file, format!("partner.test {address}\n"))?;
    scenario.await_cure(&berlin, &problem)
}
