//! Holds the peer's one list of problems. A task of the API publishes the list; the status, the reports and
//! the metrics read it.

use std::sync::Arc;
use std::time::Duration;

use sorcha_problems::Problem;
use sorcha_proto::v1::Mute;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout};

/// An older list counts as unknown, because the checks must be stuck. Guess: many times their interval.
const AGE_MAX: Duration = Duration::from_secs(30);

#[derive(Debug)]
struct CheckResult {
    began: Instant,
    problems: Arc<[Problem]>,
    shared_mutes: Vec<Mute>,
}

/// The result of the last check for problems. Clones share one state.
#[derive(Debug, Clone, Default)]
pub struct ProblemBoard {
    last: watch::Sender<Option<CheckResult>>,
    check_requested: Arc<Notify>,
}

impl ProblemBoard {
    /// How long an administrator's request waits for a check. Guess: a check takes milliseconds unless the
    /// disk hangs.
    pub const REQUEST_WAIT: Duration = Duration::from_secs(2);

    /// The problems, the most urgent first, with the private ones. `None` if no check has finished lately.
    pub fn latest(&self) -> Option<Arc<[Problem]>> {
        let last = self.last.borrow();
        last.as_ref().filter(|check| check.began.elapsed() < AGE_MAX).map(|check| Arc::clone(&check.problems))
    }

    /// The mutes that other peers and the operator apply to the list of the whole network.
    pub fn shared_mutes(&self) -> Vec<Mute> {
        self.last.borrow().as_ref().map_or_default(|check| check.shared_mutes.clone())
    }

    /// Requests a check, and waits at most `wait` for its result. Concurrent callers share a check.
    pub async fn refresh(&self, wait: Duration) {
        let requested = Instant::now();
        let mut last = self.last.subscribe();
        self.check_requested.notify_one();
        let checked = last.wait_for(|last| last.as_ref().is_some_and(|check| check.began >= requested));
        drop(timeout(wait, checked).await);
    }

    /// Waits until [`Self::refresh`] has been called since the last wait.
    pub async fn wait_for_request(&self) {
        self.check_requested.notified().await;
    }

    /// Replaces the list with the result of a check that read the peer's state after `began`.
    pub fn publish(&self, problems: Vec<Problem>, shared_mutes: Vec<Mute>, began: Instant) {
        self.last.send_replace(Some(CheckResult { began, problems: problems.into(), shared_mutes }));
    }
}
