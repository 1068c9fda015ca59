//! `status`: the list of problems, `--check`, `--all` and mutes.

use serde_json::{Value, json};
use sorcha_peer_api::testing::{TestPeer, amend_inspection};
use sorcha_peer_core::view::StatusView;
use sorcha_peer_node::testing::status_view;

use super::{at, offline};

async fn start_duplicate() -> TestPeer {
    let peer = TestPeer::start().await;
    peer.set_hook(|command| {
        Some(amend_inspection(command, |status: &mut StatusView| status.duplicate = status_view().duplicate))
    });
    peer
}

#[tokio::test]
async fn a_problem_comes_first_and_fails_the_check_unless_it_is_muted() {
    let peer = start_duplicate().await;
    let run = async |args: &[&str], code: u8, text: &str| {
        offline(&[&["--api", peer.api.as_str()], args].concat(), code, text).await
    };
    let shown = run(&["status"], 0, "\n\nname          test-peers-0\n").await;
    assert!(
        shown.starts_with("test-peers-0: failing, 1 problem\n\n  error    DuplicateIdentity  "),
        "{shown}"
    );
    run(&["status", "--check", "-o", "json"], 1, "the check found 1 problem").await;
    run(&["status", "--all", "--check"], 1, "test: failing, 1 problem\n").await;

    run(&["status", "mute", "DuplicateIdentity", "--for", "1h"], 0, "(any)").await;
    run(&["status", "--check"], 0, "test-peers-0: working, 1 muted\n").await;
    run(&["status", "unmute", "DuplicateIdentity"], 0, "no problem is muted").await;
    run(&["status", "--check"], 1, "the check found 1 problem").await;
    run(&["status", "mute", "Nonsense"], 4, "Nonsense").await;
    run(&["status", "--check", "mute", "PeerAway"], 2, "leave out --all and --check").await;
}

#[tokio::test]
async fn a_silent_peer_fails_the_status_of_its_network_unless_it_is_muted() {
    let peer = TestPeer::start().await;
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("endpoints.json").display().to_string();
    let absent = format!("unix:{}/absent", directory.path().display());
    let peers = json!([{"name": "test-peers-0", "api": peer.api}, {"name": "test-peers-1", "api": absent}]);
    std::fs::write(&file, json!({"network": "test", "peers": peers}).to_string()).unwrap();

    let all = ["--endpoints", file.as_str(), "status", "--all"];
    let shown = offline(&all, 3, "PeerAway  test-peers-1 does not answer.").await;
    assert!(shown.contains(" --peer test-peers-1 status\n"), "{shown}");
    offline(
        &["--endpoints", &file, "--peer", "test-peers-1", "status"],
        3,
        "check that `sorcha-operator local`",
    )
    .await;
    let listed = super::run(&[&all[..], &["-o", "json"]].concat()).await;
    assert_eq!(listed.code, 3);
    assert_eq!(serde_json::from_slice::<Value>(&listed.out).unwrap()[1]["peer"], "test-peers-1");

    assert_eq!(at(&peer, &["status", "mute", "PeerAway", "test-peers-1"]).await.code, 0);
    offline(&all, 0, "test: working, 1 muted\n").await;
}

#[tokio::test]
async fn a_mute_at_another_peer_applies_to_a_local_network() {
    let broken = start_duplicate().await;
    let other = TestPeer::start().await;
    let file = other.state().join("endpoints.json").display().to_string();
    let peers = json!([{"name": "test-peers-0", "api": broken.api}, {"name": "other", "api": other.api}]);
    std::fs::write(&file, json!({"network": "test", "peers": peers}).to_string()).unwrap();
    assert_eq!(at(&other, &["status", "mute", "DuplicateIdentity"]).await.code, 0);
    offline(&["--endpoints", &file, "status", "--all", "--check"], 0, "test: working, 1 muted\n").await;
}
