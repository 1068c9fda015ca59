//! Retries the reads that fail with a disk error while the store starts, because the fault may be temporary.
//! A running store does not block for retries: it postpones its repair instead.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::error::{StoreError, is_unreadable};

/// The pause between two attempts doubles up to this (guess: a short fault delays a start little, and a
/// failing disk gets a rest).
const PAUSE_MAX: Duration = Duration::from_secs(1);
const FIRST_PAUSE: Duration = Duration::from_millis(1);

#[derive(Default)]
pub(crate) struct ReadRetries {
    /// For how long a failing read is retried. Becomes zero once one read has failed for that long, so that
    /// many bad sectors delay a start only once.
    patience: Mutex<Duration>,
}

impl ReadRetries {
    pub(crate) fn set_patience(&self, patience: Duration) {
        *self.patience.lock() = patience;
    }

    /// Calls `read`, and retries it with backoff while the disk reports an unreadable sector. Other errors
    /// are returned immediately. The patience is zero unless the store is being opened, so a running store
    /// makes only one attempt.
    pub(crate) fn run<T>(&self, read: impl Fn() -> Result<T, StoreError>) -> Result<T, StoreError> {
        let began = Instant::now();
        let patience = *self.patience.lock();
        let mut pause = FIRST_PAUSE;
        loop {
            let result = read();
            let Err(failed @ StoreError::Io { error, .. }) = &result else { return result };
            if !is_unreadable(error) {
                return result;
            }
            if began.elapsed() >= patience {
                self.set_patience(Duration::ZERO);
                return result;
            }
            if pause == FIRST_PAUSE {
                tracing::warn!("{failed}: trying again for {} s", patience.as_secs());
            }
            std::thread::sleep(pause);
            pause = PAUSE_MAX.min(pause * 2);
        }
    }
}
