//! The facts of a real peer lead to the right problems.

use std::time::Duration;

use http::Method;
use sorcha_peer_core::event::Event;
use sorcha_peer_core::types::{PeerId, WallTime};
use sorcha_peer_core::view::StatusView;
use sorcha_peer_node::handle::Command;
use sorcha_peer_node::handle::history::NodeEvent;
use sorcha_peer_system::clock::wall_now;
use sorcha_problems::{Code, Problem};
use sorcha_proto::v1;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep};

use super::{Memory, gather_facts};
use crate::problems::rules::find_problems;
use crate::state::LocalApi;
use crate::testing::{TEST_TIMEOUT, TestPeer, http};

/// Waits until the problems with this code have exactly these subjects, without the delay of the code.
async fn wait_for(peer: &TestPeer, code: Code, subjects: &[&str]) -> Vec<Problem> {
    let shutdown = peer.shutdown.child_token();
    let api = LocalApi::new(peer.node.clone(), peer.readiness.clone(), shutdown.clone());
    // The peer has a cursor service already.
    shutdown.cancel();
    let mut memory = Memory::default();
    let started = Instant::now();
    loop {
        let mut problems = find_problems(&gather_facts(&api, &mut memory).await.expect("the peer runs"));
        problems.retain(|problem| problem.is(code));
        if problems.iter().map(|problem| problem.subject.as_str()).eq(subjects.iter().copied()) {
            return problems;
        }
        assert!(started.elapsed() < TEST_TIMEOUT, "{code}: {problems:#?}");
        sleep(Duration::from_millis(20)).await;
    }
}

#[tokio::test]
async fn a_forgotten_peer_is_away_until_it_returns_unless_it_has_left_or_is_revoked() {
    let peer = TestPeer::start().await;
    let at = WallTime::from_unix_ms(wall_now().as_unix_ms() - 3 * 3_600_000);
    for (name, is_lost) in [("paris", true), ("scaled-down", false), ("stolen", true)] {
        let uri = format!("spiffe://test.local/test/{name}");
        let event = Event::PeerLeft { peer: PeerId::of_uri(&uri), uri, reason: String::new(), is_lost };
        peer.node.history().publish(NodeEvent { at, event });
    }
    peer.submit("orders", "one").await;
    let problems = wait_for(&peer, Code::PeerAway, &["paris"]).await;
    assert_eq!(problems[0].message, "paris has been away for 3 hours, and lacks 1 transaction.");
    let _paris = peer.add_linked_peer("paris").await;
    wait_for(&peer, Code::PeerAway, &[]).await;
}

#[tokio::test]
async fn two_spellings_of_one_site_are_a_problem() {
    let peer = TestPeer::start().await;
    let _paris = peer.add_linked_peer_in("paris", "Desk").await;
    let problems = wait_for(&peer, Code::ConfigFaulty, &["site-desk"]).await;
    assert!(problems[0].message.contains("'desk' and paris has 'Desk', so ack=site"), "{problems:?}");
}

#[tokio::test]
async fn a_quarantined_transaction_is_a_problem() {
    let peer = TestPeer::start().await;
    peer.quarantine_one().await;
    let problems = wait_for(&peer, Code::TransactionsQuarantined, &["test.local"]).await;
    assert!(problems[0].message.ends_with("such as stolen."), "{problems:?}");
}

#[tokio::test]
async fn a_parked_transaction_is_a_problem_until_it_is_processed() {
    let peer = TestPeer::start().await;
    peer.submit("orders", "one").await;
    let post = async |rest: &str| {
        http(Method::POST, &peer.api, &format!("/v1/cursors/billing/{rest}"), &[], "").await.json()
    };
    let process = async |count: u32| {
        let batch = post("take?wait=20s&parkAfter=1&backoff=10ms").await;
        let name = batch["batch"].as_str().expect("a batch");
        post(&format!("take?max=0&done={name}&processed={count}")).await;
    };
    process(0).await;
    assert!(!wait_for(&peer, Code::CursorParked, &["billing"]).await[0].private);
    // The cursor reads all registers, so its count may now include private transactions.
    let create =
        v1::CreateRegisterRequest { name: "wages".to_owned(), ..v1::CreateRegisterRequest::default() };
    peer.client().await.create_register(create).await.expect("created");
    assert!(wait_for(&peer, Code::CursorParked, &["billing"]).await[0].private);
    post("parked/retry").await;
    let problems = wait_for(&peer, Code::CursorParked, &["billing"]).await;
    assert!(problems[0].next_step.starts_with("Start an application that reads in batches"), "{problems:?}");
    process(1).await;
    wait_for(&peer, Code::CursorParked, &[]).await;
}

#[tokio::test]
async fn the_only_copy_of_a_private_register_is_a_problem_until_it_has_a_second_member() {
    let peer = TestPeer::start().await;
    let mut client = peer.client().await;
    let name = "wages".to_owned();
    let create = v1::CreateRegisterRequest { name: name.clone(), ..v1::CreateRegisterRequest::default() };
    client.create_register(create).await.expect("created");
    assert!(wait_for(&peer, Code::RegisterSingleHolder, &["test.local/wages"]).await[0].private);
    let peers = vec!["spiffe://test.local/test/paris".to_owned()];
    let add = v1::AddToRegisterRequest { name, peers, ..v1::AddToRegisterRequest::default() };
    client.add_to_register(add).await.expect("added");
    wait_for(&peer, Code::RegisterSingleHolder, &[]).await;
    let problems = wait_for(&peer, Code::RegisterNotShared, &["test.local/wages"]).await;
    assert!(problems[0].message.ends_with("no other member that is connected."), "{problems:?}");
}

#[tokio::test]
async fn a_peer_is_stuck_while_its_main_loop_does_not_answer() {
    let peer = TestPeer::start().await;
    let wait_until_stuck_is = async |wanted: bool| {
        let started = Instant::now();
        let is_stuck = || Some(peer.node.problems().latest()?.iter().any(|it| it.is(Code::PeerStuck)));
        while is_stuck() != Some(wanted) {
            assert!(started.elapsed() < TEST_TIMEOUT, "stuck is not {wanted}");
            sleep(Duration::from_millis(20)).await;
        }
    };
    peer.set_hook(|mut command| {
        let Command::Inspect(inspection) = &mut command else { return Some(command) };
        let Some(reply) = inspection.reply_mut::<StatusView>() else { return Some(command) };
        let mut reply = std::mem::replace(reply, oneshot::channel().0);
        tokio::spawn(async move { reply.closed().await });
        None
    });
    wait_until_stuck_is(true).await;
    peer.set_hook(Some);
    wait_until_stuck_is(false).await;
}
