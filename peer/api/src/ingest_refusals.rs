//! Tells the administrator about refused requests to `/v1/ingest`. A standard sender drops such a request,
//! and often without a trace.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// A sender is forgotten this long after its last refusal. Guess: longer than the interval of most senders.
const FORGET_AFTER: Duration = Duration::from_mins(10);
/// The least time between two log lines about one sender.
const LOG_INTERVAL: Duration = Duration::from_mins(1);

/// The recent refusals of one sender.
#[derive(Debug, Clone)]
pub(crate) struct RefusedSender {
    /// `None` stands for all callers without the token of an application.
    pub(crate) application: Option<String>,
    pub(crate) requests: u64,
    pub(crate) last_reason: String,
}

#[derive(Debug)]
struct Streak {
    sender: RefusedSender,
    refused_at: Instant,
    next_log_at: Instant,
}

/// The senders that were refused lately. The configuration limits the number of applications. Cheap to clone.
#[derive(Debug, Clone, Default)]
pub(crate) struct IngestRefusals(Arc<Mutex<BTreeMap<Option<String>, Streak>>>);

impl IngestRefusals {
    pub(crate) fn record(&self, application: Option<String>, reason: &str) {
        let now = Instant::now();
        let mut streaks = self.0.lock();
        streaks.retain(|_, streak| streak.is_recent());
        let streak = streaks.entry(application.clone()).or_insert(Streak {
            sender: RefusedSender { application, requests: 0, last_reason: String::new() },
            refused_at: now,
            next_log_at: now,
        });
        streak.refused_at = now;
        streak.sender.requests += 1;
        reason.clone_into(&mut streak.sender.last_reason);
        if now >= streak.next_log_at {
            streak.next_log_at = now + LOG_INTERVAL;
            let RefusedSender { application, requests, .. } = &streak.sender;
            tracing::warn!(application, requests, "a request to /v1/ingest is refused: {reason}");
        }
    }

    pub(crate) fn list(&self) -> Vec<RefusedSender> {
        self.0
            .lock()
            .values()
            .filter(|streak| streak.is_recent())
            .map(|streak| streak.sender.clone())
            .collect()
    }
}

impl Streak {
    fn is_recent(&self) -> bool {
        self.refused_at.elapsed() < FORGET_AFTER
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn refusals_add_up_until_a_sender_has_had_none_for_ten_minutes() {
        let refusals = IngestRefusals::default();
        let counts = || refusals.list().iter().map(|sender| sender.requests).collect::<Vec<_>>();
        refusals.record(None, "no token");
        for _ in 0..3 {
            refusals.record(Some("fridges".to_owned()), "no JSON");
            tokio::time::advance(Duration::from_mins(9)).await;
        }
        assert_eq!(counts(), [3]);
        tokio::time::advance(Duration::from_mins(1)).await;
        assert!(counts().is_empty());
    }
}
