//! The writer under load and kills, and what `verify` says about a damaged backup.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use base64::Engine as _;
use serde_json::Value;
use sorcha_e2e::client::{await_answer, await_count, get, items, submit, text};
use sorcha_e2e::peer::Solo;
use sorcha_e2e::peers::{network, start_linked};
use sorcha_e2e::random::{Random, noise};
use sorcha_e2e::s3::{S3Server, find_seaweedfs};
use sorcha_e2e::small_disk::SmallDisk;
use sorcha_e2e::{programs, require, wait};

use crate::backup::harness::{
    History, ORDERS, SOON, create_orders, is_encryption_warning, lose_disks, read_body, tail,
};
use crate::backup::location::{BUCKET, Location};

const SEED: u64 = 1;
const KILLS: usize = 12;

#[test]
fn a_directory_survives_kills_of_its_writer_and_verify_names_each_damage() -> anyhow::Result<()> {
    survive_faults(Location::directory()?)
}

#[test]
fn a_bucket_survives_kills_of_writer_and_server_and_verify_names_each_damage() -> anyhow::Result<()> {
    require!(find_seaweedfs());
    survive_faults(Location::bucket()?)
}

fn survive_faults(mut location: Location) -> anyhow::Result<()> {
    let [first, second] = &network(["first", "second"])?;
    let running = start_linked([first, second])?;
    create_orders(first, &[second])?;
    let large_body = noise(SEED as usize, 3_000_000);
    let large = submit(second, ORDERS, &large_body)?;
    let stop = AtomicBool::new(false);
    let submitted = std::thread::scope(|scope| {
        let load = scope.spawn(|| submit_until(&stop, [first, second]));
        let disturbed = kill_writers(&location, first).and_then(|()| interrupt_server(&mut location, first));
        stop.store(true, Ordering::Relaxed);
        disturbed.and(load.join().expect("the load does not panic"))
    })?;
    let count = submitted + 1;
    await_count(first, count)?;
    assert_eq!(location.back_up(first, &[])?["transactions"], count);
    assert_eq!(location.ensure_whole()?, count);
    ensure!(location.inspect("verify", &[])?.ok()?.text().contains("The backup is whole."));
    let objects = location.read_all()?;
    ensure!(objects.keys().all(|path| path.starts_with("series/")), "left by a kill: {:?}", objects.keys());

    let packs: Vec<_> = objects.iter().filter(|(path, _)| path.contains("/packs/")).collect();
    let (path, content) = packs[Random(SEED).below(packs.len() as u64) as usize];
    damage_and_repair(&location, first, path, content)?;
    assert_eq!(location.ensure_whole()?, count);

    let history = History::of(first)?;
    let _running = lose_disks([first, second], running)?;
    assert_eq!(location.restore(first, &[])?["stored"], count);
    for peer in [first, second] {
        history.await_at(peer)?;
        ensure!(read_body(peer, &large)? == large_body, "the large body differs at {}", peer.uri());
    }
    Ok(())
}

/// Submits to an open and a private register at both peers. Returns the number of transactions.
fn submit_until(stop: &AtomicBool, peers: [&Solo; 2]) -> anyhow::Result<usize> {
    let mut random = Random(SEED);
    let mut count = 0;
    while !stop.load(Ordering::Relaxed) {
        let bytes = if random.below(40) == 0 { 300_000 } else { random.below(700) as usize };
        let peer = peers[random.below(2) as usize];
        let register = ["news", ORDERS][random.below(2) as usize];
        submit(peer, register, &noise(count, bytes))?;
        count += 1;
        std::thread::sleep(Duration::from_millis(20));
    }
    Ok(count)
}

