//! TLS to a server that is known by its host name, such as a bucket or a web service.
//!
//! `openssl req -x509` marks a self-signed certificate as an authority, and rustls accepts no authority as a
//! server. This module accepts it if that very certificate is among the roots, as curl and Go do.

use std::io;
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};

use crate::crypto_provider;

/// The TLS of a client that trusts these roots.
pub fn client_config(roots: Vec<CertificateDer<'static>>) -> Result<ClientConfig, Error> {
    let builder = ClientConfig::builder_with_provider(Arc::new(crypto_provider()));
    let builder = builder.with_safe_default_protocol_versions()?.dangerous();
    Ok(builder.with_custom_certificate_verifier(Arc::new(HostVerifier::new(roots))).with_no_client_auth())
}

/// What the user should change if a server's certificate has caused this error. `naming_root` says how the
/// user adds a root.
pub fn advise<'a>(error: &(dyn std::error::Error + 'static), naming_root: &'a str) -> Option<&'a str> {
    if let Some(Error::InvalidCertificate(fault)) = error.downcast_ref() {
        return match fault {
            CertificateError::UnknownIssuer | CertificateError::BadSignature => Some(naming_root),
            CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. } => {
                Some("use a name that the certificate has in its subjectAltName, or add the name there")
            }
            CertificateError::ExpiredContext { .. } | CertificateError::NotValidYetContext { .. } => {
                Some("renew the server's certificate, or set the clock of this machine")
            }
            _ => None,
        };
    }
    // The source of an I/O error skips the error that it wraps.
    match error.downcast_ref::<io::Error>().and_then(io::Error::get_ref) {
        Some(wrapped) => advise(wrapped, naming_root),
        None => advise(error.source()?, naming_root),
    }
}

#[derive(Debug)]
struct HostVerifier {
    roots: Vec<CertificateDer<'static>>,
    anchors: RootCertStore,
    algorithms: WebPkiSupportedAlgorithms,
}

impl HostVerifier {
    fn new(roots: Vec<CertificateDer<'static>>) -> Self {
        let mut anchors = RootCertStore::empty();
        anchors.add_parsable_certificates(roots.iter().cloned());
        Self { roots, anchors, algorithms: crypto_provider().signature_verification_algorithms }
    }
}

/// webpki reports this only after it has checked the certificate's dates.
fn is_authority_as_server(error: &Error) -> bool {
    matches!(error, Error::InvalidCertificate(CertificateError::Other(other))
        if matches!(other.0.downcast_ref(), Some(webpki::Error::CaUsedAsEndEntity)))
}

impl ServerCertVerifier for HostVerifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let parsed = ParsedCertificate::try_from(leaf)?;
        let algorithms = self.algorithms.all;
        match verify_server_cert_signed_by_trust_anchor(
            &parsed,
            &self.anchors,
            intermediates,
            now,
            algorithms,
        ) {
            Err(error) if is_authority_as_server(&error) => {
                if !self.roots.contains(leaf) {
                    return Err(CertificateError::UnknownIssuer.into());
                }
            }
            verified => verified?,
        }
        verify_server_name(&parsed, server_name).map(|()| ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

#[cfg(test)]
mod tests {
    use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair, date_time_ymd};

    use super::*;

    /// A certificate for `nas` as `openssl req -x509` makes it.
    fn sign_authority(last_year: i32) -> CertificateDer<'static> {
        let mut parameters = CertificateParams::new(["nas".to_owned()]).unwrap();
        parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        parameters.not_after = date_time_ymd(last_year, 1, 1);
        parameters.self_signed(&KeyPair::generate().unwrap()).unwrap().into()
    }

    #[test]
    fn a_self_signed_authority_serves_only_if_it_is_a_root_and_valid_for_the_name_and_the_time() {
        let valid = sign_authority(2999);
        let expired = sign_authority(2001);
        let verifier = HostVerifier::new(vec![valid.clone(), expired.clone()]);
        let verify = |leaf: &CertificateDer<'_>, name: &'static str| {
            verifier.verify_server_cert(leaf, &[], &name.try_into().unwrap(), &[], UnixTime::now())
        };
        verify(&valid, "nas").unwrap();
        for (leaf, name, expected) in [
            (&valid, "other", "subjectAltName"),
            (&expired, "nas", "renew"),
            (&sign_authority(2999), "nas", "root"),
        ] {
            let error = io::Error::other(io::Error::other(verify(leaf, name).unwrap_err()));
            assert!(advise(&error, "root").is_some_and(|advice| advice.contains(expected)), "{error}");
        }
    }
}
