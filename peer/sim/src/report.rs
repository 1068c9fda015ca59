//! Statistics and formatting that the reports of all scenarios share.

use std::collections::BTreeMap;
use std::fmt;

use serde::Serialize;

/// Median, tail and maximum of a sample by nearest rank; all zero for an empty sample. Displayed as four
/// table columns.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize)]
pub struct Quantiles {
    /// Median.
    pub p50: f64,
    pub p95: f64,
    pub p99: f64,
    pub max: f64,
}

impl Quantiles {
    /// Computes the quantiles of an unsorted sample.
    pub fn of(mut sample: Vec<f64>) -> Self {
        sample.sort_unstable_by(f64::total_cmp);
        let at = |share: f64| {
            let rank = (sample.len() as f64 * share).ceil().max(1.0) as usize;
            sample.get(rank - 1).copied().unwrap_or(0.0)
        };
        Self { p50: at(0.5), p95: at(0.95), p99: at(0.99), max: at(1.0) }
    }
}

impl fmt::Display for Quantiles {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:>9.1}{:>9.1}{:>9.1}{:>9.1}", self.p50, self.p95, self.p99, self.max)
    }
}

/// Evidence that peers reported, a line for each kind.
pub(crate) fn write_evidence(
    f: &mut fmt::Formatter<'_>,
    evidence: &BTreeMap<&'static str, u64>,
) -> fmt::Result {
    evidence.iter().try_for_each(|(kind, count)| writeln!(f, "evidence of kind {kind}: {count}"))
}

/// The verdict on thresholds: the text `met` if none is missed, else the list of misses.
pub(crate) fn verdict(missed: &[String], met: &str) -> String {
    if missed.is_empty() { met.to_owned() } else { format!("MISSED: {}", missed.join("; ")) }
}

/// Peak memory of the process (VmHWM), bytes; 0 if the system does not report it.
pub fn memory_peak_bytes() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    status
        .lines()
        .find_map(|line| line.strip_prefix("VmHWM:")?.trim().strip_suffix("kB")?.trim().parse::<u64>().ok())
        .map_or(0, |kib| kib * 1024)
}

pub(crate) fn mebibytes(bytes: u64) -> f64 {
    bytes as f64 / f64::from(1 << 20)
}

pub(crate) fn percent(share: f64) -> f64 {
    (share * 1000.0).round() / 10.0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantiles_take_the_nearest_rank() {
        let q = Quantiles::of((1..=100).rev().map(f64::from).collect());
        assert_eq!(q, Quantiles { p50: 50.0, p95: 95.0, p99: 99.0, max: 100.0 });
        assert_eq!(Quantiles::of(vec![7.0]), Quantiles { p50: 7.0, p95: 7.0, p99: 7.0, max: 7.0 });
        assert_eq!(Quantiles::of(Vec::new()), Quantiles::default());
    }
}
