//! The labels that this peer has used, or that its administrator has created. They stay open when retention
//! has removed their transactions.
//!
//! They are saved in `open-labels.json` in the state directory. An older state directory lacks that file, so
//! the peer then searches the store for its labels. Transactions of other peers never count.

use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::path::Path;
use std::time::{Duration, Instant};

use parking_lot::RwLock;
use serde::{Deserialize, Serialize};
use sorcha_peer_core::label::has_private_form;
use sorcha_peer_store::Store;
use sorcha_registers::wildcard::matches_pattern;
use sorcha_state_file::{Format, OnDamage, OnFailedWrite, Policy, StateFile};

/// The saved labels, in the state directory.
const LABELS_FILE: &str = "open-labels.json";
const POLICY: Policy<SavedLabels> = Policy {
    format: Format::PRETTY_JSON,
    mode: 0o600,
    on_damage: OnDamage::Log(|damage| {
        let file = damage.path.display();
        tracing::warn!(%file, error = %damage.cause, "the file cannot be read, and is rebuilt from the store");
    }),
    on_failed_write: OnFailedWrite::Log(|error| {
        tracing::warn!("cannot save the list of open registers: {error}");
    }),
};
/// Labels of each kind; further ones must be listed in `registers.open`. Guess: far more than people name,
/// and 2 MB at most.
const LABELS_MAX: usize = 16_384;
/// Longest search of the store, the newest transactions first. Well within the time that systemd and
/// Kubernetes allow for a start.
const SEARCH_TIME_MAX: Duration = Duration::from_secs(20);

/// The content of `open-labels.json`.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct SavedLabels {
    /// See [`sorcha_peer_core::ProtocolConfig::kept_labels`].
    pub before_upgrade: BTreeSet<String>,
    /// The labels that were used or created later.
    pub since_upgrade: BTreeSet<String>,
    /// The patterns with `*` that the administrator has created.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub patterns: BTreeSet<String>,
}

/// Why an open register was not created.
#[derive(Debug, thiserror::Error)]
pub enum LabelError {
    /// The list has its maximum length.
    #[error(
        "this peer has {LABELS_MAX} open registers in its list, which is the limit: create a pattern, such as 'sensors/*'"
    )]
    Full,
    /// The file was not written, for this reason.
    #[error("the list of open registers cannot be saved: {0}")]
    Unsaved(String),
}

/// The labels and their file. The default has neither.
#[derive(Debug, Default)]
pub struct OwnLabels {
    labels: RwLock<SavedLabels>,
    file: Option<StateFile<SavedLabels>>,
}

impl OwnLabels {
    /// Reads the file, or creates it from the store. Blocks the thread.
    pub fn load(state: &Path, store: &Store) -> Self {
        let file = StateFile::new(state.join(LABELS_FILE), POLICY);
        let saved = file.load();
        let is_new = saved.is_none();
        let labels =
            saved.unwrap_or_else(|| SavedLabels { before_upgrade: search(store), ..SavedLabels::default() });
        let own = Self { labels: RwLock::new(labels), file: Some(file) };
        if is_new {
            let _logged = own.save();
        }
        own
    }

    /// All labels.
    pub fn list(&self) -> SavedLabels {
        self.labels.read().clone()
    }

    /// Whether exactly this label was used or created.
    pub fn contains(&self, label: &str) -> bool {
        let labels = self.labels.read();
        labels.before_upgrade.contains(label) || labels.since_upgrade.contains(label)
    }

    /// Whether this label was used or created, or matches a created pattern.
    pub fn matches(&self, label: &str) -> bool {
        self.contains(label)
            || self.labels.read().patterns.iter().any(|pattern| matches_pattern(pattern, label))
    }

    /// Saves a label that is in use, if the list has room. Blocks the thread.
    pub fn remember(&self, label: &str) {
        let is_added = insert(&mut self.labels.write().since_upgrade, label).is_ok();
        if is_added {
            let _logged = self.save();
        }
    }

    /// Saves a new label, or a pattern if it has a `*`. Blocks the thread.
    pub fn create(&self, name: &str) -> Result<(), LabelError> {
        let mut labels = self.labels.write();
        insert(if name.contains('*') { &mut labels.patterns } else { &mut labels.since_upgrade }, name)?;
        drop(labels);
        self.save()
    }

    fn save(&self) -> Result<(), LabelError> {
        let Some(file) = &self.file else { return Ok(()) };
        file.save_latest(|| self.list()).map_err(|error| LabelError::Unsaved(error.to_string()))
    }
}

fn insert(names: &mut BTreeSet<String>, name: &str) -> Result<(), LabelError> {
    if names.len() >= LABELS_MAX && !names.contains(name) {
        return Err(LabelError::Full);
    }
    names.insert(name.to_owned());
    Ok(())
}

/// The labels of this peer's open transactions in the store. Of too many, those are dropped that look least
/// like a private name.
fn search(store: &Store) -> BTreeSet<String> {
    let started = Instant::now();
    let mut found = BTreeSet::new();
    let mut is_complete = true;
    let searched = store.visit_own_open_registers(|label| {
        found.insert((!has_private_form(label), !label.contains('/'), label.to_owned()));
        if found.len() > LABELS_MAX {
            is_complete &= found.pop_last().is_some_and(|(is_plain, ..)| is_plain);
        }
        if started.elapsed() < SEARCH_TIME_MAX {
            return ControlFlow::Continue(());
        }
        is_complete = false;
        ControlFlow::Break(())
    });
    if searched.is_err() || !is_complete {
        tracing::warn!(
            "not all registers that this peer has published to were found in the store: list open ones of the form <domain>/<name> in registers.open"
        );
    }
    found.into_iter().map(|(.., label)| label).collect()
}
