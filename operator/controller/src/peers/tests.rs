//! Tests of calls to a minimal fake peer, over real TLS with certificates from a real CA.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use jiff::Timestamp;
use proptest::prelude::*;
use rustls::server::WebPkiClientVerifier;
use rustls::{RootCertStore, ServerConfig};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use sorcha_operator_plan::step::PeerAddress;
use sorcha_operator_services::peers::{PeerError, TEXT_CHARACTERS_MAX};
use sorcha_pki::IssueRequest;
use sorcha_proto::v1;
use sorcha_proto::v1::operate_server::{Operate, OperateServer};
use sorcha_stopwatch::Stopwatch;
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;
use tonic::{Request, Response, Status};

use super::{Peers, read_report};
use crate::ca::CaScope;
use crate::ca::tests::{Network, with_authority};

/// How the fake peer responds.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Behaviour {
    Answers,
    Refuses,
    SaysAnotherName,
}

#[derive(Clone)]
struct FakePeer {
    behaviour: Behaviour,
    connections: Arc<AtomicUsize>,
}

impl FakePeer {
    fn report(&self) -> Result<Response<v1::PeerReport>, Status> {
        let uri = match self.behaviour {
            Behaviour::Answers => "spiffe://example.org/net/ledger-peers-0",
            Behaviour::Refuses => return Err(Status::failed_precondition("tls.key is not\nusable")),
            Behaviour::SaysAnotherName => "spiffe://example.org/net/ledger-peers-1",
        };
        Ok(Response::new(v1::PeerReport {
            uri: uri.to_owned(),
            state: "online".to_owned(),
            outbox: 3,
            caught_up: true,
            bundle_digest: vec![0xab; 32].into(),
            certificate_not_after_unix_ms: 5,
            ..v1::PeerReport::default()
        }))
    }
}

#[tonic::async_trait]
impl Operate for FakePeer {
    async fn get_report(&self, _: Request<v1::GetReportRequest>) -> Result<Response<v1::PeerReport>, Status> {
        self.report()
    }

    async fn reload(&self, _: Request<v1::ReloadRequest>) -> Result<Response<v1::PeerReport>, Status> {
        self.report()
    }

    async fn resume(&self, _: Request<v1::ResumeRequest>) -> Result<Response<v1::PeerReport>, Status> {
        self.report()
    }

    async fn drain(&self, request: Request<v1::DrainRequest>) -> Result<Response<v1::DrainResponse>, Status> {
        let request = request.into_inner();
        let remaining = u64::from(request.wait_ms) + request.leaving.len() as u64;
        Ok(Response::new(v1::DrainResponse { drained: request.leave, remaining, reason: String::new() }))
    }

    async fn report_registers(
        &self,
        _: Request<v1::ReportRegistersRequest>,
    ) -> Result<Response<v1::RegistersReport>, Status> {
        Err(Status::unimplemented(""))
    }

    async fn declare_registers(
        &self,
        _: Request<v1::DeclareRegistersRequest>,
    ) -> Result<Response<v1::DeclareRegistersResponse>, Status> {
        Err(Status::unimplemented(""))
    }

    async fn test(&self, _: Request<v1::TestRequest>) -> Result<Response<v1::TestResponse>, Status> {
        Ok(Response::new(v1::TestResponse { id: vec![7; 32].into() }))
    }
}

/// Serves as `name` on loopback and returns the port.
async fn serve(network: &Network, name: &str, peer: FakePeer) -> u16 {
    serve_at(network, name, peer, 0).await.0
}

