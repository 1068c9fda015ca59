//! Enrolment with a small operator over real TLS.

use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};

use hyper::server::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::service::TowerToHyperService;
use jiff::SignedDuration;
use rustls::ServerConfig;
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use sha2::{Digest as _, Sha256};
use sorcha_pki::enrolment::{JoinToken, NetworkRef};
use sorcha_pki::files::{read_identity, write_identity};
use sorcha_pki::{Authority, IssueRequest, PublicKey};
use sorcha_proto::v1::enrol_request::Proof;
use sorcha_proto::v1::enrolment_server::{Enrolment as Service, EnrolmentServer};
use sorcha_proto::v1::{EnrolRequest, EnrolResponse, GetRootsRequest, GetRootsResponse};
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;
use tonic::{Request, Response, Status};

use super::*;

const DAY: SignedDuration = SignedDuration::from_hours(24);

fn uri(peer: &str) -> SpiffeId {
    SpiffeId::new("example.org", "net", peer).unwrap()
}

fn authority() -> Authority {
    Authority::generate("example.org", Timestamp::now(), 1000 * DAY).unwrap()
}

/// Issues certificates for requests with the expected proof, and counts them.
#[derive(Clone)]
struct Operator {
    signer: Arc<Authority>,
    expected_proof: &'static str,
    asked: Arc<AtomicUsize>,
}

#[tonic::async_trait]
impl Service for Operator {
    async fn enrol(&self, request: Request<EnrolRequest>) -> Result<Response<EnrolResponse>, Status> {
        self.asked.fetch_add(1, Ordering::Relaxed);
        let EnrolRequest { uri, signing_request, proof } = request.into_inner();
        let is_good = match proof {
            Some(Proof::PodToken(token)) => token == self.expected_proof,
            Some(Proof::JoinToken(token)) => token.starts_with("sorcha-join-1."),
            None => self.expected_proof.is_empty(),
        };
        if !is_good {
            return Err(Status::unauthenticated("the token is refused"));
        }
        let asked = PublicKey::of_request(&signing_request).unwrap();
        let issue = IssueRequest::new(uri.parse().unwrap(), Timestamp::now());
        let certificate = self.signer.issue_for_request(&issue, &asked).unwrap();
        let trust = self.signer.certificate_pem().to_owned();
        Ok(Response::new(EnrolResponse { certificate, trust, retired: String::new() }))
    }

    async fn get_roots(
        &self,
        _request: Request<GetRootsRequest>,
    ) -> Result<Response<GetRootsResponse>, Status> {
        let trust = self.signer.certificate_pem().to_owned();
        Ok(Response::new(GetRootsResponse { trust, retired: String::new() }))
    }
}

impl Operator {
    fn new(signer: Authority, expected_proof: &'static str) -> Self {
        Self { signer: Arc::new(signer), expected_proof, asked: Arc::default() }
    }

    /// Serves under this name, with these intermediates from former roots; returns the address.
    async fn serve(&self, name: &str, intermediates: Vec<String>) -> String {
        let issued = self.signer.issue(&IssueRequest::new(uri(name), Timestamp::now())).unwrap();
        let chain = [issued.cert_pem.clone()].into_iter().chain(intermediates);
        let chain = chain.chain([self.signer.certificate_pem().to_owned()]);
        let chain = chain.map(|pem| CertificateDer::from_pem_slice(pem.as_bytes()).unwrap()).collect();
        let key = PrivateKeyDer::from_pem_slice(issued.key_pem.as_bytes()).unwrap();
        let provider = Arc::new(sorcha_tls::crypto_provider());
        let config = ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
        let mut config = config.unwrap().with_no_client_auth().with_single_cert(chain, key).unwrap();
        config.alpn_protocols = vec![b"h2".to_vec()];
        let acceptor = TlsAcceptor::from(Arc::new(config));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let at = listener.local_addr().unwrap().to_string();
        let service = self.clone();
        tokio::spawn(async move {
            while let Ok((tcp, _)) = listener.accept().await {
                let acceptor = acceptor.clone();
                let service = service.clone();
                tokio::spawn(async move {
                    let Ok(tls) = acceptor.accept(tcp).await else { return };
                    let service = TowerToHyperService::new(EnrolmentServer::new(service));
                    let _ended = http2::Builder::new(TokioExecutor::new())
                        .serve_connection(TokioIo::new(tls), service)
                        .await;
                });
            }
        });
        at
    }
}

