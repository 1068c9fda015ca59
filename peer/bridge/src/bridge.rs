//! The state that all tasks of a running bridge share, and the backoff of these tasks.
//!
//! A bridge connects an installation of the Sorcha ledger platform to a peer, and so replicates Sorcha's registers (ledgers) between
//! installations. The one installation that writes a register is its home.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::{Mutex, RwLock};
use sorcha_proto::v1::PeerInfo;

use crate::config::Config;
use crate::metrics::Metrics;
use crate::peer_api::{PeerApi, PeerError};
use crate::registers::SharedRegister;
use crate::services::SorchaServices;

/// How often the list of peers is read, from which Sorcha's calls are answered.
const PEERS_INTERVAL: Duration = Duration::from_secs(2);
/// First and longest pause after a failure.
const RETRY_MIN: Duration = Duration::from_millis(250);
const RETRY_MAX: Duration = Duration::from_secs(30);

/// A bridge between one peer and the Sorcha installation beside it.
pub(crate) struct Bridge {
    pub(crate) peer: PeerApi,
    pub(crate) services: SorchaServices,
    /// The configured registers, in the order of the configuration.
    pub(crate) registers: Vec<Arc<SharedRegister>>,
    /// The other peers of the network.
    pub(crate) peers: RwLock<Vec<PeerInfo>>,
    /// Registers that the Register Service advertises. Only the configuration decides what is replicated.
    pub(crate) advertised: Mutex<BTreeSet<String>>,
    /// Ids of registers that a user has subscribed to in Sorcha, but that are not in the bridge's configuration. They are only listed.
    pub(crate) wanted: Mutex<BTreeSet<String>>,
    pub(crate) metrics: Metrics,
    pub(crate) started: Instant,
}

impl Bridge {
    /// Connects to the peer, and waits until it answers.
    pub(crate) async fn connect(config: &Config) -> Arc<Self> {
        let mut pause = RETRY_MIN;
        loop {
            match Self::try_connect(config).await {
                Ok(bridge) => return Arc::new(bridge),
                Err(error) => tracing::warn!("{error}"),
            }
            tokio::time::sleep(pause).await;
            pause = (pause * 2).min(RETRY_MAX);
        }
    }

    async fn try_connect(config: &Config) -> Result<Self, PeerError> {
        let peer = PeerApi::connect(config).await?;
        let own = peer.status().await?.uri;
        let registers =
            config.registers.iter().map(|home| Arc::new(SharedRegister::new(home, &own))).collect();
        let services = SorchaServices::new(config.services.clone());
        Ok(Self {
            peer,
            services,
            registers,
            peers: RwLock::default(),
            advertised: Mutex::default(),
            wanted: Mutex::default(),
            metrics: Metrics::default(),
            started: Instant::now(),
        })
    }

    /// A configured register.
    pub(crate) fn register(&self, id: &str) -> Option<&Arc<SharedRegister>> {
        self.registers.iter().find(|register| register.id.eq_ignore_ascii_case(id))
    }

    /// Keeps `peers` up to date until the process ends.
    pub(crate) async fn watch_peers(self: Arc<Self>) {
        loop {
            match self.peer.peers().await {
                Ok(peers) => *self.peers.write() = peers,
                // While the bridge's own peer does not answer, show all other peers as not linked.
                Err(_) => self.peers.write().iter_mut().for_each(|peer| peer.linked = false),
            }
            tokio::time::sleep(PEERS_INTERVAL).await;
        }
    }
}

/// Exponential backoff for one task (`part`) of a register. The register's status shows the task's last error until the task clears it.
pub(crate) struct Retries<'a> {
    register: &'a SharedRegister,
    part: &'static str,
    pause: Duration,
    /// When the last attempt began.
    started: Instant,
}

impl<'a> Retries<'a> {
    pub(crate) fn new(register: &'a SharedRegister, part: &'static str) -> Self {
        Self { register, part, pause: RETRY_MIN, started: Instant::now() }
    }

    /// Waits after a failure, longer each time.
    pub(crate) async fn wait(&mut self, error: impl std::fmt::Display) {
        let error = error.to_string();
        tracing::warn!(register = self.register.id, "{error}");
        self.register.set_error(self.part, error);
        if self.started.elapsed() > 2 * RETRY_MAX {
            self.pause = RETRY_MIN;
        }
        tokio::time::sleep(self.pause).await;
        self.pause = (self.pause * 2).min(RETRY_MAX);
        self.started = Instant::now();
    }
}
