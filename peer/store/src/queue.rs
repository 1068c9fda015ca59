//! The bounded queue of the store's writer thread. The writer takes operations in groups (batches) that share one sync; this queue decides
//! when a group is due, and does not execute operations.
//!
//! An operation is "awaited" if its caller waits for a reply. An awaited operation of a local client makes the group due at once, other
//! awaited ones are paced by `GroupPacer`, and the rest wait up to `UNAWAITED_WAIT_MAX`.

use std::collections::VecDeque;
use std::sync::OnceLock;
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};
use sorcha_peer_core::event::StoreFault;
use sorcha_peer_system::group_pacer::GroupPacer;

use super::operation::{Outcome, Reply, WriteOperation};
use super::schema::{GROUP_BYTES_MAX, GROUP_OPS_MAX, QUEUE_BYTES_MAX, QUEUE_OPS_MAX};

/// How long an operation without a waiting caller may stay in the queue (guess).
const UNAWAITED_WAIT_MAX: Duration = Duration::from_secs(1);

/// Longest time between the starts of two groups. It is longer than the batch interval of `HeaderSigner`, so that under load the
/// transactions of other peers are committed together with this peer's own.
const INTERVAL_MAX: Duration = Duration::from_millis(50);
/// A group with this many awaited operations starts at once (measured with 256 clients at `ack=1`: a limit of 256 gives 15 % fewer answers a
/// second).
const FULL_GROUP_OPS: usize = 128;
/// The same while local clients write too, because their next operation soon starts a group anyway (measured with five peers at 6,000
/// transactions a second, one run each: 267 instead of 288 µs of processor time).
const FULL_GROUP_OPS_WITH_CLIENTS: usize = 256;

/// An operation with the reply to its caller, if that waits for one.
pub(super) type Request = (WriteOperation, Option<Reply<Outcome>>);

/// The work that the writer takes at once.
pub(super) struct NextGroup {
    /// In the order of their arrival.
    pub(super) requests: Vec<Request>,
    /// A reader found the database of this generation unusable.
    pub(super) reopen: Option<u64>,
    /// The queue is closed and empty.
    pub(super) is_last: bool,
}

struct State {
    requests: VecDeque<Request>,
    bytes: usize,
    awaited: usize,
    /// Operations of local clients. They start a group at once: their headers have waited for a common signature already.
    by_clients: usize,
    /// When the last group with an operation of a local client started, if that was recently.
    last_by_client: Option<Instant>,
    /// Awaited operations of the group that the writer has taken last, until it is answered.
    committing: usize,
    /// When the oldest operation without a waiting caller arrived.
    unawaited_since: Option<Instant>,
    pacer: GroupPacer,
    /// Callers that are adding several operations for one group.
    gathering: usize,
    /// When the writer wakes by itself, if it sleeps with a timeout.
    wakes_at: Option<Instant>,
    reopen: Option<u64>,
    is_closed: bool,
}

pub(super) struct WriteQueue {
    state: Mutex<State>,
    filled: Condvar,
    /// Called when the writer has answered a group.
    pub(super) after_replies: OnceLock<Box<dyn Fn() + Send + Sync>>,
}

impl Default for WriteQueue {
    fn default() -> Self {
        let state = State {
            requests: VecDeque::new(),
            bytes: 0,
            awaited: 0,
            by_clients: 0,
            last_by_client: None,
            committing: 0,
            unawaited_since: None,
            pacer: GroupPacer::new(INTERVAL_MAX, FULL_GROUP_OPS),
            gathering: 0,
            wakes_at: None,
            reopen: None,
            is_closed: false,
        };
        Self { state: Mutex::new(state), filled: Condvar::new(), after_replies: OnceLock::new() }
    }
}

impl WriteQueue {
    /// New operations do not wake the writer until [`Self::end_gathering`].
    pub(super) fn begin_gathering(&self) {
        self.state.lock().gathering += 1;
    }

    pub(super) fn end_gathering(&self) {
        let mut state = self.state.lock();
        state.gathering -= 1;
        self.wake_if_due_sooner(&state);
    }

    fn wake_if_due_sooner(&self, state: &State) {
        if state.gathering == 0
            && let Some(due) = state.due_at(Instant::now())
            && state.wakes_at.is_none_or(|wakes_at| due < wakes_at)
        {
            self.filled.notify_one();
        }
    }

    /// Ends the last group: `reply` sends its answers, and the listener `after_replies` is called afterwards.
    pub(super) fn answer_group(&self, reply: impl FnOnce()) {
        self.state.lock().committing = 0;
        reply();
        if let Some(after_replies) = self.after_replies.get() {
            after_replies();
        }
    }

    /// Adds an operation, or refuses it at once where the queue is full or closed.
    pub(super) fn push(&self, operation: WriteOperation, reply: Option<Reply<Outcome>>) {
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
            return self.wake_if_due_sooner(&state);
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
        self.answer_group(|| refuse(requests.into_iter().map(|(_, reply)| reply), &closed()));
    }

    /// Whether a caller waits for an operation in the queue.
    pub(super) fn is_awaited(&self) -> bool {
        self.state.lock().awaited > 0
    }

    pub(super) fn is_closed(&self) -> bool {
        self.state.lock().is_closed
    }

