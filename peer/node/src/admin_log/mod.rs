//! The log of administrative actions: who has admitted, removed, banned, erased or restored what. It is a
//! file in the state directory, to which the running peer and commands such as `sorcha-peer remove` append.
//!
//! No action fails because its entry cannot be written: an administrator must be able to remove a stolen
//! machine while the disk is full.

mod entry;
mod eviction;
mod file;
mod log;
mod snapshot;
mod tracked_file;

pub use self::entry::{Actor, Entry, Source};
pub use self::log::AdminLog;
pub use self::snapshot::FileItem;
pub use self::tracked_file::TrackedFile;
