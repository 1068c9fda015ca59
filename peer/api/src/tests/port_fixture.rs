//! A test peer with a port for applications, and clients that reach it through TLS.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{Method, Response};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::client::conn::http1::{self, SendRequest};
use hyper_util::rt::TokioIo;
use jiff::Timestamp;
use rustls::{ClientConfig, RootCertStore, SupportedProtocolVersion};
use rustls_pki_types::ServerName;
use serde_json::json;
use sorcha_peer_node::telemetry::metrics::Metrics;
use sorcha_pki::applications::ApplicationRoot;
use sorcha_pki::{certificates_from_pem, files};
use sorcha_proto::v1::node_client::NodeClient;
use sorcha_service_accounts::testing::TokenSigner;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tonic::transport::{Channel, Endpoint};

use crate::application_port::{ApplicationPort, PortLimits};
use crate::auth::ApiAuth;
use crate::shares::{Resource, Shares};
use crate::testing::{HttpResponse, TEST_TIMEOUT, TestPeer, get, read_response, serve};

pub(crate) const AUDIENCE: &str = "sorcha.org/test/test";
/// `shop` has a service account; the token of each other application is its name.
pub(crate) const APPLICATIONS: &str = "applications:
- {name: shop, serviceAccount: {namespace: shop, name: web}, write: [orders, invoices], read: [orders]}
- {name: payroll, token: payroll, write: ['*'], read: [salaries]}
- {name: slow, token: slow, write: ['*'], submissionsPerSecond: 2}
serviceAccounts: {audience: sorcha.org/test/test, keysFile: jwks.json}
";
/// `limits.submissionsMax`.
const SUBMISSIONS_MAX: usize = 64;

pub(crate) struct PeerWithPort {
    pub(crate) peer: TestPeer,
    pub(crate) address: SocketAddr,
    pub(crate) directory: PathBuf,
    pub(crate) root: ApplicationRoot,
    pub(crate) cluster: TokenSigner,
    /// The local API that shares the port's state.
    pub(crate) local: String,
    admin: String,
}

impl PeerWithPort {
    pub(crate) async fn start() -> Self {
        Self::start_with(|_| {}).await
    }

    pub(crate) async fn start_with(change: impl FnOnce(&mut PortLimits)) -> Self {
        Self::start_on(change, |fixture| fixture.swap_files(APPLICATIONS)).await
    }

    /// `prepare` writes the files that the port finds at its start.
    pub(crate) async fn start_on(change: impl FnOnce(&mut PortLimits), prepare: impl FnOnce(&Self)) -> Self {
        let peer = TestPeer::start().await;
        let directory = peer.state().join("applications");
        let port = ApplicationPort::bind(([127, 0, 0, 1], 0).into(), directory.clone());
        let mut port = port.expect("a free port");
        change(&mut port.limits);
        let mut api = peer.new_api().with_metrics(Metrics::default());
        api.submissions = Shares::new(Resource::Submissions, SUBMISSIONS_MAX);
        let (local, admin, _) = serve(api.clone(), ApiAuth::default(), api.metrics.clone(), &[]).await;
        let root = ApplicationRoot::generate("test", Timestamp::now()).expect("a root");
        let cluster = TokenSigner::new("first", "P-256");
        let fixture = Self { peer, address: port.address(), directory, root, cluster, local, admin };
        prepare(&fixture);
        tokio::spawn(port.serve(api));
        fixture
    }

    /// Replaces all files as Kubernetes does, with a new certificate.
    pub(crate) fn swap_files(&self, applications: &str) {
        let certificate =
            self.root.issue(&["localhost".to_owned()], Timestamp::now()).expect("a certificate");
        let keys = json!({"keys": [self.cluster.public_key()]}).to_string();
        let contents = [
            ("tls.crt", certificate.certificate_pem.as_str()),
            ("tls.key", certificate.key_pem.as_str()),
            ("jwks.json", &keys),
            ("failover.key", "0123456789abcdef0123456789abcdef\n"),
            ("applications.yaml", applications),
        ];
        let contents = contents.map(|(name, content)| (name, content.as_bytes(), 0o600));
        files::swap_identity(&self.directory, &contents).expect("written");
    }

    /// A token of the account `shop/web` that is valid for an hour.
    pub(crate) fn shop_token(&self) -> String {
        account_token(&self.cluster, "web", AUDIENCE, 3600)
    }

    pub(crate) async fn try_connect(
        &self,
        version: &'static SupportedProtocolVersion,
        protocol: &str,
    ) -> std::io::Result<TlsStream<TcpStream>> {
        self.handshake(TcpStream::connect(self.address).await?, version, protocol).await
    }

