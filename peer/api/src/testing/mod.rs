//! The peer for the tests of APIs, metrics and command line: the real main loop, core, store and transport
//! behind the real servers.

mod hooks;

use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, Method, StatusCode};
use http_body_util::{BodyExt, Full};
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use sorcha_config::{ApiAddress, DENIED_FILE, Origin, Setting};
use sorcha_peer_core::event::{Event, RetentionLimits, RetentionStep, StoreFault};
use sorcha_peer_core::message::LinkPeer;
use sorcha_peer_core::types::{LinkId, PeerId, TxId, WallTime};
use sorcha_peer_core::view::OutboxView;
use sorcha_peer_node::assembly::OpenStore;
use sorcha_peer_node::handle::history::NodeEvent;
use sorcha_peer_node::handle::{Command, NodeHandle};
use sorcha_peer_node::telemetry::metrics::Metrics;
use sorcha_peer_node::telemetry::readiness::Readiness;
use sorcha_peer_node::testing::{INCARNATION, RunningNode, TestNetwork, arrive};
use sorcha_peer_store::Store;
use sorcha_peer_system::clock::wall_now;
use sorcha_proto::v1::node_client::NodeClient;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tonic::transport::{Channel, Endpoint};

use self::hooks::CommandHook;
pub use self::hooks::{amend_inspection, amend_reply};
use crate::LocalApi;
use crate::admin::AdminState;
use crate::auth::token::ApiAuth;
use crate::grpc::peer_port_router;
use crate::listen::{BoundAddress, Listener};

/// Longest body that the test peer accepts.
pub(crate) const BODY_BYTES_MAX: u64 = 16 * 1024 * 1024;
/// Timeout of the tests, far longer than any response takes.
pub(crate) const TEST_TIMEOUT: Duration = Duration::from_secs(60);
/// The test peer's name in the network `spiffe://test.local/test`.
const NAME: &str = "test-peers-0";
/// The test peer's file `denied`.
const DENIED: &str = "ban 10.0.0.0/8\nrevoke stolen\n";

/// A running test peer; its servers stop when it is dropped.
pub struct TestPeer {
    /// Address of the local API.
    pub api: String,
    /// Address of the admin port.
    pub admin: String,
    /// The real store behind the APIs.
    pub store: Store,
    pub(crate) node: NodeHandle,
    pub(crate) readiness: Readiness,
    /// Stops the servers.
    pub shutdown: CancellationToken,
    pub(crate) servers: Option<JoinHandle<()>>,
    pub(crate) running: RunningNode,
    hook: CommandHook,
    state: PathBuf,
    pub(crate) network: TestNetwork,
}

impl Drop for TestPeer {
    fn drop(&mut self) {
        self.shutdown.cancel();
    }
}

impl TestPeer {
    /// Starts a peer without links, in the site `desk`. Its positions count from 1.
    pub async fn start() -> Self {
        Self::start_on(Store::open_counting).await
    }

    /// Assigns positions like a real peer.
    pub(crate) async fn start_with_real_positions() -> Self {
        Self::start_on(Store::open).await
    }

    /// With a store that is opened in this way.
    pub(crate) async fn start_on(open: OpenStore) -> Self {
        Self::assemble(open, "").await
    }

    /// With further keys of the section `limits`.
    pub(crate) async fn start_with_limits(limits: &str) -> Self {
        Self::assemble(Store::open_counting, limits).await
    }

    async fn assemble(open: OpenStore, limits: &str) -> Self {
        let network = TestNetwork::new("test.local", "test");
        let folder = network.directory().join(NAME);
        std::fs::create_dir(&folder).expect("a new folder");
        std::fs::write(folder.join(DENIED_FILE), DENIED).expect("written");
        let settings = format!("site: desk\nlimits: {{bodyBytesMax: {BODY_BYTES_MAX}, {limits}}}");
        let (parts, mut main_loop) =
            network.assemble(NAME, &settings, open, |parts| peer_port_router(parts, [0; 32])).await;
        let hook = CommandHook::install(&mut main_loop);
        let node = parts.node.clone();
        let store = parts.node.store().clone();
        let readiness = parts.readiness.clone();
        let running = RunningNode::start(parts, main_loop, TEST_TIMEOUT);

        let shutdown = CancellationToken::new();
        let state = LocalApi::new(node.clone(), readiness.clone(), shutdown.clone());
        tokio::spawn(crate::monitor_problems(state.clone()));
        let settings = [Setting {
            key: "limits.linksMax",
            value: "<script>alert(1)</script>".to_owned(),
            origin: Origin::Line(7),
        }];
        let metrics = running.parts.metrics.clone();
        let (api, admin, servers) = serve(state, ApiAuth::default(), metrics, &settings).await;
        while !readiness.is_serving() {
            tokio::task::yield_now().await;
        }
        node.problems().refresh(TEST_TIMEOUT).await;
        Self {
            api,
            admin,
            store,
            node,
            readiness,
            shutdown,
            servers: Some(servers),
            running,
            hook,
            state: folder.join("state"),
            network,
        }
    }

