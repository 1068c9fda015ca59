//! What retention has removed, and which of that a peer was to learn of.

use anyhow::ensure;
use sorcha_e2e::client::{SOON, await_empty_outbox};
use sorcha_e2e::clock::Clock;
use sorcha_e2e::peer::Solo;
use sorcha_e2e::peers::certify;
use sorcha_e2e::wait;

fn await_held(peer: &Solo, transactions: u64) -> anyhow::Result<()> {
    wait::until("it holds them", SOON, || {
        peer.status().ok().filter(|status| status["transactions"] == transactions).map(drop)
    })
}

#[test]
fn a_peer_that_was_away_longer_than_retention_reports_the_missed_transactions() -> anyhow::Result<()> {
    let folder = tempfile::tempdir()?;
    let clock = Clock::make(folder.path())?;
    let first = Solo::prepare("first")?;
    let second = first.beside("second")?.with_clock(&clock);
    let away = first.beside("away")?.with_clock(&clock);
    let first = first.with_clock(&clock);
    for peer in [&first, &second, &away] {
        let address = first.peer_address();
        peer.configure(&format!("bootstrap: {{addresses: ['{address}']}}\nretention: {{bytes: 1Mi}}\n"))?;
    }
    // An hour passes in an instant: what is younger than a minute is never removed.
    clock.set(-3600)?;
    certify(&clock, &[&first, &second, &away])?;
    let _running = [first.start()?, second.start()?];
    let running = away.start()?;
    first.submit("before")?.ok()?;
    await_held(&away, 1)?;
    running.stop()?;
    let body = folder.path().join("body");
    std::fs::write(&body, vec![b'x'; 100_000])?;
    for _ in 0..20 {
        first.cli(&["submit", &body.to_string_lossy()])?.ok()?;
    }
    await_held(&second, 21)?;
    await_empty_outbox(&first)?;
    clock.set(0)?;
    let removed = wait::until("both remove what is too much", SOON, || {
        let [first, second] = [&first, &second].map(|peer| peer.status().ok()?["expired"].as_u64());
        first.filter(|removed| *removed > 1 && first == second)
    })?;
    first.submit("after")?.ok()?;

    let _running = away.start()?;
    // It holds the first of them.
    let missed = removed - 1;
    let found = wait::until("it has caught up and knows what it missed", SOON, || {
        away.status().ok().filter(|status| status["removedWhileAway"].as_u64() >= Some(missed))
    })?;
    ensure!(found["removedWhileAway"] == missed, "{missed}: {found}");
    let message = format!("{missed} transactions, which retention removed before this peer returned");
    ensure!(away.cli(&["status"])?.ok()?.text().contains(&message));
    let tailed = away.cli(&["tail", "--from", "earliest", "--no-follow"])?.ok()?;
    let range = format!("numbers 2 to {removed} of {}", first.uri());
    let reports_gap = tailed.err.lines().any(|line| {
        line.contains(&range) && line.ends_with("were removed by retention before this peer returned")
    });
    ensure!(reports_gap, "{range}: {}", tailed.err);
    Ok(())
}
