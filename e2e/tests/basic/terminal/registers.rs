//! A slip with a private register gets a question on a terminal, and a refusal in a script.

use anyhow::ensure;
use serde_json::json;
use sorcha_e2e::client::{get, items, run_register_command, submit};
use sorcha_e2e::peer::Solo;
use sorcha_e2e::peers::{network, start_linked};

use super::screen::answer;

const WAGES: &str = "solo.test/wages";

#[test]
fn a_dry_run_gives_the_warnings_of_the_real_run() -> anyhow::Result<()> {
    let [owner, till] = &network(["owner", "berlin-till"])?;
    let _running = start_linked([owner, till])?;
    run_register_command(owner, &["create", "wages", "--members", "laptop", "--yes"])?;
    run_register_command(owner, &["remove", "wages", "laptop", "--writer", "--force"])?;
    for (added, warning) in [
        (&["stranger"][..], "unknown peer: this peer has never seen"),
        (&["till"][..], "If you meant berlin-till"),
        (&["laptop", "--writer"][..], "a writer returns"),
    ] {
        let command = [&["register", "add", "wages"][..], added].concat();
        let planned = owner.cli(&[&command[..], &["--dry-run"]].concat())?.ok()?;
        ensure!(planned.err.contains(warning) && !planned.err.contains("register remove"), "{planned:?}");
        let done = owner.cli(&[&command[..], &["--yes"]].concat())?.ok()?;
        ensure!(done.text().contains(warning) || done.err.contains(warning), "{done:?}");
    }
    let planned = owner.cli(&["register", "add", "wages", "berlin-till", "--dry-run"])?.ok()?;
    ensure!(planned.err.is_empty(), "{planned:?}");
    Ok(())
}

#[test]
fn a_very_short_retention_needs_a_confirmation() -> anyhow::Result<()> {
    let peer = &Solo::launch("owner")?;
    run_register_command(peer, &["create", "wages"])?;
    submit(peer, WAGES, b"Ann")?;
    let age_ms = || anyhow::Ok(get(peer, &format!("/v1/registers/{WAGES}"))?["retentionAgeMs"].clone());
    let shown = run_register_command(peer, &["set", "wages", "--retention-age", "1y", "--dry-run"])?;
    ensure!(shown.contains("This would delete 0 transactions of register"), "{shown}");
    let screen = answer(peer, "register set wages --retention-age 60s", "n")?;
    ensure!(screen.contains("Continue?") && age_ms()? == 0, "{screen}");

    let refused = peer.cli(&["register", "set", "wages", "--retention-age", "60s"])?;
    ensure!(refused.code == Some(4) && refused.err.contains("--yes") && age_ms()? == 0, "{refused:?}");

    answer(peer, "register set wages --retention-age 600s", "y")?;
    assert_eq!(age_ms()?, 600_000);
    run_register_command(peer, &["set", "wages", "--retention-age", "300s", "--yes"])?;
    assert_eq!(age_ms()?, 300_000);
    Ok(())
}

#[test]
fn a_mistyped_member_is_corrected_or_questioned() -> anyhow::Result<()> {
    let [first, second] = &network(["demo-peers-0", "demo-peers-1"])?;
    let _running = start_linked([first, second])?;
    let members =
        |name: &str| anyhow::Ok(get(first, &format!("/v1/registers/solo.test/{name}"))?["members"].clone());
    let both = json!([first.uri(), second.uri()]);
    run_register_command(first, &["create", "orders", "--members", "demo-peers-1."])?;
    assert_eq!(members("orders")?, both);
    let screen = answer(first, "register add orders berlin.", "n")?;
    ensure!(screen.contains("no peer can have this name") && members("orders")? == both, "{screen}");
    let screen = answer(first, "register create wages --members peers-1", "y")?;
    ensure!(screen.contains("Continue?") && members("wages")? == both, "{screen}");
    Ok(())
}

#[test]
fn a_dry_run_shows_the_effect_and_changes_nothing() -> anyhow::Result<()> {
    let [owner, member] = &network(["owner", "member"])?;
    let _running = start_linked([owner, member])?;
    run_register_command(owner, &["create", "wages", "--members", "member"])?;
    let id = submit(owner, WAGES, b"Ann")?;
    for (command, effect) in [
        ("register create orders".to_owned(), "create the private register solo.test/orders"),
        ("register add wages rome".to_owned(), "of register solo.test/wages, of which this peer holds 1"),
        ("register remove wages member".to_owned(), "member (member, writer) from register"),
        ("register recover wages --force".to_owned(), "claim register"),
        (
            format!("register erase wages {id} --reason test"),
            "1 transaction of register solo.test/wages at 2 members",
        ),
        (format!("submit --register {WAGES} --text Bob"), "to 2 members"),
    ] {
        let args: Vec<&str> = command.split(' ').chain(["--dry-run"]).collect();
        let shown = owner.cli(&args)?.ok()?.text();
        ensure!(shown.contains(effect), "{command}: {shown}");
    }
    let list = get(owner, "/v1/registers")?;
    ensure!(
        matches!(items(&list["registers"]), [only] if only["number"] == 1 && only["transactions"] == 1),
        "{list}"
    );
    assert_eq!(owner.cli(&["get", &id])?.ok()?.text(), "Ann");
    Ok(())
}

#[test]
fn a_key_of_another_register_or_body_is_refused() -> anyhow::Result<()> {
    let peer = Solo::launch("shop")?;
    let send = |register, text| {
        peer.cli(&["submit", "--register", register, "--text", text, "--idempotency-key", "1001"])
    };
    for _ in 0..2 {
        assert_eq!(send("orders", "tea")?.ok()?.err, "");
    }
    for (register, text) in [("orders", "rum"), ("invoices", "tea")] {
        let refused = send(register, text)?;
        ensure!(refused.code == Some(4) && refused.out.is_empty(), "{refused:?}");
        ensure!(refused.err.contains("'1001' belongs to transaction"), "{refused:?}");
    }
    Ok(())
}
