//! The retention of a private register, as its *declaration* (the signed member list) sets it.
//!
//! An owner that lengthens the retention also signs an *expiry date*. Transactions published before that date
//! had expired under the shorter retention, and must not come back from a member that was off.

use std::time::Duration;

use super::window::{PastExpiry, RetentionWindow, subtract};
use crate::data::register::{Declaration, Role};
use crate::types::WallTime;

/// The age limit and the expiry date of one private register.
#[derive(Debug, Clone, Copy)]
pub(crate) struct DeclaredRetention {
    /// Transactions expire at this age; `None`: there is no age limit.
    pub(crate) age: Option<Duration>,
    /// The expiry date; the Unix epoch if there is none.
    expired_before: WallTime,
    /// The expiry date that the register had when this peer was added. This peer does not apply that date,
    /// so that it takes a history which the other members have restored since.
    pub(crate) ignored_expiry: WallTime,
}

impl DeclaredRetention {
    pub(crate) fn of(declaration: &Declaration) -> Self {
        Self {
            age: declaration.retention.age_ms.map(Duration::from_millis),
            expired_before: WallTime::from_unix_ms(declaration.expired_before_unix_ms),
            ignored_expiry: WallTime::default(),
        }
    }

    /// Ignores the expiry date of the first declaration that this peer gets, if the peer (whose URI is `me`)
    /// was first added after the last change of the retention.
    pub(crate) fn ignore_expiry_before_joining(&mut self, declaration: &Declaration, me: &str) {
        let first_grant = declaration.changes(me, Role::Member).first();
        if first_grant.is_some_and(|grant| grant.number >= declaration.retention.number) {
            self.ignored_expiry = WallTime::from_unix_ms(declaration.expired_before_unix_ms);
        }
    }

    /// Drops the expiry date unless it is later than `requested_at`, the time at which the administrator has
    /// asked this peer to accept expired transactions again.
    pub(crate) fn accept_expired(&mut self, requested_at: WallTime) {
        if self.expired_before <= requested_at {
            self.expired_before = WallTime::default();
        }
    }

    /// The window for everything but a restore.
    pub(crate) fn window(&self) -> RetentionWindow {
        let applies = self.expired_before > self.ignored_expiry;
        let before = if applies { self.expired_before } else { WallTime::default() };
        RetentionWindow { age: self.age, expired: PastExpiry::Declared { before } }
    }

    /// The publication time from which two members compare the register at the time `at`, if one of them
    /// keeps nothing above the age `age_max`.
    pub(crate) fn compared_from(&self, at: WallTime, age_max: Option<Duration>) -> WallTime {
        let floor = self.window().floor(at);
        age_max.map_or(floor, |age| floor.max(subtract(at, age)))
    }

    /// The window for a restore from a backup. It includes an ignored expiry date, which the other members
    /// may still apply.
    pub(crate) fn window_for_restore(&self) -> RetentionWindow {
        RetentionWindow { age: self.age, expired: PastExpiry::Declared { before: self.expired_before } }
    }
}
