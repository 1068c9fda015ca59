//! The writer thread. It takes a group of operations from the queue. It refuses those that the disk has no
//! room for (`admission`), and *plans* the others, which means turning them into records (`plan`,
//! `retention`). It appends the records with one write and one sync (`appender`), applies them to the store's
//! contents (`publish`), and only then answers the callers.
//!
//! Nothing in memory changes before the sync. So a group that fails is simply refused, and the next one finds
//! the store as it was. The exception is a retention step that removes nothing: it writes no record, and
//! raises the floor in memory at once.

mod admission;
pub(crate) mod appender;
mod cursors;
mod footprint;
mod group;
mod plan;
mod publish;
mod removal;
pub(crate) mod retention;
mod returns;

use std::fs::File;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::JoinHandle;
use std::time::Instant;

use sorcha_peer_core::event::StoreFault;

use self::admission::{CompactionReminder, find_refusals};
use self::appender::Appender;
use self::group::Group;
use self::plan::Planner;
use self::publish::publish;
use crate::error::StoreError;
use crate::log::record::Record;
use crate::operation::{Outcome, Reply, WriteOperation};
use crate::queue::Request;
use crate::shared::Shared;

pub(crate) struct Writer {
    pub(crate) shared: Arc<Shared>,
    pub(crate) appender: Appender,
    /// The maintenance thread. The writer stops and joins it when the writer ends.
    pub(crate) maintenance: Option<JoinHandle<()>>,
    /// The lock of the state directory, which is released after both threads have stopped writing.
    pub(crate) lock: Option<File>,
}

/// The reply callbacks of a group, each with the outcome that it gets if the group becomes durable.
type Replies = Vec<(Reply<Outcome>, Result<Outcome, StoreFault>)>;

impl Drop for Writer {
    // This also runs if a reply callback has panicked, so that later operations are refused instead of left
    // waiting.
    fn drop(&mut self) {
        self.shared.tasks.close();
        self.shared.queue.refuse_all();
        if self.maintenance.take().is_some_and(|thread| thread.join().is_err()) {
            tracing::error!("the maintenance thread of the store panicked; no transaction is lost");
        }
        self.appender.close();
        drop(self.lock.take());
    }
}

impl Writer {
    pub(crate) fn run(mut self) {
        let mut reminder = CompactionReminder::default();
        while let Some(requests) = self.shared.queue.take() {
            self.process(requests);
            reminder.remind_if_due(&self.shared);
        }
        // Before the store closes, record a retention floor that has so far risen only in memory.
        let mut group = self.begin_group();
        retention::plan_floor(&self.shared, &mut group);
        self.commit(group, Replies::new());
        // This is the last chance to restore the file `tail`, which records the end of the log, if another
        // program has deleted it.
        if let Err(error) = self.appender.reopen_tail(&self.shared) {
            tracing::debug!(%error, "could not restore the file `tail`, which records the end of the log");
        }
    }

    /// Plans and commits a batch of requests. They usually form one group; an operation that conflicts with
    /// the group, or needs a segment of its own, begins another.
    fn process(&mut self, requests: Vec<Request>) {
        let refusals = find_refusals(&self.shared, &requests);
        let mut group = self.begin_group();
        let mut replies = Replies::with_capacity(requests.len());
        group.records.reserve(requests.len());
        group.footprint.ids.reserve(requests.len());
        for (Request { operation, reply }, refusal) in requests.into_iter().zip(refusals) {
            let needs_own_segment =
                refusal.is_none() && self.shared.limits.needs_own_segment(operation.bytes() as u64);
            if needs_own_segment || group.conflicts_with(&operation) {
                self.commit(group, std::mem::take(&mut replies));
                group = self.begin_group();
            }
            let mut outcome = match (&operation, refusal) {
                (_, Some(fault)) => Err(fault),
                (WriteOperation::Seal, _) => {
                    self.seal().map(|()| Outcome::Done).map_err(|error| error.to_fault())
                }
                _ => self.plan(&operation, &mut group),
            };
            // An operation that is too large for one group is committed and planned again until it is
            // complete.
            while group.is_unfinished {
                let fault = self.commit(group, std::mem::take(&mut replies));
                group = self.begin_group();
                outcome = fault.map_or_else(|| self.plan(&operation, &mut group), Err);
            }
            group.is_closed |= needs_own_segment;
            replies.extend(reply.map(|reply| (reply, outcome)));
        }
        self.commit(group, replies);
    }

