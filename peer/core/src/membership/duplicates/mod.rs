//! Detects two processes that run under one identity, and tells that from a restart.
//!
//! Of two processes, the one with the higher incarnation wins: every peer closes its links to the other
//! process. A restarted peer leaves links and records behind that look the same, so a duplicate is reported
//! only with proof that both processes run.
//!
//! `RivalWatch` finds that proof for this peer's own identity, and `SupersededLinks` for other peers.

mod rival;
mod superseded_links;
mod warning;

pub(super) use self::rival::RivalWatch;
pub(super) use self::superseded_links::SupersededLinks;
