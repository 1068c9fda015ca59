//! Waiting with a deadline.

use std::time::{Duration, Instant};

/// Bounds of the pause between two probes. It grows with the wait, because long waits of many tests would
/// keep the API servers busy.
const PAUSE_MIN: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_millis(100);
/// A slow probe, such as one that starts a program, is followed by twice its duration up to this, and up to a
/// tenth of the wait so far. Otherwise it takes the processor from what it waits for.
const SLOW_PROBE_PAUSE_MAX: Duration = Duration::from_millis(500);

/// Polls `probe` until it returns a value or `limit` passes. The timeout error starts with `description`.
pub fn until<T>(
    description: &str,
    limit: Duration,
    mut probe: impl FnMut() -> Option<T>,
) -> anyhow::Result<T> {
    let start = Instant::now();
    loop {
        let probed_at = Instant::now();
        if let Some(found) = probe() {
            return Ok(found);
        }
        // Only a probe that began after the deadline counts: this thread may have stalled since an earlier
        // one read its answer.
        let waited = probed_at.duration_since(start);
        anyhow::ensure!(waited < limit, "{description}: not within {} s", limit.as_secs_f32());
        let after_slow_probe = (2 * probed_at.elapsed()).min(start.elapsed() / 10).min(SLOW_PROBE_PAUSE_MAX);
        std::thread::sleep((start.elapsed() / 20).clamp(PAUSE_MIN, PAUSE_MAX).max(after_slow_probe));
    }
}

/// Repeats `ask` until its answer is as wanted, and returns that. The error shows the last answer.
pub fn for_answer<T: std::fmt::Display>(
    what: &str,
    limit: Duration,
    ask: impl Fn() -> anyhow::Result<T>,
    is_wanted: impl Fn(&T) -> bool,
) -> anyhow::Result<T> {
    let mut last = String::new();
    let found = until(&format!("{what} is as wanted"), limit, || {
        let answer = ask();
        last = answer.as_ref().map_or_else(ToString::to_string, ToString::to_string);
        answer.ok().filter(&is_wanted)
    });
    anyhow::Context::with_context(found, || format!("last answer: {last}"))
}
