//! Who may use the service `Backup`: the administrator on the local API, and the operator's backup on the
//! peer port.

use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, ensure};
use sorcha_e2e::client::{await_answer, items, submit, text};
use sorcha_e2e::peer::Solo;
use sorcha_e2e::worker::Worker;
use sorcha_e2e::{programs, wait};

use crate::backup::harness::{History, ORDERS, SOON, create_orders, ensure_one_message, lose_disks};
use crate::backup::location::Location;

#[test]
fn the_token_of_an_application_neither_writes_nor_restores_a_backup() -> anyhow::Result<()> {
    let location = Location::directory()?;
    let peer = &Solo::prepare("till")?;
    let file = |name: &str| peer.path().join(name).display().to_string();
    std::fs::write(file("admin.token"), "token-of-the-administrator")?;
    std::fs::write(file("shop.token"), "token-of-the-application-shop")?;
    std::fs::write(
        file("applications.yaml"),
        "applications:\n- {name: shop, tokenFile: shop.token, write: ['*'], read: ['*']}\n",
    )?;
    peer.require_tokens()?;
    let [admin, shop] = ["admin.token", "shop.token"].map(|name| format!("--token-file={}", file(name)));
    let _running = peer.spawn()?;
    let submit = || peer.cli(&["submit", "--register=news", "--text=1", &shop]).ok()?.ok().ok();
    wait::until("the application submits", SOON, submit).with_context(|| peer.log())?;

    ensure_one_message(&location.run(peer, "write", &[&shop])?, &["shop"])?;
    ensure!(!std::fs::exists(location.address())?);
    location.back_up(peer, &[&admin])?;
    ensure_one_message(&location.run(peer, "restore", &[&shop])?, &["shop"])?;
    ensure_one_message(&peer.cli(&["backup", "accept-expired", &shop])?, &["shop"])?;
    location.restore(peer, &[&admin]).map(drop)
}

/// `backup write` through the peer port of the peer `owner`.
fn write_as(location: &Location, peer: &Solo, certificates: &Path) -> Command {
    let mut command = location.program();
    command.args([
        "backup",
        "write",
        &location.address(),
        &format!("--peer-port=owner={}", peer.peer_address()),
    ]);
    command.arg("--certificates").arg(certificates);
    command
}

/// Issues the certificate of the operator's backup into a peer's directory.
fn issue_for_backup(peer: &Solo) -> anyhow::Result<std::path::PathBuf> {
    let mut issue = programs::command("sorcha-peer");
    let directory = peer.path().join("backup");
    issue
        .args(["cert", "issue", "--uri", "spiffe://solo.test/solo/backup.operator", "--ca"])
        .arg(peer.path().join("ca"));
    programs::run(issue.arg("--out").arg(&directory))?.ok()?;
    Ok(directory)
}

#[test]
fn on_the_peer_port_only_the_operators_backup_writes_and_restores() -> anyhow::Result<()> {
    let location = Location::directory()?;
    let peer = &Solo::prepare("owner")?;
    let ordinary = peer.beside("ordinary")?;
    let certificates = issue_for_backup(peer)?;
    let running = peer.start()?;
    create_orders(peer, &[])?;
    for register in ["news", ORDERS] {
        submit(peer, register, b"text")?;
    }
    let refused = Worker::start(&write_as(&location, peer, &ordinary.path().join("tls")))?.finish(SOON)?;
    ensure_one_message(&refused, &["backup.operator"])?;
    ensure!(!std::fs::exists(location.address())?);
    Worker::start(&write_as(&location, peer, &certificates))?.finish(SOON)?.ok()?;
    assert_eq!(location.ensure_whole()?, 2);
    let history = History::of(peer)?;

    let running = lose_disks([peer], [running])?;
    let restore_first = ["--follow", "--every=100ms", "--restore"];
    let writer = Worker::start(write_as(&location, peer, &certificates).args(restore_first))?;
    let is_done = |status: &serde_json::Value| {
        status["backup"]["restorePhase"] == "done" && status["backup"]["transactions"] == 2
    };
    let report = &await_answer(peer, "/v1/status", is_done).with_context(|| writer.errors())?["backup"];
    ensure!(
        text(&report["restoreMessage"]).starts_with("Restored 2 ") && report["restoreIncomplete"] == false,
        "{report}"
    );
    history.await_at(peer)?;
    drop((writer, running));

    // A network with a new CA waits for the old root, and writes nothing meanwhile.
    let successor = &Solo::launch("owner")?;
    let objects = location.read_all()?;
    let _writer =
        Worker::start(write_as(&location, successor, &issue_for_backup(successor)?).args(restore_first))?;
    let status =
        await_answer(successor, "/v1/status", |status| status["backup"]["restorePhase"] == "waiting")?;
    let [root] = items(&status["backup"]["unknownRoots"]) else { anyhow::bail!("not one root: {status}") };
    ensure!(location.read_all()? == objects);
    std::fs::write(successor.path().join("tls/retired.crt"), text(root))?;
    await_answer(successor, "/v1/status", is_done)?;
    history.await_at(successor)
}
