//! The core's copy of the floor that the store keeps for the open registers. Each run of retention raises the
//! floor above what it deletes.
//!
//! If the floor lies in the future, either the clock was ahead or it is behind now. The peer then *suspends*
//! the stored floor and works with a provisional one. It leaves the stored floor and the transactions of open
//! registers alone until the clock is trusted or is set forward again.

use std::time::Duration;

use super::limits::RetentionLimits;
use super::window::{ExpiryCause, PastExpiry, RetentionWindow, subtract};
use crate::clock_trust::{STEADY_AFTER, TimeBounds, has_jumped};
use crate::types::bounds::RETAINED_AGE_MIN;
use crate::types::{Now, WallTime};

/// A stored floor that is not applied, because it lay in the future.
#[derive(Debug, Clone, Copy)]
struct Suspension {
    floor: WallTime,
    since: Now,
}

/// What a run of retention does to the stored floor.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RunKind {
    /// The floor stays or rises.
    Ordinary,
    /// The floor is lowered, which ends its suspension.
    Correction,
}

/// The floor of the open registers.
#[derive(Debug)]
pub(crate) struct StoredFloor {
    /// The floor in force, which is provisional during a suspension.
    applied: WallTime,
    /// The floor when the peer started, which it may have set under other retention settings.
    at_start: WallTime,
    suspension: Option<Suspension>,
    /// The highest time up to which any register was deleted since the start.
    deleted_before: WallTime,
}

impl StoredFloor {
    /// Starts with the floor of a store that was just opened.
    pub(crate) fn new(floor: WallTime) -> Self {
        Self { applied: floor, at_start: floor, suspension: None, deleted_before: WallTime::default() }
    }

    /// The window of the open registers under this age limit.
    pub(crate) fn window(&self, age: Option<Duration>) -> RetentionWindow {
        let has_risen = self.applied > self.at_start;
        let cause = if has_risen { ExpiryCause::PresentRetention } else { ExpiryCause::EarlierRetention };
        RetentionWindow { age, expired: PastExpiry::Stored { floor: self.applied, cause } }
    }

    /// Whether retention may have deleted a transaction of any register since the start. That is possible
    /// even if the transaction is accepted now: a window grows when the clock is set back, or when its
    /// retention is lengthened.
    pub(crate) fn may_have_deleted(&self, published: WallTime) -> bool {
        published < self.deleted_before
    }

    /// Records that the store deletes transactions that were published before this time.
    pub(crate) fn note_deletion(&mut self, before: WallTime) {
        self.deleted_before = self.deleted_before.max(before);
    }

    /// Suspends a floor that lies in the future, where it would refuse every new transaction. Applies a
    /// suspended floor again once the clock has jumped past it. Returns whether the floor was lowered.
    pub(crate) fn follow_clock(&mut self, now: Now, age: Option<Duration>) -> bool {
        let is_set_forward =
            |suspension: &mut Suspension| suspension.floor <= now.wall && has_jumped(suspension.since, now);
        if let Some(suspension) = self.suspension.take_if(is_set_forward) {
            self.applied = suspension.floor;
        }
        if self.applied <= now.wall {
            return false;
        }
        self.suspension.get_or_insert(Suspension { floor: self.applied, since: now });
        self.note_deletion(self.applied);
        // The provisional floor lies back by the age limit, but at most by the time that it takes to trust
        // the clock (`STEADY_AFTER`).
        let provisional_age = age.unwrap_or(STEADY_AFTER).clamp(RETAINED_AGE_MIN, STEADY_AFTER);
        self.applied = subtract(now.wall, provisional_age);
        true
    }

    /// Decides what a run may delete of the open registers, under an age limit and a limit in bytes. Raises
    /// the floor before the store answers, so that no deleted transaction is acknowledged meanwhile.
    pub(crate) fn begin_run(
        &mut self,
        age: Option<Duration>,
        bytes_max: Option<u64>,
        time: TimeBounds,
    ) -> (RetentionLimits, RunKind) {
        let window = self.window(age);
        let trusted = window.trusted_time(time);
        let by_age = trusted.and_then(|trusted| window.may_delete_before(trusted));
        let mut limits = RetentionLimits {
            before: by_age.unwrap_or_default(),
            bytes_max: bytes_max.unwrap_or(u64::MAX),
            keep_from: subtract(time.wall, RETAINED_AGE_MIN),
            ..RetentionLimits::default()
        };
        let kind = match (self.suspension, trusted) {
            (None, _) => RunKind::Ordinary,
            (Some(_), None) => {
                // The store still has the floor from the future, and must not delete by it. Keeping
                // everything since the Unix epoch deletes nothing.
                limits.keep_from = WallTime::default();
                RunKind::Ordinary
            }
            (Some(_), Some(_)) => {
                // The transactions that were deleted or refused too early under the wrong clock come back
                // from other peers once the floor has moved back.
                limits.floor_max = by_age.unwrap_or(self.applied);
                RunKind::Correction
            }
        };
        self.applied = limits.floor(self.applied);
        self.note_deletion(self.applied);
        (limits, kind)
    }

    /// Takes the floor that the store reports after a successful run. The limit in bytes may have raised it.
    pub(crate) fn end_run(&mut self, kind: RunKind, stored: WallTime) {
        if kind == RunKind::Correction {
            self.suspension = None;
        }
        if self.suspension.is_none() {
            self.applied = self.applied.max(stored);
        }
    }

    /// Records that the store has dropped its floor, so that expired transactions are accepted again.
    pub(crate) fn clear(&mut self) {
        *self = Self { deleted_before: self.deleted_before, ..Self::new(WallTime::default()) };
    }
}
