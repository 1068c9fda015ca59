//! Writes log lines on a thread of their own.
//!
//! Lines are lost when the thread cannot keep up or write, because neither a blocked pipe nor a full disk may
//! stop the peer. `tracing-appender` does not count the lines that the output refuses, and cannot flush
//! without ending.

use std::io::Write;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::Duration;

/// Lines in the queue; further ones are counted and lost (guess: a second of a very busy peer).
const QUEUE_MAX: usize = 4_096;

enum Job {
    Line(Vec<u8>),
    /// Confirms that everything before it is written.
    Flush(SyncSender<()>),
}

/// Queues lines without ever blocking.
pub(super) struct LineQueue {
    jobs: SyncSender<Job>,
    lost: Arc<AtomicU64>,
}

impl LineQueue {
    pub(super) fn start(output: impl Write + Send + 'static) -> std::io::Result<Self> {
        let (jobs, queue) = sync_channel(QUEUE_MAX);
        let lost = Arc::new(AtomicU64::new(0));
        let lines = Self { jobs, lost: Arc::clone(&lost) };
        std::thread::Builder::new()
            .name("log".to_owned())
            .spawn(move || write_lines(&queue, &lost, output))?;
        Ok(lines)
    }

    /// Waits until all queued lines are written, at most for `timeout`.
    pub(super) fn flush_within(&self, timeout: Duration) {
        let (done, written) = sync_channel(1);
        // A full queue means that the output accepts nothing.
        if self.jobs.try_send(Job::Flush(done)).is_ok() {
            let _late = written.recv_timeout(timeout);
        }
    }
}

fn write_lines(queue: &Receiver<Job>, lost: &AtomicU64, mut output: impl Write) {
    while let Ok(job) = queue.recv() {
        match job {
            Job::Line(line) => {
                if output.write_all(&line).and_then(|()| output.flush()).is_err() {
                    lost.fetch_add(1, Ordering::Relaxed);
                    continue;
                }
            }
            Job::Flush(done) => drop(done.try_send(())),
        }
        let lines = lost.swap(0, Ordering::Relaxed);
        if lines > 0 {
            // This goes through the queue like any other event, and gets the same format.
            tracing::warn!(lines, "lines of this log were lost: its output was full or too slow");
        }
    }
}

impl Write for &LineQueue {
    fn write(&mut self, line: &[u8]) -> std::io::Result<usize> {
        if self.jobs.try_send(Job::Line(line.to_vec())).is_err() {
            self.lost.fetch_add(1, Ordering::Relaxed);
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use sorcha_stopwatch::Stopwatch;

    use super::*;

    /// An output that blocks or fails on demand.
    #[derive(Clone, Default)]
    struct Output {
        written: Arc<Mutex<Vec<u8>>>,
        blocked: Arc<Mutex<()>>,
        fails: bool,
    }

    impl Write for Output {
        fn write(&mut self, line: &[u8]) -> std::io::Result<usize> {
            drop(self.blocked.lock());
            if self.fails {
                return Err(std::io::ErrorKind::StorageFull.into());
            }
            self.written.lock().expect("no panic").extend_from_slice(line);
            Ok(line.len())
        }

        fn flush(&mut self) -> std::io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn a_blocked_output_does_not_block_the_caller() {
        let output = Output::default();
        let blocked = output.blocked.lock().expect("free");
        let lines = LineQueue::start(output.clone()).expect("a thread");
        let started = Stopwatch::start();
        for _ in 0..QUEUE_MAX + 100 {
            (&lines).write_all(b"line\n").expect("taken or lost");
        }
        lines.flush_within(Duration::from_millis(10));
        assert!(started.elapsed_without_load() < Duration::from_secs(5));
        // The thread may have taken one.
        assert!((99..=100).contains(&lines.lost.load(Ordering::Relaxed)));
        drop(blocked);
        while output.written.lock().expect("no panic").len() < QUEUE_MAX * 5 {
            assert!(started.elapsed_without_load() < Duration::from_secs(20));
            std::thread::sleep(Duration::from_millis(1));
        }
    }

    #[test]
    fn a_full_disk_loses_lines_only() {
        let lines = LineQueue::start(Output { fails: true, ..Output::default() }).expect("a thread");
        (&lines).write_all(b"one\n").expect("taken");
        lines.flush_within(Duration::from_secs(20));
        (&lines).write_all(b"two\n").expect("taken");
    }

    #[test]
    fn all_lines_are_written_before_the_end() {
        let output = Output::default();
        let lines = LineQueue::start(output.clone()).expect("a thread");
        for _ in 0..100 {
            (&lines).write_all(b"line\n").expect("taken");
        }
        lines.flush_within(Duration::from_secs(20));
        assert_eq!(output.written.lock().expect("no panic").len(), 500);
    }
}