    /// The state directory.
    pub fn state(&self) -> &Path {
        &self.state
    }

    /// Starts another peer in the site `attic`, and waits until it is linked to this one.
    pub async fn add_linked_peer(&self, name: &str) -> RunningNode {
        self.add_linked_peer_in(name, "attic").await
    }

    /// As [`Self::add_linked_peer`], in this site.
    pub async fn add_linked_peer_in(&self, name: &str, site: &str) -> RunningNode {
        self.start_peer_beside(&self.running, name, site).await
    }

    async fn start_peer_beside(&self, other: &RunningNode, name: &str, site: &str) -> RunningNode {
        let before = other.parts.node.status().await.expect("it runs");
        let settings = format!("site: {site}\nbootstrap: {{addresses: ['{}']}}", other.parts.peer_address);
        let (parts, main_loop) =
            self.network.assemble(name, &settings, Store::open, |_| axum::Router::new()).await;
        let peer = RunningNode::start(parts, main_loop, TEST_TIMEOUT);
        other
            .until("a link", |now| {
                now.peers_linked > before.peers_linked && now.peers_known > before.peers_known
            })
            .await;
        peer
    }

    /// Has a peer that this one has revoked publish a transaction, which reaches this peer's quarantine
    /// through a third one.
    pub async fn quarantine_one(&self) -> TxId {
        let holder = self.add_linked_peer("holder").await;
        let stolen = self.start_peer_beside(&holder, "stolen", "attic").await;
        let accepted =
            stolen.parts.node.transactions().submit("r".to_owned(), "x".into(), String::new()).await;
        self.running.until("the quarantine", |status| status.quarantined == 1).await;
        accepted.expect("accepted").id
    }

    /// Passes each further command through `hook` on its way to the main loop. The hook returns `None` if it
    /// has answered by itself. This is for states that a real peer reaches only after minutes, or through a
    /// hostile peer.
    pub fn set_hook(&self, hook: fn(Command) -> Option<Command>) {
        self.hook.set(hook);
    }

    /// Reports the second entry of the outbox as undeliverable.
    pub fn fail_second_delivery(&self) {
        self.set_hook(|command| {
            Some(amend_inspection(command, |entries: &mut Vec<OutboxView>| {
                if let Some(second) = entries.get_mut(1) {
                    "linked peers do not take it".clone_into(&mut second.undeliverable);
                }
            }))
        });
    }

    /// Serves the local API at another address too, until the shutdown.
    pub async fn serve_also(&self, at: &ApiAddress) -> JoinHandle<()> {
        let listener = Listener::bind(at).await.expect("free");
        let state = LocalApi::new(self.node.clone(), Readiness::default(), self.shutdown.clone());
        let serving = super::serve_local(listener, ApiAuth::default(), state);
        tokio::spawn(async move { serving.await.expect("the server ends in order") })
    }

    /// Serves both ports again with other authentication, until the shutdown. Returns the addresses of the
    /// API and the admin port.
    pub(crate) async fn serve_with(&self, auth: ApiAuth) -> (String, String) {
        let (api, admin, _) = serve(self.new_api(), auth, Metrics::default(), &[]).await;
        (api, admin)
    }

    /// A further state of the local API, with its own limits and cursor service.
    pub(crate) fn new_api(&self) -> LocalApi {
        LocalApi::new(self.node.clone(), self.readiness.clone(), self.shutdown.clone())
    }

    pub(crate) async fn client(&self) -> NodeClient<Channel> {
        let endpoint = Endpoint::from_shared(format!("http://{}", self.api)).expect("an address");
        NodeClient::new(endpoint.connect().await.expect("the peer listens"))
    }

    /// A transaction of another peer of this name becomes durable here.
    pub async fn arrive(&self, origin: &str, sequence: u64) {
        let body = format!("{origin} {sequence}");
        self.arrive_from((origin, INCARNATION, sequence), wall_now(), body).await;
    }

    /// Like `arrive`, with a given origin, incarnation, sequence number and publication time.
    pub(crate) async fn arrive_from(
        &self,
        number: (&str, u64, u64),
        published: WallTime,
        body: impl Into<Bytes>,
    ) {
        self.arrive_in("r", number, published, body).await;
    }

    /// The same in any register.
    pub(crate) async fn arrive_in(
        &self,
        register: &str,
        number: (&str, u64, u64),
        published: WallTime,
        body: impl Into<Bytes>,
    ) {
        arrive(&self.store, register, number, published, body.into()).await;
    }

    /// Applies retention: removes the transactions published before this time.
    pub(crate) async fn expire(&self, before: WallTime) {
        let (done, expired) = oneshot::channel();
        let done = Box::new(move |result: Result<RetentionStep, StoreFault>| drop(done.send(result)));
        self.store.apply_retention(
            RetentionLimits { before, ..RetentionLimits::default() },
            Vec::new(),
            done,
        );
        assert!(!expired.await.expect("answered").expect("removed").more, "few are held");
    }

