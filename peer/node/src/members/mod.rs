//! This peer's membership in a network without an operator. The peer keeps the roster and exchanges it with
//! other peers. `certificates::sources::roster` takes the peer's own certificate from it.
//!
//! The files are the truth: commands such as `sorcha-peer invite` and `remove` change them, and the running
//! peer notices.

mod backup;
mod caller;
mod certificate_fault;
mod exchange;
mod files;
mod member_list;
mod newcomer;
mod roster_changes;
mod shared_roster;
mod upkeep;

pub use backup::{Inheritance, RosterBackup, RosterRestoreError};
pub use caller::{JoinNetworkError, UpdateError, call_member, join, read_remote_key};
pub use exchange::RosterExchange;
pub(crate) use files::{MEMBERS_DIRECTORY, WRITE_RETRY_DELAY};
pub use files::{MemberFiles, MembersError};
pub use shared_roster::SharedRoster;
pub use upkeep::{MembershipContext, maintain_membership};
