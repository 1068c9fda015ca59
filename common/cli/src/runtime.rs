//! Runs an asynchronous command, and notices the signals that stop it.

use tokio::signal::unix::{SignalKind, signal};

use crate::console::Failure;

/// Runs a command on this thread.
pub fn block_on<T>(work: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let result = runtime.block_on(work);
    // A pending read of standard input must not keep the process alive.
    runtime.shutdown_background();
    result
}

/// Handles SIGTERM and SIGINT from this call on. The future ends at the first of them.
pub fn stop_signal() -> std::io::Result<impl Future<Output = ()>> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    Ok(async move {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
    })
}
