//! The batches that the worker has leased: which event may begin next, and what the peer must be told.
//!
//! Events begin in order. A gap or an erasure runs while nothing else does.

use std::collections::VecDeque;
use std::time::Duration;

use serde::Serialize;
use tokio::time::Instant;

use crate::event::Event;

/// Each extension saves the progress, so this bounds the work that is repeated after a crash. A peer that
/// takes a cursor over also relies on it when it waits for the workers.
const EXTENSION_INTERVAL_MAX: Duration = Duration::from_secs(2);

/// How the handling of an event has ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Outcome {
    Acknowledged,
    /// With the reason.
    Failed(String),
    /// The event returns to the peer, and no attempt is counted.
    Returned,
}

/// An event that has begun.
#[derive(Debug)]
enum Progress {
    Running,
    Ended(Outcome),
}

/// Names an event of a batch.
#[derive(Debug)]
pub(crate) struct Ticket {
    batch: String,
    index: usize,
}

/// The results of a batch, as a request carries them.
#[derive(Debug)]
pub(crate) struct Report {
    pub(crate) batch: String,
    /// One character for each event that has begun.
    pub(crate) results: String,
    /// Of the failures in `results`. A request has room for one reason, so other failures wait for the next.
    pub(crate) reason: Option<String>,
}

/// What the worker is running or has finished in a batch, for a peer that does not know the batch.
#[derive(Debug, Serialize)]
pub(crate) struct BegunEvents {
    batch: String,
    /// By index. Empty for an event that the peer need not lease again.
    ids: Vec<String>,
}

#[derive(Debug)]
struct Batch {
    name: String,
    /// The events that have begun, each with its id if it is a transaction.
    begun: Vec<(Option<String>, Progress)>,
    /// The events after those.
    waiting: VecDeque<Event>,
    /// When the request began that has last renewed the lease.
    renewed_at: Instant,
    /// How often the peer has not accepted the batch's final results.
    refusals: u32,
}

impl Batch {
    fn is_finished(&self) -> bool {
        self.waiting.is_empty()
            && self.begun.iter().all(|(_, progress)| matches!(progress, Progress::Ended(_)))
    }

    fn reasons(&self) -> impl Iterator<Item = &String> {
        self.begun.iter().filter_map(|(_, progress)| match progress {
            Progress::Ended(Outcome::Failed(reason)) => Some(reason),
            _ => None,
        })
    }

    fn has_several_reasons(&self) -> bool {
        let first = self.reasons().next();
        self.reasons().any(|reason| Some(reason) != first)
    }

    fn report(&self, includes_failures: bool) -> Report {
        let reason = self.reasons().next().filter(|_| includes_failures);
        let letters = self.begun.iter().map(|(_, progress)| match progress {
            Progress::Ended(Outcome::Acknowledged) => 'a',
            Progress::Ended(Outcome::Failed(own)) if Some(own) == reason => 'f',
            _ => '-',
        });
        // Without any character, the peer would acknowledge the whole batch.
        let results = if self.begun.is_empty() { "-".to_owned() } else { letters.collect() };
        Report { batch: self.name.clone(), results, reason: reason.cloned() }
    }
}

/// All batches of the worker. The peer limits their number and size.
#[derive(Debug)]
pub(crate) struct Batches {
    held: Vec<Batch>,
    slots: usize,
    lease: Duration,
    is_ordered: bool,
    /// Includes the handlers of batches that are lost.
    running: usize,
    /// The running event is a gap or an erasure.
    is_exclusive: bool,
}

impl Batches {
    pub(crate) fn new(slots: usize, lease: Duration, is_ordered: bool) -> Self {
        Self { held: Vec::new(), slots, lease, is_ordered, running: 0, is_exclusive: false }
    }

    pub(crate) fn list_names(&self) -> Vec<String> {
        self.held.iter().map(|batch| batch.name.clone()).collect()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.held.is_empty()
    }

    pub(crate) fn running(&self) -> usize {
        self.running
    }

