//! The error for invalid bytes from another peer.

use std::fmt::Display;

/// A frame, envelope or record that cannot be decoded; none of it is used. The text names the field, its
/// value and the bound.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct FrameError(pub(crate) String);

impl FrameError {
    /// A field with an invalid value, and the rule that it breaks.
    pub(crate) fn invalid(field: &str, actual: impl Display, rule: &str) -> Self {
        Self(format!("{field} is '{actual}': {rule}"))
    }

    pub(crate) fn missing(field: &str) -> Self {
        Self(format!("{field} is missing"))
    }
}
