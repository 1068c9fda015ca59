//! `--replace` of `init`, `join` and `recover`: makes way for the new peer on a machine that has one, and
//! deletes nothing.
//!
//! A peer that keeps its name and its network keeps its files. The files of any other peer are moved aside,
//! and return if the command fails.

use std::cell::Cell;
use std::path::{Path, PathBuf};

use jiff::Timestamp;
use sorcha_cli::confirm::Effect;
use sorcha_cli::{Console, Failure};
use sorcha_config::Config;
use sorcha_peer_node::members::MemberFiles;
use sorcha_pki::{SpiffeId, files};

use super::occupied_state::read_identity;
use super::owner::PURGED_PREFIX;
use super::service::Service;
use crate::cli::config_file::{self, FILE_DEFAULT};

/// Precedes the time in the names of the files that were moved aside.
const MARK: &str = "replaced-";

/// The peer that a command creates.
#[derive(Debug, Clone, Copy)]
pub(super) struct NewIdentity<'a> {
    pub(super) uri: &'a SpiffeId,
    /// `None` for a network that does not exist yet.
    pub(super) network_key: Option<&'a [u8; 32]>,
}

/// What becomes of the machine's present peer.
pub(super) struct Replacement {
    config: PathBuf,
    /// Absolute.
    state: PathBuf,
    /// The state directory of the present configuration, if the new peer gets another one.
    abandoned_state: Option<PathBuf>,
    /// The peer whose files have to leave the state directory.
    displaced: Option<SpiffeId>,
    /// The present configuration, if it also suits the new peer.
    pub(super) kept_config: Option<Config>,
}

impl Replacement {
    /// Changes nothing. `advertise` has the addresses on the command line.
    pub(super) fn plan(
        config: &Path,
        state: &Path,
        advertise: &[String],
        new: NewIdentity<'_>,
    ) -> Result<Self, Failure> {
        let uses_state =
            |config: &Config| std::path::absolute(&config.state.directory).is_ok_and(|path| path == state);
        let default = Path::new(FILE_DEFAULT);
        if config != default && config_file::peek(default).as_ref().is_some_and(uses_state) {
            return Err(Failure::Refused(format!(
                "nothing was changed, because {} belongs to the peer of {FILE_DEFAULT}: leave out --config, or choose another --state",
                state.display()
            )));
        }
        let configured = config_file::peek(config);
        let abandoned = configured.as_ref().filter(|config| !uses_state(config));
        let abandoned_state =
            abandoned.map(|config| config.state.directory.clone()).filter(|directory| directory.is_dir());
        let configured = configured.filter(uses_state);
        let resident = read_identity(state).or_else(|| configured.as_ref()?.uri().parse().ok());
        // Each `init` creates another network, also under the same name.
        let roster = MemberFiles::new(state, &state.join("tls"), new.uri.clone()).roster().ok();
        let is_same = resident.as_ref() == Some(new.uri)
            && new
                .network_key
                .is_some_and(|key| roster.as_ref().is_none_or(|roster| roster.network_key() == key));
        let kept_config = configured.filter(|config| {
            is_same
                && roster.is_some()
                && config.uri() == new.uri.as_str()
                && (advertise.is_empty() || config.advertise == advertise)
        });
        let displaced = resident.filter(|_| !is_same && state.is_dir());
        Ok(Self {
            config: config.to_owned(),
            state: state.to_owned(),
            abandoned_state,
            displaced,
            kept_config,
        })
    }

    /// Names the peer that loses its place, or the transactions that stay behind.
    pub(super) fn describe_loss(&self) -> Option<String> {
        if let Some(abandoned) = &self.abandoned_state {
            return Some(format!(
                "this machine's transactions are in {}, and the new peer would start in {} without them, even the unsent ones: leave out --state",
                abandoned.display(),
                self.state.display()
            ));
        }
        let displaced = self.displaced.as_ref()?;
        Some(format!(
            "this machine is {} in the network {}, and the new peer gets none of its transactions or keys",
            displaced.peer(),
            displaced.network()
        ))
    }

