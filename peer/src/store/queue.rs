//! The bounded queue of the writer. It decides when a group of operations is ready, not what they do.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};
use sorcha_peer_core::event::StoreFault;

use super::operation::{Operation, Outcome, Reply};
use super::schema::{GROUP_BYTES_MAX, GROUP_OPS_MAX, QUEUE_BYTES_MAX, QUEUE_OPS_MAX};
use crate::arrival_tracker::{ArrivalTracker, BATCH_ENOUGH};

/// How long an operation without a waiting caller may stay in the queue (guess).
const UNAWAITED_WAIT_MAX: Duration = Duration::from_secs(1);

/// An operation with the reply to its caller, if that waits for one.
pub(super) type Request = (Operation, Option<Reply<Outcome>>);

/// The work that the writer takes at once.
pub(super) struct NextGroup {
    /// In the order of their arrival.
    pub(super) requests: Vec<Request>,
    /// A reader found the database of this generation unusable.
    pub(super) reopen: Option<u64>,
    /// The queue is closed and empty.
    pub(super) is_last: bool,
}

#[derive(Default)]
struct State {
    requests: VecDeque<Request>,
    bytes: usize,
    awaited: usize,
    /// Operations of clients. A group starts early once enough of them wait, or no more arrive.
    clients: ArrivalTracker,
    /// When the oldest operation without a waiting caller arrived.
    unawaited_since: Option<Instant>,
    reopen: Option<u64>,
    /// The writer lets a group grow, and need not be woken for each operation.
    is_growing: bool,
    is_closed: bool,
}

#[derive(Default)]
pub(super) struct WriteQueue {
    state: Mutex<State>,
    filled: Condvar,
}

impl WriteQueue {
    /// Adds an operation, or refuses it at once where the queue is full or closed.
    pub(super) fn push(&self, operation: Operation, reply: Option<Reply<Outcome>>) {
        let mut state = self.state.lock();
        let (count, bytes) = (state.requests.len(), state.bytes);
        let fault = if state.is_closed {
            closed()
        } else if count >= QUEUE_OPS_MAX || bytes >= QUEUE_BYTES_MAX {
            StoreFault::Busy(format!(
                "{count} operations of {bytes} bytes wait for the disk already: try again in a moment"
            ))
        } else {
            state.push(operation, reply);
            if !state.is_growing || state.awaited >= BATCH_ENOUGH {
                self.filled.notify_one();
            }
            return;
        };
        drop(state);
        refuse([reply], &fault);
    }

    /// Asks the writer to reopen the database of this generation.
    pub(super) fn request_reopen(&self, generation: u64) {
        self.state.lock().reopen = Some(generation);
        self.filled.notify_one();
    }

    /// Refuses further operations; those in the queue are still done.
    pub(super) fn close(&self) {
        self.state.lock().is_closed = true;
        self.filled.notify_one();
    }

    /// Refuses further operations and those in the queue.
    pub(super) fn refuse_all(&self) {
        self.close();
        let requests = std::mem::take(&mut self.state.lock().requests);
        refuse(requests.into_iter().map(|(_, reply)| reply), &closed());
    }

    /// Whether a caller waits for an operation in the queue.
    pub(super) fn is_awaited(&self) -> bool {
        self.state.lock().awaited > 0
    }

    pub(super) fn is_closed(&self) -> bool {
        self.state.lock().is_closed
    }

    /// Waits for operations, at most until `deadline`, and takes a group of them. The group grows until `grow_until`, until there are
    /// enough operations, or until no more clients arrive.
    pub(super) fn take(&self, deadline: Option<Instant>, grow_until: Instant) -> NextGroup {
        let mut state = self.state.lock();
        loop {
            let now = Instant::now();
            let grow_until = state.clients.idle_at().map_or(grow_until, |idle| idle.min(grow_until));
            let grow_until = (state.awaited > 0 && grow_until > now).then_some(grow_until);
            let unawaited_until = state.unawaited_since.map(|since| since + UNAWAITED_WAIT_MAX);
            let until = deadline.into_iter().chain(unawaited_until).min();
            let is_ready = state.awaited >= BATCH_ENOUGH || (state.awaited > 0 && grow_until.is_none());
            let is_due = is_ready || state.is_closed || state.reopen.is_some();
            if is_due || until.is_some_and(|until| until <= now) {
                state.is_growing = false;
                return state.take();
            }
            state.is_growing = grow_until.is_some();
            match until.into_iter().chain(grow_until).min() {
                None => self.filled.wait(&mut state),
                Some(until) => {
                    self.filled.wait_until(&mut state, until);
                }
            }
        }
    }
}

