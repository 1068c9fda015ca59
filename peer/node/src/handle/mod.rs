//! `NodeHandle`, through which the APIs and background tasks use the running peer. Most methods send a
//! `Command` to the driver (the main loop, which owns the protocol state) and wait for its reply; the store
//! and the settings are read directly.

mod backup_reports;
mod backup_schedule;
mod command;
mod config_warning;
pub mod history;
mod name_locks;
mod open_namesakes;
mod own_labels;
mod problem_board;
mod removed_while_away;
mod retention_waits;
mod running_restore;
mod serving;
mod settings;
mod submission;
mod submission_series;

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use bytes::Bytes;
use parking_lot::Mutex;
use sorcha_peer_core::Input;
use sorcha_peer_core::ban::Ban;
use sorcha_peer_core::clock_trust::TimeBounds;
use sorcha_peer_core::erasure::ErasuresView;
use sorcha_peer_core::event::{Accepted, Privacy, RestoreOutcome, RestoredTransaction, SubmitRefused};
use sorcha_peer_core::failover::ServingPeers;
use sorcha_peer_core::failure_domain::FailureDomain;
use sorcha_peer_core::headers::Headers;
use sorcha_peer_core::label;
use sorcha_peer_core::register::{RegisterId, SignedDeclaration};
use sorcha_peer_core::types::{PeerId, TxId, WallTime};
use sorcha_peer_core::view::{DrainView, OutboxView, QuarantineView, RegisterView, StatusView};
use sorcha_peer_identity::tls::TlsState;
use sorcha_peer_net::reach::ReachHandle;
use sorcha_peer_store::Store;
use sorcha_proto::v1::MembersResponse;
use sorcha_registers::trust_domain_of;
use tokio::sync::{broadcast, mpsc, oneshot};
use tokio::time::Instant;

pub(crate) use self::backup_reports::find_most_overdue;
pub use self::backup_reports::{BackupOwner, BackupReports, backup_overdue_at};
pub use self::command::{Admission, Command, PeerWithTraffic};
pub use self::config_warning::ConfigWarning;
use self::history::{EventHistory, NodeEvent};
pub(crate) use self::name_locks::NameGuard;
use self::name_locks::NameLocks;
pub use self::open_namesakes::{OpenNamesake, OpenNamesakes};
pub use self::own_labels::{OwnLabels, SavedLabels};
pub use self::problem_board::ProblemBoard;
pub use self::removed_while_away::RemovedWhileAway;
pub(crate) use self::removed_while_away::SeriesId;
pub use self::retention_waits::{RetentionWaits, WaitingRetention, count_published_before};
pub(crate) use self::running_restore::RESTORE_TIME_MAX;
pub use self::running_restore::RunningRestore;
pub use self::serving::{
    Duty, Failover, HAND_OVER_MAX, PortState, Serving, SubmissionKey, describe_difference,
};
pub use self::settings::{Identity, RegisterSettings, SubmitSettings};
pub use self::submission::NewSubmission;
pub use self::submission_series::SubmissionSeries;
use crate::admin_log::AdminLog;
use crate::awaited_origins::AwaitedOrigins;
use crate::bans::BanFile;

/// How often the status is read while a caller waits for it to change (guess: no user notices the delay).
const STATUS_INTERVAL: Duration = Duration::from_millis(50);

/// The driver has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the peer is shutting down")]
pub struct Stopped;

/// A handle to the running peer. Clones are cheap.
#[derive(Debug, Clone)]
pub struct NodeHandle {
    commands: mpsc::Sender<Command>,
    identity: Arc<Identity>,
    store: Store,
    submit_settings: SubmitSettings,
    reach: ReachHandle,
    history: EventHistory,
    /// The origins whose backlog is on its way.
    pub awaited_origins: AwaitedOrigins,
    removed_while_away: RemovedWhileAway,
    members: Arc<ArcSwap<MembersResponse>>,
    removed_issuers: Arc<ArcSwap<Vec<String>>>,
    backups: BackupReports,
    running_restore: RunningRestore,
    problems: ProblemBoard,
    caught_up_at: Arc<Mutex<Option<WallTime>>>,
    register_settings: Arc<RegisterSettings>,
    register_locks: Arc<NameLocks>,
    ban_file: Option<BanFile>,
    state_directory: Option<Arc<Path>>,
    serving: Serving,
}