/// The files of a pod: server, token and roots.
fn source(directory: &Path, server: &str, trust: &str) -> PathBuf {
    let source = directory.join("source");
    std::fs::create_dir_all(&source).unwrap();
    for (file, text) in [
        ("enrolment", &*format!("server {server}\nnetwork team/ledger\n")),
        ("token", "secret\n"),
        ("ca.crt", trust),
    ] {
        std::fs::write(source.join(file), text).unwrap();
    }
    source
}

fn enrolment(directory: &Path, source: PathBuf) -> Enrolment {
    Enrolment::new(directory.join("tls"), source, uri("alice"), None)
}

#[tokio::test]
async fn a_peer_gets_a_certificate_with_its_token_and_renews_it_in_time() {
    let directory = tempfile::tempdir().unwrap();
    let operator = Operator::new(authority(), "secret");
    let at = operator.serve("operator", Vec::new()).await;
    let enrolment =
        enrolment(directory.path(), source(directory.path(), &at, operator.signer.certificate_pem()));
    assert_eq!(enrolment.files.state(false), CertificateState::Unusable("none was issued yet"));
    enrolment.wait_for_certificate().await;
    assert_eq!(
        (enrolment.files.state(false), operator.asked.load(Ordering::Relaxed)),
        (CertificateState::Valid, 1)
    );
    let tls = TlsState::load(&directory.path().join("tls"), uri("alice"), Timestamp::now()).unwrap();
    assert_eq!(tls.current().uri, uri("alice"));

    let in_days = |days: i32| enrolment.files.state_at(Timestamp::now() + days * DAY, false);
    assert_eq!(in_days(9), CertificateState::Valid);
    assert_eq!(in_days(12), CertificateState::RenewalDue("a third of its lifetime is over"));
    assert_eq!(in_days(31), CertificateState::Unusable("the last one has expired"));
    assert_eq!(enrolment.files.state(true), CertificateState::RenewalDue("it was revoked"));
    enrolment.wait_for_certificate().await;
    assert_eq!(operator.asked.load(Ordering::Relaxed), 1, "a usable certificate is not requested again");
}

#[tokio::test]
async fn a_refusal_or_a_wrong_server_changes_no_file() {
    let directory = tempfile::tempdir().unwrap();
    let operator = Operator::new(authority(), "another secret");
    let trust = operator.signer.certificate_pem();
    let refused = enrolment(
        directory.path(),
        source(directory.path(), &operator.serve("operator", Vec::new()).await, trust),
    );
    assert!(refused.renew().await.unwrap_err().to_string().ends_with("refuses: the token is refused"));
    // A peer of the network is not its operator.
    let at = operator.serve("mallory", Vec::new()).await;
    let stranger = enrolment(directory.path(), source(directory.path(), &at, trust));
    assert!(stranger.renew().await.unwrap_err().to_string().contains("is not the operator of this network"));
    let at = Operator::new(authority(), "secret").serve("operator", Vec::new()).await;
    let other_root = enrolment(directory.path(), source(directory.path(), &at, trust));
    assert!(other_root.renew().await.unwrap_err().to_string().contains("unknown CA"));
    assert_eq!(operator.asked.load(Ordering::Relaxed), 1, "only the trusted operator gets the token");
    assert!(!directory.path().join("tls").exists());
}

#[tokio::test]
async fn a_peer_that_missed_a_change_of_the_root_recovers() {
    let directory = tempfile::tempdir().unwrap();
    let first = authority();
    let second = authority();
    let tls = directory.path().join("tls");
    // Issued 45 days ago; only the root of that time is known.
    let mut request = IssueRequest::new(uri("alice"), Timestamp::now() - 45 * DAY);
    request.not_before = request.not_before.max(Timestamp::now() - 45 * DAY);
    let old = first.issue(&request).unwrap();
    write_identity(&tls, &old, first.certificate_pem()).unwrap();
    let intermediates = vec![first.cross_sign(&second).unwrap()];
    let operator = Operator::new(second, "");
    let at = operator.serve("operator", intermediates).await;
    std::fs::write(tls.join(SOURCE_FILE), format!("server 127.0.0.1:1\nserver {at}\nnetwork team/ledger\n"))
        .unwrap();
    let enrolment = Enrolment::new(tls.clone(), tls.clone(), uri("alice"), None);
    assert_eq!(enrolment.files.state(false), CertificateState::Unusable("the last one has expired"));
    enrolment.wait_for_certificate().await;
    let read = read_identity(&tls, "alice").unwrap();
    assert_eq!(read.trust, operator.signer.certificate_pem().as_bytes());
    assert!(tls.join(SOURCE_FILE).exists(), "the servers are kept for the next renewal");
    TlsState::load(&tls, uri("alice"), Timestamp::now()).unwrap();
}

