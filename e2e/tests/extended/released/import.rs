//! The import of a store that a release wrote: it survives kills, and works by way of another folder.

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use serde_json::Value;
use sorcha_e2e::client::SOON;
use sorcha_e2e::peer::Solo;
use sorcha_e2e::programs::{self, ProgramOutput, run};
use sorcha_e2e::released::{Release, Released};
use sorcha_e2e::{load, released_programs, skip, store_files, wait};

/// Transactions of which an import writes several groups.
const MANY: usize = 5_000;
const BODY_BYTES: usize = 1024;
const SUBMIT_WITH_KEY: [&str; 5] = ["submit", "--text", "once", "--idempotency-key", "stored"];

/// What applications see of a store.
struct Contents {
    /// The position and id of each transaction.
    transactions: Vec<(Value, Value)>,
    bodies: Vec<u8>,
    cursor_position: Value,
    outbox: Value,
    /// The answer to a submission with a known idempotency key.
    id_of_key: String,
}

impl Contents {
    fn read(peer: &Solo) -> anyhow::Result<Self> {
        let id_of_key = peer.cli(&SUBMIT_WITH_KEY)?.ok()?.text();
        let lines = peer.cli(&["tail", "--from", "earliest", "--no-follow", "-o", "json"])?.ok()?.text();
        let headers: Vec<Value> = lines.lines().map(serde_json::from_str).collect::<Result<_, _>>()?;
        let cursors = peer.cli(&["cursors", "list", "-o", "json"])?.ok()?.json()?;
        Ok(Self {
            transactions: headers
                .iter()
                .map(|header| (header["position"].clone(), header["id"].clone()))
                .collect(),
            bodies: peer.cli(&["tail", "--from", "earliest", "--no-follow", "--raw"])?.ok()?.out,
            cursor_position: cursors["cursors"][0]["position"].clone(),
            outbox: peer.status()?["outbox"].clone(),
            id_of_key,
        })
    }

    /// Starts the peer, and checks that it has the same, that it has met no damage, and that the old files
    /// are gone.
    fn check_imported(&self, peer: &Solo) -> anyhow::Result<()> {
        let running = peer.start()?;
        let found = Self::read(peer)?;
        let count = found.transactions.len();
        let expected = self.transactions.len();
        ensure!(found.transactions == self.transactions, "{count} of {expected} transactions, not the same");
        assert_eq!(found.cursor_position, self.cursor_position);
        assert_eq!((&found.outbox, &found.id_of_key), (&self.outbox, &self.id_of_key));
        ensure!(found.bodies == self.bodies, "the bodies differ");
        running.stop()?;
        ensure!(!peer.log().contains("was damaged"), "{}", peer.log());
        assert_eq!(run_store_command(peer, &["check"])?.ok()?.json()?["layout"], 7);
        for name in ["store.new", "store.journal", "store/copied"] {
            ensure!(peer.state().join(name).symlink_metadata().is_err(), "{name} is left");
        }
        ensure!(peer.state().join("store.redb").symlink_metadata()?.is_file(), "the marker is no link");
        Ok(())
    }
}

/// Lets a release store `count` transactions, a cursor and an idempotency key, and kills it. Today's program
/// runs the peer from then on.
fn fill_and_kill(released: &Released, count: usize) -> anyhow::Result<(Solo, Contents)> {
    let peer = Solo::prepare("imported")?.wholly_by(&released.peer);
    let running = peer.start()?;
    load::submit_many(&peer.api(), "orders", count, BODY_BYTES)?;
    peer.cli(&["tail", "--cursor", "billing", "--count", "3"])?.ok()?;
    let contents = Contents::read(&peer)?;
    assert_eq!(contents.transactions.len(), count + 1);
    drop(running);
    Ok((peer.by(&programs::directory().join("sorcha-peer")), contents))
}

fn run_store_command(peer: &Solo, args: &[&str]) -> anyhow::Result<ProgramOutput> {
    run(programs::command("sorcha-peer").arg("store").args(args).arg(peer.state()).args(["-o", "json"]))
}

fn import_via(peer: &Solo, folder: &Path) -> anyhow::Result<ProgramOutput> {
    run_store_command(peer, &["import", "--via", folder.to_str().context("a UTF-8 path")?])
}

/// Copies what one folder holds into another. Holes in files take space afterwards.
fn copy_contents(from: &Path, to: &Path) -> anyhow::Result<()> {
    run(Command::new("cp").args(["-aT", "--sparse=never"]).args([from, to]))?.ok().map(drop)
}

