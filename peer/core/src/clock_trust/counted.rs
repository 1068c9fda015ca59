//! The *counted time*: the last time on which two clocks have agreed, plus the time that this peer has run
//! since. Nothing is deleted by a later time.
//!
//! Suppose that a peer stops on 1 March, and its clock shows 11 March when it starts again. The peer cannot
//! tell a wrong clock from ten days without power, so it counts on from 1 March. Once a linked peer says that
//! it is 11 March, the count moves there. A jump of the clock while the peer runs is treated alike.

use super::linked::{LinkedClocks, remove_lead};
use crate::types::WallTime;
use crate::types::bounds::{CLOCK_OFFSET_MS_MAX, PUBLISHED_AHEAD_MS_MAX};

/// The counted time is saved whenever it has moved this far. A shorter pause between two runs is believed, so
/// that a quick restart loses no running time.
const SAVE_INTERVAL_MS: u64 = PUBLISHED_AHEAD_MS_MAX;

/// The counted time, kept as its distance from the wall clock.
#[derive(Debug, Clone, Copy)]
pub(super) struct CountedTime {
    /// How far the wall clock is ahead of the counted time (negative: behind).
    lead_ms: i64,
    saved: WallTime,
}

impl CountedTime {
    /// Counts on from the time that an earlier run has `saved`.
    pub(super) fn new(saved: WallTime, wall: WallTime) -> Self {
        let pause_ms = wall.ms_after(saved);
        Self { lead_ms: if pause_ms.unsigned_abs() > SAVE_INTERVAL_MS { pause_ms } else { 0 }, saved }
    }

    /// The counted time while the wall clock shows `wall`.
    pub(super) fn at(self, wall: WallTime) -> WallTime {
        remove_lead(wall, self.lead_ms)
    }

    /// Whether the wall clock shows the counted time.
    pub(super) fn is_confirmed(self) -> bool {
        self.lead_ms == 0
    }

    /// Leaves a jump of the wall clock out of the count.
    pub(super) fn skip_jump(&mut self, jump_ms: i64) {
        self.lead_ms = self.lead_ms.saturating_add(jump_ms);
    }

    /// Moves the count to the time on which two clocks agree. If no two agree, any of them may be the right
    /// one, so the count can only move back.
    pub(super) fn compare(&mut self, clocks: &LinkedClocks) {
        self.lead_ms = match clocks.find_agreed_lead_ms() {
            Some(lead_ms) if lead_ms.unsigned_abs() <= CLOCK_OFFSET_MS_MAX => 0,
            Some(lead_ms) => lead_ms,
            None => clocks.largest_lead_ms().map_or(self.lead_ms, |lead_ms| lead_ms.max(self.lead_ms)),
        };
    }

    /// The counted time, if it is due to be saved.
    pub(super) fn take_unsaved(&mut self, wall: WallTime) -> Option<WallTime> {
        let counted = self.at(wall);
        (counted.ms_after(self.saved).unsigned_abs() >= SAVE_INTERVAL_MS).then(|| {
            self.saved = counted;
            counted
        })
    }
}
