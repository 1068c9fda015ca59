//! A gRPC client for the operator's enrolment service (`proto/sorcha/peer/v1/enrol.proto`), which issues this
//! peer's certificate and serves the root certificates. Each call opens its own TLS connection and checks
//! that the server is the network's operator.

use std::sync::Arc;
use std::time::Duration;

use rustls::ClientConfig;
use rustls_pki_types::{CertificateDer, ServerName};
use sha2::{Digest as _, Sha256};
use sorcha_config::proxy::Proxy;
use sorcha_peer_net::http_client::open_channel;
use sorcha_peer_net::transport::{ConnectionError, call_error_text, connect};
use sorcha_pki::enrolment::{NetworkRef, OPERATOR};
use sorcha_pki::{SpiffeId, TrustBundle};
use sorcha_proto::v1::enrolment_client::EnrolmentClient;
use sorcha_tls::{CertificateVerifier, HTTP2, client_config};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Response, Status};

use super::EnrolmentError;

/// Allows for the five Kubernetes objects that the operator reads before it answers.
const CALL_TIMEOUT: Duration = Duration::from_secs(30);
/// An answer has about 3 KiB, or 70 KiB with 64 roots.
const ANSWER_BYTES_MAX: usize = 256 * 1024;

pub(super) struct OperatorClient<'a> {
    pub(super) proxy: Option<&'a Proxy>,
    /// The network, by its namespace and name.
    pub(super) place: &'a NetworkRef,
    /// `host:port`.
    pub(super) server: &'a str,
}

impl OperatorClient<'_> {
    /// Calls the server, if its certificate is that of the operator of `uri`'s network.
    pub(super) async fn call<T>(
        &self,
        config: ClientConfig,
        uri: &SpiffeId,
        call: impl AsyncFnOnce(EnrolmentClient<Channel>) -> Result<Response<T>, Status>,
    ) -> Result<T, EnrolmentError> {
        let calling = async {
            let tls = self.connect(config).await?;
            let leaf = tls.get_ref().1.peer_certificates().and_then(<[_]>::first);
            let found = leaf.and_then(|leaf| sorcha_pki::trust::leaf_identity_of(leaf).ok());
            let operator = SpiffeId::new(uri.trust_domain(), uri.network(), OPERATOR).ok();
            if found.is_none() || found != operator {
                return Err(self.unreachable("it is not the operator of this network"));
            }
            let channel = open_channel(&Endpoint::from_static("http://operator"), tls).await;
            let channel = channel.map_err(|error| self.unreachable(error))?;
            let client = EnrolmentClient::new(channel).max_decoding_message_size(ANSWER_BYTES_MAX);
            let answer = call(client).await.map_err(|status| {
                let why = call_error_text(&status);
                match status.code() {
                    Code::Unknown | Code::Internal | Code::Cancelled => self.unreachable(why),
                    _ => EnrolmentError::Refused { server: self.server.to_owned(), why },
                }
            })?;
            Ok(answer.into_inner())
        };
        timeout(CALL_TIMEOUT, calling).await.unwrap_or_else(|_| Err(self.timed_out()))
    }

    /// Finds the root with this digest among the certificates that the server presents.
    pub(super) async fn find_root(&self, sha256: &[u8; 32]) -> Result<TrustBundle, EnrolmentError> {
        let config = client_config(CertificateVerifier::accept_any(), None, &[HTTP2]);
        let config = config.map_err(|error| self.unreachable(error.to_string()))?;
        let tls = timeout(CALL_TIMEOUT, self.connect(config)).await.map_err(|_| self.timed_out())??;
        let chain = tls.get_ref().1.peer_certificates().unwrap_or_default();
        let is_it = |certificate: &&CertificateDer<'_>| Sha256::digest(certificate)[..] == sha256[..];
        let root = chain.iter().find(is_it).and_then(|root| TrustBundle::from_der(&[root.to_vec()]).ok());
        root.ok_or_else(|| {
            self.unreachable(
                "it does not present the root that the token names: it is another server, or the root has changed; create a new token",
            )
        })
    }

    fn unreachable(&self, why: impl Into<String>) -> EnrolmentError {
        EnrolmentError::Unreachable { server: self.server.to_owned(), why: why.into() }
    }

    fn timed_out(&self) -> EnrolmentError {
        self.unreachable(format!("no answer within {} s", CALL_TIMEOUT.as_secs()))
    }

    async fn connect(&self, config: ClientConfig) -> Result<TlsStream<TcpStream>, EnrolmentError> {
        let connected = connect(self.proxy, self.server).await;
        let (tcp, _) = connected.map_err(|error| self.unreachable(error))?;
        let name = ServerName::try_from(self.place.server_name());
        let name = name.map_err(|error| self.unreachable(error.to_string()))?;
        TlsConnector::from(Arc::new(config)).connect(name, tcp).await.map_err(|error| {
            if error.kind() == std::io::ErrorKind::UnexpectedEof {
                let network = self.place;
                return self.unreachable(format!(
                    "it closes the connection: it does not know the network {network}, or cannot sign for it"
                ));
            }
            self.unreachable(ConnectionError::of(&error).to_string())
        })
    }
}
