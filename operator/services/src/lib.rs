//! Services of the operator that both of its modes use: the Kubernetes controller and local mode.
//!
//! [`enrolment`] issues certificates to peers, [`dashboard`] shows networks to people, [`peers`] calls peers,
//! and [`registers`] declares private registers. The controller and local mode implement
//! [`enrolment::IdentitySource`] and [`dashboard::NetworkSource`], which find networks and their keys.

mod authority;
pub mod dashboard;
pub mod enrolment;
pub mod manifest;
pub mod peers;
pub mod registers;
mod signer;
mod tls;

pub use authority::{StoredAuthority, join_pem};
pub use signer::{Signer, check_certificate, request_certificate};
pub use sorcha_text::error_chain;
