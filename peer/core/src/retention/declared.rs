//! The retention of a private register, which the register's declaration sets.
//!
//! Suppose that an owner raises the age limit from 7 to 30 days on 20 March. The transactions from before 13
//! March are deleted already, and must not come back from a member that was off. So the owner also signs 13
//! March as the *expiry date*, and members accept nothing that was published before it.
//!
//! An administrator may want those transactions back, from a backup. There are two exceptions for that:
//!
//! - The administrator can tell each member to drop the expiry date, so that it takes restored transactions.
//! - A peer that becomes a member after 20 March ignores the date. It takes whatever the others hold, which
//!   includes the restored transactions.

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
    /// The expiry date that the register had when this peer was added. Only a later date applies here.
    pub(crate) ignored_expiry: WallTime,
}

impl DeclaredRetention {
    /// The retention that a declaration states. The caller sets `ignored_expiry`, which no declaration has.
    pub(crate) fn of(declaration: &Declaration) -> Self {
        Self {
            age: declaration.retention.age_ms.map(Duration::from_millis),
            expired_before: WallTime::from_unix_ms(declaration.expired_before_unix_ms),
            ignored_expiry: WallTime::default(),
        }
    }

    /// Ignores the expiry date of the first declaration that this peer gets, if the peer (whose URI is `me`)
    /// was first added with or after the last change of the retention.
    pub(crate) fn ignore_expiry_before_joining(&mut self, declaration: &Declaration, me: &str) {
        let first_grant = declaration.changes(me, Role::Member).first();
        // Each change has the number of the declaration that made it.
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

    /// The publication times that this peer accepts from other members, and keeps.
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

    /// The publication times that this peer accepts from a backup. Here an ignored expiry date applies too,
    /// because the other members may still apply it, and would refuse the restored transactions.
    pub(crate) fn window_for_restore(&self) -> RetentionWindow {
        RetentionWindow { age: self.age, expired: PastExpiry::Declared { before: self.expired_before } }
    }
}
