//! Repeats a step on another thread while a measurement runs.

use std::sync::mpsc::{RecvTimeoutError, sync_channel};
use std::time::Duration;

use anyhow::Result;

/// Runs `work`, and repeats `step` until it is done. Each step returns the pause before the next.
pub(crate) fn repeat_during<T>(
    work: impl FnOnce() -> Result<T>,
    mut step: impl FnMut() -> Result<Duration> + Send,
) -> Result<T> {
    std::thread::scope(|scope| {
        let (running, stopped) = sync_channel::<()>(0);
        let steps = scope.spawn(move || {
            while stopped.recv_timeout(step()?) == Err(RecvTimeoutError::Timeout) {}
            anyhow::Ok(())
        });
        let result = work()?;
        drop(running);
        steps.join().expect("no step panics")?;
        Ok(result)
    })
}
