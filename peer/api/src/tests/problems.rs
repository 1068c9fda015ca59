//! The list of problems in the status, the metrics and the reports of other peers, and its mutes.

use std::sync::Arc;
use std::time::Duration;

use http::{Method, StatusCode};
use sorcha_peer_core::types::WallTime;
use sorcha_peer_node::assembly::Parts;
use sorcha_peer_node::presence::reports::Reports;
use sorcha_peer_node::telemetry::readiness::Certificate;
use tokio::time::{sleep, timeout};

use super::port_fixture::PeerWithPort;
use crate::context::RequestContext;
use crate::manage::members;
use crate::testing::{TEST_TIMEOUT, TestPeer, get, http, post};
use crate::{LocalApi, monitor_problems, problems};

const EXPIRED: Certificate =
    Certificate { not_before: WallTime::from_unix_ms(0), not_after: WallTime::from_unix_ms(1) };
/// Between two questions to another peer, which may answer too late on a busy machine.
const RETRY_DELAY: Duration = Duration::from_millis(50);

async fn change_mute(peer: &TestPeer, method: Method, query: &str) -> StatusCode {
    http(method, &peer.api, &format!("/v1/problems/mutes?{query}"), &[], "").await.code
}

/// The health in the status, and the metric's series of `CertificateInvalid`.
async fn read_health(peer: &TestPeer) -> String {
    peer.node.problems().refresh(TEST_TIMEOUT).await;
    let status = get(&peer.api, "/v1/status").await.json();
    let metrics = get(&peer.admin, "/metrics").await.text();
    let series = metrics
        .lines()
        .find_map(|line| line.strip_prefix("sorcha_peer_problems{code=\"CertificateInvalid\""));
    format!("{}{}", status["health"].as_str().expect("a word"), series.unwrap_or_default())
}

#[tokio::test]
async fn the_status_and_the_metric_follow_a_fault_its_mute_and_its_cure() {
    let peer = TestPeer::start().await;
    let valid = peer.readiness.certificate().expect("it has one");
    peer.readiness.set_certificate(EXPIRED);
    let failing = r#"failing,muted="false",severity="error"} 1"#;
    assert_eq!(read_health(&peer).await, failing);
    assert_eq!(change_mute(&peer, Method::POST, "code=CertificateInvalid&subject=another").await, 200);
    assert_eq!(read_health(&peer).await, failing);
    assert_eq!(change_mute(&peer, Method::POST, "code=certificateinvalid&duration=8h").await, 200);
    assert_eq!(read_health(&peer).await, r#"working,muted="true",severity="error"} 1"#);
    assert_eq!(change_mute(&peer, Method::DELETE, "code=CertificateInvalid").await, 200);
    assert_eq!(read_health(&peer).await, failing);
    peer.readiness.set_certificate(valid);
    assert_eq!(read_health(&peer).await, "working");

    assert_eq!(change_mute(&peer, Method::DELETE, "code=CertificateInvalid").await, 404);
    for query in ["code=Nonsense", "code=PeerAway&duration=0", "code=PeerAway&subject=a%0Ab"] {
        assert_eq!(change_mute(&peer, Method::POST, query).await, 400, "{query}");
    }
}

#[tokio::test]
async fn a_peer_whose_transactions_others_would_set_aside_sends_its_publishers_away() {
    let port = PeerWithPort::start().await;
    let says_alone = async |method: Method, path: &str| {
        port.peer.node.problems().refresh(TEST_TIMEOUT).await;
        port.call("payroll", method, path).await.headers.contains_key("sorcha-alone")
    };
    assert!(!says_alone(Method::POST, "/v1/transactions?register=orders").await);
    port.peer.readiness.set_certificate(EXPIRED);
    assert!(says_alone(Method::POST, "/v1/transactions?register=orders").await);
    assert!(says_alone(Method::GET, "/v1/status").await);
    assert!(!says_alone(Method::GET, "/v1/cursors").await);
}

#[tokio::test]
async fn a_peer_shows_the_problems_and_the_drain_of_another() {
    let peer = TestPeer::start().await;
    let paris = peer.add_linked_peer("paris").await;
    let start_api = |Parts { node, transport, readiness, .. }: &Parts| {
        let reports =
            Reports::new(node.clone(), transport.clone(), readiness.clone(), String::new(), TEST_TIMEOUT);
        let reports = Arc::new(reports);
        tokio::spawn(Arc::clone(&reports).serve());
        LocalApi::new(node.clone(), readiness.clone(), peer.shutdown.clone()).with_reports(reports)
    };
    let api = start_api(&peer.running.parts);
    let api_of_paris = start_api(&paris.parts);
    // Without its monitor, paris gives no list.
    assert_eq!(problems::list(&api, true).await.expect("listed").unknown_peers, ["paris"]);

    paris.parts.readiness.set_certificate(EXPIRED);
    paris.parts.node.lifecycle().drain(Vec::new(), false, Duration::ZERO).await.expect("it runs");
    tokio::spawn(monitor_problems(api_of_paris));
    let context = RequestContext::new(&Arc::new(api.clone()), &http::Extensions::new());
    let asking = async {
        loop {
            let list = problems::list(&api, true).await.expect("listed");
            let mut members = members::list(&context).await.expect("listed").members;
            if list.unknown_peer_count == 0 && members[0].reported {
                return (list, members.remove(0));
            }
            sleep(RETRY_DELAY).await;
        }
    };
    let (list, member) = timeout(TEST_TIMEOUT, asking).await.expect("paris answers");
    assert_eq!((list.health.as_str(), list.problems[0].code.as_str()), ("failing", "CertificateInvalid"));
    assert_eq!(list.problems[0].seen_by, ["paris"]);
    assert_eq!((member.state.as_str(), member.draining), ("connected", true));
    assert_eq!(member.problem, list.problems[0].message);
}

#[tokio::test]
async fn a_peer_that_is_revoked_while_it_runs_says_so_in_its_status_and_to_submitters() {
    let peer = TestPeer::start().await;
    let tls = &peer.running.parts.tls;
    tls.push_denied(b"revoke test-peers-0".to_vec()).expect("taken");
    tls.reload(jiff::Timestamp::now()).expect_err("a revoked certificate is not loaded");
    assert_eq!(get(&peer.api, "/v1/status").await.json()["removed"], true);
    let answer = post(&peer.api, "/v1/transactions?register=news", "x").await.text();
    assert!(answer.contains("reaches no other peer"), "{answer}");
}

#[tokio::test]
async fn a_plain_name_in_denied_that_misses_its_peer_is_reported_with_the_likely_name() {
    let peer = TestPeer::start().await;
    let _till = peer.add_linked_peer("berlin-till-4").await;
    let api = peer.new_api();
    let tls = &peer.running.parts.tls;
    let whole_uri = format!("revoke {}", peer.node.identity().uri.replace("test-peers-0", "till-4"));
    for (line, is_reported) in [
        ("revoke till-4", true),
        ("ban berlni-till-4", true),
        ("revoke berlin-till-5", false),
        (whole_uri.as_str(), false),
    ] {
        tls.push_denied(line.into()).expect("taken");
        peer.node.problems().refresh(TEST_TIMEOUT).await;
        let listed = format!("{:?}", problems::list(&api, false).await.expect("listed"));
        assert_eq!(listed.contains("did you mean berlin-till-4?"), is_reported, "{line}: {listed}");
    }
}