impl NodeHandle {
    /// A handle that sends its requests to `commands`. Its history broadcasts the peer's events on `events`.
    pub fn new(
        commands: mpsc::Sender<Command>,
        events: broadcast::Sender<Arc<NodeEvent>>,
        identity: Identity,
        store: Store,
        submit_settings: SubmitSettings,
        reach: ReachHandle,
    ) -> Self {
        Self {
            commands,
            identity: Arc::new(identity),
            store,
            submit_settings,
            reach,
            history: EventHistory::new(events),
            awaited_origins: AwaitedOrigins::default(),
            removed_while_away: RemovedWhileAway::default(),
            members: Arc::default(),
            removed_issuers: Arc::default(),
            backups: BackupReports::default(),
            running_restore: RunningRestore::default(),
            problems: ProblemBoard::default(),
            caught_up_at: Arc::default(),
            register_settings: Arc::default(),
            register_locks: Arc::default(),
            ban_file: None,
            state_directory: None,
            serving: Serving::default(),
        }
    }

    /// Replaces the default settings for registers. Call it before the handle is cloned.
    #[must_use]
    pub fn with_registers(self, settings: RegisterSettings) -> Self {
        Self { register_settings: Arc::new(settings), ..self }
    }

    /// Sets the file in which bans are saved. Call it before the handle is cloned.
    #[must_use]
    pub fn with_ban_file(self, file: BanFile) -> Self {
        Self { ban_file: Some(file), ..self }
    }

    /// Sets the peer's state directory. Call it before the handle is cloned.
    #[must_use]
    pub fn with_state_directory(mut self, directory: &Path) -> Self {
        self.history.admin_log = AdminLog::new(directory);
        Self { state_directory: Some(directory.into()), backups: BackupReports::load(directory), ..self }
    }

    /// The log of administrative actions.
    pub fn admin_log(&self) -> &AdminLog {
        &self.history.admin_log
    }

    /// Where the APIs keep their own files.
    pub fn state_directory(&self) -> Option<&Path> {
        self.state_directory.as_deref()
    }

    /// Waits until the bans in force are on disk.
    pub async fn save_bans(&self) -> Result<(), String> {
        match &self.ban_file {
            Some(file) => file.save().await,
            None => Ok(()),
        }
    }

    /// With which peers this one serves applications, and whether it does so now.
    pub fn serving(&self) -> &Serving {
        &self.serving
    }

    /// Replaces the peers that serve the same applications; `None`: this one serves alone.
    pub fn set_serving_peers(&self, peers: Option<Arc<ServingPeers>>) {
        let new = peers.map_or(Failover::Alone, Failover::Shared);
        self.serving.failover.send_if_modified(|failover| {
            let is_changed = *failover != new;
            if is_changed {
                *failover = new;
            }
            is_changed
        });
    }

    /// For each of these peers, those of the private registers that it may learn of.
    pub async fn disclosable(
        &self,
        peers: Vec<PeerId>,
        registers: BTreeSet<RegisterId>,
    ) -> Result<Vec<BTreeSet<RegisterId>>, Stopped> {
        self.ask(|reply| Command::Disclosable { peers, registers, reply }).await
    }

    /// Settings for registers.
    pub fn register_settings(&self) -> &RegisterSettings {
        &self.register_settings
    }

    /// The locks of the private registers that are being changed.
    pub(crate) fn register_locks(&self) -> &Arc<NameLocks> {
        &self.register_locks
    }

    /// The labels of the open registers that this peer holds; `["*"]`: all.
    pub fn holds(&self) -> &[String] {
        &self.register_settings.hold
    }

    /// Whether this peer holds only some of the open registers.
    pub fn is_partial(&self) -> bool {
        self.register_settings.is_partial()
    }

    /// Whether a label is in `registers.open`.
    pub fn is_listed_as_open(&self, label: &str) -> bool {
        self.register_settings.open.iter().any(|open| open == label)
    }

    /// Whether a label has the form `<trusted domain>/<name>` and is not in `registers.open`. As for
    /// submissions, case and blanks do not matter.
    pub fn is_private_name(&self, label: &str) -> bool {
        let Some(domain) = label::domain_of(label).filter(|_| !self.is_listed_as_open(label)) else {
            return false;
        };
        let is_trusted = |tls: &Arc<TlsState>| tls.current().trust_domains().contains(&domain);
        domain == trust_domain_of(&self.identity.uri)
            || self.register_settings.tls.as_ref().is_some_and(is_trusted)
    }

