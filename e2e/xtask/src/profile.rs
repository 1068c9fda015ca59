//! Chooses the profile in which xtask builds programs and tests.

use std::path::PathBuf;

use anyhow::{Result, bail};

use crate::shell::{Usage, Workspace};

/// Set to `dev`, this variable makes `test` and `generate` share the build of plain cargo and of `test --all`.
pub(crate) const VARIABLE: &str = "XTASK_PROFILE";

/// A profile of the workspace's Cargo.toml.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Profile {
    /// The shortest first build.
    Light,
    /// Optimises the dependencies, which pays in long runs.
    Dev,
    Release,
}

impl Profile {
    /// The profile that [`VARIABLE`] names, or else the one that `cargo xtask up` has begun to build.
    pub(crate) fn from_environment() -> Result<Self> {
        match std::env::var(VARIABLE).unwrap_or_default().as_str() {
            "" | "light" => Ok(Self::Light),
            "dev" => Ok(Self::Dev),
            other => bail!(Usage(format!("{VARIABLE} is '{other}': set it to light or dev"))),
        }
    }

    /// The option that selects it.
    pub(crate) fn option(self) -> &'static str {
        match self {
            Self::Light => "--profile=light",
            Self::Dev => "--profile=dev",
            Self::Release => "--profile=release",
        }
    }

    /// The directory into which cargo puts its programs.
    pub(crate) fn directory(self, workspace: &Workspace) -> Result<PathBuf> {
        let name = match self {
            Self::Light => "light",
            Self::Dev => "debug",
            Self::Release => "release",
        };
        Ok(workspace.target_directory()?.join(name))
    }
}
