//! Converts the configuration into the settings of each part of a peer.

use std::sync::Arc;
use std::time::Duration;

use sorcha_config::problem::Origin;
use sorcha_config::{Compression, Config};
use sorcha_peer_core::config::ProtocolConfig;
use sorcha_peer_core::event::TransportKind;
use sorcha_peer_core::failure_domain::FailureDomains;
use sorcha_peer_core::path::TraversalConfig;
use sorcha_peer_core::payload::Codings;
use sorcha_peer_core::register::{OpenRegisters, RegisterId};
use sorcha_peer_core::types::bounds::LABEL_BYTES_MAX;
use sorcha_peer_core::types::{Address, PeerId, WallTime};
use sorcha_peer_identity::tls::TlsState;
use sorcha_peer_net::transport::{Timeouts, TransportConfig};
use sorcha_peer_store::StoreOptions;

use crate::handle::{Identity, OwnLabels, RegisterSettings, RetentionWaits, SubmitSettings};

/// The register of the operator's test transactions.
pub const TEST_REGISTER: &str = "sorcha.test";

/// The processors that this process may use.
pub fn count_processors() -> usize {
    std::thread::available_parallelism().map_or(1, std::num::NonZero::get)
}

pub(super) fn store_options(config: &Config) -> StoreOptions {
    let registers = RegisterSettings { hold: config.registers.hold.clone(), ..RegisterSettings::default() };
    StoreOptions {
        directory: config.state_directory.clone(),
        own: PeerId::of_uri(&config.uri()),
        cache_bytes_max: config.cache_bytes_max,
        is_partial: registers.is_partial(),
        idempotency_key_age: config.idempotency_key_age,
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
        listen: config.listen_peer,
        gateways: config.gateways.clone(),
        links_max: config.links_max,
        timeouts: Timeouts { promote_after: config.climb_after, ..Timeouts::default() },
        transports: config.transports.iter().copied().map(transport_kind).collect(),
        proxy: config.proxy.clone(),
        shares_port: punches_holes(config) && !has_configured_address(config),
        accepts_local_links: config.discovers_lan,
        upload_max: config.upload_max,
        download_max: config.download_max,
    }
}

/// Whether the configuration gives the address that the peer publishes.
pub(super) fn has_configured_address(config: &Config) -> bool {
    !config.advertise.is_empty() || !config.listen_peer.ip().is_unspecified()
}

/// A punched link is a stream on a direct connection, so it would get around a proxy or `links.rungs`.
fn punches_holes(config: &Config) -> bool {
    config.nat.hole_punching
        && config.proxy.is_none()
        && config.transports.contains(&sorcha_config::LinkTransport::Stream)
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
        peer_port: config.listen_peer.port(),
    }
}

fn transport_kind(transport: sorcha_config::LinkTransport) -> TransportKind {
    match transport {
        sorcha_config::LinkTransport::Stream => TransportKind::Stream,
        sorcha_config::LinkTransport::Exchange => TransportKind::Exchange,
        sorcha_config::LinkTransport::Rest => TransportKind::Rest,
    }
}

/// The settings limit the characters of a label, and other peers its bytes.
fn cut_label(label: &str) -> String {
    label[..label.floor_char_boundary(LABEL_BYTES_MAX)].to_owned()
}

pub(super) fn submit_settings(config: &Config) -> SubmitSettings {
    SubmitSettings {
        body_bytes_max: config.body_bytes_max,
        total_bytes_max: config.submit_bytes_max,
        is_durable: config.durable,
        compresses: config.compression == Compression::Lz4,
        domains: FailureDomains { site: !config.site.is_empty(), zone: !config.zone.is_empty() },
    }
}

pub(super) fn register_settings(
    config: &Config,
    tls: &Arc<TlsState>,
    own_labels: OwnLabels,
    retention_waits: RetentionWaits,
) -> RegisterSettings {
    RegisterSettings {
        hold: config.registers.hold.clone(),
        open: config.registers.open.clone(),
        own_labels: Arc::new(own_labels),
        open_namesakes: Arc::default(),
        retention_waits: Arc::new(retention_waits),
        is_declared_by_operator: config.registers.is_declared_by_operator,
        tls: Some(Arc::clone(tls)),
    }
}

pub(super) fn core_settings(config: &Config, port: u16, registers: &RegisterSettings) -> ProtocolConfig {
    let specific = !config.listen_peer.ip().is_unspecified();
    let mut advertise = config.advertise.clone();
    if advertise.is_empty() && specific {
        advertise.push(std::net::SocketAddr::new(config.listen_peer.ip(), port).to_string());
    }
    let own_labels = registers.own_labels.list();
    let waiting = registers.retention_waits.open();
    ProtocolConfig {
        network: config.network_id.clone(),
        advertise: advertise.into_iter().map(Address::new).collect(),
        bootstrap: config.bootstrap.iter().map(Address::new).collect(),
        site: cut_label(&config.site),
        zone: cut_label(&config.zone),
        software: concat!("sorcha-peer/", env!("CARGO_PKG_VERSION")).to_owned(),
        refresh_interval: config.refresh_interval,
        heartbeat_interval: config.heartbeat_interval,
        forget_after: config.forget_after,
        body_bytes_max: config.body_bytes_max,
        links_max: config.links_max,
        submissions_max: config.submissions_max,
        retention_age: waiting
            .as_ref()
            .map_or(config.retention_age, |waiting| waiting.present_age_ms.map(Duration::from_millis)),
        next_retention_age: waiting.map(|waiting| {
            (WallTime::from_unix_ms(waiting.due_unix_ms), Duration::from_millis(waiting.age_ms))
        }),
        retention_bytes: config.retention_bytes,
        durable: config.durable,
        codings: match config.compression {
            Compression::Lz4 => Codings::ALL,
            Compression::None => Codings::NONE,
        },
        holds: if registers.is_partial() {
            OpenRegisters::chosen(registers.hold.iter().map(String::as_str).map(RegisterId::of_open))
        } else {
            OpenRegisters::All
        },
        trust_domains: registers.tls.iter().flat_map(|tls| tls.current().trust_domains()).collect(),
        // The operator's test must work with `registers.onlyListed` too.
        open_labels: registers.open.iter().cloned().chain([TEST_REGISTER.to_owned()]).collect(),
        allows_only_listed: config.registers.allows_only_listed,
        kept_labels: own_labels.before_upgrade,
        used_labels: own_labels.since_upgrade,
        is_declared_by_operator: registers.is_declared_by_operator,
        traversal: Some(TraversalConfig {
            finds_neighbours: config.discovers_lan,
            punches: punches_holes(config),
        }),
        ..ProtocolConfig::default()
    }
}
