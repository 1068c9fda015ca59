//! The operator's own certificate, with which it calls peers.

use std::sync::Arc;

use jiff::Timestamp;
use rustls::ClientConfig;
use sorcha_pki::{AuthorityError, IssuedCertificate, SpiffeError, SpiffeId};

/// Why the operator has no certificate of its own.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages explain the variants")]
pub enum IdentityError {
    #[error("the operator's own certificate cannot be named: {0}")]
    Name(#[from] SpiffeError),
    #[error("the operator's own certificate was not issued: {0}")]
    Issue(#[from] AuthorityError),
    #[error("the operator's own certificate cannot be used for TLS: {0}")]
    Tls(String),
}

/// `spiffe://<trust domain>/<network id>/operator` with its key, held in memory only.
pub struct Identity {
    /// The URI in the certificate.
    pub uri: SpiffeId,
    pub(crate) issued: IssuedCertificate,
    /// The roots (PEM) that issued the peers' certificates.
    pub bundle_pem: String,
    /// The retired roots (PEM), under which the operator may have signed declarations.
    pub(crate) retired_pem: String,
    /// When it has to be replaced.
    pub renew_at: Timestamp,
    pub(crate) client: Arc<ClientConfig>,
}
