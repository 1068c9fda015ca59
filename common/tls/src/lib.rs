//! TLS configurations for peers and the operator. The caller decides which certificates are trusted.
//!
//! Host names are not checked: the SPIFFE URI in the certificate identifies a peer. After the handshake, the
//! dialling side compares it with the peer that it expects, and the accepting side takes it as the identity
//! of the remote peer. Session resumption is off: a resumed TLS 1.3 session skips the check of the
//! certificate.

pub mod web;

use std::fmt;
use std::io;
use std::sync::Arc;

use jiff::Timestamp;
use rustls::client::Resumption;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{CryptoProvider, verify_tls12_signature, verify_tls13_signature};
use rustls::server::NoServerSessionStorage;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::version::TLS13;
use rustls::{
    CertificateError, CipherSuite, ClientConfig, DigitallySignedStruct, DistinguishedName, Error, OtherError,
    ServerConfig, SignatureScheme,
};
use rustls_pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};

/// HTTP/2, for ALPN.
pub const HTTP2: &[u8] = b"h2";
/// HTTP/1.1, for ALPN.
pub const HTTP1: &[u8] = b"http/1.1";

/// A certificate chain and its key.
pub type Identity = (Vec<CertificateDer<'static>>, PrivateKeyDer<'static>);

/// Checks whether a leaf with its intermediates is trusted at this time; the error says why not.
pub type TrustCheck = dyn Fn(
        &CertificateDer<'_>,
        &[CertificateDer<'_>],
        Timestamp,
    ) -> Result<(), Box<dyn std::error::Error + Send + Sync>>
    + Send
    + Sync;

/// Checks the certificate of the remote side in a handshake, the same way for clients and servers.
#[derive(Clone)]
pub struct CertificateVerifier {
    provider: Arc<CryptoProvider>,
    /// If `None`, any certificate is accepted.
    trust_check: Option<Arc<TrustCheck>>,
}

impl fmt::Debug for CertificateVerifier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CertificateVerifier").finish_non_exhaustive()
    }
}

impl CertificateVerifier {
    /// Accepts the certificates that pass this check. The handshake offers only ECDSA P-256 signatures, see
    /// `supported_verify_schemes`.
    pub fn new(trust_check: Arc<TrustCheck>) -> Self {
        Self { trust_check: Some(trust_check), ..Self::accept_any() }
    }

    /// Accepts any certificate, where the caller does not rely on the remote identity.
    pub fn accept_any() -> Self {
        // Not the process's default provider, which another library could change. AES-128 is preferred: it is
        // cheaper than AES-256, and no practical attack on it is known.
        let mut provider = crypto_provider();
        provider.cipher_suites.sort_by_key(|suite| suite.suite() != CipherSuite::TLS13_AES_128_GCM_SHA256);
        Self { provider: Arc::new(provider), trust_check: None }
    }

    fn check(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        let Some(trust_check) = &self.trust_check else { return Ok(()) };
        let at = i64::try_from(now.as_secs()).ok().and_then(|seconds| Timestamp::from_second(seconds).ok());
        trust_check(leaf, intermediates, at.ok_or(Error::FailedToGetCurrentTime)?)
            .map_err(|reason| CertificateError::Other(OtherError(reason.into())).into())
    }
}

/// Words the error of a handshake in which a [`TrustCheck`] has refused the remote side: rustls shows the
/// reason in its debug form. Other errors stay as they are.
pub fn explain_refusal(error: io::Error) -> io::Error {
    match error.get_ref().and_then(|inner| inner.downcast_ref::<Error>()) {
        Some(Error::InvalidCertificate(CertificateError::Other(reason))) => {
            io::Error::new(error.kind(), format!("its certificate is refused: {}", reason.0))
        }
        _ => error,
    }
}

/// The methods that both traits of rustls have.
macro_rules! signature_checks {
    () => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            let algorithms = &self.provider.signature_verification_algorithms;
            verify_tls12_signature(message, certificate, signature, algorithms)
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            let algorithms = &self.provider.signature_verification_algorithms;
            verify_tls13_signature(message, certificate, signature, algorithms)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            match self.trust_check {
                Some(_) => vec![SignatureScheme::ECDSA_NISTP256_SHA256],
                None => self.provider.signature_verification_algorithms.supported_schemes(),
            }
        }
    };
}

impl ServerCertVerifier for CertificateVerifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.check(leaf, intermediates, now).map(|()| ServerCertVerified::assertion())
    }

    signature_checks!();
}

impl ClientCertVerifier for CertificateVerifier {
    /// Clients may connect without a certificate; the server authorises each call.
    fn client_auth_mandatory(&self) -> bool {
        false
    }

    /// None, because a reload may change the roots.
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.check(leaf, intermediates, now).map(|()| ClientCertVerified::assertion())
    }

    signature_checks!();
}

/// The TLS of a server that speaks these protocols.
pub fn server_config(
    verifier: CertificateVerifier,
    (chain, key): Identity,
    protocols: &[&[u8]],
) -> Result<ServerConfig, Error> {
    let mut config = ServerConfig::builder_with_provider(Arc::clone(&verifier.provider))
        .with_protocol_versions(&[&TLS13])?
        .with_client_cert_verifier(Arc::new(verifier))
        .with_single_cert(chain, key)?;
    config.alpn_protocols = protocols.iter().map(|protocol| protocol.to_vec()).collect();
    config.send_tls13_tickets = 0;
    config.session_storage = Arc::new(NoServerSessionStorage {});
    Ok(config)
}

/// The TLS of a client that speaks these protocols, with a certificate or without.
pub fn client_config(
    verifier: CertificateVerifier,
    identity: Option<Identity>,
    protocols: &[&[u8]],
) -> Result<ClientConfig, Error> {
    // Where any certificate is accepted, a proxy may terminate TLS and speak an older version.
    let versions = if verifier.trust_check.is_some() { &[&TLS13] } else { rustls::DEFAULT_VERSIONS };
    let builder = ClientConfig::builder_with_provider(Arc::clone(&verifier.provider))
        .with_protocol_versions(versions)?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier));
    let mut config = match identity {
        Some((chain, key)) => builder.with_client_auth_cert(chain, key)?,
        None => builder.with_no_client_auth(),
    };
    config.alpn_protocols = protocols.iter().map(|protocol| protocol.to_vec()).collect();
    config.resumption = Resumption::disabled();
    Ok(config)
}

/// The cryptography of every TLS connection.
#[expect(deprecated, reason = "ring has no post-quantum key exchange, but builds with only a C compiler")]
pub fn crypto_provider() -> CryptoProvider {
    rustls::crypto::ring::default_provider()
}
