//! Small files in which a program remembers state across restarts, such as its bans or its neighbours.
//!
//! Each file is a [`StateFile`] with a [`Policy`], which declares the file's format and mode, and what
//! happens if the file is damaged or cannot be written. Three rules hold for all of them:
//!
//! - A missing or damaged file never stops the program. The owner of the file starts without its content.
//! - A write replaces the whole file atomically, and succeeds only once the file and its name are on disk.
//! - The writes of one [`StateFile`] and its clones happen one at a time.
//!
//! Keys, certificates and the roster are not state files, because a peer must not run without them.

mod file;
mod format;
mod policy;
#[cfg(test)]
mod tests;

pub use file::StateFile;
pub use format::{DecodeError, Format};
pub use policy::{Damage, OnDamage, OnFailedWrite, Policy};
pub use sorcha_pki::files::FileError;
