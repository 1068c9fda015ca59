//! Why a call to a peer failed.

use std::time::Duration;

/// Maximum length of a peer's text that the operator passes on, in characters.
pub const TEXT_CHARACTERS_MAX: usize = 512;

/// Why a call failed. After [`PeerError::TimedOut`] and [`PeerError::Broken`] the peer may have executed the
/// call, which can safely be repeated.
#[derive(Debug, thiserror::Error)]
pub enum PeerError {
    #[error("{pod} cannot be reached: {why}")]
    Unreachable { pod: String, why: String },
    /// One side refused the other's certificate, or the certificate is of another peer.
    #[error("{pod} is not trusted: {why}")]
    Untrusted { pod: String, why: String },
    #[error("{pod} did not answer within {} s", within.as_secs())]
    TimedOut { pod: String, within: Duration },
    #[error("{pod} refuses: {why}")]
    Refused { pod: String, why: String },
    /// The connection ended, or the peer speaks another protocol.
    #[error("{pod} gave no usable answer: {why}")]
    Broken { pod: String, why: String },
    /// The operator has no certificate for the call.
    #[error("{0}")]
    NoIdentity(String),
}

/// A peer's text on one line and truncated, for use in the conditions of a network's status.
pub fn printable(text: &str) -> String {
    text.chars()
        .take(TEXT_CHARACTERS_MAX)
        .map(|letter| if letter.is_control() { ' ' } else { letter })
        .collect()
}
