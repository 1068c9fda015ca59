//! `NodeHandle`, through which the APIs and background tasks use the running peer.
//!
//! The handle consists of parts, each with one responsibility and its own state. The protocol's state belongs
//! to the driver. A part changes that state by sending a `Command`, and reads it through
//! [`NodeHandle::inspect`] or a method that is built on it.

mod backup_reports;
mod backup_schedule;
mod command;
mod command_queue;
mod config_warning;
pub mod history;
mod inspection;
mod lifecycle;
mod name_locks;
mod network;
mod own_labels;
mod problem_board;
mod published_before;
mod registers;
mod running_restore;
mod serving;
mod settings;
mod submission;
mod submission_series;
mod sync;
mod transactions;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use sorcha_peer_core::clock_trust::TimeBounds;
use sorcha_peer_core::types::WallTime;
use sorcha_peer_core::view::StatusView;
use sorcha_peer_net::reach::ReachHandle;
use sorcha_peer_store::Store;
use sorcha_peer_system::clock::wall_now;
use sorcha_registers::trust_domain_of;
use tokio::sync::{broadcast, mpsc};
use tokio::time::sleep;

pub(crate) use self::backup_reports::find_most_overdue;
pub use self::backup_reports::{BackupOwner, BackupReports, backup_overdue_at};
pub use self::command::{Admission, Command};
use self::command_queue::CommandQueue;
pub use self::command_queue::Stopped;
pub use self::config_warning::ConfigWarning;
use self::history::{EventHistory, NodeEvent};
pub use self::inspection::{InspectedPeer, Inspection};
pub use self::lifecycle::LifecycleHandle;
pub(crate) use self::name_locks::NameGuard;
pub use self::network::{NetworkHandle, PeerWithTraffic};
pub use self::own_labels::{LabelError, OwnLabels, SavedLabels};
pub use self::problem_board::ProblemBoard;
pub use self::published_before::count_published_before;
pub use self::registers::RegisterHandle;
pub(crate) use self::running_restore::RESTORE_TIME_MAX;
pub use self::running_restore::RunningRestore;
pub use self::serving::{
    Duty, Failover, HAND_OVER_MAX, PortState, Serving, SubmissionKey, describe_difference,
};
pub use self::settings::{Identity, RegisterSettings, SubmitSettings};
pub use self::submission::NewSubmission;
pub use self::submission_series::SubmissionSeries;
pub use self::sync::{Lag, SyncHandle};
pub use self::transactions::TransactionHandle;
use crate::admin_log::AdminLog;
use crate::bans::BanFile;

/// How [`NodeHandle::own_date`] waits: longer in all than the core waits for the linked peers' time.
const DATE_ATTEMPTS: u32 = 50;
const DATE_INTERVAL: Duration = Duration::from_millis(100);

pub(crate) struct HandleSetup {
    pub(crate) commands: mpsc::Sender<Command>,
    /// The history broadcasts the peer's events on this channel.
    pub(crate) events: broadcast::Sender<Arc<NodeEvent>>,
    pub(crate) identity: Identity,
    pub(crate) store: Store,
    pub(crate) state_directory: PathBuf,
    pub(crate) submit_settings: SubmitSettings,
    pub(crate) register_settings: RegisterSettings,
    pub(crate) reach: ReachHandle,
    pub(crate) ban_file: BanFile,
}

/// A handle to the running peer. Clones share all parts.
#[derive(Debug, Clone)]
pub struct NodeHandle(Arc<HandleParts>);

#[derive(Debug)]
struct HandleParts {
    queue: CommandQueue,
    identity: Identity,
    store: Store,
    state_directory: PathBuf,
    transactions: TransactionHandle,
    registers: RegisterHandle,
    network: NetworkHandle,
    sync: SyncHandle,
    lifecycle: LifecycleHandle,
    serving: Serving,
    history: EventHistory,
    backups: BackupReports,
    problems: ProblemBoard,
}

