//! A batch that a consumer has leased, the deliveries (*jobs*) in it, and the results that the consumer
//! reports for them.
//!
//! A worker *resumes* a batch that this peer does not know, for example after a failover, by naming the
//! transactions that it is running. They are *reserved* in a new lease until the peer has their jobs.

use std::sync::Arc;
use std::time::Duration;

use sorcha_peer_core::types::{Time, TxId};

/// The longest time for which a consumer has a batch, with all extensions: half a day.
pub const LEASE_MAX: Duration = Duration::from_hours(12);

/// Names a leased batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct BatchId {
    /// Differs between peers, and between the subscriptions of a cursor.
    pub subscription: u64,
    pub number: u64,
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

    fn get(&self, index: usize) -> EventResult {
        match self {
            Self::Each(each) => each.get(index).copied().unwrap_or(EventResult::Open),
            Self::Counts { processed, .. } if index < *processed => EventResult::Processed,
            Self::Counts { processed, failed } if index - processed < *failed => EventResult::Failed,
            Self::Counts { .. } => EventResult::Open,
        }
    }
}

/// What a job delivers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum JobKind {
    /// A transaction that has not been parked before.
    Transaction,
    /// A parked transaction that an administrator retries. Its failure does not count towards an outage.
    Unparked,
    /// A gap or an erasure, which is never parked and does not count towards an outage. A transaction that is
    /// removed between two attempts becomes a gap.
    Other,
}

/// Where a job was first delivered. Jobs that are repeated keep this order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct FirstDelivery {
    pub(crate) batch: u64,
    pub(crate) index: usize,
}

/// How a consumer has tried the deliveries that have failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Tried {
    /// Each delivery has failed by itself.
    Separately,
    /// Any of the deliveries may have caused the failure of all.
    Together,
    /// The consumer may have failed because of a delivery in another of its batches.
    BesideOthers,
}

/// The deliveries for which a consumer has reported a result.
pub(crate) struct Report<T> {
    pub(crate) processed: Vec<Job<T>>,
    pub(crate) failed: Vec<Job<T>>,
    pub(crate) tried: Tried,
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
    pub(crate) kind: JobKind,
    /// A worker has fallen silent while it had this job. The job may have killed the worker, so its next
    /// worker gets nothing else.
    pub(crate) is_suspect: bool,
    pub(crate) first_delivery: Option<FirstDelivery>,
    /// The number of the latest batch at the time of the first failure. A success in a later batch shows that
    /// the consumers work.
    pub(crate) first_failed_after: u64,
    /// The value of `WorkQueue::successes` at the last failure, so that the job counts only once between two
    /// successes.
    pub(crate) failed_after_successes: Option<u64>,
}

impl<T> Job<T> {
    pub(crate) fn new(item: T, kind: JobKind) -> Self {
        Self {
            item,
            failures: 0,
            reason: Arc::default(),
            kind,
            is_suspect: false,
            first_delivery: None,
            first_failed_after: 0,
            failed_after_successes: None,
        }
    }

    pub(crate) fn is_transaction(&self) -> bool {
        self.kind != JobKind::Other
    }
}

/// The named worker that has a batch.
#[derive(Debug, Clone)]
pub(crate) struct Holder {
    pub(crate) name: Arc<str>,
    /// The worker needs its transactions in order, even after a crash.
    pub(crate) is_ordered: bool,
}

/// A batch that is with a consumer.
#[derive(Debug)]
pub(crate) struct Lease<T> {
    pub(crate) granted: Time,
    pub(crate) until: Time,
    /// The deliveries that have no result yet, each with its index in the batch.
    pub(crate) jobs: Vec<(usize, Job<T>)>,
    /// How many deliveries have got a result.
    pub(crate) settled: usize,
    /// `None` if the consumer is anonymous.
    pub(crate) holder: Option<Holder>,
    /// The name by which the worker knows the batch, if the worker has resumed it.
    pub(crate) resumed: Option<BatchId>,
    /// Transactions that the worker is running, and whose jobs are not in this lease: the peer has not read
    /// them yet, another consumer has them, or an administrator has parked or dropped them. Each comes with
    /// its index in the batch.
    pub(crate) reserved: Vec<(usize, TxId)>,
}

impl<T> Lease<T> {
    /// The number of events that have no result yet.
    pub(crate) fn count_open(&self) -> usize {
        self.jobs.len() + self.reserved.len()
    }

    /// How many deliveries have a result once these results are applied.
    pub(crate) fn count_settled(&self, results: &BatchResults) -> usize {
        self.settled + self.jobs.iter().filter(|(index, _)| results.get(*index) != EventResult::Open).count()
    }

    /// Whether the batch is a single suspect, which its worker runs alone.
    pub(crate) fn is_trial(&self) -> bool {
        matches!(&self.jobs[..], [(_, job)] if job.is_suspect)
    }

    /// Lets the lease end `duration` from now. `false` if it is too old for that.
    pub(crate) fn renew(&mut self, duration: Duration, now: Time) -> bool {
        let last = self.granted + LEASE_MAX;
        if now < last {
            self.until = (now + duration).min(last);
        }
        now < last
    }

    /// Removes the reservations that have a result, and returns the ids of those that were processed.
    pub(crate) fn take_reserved_successes(&mut self, results: &BatchResults) -> Vec<TxId> {
        let settled = self.reserved.extract_if(.., |(index, _)| results.get(*index) != EventResult::Open);
        let processed = settled.filter(|(index, _)| results.get(*index) == EventResult::Processed);
        processed.map(|(_, id)| id).collect()
    }

    /// Removes the deliveries that have a result, and returns them.
    pub(crate) fn take_results(&mut self, results: &BatchResults) -> Report<T> {
        let mut processed = Vec::new();
        let mut failed = Vec::new();
        for (index, job) in std::mem::take(&mut self.jobs) {
            match results.get(index) {
                EventResult::Processed => processed.push(job),
                // The worker has survived this job, so the job is not what kills workers.
                EventResult::Failed => failed.push(Job { is_suspect: false, ..job }),
                EventResult::Open => self.jobs.push((index, job)),
            }
        }
        let tried = match results {
            BatchResults::Each(_) => Tried::Separately,
            BatchResults::Counts { .. } => Tried::Together,
        };
        self.settled += processed.len() + failed.len();
        Report { processed, failed, tried }
    }

    pub(crate) fn into_jobs(self) -> Vec<Job<T>> {
        self.jobs.into_iter().map(|(_, job)| job).collect()
    }
}
