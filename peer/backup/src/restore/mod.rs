//! Restores a backup into a peer, which verifies each part like anything from another peer. Nothing here
//! writes to the backup.
//!
//! | module | job |
//! |---|---|
//! | `manual`, `drill`, `initial` | `backup restore`, `backup drill` and `backup write --restore` |
//! | `networks` | what `recover` reads from a backup |
//! | `backup` | the steps of one restore |
//! | `rollback` | has the peer remember what `--until` has undone |
//! | `copies`, `selection`, `revocations`, `void`, `given_up`, `undone` | decide which series, registers and transactions come back |
//! | `records`, `transactions`, `replaced`, `resume` | send them, and record the progress |
//! | `target`, `outcome` | the calls to the peer, and the result |

mod backup;
mod copies;
mod cursors;
mod definitions;
mod drill;
mod given_up;
mod initial;
mod manual;
mod networks;
mod outcome;
mod records;
mod replaced;
mod resume;
mod revocations;
mod rollback;
mod selection;
mod target;
mod transactions;
mod undone;
mod void;

#[cfg(test)]
mod tests;

#[cfg(test)]
pub(crate) use self::backup::Backup;
pub(crate) use self::copies::is_restored;
pub(crate) use self::drill::drill;
pub use self::drill::{DrillHost, DrillTrust};
pub(crate) use self::initial::{InitialRestore, InitialRestoreArgs};
pub(crate) use self::manual::restore;
pub use self::networks::{BackedUpNetwork, read_networks};
pub(crate) use self::target::RestoreTarget;
