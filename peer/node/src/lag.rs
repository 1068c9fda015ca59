//! Tells for how long this peer has been behind its network. A backup is only as recent as the last moment at
//! which its peer was caught up.
//!
//! `caught_up` in the status is not enough, because it stays true when the peer loses its links.

use std::time::Duration;

use sorcha_peer_core::types::{PeerId, WallTime};
use sorcha_peer_core::view::{State, StatusView};
use sorcha_peer_system::clock::wall_now;
use tokio::time::{Instant, sleep};

use crate::handle::{NodeHandle, Stopped};

/// A lag is overstated by at most this time. Guess: short beside the interval of a backup.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(10);
/// How long [`measure_lag`] waits for a peer that is catching up, and how often it looks. Guess: a peer that
/// has just started or joined a register, and lacks nothing, has found that out by then.
const CATCH_UP_WAIT: Duration = Duration::from_secs(2);
const CATCH_UP_INTERVAL: Duration = Duration::from_millis(50);

/// Why a peer may lack transactions of its network.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum LagCause {
    #[error("the peer has no link to any other peer, so it may be cut off, banned or removed")]
    Unlinked,
    #[error("the peer's disk does not take all transactions")]
    Store,
    #[error("the peer is still fetching transactions from other peers")]
    CatchingUp,
}

/// The state of a peer that is behind.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Lag {
    pub cause: LagCause,
    /// At least 1. `None`: the peer has not been caught up since it started.
    pub duration_ms: Option<u64>,
}

/// Notes regularly whether the peer is caught up, until the peer stops.
pub async fn track_lag(node: NodeHandle) {
    while sample_lag(&node).await.is_ok() {
        sleep(SAMPLE_INTERVAL).await;
    }
}

/// Returns `None` if the peer is caught up.
pub async fn measure_lag(node: &NodeHandle) -> Result<Option<Lag>, Stopped> {
    let until = Instant::now() + CATCH_UP_WAIT;
    loop {
        let lag = sample_lag(node).await?;
        if lag.is_none_or(|lag| lag.cause != LagCause::CatchingUp) || Instant::now() >= until {
            return Ok(lag);
        }
        sleep(CATCH_UP_INTERVAL).await;
    }
}

async fn sample_lag(node: &NodeHandle) -> Result<Option<Lag>, Stopped> {
    let now = wall_now();
    let cause = find_cause(node).await?;
    let mut caught_up_at = node.caught_up_at().lock();
    if cause.is_none() {
        *caught_up_at = Some(now);
    }
    let elapsed_ms = |at: WallTime| now.as_unix_ms().saturating_sub(at.as_unix_ms()).max(1);
    let duration_ms = caught_up_at.map(elapsed_ms);
    Ok(cause.map(|cause| Lag { cause, duration_ms }))
}

async fn find_cause(node: &NodeHandle) -> Result<Option<LagCause>, Stopped> {
    let status = node.status().await?;
    Ok(if status.peers_linked == 0 {
        expects_other_peers(node, &status).await?.then_some(LagCause::Unlinked)
    } else if status.store_fault.is_some() || status.unfetched_body_bytes.is_some() {
        Some(LagCause::Store)
    } else {
        (!status.caught_up || status.registers.catching_up > 0).then_some(LagCause::CatchingUp)
    })
}

/// Whether the network of a peer without links has other peers. Those that the network has shut out do not
/// count.
async fn expects_other_peers(node: &NodeHandle, status: &StatusView) -> Result<bool, Stopped> {
    let tls = node.register_settings().tls.as_ref();
    let excluded = tls.map(|tls| tls.current().excluded_peers()).unwrap_or_default();
    let is_expected = |peer: PeerId| peer != node.identity().id && !excluded.contains(&peer);
    let roster = node.members();
    if !roster.members.is_empty() {
        return Ok(roster.members.iter().any(|member| is_expected(PeerId::of_uri(&member.uri))));
    }
    // Without links, a peer is online only if no other peer is known or configured.
    if status.state == State::Online {
        return Ok(false);
    }
    let known = node.peers().await?;
    Ok(known.iter().any(|known| is_expected(known.peer.id))
        || status.bootstrap.iter().any(|address| address.peer.is_none_or(is_expected)))
}
