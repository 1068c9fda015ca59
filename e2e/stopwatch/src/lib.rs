//! A clock for tests that bound elapsed time and cannot use a paused one, because real sockets, disks or
//! processes take part.
//!
//! It runs at the rate at which a thread gets a processor: in real time on an idle machine, at a quarter of
//! it while four threads compete for each processor, and not while this process is suspended. A bound on it
//! fails for slow code, but not for a busy machine. With `SORCHA_MEASURE` set it is real time.

use std::io::Read as _;
use std::sync::Once;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// How often the load is sampled. Guess: well below the shortest bound of a test, 250 ms.
const TICK: Duration = Duration::from_millis(10);
/// Real time that one tick counts at most; the rest the process has not been running.
const TICK_MAX: Duration = Duration::from_millis(20);
/// The clock never runs slower than this, so that a bound can fail on every machine. Guess.
const SLOWDOWN_MAX: f64 = 10.0;

/// The clock's reading.
static UNLOADED_NANOS: AtomicU64 = AtomicU64::new(0);

/// Measures the time since its start, with and without what the machine's load has cost.
#[derive(Debug, Clone, Copy)]
pub struct Stopwatch {
    real: Instant,
    unloaded: Duration,
}

impl Stopwatch {
    /// Starts a stopwatch. The first call starts the thread that samples the load.
    pub fn start() -> Self {
        static SAMPLER: Once = Once::new();
        SAMPLER.call_once(|| drop(std::thread::spawn(sample_load)));
        Self { real: Instant::now(), unloaded: read_clock() }
    }

    /// Real time, for figures and for lower bounds.
    pub fn elapsed(&self) -> Duration {
        self.real.elapsed()
    }

    /// The time that an idle machine would have taken at least, for upper bounds.
    pub fn elapsed_without_load(&self) -> Duration {
        if std::env::var_os("SORCHA_MEASURE").is_some() {
            return self.elapsed();
        }
        read_clock().saturating_sub(self.unloaded).min(self.elapsed())
    }
}

fn read_clock() -> Duration {
    Duration::from_nanos(UNLOADED_NANOS.load(Ordering::Relaxed))
}

fn sample_load() {
    let processors = std::thread::available_parallelism().map_or(1, usize::from);
    let mut last = Instant::now();
    let mut stat = String::new();
    loop {
        std::thread::sleep(TICK);
        stat.clear();
        // Systems without this file count as idle.
        let _missing = std::fs::File::open("/proc/stat").and_then(|mut file| file.read_to_string(&mut stat));
        let before = std::mem::replace(&mut last, Instant::now());
        let counted = without_load(last.duration_since(before), &stat, processors);
        UNLOADED_NANOS.fetch_add(counted.as_nanos() as u64, Ordering::Relaxed);
    }
}

/// What counts of a tick, by the threads that run or wait for a disk according to `/proc/stat` (proc(5)).
fn without_load(tick: Duration, stat: &str, processors: usize) -> Duration {
    let count = |line: &str| {
        let number = line.strip_prefix("procs_running ").or_else(|| line.strip_prefix("procs_blocked "))?;
        number.parse::<usize>().ok()
    };
    // The sampling thread is one of them.
    let threads = stat.lines().filter_map(count).sum::<usize>().saturating_sub(1);
    tick.min(TICK_MAX).div_f64((threads as f64 / processors as f64).clamp(1.0, SLOWDOWN_MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tick_counts_in_full_until_threads_outnumber_processors() {
        let millis = |running: u32, blocked: u32, tick: u64| {
            let stat =
                format!("cpu  1 2 3\nprocesses 99\nprocs_running {running}\nprocs_blocked {blocked}\n");
            (without_load(Duration::from_millis(tick), &stat, 2).as_secs_f64() * 1e3).round() as u64
        };
        assert_eq!([millis(1, 0, 10), millis(3, 0, 10), millis(5, 0, 10), millis(7, 4, 10)], [10, 10, 5, 2]);
        assert_eq!(millis(1_000, 0, 10), 1, "it never stands still");
        assert_eq!(millis(1, 0, 5_000), 20, "the process was suspended");
        assert_eq!(without_load(TICK, "", 2), TICK);
    }

    #[test]
    fn waiting_exceeds_a_bound_on_any_machine() {
        let stopwatch = Stopwatch::start();
        while stopwatch.elapsed_without_load() < 5 * TICK {
            assert!(stopwatch.elapsed() < Duration::from_secs(60), "the clock stands still");
            std::thread::sleep(TICK);
        }
        assert!(stopwatch.elapsed() >= 5 * TICK);
    }
}
