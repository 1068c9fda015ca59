//! The monotonic clock for timers and the wall clock for timestamps. The core, the store and the APIs read no
//! other.

use std::time::{Duration, Instant, SystemTime};

use sorcha_peer_core::types::{Now, Time, WallTime};

/// Uptime in seconds after which a machine without a hardware clock has set its time, if it can reach a time
/// server.
const CLOCK_SET_UPTIME_S: f64 = 600.0;

/// Reads both clocks.
#[derive(Debug, Clone, Copy)]
pub struct Clock {
    start: Instant,
}

impl Clock {
    /// Starts the monotonic clock at zero.
    pub fn start() -> Self {
        Self { start: Instant::now() }
    }

    /// The time of both clocks.
    pub fn now(&self) -> Now {
        let us = u64::try_from(self.start.elapsed().as_micros()).unwrap_or(u64::MAX);
        Now { time: Time::from_micros(us), wall: wall_now() }
    }

    /// Converts a time of the core to the system's monotonic clock.
    pub fn instant(&self, time: Time) -> Instant {
        self.start + Duration::from_micros(time.as_micros())
    }
}

/// The system's wall clock; 0 for times before 1970.
pub fn wall_now() -> WallTime {
    let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    WallTime::from_unix_ms(u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
}

/// Whether this machine has run long enough for its clock to be set. Known only on Linux.
pub fn is_stable() -> bool {
    let uptime = std::fs::read_to_string("/proc/uptime").unwrap_or_default();
    uptime
        .split(' ')
        .next()
        .and_then(|seconds| seconds.parse().ok())
        .is_some_and(|up: f64| up >= CLOCK_SET_UPTIME_S)
}