    /// The identity of this peer.
    pub fn identity(&self) -> &Identity {
        &self.identity
    }

    /// The store, for reads and cursors.
    pub fn store(&self) -> &Store {
        &self.store
    }

    /// Settings for submissions.
    pub fn submit_settings(&self) -> SubmitSettings {
        self.submit_settings
    }

    /// Whether other peers can dial this one.
    pub fn reach(&self) -> &ReachHandle {
        &self.reach
    }

    /// Transactions that retention removed from all peers before this one got them.
    pub fn removed_while_away(&self) -> &RemovedWhileAway {
        &self.removed_while_away
    }

    /// The members of a network without an operator; none in other networks.
    pub fn members(&self) -> Arc<MembersResponse> {
        self.members.load_full()
    }

    /// Replaces what [`Self::members`] returns.
    pub(crate) fn set_members(&self, members: MembersResponse) {
        self.members.store(Arc::new(members));
    }

    /// The names of the removed members that can still issue valid certificates.
    pub fn removed_issuers(&self) -> Arc<Vec<String>> {
        self.removed_issuers.load_full()
    }

    pub(crate) fn set_removed_issuers(&self, names: Vec<String>) {
        self.removed_issuers.store(Arc::new(names));
    }

    /// What the backup writers have last reported.
    pub fn backups(&self) -> &BackupReports {
        &self.backups
    }

    /// The restore of a backup into this peer, if one is unfinished.
    pub fn running_restore(&self) -> &RunningRestore {
        &self.running_restore
    }

    /// What needs an administrator.
    pub fn problems(&self) -> &ProblemBoard {
        &self.problems
    }

    /// When this peer was last found to be caught up with its network.
    pub(crate) fn caught_up_at(&self) -> &Mutex<Option<WallTime>> {
        &self.caught_up_at
    }

    /// Recent events.
    pub fn history(&self) -> &EventHistory {
        &self.history
    }

    /// All events from now on; a receiver that falls behind by 1,024 misses the oldest.
    pub fn events(&self) -> broadcast::Receiver<Arc<NodeEvent>> {
        self.recent_events(0).1
    }

    /// The last `recent` events in the history, and a receiver of all that follow them.
    pub fn recent_events(&self, recent: usize) -> (Vec<Arc<NodeEvent>>, broadcast::Receiver<Arc<NodeEvent>>) {
        self.history.follow(recent)
    }

    pub(crate) async fn ask<T>(
        &self,
        command: impl FnOnce(oneshot::Sender<T>) -> Command,
    ) -> Result<T, Stopped> {
        let (reply, answer) = oneshot::channel();
        self.commands.send(command(reply)).await.map_err(|_| Stopped)?;
        answer.await.map_err(|_| Stopped)
    }

    async fn handle(&self, input: Input) -> Result<(), Stopped> {
        self.ask(|reply| Command::Handle(input, reply)).await
    }

    /// Submits a transaction and waits until it is durable here.
    pub async fn submit(
        &self,
        register: String,
        body: Bytes,
        idempotency_key: String,
    ) -> Result<Accepted, SubmitRefused> {
        let submission = NewSubmission {
            register,
            body,
            headers: Headers::default(),
            key: SubmissionKey::Local(idempotency_key),
            holders_wanted: 0,
            privacy: Privacy::Optional,
            series: None,
        };
        self.submit_for(submission, || ()).await
    }

    /// As [`Self::submit`], with headers and conditions.
    ///
    /// `on_queued` is called when the submission is in the queue of the main loop. A submission that starts
    /// after that is queued behind it.
    pub async fn submit_for(
        &self,
        submission: NewSubmission,
        on_queued: impl FnOnce(),
    ) -> Result<Accepted, SubmitRefused> {
        let (reply, answer) = oneshot::channel();
        let command = submission.into_command(self.submit_settings, reply).await?;
        self.commands.send(command).await.map_err(|_| SubmitRefused::Draining)?;
        on_queued();
        answer.await.unwrap_or(Err(SubmitRefused::Draining))
    }

    /// The status of the peer.
    pub async fn status(&self) -> Result<StatusView, Stopped> {
        self.ask(Command::Status).await
    }

    /// What time it may really be, for actions that cannot be undone.
    pub async fn time_bounds(&self) -> Result<TimeBounds, Stopped> {
        self.ask(Command::TimeBounds).await
    }

