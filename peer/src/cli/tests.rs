//! The command line as a whole: arguments in, output and exit code out, against a real local API or none.

mod history;
mod setup;
mod status;
mod targets;

use std::path::Path;
use std::time::Duration;

use serde_json::Value;
use sorcha_cli::Console;
use sorcha_peer_api::testing::{TestPeer, amend_inspection, get, noise};
use sorcha_peer_core::path::{Detour, Obstacle};
use sorcha_peer_node::handle::PeerWithTraffic;
use sorcha_peer_node::testing::status_view;

/// The result of a command.
struct CommandResult {
    code: u8,
    out: Vec<u8>,
    err: String,
}

impl CommandResult {
    fn text(&self) -> String {
        String::from_utf8_lossy(&self.out).into_owned()
    }
}

/// Runs a command line on a thread of its own, as a process would.
async fn run(args: &[&str]) -> CommandResult {
    let args: Vec<String> =
        std::iter::once("sorcha-peer").chain(args.iter().copied()).map(str::to_owned).collect();
    let running = tokio::task::spawn_blocking(move || {
        let mut out = Vec::new();
        let mut err = Vec::new();
        let code = super::run(args, &mut Console::plain("sorcha-peer", &mut out, &mut err));
        CommandResult { code, out, err: String::from_utf8_lossy(&err).into_owned() }
    });
    running.await.expect("no panic")
}

/// The command with `--api` of this peer.
async fn at(peer: &TestPeer, args: &[&str]) -> CommandResult {
    let mut all = vec!["--api", peer.api.as_str()];
    all.extend(args);
    run(&all).await
}

#[tokio::test]
async fn exit_codes_are_as_documented() {
    let peer = TestPeer::start().await;
    let check = async |args: &[&str], code: u8, message: &str| {
        let result = at(&peer, args).await;
        assert_eq!(result.code, code, "{args:?}: {}{}", result.text(), result.err);
        assert!(result.err.contains(message), "{args:?}: {}", result.err);
    };
    check(&["status"], 0, "").await;
    check(&["--help"], 0, "").await;
    check(&["submit", "--text", "failed"], 4, "the store failed: input/output error").await;
    check(&["submit", "--text", "a", "--register", &"x".repeat(129)], 4, "is not a valid register name")
        .await;
    check(&["tail", "--cursor", "Not A Name"], 4, "cursor 'Not A Name' is not a name").await;
    // The timeout also bounds the connection, whose failure has another message.
    tokio::join!(
        check(&["tail", "--timeout", "2s"], 5, "0 transactions came before --timeout"),
        check(&["tail", "--count", "2", "--timeout", "2s"], 5, "0 of 2 transactions"),
    );
    check(&["submit", "/nowhere/file"], 2, "/nowhere/file cannot be read").await;
    check(&["submit", "hello you"], 2, "with --text 'hello you'").await;
    check(&["submit", "/tmp"], 2, "/tmp is a directory").await;
    check(&["submit"], 2, "Usage: sorcha-peer submit [OPTIONS] <FILE | - | --text TEXT>").await;
    check(&["frobnicate"], 2, "unrecognized subcommand").await;
    check(&["tail", "--from", "yesterday"], 2, "write earliest, latest, a position").await;
    check(&["submit", "--text", "a", "--ack", "65"], 2, "a number of other peers from 1 to 64").await;
    check(&["submit", "--text", "a", "--ack", "0"], 2, "write local, site, zone, or a number").await;
    check(&["holders", "xyz"], 2, "'xyz' is not an id").await;
    check(&["holders", &"0".repeat(64)], 4, "is not held here").await;
    check(&["outbox", "discard"], 2, "<IDS>").await;
    check(&["outbox", "retry", &"0".repeat(64)], 4, "is not in the outbox").await;
    check(&["cursors", "show", "nobody"], 4, "there is no cursor 'nobody' here").await;
    check(
        &["cursors", "delete", "nobody"],
        4,
        "there is no cursor 'nobody' here; `sorcha-peer cursors list`",
    )
    .await;
    check(&["tail", "--count", "0"], 2, "0 is not in 1..").await;
    check(&["status", "--timeout", "soon"], 2, "such as 30s").await;
    check(&["status", "--timeout", "0s"], 2, "above zero").await;
    check(&["status", "--output", "xml"], 2, "xml").await;
}

