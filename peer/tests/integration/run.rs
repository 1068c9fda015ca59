//! `sorcha-peer run` as a process: what it writes where. What a peer does is tested elsewhere.

use std::collections::BTreeSet;
use std::io::{BufRead as _, BufReader, Read as _};
use std::net::TcpListener;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::sync_channel;
use std::time::Duration;

const PROGRAM: &str = env!("CARGO_BIN_EXE_sorcha-peer");

fn succeed(args: &[&str], directory: &Path) {
    let done = Command::new(PROGRAM).args(args).current_dir(directory).output().expect("it starts");
    assert!(done.status.success(), "{args:?}: {}", String::from_utf8_lossy(&done.stderr));
}

/// Runs a peer on free ports, with further `settings` in its configuration file.
fn start_peer(directory: &Path, settings: &str) -> Child {
    succeed(&["cert", "create-ca", "--trust-domain", "test.local", "--out", "ca"], directory);
    let uri = "spiffe://test.local/net/peer-0";
    succeed(&["cert", "issue", "--ca", "ca", "--out", "tls", "--uri", uri], directory);
    let yaml = "networkId: net\ntrustDomain: test.local\nname: peer-0\ntls: {directory: tls}\nstate: {directory: state}\n\
                listen: {peer: 127.0.0.1:0, api: 127.0.0.1:0, admin: 127.0.0.1:0}\n";
    std::fs::write(directory.join("peer.yaml"), [yaml, settings].concat()).expect("a temporary directory");

    Command::new(PROGRAM)
        .args(["run", "--config", "peer.yaml"])
        .current_dir(directory)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("it starts")
}

#[test]
fn the_log_goes_to_standard_error_and_names_the_ports_that_were_given() {
    let place = tempfile::tempdir().expect("a temporary directory");
    let mut peer = start_peer(place.path(), "");
    let log = BufReader::new(peer.stderr.take().expect("piped"));
    let started =
        log.lines().map_while(Result::ok).find(|line| line.contains(" sorcha_peer::run::serve: started "));
    peer.kill().expect("it runs");
    peer.wait().expect("it has ended");

    let started = started.expect("a line of the log");
    let port = |key: &str| {
        let (_, rest) = started.split_once(&format!(" {key}=127.0.0.1:")).expect(key);
        rest.split(' ').next().and_then(|port| port.parse::<u16>().ok())
    };
    assert!(["peer", "api", "admin"].iter().all(|key| port(key).is_some_and(|port| port > 0)), "{started}");
    let mut out = String::new();
    peer.stdout.take().expect("piped").read_to_string(&mut out).expect("text");
    assert_eq!(out, "");
}

/// The log of a peer that cannot read its bans, up to its first failed dial.
fn log_until_a_dial_fails(level: &str, format: &str) -> Vec<String> {
    const LAST_MESSAGE: &str = "dialling a bootstrap address failed";
    let place = tempfile::tempdir().expect("a temporary directory");
    std::fs::create_dir(place.path().join("state")).expect("a temporary directory");
    std::fs::write(place.path().join("state/bans.json"), "damaged").expect("a temporary directory");
    let closing = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let address = closing.local_addr().expect("an address");
    std::thread::spawn(move || closing.incoming().for_each(drop));
    let settings =
        format!("bootstrap: {{addresses: ['{address}']}}\nlog: {{level: '{level}', format: {format}}}\n");

    let mut peer = start_peer(place.path(), &settings);
    let log = BufReader::new(peer.stderr.take().expect("piped"));
    let (sender, receiver) = sync_channel(0);
    std::thread::spawn(move || log.lines().map_while(Result::ok).try_for_each(|line| sender.send(line)));
    let mut lines = Vec::new();
    let mut is_complete = false;
    while !is_complete && let Ok(line) = receiver.recv_timeout(Duration::from_secs(60)) {
        is_complete = line.contains(LAST_MESSAGE);
        lines.push(line);
    }
    peer.kill().expect("it runs");
    peer.wait().expect("it has ended");
    assert!(is_complete, "{lines:#?}");
    lines
}

#[test]
fn a_text_log_shows_only_the_targets_that_the_filter_names() {
    let lines = log_until_a_dial_fails(
        "error,sorcha_peer_node::bans=warn,sorcha_peer_node::telemetry::event_log=info",
        "text",
    );
    let targets: BTreeSet<&str> = lines.iter().filter_map(|line| line.split_whitespace().nth(2)).collect();
    assert_eq!(
        targets,
        BTreeSet::from(["sorcha_peer_node::bans::file:", "sorcha_peer_node::telemetry::event_log:"]),
        "{lines:#?}"
    );
}

#[test]
fn a_json_log_shows_public_targets_except_the_one_that_the_filter_turns_off() {
    let lines = log_until_a_dial_fails("sorcha_peer=info,sorcha_peer_node::bans=off", "json");
    let target = |line: &String| {
        let line: serde_json::Value = serde_json::from_str(line).expect("JSON");
        line["target"].as_str().expect("a target").to_owned()
    };
    let targets: BTreeSet<String> = lines.iter().map(target).collect();
    assert!(targets.iter().all(|target| target.starts_with("sorcha_peer")), "{targets:?}");
    assert!(
        targets.contains("sorcha_peer::run::serve")
            && targets.contains("sorcha_peer_node::telemetry::event_log"),
        "{targets:?}"
    );
    assert!(!targets.contains("sorcha_peer_node::bans::file"), "{targets:?}");
}