/// Kills writers during their first run or a later one. Each leaves a whole backup with all that it has
/// reported.
fn kill_writers(location: &Location, peer: &Solo) -> anyhow::Result<()> {
    let mut random = Random(SEED);
    for round in 1..=KILLS {
        let writer = location.follow(peer, &["-o", "json"])?;
        let is_checked = round % 4 == 0;
        if is_checked {
            wait::until("a run ends", SOON, || writer.output().contains('\n').then_some(()))
                .with_context(|| writer.errors())?;
        }
        std::thread::sleep(Duration::from_millis(random.below(400)));
        let output = writer.output();
        let errors = writer.errors();
        drop(writer);
        ensure!(!errors.contains("sorcha-peer:"), "kill {round}: {errors}");
        if is_checked {
            let reports = output.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
            let reported =
                reports.filter_map(|report| report["transactions"].as_u64()).max().context("a report")?;
            ensure!(location.ensure_whole()? as u64 >= reported, "kill {round} has lost some of {reported}");
        }
    }
    Ok(())
}

/// Kills the server of a bucket under a writer, and starts it again.
fn interrupt_server(location: &mut Location, peer: &Solo) -> anyhow::Result<()> {
    let writer = location.follow(peer, &[])?;
    let Location::Bucket(server) = location else { return Ok(()) };
    wait::until("a run ends", SOON, || writer.output().contains('\n').then_some(()))?;
    server.kill();
    let status = await_answer(peer, "/v1/status", |status| !text(&status["backup"]["fault"]).is_empty())?;
    let fault = text(&status["backup"]["fault"]);
    ensure!(fault.contains(&server.endpoint()), "{fault}");
    ensure!(peer.cli(&["status"])?.ok()?.text().contains(fault));
    // Long enough for further runs to fail.
    std::thread::sleep(Duration::from_secs(4));
    await_answer(peer, "/v1/status", |later| {
        later["transactions"].as_u64() > status["transactions"].as_u64()
    })?;
    let errors = writer.errors();
    let is_expected = |line: &str| line.starts_with("backed up") || is_encryption_warning(line);
    assert_eq!(
        errors.lines().filter(|line| !is_expected(line)).collect::<Vec<_>>(),
        [format!("sorcha-peer: {fault}")]
    );

    let completed = |status: &Value| status["backup"]["completedUnixMs"].as_u64();
    server.start_again()?;
    await_answer(peer, "/v1/status", |later| {
        text(&later["backup"]["fault"]).is_empty() && completed(later) > completed(&status)
    })?;
    let shown = peer.cli(&["status"])?.ok()?.text();
    ensure!(shown.contains(&format!(" ago, to {}\n", location.address())), "{shown}");
    Ok(())
}

/// Cuts a pack short, deletes it, and flips one of its bits. The writer repairs the last once the object is
/// removed, as `verify` advises.
fn damage_and_repair(location: &Location, peer: &Solo, path: &str, content: &[u8]) -> anyhow::Result<()> {
    let ensure_only_problem = |kind: &str, at: &str, part: &str| {
        let report = location.verify()?;
        let is_expected = |problem: &Value| {
            problem["kind"] == kind && problem["path"] == at && text(&problem["message"]).contains(part)
        };
        ensure!(
            matches!(items(&report["problems"]), [only] if is_expected(only)),
            "not {kind} {at} {part}: {report}"
        );
        Ok(())
    };
    let repair = || location.back_up(peer, &[]).and_then(|_| location.ensure_whole());
    let ["series", series, "packs", name] = path.split('/').collect::<Vec<_>>()[..] else {
        anyhow::bail!("{path} is no pack")
    };
    let positions: Vec<u64> = name.split('-').take(2).map(str::parse).collect::<Result<_, _>>()?;

    location.put(path, &content[..content.len() / 2])?;
    ensure_only_problem("damaged", path, "cut short")?;
    repair()?;

    location.delete(path)?;
    ensure_only_problem("gap", series, &format!("positions {} to {}:", positions[0] + 1, positions[1]))?;
    repair()?;

    let mut flipped = content.to_vec();
    flipped[content.len() / 2] ^= 4;
    location.put(path, &flipped)?;
    ensure_only_problem("damaged", path, "hash")?;
    location.delete(path)?;
    repair().map(drop)
}

