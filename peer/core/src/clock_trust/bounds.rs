//! The wall clock may be wrong, so the peer handles each input with [`TimeBounds`]: the earliest and the
//! latest that the true time can be. An action that cannot be undone, such as deleting by age, needs a
//! [`TrustedTime`], which exists only once the clock has run for a while without a jump.

use std::time::Duration;

use crate::types::WallTime;

/// The wall clock is steady once it has run without a jump for this long. A clock that is briefly a year
/// ahead must not delete everything. Guess: a wrong clock after a boot or resume is corrected by then.
pub const STEADY_AFTER: Duration = Duration::from_secs(600);

/// Bounds on the true time. Both equal the wall clock while nothing contradicts it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct TimeBounds {
    /// The earliest of: the wall clock without a recent jump forward, the time of most linked peers, and the
    /// *counted time* (the last time on which two clocks agreed, plus this peer's running time since).
    pub earliest: WallTime,
    /// The wall clock, or the time of most linked peers if that is later.
    pub latest: WallTime,
    pub(crate) wall: WallTime,
    /// The date that a transaction of this peer gets now.
    pub(crate) own_date: WallTime,
    /// The size of a recent jump forward that `earliest` leaves out. `trusted_for` adds it back once the
    /// clock has been steady for long enough.
    pub(super) doubted_jump_ms: u64,
    /// How long the clock has run since its last jump, or since the start of the peer.
    pub(super) steady_for: Duration,
}

impl TimeBounds {
    /// The bounds of a clock that shows `latest`, and has run for `steady_for` without a jump.
    pub fn new(earliest: WallTime, latest: WallTime, steady_for: Duration) -> Self {
        Self { earliest, latest, wall: latest, own_date: latest, doubted_jump_ms: 0, steady_for }
    }

    /// The time for an action that cannot be undone, or `None` if the action must wait for a steady clock.
    pub fn trusted(self) -> Option<TrustedTime> {
        self.trusted_for(STEADY_AFTER)
    }

    /// The time for ending a `period`, such as a retention. A period below [`STEADY_AFTER`] shortens the wait
    /// for a steady clock. With a retention of one minute, one steady minute is enough: whatever was dated
    /// before the jump is then really a minute old.
    pub(crate) fn trusted_for(self, period: Duration) -> Option<TrustedTime> {
        let is_steady = self.steady_for >= period.min(STEADY_AFTER);
        let unix_ms = self.earliest.as_unix_ms().saturating_add(self.doubted_jump_ms);
        is_steady.then_some(TrustedTime(WallTime::from_unix_ms(unix_ms)))
    }
}

/// A time that a steady clock has reached, and that the peer has counted or had confirmed. Only
/// [`TimeBounds`] creates one, so a function that takes it cannot be called with an unchecked clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TrustedTime(WallTime);

impl TrustedTime {
    /// Milliseconds since the Unix epoch.
    pub fn as_unix_ms(self) -> u64 {
        self.0.as_unix_ms()
    }

    pub(crate) fn date(self) -> WallTime {
        self.0
    }
}
