//! What the peer's configuration sets for the transport, and the timeouts that tests shorten.

use std::net::SocketAddr;
use std::time::Duration;

use sorcha_config::proxy::Proxy;
use sorcha_peer_core::ban::Network;
use sorcha_peer_core::event::TransportKind;
use sorcha_settings::setting;

/// Settings of the transport, from the peer's configuration.
#[derive(Debug, Clone)]
pub struct TransportConfig {
    /// `listen.peer`; port 0 takes any free one.
    pub listen: SocketAddr,
    /// `listen.gateways`.
    pub gateways: Vec<Network>,
    /// `limits.linksMax`.
    pub links_max: usize,
    /// The timeouts, among them `links.climbAfter`.
    pub timeouts: Timeouts,
    /// `links.rungs`: the enabled transports, best first, at least one.
    pub transports: Vec<TransportKind>,
    /// `proxy`, for dials.
    pub proxy: Option<Proxy>,
    /// Whether outgoing links leave from a shared port, as hole punching needs.
    pub shares_port: bool,
    /// `discovery.lan`: whether peers on this LAN may link to this peer's local address.
    pub accepts_local_links: bool,
    /// `links.uploadMax`, bytes a second.
    pub upload_max: Option<u64>,
    /// `links.downloadMax`, bytes a second.
    pub download_max: Option<u64>,
}

#[cfg(any(test, feature = "testing"))]
impl TransportConfig {
    /// Listens on a free port of loopback, and has no limits.
    pub fn on_loopback() -> Self {
        Self {
            listen: SocketAddr::from(([127, 0, 0, 1], 0)),
            gateways: Vec::new(),
            links_max: 500,
            timeouts: Timeouts::default(),
            transports: vec![TransportKind::Stream, TransportKind::Exchange, TransportKind::Rest],
            proxy: None,
            shares_port: false,
            accepts_local_links: true,
            upload_max: None,
            download_max: None,
        }
    }
}

/// Timeouts of connections and links.
#[derive(Debug, Clone, Copy)]
pub struct Timeouts {
    /// A TLS handshake.
    pub handshake: Duration,
    /// How long a new connection stays open without a link or other calls.
    pub unused: Duration,
    /// `links.climbAfter`: until a link on a worse transport tries a better one.
    pub promote_after: Duration,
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
            promote_after: Duration::from_millis(setting("links.climbAfter").default_number()),
            stable_after: Duration::from_secs(10),
        }
    }
}
