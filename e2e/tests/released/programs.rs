//! Released and current programs together: as peers of one network, and as CLI and peer.

use std::path::Path;
use std::time::Duration;

use serde_json::Value;
use sorcha_e2e::network::Network;
use sorcha_e2e::peer::Solo;
use sorcha_e2e::programs::{Said, command_of, directory, run};
use sorcha_e2e::wait;

use crate::released_programs;

const SOON: Duration = Duration::from_secs(20);

#[test]
fn a_released_peer_and_todays_exchange_everything() -> anyhow::Result<()> {
    let released = released_programs!("a_released_peer_and_todays_exchange_everything");
    let old = Solo::prepare("old")?.by(&released.peer);
    let new = old.beside("new")?;
    new.configure(&format!("bootstrap: {{addresses: ['{}']}}\n", old.peer_address()))?;
    let large = new.path().join("large.bin");
    let body: Vec<u8> = (0..300_000_u32).flat_map(|number| (number * 7919).to_le_bytes()).collect();
    std::fs::write(&large, &body)?;
    let large = large.to_string_lossy().into_owned();
    let (_old_runs, _new_runs) = (old.start()?, new.start()?);
    for (from, to) in [(&old, &new), (&new, &old)] {
        let small = from.submit("from one to the other")?.ok()?.json()?["id"].clone();
        let whole = from.cli(&["submit", &large, "--ack", "1", "-o", "json"])?.ok()?.json()?;
        assert_eq!(whole["holders"], 1, "the other has acknowledged it: {whole}");
        let id = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        wait::until("both are there", SOON, || {
            let got = to.cli(&["get", &id(&whole["id"])]).ok()?;
            (got.out == body && to.cli(&["get", &id(&small)]).ok()?.out == b"from one to the other")
                .then_some(())
        })?;
    }
    Ok(())
}

#[test]
fn a_released_command_asks_todays_peer_and_the_other_way_round() -> anyhow::Result<()> {
    let released = released_programs!("a_released_command_asks_todays_peer_and_the_other_way_round");
    let today = directory().join("sorcha-peer");
    for (command, peer) in [(&released.peer, &today), (&today, &released.peer)] {
        let solo = Solo::prepare("asked")?.by(peer);
        let _running = solo.start()?;
        let ask = |args: &[&str]| -> anyhow::Result<Said> {
            run(command_of(command).args(["--api", &solo.api()]).args(args))?.ok()
        };
        let id = ask(&["submit", "--text", "asked", "--register", "orders"])?.text();
        assert_eq!(ask(&["get", id.trim()])?.out, b"asked");
        assert_eq!(ask(&["tail", "--raw", "--count", "1", "--cursor", "reader"])?.out, b"asked");
        let position = ask(&["tail", "--count", "1", "-o", "json"])?.json()?["position"].clone();
        assert_eq!(ask(&["cursors", "list", "-o", "json"])?.json()?["cursors"][0]["position"], position);
        ask(&["ban", "192.0.2.7", "--reason", "a sample"])?;
        assert_eq!(ask(&["bans", "-o", "json"])?.json()?["bans"][0]["who"], "192.0.2.7");
        for verb in [&["status"][..], &["peers"], &["links"], &["outbox", "list"], &["quarantine"]] {
            ask(&[verb, &["-o", "json"]].concat())?.json()?;
        }
    }
    Ok(())
}

#[test]
fn a_released_peer_reads_the_configuration_that_todays_operator_writes() -> anyhow::Result<()> {
    let released = released_programs!("a_released_peer_reads_the_configuration_that_todays_operator_writes");
    let network = Network::start("configured", 2)?;
    for peer in network.endpoints()? {
        let file = configuration(&peer.directory)?;
        run(command_of(&released.peer).args(["config", "check"]).arg(file))?.ok()?;
    }
    Ok(())
}

fn configuration(directory: &Path) -> anyhow::Result<std::path::PathBuf> {
    let files = std::fs::read_dir(directory)?.filter_map(|entry| Some(entry.ok()?.path()));
    let mut found = files.filter(|path| path.extension().is_some_and(|end| end == "yaml"));
    found.next().ok_or_else(|| anyhow::anyhow!("no configuration in {}", directory.display()))
}