#[tokio::test]
async fn a_command_without_a_running_peer_says_how_to_start_one() {
    let check = async |args: &[&str], code: u8, message: &str| {
        let result = run(args).await;
        assert_eq!(result.code, code, "{args:?}: {}", result.err);
        assert!(result.err.contains(message), "{args:?}: {}", result.err);
    };
    // Port 1 is unused on any machine that runs this.
    let message = "no peer answers at 127.0.0.1:1: start one with `sorcha-peer run`, or a whole network with `sorcha-operator local -f MANIFEST`, or name one with --peer or --api";
    for verb in [&["status"][..], &["peers"], &["tail"], &["submit", "--text", "a"]] {
        check(&[&["--api", "127.0.0.1:1"], verb].concat(), 3, message).await;
    }
    check(&["--api", "unix:/nowhere/api.sock", "status"], 3, "no peer answers at unix:/nowhere/api.sock")
        .await;
    let directory = tempfile::tempdir().expect("a directory");
    let file = directory.path().join("peer.yaml").display().to_string();
    let yaml = format!("networkId: net\ntrustDomain: a.org\nname: oslo\nlisten:\n  api: unix:{file}.sock\n");
    std::fs::write(&file, &yaml).expect("written");
    check(&["status", "--config", &file], 3, &format!("`sorcha-peer preflight {file}`")).await;
    std::fs::write(&file, yaml.replace("networkId", "netwrkId")).expect("written");
    check(&["status", "--config", &file], 2, "networkId").await;
    check(&["--api", "nonsense", "status"], 2, "'nonsense' is not an address").await;
    check(&["--peer", "7", "--endpoints", "/nowhere.json", "status"], 2, "/nowhere.json cannot be read")
        .await;
}

#[tokio::test]
async fn a_command_times_out_if_the_listener_never_answers() {
    let silent = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = silent.local_addr().expect("bound").to_string();
    let result = run(&["--api", &address, "--timeout", "200ms", "status"]).await;
    assert_eq!(result.code, 5, "{}", result.err);
    assert!(result.err.contains("restart it"), "{}", result.err);
}

#[tokio::test]
async fn a_connection_that_breaks_is_no_refusal() {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = listener.local_addr().expect("bound").to_string();
    tokio::spawn(async move {
        loop {
            drop(listener.accept().await);
        }
    });
    for verb in [&["status"][..], &["tail"], &["submit", "--text", "a"]] {
        let result = run(&[&["--api", &address], verb].concat()).await;
        assert!(matches!(result.code, 1 | 3), "{verb:?}: {} {}", result.code, result.err);
    }
}

#[tokio::test]
async fn the_admin_port_is_not_mistaken_for_the_api() {
    let peer = TestPeer::start().await;
    let result = run(&["--api", &peer.admin, "status"]).await;
    assert_eq!(result.code, 1, "{}", result.err);
    assert!(result.err.contains("is not the local API of a peer"), "{}", result.err);
}

#[tokio::test]
async fn ten_mebibytes_are_submitted_and_tailed_byte_equal() {
    let peer = TestPeer::start().await;
    let directory = tempfile::tempdir().expect("a temporary directory");
    let file = directory.path().join("body");
    let body = noise(10 << 20);
    std::fs::write(&file, &body).expect("a temporary directory");
    let result = at(&peer, &["submit", "--register", "files", &file.display().to_string()]).await;
    assert_eq!(result.code, 0, "{}", result.err);
    assert_eq!(result.text().trim().len(), 64);
    let result = at(&peer, &["tail", "--raw", "--count", "1"]).await;
    assert_eq!(result.code, 0, "{}", result.err);
    assert!(result.out == body, "{} bytes came", result.out.len());
}

#[tokio::test]
async fn a_file_above_the_limit_is_refused_with_the_peers_message() {
    let peer = TestPeer::start().await;
    let file = tempfile::NamedTempFile::new().expect("a temporary file");
    file.as_file().set_len(17 << 20).expect("a sparse file");
    let result = at(&peer, &["submit", &file.path().display().to_string()]).await;
    assert_eq!(result.code, 4, "{}", result.err);
    assert!(result.err.contains("17825792 bytes; this peer accepts at most 16777216"), "{}", result.err);
}

