//! Opens the store, and creates and connects the parts of a peer: handle, transport, core and main loop.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use sorcha_config::Config;
use sorcha_peer_api::grpc::backup::BackupService;
use sorcha_peer_api::grpc::operate::OperateService;
use sorcha_peer_core::ban::Ban;
use sorcha_peer_core::peer::Peer;
use sorcha_peer_core::types::PeerId;
use sorcha_peer_core::{Input, Start};
use sorcha_peer_identity::tls::TlsState;
use sorcha_peer_identity::verify::{HeaderSigner, SignaturePool};
use sorcha_peer_net::reach::ReachHandle;
use sorcha_peer_net::transport::Transport;
use sorcha_peer_node::bans::{self, BanFile};
use sorcha_peer_node::driver::{Batch, Completions, Driver, Effects, InputChannels};
use sorcha_peer_node::handle::history::EventHistory;
use sorcha_peer_node::handle::{Command, NodeHandle, OwnLabels};
use sorcha_peer_node::members::RosterExchange;
use sorcha_peer_node::partners::Partners;
use sorcha_peer_node::telemetry::metrics::Metrics;
use sorcha_peer_node::telemetry::readiness::Readiness;
use sorcha_peer_store::{RecoveredState, Store, StoreOptions};
use sorcha_peer_system::clock::{Clock, wall_now};
use sorcha_pki::SpiffeId;
use tokio::sync::{broadcast, mpsc, watch};

use super::error::RunError;
use super::settings::{self, ConfigFile};
use super::signals::StopSignals;
use crate::systemd;

/// Inputs from the network that wait for the driver; then sockets slow down (guess: a few ms of work, and at most 32 MiB where all peers send
/// the largest frames).
const INPUTS_MAX: usize = 512;
/// Requests of the local APIs that wait for the driver.
const COMMANDS_MAX: usize = 1_024;
/// Events that a slow receiver may be behind.
const EVENTS_MAX: usize = 1_024;

/// What a peer loads from its state directory.
pub(super) struct SavedState {
    store: Store,
    pub(super) recovered: RecoveredState,
    own_labels: OwnLabels,
    bans: Vec<Ban>,
}

impl SavedState {
    pub(super) async fn open(config: &Config, own: &SpiffeId) -> Result<Self, RunError> {
        let (store, recovered, own_labels) =
            systemd::extend_start("opening the store", open_store(config)).await?;
        Ok(Self { store, recovered, own_labels, bans: bans::load_saved(&config.state_directory, own) })
    }
}

async fn open_store(config: &Config) -> Result<(Store, RecoveredState, OwnLabels), RunError> {
    let options = StoreOptions {
        directory: config.state_directory.clone(),
        own: PeerId::of_uri(&config.uri()),
        cache_bytes_max: config.cache_bytes_max,
        idempotency_key_age: config.idempotency_key_age,
    };
    let open = move || {
        Store::open(&options).map(|(store, recovered)| {
            let own_labels = OwnLabels::load(&options.directory, &store);
            (store, recovered, own_labels)
        })
    };
    let opened = tokio::task::spawn_blocking(open).await.map_err(std::io::Error::from)?;
    opened.map_err(|error| RunError::Machine(format!("state.directory: {error}")))
}

/// The handles that the APIs and the background tasks share.
pub(super) struct Parts {
    pub(super) node: NodeHandle,
    pub(super) tls: Arc<TlsState>,
    pub(super) readiness: Readiness,
    pub(super) metrics: Metrics,
    pub(super) transport: Transport,
    /// Where the transport listens, with the actual port.
    pub(super) peer_address: SocketAddr,
    /// Sends inputs to the core.
    pub(super) completions: Completions,
    pub(super) ban_file: BanFile,
    pub(super) partners: Partners,
    /// Only in a network without an operator.
    pub(super) roster_exchange: Option<RosterExchange>,
}

/// The core with its inputs and effects, before it runs.
pub(super) struct MainLoop {
    core: Peer,
    clock: Clock,
    effects: Effects,
    history: EventHistory,
    network: mpsc::Receiver<Input>,
    commands: mpsc::Receiver<Command>,
}

impl MainLoop {
    /// Runs until a stop is requested and all links are closed, at most `links_deadline` after the request. Returns the time of the request.
    pub(super) fn run(self, signals: StopSignals, links_deadline: Duration) -> impl Future<Output = Instant> {
        let Self { core, clock, effects, history, network, commands } = self;
        let inputs = InputChannels { network, commands, stop: signals.stop, stop_now: signals.stop_now };
        Driver::new(core, clock, effects, history).run(inputs, links_deadline)
    }
}

