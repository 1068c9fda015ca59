//! Private registers between real peers: changes, their upkeep, and what reports reveal.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use jiff::Timestamp;
use sorcha_peer_core::event::SubmitRefused;
use sorcha_peer_core::view::RegisterView;
use sorcha_peer_identity::tls::TlsState;
use sorcha_peer_node::presence::reports::Reports;
use sorcha_peer_node::registers::{
    RegisterChange, RegisterEditor, RegisterError, Role, maintain_declarations,
};
use sorcha_peer_node::telemetry::readiness::Readiness;
use sorcha_pki::authority::ROOT_VALIDITY;
use sorcha_pki::{Authority, IssueRequest, files};
use sorcha_proto::v1;
use tokio::time::{sleep, timeout};

use super::{HEARTBEAT, TEST_TIMEOUT, TestPeer, World, operate};

const ORDERS: &str = "example.org/orders";
const BOB: &str = "spiffe://example.org/net/bob";

fn editor(peer: &TestPeer) -> RegisterEditor<'_> {
    RegisterEditor::new(&peer.node)
}

fn create(members: &[&str]) -> RegisterChange {
    let members = members.iter().map(ToString::to_string).collect();
    RegisterChange::Create { members, writers: None, owners: Vec::new(), retention_age: None }
}

fn remove(peer: &str, force: bool) -> RegisterChange {
    RegisterChange::Remove { peers: vec![peer.to_owned()], role: Role::Member, force }
}

fn tls_of(peer: &TestPeer) -> Arc<TlsState> {
    peer.node.registers().settings().tls.clone()
}

