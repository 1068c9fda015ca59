//! The bounded queue of a thread pool. An idle thread sleeps at once: the channels of the standard library
//! first spin and yield, which on a busy machine costs several context switches for each job.

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::{Condvar, Mutex};

struct Queue<T> {
    state: Mutex<State<T>>,
    changed: Condvar,
}

struct State<T> {
    jobs: VecDeque<T>,
    is_closed: bool,
}

/// Adds jobs. Once it is dropped, the receivers end after the last job.
pub(super) struct JobSender<T> {
    queue: Arc<Queue<T>>,
    capacity: usize,
}

/// Yields jobs in order, and blocks while there is none. Each job goes to one receiver.
pub(super) struct JobReceiver<T>(Arc<Queue<T>>);

impl<T> JobSender<T> {
    pub(super) fn new(capacity: usize) -> Self {
        let state = Mutex::new(State { jobs: VecDeque::new(), is_closed: false });
        Self { queue: Arc::new(Queue { state, changed: Condvar::new() }), capacity }
    }

    pub(super) fn receiver(&self) -> JobReceiver<T> {
        JobReceiver(Arc::clone(&self.queue))
    }

    /// Adds a job, or returns it if the queue is full.
    pub(super) fn send(&self, job: T) -> Result<(), T> {
        let mut state = self.queue.state.lock();
        if state.jobs.len() >= self.capacity {
            return Err(job);
        }
        state.jobs.push_back(job);
        drop(state);
        self.queue.changed.notify_one();
        Ok(())
    }
}

impl<T> Drop for JobSender<T> {
    fn drop(&mut self) {
        self.queue.state.lock().is_closed = true;
        self.queue.changed.notify_all();
    }
}

impl<T> Iterator for JobReceiver<T> {
    type Item = T;

    fn next(&mut self) -> Option<T> {
        let mut state = self.0.state.lock();
        self.0.changed.wait_while(&mut state, |state| state.jobs.is_empty() && !state.is_closed);
        state.jobs.pop_front()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_queue_returns_the_job() {
        let sender = JobSender::new(2);
        assert_eq!([1, 2, 3].map(|job| sender.send(job)), [Ok(()), Ok(()), Err(3)]);
        assert_eq!((sender.receiver().next(), sender.send(4)), (Some(1), Ok(())));
    }

    #[test]
    fn threads_take_each_job_once_and_end_with_the_sender() {
        let sender = JobSender::new(1000);
        let threads = [sender.receiver(), sender.receiver()]
            .map(|jobs| std::thread::spawn(move || jobs.collect::<Vec<u32>>()));
        (0..1000).for_each(|job| sender.send(job).unwrap());
        drop(sender);
        let mut done = threads.map(|thread| thread.join().unwrap()).concat();
        done.sort_unstable();
        assert!(done.into_iter().eq(0..1000));
    }
}