/// Creates the parts. The peer port listens from here on; its inputs wait until the main loop runs.
pub(super) fn connect_parts(
    config: &Config,
    file: &ConfigFile,
    tls: Arc<TlsState>,
    roster_exchange: Option<RosterExchange>,
    state: SavedState,
) -> Result<(Parts, MainLoop), RunError> {
    let SavedState { store, recovered, own_labels, bans } = state;
    let readiness = Readiness::default();
    readiness.set_config_warnings(file.warnings.clone());
    readiness.set_credentials(&tls.current());

    let current_bans = watch::Sender::new(bans.clone());
    let ban_file = BanFile::new(&config.state_directory, current_bans.subscribe());
    let (node, commands) = create_handle(config, store, recovered.incarnation);
    let registers = settings::register_settings(config, &tls, own_labels);
    let node = node.with_ban_file(ban_file.clone()).with_registers(registers);

    let partners = Partners::new(config.heartbeat_interval);
    let operator = OperateService {
        node: node.clone(),
        tls: Arc::clone(&tls),
        readiness: readiness.clone(),
        partners: partners.clone(),
        config_sha256: file.sha256,
        transport: Arc::default(),
    };
    let (transport, peer_address, network) = start_transport(config, operator, roster_exchange.clone())?;
    let parts = Parts {
        node,
        tls,
        readiness,
        metrics: Metrics::default().with_transport(transport.clone()),
        transport,
        peer_address,
        completions: Completions::default(),
        ban_file,
        partners,
        roster_exchange,
    };

    let bans = parts.enforce_bans(config, bans);
    let clock = Clock::start();
    let core = parts.create_core(config, recovered, bans, clock);
    let effects = parts.create_effects(current_bans)?;
    let history = parts.node.history().clone();
    Ok((parts, MainLoop { core, clock, effects, history, network, commands }))
}

/// Returns the handle, and the receiver of its commands.
fn create_handle(config: &Config, store: Store, incarnation: u64) -> (NodeHandle, mpsc::Receiver<Command>) {
    let (sender, commands) = mpsc::channel(COMMANDS_MAX);
    let has_configured_address = !config.advertise.is_empty() || !config.listen_peer.ip().is_unspecified();
    let node = NodeHandle::new(
        sender,
        broadcast::Sender::new(EVENTS_MAX),
        settings::identity(config, incarnation),
        store,
        settings::submit_settings(config),
        ReachHandle::new(has_configured_address),
    );
    (node, commands)
}

/// Opens the peer port, which also serves the operator, its backup and the roster. Returns the transport, its address, and the receiver of its inputs.
fn start_transport(
    config: &Config,
    operator: OperateService,
    roster_exchange: Option<RosterExchange>,
) -> Result<(Transport, SocketAddr, mpsc::Receiver<Input>), RunError> {
    let (tls, operator_transport) = (Arc::clone(&operator.tls), Arc::clone(&operator.transport));
    let (inputs, network) = mpsc::channel(INPUTS_MAX);
    let backup = BackupService::new(operator.node.clone()).peer_port_router();
    let routes = roster_exchange
        .map(RosterExchange::router)
        .unwrap_or_default()
        .merge(operator.router())
        .merge(backup);
    let (transport, address) = Transport::start(settings::transport_config(config), tls, inputs, routes)
        .map_err(|error| RunError::Machine(format!("listen.peer: {error}")))?;
    // This is the only place that sets it.
    let _set = operator_transport.set(transport.clone());
    Ok((transport, address, network))
}

impl Parts {
    /// Adds the bans of the configuration to the saved ones, and passes all to the transport. Returns them for the core.
    fn enforce_bans(&self, config: &Config, mut bans: Vec<Ban>) -> Vec<Ban> {
        bans::save_denied(&config.state_directory, &self.tls.current());
        bans.extend(bans::list_configured(&self.tls.current(), wall_now()));
        self.transport.set_bans(&bans);
        bans
    }

    fn create_core(&self, config: &Config, recovered: RecoveredState, bans: Vec<Ban>, clock: Clock) -> Peer {
        Peer::new(
            settings::core_settings(config, self.peer_address.port(), self.node.register_settings()),
            sorcha_peer_core::config::Identity { uri: config.uri() },
            Start {
                incarnation: recovered.incarnation,
                seed: sorcha_peer_system::random::number(),
                known: recovered.records.into(),
                held: recovered.transactions,
                outbox: recovered.outbox,
                floor: recovered.floor,
                bans,
                registers: recovered.registers,
                erasures: recovered.erasures,
                accepts_expired_before: recovered.accepts_expired_before,
            },
            clock.now(),
        )
    }

    /// Starts the threads that verify signatures, and has the store report damaged transactions to the core.
    fn create_effects(&self, bans: watch::Sender<Vec<Ban>>) -> std::io::Result<Effects> {
        let (store, completions) = (self.node.store().clone(), self.completions.clone());
        store.on_damaged_transaction(move |id| completions.send(Input::Damaged { ids: vec![id] }));
        Ok(Effects {
            store,
            transport: self.transport.clone(),
            metrics: self.metrics.clone(),
            signatures: SignaturePool::start(Arc::clone(&self.tls), settings::count_processors())?,
            compresses: self.node.submit_settings().compresses,
            bans,
            failover: self.node.serving().failover.subscribe(),
            signer: HeaderSigner::new(Arc::clone(&self.tls)),
            completions: self.completions.clone(),
            batch: Batch::default(),
        })
    }
}
