//! The acknowledgement level of a submission, which says when the caller gets its response.
//!
//! The level `local` is reached when the transaction is durable at this peer. A number is reached when that many holders (other peers that
//! have the transaction on disk) are known.

use std::sync::Arc;
use std::time::Duration;

use sorcha_peer_node::handle::NodeHandle;
use sorcha_settings::HOLDERS_MAX;
use sorcha_text::excerpt;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, TryAcquireError};

use crate::error::ApiError;

/// The longest wait for holders.
pub(crate) const WAIT_MS_MAX: u64 = 3_600_000;
/// Default wait for holders. Guess: longer than a working link takes.
pub(crate) const WAIT_MS_DEFAULT: u64 = 30_000;
/// Requests that wait for holders at a time; more are refused as busy before they are accepted.
pub(crate) const WAITING_MAX: usize = 4_096;

/// When to answer a submission.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct AckLevel {
    /// 0: the level `local`.
    pub(super) holders: u32,
    pub(super) wait: Duration,
}

impl AckLevel {
    /// Without `holders` the level is `local`, or one holder if this peer's storage is not durable. A `wait_ms` of 0 means the default
    /// wait.
    pub(crate) fn new(node: &NodeHandle, holders: Option<u32>, wait_ms: u64) -> Result<Self, ApiError> {
        let holders = match holders {
            None if node.submit_settings().is_durable => 0,
            None => 1,
            Some(0) if !node.submit_settings().is_durable => {
                let message = "with state.durable: false this peer cannot promise 'local': request holders, such as ack=1";
                return Err(ApiError::invalid("ack", message));
            }
            Some(holders) if holders > HOLDERS_MAX => {
                let message = format!("ack {holders} is too many: at most {HOLDERS_MAX} holders are counted");
                return Err(ApiError::invalid("ack", message));
            }
            Some(holders) => holders,
        };
        Ok(Self { holders, wait: parse_wait(wait_ms)? })
    }

    /// Parses `local` or a number above zero.
    pub(crate) fn parse(node: &NodeHandle, ack: Option<&str>, wait_ms: u64) -> Result<Self, ApiError> {
        let holders = match ack {
            None => None,
            Some("local") => Some(0),
            Some(text) => Some(text.parse().ok().filter(|holders| *holders > 0).ok_or_else(|| {
                let shown = excerpt(text);
                ApiError::invalid("ack", format!("ack '{shown}' is not valid: write local, or a number of holders from 1 to {HOLDERS_MAX}"))
            })?),
        };
        Self::new(node, holders, wait_ms)
    }
}

/// Checks the wait for holders that a request names; 0: the default.
pub(crate) fn parse_wait(wait_ms: u64) -> Result<Duration, ApiError> {
    if wait_ms > WAIT_MS_MAX {
        let message = format!(
            "wait {wait_ms} is too long: use at most {WAIT_MS_MAX} ms, and request the holders later"
        );
        return Err(ApiError::invalid("wait", message));
    }
    Ok(Duration::from_millis(if wait_ms == 0 { WAIT_MS_DEFAULT } else { wait_ms }))
}

/// Limits the requests that wait for holders to `WAITING_MAX`.
#[derive(Debug, Clone)]
pub(crate) struct HolderWaits(Arc<Semaphore>);

impl Default for HolderWaits {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(WAITING_MAX)))
    }
}

impl HolderWaits {
    /// The permit for one request; fails at the limit.
    pub(crate) fn try_acquire(&self) -> Result<OwnedSemaphorePermit, TryAcquireError> {
        Arc::clone(&self.0).try_acquire_owned()
    }
}
