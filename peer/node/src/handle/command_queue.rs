//! The queue through which all parts of the handle reach the driver.

use sorcha_peer_core::Input;
use sorcha_peer_core::view::StatusView;
use tokio::sync::{mpsc, oneshot};

use super::command::Command;
use super::inspection::{InspectedPeer, Inspection};

/// The driver has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the peer is shutting down")]
pub struct Stopped;

/// The sending end of the driver's queue.
#[derive(Debug, Clone)]
pub(super) struct CommandQueue(mpsc::Sender<Command>);

impl CommandQueue {
    pub(super) fn new(sender: mpsc::Sender<Command>) -> Self {
        Self(sender)
    }

    /// Waits until the command is in the queue.
    pub(super) async fn send(&self, command: Command) -> Result<(), Stopped> {
        self.0.send(command).await.map_err(|_| Stopped)
    }

    /// Sends a command, and waits for its reply.
    pub(super) async fn ask<T>(
        &self,
        command: impl FnOnce(oneshot::Sender<T>) -> Command,
    ) -> Result<T, Stopped> {
        let (reply, answer) = oneshot::channel();
        self.send(command(reply)).await?;
        answer.await.map_err(|_| Stopped)
    }

    /// Waits until the core has handled an input.
    pub(super) async fn handle(&self, input: Input) -> Result<(), Stopped> {
        self.ask(|reply| Command::Handle(input, reply)).await
    }

    /// Runs `read` on the main loop, and returns its result.
    pub(super) async fn inspect<T: Send + 'static>(
        &self,
        read: impl FnOnce(InspectedPeer<'_>) -> T + Send + 'static,
    ) -> Result<T, Stopped> {
        self.ask(|reply| Command::Inspect(Inspection::new(read, reply))).await
    }

    /// The core's status, completed by the transfer rates that only the transport knows.
    pub(super) async fn read_status(&self) -> Result<StatusView, Stopped> {
        self.inspect(|peer| {
            let mut status = peer.view.status();
            for backlog in &mut status.backlogs {
                backlog.bytes_per_second = peer.transport.send_rate(backlog.link).unwrap_or(0);
            }
            status
        })
        .await
    }
}
