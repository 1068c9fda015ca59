//! Opens the store, and creates and connects the parts of a peer: handle, transport, core and main loop.

mod settings;

use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use axum::Router;
use sorcha_config::Config;
use sorcha_peer_core::ban::Ban;
use sorcha_peer_core::peer::Peer;
use sorcha_peer_core::types::WallTime;
use sorcha_peer_core::{Input, Start};
use sorcha_peer_identity::tls::TlsState;
use sorcha_peer_identity::verify::{HeaderSigner, SignaturePool};
use sorcha_peer_net::lan::LanDiscovery;
use sorcha_peer_net::reach::ReachHandle;
use sorcha_peer_net::transport::Transport;
use sorcha_peer_store::{OpenError, RecoveredState, Store, StoreOptions};
use sorcha_peer_system::clock::{Clock, wall_now};
use sorcha_pki::SpiffeId;
use sorcha_tasks::spawn_essential;
use tokio::sync::{broadcast, mpsc, oneshot, watch};
use tokio_util::sync::CancellationToken;

pub use self::settings::{TEST_REGISTER, count_processors};
use crate::address_book::{AddressBook, SavedAddresses};
use crate::bans::{self, BanFile};
use crate::counted_time::CountedTimeFile;
use crate::driver::{Batch, Completions, Driver, Effects, InputChannels, Stop};
use crate::handle::{Command, HandleSetup, NodeHandle, OwnLabels};
use crate::members::{MEMBERS_DIRECTORY, RosterExchange};
use crate::partners::Partners;
use crate::telemetry::metrics::Metrics;
use crate::telemetry::readiness::Readiness;

/// Inputs from the network that wait for the driver; then sockets slow down (guess: a few ms of work, and at
/// most 32 MiB where all peers send the largest frames).
const INPUTS_MAX: usize = 512;
/// Requests of the local APIs that wait for the driver.
const COMMANDS_MAX: usize = 1_024;
/// Events that a slow receiver may be behind.
pub const EVENTS_MAX: usize = 1_024;

