//! Reads the files of `listen.applicationsDirectory`. All functions block the thread.

use std::path::Path;
use std::sync::Arc;

use jiff::Timestamp;
use rustls::ServerConfig;
use rustls_pki_types::pem::PemObject as _;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use sorcha_peer_cursors::failover::ServingPeers;
use sorcha_peer_system::clock::wall_now;
use sorcha_pki::files::{CERTIFICATE_FILE, KEY_FILE};
use sorcha_pki::{certificates_from_pem, describe, files, private_key_from_pem};

use crate::auth::applications::ApplicationList;

/// The applications and the serving peers.
pub const APPLICATIONS_FILE: &str = "applications.yaml";
/// The status warns this long before the certificate expires, as does the alert
/// `SorchaApplicationCertificateEnds`.
const EXPIRY_WARNING_MS: i64 = 30 * 24 * 3600 * 1000;
const RENEWAL_ADVICE: &str = "renew it, outside Kubernetes with `sorcha-peer application init`";

/// The content of the certificate's files.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct CertificateFiles {
    chain: Vec<u8>,
    key: Vec<u8>,
}

/// A certificate that fits its key.
#[derive(Debug)]
pub(super) struct PortCertificate {
    pub(super) tls: Arc<ServerConfig>,
    pub(super) not_after: Timestamp,
}

impl CertificateFiles {
    pub(super) fn read(directory: &Path) -> Result<Self, String> {
        let read = |name| files::read(&directory.join(name)).map_err(|error| error.to_string());
        Ok(Self { chain: read(CERTIFICATE_FILE)?, key: read(KEY_FILE)? })
    }

    /// Accepts every kind of key that rustls does, because the certificate may come from any CA.
    pub(super) fn parse(&self) -> Result<PortCertificate, String> {
        let chain =
            certificates_from_pem(&self.chain).map_err(|error| format!("{CERTIFICATE_FILE}: {error}"))?;
        let leaf = describe(chain.first().map_or(&[], Vec::as_slice));
        let not_after = leaf.map_err(|error| format!("{CERTIFICATE_FILE}: {error}"))?.not_after;
        let key = PrivateKeyDer::from_pem_slice(&self.key).or_else(|_| private_key_from_pem(&self.key));
        let key = key.map_err(|error| format!("{KEY_FILE}: {error}"))?;
        let chain = chain.into_iter().map(CertificateDer::from).collect();
        let mut tls = ServerConfig::builder_with_provider(Arc::new(sorcha_tls::crypto_provider()))
            .with_safe_default_protocol_versions()
            .and_then(|builder| builder.with_no_client_auth().with_single_cert(chain, key))
            .map_err(|error| match error {
                rustls::Error::InconsistentKeys(_) => {
                    format!("{KEY_FILE} is not the key of the first certificate in {CERTIFICATE_FILE}: copy both files together")
                }
                error => format!("{CERTIFICATE_FILE} and {KEY_FILE} cannot be used for TLS: {error}"),
            })?;
        tls.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        Ok(PortCertificate { tls: Arc::new(tls), not_after })
    }
}

impl PortCertificate {
    pub(super) fn check_time(&self) -> Result<(), String> {
        if self.remaining_ms() > 0 {
            return Ok(());
        }
        Err(format!("{CERTIFICATE_FILE} expired at {}: {RENEWAL_ADVICE}", self.not_after))
    }

    /// `None` unless the certificate has expired or expires soon.
    pub(super) fn expiry_warning(&self) -> Option<String> {
        self.check_time().err().or_else(|| {
            let expires_soon = self.remaining_ms() < EXPIRY_WARNING_MS;
            expires_soon
                .then(|| format!("{CERTIFICATE_FILE} expires at {}: {RENEWAL_ADVICE}", self.not_after))
        })
    }

    fn remaining_ms(&self) -> i64 {
        self.not_after.as_millisecond() - wall_now().as_unix_ms() as i64
    }
}

/// The serving peers of a list; `None` without failover.
pub(super) fn serving_peers(list: &ApplicationList, own_uri: &str) -> Result<Option<ServingPeers>, String> {
    let peers = list.failover.as_ref().map(|failover| ServingPeers::new(own_uri, failover.peers.clone()));
    peers.transpose().map_err(|error| format!("failover.peers: {error}"))
}

/// Fails unless the port can use the certificate and the key in this directory now.
pub fn check_certificate(directory: &Path) -> Result<(), String> {
    CertificateFiles::read(directory)?.parse()?.check_time()
}

/// Fails unless the peer with this URI can use the applications in this directory.
pub fn check_applications(directory: &Path, own_uri: &str) -> Result<(), String> {
    let list = ApplicationList::read(&directory.join(APPLICATIONS_FILE))?;
    serving_peers(&list, own_uri)?;
    list.check_complete()
}
