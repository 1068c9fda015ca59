//! Hands each part of a peer its sections of the configuration, and computes the values that follow from
//! several settings or from the saved state.

use std::sync::Arc;

use sorcha_config::problem::Origin;
use sorcha_peer_core::config::ProtocolConfig;
use sorcha_peer_core::failure_domain::FailureDomains;
use sorcha_peer_core::path::TraversalConfig;
use sorcha_peer_core::payload::Codings;
use sorcha_peer_core::register::{OpenRegisters, RegisterId};
use sorcha_peer_core::types::bounds::LABEL_BYTES_MAX;
use sorcha_peer_core::types::{Address, NodeId, PeerId};
use sorcha_peer_identity::tls::TlsState;
use sorcha_peer_net::transport::{Timeouts, TransportConfig};
use sorcha_peer_store::StoreOptions;
use sorcha_settings::{Compression, Config, TransportKind};

use crate::handle::{Identity, OwnLabels, RegisterSettings, SubmitSettings};

/// The register of the operator's test transactions.
pub const TEST_REGISTER: &str = "sorcha.test";

/// The processors that this process may use.
pub fn count_processors() -> usize {
    std::thread::available_parallelism().map_or(1, std::num::NonZero::get)
}

pub(super) fn store_options(config: &Config) -> StoreOptions {
    StoreOptions {
        directory: config.state.directory.clone(),
        own: PeerId::of_uri(&config.uri()),
        cache_bytes_max: config.state.cache_bytes_max,
        is_partial: config.registers.is_partial(),
        idempotency_key_age: config.retention.idempotency_keys,
    }
}

pub(super) fn transport_config(config: &Config) -> TransportConfig {
    if let Some(proxy) = &config.proxy {
        let by = match &proxy.origin {
            Origin::Environment(variable) => variable,
            _ => "proxy.url",
        };
        tracing::info!(proxy = proxy.address, by, "peers are dialled through a proxy");
    }
    TransportConfig {
        listen: config.listen.clone(),
        discovery: config.discovery,
        links: config.links.clone(),
        limits: config.limits,
        proxy: config.proxy.clone(),
        shares_port: punches_holes(config) && !has_configured_address(config),
        timeouts: Timeouts::default(),
    }
}

/// Whether the configuration gives the address that the peer publishes.
pub(super) fn has_configured_address(config: &Config) -> bool {
    !config.advertise.is_empty() || !config.listen.peer.ip().is_unspecified()
}

/// A punched link is a stream on a direct connection, so it would get around a proxy or `links.rungs`.
fn punches_holes(config: &Config) -> bool {
    config.nat.hole_punching && config.proxy.is_none() && config.links.rungs.contains(&TransportKind::Stream)
}

pub(super) fn identity(config: &Config, incarnation: u64) -> Identity {
    let uri = config.uri();
    Identity {
        id: PeerId::of_uri(&uri),
        uri,
        name: config.name.clone(),
        network: config.network_id.clone(),
        site: config.site.clone(),
        zone: config.zone.clone(),
        incarnation,
        peer_port: config.listen.peer.port(),
    }
}

/// The settings limit the characters of a label, and other peers its bytes.
fn cut_label(label: &str) -> String {
    label[..label.floor_char_boundary(LABEL_BYTES_MAX)].to_owned()
}

pub(super) fn submit_settings(config: &Config) -> SubmitSettings {
    SubmitSettings {
        limits: config.limits,
        is_durable: config.state.durable,
        compresses: config.links.compression == Compression::Lz4,
        domains: FailureDomains { site: !config.site.is_empty(), zone: !config.zone.is_empty() },
    }
}

pub(super) fn register_settings(
    config: &Config,
    tls: &Arc<TlsState>,
    own_labels: OwnLabels,
) -> RegisterSettings {
    RegisterSettings {
        configured: config.registers.clone(),
        own_labels: Arc::new(own_labels),
        tls: Arc::clone(tls),
    }
}

pub(super) fn core_settings(config: &Config, port: u16, registers: &RegisterSettings) -> ProtocolConfig {
    let specific = !config.listen.peer.ip().is_unspecified();
    let mut advertise = config.advertise.clone();
    if advertise.is_empty() && specific {
        advertise.push(std::net::SocketAddr::new(config.listen.peer.ip(), port).to_string());
    }
    let credentials = registers.tls.current();
    let mut core_registers = config.registers.clone();
    // The operator's test must work with `registers.onlyListed` too.
    core_registers.open.push(TEST_REGISTER.to_owned());
    ProtocolConfig {
        network: config.network_id.clone(),
        advertise: advertise.into_iter().map(Address::new).collect(),
        bootstrap: config.bootstrap.addresses.iter().map(Address::new).collect(),
        site: cut_label(&config.site),
        zone: cut_label(&config.zone),
        node: NodeId::of_name(&config.node),
        software: concat!("sorcha-peer/", env!("CARGO_PKG_VERSION")).to_owned(),
        discovery: config.discovery,
        limits: config.limits,
        retention: config.retention,
        durable: config.state.durable,
        codings: match config.links.compression {
            Compression::Lz4 => Codings::ALL,
            Compression::None => Codings::NONE,
        },
        holds: if config.registers.is_partial() {
            OpenRegisters::chosen(config.registers.hold.iter().map(String::as_str).map(RegisterId::of_open))
        } else {
            OpenRegisters::All
        },
        trust_domains: credentials.trust_domains(),
        sharing: credentials.open_sharing(),
        registers: core_registers,
        kept_labels: registers.own_labels.list().before_upgrade,
        traversal: Some(TraversalConfig { punches: punches_holes(config) }),
        ..ProtocolConfig::default()
    }
}
