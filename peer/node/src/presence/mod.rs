//! Which other peers are connected or away, and what they report of themselves.
//!
//! `sorcha_peer_core::presence` makes every decision. `reports` applies its rules to choose the peers that it
//! asks for their state, and `reported_problems` decides which problems those reports carry. In a network
//! with a roster, `tracker` applies the rules at an interval, and `last_seen` keeps the result across
//! restarts.

mod last_seen;
mod reported_problems;
pub mod reports;
mod tracker;

pub(crate) use last_seen::LastSeen;
pub(crate) use tracker::{AnnouncedLinks, track_members};