    pub(crate) async fn handshake(
        &self,
        stream: TcpStream,
        version: &'static SupportedProtocolVersion,
        protocol: &str,
    ) -> std::io::Result<TlsStream<TcpStream>> {
        let mut roots = RootCertStore::empty();
        let root = certificates_from_pem(self.root.certificate_pem().as_bytes()).expect("PEM").remove(0);
        roots.add(root.into()).expect("a root");
        let builder = ClientConfig::builder_with_provider(Arc::new(sorcha_tls::crypto_provider()));
        let builder = builder.with_protocol_versions(&[version]).expect("supported");
        let mut config = builder.with_root_certificates(roots).with_no_client_auth();
        config.alpn_protocols = vec![protocol.into()];
        let name = ServerName::try_from("localhost").expect("a name");
        TlsConnector::from(Arc::new(config)).connect(name, stream).await
    }

    pub(crate) async fn connect(&self) -> TlsStream<TcpStream> {
        self.try_connect(&rustls::version::TLS13, "http/1.1").await.expect("a handshake")
    }

    pub(crate) async fn rest(&self) -> RestConnection {
        RestConnection::over(self.connect().await).await
    }

    /// One request on a connection of its own.
    pub(crate) async fn call(&self, token: &str, method: Method, path: &str) -> HttpResponse {
        self.rest().await.call(token, method, path, &[]).await
    }

    /// A client with one connection.
    pub(crate) async fn grpc(&self) -> NodeClient<Channel> {
        let mut stream = Some(self.try_connect(&rustls::version::TLS13, "h2").await.expect("a handshake"));
        let connector = tower::service_fn(move |_| {
            std::future::ready(stream.take().map(TokioIo::new).ok_or_else(|| std::io::Error::other("closed")))
        });
        let channel = Endpoint::from_static("http://localhost").connect_with_connector(connector).await;
        NodeClient::new(channel.expect("connected"))
    }

    /// The value of a series, which is named without `sorcha_peer_`.
    pub(crate) async fn metric(&self, series: &str) -> Option<f64> {
        let text = get(&self.admin, "/metrics").await.text();
        let prefix = format!("sorcha_peer_{series} ");
        text.lines().find_map(|line| line.strip_prefix(&prefix)?.parse().ok())
    }
}

/// A token of an account in the namespace `shop`.
pub(crate) fn account_token(
    signer: &TokenSigner,
    account: &str,
    audience: &str,
    valid_seconds: i64,
) -> String {
    let bound = json!({"namespace": "shop", "serviceaccount": {"name": account, "uid": "1"}});
    let expiry = Timestamp::now().as_second() + valid_seconds;
    signer.sign(&json!({"aud": [audience], "exp": expiry, "kubernetes.io": bound}))
}

/// A gRPC request with a token.
pub(crate) fn with_token<T>(token: &str, message: T) -> tonic::Request<T> {
    let mut request = tonic::Request::new(message);
    request.metadata_mut().insert("authorization", format!("Bearer {token}").parse().expect("ASCII"));
    request
}

/// Polls until the condition holds.
pub(crate) async fn until(what: &str, condition: impl AsyncFn() -> bool) {
    let polling = async {
        while !condition().await {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(TEST_TIMEOUT, polling).await.unwrap_or_else(|_| panic!("not in time: {what}"));
}

/// One HTTP/1.1 connection.
pub(crate) struct RestConnection(pub(crate) SendRequest<Full<Bytes>>);

impl RestConnection {
    pub(crate) async fn over(stream: TlsStream<TcpStream>) -> Self {
        let (sender, connection) = http1::handshake(TokioIo::new(stream)).await.expect("HTTP");
        tokio::spawn(connection);
        Self(sender)
    }

    /// Returns with the head of the response. An empty token is not sent.
    pub(crate) async fn send(
        &mut self,
        token: &str,
        method: Method,
        path: &str,
        headers: &[(&str, &str)],
        body: impl Into<Bytes>,
    ) -> Response<Incoming> {
        let mut request =
            http::Request::builder().method(method).uri(path).header("Host", "peer.example.org");
        if !token.is_empty() {
            request = request.header("Authorization", format!("Bearer {token}"));
        }
        let request = headers.iter().fold(request, |request, (name, value)| request.header(*name, *value));
        self.0.ready().await.expect("the connection is open");
        let sending = self.0.send_request(request.body(Full::new(body.into())).expect("a request"));
        tokio::time::timeout(TEST_TIMEOUT, sending).await.expect("in time").expect("a response")
    }

    pub(crate) async fn call(
        &mut self,
        token: &str,
        method: Method,
        path: &str,
        headers: &[(&str, &str)],
    ) -> HttpResponse {
        read_response(self.send(token, method, path, headers, "").await).await
    }
}