impl State {
    fn push(&mut self, operation: Operation, reply: Option<Reply<Outcome>>) {
        self.bytes += operation.bytes();
        if reply.is_some() {
            self.awaited += 1;
        } else {
            self.unawaited_since.get_or_insert_with(Instant::now);
        }
        if operation.is_by_client() {
            self.clients.add(Instant::now());
        }
        self.requests.push_back((operation, reply));
    }

    fn take(&mut self) -> NextGroup {
        let (mut requests, mut taken) = (Vec::new(), 0);
        while let Some((operation, _)) = self.requests.front() {
            let bytes = operation.bytes();
            let is_full = requests.len() >= GROUP_OPS_MAX || taken + bytes > GROUP_BYTES_MAX;
            if is_full && !requests.is_empty() {
                break;
            }
            taken += bytes;
            requests.extend(self.requests.pop_front());
        }
        self.bytes -= taken;
        self.awaited -= requests.iter().filter(|(_, reply)| reply.is_some()).count();
        if self.requests.is_empty() {
            self.unawaited_since = None;
        }
        self.clients.remove(requests.iter().filter(|(operation, _)| operation.is_by_client()).count());
        let is_last = self.is_closed && self.requests.is_empty();
        NextGroup { requests, reopen: self.reopen.take(), is_last }
    }
}

/// Replies that the operations failed. After an error of the disk they may be durable all the same, each as a whole.
pub(super) fn refuse(replies: impl IntoIterator<Item = Option<Reply<Outcome>>>, fault: &StoreFault) {
    for reply in replies.into_iter().flatten() {
        reply(Err(fault.clone()));
    }
}

fn closed() -> StoreFault {
    StoreFault::Failed("the store is closed: the peer is shutting down".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Adds an awaited operation that is not by a client.
    fn push_by_peer(queue: &WriteQueue) {
        queue.push(Operation::ListOutbox(0), Some(Box::new(|_| ())));
    }

    fn push_by_client(queue: &WriteQueue) {
        queue.push(Operation::DeleteCursor(String::new()), Some(Box::new(|_| ())));
    }

    fn take(queue: &WriteQueue, grow: Duration) -> (usize, Duration) {
        let began = Instant::now();
        let group = queue.take(None, began + grow);
        (group.requests.len(), began.elapsed())
    }

    #[test]
    fn a_group_grows_until_its_time_is_over_or_it_has_enough() {
        let queue = WriteQueue::default();
        push_by_peer(&queue);
        let (operations, took) = take(&queue, Duration::from_millis(80));
        assert_eq!(operations, 1);
        assert!(took >= Duration::from_millis(80), "{took:?}");
        (0..BATCH_ENOUGH).for_each(|_| push_by_peer(&queue));
        let (operations, took) = take(&queue, Duration::from_secs(20));
        assert_eq!(operations, BATCH_ENOUGH);
        assert!(took < Duration::from_secs(10), "{took:?}");
    }

    #[test]
    fn a_group_starts_early_once_no_more_clients_arrive() {
        let queue = WriteQueue::default();
        (0..3).for_each(|_| push_by_client(&queue));
        push_by_peer(&queue);
        let (operations, took) = take(&queue, Duration::from_secs(20));
        assert_eq!(operations, 4);
        assert!(took < Duration::from_secs(10), "{took:?}");
    }

    #[test]
    fn a_writer_without_work_is_woken_by_the_first_operation() {
        let queue = WriteQueue::default();
        std::thread::scope(|scope| {
            scope.spawn(|| {
                std::thread::sleep(Duration::from_millis(20));
                push_by_client(&queue);
            });
            let (operations, took) = take(&queue, Duration::from_secs(20));
            assert_eq!(operations, 1);
            assert!(took < Duration::from_secs(10), "{took:?}");
        });
    }

    #[test]
    fn closing_starts_the_group_at_once() {
        let queue = WriteQueue::default();
        push_by_peer(&queue);
        queue.close();
        let began = Instant::now();
        assert!(queue.take(None, began + Duration::from_secs(20)).is_last);
        assert!(began.elapsed() < Duration::from_secs(10));
    }
}