    pub(crate) fn free_slots(&self) -> usize {
        if self.is_exclusive { 0 } else { self.slots - self.running }
    }

    /// Whether a slot is free, and no event waits for it.
    pub(crate) fn needs_events(&self) -> bool {
        self.free_slots() > 0 && self.held.iter().all(|batch| batch.waiting.is_empty())
    }

    pub(crate) fn add(&mut self, name: String, events: Vec<Event>) {
        let renewed_at = Instant::now();
        self.held.push(Batch { name, begun: Vec::new(), waiting: events.into(), renewed_at, refusals: 0 });
    }

    /// Begins the next event, if it may begin now.
    pub(crate) fn begin_next(&mut self) -> Option<(Ticket, Event)> {
        if self.free_slots() == 0 {
            return None;
        }
        let batch = self.held.iter_mut().find(|batch| !batch.waiting.is_empty())?;
        if batch.renewed_at.elapsed() > self.lease / 2 {
            // Another worker may soon get these events.
            batch.waiting.clear();
            return None;
        }
        let id = batch.waiting.front()?.transaction_id().map(str::to_owned);
        if id.is_none() && self.running > 0 {
            return None;
        }
        self.is_exclusive = id.is_none();
        self.running += 1;
        let ticket = Ticket { batch: batch.name.clone(), index: batch.begun.len() };
        batch.begun.push((id, Progress::Running));
        Some((ticket, batch.waiting.pop_front()?))
    }

    /// Records the outcome of an event, and frees its slot.
    pub(crate) fn end(&mut self, ticket: &Ticket, outcome: Outcome) {
        self.running -= 1;
        self.is_exclusive = false;
        if self.is_ordered && outcome != Outcome::Acknowledged {
            self.drop_waiting();
        }
        if let Some(batch) = self.find(&ticket.batch) {
            batch.begun[ticket.index].1 = Progress::Ended(outcome);
        }
    }

    /// Leaves the events that have not begun to the peer.
    pub(crate) fn drop_waiting(&mut self) {
        for batch in &mut self.held {
            batch.waiting.clear();
        }
    }

    /// When the next lease must be extended.
    pub(crate) fn next_extension_at(&self) -> Option<Instant> {
        self.held.iter().map(|batch| batch.renewed_at + self.extension_interval()).min()
    }

    /// The progress of a batch whose lease must be extended now, or whose failures must be sent ahead of its
    /// end. An ordered worker reports a failure only at the end, so that it returns with the later events.
    pub(crate) fn due_extension(&self) -> Option<Report> {
        let is_due = |batch: &&Batch| {
            if batch.is_finished() {
                return batch.has_several_reasons();
            }
            let has_failures = !self.is_ordered && batch.reasons().next().is_some();
            has_failures || batch.renewed_at.elapsed() >= self.extension_interval()
        };
        Some(self.held.iter().find(is_due)?.report(!self.is_ordered))
    }

    /// The final results of all batches on which the work has ended.
    pub(crate) fn finished(&self) -> impl Iterator<Item = Report> {
        self.held.iter().filter(|batch| batch.is_finished()).map(|batch| batch.report(true))
    }

    /// The peer has accepted this report, in a request that began at `renewed_at`.
    pub(crate) fn note_extension(&mut self, report: &Report, renewed_at: Instant) {
        let Some(batch) = self.find(&report.batch) else { return };
        batch.renewed_at = renewed_at;
        for ((_, progress), letter) in batch.begun.iter_mut().zip(report.results.chars()) {
            if letter == 'f' {
                // The peer retries the transaction from now on.
                *progress = Progress::Ended(Outcome::Returned);
            }
        }
    }

    /// The peer has leased all batches again, in a request that began at `renewed_at`.
    pub(crate) fn note_resumption(&mut self, renewed_at: Instant) {
        for batch in &mut self.held {
            batch.renewed_at = renewed_at;
        }
    }

