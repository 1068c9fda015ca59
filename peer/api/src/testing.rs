//! A test peer for the tests of APIs, metrics and command line. Its servers and store are real; its driver is a short loop that
//! persists submissions.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, Method, StatusCode};
use http_body_util::{BodyExt, Full};
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use sorcha_config::{ApiAddress, Origin, Setting};
use sorcha_peer_core::Input;
use sorcha_peer_core::ban::{Ban, BannedBy, Subject};
use sorcha_peer_core::event::{
    Accepted, Event, RetentionLimits, RetentionStep, StoreFault, SubmitRefused, TransportKind,
};
use sorcha_peer_core::message::LinkPeer;
use sorcha_peer_core::tree::Body;
use sorcha_peer_core::types::{Address, LinkId, PeerId, TxId, WallTime};
use sorcha_peer_core::view::{DrainView, LinkView, OutboxView, PeerView, QuarantineView};
use sorcha_peer_net::reach::ReachHandle;
use sorcha_peer_net::transport::Traffic;
use sorcha_peer_node::handle::history::NodeEvent;
use sorcha_peer_node::handle::{Command, NodeHandle, PeerWithTraffic, SubmitSettings};
use sorcha_peer_node::telemetry::metrics::Metrics;
use sorcha_peer_node::telemetry::readiness::{Certificate, Readiness};
use sorcha_peer_node::testing::{INCARNATION, arrive, envelope, identity, status_view, store_options};
use sorcha_peer_store::{OpenError, RecoveredState, Source, Store, StoreOptions};
use sorcha_peer_system::clock::wall_now;
use sorcha_proto::v1::node_client::NodeClient;
use tokio::sync::{broadcast, mpsc, oneshot};
use tokio_util::sync::CancellationToken;
use tonic::transport::{Channel, Endpoint};

use crate::LocalApi;
use crate::admin::AdminState;
use crate::auth::token::ApiAuth;
use crate::listen::{BoundAddress, Listener};

/// Longest body that the test peer accepts.
pub(crate) const BODY_BYTES_MAX: u64 = 16 * 1024 * 1024;
/// Timeout of the tests, far longer than any response takes.
pub(crate) const TEST_TIMEOUT: Duration = Duration::from_secs(60);

/// Two peers, one of them linked. Their site has an escape sequence that must not reach a terminal.
fn peers() -> Vec<PeerWithTraffic> {
    let peer = |name: &str, link, last_error: Option<&str>| {
        let uri = format!("spiffe://test.local/test/{name}");
        let peer = PeerView {
            id: PeerId::of_uri(&uri),
            uri,
            row: 0,
            incarnation: 1,
            addresses: vec![Address::new("127.0.0.1:7470")],
            site: "attic\x1b[2J".to_owned(),
            software: "sorcha-peer/0.1.0".to_owned(),
            is_partial: false,
            link,
            last_seen: None,
            last_error: last_error.map(ToOwned::to_owned),
            points: 12,
            is_banned: false,
        };
        PeerWithTraffic { peer, traffic: Traffic { sent: 4_096, received: 77 } }
    };
    let link = LinkView {
        link: LinkId(1),
        dialled: true,
        address: Address::new("127.0.0.1:7470"),
        transport: TransportKind::Stream,
        rtt: Some(Duration::from_micros(1_234)),
        since: WallTime::from_unix_ms(1_000),
        clock_fault: Some("its clock is 10 minutes ahead of this peer's".to_owned()),
        silence: Duration::from_secs(60),
        lacks: Vec::new(),
    };
    vec![peer("test-peers-1", Some(link), None), peer("test-peers-2", None, Some("connection refused"))]
}

/// Two outbox entries: one that waits, and one that is undeliverable.
pub(crate) fn outbox() -> Vec<OutboxView> {
    let view = |byte, undeliverable: &str| OutboxView {
        id: TxId::from_bytes([byte; 32]),
        age: Duration::from_secs(90),
        denied: 0,
        undeliverable: undeliverable.to_owned(),
        is_returned: false,
        private: None,
    };
    vec![view(1, ""), view(2, "linked peers do not take it")]
}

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
    pub(crate) events: broadcast::Sender<Arc<NodeEvent>>,
    /// Stops the servers.
    pub shutdown: CancellationToken,
    pub(crate) servers: Option<tokio::task::JoinHandle<()>>,
    pub(crate) left: Option<oneshot::Receiver<()>>,
    directory: tempfile::TempDir,
}