    /// Waits until a group is due, at most until `deadline`, and takes it.
    pub(super) fn take(&self, deadline: Option<Instant>) -> NextGroup {
        let mut state = self.state.lock();
        loop {
            let now = Instant::now();
            state.wakes_at = deadline.into_iter().chain(state.due_at(now)).min();
            if state.is_closed || state.reopen.is_some() || state.wakes_at.is_some_and(|at| at <= now) {
                return state.take(now);
            }
            match state.wakes_at {
                None => self.filled.wait(&mut state),
                Some(until) => {
                    self.filled.wait_until(&mut state, until);
                }
            }
        }
    }
}

impl State {
    fn push(&mut self, operation: WriteOperation, reply: Option<Reply<Outcome>>) {
        self.bytes += operation.bytes();
        if reply.is_some() {
            self.awaited += 1;
            self.pacer.note_arrival(self.awaited + self.committing, Instant::now());
        } else {
            self.unawaited_since.get_or_insert_with(Instant::now);
        }
        self.by_clients += usize::from(operation.is_by_client());
        self.requests.push_back((operation, reply));
    }

    /// When the next group starts; `None` while no operation waits.
    fn due_at(&self, now: Instant) -> Option<Instant> {
        if self.awaited == 0 {
            return self.unawaited_since.map(|since| since + UNAWAITED_WAIT_MAX);
        }
        Some(self.pacer.wait_until(self.awaited, now).filter(|_| self.by_clients == 0).unwrap_or(now))
    }

    fn take(&mut self, now: Instant) -> NextGroup {
        let (mut requests, mut taken) = (Vec::with_capacity(self.requests.len().min(GROUP_OPS_MAX)), 0);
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
        self.committing = requests.iter().filter(|(_, reply)| reply.is_some()).count();
        self.awaited -= self.committing;
        if self.committing > 0 {
            self.pacer.start_group(self.committing, now);
        }
        if self.requests.is_empty() {
            self.unawaited_since = None;
        }
        let by_clients = requests.iter().filter(|(operation, _)| operation.is_by_client()).count();
        self.by_clients -= by_clients;
        let recent = self.last_by_client.filter(|last| now < *last + 2 * INTERVAL_MAX);
        self.last_by_client = if by_clients > 0 { Some(now) } else { recent };
        self.pacer.set_full_size(if self.last_by_client.is_some() {
            FULL_GROUP_OPS_WITH_CLIENTS
        } else {
            FULL_GROUP_OPS
        });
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
    use sorcha_stopwatch::Stopwatch;

    use super::*;

    /// Adds an awaited operation that is not by a client.
    fn push_by_peer(queue: &WriteQueue) {
        queue.push(WriteOperation::ListOutbox(0), Some(Box::new(|_| ())));
    }

    fn push_by_client(queue: &WriteQueue) {
        queue.push(WriteOperation::DeleteCursor(String::new()), Some(Box::new(|_| ())));
    }

    /// The size of the next group, which is answered at once.
    fn take(queue: &WriteQueue) -> usize {
        let group = queue.take(Some(Instant::now() + Duration::from_secs(20)));
        queue.answer_group(|| ());
        group.requests.len()
    }

    /// A queue whose groups are an hour apart unless they have 100 operations.
    fn busy_queue() -> WriteQueue {
        let queue = WriteQueue::default();
        queue.state.lock().pacer = GroupPacer::new(Duration::from_secs(3_600), FULL_GROUP_OPS);
        (0..100).for_each(|_| push_by_peer(&queue));
        assert_eq!(take(&queue), 100);
        queue
    }

    fn is_due(queue: &WriteQueue) -> bool {
        let now = Instant::now();
        queue.state.lock().due_at(now) == Some(now)
    }

    #[test]
    fn under_load_a_group_grows_until_it_is_as_large_as_the_last() {
        let queue = busy_queue();
        (0..99).for_each(|_| push_by_peer(&queue));
        assert!(!is_due(&queue));
        push_by_peer(&queue);
        assert!(is_due(&queue));
    }

    #[test]
    fn while_clients_write_too_a_group_grows_larger() {
        for (has_clients, full_size) in [(false, FULL_GROUP_OPS), (true, FULL_GROUP_OPS_WITH_CLIENTS)] {
            let queue = busy_queue();
            if has_clients {
                push_by_client(&queue);
                assert_eq!(take(&queue), 1);
            }
            // As if a large group were being committed.
            queue.state.lock().committing = 1000;
            (1..full_size).for_each(|_| push_by_peer(&queue));
            assert!(!is_due(&queue));
            push_by_peer(&queue);
            assert!(is_due(&queue));
        }
    }

    #[test]
    fn the_operation_of_a_client_starts_the_group() {
        let queue = busy_queue();
        push_by_peer(&queue);
        push_by_client(&queue);
        assert!(is_due(&queue));
    }

    #[test]
    fn a_writer_without_work_is_woken_when_a_caller_has_added_all_its_operations() {
        let (queue, began) = (WriteQueue::default(), Stopwatch::start());
        std::thread::scope(|scope| {
            scope.spawn(|| {
                while queue.state.lock().wakes_at.is_none() {
                    std::thread::yield_now();
                }
                queue.begin_gathering();
                push_by_client(&queue);
                std::thread::sleep(Duration::from_millis(20));
                push_by_client(&queue);
                queue.end_gathering();
            });
            assert_eq!(take(&queue), 2);
        });
        assert!(began.elapsed_without_load() < Duration::from_secs(10));
    }

    #[test]
    fn closing_starts_the_group_at_once() {
        let (queue, began) = (busy_queue(), Stopwatch::start());
        push_by_peer(&queue);
        queue.close();
        assert!(queue.take(None).is_last);
        assert!(began.elapsed_without_load() < Duration::from_secs(10));
    }
}
