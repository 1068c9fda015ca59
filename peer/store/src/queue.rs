//! The bounded queue of the store's writer thread.
//!
//! A group is whatever has arrived while the writer was busy with the previous group. An *awaited* operation,
//! whose caller waits for a reply, makes the next group due immediately. An *unawaited* operation waits a
//! limited time for such a group, so that it usually costs no sync of its own.

use std::collections::VecDeque;
use std::sync::OnceLock;
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};
use sorcha_peer_core::event::StoreFault;

use crate::error::StoreError;
use crate::operation::{Outcome, Reply, WriteOperation};

/// Operations that wait for the writer; further ones are refused (guess: a second's work on a slow machine).
pub(crate) const QUEUE_OPS_MAX: usize = 16_384;
/// While this many bytes wait for the writer, further operations are refused (guess). The size of the new
/// operation is not counted, because refusing a large body would mean fetching it from other peers again.
pub(crate) const QUEUE_BYTES_MAX: usize = 64 * 1024 * 1024;
/// Most operations in one group (guess: few enough that the first is answered within some milliseconds).
const GROUP_OPS_MAX: usize = 2048;
/// Most bytes in one group; a larger operation gets a group of its own (guess: takes as long to write as
/// `GROUP_OPS_MAX` operations).
pub(crate) const GROUP_BYTES_MAX: usize = 8 * 1024 * 1024;
/// Longest time for which an unawaited operation waits for a group (guess).
const UNAWAITED_WAIT_MAX: Duration = Duration::from_secs(1);
/// Longest time for which the record of another peer waits for a group (guess). These records change all the
/// time in a large network, and are sent again after a crash.
const PEER_RECORD_WAIT_MAX: Duration = Duration::from_secs(30);

pub(crate) struct Request {
    pub(crate) operation: WriteOperation,
    /// The callback for the result, if the caller waits for one.
    pub(crate) reply: Option<Reply<Outcome>>,
}

#[derive(Clone, Copy, Default)]
enum WriterState {
    /// It writes a group, and looks at the queue again afterwards.
    #[default]
    Busy,
    /// It waits until this time, unless it is notified earlier.
    SleepsUntil(Instant),
    /// It waits until it is notified.
    Sleeps,
}

#[derive(Default)]
struct State {
    requests: VecDeque<Request>,
    /// The estimated size of all queued operations.
    bytes: usize,
    /// The number of queued operations whose callers wait for a reply.
    awaited: usize,
    /// The earliest deadline of the unawaited operations.
    unawaited_until: Option<Instant>,
    /// The number of callers that are adding several operations for one group. While there is one, new
    /// operations do not wake the writer.
    gathering: usize,
    writer: WriterState,
    is_closed: bool,
}

#[derive(Default)]
pub(crate) struct WriteQueue {
    state: Mutex<State>,
    /// Wakes the writer when a group is due earlier than it expects, or the queue is closed.
    filled: Condvar,
    /// Called when the writer has answered a group.
    pub(crate) after_replies: OnceLock<Box<dyn Fn() + Send + Sync>>,
}

impl WriteQueue {
    /// New operations do not wake the writer until [`Self::end_gathering`].
    pub(crate) fn begin_gathering(&self) {
        self.state.lock().gathering += 1;
    }

    pub(crate) fn end_gathering(&self) {
        let mut state = self.state.lock();
        state.gathering -= 1;
        self.wake_if_due_sooner(&state);
    }

    /// Wakes the writer if it would sleep past the time at which the next group is due, unless a caller is
    /// still gathering operations.
    fn wake_if_due_sooner(&self, state: &State) {
        if state.gathering > 0 {
            return;
        }
        let would_oversleep = match state.writer {
            WriterState::Busy => false,
            WriterState::SleepsUntil(wakes_at) => state.due_at().is_some_and(|due| due < wakes_at),
            WriterState::Sleeps => state.due_at().is_some(),
        };
        if would_oversleep {
            self.filled.notify_one();
        }
    }

    /// Sends the replies of a group, and then calls the listener `after_replies`.
    pub(crate) fn answer(
        &self,
        replies: impl IntoIterator<Item = (Reply<Outcome>, Result<Outcome, StoreFault>)>,
    ) {
        replies.into_iter().for_each(|(reply, outcome)| reply(outcome));
        if let Some(after_replies) = self.after_replies.get() {
            after_replies();
        }
    }

    /// Adds an operation, or refuses it at once where the queue is full or closed. A refused operation
    /// without a `reply` is dropped silently.
    pub(crate) fn push(&self, operation: WriteOperation, reply: Option<Reply<Outcome>>) {
        let mut state = self.state.lock();
        let count = state.requests.len();
        let bytes = state.bytes;
        let fault = if state.is_closed {
            StoreError::Closed.to_fault()
        } else if count >= QUEUE_OPS_MAX || bytes >= QUEUE_BYTES_MAX {
            StoreFault::Busy(format!(
                "{count} operations of {bytes} bytes wait for the disk already: try again in a moment"
            ))
        } else {
            state.push(operation, reply);
            return self.wake_if_due_sooner(&state);
        };
        drop(state);
        if let Some(reply) = reply {
            reply(Err(fault));
        }
    }

