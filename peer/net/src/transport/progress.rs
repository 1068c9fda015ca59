//! Timeouts that count only silence, so that nothing fails on a slow line while bytes arrive.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, timeout_at};

/// When bytes last arrived, on one connection or on any of several.
#[derive(Debug)]
pub(crate) struct Progress {
    last: Mutex<Instant>,
    parent: Option<Arc<Progress>>,
}

impl Progress {
    pub(crate) fn new() -> Arc<Self> {
        Arc::new(Self { last: Mutex::new(Instant::now()), parent: None })
    }

    /// The progress of one part, which also counts as progress of the whole.
    pub(crate) fn child(self: &Arc<Self>) -> Arc<Self> {
        Arc::new(Self { last: Mutex::new(Instant::now()), parent: Some(Arc::clone(self)) })
    }

    pub(crate) fn record(&self) {
        *self.last.lock() = Instant::now();
        if let Some(parent) = &self.parent {
            parent.record();
        }
    }

    /// Runs `work`. Returns `None` once no bytes have arrived for `silence_max` while it ran.
    pub(crate) async fn watch<T>(&self, silence_max: Duration, work: impl Future<Output = T>) -> Option<T> {
        let mut work = pin!(work);
        let mut deadline = Instant::now() + silence_max;
        loop {
            if let Ok(result) = timeout_at(deadline, &mut work).await {
                return Some(result);
            }
            deadline = *self.last.lock() + silence_max;
            if deadline <= Instant::now() {
                return None;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_timeout_counts_from_the_last_bytes_of_any_part() {
        let whole = Progress::new();
        let start = Instant::now();
        let work = async {
            for seconds in [3, 3, 3, 60] {
                tokio::time::sleep(Duration::from_secs(seconds)).await;
                whole.child().record();
            }
        };
        assert_eq!(whole.watch(Duration::from_secs(4), work).await, None);
        assert_eq!(start.elapsed().as_secs(), 13);
    }
}
