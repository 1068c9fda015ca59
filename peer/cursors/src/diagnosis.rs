//! Describes for an administrator what the consumers of a cursor are doing, and why transactions wait.
//!
//! The consumers have an *outage* if so many transactions have failed since the last success that the cause
//! is probably not in the transactions. None is then parked. A worker has *lapsed* if it has let a lease
//! expire and has been silent since.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use sorcha_peer_core::types::Time;
use sorcha_text::format_duration;

use crate::lease::BatchId;
use crate::queued_event::QueuedEvent;
use crate::refusals::{Refusals, RefusedConsumer};
use crate::resumption::Resumption;
use crate::session::Session;
use crate::work_queue::WorkQueue;
use crate::workers::{FORGET_AFTER, Workers, count_holdings};

/// A cursor whose retry policy never parks counts as stuck once a transaction has failed this many times.
/// Guess.
const STUCK_FAILURES: u32 = 10;
/// A cursor counts as stuck once its workers have said for this long that they cannot work. Guess.
const PROBLEM_WAIT: Duration = Duration::from_secs(5);

/// A cursor counts as stuck once all consumers have been silent for this long after a lease has expired, or
/// once a worker has been refused for this long while the other workers have nothing to do. Guess: a restart
/// or a rollout is often over by then.
const STANDSTILL_WAIT: Duration = Duration::from_secs(10);
/// Shown as the problem of a worker that cannot report one.
const LAPSED: &str = "let its lease expire, and has been silent since";

/// The state of a cursor's consumers.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct GroupStatus {
    pub leases: Vec<LeaseStatus>,
    /// The number of events that have failed and wait for another attempt.
    pub retrying: usize,
    pub workers: Vec<WorkerStatus>,
    pub refused: Vec<RefusedConsumer>,
    /// Why the cursor does not advance, and what to do.
    pub stuck: Option<String>,
    /// The cursor is stuck because its consumers process nothing, and not because of certain transactions.
    pub are_consumers_failing: bool,
}

/// The state of one worker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WorkerStatus {
    pub name: Arc<str>,
    /// How many transactions it runs at once.
    pub slots: usize,
    /// The number of its leased events that have no result yet.
    pub events: usize,
    /// The number of events that it has processed at this peer.
    pub processed: u64,
    /// The time since its last request; zero while it waits for a batch.
    pub silence: Duration,
    /// Why it cannot begin any work.
    pub problem: Option<String>,
}

/// A batch that a consumer works on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeaseStatus {
    pub batch: BatchId,
    /// `None` if the consumer is anonymous.
    pub worker: Option<Arc<str>>,
    /// The number of events in the batch that have no result yet.
    pub events: usize,
    /// The time since the consumer got the batch.
    pub age: Duration,
    pub expires_in: Duration,
}

/// The state of one cursor from which its status and its warnings are derived.
pub(crate) struct Diagnosis<'a> {
    pub(crate) session: &'a Session,
    pub(crate) queue: &'a WorkQueue<QueuedEvent>,
}

