//! The main loop with a real core, store, transport and signatures.

mod registers;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use jiff::Timestamp;
use sorcha_peer_api::grpc::peer_port_router;
use sorcha_peer_core::Input;
use sorcha_peer_core::event::RetentionLimits;
use sorcha_peer_core::event::SubmitRefused;
use sorcha_peer_core::types::{Address, LinkId, OpId, TxId};
use sorcha_peer_identity::tls::TlsState;
use sorcha_peer_net::transport::{Transport, TransportConfig};
use sorcha_peer_node::driver::INPUTS_PER_YIELD;
use sorcha_peer_node::handle::NodeHandle;
use sorcha_peer_node::testing::{RunningNode, TestNetwork};
use sorcha_peer_store::{Store, StoreOptions};
use sorcha_peer_system::clock::wall_now;
use sorcha_proto::v1;
use sorcha_proto::v1::operate_client::OperateClient;
use sorcha_stopwatch::Stopwatch;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::timeout;

/// Far beyond what anything here takes.
const TEST_TIMEOUT: Duration = Duration::from_secs(20);
/// A link ends after about three silent intervals, so it survives a thread that stalls on a busy machine.
const HEARTBEAT: Duration = Duration::from_secs(3);
/// For tests in which silent links have to end soon.
const SHORT_HEARTBEAT: Duration = Duration::from_millis(200);

struct World {
    network: TestNetwork,
    heartbeat: Duration,
}

/// A peer without APIs.
struct TestPeer {
    running: RunningNode,
    node: NodeHandle,
    transport: Transport,
    at: SocketAddr,
    /// Adds inputs to those of the transport.
    inputs: mpsc::Sender<Input>,
    state: PathBuf,
}

impl World {
    fn new() -> Self {
        Self { network: TestNetwork::new("example.org", "net"), heartbeat: HEARTBEAT }
    }

    fn tls(&self, name: &str) -> Arc<TlsState> {
        let (uri, directory) = self.network.issue_certificate(name);
        Arc::new(TlsState::load(&directory, uri, Timestamp::now()).expect("loaded"))
    }

    /// A transport without a core: it accepts links and sends nothing on them.
    #[expect(clippy::unused_async, reason = "sockets are opened within a runtime")]
    async fn mute(&self, name: &str) -> (Transport, mpsc::Receiver<Input>) {
        let (inputs, network) = mpsc::channel(64);
        let config = TransportConfig::on_loopback();
        let started = Transport::start(config, self.tls(name), inputs, axum::Router::new());
        (started.expect("started").0, network)
    }

    /// Starts a peer. With `bootstrap` addresses it dials those, and advertises only a closed port, so that
    /// it cannot be dialled.
    async fn peer(&self, name: &str, bootstrap: &[SocketAddr], deadline: Duration) -> TestPeer {
        let bootstrap: Vec<String> = bootstrap.iter().map(ToString::to_string).collect();
        let advertise = if bootstrap.is_empty() { "" } else { "'127.0.0.1:1'" };
        let settings = format!(
            "bootstrap: {{addresses: {bootstrap:?}}}\nadvertise: [{advertise}]\ndiscovery: {{heartbeatInterval: {:?}}}",
            self.heartbeat
        );
        let services = |parts| peer_port_router(parts, [7; 32]);
        let (parts, mut main_loop) = self.network.assemble(name, &settings, Store::open, services).await;

        let (inputs, merged) = mpsc::channel(main_loop.network.max_capacity());
        let mut of_transport = std::mem::replace(&mut main_loop.network, merged);
        let sender = inputs.clone();
        tokio::spawn(async move {
            while let Some(input) = of_transport.recv().await
                && sender.send(input).await.is_ok()
            {}
        });
        TestPeer {
            node: parts.node.clone(),
            transport: parts.transport.clone(),
            at: parts.peer_address,
            inputs,
            state: self.network.directory().join(name).join("state"),
            running: RunningNode::start(parts, main_loop, deadline),
        }
    }
}

