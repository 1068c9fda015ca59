//! The resources that the process uses, under the names of other Prometheus clients. Read from /proc;
//! elsewhere they stay 0.

use prometheus::{Counter, Gauge, IntGauge};
use rustix::process::{Resource, getrlimit};

use crate::MetricRegistry;

/// The metrics `process_*`.
#[derive(Debug)]
pub struct ProcessMetrics {
    cpu: Counter,
    memory: IntGauge,
    files: IntGauge,
    files_max: IntGauge,
}

impl ProcessMetrics {
    /// Registers them. `start`: start time of the process in seconds since the Unix epoch.
    pub fn new(registry: &mut MetricRegistry, start: f64) -> Self {
        let start_time = Gauge::new("process_start_time_seconds", "Start time of the process, as Unix time.");
        registry.add(start_time).set(start);
        let mut gauge = |name, help| registry.add(IntGauge::new(name, help));
        Self {
            memory: gauge("process_resident_memory_bytes", "Resident memory used by the process."),
            files: gauge("process_open_fds", "Number of open file descriptors, including connections."),
            files_max: gauge(
                "process_max_fds",
                "Maximum number of file descriptors that the process may open.",
            ),
            cpu: registry.add(Counter::new("process_cpu_seconds_total", "CPU time used by the process.")),
        }
    }

    /// Reads the current values.
    pub fn update(&self) {
        if let Some((seconds, bytes)) = cpu_and_memory() {
            self.cpu.inc_by((seconds - self.cpu.get()).max(0.0));
            self.memory.set(bytes);
        }
        if let Some(open) = count_open_files() {
            self.files.set(open as i64);
        }
        let limit = getrlimit(Resource::Nofile).current;
        self.files_max.set(limit.and_then(|limit| i64::try_from(limit).ok()).unwrap_or(i64::MAX));
    }
}

/// The open file descriptors as a share of their limit; `None` if either is unknown.
pub fn open_files_percent() -> Option<u64> {
    (100 * count_open_files()?).checked_div(getrlimit(Resource::Nofile).current?)
}

fn count_open_files() -> Option<u64> {
    // Without the descriptor of the directory itself.
    Some(std::fs::read_dir("/proc/self/fd").ok()?.skip(1).count() as u64)
}

/// Processor seconds and resident bytes (proc(5), /proc/pid/stat: fields 14, 15 and 24).
fn cpu_and_memory() -> Option<(f64, i64)> {
    let stat = std::fs::read_to_string("/proc/self/stat").ok()?;
    // The process name in parentheses may contain any character.
    let (_, rest) = stat.rsplit_once(") ")?;
    let fields: Vec<&str> = rest.split(' ').collect();
    let number = |at: usize| fields.get(at - 3)?.parse::<u64>().ok();
    let ticks = number(14)? + number(15)?;
    let seconds = ticks as f64 / rustix::param::clock_ticks_per_second() as f64;
    Some((seconds, (number(24)? * rustix::param::page_size() as u64) as i64))
}
