//! Shares one cursor between several consumers. Transactions that a consumer does not process are delivered
//! again, to any consumer. A [`Job`] is the delivery of one event, with its failed attempts. `grant` leases a
//! batch of jobs to a consumer, and `finish` or `expire` ends the lease.
//!
//! With a [`RetryPolicy`], a failed transaction is retried on its own while delivery of the others continues.
//! If it keeps failing, the queue returns it to the caller, which parks it.
//!
//! An outage of the consumers' database makes every transaction fail, and must not park them all. A single
//! failing transaction is parked. If up to eight fail (`FAILING_MAX`), they are parked once a later batch has
//! succeeded. If more fail, the queue assumes an outage and parks none.
//!
//! If a worker's lease expires, its transactions become *suspects*: any of them may have killed the worker.
//! Each suspect is then tried alone, in a *trial*, so that a second crash identifies the cause. Only a trial
//! can park a suspect.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use sorcha_peer_core::types::Time;

use crate::failover::REASON_CHARS_MAX;
use crate::lease::{BatchResults, FirstDelivery, Holder, Job, JobKind, Lease, Report, Tried};
use crate::setbacks::Setbacks;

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

impl RetryPolicy {
    /// Whether a job has used up its attempts if the current one fails.
    fn is_last_attempt<T>(&self, job: &Job<T>) -> bool {
        self.park_after > 0 && job.failures >= self.park_after - 1
    }
}

/// The deliveries of one cursor that are with a consumer, or wait to be delivered again.
#[derive(Debug)]
pub(crate) struct WorkQueue<T> {
    /// The policy of the consumer that last asked for a batch.
    pub(crate) policy: RetryPolicy,
    /// How many more transactions the caller can park.
    pub(crate) parking_room: usize,
    leases: BTreeMap<u64, Lease<T>>,
    last_batch: u64,
    /// Deliveries that are repeated at once, in the order of their first delivery.
    returned: VecDeque<Job<T>>,
    /// Transactions that are retried in a batch of their own, sorted by the time at which they are due.
    retries: VecDeque<(Time, Job<T>)>,
    /// Suspects that wait for a consumer with nothing else, sorted by the time at which they are due.
    suspects: VecDeque<(Time, Job<T>)>,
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
    /// Counts the batches that have achieved nothing since a transaction was last processed or parked. Many
    /// of them mean that the cursor is stuck.
    pub(crate) setbacks: Setbacks,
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
            suspects: VecDeque::new(),
            retries_from: Some(Time::default()),
            parked: Vec::new(),
            successes: 0,
            last_succeeded_batch: 0,
            failing: 0,
            setbacks: Setbacks::default(),
        }
    }
}

impl<T> WorkQueue<T> {
    pub(crate) fn leases(&self) -> impl Iterator<Item = (u64, &Lease<T>)> {
        self.leases.iter().map(|(batch, lease)| (*batch, lease))
    }

    pub(crate) fn leases_mut(&mut self) -> impl Iterator<Item = (u64, &mut Lease<T>)> {
        self.leases.iter_mut().map(|(batch, lease)| (*batch, lease))
    }

    pub(crate) fn lease_mut(&mut self, batch: u64) -> Option<&mut Lease<T>> {
        self.leases.get_mut(&batch)
    }

    /// The number of deliveries that the next batches repeat.
    pub(crate) fn returned(&self) -> usize {
        self.returned.len()
    }

    /// The number of deliveries that are with consumers.
    pub(crate) fn leased(&self) -> usize {
        self.leases.values().map(|lease| lease.jobs.len()).sum()
    }

    /// The number of deliveries that have failed and wait for their next attempt.
    pub(crate) fn retrying(&self) -> usize {
        self.retries.len() + self.suspects.len() + self.returned.iter().filter(|job| job.failures > 0).count()
    }

    /// The number of deliveries that are neither processed nor parked.
    pub(crate) fn unfinished(&self) -> usize {
        self.leased() + self.returned.len() + self.retries.len() + self.suspects.len()
    }

    /// Whether so many transactions fail that none is parked.
    pub(crate) fn is_outage(&self) -> bool {
        self.failing > FAILING_MAX
    }

    /// Hands deliveries to a consumer. Returns the number of the batch.
    pub(crate) fn grant(
        &mut self,
        mut jobs: Vec<Job<T>>,
        holder: Option<Holder>,
        lease: Duration,
        now: Time,
    ) -> u64 {
        self.last_batch += 1;
        for (index, job) in jobs.iter_mut().enumerate() {
            job.first_delivery.get_or_insert(FirstDelivery { batch: self.last_batch, index });
        }
        let lease = Lease {
            granted: now,
            until: now + lease,
            jobs: jobs.into_iter().enumerate().collect(),
            settled: 0,
            holder,
            resumed: None,
            reserved: Vec::new(),
        };
        self.leases.insert(self.last_batch, lease);
        self.last_batch
    }

