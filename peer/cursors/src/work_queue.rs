//! Shares one cursor (a named subscription that the peer stores) between several consumers. Each consumer
//! leases a batch of transactions until a deadline. Transactions that it does not process are delivered
//! again, to any consumer.
//!
//! With a [`RetryPolicy`], a failed transaction is retried on its own while delivery of the others continues.
//! If it keeps failing, it is *parked*: returned to the caller, which sets it aside.
//!
//! An outage of the consumers' database makes every transaction fail, and must not park them all. A single
//! failing transaction is parked. If up to eight fail (`FAILING_MAX`), they are parked once a later batch has
//! succeeded. If more fail, the queue assumes an outage and parks none.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use sorcha_peer_core::failover::REASON_CHARS_MAX;
use sorcha_peer_core::types::Time;

/// The longest time for which a consumer has a batch, with all extensions: half a day.
pub const LEASE_MAX: Duration = Duration::from_hours(12);
/// The backoff doubles up to this, unless it begins higher.
const BACKOFF_MAX: Duration = Duration::from_secs(60);
/// If more transactions than this have failed since the last success, the queue assumes an outage of the
/// consumers. Guess.
const FAILING_MAX: usize = 8;
/// After a failure, new transactions get this long to fill the next batch, so that retries do not take every
/// turn. Guess: a few reads.
const FRESH_TURN: Duration = Duration::from_millis(20);

/// What happens to a transaction that fails.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RetryPolicy {
    /// The number of failed attempts after which a transaction is parked. With 0, it is repeated at once and
    /// for ever, before all later transactions.
    pub park_after: u32,
    /// The pause after the first failure. It doubles with each further failure.
    pub backoff: Duration,
}

/// What a consumer has done with one event of its batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EventResult {
    Processed,
    Failed,
    /// The consumer has not begun the event, or is still working on it.
    Open,
}

/// What a consumer has done with a batch. Events count from the beginning of the batch, and those that are
/// not mentioned are open.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BatchResults {
    /// The first `processed` events have succeeded. The next `failed` events have failed together, so any of
    /// them may be the cause.
    Counts { processed: usize, failed: usize },
    /// One result for each event. The consumer has tried each event separately.
    Each(Vec<EventResult>),
}

impl BatchResults {
    /// The consumer has not begun the batch.
    pub const NONE: Self = Self::Counts { processed: 0, failed: 0 };
}

/// What a job delivers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum JobKind {
    /// A transaction that has not been parked before.
    Transaction,
    /// A parked transaction that an administrator retries. Its failure does not count towards an outage.
    Unparked,
    /// A gap or an erasure, which is never parked and does not count towards an outage.
    Other,
}

/// Where a job was first delivered. Jobs that are repeated keep this order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct FirstDelivery {
    batch: u64,
    index: usize,
}

/// How a consumer has tried the deliveries that have failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Tried {
    /// Each delivery has failed by itself.
    Separately,
    /// Any of the deliveries may have caused the failure of all.
    Together,
}

/// The deliveries for which a consumer has reported a result.
struct Report<T> {
    processed: Vec<Job<T>>,
    failed: Vec<Job<T>>,
    tried: Tried,
}

/// A delivery and its history.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Job<T> {
    /// What the caller needs to deliver it again.
    pub(crate) item: T,
    /// Attempts that have failed, or whose lease has ended.
    pub(crate) failures: u32,
    /// Why the last attempt has failed.
    pub(crate) reason: Arc<str>,
    kind: JobKind,
    first_delivery: Option<FirstDelivery>,
    /// The number of the latest batch at the time of the first failure. A success in a later batch shows that
    /// the consumers work.
    first_failed_after: u64,
    /// The value of `WorkQueue::successes` at the last failure, so that the job counts only once between two
    /// successes.
    failed_after_successes: Option<u64>,
}

impl<T> Job<T> {
    /// A first attempt.
    pub(crate) fn new(item: T, kind: JobKind) -> Self {
        Self {
            item,
            failures: 0,
            reason: Arc::default(),
            kind,
            first_delivery: None,
            first_failed_after: 0,
            failed_after_successes: None,
        }
    }

    fn is_transaction(&self) -> bool {
        self.kind != JobKind::Other
    }
}

