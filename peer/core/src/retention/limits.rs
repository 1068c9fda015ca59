//! What the core tells the store to delete of the open registers in one run of retention.

use crate::types::WallTime;

/// Which transactions a store keeps, by publication time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RetentionLimits {
    /// Transactions published before this are removed.
    pub before: WallTime,
    /// While transactions take more bytes than this, the oldest is removed; `u64::MAX`: no limit.
    pub bytes_max: u64,
    /// Transactions published at or after this are kept, regardless of the other limits.
    pub keep_from: WallTime,
    /// Upper bound of the floor. A floor above this bound was set by a clock that was ahead, and is lowered
    /// to it.
    pub floor_max: WallTime,
}

impl RetentionLimits {
    /// Limits that leave the floor as it is, and remove nothing, not even below the floor.
    pub fn sparing_open() -> Self {
        Self { keep_from: WallTime::default(), ..Self::default() }
    }

    /// The floor at the start of a retention step, given the previous `floor`.
    pub fn floor(&self, floor: WallTime) -> WallTime {
        floor.min(self.floor_max).max(self.before.min(self.keep_from))
    }

    /// Whether to remove a transaction published at this time, given the floor and the stored bytes. Does not
    /// apply to the outbox.
    pub fn removes(&self, published: WallTime, floor: WallTime, bytes: u64) -> bool {
        published < self.keep_from && (published < floor || bytes > self.bytes_max)
    }
}

/// Everything is kept.
impl Default for RetentionLimits {
    fn default() -> Self {
        let end = WallTime::from_unix_ms(u64::MAX);
        Self { before: WallTime::default(), bytes_max: u64::MAX, keep_from: end, floor_max: end }
    }
}