    /// Refuses further operations; those in the queue are still done.
    pub(crate) fn close(&self) {
        self.state.lock().is_closed = true;
        self.filled.notify_one();
    }

    /// Refuses further operations and those in the queue.
    pub(crate) fn refuse_all(&self) {
        self.close();
        let requests = std::mem::take(&mut self.state.lock().requests);
        let replies = requests.into_iter().filter_map(|request| request.reply);
        self.answer(replies.map(|reply| (reply, Err(StoreError::Closed.to_fault()))));
    }

    /// Waits until a group is due, and takes it. `None`: the queue is closed and empty.
    pub(crate) fn take(&self) -> Option<Vec<Request>> {
        let mut state = self.state.lock();
        loop {
            let due = state.due_at();
            if state.is_closed || due.is_some_and(|due| due <= Instant::now()) {
                state.writer = WriterState::Busy;
                return Some(state.take()).filter(|requests| !requests.is_empty());
            }
            state.writer = due.map_or(WriterState::Sleeps, WriterState::SleepsUntil);
            match due {
                None => self.filled.wait(&mut state),
                Some(due) => drop(self.filled.wait_until(&mut state, due)),
            }
        }
    }
}

impl State {
    fn push(&mut self, operation: WriteOperation, reply: Option<Reply<Outcome>>) {
        self.bytes += operation.bytes();
        if reply.is_some() {
            self.awaited += 1;
        } else {
            let wait = if operation.is_peer_record() { PEER_RECORD_WAIT_MAX } else { UNAWAITED_WAIT_MAX };
            self.unawaited_until = self.unawaited_until.into_iter().chain([Instant::now() + wait]).min();
        }
        self.requests.push_back(Request { operation, reply });
    }

    /// When the next group starts; `None` while no operation waits.
    fn due_at(&self) -> Option<Instant> {
        let is_due = self.awaited > 0 || self.requests.len() >= GROUP_OPS_MAX;
        if is_due { Some(Instant::now()) } else { self.unawaited_until }
    }

    /// Removes the next group from the front of the queue. The first operation is taken whatever its size.
    fn take(&mut self) -> Vec<Request> {
        let mut requests: Vec<Request> = Vec::with_capacity(self.requests.len().min(GROUP_OPS_MAX));
        let mut taken_bytes = 0;
        while let Some(request) = self.requests.front() {
            let bytes = request.operation.bytes();
            let is_full = requests.len() >= GROUP_OPS_MAX || taken_bytes + bytes > GROUP_BYTES_MAX;
            if is_full && !requests.is_empty() {
                break;
            }
            taken_bytes += bytes;
            requests.extend(self.requests.pop_front());
        }
        self.bytes -= taken_bytes;
        self.awaited -= requests.iter().filter(|request| request.reply.is_some()).count();
        if self.requests.is_empty() {
            self.unawaited_until = None;
        }
        requests
    }
}

#[cfg(test)]
mod tests {
    use sorcha_peer_core::types::PeerId;

    use super::*;

    #[test]
    fn a_group_ends_at_its_limit_of_operations_or_bytes() {
        let overhead = WriteOperation::DeleteCursor(String::new()).bytes();
        for (sizes, expected) in [
            (vec![overhead; GROUP_OPS_MAX + 1], [GROUP_OPS_MAX, 1]),
            (vec![4 << 20, 4 << 20, overhead], [2, 1]),
            (vec![GROUP_BYTES_MAX + 1, overhead], [1, 1]),
        ] {
            let mut state = State::default();
            for bytes in sizes {
                state.push(WriteOperation::DeleteCursor("c".repeat(bytes - overhead)), None);
            }
            assert_eq!([state.take().len(), state.take().len()], expected);
            assert_eq!((state.bytes, state.due_at()), (0, None));
        }
    }

    #[test]
    fn the_most_urgent_operation_decides_when_a_group_is_due() {
        let reply: Reply<Outcome> = Box::new(drop);
        for (operation, reply, wait) in [
            (WriteOperation::DeleteRecord(PeerId::of_uri("a")), None, PEER_RECORD_WAIT_MAX),
            (WriteOperation::Seal, None, UNAWAITED_WAIT_MAX),
            (WriteOperation::Seal, Some(reply), Duration::ZERO),
        ] {
            let mut state = State::default();
            let began = Instant::now();
            state.push(operation, reply);
            state.push(WriteOperation::DeleteRecord(PeerId::of_uri("b")), None);
            let due = state.due_at().expect("operations wait");
            assert!((began + wait..=Instant::now() + wait).contains(&due), "{wait:?}");
            assert_eq!((state.take().len(), state.due_at()), (2, None));
        }
    }
}