#[tokio::test]
async fn tail_prints_a_line_per_transaction_and_escapes_control_characters() {
    let peer = TestPeer::start().await;
    at(&peer, &["submit", "--register", "orders", "--text", "hello"]).await;
    at(&peer, &["submit", "--register", "evil\u{202e}", "--text", "\x1b]0;owned\x07\r\nline\u{9b}31m"]).await;
    let result = at(&peer, &["tail", "--count", "2"]).await;
    let text = result.text();
    let lines: Vec<_> = text.lines().collect();
    assert_eq!(lines.len(), 2, "{text}");
    assert!(
        lines[0].contains("  orders  ") && lines[0].contains("      5 B  ") && lines[0].ends_with("  hello"),
        "{text}"
    );
    assert!(
        lines[1].contains("evil\\u{202e}") && lines[1].ends_with("\\u{1b}]0;owned\\u{7}\\r\\nline\\u{9b}31m"),
        "{text}"
    );
    assert!(!text.chars().any(|c| c.is_control() && c != '\n'), "{text:?}");
    let only = at(&peer, &["tail", "--count", "1", "--register", "orders", "--output", "json"]).await;
    let line: Value = serde_json::from_slice(&only.out).expect("one JSON document per line");
    assert_eq!(
        (&line["position"], &line["preview"], &line["bodyBytes"]),
        (&1.into(), &"hello".into(), &5.into())
    );
}

#[tokio::test]
async fn a_named_cursor_resumes_where_the_last_command_ended() {
    let peer = TestPeer::start().await;
    for text in ["one", "two", "three"] {
        at(&peer, &["submit", "--text", text]).await;
    }
    let tail =
        async |count: &str| at(&peer, &["tail", "--raw", "--cursor", "app", "--count", count]).await.text();
    assert_eq!(tail("1").await, "one");
    assert_eq!(tail("2").await, "twothree");
    let rest = at(&peer, &["tail", "--raw", "--cursor", "app", "--timeout", "200ms"]).await;
    assert_eq!((rest.code, rest.text().as_str()), (5, ""));
}

#[tokio::test]
async fn tail_ends_although_its_last_acknowledgement_was_durable_before_it_had_caught_up() {
    let peer = TestPeer::start().await;
    peer.submit("wanted", "one").await;
    // The peer skips these while it stores the acknowledgement.
    futures::future::join_all((1..=5_000).map(|sequence| peer.arrive("other", sequence))).await;
    let result =
        at(&peer, &["tail", "--raw", "--cursor", "app", "--register", "wanted", "--no-follow"]).await;
    assert_eq!((result.code, result.text().as_str()), (0, "one"), "{}", result.err);
}

#[tokio::test]
async fn the_same_key_submits_once() {
    let peer = TestPeer::start().await;
    let submit = async || at(&peer, &["submit", "--idempotency-key", "k", "--text", "a", "-o", "json"]).await;
    let first: Value = serde_json::from_slice(&submit().await.out).expect("JSON");
    let again: Value = serde_json::from_slice(&submit().await.out).expect("JSON");
    assert_eq!(first["id"], again["id"]);
    assert_eq!((&first["duplicate"], &again["duplicate"]), (&false.into(), &true.into()));
}

#[tokio::test]
async fn output_for_programs_has_the_names_of_rest() {
    let peer = TestPeer::start().await;
    for (verb, path) in [("status", "/v1/status"), ("peers", "/v1/peers")] {
        let rest = get(&peer.api, path).await.json();
        let json: Value = serde_json::from_slice(&at(&peer, &[verb, "-o", "json"]).await.out).expect("JSON");
        let yaml: Value =
            serde_saphyr::from_str(&at(&peer, &[verb, "-o", "yaml"]).await.text()).expect("YAML");
        let names = |value: &Value| value.as_object().expect("fields").keys().cloned().collect::<Vec<_>>();
        assert_eq!(names(&json), names(&rest), "{verb}");
        assert_eq!(names(&yaml), names(&rest), "{verb}");
    }
}

/// Gives the first of two linked peers a fixed round trip and a site with an escape sequence, and takes the
/// link from the second.
fn spoil_peers(peers: &mut [PeerWithTraffic]) {
    peers.sort_by_key(|known| known.peer.uri.clone());
    peers[0].peer.site += "\x1b[2J";
    let link = peers[0].peer.link.as_mut().expect("linked");
    link.dialled = true;
    link.rtt = Some(Duration::from_micros(1_234));
    peers[1].peer.link = None;
    peers[1].peer.last_error = Some("connection refused".to_owned());
}

