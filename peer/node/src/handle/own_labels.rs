//! The open labels under which this peer has published, which stay open although they may look like the name
//! of a private register.
//!
//! They are saved in `open-labels.json` in the state directory. The first start without that file finds the
//! labels of earlier versions in the store. Transactions of other peers never count.

use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use parking_lot::{Mutex, RwLock};
use serde::{Deserialize, Serialize};
use sorcha_peer_core::label::has_private_form;
use sorcha_peer_store::Store;
use sorcha_pki::files;

/// The saved labels, in the state directory.
const LABELS_FILE: &str = "open-labels.json";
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
    /// Locked while the file is written.
    file: Mutex<Option<PathBuf>>,
}

impl OwnLabels {
    /// Reads the file, or creates it from the store. Blocks the thread.
    pub fn load(state: &Path, store: &Store) -> Self {
        let path = state.join(LABELS_FILE);
        let saved = read(&path);
        let is_new = saved.is_none();
        let labels =
            saved.unwrap_or_else(|| SavedLabels { before_upgrade: search(store), ..SavedLabels::default() });
        let own = Self { labels: RwLock::new(labels), file: Mutex::new(Some(path)) };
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
        let file = self.file.lock();
        let Some(path) = file.as_ref() else { return };
        let text = serde_json::to_vec_pretty(&self.list()).expect("labels are text");
        if let Err(error) = files::write(path, &text, 0o600) {
            tracing::warn!("cannot save the list of open registers that this peer has published to: {error}");
        }
    }
}

/// `None`: the file is missing or damaged.
fn read(path: &Path) -> Option<SavedLabels> {
    let parsed = serde_json::from_slice(&std::fs::read(path).ok()?);
    let warn = |error: &serde_json::Error| {
        tracing::warn!(file = %path.display(), %error, "the file is damaged, and is rebuilt from the store");
    };
    parsed.inspect_err(warn).ok()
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
