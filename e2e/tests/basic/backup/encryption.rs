//! An encrypted backup reveals nothing, its key can be replaced, and no writer adds unencrypted objects to
//! it.

use anyhow::ensure;
use sorcha_e2e::client::{create_open, items, submit};
use sorcha_e2e::peer::Solo;
use sorcha_e2e::worker::Worker;
use sorcha_e2e::{programs, released_programs};

use crate::backup::harness::{
    History, MARKER, ORDERS, SOON, create_orders, ensure_one_message, lose_disks, marked_body,
};
use crate::backup::location::Location;

/// An open register.
const FORECASTS: &str = "forecasts";

fn generate_key() -> anyhow::Result<String> {
    Ok(programs::peer(&["backup", "key"])?.ok()?.text())
}

/// Saves a key file in a peer's directory, and returns the option that names it.
fn save_keys(peer: &Solo, name: &str, keys: &str) -> anyhow::Result<String> {
    let path = peer.path().join(name);
    std::fs::write(&path, keys)?;
    Ok(format!("--key-file={}", path.display()))
}

/// Fails if the name or the content of any object has a body or the name of a register.
fn ensure_unreadable(location: &Location) -> anyhow::Result<()> {
    let secrets = regex::bytes::Regex::new(&format!("{MARKER}|orders|{FORECASTS}"))?;
    for (path, content) in location.read_all()? {
        ensure!(!secrets.is_match(path.as_bytes()) && !secrets.is_match(&content), "{path} is readable");
    }
    Ok(())
}

#[test]
fn a_key_encrypts_an_existing_backup_and_can_be_replaced() -> anyhow::Result<()> {
    let location = Location::directory()?;
    let peer = &Solo::prepare("owner")?;
    let running = peer.start()?;
    create_orders(peer, &[])?;
    create_open(&[peer], FORECASTS)?;
    submit(peer, ORDERS, &marked_body(1, 200_000))?;
    let warnings = location.run(peer, "write", &[])?.ok()?.err;
    ensure!(warnings.contains("holds private registers and is not encrypted"), "{warnings}");

    let old_key = generate_key()?;
    let new_key = generate_key()?;
    let old = save_keys(peer, "old.key", &old_key)?;
    let new = save_keys(peer, "new.key", &new_key)?;
    submit(peer, FORECASTS, &marked_body(2, 200))?;
    assert_eq!(location.back_up(peer, &[&old])?["encrypted"], true);
    ensure_unreadable(&location)?;

    let objects = location.read_all()?;
    for verb in ["write", "verify", "restore"] {
        let run = |flags: &[&str]| match verb {
            "verify" => location.inspect(verb, flags),
            _ => location.run(peer, verb, flags),
        };
        ensure_one_message(&run(&[])?, &["is encrypted", "--key-file"])?;
        ensure_one_message(&run(&[&new])?, &["is encrypted", "the key file has only"])?;
    }
    location.back_up(peer, &[&old])?;
    ensure!(location.read_all()? == objects, "a run without news has written");

    let both = save_keys(peer, "both.key", &format!("{new_key}{old_key}"))?;
    ensure!(location.inspect("verify", &[&both])?.ok()?.err.contains("still needs the key"));
    location.back_up(peer, &[&both])?;
    ensure!(location.inspect("verify", &[&both])?.ok()?.err.contains("no longer needs the key"));
    ensure_one_message(&location.inspect("verify", &[&old])?, &["is encrypted"])?;
    ensure_unreadable(&location)?;

    let history = History::of(peer)?;
    let _running = lose_disks([peer], [running])?;
    assert_eq!(location.restore(peer, &[&new])?["stored"], 2);
    history.await_at(peer)
}

#[test]
fn a_loss_in_an_encrypted_backup_is_accepted_only_with_yes() -> anyhow::Result<()> {
    let location = Location::directory()?;
    let peer = &Solo::launch("owner")?;
    let key = save_keys(peer, "backup.key", &generate_key()?)?;
    submit(peer, FORECASTS, b"rain")?;
    location.back_up(peer, &[&key])?;
    for pack in location.read_all()?.keys().filter(|path| path.contains("/packs/")) {
        location.delete(pack)?;
    }
    let listed = location.inspect("accept-loss", &[&key])?;
    ensure_one_message(&listed, &["--yes"])?;
    ensure!(listed.text().contains("has no pack for positions"), "{}", listed.text());
    ensure_one_message(&location.inspect("verify", &[&key])?, &["is not whole"])?;

    let accepted = location.inspect("accept-loss", &[&key, "--yes", "-o", "json"])?.ok()?.json()?;
    ensure!(accepted["accepted"] == true && items(&accepted["losses"]).len() == 1, "{accepted}");
    ensure!(location.inspect("verify", &[&key])?.ok()?.text().contains("has an accepted loss"));
    Ok(())
}

#[test]
fn a_released_writer_continues_todays_encrypted_backup() -> anyhow::Result<()> {
    let released = released_programs!();
    let location = Location::directory()?;
    let peer = &Solo::prepare("owner")?;
    let key = save_keys(peer, "backup.key", &generate_key()?)?;
    let _running = peer.start()?;
    submit(peer, FORECASTS, &marked_body(1, 200))?;
    location.back_up(peer, &[&key])?;
    submit(peer, FORECASTS, &marked_body(2, 200))?;
    for verb in ["verify", "write"] {
        let mut command = programs::command_of(&released.peer);
        command.args(["--api", &peer.api(), "backup", verb, &location.address(), &key]);
        Worker::start(&command)?.finish(SOON)?.ok()?;
    }
    ensure_unreadable(&location)?;
    let report =
        programs::peer(&["backup", "verify", &location.address(), &key, "-o", "json"])?.ok()?.json()?;
    assert_eq!(report["series"][0]["transactions"], 2);
    Ok(())
}
