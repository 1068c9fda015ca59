//! Why a request to a peer has failed, and what that means for the next attempt.

use std::time::Duration;

use serde::Deserialize;
use sorcha_cli::Failure;

/// The statuses after which a later attempt may succeed.
const TEMPORARY: [u16; 7] = [408, 421, 429, 502, 503, 504, 507];

/// The body of an error response (RFC 9457).
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct PeerProblem {
    pub(super) detail: String,
    pub(super) field: String,
    /// With status 421: the address of the peer that serves the cursor.
    pub(super) peer: String,
    /// With status 421: the cursor has live workers at that peer.
    pub(super) in_use: bool,
}

/// A failed attempt at a request.
#[derive(Debug, Clone, thiserror::Error)]
pub(crate) enum RequestError {
    /// The connection has failed, or the answer cannot be read.
    #[error("{0}")]
    Unreachable(String),
    /// The peer has been silent for too long.
    #[error("{0}")]
    TimedOut(String),
    /// The TLS handshake has failed.
    #[error("{0}")]
    Untrusted(String),
    #[error("{}", .problem.detail)]
    Answered { status: u16, problem: PeerProblem, retry_after: Duration },
}

impl RequestError {
    pub(crate) fn status(&self) -> Option<u16> {
        match self {
            Self::Answered { status, .. } => Some(*status),
            Self::Unreachable(_) | Self::TimedOut(_) | Self::Untrusted(_) => None,
        }
    }

    /// Whether the peer has answered with an error that is not temporary.
    pub(crate) fn is_refusal(&self) -> bool {
        self.status().is_some_and(|status| !TEMPORARY.contains(&status))
    }

    /// Whether other workers use the cursor with other registers. They may be about to stop.
    pub(crate) fn is_filter_conflict(&self) -> bool {
        matches!(self, Self::Answered { status: 409, problem, .. } if problem.field == "cursor")
    }

    /// The query parameter that the peer is too old for. The peer names it only in its message.
    fn unknown_parameter(&self) -> Option<&str> {
        let Self::Answered { status: 400, problem, .. } = self else { return None };
        Some(problem.detail.strip_prefix("parameter '")?.split_once("' is not known")?.0)
    }

    /// Whether the cause may be this peer's certificate, tokens, memberships or version, so that another peer
    /// may serve the worker.
    pub(super) fn may_depend_on_peer(&self) -> bool {
        match self {
            Self::Untrusted(_) | Self::Answered { status: 401 | 403 | 404 | 409, .. } => true,
            _ => self.unknown_parameter().is_some(),
        }
    }

    /// The result of a command that ends with this error.
    pub(crate) fn into_failure(self) -> Failure {
        if let Some(parameter) = self.unknown_parameter() {
            return Failure::Refused(format!(
                "the peer is too old for the parameter '{parameter}': upgrade it to 0.4.0 first"
            ));
        }
        match self {
            Self::Answered { problem, .. } => Failure::Refused(problem.detail),
            Self::Unreachable(message) | Self::Untrusted(message) => Failure::Unreachable(message),
            Self::TimedOut(message) => Failure::TimedOut(message),
        }
    }
}
