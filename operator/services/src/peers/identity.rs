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
    uri: SpiffeId,
    issued: IssuedCertificate,
    bundle_pem: String,
    retired_pem: String,
    renew_at: Timestamp,
    client: Arc<ClientConfig>,
}

impl std::fmt::Debug for Identity {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Identity")
            .field("uri", &self.uri)
            .field("renew_at", &self.renew_at)
            .finish_non_exhaustive()
    }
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

    /// Its URI.
    pub fn uri(&self) -> &SpiffeId {
        &self.uri
    }

    /// The roots (PEM) that issued the peers' certificates.
    pub fn bundle_pem(&self) -> &str {
        &self.bundle_pem
    }

    /// When it has to be replaced.
    pub fn renew_at(&self) -> Timestamp {
        self.renew_at
    }

    /// The retired roots (PEM), under which the operator may have signed declarations.
    pub(crate) fn retired_pem(&self) -> &str {
        &self.retired_pem
    }

    pub(crate) fn issued(&self) -> &IssuedCertificate {
        &self.issued
    }

    pub(super) fn client(&self) -> Arc<ClientConfig> {
        Arc::clone(&self.client)
    }
}
