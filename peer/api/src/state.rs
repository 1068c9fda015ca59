//! `LocalApi`, the state that all requests to the local API share.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use sorcha_peer_cursors::SUBSCRIPTIONS_MAX;
use sorcha_peer_net::transport::Transport;
use sorcha_peer_node::handle::NodeHandle;
use sorcha_peer_node::members::RosterBackup;
use sorcha_peer_node::partners::Partners;
use sorcha_peer_node::presence::reports::Reports;
use sorcha_peer_node::telemetry::metrics::Metrics;
use sorcha_peer_node::telemetry::readiness::Readiness;
use sorcha_tasks::spawn_essential;
use tokio::sync::{Mutex, watch};
use tokio_util::sync::CancellationToken;

use crate::body_budget::BodyBudget;
use crate::cursor_service::driver::CursorDriver;
use crate::cursor_service::keepers;
use crate::ingest_refusals::IngestRefusals;
use crate::mutes::Mutes;
use crate::shares::{Resource, Shares};

/// Steps of searches that may run or wait, so that none waits for more than a few seconds.
const SEARCH_STEPS_MAX: usize = 16;
/// Requests of one caller that wait for holders at a time; more are refused as busy before they are accepted.
const WAITING_MAX: usize = 4_096;

/// State of the local API, which the dashboard shares. Cheap to clone.
#[derive(Debug, Clone)]
pub struct LocalApi {
    pub(crate) node: NodeHandle,
    pub(crate) readiness: Readiness,
    /// Asks other peers for their state. `None` without a transport, as in tests.
    pub(crate) reports: Option<Arc<Reports>>,
    /// Only in a network that `init` created.
    pub(crate) roster: Option<RosterBackup>,
    pub(crate) custom_config: Option<PathBuf>,
    pub(crate) custom_address: Option<String>,
    pub(crate) partners: Partners,
    pub(crate) body_budget: BodyBudget,
    pub(crate) submissions: Shares,
    pub(crate) holder_waits: Shares,
    pub(crate) streams: Shares,
    pub(crate) searches: Shares,
    /// Locked while a step of a search runs, so that all searches together take at most one processor.
    pub(crate) search_turn: Arc<Mutex<()>>,
    pub(crate) cursors: Arc<CursorDriver>,
    pub(crate) mutes: Arc<Mutes>,
    pub(crate) ingest_refusals: IngestRefusals,
    /// The URIs of the peers that were away at the last check for problems, each with the time since when.
    pub(crate) away: watch::Sender<BTreeMap<String, u64>>,
    pub(crate) metrics: Metrics,
    /// Cancelled when the peer stops, which ends all streams.
    pub(crate) shutdown: CancellationToken,
}

impl LocalApi {
    /// Starts the cursor service. `shutdown` ends it, and all streams.
    pub fn new(node: NodeHandle, readiness: Readiness, shutdown: CancellationToken) -> Self {
        let limits = node.transactions().settings().limits;
        let body_budget = BodyBudget::new(limits.body_bytes_max, limits.submit_bytes_max);
        let cursors = CursorDriver::new(node.clone());
        spawn_essential("cursors", shutdown.clone().run_until_cancelled_owned(Arc::clone(&cursors).run()));
        Self {
            cursors,
            mutes: Arc::new(Mutes::load(Some(node.state_directory()))),
            ingest_refusals: IngestRefusals::default(),
            away: watch::Sender::default(),
            metrics: Metrics::default(),
            node,
            readiness,
            reports: None,
            roster: None,
            custom_config: None,
            custom_address: None,
            partners: Partners::default(),
            body_budget,
            submissions: Shares::new(Resource::Submissions, limits.submissions_max),
            holder_waits: Shares::new(Resource::HolderWaits, WAITING_MAX),
            streams: Shares::new(Resource::Streams, SUBSCRIPTIONS_MAX),
            searches: Shares::new(Resource::Searches, SEARCH_STEPS_MAX),
            search_turn: Arc::default(),
            shutdown,
        }
    }

    /// Lets the list of members ask other peers.
    #[must_use]
    pub fn with_reports(self, reports: Arc<Reports>) -> Self {
        Self { reports: Some(reports), ..self }
    }

    /// Lets backups read and restore the members of a network that `init` created.
    #[must_use]
    pub fn with_roster(self, roster: Option<RosterBackup>) -> Self {
        Self { roster, ..self }
    }

    /// Sets the configuration file that advised commands name with `--config`. `None`: they need no such
    /// option.
    #[must_use]
    pub fn with_custom_config(self, custom_config: Option<PathBuf>) -> Self {
        Self { custom_config, ..self }
    }

    /// Sets the address that the dashboard's commands name with `--api`. `None`: they need no such option.
    #[must_use]
    pub fn with_custom_address(self, custom_address: Option<String>) -> Self {
        Self { custom_address, ..self }
    }

    /// Sets the partners whose absence is a problem.
    #[must_use]
    pub fn with_partners(self, partners: Partners) -> Self {
        Self { partners, ..self }
    }

    /// Counts in these metrics.
    #[must_use]
    pub fn with_metrics(self, metrics: Metrics) -> Self {
        self.cursors.metrics.get_or_init(|| metrics.clone());
        Self { metrics, ..self }
    }

    /// Keeps the cursors of the port for applications together with the other serving peers, until the peer
    /// stops.
    pub async fn keep_cursors(self, transport: Transport) {
        self.shutdown.run_until_cancelled(keepers::connect(&self.cursors, transport)).await;
    }
}
