//! A command that deletes or hides data, or gives access to it, can show its effect first, and asks if its
//! input is doubtful.

use anyhow::ensure;
use sorcha_e2e::client::{SOON, id_of};
use sorcha_e2e::peer::Solo;
use sorcha_e2e::{plain, programs};

use super::screen::{start, unwrap_lines};

/// Those of `sorcha-peer` and of `kubectl sorcha`.
const SHARED_COMMANDS: &[&str] = &[
    "ban",
    "cursors delete",
    "cursors drop",
    "cursors move",
    "drain",
    "outbox discard",
    "recover",
    "register erase",
    "register leave",
    "submit",
    "tail",
    "unban",
];
const PEER_COMMANDS: &[&str] = &[
    "application add",
    "application add-token",
    "application init",
    "application retire-token",
    "backup restore",
    "backup write",
    "cert issue",
    "cert network",
    "init",
    "invite",
    "join",
    "promote",
    "readmit",
    "register add",
    "register create",
    "register recover",
    "register remove",
    "register set",
    "remove",
    "store accept-loss",
    "store import",
    "store repair",
];
const PLUGIN_COMMANDS: &[&str] = &["join-token", "partner add", "partner remove", "partner retire"];

#[test]
fn every_command_that_deletes_hides_or_grants_has_a_dry_run() -> anyhow::Result<()> {
    for (program, commands) in [
        ("sorcha-peer", [SHARED_COMMANDS, PEER_COMMANDS].concat()),
        ("kubectl-sorcha", [SHARED_COMMANDS, PLUGIN_COMMANDS].concat()),
        ("sorcha-operator", vec!["join-token"]),
        ("sorcha-bridge", vec!["recopy", "recover", "share", "unshare", "unsubscribe"]),
    ] {
        for command in commands {
            let help =
                programs::run(programs::command(program).args(command.split(' ')).arg("-h"))?.ok()?.text();
            let has_flag = help.lines().any(|line| line.trim_start().starts_with("--dry-run"));
            ensure!(has_flag, "`{program} {command}` lacks --dry-run");
        }
    }
    Ok(())
}

#[test]
fn tail_asks_before_it_takes_the_cursor_of_a_worker_and_peek_takes_nothing() -> anyhow::Result<()> {
    let peer = Solo::launch("alice")?;
    for (register, body) in [("orders", "one"), ("news", "other"), ("orders", "two"), ("orders", "three")] {
        peer.cli(&["submit", "--register", register, "--text", body])?.ok()?;
    }
    let take = |query: &str| -> anyhow::Result<serde_json::Value> {
        let path = format!("/v1/cursors/billing/take?register=orders&lease=10m&{query}");
        Ok(plain::request(&peer.api(), "POST", &path, None, &[], SOON)?.json())
    };
    let first = take("max=1&wait=20s")?;
    let leased = take(&format!("max=1&wait=20s&done={}", first["batch"].as_str().unwrap_or_default()))?;

    // The terminal's input ends without an answer.
    let asked = start(&format!("sorcha-peer --api {} tail --cursor billing --no-follow", peer.api()))?
        .finish(SOON)?;
    let screen = unwrap_lines(&asked.text());
    ensure!(
        asked.code == Some(4) && screen.contains("add --peek") && screen.contains("Continue?"),
        "{screen}"
    );
    let tail = ["tail", "--cursor", "billing", "--no-follow", "--raw"];
    assert_eq!(peer.cli(&[&tail[..], &["--peek"]].concat())?.ok()?.text(), "twothree");
    let settled = take(&format!("max=0&done={}", leased["batch"].as_str().unwrap_or_default()))?;
    ensure!(settled["acknowledged"] == true, "the worker has lost its lease: {settled}");

    let deletion = peer.cli(&["cursors", "delete", "billing"])?;
    ensure!(deletion.code == Some(4) && deletion.err.contains("add --yes"), "{deletion:?}");
    let script = peer.cli(&[&tail[..], &["--yes"]].concat())?.ok()?;
    ensure!(script.text() == "otherthree" && script.err.contains("add --peek"), "{script:?}");
    Ok(())
}

#[test]
fn a_cursor_whose_register_is_corrected_gets_the_waiting_transactions() -> anyhow::Result<()> {
    let peer = Solo::launch("alice")?;
    for register in ["orders", "order"] {
        peer.cli(&["submit", "--register", register, "--text", register])?.ok()?;
    }
    let tail = |register: &str| {
        peer.cli(&["tail", "--cursor", "billing", "--yes", "--register", register, "--no-follow", "--raw"])?
            .ok()
    };
    assert_eq!(tail("order")?.text(), "order");
    let corrected = tail("orders")?;
    ensure!(corrected.text() == "orders" && corrected.err.is_empty(), "{corrected:?}");
    Ok(())
}

#[test]
fn a_dry_run_counts_what_a_cursor_would_skip_or_repeat_and_changes_nothing() -> anyhow::Result<()> {
    let peer = Solo::launch("alice")?;
    let mut id = String::new();
    for body in ["one", "two", "three"] {
        id = id_of(&peer.submit(body)?.ok()?.json()?)?;
    }
    peer.cli(&["tail", "--cursor", "billing", "--yes", "--count", "1"])?.ok()?;
    for (command, effect) in [
        ("cursors move billing --to earliest", "deliver 1 transaction again"),
        ("cursors move billing --to 1h", "deliver 1 transaction again"),
        ("cursors move billing --to latest", "skip 2 transactions"),
        ("cursors move billing --to 2999-01-01T00:00:00Z", "skip 2 transactions"),
        ("cursors delete billing", "2 waiting transactions"),
        ("cursors drop billing --all", "0 parked transactions"),
        ("tail --cursor billing", "2 waiting transactions"),
        (&format!("outbox discard {id}"), "keep this peer's copy"),
        ("drain --leave", "3 unconfirmed transactions"),
        ("ban 192.0.2.7", "disconnect 192.0.2.7"),
        ("store accept-loss", "0 transactions"),
    ] {
        let output = peer.cli(&command.split(' ').chain(["--dry-run"]).collect::<Vec<_>>())?.ok()?;
        ensure!(
            output.text().contains(effect) && output.text().contains("Nothing was changed"),
            "{command}: {output:?}"
        );
        ensure!(output.err.contains("moves forward") == command.contains("2999"), "{command}: {output:?}");
    }
    assert_eq!(peer.cli(&["cursors", "delete", "absent", "--dry-run"])?.code, Some(4));
    let status = peer.status()?;
    ensure!(status["outbox"] == 3 && status["bans"] == 0 && status["state"] != "draining", "{status}");
    assert_eq!(
        peer.cli(&["tail", "--cursor", "billing", "--yes", "--no-follow", "--raw"])?.ok()?.text(),
        "twothree"
    );
    Ok(())
}