/// A batch that is with a consumer.
#[derive(Debug)]
pub(crate) struct Lease<T> {
    /// When the consumer got it.
    pub(crate) granted: Time,
    /// When it ends.
    pub(crate) until: Time,
    /// The deliveries that have no result yet, each with its index in the batch.
    pub(crate) jobs: Vec<(usize, Job<T>)>,
}

impl<T> Lease<T> {
    /// Removes the deliveries that have a result, and returns them.
    fn take_results(&mut self, results: &BatchResults) -> Report<T> {
        let mut processed = Vec::new();
        let mut failed = Vec::new();
        for (index, job) in std::mem::take(&mut self.jobs) {
            let result = match results {
                BatchResults::Each(each) => each.get(index).copied().unwrap_or(EventResult::Open),
                BatchResults::Counts { processed, .. } if index < *processed => EventResult::Processed,
                BatchResults::Counts { processed, failed } if index - processed < *failed => {
                    EventResult::Failed
                }
                BatchResults::Counts { .. } => EventResult::Open,
            };
            match result {
                EventResult::Processed => processed.push(job),
                EventResult::Failed => failed.push(job),
                EventResult::Open => self.jobs.push((index, job)),
            }
        }
        let tried = match results {
            BatchResults::Each(_) => Tried::Separately,
            BatchResults::Counts { .. } => Tried::Together,
        };
        Report { processed, failed, tried }
    }

    fn into_jobs(self) -> Vec<Job<T>> {
        self.jobs.into_iter().map(|(_, job)| job).collect()
    }
}

/// The deliveries of one cursor that are with a consumer, or wait to be delivered again.
#[derive(Debug)]
pub(crate) struct WorkQueue<T> {
    /// The policy of the consumer that last asked for a batch.
    pub(crate) policy: RetryPolicy,
    /// How many more transactions the caller can park.
    pub(crate) parking_room: usize,
    /// The leased batches, by number.
    leases: BTreeMap<u64, Lease<T>>,
    last_batch: u64,
    /// Deliveries that are repeated at once, in the order of their first delivery.
    returned: VecDeque<Job<T>>,
    /// Transactions that are retried in a batch of their own, sorted by the time at which they are due.
    retries: VecDeque<(Time, Job<T>)>,
    /// No retry is delivered before this time. It is `None` after a failure, until the next request for a
    /// batch sets it; see [`FRESH_TURN`].
    retries_from: Option<Time>,
    /// Transactions to park, until the caller takes them.
    parked: Vec<Job<T>>,
    /// The number of reports in which a consumer has processed a transaction.
    successes: u64,
    /// The highest number of a batch in which a transaction was processed.
    last_succeeded_batch: u64,
    /// The number of different transactions that have failed since the last success.
    failing: usize,
}

impl<T> Default for WorkQueue<T> {
    fn default() -> Self {
        Self {
            policy: RetryPolicy::default(),
            parking_room: usize::MAX,
            leases: BTreeMap::new(),
            last_batch: 0,
            returned: VecDeque::new(),
            retries: VecDeque::new(),
            retries_from: Some(Time::default()),
            parked: Vec::new(),
            successes: 0,
            last_succeeded_batch: 0,
            failing: 0,
        }
    }
}

impl<T> WorkQueue<T> {
    /// The batches that are with consumers, by number.
    pub(crate) fn leases(&self) -> impl Iterator<Item = (u64, &Lease<T>)> {
        self.leases.iter().map(|(batch, lease)| (*batch, lease))
    }

    /// The number of deliveries that are with consumers.
    pub(crate) fn leased(&self) -> usize {
        self.leases.values().map(|lease| lease.jobs.len()).sum()
    }

    /// The number of deliveries that have failed and wait for their next attempt.
    pub(crate) fn retrying(&self) -> usize {
        self.retries.len() + self.returned.iter().filter(|job| job.failures > 0).count()
    }

    /// The number of deliveries that are neither processed nor parked.
    pub(crate) fn unfinished(&self) -> usize {
        self.leased() + self.returned.len() + self.retries.len()
    }

    /// Whether so many transactions fail that none is parked.
    pub(crate) fn is_outage(&self) -> bool {
        self.failing > FAILING_MAX
    }

