//! What the parts of a peer share about serving applications together with other peers: which peers those
//! are, and the hand-over of cursors before this one stops serving.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use sorcha_peer_core::shared_key::SharedKey;
use sorcha_peer_cursors::failover::ServingPeers;
use tokio::sync::watch;

use super::config_warning::ConfigWarning;

/// The longest wait for the hand-over: time for consumers to finish their batches, and for one message to be
/// lost.
pub const HAND_OVER_MAX: Duration = Duration::from_secs(2);

/// The idempotency key of a submission.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SubmissionKey {
    /// Known at this peer alone; empty: there is none.
    Local(String),
    /// Known at all serving peers.
    Shared(SharedKey),
}

/// The configured serving peers.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum Failover {
    /// The peer has no port for applications, or has not read its file yet.
    #[default]
    Unknown,
    /// This peer serves alone.
    Alone,
    /// It is one of these.
    Shared(Arc<ServingPeers>),
}

impl Failover {
    /// The serving peers, if there are several.
    pub fn peers(&self) -> Option<&Arc<ServingPeers>> {
        match self {
            Self::Shared(peers) => Some(peers),
            Self::Unknown | Self::Alone => None,
        }
    }
}

/// Whether this peer serves cursors to applications.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Duty {
    /// It does.
    #[default]
    Serving,
    /// It gives no new batches, waits for the last acknowledgements, and sends its progress to the others.
    Closing,
    /// The others have taken over.
    HandedOver,
}

/// What the port for applications knows about its files.
#[derive(Debug, Clone, Default)]
pub struct PortState {
    /// Equal at serving peers with the same failover key and names; 0 without failover.
    pub settings_hash: u64,
    /// Why it refuses all callers.
    pub list_fault: Option<String>,
    /// Why its certificate is missing, old or expired.
    pub certificate_fault: Option<String>,
    /// The serving peers whose hash is another, by name.
    pub differing: BTreeSet<String>,
}

impl PortState {
    /// What a person should correct.
    pub fn warnings(&self) -> impl Iterator<Item = ConfigWarning> {
        let differing = self.differing.iter().map(|peer| describe_difference(peer));
        let public = self.certificate_fault.iter().cloned().chain(differing).map(ConfigWarning::public);
        self.list_fault.iter().cloned().map(ConfigWarning::invalid_applications).chain(public)
    }
}

/// The warning about a serving peer with other settings.
pub fn describe_difference(peer: &str) -> String {
    format!(
        "peer {peer} has another failover key or other names in failover.peers, so repeated submissions are not recognised: give all \
         serving peers the same listen.applicationsDirectory"
    )
}

/// Clones share their state.
#[derive(Debug, Clone, Default)]
pub struct Serving {
    /// Set by the port for applications.
    pub failover: watch::Sender<Failover>,
    /// The cursor service moves it on from `Closing`.
    pub duty: watch::Sender<Duty>,
    /// Set by the port for applications and the cursor service.
    pub port: watch::Sender<PortState>,
}

impl Serving {
    /// Replaces the peers that serve the same applications; `None`: this one serves alone.
    pub fn set_peers(&self, peers: Option<Arc<ServingPeers>>) {
        let new = peers.map_or(Failover::Alone, Failover::Shared);
        self.failover.send_if_modified(|failover| {
            let is_changed = *failover != new;
            if is_changed {
                *failover = new;
            }
            is_changed
        });
    }

    /// Hands the cursors over, and waits until that is done, at most for `wait`.
    pub async fn hand_over(&self, wait: Duration) {
        if self.failover.borrow().peers().is_none() {
            return;
        }
        self.duty.send_if_modified(|duty| {
            let begins = *duty == Duty::Serving;
            *duty = if begins { Duty::Closing } else { *duty };
            begins
        });
        let mut duty = self.duty.subscribe();
        let done = duty.wait_for(|duty| matches!(duty, Duty::HandedOver | Duty::Serving));
        if tokio::time::timeout(wait, done).await.is_err() {
            tracing::warn!(
                "not every serving peer has confirmed the cursors: their last acknowledgements may be repeated"
            );
        }
    }
}
