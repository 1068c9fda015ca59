//! Which other peers are connected or away, and what they report of themselves.
//!
//! `sorcha_peer_core::presence` makes every decision. `reports` applies its rules to choose the peers that it
//! asks for their state, and `own_report` builds this peer's answer. `reported_problems` decides which
//! problems a report carries, and `shared_registers` what it says about private registers. `lag` compares its
//! counts with this peer's store. In a network with a roster, `tracker` applies the rules at an interval, and
//! `last_seen` keeps the result across restarts.

pub mod lag;
mod last_seen;
mod own_report;
mod reported_problems;
pub mod reports;
mod shared_registers;
mod tracker;

pub(crate) use last_seen::LastSeen;
pub use reported_problems::is_of_reporter;
pub use shared_registers::list_shared;
pub(crate) use tracker::{AnnouncedLinks, track_members};
