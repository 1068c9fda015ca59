//! What a `NodeHandle` knows from the start of the peer: its identity, and the settings for submissions and
//! registers.

use std::sync::Arc;

use sorcha_peer_core::failure_domain::FailureDomains;
use sorcha_peer_core::types::PeerId;
use sorcha_peer_identity::tls::TlsState;
use sorcha_settings::{LimitsSection, RegistersSection};

use super::own_labels::OwnLabels;

/// The identity of this peer in this run.
#[derive(Debug, Clone)]
pub struct Identity {
    /// SPIFFE URI.
    pub uri: String,
    /// SHA-256 of the URI.
    pub id: PeerId,
    /// Last part of the URI.
    pub name: String,
    pub network: String,
    pub site: String,
    pub zone: String,
    /// Number of this run: higher than that of any earlier run.
    pub incarnation: u64,
    /// The port of `listen.peer`, for people.
    pub peer_port: u16,
}

/// Settings for submissions.
#[derive(Debug, Clone, Copy)]
pub struct SubmitSettings {
    /// The limits on the size of bodies and on the submissions in progress.
    pub limits: LimitsSection,
    /// Whether the state directory outlives its machine. Without that, each submission waits until other
    /// peers hold the transaction.
    pub is_durable: bool,
    /// Whether bodies are compressed for other peers.
    pub compresses: bool,
    /// The failure domains that this peer has a label for. A submission can wait for a holder outside these.
    pub domains: FailureDomains,
}

/// Settings for registers.
#[derive(Debug, Clone)]
pub struct RegisterSettings {
    pub configured: RegistersSection,
    /// The open registers that this peer has used, or that its administrator has created.
    pub own_labels: Arc<OwnLabels>,
    /// Signs declarations, and says which trust domains are trusted.
    pub tls: Arc<TlsState>,
}