impl Drop for TestPeer {
    fn drop(&mut self) {
        self.shutdown.cancel();
        self.store.close();
    }
}

impl TestPeer {
    /// Uses free ports.
    pub async fn start() -> Self {
        Self::start_on(Store::open_counting).await
    }

    /// Assigns positions like a real peer.
    pub(crate) async fn start_with_real_positions() -> Self {
        Self::start_on(Store::open).await
    }

    /// With a store that is opened in this way.
    pub(crate) async fn start_on(
        open: fn(&StoreOptions) -> Result<(Store, RecoveredState), OpenError>,
    ) -> Self {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let (store, _) = open(&store_options(directory.path())).expect("the store opens");
        let (commands, queue) = mpsc::channel(64);
        let (events, _) = broadcast::channel(16);
        let node = NodeHandle::new(
            commands,
            events.clone(),
            identity(),
            store.clone(),
            SubmitSettings::with_body_limit(BODY_BYTES_MAX),
            ReachHandle::new(true),
        );
        let (leaving, left) = oneshot::channel();
        tokio::spawn(drive(queue, store.clone(), leaving));
        let shutdown = CancellationToken::new();
        let readiness = Readiness::default();
        let now = wall_now().as_unix_ms();
        readiness.set_certificate(Certificate {
            not_before: WallTime::from_unix_ms(now - 1_000),
            not_after: WallTime::from_unix_ms(now + 3_600_000),
        });
        let ((local, api), (admin, admin_address)) = (listener().await, listener().await);
        let state = LocalApi::new(node.clone(), readiness.clone(), shutdown.clone());
        let serving = super::serve_local(local, ApiAuth::default(), state.clone());
        let settings = [Setting {
            key: "limits.linksMax",
            value: "<script>alert(1)</script>".to_owned(),
            origin: Origin::Line(7),
        }];
        let dashboard = crate::dashboard::routes(state, &settings);
        let state =
            AdminState { node: node.clone(), metrics: Metrics::default(), readiness: readiness.clone() };
        let admin = super::serve_admin(admin, ApiAuth::default(), state, dashboard, shutdown.clone());
        let servers = tokio::spawn(async move {
            let (local, admin) = tokio::join!(serving, admin);
            local.and(admin).expect("the servers end in order");
        });
        while !readiness.is_serving() {
            tokio::task::yield_now().await;
        }
        Self {
            api,
            admin: admin_address,
            store,
            node,
            readiness,
            events,
            shutdown,
            servers: Some(servers),
            left: Some(left),
            directory,
        }
    }

    /// The state directory.
    pub fn state(&self) -> &std::path::Path {
        self.directory.path()
    }

    /// Serves the local API at another address too, until the shutdown.
    pub async fn serve_also(&self, at: &ApiAddress) -> tokio::task::JoinHandle<()> {
        let listener = Listener::bind(at).await.expect("free");
        let state = LocalApi::new(self.node.clone(), Readiness::default(), self.shutdown.clone());
        let serving = super::serve_local(listener, ApiAuth::default(), state);
        tokio::spawn(async move { serving.await.expect("the server ends in order") })
    }

    /// Serves both ports again with other authentication, until the shutdown. Returns the addresses of the API and the admin port.
    pub(crate) async fn serve_with(&self, auth: ApiAuth) -> (String, String) {
        let ((local, api), (admin, admin_address)) = (listener().await, listener().await);
        let (node, readiness) = (self.node.clone(), self.readiness.clone());
        let state = LocalApi::new(node.clone(), readiness.clone(), self.shutdown.clone());
        let dashboard = crate::dashboard::routes(state.clone(), &[]);
        tokio::spawn(super::serve_local(local, auth.clone(), state));
        let state = AdminState { node, metrics: Metrics::default(), readiness };
        tokio::spawn(super::serve_admin(admin, auth, state, dashboard, self.shutdown.clone()));
        (api, admin_address)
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
        let accepted = self.node.submit(register.to_owned(), body.into(), String::new()).await;
        accepted.expect("accepted").id
    }
}

