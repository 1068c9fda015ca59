//! Runs test programs side by side: one for each processor, and more while processors are idle, because many
//! wait more than they work.

use std::sync::mpsc::{RecvTimeoutError, sync_channel};
use std::time::{Duration, Instant};

use anyhow::Result;

/// The limit for each processor. Guess: enough to keep it busy, and few enough to meet deadlines when all of
/// them start to work at once.
const JOBS_PER_PROCESSOR_MAX: usize = 3;
/// Idle time is measured over this long. Guess: a program that has just started is at work by then.
const MEASURE_INTERVAL: Duration = Duration::from_secs(2);
/// Another job starts if this share of one processor was idle.
const IDLE_PROCESSORS_MIN: f64 = 0.4;
/// The unit of /proc/stat, `USER_HZ`, on all common architectures (proc(5)).
pub(super) const TICKS_PER_SECOND: f64 = 100.0;

pub(super) fn processors() -> usize {
    std::thread::available_parallelism().map_or(2, usize::from)
}

/// The idle time of all processors since boot, in seconds, with the time of processes that yield to others
/// (`nice`). Always 0 on other systems than Linux.
pub(super) fn read_idle_seconds() -> f64 {
    let stat = std::fs::read_to_string("/proc/stat").unwrap_or_default();
    // The line is `cpu user nice system idle iowait ...`.
    let ticks: f64 =
        [2, 4, 5].iter().filter_map(|at| stat.split_whitespace().nth(*at)?.parse::<f64>().ok()).sum();
    ticks / TICKS_PER_SECOND
}

/// Starts `work` for each job in order, and passes each result to `report`. After an error no further job
/// starts.
pub(super) fn run<J: Send, R: Send>(
    jobs: Vec<J>,
    idle_seconds: impl Fn() -> f64,
    work: impl Fn(J) -> Result<R> + Sync,
    mut report: impl FnMut(R),
) -> Result<()> {
    let (sender, results) = sync_channel(jobs.len());
    let mut waiting = jobs.into_iter();
    let mut running = 0;
    let mut measured = (Instant::now(), idle_seconds());
    std::thread::scope(|scope| {
        while running > 0 || waiting.len() > 0 {
            let mut wanted = processors();
            if measured.0.elapsed() >= MEASURE_INTERVAL {
                let idle = (idle_seconds() - measured.1) / measured.0.elapsed().as_secs_f64();
                if idle >= IDLE_PROCESSORS_MIN {
                    wanted = (running + 1).clamp(wanted, JOBS_PER_PROCESSOR_MAX * processors());
                }
                measured = (Instant::now(), idle_seconds());
            }
            for job in waiting.by_ref().take(wanted.saturating_sub(running)) {
                let sender = sender.clone();
                let work = &work;
                scope.spawn(move || sender.send(work(job)).is_ok());
                running += 1;
            }
            match results.recv_timeout(MEASURE_INTERVAL) {
                Ok(result) => {
                    running -= 1;
                    report(result?);
                }
                Err(RecvTimeoutError::Timeout | RecvTimeoutError::Disconnected) => {}
            }
        }
        Ok(())
    })
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;

    /// Runs one job more than there are processors. Each ends when all run at once, or after `patience`.
    /// Returns the most that ran at once.
    fn count_concurrent(idle_seconds: impl Fn() -> f64, patience: Duration) -> usize {
        let jobs = processors() + 1;
        let running = AtomicUsize::new(0);
        let peak = AtomicUsize::new(0);
        let deadline = Instant::now() + patience;
        let work = |()| {
            peak.fetch_max(running.fetch_add(1, Ordering::SeqCst) + 1, Ordering::SeqCst);
            while peak.load(Ordering::SeqCst) < jobs && Instant::now() < deadline {
                std::thread::sleep(Duration::from_millis(10));
            }
            Ok(running.fetch_sub(1, Ordering::SeqCst))
        };
        let mut reported = 0;
        run(vec![(); jobs], idle_seconds, work, |_| reported += 1).unwrap();
        assert_eq!(reported, jobs);
        peak.into_inner()
    }

    #[test]
    fn more_jobs_than_processors_run_only_while_a_processor_is_idle() {
        let start = Instant::now();
        assert_eq!(
            count_concurrent(|| start.elapsed().as_secs_f64(), 60 * MEASURE_INTERVAL),
            processors() + 1
        );
        assert!(count_concurrent(|| 0.0, 2 * MEASURE_INTERVAL) <= processors());
    }
}