    /// Whether a linked peer was heard in the last few seconds.
    pub async fn hears_any_peer(&self) -> Result<bool, Stopped> {
        self.ask(Command::HearsAnyPeer).await
    }

    /// The full names of the private registers that this peer is or was a member of, in order.
    pub async fn register_names(&self) -> Result<Vec<Arc<str>>, Stopped> {
        self.ask(Command::RegisterNames).await
    }

    /// Those of these private registers that exist. The driver decodes their declarations, so ask for a few
    /// dozen at a time.
    pub async fn registers(&self, full_names: &[Arc<str>]) -> Result<Vec<RegisterView>, Stopped> {
        self.ask(|reply| Command::Registers(full_names.to_vec(), reply)).await
    }

    /// The full names of the private registers that this peer owns.
    pub(crate) async fn owned_registers(&self) -> Result<Vec<String>, Stopped> {
        self.ask(Command::OwnedRegisters).await
    }

    /// The retention of each private register that has one, if this peer is a member, and when it was made
    /// one.
    pub(crate) async fn retention_ages(&self) -> Result<Vec<(RegisterId, Duration, WallTime)>, Stopped> {
        self.ask(Command::RetentionAges).await
    }

    /// Waits until a private register, or this peer's part in one, has changed since the last call.
    pub(crate) async fn wait_for_register_change(&self) {
        self.history.register_changed.notified().await;
    }

    /// The private register with this full name.
    pub async fn register(&self, full_name: String) -> Result<Option<RegisterView>, Stopped> {
        Ok(self.ask(|reply| Command::Registers(vec![full_name.into()], reply)).await?.pop())
    }

    /// Has a declaration verified and admitted, and waits until it is durable. The inner error says why it is
    /// not.
    pub async fn declare(&self, signed: Arc<SignedDeclaration>) -> Result<Result<(), String>, Stopped> {
        self.admit(Admission::Declaration(signed)).await
    }

    /// As [`Self::declare`], for any change.
    pub async fn admit(&self, admission: Admission) -> Result<Result<(), String>, Stopped> {
        self.ask(|reply| Command::Admit(admission, reply)).await
    }

    /// The erasures of the private register with this full name.
    pub async fn erasures(&self, full_name: String) -> Result<Option<ErasuresView>, Stopped> {
        self.ask(|reply| Command::Erasures(full_name, reply)).await
    }

    /// Has transactions from a backup verified, and waits until those that pass are durable.
    pub async fn restore(
        &self,
        transactions: Vec<RestoredTransaction>,
    ) -> Result<Vec<RestoreOutcome>, Stopped> {
        self.ask(|reply| Command::Restore(transactions, reply)).await
    }

    /// Starts reconciliation with the linked members of a private register. [`RegisterView::compared`] shows
    /// the result.
    pub(crate) async fn compare_register(&self, id: RegisterId) -> Result<(), Stopped> {
        self.handle(Input::CompareRegister(id)).await
    }

    /// Waits until a member has reported on a removed writer since the last call.
    pub(crate) async fn wait_for_removal_report(&self) {
        self.history.removal_reported.notified().await;
    }

    /// See [`Input::CheckCopies`].
    pub(crate) async fn check_copies(&self, register: RegisterId, is_new: bool) -> Result<(), Stopped> {
        self.handle(Input::CheckCopies { register, is_new }).await
    }

    /// Whether this peer is or was a member of any private register.
    pub(crate) async fn has_private_registers(&self) -> Result<bool, Stopped> {
        let counts = self.status().await?.registers;
        Ok(counts.held + counts.removed > 0)
    }

    /// Waits until the peer has caught up with the network.
    pub async fn wait_until_caught_up(&self) {
        while !self.status().await.is_ok_and(|status| status.caught_up) {
            tokio::time::sleep(10 * STATUS_INTERVAL).await;
        }
    }

    /// The number of other peers that are known to hold a transaction durably, as soon as `wanted` do or
    /// after `wait`.
    pub async fn holders(&self, id: TxId, wanted: u32, wait: Duration) -> Result<u32, Stopped> {
        self.ask(|reply| Command::AwaitHolders { id, wanted, wait, reply }).await
    }

