//! Remembers in a file which Sorcha registers are copies, and which are this installation's own. The bridge
//! needs that while its peer, which stores the user's choices, is down: the local validator must never seal a
//! docket in a copy.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use sorcha_state_file::{FileError, Format, OnDamage, OnFailedWrite, Policy, StateFile};

use super::plan::{Assignment, Role};
use crate::config::{Config, Sharing};
use crate::installation::docket::sha256;
use crate::installation::services::Register;
use crate::network::channel::peer_uri;

/// After a failed write, no file is better than one that takes a new copy for an own register.
const POLICY: Policy<KnownRoles> = Policy {
    format: Format::JSON,
    mode: 0o600,
    on_damage: OnDamage::Log(|damage| {
        tracing::warn!("{} is ignored: {}", damage.path.display(), damage.cause);
    }),
    on_failed_write: OnFailedWrite::Delete,
};

/// The content of the file.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct KnownRoles {
    /// SPIFFE URI of the bridge's peer, without which the setting `registers` does not say which side this
    /// is.
    peer: String,
    /// Whether the bridge has seen all the user's choices, so that a register without an entry is not a copy.
    pub(crate) is_complete: bool,
    /// Only registers of the plan or of the Register Service.
    pub(crate) by_id: BTreeMap<String, Role>,
}

impl KnownRoles {
    /// Each installation has its own file, because several bridges may share a working directory.
    pub(crate) fn path(config: &Config) -> PathBuf {
        let installation = sha256(format!("{} {}", config.services.register, config.peer.api));
        config.state.directory.join(format!("roles-{}.json", &installation[..16]))
    }

    /// A file that is missing or damaged is written again as soon as the peer answers.
    pub(crate) fn load(path: &Path) -> Self {
        StateFile::new(path.to_owned(), POLICY).load().unwrap_or_default()
    }

    /// Replaces the file atomically. It blocks.
    pub(crate) fn store(&self, path: &Path) -> io::Result<()> {
        let directory = path.parent().unwrap_or(path);
        fs::DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
        StateFile::new(path.to_owned(), POLICY).save(self).map_err(|error| match error {
            // The caller's message names the directory.
            FileError::Io { source, .. } => source,
            FileError::Unsuitable(message) => io::Error::other(message),
        })
    }

    /// Takes the roles of a plan. A register that has left the plan keeps its role for as long as the
    /// Register Service has it.
    pub(crate) fn update(
        &mut self,
        peer: &str,
        plan: &[Assignment],
        records: Option<&BTreeMap<String, Register>>,
    ) {
        peer.clone_into(&mut self.peer);
        self.by_id.retain(|id, _| records.is_none_or(|records| records.contains_key(id)));
        // Sorcha's mark `advertise` does not prove that a register is this installation's own.
        let chosen = plan.iter().filter(|assignment| !assignment.is_advertised);
        self.by_id.extend(chosen.map(|assignment| (assignment.id.clone(), assignment.role)));
    }

    /// The role of a register. The settings come first, because they may have changed since the file was
    /// written.
    pub(crate) fn role(&self, id: &str, settings: &Sharing) -> Option<Role> {
        if settings.members().any(|member| member.id == id) {
            return Some(Role::Home);
        }
        if settings.subscriptions.iter().any(|listed| listed.id == id) {
            return Some(Role::Replica);
        }
        match settings.public.iter().find(|listed| listed.id == id && !self.peer.is_empty()) {
            Some(listed) if peer_uri(&listed.peer, &self.peer) == self.peer => Some(Role::Home),
            Some(_) => Some(Role::Replica),
            None => self.by_id.get(id).copied(),
        }
    }
}
