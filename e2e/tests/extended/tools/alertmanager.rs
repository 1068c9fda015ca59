//! Alertmanager sends its alerts to a peer.

use std::net::Ipv4Addr;
use std::process::Command;

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use sorcha_e2e::client::{SOON, await_count, text};
use sorcha_e2e::peer::Solo;
use sorcha_e2e::plain::{self, Connection};
use sorcha_e2e::worker::Worker;
use sorcha_e2e::{needs, ports, require, wait};

/// Debian's name of the program.
const PROGRAM: &str = "prometheus-alertmanager";

#[test]
fn an_alert_is_stored_once_although_no_second_peer_confirms_it() -> anyhow::Result<()> {
    require!(needs::program(PROGRAM));
    let peer = Solo::launch("office")?;
    // Alertmanager gives a notification up after its group's interval, at least 10 s, and sends it again.
    let configuration = json!({
        "route": { "receiver": "sorcha", "group_wait": "0s", "group_interval": "10s" },
        "receivers": [{
            "name": "sorcha",
            "webhook_configs": [{ "url": format!("http://{}/v1/ingest?register=alerts&ack=1", peer.api()) }],
        }],
    });
    std::fs::write(peer.path().join("alertmanager.yml"), configuration.to_string())?;
    let address = format!("127.0.0.1:{}", ports::free_port(Ipv4Addr::LOCALHOST)?);
    let mut command = Command::new(PROGRAM);
    command.args(["--config.file=alertmanager.yml", "--storage.path=alerts", "--cluster.listen-address="]);
    command.args(["--log.level=debug", "--web.listen-address", &address]).current_dir(peer.path());
    let alertmanager = Worker::start(&command)?;
    let is_ready = || plain::ask(&address, "/-/ready").filter(|(code, _)| *code == 200);
    wait::until("Alertmanager is ready", SOON, is_ready).with_context(|| alertmanager.errors())?;

    let alert = json!([{ "labels": { "alertname": "Kühlraum warm" } }]).to_string();
    let json_type = "content-type: application/json\r\n";
    let fired =
        Connection::open(&address, SOON)?.send("POST", "/api/v2/alerts", json_type, alert.as_bytes())?;
    ensure!(fired.code == 200, "{fired:?}");
    await_count(&peer, 1)?;
    let has_succeeded = || alertmanager.errors().contains("Notify success").then_some(());
    wait::until("Alertmanager has its answer", SOON, has_succeeded).with_context(|| alertmanager.errors())?;

    let stored = peer.cli(&["export", "--allow-incomplete"])?.ok()?.json_lines()?;
    ensure!(stored.len() == 1 && stored[0]["headers"]["content-type"] == "application/json", "{stored:?}");
    let notification: Value = serde_json::from_str(text(&stored[0]["text"]))?;
    assert_eq!(notification["alerts"][0]["labels"]["alertname"], "Kühlraum warm");
    Ok(())
}
