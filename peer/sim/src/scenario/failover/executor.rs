//! An async executor with a virtual clock, so that each simulated actor can be written as a sequence of
//! steps.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll, Waker};

use crate::queue::Micros;

pub(super) const MS: Micros = 1_000;
pub(super) const SECOND: Micros = 1_000 * MS;

type Task = Pin<Box<dyn Future<Output = ()>>>;

/// Tasks are numbered in the order of their start, and polled in that order when their times are equal.
#[derive(Default)]
pub(super) struct Executor {
    now: Cell<Micros>,
    tasks: RefCell<Vec<Option<Task>>>,
    due: RefCell<BTreeSet<(Micros, usize)>>,
    current: Cell<usize>,
}

impl Executor {
    pub(super) fn now(&self) -> Micros {
        self.now.get()
    }

    /// Returns the number of the task.
    pub(super) fn spawn(&self, task: impl Future<Output = ()> + 'static) -> usize {
        let number = self.tasks.borrow().len();
        self.tasks.borrow_mut().push(Some(Box::pin(task)));
        self.wake(number);
        number
    }

    /// The number of the task that is running.
    pub(super) fn current(&self) -> usize {
        self.current.get()
    }

    pub(super) fn wake(&self, task: usize) {
        self.due.borrow_mut().insert((self.now(), task));
    }

    /// Waits until a time, or until the task is woken and `is_ready`.
    pub(super) async fn wait(&self, until: Micros, is_ready: impl Fn() -> bool) {
        poll_fn(|_| {
            if self.now() >= until || is_ready() {
                return Poll::Ready(());
            }
            self.due.borrow_mut().insert((until, self.current.get()));
            Poll::Pending
        })
        .await;
    }

    pub(super) async fn sleep(&self, duration: Micros) {
        self.wait(self.now() + duration, || false).await;
    }

    /// Runs all tasks until `main` has ended.
    pub(super) fn run(&self, main: impl Future<Output = ()> + 'static) {
        let main = self.spawn(main);
        while self.tasks.borrow()[main].is_some() {
            let (at, number) = self.due.borrow_mut().pop_first().expect("every task waits for a time");
            self.now.set(at);
            self.current.set(number);
            let Some(mut task) = self.tasks.borrow_mut()[number].take() else { continue };
            if task.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending() {
                self.tasks.borrow_mut()[number] = Some(task);
            }
        }
    }

    /// Drops the tasks, which keep the owner of this executor alive.
    pub(super) fn clear(&self) {
        drop(self.tasks.take());
    }
}
