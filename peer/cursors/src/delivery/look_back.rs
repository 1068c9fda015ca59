//! Decides how far back a subscription reads the log before its start position, to avoid reporting a false
//! gap. It reads backwards in *windows* of consecutive transactions.
//!
//! New transactions overtake a backlog, so a log may hold number 2,001 and after it the numbers 1 to 2,000. A
//! subscription that starts after these sees only the last of them. When 2,002 arrives, the subscription has
//! to look further back, or it would report 2,001 as missing.
//!
//! A backlog is recognized by its age on arrival. A clock that is behind hides that age, so transactions that
//! are dated well after their arrival count as a backlog too. Where the log shows neither sign, the
//! subscription still looks back, but only when it is about to report a gap.

use sorcha_peer_core::types::WallTime;

use super::arrival::{Arrival, RECONCILED_AFTER_MS, is_reconciled};

/// The limit on windows that one subscription reads. Guess: they take about a second, and hold more
/// transactions than a shop's sales during an outage.
const WINDOWS_MAX: usize = 128;

#[derive(Debug, Clone, Copy)]
pub(super) struct WindowSummary {
    first_position: u64,
    first_received: WallTime,
    /// The earliest time of publication among the window's backlog transactions; `None` if it has none.
    backlog_published: Option<WallTime>,
}

/// The part of the log that may hold transactions which overtook a backlog.
#[derive(Debug, Clone, Copy)]
pub(super) struct LookBack {
    /// The next window ends here.
    pub(super) position: u64,
    /// The subscription has postponed a transaction whose predecessor it has not seen.
    pub(super) is_needed: bool,
    /// Transactions that overtook the backlog arrived after this time. `None`: the log shows no backlog here.
    since: Option<WallTime>,
    windows_left: usize,
}

impl LookBack {
    /// Begins a look-back before the subscription's first window. `None` if nothing lies before it.
    pub(super) fn before(window: WindowSummary) -> Option<Self> {
        let since = window.backlog_published;
        Self { position: 0, is_needed: false, since, windows_left: WINDOWS_MAX }.continue_before(window)
    }

    /// Whether the next window may hold transactions that overtook a known backlog. If so, the subscription
    /// reads that window as soon as a transaction lacks its predecessor.
    pub(super) fn is_in_backlog(self) -> bool {
        self.since.is_some()
    }

    /// Moves on to the window before `window`. `None` if the log or the allowed windows are used up.
    pub(super) fn continue_before(self, window: WindowSummary) -> Option<Self> {
        let position = window.first_position - 1;
        let windows_left = self.windows_left.checked_sub(1)?;
        // The backlog ends at a window that has no backlog transaction and began to arrive before `since`.
        let has_backlog = window.backlog_published.is_some();
        let since = self.since.filter(|since| has_backlog || window.first_received >= *since);
        let is_needed = self.is_needed && since.is_some();
        (position > 0).then_some(Self { position, is_needed, since, windows_left })
    }
}

/// Extracts what the look-back needs to know about a window. `None` if the window is empty.
pub(super) fn summarize(window: &[Arrival<'_>]) -> Option<WindowSummary> {
    let first = window.first()?;
    Some(WindowSummary {
        first_position: first.position,
        first_received: first.received,
        backlog_published: window.iter().filter_map(backlog_published).min(),
    })
}

/// The earliest time at which a transaction that may be part of a backlog was published. `None` if it arrived
/// promptly. A date well after the arrival shows that the clocks disagree, so the result is then time 0.
fn backlog_published(stored: &Arrival<'_>) -> Option<WallTime> {
    let published = stored.header.published;
    if published.as_unix_ms().saturating_sub(stored.received.as_unix_ms()) >= RECONCILED_AFTER_MS {
        return Some(WallTime::default());
    }
    is_reconciled(stored.header, stored.received).then_some(published)
}
