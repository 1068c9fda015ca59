//! Since when this peer expects the transactions of each series, kept in `expected.json` in the state
//! directory. Other peers remember expired transactions for long. This peer must not warn of those from
//! before it joined, nor again after the restart that ends a warning.

use std::collections::BTreeMap;
use std::path::Path;

use serde::{Deserialize, Serialize};
use sorcha_peer_core::delivery::Series;
use sorcha_peer_core::types::WallTime;
use sorcha_state_file::{Format, OnDamage, OnFailedWrite, Policy, StateFile};
use tokio::task::spawn_blocking;

const EXPECTED_FILE: &str = "expected.json";
const POLICY: Policy<SavedTimes> = Policy {
    format: Format::PRETTY_JSON,
    mode: 0o600,
    on_damage: OnDamage::Ignore,
    on_failed_write: OnFailedWrite::Log(|error| {
        tracing::debug!(%error, "cannot save since when transactions are expected");
    }),
};
/// Beyond this, the series that the peer no longer follows are forgotten.
const SERIES_MAX: usize = 16_384;
/// Marks a series that the peer no longer follows. If it follows the series again, it expects transactions
/// from then on.
const NEVER: u64 = u64::MAX;

/// The times of publication in which an absent transaction counts as missed.
#[derive(Debug, Clone, Copy)]
pub(super) struct Period {
    /// Exclusive.
    pub(super) since: WallTime,
    /// Later transactions may still arrive.
    pub(super) until: WallTime,
}

/// The series that this peer holds with a retention.
pub(super) type Periods = BTreeMap<Series, Period>;

/// The content of [`EXPECTED_FILE`].
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct SavedTimes {
    /// Since then the store has kept the numbers of all transactions that have arrived.
    numbered_unix_ms: u64,
    last_unnumbered: u64,
    has_transactions: bool,
    since_unix_ms: BTreeMap<String, u64>,
}

impl SavedTimes {
    fn new(last_unnumbered: u64) -> Self {
        Self {
            numbered_unix_ms: NEVER,
            last_unnumbered,
            has_transactions: false,
            since_unix_ms: BTreeMap::new(),
        }
    }
}

/// Since when this peer expects the transactions of each series, and the file that remembers it.
pub(super) struct ExpectedTimes {
    file: Option<StateFile<SavedTimes>>,
    times: SavedTimes,
    /// What the latest warning covers. It applies from the next start.
    warned: Periods,
}

impl ExpectedTimes {
    /// Begins anew if the file is missing or damaged, or the store has been replaced. `head`: the store's
    /// last position at the start.
    pub(super) fn load(directory: Option<&Path>, head: u64) -> Self {
        let file = directory.map(|directory| StateFile::new(directory.join(EXPECTED_FILE), POLICY));
        let saved = file.as_ref().and_then(StateFile::load);
        let times = saved.filter(|times| head > 0 || !times.has_transactions);
        Self { file, times: times.unwrap_or_else(|| SavedTimes::new(0)), warned: Periods::new() }
    }

    /// Begins anew if the store has dropped transactions without keeping their numbers, because those would
    /// count as missed.
    pub(super) fn note_store(&mut self, head: u64, last_unnumbered: u64) {
        if last_unnumbered != self.times.last_unnumbered {
            self.times = SavedTimes::new(last_unnumbered);
        }
        self.times.has_transactions = head > 0;
    }

    /// Notes which series the peer follows now, and narrows their periods to the time in which it has.
    pub(super) fn narrow(&mut self, periods: &mut Periods, now: WallTime) {
        let SavedTimes { numbered_unix_ms, since_unix_ms, .. } = &mut self.times;
        let now = now.as_unix_ms();
        let before = std::mem::take(since_unix_ms);
        let or_now = |time: u64| if time == NEVER { now } else { time };
        *numbered_unix_ms = or_now(*numbered_unix_ms);
        if before.len() < SERIES_MAX {
            since_unix_ms.extend(before.keys().map(|key| (key.clone(), NEVER)));
        }
        for (series, period) in periods {
            // An owner may have added this peer while it was away.
            let first = if matches!(series, Series::Private(_)) { *numbered_unix_ms } else { now };
            let key = to_key(*series);
            let since = before.get(&key).map_or(first, |since| or_now(*since));
            since_unix_ms.insert(key, since);
            period.since = period.since.max(WallTime::from_unix_ms(since));
        }
    }

    /// Corrects the times that a fast clock has put after `latest`, which would hide losses.
    pub(super) fn limit_to(&mut self, latest: WallTime) {
        let times = self.times.since_unix_ms.values_mut().chain([&mut self.times.numbered_unix_ms]);
        for time in times.filter(|time| **time != NEVER) {
            *time = latest.as_unix_ms().min(*time);
        }
    }

    /// Notes that the peer has warned of the losses in these periods.
    pub(super) fn note_warning(&mut self, periods: &Periods) {
        self.warned.clone_from(periods);
    }

    /// Writes the file if it has changed. The next call repeats a write that has failed, as it does on a full
    /// disk.
    pub(super) async fn save(&self) {
        let Some(file) = self.file.clone() else { return };
        let mut next = self.times.clone();
        for (series, period) in &self.warned {
            next.since_unix_ms
                .entry(to_key(*series))
                .and_modify(|since| *since = period.until.as_unix_ms().max(*since));
        }
        let _logged = spawn_blocking(move || file.save_if_changed(&next)).await;
    }
}

fn to_key(series: Series) -> String {
    match series {
        Series::AllOpen => "*".to_owned(),
        Series::Open(id) | Series::Private(id) => id.to_string(),
    }
}
