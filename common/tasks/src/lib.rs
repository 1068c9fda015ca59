//! Ends a program when a background task that it needs has panicked, so that systemd or the kubelet restarts
//! the program.
//!
//! tokio ends only the task that panics. That suits a task that serves one connection. A peer that has lost
//! its certificate renewal, however, would look healthy until its certificate expires.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::LazyLock;

use tokio::sync::watch;
use tokio::task::JoinHandle;

/// The name of the last essential task of this process that has panicked.
static PANICKED: LazyLock<watch::Sender<&'static str>> = LazyLock::new(watch::Sender::default);

/// An essential task has panicked.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("the background task '{0}' has panicked: start the program again, and report this bug with the log")]
pub struct TaskPanicked(&'static str);

/// Runs work, such as the body of a thread, whose panic ends [`supervise`].
pub fn run_essential<T>(name: &'static str, work: impl FnOnce() -> T) -> T {
    catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(|panic| {
        PANICKED.send_replace(name);
        resume_unwind(panic)
    })
}

/// Wraps a task so that its panic ends [`supervise`]. The task may still return or be aborted.
pub fn mark_essential<F: Future>(name: &'static str, task: F) -> impl Future<Output = F::Output> {
    let mut task = Box::pin(task);
    std::future::poll_fn(move |context| run_essential(name, || task.as_mut().poll(context)))
}

/// Spawns a task whose panic ends [`supervise`].
pub fn spawn_essential<F>(name: &'static str, task: F) -> JoinHandle<F::Output>
where
    F: Future + Send + 'static,
    F::Output: Send + 'static,
{
    tokio::spawn(mark_essential(name, task))
}

/// Runs the main future of a program, and drops that future if an essential task panics after this call.
pub fn supervise<F: Future>(main: F) -> impl Future<Output = Result<F::Output, TaskPanicked>> {
    let mut panicked = PANICKED.subscribe();
    let main = Box::pin(main);
    async move {
        tokio::select! {
            biased;
            _ = panicked.changed() => Err(TaskPanicked(*PANICKED.borrow())),
            output = main => Ok(output),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use super::*;

    /// One test, because a panic reaches every supervisor of the process.
    #[tokio::test]
    async fn only_the_panic_of_an_essential_task_ends_the_program() {
        let harmless = supervise(async {
            assert!(tokio::spawn(async { panic!("in one connection") }).await.is_err());
            let aborted = spawn_essential("aborted", pending::<()>());
            tokio::task::yield_now().await;
            aborted.abort();
            assert!(aborted.await.is_err());
            spawn_essential("finished", async { 7 }).await.ok()
        });
        assert_eq!(harmless.await, Ok(Some(7)));

        let fatal = supervise(async { spawn_essential("renewal", async { panic!("a bug") }).await.is_ok() });
        assert_eq!(fatal.await, Err(TaskPanicked("renewal")));
    }
}
