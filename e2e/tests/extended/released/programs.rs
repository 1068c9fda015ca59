//! Released and current programs together: as peers of one network, and as CLI and peer.

use std::path::Path;

use serde_json::Value;
use sorcha_e2e::client::SOON;
use sorcha_e2e::network::Network;
use sorcha_e2e::peer::Solo;
use sorcha_e2e::programs::{ProgramOutput, command, command_of, directory, run, run_confirmed};
use sorcha_e2e::released::Release;
use sorcha_e2e::{released_programs, wait};

#[test]
fn a_released_peer_and_todays_exchange_everything() -> anyhow::Result<()> {
    let released = released_programs!();
    let today = Solo::prepare("today")?;
    let old = today.beside("released")?.by(&released.peer);
    old.configure(&format!("bootstrap: {{addresses: ['{}']}}\n", today.peer_address()))?;
    let large = today.path().join("large.bin");
    let peers = [old, today];
    let body: Vec<u8> = (0..300_000_u32).flat_map(|number| (number * 7919).to_le_bytes()).collect();
    std::fs::write(&large, &body)?;
    let large = large.to_string_lossy().into_owned();
    let _running = peers.iter().map(Solo::start).collect::<anyhow::Result<Vec<_>>>()?;
    for from in &peers {
        let small = from.submit("from one to the others")?.ok()?.json()?["id"].clone();
        let whole =
            from.cli(&["submit", &large, "--ack", "1", "--wait", "60s", "-o", "json"])?.ok()?.json()?;
        assert_eq!(whole["holders"], 1, "the other peer has acknowledged it: {whole}");
        let id = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        for to in &peers {
            wait::until("both are there", SOON, || {
                let got = to.cli(&["get", &id(&whole["id"])]).ok()?;
                (got.out == body && to.cli(&["get", &id(&small)]).ok()?.out == b"from one to the others")
                    .then_some(())
            })?;
        }
    }
    Ok(())
}

#[test]
fn a_released_command_asks_todays_peer_and_the_other_way_round() -> anyhow::Result<()> {
    let released = released_programs!();
    let today = directory().join("sorcha-peer");
    for (commands, peer) in [(&released.peer, &today), (&today, &released.peer)] {
        let solo = Solo::prepare("asked")?.by(peer);
        let _running = solo.start()?;
        let ask = |args: &[&str]| -> anyhow::Result<ProgramOutput> {
            run_confirmed(command_of(commands).args(["--api", &solo.api()]).args(args))?.ok()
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
fn todays_commands_refuse_a_peer_that_is_older_than_the_latest_release() -> anyhow::Result<()> {
    let older = released_programs!(Release::Refused);
    let peer = Solo::prepare("older")?.wholly_by(&older.peer);
    let _running = peer.start()?;
    let ask = |args: &[&str]| run(command("sorcha-peer").args(["--api", &peer.api()]).args(args));
    for args in [&["submit", "--text", "order"][..], &["tail", "--register-pattern", "sales.*"], &["status"]]
    {
        let refused = ask(args)?;
        assert!(refused.code == Some(4) && refused.out.is_empty(), "{refused:?}");
        assert!(refused.err.contains("runs 0.3.0: upgrade it to 0.4.0 first"), "{refused:?}");
    }
    let refused = ask(&["consume", "billing", "--register", "orders", "--exec", "cat"])?;
    assert!(refused.code == Some(4) && refused.err.contains("upgrade it to 0.4.0 first"), "{refused:?}");
    assert_eq!(peer.status()?["transactions"], 0);
    Ok(())
}

#[test]
fn a_peer_that_is_older_than_the_latest_release_gets_no_link_until_it_is_upgraded() -> anyhow::Result<()> {
    let [older, latest] = [released_programs!(Release::Refused), released_programs!()];
    let today = Solo::prepare("today")?;
    let shop = today.beside("shop-3")?.wholly_by(&older.peer);
    shop.configure(&format!("bootstrap: {{addresses: ['{}']}}\n", today.peer_address()))?;
    let _running = today.start()?;
    let shop_runs = shop.start()?;
    let is_reported = || {
        let status = today.cli(&["status"]).ok()?;
        Some(status.text().contains("shop-3 runs 0.3.0: upgrade it to 0.4.0 first"))
    };
    wait::until("the status names the peer", SOON, || is_reported()?.then_some(()))?;
    shop.submit("waits in the outbox")?.ok()?;
    assert_eq!(today.status()?["peersLinked"], 0);

    shop_runs.stop()?;
    let shop = shop.wholly_by(&latest.peer);
    let _running = shop.start()?;
    wait::until("the transaction arrives", SOON, || {
        (today.status().ok()?["transactions"] == 1).then_some(())
    })?;
    wait::until("the problem ends", SOON, || (!is_reported()?).then_some(()))
}

#[test]
fn a_released_peer_reads_the_configuration_that_todays_operator_writes() -> anyhow::Result<()> {
    let released = released_programs!();
    let network = Network::start("configured", 2)?;
    for peer in network.endpoints()? {
        let file = configuration(&peer.directory)?;
        run(command_of(&released.peer).args(["config", "check"]).arg(&file))?.ok()?;
    }
    Ok(())
}

fn configuration(directory: &Path) -> anyhow::Result<std::path::PathBuf> {
    let files = std::fs::read_dir(directory)?.filter_map(|entry| Some(entry.ok()?.path()));
    let mut found = files.filter(|path| path.extension().is_some_and(|end| end == "yaml"));
    found.next().ok_or_else(|| anyhow::anyhow!("no configuration in {}", directory.display()))
}
