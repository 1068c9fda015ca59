//! This peer's membership in a network without an operator: it keeps the roster, passes it on, and takes its own certificates from it.
//!
//! The files are the truth: commands such as `sorcha-peer invite` and `remove` change them, and the running peer notices.

mod caller;
mod exchange;
mod files;
mod presence;
mod upkeep;

pub use caller::{JoinNetworkError, join};
pub use exchange::RosterExchange;
pub use files::{MemberFiles, MembersError};
pub use upkeep::{Upkeep, keep_up};
