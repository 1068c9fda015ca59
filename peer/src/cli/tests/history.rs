//! The commands that look back: `tail -n` and `events --admin`.

use sorcha_peer_api::testing::TestPeer;
use sorcha_peer_node::admin_log::{Actor, AdminLog, Entry, Source};

use super::{at, run};

#[tokio::test]
async fn tail_prints_the_last_matching_transactions_and_follows_on_request() {
    let peer = TestPeer::start().await;
    for (register, body) in [("orders", "a"), ("orders", "b"), ("news", "c")] {
        peer.submit(register, body).await;
    }
    for (options, code, bodies) in [
        ("-n 2", 0, "bc"),
        ("-n 0", 0, ""),
        ("-n 9", 0, "abc"),
        ("-n 1 --register orders", 0, "b"),
        ("-n 1 --origin other", 0, ""),
        ("-f --count 3", 0, "abc"),
        ("-f -n 0 --timeout 300ms", 5, ""),
        ("-n 1 --cursor billing", 2, ""),
        ("-n 10001", 4, ""),
    ] {
        let args: Vec<&str> = ["tail", "--raw"].into_iter().chain(options.split(' ')).collect();
        let result = at(&peer, &args).await;
        assert_eq!((result.code, result.text().as_str()), (code, bodies), "{options}: {}", result.err);
    }
}

#[tokio::test]
async fn the_admin_log_keeps_a_stated_name_apart_and_escapes_it() {
    let peer = TestPeer::start().await;
    let log = AdminLog::new(peer.state());
    let actor = Actor::new(Source::Administrator, "user 7");
    for _ in 0..11 {
        log.add(Entry::new(actor.clone().with_stated_user("root\u{202e}"), "ban.set", "banned".to_owned()));
    }
    log.save().unwrap();
    let text = at(&peer, &["events", "--admin"]).await.text();
    assert!(text.contains("ACTOR   UNVERIFIED NAME"), "{text}");
    assert_eq!(text.matches("user 7  root\\u{202e}").count(), 11, "{text}");
}

#[tokio::test]
async fn commands_on_files_record_their_user_but_no_invitation() {
    let directory = tempfile::tempdir().unwrap();
    let [config, state] =
        ["peer.yaml", "state"].map(|name| directory.path().join(name).display().to_string());
    let init = ["init", "acme", "--name", "office", "--advertise", "127.0.0.1", "--no-start"];
    run(&[&init[..], &["--config", config.as_str(), "--state", state.as_str()]].concat()).await;
    let invitation = run(&["invite", "paris", "--address", "127.0.0.1:1", "--config", &config]).await.text();
    run(&["invite", "--cancel", "paris", "--config", &config]).await;

    let (entries, _) = AdminLog::new(state.as_ref()).read();
    let kinds: Vec<&str> = entries.iter().map(|entry| entry.kind.as_str()).collect();
    assert_eq!(kinds, ["network.created", "invitation.created", "invitation.cancelled"]);
    assert_eq!(entries[1].actor.verified, format!("Unix user id {}", rustix::process::getuid().as_raw()));
    assert!(!entries[1].message.contains(invitation.trim()));
}
