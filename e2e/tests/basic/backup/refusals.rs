//! A restore brings back the transactions of an unknown root once it is confirmed, and those that a revoked
//! peer had signed earlier.

use std::time::{Duration, Instant};

use anyhow::ensure;
use jiff::{SignedDuration, Timestamp};
use serde_json::Value;
use sorcha_e2e::client::{await_answer, items, submit, text};
use sorcha_e2e::peer::Solo;
use sorcha_e2e::peers::{network, start_linked};
use sorcha_e2e::wait;

use crate::backup::harness::{
    History, ORDERS, SOON, await_membership, create_orders, ensure_delivers, ensure_one_message,
};
use crate::backup::location::Location;

/// Restores, which must end with a refusal. Returns the report.
pub(crate) fn restore_in_part(location: &Location, peer: &Solo) -> anyhow::Result<Value> {
    let output = location.run(peer, "restore", &["-o", "json"])?;
    ensure!(output.code != Some(0) && output.err.contains("was refused"), "{}{}", output.text(), output.err);
    output.json()
}

/// How many things a restore has refused for this cause.
pub(crate) fn count_refused(report: &Value, cause: &str) -> u64 {
    let refusals = items(&report["refusals"]).iter().filter(|refusal| refusal["cause"] == cause);
    refusals.filter_map(|refusal| refusal["count"].as_u64()).sum()
}

#[test]
fn a_network_with_a_new_ca_restores_once_the_old_root_is_confirmed() -> anyhow::Result<()> {
    let location = Location::directory()?;
    let old = &Solo::prepare("owner")?;
    let running = old.start()?;
    run_old_network(old)?;
    location.back_up(old, &[])?;
    let history = History::of(old)?;
    drop(running);

    let [owner, member] = &network(["owner", "member"])?;
    let _running = start_linked([owner, member])?;
    let roots = location.inspect("roots", &["-o", "json"])?.ok()?.json()?;
    let [root] = items(&roots) else { anyhow::bail!("not one root: {roots}") };
    let fingerprint = text(&root["fingerprint"]);
    let refused = location.run(owner, "restore", &[])?;
    ensure!(refused.code != Some(0) && refused.err.contains(fingerprint), "{}", refused.err);
    ensure!(refused.text().contains("(untrusted)"), "{}", refused.text());
    let report = restore_in_part(&location, owner)?;
    ensure!(report["stored"] == 0 && count_refused(&report, "untrusted") == 2, "{report}");
    ensure_one_message(&location.inspect("roots", &["--confirm", &"0".repeat(64)])?, &["has no root"])?;

    let pem = location.inspect("roots", &["--confirm", &fingerprint.to_uppercase()])?.ok()?.out;
    assert_eq!(pem, std::fs::read(old.path().join("ca/ca.crt"))?);
    std::fs::write(owner.path().join("tls/retired.crt"), &pem)?;
    wait::until("the owner reads the file", SOON, || {
        owner.log().contains("loaded new certificate files").then_some(())
    })?;
    location.restore(owner, &[])?;
    // The member gets the root late. It must not wait the minute after which the owner offers the register
    // again.
    wait::until("the member refuses the declaration", SOON, || {
        member.log().contains("refused a declaration").then_some(())
    })?;
    std::fs::write(member.path().join("tls/retired.crt"), &pem)?;
    let began = Instant::now();
    await_membership(member, true)?;
    assert!(began.elapsed() < Duration::from_secs(40), "{:?}", began.elapsed());
    for peer in [owner, member] {
        history.await_at(peer)?;
    }
    submit(member, &format!("{ORDERS}&ack=1"), b"under the new root").map(drop)
}

fn run_old_network(owner: &Solo) -> anyhow::Result<()> {
    create_orders(owner, &[])?;
    owner.cli(&["register", "add", ORDERS, "member", "--writer", "--yes"])?.ok()?;
    ["news", ORDERS]
        .into_iter()
        .try_for_each(|register| submit(owner, register, b"under the old root").map(drop))
}

#[test]
fn what_a_backup_held_before_a_revocation_comes_back_and_the_key_stays_revoked() -> anyhow::Result<()> {
    let [before, after] = [Location::directory()?, Location::directory()?];
    let [first, stolen] = &network(["first", "stolen"])?;
    let [first_runs, stolen_runs] = start_linked([first, stolen])?;
    let [own, earlier] = [submit(first, "news&ack=1", b"1")?, submit(stolen, "news&ack=1", b"2")?];
    let issued_before = Timestamp::now() - SignedDuration::from_secs(1);
    before.back_up(first, &[])?;
    let denied = first.path().join("denied");
    std::fs::write(&denied, format!("revoke stolen {issued_before}\n"))?;
    await_answer(first, "/v1/status", |status| status["peersLinked"] == 0)?;
    after.back_up(first, &[])?;
    drop((first_runs, stolen_runs));

    std::fs::remove_dir_all(first.state())?;
    let running = first.start()?;
    assert_eq!(after.restore(first, &["--revoked-only"])?["stored"], 1);
    ensure_delivers(first, &[&earlier])?;
    // This backup lacks the revocation, and was written after the time that the revocation names.
    let report = restore_in_part(&before, first)?;
    ensure!(report["stored"] == 1 && count_refused(&report, "revoked") == 1, "{report}");
    ensure!(report["refusals"].to_string().contains("--revoked-only --ignore-revocations"), "{report}");
    assert_eq!(before.run(first, "restore", &["--ignore-revocations"])?.code, Some(4));
    assert_eq!(before.restore(first, &["--revoked-only", "--ignore-revocations"])?["present"], 1);
    let report = after.restore(first, &[])?;
    ensure!(report["present"] == 2 && report["warnings"].to_string().contains("--revoked-only"), "{report}");

    let stolen_runs = stolen.start()?;
    let forged = submit(stolen, "news", b"3")?;
    let file = stolen.path().join("forged").display().to_string();
    stolen.cli(&["outbox", "export", &forged, &file])?.ok()?;
    ensure_one_message(&first.cli(&["outbox", "import", &file])?, &["revoked"])?;
    ensure_delivers(first, &[&own, &earlier])?;
    drop((running, stolen_runs));

    // The file is lost with the machine.
    std::fs::remove_file(denied)?;
    std::fs::remove_dir_all(first.state())?;
    let _running = first.start()?;
    let output = after.run(first, "restore", &[])?;
    ensure_one_message(&output, &[&format!("add `revoke {}", stolen.uri())])?;
    ensure_delivers(first, &[])?;
    after.restore(first, &["--ignore-revocations"])?;
    ensure_delivers(first, &[&own, &earlier])
}