impl NodeHandle {
    /// Creates the parts, and loads what they have saved in the state directory.
    pub(crate) fn new(setup: HandleSetup) -> Self {
        let queue = CommandQueue::new(setup.commands);
        let serving = Serving::default();
        let own_domain = trust_domain_of(&setup.identity.uri);
        Self(Arc::new(HandleParts {
            transactions: TransactionHandle::new(queue.clone(), setup.submit_settings),
            registers: RegisterHandle::new(queue.clone(), setup.register_settings, own_domain),
            network: NetworkHandle::new(queue.clone(), setup.reach, setup.ban_file),
            sync: SyncHandle::new(queue.clone()),
            lifecycle: LifecycleHandle::new(queue.clone(), serving.clone()),
            history: EventHistory::new(setup.events, AdminLog::new(&setup.state_directory)),
            backups: BackupReports::load(&setup.state_directory),
            problems: ProblemBoard::default(),
            serving,
            queue,
            identity: setup.identity,
            store: setup.store,
            state_directory: setup.state_directory,
        }))
    }

    /// Runs `read` on the main loop, and returns its result. The peer handles no input meanwhile, so `read`
    /// must be quick and must not block.
    pub async fn inspect<T: Send + 'static>(
        &self,
        read: impl FnOnce(InspectedPeer<'_>) -> T + Send + 'static,
    ) -> Result<T, Stopped> {
        self.0.queue.inspect(read).await
    }

    /// The peer at a glance.
    pub async fn status(&self) -> Result<StatusView, Stopped> {
        self.0.queue.read_status().await
    }

    /// What time it may really be, for actions that cannot be undone.
    pub async fn time_bounds(&self) -> Result<TimeBounds, Stopped> {
        self.inspect(|peer| peer.view.time_bounds(peer.now)).await
    }

    /// The date for something that this peer signs now. After a jump of the clock, it waits for the linked
    /// peers' time, as a submission does.
    pub(crate) async fn own_date(&self) -> Result<WallTime, Stopped> {
        for _ in 0..DATE_ATTEMPTS {
            if let Some(date) = self.inspect(|peer| peer.view.own_date(peer.now)).await? {
                return Ok(date);
            }
            sleep(DATE_INTERVAL).await;
        }
        Ok(wall_now())
    }

    /// The identity of this peer.
    pub fn identity(&self) -> &Identity {
        &self.0.identity
    }

    /// The store, for reads and cursors.
    pub fn store(&self) -> &Store {
        &self.0.store
    }

    /// Where the APIs keep their own files.
    pub fn state_directory(&self) -> &Path {
        &self.0.state_directory
    }

    /// Submissions, restores, the outbox and the quarantine.
    pub fn transactions(&self) -> &TransactionHandle {
        &self.0.transactions
    }

    /// Open and private registers.
    pub fn registers(&self) -> &RegisterHandle {
        &self.0.registers
    }

    /// The other peers, and their bans.
    pub fn network(&self) -> &NetworkHandle {
        &self.0.network
    }

    /// What this peer lacks.
    pub fn sync(&self) -> &SyncHandle {
        &self.0.sync
    }

    /// Drains the peer, or has it leave the network.
    pub fn lifecycle(&self) -> &LifecycleHandle {
        &self.0.lifecycle
    }

    /// With which peers this one serves applications, and whether it does so now.
    pub fn serving(&self) -> &Serving {
        &self.0.serving
    }

    /// Recent events.
    pub fn history(&self) -> &EventHistory {
        &self.0.history
    }

    /// The log of administrative actions.
    pub fn admin_log(&self) -> &AdminLog {
        &self.0.history.admin_log
    }

    /// What the backup writers have last reported.
    pub fn backups(&self) -> &BackupReports {
        &self.0.backups
    }

    /// What needs an administrator.
    pub fn problems(&self) -> &ProblemBoard {
        &self.0.problems
    }
}
