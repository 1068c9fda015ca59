//! Runs the cells of the `reach` scenario files, some in parallel, and compares their metrics with their
//! thresholds ("bars"). A cell is one scenario at one network size and one delay, run with several seeds.

use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};

use super::cell_report::{CellReport, MatrixReport};
use super::cells::Cell;
use super::reach::Reach;
use crate::report::memory_peak_bytes;

/// A run with at least this many peers runs alone, because its memory is measured.
const ALONE_FROM_PEERS: usize = 5_000;

/// If the median is within this share of its threshold, on either side, the result depends on the seeds, so
/// more runs are made.
const CLOSE_MARGIN: f64 = 0.15;
/// The factor by which the number of runs then grows.
const EXTRA_RUNS_FACTOR: u64 = 4;

/// Runs all cells with `jobs` threads. Calls `on_report` after each cell.
pub fn run(cells: &[Cell], jobs: usize, on_report: &(dyn Fn(&CellReport) + Sync)) -> MatrixReport {
    let began = std::time::Instant::now();
    let (large, small): (Vec<usize>, Vec<usize>) =
        (0..cells.len()).partition(|at| cells[*at].reach.peers >= ALONE_FROM_PEERS);
    let one = |at: &usize| {
        let report = run_cell(&cells[*at]);
        on_report(&report);
        (*at, report)
    };
    let mut reports: Vec<(usize, CellReport)> = large.iter().map(one).collect();
    reports.extend(side_by_side(&small, jobs, one));
    reports.sort_by_key(|(at, _)| *at);
    let cells = reports.into_iter().map(|(_, report)| report).collect();
    MatrixReport { cells, real_s: began.elapsed().as_secs_f64(), memory_peak_bytes: memory_peak_bytes() }
}

/// Applies `one` to every item with `jobs` threads, and returns the results in the order of `all`.
pub fn side_by_side<T: Sync, R: Send>(all: &[T], jobs: usize, one: impl Fn(&T) -> R + Sync) -> Vec<R> {
    let next = AtomicUsize::new(0);
    let done = Mutex::new(Vec::new());
    std::thread::scope(|scope| {
        for _ in 0..jobs.max(1) {
            scope.spawn(|| {
                loop {
                    let at = next.fetch_add(1, Ordering::Relaxed);
                    let Some(item) = all.get(at) else { break };
                    let result = one(item);
                    done.lock().expect("no thread panics while it writes").push((at, result));
                }
            });
        }
    });
    let mut done = done.into_inner().expect("no thread panics while it writes");
    done.sort_by_key(|(at, _)| *at);
    done.into_iter().map(|(_, result)| result).collect()
}

fn run_cell(cell: &Cell) -> CellReport {
    let run = |seed| Reach { seed, ..cell.reach.clone() }.run();
    let report_of = |runs| CellReport::of(&cell.name, cell.bars.clone(), runs);
    let first = cell.reach.seed;
    let more = cell.reach.seed + cell.seeds;
    let mut report = report_of((first..more).map(run).collect());
    let p95_ms = report.figures["p95Ms"].median;
    let is_close = cell.bars.p95_ms.is_some_and(|bar| (p95_ms / bar - 1.0).abs() < CLOSE_MARGIN);
    if cell.seeds > 1 && is_close {
        let runs = report.runs.into_iter().chain((more..first + cell.seeds * EXTRA_RUNS_FACTOR).map(run));
        report = report_of(runs.collect());
    }
    report.missed = missed(&report);
    report
}

/// The thresholds that the cell misses. Most apply to the median over seeds; duration, memory and
/// completeness apply to every seed.
fn missed(report: &CellReport) -> Vec<String> {
    let bars = &report.bars;
    let mut missed = Vec::new();
    let median = |name: &str| report.figures[name].median;
    let worst = |name: &str| report.figures[name].worst;
    let memory_gib = report.memory_peak_bytes as f64 / f64::from(1 << 30);
    for (what, value, bar, unit, digits) in [
        ("p95", median("p95Ms"), bars.p95_ms, " ms", 1),
        ("p95 to the last", median("lastP95Ms"), bars.last_p95_ms, " ms", 1),
        ("copies", median("copiesSent"), bars.copies, "", 3),
        ("copies of the origin", median("copiesOfOrigin"), bars.origin_copies, "", 2),
        ("notices", median("noticeBytes"), bars.notice_bytes, " B", 0),
        ("bytes per body byte", median("wirePerBodyByte"), bars.wire_per_body_byte, "", 2),
        ("p95 over direct", median("overDirect"), bars.over_direct, "", 2),
        ("copies between regions", median("copiesBetweenRegions"), bars.copies_between_regions, "", 1),
        ("duration", worst("realS"), bars.real_s, " s", 0),
        ("memory", memory_gib, bars.memory_gib, " GiB", 1),
    ] {
        if let Some(bar) = bar.filter(|bar| value > *bar) {
            missed.push(format!("{what} {value:.digits$}{unit} > {bar}{unit}"));
        }
    }
    for (what, share, bar) in [
        ("after 3 s", median("reach3S"), bars.reach_3_s),
        ("after repair", worst("reachRepaired"), bars.repaired),
    ] {
        if let Some(bar) = bar.filter(|bar| share < *bar) {
            missed.push(format!("{what} {:.3} % < {} %", share * 100.0, bar * 100.0));
        }
    }
    let short = report.runs.iter().filter(|run| run.accepted < run.conditions.transactions).count();
    if short > 0 {
        missed.push(format!("not all submissions were accepted in {short} runs"));
    }
    missed
}
