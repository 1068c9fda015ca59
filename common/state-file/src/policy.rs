//! What the owner of a state file declares about it.
//!
//! The owner supplies the functions that log. A log line thus says what the fault means for the user, and has
//! the owner's module as its target.

use std::path::PathBuf;
use std::time::Duration;

use sorcha_pki::files::FileError;

use crate::format::{DecodeError, Format};

/// The rules of one state file.
#[derive(Debug)]
pub struct Policy<T> {
    pub format: Format<T>,
    /// The file's permissions, such as `0o600`. The umask does not affect them.
    pub mode: u32,
    pub on_damage: OnDamage,
    pub on_failed_write: OnFailedWrite,
}

/// What happens if a file exists, but cannot be read or decoded. In each case the file counts as missing.
#[derive(Debug, Clone, Copy)]
pub enum OnDamage {
    /// Nothing is logged, because the program learns the content again. The next write replaces the file.
    Ignore,
    /// The function logs the damage. The next write replaces the file.
    Log(fn(&Damage)),
    /// The file is renamed to `NAME.unreadable`, so that an administrator can recover its content. Then the
    /// function logs the damage.
    SetAside(fn(&Damage)),
}

/// What happens if a write fails, as it does on a full disk. In each case the caller also gets the error.
#[derive(Debug, Clone, Copy)]
pub enum OnFailedWrite {
    /// The earlier content stays, and the caller reports the error.
    ReturnError,
    /// The earlier content stays until the next write, and the function logs the error.
    Log(fn(&FileError)),
    /// As [`Self::Log`], and [`StateFile::save_changes`](crate::StateFile::save_changes) repeats the write
    /// after `delay`.
    Retry { delay: Duration, log: fn(&FileError) },
    /// The file is deleted, because outdated content does more harm than none. The caller reports the error.
    Delete,
}

/// A state file that cannot be read or decoded.
#[derive(Debug, thiserror::Error)]
#[error("{}: {cause}", path.display())]
pub struct Damage {
    pub path: PathBuf,
    pub cause: DecodeError,
    /// The file's new path, if [`OnDamage::SetAside`] has renamed it.
    pub kept_as: Option<PathBuf>,
}