    /// Returns how often the peer has now refused the final results of this batch.
    pub(crate) fn count_refusal(&mut self, name: &str) -> u32 {
        let Some(batch) = self.find(name) else { return 0 };
        batch.refusals += 1;
        batch.refusals
    }

    /// What has begun in each batch.
    pub(crate) fn list_begun(&self) -> Vec<BegunEvents> {
        let id_of = |(id, progress): &(Option<String>, Progress)| match progress {
            Progress::Ended(Outcome::Returned) => String::new(),
            _ => id.clone().unwrap_or_default(),
        };
        let describe = |batch: &Batch| BegunEvents {
            batch: batch.name.clone(),
            ids: batch.begun.iter().map(id_of).collect(),
        };
        self.held.iter().map(describe).collect()
    }

    /// Forgets a batch that is reported or lost. Its running handlers keep their slots.
    pub(crate) fn remove(&mut self, name: &str) {
        self.held.retain(|batch| batch.name != name);
    }

    /// Forgets all batches.
    pub(crate) fn clear(&mut self) {
        self.held.clear();
    }

    fn extension_interval(&self) -> Duration {
        (self.lease / 3).min(EXTENSION_INTERVAL_MAX)
    }

    fn find(&mut self, name: &str) -> Option<&mut Batch> {
        self.held.iter_mut().find(|batch| batch.name == name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::event::{Notice, Transaction};

    const LEASE: Duration = Duration::from_secs(30);

    /// One batch, with a gap for each `_` and a transaction for each other letter.
    fn holding(slots: usize, events: &str) -> Batches {
        let event = |letter: char| match letter {
            '_' => Event::Gap(Notice::new()),
            id => Event::Transaction(Transaction { id: id.to_string(), ..Transaction::default() }),
        };
        let mut batches = Batches::new(slots, LEASE, slots == 1);
        batches.add("1-1".to_owned(), events.chars().map(event).collect());
        batches
    }

    fn begin_all(batches: &mut Batches) -> Vec<Ticket> {
        std::iter::from_fn(|| batches.begin_next()).map(|(ticket, _)| ticket).collect()
    }

    fn final_results(batches: &Batches) -> Vec<String> {
        batches.finished().map(|report| report.results).collect()
    }

    #[test]
    fn a_gap_runs_alone_between_its_neighbours() {
        let mut batches = holding(8, "xy_z");
        for count in [2, 1, 1] {
            let tickets = begin_all(&mut batches);
            assert_eq!(tickets.len(), count);
            for ticket in &tickets {
                batches.end(ticket, Outcome::Acknowledged);
            }
        }
        assert_eq!(final_results(&batches), ["aaaa"]);
    }

    #[test]
    fn an_ordered_worker_begins_nothing_after_a_failure() {
        let mut batches = holding(1, "xy");
        let ticket = begin_all(&mut batches).remove(0);
        batches.end(&ticket, Outcome::Failed("exit code 1".to_owned()));
        assert!(batches.begin_next().is_none() && batches.due_extension().is_none());
        assert_eq!(final_results(&batches), ["f"]);
    }

    #[test]
    fn each_failure_is_reported_once_and_with_its_own_reason() {
        let mut batches = holding(8, "xyz");
        for (ticket, reason) in begin_all(&mut batches).iter().zip(["one", "two", "one"]) {
            batches.end(ticket, Outcome::Failed(reason.to_owned()));
        }
        let first = batches.due_extension().expect("two reasons");
        assert_eq!((first.results.as_str(), first.reason.as_deref()), ("f-f", Some("one")));
        batches.note_extension(&first, Instant::now());
        assert!(batches.due_extension().is_none());
        assert_eq!(final_results(&batches), ["-f-"]);
        assert_eq!(batches.list_begun()[0].ids, ["", "y", ""]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_batch_whose_lease_is_half_over_returns_without_being_acknowledged() {
        let mut batches = holding(1, "xy");
        tokio::time::advance(LEASE * 2 / 3).await;
        assert!(batches.begin_next().is_none());
        assert_eq!(final_results(&batches), ["-"]);
    }
}
