//! The operator's own certificate, with which it calls peers.

use std::sync::Arc;

use jiff::Timestamp;
use rustls::ClientConfig;
use sorcha_operator_plan::observed::SigningRoot;
use sorcha_pki::{AuthorityError, IssuedCertificate, SpiffeError, SpiffeId, TrustBundle};

use crate::tls;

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
    pub(super) client: Arc<ClientConfig>,
}

impl Identity {
    /// `root`: has the roots of the peers. `renew_at`: when the identity has to be replaced.
    pub fn new(
        uri: SpiffeId,
        issued: &IssuedCertificate,
        root: &SigningRoot,
        renew_at: Timestamp,
    ) -> Result<Self, IdentityError> {
        let failed = |error: &dyn std::fmt::Display| IdentityError::Tls(error.to_string());
        let roots = TrustBundle::from_pem(root.bundle.as_bytes()).map_err(|error| failed(&error))?;
        let client = tls::client_config(issued, roots).map_err(|error| failed(&error))?;
        Ok(Self {
            uri,
            issued: issued.clone(),
            bundle_pem: root.bundle.clone(),
            retired_pem: root.retired.clone(),
            renew_at,
            client: Arc::new(client),
        })
    }
}