    /// Adds a job to a batch that a worker has *resumed*: the worker was already running the transaction, for
    /// example before a failover. Until now, the lease had only a reservation for it at `index`.
    pub(crate) fn attach(&mut self, batch: u64, index: usize, mut job: Job<T>) {
        let lease = self.leases.get_mut(&batch).expect("a reservation belongs to a lease");
        // The worker is alive, so the end of its earlier lease was no failed attempt.
        if std::mem::take(&mut job.is_suspect) {
            job.failures -= 1;
        }
        job.first_delivery.get_or_insert(FirstDelivery { batch, index });
        lease.reserved.retain(|(reserved, _)| *reserved != index);
        let place = lease.jobs.partition_point(|(other, _)| *other < index);
        lease.jobs.insert(place, (index, job));
    }

    /// Notes that the deliveries of a batch with these indexes are gaps, because their transactions were
    /// removed. A gap is repeated until it is processed. Parking it would hide the loss from the consumers.
    pub(crate) fn mark_gaps(&mut self, batch: u64, is_gap: impl Fn(usize) -> bool) {
        let Some(lease) = self.leases.get_mut(&batch) else { return };
        let mut has_changed = false;
        for (_, job) in lease.jobs.iter_mut().filter(|(index, job)| job.is_transaction() && is_gap(*index)) {
            job.kind = JobKind::Other;
            job.is_suspect = false;
            has_changed = true;
        }
        if has_changed {
            self.failing = self.failing.min(self.failing().count());
        }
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
        let lease = self.leases.get_mut(&batch)?;
        if !lease.renew(duration, now) {
            return None;
        }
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
        let is_untouched = lease.settled == 0 && !lease.jobs.is_empty();
        let is_worker = lease.holder.is_some();
        if is_worker && is_untouched {
            self.setbacks.note_batch(now);
        }
        self.give_back(lease.into_jobs());
        Some(self.apply(batch, report, reason, now))
    }

