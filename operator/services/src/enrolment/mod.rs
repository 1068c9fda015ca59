//! Enrolment: a peer generates its key, sends a signing request with a proof of its identity, and gets a
//! certificate.
//!
//! No input of a decision is cached. Manifest, pod and authority are read for each request, so that no
//! replica signs from a stale view; a replica that cannot read them refuses.
//!
//! [`serve`] handles connections, `issuer.rs` decides, and [`IdentitySource`] reads manifests and
//! authorities.

mod issuer;
mod join_token;
mod rate_limit;
mod refusal;
mod server;
mod source;

use issuer::CertificateIssuer;
pub use join_token::{
    VALIDITY_MAX, check_token, describe_token, enrol_hint, expiry, new_join_token, parse_validity,
    token_record,
};
pub use refusal::Refusal;
pub use server::serve;
pub use sorcha_cli::Failure;
pub use source::{IdentitySource, PodPeer};
