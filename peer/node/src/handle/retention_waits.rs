//! The shorter retentions that wait before they delete anything, because they are probably mistakes.
//!
//! They are saved in `retention.json` in the state directory, together with the age of open registers that is
//! in force.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use sorcha_peer_core::event::{RangeQuery, StoreFault};
use sorcha_peer_core::message::SyncBound;
use sorcha_peer_core::register::{RegisterId, Selection};
use sorcha_peer_core::types::WallTime;
use sorcha_peer_store::Store;
use sorcha_peer_system::clock::wall_now;
use sorcha_state_file::{FileError, Format, OnDamage, OnFailedWrite, Policy, StateFile};
use sorcha_text::{DOUBTFUL_RETENTION_DELAY, format_duration, format_time, is_doubtful_shortening};

const RETENTION_FILE: &str = "retention.json";
/// A command must fail if the wait that it begins cannot be saved.
const POLICY: Policy<SavedRetentions> = Policy {
    format: Format::PRETTY_JSON,
    mode: 0o600,
    on_damage: OnDamage::Ignore,
    on_failed_write: OnFailedWrite::ReturnError,
};

/// A shorter retention that is not in force yet.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct WaitingRetention {
    /// The id of the private register; `None` for the open registers.
    pub register_id: Option<[u8; 16]>,
    /// The age that is in force; `None`: for ever.
    pub present_age_ms: Option<u64>,
    pub age_ms: u64,
    pub due_unix_ms: u64,
    /// How many transactions it will delete here, as counted when the wait began.
    pub transactions: u64,
}

impl WaitingRetention {
    /// The wait for a new age, if that is doubtful and would delete transactions. Blocks the thread.
    pub(crate) fn plan(
        store: &Store,
        register: Option<RegisterId>,
        present_age_ms: Option<u64>,
        age_ms: u64,
    ) -> Result<Option<Self>, StoreFault> {
        if !is_doubtful_shortening(present_age_ms, age_ms) {
            return Ok(None);
        }
        let due_unix_ms = (wall_now().as_unix_ms() / 1000 + DOUBTFUL_RETENTION_DELAY.as_secs()) * 1000;
        let transactions = count_published_before(store, register, due_unix_ms.saturating_sub(age_ms))?;
        let register_id = register.map(|id| id.0);
        Ok((transactions > 0).then_some(Self {
            register_id,
            present_age_ms,
            age_ms,
            due_unix_ms,
            transactions,
        }))
    }

    /// Whether the wait is over.
    pub fn is_due(&self) -> bool {
        self.due_unix_ms <= wall_now().as_unix_ms()
    }

    /// The age that is in force, as settings and commands accept it.
    pub fn format_present_age(&self) -> String {
        self.present_age_ms.map_or_else(|| "none".to_owned(), |ms| format_duration(Duration::from_millis(ms)))
    }

    /// Such as `a retention of 1m will delete 10 transactions at 2026-12-17T10:00:00Z`.
    pub fn describe(&self) -> String {
        format!(
            "a retention of {} will delete {} at {}",
            format_duration(Duration::from_millis(self.age_ms)),
            sorcha_problems::wording::count(self.transactions, "transaction"),
            format_time(self.due_unix_ms as i64)
        )
    }
}

/// Counts the earlier transactions of a private register, or of all open registers. Blocks the thread.
pub fn count_published_before(
    store: &Store,
    register: Option<RegisterId>,
    unix_ms: u64,
) -> Result<u64, StoreFault> {
    let published = WallTime::from_unix_ms(unix_ms);
    let upper = SyncBound { register: register.unwrap_or(RegisterId::MIN), published, id: [0; 32] };
    let query = RangeQuery { lower: SyncBound::MIN, upper, ids_max: 0, parts: 1, unless: None };
    let selection =
        register.map(|id| Selection { is_open: false, registers: vec![(id, WallTime::default())] });
    let ranges = store.inspect_ranges(&[query], selection.as_ref())?;
    Ok(ranges.iter().map(|range| range.fingerprint.count).sum())
}

/// The content of `retention.json`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct SavedRetentions {
    /// The age of open registers with which the peer has started.
    open_age_ms: Option<u64>,
    open: Option<WaitingRetention>,
    /// By full name. The core limits the number of registers.
    private: BTreeMap<String, WaitingRetention>,
}

/// The waiting retentions and their file. The default has neither.
#[derive(Debug, Default)]
pub struct RetentionWaits {
    saved: Mutex<SavedRetentions>,
    file: Option<StateFile<SavedRetentions>>,
}

impl RetentionWaits {
    /// Reads the file, and decides whether the `configured` age of open registers waits. `floor` is the
    /// store's. Blocks the thread.
    pub(crate) fn load(state: &Path, store: &Store, configured: Option<Duration>, floor: WallTime) -> Self {
        let file = StateFile::new(state.join(RETENTION_FILE), POLICY);
        let read = file.load();
        let configured_ms = configured.map(|age| age.as_millis() as u64);
        // Earlier versions wrote no file. If their retention has run, it is not interrupted, because the disk
        // might fill up.
        let mut saved = read.clone().unwrap_or_else(|| SavedRetentions {
            open_age_ms: configured_ms.filter(|_| floor > WallTime::default()),
            ..SavedRetentions::default()
        });
        saved.open = match (saved.open.take(), configured_ms) {
            (_, None) => None,
            (Some(waiting), Some(age_ms)) if waiting.age_ms == age_ms => {
                (!waiting.is_due()).then_some(waiting)
            }
            (_, Some(age_ms)) => WaitingRetention::plan(store, None, saved.open_age_ms, age_ms)
                .unwrap_or_else(|fault| {
                    tracing::warn!("cannot count the transactions that retention.age deletes: {fault}");
                    None
                }),
        };
        match &saved.open {
            Some(waiting) => tracing::warn!("retention.age is probably a mistake: {}", waiting.describe()),
            None => saved.open_age_ms = configured_ms,
        }
        let is_changed = read.as_ref() != Some(&saved);
        let waits = Self { saved: Mutex::new(saved), file: Some(file) };
        if is_changed && let Err(error) = waits.save() {
            tracing::warn!("cannot save the retention that is in force: {error}");
        }
        waits
    }

    /// The configured age of open registers, if it had to wait at the start.
    pub fn open(&self) -> Option<WaitingRetention> {
        self.saved.lock().open.clone()
    }

    /// The retention that waits for the private register with this full name.
    pub fn private(&self, name: &str) -> Option<WaitingRetention> {
        self.saved.lock().private.get(name).cloned()
    }

    /// The retentions that wait for private registers, by full name.
    pub fn list_private(&self) -> BTreeMap<String, WaitingRetention> {
        self.saved.lock().private.clone()
    }

    /// Begins or ends the wait of a private register, and saves that. Blocks the thread.
    pub(crate) fn set_private(&self, name: &str, waiting: Option<&WaitingRetention>) -> Result<(), String> {
        let mut saved = self.saved.lock();
        let previous = match waiting {
            Some(waiting) => saved.private.insert(name.to_owned(), waiting.clone()),
            None => saved.private.remove(name),
        };
        drop(saved);
        if previous.as_ref() == waiting {
            return Ok(());
        }
        self.save().map_err(|error| error.to_string()).inspect_err(|_| {
            // The caller reports a failure, so no wait may have begun.
            self.saved.lock().private.remove(name);
        })
    }

    fn save(&self) -> Result<(), FileError> {
        let Some(file) = &self.file else { return Ok(()) };
        file.save_latest(|| self.saved.lock().clone())
    }
}
