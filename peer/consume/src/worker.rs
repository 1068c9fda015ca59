//! The state that the dispatcher and the runner share. Both run on one thread, and hold no borrow while they
//! wait.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::time::Duration;

use sorcha_cli::Failure;
use tokio::sync::Notify;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::args::ConsumeArgs;
use crate::batches::Batches;

/// Time before the same warning is printed again.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);
/// Warnings that are remembered for that. Beyond it, the oldest may be repeated sooner.
const WARNINGS_MAX: usize = 32;
/// How long a problem is reported after the backoff, unless it occurs again. Longer than a connection
/// attempt.
const PROBLEM_LIFETIME: Duration = Duration::from_secs(10);

/// One run of `consume`.
pub(crate) struct Worker<'a> {
    pub(crate) args: &'a ConsumeArgs,
    pub(crate) batches: RefCell<Batches>,
    /// Wakes the runner after a batch has arrived.
    pub(crate) has_events: Notify,
    /// Wakes the dispatcher after an event has begun or ended.
    pub(crate) has_progress: Notify,
    /// Once it is cancelled, no further event begins.
    pub(crate) stopping: CancellationToken,
    /// The peer that has sent the last batch, and so has its large bodies.
    pub(crate) body_source: RefCell<String>,
    /// Why no handler can begin, and when that was last seen.
    problem: RefCell<Option<(String, Instant)>>,
    /// No handler begins before this time, because a handler has asked for a pause.
    paused_until: Cell<Instant>,
    failure: RefCell<Option<Failure>>,
    print_warning: &'a dyn Fn(&str),
    recent_warnings: RefCell<VecDeque<(String, Instant)>>,
}

impl<'a> Worker<'a> {
    pub(crate) fn new(args: &'a ConsumeArgs, print_warning: &'a dyn Fn(&str)) -> Self {
        Self {
            args,
            batches: RefCell::new(Batches::new(args.concurrency as usize, args.lease, args.is_ordered())),
            has_events: Notify::new(),
            has_progress: Notify::new(),
            stopping: CancellationToken::new(),
            body_source: RefCell::default(),
            problem: RefCell::default(),
            paused_until: Cell::new(Instant::now()),
            failure: RefCell::default(),
            print_warning,
            recent_warnings: RefCell::default(),
        }
    }

    /// Lets the running handlers finish, and returns all other events to the peer.
    pub(crate) fn stop(&self) {
        self.stopping.cancel();
        self.batches.borrow_mut().drop_waiting();
        self.has_events.notify_one();
        self.has_progress.notify_one();
    }

    /// Stops, and makes the first such failure the result of the command.
    pub(crate) fn abort(&self, failure: Failure) {
        self.failure.borrow_mut().get_or_insert(failure);
        self.stop();
    }

    pub(crate) fn take_failure(&self) -> Option<Failure> {
        self.failure.take()
    }

    /// Records why a handler could not begin, or with `None` that one has run.
    pub(crate) fn set_problem(&self, problem: Option<String>) {
        self.problem.replace(problem.map(|problem| (problem, Instant::now())));
    }

    /// Lets no handler begin for this long, and at least for the backoff.
    pub(crate) fn pause(&self, wait: Duration) {
        let until = Instant::now() + wait.max(self.args.backoff);
        self.paused_until.set(self.paused_until.get().max(until));
    }

    /// Waits for the end of a pause. Returns `false` if the worker stops meanwhile.
    pub(crate) async fn await_end_of_pause(&self) -> bool {
        while Instant::now() < self.paused_until.get() {
            let sleep = tokio::time::sleep_until(self.paused_until.get());
            if self.stopping.run_until_cancelled(sleep).await.is_none() {
                return false;
            }
        }
        true
    }

    /// What the peer shows as the reason why this worker does not work.
    pub(crate) fn problem(&self) -> Option<String> {
        let (problem, seen_at) = self.problem.borrow().clone()?;
        (seen_at.max(self.paused_until.get()).elapsed() < self.args.backoff + PROBLEM_LIFETIME)
            .then_some(problem)
    }

    pub(crate) fn warn(&self, warning: &str) {
        (self.print_warning)(warning);
    }

    /// Prints a warning unless it was printed within the last minute.
    pub(crate) fn warn_rarely(&self, warning: &str) {
        let mut recent = self.recent_warnings.borrow_mut();
        recent.retain(|(_, printed_at)| printed_at.elapsed() < WARNING_INTERVAL);
        if recent.iter().any(|(printed, _)| printed == warning) {
            return;
        }
        if recent.len() == WARNINGS_MAX {
            recent.pop_front();
        }
        recent.push_back((warning.to_owned(), Instant::now()));
        self.warn(warning);
    }
}