/// A listener on a free port, and its address.
pub(crate) async fn listener() -> (Listener, String) {
    let listener = Listener::bind(&ApiAddress::Tcp(([127, 0, 0, 1], 0).into())).await.expect("a free port");
    let BoundAddress::Tcp(address) = listener.bound_address().expect("bound") else {
        panic!("TCP was asked for")
    };
    (listener, address.to_string())
}

/// A ban of 10.0.0.0/8 by the configuration.
fn configured_ban() -> Ban {
    let network = "10.0.0.0/8".to_owned();
    Ban {
        subject: Subject::Network(network.parse().expect("a network")),
        name: network,
        by: BannedBy::Configuration,
        reason: String::new(),
        since: WallTime::from_unix_ms(1_000),
        until: None,
    }
}

/// Answers commands as the driver would. A body that names a failure, such as `busy` or `full`, is refused with that failure.
async fn drive(mut queue: mpsc::Receiver<Command>, store: Store, leaving: oneshot::Sender<()>) {
    let mut keys: BTreeMap<String, Accepted> = BTreeMap::new();
    let mut sequence = 0;
    let mut leaving = Some(leaving);
    let mut later = None;
    let mut bans = vec![configured_ban()];
    let own = identity().id;
    while let Some(command) = queue.recv().await {
        match command {
            Command::Status(reply) => drop(reply.send(status_view())),
            // There are no other peers: transactions of the register 'held' are reported to have two holders.
            Command::AwaitHolders { id, wait, reply, .. }
            | Command::AwaitHolderOutside { id, wait, reply, .. } => {
                let stored = store.transaction(&id).expect("readable");
                let held = stored.is_some_and(|stored| stored.envelope.header().register == "held");
                tokio::spawn(async move {
                    if !held {
                        tokio::time::sleep(wait).await;
                    }
                    let _gone = reply.send(if held { 2 } else { 0 });
                });
            }
            Command::Ping(peer, reply) => {
                let linked =
                    peers().into_iter().any(|known| known.peer.id == peer && known.peer.link.is_some());
                let _gone = reply.send(linked.then_some(Duration::from_micros(1_500)));
            }
            Command::LocateTransaction { from, reply, .. } => {
                let holder = "spiffe://test.local/test/test-peers-1".to_owned();
                drop(reply.send((from.map(|_| holder.clone()), vec![holder])));
            }
            Command::Outbox(limit, reply) => drop(reply.send(outbox().into_iter().take(limit).collect())),
            Command::Handle(input, reply) => {
                match input {
                    Input::Ban(ban) => bans.push(ban),
                    Input::Unban(subject) => {
                        bans.retain(|ban| ban.subject != subject || ban.by == BannedBy::Configuration);
                    }
                    _ => {}
                }
                reply.send(()).expect("the API waits for the answer");
            }
            Command::Quarantine(reply) => {
                let kept = QuarantineView {
                    envelope: envelope((own, INCARNATION, 1), "r", &Body::new("x".into()), wall_now()),
                    from: own,
                    reason: "its certificate expired".to_owned(),
                    since: WallTime::from_unix_ms(1_000),
                };
                drop(reply.send(vec![kept]));
            }
            Command::IsConfined(.., reply) => drop(reply.send(false)),
            Command::OwnedRegisters(reply) => drop(reply.send(Vec::new())),
            Command::RegisterNames(reply) => drop(reply.send(Vec::new())),
            Command::Registers(_, reply) => drop(reply.send(Vec::new())),
            Command::Erasures(_, reply) => drop(reply.send(None)),
            Command::Restore(_, reply) => drop(reply.send(Vec::new())),
            Command::Admit(_, reply) => {
                drop(reply.send(Err("the test peer admits no declaration".to_owned())));
            }
            Command::Disclosable { peers, reply, .. } => drop(reply.send(vec![[].into(); peers.len()])),
            Command::Peers(reply) => drop(reply.send(peers())),
            Command::Bans(reply) => drop(reply.send(bans.clone())),
            Command::Drain { reply, .. } => {
                let reason = "no staying peer is linked".to_owned();
                drop(reply.send(DrainView { drained: false, remaining: 7, reason }));
            }
            Command::Leave(reply) => {
                reply.send(()).expect("the API waits for the answer");
                leaving.take().expect("the peer leaves once").send(()).expect("the test waits");
            }
            // This submission is refused once the next one is durable, as if the disk had failed for a moment.
            Command::Submit { body, reply, .. } if body.bytes()[..] == *b"refused later" => {
                later = Some(reply);
            }
            Command::Submit { register, body, idempotency_key, reply, .. } => {
                if let Some(refused) = refused(&register, body.bytes()) {
                    drop(reply.send(Err(refused)));
                    continue;
                }
                if let Some(accepted) = keys.get(&idempotency_key) {
                    drop(reply.send(Ok(Accepted { duplicate: true, published_unix_ms: 0, ..*accepted })));
                    continue;
                }
                sequence += 1;
                let envelope = envelope((own, INCARNATION, sequence), &register, &body, wall_now());
                let accepted = Accepted {
                    id: envelope.id(),
                    duplicate: false,
                    is_private: false,
                    may_be_isolated: false,
                    published_unix_ms: envelope.header().published.as_unix_ms(),
                };
                if !idempotency_key.is_empty() {
                    keys.insert(idempotency_key.clone(), accepted);
                }
                let before = later.take();
                let done = Box::new(move |stored: Result<u64, StoreFault>| {
                    if let Some(before) = before {
                        let fault = StoreFault::Failed("input/output error".to_owned());
                        drop(before.send(Err(SubmitRefused::Store(fault))));
                    }
                    drop(reply.send(stored.map(|_| accepted).map_err(SubmitRefused::Store)));
                });
                store.persist(envelope, body, Source::Client(idempotency_key), wall_now(), done);
            }
        }
    }
}

