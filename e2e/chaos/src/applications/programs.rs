//! Builds the programs of the applications with the client libraries of this source tree.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, anyhow};
use serde::{Deserialize, Serialize};
use sorcha_e2e::libraries::{CURRENT, Language, Sources};

/// Says how to start the programs of the last build.
const LIST_FILE: &str = "programs.json";

/// The program of the applications in each language.
#[derive(Serialize, Deserialize)]
pub(crate) struct Programs {
    pub(super) python: Program,
    pub(super) typescript: Program,
}

impl Programs {
    /// Builds the programs beside this executable, unless they are up to date. A build downloads packages, so
    /// it cannot happen in a run's network namespace.
    pub(crate) fn build() -> Result<()> {
        let (folder, _lock) = lock_folder()?;
        let programs = Self {
            python: Program::build(Language::Python, folder.join("python"))?,
            typescript: Program::build(Language::TypeScript, folder.join("typescript"))?,
        };
        Ok(std::fs::write(folder.join(LIST_FILE), serde_json::to_vec(&programs)?)?)
    }

    /// The programs of the last build, even if their sources have been edited since.
    pub(crate) fn load() -> Result<Self> {
        let (folder, _lock) = lock_folder()?;
        Ok(serde_json::from_slice(&std::fs::read(folder.join(LIST_FILE))?)?)
    }
}

fn lock_folder() -> Result<(PathBuf, File)> {
    let folder = std::env::current_exe()?.with_file_name("chaos-applications");
    std::fs::create_dir_all(&folder)?;
    let lock = File::create(folder.join("lock"))?;
    lock.lock()?;
    Ok((folder, lock))
}

/// A script with its interpreter and its library.
#[derive(Serialize, Deserialize)]
pub(super) struct Program {
    folder: PathBuf,
    command_line: Vec<PathBuf>,
}

impl Program {
    fn build(language: Language, folder: PathBuf) -> Result<Self> {
        let chaos = Path::new(env!("CARGO_MANIFEST_DIR"));
        let sources = Sources {
            worker: chaos.join("applications"),
            library: chaos.join("../../clients"),
            is_library_current: true,
        };
        let built = sources.build(language, &folder, CURRENT)?;
        let command_line =
            built.map_err(|reason| anyhow!("cannot build the application in {language:?}: {reason}"))?;
        Ok(Self { folder, command_line })
    }

    pub(super) fn interpreter(&self) -> &Path {
        &self.command_line[0]
    }

    /// Makes a command for the interpreter run the script.
    pub(super) fn complete_command(&self, command: &mut Command) {
        command.args(&self.command_line[1..]).env("PYTHONPATH", self.folder.join(CURRENT).join("src"));
        // Each of these would cost processor time at every start.
        command.env_remove("PYTHONDONTWRITEBYTECODE").env_remove("NODE_EXTRA_CA_CERTS");
    }
}
