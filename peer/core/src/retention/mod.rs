//! Answers "what may be deleted?" for open and private registers alike.
//!
//! Every register has a [`RetentionWindow`]. A transaction is outside the window if it is older than the
//! register's retention age, or if it has expired before. The window answers three questions. Each uses the
//! time that errs towards keeping data:
//!
//! | question | method | time |
//! |---|---|---|
//! | Does this peer take the transaction? | `accepts` | the wall clock, since a refusal can be undone |
//! | What may this peer delete? | `may_delete_before` | a trusted time |
//! | Can this peer rely on another peer's copy? | `counts_as_copy` | the latest possible time |
//!
//! A transaction that was submitted here is never deleted before a copy of it has counted. `holder.rs` says
//! at which peers a copy counts.
//!
//! The two kinds of register differ in what remembers an earlier expiry. The open registers share a floor in
//! the local store (`stored_floor.rs`). A private register has a date in its signed member list
//! (`declared.rs`).
//!
//! The setting `retention.privateAge` lets one member keep less of a private register than the register
//! declares. It does not narrow the window, so the peer still accepts an older transaction. But the peer does
//! not fetch such a transaction, and deletes it once another member keeps it for the register's whole
//! retention (`may_trim_before`, `durability/trimming/`).

mod declared;
mod holder;
mod limits;
mod stored_floor;
#[cfg(test)]
mod tests;
mod window;

use std::time::Duration;

pub(crate) use self::declared::DeclaredRetention;
pub(crate) use self::holder::{CopyHolder, HolderRank};
pub use self::holder::{Distance, KnownHolder};
pub use self::limits::RetentionLimits;
pub(crate) use self::stored_floor::{RunKind, StoredFloor};
pub(crate) use self::window::{CopyValue, ExpiryCause, RetentionWindow, may_trim_before, subtract};

/// How often retention runs; a run that finds nothing costs two reads. Guess: an age limit of an hour need
/// not be exact to the second.
pub(crate) const RUN_INTERVAL: Duration = Duration::from_secs(5);