    /// Hands deliveries to a consumer. Returns the number of the batch.
    pub(crate) fn grant(&mut self, mut jobs: Vec<Job<T>>, lease: Duration, now: Time) -> u64 {
        self.last_batch += 1;
        for (index, job) in jobs.iter_mut().enumerate() {
            job.first_delivery.get_or_insert(FirstDelivery { batch: self.last_batch, index });
        }
        let jobs = jobs.into_iter().enumerate().collect();
        self.leases.insert(self.last_batch, Lease { granted: now, until: now + lease, jobs });
        self.last_batch
    }

    /// Takes a consumer's results, and extends the lease of the open deliveries to `duration` from now.
    /// Returns the newly processed deliveries, or `None` if the lease has ended.
    pub(crate) fn extend(
        &mut self,
        batch: u64,
        results: &BatchResults,
        reason: &str,
        duration: Duration,
        now: Time,
    ) -> Option<Vec<T>> {
        let lease = self.leases.get_mut(&batch).filter(|lease| now < lease.granted + LEASE_MAX)?;
        lease.until = (now + duration).min(lease.granted + LEASE_MAX);
        let report = lease.take_results(results);
        Some(self.apply(batch, report, reason, now))
    }

    /// As [`Self::extend`], but ends the batch. Its open deliveries go to the next consumer.
    pub(crate) fn finish(
        &mut self,
        batch: u64,
        results: &BatchResults,
        reason: &str,
        now: Time,
    ) -> Option<Vec<T>> {
        let mut lease = self.leases.remove(&batch)?;
        let report = lease.take_results(results);
        self.give_back(lease.into_jobs());
        Some(self.apply(batch, report, reason, now))
    }

    /// Takes back a batch that has not reached its consumer.
    pub(crate) fn revoke(&mut self, batch: u64) {
        if let Some(lease) = self.leases.remove(&batch) {
            self.give_back(lease.into_jobs());
        }
    }

    /// Records the successes and failures of one report. Returns the items that were processed.
    fn apply(&mut self, batch: u64, report: Report<T>, reason: &str, now: Time) -> Vec<T> {
        if report.processed.iter().any(Job::is_transaction) {
            // The outage is over, so all retries are due at once.
            if self.is_outage() {
                self.retries.iter_mut().for_each(|(due, _)| *due = Time::default());
            }
            self.successes += 1;
            self.failing = 0;
            self.last_succeeded_batch = self.last_succeeded_batch.max(batch);
        }
        self.fail(report.failed, report.tried, reason, now);
        report.processed.into_iter().map(|job| job.item).collect()
    }

    /// Ends the leases whose time is over. Any of their deliveries may have made the consumer fail.
    pub(crate) fn expire(&mut self, now: Time) {
        let ended: Vec<_> = self.leases.extract_if(.., |_, lease| lease.until <= now).collect();
        for (_, lease) in ended.into_iter().rev() {
            self.fail(
                lease.into_jobs(),
                Tried::Together,
                "its lease ended: the consumer has crashed or hangs",
                now,
            );
        }
    }

    /// Ends all leases, without counting a failure.
    pub(crate) fn release(&mut self) {
        for lease in std::mem::take(&mut self.leases).into_values().rev() {
            self.give_back(lease.into_jobs());
        }
    }

    /// Counts a failed attempt for each job, and then repeats, retries or parks it.
    fn fail(&mut self, mut jobs: Vec<Job<T>>, tried: Tried, reason: &str, now: Time) {
        let reason: Arc<str> = reason.chars().take(REASON_CHARS_MAX).collect::<String>().into();
        for job in &mut jobs {
            if job.failures == 0 {
                job.first_failed_after = self.last_batch;
            }
            job.reason = Arc::clone(&reason);
            job.failures = job.failures.saturating_add(1);
            let is_counted = job.failed_after_successes == Some(self.successes);
            job.failed_after_successes = Some(self.successes);
            if job.kind == JobKind::Transaction && !is_counted {
                self.failing += 1;
            }
        }
        let is_alone = tried == Tried::Separately || jobs.len() == 1;
        let RetryPolicy { park_after, backoff } = self.policy;
        let (retried, repeated) = jobs.into_iter().partition(|job| match job.kind {
            JobKind::Transaction => park_after > 0,
            JobKind::Unparked => true,
            JobKind::Other => false,
        });
        self.give_back(repeated);
        for job in retried {
            // The transaction, and not an outage, is to blame if it was parked before, is the only one
            // failing, or a later batch has succeeded.
            let consumers_work = !self.is_outage() && self.last_succeeded_batch > job.first_failed_after;
            let is_at_fault = job.kind == JobKind::Unparked || self.failing == 1 || consumers_work;
            if !is_alone {
                // Any transaction of the batch may have caused the failure. Retrying each alone shows which.
                self.retry(job, now);
            } else if job.failures >= park_after && is_at_fault && self.parking_room > 0 {
                self.parking_room -= 1;
                self.parked.push(job);
            } else {
                let pause = backoff.saturating_mul(2_u32.saturating_pow(job.failures - 1));
                self.retry(job, now + pause.min(BACKOFF_MAX.max(backoff)));
                // Let new transactions have the next turn (`FRESH_TURN`).
                self.retries_from = None;
            }
        }
    }

