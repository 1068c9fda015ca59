//! The operator's own certificate, with which it calls peers.

use std::sync::Arc;

use jiff::Timestamp;
use rustls::ClientConfig;
use sorcha_pki::{IssuedCertificate, SpiffeId};

/// `spiffe://<trust domain>/<network id>/operator` with its key, held in memory only.
pub struct Identity {
    pub uri: SpiffeId,
    pub(crate) issued: IssuedCertificate,
    /// The roots (PEM) that issued the peers' certificates.
    pub bundle_pem: String,
    /// The retired roots and those of a restored backup (PEM), under which the operator may have signed
    /// declarations.
    pub retired_pem: String,
    pub renew_at: Timestamp,
    pub(crate) client: Arc<ClientConfig>,
}
