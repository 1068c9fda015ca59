//! The file `clock.json` in the state directory, which has the time up to which the core has counted (see
//! `sorcha_peer_core::clock_trust`). Without it, a peer that starts with a wrong clock and no link would
//! delete by that clock.

use std::path::Path;

use serde::{Deserialize, Serialize};
use sorcha_peer_core::types::WallTime;
use sorcha_peer_store::Store;
use sorcha_peer_system::clock::wall_now;
use sorcha_state_file::{Format, OnDamage, OnFailedWrite, Policy, StateFile};
use sorcha_tasks::spawn_essential;
use tokio::sync::watch;

const CLOCK_FILE: &str = "clock.json";
const POLICY: Policy<SavedClock> = Policy {
    format: Format::PRETTY_JSON,
    mode: 0o600,
    on_damage: OnDamage::Ignore,
    // An outdated time only delays deletions, and the next write follows within minutes.
    on_failed_write: OnFailedWrite::Log(|error| {
        tracing::debug!("the time could not be saved for the next start: {error}");
    }),
};

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct SavedClock {
    counted_unix_ms: u64,
}

/// Loads and saves the counted time.
#[derive(Debug)]
pub(crate) struct CountedTimeFile {
    file: StateFile<SavedClock>,
    /// The time from which this run counts.
    pub(crate) at_start: WallTime,
}

impl CountedTimeFile {
    /// Reads the file, or creates it from what `store` knows. Blocks the thread.
    pub(crate) fn open(state_directory: &Path, store: &Store) -> Self {
        let file = StateFile::new(state_directory.join(CLOCK_FILE), POLICY);
        let saved = file.load().unwrap_or_else(|| {
            let first = to_saved(read_last_arrival(store));
            // The policy logs an error.
            drop(file.save(&first));
            first
        });
        Self { file, at_start: WallTime::from_unix_ms(saved.counted_unix_ms) }
    }

    /// Starts a task that saves each time that is sent to the returned channel.
    pub(crate) fn start_saving(self) -> watch::Sender<WallTime> {
        let (sender, changes) = watch::channel(self.at_start);
        spawn_essential("counted time", self.file.save_changes(changes, |counted| to_saved(*counted)));
        sender
    }
}

fn to_saved(counted: WallTime) -> SavedClock {
    SavedClock { counted_unix_ms: counted.as_unix_ms() }
}

/// When the newest transaction arrived. An empty store has nothing to lose, so the wall clock serves. If the
/// store cannot be read, the Unix epoch keeps everything until a linked peer confirms the time.
fn read_last_arrival(store: &Store) -> WallTime {
    let head = *store.head().borrow();
    store
        .transactions_around(head, 1, 0)
        .map_or_default(|newest| newest.last().map_or_else(wall_now, |transaction| transaction.received))
}
