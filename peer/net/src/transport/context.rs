//! The state that the dialling and the listening side of the transport share.

use std::sync::Arc;

use arc_swap::ArcSwap;
use sorcha_peer_core::Input;
use sorcha_peer_core::ban::Network;
use sorcha_peer_core::event::TransportKind;
use sorcha_peer_identity::tls::TlsState;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use super::config::TransportConfig;
use super::connection::BandwidthLimits;
use super::link::LinkTable;
use super::relay::Forwarder;

#[derive(Debug)]
pub(crate) struct TransportContext {
    pub(crate) config: TransportConfig,
    pub(crate) tls: Arc<TlsState>,
    /// To the driver. Sending fails only after the driver has ended.
    pub(crate) inputs: mpsc::Sender<Input>,
    pub(crate) links: LinkTable,
    pub(crate) bandwidth: BandwidthLimits,
    /// The peer port refuses connections from these networks.
    pub(crate) banned_networks: ArcSwap<Vec<Network>>,
    /// Stops accepting and dialling.
    pub(crate) stopping: CancellationToken,
    /// Parent of the tokens of all connections: closes them.
    pub(crate) connections: CancellationToken,
}

impl TransportContext {
    pub(super) fn new(
        config: TransportConfig,
        tls: Arc<TlsState>,
        inputs: mpsc::Sender<Input>,
        forwarder: Forwarder,
    ) -> Self {
        Self {
            links: LinkTable::new(config.limits.links_max, inputs.clone(), forwarder),
            bandwidth: BandwidthLimits::new(config.links.upload_max, config.links.download_max),
            config,
            tls,
            inputs,
            banned_networks: ArcSwap::default(),
            stopping: CancellationToken::new(),
            connections: CancellationToken::new(),
        }
    }

    pub(crate) fn is_enabled(&self, transport: TransportKind) -> bool {
        self.config.links.rungs.contains(&transport)
    }
}