    fn begin_group(&self) -> Group {
        Group::after(*self.shared.head.borrow())
    }

    /// Adds the records of an operation to the group. If planning finds damage, this asks for a repair but
    /// does not wait for it, because the repair may need the writer. Planning is retried only if files have
    /// been replaced meanwhile.
    fn plan(&self, operation: &WriteOperation, group: &mut Group) -> Result<Outcome, StoreFault> {
        loop {
            let generation = self.shared.tasks.generation();
            let mut planner =
                Planner { shared: &self.shared, group, newest_sealed: self.appender.newest_sealed() };
            match planner.plan(operation) {
                Ok(outcome) => return outcome,
                Err(StoreError::Damaged { suspect, .. })
                    if self.shared.tasks.repair(suspect, generation, Instant::now()) => {}
                Err(error) => return Err(error.to_fault()),
            }
        }
    }

    /// Makes a group durable, and answers its operations. Then seals the open segment if it is full. Returns
    /// the fault if the group has failed.
    fn commit(&mut self, group: Group, mut replies: Replies) -> Option<StoreFault> {
        let mut fault = None;
        if !group.records.is_empty() {
            let room = Arc::clone(&self.shared.folder.room);
            let mut bytes = 0;
            let mut largest = 0;
            for record_bytes in group.records.iter().map(Record::estimate_bytes) {
                bytes += record_bytes;
                largest = largest.max(record_bytes);
            }
            if self.shared.limits.needs_own_segment(largest) && self.appender.has_entries() {
                self.try_to_seal();
            }
            // If the disk is too full for this write, the loan releases the space that the store keeps in
            // reserve.
            let _loan = room.lend(bytes);
            let started = Instant::now();
            let generation = self.shared.tasks.generation();
            match self.appender.commit(&self.shared, &group.records) {
                Ok(written) => {
                    publish(&self.shared, &group, &written);
                    // The records may keep files of the log open, so release them before the callers
                    // continue.
                    drop(group);
                    self.appender.write_tail(&self.shared);
                    let counters = &self.shared.counters;
                    counters.commits.fetch_add(1, Ordering::Relaxed);
                    counters.commits_us.fetch_add(started.elapsed().as_micros() as u64, Ordering::Relaxed);
                }
                Err(error) => {
                    // A write can find damage too, because the body of a replaced transaction is copied from
                    // its old segment.
                    if let StoreError::Damaged { suspect, .. } = error {
                        self.shared.tasks.repair(suspect, generation, Instant::now());
                    }
                    for (_, outcome) in &mut replies {
                        *outcome = Err(error.to_fault());
                    }
                    fault = Some(error.to_fault());
                }
            }
        }
        self.shared.queue.answer(replies);
        if self.appender.is_full(&self.shared.limits) {
            self.try_to_seal();
        }
        fault
    }

    fn try_to_seal(&mut self) {
        if let Err(error) = self.seal() {
            tracing::debug!(%error, "could not start a new log segment: the current segment keeps growing");
        }
    }

    fn seal(&mut self) -> Result<(), StoreError> {
        // Even a loan of 0 bytes makes room for a small write, such as the first record of a segment.
        let _loan = self.shared.folder.room.lend(0);
        self.appender.begin_segment(&self.shared)
    }
}

#[cfg(test)]
pub(crate) mod tests;
