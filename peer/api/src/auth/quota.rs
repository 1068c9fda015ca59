//! Keeps one application from starving another: its share of each bounded resource, and its rate of
//! submissions.
//!
//! An application may hold as much of a resource as is still free. So one gets at most half, two get a third
//! each, and a newcomer always finds some (dynamic thresholds: Choudhury and Hahne, IEEE/ACM Transactions on
//! Networking 6(2), 1998).

use std::num::NonZeroU32;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use parking_lot::Mutex;
use sorcha_rate_limit::RateLimit;
use sorcha_text::format_size;
use tokio::time::Instant;

use crate::auth::refusal::PORT_LIST;
use crate::error::{ApiError, ErrorKind};

/// An application that has been idle may submit at once what its rate allows in this time.
const RATE_BURST: Duration = Duration::from_secs(1);

/// What the applications of the port share.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Resource {
    Connections,
    /// Requests in progress, with open streams.
    Requests,
    /// Submissions that are not durable yet.
    Submissions,
    /// Bytes of their bodies.
    BodyBytes,
    /// Submissions that wait for holders.
    HolderWaits,
}

impl Resource {
    const ALL: [Self; 5] =
        [Self::Connections, Self::Requests, Self::Submissions, Self::BodyBytes, Self::HolderWaits];

    fn describe(self, amount: u64) -> String {
        match self {
            Self::Connections => format!("{amount} connections"),
            Self::Requests => format!("{amount} requests in progress"),
            Self::Submissions => format!("{amount} submissions in progress"),
            Self::BodyBytes => format!("bodies of {} in progress", format_size(amount)),
            Self::HolderWaits => format!("{amount} submissions that are waiting for replication"),
        }
    }
}

/// An amount for each [`Resource`].
type Amounts = [AtomicU64; Resource::ALL.len()];

/// How much there is of each resource, and how much all applications hold.
#[derive(Debug)]
pub(crate) struct ResourcePool {
    capacity: [u64; Resource::ALL.len()],
    held: Amounts,
}

impl ResourcePool {
    pub(crate) fn new(capacity: impl Fn(Resource) -> u64) -> Self {
        Self { capacity: Resource::ALL.map(capacity), held: Amounts::default() }
    }
}

/// What one application uses. It outlives changes of the application's rights.
#[derive(Debug)]
pub(crate) struct Quota {
    application: String,
    /// `None` on the local API, whose applications are limited by `shares`.
    pool: Option<Arc<ResourcePool>>,
    held: Amounts,
    rate: Mutex<Option<SubmissionRate>>,
}

#[derive(Debug)]
struct SubmissionRate {
    per_second: NonZeroU32,
    limit: RateLimit,
}

impl Quota {
    pub(crate) fn new(application: String, pool: Option<Arc<ResourcePool>>) -> Self {
        Self { application, pool, held: Amounts::default(), rate: Mutex::new(None) }
    }

    pub(crate) fn set_rate(&self, per_second: Option<NonZeroU32>) {
        let mut rate = self.rate.lock();
        let limit = rate
            .as_ref()
            .map_or_else(|| RateLimit::new(Duration::ZERO, Instant::now().into_std()), |rate| rate.limit);
        *rate = per_second.map(|per_second| SubmissionRate { per_second, limit });
    }

    /// Counts a submission against the rate. The error says when the next one is allowed.
    pub(crate) fn admit_submission(&self) -> Result<(), ApiError> {
        let mut rate = self.rate.lock();
        let Some(SubmissionRate { per_second, limit }) = rate.as_mut() else { return Ok(()) };
        let cost = Duration::from_secs(1) / per_second.get();
        let Err(wait) = limit.try_take(cost, RATE_BURST, Instant::now().into_std()) else { return Ok(()) };
        let list = if self.pool.is_some() { PORT_LIST } else { "listen.applicationsFile" };
        let message = format!(
            "application '{}' may submit {per_second} transactions per second at this peer: slow down, or raise submissionsPerSecond in {list}",
            self.application
        );
        // gRPC gives the wait in whole milliseconds.
        let retry_after = Some(wait.max(Duration::from_millis(1)));
        Err(ApiError { retry_after, ..ApiError::new(ErrorKind::Busy, message) })
    }

