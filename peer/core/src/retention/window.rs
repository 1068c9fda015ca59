//! The retention window of a register: which publication times this peer accepts, which it may delete, and
//! when another peer's copy of a transaction counts.
//!
//! Here the *cutoff* is the time at which the window begins; it has nothing to do with removed writers. In a
//! private register, the cutoff equals the floor. The floor of the open registers is stored, and follows the
//! cutoff only as fast as retention deletes.
//!
//! The local clock (`wall`) may be wrong, so `TimeBounds` also has the `earliest` and the `latest` time that
//! may be true. Each decision takes the cautious one. Deleting cannot be undone, so it needs a `TrustedTime`,
//! which only a steady clock gives.

use std::time::Duration;

use sorcha_registers::RETENTION_AGE_MS_MIN;

use super::holder::CopyHolder;
use crate::clock_trust::{TimeBounds, TrustedTime};
use crate::types::WallTime;

/// The publication times that this peer keeps, of one private register or of all open registers.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RetentionWindow {
    /// Transactions expire at this age; `None`: there is no age limit.
    pub(super) age: Option<Duration>,
    pub(super) expired: PastExpiry,
}

/// What has expired already, and stays expired even if the age limit is raised.
#[derive(Debug, Clone, Copy)]
pub(super) enum PastExpiry {
    /// The floor of the open registers, and what has moved it there.
    Stored { floor: WallTime, cause: ExpiryCause },
    /// The date that an owner of a private register has signed when lengthening its retention.
    Declared { before: WallTime },
}

/// Which retention has made a transaction expire.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ExpiryCause {
    /// The limits that apply now.
    PresentRetention,
    /// Limits that may have been changed since, so the administrator can have the transaction accepted again.
    EarlierRetention,
}

/// How far this peer can rely on another peer's copy of a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum CopyValue {
    /// The transaction is delivered, and this peer may let go of it.
    Counts,
    /// The transaction has a second copy, which is enough for a submitter that waits for holders. But the
    /// holder is not the peer that is meant to keep it, so this peer must not let go of it.
    Interim,
    /// The holder has the transaction, but it is too old to spread, and retention here would delete it at
    /// once. The copy is enough for a drain, and for a transaction that is just getting a new date.
    Expiring,
    /// The copy proves nothing.
    Ignored,
}

impl CopyValue {
    /// Whether the holder counts for a submitter that waits for holders.
    pub(crate) fn is_second_copy(self) -> bool {
        matches!(self, Self::Counts | Self::Interim)
    }
}

impl RetentionWindow {
    /// Whether this peer takes a transaction that was published at this time.
    pub(crate) fn accepts(&self, published: WallTime, wall: WallTime) -> bool {
        published >= self.floor(wall)
    }

    /// The publication time before which this peer may delete by age; `None` if there is no age limit.
    pub(crate) fn may_delete_before(&self, time: TrustedTime) -> Option<WallTime> {
        self.age.map(|age| match self.expired {
            // The store applies its floor itself, and may just have been told to lower it.
            PastExpiry::Stored { .. } => subtract(time.date(), age),
            PastExpiry::Declared { .. } => self.cutoff(time.date()),
        })
    }

    /// Decides whether another peer's copy counts. The outbox (and thereby retention), the holders that a
    /// submitter waits for, a drain, and leaving a register all rely on this answer. A copy counts only at a
    /// destination (see `holder.rs`).
    ///
    /// `published` is known for a transaction that waits in the outbox. With `None`, the answer is about the
    /// holder alone.
    pub(crate) fn counts_as_copy(
        &self,
        holder: CopyHolder,
        published: Option<WallTime>,
        time: &TimeBounds,
    ) -> CopyValue {
        // A peer that was removed from a private register may still hold the transaction, but serves it to
        // no member.
        if !holder.is_durable || !holder.shares_register {
            return CopyValue::Ignored;
        }
        let is_destination = !holder.is_draining && !holder.is_outranked;
        let value = if is_destination { CopyValue::Counts } else { CopyValue::Interim };
        let Some(published) = published else { return value };
        // The latest time is used, because a clock that is behind makes new transactions too old for other
        // peers. The cutoff is used instead of the floor, because a peer that has just started still stores
        // older transactions, but is about to delete them.
        let cutoff = self.cutoff(time.latest);
        if published >= cutoff {
            value
        } else if is_destination && cutoff <= time.own_date {
            CopyValue::Expiring
        } else {
            // Either the holder is no destination, or the clocks differ so much that even a transaction that
            // is republished now, with the date `own_date`, would be too old.
            CopyValue::Ignored
        }
    }

