//! Certificates that expire, are damaged, or are not trusted.

use std::fs;

use sorcha_e2e::client::{await_count, submit};
use sorcha_e2e::clock::Clock;
use sorcha_e2e::peer::Solo;
use sorcha_e2e::peers::configure;

use super::scenario::Scenario;
use super::shell::{ensure_says, find_command, run};

const DAY_SECONDS: i64 = 86_400;

/// Lets a certificate of 30 days age, and renews it as the problem says.
fn renew_after(scenario: &mut Scenario<'_>, days: i64, code: &'static str) -> anyhow::Result<()> {
    let berlin = Solo::prepare("berlin")?;
    let clock = Clock::make(berlin.path())?;
    let berlin = scenario.start(berlin.with_clock(&clock))?;
    clock.set(days * DAY_SECONDS)?;
    let problem = scenario.await_problem(&berlin, code, "berlin")?;

    let issue = find_command(&problem.step, "cert issue")?;
    run(&berlin, &issue.replace("CA_DIR", "ca").replace("TLS_DIR", "tls"))?;
    scenario.await_cure(&berlin, &problem)
}

pub(super) fn a_certificate_is_not_renewed(scenario: &mut Scenario<'_>) -> anyhow::Result<()> {
    renew_after(scenario, 25, "CertificateEnds")
}

pub(super) fn a_certificate_expires(scenario: &mut Scenario<'_>) -> anyhow::Result<()> {
    renew_after(scenario, 31, "CertificateInvalid")
}

pub(super) fn the_authority_is_ten_years_old(scenario: &mut Scenario<'_>) -> anyhow::Result<()> {
    let berlin = Solo::prepare("berlin")?;
    let clock = Clock::make(berlin.path())?;
    let berlin = berlin.with_clock(&clock);
    clock.set(3_600 * DAY_SECONDS)?;
    let issue = format!("sorcha-peer cert issue --uri {} --out tls", berlin.uri());
    run(&berlin, &format!("{issue} --ca ca"))?;
    let berlin = scenario.start(berlin)?;
    let problem = scenario.await_problem(&berlin, "AuthorityEnds", "solo.test")?;

    ensure_says(
        &problem.step,
        "Replace it, as docs/operating/certificates.md#replace-a-certificate-authority describes",
    )?;
    run(&berlin, "sorcha-peer cert create-ca --trust-domain solo.test --out new-ca")?;
    run(&berlin, &format!("{issue} --ca new-ca"))?;
    scenario.await_cure(&berlin, &problem)
}

pub(super) fn a_certificate_file_is_overwritten(scenario: &mut Scenario<'_>) -> anyhow::Result<()> {
    let berlin = scenario.start(Solo::prepare("berlin")?)?;
    let file = berlin.path().join("tls/tls.crt");
    let certificate = fs::read(&file)?;
    fs::write(&file, "404 Not Found")?;
    let problem = scenario.await_problem(&berlin, "ConfigFaulty", "berlin")?;

    ensure_says(&problem.step, "Correct the files. The peer loads them without a restart")?;
    fs::write(&file, certificate)?;
    scenario.await_cure(&berlin, &problem)
}

pub(super) fn the_wrong_peer_is_revoked(scenario: &mut Scenario<'_>) -> anyhow::Result<()> {
    let berlin = scenario.start(Solo::prepare("berlin")?)?;
    let denied = berlin.path().join("denied");
    fs::write(&denied, "revoke berlin\n")?;
    let problem = scenario.await_problem(&berlin, "PeerRemoved", "berlin")?;

    ensure_says(&problem.step, "take its revocation out of the manifest or the file `denied`")?;
    fs::write(&denied, "")?;
    scenario.await_cure(&berlin, &problem)
}

pub(super) fn a_peer_lacks_the_root_of_a_partner(scenario: &mut Scenario<'_>) -> anyhow::Result<()> {
    let berlin = Solo::prepare("berlin")?;
    let partner = Solo::prepare_in("partner.test", "rome")?;
    let paris = berlin.beside("paris")?;
    berlin.trust(&partner)?;
    partner.trust(&berlin)?;
    configure(&[&berlin, &paris, &partner], "")?;
    let [berlin, partner] = scenario.start_linked([berlin, partner])?;
    submit(&partner, "news", b"an offer")?;
    await_count(&berlin, 1)?;
    let paris = scenario.start(paris)?;
    let problem = scenario.await_problem(&paris, "TransactionsQuarantined", "partner.test")?;

    ensure_says(&run(&paris, &problem.command)?, "rome")?;
    ensure_says(&problem.step, "add its root certificate")?;
    paris.trust(&partner)?;
    await_count(&paris, 1)?;
    scenario.await_cure(&paris, &problem)
}