fn refused(register: &str, body: &Bytes) -> Option<SubmitRefused> {
    if register.len() > 128 {
        return Some(SubmitRefused::BadRegister { register: register.chars().take(80).collect() });
    }
    match &body[..] {
        b"busy" => Some(SubmitRefused::Busy { pending: 4096, retry_after: Duration::from_millis(1_500) }),
        b"full" => Some(SubmitRefused::Store(StoreFault::Full("no space left".to_owned()))),
        b"failed" => Some(SubmitRefused::Store(StoreFault::Failed("input/output error".to_owned()))),
        b"unsigned" => Some(SubmitRefused::Unsigned("the certificate expired".to_owned())),
        b"draining" => Some(SubmitRefused::Draining),
        _ => None,
    }
}

/// A sample event: a link is ready.
pub(crate) fn link_event() -> Arc<NodeEvent> {
    let uri = "spiffe://test.local/test/test-peers-1".to_owned();
    let peer = LinkPeer { id: PeerId::of_uri(&uri), uri };
    let event = Event::LinkReady { link: LinkId(1), peer, dialled: true };
    Arc::new(NodeEvent { at: WallTime::from_unix_ms(1_000), event })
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

    pub(crate) fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }
}

/// One HTTP/1.1 request.
pub(crate) async fn http(
    method: Method,
    address: &str,
    path: &str,
    headers: &[(&str, &str)],
    body: impl Into<Bytes>,
) -> HttpResponse {
    let client: Client<_, Full<Bytes>> = Client::builder(TokioExecutor::new()).build_http();
    let mut request = http::Request::builder().method(method).uri(format!("http://{address}{path}"));
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    let request = request.body(Full::new(body.into())).expect("a valid request");
    let response = tokio::time::timeout(TEST_TIMEOUT, client.request(request))
        .await
        .expect("in time")
        .expect("an answer");
    let (parts, body) = response.into_parts();
    let body = tokio::time::timeout(TEST_TIMEOUT, body.collect()).await.expect("an end, in time");
    let body = body.expect("a whole body").to_bytes();
    HttpResponse { code: parts.status, headers: parts.headers, body }
}

/// One GET.
pub async fn get(address: &str, path: &str) -> HttpResponse {
    http(Method::GET, address, path, &[], Bytes::new()).await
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