    /// Whether no member of a private register is outside this peer's failure domain.
    pub async fn is_confined(&self, register: String, domain: FailureDomain) -> Result<bool, Stopped> {
        self.ask(|reply| Command::IsConfined(register, domain, reply)).await
    }

    /// 1 as soon as a peer outside this peer's failure domain holds a transaction durably, or 0 after `wait`.
    pub async fn holder_outside(
        &self,
        id: TxId,
        domain: FailureDomain,
        wait: Duration,
    ) -> Result<u32, Stopped> {
        self.ask(|reply| Command::AwaitHolderOutside { id, domain, wait, reply }).await
    }

    /// The time of a round trip to a peer; `None` where there is no link, or it ended meanwhile.
    pub async fn ping(&self, peer: PeerId) -> Result<Option<Duration>, Stopped> {
        self.ask(|reply| Command::Ping(peer, reply)).await
    }

    /// The URIs of the peer `from`, which sent a transaction, and of the peers that are known to hold it
    /// durably.
    pub async fn locate_transaction(
        &self,
        id: TxId,
        from: Option<PeerId>,
    ) -> Result<(Option<String>, Vec<String>), Stopped> {
        self.ask(|reply| Command::LocateTransaction { id, from, reply }).await
    }

    /// The oldest transactions that no other peer is known to hold, at most `limit`.
    pub async fn outbox(&self, limit: usize) -> Result<Vec<OutboxView>, Stopped> {
        self.ask(|reply| Command::Outbox(limit, reply)).await
    }

    /// Sends transactions of the outbox to linked peers now.
    pub async fn retry_outbox(&self, ids: Vec<TxId>) -> Result<(), Stopped> {
        self.handle(Input::RetryOutbox { ids }).await
    }

    /// Removes transactions from the outbox; they stay in the store.
    pub async fn discard_outbox(&self, ids: Vec<TxId>) -> Result<(), Stopped> {
        self.handle(Input::DiscardOutbox { ids }).await
    }

    /// The quarantined transactions; with `retry` they are checked again first.
    pub async fn quarantine(&self, retry: bool) -> Result<Vec<QuarantineView>, Stopped> {
        if retry {
            self.handle(Input::TrustChanged).await?;
        }
        self.ask(Command::Quarantine).await
    }

    /// All bans, after an optional change: [`Input::Ban`] or [`Input::Unban`].
    pub async fn bans(&self, change: Option<Input>) -> Result<Vec<Ban>, Stopped> {
        if let Some(change) = change {
            self.handle(change).await?;
        }
        self.ask(Command::Bans).await
    }

    /// All other peers, by id.
    pub async fn peers(&self) -> Result<Vec<PeerWithTraffic>, Stopped> {
        self.ask(Command::Peers).await
    }

    /// Drains the peer, and waits until that is done, at most for `wait`.
    pub async fn drain(
        &self,
        leaving: Vec<PeerId>,
        leave: bool,
        wait: Duration,
    ) -> Result<DrainView, Stopped> {
        let until = Instant::now() + wait;
        let mut view = self.hand_over_and_ask(move |reply| Command::Drain { leaving, leave, reply }).await?;
        while !view.drained && Instant::now() < until {
            tokio::time::sleep_until(until.min(Instant::now() + STATUS_INTERVAL)).await;
            view = match self.status().await?.drain {
                Some(view) => view,
                None => return Ok(DrainView { reason: "the drain was cancelled".to_owned(), ..view }),
            };
        }
        Ok(view)
    }

    /// Ends a drain.
    pub async fn resume(&self) -> Result<(), Stopped> {
        let _in_order = self.serving.changing.lock().await;
        self.serving.duty.send_replace(Duty::Serving);
        self.handle(Input::Resume).await
    }

    /// Begins to leave the network for good.
    pub async fn leave(&self) -> Result<(), Stopped> {
        self.hand_over_and_ask(Command::Leave).await
    }

    /// Goes on if the caller gives up, so that no peer stays without cursors and without a drain.
    async fn hand_over_and_ask<T: Send + 'static>(
        &self,
        command: impl FnOnce(oneshot::Sender<T>) -> Command + Send + 'static,
    ) -> Result<T, Stopped> {
        let this = self.clone();
        let task = tokio::spawn(async move {
            let _in_order = this.serving.changing.lock().await;
            this.serving.hand_over(HAND_OVER_MAX).await;
            this.ask(command).await
        });
        task.await.map_err(|_| Stopped)?
    }
}