#[tokio::test]
async fn tables_are_readable_and_escape_control_characters() {
    let peer = TestPeer::start().await;
    let _linked = (peer.add_linked_peer("test-peers-1").await, peer.add_linked_peer("test-peers-2").await);
    peer.set_hook(|command| {
        let command = amend_inspection(command, |peers: &mut Vec<PeerWithTraffic>| spoil_peers(peers));
        Some(amend_inspection(command, |status| *status = status_view()))
    });
    let peers = at(&peer, &["peers"]).await.text();
    let lines: Vec<_> = peers.lines().collect();
    assert!(lines[0].starts_with("NAME          LINK        RTT"), "{peers}");
    assert!(lines[1].starts_with("test-peers-1  stream out  1.2 ms"), "{peers}");
    assert!(
        lines[2].starts_with("test-peers-2  none") && lines[2].ends_with("connection refused"),
        "{peers}"
    );
    assert!(peers.contains("attic\\u{1b}[2J") && !peers.contains('\x1b'), "{peers:?}");
    let status = at(&peer, &["status"]).await.text();
    for line in [
        "name          test-peers-0",
        "state         online",
        "peers linked  1 of 2 known",
        "store         accepts",
        "duplicate     two processes run as spiffe://test.local/test/me. Others keep to this one. Stop the other, or give it a certificate of its own",
        "bootstrap     resolve gone.example:7450: no such name\\u{1b}[2J (3 times in a row)",
    ] {
        assert!(status.lines().any(|found| found == line), "{line} is missing in\n{status}");
    }
}

#[tokio::test]
async fn peers_behind_nats_add_the_path_as_the_last_column() {
    fn put_behind_nat(peers: &mut [PeerWithTraffic]) {
        let detour = Detour { via: Some("office".to_owned()), obstacle: Obstacle::BothChangePorts };
        peers[0].peer.link = None;
        peers[0].peer.detour = Some(detour);
    }
    let peer = TestPeer::start().await;
    let _linked = peer.add_linked_peer("test-peers-1").await;
    assert!(at(&peer, &["peers"]).await.text().contains("LAST ERROR\n"));
    peer.set_hook(|command| {
        Some(amend_inspection(command, |peers: &mut Vec<PeerWithTraffic>| put_behind_nat(peers)))
    });
    let peers = at(&peer, &["peers"]).await.text();
    assert!(peers.contains("LAST ERROR  PATH\n"), "{peers}");
    assert!(peers.contains("via office: both NATs change their ports; forward TCP "), "{peers}");
}

#[tokio::test]
async fn a_peer_is_named_by_the_end_of_its_name() {
    let peer = TestPeer::start().await;
    let directory = tempfile::tempdir().expect("a temporary directory");
    let file = endpoints(directory.path(), &peer.api);
    let named = async |name: &str| run(&["--endpoints", &file, "--peer", name, "status"]).await;
    for name in ["quickstart-peers-2", "peers-2", "2"] {
        assert_eq!(named(name).await.code, 0, "{name}");
    }
    let unknown = named("3").await;
    assert_eq!(unknown.code, 2);
    assert!(unknown.err.contains("there is no peer '3'; there are quickstart-peers-2"), "{}", unknown.err);
}

fn endpoints(directory: &Path, api: &str) -> String {
    let file = directory.join("endpoints.json");
    let peer = serde_json::json!({ "name": "quickstart-peers-2", "pid": 1, "peer": "127.0.0.1:1", "api": api, "admin": "127.0.0.1:2", "directory": "/x" });
    std::fs::write(&file, serde_json::json!({ "network": "quickstart", "peers": [peer] }).to_string())
        .expect("a temporary directory");
    file.display().to_string()
}

#[tokio::test]
async fn a_unix_socket_serves_the_same() {
    let peer = TestPeer::start().await;
    let directory = tempfile::tempdir().expect("a temporary directory");
    let socket = directory.path().join("api.sock");
    let server = peer.serve_also(&sorcha_config::ApiAddress::Unix(socket.clone())).await;
    let address = format!("unix:{}", socket.display());
    let result = run(&["--api", &address, "submit", "--text", "a"]).await;
    assert_eq!(result.code, 0, "{}", result.err);
    peer.shutdown.cancel();
    server.await.expect("no panic");
}

