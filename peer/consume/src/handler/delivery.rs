//! What a handler gets, and how it can fail.

use std::time::Duration;

use sorcha_text::format_duration;

use crate::event::Transaction;

/// What the body that a handler gets belongs to.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Delivery<'a> {
    Transaction(&'a Transaction),
    /// The body is the event as JSON. `kind` is `gap`, `origin-gap` or `erasure`.
    Notice {
        kind: &'static str,
        cursor: &'a str,
    },
}

/// Why a handler has not acknowledged an event.
#[derive(Debug)]
pub(crate) enum HandlerError {
    /// The handler has got the event, so this counts as an attempt.
    Failed(String),
    /// The command cannot be started, or the service accepts no connection.
    Unavailable(String),
    /// The handler has asked to get no event for now. `wait` is zero if it has named no time.
    Busy { reason: String, wait: Duration },
    /// The handler cannot work until its user changes it.
    Unusable(String),
}

impl HandlerError {
    pub(super) fn timed_out(timeout: Duration) -> Self {
        Self::Failed(format!("the handler took longer than --timeout {}", format_duration(timeout)))
    }
}