/// Like `serve`, on a given port. Also returns the task; aborting it closes the listener and every
/// connection.
async fn serve_at(
    network: &Network,
    name: &str,
    peer: FakePeer,
    port: u16,
) -> (u16, tokio::task::JoinHandle<()>) {
    let uri = format!("spiffe://example.org/net/{name}").parse().unwrap();
    let issued = network.authority.issue(&IssueRequest::new(uri, Timestamp::now())).unwrap();
    let provider = Arc::new(sorcha_tls::crypto_provider());
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from(network.authority.certificate().to_vec())).unwrap();
    let clients =
        WebPkiClientVerifier::builder_with_provider(Arc::new(roots), Arc::clone(&provider)).build().unwrap();
    let chain = vec![CertificateDer::from_pem_slice(issued.cert_pem.as_bytes()).unwrap()];
    let key = PrivateKeyDer::from_pem_slice(issued.key_pem.as_bytes()).unwrap();
    let mut config = ServerConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&rustls::version::TLS13])
        .unwrap()
        .with_client_cert_verifier(clients)
        .with_single_cert(chain, key)
        .unwrap();
    config.alpn_protocols = vec![b"h2".to_vec()];
    let acceptor = TlsAcceptor::from(Arc::new(config));
    let listener = TcpListener::bind(("127.0.0.1", port)).await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let serving = tokio::spawn(async move {
        let mut connections = tokio::task::JoinSet::new();
        while let Ok((tcp, _)) = listener.accept().await {
            let acceptor = acceptor.clone();
            let peer = peer.clone();
            connections.spawn(async move {
                let Ok(tls) = acceptor.accept(tcp).await else { return };
                peer.connections.fetch_add(1, Ordering::Relaxed);
                let service = hyper_util::service::TowerToHyperService::new(OperateServer::new(peer));
                let executor = hyper_util::rt::TokioExecutor::new();
                let connection = hyper::server::conn::http2::Builder::new(executor);
                let _ended = connection.serve_connection(hyper_util::rt::TokioIo::new(tls), service).await;
            });
        }
    });
    (port, serving)
}

fn first_peer() -> PeerAddress {
    PeerAddress {
        pod: "ledger-peers-0".to_owned(),
        pod_uid: "1".to_owned(),
        uri: "spiffe://example.org/net/ledger-peers-0".to_owned(),
        address: IpAddr::V4(Ipv4Addr::LOCALHOST),
    }
}

/// Sets up a network, a fake peer in it, and a client for that peer.
async fn setup(name: &str, behaviour: Behaviour) -> (Peers, CaScope, PeerAddress, Arc<AtomicUsize>) {
    let network = with_authority().await;
    let connections = Arc::new(AtomicUsize::new(0));
    let peer = FakePeer { behaviour, connections: Arc::clone(&connections) };
    let port = serve(&network, name, peer).await;
    (Peers::new(network.authorities, port), network.scope, first_peer(), connections)
}

#[tokio::test]
async fn a_peer_is_asked_again_on_the_same_connection() {
    let (peers, scope, address, connections) = setup("ledger-peers-0", Behaviour::Answers).await;
    for _ in 0..3 {
        let seen = peers.report(&scope, &address).await.unwrap();
        assert_eq!((seen.outbox, seen.is_caught_up, seen.state.as_str()), (3, true, "online"));
        assert_eq!((seen.bundle_digest, seen.store_fault), ("ab".repeat(32), None));
    }
    let leaving = [address.uri.clone()];
    let drain = peers.drain(&scope, &address, &leaving, true, Duration::from_millis(20)).await.unwrap();
    assert_eq!((drain.drained, drain.remaining), (true, 21));
    assert_eq!((connections.load(Ordering::Relaxed), peers.connections.count()), (1, 1));
}

#[tokio::test]
async fn a_peer_that_was_replaced_under_its_address_answers_at_once() {
    let network = with_authority().await;
    let peer = || FakePeer { behaviour: Behaviour::Answers, connections: Arc::default() };
    let (port, first) = serve_at(&network, "ledger-peers-0", peer(), 0).await;
    let address = first_peer();
    let second = peer();
    let asked = Arc::clone(&second.connections);
    let peers = Peers::new(Arc::clone(&network.authorities), port);
    peers.report(&network.scope, &address).await.unwrap();
    first.abort();
    assert!(first.await.is_err(), "its connections end with it");
    serve_at(&network, "ledger-peers-0", second, port).await;
    peers.report(&network.scope, &address).await.unwrap();
    assert_eq!(asked.load(Ordering::Relaxed), 1);
}

