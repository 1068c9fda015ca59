//! Limits the log lines about expired leases of a cursor's workers to one per `LOG_INTERVAL`. The leases of
//! anonymous consumers are never logged, because a healthy anonymous consumer may let its lease expire.

use std::sync::Arc;
use std::time::Duration;

use sorcha_peer_core::types::Time;

use crate::event::Notice;

/// The least time between two log lines about one cursor. Guess.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(crate) struct ExpiryLog {
    logged_at: Option<Time>,
    /// The leases that have expired since then.
    unlogged: u64,
}

impl ExpiryLog {
    /// Counts a lease that has expired while `events` of its events had no result. Returns a notice if one is
    /// due.
    pub(crate) fn note(
        &mut self,
        cursor: &Arc<str>,
        worker: &Arc<str>,
        events: usize,
        now: Time,
    ) -> Option<Notice> {
        if self.logged_at.is_some_and(|at| now.since(at) < LOG_INTERVAL) {
            self.unlogged += 1;
            return None;
        }
        self.logged_at = Some(now);
        let unlogged = std::mem::take(&mut self.unlogged);
        Some(Notice::LeaseExpired {
            cursor: Arc::clone(cursor),
            worker: Arc::clone(worker),
            events,
            unlogged,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expiries_within_the_interval_are_counted_in_the_next_notice() {
        let cursor: Arc<str> = "billing".into();
        let worker: Arc<str> = "a".into();
        let mut log = ExpiryLog::default();
        let notices = [0, 1, 9, 10, 20]
            .map(|second| log.note(&cursor, &worker, 3, Time::ZERO + Duration::from_secs(second)));
        let expect = |unlogged| Notice::LeaseExpired {
            cursor: Arc::clone(&cursor),
            worker: Arc::clone(&worker),
            events: 3,
            unlogged,
        };
        assert_eq!(notices, [Some(expect(0)), None, None, Some(expect(2)), Some(expect(0))]);
    }
}
