//! What the peer's configuration sets for the transport, and the timeouts that tests shorten.

use std::time::Duration;

use sorcha_config::proxy::Proxy;
use sorcha_settings::{DiscoverySection, LimitsSection, LinksSection, ListenSection};

/// The sections of the peer's settings that the transport reads, and what follows from other sections.
#[derive(Debug, Clone, Default)]
pub struct TransportConfig {
    pub listen: ListenSection,
    pub discovery: DiscoverySection,
    pub links: LinksSection,
    pub limits: LimitsSection,
    pub proxy: Option<Proxy>,
    /// Whether outgoing links leave from a shared port, as hole punching needs.
    pub shares_port: bool,
    pub timeouts: Timeouts,
}

#[cfg(any(test, feature = "testing"))]
impl TransportConfig {
    /// Listens on a free port of loopback, and has no limits on bandwidth.
    pub fn on_loopback() -> Self {
        let mut config = Self::default();
        config.listen.peer = ([127, 0, 0, 1], 0).into();
        config.limits.links_max = 500;
        config
    }
}

/// Timeouts of connections and links.
#[derive(Debug, Clone, Copy)]
pub struct Timeouts {
    /// A TLS handshake.
    pub handshake: Duration,
    /// How long a new connection stays open without a link or other calls.
    pub unused: Duration,
    /// A link that breaks sooner than this shows that its transport does not work on this path.
    pub stable_after: Duration,
}

impl Default for Timeouts {
    fn default() -> Self {
        // Guesses. A handshake takes 2 ms of processor time and two round trips, but hundreds of peers may
        // start at once on one machine. Middleboxes that cut long connections do so after seconds.
        Self {
            handshake: Duration::from_secs(15),
            unused: Duration::from_secs(15),
            stable_after: Duration::from_secs(10),
        }
    }
}
