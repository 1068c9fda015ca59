//! Knows the workers of a cursor, and divides the work between them.
//!
//! A worker has a number of *slots*: it runs so many transactions at once. It first gets one transaction for
//! each free slot. Once its speed is known, it gets about a second of work. A worker with a quarter of all
//! slots never gets more than a quarter of the waiting events, so that the other workers do not stay idle.
//!
//! A suspect (see `work_queue`) goes only to a worker that holds nothing, and that worker gets nothing else
//! during the trial.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use sorcha_peer_core::types::Time;

use crate::lease::Lease;
use crate::request::WorkerReport;

/// The limit on the workers of one cursor. Further ones are served like anonymous consumers.
const WORKERS_MAX: usize = 1_024;
/// A consumer that is silent for this long counts as gone. The client libraries send a request at least every
/// 2 s.
pub(crate) const CONSUMER_SILENCE: Duration = Duration::from_secs(4);
/// A worker is forgotten after this long a silence. Its batches are not affected, because the leases name it.
pub(crate) const FORGET_AFTER: Duration = Duration::from_secs(60);
/// The least and the most time of work that a batch is meant to hold. Between them, it is twice the worker's
/// quickest batch, so that batches grow even on a line with a long round trip. Guesses.
const BATCH_TIME_MIN: Duration = Duration::from_secs(1);
const BATCH_TIME_MAX: Duration = Duration::from_secs(4);

/// How fast a worker is. Both times include the round trip to the worker.
#[derive(Debug, Clone, Copy)]
struct Pace {
    /// The time in which each slot has finished one event, in the worker's last batch.
    round: Duration,
    quickest_batch: Duration,
}

#[derive(Debug)]
pub(crate) struct WorkerState {
    pub(crate) slots: usize,
    /// When it last sent a request or got a reply.
    pub(crate) heard: Time,
    /// It has a request for a batch that is not answered yet.
    pub(crate) is_waiting: bool,
    /// It has cancelled its last request, as a program does when it ends.
    has_left: bool,
    /// The number of events that it has processed.
    pub(crate) processed: u64,
    /// Why it cannot begin any work, and since when it has said so.
    pub(crate) problem: Option<(String, Time)>,
    /// When it last let a lease expire.
    pub(crate) expired_at: Option<Time>,
    pace: Option<Pace>,
}

impl WorkerState {
    /// Whether the worker waits for a batch, or will probably ask for one soon.
    pub(crate) fn is_present(&self, now: Time) -> bool {
        self.is_waiting || (!self.has_left && now.since(self.heard) < CONSUMER_SILENCE)
    }
}

/// What one worker has leased.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Holding {
    pub(crate) batches: usize,
    /// The events that have no result yet.
    pub(crate) events: usize,
    has_trial: bool,
}

/// What each worker has leased, by its name. Workers without a batch are missing.
pub(crate) type Holdings = BTreeMap<Arc<str>, Holding>;

pub(crate) fn count_holdings<'a, T: 'a>(leases: impl Iterator<Item = &'a Lease<T>>) -> Holdings {
    let mut holdings = Holdings::new();
    for lease in leases {
        let Some(holder) = &lease.holder else { continue };
        let holding = holdings.entry(Arc::clone(&holder.name)).or_default();
        holding.batches += 1;
        holding.events += lease.count_open();
        holding.has_trial |= lease.is_trial();
    }
    holdings
}

/// What a consumer may get next.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Allowance {
    /// A suspect if one is due, and otherwise any other batch.
    Anything,
    NoSuspect,
    /// The worker runs a suspect, or must finish its batches so that it can take one.
    Nothing,
}

#[derive(Debug, Default)]
pub(crate) struct Workers {
    by_name: BTreeMap<Arc<str>, WorkerState>,
    /// The worker that gets no more work until it is idle, so that it can take the next suspect. A worker
    /// with several slots would otherwise always have some batch.
    draining: Option<Arc<str>>,
    /// When any consumer last processed an event.
    last_success: Time,
}

