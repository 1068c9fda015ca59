//! Errors that end a reconcile early, and when it is tried again.

use std::panic::AssertUnwindSafe;

use futures::FutureExt as _;
use sorcha_operator_kube::{ApiError, ErrorClass};
use sorcha_operator_plan::observed::FailureReason;
use sorcha_operator_services::error_chain;
use sorcha_operator_services::peers::PeerError;

use crate::apply::ApplyError;
use crate::ca::CaError;

/// What ended a reconcile early.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ReconcileError {
    #[error(transparent)]
    Apply(#[from] ApplyError),
    #[error(transparent)]
    Certificates(#[from] CaError),
    #[error(transparent)]
    Peer(#[from] PeerError),
    #[error(transparent)]
    Report(ApiError),
    #[error("the plan is inconsistent, which is a bug of sorcha-operator: {0}")]
    Inconsistent(String),
    #[error("the reconcile panicked, which is a bug of sorcha-operator; standard error says where")]
    Panicked,
}

/// Runs a reconcile, and returns its panic as an error, so that the network is reconciled again later.
pub(super) async fn catch_panic<T>(
    reconcile: impl Future<Output = Result<T, ReconcileError>>,
) -> Result<T, ReconcileError> {
    AssertUnwindSafe(reconcile).catch_unwind().await.unwrap_or(Err(ReconcileError::Panicked))
}

impl ReconcileError {
    /// The error class, which decides how the reconcile is retried.
    pub(crate) fn class(&self) -> ErrorClass {
        match self {
            Self::Apply(error) => error.class(),
            Self::Certificates(error) => error.class(),
            Self::Report(error) => error.class(),
            Self::Peer(_) => ErrorClass::Unavailable,
            Self::Inconsistent(_) | Self::Panicked => ErrorClass::Refused,
        }
    }

    pub(super) fn to_failure(&self) -> FailureReason {
        let reason = match self {
            Self::Apply(ApplyError::Api(ApiError::Answered { reason, .. }))
            | Self::Certificates(CaError::Api(ApiError::Answered { reason, .. })) => reason.as_str(),
            _ => "Failed",
        };
        FailureReason { reason: reason.to_owned(), message: error_chain(self) }
    }

    pub(crate) fn stage(&self) -> &'static str {
        match self {
            Self::Apply(_) => "apply",
            Self::Certificates(_) => "certificates",
            Self::Peer(_) => "peer",
            Self::Report(_) => "report",
            Self::Inconsistent(_) | Self::Panicked => "check",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_panic_ends_a_reconcile_with_an_error() {
        let result = catch_panic::<()>(async { panic!("a bug") }).await;
        assert!(matches!(result, Err(ReconcileError::Panicked)), "{result:?}");
    }
}
