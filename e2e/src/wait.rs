//! Waiting with a deadline.

use std::time::{Duration, Instant};

/// Bounds of the pause between two probes. It grows with the wait, because long waits of many tests would keep the API servers busy.
const PAUSE_MIN: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_millis(100);

/// Polls `probe` until it returns a value or `limit` passes. The timeout error starts with `description`.
pub fn until<T>(
    description: &str,
    limit: Duration,
    mut probe: impl FnMut() -> Option<T>,
) -> anyhow::Result<T> {
    let start = Instant::now();
    loop {
        if let Some(found) = probe() {
            return Ok(found);
        }
        anyhow::ensure!(start.elapsed() < limit, "{description}: not within {} s", limit.as_secs_f32());
        std::thread::sleep((start.elapsed() / 20).clamp(PAUSE_MIN, PAUSE_MAX));
    }
}
