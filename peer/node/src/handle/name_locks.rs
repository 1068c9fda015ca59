//! Async locks by name: work on one name runs one at a time, and work on different names concurrently. They
//! serialise the changes of each private register.

use std::collections::BTreeSet;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};

/// Callers that hold a lock or wait for a name; further ones wait for a permit first. Enough to fill the
/// store's group commits, and below the number of register changes (declarations) that the core takes at a
/// time.
const CALLERS_MAX: usize = 512;

#[derive(Debug)]
pub(crate) struct NameLocks {
    callers: Arc<Semaphore>,
    locked: Mutex<BTreeSet<String>>,
    released: Notify,
}

/// Releases its name when it is dropped.
#[derive(Debug)]
pub(crate) struct NameGuard {
    locks: Arc<NameLocks>,
    name: String,
    _permit: OwnedSemaphorePermit,
}

impl Default for NameLocks {
    fn default() -> Self {
        Self {
            callers: Arc::new(Semaphore::new(CALLERS_MAX)),
            locked: Mutex::default(),
            released: Notify::new(),
        }
    }
}

impl NameLocks {
    /// Waits until the name is free, and locks it.
    pub(crate) async fn lock(self: &Arc<Self>, name: &str) -> NameGuard {
        let permit = Arc::clone(&self.callers).acquire_owned().await.expect("the semaphore is never closed");
        loop {
            // Created before the attempt, so that no release is missed.
            let released = self.released.notified();
            if self.locked.lock().insert(name.to_owned()) {
                return NameGuard { locks: Arc::clone(self), name: name.to_owned(), _permit: permit };
            }
            released.await;
        }
    }
}

impl Drop for NameGuard {
    fn drop(&mut self) {
        self.locks.locked.lock().remove(&self.name);
        self.locks.released.notify_waiters();
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn only_the_same_name_waits() {
        let locks = Arc::<NameLocks>::default();
        let first = locks.lock("orders").await;
        assert!(locks.lock("invoices").now_or_never().is_some());
        let mut second = Box::pin(locks.lock("orders"));
        assert!(second.as_mut().now_or_never().is_none());
        drop(first);
        assert!(second.now_or_never().is_some());
    }
}
