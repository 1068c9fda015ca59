//! TLS of the operator, as the client that calls peers and as the server of enrolment.

use std::sync::Arc;

use rustls::{ClientConfig, ServerConfig};
use rustls_pki_types::CertificateDer;
use sorcha_pki::{IssuedCertificate, TrustBundle, certificates_from_pem, private_key_from_pem};
use sorcha_tls::{CertificateVerifier, HTTP2, Identity};

type Failure = Box<dyn std::error::Error + Send + Sync>;

/// For calls to peers whose certificates these roots have issued. The caller compares the peer's identity
/// afterwards.
pub(crate) fn client_config(issued: &IssuedCertificate, roots_pem: &str) -> Result<ClientConfig, Failure> {
    let roots = TrustBundle::from_pem(roots_pem.as_bytes())?;
    let verifier = CertificateVerifier::new(Arc::new(move |leaf, intermediates, now| {
        roots.check_leaf(leaf, intermediates, now).map(drop).map_err(|error| error.to_string().into())
    }));
    Ok(sorcha_tls::client_config(verifier, Some(identity(issued, Vec::new())?), &[HTTP2])?)
}

/// For the enrolment server. It accepts any client certificate, or none: `CertificateIssuer` checks it, so
/// that the peer gets a reason. `chain`: the certificates (DER) that follow the server's own.
pub(crate) fn server_config(
    issued: &IssuedCertificate,
    chain: Vec<Vec<u8>>,
) -> Result<ServerConfig, Failure> {
    Ok(sorcha_tls::server_config(CertificateVerifier::accept_any(), identity(issued, chain)?, &[HTTP2])?)
}

fn identity(issued: &IssuedCertificate, chain: Vec<Vec<u8>>) -> Result<Identity, Failure> {
    let own = certificates_from_pem(issued.cert_pem.as_bytes())?;
    let chain = own.into_iter().chain(chain).map(CertificateDer::from).collect();
    Ok((chain, private_key_from_pem(issued.key_pem.as_bytes())?))
}
