//! Commands that root runs on the files of a peer that runs as another user.

use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, chown, symlink};
use std::path::Path;
use std::process::Command;

use anyhow::ensure;
use sorcha_e2e::peer::Solo;
use sorcha_e2e::{needs, programs, require, store_files};

/// The user `nobody`.
const SERVICE: u32 = 65_534;

/// A peer that has stored a transaction, and whose directories belong to the service's user.
fn peer_of_service() -> anyhow::Result<Solo> {
    let peer = Solo::prepare("alice")?;
    std::fs::set_permissions(peer.path(), std::fs::Permissions::from_mode(0o755))?;
    std::fs::set_permissions(peer.config_file(), std::fs::Permissions::from_mode(0o644))?;
    let running = peer.start()?;
    peer.submit("kept")?.ok()?;
    running.stop()?;
    let owner = format!("{SERVICE}:{SERVICE}");
    programs::run(Command::new("chown").args(["-R", &owner]).arg(peer.state()).arg(peer.path().join("tls")))?
        .ok()?;
    Ok(peer)
}

fn expect_owned(directory: &Path, after: &str) -> anyhow::Result<()> {
    let mut find = Command::new("find");
    find.arg(directory).args(["!", "-type", "l", "!", "-uid", &SERVICE.to_string()]);
    let others = programs::run(&mut find)?.ok()?.text();
    ensure!(others.is_empty(), "after {after} the service cannot open {others}");
    Ok(())
}

fn store(command: &str, peer: &Solo) -> anyhow::Result<()> {
    programs::run(programs::command("sorcha-peer").args(["store", command]).arg(peer.state()))?.ok().map(drop)
}

#[test]
fn what_root_adds_to_the_backup_of_a_user_belongs_to_that_user() -> anyhow::Result<()> {
    require!(needs::root());
    let peer = Solo::prepare("alice")?;
    let backup = peer.path().join("backup");
    std::fs::create_dir(&backup)?;
    chown(&backup, Some(SERVICE), Some(SERVICE))?;
    let _running = peer.start()?;
    peer.submit("kept")?.ok()?;
    peer.cli(&["backup", "write", &backup.display().to_string(), "--key-file=none"])?.ok()?;
    expect_owned(&backup, "a backup")
}

#[test]
fn files_that_root_writes_for_a_peer_belong_to_the_peers_user() -> anyhow::Result<()> {
    require!(needs::root());
    let peer = peer_of_service()?;
    for command in ["check", "stats", "repair"] {
        // A backup need not have it.
        std::fs::remove_file(peer.state().join("store.lock"))?;
        store(command, &peer)?;
        expect_owned(&peer.state(), command)?;
    }
    let files = ["store", "store.redb", "store.lock"].map(|name| peer.state().join(name));
    programs::run(Command::new("chown").args(["-R", "0:0"]).args(files))?.ok()?;
    store("repair", &peer)?;
    expect_owned(&peer.state(), "a repair of root's files")?;

    std::fs::remove_dir_all(peer.state())?;
    std::fs::create_dir(peer.state())?;
    chown(peer.state(), Some(SERVICE), Some(SERVICE))?;
    let running = peer.start()?;
    peer.cli(&["ban", "192.0.2.7"])?.ok()?;
    running.stop()?;
    expect_owned(&peer.state(), "run")?;

    peer.issue("ca", &[])?;
    expect_owned(&peer.path().join("tls"), "cert issue")?;
    // Only the key was given to the service.
    chown(peer.path().join("tls"), Some(0), Some(0))?;
    peer.issue("ca", &[])?;
    expect_owned(&peer.path().join("tls/tls.key"), "cert issue into root's directory")
}

#[test]
fn the_peers_user_gets_neither_the_key_of_a_ca_nor_the_target_of_a_link() -> anyhow::Result<()> {
    require!(needs::root());
    let peer = peer_of_service()?;
    peer.create_ca("state/ca")?;
    ensure!(peer.state().join("ca/ca.key").metadata()?.uid() == 0);
    let segment = store_files::last_segment(&peer.state())?;
    let target = peer.path().join("segment on another disk");
    std::fs::rename(&segment, &target)?;
    chown(&target, Some(0), Some(0))?;
    symlink(&target, &segment)?;
    store("repair", &peer)?;
    ensure!(target.metadata()?.uid() == 0);
    Ok(())
}

#[test]
fn a_check_under_sudo_names_the_files_that_the_peers_user_cannot_open() -> anyhow::Result<()> {
    require!(needs::root());
    let peer = peer_of_service()?;
    let check =
        || programs::run(programs::command("sorcha-peer").args(["config", "check"]).arg(peer.config_file()));
    ensure!(check()?.ok()?.err.is_empty(), "{}", check()?.err);
    let files = ["peer.yaml", "tls/tls.key", "state/store.redb", "state/store/tail"]
        .map(|name| peer.path().join(name));
    for file in &files {
        chown(file, Some(0), Some(0))?;
        std::fs::set_permissions(file, std::fs::Permissions::from_mode(0o600))?;
    }
    let refused = check()?;
    ensure!(refused.code == Some(2), "{refused:?}");
    let warnings = refused.err;
    for file in &files {
        ensure!(
            warnings.contains(&format!("{} cannot be opened by user {SERVICE}", file.display())),
            "{warnings}"
        );
    }
    Ok(())
}