#[test]
fn a_following_writer_waits_for_an_unmounted_volume_and_reads_a_changed_key_file() -> anyhow::Result<()> {
    let location = Location::directory()?;
    let peer = &Solo::launch("first")?;
    let key_file = peer.path().join("backup.key");
    std::fs::write(&key_file, "01".repeat(32))?;
    submit(peer, "news", b"1")?;
    let _writer = location.follow(peer, &[&format!("--key-file={}", key_file.display())])?;
    let await_backup = |transactions: u64, has_fault: bool| {
        await_answer(peer, "/v1/status", |status| {
            status["backup"]["transactions"] == transactions
                && text(&status["backup"]["fault"]).is_empty() != has_fault
        })
    };
    await_backup(1, false)?;

    let mounted = location.address();
    let unmounted = format!("{}.unmounted", location.address());
    std::fs::rename(&mounted, &unmounted)?;
    submit(peer, "news", b"2")?;
    await_backup(1, true)?;
    ensure!(!std::fs::exists(&mounted)?, "the writer has begun a second copy");
    std::fs::rename(&unmounted, &mounted)?;
    await_backup(2, false)?;

    std::fs::write(&key_file, "02".repeat(32))?;
    await_backup(2, true).map(drop)
}

#[test]
fn a_writer_begins_a_backup_on_another_disk_but_not_beneath_the_mount_point() -> anyhow::Result<()> {
    let location = Location::directory()?;
    let peer = &Solo::prepare("first")?;
    let mount_point = std::path::PathBuf::from(location.address());
    std::fs::create_dir(&mount_point)?;
    let disk = require!(SmallDisk::mount(&mount_point, 4));
    let _running = peer.start()?;
    submit(peer, "news", b"1")?;
    let write = || programs::run(location.command(peer, "write", &[]).env("XDG_STATE_HOME", peer.path()));
    write()?.ok()?;

    drop(disk);
    let refused = write()?;
    ensure!(refused.code == Some(1) && refused.err.contains("no volume is mounted"), "{refused:?}");
    ensure!(mount_point.read_dir()?.next().is_none(), "the writer has begun a second copy");

    let other_disk = SmallDisk::mount(&mount_point, 4).context("cannot mount the other disk")?;
    write()?.ok()?;

    drop(other_disk);
    std::fs::remove_file(peer.path().join("sorcha-backup/mount-points"))?;
    write()?.ok().map(drop)
}

#[test]
fn a_pack_that_arrives_after_the_kill_of_its_writer_changes_no_count() -> anyhow::Result<()> {
    let location = Location::directory()?;
    let peer = &Solo::launch("first")?;
    submit(peer, "news", b"1")?;
    location.back_up(peer, &[])?;
    let mut objects = location.read_all()?;
    objects.retain(|path, _| !path.contains("/journal/"));
    objects.keys().try_for_each(|path| location.delete(path))?;
    submit(peer, "news", b"2")?;
    location.back_up(peer, &[])?;

    let (path, content) = objects.iter().find(|(path, _)| path.contains("/packs/")).context("a pack")?;
    location.put(path, content)?;
    assert_eq!(location.back_up(peer, &[])?["transactions"], 2);
    assert_eq!(location.ensure_whole()?, 2);
    Ok(())
}

#[test]
fn an_unchanged_network_adds_only_leases_to_a_directory_and_no_key_ever() -> anyhow::Result<()> {
    let location = Location::directory()?;
    let list_times = || {
        let time = |path: String| {
            Ok(format!(
                "{path} {:?}",
                std::fs::metadata(format!("{}/{path}", location.address()))?.modified()?
            ))
        };
        location.read_all()?.into_keys().map(time).collect()
    };
    stay_unchanged(&location, list_times)
}

