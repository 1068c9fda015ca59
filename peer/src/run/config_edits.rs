//! Notices that the configuration file was edited after the start. The peer reads that file only once, so the
//! edit waits for a restart, and a faulty edit would stop the next start.

use std::path::{Path, PathBuf};

use sha2::{Digest as _, Sha256};
use sorcha_cli::Failure;
use sorcha_config::{LOCAL_MODE_HEADING, LoadedConfig, POD_VARIABLE, Setting};
use sorcha_peer_node::handle::ConfigWarning;

/// Loads a file as a starting peer does. The second argument is `--name`.
pub(crate) type LoadConfig = fn(&Path, Option<&str>) -> Result<(LoadedConfig, [u8; 32]), Failure>;

/// Where the peer has got its configuration from.
#[derive(Debug, Clone)]
pub(crate) struct ConfigSource {
    pub path: PathBuf,
    pub name: Option<String>,
    pub load: LoadConfig,
}

impl ConfigSource {
    /// Whether people edit the file. A pipe cannot be read again. A pod's file changes long before a rollout
    /// replaces the pod, and local mode restarts its peers itself.
    pub(super) fn is_edited_by_hand(&self) -> bool {
        std::env::var_os(POD_VARIABLE).is_none()
            && self.path.is_file()
            && !std::fs::read(&self.path).is_ok_and(|text| text.starts_with(LOCAL_MODE_HEADING.as_bytes()))
    }

    /// Compares the file with the digest and the settings that it had at the start. Blocks the thread.
    pub(super) fn find_edit(&self, sha256: &[u8; 32], in_force: &[Setting]) -> Option<ConfigWarning> {
        if std::fs::read(&self.path).is_ok_and(|text| Sha256::digest(text)[..] == sha256[..]) {
            return None;
        }
        let written = match (self.load)(&self.path, self.name.as_deref()) {
            Ok((loaded, _)) => loaded.settings,
            Err(failure) => {
                let faults = failure.to_string();
                let first = faults.lines().next().unwrap_or_default();
                // The fault may quote any line of the file.
                return Some(ConfigWarning::private(format!("the peer would not start again: {first}")));
            }
        };
        let changed = written.iter().zip(in_force).filter(|(new, old)| new.value != old.value);
        let keys: Vec<&str> = changed.map(|(new, _)| new.key).collect();
        let path = self.path.display();
        (!keys.is_empty()).then(|| {
            ConfigWarning::public(format!("{path}: the change of {} needs a restart", keys.join(", ")))
        })
    }
}
