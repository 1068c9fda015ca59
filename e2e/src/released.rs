//! The releases that today's programs must stay compatible with: their programs, their sources, and files
//! that they wrote.

use std::fmt;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

use anyhow::Context as _;
use tempfile::TempDir;

use crate::files::repository;
use crate::programs::{command_of, run};

/// Names a folder with a folder of programs for each commit. A relative path counts from the top of the
/// clone.
const FOLDER_VARIABLE: &str = "SORCHA_RELEASED";

const PROGRAM_NAMES: [&str; 3] = ["sorcha-peer", "sorcha-operator", "sorcha-bridge"];

/// The path of a file in `e2e/released/`.
pub fn released(file: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("released").join(file)
}

/// Extracts an archive of `e2e/released/`.
pub fn extract(archive: &str, directory: &Path) -> anyhow::Result<()> {
    run(Command::new("tar").arg("-xJf").arg(released(archive)).arg("-C").arg(directory))?.ok().map(drop)
}

/// A released commit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Release {
    /// The last release whose store today's peer imports.
    Imported,
    /// The last release that today's programs refuse as too old.
    Refused,
    /// The only release whose programs work together with today's.
    Latest,
}

/// The programs of one release, ready to run.
#[derive(Debug)]
pub struct Released {
    pub release: Release,
    pub directory: PathBuf,
    pub peer: PathBuf,
    pub operator: PathBuf,
    pub bridge: PathBuf,
}

impl Release {
    /// The abbreviated commit, which is also the name of its folder.
    pub fn commit(self) -> &'static str {
        match self {
            Self::Imported => "aae4963",
            Self::Refused => "012bf8a",
            Self::Latest => "fa70361",
        }
    }

    /// The version that its programs report.
    pub fn version(self) -> &'static str {
        match self {
            Self::Imported => "0.1.0",
            Self::Refused => "0.3.0",
            Self::Latest => "0.4.0",
        }
    }

    /// Its programs; an error says why they do not run on this machine.
    pub fn programs(self) -> Result<&'static Released, &'static str> {
        static PROGRAMS: [OnceLock<Result<Released, String>>; 3] = [const { OnceLock::new() }; 3];
        crate::needs::full_run()?;
        let found = PROGRAMS[self as usize].get_or_init(|| self.find().map_err(|error| format!("{error:#}")));
        found.as_ref().map_err(String::as_str)
    }

    fn find(self) -> anyhow::Result<Released> {
        let given = folder()?.join(self.commit());
        let is_plain = |name: &&str| given.join(name).is_file();
        anyhow::ensure!(
            PROGRAM_NAMES.iter().all(|name| is_plain(name) || given.join(format!("{name}.xz")).is_file()),
            "the programs of {self} are missing: run `cargo xtask released`, or set {FOLDER_VARIABLE} to a folder that has \
             them in {self}/"
        );
        let directory = if PROGRAM_NAMES.iter().all(is_plain) { given } else { self.unpack(&given)? };
        for name in PROGRAM_NAMES {
            run(command_of(&directory.join(name)).arg("--version"))
                .and_then(crate::programs::ProgramOutput::ok)
                .with_context(|| format!("{name} of {self} does not run here"))?;
        }
        Ok(Released {
            release: self,
            peer: directory.join("sorcha-peer"),
            operator: directory.join("sorcha-operator"),
            bridge: directory.join("sorcha-bridge"),
            directory,
        })
    }

    /// Unpacks the programs in `given` into cargo's target directory, once for all test programs.
    fn unpack(self, given: &Path) -> anyhow::Result<PathBuf> {
        let mut files = Vec::new();
        let mut bytes = 0;
        for name in PROGRAM_NAMES {
            let file = if given.join(name).is_file() { name.to_owned() } else { format!("{name}.xz") };
            bytes += given.join(&file).metadata()?.len();
            files.push((name, file));
        }
        let parent = crate::programs::profile_directory().join("released");
        // The size tells two builds of one commit apart.
        let directory = parent.join(format!("{self}-{bytes}"));
        if directory.is_dir() {
            return Ok(directory);
        }
        std::fs::create_dir_all(&parent)?;
        let partial = tempfile::tempdir_in(&parent)?;
        for (name, file) in files {
            // Other processes write the programs: one that this process has open for writing during a fork
            // cannot be started.
            run(Command::new("cp").arg(given.join(&file)).arg(partial.path()))?.ok()?;
            if file != name {
                run(Command::new("xz").arg("--decompress").arg(partial.path().join(&file)))
                    .context("xz is missing")?
                    .ok()?;
            }
            std::fs::set_permissions(partial.path().join(name), std::fs::Permissions::from_mode(0o755))?;
        }
        std::fs::set_permissions(partial.path(), std::fs::Permissions::from_mode(0o755))?;
        match std::fs::rename(partial.path(), &directory) {
            // Another test program may have been quicker.
            Err(error) if !directory.is_dir() => Err(error.into()),
            _ => Ok(directory),
        }
    }

    /// Extracts files or folders of its commit, such as `clients`, into a temporary directory, under the same
    /// relative paths.
    pub fn sources(self, paths: &[&str]) -> anyhow::Result<TempDir> {
        let directory = tempfile::Builder::new().prefix("sorcha-sources-").tempdir()?;
        let archive = directory.path().join("sources.tar");
        let mut git = Command::new("git");
        git.current_dir(repository("")).args(["archive", "--output"]).arg(&archive);
        run(git.args([self.commit(), "--"]).args(paths))?.ok()?;
        run(Command::new("tar").arg("-xf").arg(&archive).arg("-C").arg(directory.path()))?.ok()?;
        std::fs::remove_file(archive)?;
        Ok(directory)
    }

    /// Whether git has its commit, which a shallow clone lacks.
    pub fn is_in_history(self) -> bool {
        let mut git = Command::new("git");
        git.current_dir(repository("")).args(["cat-file", "-e", &format!("{self}^{{commit}}")]);
        run(&mut git).is_ok_and(|output| output.code == Some(0))
    }
}

impl fmt::Display for Release {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.commit())
    }
}

/// The folder that the variable names, otherwise the one that `cargo xtask released` fills.
fn folder() -> anyhow::Result<PathBuf> {
    if let Some(given) = std::env::var_os(FOLDER_VARIABLE).filter(|given| !given.is_empty()) {
        return Ok(repository(given));
    }
    let absolute = |name| std::env::var_os(name).map(PathBuf::from).filter(|path| path.is_absolute());
    let cache = absolute("XDG_CACHE_HOME").or_else(|| absolute("HOME").map(|home| home.join(".cache")));
    let cache =
        cache.with_context(|| format!("none of {FOLDER_VARIABLE}, XDG_CACHE_HOME and HOME is set"))?;
    Ok(cache.join("sorcha/released"))
}

/// Returns the programs of a release, by default the latest, or skips the test.
#[macro_export]
macro_rules! released_programs {
    () => {
        $crate::released_programs!($crate::released::Release::Latest)
    };
    ($release:expr) => {
        $crate::require!($crate::released::Release::programs($release))
    };
}

/// Returns a temporary directory with paths of a release's commit, or skips the test if git lacks the commit.
#[macro_export]
macro_rules! released_sources {
    ($release:expr, $paths:expr) => {{
        let release: $crate::released::Release = $release;
        if !release.is_in_history() {
            $crate::skip!(format!("git does not have commit {release}: run `git fetch --unshallow`"));
        }
        release.sources($paths)?
    }};
}