#[test]
fn an_unchanged_network_adds_only_leases_to_a_locked_bucket_and_no_key_ever() -> anyhow::Result<()> {
    require!(find_seaweedfs());
    let location = Location::Bucket(S3Server::start()?);
    let Location::Bucket(server) = &location else { unreachable!() };
    server.create_locked_bucket(BUCKET)?;
    stay_unchanged(&location, || {
        Ok(server.list_versions(BUCKET)?.iter().map(|it| format!("{it:?}")).collect())
    })
}

/// `list_writes` returns something else after any write.
fn stay_unchanged(
    location: &Location,
    list_writes: impl Fn() -> anyhow::Result<Vec<String>>,
) -> anyhow::Result<()> {
    let [first, second] = &network(["first", "second"])?;
    let [first_runs, _second_runs] = start_linked([first, second])?;
    create_orders(first, &[second])?;
    for (peer, register) in [(first, "news"), (first, ORDERS), (second, "news"), (second, ORDERS)] {
        submit(peer, &format!("{register}&ack=1"), b"text")?;
    }
    tail(first, &["--cursor", "app", "--yes", "--count", "2"])?;
    assert_eq!(location.back_up(first, &[])?["newTransactions"], 4);
    let writes = list_writes()?;
    ensure!(!writes.is_empty());

    assert_eq!(location.back_up(first, &["--retention=90d"])?["changed"], false);
    assert_eq!(list_writes()?, writes);
    let await_runs = || {
        (0..2).try_for_each(|_| {
            let before = get(first, "/v1/status")?["backup"]["completedUnixMs"].as_u64();
            await_answer(first, "/v1/status", |status| status["backup"]["completedUnixMs"].as_u64() > before)
                .map(drop)
        })
    };
    let writer = location.follow(first, &[])?;
    await_runs()?;
    first_runs.stop()?;
    let _first_runs = first.start()?;
    await_runs()?;
    let output = writer.output();
    drop(writer);
    ensure!(output.lines().all(|line| line.ends_with("nothing has changed")), "{output}");
    // The kill may have come between a checkpoint and its receipt, which this run makes up for.
    assert_eq!(location.back_up(first, &[])?["newBytes"], 0);
    assert_eq!(location.back_up(first, &[])?["changed"], false);
    // A following writer renews its lease with checkpoints.
    let without_leases = |mut writes: Vec<String>| {
        writes.retain(|write| !write.contains("/checkpoints/") && !write.contains("/receipts/"));
        writes
    };
    assert_eq!(without_leases(list_writes()?), without_leases(writes));

    let content = location.read_all()?.into_values().collect::<Vec<_>>().concat();
    for key in
        [first.path().join("tls/tls.key"), second.path().join("tls/tls.key"), first.path().join("ca/ca.key")]
    {
        for form in list_forms_of_key(&std::fs::read_to_string(&key)?)? {
            ensure!(
                !content.windows(form.len()).any(|part| part == form),
                "{} is in the backup",
                key.display()
            );
        }
    }
    Ok(())
}

/// The secret number of a P-256 key, and the lines of its PEM file.
fn list_forms_of_key(pem: &str) -> anyhow::Result<Vec<Vec<u8>>> {
    /// RFC 5915: the version 1, and the head of a string of 32 bytes.
    const BEFORE_SECRET: [u8; 5] = [2, 1, 1, 4, 32];
    let encoded: String = pem.lines().filter(|line| !line.starts_with('-')).collect();
    let der = base64::engine::general_purpose::STANDARD.decode(encoded)?;
    let secret = der.windows(BEFORE_SECRET.len() + 32).find_map(|part| part.strip_prefix(&BEFORE_SECRET));
    Ok(pem
        .lines()
        .map(str::as_bytes)
        .chain([secret.context("no key of P-256")?])
        .map(<[u8]>::to_vec)
        .collect())
}
