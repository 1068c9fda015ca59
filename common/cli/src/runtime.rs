//! Runs an asynchronous command, and notices the signals that stop it.

use tokio::signal::unix::{Signal, SignalKind, signal};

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

/// Handles SIGHUP, which a closed terminal sends. `None` under `nohup`, where the program must keep running.
pub fn hang_up_signal() -> std::io::Result<Option<Signal>> {
    (!ignores_hang_up()).then(|| signal(SignalKind::hangup())).transpose()
}

/// Whether SIGHUP, signal 1, is ignored (`SigIgn` of proc_pid_status(5)).
fn ignores_hang_up() -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    ignored.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok()).is_some_and(|mask| mask & 1 == 1)
}
