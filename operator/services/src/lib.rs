//! Services of the operator that both of its modes use: the Kubernetes controller and local mode.
//!
//! [`enrolment`] issues certificates to peers, [`dashboard`] shows networks to people, [`peers`] calls peers,
//! and [`registers`] declares private registers. The controller and local mode implement
//! [`enrolment::IdentitySource`] and [`dashboard::NetworkSource`], which find networks and their keys.

pub mod dashboard;
pub mod enrolment;
pub mod manifest;
pub mod peers;
pub mod registers;
mod signer;
mod tls;

pub use signer::{CROSS_CERTIFICATES_MAX, RETIRED_MAX, Signer};
pub use sorcha_text::error_chain;