/// A TCP relay to `to`. It forwards bytes while the value of the returned sender is `true`, and holds them
/// back otherwise.
async fn line(to: SocketAddr) -> (SocketAddr, watch::Sender<bool>) {
    async fn forward(mut from: OwnedReadHalf, mut to: OwnedWriteHalf, mut open: watch::Receiver<bool>) {
        let mut bytes = [0; 4096];
        while let Ok(length @ 1..) = from.read(&mut bytes).await {
            if open.wait_for(|open| *open).await.is_err() || to.write_all(&bytes[..length]).await.is_err() {
                return;
            }
        }
    }
    let (open, is_open) = watch::channel(true);
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let at = listener.local_addr().expect("bound");
    tokio::spawn(async move {
        while let Ok((near, _)) = listener.accept().await {
            let Ok(far) = TcpStream::connect(to).await else { return };
            let (near_in, near_out) = near.into_split();
            let (far_in, far_out) = far.into_split();
            tokio::spawn(forward(near_in, far_out, is_open.clone()));
            tokio::spawn(forward(far_in, near_out, is_open.clone()));
        }
    });
    (at, open)
}

impl TestPeer {
    async fn submit(&self, body: &'static str) -> TxId {
        let submitted = self.node.transactions().submit(
            "r".to_owned(),
            Bytes::from_static(body.as_bytes()),
            String::new(),
        );
        timeout(TEST_TIMEOUT, submitted).await.expect("an answer").expect("accepted").id
    }

    async fn until(&self, condition: &str, holds: impl Fn(&sorcha_peer_core::view::StatusView) -> bool) {
        let waited = timeout(TEST_TIMEOUT, self.running.until(condition, holds)).await;
        waited.unwrap_or_else(|_| panic!("{condition} was awaited"));
    }

