//! Services of the operator that both of its modes use: the Kubernetes controller, and local mode, which runs peers as processes of one
//! machine.
//!
//! [`enrolment`] issues certificates to peers, [`dashboard`] shows networks to people, [`peers`] calls peers, and
//! [`registers`] declares private registers. The controller and
//! local mode implement [`enrolment::IdentitySource`] and [`dashboard::NetworkSource`], which find networks and their keys.

pub mod dashboard;
pub mod enrolment;
pub mod manifest;
pub mod peers;
pub mod registers;
mod signer;
mod tls;

pub use signer::Signer;

/// An error and its causes on one line, each after a colon.
pub fn error_chain(error: &dyn std::error::Error) -> String {
    let causes = std::iter::successors(error.source(), |cause| cause.source());
    causes.fold(error.to_string(), |line, cause| format!("{line}: {cause}"))
}
