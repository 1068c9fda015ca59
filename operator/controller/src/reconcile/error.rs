//! Errors that end a reconcile early, and when it is tried again.

use sorcha_operator_kube::{ApiError, ErrorClass};
use sorcha_operator_services::peers::PeerError;

use crate::apply::ApplyError;
use crate::ca::CaError;

/// What ended a reconcile early.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ReconcileError {
    /// Objects were not read or applied.
    #[error(transparent)]
    Apply(#[from] ApplyError),
    /// Certificates were not read or issued.
    #[error(transparent)]
    Certificates(#[from] CaError),
    /// A peer did not answer, or refused.
    #[error(transparent)]
    Peer(#[from] PeerError),
    /// The status was not written.
    #[error(transparent)]
    Report(ApiError),
    /// The plan is inconsistent, which is a bug.
    #[error("the plan is inconsistent, which is a bug of sorcha-operator: {0}")]
    Inconsistent(String),
}

impl ReconcileError {
    /// The error class, which decides how the reconcile is retried.
    pub(crate) fn class(&self) -> ErrorClass {
        match self {
            Self::Apply(error) => error.class(),
            Self::Certificates(error) => error.class(),
            Self::Report(error) => error.class(),
            Self::Peer(_) => ErrorClass::Unavailable,
            Self::Inconsistent(_) => ErrorClass::Refused,
        }
    }

    /// The stage that failed, for metrics.
    pub(crate) fn stage(&self) -> &'static str {
        match self {
            Self::Apply(_) => "apply",
            Self::Certificates(_) => "certificates",
            Self::Peer(_) => "peer",
            Self::Report(_) => "report",
            Self::Inconsistent(_) => "check",
        }
    }
}
