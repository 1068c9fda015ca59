//! The errors of the peer's local API.

use tonic::{Code, Status};

/// Why the peer did not do something.
#[derive(Debug, Clone, thiserror::Error)]
pub(crate) enum PeerError {
    #[error("the bridge's peer does not answer: {0}")]
    Unreachable(String),
    #[error("the peer refused: {0}")]
    Refused(String),
    #[error("another program reads with this bridge's cursor: run one bridge for each peer")]
    SecondBridge,
    #[error("the peer ended the connection")]
    Ended,
}

impl From<Status> for PeerError {
    fn from(status: Status) -> Self {
        let cause = std::error::Error::source(&status);
        let message = cause.map_or_else(|| status.message().to_owned(), sorcha_text::error_chain);
        match status.code() {
            Code::Aborted => Self::SecondBridge,
            Code::Unavailable if cause.is_some() => Self::Unreachable(format!("start it ({message})")),
            Code::Unavailable => Self::Unreachable(message),
            // Only the status of a broken connection has a source.
            _ if cause.is_some() => Self::Ended,
            _ => Self::Refused(message),
        }
    }
}
