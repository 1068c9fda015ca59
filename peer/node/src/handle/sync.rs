//! The part of the handle that tells what this peer lacks: whether it is behind its network and for how long,
//! which transactions are on their way, and which it has missed for good.
//!
//! The core's [`SyncState`] decides whether the peer is behind. This part only adds the time.

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use sorcha_peer_core::types::WallTime;
use sorcha_peer_core::view::{LagCause, SyncState};
use sorcha_peer_cursors::ledger::MissedNumbers;
use sorcha_peer_system::clock::wall_now;
use tokio::time::{Instant, sleep};

use super::command_queue::{CommandQueue, Stopped};
use crate::awaited_origins::AwaitedOrigins;

/// A lag is overstated by at most this time. Guess: short beside the interval of a backup.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(10);
/// How long [`SyncHandle::measure_lag`] waits for a peer that is catching up, and how often it looks. Guess:
/// a peer that has just started or joined a register, and lacks nothing, has found that out by then.
const CATCH_UP_WAIT: Duration = Duration::from_secs(2);
const CATCH_UP_INTERVAL: Duration = Duration::from_millis(50);

/// The state of a peer that is behind. A backup is only as recent as the start of its peer's lag.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Lag {
    pub cause: LagCause,
    /// At least 1. `None`: the peer has been behind since it started.
    pub duration_ms: Option<u64>,
}

/// Tells what this peer lacks.
#[derive(Debug)]
pub struct SyncHandle {
    queue: CommandQueue,
    awaited_origins: AwaitedOrigins,
    missed: ArcSwap<MissedNumbers>,
    /// When this peer was last found not to be behind.
    last_without_lag: Mutex<Option<WallTime>>,
}

impl SyncHandle {
    pub(super) fn new(queue: CommandQueue) -> Self {
        Self {
            queue,
            awaited_origins: AwaitedOrigins::default(),
            missed: ArcSwap::default(),
            last_without_lag: Mutex::default(),
        }
    }

    /// Whether this peer lacks transactions that other peers hold.
    pub async fn state(&self) -> Result<SyncState, Stopped> {
        self.queue.inspect(|peer| peer.view.sync_state()).await
    }

    /// The publishing peers whose backlog is on its way.
    pub fn awaited_origins(&self) -> &AwaitedOrigins {
        &self.awaited_origins
    }

    /// The transactions that retention removed from all peers before this one got them.
    pub fn missed(&self) -> Arc<MissedNumbers> {
        self.missed.load_full()
    }

    pub(crate) fn set_missed(&self, missed: MissedNumbers) {
        self.missed.store(Arc::new(missed));
    }

    /// Notes regularly whether the peer is behind, until the peer stops.
    pub async fn track_lag(&self) {
        while self.sample_lag().await.is_ok() {
            sleep(SAMPLE_INTERVAL).await;
        }
    }

    /// Returns `None` if the peer is not behind.
    pub async fn measure_lag(&self) -> Result<Option<Lag>, Stopped> {
        let until = Instant::now() + CATCH_UP_WAIT;
        loop {
            let lag = self.sample_lag().await?;
            if lag.is_none_or(|lag| lag.cause != LagCause::CatchingUp) || Instant::now() >= until {
                return Ok(lag);
            }
            sleep(CATCH_UP_INTERVAL).await;
        }
    }

    async fn sample_lag(&self) -> Result<Option<Lag>, Stopped> {
        let now = wall_now();
        let cause = self.state().await?.lag_cause();
        let mut last_without_lag = self.last_without_lag.lock();
        if cause.is_none() {
            *last_without_lag = Some(now);
        }
        let elapsed_ms = |since: WallTime| now.as_unix_ms().saturating_sub(since.as_unix_ms()).max(1);
        let duration_ms = last_without_lag.map(elapsed_ms);
        Ok(cause.map(|cause| Lag { cause, duration_ms }))
    }
}
