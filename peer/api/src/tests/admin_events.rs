//! The log of administrative actions names each action with its actor.

use http::{Method, StatusCode};
use sorcha_peer_node::admin_log::{AdminLog, Entry};
use sorcha_proto::v1;
use sorcha_proto::v1::backup_server::Backup as _;
use tonic::Request;

use super::port_fixture::until;
use crate::auth::ApiAuth;
use crate::backup::read::export_transaction;
use crate::grpc::backup::BackupService;
use crate::testing::{TestPeer, get, http, post};

fn read_lines(log: &AdminLog) -> Vec<String> {
    let line = |Entry { actor, message, .. }: Entry| format!("{}: {message}", actor.verified);
    log.read().0.into_iter().map(line).collect()
}

#[tokio::test]
async fn actions_by_rest_dashboard_and_grpc_survive_a_restart() {
    let peer = TestPeer::start().await;
    http(Method::POST, &peer.api, "/v1/bans?who=bob&reason=floods", &[("Sorcha-User", "alice")], "").await;
    // The second request is refused, and the second drain only continues the first.
    for _ in 0..2 {
        http(Method::DELETE, &peer.admin, "/v1/bans?who=bob", &[], "").await;
        peer.client().await.drain(v1::DrainRequest::default()).await.expect("it drains");
    }
    peer.node.admin_log().save().expect("saved");
    assert_eq!(
        read_lines(&AdminLog::new(peer.state())),
        [
            "caller at 127.0.0.1: banned bob permanently: floods",
            "caller at 127.0.0.1 on the dashboard: lifted the ban of bob",
            "caller at 127.0.0.1: asked this peer to drain",
        ]
    );
    let all = get(&peer.admin, "/v1/events/admin").await.json();
    assert_eq!(all["events"][0]["statedUser"], "alice");
    let latest = get(&peer.api, "/v1/events/admin?kind=ban&recent=1").await.json();
    assert!(latest["events"][0]["kind"] == "ban.lifted" && latest["earlier"] == 1, "{latest}");
}

#[tokio::test]
async fn changed_rights_are_recorded_without_tokens_and_hidden_from_applications() {
    let peer = TestPeer::start().await;
    let file = peer.state().join("applications.yaml");
    let auth = ApiAuth::default().with_applications(Some(file.clone()), peer.node.admin_log());
    let (api, _) = peer.serve_with(auth).await;
    for (token, rights) in [("first", "[]"), ("second", "[orders]")] {
        std::fs::write(&file, format!("applications: [{{name: shop, token: {token}, read: {rights}}}]"))
            .expect("written");
        let bearer = format!("Bearer {token}");
        let answer = http(Method::GET, &api, "/v1/events/admin", &[("Authorization", &bearer)], "").await;
        assert_eq!(answer.code, StatusCode::FORBIDDEN);
    }
    let changes = [
        "added: a token of shop",
        "removed: a token of shop",
        "added: a token of shop",
        "added: shop may read 'orders'",
    ];
    let lines = read_lines(peer.node.admin_log());
    let expected = changes.map(|change| format!("file listen.applicationsFile: {change}"));
    assert!(lines.ends_with(&expected), "{lines:#?}");
}

#[tokio::test]
async fn a_member_records_the_signer_of_a_register_that_arrives() {
    let peer = TestPeer::start().await;
    let paris = peer.add_linked_peer("paris").await;
    let name = "orders".to_owned();
    let members = vec!["paris".to_owned()];
    let request = v1::CreateRegisterRequest { name, members, ..v1::CreateRegisterRequest::default() };
    peer.client().await.create_register(request).await.expect("created");
    until("it arrives", async || !read_lines(paris.parts.node.admin_log()).is_empty()).await;
    let signed = "spiffe://test.local/test/test-peers-0: signed a version of register test.local/orders that adds paris, test-peers-0 \
                  as member; adds paris, test-peers-0 as writer; adds test-peers-0 as owner";
    assert_eq!(read_lines(paris.parts.node.admin_log()), [signed]);
    assert_eq!(
        read_lines(peer.node.admin_log()),
        [signed, "caller at 127.0.0.1: register test.local/orders: created it"]
    );
}

#[tokio::test]
async fn an_erasure_is_recorded_without_its_rehearsal() {
    let peer = TestPeer::start().await;
    let mut client = peer.client().await;
    let name = "test.local/orders";
    let register = v1::CreateRegisterRequest { name: "orders".to_owned(), ..Default::default() };
    client.create_register(register).await.expect("created");
    let path = format!("/v1/transactions?register={name}");
    let submitted = post(&peer.api, &path, "secret").await.json();
    let id = submitted["id"].as_str().expect("an id");
    for check_only in [true, false] {
        let request = v1::EraseRequest {
            name: name.to_owned(),
            ids: vec![hex::decode(id).expect("hexadecimal").into()],
            reason: "request 1".to_owned(),
            check_only,
            ..Default::default()
        };
        client.erase(request).await.expect("accepted");
    }
    let mut lines = read_lines(peer.node.admin_log());
    lines.retain(|line| line.contains(": erased "));
    assert_eq!(lines, [format!("caller at 127.0.0.1: erased transaction {id} in register {name}")]);
}

#[tokio::test]
async fn a_restore_of_many_requests_is_recorded_at_its_start_and_its_end() {
    let peer = TestPeer::start().await;
    let service = BackupService::new(peer.node.clone());
    let id = peer.submit("news", "text").await;
    let batch = export_transaction(peer.node.store(), id).await.expect("stored");
    for _ in 0..2 {
        service.restore_transactions(Request::new(batch.clone())).await.expect("restored");
    }
    service.finish_restore(Request::new(v1::FinishRestoreRequest::default())).await.expect("finished");
    let kinds: Vec<String> = peer.node.admin_log().read().0.into_iter().map(|entry| entry.kind).collect();
    assert_eq!(kinds, ["restore.began", "restore.finished"]);
}

#[tokio::test]
async fn a_mute_and_its_end_are_recorded_unless_they_are_refused() {
    let peer = TestPeer::start().await;
    let path = "/v1/problems/mutes?code=PeerAway&subject=laptop";
    for duration in ["0", "8h"] {
        post(&peer.api, &format!("{path}&duration={duration}"), "").await;
        http(Method::DELETE, &peer.api, path, &[], "").await;
    }
    assert_eq!(
        read_lines(peer.node.admin_log()),
        [
            "caller at 127.0.0.1: muted PeerAway of laptop for 8 hours",
            "caller at 127.0.0.1: ended the mute of PeerAway of laptop"
        ]
    );
}
