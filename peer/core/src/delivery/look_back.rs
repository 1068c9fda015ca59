//! Decides how far back a subscription reads the log before its start position, to avoid reporting a false
//! gap. It reads backwards in *windows* of consecutive transactions.
//!
//! A *backlog* is a publisher's older transactions, which this peer fetches late, for example after an
//! outage. New transactions overtake a backlog, so a log may hold number 2,001 and after it the numbers 1 to
//! 2,000. A subscription that starts after these sees only the last of them. When 2,002 arrives, the
//! subscription has to look further back, or it would report 2,001 as missing.

use crate::types::WallTime;

/// The limit on windows that one subscription reads. Guess: they take about a second, and hold more
/// transactions than a shop's sales during an outage.
const WINDOWS_MAX: usize = 128;

/// What a window of the log contained.
#[derive(Debug, Clone, Copy)]
pub(super) struct WindowSummary {
    pub(super) first_position: u64,
    pub(super) first_received: WallTime,
    /// The earliest time of publication among the window's backlog transactions; `None` if it has none.
    pub(super) backlog_published: Option<WallTime>,
}

/// The part of the log that may hold transactions which overtook a backlog.
#[derive(Debug, Clone, Copy)]
pub(super) struct LookBack {
    /// The next window ends here.
    pub(super) position: u64,
    /// The subscription has postponed a transaction whose predecessor it has not seen. Windows are read only
    /// then, or while another transaction waits for its predecessor.
    pub(super) is_needed: bool,
    /// Transactions that overtook the backlog arrived after this time.
    since: WallTime,
    windows_left: usize,
}

impl LookBack {
    /// Begins a look-back before the subscription's first window. `None` if that window has no backlog, or
    /// nothing lies before it.
    pub(super) fn before(window: WindowSummary) -> Option<Self> {
        let since = window.backlog_published?;
        Self { position: 0, is_needed: false, since, windows_left: WINDOWS_MAX }.continue_before(window)
    }

    /// Moves on to the window before this one. `None` if the log or the allowed windows are used up, or if
    /// this window has no backlog and begins before the backlog was published.
    pub(super) fn continue_before(self, window: WindowSummary) -> Option<Self> {
        let position = window.first_position - 1;
        let windows_left = self.windows_left.checked_sub(1)?;
        let is_in_backlog = window.backlog_published.is_some() || window.first_received >= self.since;
        (position > 0 && is_in_backlog).then_some(Self { position, windows_left, ..self })
    }
}
