//! Measures how busy the peer is, from the growth of its counters.

use std::time::Duration;

use tokio::time::Instant;

use crate::problems::facts::Load;
use crate::state::LocalApi;

/// Guess: long enough that a peer under load commits several times.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(30);

/// The counters at the last sample, and the load before it.
#[derive(Debug, Default)]
pub(super) struct LoadSampler {
    sampled_at: Option<Instant>,
    commits: u64,
    commits_us: u64,
    busy_refusals: u64,
    load: Load,
}

impl LoadSampler {
    pub(super) fn sample(&mut self, api: &LocalApi) -> Load {
        if self.sampled_at.is_none_or(|at| at.elapsed() >= SAMPLE_INTERVAL) {
            let stats = api.node.store().stats();
            let busy_refusals = api.metrics.busy_refusals();
            let commits = stats.commits;
            let commits_us = stats.commits_us;
            let load = Load {
                mean_commit_ms: (commits_us - self.commits_us) / (commits - self.commits).max(1) / 1000,
                has_refused_as_busy: busy_refusals > self.busy_refusals,
                open_files_percent: sorcha_metrics::open_files_percent().unwrap_or(0),
            };
            *self = Self { sampled_at: Some(Instant::now()), commits, commits_us, busy_refusals, load };
        }
        self.load
    }
}