impl Diagnosis<'_> {
    /// Describes the leases and the workers, and says whether the cursor is stuck. `silence` is the time
    /// since any consumer was heard.
    pub(crate) fn describe(
        &self,
        workers: &Workers,
        refusals: &Refusals,
        resumption: &Resumption,
        silence: Duration,
        now: Time,
    ) -> GroupStatus {
        let live = || self.queue.leases().filter(move |(_, lease)| lease.until > now);
        let leases = live().map(|(number, lease)| LeaseStatus {
            batch: resumption.name_batch(number, lease.resumed),
            worker: lease.holder.as_ref().map(|holder| Arc::clone(&holder.name)),
            events: lease.count_open(),
            age: now.since(lease.granted),
            expires_in: lease.until.since(now),
        });
        let holdings = count_holdings(live().map(|(_, lease)| lease));
        let lapsed = self.find_lapsed_workers(workers, now);
        // No consumer asks for transactions, and none has a lease.
        let is_deserted = silence >= STANDSTILL_WAIT && live().next().is_none();
        let shown = workers.iter().filter(|(name, worker)| {
            let shows_as_lapsed =
                lapsed.contains(*name) && (is_deserted || now.since(worker.heard) < FORGET_AFTER);
            worker.is_present(now) || holdings.contains_key(*name) || shows_as_lapsed
        });
        let statuses = shown.map(|(name, worker)| WorkerStatus {
            name: Arc::clone(name),
            slots: worker.slots,
            events: holdings.get(name).map_or(0, |holding| holding.events),
            processed: worker.processed,
            silence: if worker.is_waiting { Duration::ZERO } else { now.since(worker.heard) },
            problem: if lapsed.contains(name) {
                Some(LAPSED.to_owned())
            } else {
                worker.problem.as_ref().map(|(problem, _)| problem.clone())
            },
        });
        let refused = refusals.list(&self.session.filter, now);
        // Why the cursor is stuck. Transactions that keep failing are reported before failing consumers.
        let of_transactions = self.explain_failing_transactions();
        let of_consumers = if of_transactions.is_some() {
            None
        } else if self.queue.unfinished() == 0 {
            explain_refusals(workers, &refused, now)
        } else if is_deserted && let Some(worker) = lapsed.first() {
            Some(format!(
                "worker {worker} {LAPSED}, and no other consumer asks for transactions: restart the worker"
            ))
        } else {
            self.explain_failing_consumers(workers, now)
        };
        GroupStatus {
            leases: leases.collect(),
            retrying: self.queue.retrying(),
            workers: statuses.collect(),
            refused,
            are_consumers_failing: of_consumers.is_some(),
            stuck: of_transactions.or(of_consumers),
        }
    }

    /// The workers that have let a lease expire, and have not been heard since. While no consumer waits, an
    /// expired lease stays in the queue for some seconds.
    fn find_lapsed_workers(&self, workers: &Workers, now: Time) -> BTreeSet<Arc<str>> {
        let leases = self.queue.leases().map(|(_, lease)| lease);
        let overdue = count_holdings(leases.filter(|lease| lease.until <= now && lease.count_open() > 0));
        let lapsed = workers.iter().filter(|(name, worker)| {
            let has_expired =
                overdue.contains_key(*name) || worker.expired_at.is_some_and(|at| worker.heard <= at);
            has_expired && !worker.is_present(now)
        });
        lapsed.map(|(name, _)| Arc::clone(name)).collect()
    }

    /// Returns a message if the consumers take the waiting transactions, but process none.
    fn explain_failing_consumers(&self, workers: &Workers, now: Time) -> Option<String> {
        if let Some((worker, problem)) = workers.find_common_problem(PROBLEM_WAIT, now) {
            return Some(format!("no worker can begin any work, and {worker} reports: {problem}"));
        }
        let message =
            "its consumers take transactions, but fail, crash or return them unprocessed: read their logs";
        self.queue.setbacks.are_lasting().then(|| message.to_owned())
    }

    /// Returns a message if failing transactions block the cursor because they cannot be parked.
    fn explain_failing_transactions(&self) -> Option<String> {
        // With `park_after == 0` the policy never parks. Otherwise the cursor is stuck if a transaction has
        // used up its attempts, and an outage or a full dead-letter list prevents parking it.
        let is_stuck = if self.queue.policy.park_after == 0 {
            self.queue.failing().any(|job| job.failures >= STUCK_FAILURES)
        } else {
            self.queue.exhausted() > 0 && (self.queue.is_outage() || self.queue.parking_room == 0)
        };
        let name = &self.session.name;
        let count = self.queue.failing().count();
        let id = self.queue.failing().max_by_key(|job| job.failures)?.item.id()?;
        let subject = if count == 1 {
            format!("transaction {id} keeps")
        } else {
            format!("{count} transactions, such as {id}, keep")
        };
        is_stuck.then(|| {
            format!(
                "{subject} failing without being parked: fix the consumers, or run `sorcha-peer cursors park {name} --all` or \
                 `sorcha-peer cursors drop {name} --failing --all`"
            )
        })
    }

    fn is_outage(&self) -> bool {
        self.queue.policy.park_after > 0 && self.queue.is_outage()
    }

    /// The warning for a consumer that gets no batch because the cursor has too many unacknowledged events.
    /// `None` during an outage, which `warning` explains.
    pub(crate) fn explain_full_window(&self, now: Time) -> Option<String> {
        (!self.is_outage()).then(|| {
            let next = self.queue.deadline().map_or(Duration::ZERO, |deadline| deadline.since(now));
            let next = format_duration(Duration::from_mins(next.as_secs().div_ceil(60)));
            let name = &self.session.name;
            let count = self.queue.unfinished();
            format!(
                "{count} transactions are leased or being retried, as many as a cursor allows, and the next returns within {next}: \
                 if their consumers are gone, run `sorcha-peer cursors release {name}`"
            )
        })
    }

    /// The warning that is sent with a batch, if the cursor has a problem.
    pub(crate) fn warning(&self) -> Option<String> {
        let name = &self.session.name;
        if self.is_outage() {
            Some("every transaction fails, so none is parked: check what the consumers depend on".to_owned())
        } else if self.queue.parking_room == 0 {
            Some(format!(
                "no further transaction can be parked: retry or drop those that `sorcha-peer cursors parked {name}` lists"
            ))
        } else {
            None
        }
    }
}

/// Returns a message if a worker that has never had anything to do keeps other workers out, as it does if its
/// register is mistyped. Anonymous consumers do not count, because they may run only now and then.
fn explain_refusals(workers: &Workers, refused: &[RefusedConsumer], now: Time) -> Option<String> {
    if workers.has_any_success() {
        return None;
    }
    let (holder, _) = workers.iter().find(|(_, worker)| worker.is_present(now))?;
    let mut lasting = refused.iter().filter(|consumer| consumer.refused_for >= STANDSTILL_WAIT);
    let waiting = lasting.find_map(|consumer| consumer.name.as_deref())?;
    Some(format!(
        "worker {holder} holds the cursor and has processed nothing, while worker {waiting} is refused because it asks for other \
         registers, origins or bodies: stop the worker that is wrong"
    ))
}
