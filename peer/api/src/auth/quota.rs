//! Limits how many transactions an application may submit per second (its `submissionsPerSecond`).

use std::num::NonZeroU32;
use std::time::Duration;

use parking_lot::Mutex;
use sorcha_rate_limit::RateLimit;
use tokio::time::Instant;

use crate::error::{ApiError, ErrorKind};

/// An application that has been idle may submit at once what its rate allows in this time.
const RATE_BURST: Duration = Duration::from_secs(1);

/// The rate limit of one application, if it has one. It outlives reloads of the list of applications, so that
/// a reload allows no new burst.
#[derive(Debug, Default)]
pub(crate) struct Quota(Mutex<Option<SubmissionRate>>);

#[derive(Debug)]
struct SubmissionRate {
    per_second: NonZeroU32,
    limit: RateLimit,
}

impl Quota {
    /// Changes the rate. Earlier submissions still count against the new one.
    pub(super) fn set_rate(&self, per_second: Option<NonZeroU32>) {
        let mut rate = self.0.lock();
        let limit = match &*rate {
            Some(earlier) => earlier.limit,
            None => RateLimit::new(Duration::ZERO, Instant::now().into_std()),
        };
        *rate = per_second.map(|per_second| SubmissionRate { per_second, limit });
    }

    /// Counts one submission, or refuses it with the time until the next one is allowed. The refusal names
    /// the `application`, and the `list` in which its rate is set.
    pub(super) fn admit_submission(&self, application: &str, list: &str) -> Result<(), ApiError> {
        let mut rate = self.0.lock();
        let Some(SubmissionRate { per_second, limit }) = rate.as_mut() else { return Ok(()) };
        let cost = Duration::from_secs(1) / per_second.get();
        let Err(wait) = limit.try_take(cost, RATE_BURST, Instant::now().into_std()) else { return Ok(()) };
        let message = format!(
            "application '{application}' may submit {per_second} transactions per second at this peer: slow down, or raise submissionsPerSecond in {list}"
        );
        // gRPC gives the wait in whole milliseconds.
        let retry_after = Some(wait.max(Duration::from_millis(1)));
        Err(ApiError { retry_after, ..ApiError::new(ErrorKind::Busy, message) })
    }

    /// Counts submissions that cannot be refused any more. Later ones are refused until the rate has made up
    /// for them.
    pub(super) fn charge_submissions(&self, count: u32) {
        if let Some(SubmissionRate { per_second, limit }) = self.0.lock().as_mut() {
            limit.charge(Duration::from_secs(count.into()) / per_second.get(), Instant::now().into_std());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_rate_allows_a_burst_of_one_second_and_says_when_to_retry() {
        let quota = Quota::default();
        quota.set_rate(NonZeroU32::new(10));
        let admit = || quota.admit_submission("shop", "the list");
        let admitted = || std::iter::from_fn(|| admit().ok()).count();
        assert_eq!(admitted(), 10);
        assert_eq!(admit().expect_err("used up").retry_after, Some(Duration::from_millis(100)));
        tokio::time::advance(Duration::from_millis(300)).await;
        assert_eq!(admitted(), 3);
        tokio::time::advance(Duration::from_secs(60)).await;
        assert_eq!(admitted(), 10);
        quota.set_rate(None);
        assert!(admit().is_ok());
    }
}