    /// Queues a transaction for a batch of its own, which is delivered at `due` or later.
    pub(crate) fn retry(&mut self, job: Job<T>, due: Time) {
        let index = self.retries.partition_point(|(other_due, _)| *other_due <= due);
        self.retries.insert(index, (due, job));
    }

    /// The transactions that have failed before, including those that a consumer is trying again.
    pub(crate) fn failing(&self) -> impl Iterator<Item = &Job<T>> {
        let leased = self.leases.values().flat_map(|lease| lease.jobs.iter().map(|(_, job)| job));
        let all = leased.chain(&self.returned).chain(self.retries.iter().map(|(_, job)| job));
        all.filter(|job| job.is_transaction() && job.failures > 0)
    }

    /// The number of transactions that have used up their attempts, but are still retried because they could
    /// not be parked.
    pub(crate) fn exhausted(&self) -> usize {
        self.retries.iter().filter(|(_, job)| job.failures >= self.policy.park_after.max(1)).count()
    }

    /// Takes these deliveries out of the queue. If a consumer has one of them, its result is ignored.
    pub(crate) fn remove(&mut self, mut is_removed: impl FnMut(&Job<T>) -> bool) -> Vec<Job<T>> {
        let mut removed = Vec::new();
        for lease in self.leases.values_mut() {
            removed.extend(lease.jobs.extract_if(.., |(_, job)| is_removed(job)).map(|(_, job)| job));
        }
        for job in std::mem::take(&mut self.returned) {
            if is_removed(&job) {
                removed.push(job);
            } else {
                self.returned.push_back(job);
            }
        }
        for (due, job) in std::mem::take(&mut self.retries) {
            if is_removed(&job) {
                removed.push(job);
            } else {
                self.retries.push_back((due, job));
            }
        }
        self.failing = self.failing.min(self.failing().count());
        removed
    }

    /// Queues these jobs before all new deliveries, without counting an attempt. They keep their order even
    /// if a batch comes back in parts.
    pub(crate) fn give_back(&mut self, jobs: Vec<Job<T>>) {
        for job in jobs.into_iter().rev() {
            let index = self.returned.partition_point(|other| other.first_delivery < job.first_delivery);
            self.returned.insert(index, job);
        }
    }

    /// The next batch of deliveries that must be repeated, at most `max`; empty if new ones come next.
    pub(crate) fn take_repeats(&mut self, max: usize, now: Time) -> Vec<Job<T>> {
        if !self.returned.is_empty() {
            self.retries_from.get_or_insert(now);
            return self.returned.drain(..max.min(self.returned.len())).collect();
        }
        let retries_from = *self.retries_from.get_or_insert(now + FRESH_TURN);
        let is_turn = retries_from <= now;
        let due = self.retries.pop_front_if(|(due, _)| is_turn && *due <= now);
        due.map(|(_, job)| job).into_iter().collect()
    }

    /// The transactions that are to be parked. They are no longer in the queue.
    pub(crate) fn take_parked(&mut self) -> Vec<Job<T>> {
        std::mem::take(&mut self.parked)
    }

    /// When the next lease ends.
    pub(crate) fn next_expiry(&self) -> Option<Time> {
        self.leases.values().map(|lease| lease.until).min()
    }

    /// When the next lease ends or the next retry is due.
    pub(crate) fn deadline(&self) -> Option<Time> {
        let retry = self.retries.front().map(|(due, _)| self.retries_from.unwrap_or_default().max(*due));
        self.next_expiry().into_iter().chain(retry).min()
    }
}

#[cfg(test)]
mod tests;
