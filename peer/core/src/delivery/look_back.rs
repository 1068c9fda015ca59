//! Decides how far a subscription reads the log before its start.
//!
//! New transactions overtake a backlog, so a log may hold number 2,001 and after it the numbers 1 to 2,000. A subscription that starts
//! after these sees only the last of them. When 2,002 arrives, it has to look further back, or it would report 2,001 as missing.

use crate::types::WallTime;

/// Windows that one subscription reads at most. Guess: about a second, and more than a shop sells during an outage.
const WINDOWS_MAX: usize = 128;

/// What a window of the log contained.
#[derive(Debug, Clone, Copy)]
pub(super) struct WindowSummary {
    pub(super) first_position: u64,
    pub(super) first_received: WallTime,
    /// When the oldest of its transactions that came in a backlog was published.
    pub(super) backlog_published: Option<WallTime>,
}

/// The part of the log that may hold transactions which overtook a backlog.
#[derive(Debug, Clone, Copy)]
pub(super) struct LookBack {
    /// The next window ends here.
    pub(super) position: u64,
    /// Whether a number is missing. Until then nothing is read.
    pub(super) is_needed: bool,
    /// Transactions that overtook the backlog arrived after this time.
    since: WallTime,
    windows_left: usize,
}

impl LookBack {
    /// `None` if the subscription's first window has no backlog, or nothing lies before it.
    pub(super) fn before(window: WindowSummary) -> Option<Self> {
        let since = window.backlog_published?;
        Self { position: 0, is_needed: false, since, windows_left: WINDOWS_MAX }.continue_before(window)
    }

    /// `None` if this window was the last one to read.
    pub(super) fn continue_before(self, window: WindowSummary) -> Option<Self> {
        let position = window.first_position - 1;
        let windows_left = self.windows_left.checked_sub(1)?;
        let is_in_backlog = window.backlog_published.is_some() || window.first_received >= self.since;
        (position > 0 && is_in_backlog).then_some(Self { position, windows_left, ..self })
    }
}
