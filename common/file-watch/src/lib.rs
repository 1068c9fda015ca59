//! Notices that the content of files has changed, by reading them at an interval.
//!
//! That costs little for a few KiB. Unlike inotify and the times of a file, it also works on network file
//! systems, with editors that replace a file, and with the kubelet, which swaps a link above it.

use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep_until};

/// The usual time between the two reads of a change. Guess: a program writes a small file much faster.
const SETTLE_TIME: Duration = Duration::from_millis(50);

/// Reports each new content once. A change counts when a second read agrees, because the first read may have
/// met a half-written file, or files of two versions.
pub struct FileWatcher<T> {
    read: Arc<dyn Fn() -> T + Send + Sync>,
    interval: Duration,
    settle_time: Duration,
    next_read: Instant,
    reading: Option<JoinHandle<T>>,
    reported: Option<T>,
    /// A new content that has been read only once.
    unconfirmed: Option<T>,
}

impl<T: Clone + PartialEq + Send + 'static> FileWatcher<T> {
    /// `read` runs on a blocking thread. It should return its errors as a part of `T`, so that each error is
    /// reported once too.
    pub fn new(interval: Duration, read: impl Fn() -> T + Send + Sync + 'static) -> Self {
        let read = Arc::new(read);
        let next_read = Instant::now();
        Self {
            read,
            interval,
            settle_time: SETTLE_TIME,
            next_read,
            reading: None,
            reported: None,
            unconfirmed: None,
        }
    }

    /// Reports only what differs from the content that the caller already uses.
    #[must_use]
    pub fn starting_from(self, content: T) -> Self {
        Self { reported: Some(content), ..self }
    }

    /// Sets the time between the two reads of a change.
    #[must_use]
    pub fn with_settle_time(self, settle_time: Duration) -> Self {
        Self { settle_time, ..self }
    }

    /// Waits for new content. Without [`Self::starting_from`], the first call returns the present content at
    /// once. A cancelled call neither loses nor delays a change.
    pub async fn next_change(&mut self) -> T {
        loop {
            sleep_until(self.next_read).await;
            let read = Arc::clone(&self.read);
            let result =
                self.reading.get_or_insert_with(|| tokio::task::spawn_blocking(move || read())).await;
            self.reading = None;
            self.next_read = Instant::now() + self.interval;
            let previous = self.unconfirmed.take();
            // A read fails only if it panics, or while the runtime shuts down.
            let Some(content) = result.ok().filter(|it| self.reported.as_ref() != Some(it)) else { continue };
            if self.reported.is_none() || previous.as_ref() == Some(&content) {
                return self.reported.insert(content).clone();
            }
            self.unconfirmed = Some(content);
            self.next_read = Instant::now() + self.settle_time;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use tokio::time::timeout;

    use super::*;

    const INTERVAL: Duration = Duration::from_secs(1);

    /// Watches a file whose reads return these contents, and from then on the last of them.
    fn watch(reads: &'static [&str]) -> FileWatcher<&'static str> {
        let count = AtomicUsize::new(0);
        FileWatcher::new(INTERVAL, move || reads[count.fetch_add(1, Ordering::Relaxed).min(reads.len() - 1)])
    }

    #[tokio::test(start_paused = true)]
    async fn each_content_is_reported_once_and_a_half_written_one_never() {
        let mut watcher = watch(&["old", "", "old", "", "ne", "new", "new", "new", "old"]);
        let mut reported = Vec::new();
        while let Ok(content) = timeout(10 * INTERVAL, watcher.next_change()).await {
            reported.push(content);
        }
        assert_eq!(reported, ["old", "new", "old"]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_caller_that_is_interrupted_more_often_than_the_interval_gets_a_change_in_time() {
        let mut watcher = watch(&["old", "new"]).starting_from("old");
        let start = Instant::now();
        while timeout(INTERVAL / 100, watcher.next_change()).await != Ok("new") {
            assert!(start.elapsed() < INTERVAL + 2 * SETTLE_TIME);
        }
    }
}
