//! Calls a peer's local API: its status, and the steps by which it leaves the network.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use http::header::HOST;
use http::{Method, Request};
use serde::Deserialize;
use serde_json::Value;
use sorcha_operator_plan::GRID_PEERS_MIN;
use sorcha_operator_plan::observed::PeerState;
use sorcha_problems::Code;
use sorcha_proto::v1::node_client::NodeClient;
use sorcha_proto::v1::{DrainRequest, DrainResponse};
use sorcha_text::peer_name;
use sorcha_web::client::send_request;
use tokio::net::TcpStream;
use tonic::transport::Endpoint;

/// Timeout of a call on the same machine. A guess.
const DEADLINE: Duration = Duration::from_secs(2);
/// How long a peer waits for the end of its handover before it answers.
const DRAIN_WAIT: Duration = Duration::from_secs(1);
/// Longest response that is read. A status is below 2 KiB.
const RESPONSE_BYTES_MAX: usize = 64 * 1024;

/// The fields of a peer's status that local mode uses.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct PeerStatus {
    /// Such as `STATE_ONLINE` or `online`.
    pub(super) state: String,
    pub(super) peers_known: u32,
    pub(super) peers_linked: u32,
    /// The other peers of its network that the peer has banned.
    #[serde(skip)]
    peers_banned: usize,
    /// Other peers refuse it because of a ban.
    #[serde(skip)]
    is_banned: bool,
}

impl PeerStatus {
    /// Whether the peer has the links that it needs in a network of this size. Below `GRID_PEERS_MIN` it
    /// needs one to every other peer; in a larger network it must be online and know all the others. A
    /// link that a ban prevents is not needed. False while it drains.
    pub(super) fn is_linked(&self, peers: usize) -> bool {
        let others = peers.saturating_sub(1 + self.peers_banned);
        let state = PeerState::parse(self.state.trim_start_matches("STATE_"));
        if state == PeerState::Draining {
            false
        } else if self.is_banned {
            true
        } else if peers < GRID_PEERS_MIN {
            self.peers_linked as usize >= others
        } else {
            state == PeerState::Online && self.peers_known as usize >= others
        }
    }
}

/// The peer's status; none if it does not answer.
pub(super) async fn read_status(api: u16) -> Option<PeerStatus> {
    let answer = read_json(api, "/v1/status").await?;
    let mut status = PeerStatus::deserialize(&answer).ok()?;
    let mut problems = answer["problems"].as_array().into_iter().flatten();
    status.is_banned = problems
        .any(|problem| problem["code"] == Code::PeerBanned.as_str() && problem["subject"] == answer["name"]);
    if answer["bans"].as_u64() > Some(0) {
        let own_uri = answer["uri"].as_str().unwrap_or_default();
        let list = read_json(api, "/v1/bans").await.unwrap_or_default();
        let targets = list["bans"].as_array().into_iter().flatten().filter_map(|ban| ban["who"].as_str());
        // Only a peer of the same network has a short name.
        let peers: BTreeSet<&str> =
            targets.filter(|who| *who != own_uri && peer_name(who, own_uri) != *who).collect();
        status.peers_banned = peers.len();
    }
    Some(status)
}

async fn read_json(api: u16, path: &str) -> Option<Value> {
    serde_json::from_slice(&call(Method::GET, api, path).await?).ok()
}

/// Makes the peer drain: it accepts no submissions and copies what it holds to the remaining peers, which are
/// all but `leaving` (SPIFFE URIs). None if it does not answer.
pub(super) async fn hand_over(api: u16, leaving: Vec<String>) -> Option<DrainResponse> {
    let endpoint = Endpoint::from_shared(format!("http://127.0.0.1:{api}")).ok()?;
    let endpoint = endpoint.connect_timeout(DEADLINE).timeout(DEADLINE + DRAIN_WAIT);
    let mut node = NodeClient::new(endpoint.connect().await.ok()?);
    let request =
        DrainRequest { wait_ms: DRAIN_WAIT.as_millis() as u32, leaving, leave: false, force: false };
    Some(node.drain(request).await.ok()?.into_inner())
}

/// Cancels a drain. False if the peer does not confirm.
pub(super) async fn resume(api: u16) -> bool {
    call(Method::POST, api, "/v1/resume").await.is_some()
}

/// Tells the peer to leave the network for good, after which it ends. False if it does not confirm.
pub(super) async fn leave(api: u16) -> bool {
    // The last owner of a private register needs `force`.
    call(Method::POST, api, "/v1/leave?force=true").await.is_some()
}

async fn call(method: Method, api: u16, path: &str) -> Option<Bytes> {
    let address = format!("127.0.0.1:{api}");
    let request = Request::builder().method(method).uri(path).header(HOST, &address).body(Bytes::new());
    let request = request.expect("method and address are well-formed");
    let exchange = async {
        send_request(TcpStream::connect(address).await.ok()?, request, RESPONSE_BYTES_MAX).await.ok()
    };
    let response = tokio::time::timeout(DEADLINE, exchange).await.ok()??;
    response.status().is_success().then(|| response.into_body())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(state: &str, known: u32, linked: u32, peers: usize, expected: bool) {
        let status = PeerStatus {
            state: state.to_owned(),
            peers_known: known,
            peers_linked: linked,
            ..PeerStatus::default()
        };
        assert_eq!(status.is_linked(peers), expected, "{status:?} of {peers}");
    }

    #[test]
    fn a_peer_is_linked_when_it_has_the_links_that_its_network_asks_for() {
        check("STATE_ONLINE", 4, 4, 5, true);
        check("online", 4, 3, 5, false);
        check("online", 0, 0, 1, true);
        check("degraded", 9, 9, 5, true);
        check("draining", 4, 4, 5, false);
        check("STATE_DRAINING", 4, 4, 5, false);
        check("online", 99, 30, 100, true);
        check("online", 98, 98, 100, false);
        check("STATE_DEGRADED", 99, 5, 100, false);
    }

    #[tokio::test]
    async fn a_free_port_gives_no_status() {
        // A socket that does not listen refuses connections, and keeps the port from the peers of other
        // tests.
        let socket = tokio::net::TcpSocket::new_v4().expect("a socket");
        socket.bind(([127, 0, 0, 1], 0).into()).expect("bound");
        let port = socket.local_addr().expect("an address").port();
        assert_eq!(read_status(port).await, None);
        assert!(!leave(port).await);
    }
}
