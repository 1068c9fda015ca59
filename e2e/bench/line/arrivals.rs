//! Records which orders the receiving application has got, and when.

use std::collections::{HashMap, HashSet};
use std::time::Instant;

use anyhow::{Result, bail};
use parking_lot::Mutex;
use sorcha_e2e::office::SOON;
use sorcha_e2e::wait;

/// Shared between the subscribers' threads and the measurement.
#[derive(Default)]
pub(crate) struct Arrivals(Mutex<State>);

#[derive(Default)]
struct State {
    times: HashMap<String, Instant>,
    awaited: HashSet<String>,
    late: u64,
    failure: Option<String>,
}

impl Arrivals {
    /// Counts a submitted order as missing until it arrives.
    pub(crate) fn add_awaited(&self, id: &str) {
        let mut state = self.0.lock();
        if !state.times.contains_key(id) {
            state.awaited.insert(id.to_owned());
        }
    }

    pub(crate) fn record_order(&self, id: &str, is_late: bool) {
        let mut state = self.0.lock();
        state.awaited.remove(id);
        state.times.entry(id.to_owned()).or_insert_with(Instant::now);
        state.late += u64::from(is_late);
    }

    /// Records why a subscription has ended.
    pub(crate) fn record_failure(&self, error: &anyhow::Error) {
        self.0.lock().failure = Some(format!("{error:#}"));
    }

    /// Fails if a subscription has ended, because its orders would look lost.
    pub(crate) fn count_missing(&self) -> Result<usize> {
        let state = self.0.lock();
        if let Some(failure) = &state.failure {
            bail!("the subscription has ended: {failure}");
        }
        Ok(state.awaited.len())
    }

    pub(crate) fn count_late(&self) -> u64 {
        self.0.lock().late
    }

    pub(crate) fn await_all(&self, description: &str) -> Result<()> {
        wait::until(description, SOON, || {
            self.count_missing().map(|missing| (missing == 0).then_some(())).transpose()
        })?
    }

    /// When each of these orders first arrived.
    pub(crate) fn find_times(&self, ids: &[String]) -> Vec<Option<Instant>> {
        let state = self.0.lock();
        ids.iter().map(|id| state.times.get(id).copied()).collect()
    }
}
