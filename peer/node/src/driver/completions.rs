//! The queue that carries the results of effects (store writes, signatures, reads) and other inputs from
//! background work to the driver. A thread adds all results of a batch and then wakes the driver once, so
//! that the resulting frames and responses are written together.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use sorcha_peer_core::Input;
use tokio::sync::Notify;

/// A queue that clones share. It needs no bound, because the core bounds the operations in progress.
#[derive(Debug, Clone, Default)]
pub struct Completions(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    inputs: Mutex<Vec<Input>>,
    ready: Notify,
    /// When the store answered its last group, until the driver has seen that.
    stored_at: Mutex<Option<Instant>>,
}

impl Completions {
    /// Adds an input and wakes the driver.
    pub fn send(&self, input: Input) {
        self.send_all([input]);
    }

    /// Adds inputs, which are ready, and wakes the driver.
    pub(super) fn send_all(&self, inputs: impl IntoIterator<Item = Input>) {
        self.0.inputs.lock().extend(inputs);
        self.wake();
    }

    /// Adds an input; [`Self::wake`] must follow.
    pub(super) fn add(&self, input: Input) {
        self.0.inputs.lock().push(input);
    }

    /// Wakes the driver if there are inputs.
    pub(super) fn wake(&self) {
        if !self.0.inputs.lock().is_empty() {
            self.0.ready.notify_one();
        }
    }

    /// As [`Self::wake`], for the store's thread.
    pub(super) fn wake_after_group(&self) {
        if !self.0.inputs.lock().is_empty() {
            self.0.stored_at.lock().get_or_insert_with(Instant::now);
            self.0.ready.notify_one();
        }
    }

    /// How long the answers of a group have waited for the driver, if there are new ones.
    pub(super) fn take_delay(&self) -> Option<Duration> {
        self.0.stored_at.lock().take().map(|at| at.elapsed())
    }

    /// Waits for a wake-up, after which the queue may still be empty. Only the driver calls this.
    pub(super) async fn wait(&self) {
        self.0.ready.notified().await;
    }

    /// Takes all inputs, in order.
    pub(super) fn take(&self) -> Vec<Input> {
        std::mem::take(&mut self.0.inputs.lock())
    }
}