    /// Takes back a batch without counting a failure, for example if it has not reached its consumer.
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
        if !report.processed.is_empty() {
            self.setbacks.clear();
        } else if report.failed.iter().any(|job| self.policy.is_last_attempt(job)) {
            self.setbacks.note_batch(now);
        }
        self.fail(report.failed, report.tried, reason, now);
        report.processed.into_iter().map(|job| job.item).collect()
    }

    /// Ends the leases whose time is over. Any of their deliveries may have made the consumer fail.
    pub(crate) fn expire(&mut self, now: Time) {
        let ended: Vec<_> = self.leases.extract_if(.., |_, lease| lease.until <= now).collect();
        for (_, lease) in ended.into_iter().rev() {
            // An ordered worker has one batch at a time, and its transactions must keep their order.
            let makes_suspects = lease.holder.as_ref().is_some_and(|holder| !holder.is_ordered);
            // Outside a trial, the worker may have crashed on a transaction of another of its batches.
            let tried =
                if makes_suspects && !lease.is_trial() { Tried::BesideOthers } else { Tried::Together };
            let is_worker = lease.holder.is_some();
            let mut jobs = lease.into_jobs();
            for job in &mut jobs {
                job.is_suspect |= makes_suspects && job.is_transaction();
            }
            if jobs.iter().any(|job| is_worker || self.policy.is_last_attempt(job)) {
                self.setbacks.note_expiry(now);
            }
            self.fail(jobs, tried, "its lease ended: the consumer has crashed or hangs", now);
        }
    }

    /// Ends all leases, without counting a failure.
    pub(crate) fn release(&mut self) {
        for lease in std::mem::take(&mut self.leases).into_values().rev() {
            self.give_back(lease.into_jobs());
        }
    }

    /// Counts a failed attempt for each job, and then repeats, retries or parks it.
    ///
    /// - Gaps and erasures are *repeated*: delivered again at once, before all new deliveries. So is an
    ///   ordinary transaction if the policy never parks.
    /// - Other jobs are *retried*, each in a batch of its own: at once if the job has failed together with
    ///   others, and after a backoff if it has failed alone.
    /// - A job that has failed alone is parked instead, if it has used up its attempts and is to blame.
    fn fail(&mut self, mut jobs: Vec<Job<T>>, tried: Tried, reason: &str, now: Time) {
        let reason: Arc<str> = reason.chars().take(REASON_CHARS_MAX).collect::<String>().into();
        for job in &mut jobs {
            if job.failures == 0 {
                job.first_failed_after = self.last_batch;
            }
            job.reason = Arc::clone(&reason);
            job.failures = job.failures.saturating_add(1);
            // A job counts towards `failing` only once between two successes.
            let is_counted = job.failed_after_successes == Some(self.successes);
            job.failed_after_successes = Some(self.successes);
            if job.kind == JobKind::Transaction && !is_counted {
                self.failing += 1;
            }
        }
        let is_alone = tried == Tried::Separately || (tried == Tried::Together && jobs.len() == 1);
        let RetryPolicy { park_after, backoff } = self.policy;
        let (retried, repeated) = jobs.into_iter().partition(|job| match job.kind {
            JobKind::Transaction => park_after > 0 || job.is_suspect,
            JobKind::Unparked => true,
            JobKind::Other => false,
        });
        self.give_back(repeated);
        for job in retried {
            // The transaction, and not an outage, is to blame if it was parked before, is the only one
            // failing, or a later batch has succeeded.
            let consumers_work = !self.is_outage() && self.last_succeeded_batch > job.first_failed_after;
            let is_at_fault = job.kind == JobKind::Unparked || self.failing == 1 || consumers_work;
            let may_park = park_after > 0 || job.kind == JobKind::Unparked;
            let is_exhausted = may_park && job.failures >= park_after;
            if !is_alone {
                // Any transaction of the batch may have caused the failure. Retrying each alone shows which.
                self.retry(job, now);
            } else if is_exhausted && is_at_fault && self.parking_room > 0 {
                self.parking_room -= 1;
                self.parked.push(job);
                self.setbacks.clear();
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
        let waiting = if job.is_suspect { &mut self.suspects } else { &mut self.retries };
        let index = waiting.partition_point(|(other_due, _)| *other_due <= due);
        waiting.insert(index, (due, job));
    }

    /// The deliveries that are neither processed nor parked.
    pub(crate) fn jobs(&self) -> impl Iterator<Item = &Job<T>> {
        let leased = self.leases.values().flat_map(|lease| lease.jobs.iter().map(|(_, job)| job));
        let alone = self.retries.iter().chain(&self.suspects).map(|(_, job)| job);
        leased.chain(&self.returned).chain(alone)
    }

    /// The transactions that have failed before, including those that a consumer is trying again.
    pub(crate) fn failing(&self) -> impl Iterator<Item = &Job<T>> {
        self.jobs().filter(|job| job.is_transaction() && job.failures > 0)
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
        removed.extend(self.remove_waiting(is_removed));
        // What remains gets a new chance before the cursor counts as stuck again.
        self.setbacks.clear();
        removed
    }

    /// As [`Self::remove`], for the deliveries that no consumer has.
    pub(crate) fn remove_waiting(&mut self, mut is_removed: impl FnMut(&Job<T>) -> bool) -> Vec<Job<T>> {
        let mut removed = Vec::new();
        for job in std::mem::take(&mut self.returned) {
            if is_removed(&job) {
                removed.push(job);
            } else {
                self.returned.push_back(job);
            }
        }
        for waiting in [&mut self.retries, &mut self.suspects] {
            for (due, job) in std::mem::take(waiting) {
                if is_removed(&job) {
                    removed.push(job);
                } else {
                    waiting.push_back((due, job));
                }
            }
        }
        self.failing = self.failing.min(self.failing().count());
        removed
    }

    /// Queues these jobs before all new deliveries, without counting an attempt. They keep their order even
    /// if a batch comes back in parts.
    pub(crate) fn give_back(&mut self, jobs: Vec<Job<T>>) {
        for job in jobs.into_iter().rev() {
            if job.is_suspect {
                self.retry(job, Time::ZERO);
                continue;
            }
            let index = self.returned.partition_point(|other| other.first_delivery < job.first_delivery);
            self.returned.insert(index, job);
        }
    }

    /// Whether a suspect waits for a consumer that has nothing else.
    pub(crate) fn has_due_suspect(&self, now: Time) -> bool {
        self.suspects.front().is_some_and(|(due, _)| *due <= now)
    }

    /// The lease of the suspect that the worker with this name is running.
    pub(crate) fn find_trial(&self, worker: &str) -> Option<&Lease<T>> {
        let mut trials = self.leases.values().filter(|lease| lease.is_trial());
        trials.find(|lease| lease.holder.as_ref().is_some_and(|holder| &*holder.name == worker))
    }

    pub(crate) fn take_suspect(&mut self, now: Time) -> Option<Job<T>> {
        self.suspects.pop_front_if(|(due, _)| *due <= now).map(|(_, job)| job)
    }

    /// The next batch of deliveries that must be repeated, at most `max`; empty if new ones come next.
    /// Suspects are not among them.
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

    pub(crate) fn next_expiry(&self) -> Option<Time> {
        self.leases.values().map(|lease| lease.until).min()
    }

    pub(crate) fn next_trial(&self) -> Option<Time> {
        self.suspects.front().map(|(due, _)| *due)
    }

    /// When the next lease ends or the next retry is due.
    pub(crate) fn deadline(&self) -> Option<Time> {
        let retry = self.retries.front().map(|(due, _)| self.retries_from.unwrap_or_default().max(*due));
        self.next_expiry().into_iter().chain(retry).min()
    }
}

#[cfg(test)]
mod tests;
