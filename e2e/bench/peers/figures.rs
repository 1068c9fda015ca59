//! Quantiles, clocks, and process statistics from the kernel.

use std::io::Write as _;
use std::path::Path;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, Result};
use sorcha_e2e::process::memory_bytes;

/// The quantile by nearest rank; `NaN` if there are no values.
pub(crate) fn quantile(values: &mut [f64], share: f64) -> f64 {
    values.sort_by(f64::total_cmp);
    let rank = (values.len() as f64 * share).ceil() as usize;
    values.get(rank.saturating_sub(1)).copied().unwrap_or(f64::NAN)
}

/// Unix time in microseconds: all processes are on one machine.
pub(crate) fn now_us() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_micros() as u64)
}

/// Resident memory of a process, now and at its largest, bytes.
pub(crate) fn memory(pid: u32) -> Result<(u64, u64)> {
    Ok((memory_bytes(pid, "VmRSS")?, memory_bytes(pid, "VmHWM")?))
}

/// Processor time of a process so far.
pub(crate) fn cpu(pid: u32) -> Result<Duration> {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat"))?;
    let fields = stat.rsplit_once(')').context("no stat")?.1;
    // User and system time: fields 14 and 15 of proc(5), the 12th and 13th after the name.
    let ticks: u64 =
        fields.split_whitespace().skip(11).take(2).filter_map(|field| field.parse::<u64>().ok()).sum();
    Ok(Duration::from_secs_f64(ticks as f64 / rustix::param::clock_ticks_per_second() as f64))
}

/// Bytes that a process has sent to the disk so far.
pub(crate) fn written_bytes(pid: u32) -> Result<u64> {
    let counters = std::fs::read_to_string(format!("/proc/{pid}/io"))?;
    let written = counters.lines().find_map(|line| line.strip_prefix("write_bytes:"));
    Ok(written.context("the kernel does not count written bytes")?.trim().parse()?)
}

/// Measures the latency of syncing 16 KiB on a directory's disk, ms: median and p99 of 300 syncs, 10 ms
/// apart.
pub(crate) fn syncs(directory: &Path) -> Result<(f64, f64)> {
    let path = directory.join("syncs");
    let mut file = std::fs::File::create(&path)?;
    let mut took = Vec::new();
    for _ in 0..300 {
        file.write_all(&[7; 16 * 1024])?;
        let began = Instant::now();
        file.sync_data()?;
        took.push(began.elapsed().as_secs_f64() * 1000.0);
        std::thread::sleep(Duration::from_millis(10));
    }
    std::fs::remove_file(path)?;
    Ok((quantile(&mut took, 0.5), quantile(&mut took, 0.99)))
}

/// Converts to MiB, rounded to one decimal place.
pub(crate) fn mib(bytes: u64) -> f64 {
    (bytes as f64 / (1024.0 * 1024.0) * 10.0).round() / 10.0
}
