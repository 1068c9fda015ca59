//! Chooses the date of this peer's transactions.
//!
//! Other peers hold back a transaction that is dated in the future, and its date can never be lowered. A date
//! that is too early can be raised by republishing. So a peer whose clock is far ahead of most linked peers
//! uses their time. One linked peer is enough, although its clock may be the wrong one.
//!
//! The correction stops at the start of the peer's certificate, because no peer accepts an earlier signature.

use std::time::Duration;

use super::linked::{LinkedClocks, remove_lead};
use crate::types::bounds::PUBLISHED_AHEAD_MS_MAX;
use crate::types::{Now, Time, WallTime};

/// How long submissions wait for a linked peer's time after a jump. After a sleep the links may be dead, and
/// no answer comes. Guess: a round trip on a bad line.
const ANSWER_WAIT: Duration = Duration::from_secs(2);

/// What the peer takes off its wall clock to date a transaction.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct OwnDates {
    /// How far the wall clock is ahead of most linked peers, or 0 if that is too little for them to hold a
    /// transaction back. The value is kept when the links are lost.
    lead_ms: i64,
    /// Until when submissions wait for a linked peer's time, after a jump of the wall clock.
    awaited_until: Time,
    /// When the certificate that signs the transactions became valid.
    pub(super) certified_since: WallTime,
}

impl OwnDates {
    /// The date of a transaction while the wall clock shows `wall`.
    pub(super) fn at(self, wall: WallTime) -> WallTime {
        remove_lead(wall, self.lead_ms).max(self.certified_since.min(wall))
    }

    /// Whether transactions get an earlier date than the wall clock shows.
    pub(super) fn is_corrected(self) -> bool {
        self.lead_ms > 0
    }

    /// A jump back lowers the lead. A jump forward may be a sleep, which leaves the lead as it is.
    pub(super) fn follow_jump(&mut self, jump_ms: i64) {
        self.set_lead(self.lead_ms.saturating_add(jump_ms.min(0)));
    }

    /// Takes the lead from the linked peers' clocks, and ends the wait for their time.
    pub(super) fn compare(&mut self, clocks: &LinkedClocks) {
        self.set_lead(clocks.find_median_lead_ms().unwrap_or(self.lead_ms));
        self.awaited_until = Time::ZERO;
    }

    fn set_lead(&mut self, lead_ms: i64) {
        self.lead_ms = if lead_ms > PUBLISHED_AHEAD_MS_MAX as i64 { lead_ms } else { 0 };
    }

    pub(super) fn await_comparison(&mut self, now: Now) {
        self.awaited_until = now.time + ANSWER_WAIT;
    }

    pub(super) fn awaits_comparison(self, now: Now) -> bool {
        now.time < self.awaited_until
    }
}
