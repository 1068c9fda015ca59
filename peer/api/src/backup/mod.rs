//! The peer's side of a backup: what `sorcha-peer backup write` reads, and how `backup restore` puts it back
//! (docs/internals/backup.md).

pub(crate) mod cursors;
pub(crate) mod locations;
pub(crate) mod partition;
pub(crate) mod read;
pub(crate) mod restore;
pub(crate) mod restore_state;