impl Workers {
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&Arc<str>, &WorkerState)> {
        self.by_name.iter()
    }

    /// Takes what a worker says about itself. Returns `false` if there is no room for it.
    pub(crate) fn register(&mut self, report: &WorkerReport, now: Time) -> bool {
        if !self.by_name.contains_key(&report.name) {
            let is_full = self.by_name.len() >= WORKERS_MAX;
            self.by_name.retain(|_, worker| {
                worker.is_present(now) || (!is_full && now.since(worker.heard) < FORGET_AFTER)
            });
            if self.by_name.len() >= WORKERS_MAX {
                return false;
            }
        }
        let worker = self.by_name.entry(Arc::clone(&report.name)).or_insert(WorkerState {
            slots: report.slots,
            heard: now,
            is_waiting: false,
            has_left: false,
            processed: 0,
            problem: None,
            expired_at: None,
            pace: None,
        });
        let problem_since = worker.problem.as_ref().map_or(now, |(_, since)| *since);
        worker.problem = report.problem.clone().map(|problem| (problem, problem_since));
        worker.slots = report.slots;
        worker.heard = now;
        worker.has_left = false;
        true
    }

    /// Notes that a worker's request for a batch begins, or has got its answer.
    pub(crate) fn set_waiting(&mut self, name: &str, is_waiting: bool, now: Time) {
        if let Some(worker) = self.by_name.get_mut(name) {
            worker.is_waiting = is_waiting;
            worker.heard = now;
        }
    }

    pub(crate) fn note_left(&mut self, name: &str, now: Time) {
        self.set_waiting(name, false, now);
        if let Some(worker) = self.by_name.get_mut(name) {
            worker.has_left = true;
        }
    }

    /// Notes that a consumer has reported results or has extended a lease. `name` is `None` if the consumer
    /// is anonymous.
    pub(crate) fn note_results(&mut self, name: Option<&str>, processed: usize, now: Time) {
        if processed > 0 {
            self.last_success = now;
        }
        if let Some(worker) = name.and_then(|name| self.by_name.get_mut(name)) {
            worker.heard = now;
            worker.has_left = false;
            worker.processed += processed as u64;
        }
    }

    pub(crate) fn note_expiry(&mut self, name: &str, at: Time) {
        if let Some(worker) = self.by_name.get_mut(name) {
            worker.expired_at = worker.expired_at.max(Some(at));
        }
    }

    /// Whether any consumer has processed an event since the subscription began.
    pub(crate) fn has_any_success(&self) -> bool {
        self.last_success > Time::ZERO
    }

    /// Notes that a worker has needed this time for a batch of so many events.
    pub(crate) fn note_pace(&mut self, name: &str, events: usize, time: Duration) {
        let Some(worker) = self.by_name.get_mut(name).filter(|_| events > 0) else { return };
        let rounds = u32::try_from(events.div_ceil(worker.slots)).unwrap_or(u32::MAX);
        let quickest_batch = worker.pace.map_or(time, |pace| pace.quickest_batch.min(time));
        worker.pace = Some(Pace { round: time / rounds, quickest_batch });
    }

    /// Decides what a worker may get, and makes it the draining worker if a suspect needs one.
    pub(crate) fn decide_allowance(
        &mut self,
        name: &Arc<str>,
        holding: Holding,
        has_due_suspect: bool,
        now: Time,
    ) -> Allowance {
        let is_present = |name: &str| self.by_name.get(name).is_some_and(|worker| worker.is_present(now));
        // A batch without open events counts too. Its worker may still be running a transaction that an
        // administrator has set aside, or that another worker has finished.
        let is_idle = holding.batches == 0;
        let needs_draining = has_due_suspect && !is_idle;
        if !needs_draining || !self.draining.as_deref().is_some_and(is_present) {
            self.draining = None;
        }
        if is_idle {
            return Allowance::Anything;
        }
        if holding.has_trial {
            return Allowance::Nothing;
        }
        let is_draining = needs_draining && self.draining.get_or_insert_with(|| Arc::clone(name)) == name;
        if is_draining { Allowance::Nothing } else { Allowance::NoSuspect }
    }

    /// The most events that a worker should get, at least 1. `backlog` is the number of events that wait.
    pub(crate) fn choose_size(&self, report: &WorkerReport, backlog: usize, now: Time) -> usize {
        let pace = self.by_name.get(&report.name).and_then(|worker| worker.pace);
        // How many events each slot can finish within the time that a batch should take.
        let rounds = pace.map_or(0, |pace| {
            let batch_time = (2 * pace.quickest_batch).clamp(BATCH_TIME_MIN, BATCH_TIME_MAX);
            (batch_time.as_micros() / pace.round.as_micros().max(1)) as usize
        });
        // A worker that is too slow for a second round must not hold work for slots that are busy.
        let by_speed = if rounds < 2 { report.free } else { rounds.saturating_mul(report.slots) };
        let able = self.by_name.values().filter(|worker| worker.is_present(now) && worker.problem.is_none());
        let all_slots = able.map(|worker| worker.slots).sum::<usize>().max(report.slots);
        let share = backlog.saturating_mul(report.slots).div_ceil(all_slots);
        by_speed.min(share).max(1)
    }

    /// If all present workers report a problem, returns the name and problem of one that has had it for
    /// `duration`. Returns `None` if any consumer has processed an event in that time.
    pub(crate) fn find_common_problem(&self, duration: Duration, now: Time) -> Option<(&str, &str)> {
        let mut found = None;
        for (name, worker) in self.by_name.iter().filter(|(_, worker)| worker.is_present(now)) {
            let (problem, since) = worker.problem.as_ref()?;
            if now.since(self.last_success.max(*since)) >= duration {
                found = Some((&**name, problem.as_str()));
            }
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lease::{BatchResults, Holder, Job, JobKind};
    use crate::work_queue::WorkQueue;

    #[test]
    fn a_worker_gets_no_suspect_while_it_runs_a_transaction_that_was_dropped() {
        let now = Time::ZERO;
        let name: Arc<str> = "worker".into();
        let mut workers = Workers::default();
        let mut decide = |queue: &WorkQueue<u32>| {
            let holdings = count_holdings(queue.leases().map(|(_, lease)| lease));
            workers.decide_allowance(&name, holdings.get(&name).copied().unwrap_or_default(), true, now)
        };
        let mut queue = WorkQueue::default();
        let holder = Holder { name: Arc::clone(&name), is_ordered: false };
        let jobs = vec![Job::new(1, JobKind::Transaction)];
        let batch = queue.grant(jobs, Some(holder), Duration::from_secs(2), now);

        assert_eq!(queue.remove(|_| true).len(), 1);
        assert_eq!(decide(&queue), Allowance::Nothing);

        let results = BatchResults::Counts { processed: 1, failed: 0 };
        assert_eq!(queue.finish(batch, &results, "", now), Some(vec![]));
        assert_eq!(decide(&queue), Allowance::Anything);
    }
}
