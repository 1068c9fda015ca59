//! Lets a stream or a bulk request wait for a busy peer, for a limited time.

use std::time::Duration;

use crate::error::{ApiError, ErrorKind};

/// The pauses of one caller since the peer last accepted something from it.
#[derive(Debug, Default)]
pub(crate) struct BusyWait {
    paused: Duration,
}

impl BusyWait {
    /// Pauses for as long as a busy peer advises. Returns any other refusal, and also a busy peer's once the
    /// pauses add up to `max`.
    pub(crate) async fn pause(&mut self, refusal: ApiError, max: Duration) -> Result<(), ApiError> {
        match refusal.retry_after {
            Some(pause) if refusal.kind == ErrorKind::Busy && self.paused < max => {
                self.paused += pause;
                tokio::time::sleep(pause).await;
                Ok(())
            }
            _ => Err(refusal),
        }
    }
}