    /// `action` is what the command does besides.
    pub(super) fn describe(&self, action: &str) -> Effect {
        let action = if self.displaced.is_some() {
            let folder = self.state.join(format!("{MARK}TIME"));
            format!("stop this machine's peer, move its files to {}, and {action}", folder.display())
        } else if self.abandoned_state.is_some() {
            format!("stop this machine's peer, leave its transactions behind, and {action}")
        } else if self.config.exists() {
            format!("stop this machine's peer, keep its transactions, and {action}")
        } else {
            action.to_owned()
        };
        Effect::new(action).with_doubts(self.describe_loss())
    }

    /// Stops the present peer, and moves aside what the new one cannot use.
    pub(super) fn make_way(&self) -> Result<Rollback, Failure> {
        let mut rollback = Rollback::default();
        if Service::of_config(&self.config).is_some() && Service::can_start() {
            rollback.restarts_service = Service::stop()?;
        }
        if self.abandoned_state.iter().chain([&self.state]).any(|state| sorcha_peer_store::is_in_use(state)) {
            return Err(Failure::Refused(
                "nothing was changed, because the peer runs without the service: stop it, and run this command again".to_owned(),
            ));
        }
        let label = format!("{MARK}{}", Timestamp::now().strftime("%Y%m%d-%H%M%S%.3f"));
        if self.kept_config.is_none() && self.config.exists() {
            let copy = PathBuf::from(format!("{}.{label}", self.config.display()));
            rollback.move_aside(self.config.clone(), copy.clone())?;
            rollback.notes.push(format!("The earlier settings are kept in {}.", copy.display()));
        }
        if self.displaced.is_some() {
            // A folder inside, because the state directory may be a mount point.
            let folder = self.state.join(label);
            files::make_directory(&folder).map_err(Failure::failed)?;
            rollback.folder = Some(folder.clone());
            for entry in std::fs::read_dir(&self.state)?.collect::<Result<Vec<_>, _>>()? {
                let name = entry.file_name().to_string_lossy().into_owned();
                if !name.contains(MARK) && !name.starts_with(PURGED_PREFIX) && name != "lost+found" {
                    rollback.move_aside(entry.path(), folder.join(entry.file_name()))?;
                }
            }
            rollback
                .notes
                .push(format!("The earlier transactions and keys are kept in {}.", folder.display()));
        }
        Ok(rollback)
    }
}

/// Brings the earlier peer back when dropped, unless the new one is complete.
#[derive(Default)]
pub(super) struct Rollback {
    /// The earlier and the present path of each file or directory.
    moved: Vec<(PathBuf, PathBuf)>,
    folder: Option<PathBuf>,
    restarts_service: bool,
    /// Tell the user where the files are.
    notes: Vec<String>,
    is_cancelled: Cell<bool>,
}

impl Rollback {
    fn move_aside(&mut self, from: PathBuf, to: PathBuf) -> Result<(), Failure> {
        std::fs::rename(&from, &to).map_err(|error| {
            Failure::Failed(format!("cannot move {} to {}: {error}", from.display(), to.display()))
        })?;
        self.moved.push((from, to));
        Ok(())
    }

    /// Makes the replacement final, and says where the earlier files are.
    pub(super) fn cancel(&self, console: &mut Console<'_>) -> Result<(), Failure> {
        self.is_cancelled.set(true);
        for note in &self.notes {
            writeln!(console.err, "{note}")?;
        }
        Ok(())
    }
}

impl Drop for Rollback {
    fn drop(&mut self) {
        if self.is_cancelled.get() {
            return;
        }
        let mut is_whole = true;
        for (earlier, present) in self.moved.iter().rev() {
            // Only the failed command can have created a directory at this path.
            let _absent = std::fs::remove_dir_all(earlier);
            is_whole &= std::fs::rename(present, earlier).is_ok();
        }
        if let Some(folder) = &self.folder {
            let _not_empty = std::fs::remove_dir(folder);
        }
        if self.restarts_service && is_whole {
            Service::start_again();
        }
    }
}
