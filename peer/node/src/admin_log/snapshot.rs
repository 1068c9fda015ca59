//! The snapshot of a file of rights: what that file said when the log last recorded a change of it.

use std::collections::BTreeSet;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use sorcha_state_file::{Format, OnDamage, OnFailedWrite, Policy, StateFile};

/// Without its snapshot, the whole content of a file is recorded as added. The log reports and repeats a
/// failed write, together with those of its entries.
const POLICY: Policy<Snapshot> = Policy {
    format: Format::JSON,
    mode: super::file::MODE,
    on_damage: OnDamage::Ignore,
    on_failed_write: OnFailedWrite::ReturnError,
};

/// One thing that a file says, such as a ban or a right of an application.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct FileItem {
    pub text: String,
    /// Tells items with the same text apart, such as two tokens. The log does not show it.
    pub variant: u32,
}

impl From<String> for FileItem {
    fn from(text: String) -> Self {
        Self { text, variant: 0 }
    }
}

pub(super) type Snapshot = BTreeSet<FileItem>;

pub(super) fn open_snapshot(path: PathBuf) -> StateFile<Snapshot> {
    StateFile::new(path, POLICY)
}
