//! The open labels under which this peer has published, which stay open although they may look like the name
//! of a private register.
//!
//! They are saved in `open-labels.json` in the state directory. The first start without that file finds the
//! labels of earlier versions in the store. Transactions of other peers never count.

use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::path::Path;
use std::time::{Duration, Instant};

use parking_lot::RwLock;
use serde::{Deserialize, Serialize};
use sorcha_peer_core::label::has_private_form;
use sorcha_peer_store::Store;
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
        tracing::warn!("cannot save the list of open registers that this peer has published to: {error}");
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
    /// See [`sorcha_peer_core::ProtocolConfig::used_labels`].
    pub since_upgrade: BTreeSet<String>,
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
            own.save();
        }
        own
    }

    /// All labels.
    pub fn list(&self) -> SavedLabels {
        self.labels.read().clone()
    }

    /// Whether this peer has published under this label.
    pub fn contains(&self, label: &str) -> bool {
        let labels = self.labels.read();
        labels.before_upgrade.contains(label) || labels.since_upgrade.contains(label)
    }

    /// Notes that this peer has published an open transaction. Returns whether [`Self::save`] has something
    /// new to write.
    pub fn add(&self, label: &str) -> bool {
        if !has_private_form(label) || self.contains(label) {
            return false;
        }
        let used = &mut self.labels.write().since_upgrade;
        used.len() < LABELS_MAX && used.insert(label.to_owned())
    }

    /// Writes the file. Blocks the thread.
    pub fn save(&self) {
        if let Some(file) = &self.file {
            let _logged = file.save_latest(|| self.list());
        }
    }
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
