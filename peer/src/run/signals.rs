//! Turns signals, and the end of standard input, into requests to stop.

use std::time::Duration;

use sorcha_peer_node::driver::Stop;
use sorcha_tasks::spawn_essential;
use sorcha_text::environment::read_variable;
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

use crate::systemd;

/// The requests to stop a running peer.
#[derive(Debug)]
pub(crate) struct StopSignals {
    /// Stops in order: links are closed, and the operations in the store's queue are committed.
    pub stop: oneshot::Receiver<Stop>,
    /// Stops at once.
    pub stop_now: CancellationToken,
}

impl StopSignals {
    /// Also returns the sender that requests the orderly stop.
    pub(crate) fn new() -> (oneshot::Sender<Stop>, Self) {
        let (sender, stop) = oneshot::channel();
        (sender, Self { stop, stop_now: CancellationToken::new() })
    }
}

/// Handles the signals of the process once it is installed. Until then they have their default effect.
#[derive(Debug)]
pub(super) struct SignalHandler {
    /// `None` once it is installed.
    stop: Option<oneshot::Sender<Stop>>,
    stop_now: CancellationToken,
    /// `shutdown.deadline`.
    deadline: Duration,
}

impl SignalHandler {
    /// Returns the handler, and the requests that it will make.
    pub(super) fn new(deadline: Duration) -> (Self, StopSignals) {
        let (sender, signals) = StopSignals::new();
        (Self { stop: Some(sender), stop_now: signals.stop_now.clone(), deadline }, signals)
    }

    /// Needs a runtime. Later calls do nothing.
    pub(super) fn install(&mut self) -> std::io::Result<()> {
        if let Some(stop) = self.stop.take() {
            spawn_essential("signals", handle_signals(stop, self.stop_now.clone(), self.deadline)?);
        }
        Ok(())
    }
}

/// Returns a task that requests a stop on SIGTERM or SIGINT, and an immediate one on the second signal. With
/// `SORCHA_EXIT_WITH_STDIN=1` it also requests a stop at the end of standard input, so that peers stop with
/// their supervisor however that ends.
fn handle_signals(
    stop: oneshot::Sender<Stop>,
    stop_now: CancellationToken,
    deadline: Duration,
) -> std::io::Result<impl Future<Output = ()>> {
    use tokio::signal::unix::{SignalKind, signal};
    let mut term = signal(SignalKind::terminate())?;
    let mut int = signal(SignalKind::interrupt())?;
    let (end_sender, end) = oneshot::channel::<()>();
    if read_variable("SORCHA_EXIT_WITH_STDIN").is_some_and(|value| value == "1") {
        std::thread::Builder::new().name("stdin".to_owned()).spawn(move || {
            // An error counts as the end.
            let _copied = std::io::copy(&mut std::io::stdin().lock(), &mut std::io::sink());
            let _gone = end_sender.send(());
        })?;
    }
    Ok(async move {
        tokio::select! {
            _ = term.recv() => tracing::info!("SIGTERM"),
            _ = int.recv() => tracing::info!("SIGINT"),
            Ok(()) = end => tracing::info!("standard input was closed"),
        }
        systemd::notify_stopping(deadline);
        // The driver may have ended by itself.
        let _gone = stop.send(Stop { leaving: false });
        tokio::select! {
            _ = term.recv() => tracing::info!("a second SIGTERM: stopping at once"),
            _ = int.recv() => tracing::info!("a second SIGINT: stopping at once"),
        }
        stop_now.cancel();
    })
}
