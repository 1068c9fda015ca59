//! What a peer tells a backup writer, how it shows the writers' reports, and what it accepts in a restore.

use sorcha_peer_core::register::RegisterId;
use sorcha_peer_core::types::TxId;
use sorcha_peer_cursors::failover::{CursorIdentity, CursorReplica, ParkedEntry, ParkedState};
use sorcha_peer_node::handle::NodeHandle;
use sorcha_peer_node::testing::RunningNode;
use sorcha_peer_store::Store;
use sorcha_peer_system::clock::wall_now;
use sorcha_peer_wire::encode_replica;
use sorcha_proto::v1;
use sorcha_proto::v1::backup_server::Backup as _;

use super::port_fixture::until;
use crate::backup::read::{describe, export_transaction};
use crate::backup::restore::{restore_records, restore_transactions};
use crate::grpc::backup::BackupService;
use crate::testing::{TEST_TIMEOUT, TestPeer, get};

async fn describe_source(node: &NodeHandle) -> v1::BackupSource {
    describe(node, v1::DescribeSourceRequest::default()).await.expect("it runs")
}

/// Starts another peer of the same network, without links.
async fn start_unlinked(peer: &TestPeer, name: &str) -> RunningNode {
    let (parts, main_loop) = peer.network.assemble(name, "", Store::open, |_| axum::Router::new()).await;
    RunningNode::start(parts, main_loop, TEST_TIMEOUT)
}

async fn publish(node: &NodeHandle) -> v1::TransactionBatch {
    let id = node
        .transactions()
        .submit("news".to_owned(), "text".into(), String::new())
        .await
        .expect("accepted")
        .id;
    export_transaction(node.store(), id).await.expect("stored")
}

#[tokio::test]
async fn the_only_peer_of_a_network_is_caught_up_and_a_peer_that_has_lost_its_links_is_not() {
    let peer = TestPeer::start().await;
    let alone = describe_source(&peer.node).await;
    assert_eq!((alone.behind_for_ms, alone.current_roots.len()), (Some(0), 1));
    assert!(alone.earliest_unix_ms > Some(0) && !alone.clock_confirmed, "{alone:?}");

    let mut other = peer.add_linked_peer("other").await;
    until("it catches up", async || describe_source(&peer.node).await.behind_for_ms == Some(0)).await;
    other.stop().await;
    peer.running.until("the end of the link", |status| status.peers_linked == 0).await;
    let cut_off = describe_source(&peer.node).await;
    assert!(cut_off.behind_for_ms.is_some_and(|ms| (1..u64::MAX).contains(&ms)), "{cut_off:?}");
    assert!(cut_off.behind_reason.contains("no link"), "{cut_off:?}");
}

#[tokio::test]
async fn a_restore_brings_the_reason_for_parking_a_private_transaction_only_to_a_member() {
    let peer = TestPeer::start().await;
    let request = v1::CreateRegisterRequest { name: "orders".to_owned(), ..Default::default() };
    let name = peer.client().await.create_register(request).await.expect("created").into_inner().name;
    let own = peer.node.registers().find(name).await.expect("it runs").expect("a register").id;
    let mut replica = CursorReplica::empty(CursorIdentity::created(None, 1));
    for (number, private) in [(1, None), (2, Some(own)), (3, Some(RegisterId::MAX))] {
        let state = ParkedState::Parked;
        let reason = "quote".to_owned();
        let entry = ParkedEntry { changed: wall_now(), state, attempts: 1, reason, private };
        replica.parked.extend([(TxId::from_bytes([number; 32]), entry)]);
    }
    let cursors = vec![encode_replica("shop/all", &replica).into()];
    let records = v1::BackupRecords { cursors, ..Default::default() };
    restore_records(&peer.node, records).await.expect("restored");
    let restored = peer.store.replica("shop/all").expect("a cursor");
    let reasons: Vec<&str> = restored.parked.present().map(|(_, entry)| entry.reason.as_str()).collect();
    assert_eq!(reasons, ["quote", "quote", ""]);
}

#[tokio::test]
async fn a_writer_that_works_does_not_hide_one_that_fails() {
    let peer = TestPeer::start().await;
    let service = BackupService::new(peer.node.clone());
    let at = |location: &str| v1::BackupReport {
        location: location.to_owned(),
        every_ms: 60_000,
        ..Default::default()
    };
    let gap = v1::BackupFinding { kind: "gap".to_owned(), ..Default::default() };
    for report in [
        v1::BackupReport { completed_unix_ms: 5_000, problems: vec![gap], ..at("offsite") },
        v1::BackupReport { fault: "the bucket does not answer".to_owned(), ..at("offsite") },
        v1::BackupReport { completed_unix_ms: wall_now().as_unix_ms(), ..at("local") },
    ] {
        service.report(tonic::Request::new(report)).await.expect("recorded");
    }
    let status = get(&peer.api, "/v1/status").await.json();
    assert_eq!(status["backup"]["location"], "offsite");
    assert_eq!(status["backups"][0]["problems"][0]["kind"], "gap");
    assert_eq!(status["backups"][1]["location"], "local");
    let metrics = get(&peer.admin, "/metrics").await.text();
    for sample in ["failing 1", "problems 1", "completed_timestamp_seconds 5"] {
        assert!(metrics.contains(&format!("\nsorcha_peer_backup_{sample}\n")), "{sample}\n{metrics}");
    }
}

#[tokio::test]
async fn the_history_of_a_revoked_signer_is_restored_and_its_key_stays_revoked() {
    // The test peer has revoked the name `stolen`.
    let peer = TestPeer::start().await;
    let stolen = start_unlinked(&peer, "stolen").await;
    let restore = async |batch: v1::TransactionBatch, accept_revoked: bool| {
        restore_transactions(&peer.node, v1::TransactionBatch { accept_revoked, ..batch })
            .await
            .expect("answered")
    };
    assert_eq!(restore(publish(&stolen.parts.node).await, true).await.stored, 1);

    let later = publish(&stolen.parts.node).await;
    assert_eq!(restore(later, false).await.refusals[0].cause, "untrusted");
    let under_other_root = publish(&TestPeer::start().await.node).await;
    assert_eq!(restore(under_other_root, true).await.refusals[0].cause, "untrusted");
}
