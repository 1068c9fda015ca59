//! The part of the handle that takes this peer out of service, and back into it.
//!
//! Before a drain, the peer hands its cursors over to the peers that serve the same applications.

use std::sync::Arc;
use std::time::Duration;

use sorcha_peer_core::Input;
use sorcha_peer_core::types::PeerId;
use sorcha_peer_core::view::DrainView;
use tokio::sync::{Mutex, oneshot};
use tokio::time::{Instant, sleep_until};

use super::command::Command;
use super::command_queue::{CommandQueue, Stopped};
use super::serving::{Duty, HAND_OVER_MAX, Serving};

/// How often the progress of a drain is read while a caller waits for it. Guess: no user notices the delay.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(50);

/// Drains the peer, resumes it, or has it leave the network.
#[derive(Debug, Clone)]
pub struct LifecycleHandle {
    queue: CommandQueue,
    serving: Serving,
    /// Held while a drain begins or ends, so that the cursors and the core change in the same order.
    changing: Arc<Mutex<()>>,
}

impl LifecycleHandle {
    pub(super) fn new(queue: CommandQueue, serving: Serving) -> Self {
        Self { queue, serving, changing: Arc::default() }
    }

    /// Drains the peer, and waits until that is done, at most for `wait`. The peers in `leaving` do not count
    /// as staying. With `leave`, the other peers forget this one at the end.
    pub async fn drain(
        &self,
        leaving: Vec<PeerId>,
        leave: bool,
        wait: Duration,
    ) -> Result<DrainView, Stopped> {
        let until = Instant::now() + wait;
        let mut view = self.hand_over_and_ask(move |reply| Command::Drain { leaving, leave, reply }).await?;
        while !view.drained && Instant::now() < until {
            sleep_until(until.min(Instant::now() + PROGRESS_INTERVAL)).await;
            view = match self.queue.read_status().await?.drain {
                Some(view) => view,
                None => return Ok(DrainView { reason: "the drain was cancelled".to_owned(), ..view }),
            };
        }
        Ok(view)
    }

    /// Ends a drain.
    pub async fn resume(&self) -> Result<(), Stopped> {
        let _in_order = self.changing.lock().await;
        self.serving.duty.send_replace(Duty::Serving);
        self.queue.handle(Input::Resume).await
    }

    /// Begins to leave the network for good.
    pub async fn leave(&self) -> Result<(), Stopped> {
        self.hand_over_and_ask(Command::Leave).await
    }

    /// Hands the cursors over, and then sends a command. Both happen even if the caller gives up, because a
    /// peer must not stay without its cursors and without a drain.
    async fn hand_over_and_ask<T: Send + 'static>(
        &self,
        command: impl FnOnce(oneshot::Sender<T>) -> Command + Send + 'static,
    ) -> Result<T, Stopped> {
        let this = self.clone();
        let task = tokio::spawn(async move {
            let _in_order = this.changing.lock().await;
            this.serving.hand_over(HAND_OVER_MAX).await;
            this.queue.ask(command).await
        });
        task.await.map_err(|_| Stopped)?
    }
}