#[tokio::test]
async fn a_peer_outside_a_cluster_gets_new_roots_from_the_operator() {
    let directory = tempfile::tempdir().unwrap();
    let first = authority();
    let second = authority();
    let tls = directory.path().join("tls");
    let request = IssueRequest::new(uri("alice"), Timestamp::now() - 7 * DAY);
    write_identity(&tls, &first.issue(&request).unwrap(), first.certificate_pem()).unwrap();
    let intermediates = vec![first.cross_sign(&second).unwrap()];
    let operator = Operator::new(second, "");
    let at = operator.serve("operator", intermediates).await;
    std::fs::write(tls.join(SOURCE_FILE), format!("server {at}\nnetwork team/ledger\n")).unwrap();
    let enrolment = Enrolment::new(tls.clone(), tls.clone(), uri("alice"), None);
    assert_eq!(enrolment.files.state(false), CertificateState::Valid, "by the roots it has");
    enrolment.fetch_roots().await.unwrap();
    assert_eq!(enrolment.files.state(false), CertificateState::RenewalDue("its root is no longer trusted"));
    enrolment.renew().await.unwrap();
    assert_eq!(enrolment.files.state(false), CertificateState::Valid);
    assert_eq!(read_identity(&tls, "alice").unwrap().trust, operator.signer.certificate_pem().as_bytes());
}

#[tokio::test]
async fn a_new_root_leads_to_one_renewal() {
    let directory = tempfile::tempdir().unwrap();
    let first = authority();
    let second = authority();
    let both = format!("{}{}", second.certificate_pem(), first.certificate_pem());
    let operator = Operator::new(first, "secret");
    let at = operator.serve("operator", Vec::new()).await;
    let place = source(directory.path(), &at, operator.signer.certificate_pem());
    let enrolment = enrolment(directory.path(), place.clone());
    enrolment.wait_for_certificate().await;
    std::fs::write(place.join("ca.crt"), &both).unwrap();
    enrolment.files.update_roots().unwrap();
    let read = || read_identity(&directory.path().join("tls"), "alice").unwrap();
    assert_eq!(read().trust, both.as_bytes(), "both roots are trusted immediately");
    assert_eq!(enrolment.files.state(false), CertificateState::RenewalDue("there is a new root"));
    // This operator does not have the new root yet, so a further request would bring nothing better.
    enrolment.renew().await.unwrap();
    assert_eq!(enrolment.files.state(false), CertificateState::Valid);
    // The old root is removed, and the certificate still depends on it.
    std::fs::write(place.join("ca.crt"), second.certificate_pem()).unwrap();
    enrolment.files.update_roots().unwrap();
    assert_eq!(read().trust, both.as_bytes(), "roots that would invalidate the certificate are not written");
    assert_eq!(enrolment.files.state(false), CertificateState::RenewalDue("its root is no longer trusted"));
}

#[tokio::test]
async fn a_join_token_brings_the_first_certificate_and_sets_up_its_renewal() {
    let directory = tempfile::tempdir().unwrap();
    let operator = Operator::new(authority(), "");
    let at = operator.serve("operator", Vec::new()).await;
    let token = JoinToken {
        uri: uri("alice"),
        place: NetworkRef::new("team", "ledger").unwrap(),
        root_sha256: Sha256::digest(operator.signer.certificate()).into(),
        id: "1".into(),
        secret: [1; 32],
    };
    let tls = directory.path().join("tls");
    let wrong = JoinToken { root_sha256: [0; 32], ..token.clone() };
    let refused = join(&wrong, &at, tls.clone(), None).await.unwrap_err().to_string();
    assert!(refused.contains("does not present the root that the token names"), "{refused}");
    join(&token, &at, tls.clone(), None).await.unwrap();
    assert_eq!(operator.asked.load(Ordering::Relaxed), 1);
    TlsState::load(&tls, uri("alice"), Timestamp::now()).unwrap();
    let enrolment = Enrolment::new(tls.clone(), tls, uri("alice"), None);
    enrolment.renew().await.unwrap();
    assert_eq!(
        (operator.asked.load(Ordering::Relaxed), enrolment.files.state(false)),
        (2, CertificateState::Valid)
    );
}
