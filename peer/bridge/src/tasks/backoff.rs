//! Backoff for a background task that has failed. The delay grows with each failure, and ends early when the
//! peer or Sorcha's Register Service becomes reachable again.

use std::time::{Duration, Instant};

use tokio::sync::watch;

use crate::bridge::Bridge;

const PAUSE_MIN: Duration = Duration::from_millis(250);
const PAUSE_MAX: Duration = Duration::from_secs(30);
/// An attempt that has lasted so long has worked.
const STABLE_AFTER: Duration = Duration::from_secs(5);

pub(super) struct Backoff {
    pause: Duration,
    attempt_began: Instant,
    recoveries: watch::Receiver<()>,
}

impl Backoff {
    pub(super) fn new(bridge: &Bridge) -> Self {
        Self { pause: PAUSE_MIN, attempt_began: Instant::now(), recoveries: bridge.recoveries.subscribe() }
    }

    /// Waits longer after each failure, but only until the peer or the Register Service answers again.
    pub(super) async fn wait(&mut self) {
        if self.attempt_began.elapsed() > STABLE_AFTER {
            self.reset();
        }
        self.pause = match tokio::time::timeout(self.pause, self.recoveries.changed()).await {
            Ok(_) => PAUSE_MIN,
            Err(_) => (self.pause * 2).min(PAUSE_MAX),
        };
        self.attempt_began = Instant::now();
    }

    pub(super) fn reset(&mut self) {
        self.pause = PAUSE_MIN;
    }
}
