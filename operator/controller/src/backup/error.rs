//! Errors of the backup's part of a reconcile, and which of them belong in the status.

use sorcha_operator_kube::ErrorClass;

use crate::apply::ApplyError;
use crate::ca::CaError;

/// Why a part of the backup's plan was not executed.
#[derive(Debug, thiserror::Error)]
pub(super) enum BackupError {
    #[error(transparent)]
    Apply(#[from] ApplyError),
    #[error(transparent)]
    Certificate(#[from] CaError),
    #[error("{kind} {name} belongs to {owner}: delete or rename it")]
    Foreign { kind: &'static str, name: String, owner: String },
}

impl BackupError {
    /// The message for the status; `None` for an error that may pass by itself.
    pub(super) fn to_refusal(&self) -> Option<String> {
        let class = match self {
            Self::Apply(error) => error.class(),
            Self::Certificate(error) => error.class(),
            Self::Foreign { .. } => ErrorClass::Refused,
        };
        let is_denied = matches!(self, Self::Apply(ApplyError::Api(error)) if error.code() == Some(403));
        let advice =
            if is_denied { ". Give the operator that right, as the chart of its version does" } else { "" };
        (class == ErrorClass::Refused).then(|| format!("{self}{advice}"))
    }
}
