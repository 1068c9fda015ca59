//! The logic of a subscription: what the subscriber gets next and in which order, which gaps are reported,
//! and what is acknowledged.
//!
//! The caller that serves a subscriber asks [`Feed::next_step`] what to do, reads the store accordingly,
//! passes the result in, and delivers what comes out. [`Progress`] tracks deliveries and acknowledgements,
//! and [`CursorState`] is the part that is stored.

mod arrival;
mod cursor;
mod feed;
mod log;
mod look_back;
mod order;
mod positions;
mod progress;
mod skipped;

pub use crate::run_set::{Run, RunSet};
pub use arrival::{Arrival, is_reconciled};
pub use cursor::CursorState;
pub use feed::{Feed, FeedStep, START_WINDOW_BEFORE, StartWindow};
pub use log::{FilteredLog, LogItem, StoredErasure, StoredTransaction};
pub use order::{FeedItem, PREDECESSOR_WAIT};
pub use positions::{is_ahead_of_clock, position_before_start};
pub use progress::{AckMode, Progress, TooManyUnacknowledged, parse_resume_token};
pub use skipped::{SequenceRun, SequenceSet, SkippedNumbers};
