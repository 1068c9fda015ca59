//! Certificates of a Sorcha network: naming, issuing, checking, signing.
//!
//! Every key is ECDSA P-256; every identity is one SPIFFE URI, `spiffe://<trust domain>/<network>/<peer>`;
//! every CA belongs to one trust domain, and a chain is checked against the roots of its own domain only, so
//! that no organisation can impersonate another's peers. Used by the peer's CLI, by the operator's CA and by
//! local mode.
//!
//! This crate reads no clock: callers pass the time. Only [`files`] reads and writes files.

pub mod applications;
pub mod authority;
mod certificate;
mod constraints;
mod container;
pub mod denied;
pub mod describe;
pub mod enrolment;
pub mod files;
mod names;
mod pem;
pub mod request;
pub mod sign;
pub mod spiffe;
pub mod trust;

pub use authority::{Authority, AuthorityError, IssueRequest, IssuedCertificate, UnsignedAuthority};
pub use denied::{BanTarget, Denied, DeniedError, Revoked};
pub use describe::{CertificateInfo, describe};
pub use pem::{PemError, bundle_from_pem, certificates_from_pem};
pub use request::{KeyWithRequest, RequestError};
pub use sign::{KeyError, PublicKey, SigningKey, private_key_from_pem};
pub use spiffe::{SpiffeError, SpiffeId};
pub use trust::{CheckError, TrustBundle, TrustError, VerifiedChain};

/// The most certificates in a PEM file; a file with more is refused.
pub const CERTIFICATES_PER_FILE_MAX: usize = 64;