/// Starts the peer and kills it ever later, until its new store has its final name. Returns the delay of each
/// kill.
fn kill_until_imported(peer: &Solo, seed: usize) -> anyhow::Result<Vec<Duration>> {
    let exists = |name: &str| peer.state().join(name).exists();
    let mut delays = Vec::new();
    let mut delay_ms_max = 10_u64;
    while !exists("store") {
        let random = BuildHasherDefault::<DefaultHasher>::default().hash_one((seed, delay_ms_max));
        let delay = Duration::from_millis(random % delay_ms_max);
        ensure!(delay < SOON, "the import does not end: {}", peer.log());
        let _killed_at_the_end = peer.spawn()?;
        wait::until("the import has begun", SOON, || (exists("store.new") || exists("store")).then_some(()))
            .with_context(|| peer.log())?;
        std::thread::sleep(delay);
        delays.push(delay);
        delay_ms_max += delay_ms_max / 3;
    }
    Ok(delays)
}

#[test]
fn a_store_is_imported_although_the_peer_is_killed_at_random_moments() -> anyhow::Result<()> {
    const IMPORTS: usize = 3;
    let released = released_programs!(Release::Imported);
    let (peer, contents) = fill_and_kill(released, MANY)?;
    let backup = peer.path().join("backup");
    copy_contents(&peer.state(), &backup)?;
    let mut kills = 0;
    for seed in 0..IMPORTS {
        std::fs::remove_dir_all(peer.state())?;
        copy_contents(&backup, &peer.state())?;
        let delays = kill_until_imported(&peer, seed)?;
        contents.check_imported(&peer).with_context(|| format!("after kills at {delays:?}"))?;
        kills += delays.len();
    }
    ensure!(kills > IMPORTS, "no kill has interrupted an import");
    Ok(())
}

#[test]
fn an_import_by_way_of_another_folder_leaves_nothing_there() -> anyhow::Result<()> {
    let released = released_programs!(Release::Imported);
    let (peer, contents) = fill_and_kill(released, 100)?;
    let via = peer.path().join("spare");
    let before = store_files::read_files(&peer.state())?;
    let refused = import_via(&peer, &via)?;
    ensure!(refused.code == Some(1) && refused.err.contains("name a folder that exists"), "{refused:?}");
    store_files::check_unchanged(&peer.state(), &before)?;

    std::fs::create_dir(&via)?;
    // The second call finds nothing to do.
    for _ in 0..2 {
        assert_eq!(import_via(&peer, &via)?.ok()?.json()?["transactions"], contents.transactions.len());
        assert_eq!(std::fs::read_dir(&via)?.count(), 0);
    }
    contents.check_imported(&peer)
}

#[test]
fn a_disk_without_room_for_both_stores_is_imported_by_way_of_another() -> anyhow::Result<()> {
    /// An import needs 16 MiB beside the size of the transactions.
    const FREE_BYTES: usize = 17 * 1024 * 1024;
    let released = released_programs!(Release::Imported);
    let (peer, contents) = fill_and_kill(released, MANY)?;
    let backup = peer.path().join("backup");
    copy_contents(&peer.state(), &backup)?;
    let old_bytes: usize = store_files::read_files(&backup)?.values().map(Vec::len).sum();
    let size = format!("size={}", old_bytes + FREE_BYTES);
    let mounted = run(Command::new("mount").args(["-t", "tmpfs", "-o", &size, "tmpfs"]).arg(peer.state()));
    if mounted.and_then(ProgramOutput::ok).is_err() {
        skip!("mounting a tmpfs needs root");
    }
    let result = copy_contents(&backup, &peer.state()).and_then(|()| import_on_small_disk(&peer, &contents));
    Command::new("umount").arg("-l").arg(peer.state()).status()?;
    result
}

fn import_on_small_disk(peer: &Solo, contents: &Contents) -> anyhow::Result<()> {
    let before = store_files::read_files(&peer.state())?;
    let preflight = run(programs::command("sorcha-peer").arg("preflight").arg(peer.config_file()))?.text();
    ensure!(preflight.contains("--via FOLDER"), "{preflight}");
    let (code, log) = peer.refused()?;
    ensure!(code == Some(1) && log.contains("MiB of free space") && log.contains("--via"), "{log}");
    store_files::check_unchanged(&peer.state(), &before)?;
    let via = peer.path().join("spare");
    std::fs::create_dir(&via)?;
    import_via(peer, &via)?.ok()?;
    contents.check_imported(peer)
}
