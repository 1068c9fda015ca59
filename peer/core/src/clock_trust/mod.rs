//! Answers "what time is it?" for everything that depends on the date.
//!
//! The wall clock dates new things, but it may be wrong. So each input has one [`TimeBounds`]: the earliest
//! and the latest that the true time can be. Two kinds of evidence move the bounds away from the wall clock.
//! The monotonic clock shows when the wall clock jumps, and the linked peers show when it stays wrong.
//!
//! A date has surely passed once the earliest time has reached it, and may have passed once the latest time
//! has. The earliest time follows a jump, or the pause between two runs, only once a linked peer confirms it
//! (`counted.rs`). Deleting by age needs more: a [`TrustedTime`], which exists only after the clock has run
//! without a jump for a while. Other peers can delay a deletion, but never make it precede the local clock.
//!
//! The peer dates its own transactions by the linked peers' time if its clock is far ahead (`own_dates.rs`).
//!
//! See docs/internals/clocks.md.

mod bounds;
mod counted;
mod evidence;
mod linked;
mod own_dates;

pub use self::bounds::{STEADY_AFTER, TimeBounds, TrustedTime};
pub(crate) use self::evidence::{ClockTrust, has_jumped};
pub use self::linked::OUTVOTING_PEERS_MIN;
pub(crate) use self::linked::{DateVerdict, LinkedClocks, median_lead_ms};