async fn wait_for_orders(peer: &TestPeer, holds: impl Fn(&RegisterView) -> bool) {
    let waiting = async {
        while !peer
            .node
            .registers()
            .find(ORDERS.to_owned())
            .await
            .expect("it runs")
            .as_ref()
            .is_some_and(&holds)
        {
            sleep(Duration::from_millis(5)).await;
        }
    };
    timeout(TEST_TIMEOUT, waiting).await.expect("the register changes in time");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removed_writer_keeps_the_transactions_that_the_owner_holds_and_publishes_no_more() {
    let world = World::new();
    let alice = world.peer("alice", &[], TEST_TIMEOUT).await;
    let bob = world.peer("bob", &[alice.at], TEST_TIMEOUT).await;
    alice.until("a link", |status| status.peers_linked == 1 && status.peers_known == 1).await;
    let submit =
        || bob.node.transactions().submit(ORDERS.to_owned(), Bytes::from_static(b"order"), String::new());
    assert!(matches!(submit().await, Err(SubmitRefused::Undeclared { .. })));
    editor(&alice).change("orders", create(&["b*"])).await.expect("created");
    wait_for_orders(&bob, |view| view.is_member).await;
    let id = submit().await.expect("accepted").id;
    assert_eq!(bob.node.transactions().holders(id, 1, TEST_TIMEOUT).await, Ok(1));
    let refused = editor(&bob).change("orders", remove("alice", true)).await;
    assert!(matches!(refused, Err(RegisterError::NotAllowed(_))), "{refused:?}");

    for _ in 0..2 {
        let view = editor(&alice).change(ORDERS, remove("bob", false)).await.expect("removed");
        assert_eq!(view.declaration.number, 2);
        assert_eq!(view.declaration.last_valid(BOB).map(|last| last.sequence), Some(1));
    }
    wait_for_orders(&bob, |view| !view.is_member).await;
    assert!(matches!(submit().await, Err(SubmitRefused::NotAWriter { .. })));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_changes_of_one_register_follow_each_other() {
    let world = World::new();
    let alice = world.peer("alice", &[], TEST_TIMEOUT).await;
    let created = join_all((0..4).map(|_| editor(&alice).change("orders", create(&[])))).await;
    assert_eq!(created.iter().filter(|result| matches!(result, Err(RegisterError::Exists(_)))).count(), 3);
    let add = |number: u32| {
        let peers = vec![format!("shop-{number}")];
        editor(&alice).change("orders", RegisterChange::Add { peers, is_writer: true, is_owner: false })
    };
    assert!(join_all((0..8).map(add)).await.iter().all(Result::is_ok));

    // No other member is linked, so this peer cannot know the last transaction of a writer.
    let view = editor(&alice).change("orders", remove("shop-0", false)).await.expect("cut off");
    assert_eq!(view.removals.writers().count(), 1);
    let view = editor(&alice).change("orders", remove("shop-0", true)).await.expect("forced");
    assert_eq!(view.removals.writers().count(), 0);
    assert_eq!((view.declaration.number, view.declaration.with_role(Role::Member).count()), (10, 8));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_owner_removes_a_revoked_peer_and_signs_again_under_a_new_root() {
    let world = World::new();
    let alice = world.peer("alice", &[], TEST_TIMEOUT).await;
    let tls = tls_of(&alice);
    let upkeep = tokio::spawn(maintain_declarations(alice.node.clone(), Arc::clone(&tls), || false, || None));
    editor(&alice).change("orders", create(&["bob"])).await.expect("created");
    tls.push_denied(b"revoke bob".to_vec()).expect("taken");
    tls.reload(Timestamp::now()).expect("loaded");
    wait_for_orders(&alice, |view| !view.declaration.has(BOB, Role::Member)).await;

    let new = Authority::generate("example.org", Timestamp::now(), ROOT_VALIDITY).expect("a CA");
    let issued = new.issue(&IssueRequest::new(tls.current().uri.clone(), Timestamp::now())).expect("issued");
    let both = format!("{}{}", world.network.authority.certificate_pem(), new.certificate_pem());
    files::write_identity(&world.network.directory().join("alice/tls"), &issued, &both).expect("written");
    tls.reload(Timestamp::now()).expect("loaded");
    let certificate = tls.current().certificate.clone();
    wait_for_orders(&alice, |view| view.signed.iter().all(|one| one.certificate == certificate)).await;
    upkeep.abort();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_report_reveals_nothing_of_private_transactions() {
    let world = World::new();
    let alice = world.peer("alice", &[], TEST_TIMEOUT).await;
    let bob = world.peer("bob", &[alice.at], TEST_TIMEOUT).await;
    let reports_of = |peer: &TestPeer| {
        let node = peer.node.clone();
        let transport = peer.transport.clone();
        Arc::new(Reports::new(node, transport, Readiness::default(), String::new(), HEARTBEAT))
    };
    let serving = tokio::spawn(reports_of(&alice).serve());
    editor(&alice).change("orders", create(&[])).await.expect("created");
    alice.submit("open").await;
    alice
        .node
        .transactions()
        .submit(ORDERS.to_owned(), Bytes::from_static(b"private"), String::new())
        .await
        .expect("accepted");
    let reports = reports_of(&bob);
    let asking = async {
        loop {
            // The open transaction leaves the outbox; the private one has no other holder, and stays.
            let round = reports.collect().await.expect("it runs");
            if let Some(report) = round.others.values().find(|report| report.outbox == 0) {
                assert!(report.registers.is_empty() && report.undelivered == Some(0), "{report:?}");
                return report.transactions;
            }
            sleep(HEARTBEAT / 10).await;
        }
    };
    assert_eq!(timeout(TEST_TIMEOUT, asking).await.expect("a report with an empty outbox"), 1);
    assert_eq!(alice.node.status().await.expect("it runs").outbox, 1);
    serving.abort();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_operator_gets_all_registers_in_pages() {
    let world = World::new();
    let alice = world.peer("alice", &[], TEST_TIMEOUT).await;
    let names: Vec<String> = (10..80).map(|number| format!("example.org/shop-{number}")).collect();
    let created = join_all(names.iter().map(|name| editor(&alice).change(name, create(&[])))).await;
    assert!(created.iter().all(Result::is_ok));
    let mut operator = operate(&world, "operator", alice.at).await;
    let mut after = String::new();
    let mut reported = Vec::new();
    for expected in [32, 32, 6] {
        let request = v1::ReportRegistersRequest { after };
        let page = operator.report_registers(request).await.expect("a page").into_inner();
        let now_ms = sorcha_peer_system::clock::wall_now().as_unix_ms();
        assert!(page.earliest_unix_ms.is_some_and(|earliest| earliest.abs_diff(now_ms) < 60_000));
        assert_eq!(page.registers.len(), expected);
        reported.extend(page.registers.into_iter().map(|register| register.name));
        after = page.next;
    }
    assert_eq!((reported, after), (names, String::new()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_operator_can_tell_private_transactions_from_those_that_every_peer_holds() {
    let world = World::new();
    let alice = world.peer("alice", &[], TEST_TIMEOUT).await;
    editor(&alice).change("orders", create(&[])).await.expect("created");
    alice.submit("open").await;
    let submitted =
        alice.node.transactions().submit(ORDERS.to_owned(), Bytes::from_static(b"private"), String::new());
    submitted.await.expect("accepted");
    let mut operator = operate(&world, "operator", alice.at).await;
    let report = operator.get_report(v1::GetReportRequest::default()).await.expect("a report").into_inner();
    assert_eq!((report.transactions_held, report.private_transactions, report.partial), (2, 1, false));
}
