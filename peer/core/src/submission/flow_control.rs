//! Applies backpressure to submissions when most linked peers cannot keep up with the transactions that this
//! peer sends. Otherwise the send queues would overflow, and the links would be closed under peak load.
//!
//! The *backlog* is the number of pushes that most peers have not acknowledged yet. Submissions always
//! proceed at a minimum rate, so a slow network cannot block an application that only waits for its own
//! peer's disk.
//!
//! After a jump of the clock, submissions also wait here until their date is known.

use std::collections::VecDeque;
use std::time::Duration;

use crate::context::Context;
use crate::context::timers::Timer;
use crate::types::{OpId, Time};

/// Submissions are delayed once the backlog has this many pushes. With the largest pushes that is half of a
/// link's send queue.
const WINDOW_PUSHES: usize = 1024;
/// How often delayed submissions are started. Guess: several times in one group commit.
const RELEASE_INTERVAL: Duration = Duration::from_millis(10);
/// Submissions that start in each interval however far other peers are behind: 500 a second. Guess: less than
/// a small machine stores.
const RELEASED_MIN: usize = 5;

/// The delayed submissions in order, each with the time of its arrival.
#[derive(Debug, Default)]
pub(super) struct FlowControl(VecDeque<(OpId, Time)>);

impl FlowControl {
    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    /// How long the oldest delayed submission has waited.
    pub(super) fn longest_delay(&self, now: Time) -> Duration {
        self.0.front().map_or(Duration::ZERO, |(_, since)| now.since(*since))
    }

    /// Whether a new submission must be delayed. It never overtakes a delayed one.
    pub(super) fn must_delay(&self, backlog: usize, ctx: &Context) -> bool {
        !self.0.is_empty() || backlog >= WINDOW_PUSHES || ctx.clock.awaits_time()
    }

    pub(super) fn delay(&mut self, op: OpId, ctx: &mut Context) {
        self.0.push_back((op, ctx.now.time));
        ctx.wake_in(Timer::FlowControl, RELEASE_INTERVAL);
    }

    /// Takes the submissions that may start now. `started` is the number of submissions that have started but
    /// are not pushed yet, and so will add to the backlog.
    pub(super) fn release(&mut self, started: usize, backlog: usize, ctx: &mut Context) -> Vec<OpId> {
        let room = if ctx.clock.awaits_time() {
            0
        } else {
            WINDOW_PUSHES.saturating_sub(backlog + started).max(RELEASED_MIN)
        };
        if room < self.0.len() {
            ctx.wake_in(Timer::FlowControl, RELEASE_INTERVAL);
        }
        self.0.drain(..room.min(self.0.len())).map(|(op, _)| op).collect()
    }
}