#[tokio::test]
async fn completions_are_printed_for_every_shell() {
    for shell in ["bash", "zsh", "fish", "elvish", "powershell"] {
        let result = run(&["completions", shell]).await;
        assert!(result.code == 0 && result.text().contains("idempotency-key"), "{shell}");
    }
}

#[test]
fn the_command_line_is_consistent() {
    let program = <super::Cli as clap::CommandFactory>::command();
    assert_eq!(sorcha_cli::consistency::find_mistakes(program), [""; 0]);
}

#[tokio::test]
async fn every_command_has_a_group_and_every_example_parses() {
    let command = <super::Cli as clap::CommandFactory>::command();
    assert_eq!(super::help::HELP.find_mistakes(&command), Vec::<String>::new());
    offline(&["--help"], 0, "Common commands:\n  init ").await;
    offline(&["status", "mute", "--help"], 0, "  sorcha-peer status mute PeerAway").await;
}

/// Runs a command that needs no peer, and returns its output.
async fn offline(args: &[&str], code: u8, message: &str) -> String {
    let result = run(args).await;
    let all = format!("{}{}", result.text(), result.err);
    assert_eq!(result.code, code, "{args:?}: {all}");
    assert!(all.contains(message), "{args:?}: {all}");
    all
}

#[tokio::test]
async fn certificates_of_a_network_are_made_once_and_kept() {
    let directory = tempfile::tempdir().expect("a directory");
    let out = directory.path().join("all").to_string_lossy().into_owned();
    let all = ["cert", "network", "--trust-domain", "test.local", "--network-id", "net", "--out", &out];
    let with = |peers: &[&'static str]| [&all[..], peers].concat();
    offline(&with(&["peer-0", "peer-1"]), 0, "2 certificates issued, 0 kept").await;
    offline(&with(&["peer-0", "peer-1", "peer-2"]), 0, "1 certificate issued, 2 kept").await;
    let shown = format!("{out}/peer-2");
    offline(&["cert", "show", &shown], 0, "spiffe://test.local/net/peer-2").await;
    offline(&with(&["Not A Name"]), 2, "").await;
}

#[tokio::test]
async fn certificates_are_made_shown_and_checked_against_the_configuration() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let path = |name: &str| directory.path().join(name).display().to_string();
    let ca = path("ca");
    let tls = path("tls");
    let file = path("peer.yaml");
    let create = ["cert", "create-ca", "--trust-domain", "test.local", "--out", &ca];
    offline(&create, 0, "created a CA for spiffe://test.local/").await;
    offline(&create, 1, "holds a CA already").await;
    let yaml = format!("networkId: net\ntrustDomain: test.local\nname: peer-0\ntls: {{directory: {tls}}}\n");
    std::fs::write(&file, yaml).expect("a temporary directory");
    offline(&["config", "check", &file], 0, "certificates were not checked").await;

    let issue = async |uri: &str, more: &[&str], code, message: &str| {
        offline(&[&["cert", "issue", "--ca", &ca, "--out", &tls, "--uri", uri], more].concat(), code, message)
            .await
    };
    issue(
        "spiffe://test.local/net/peer-0",
        &[],
        0,
        "wrote the certificate of spiffe://test.local/net/peer-0",
    )
    .await;
    offline(&["config", "check", &file], 0, "its certificate is valid until").await;
    let shown = offline(&["cert", "show", &tls], 0, "spiffe://test.local/net/peer-0").await;
    assert!(shown.contains("kind         leaf"), "{shown}");
    offline(&["cert", "show", &path("ca/ca.crt")], 0, "kind         CA").await;
    offline(&["cert", "show", &ca], 0, "kind         CA").await;
    let elsewhere = ["cert", "issue", "--ca", "/nowhere", "--out", &tls, "--uri", "spiffe://t/n/p"];
    offline(&elsewhere, 2, "create a CA with `sorcha-peer cert create-ca`").await;
    offline(&["cert", "show", &tls, "-o", "json"], 0, "\"isCa\": false").await;

    issue("spiffe://test.local/net/peer-1", &[], 0, "").await;
    offline(&["config", "check", &file], 2, "is the certificate of spiffe://test.local/net/peer-1, but the configuration is for spiffe://test.local/net/peer-0").await;
    issue("spiffe://other.local/net/peer-0", &[], 2, "is not of this CA's trust domain").await;
    issue("http://test.local", &[], 2, "http://test.local").await;
    let expired = ["--not-before", "2020-01-01T00:00:00Z", "--not-after", "2020-02-01T00:00:00Z"];
    issue("spiffe://test.local/net/peer-0", &expired, 0, "until 2020-02-01T00:00:00Z").await;
    issue("spiffe://test.local/net/peer-0", &["--not-after", "soon"], 2, "write it as 2026-12-17T10:00:00Z")
        .await;
    let printed = offline(&["config", "check", &file], 2, "tls.crt: ").await;
    let (_, checked_for) = printed.split_once("checked for ").expect("the time");
    assert_eq!(
        checked_for.split_once(')').expect("closed").0.len(),
        "2020-02-01T00:00:00Z".len(),
        "{printed}"
    );
    std::fs::write(path("tls/tls.crt"), "nonsense").expect("a temporary directory");
    offline(&["cert", "show", &tls], 2, "tls.crt: ").await;
    offline(&["cert", "show", "/nowhere"], 2, "/nowhere cannot be read").await;
}

