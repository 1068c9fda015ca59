//! The time of day, which tests replace so that retentions and delays pass without waiting.

use std::sync::Arc;
use std::time::Duration;

/// A source of the time of day. The default is the machine's clock.
#[derive(Clone)]
pub(crate) struct Clock(Arc<dyn Fn() -> u64 + Send + Sync>);

impl Clock {
    /// A clock that calls `now_unix_ms` for the time.
    pub(crate) fn new(now_unix_ms: impl Fn() -> u64 + Send + Sync + 'static) -> Self {
        Self(Arc::new(now_unix_ms))
    }

    /// The present time.
    pub(crate) fn now_unix_ms(&self) -> u64 {
        (self.0)()
    }

    /// How long ago a time was; zero if it is in the future.
    pub(crate) fn since(&self, unix_ms: u64) -> Duration {
        Duration::from_millis(self.now_unix_ms().saturating_sub(unix_ms))
    }

    /// Sets the time of a past event to 0, for unknown, if it is in the future. The clock was set back, so it
    /// says nothing about an age.
    pub(crate) fn forget_if_future(&self, unix_ms: &mut u64) {
        if *unix_ms > self.now_unix_ms() {
            *unix_ms = 0;
        }
    }

    /// Whether a time is less than `span` away. A pause that uses this also ends if the clock is set far
    /// back.
    pub(crate) fn is_near(&self, unix_ms: u64, span: Duration) -> bool {
        Duration::from_millis(self.now_unix_ms().abs_diff(unix_ms)) < span
    }
}

impl Default for Clock {
    fn default() -> Self {
        Self::new(sorcha_cli::text::now_unix_ms)
    }
}