#[tokio::test]
async fn a_peer_under_another_name_is_not_asked() {
    let (peers, scope, address, _) = setup("ledger-peers-1", Behaviour::Answers).await;
    let error = peers.report(&scope, &address).await.unwrap_err();
    assert!(matches!(error, PeerError::Untrusted { .. }), "{error:?}");
    let error = error.to_string();
    assert!(error.contains("answers as spiffe://example.org/net/ledger-peers-1, not as"), "{error}");
}

#[tokio::test]
async fn a_refusal_or_a_wrong_name_from_a_peer_becomes_a_one_line_error() {
    let (peers, scope, address, _) = setup("ledger-peers-0", Behaviour::Refuses).await;
    let error = peers.reload(&scope, &address, "").await.unwrap_err().to_string();
    assert_eq!(error, "ledger-peers-0 refuses: tls.key is not usable");
    let (peers, scope, address, _) = setup("ledger-peers-0", Behaviour::SaysAnotherName).await;
    let error = peers.resume(&scope, &address).await.unwrap_err().to_string();
    assert!(error.contains("it reports as spiffe://example.org/net/ledger-peers-1"), "{error}");
}

#[tokio::test]
async fn an_address_without_a_peer_is_unreachable_within_seconds() {
    let (peers, scope, mut address, _) = setup("ledger-peers-0", Behaviour::Answers).await;
    address.address = IpAddr::V4(Ipv4Addr::new(127, 99, 99, 99));
    let started = Stopwatch::start();
    let error = peers.report(&scope, &address).await.unwrap_err();
    assert!(matches!(error, PeerError::Unreachable { .. }), "{error:?}");
    assert!(started.elapsed_without_load() < Duration::from_secs(5) && peers.connections.count() == 0);
}

#[tokio::test]
async fn a_peer_with_a_certificate_of_another_authority_is_refused() {
    let theirs = with_authority().await;
    let ours = with_authority().await;
    let peer = FakePeer { behaviour: Behaviour::Answers, connections: Arc::default() };
    let port = serve(&theirs, "ledger-peers-0", peer).await;
    let address = first_peer();
    let peers = Peers::new(ours.authorities, port);
    let error = peers.report(&ours.scope, &address).await.unwrap_err().to_string();
    assert!(error.contains("presents a certificate that is refused"), "{error}");
}

fn text() -> impl Strategy<Value = String> {
    prop::collection::vec(any::<char>(), 0..2 * TEXT_CHARACTERS_MAX).prop_map(String::from_iter)
}

fn fits(text: &str) -> bool {
    text.chars().count() <= TEXT_CHARACTERS_MAX && !text.chars().any(char::is_control)
}

proptest! {
    #[test]
    fn any_text_in_a_report_is_made_short_and_printable(texts in prop::array::uniform5(text()), other: bool) {
        let peer = first_peer();
        let [uri, software, state, store_fault, reload_fault] = texts;
        let uri = if other { uri } else { peer.uri.clone() };
        let report = v1::PeerReport { uri, software, state, store_fault, reload_fault, ..v1::PeerReport::default() };
        match read_report(&peer, &report) {
            Ok(seen) => {
                let texts = [Some(seen.software),  seen.store_fault, seen.reload_fault];
                prop_assert!(texts.iter().flatten().all(|text| fits(text)), "{texts:?}");
            }
            Err(PeerError::Broken { why, .. }) => {
                prop_assert!(other && fits(why.trim_start_matches("it reports as ")), "{why}");
            }
            Err(error) => prop_assert!(false, "{error}"),
        }
    }
}