#[tokio::test]
async fn a_wrong_configuration_is_reported_line_by_line() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let file = directory.path().join("peer.yaml").display().to_string();
    std::fs::write(
        &file,
        "networkId: net\ntrustDomain: test.local\nname: a\nlimit: {}\nlog: {level: [loud]}\n",
    )
    .expect("a temporary directory");
    let printed = offline(&["config", "check", &file], 2, "limit").await;
    assert!(
        printed.lines().count() >= 2 && printed.lines().all(|line| line.contains("peer.yaml: ")),
        "{printed}"
    );
    offline(&["config", "reference"], 0, "| `networkId` |").await;
    let printed = offline(&["config", "check", "/nowhere.yaml"], 2, "/nowhere.yaml cannot be read").await;
    assert!(printed.contains("after `config check`"), "{printed}");
}

#[tokio::test]
async fn a_store_is_checked_while_no_peer_uses_it() {
    let peer = TestPeer::start().await;
    peer.submit("r", noise(100_000)).await;
    let state = peer.state().display().to_string();
    offline(&["store", "check", &state], 1, "is in use by").await;
    peer.store.close();
    offline(&["store", "check", &state, "-o", "json"], 0, "\"transactions\": 1").await;
    offline(&["store", "check", &format!("{state}/store")], 2, "name the state directory around it").await;
    offline(&["store", "check", "/nowhere"], 2, "there is no store in /nowhere").await;
    let folder = tempfile::tempdir().expect("a temporary directory");
    std::fs::create_dir_all(folder.path().join("state/store")).expect("a temporary directory");
    let hint = format!("there is one in {}/state", folder.path().display());
    offline(&["store", "check", &folder.path().display().to_string()], 2, &hint).await;
    std::fs::write(peer.state().join("store/tail"), vec![0xa5; 65_536]).expect("a temporary directory");
    offline(&["store", "check", &state], 1, "store has 1 fault").await;
}

#[tokio::test]
async fn a_submission_that_fewer_hold_than_asked_for_ends_with_5_and_its_id() {
    let peer = TestPeer::start().await;
    let result = at(&peer, &["submit", "--text", "a", "--ack", "2", "--wait", "50ms"]).await;
    assert_eq!(result.code, 5, "{}", result.err);
    assert!(
        result.err.contains("is accepted and durable at this peer, but no other peers hold it so far"),
        "{}",
        result.err
    );
    let id = result.text().trim().to_owned();
    assert_eq!(get(&peer.api, &format!("/v1/transactions/{id}")).await.code.as_u16(), 200);
    let _holders = (peer.add_linked_peer("test-peers-1").await, peer.add_linked_peer("test-peers-2").await);
    let result = at(&peer, &["submit", "--text", "b", "--ack", "2", "-o", "json"]).await;
    assert_eq!(result.code, 0, "{}", result.err);
    let answer: Value = serde_json::from_str(&result.text()).expect("JSON");
    assert_eq!((&answer["holders"], &answer["pending"]), (&2.into(), &false.into()));
    let id = answer["id"].as_str().expect("an id");
    let result = at(&peer, &["holders", id]).await;
    assert_eq!((result.code, result.text().as_str()), (0, "2\n"));
    let result = at(&peer, &["holders", id, "--wanted", "3", "--wait", "10ms"]).await;
    assert_eq!((result.code, result.text().as_str()), (5, "2\n"), "{}", result.err);
}

