//! The command `sorcha-peer backup` (docs/internals/backup.md). It reads and restores a running peer through
//! the gRPC service `Backup`.
//!
//! A backup is a set of objects that never change. Those of one peer's store form a *series*: *packs* hold
//! its transactions, the *journal* its roots, declarations and erasures, and a *checkpoint* acknowledges what
//! was written before it. A restore is the union of all series.
//!
//! | module | job |
//! |---|---|
//! | `command`, `follow` | the command line, and the loop of `write --follow` |
//! | `configured` | runs that loop within a peer, for the setting `backup.to` |
//! | `write/` | one run of the writer; drops erased bodies and expired transactions |
//! | `restore/`, `members` | restores and drills |
//! | `verify`, `accept`, `inspect` | check a backup, accept its losses, and read single things from it |
//! | `verdict/` | reads a location, and judges whether the backup is whole |
//! | `loaded`, `catalog`, `journal`, `pack` | one series, and what its objects hold |
//! | `objects`, `names`, `encryption/` | encrypt and read one object, whose name has its length and hash |
//! | `location/` | a bucket or a directory |
//! | `peer_port` | how the operator's backup reaches a peer |

mod accept;
mod calls;
mod catalog;
mod clock;
mod command;
mod configured;
mod encryption;
mod follow;
#[cfg(test)]
mod histories;
mod inspect;
mod journal;
mod loaded;
mod location;
mod members;
mod names;
mod objects;
mod options;
mod pack;
mod peer_port;
mod progress;
mod restore;
mod verdict;
mod verify;
mod write;

pub use self::command::{BackupCommand, run};
pub use self::configured::{ConfiguredBackup, connect_over, write_configured};
pub use self::options::LocationArgs;
pub use self::restore::{BackedUpNetwork, DrillHost, DrillTrust, read_networks};
