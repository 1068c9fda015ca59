//! Connects to a peer's TLS port with the certificate that an operator has issued for its backup.

use std::path::Path;
use std::str::FromStr;
use std::sync::Arc;

use rustls::ClientConfig;
use rustls_pki_types::{CertificateDer, ServerName};
use sorcha_cli::Failure;
use sorcha_client::Client;
use sorcha_client::client::TIMEOUT_DEFAULT;
use sorcha_pki::files::{CERTIFICATE_FILE, KEY_FILE, TRUST_FILE, read};
use sorcha_pki::trust::leaf_identity_of;
use sorcha_pki::{SpiffeId, TrustBundle, certificates_from_pem, private_key_from_pem};
use sorcha_tls::{CertificateVerifier, HTTP2};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tonic::transport::Endpoint;

use crate::calls::open_channel;

type AnyError = Box<dyn std::error::Error + Send + Sync>;

/// A peer of the network, and the address of its port.
#[derive(Debug, Clone)]
pub(crate) struct PeerPort {
    name: String,
    address: String,
}

impl FromStr for PeerPort {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (name, address) = text.split_once('=').ok_or("write NAME=HOST:PORT")?;
        Ok(Self { name: name.to_owned(), address: address.to_owned() })
    }
}

impl PeerPort {
    /// Reads the certificates for each connection, because the operator renews them.
    pub(crate) async fn connect(&self, certificates: &Path) -> Result<Client, Failure> {
        let Self { name, address } = self;
        let config = self
            .configure_tls(certificates)
            .map_err(|error| Failure::Failed(format!("the backup's certificate cannot be used: {error}")))?;
        let connecting = async {
            let tcp = TcpStream::connect(address).await?;
            tcp.set_nodelay(true)?;
            let server = ServerName::IpAddress(tcp.peer_addr()?.ip().into());
            let tls = TlsConnector::from(Arc::new(config)).connect(server, tcp).await;
            // Pings end a call to a peer whose machine has gone.
            let endpoint = Endpoint::from_static("http://peer").http2_keep_alive_interval(TIMEOUT_DEFAULT);
            Ok::<_, AnyError>(open_channel(endpoint, tls.map_err(sorcha_tls::explain_refusal)?).await?)
        };
        let connected = tokio::time::timeout(TIMEOUT_DEFAULT, connecting)
            .await
            .unwrap_or_else(|_| Err("no answer in time".into()));
        let channel = connected.map_err(|error| {
            let error = sorcha_text::error_chain(&*error);
            Failure::Unreachable(format!("peer {name} does not answer at {address}: {error}"))
        })?;
        Ok(Client::over(channel, address.clone(), TIMEOUT_DEFAULT))
    }

    /// Accepts only this peer, in the network of the backup's own certificate.
    fn configure_tls(&self, directory: &Path) -> Result<ClientConfig, AnyError> {
        let chain = certificates_from_pem(&read(&directory.join(CERTIFICATE_FILE))?)?;
        let key = private_key_from_pem(&read(&directory.join(KEY_FILE))?)?;
        let roots = TrustBundle::from_pem(&read(&directory.join(TRUST_FILE))?)?;
        let own = leaf_identity_of(chain.first().ok_or("it is empty")?)?;
        let expected = SpiffeId::new(own.trust_domain(), own.network(), &self.name)?;
        let verifier = CertificateVerifier::new(Arc::new(move |leaf, intermediates, now| {
            let found = roots.check_leaf(leaf, intermediates, now).map_err(|error| error.to_string())?;
            if found == expected { Ok(()) } else { Err(format!("{found} answers there").into()) }
        }));
        Ok(sorcha_tls::client_config(
            verifier,
            Some((chain.into_iter().map(CertificateDer::from).collect(), key)),
            &[HTTP2],
        )?)
    }
}
