//! Why a smoke test fails.

use std::time::Duration;

#[derive(Debug, thiserror::Error)]
pub(super) enum SmokeError {
    #[error("{what} in the namespace {namespace} fails: {why}")]
    Api { what: &'static str, namespace: String, why: String },
    #[error("{namespace} has a network {name} that no smoke test made: choose another name with --name")]
    Taken { namespace: String, name: String },
    /// The deadline has passed. `seen` is the last observed state.
    #[error("not within {} s: {what}{seen}", .deadline.as_secs())]
    Late { what: String, seen: String, deadline: Duration },
    /// A peer gave a wrong response.
    #[error("the peer {peer} {says}")]
    Peer { peer: String, says: String },
    /// A peer did not respond; the call is retried.
    #[error("the peer {peer} {says}")]
    Unreached { peer: String, says: String },
    #[error("stopped by a signal")]
    Stopped,
}