    /// The time to delete by, once the clock has been steady for long enough for this window.
    pub(crate) fn trusted_time(&self, time: TimeBounds) -> Option<TrustedTime> {
        self.age.map_or(time.trusted(), |age| time.trusted_for(age))
    }

    /// The declared expiry date, if it is later than the age limit gives. No clock can raise this date beyond
    /// what an owner has signed, so the peer deletes up to it without a trusted time. A member that was off
    /// would otherwise deliver expired transactions until its clock is trusted.
    pub(crate) fn declared_expiry(&self, time: TimeBounds) -> Option<WallTime> {
        let PastExpiry::Declared { .. } = self.expired else { return None };
        let cutoff = self.cutoff(time.earliest);
        (cutoff > self.cutoff_by_age(time.earliest)).then_some(cutoff)
    }

    /// Why a transaction is not accepted; `None` if it is.
    pub(crate) fn expiry_cause(&self, published: WallTime, wall: WallTime) -> Option<ExpiryCause> {
        if self.accepts(published, wall) {
            return None;
        }
        Some(match self.expired {
            _ if published < self.cutoff_by_age(wall) => ExpiryCause::PresentRetention,
            PastExpiry::Stored { cause, .. } => cause,
            PastExpiry::Declared { .. } => ExpiryCause::EarlierRetention,
        })
    }

    /// Whether there is an age limit, or an earlier retention has expired something.
    pub(crate) fn is_limited(&self, wall: WallTime) -> bool {
        self.age.is_some() || self.cutoff(wall) > WallTime::default()
    }

    /// The publication time before which this peer accepts nothing.
    pub(crate) fn floor(&self, wall: WallTime) -> WallTime {
        match self.expired {
            PastExpiry::Stored { floor, .. } => floor,
            PastExpiry::Declared { .. } => self.cutoff(wall),
        }
    }

    /// The publication time at which the window begins if the true time is `at`.
    pub(crate) fn cutoff(&self, at: WallTime) -> WallTime {
        let expired_before = match self.expired {
            PastExpiry::Stored { floor, .. } => floor,
            // An owner whose clock is ahead must not make new transactions expire.
            PastExpiry::Declared { before } => {
                before.min(WallTime::from_unix_ms(at.as_unix_ms().saturating_sub(RETENTION_AGE_MS_MIN)))
            }
        };
        expired_before.max(self.cutoff_by_age(at))
    }

    fn cutoff_by_age(&self, at: WallTime) -> WallTime {
        self.age.map_or(WallTime::default(), |age| subtract(at, age))
    }
}

/// The publication time before which a peer with `retention.privateAge` may delete its copy of what another
/// member keeps for the register's whole retention; `None` until the clock has been steady for long enough.
pub(crate) fn may_trim_before(private_age: Duration, time: TimeBounds) -> Option<WallTime> {
    time.trusted_for(private_age).map(|time| subtract(time.date(), private_age))
}

/// The time that lies `age` before `time`, but not before the Unix epoch.
pub(crate) fn subtract(time: WallTime, age: Duration) -> WallTime {
    let age_ms = age.as_secs().saturating_mul(1000).saturating_add(age.subsec_millis().into());
    WallTime::from_unix_ms(time.as_unix_ms().saturating_sub(age_ms))
}
