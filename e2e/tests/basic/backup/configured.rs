//! The backup that a peer writes itself, because of the setting `backup.to`.

use anyhow::ensure;
use serde_json::Value;
use sorcha_e2e::client::{await_answer, get, items, submit, text};
use sorcha_e2e::peer::Solo;
use sorcha_e2e::programs;

use crate::backup::location::Location;

/// Waits until the status has the problem `BackupFails`, and returns it.
fn await_failure(peer: &Solo) -> anyhow::Result<Value> {
    let find = |status: &Value| {
        items(&status["problems"]).iter().find(|problem| problem["code"] == "BackupFails").cloned()
    };
    Ok(find(&await_answer(peer, "/v1/status", |status| find(status).is_some())?).unwrap_or_default())
}

fn await_backup(peer: &Solo, transactions: u64) -> anyhow::Result<()> {
    await_answer(peer, "/v1/status", |status| {
        status["backup"]["transactions"] == transactions && text(&status["backup"]["fault"]).is_empty()
    })
    .map(drop)
}

#[test]
fn a_peer_backs_itself_up_and_remembers_the_location_until_it_is_retired() -> anyhow::Result<()> {
    let location = Location::directory()?;
    let address = location.address();
    let peer = &Solo::prepare("first")?;
    let key_file = peer.path().join("backup.key").display().to_string();
    peer.configure(&format!("backup: {{to: {address}, keyFile: {key_file}, every: 1s}}\n"))?;

    // Without its key, the backup fails and the peer works.
    let running = peer.start()?;
    submit(peer, "news", b"1")?;
    let problem = await_failure(peer)?;
    ensure!(text(&problem["message"]).contains(&key_file), "{problem}");
    std::fs::write(&key_file, "01".repeat(32))?;
    await_backup(peer, 1)?;

    ensure!(running.stop()?.success(), "{}", peer.log());
    let running = peer.start()?;
    submit(peer, "news", b"2")?;
    await_backup(peer, 2)?;
    let refused = peer.cli(&["backup", "retire", &address])?;
    ensure!(refused.code == Some(4) && refused.err.contains("backup.to"), "{refused:?}");
    running.stop()?;
    let verified = location.inspect("verify", &["--key-file", &key_file, "-o", "json"])?.ok()?.json()?;
    assert_eq!(verified["series"][0]["transactions"], 2);

    peer.configure("")?;
    let running = peer.start()?;
    let remembered = &get(peer, "/v1/status")?["backup"];
    ensure!(remembered["location"] == address && remembered["everyMs"] == 1000, "{remembered}");
    peer.cli(&["backup", "retire", &address])?.ok()?;
    drop(running);
    let _running = peer.start()?;
    ensure!(get(peer, "/v1/status")?["backup"].is_null());
    Ok(())
}

#[test]
fn a_location_that_cannot_be_is_a_problem_of_a_running_peer() -> anyhow::Result<()> {
    let peer = &Solo::prepare("first")?;
    peer.configure("backup: {to: 'ftp://ann:secret@127.0.0.1/backups'}\n")?;
    let _running = peer.start()?;
    let problem = await_failure(peer)?.to_string();
    ensure!(problem.contains("backup.to is no location") && !problem.contains("secret"), "{problem}");
    Ok(())
}

#[test]
fn config_check_reports_an_unusable_key_and_prints_the_drop_in() -> anyhow::Result<()> {
    let peer = &Solo::prepare("first")?;
    std::fs::create_dir_all(peer.state())?;
    let key_file = peer.path().join("backup.key").display().to_string();
    peer.configure(&format!("backup: {{to: /mnt/100% safe, keyFile: {key_file}}}\n"))?;
    let check = || programs::peer(&["config", "check", &peer.config_file().display().to_string()]);
    let missing = check()?;
    ensure!(missing.code == Some(2) && missing.err.contains("backup.keyFile"), "{missing:?}");
    std::fs::write(&key_file, "correct horse")?;
    let invalid = check()?;
    ensure!(invalid.code == Some(2) && invalid.err.contains("has no valid key"), "{invalid:?}");
    std::fs::write(&key_file, "01".repeat(32))?;
    let shown = check()?.ok()?.text();
    ensure!(shown.contains("\n[Service]\nProtectSystem=full\n\n"), "{shown}");
    ensure!(!shown.contains("/mnt"), "the start would depend on the location: {shown}");
    Ok(())
}

#[test]
fn config_check_ends_although_a_file_of_the_backup_never_answers() -> anyhow::Result<()> {
    let peer = &Solo::prepare("first")?;
    let key_file = peer.path().join("backup.key");
    programs::run(std::process::Command::new("mkfifo").arg(&key_file))?.ok()?;
    peer.configure(&format!("backup: {{to: /mnt/backup, keyFile: {}}}\n", key_file.display()))?;
    let checked = programs::peer(&["config", "check", &peer.config_file().display().to_string()])?.ok()?;
    ensure!(checked.err.contains("does not answer"), "{checked:?}");
    Ok(())
}

#[test]
fn a_new_backup_needs_a_key_or_none_and_an_existing_one_continues() -> anyhow::Result<()> {
    let location = Location::directory()?;
    let address = location.address();
    let peer = &Solo::prepare("first")?;
    let start = |key: &str| {
        peer.configure(&format!("backup: {{to: {address}, every: 1s{key}}}\n"))?;
        peer.start()
    };
    let running = start("")?;
    submit(peer, "news", b"1")?;
    let problem = await_failure(peer)?;
    ensure!(text(&problem["message"]).contains("needs a key: set backup.keyFile"), "{problem}");
    let refused = peer.cli(&["backup", "write", &address])?;
    ensure!(refused.code == Some(4) && refused.err.contains("set --key-file"), "{refused:?}");
    ensure!(location.read_all()?.is_empty());
    running.stop()?;

    let running = start(", keyFile: none")?;
    await_backup(peer, 1)?;
    running.stop()?;

    let _running = start("")?;
    submit(peer, "news", b"2")?;
    await_backup(peer, 2)
}
