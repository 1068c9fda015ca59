//! A command acts on the peer and the files that its options name, or on none.

use std::path::Path;

use sorcha_peer_api::testing::TestPeer;

use super::{endpoints, offline, run};

async fn init(name: &str, config: &Path, state: &Path, code: u8, message: &str) {
    let config = config.to_str().unwrap();
    let state = state.to_str().unwrap();
    let args = [
        "init",
        "acme",
        "--name",
        name,
        "--advertise",
        "127.0.0.1",
        "--no-start",
        "--config",
        config,
        "--state",
        state,
    ];
    offline(&args, code, message).await;
}

#[tokio::test]
async fn a_command_on_files_refuses_the_address_of_another_peer() {
    let other = TestPeer::start().await;
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("peer.yaml");
    let config = file.to_str().unwrap();
    offline(&["invite", "paris", "--config", config], 2, "sudo sorcha-peer init NETWORK").await;
    init("office", &file, &directory.path().join("state"), 0, "Created").await;
    let own = format!("unix:{}/api", directory.path().display());
    let text = std::fs::read_to_string(&file).unwrap();
    std::fs::write(&file, format!("{text}\nlisten: {{api: '{own}'}}\n")).unwrap();

    let refusal = "nothing was done, because --api";
    for command in ["remove paris", "invite paris", "readmit paris", "promote", "audit --since 2020-01-31"] {
        let args: Vec<&str> =
            command.split(' ').chain(["--config", config, "--api", other.api.as_str()]).collect();
        offline(&args, 2, refusal).await;
    }
    offline(&["--api", &own, "invite", "--list", "--config", config], 0, "no unused invitation").await;

    let network = endpoints(directory.path(), &other.api);
    offline(&["--endpoints", &network, "--peer", "2", "promote", "--config", config], 2, "because --peer 2")
        .await;
    offline(&["--endpoints", &network, "--api", &own, "ban", "192.0.2.7", "--all"], 2, refusal).await;
}

#[tokio::test]
async fn preflight_checks_the_configuration_of_the_selected_peer() {
    let directory = tempfile::tempdir().unwrap();
    let network = endpoints(directory.path(), "unix:/absent");
    let output = offline(&["--endpoints", &network, "--peer", "2", "preflight"], 1, "/x/peer.yaml").await;
    assert!(!output.contains("no effect"), "{output}");
}

#[tokio::test]
async fn an_option_without_effect_gets_a_warning() {
    let options = [
        ("--api", "unix:/absent"),
        ("--peer", "2"),
        ("--endpoints", "absent"),
        ("--token-file", "absent"),
        ("--timeout", "1s"),
        ("--output", "json"),
    ];
    for (flag, value) in options {
        offline(&[flag, value, "backup", "key"], 0, &format!("warning: {flag} has no effect")).await;
    }
    assert_eq!(run(&["backup", "key"]).await.err, "");
}

#[tokio::test]
async fn init_and_join_leave_the_state_of_another_peer_alone() {
    let running = TestPeer::start().await;
    let directory = tempfile::tempdir().unwrap();
    let [first, second, state] = ["one.yaml", "two.yaml", "state"].map(|name| directory.path().join(name));
    init("one", &first, &state, 0, "Created").await;
    let certificate = std::fs::read(state.join("tls/tls.crt")).unwrap();
    let invite = ["invite", "two", "--address", running.api.as_str(), "--config", first.to_str().unwrap()];
    let invitation = run(&invite).await.text();

    let refusal = "belongs to the peer one of the network acme";
    let join = [
        "join",
        invitation.trim(),
        "--no-start",
        "--config",
        second.to_str().unwrap(),
        "--state",
        state.to_str().unwrap(),
    ];
    offline(&join, 4, refusal).await;
    init("two", &second, &state, 4, refusal).await;
    assert_eq!(std::fs::read(state.join("tls/tls.crt")).unwrap(), certificate);

    init("two", &second, running.state(), 4, "nothing was changed").await;
    assert!(!second.exists() && !running.state().join("members").exists());
}