#[tokio::test]
async fn outbox_quarantine_and_cursors_are_shown_as_tables() {
    let peer = TestPeer::start().await;
    peer.submit("r", "a").await;
    peer.submit("r", "b").await;
    peer.fail_second_delivery();
    let shown = at(&peer, &["outbox", "list"]).await.text();
    assert!(
        shown.contains("undeliverable: linked peers do not take it")
            && shown.contains("waits, or is on its way"),
        "{shown}"
    );
    peer.quarantine_one().await;
    let shown = at(&peer, &["quarantine"]).await.text();
    assert!(shown.contains("revoked"), "{shown}");
    assert_eq!(at(&peer, &["cursors", "list"]).await.text(), "there is no cursor\n");
    let result = at(&peer, &["tail", "--cursor", "app", "--count", "1", "--from", "1h"]).await;
    assert_eq!(result.code, 0, "{}", result.err);
    let shown = at(&peer, &["cursors", "show", "app"]).await.text();
    let row: Vec<&str> = shown.lines().nth(1).expect("a row").split_whitespace().collect();
    assert_eq!(row, ["app", "1", "0", "1", "no", "no"]);
    assert_eq!(at(&peer, &["cursors", "delete", "app"]).await.code, 0);
    assert_eq!(at(&peer, &["cursors", "list"]).await.text(), "there is no cursor\n");

    let id = peer.submit("r", "exported").await.to_string();
    let file = peer.state().join("exported");
    let name = file.to_str().expect("UTF-8");
    assert_eq!(at(&peer, &["outbox", "export", &id, name]).await.code, 0);
    let text = std::fs::read_to_string(&file).expect("written");
    let (header, body) = text.split_once('\n').expect("a line");
    assert_eq!((header.contains(&id), body), (true, "exported"));
    let again = at(&peer, &["outbox", "export", &id, name]).await;
    assert!(again.code == 1 && again.err.contains("cannot be written"), "{}", again.err);
}

#[tokio::test]
async fn nat_is_detected_without_a_running_peer() {
    let server = tokio::net::UdpSocket::bind("127.0.0.1:0").await.expect("a port");
    let address = server.local_addr().expect("it has one").to_string();
    let silent = tokio::net::UdpSocket::bind("127.0.0.1:0").await.expect("a port");
    let silent = silent.local_addr().expect("it has one").to_string();
    let stop = tokio_util::sync::CancellationToken::new();
    tokio::spawn(stop.clone().run_until_cancelled_owned(sorcha_peer_net::nat::stun::server::serve(server)));
    let _stopped = stop.drop_guard();

    let result = run(&["nat", "--stun", &address, "-o", "json"]).await;
    assert_eq!(result.code, 0, "{}", result.err);
    let printed: Value = serde_json::from_str(&result.text()).expect("JSON");
    assert_eq!((&printed["kind"], &printed["outside"][0]["address"]), (&"open".into(), &"127.0.0.1".into()));
    let result = run(&["nat", "--stun", &address]).await;
    assert!(result.text().contains("\nseen as    127.0.0.1\n"), "{}", result.text());
    let began = sorcha_stopwatch::Stopwatch::start();
    let result = run(&["nat", "--stun", &silent]).await;
    let text = result.text();
    assert_eq!(result.code, 3, "{text}");
    let took = began.elapsed();
    let unloaded = began.elapsed_without_load();
    assert!(took.as_secs() >= 2 && unloaded.as_secs() < 5, "{took:?}");
    // The message gives the rounded time since the request, which a busy machine sends late.
    let waited = text.split_once("no answer within ").and_then(|(_, rest)| rest.split_once(" s"));
    let waited: f64 = waited.expect("it names the time").0.parse().expect("seconds");
    assert!((0.1..=took.as_secs_f64() + 0.1).contains(&waited), "{text}");
    assert_eq!(run(&["nat", "--hold", "1s"]).await.code, 2);
}