    /// Counts submissions that cannot be refused any more. Later ones are refused until the rate has made up
    /// for them.
    pub(crate) fn charge_submissions(&self, count: u32) {
        if let Some(SubmissionRate { per_second, limit }) = self.rate.lock().as_mut() {
            limit.charge(Duration::from_secs(count.into()) / per_second.get(), Instant::now().into_std());
        }
    }

    /// Takes a part of the application's share until the result is dropped.
    pub(crate) fn reserve(
        self: &Arc<Self>,
        resource: Resource,
        amount: u64,
    ) -> Result<Reservation, ApiError> {
        let mut reservation = Reservation { quota: Arc::clone(self), resource, amount: 0 };
        reservation.grow_to(amount).map(|()| reservation)
    }
}

/// A part of an application's share of a resource.
#[derive(Debug)]
pub(crate) struct Reservation {
    quota: Arc<Quota>,
    resource: Resource,
    amount: u64,
}

impl Reservation {
    /// An application's only reservation may take all that is free, so that the largest body is accepted.
    pub(crate) fn grow_to(&mut self, amount: u64) -> Result<(), ApiError> {
        let index = self.resource as usize;
        let more = amount.saturating_sub(self.amount);
        let Some(pool) = self.quota.pool.as_ref().filter(|_| more > 0) else { return Ok(()) };
        let own = self.quota.held[index].fetch_add(more, Relaxed);
        let free = pool.capacity[index].saturating_sub(pool.held[index].fetch_add(more, Relaxed));
        let needed = if own == self.amount { more } else { own + more };
        if needed <= free {
            self.amount = amount;
            return Ok(());
        }
        self.release(more);
        let message = format!(
            "application '{}' has {}, which is its share of this peer: try again when some have finished",
            self.quota.application,
            self.resource.describe(own)
        );
        Err(ApiError::new(ErrorKind::Busy, message))
    }

    fn release(&self, amount: u64) {
        if let Some(pool) = &self.quota.pool {
            self.quota.held[self.resource as usize].fetch_sub(amount, Relaxed);
            pool.held[self.resource as usize].fetch_sub(amount, Relaxed);
        }
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.release(self.amount);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn quotas<const N: usize>(capacity: u64) -> [Arc<Quota>; N] {
        let pool = Arc::new(ResourcePool::new(|_| capacity));
        std::array::from_fn(|index| Arc::new(Quota::new(index.to_string(), Some(Arc::clone(&pool)))))
    }

    fn take_all(quota: &Arc<Quota>) -> Vec<Reservation> {
        std::iter::from_fn(|| quota.reserve(Resource::Requests, 1).ok()).collect()
    }

    #[test]
    fn each_greedy_application_leaves_room_for_the_next() {
        let quotas = quotas::<3>(64);
        let held = quotas.each_ref().map(take_all);
        assert_eq!(held.each_ref().map(Vec::len), [32, 16, 8]);
        assert!(quotas[0].reserve(Resource::Connections, 1).is_ok(), "another resource");
        drop(held);
        assert_eq!(take_all(&quotas[2]).len(), 32);
    }

    #[test]
    fn one_body_may_exceed_the_share_but_not_the_capacity() {
        let [quota] = quotas(100);
        let mut body = quota.reserve(Resource::BodyBytes, 60).expect("the only one");
        assert!(quota.reserve(Resource::BodyBytes, 1).is_err());
        body.grow_to(100).expect("still the only one");
        assert!(body.grow_to(101).is_err());
        drop(body);
        assert!(quota.reserve(Resource::BodyBytes, 100).is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn the_rate_allows_a_burst_of_one_second_and_says_when_to_retry() {
        let quota = Quota::new("shop".to_owned(), None);
        quota.set_rate(NonZeroU32::new(10));
        let admitted = || std::iter::from_fn(|| quota.admit_submission().ok()).count();
        assert_eq!(admitted(), 10);
        assert_eq!(
            quota.admit_submission().expect_err("used up").retry_after,
            Some(Duration::from_millis(100))
        );
        tokio::time::advance(Duration::from_millis(300)).await;
        assert_eq!(admitted(), 3);
        tokio::time::advance(Duration::from_secs(60)).await;
        assert_eq!(admitted(), 10);
        quota.set_rate(None);
        assert!(quota.admit_submission().is_ok());
    }
}
