//! Disks that corrupt or lose data: readers still get correct data, and peers start without manual repair.

use std::io::{Read as _, Seek as _, SeekFrom, Write as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context as _;
use rustix::process::Signal;
use sorcha_e2e::network::{Endpoint, Network, kill};
use sorcha_e2e::wait;

const SOON: Duration = Duration::from_secs(20);

fn database(peer: &Endpoint) -> PathBuf {
    peer.directory.join("state/store.redb")
}

/// Flips one bit of `text` in a file, in place, as disk corruption does. All copies are changed, because some may lie in free pages.
fn change(file: &Path, text: &[u8]) -> anyhow::Result<()> {
    let mut file = std::fs::File::options().read(true).write(true).open(file)?;
    let mut content = Vec::new();
    file.read_to_end(&mut content)?;
    let places: Vec<_> = (0..content.len()).filter(|at| content[*at..].starts_with(text)).collect();
    anyhow::ensure!(!places.is_empty(), "it is on the disk");
    for at in places {
        file.seek(SeekFrom::Start((at + text.len() - 1) as u64))?;
        file.write_all(&[text[text.len() - 1] ^ 4])?;
    }
    Ok(())
}

/// A body around `text` that is too long to be stored in the header's row and has no repeated parts.
fn order(text: &[u8]) -> Vec<u8> {
    let filling = |from: u32| (from..from + 100_000).flat_map(u32::to_le_bytes);
    filling(0).chain(text.iter().copied()).chain(filling(100_000)).collect()
}

#[test]
fn a_corrupted_transaction_reaches_no_reader_and_is_fetched_again() -> anyhow::Result<()> {
    let network = Network::start("rot", 2)?;
    network.await_linked(2)?;
    let file = network.path().join("order");
    let (large, small) = (order(b"pay 100 to Ann"), "pay 200 to Bob");
    std::fs::write(&file, &large)?;
    let id = network.cli("0", &["submit", &file.to_string_lossy(), "--ack", "1"])?.ok()?.text();
    let id = id.split_whitespace().next().context("submit prints an id")?.to_owned();
    let other = network.submit("0", small)?;
    network.await_held("1", &[id.clone(), other.clone()], SOON)?;
    // Restart the peer to empty its caches.
    let before = network.endpoint("-1")?;
    kill(before.pid, Signal::KILL);
    wait::until("it is back", SOON, || {
        let now = network.endpoint("-1").ok()?;
        (now.pid != before.pid && network.status("1").ok()?["peersLinked"] == 1).then_some(())
    })?;
    change(&database(&before), b"pay 100")?;
    change(&database(&before), b"pay 200")?;
    let got = network.cli("1", &["get", &id])?.ok()?;
    assert!(got.out == large, "{} bytes, not the same", got.out.len());
    let tailed = network.cli("1", &["tail", "--raw", "--from", "earliest", "--no-follow"])?.ok()?;
    assert!(tailed.out == [&large, small.as_bytes()].concat(), "{}", tailed.err);
    let status = network.status("1")?;
    // The small one may still have been in the peer's memory.
    assert!(status["damaged"].as_u64() >= Some(1) && status["damagedMissing"] == 0, "{status}");
    assert!(network.cli("1", &["status"])?.ok()?.text().contains(" damaged, "));
    let points = network.cli("0", &["peers", "-o", "json"])?.ok()?.json()?;
    assert!(points.to_string().contains("\"points\":0"), "the other peer was sent nothing wrong: {points}");
    Ok(())
}

#[test]
fn a_network_starts_by_itself_after_any_damage_to_one_store() -> anyhow::Result<()> {
    let mut network = Network::start("damaged", 3)?;
    network.await_linked(3)?;
    let ids: Vec<String> =
        (0..30).map(|number| network.submit("0", &format!("order {number:03}"))).collect::<Result<_, _>>()?;
    for peer in ["1", "2"] {
        network.await_held(peer, &ids, SOON)?;
    }
    let spoils: [fn(&Path) -> anyhow::Result<()>; 4] = [
        |file| change(file, b"order 007"),
        |file| {
            let file = std::fs::File::options().write(true).open(file)?;
            Ok(file.set_len(file.metadata()?.len() / 2)?)
        },
        |file| Ok(std::fs::write(file, vec![0; 100_000])?),
        |file| Ok(std::fs::write(file, "")?),
    ];
    for spoil in spoils {
        network.restart(|peers| spoil(&database(peers.last().context("there are peers")?)))?;
        network.await_held("2", &ids, SOON)?;
        let state = network.endpoint("-2")?.directory.join("state");
        let aside = std::fs::read_dir(state)?.filter_map(Result::ok);
        let aside = aside.filter(|file| file.file_name().to_string_lossy().contains("redb.damaged-")).count();
        assert!((1..=3).contains(&aside), "{aside} files are kept");
    }
    assert_eq!(network.stop_and_compare()?, 30);
    Ok(())
}
