//! What went wrong on a connection below gRPC, in words for logs and messages.

use std::io;

use rustls::{AlertDescription as Alert, CertificateError, Error as RustlsError};
use sorcha_peer_identity::tls::UnknownCaError;
use sorcha_pki::CheckError;

use crate::error_text::io_error_text;

/// Why a TLS connection could not be opened, or has ended.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ConnectionError {
    /// One of the two sides refused a certificate.
    #[error("{why}")]
    Untrusted {
        why: String,
        /// The SPIFFE URI that the remote certificate states, if its CA is unknown.
        uri: Option<String>,
        /// The remote certificate names no peer, like that of a web server.
        is_web_server: bool,
        /// The remote side has refused this peer's certificate.
        is_refused_by_remote: bool,
    },
    /// Any other error of TLS or of the socket.
    #[error("{0}")]
    Failed(String),
}

impl ConnectionError {
    fn untrusted(why: String) -> Self {
        Self::Untrusted { why, uri: None, is_web_server: false, is_refused_by_remote: false }
    }

    pub(crate) fn no_certificate() -> Self {
        Self::untrusted("it presents no certificate, which every peer must".into())
    }

    pub(super) fn certificate_refused(reason: impl std::fmt::Display) -> Self {
        Self::untrusted(format!("its certificate is refused: {reason}"))
    }

    pub(crate) fn is_refusal_by_remote(&self) -> bool {
        matches!(self, Self::Untrusted { is_refused_by_remote: true, .. })
    }

    /// Classifies an error of TLS or of the socket.
    pub fn of(error: &io::Error) -> Self {
        match error.get_ref().and_then(|inner| inner.downcast_ref::<RustlsError>()) {
            Some(RustlsError::InvalidCertificate(CertificateError::Other(reason))) => {
                let uri = reason.0.downcast_ref::<UnknownCaError>().map(|error| error.uri.to_string());
                let is_web_server =
                    matches!(reason.0.downcast_ref::<CheckError>(), Some(CheckError::NoIdentity(_)));
                let why = Self::certificate_refused(&reason.0).to_string();
                Self::Untrusted { why, uri, is_web_server, is_refused_by_remote: false }
            }
            Some(RustlsError::InvalidCertificate(reason)) => Self::certificate_refused(reason),
            Some(RustlsError::NoCertificatesPresented) => Self::no_certificate(),
            Some(RustlsError::AlertReceived(alert)) if is_about_certificate(*alert) => {
                let why = format!(
                    "it refuses this peer's certificate ({alert:?}); its log says why, usually an unknown CA, an expired certificate or another network"
                );
                Self::Untrusted { why, uri: None, is_web_server: false, is_refused_by_remote: true }
            }
            Some(other) => Self::Failed(format!("TLS failed: {other}")),
            None if error.kind() == io::ErrorKind::UnexpectedEof => {
                Self::Failed("the remote side closed the connection".into())
            }
            None => Self::Failed(io_error_text(error)),
        }
    }
}

/// Alerts about the certificate that was presented (RFC 8446 § 6.2).
fn is_about_certificate(alert: Alert) -> bool {
    matches!(
        alert,
        Alert::BadCertificate
            | Alert::UnsupportedCertificate
            | Alert::CertificateRevoked
            | Alert::CertificateExpired
            | Alert::CertificateUnknown
            | Alert::UnknownCA
            | Alert::AccessDenied
            | Alert::CertificateRequired
            | Alert::DecryptError
    )
}