    /// Submits directly, without the APIs.
    pub async fn submit(&self, register: &str, body: impl Into<Bytes>) -> TxId {
        let accepted = self.node.transactions().submit(register.to_owned(), body.into(), String::new()).await;
        accepted.expect("accepted").id
    }
}

/// Serves the local API and the admin port. Returns their addresses and the task of both.
pub(crate) async fn serve(
    api: LocalApi,
    auth: ApiAuth,
    metrics: Metrics,
    settings: &[Setting],
) -> (String, String, JoinHandle<()>) {
    let (local, local_address) = listener().await;
    let (admin, admin_address) = listener().await;
    let dashboard = crate::dashboard::routes(api.clone(), settings);
    let state = AdminState { api: api.clone(), metrics };
    let admin = super::serve_admin(admin, auth.clone(), state, dashboard, api.shutdown.clone());
    let servers = tokio::spawn(async move {
        let (local, admin) = tokio::join!(super::serve_local(local, auth, api), admin);
        local.and(admin).expect("the servers end in order");
    });
    (local_address, admin_address, servers)
}

/// A listener on a free port, and its address.
async fn listener() -> (Listener, String) {
    let listener = Listener::bind(&ApiAddress::Tcp(([127, 0, 0, 1], 0).into())).await.expect("a free port");
    let BoundAddress::Tcp(address) = listener.bound_address().expect("bound") else {
        panic!("TCP was asked for")
    };
    (listener, address.to_string())
}

/// A sample event: a link is ready.
pub(crate) fn link_event() -> NodeEvent {
    let uri = "spiffe://test.local/test/test-peers-1".to_owned();
    let peer = LinkPeer { id: PeerId::of_uri(&uri), uri };
    let event = Event::LinkReady { link: LinkId(1), peer, dialled: true };
    NodeEvent { at: WallTime::from_unix_ms(1_000), event }
}

/// The response to an HTTP request.
pub struct HttpResponse {
    /// The status code.
    pub code: StatusCode,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Bytes,
}

impl HttpResponse {
    /// The body as JSON; panics if it is none.
    pub fn json(&self) -> serde_json::Value {
        serde_json::from_slice(&self.body).unwrap_or_else(|error| panic!("{error}: {:?}", self.body))
    }

    /// Checks the status, and that the body contains `text`.
    #[track_caller]
    pub(crate) fn assert_says(&self, code: u16, text: &str) {
        assert!(self.code == code && self.text().contains(text), "not {code} '{text}': {}", self.text());
    }

    /// Checks that the request is refused with status 400 for this field, and for this reason.
    #[track_caller]
    pub(crate) fn assert_invalid(&self, field: &str, reason: &str) {
        let problem = self.json();
        assert_eq!((self.code.as_u16(), problem["field"].as_str()), (400, Some(field)), "{problem}");
        assert!(problem["detail"].as_str().expect("a message").contains(reason), "{problem}");
    }

    pub(crate) fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }
}

/// Sends one HTTP/1.1 request, and returns once the headers of the response have come.
pub(crate) async fn send_request(
    method: Method,
    address: &str,
    path: &str,
    headers: &[(&str, &str)],
    body: impl Into<Bytes>,
) -> http::Response<hyper::body::Incoming> {
    let client: Client<_, Full<Bytes>> = Client::builder(TokioExecutor::new()).build_http();
    let mut request = http::Request::builder().method(method).uri(format!("http://{address}{path}"));
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    let request = request.body(Full::new(body.into())).expect("a valid request");
    tokio::time::timeout(TEST_TIMEOUT, client.request(request)).await.expect("in time").expect("an answer")
}

/// Sends one HTTP/1.1 request, and reads the whole response.
pub(crate) async fn http(
    method: Method,
    address: &str,
    path: &str,
    headers: &[(&str, &str)],
    body: impl Into<Bytes>,
) -> HttpResponse {
    read_response(send_request(method, address, path, headers, body).await).await
}

/// Reads the rest of a response.
pub(crate) async fn read_response(response: http::Response<hyper::body::Incoming>) -> HttpResponse {
    let (parts, body) = response.into_parts();
    let body = tokio::time::timeout(TEST_TIMEOUT, body.collect()).await.expect("an end, in time");
    let body = body.expect("a whole body").to_bytes();
    HttpResponse { code: parts.status, headers: parts.headers, body }
}

/// One GET.
pub async fn get(address: &str, path: &str) -> HttpResponse {
    http(Method::GET, address, path, &[], Bytes::new()).await
}

/// One POST without headers.
pub(crate) async fn post(address: &str, path: &str, body: impl Into<Bytes>) -> HttpResponse {
    http(Method::POST, address, path, &[], body).await
}

/// Pseudo-random bytes, so that a misplaced chunk changes the content.
pub fn noise(length: usize) -> Vec<u8> {
    let mut state = 0x9e37_79b9_7f4a_7c15_u64;
    (0..length)
        .map(|_| {
            state ^= state << 13;
            state ^= state >> 7;
            state ^= state << 17;
            state as u8
        })
        .collect()
}
