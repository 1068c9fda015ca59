//! A peer accepts transactions before its first certificate is issued, and sends them only under that
//! certificate.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use sorcha_e2e::peer::Solo;
use sorcha_e2e::peers::bootstrap;
use sorcha_e2e::{plain, wait};

/// Generous: linking may wait for a backoff.
const ARRIVAL: Duration = Duration::from_secs(180);

fn check_nothing_is_quarantined(restarts: bool) -> anyhow::Result<()> {
    let alice = Solo::prepare("alice")?;
    let mut bob = alice.beside("bob")?;
    bob.configure(&bootstrap([&alice]))?;
    // Bob enrols, but the folder names no operator. The test moves his certificate into place instead.
    let [tls, issued, enrolment] = ["tls", "issued", "enrolment"].map(|name| bob.path().join(name));
    std::fs::rename(&tls, &issued)?;
    std::fs::create_dir(&enrolment)?;
    bob.set_environment(vec![("SORCHA_TLS_ENROLMENT".to_owned(), enrolment.display().to_string())]);
    let large = bob.path().join("large.bin");
    std::fs::write(&large, vec![7_u8; 1_000_000])?;

    let _alice = alice.start()?;
    let mut running = Some(bob.start()?);
    for number in 0..20 {
        bob.submit(&format!("early {number}"))?.ok()?;
    }
    bob.cli(&["submit", &large.to_string_lossy()])?.ok()?;
    if let Some(running) = running.take_if(|_| restarts) {
        running.stop()?;
    }
    std::fs::rename(&issued, &tls)?;
    let _bob = running.map_or_else(|| bob.start(), Ok)?;

    let quarantined =
        || plain::metric(&alice.admin(), "sorcha_peer_transactions_quarantined_total").unwrap_or_default();
    let has_all = || alice.status().is_ok_and(|status| status["transactions"] == 21);
    wait::until("the transactions arrive", ARRIVAL, || (has_all() || quarantined() > 0).then_some(()))
        .with_context(|| bob.log())?;
    ensure!(quarantined() == 0, "{}", alice.log());
    wait::until("bob's outbox is empty", ARRIVAL, || (bob.status().ok()?["outbox"] == 0).then_some(()))
}

#[test]
fn transactions_from_before_the_first_certificate_arrive_without_quarantine() -> anyhow::Result<()> {
    check_nothing_is_quarantined(false)
}

#[test]
fn they_do_so_too_if_the_certificate_comes_with_a_restart() -> anyhow::Result<()> {
    check_nothing_is_quarantined(true)
}