/// Why the parts of a peer cannot be created on this machine.
#[derive(Debug, thiserror::Error)]
pub enum AssemblyError {
    #[error("state.directory: {0}")]
    Store(#[from] OpenError),
    #[error("listen.peer: {0}")]
    PeerPort(String),
    /// The system refuses a thread or a signal handler.
    #[error("the process could not be set up: {0}")]
    Process(#[from] std::io::Error),
}

/// [`Store::open`], or a variant of it for tests.
pub type OpenStore = fn(&StoreOptions) -> Result<(Store, RecoveredState), OpenError>;

/// What a peer loads from its state directory.
pub struct SavedState {
    store: Store,
    recovered: RecoveredState,
    own_labels: OwnLabels,
    bans: Vec<Ban>,
    address_book: AddressBook,
    addresses: SavedAddresses,
    counted_time: CountedTimeFile,
}

impl SavedState {
    /// Opens the store on a blocking thread, because a repair or an import can take minutes.
    pub async fn open(config: &Config, own: &SpiffeId, open_store: OpenStore) -> Result<Self, AssemblyError> {
        let options = settings::store_options(config);
        let own = own.clone();
        let open = move || {
            let (store, mut recovered) = open_store(&options)?;
            let own_labels = OwnLabels::load(&options.directory, &store);
            let bans = bans::load_saved(&options.directory, &own);
            let (address_book, addresses) = AddressBook::open(
                &options.directory,
                &options.directory.join(MEMBERS_DIRECTORY),
                store.clone(),
                std::mem::take(&mut recovered.records),
            );
            let counted_time = CountedTimeFile::open(&options.directory, &store);
            Ok(Self { store, recovered, own_labels, bans, address_book, addresses, counted_time })
        };
        tokio::task::spawn_blocking(open).await.map_err(std::io::Error::from)?
    }

    /// The number of transactions in the store.
    pub fn count_transactions(&self) -> u64 {
        self.recovered.transactions
    }
}

/// The handles that the APIs and the background tasks share.
pub struct Parts {
    pub node: NodeHandle,
    pub tls: Arc<TlsState>,
    pub readiness: Readiness,
    pub metrics: Metrics,
    pub transport: Transport,
    /// Where the transport listens, with the actual port.
    pub peer_address: SocketAddr,
    /// Finds the peers on this LAN, once it runs.
    pub lan: Arc<LanDiscovery>,
    pub address_book: AddressBook,
    /// Sends inputs to the core.
    pub completions: Completions,
    /// Saves the bans that are in force.
    pub ban_file: BanFile,
    pub partners: Partners,
    /// Only in a network without an operator.
    pub roster_exchange: Option<RosterExchange>,
}

/// The parts that the services of the peer port need. They exist before the transport, which needs those
/// services to start.
#[derive(Debug, Clone)]
pub struct PeerPortParts {
    pub node: NodeHandle,
    pub tls: Arc<TlsState>,
    pub readiness: Readiness,
    pub partners: Partners,
    /// Set as soon as the transport has started.
    pub transport: Arc<OnceLock<Transport>>,
}

/// The core with its inputs and effects, before it runs.
pub struct MainLoop {
    driver: Driver,
    /// Frames and changes of links.
    pub network: mpsc::Receiver<Input>,
    /// The requests of [`NodeHandle`].
    pub commands: mpsc::Receiver<Command>,
}

impl MainLoop {
    /// Runs until a stop is requested and all links are closed, at most `links_deadline` after the request.
    /// Returns the time of the request.
    pub fn run(
        self,
        stop: oneshot::Receiver<Stop>,
        stop_now: CancellationToken,
        links_deadline: Duration,
    ) -> impl Future<Output = Instant> {
        let Self { driver, network, commands } = self;
        driver.run(InputChannels { network, commands, stop, stop_now }, links_deadline)
    }
}

/// Creates the parts. The peer port listens from here on, and also serves the roster and `services`. Its
/// inputs wait until the main loop runs.
pub fn connect_parts(
    config: &Config,
    tls: Arc<TlsState>,
    roster_exchange: Option<RosterExchange>,
    state: SavedState,
    services: impl FnOnce(PeerPortParts) -> Router,
) -> Result<(Parts, MainLoop), AssemblyError> {
    let SavedState { store, recovered, own_labels, mut bans, address_book, addresses, counted_time } = state;
    let readiness = Readiness::new(Arc::clone(&tls));

    let current_bans = watch::Sender::new(bans.clone());
    let ban_file = BanFile::new(&config.state.directory, current_bans.subscribe());
    let (command_sender, commands) = mpsc::channel(COMMANDS_MAX);
    let node = NodeHandle::new(HandleSetup {
        commands: command_sender,
        events: broadcast::Sender::new(EVENTS_MAX),
        identity: settings::identity(config, recovered.incarnation),
        store,
        state_directory: config.state.directory.clone(),
        submit_settings: settings::submit_settings(config),
        register_settings: settings::register_settings(config, &tls, own_labels),
        reach: ReachHandle::new(settings::has_configured_address(config)),
        ban_file: ban_file.clone(),
    });

    let partners = Partners::new(config.discovery.heartbeat_interval);
    let port = PeerPortParts {
        node: node.clone(),
        tls: Arc::clone(&tls),
        readiness: readiness.clone(),
        partners: partners.clone(),
        transport: Arc::default(),
    };
    let routes = roster_exchange.clone().map_or_default(RosterExchange::router).merge(services(port.clone()));
    let (inputs, network) = mpsc::channel(INPUTS_MAX);
    let (transport, peer_address) =
        Transport::start(settings::transport_config(config), port.tls, inputs.clone(), routes)
            .map_err(|error| AssemblyError::PeerPort(error.to_string()))?;
    port.transport.get_or_init(|| transport.clone());
    let lan = Arc::new(LanDiscovery::new(peer_address, Arc::clone(&tls), inputs));
    let parts = Parts {
        node,
        tls,
        readiness,
        metrics: Metrics::default().with_transport(transport.clone()),
        transport,
        peer_address,
        lan,
        address_book,
        completions: Completions::default(),
        ban_file,
        partners,
        roster_exchange,
    };

    bans.extend(bans::list_configured(&parts.tls.current(), wall_now()));
    parts.transport.set_bans(&bans);
    let clock = Clock::start();
    let core = parts.create_core(config, recovered, bans, addresses, counted_time.at_start, clock);
    let effects = parts.create_effects(current_bans, counted_time)?;
    let driver = Driver::new(core, clock, effects, &parts.node);
    Ok((parts, MainLoop { driver, network, commands }))
}

impl Parts {
    fn create_core(
        &self,
        config: &Config,
        recovered: RecoveredState,
        bans: Vec<Ban>,
        addresses: SavedAddresses,
        counted_time: WallTime,
        clock: Clock,
    ) -> Peer {
        Peer::new(
            settings::core_settings(config, self.peer_address.port(), self.node.registers().settings()),
            sorcha_peer_core::config::Identity { uri: config.uri() },
            Start {
                incarnation: recovered.incarnation,
                seed: sorcha_peer_system::random::number(),
                known: addresses.records.into(),
                held: recovered.transactions,
                outbox: recovered.outbox,
                floor: recovered.floor,
                bans,
                neighbours: addresses.neighbours,
                punched_paths: addresses.punched_paths,
                holders: addresses.holders,
                counted_time: Some(counted_time),
                registers: recovered.registers,
                erasures: recovered.erasures,
                accepts_expired_before: recovered.accepts_expired_before,
            },
            clock.now(),
        )
    }

    /// Starts the threads that verify signatures and the tasks that save the address book and the counted
    /// time, and has the store report damaged transactions to the core.
    fn create_effects(
        &self,
        bans: watch::Sender<Vec<Ban>>,
        counted_time: CountedTimeFile,
    ) -> std::io::Result<Effects> {
        let store = self.node.store().clone();
        let completions = self.completions.clone();
        store.on_damaged_transaction(move |id| completions.send(Input::Damaged { ids: vec![id] }));
        spawn_essential("address book", self.address_book.save_changes());
        Ok(Effects {
            store,
            transport: self.transport.clone(),
            lan: Arc::clone(&self.lan),
            address_book: self.address_book.clone(),
            metrics: self.metrics.clone(),
            signatures: SignaturePool::start(Arc::clone(&self.tls), count_processors())?,
            compresses: self.node.transactions().settings().compresses,
            bans,
            counted_time: counted_time.start_saving(),
            failover: self.node.serving().failover.subscribe(),
            signer: HeaderSigner::new(Arc::clone(&self.tls)),
            completions: self.completions.clone(),
            batch: Batch::default(),
        })
    }
}
