//! Tells the core how large a body the store has room for, so that it downloads none that would be refused.

use std::time::{Duration, Instant};

use sorcha_peer_core::Input;
use sorcha_peer_core::peer::Peer;
use sorcha_peer_core::types::bounds::BODY_BYTES_MAX;
use sorcha_peer_store::Store;
use tokio::task::JoinHandle;

/// What a transaction takes beside its body (guess: more than a header and a chain of certificates).
const ENVELOPE_BYTES_MAX: u64 = 32 * 1024;
/// The store measures its disk with each write. While room is short it also does so this often, because there
/// may be no writes.
const MEASURE_INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct RoomWatch {
    /// What the core was told last.
    body_bytes: u64,
    measured_at: Instant,
    measurement: Option<JoinHandle<()>>,
    has_warned: bool,
}

impl RoomWatch {
    pub(super) fn new() -> Self {
        Self { body_bytes: BODY_BYTES_MAX, measured_at: Instant::now(), measurement: None, has_warned: false }
    }

    /// When [`Self::poll`] is due at the latest.
    pub(super) fn due_at(&self) -> Option<Instant> {
        (self.body_bytes < BODY_BYTES_MAX).then(|| self.measured_at + MEASURE_INTERVAL)
    }

    /// The input for the core, if the room has changed.
    pub(super) fn poll(&mut self, store: &Store, core: &Peer) -> Option<Input> {
        if self.due_at().is_some_and(|due| due <= Instant::now()) {
            self.measure(store, core.view().status().unfetched_body_bytes);
        }
        let body_bytes =
            store.room_bytes().unwrap_or(u64::MAX).saturating_sub(ENVELOPE_BYTES_MAX).min(BODY_BYTES_MAX);
        self.has_warned &= body_bytes < BODY_BYTES_MAX;
        (std::mem::replace(&mut self.body_bytes, body_bytes) != body_bytes)
            .then_some(Input::StoreRoom { body_bytes })
    }

    fn measure(&mut self, store: &Store, unfetched_bytes: Option<u64>) {
        if let Some(body_bytes) = unfetched_bytes.filter(|_| !self.has_warned) {
            tracing::warn!(
                body_bytes,
                "the disk has no room for a transaction of another peer: make room, and the peer fetches it"
            );
        }
        self.has_warned = unfetched_bytes.is_some();
        self.measured_at = Instant::now();
        if self.measurement.as_ref().is_none_or(JoinHandle::is_finished) {
            let store = store.clone();
            let wanted_bytes = unfetched_bytes.unwrap_or(0) + ENVELOPE_BYTES_MAX;
            self.measurement = Some(tokio::task::spawn_blocking(move || store.measure_room(wanted_bytes)));
        }
    }
}