    async fn stop(&mut self) {
        timeout(TEST_TIMEOUT, self.running.stop()).await.expect("it ends");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_submission_is_on_disk_before_it_is_answered_and_reaches_the_remote_peer() {
    let world = World::new();
    let alice = world.peer("alice", &[], TEST_TIMEOUT).await;
    let bob = world.peer("bob", &[alice.at], TEST_TIMEOUT).await;
    alice.until("a link", |status| status.peers_linked == 1).await;
    for body in ["one", "two", "three"] {
        let id = alice.submit(body).await;
        // What is in the files at this moment is all that a crash would leave.
        let copy = tempfile::tempdir().expect("a directory");
        let folder = copy.path().join("store");
        std::fs::create_dir(&folder).expect("a directory");
        let files = std::fs::read_dir(alice.state.join("store")).expect("a store").flatten();
        for file in files.filter(|file| file.path().is_file()) {
            std::fs::copy(file.path(), folder.join(file.file_name())).expect("copied");
        }
        let directory = copy.path().to_owned();
        let options = StoreOptions {
            directory,
            own: alice.node.identity().id,
            cache_bytes_max: 8 << 20,
            is_partial: false,
            idempotency_key_age: Duration::from_secs(86_400),
        };
        let (left, _) = Store::open_counting(&options).expect("it opens");
        assert_eq!(left.body(&id), Ok(Some(Bytes::from_static(body.as_bytes()))));
        left.close();
        let mut head = bob.node.store().head();
        let arrives = async {
            while bob.node.store().body(&id).expect("readable").is_none() {
                head.changed().await.expect("open");
            }
        };
        timeout(TEST_TIMEOUT, arrives).await.expect("it arrives");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_transaction_too_old_for_the_remote_peer_reaches_it_under_the_same_id() {
    let world = World::new();
    let bob = world.peer("bob", &[], TEST_TIMEOUT).await;
    let mut ids = Vec::new();
    for body in ["one", "two", "three"] {
        ids.push(bob.submit(body).await);
    }
    // Alice accepts nothing that was published until now.
    let alice = world.peer("alice", &[], TEST_TIMEOUT).await;
    ids.push(alice.submit("of her own").await);
    // On a fast disk this millisecond may still be that of the submission.
    tokio::time::sleep(Duration::from_millis(2)).await;
    let (done, expired) = oneshot::channel();
    let limits = RetentionLimits { before: wall_now(), ..RetentionLimits::default() };
    alice.node.store().apply_retention(limits, Vec::new(), Box::new(|result| drop(done.send(result))));
    let floor =
        timeout(TEST_TIMEOUT, expired).await.expect("an answer").expect("one").expect("durable").floor;
    drop(alice);
    let alice = world.peer("alice", &[bob.at], TEST_TIMEOUT).await;
    for id in ids {
        let arrived = timeout(TEST_TIMEOUT, async {
            loop {
                // Alice's own transaction was stored from the start.
                let stored = alice.node.store().transaction(&id).expect("readable");
                if let Some(stored) = stored.filter(|stored| stored.envelope.again().is_some()) {
                    return stored;
                }
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        });
        let envelope = arrived.await.expect("it arrives").envelope;
        assert!(
            envelope.header().published < floor && envelope.again() >= Some(floor),
            "{floor:?} {envelope:?}"
        );
    }
    bob.until("that is known", |status| status.outbox == 0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_peer_that_leaves_is_forgotten_and_stops() {
    let world = World::new();
    let mut alice = world.peer("alice", &[], TEST_TIMEOUT).await;
    let bob = world.peer("bob", &[alice.at], TEST_TIMEOUT).await;
    bob.until("a link", |status| status.peers_linked == 1).await;
    alice.node.lifecycle().leave().await.expect("it runs");
    timeout(TEST_TIMEOUT, alice.running.await_end()).await.expect("it ends");
    assert_eq!(alice.node.status().await, Err(sorcha_peer_node::handle::Stopped));
    let refused = alice.node.transactions().submit("r".to_owned(), Bytes::new(), String::new()).await;
    assert_eq!(refused, Err(SubmitRefused::Draining));
    bob.until("nobody", |status| status.peers_known == 0 && status.peers_linked == 0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_graceful_stop_hands_over_the_transactions_that_only_this_peer_holds() {
    let world = World::new();
    let alice = world.peer("alice", &[], TEST_TIMEOUT).await;
    let mut bob = world.peer("bob", &[alice.at], TEST_TIMEOUT).await;
    bob.until("a link and all that the other had", |status| status.peers_linked == 1 && status.caught_up)
        .await;
    // Fetched in pieces, it arrives long after its header.
    let large: &'static str = "0123456789abcdef".repeat(60_000).leak();
    let mut ids = vec![bob.submit(large).await];
    for _ in 0..20 {
        ids.push(bob.submit("the last before the stop").await);
    }
    bob.stop().await;
    for id in &ids {
        assert!(alice.node.store().body(id).expect("readable").is_some(), "{id} went with the stopped peer");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stop_waits_for_a_silent_peer_only_until_the_deadline() {
    let world = World::new();
    let short_deadline = Duration::from_millis(300);
    let mut alice = world.peer("alice", &[], short_deadline).await;
    let (line, open) = line(alice.at).await;
    let _bob = world.peer("bob", &[line], TEST_TIMEOUT).await;
    alice.until("a link", |status| status.peers_linked == 1).await;
    open.send_replace(false);
    let started = Stopwatch::start();
    alice.stop().await;
    let took = started.elapsed();
    assert!(took >= short_deadline && started.elapsed_without_load() < short_deadline * 3, "{took:?}");
    let started = Stopwatch::start();
    alice.transport.shutdown(short_deadline).await;
    assert!(started.elapsed_without_load() < short_deadline * 3, "{:?}", started.elapsed());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stop_ends_two_hundred_links_in_time() {
    let world = World { heartbeat: SHORT_HEARTBEAT, ..World::new() };
    let mut alice = world.peer("alice", &[], Duration::from_secs(5)).await;
    let mut mute = Vec::new();
    for number in 0..25 {
        let (transport, mut network) = world.mute(&format!("mute-{number}")).await;
        for op in 0..8 {
            transport.dial(OpId(op), Address::new(alice.at.to_string()), None);
            loop {
                match timeout(TEST_TIMEOUT, network.recv()).await.expect("a link") {
                    Some(Input::LinkUp(_)) => break,
                    // Of earlier links, which end when their hello does not come.
                    Some(Input::Frame { .. } | Input::LinkDown { .. }) => {}
                    other => panic!("{other:?}"),
                }
            }
        }
        mute.push((transport, network));
    }
    let started = Stopwatch::start();
    alice.stop().await;
    alice.transport.shutdown(Duration::from_secs(5)).await;
    assert!(started.elapsed_without_load() < Duration::from_secs(5), "{:?}", started.elapsed());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_link_without_a_hello_is_closed() {
    let world = World { heartbeat: SHORT_HEARTBEAT, ..World::new() };
    let alice = world.peer("alice", &[], TEST_TIMEOUT).await;
    let (transport, mut network) = world.mute("mute").await;
    transport.dial(OpId(1), Address::new(alice.at.to_string()), None);
    let ended = async {
        loop {
            match network.recv().await.expect("the transport lives") {
                Input::LinkDown { .. } => return,
                Input::LinkUp(_) | Input::Frame { .. } => {}
                other => panic!("{other:?}"),
            }
        }
    };
    timeout(TEST_TIMEOUT, ended).await.expect("the link ends");
    assert_eq!(alice.node.status().await.expect("it runs").peers_linked, 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_flood_from_the_network_does_not_keep_applications_waiting() {
    let world = World::new();
    let alice = world.peer("alice", &[], TEST_TIMEOUT).await;
    let floods: Vec<_> = (0..4)
        .map(|link| {
            let inputs = alice.inputs.clone();
            let input = move || Input::BadFrame { link: LinkId(1000 + link), error: "nonsense".to_owned() };
            tokio::spawn(async move { while inputs.send(input()).await.is_ok() {} })
        })
        .collect();
    let started = Stopwatch::start();
    for _ in 0..20 {
        alice.node.status().await.expect("it runs");
        alice.submit("among the flood").await;
    }
    let took = started.elapsed();
    assert!(started.elapsed_without_load() < TEST_TIMEOUT / 2, "{took:?}");
    for flood in floods {
        flood.abort();
    }
}

/// The operator's connection to a peer.
async fn operate(world: &World, name: &str, to: SocketAddr) -> OperateClient<tonic::transport::Channel> {
    let tls = world.tls(name).current();
    let connector = tower::service_fn(move |_| {
        let tls = Arc::clone(&tls);
        async move {
            let tcp = TcpStream::connect(to).await?;
            let connector = tokio_rustls::TlsConnector::from(Arc::clone(&tls.client));
            let name = rustls_pki_types::ServerName::IpAddress(to.ip().into());
            Ok::<_, std::io::Error>(hyper_util::rt::TokioIo::new(connector.connect(name, tcp).await?))
        }
    });
    let endpoint = tonic::transport::Endpoint::from_static("http://peer");
    OperateClient::new(endpoint.connect_with_connector(connector).await.expect("a connection"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_operator_may_call_operate_and_it_is_not_listed_as_a_peer() {
    let world = World::new();
    let alice = world.peer("alice", &[], TEST_TIMEOUT).await;
    let bob = world.peer("bob", &[alice.at], TEST_TIMEOUT).await;
    bob.until("a link and all that the other had", |status| status.peers_linked == 1 && status.caught_up)
        .await;
    for peer in [&alice, &bob] {
        peer.until("the other's record", |status| status.peers_known == 1).await;
    }
    let mut stranger = operate(&world, "bob", alice.at).await;
    let refused =
        stranger.get_report(v1::GetReportRequest::default()).await.expect_err("a peer is not the operator");
    assert_eq!(refused.code(), tonic::Code::PermissionDenied, "{refused}");
    assert!(refused.message().contains("only spiffe://example.org/net/operator may"), "{refused}");

    let mut operator = operate(&world, "operator", bob.at).await;
    let report = |report: tonic::Response<v1::PeerReport>| report.into_inner();
    let first = report(operator.get_report(v1::GetReportRequest::default()).await.expect("a report"));
    assert_eq!((first.uri.as_str(), first.state.as_str()), ("spiffe://example.org/net/bob", "online"));
    assert_eq!((first.peers_known, first.peers_linked, first.draining), (1, 1, false));
    assert_eq!((&first.config_digest[..], first.bundle_digest.len()), (&[7; 32][..], 32));

    let test = operator.test(v1::TestRequest {}).await.expect("published").into_inner();
    let asked = v1::GetReportRequest { links: true, arrival_of: test.id, partners: false };
    let seen = report(operator.get_report(asked).await.expect("a report"));
    assert_eq!(
        seen.links.iter().map(|link| link.uri.as_str()).collect::<Vec<_>>(),
        ["spiffe://example.org/net/alice"]
    );
    assert!(seen.arrival.is_some_and(|arrival| arrival.received_unix_ms >= arrival.published_unix_ms));
    assert!(first.links.is_empty() && first.arrival.is_none(), "only to who asks for them");

    world.tls("bob");
    let renewed = report(operator.reload(v1::ReloadRequest::default()).await.expect("taken"));
    assert_ne!(renewed.certificate_digest, first.certificate_digest);
    assert_eq!(renewed.issuer_digest, first.issuer_digest);
    let key = world.network.directory().join("bob/tls/tls.key");
    let good = std::fs::read(&key).expect("there");
    std::fs::write(&key, "no key").expect("written");
    let refused = operator.reload(v1::ReloadRequest::default()).await.expect_err("broken");
    assert_eq!(refused.code(), tonic::Code::FailedPrecondition);
    let kept = report(operator.get_report(v1::GetReportRequest::default()).await.expect("a report"));
    assert_eq!(kept.certificate_digest, renewed.certificate_digest);
    assert!(kept.reload_fault.contains("tls.key: it holds no private key"), "{}", kept.reload_fault);
    std::fs::write(&key, good).expect("written");
    let taken = report(operator.reload(v1::ReloadRequest::default()).await.expect("taken"));
    assert_eq!(taken.reload_fault, "");

    // A caller with the operator's certificate gets no link, and no peer lists it.
    let (mute, mut inputs) = world.mute("operator").await;
    mute.dial(OpId(1), Address::new(alice.at.to_string()), None);
    let dialled =
        timeout(TEST_TIMEOUT, inputs.recv()).await.expect("an answer").expect("the transport lives");
    assert!(matches!(&dialled, Input::DialFailed { .. } | Input::LinkUp(_)), "{dialled:?}");
    let known = alice.node.network().peers().await.expect("it runs");
    assert_eq!(
        known.iter().map(|known| known.peer.uri.as_str()).collect::<Vec<_>>(),
        ["spiffe://example.org/net/bob"]
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_drained_peer_hands_over_all_transactions_and_can_resume() {
    let world = World::new();
    let alice = world.peer("alice", &[], TEST_TIMEOUT).await;
    let bob = world.peer("bob", &[alice.at], TEST_TIMEOUT).await;
    bob.until("a link", |status| status.peers_linked == 1).await;
    let mut ids = Vec::new();
    for _ in 0..20 {
        ids.push(bob.submit("to be kept").await);
    }
    let mut operator = operate(&world, "operator", bob.at).await;
    let leaving = vec!["spiffe://example.org/net/bob".to_owned()];
    let request = |leaving: &[String], leave| v1::DrainRequest {
        wait_ms: 20_000,
        leaving: leaving.to_vec(),
        leave,
        force: false,
    };
    let all_leaving = [&leaving[..], &["spiffe://example.org/net/alice".to_owned()]].concat();
    for wait_ms in [0, 300] {
        let short = v1::DrainRequest { wait_ms, ..request(&all_leaving, false) };
        let answer = operator.drain(short).await.expect("an answer").into_inner();
        assert_eq!((answer.drained, answer.reason.as_str()), (false, "no staying peer is linked"));
    }

    let answer = operator.drain(request(&leaving, true)).await.expect("an answer").into_inner();
    assert_eq!((answer.drained, answer.remaining, answer.reason.as_str()), (true, 0, ""));
    for id in &ids {
        assert!(alice.node.store().body(id).expect("readable").is_some());
    }
    let refused =
        bob.node.transactions().submit("r".to_owned(), Bytes::from_static(b"late"), String::new()).await;
    assert_eq!(refused, Err(SubmitRefused::Draining));
    alice.until("it is forgotten", |status| status.peers_known == 0 && status.peers_linked == 0).await;
    let report =
        operator.get_report(v1::GetReportRequest::default()).await.expect("it still answers").into_inner();
    assert_eq!((report.state.as_str(), report.draining, report.outbox), ("draining", true, 0));

    let report = operator.resume(v1::ResumeRequest {}).await.expect("taken back").into_inner();
    assert!(!report.draining);
    bob.submit("again").await;
    alice.until("it is back", |status| status.peers_linked == 1).await;
}

#[tokio::test]
async fn a_flood_of_inputs_leaves_turns_for_the_other_tasks_of_the_thread() {
    let world = World::new();
    let alice = world.peer("alice", &[], TEST_TIMEOUT).await;
    let mut sent = 0;
    let mut turns = 0;
    while sent < 100 * INPUTS_PER_YIELD {
        sent += std::iter::from_fn(|| alice.inputs.try_send(Input::Tick).ok()).count();
        tokio::task::yield_now().await;
        turns += 1;
    }
    assert!(turns >= 80, "{turns} turns for {sent} inputs");
}

#[tokio::test]
async fn all_waiting_commands_are_handled_in_one_turn() {
    use futures::FutureExt as _;

    let world = World::new();
    let alice = world.peer("alice", &[], TEST_TIMEOUT).await;
    let unknown = sorcha_peer_core::types::PeerId::of_uri("unknown");
    let ping = |_| Box::pin(tokio::task::unconstrained(alice.node.network().ping(unknown)));
    let mut pings: Vec<_> = (0..1_000).map(ping).collect();
    assert!(pings.iter_mut().all(|ping| ping.now_or_never().is_none()));
    pings.remove(0).await.expect("it runs");
    assert!(pings.iter_mut().all(|ping| ping.now_or_never().is_some()));
}
