//! Supervises one peer: starts its process, polls it, restarts it after an exit, and stops it on command.
//!
//! Each peer has a task, which receives [`PeerCommand`]s and sends [`PeerUpdate`]s. It knows nothing of the
//! other peers.
//!
//! A peer that is told to leave first hands its transactions over to the remaining peers.

use std::os::unix::process::ExitStatusExt as _;
use std::path::PathBuf;
use std::process::ExitStatus;
use std::sync::Arc;
use std::time::{Duration, Instant};

use rustix::process::Signal;
use sorcha_operator_plan::processes::PeerProcess;
use sorcha_proto::v1::DrainResponse;
use tokio::sync::{mpsc, watch};

use super::log;
use super::observe::is_taken;
use super::process::{ChildProcess, exit_reason, spawn};
use super::restarts::Restarts;
use super::state::PeerFolder;
use super::status::{self, PeerStatus};

/// How often a running peer is polled while it joins.
const JOINING_INTERVAL: Duration = Duration::from_millis(60);
/// Poll interval once the peer is linked. An exit of its process is noticed at once anyway.
const LINKED_INTERVAL: Duration = Duration::from_secs(1);
/// Minimum poll interval per peer in the network, so that all answering peers together are polled at most 200
/// times a second.
const INTERVAL_PER_PEER: Duration = Duration::from_millis(5);
/// Pause between two handover requests. Each request also waits for progress.
const HANDOVER_INTERVAL: Duration = Duration::from_millis(100);
/// A handover that takes longer is reported with its reason.
const HANDOVER_REPORT_DELAY: Duration = Duration::from_secs(2);
/// Time beyond the peer's own shutdown deadline until it is killed. A guess.
const STOP_MARGIN: Duration = Duration::from_secs(2);
/// Capacity of a peer's command queue. The task reads commands at once unless it is stopping its process.
const COMMANDS_MAX: usize = 8;

#[derive(Debug)]
pub(super) enum PeerCommand {
    /// End the process and the task.
    Stop,
    /// Hand over to the remaining peers, however long that takes, then leave the network and end.
    Leave,
    CancelLeave,
    /// Restart the process with this plan. Later updates carry this generation.
    Restart(Box<PeerProcess>, u32),
}

#[derive(Debug)]
pub(super) enum PeerUpdate {
    Started {
        pid: u32,
    },
    StatusChanged(PeerStatus),
    /// The process ended or could not be started, and will be started again.
    Exited {
        /// A sentence fragment, such as "was killed by signal 9".
        how: String,
        restart_in: Duration,
        /// The number of consecutive failures, if it should be reported to the user.
        crash_loop: Option<u32>,
        /// Another program held one of its ports. Only the task can tell: when this is read, the next process
        /// may hold them.
        has_lost_port: bool,
    },
    /// The handover is slow.
    HandingOver(DrainResponse),
    /// Process and task have ended as commanded.
    Stopped {
        /// The process did not exit in time and was killed.
        killed: bool,
        has_handed_over: bool,
    },
}

#[derive(Debug)]
pub(super) struct PeerMessage {
    pub(super) peer: String,
    /// Generation of the last restart command that the task has executed; 0 before the first.
    pub(super) generation: u32,
    pub(super) update: PeerUpdate,
}

/// What all peers' tasks share.
#[derive(Debug, Clone)]
pub(super) struct PeerContext {
    pub(super) binary: PathBuf,
    pub(super) updates: mpsc::Sender<PeerMessage>,
    pub(super) network: watch::Receiver<NetworkTarget>,
    /// True once peers that are stopping shall be killed without delay.
    pub(super) kill: watch::Receiver<bool>,
}

/// The network-wide settings from the manifest.
#[derive(Debug, Clone, Default)]
pub(super) struct NetworkTarget {
    /// The planned number of peers, which decides how many links a peer needs.
    pub(super) peers: usize,
    pub(super) shutdown_deadline: Duration,
    /// SPIFFE URIs of the leaving peers. Transactions that only they hold must be handed over.
    pub(super) leaving: Arc<[String]>,
}

/// Starts the task. Dropping the sender stops the peer.
pub(super) fn start(process: PeerProcess, context: PeerContext) -> mpsc::Sender<PeerCommand> {
    let (commands, receiver) = mpsc::channel(COMMANDS_MAX);
    let generation = 0;
    let is_leaving = false;
    let restarts = Restarts::default();
    let task = Peer { generation, is_leaving, process, context, commands: receiver, restarts };
    tokio::spawn(task.run());
    commands
}

struct Peer {
    generation: u32,
    /// It hands over and then leaves the network.
    is_leaving: bool,
    process: PeerProcess,
    context: PeerContext,
    commands: mpsc::Receiver<PeerCommand>,
    restarts: Restarts,
}

/// Why a task stops watching its running process.
enum Interruption {
    Exited(std::io::Result<ExitStatus>),
    HandedOver,
    Command(PeerCommand),
}

impl Peer {
    async fn run(mut self) {
        let (killed, has_handed_over) = self.run_until_stopped().await;
        self.report(PeerUpdate::Stopped { killed, has_handed_over }).await;
    }

    /// Returns whether the process had to be killed, and whether the peer has handed over.
    async fn run_until_stopped(&mut self) -> (bool, bool) {
        loop {
            if self.is_leaving && !PeerFolder(&self.process.directory).has_data() {
                return (false, true);
            }
            let command = match spawn(&self.context.binary, &self.process) {
                Ok(mut running) => {
                    self.report(PeerUpdate::Started { pid: running.pid }).await;
                    match self.watch_process(&mut running).await {
                        Interruption::Exited(status) => {
                            self.wait_for_restart(exit_reason(status), running.since.elapsed()).await
                        }
                        Interruption::HandedOver => return (self.leave_network(&mut running).await, true),
                        Interruption::Command(mut command) => {
                            let killed = self.stop(&mut running).await;
                            // The last command received meanwhile applies, but a stop is final.
                            while let (PeerCommand::Restart(..), Ok(next)) =
                                (&command, self.commands.try_recv())
                            {
                                command = next;
                            }
                            if matches!(command, PeerCommand::Stop) {
                                return (killed, false);
                            }
                            Some(command)
                        }
                    }
                }
                Err(error) => {
                    self.wait_for_restart(format!("could not be started: {error}"), Duration::ZERO).await
                }
            };
            match command {
                Some(PeerCommand::Stop) => return (false, false),
                Some(PeerCommand::Leave) => self.is_leaving = true,
                Some(PeerCommand::CancelLeave) => self.is_leaving = false,
                Some(PeerCommand::Restart(process, generation)) => {
                    self.process = *process;
                    self.generation = generation;
                    self.restarts = Restarts::default();
                }
                None => {}
            }
        }
    }

    /// Reports a failure and waits for the next start, or for a command.
    async fn wait_for_restart(&mut self, how: String, uptime: Duration) -> Option<PeerCommand> {
        let restart_in = self.restarts.delay_after(uptime);
        let crash_loop = self.restarts.crash_loop();
        let has_lost_port = self.process.ports.all().into_iter().any(is_taken);
        self.report(PeerUpdate::Exited { how, restart_in, crash_loop, has_lost_port }).await;
        tokio::select! {
            () = tokio::time::sleep(restart_in) => None,
            command = self.commands.recv() => Some(command.unwrap_or(PeerCommand::Stop)),
        }
    }

    /// Polls a running process until it ends, has handed over, or a command concerns it.
    async fn watch_process(&mut self, running: &mut ChildProcess) -> Interruption {
        let api = self.process.ports.api;
        let path = PeerFolder(&self.process.directory).log();
        let mut last: Option<PeerStatus> = None;
        loop {
            if self.is_leaving
                && let Some(next) = self.hand_over(running).await
            {
                return next;
            }
            let peers = self.context.network.borrow().peers;
            let interval = poll_interval(last.as_ref(), peers);
            let poll = async {
                tokio::time::sleep(interval).await;
                status::read_status(api).await
            };
            tokio::select! {
                status = running.child.wait() => return Interruption::Exited(status),
                command = self.commands.recv() => match command {
                    Some(PeerCommand::Leave) => self.is_leaving = true,
                    Some(PeerCommand::CancelLeave) => {}
                    command => return Interruption::Command(command.unwrap_or(PeerCommand::Stop)),
                },
                // The interval depends on the network's size.
                _ = self.context.network.changed() => {}
                status = poll => {
                    if let Err(error) = log::rotate(&path) {
                        tracing::warn!(peer = self.process.name, %error, "the log could not be rotated");
                    }
                    let status = status.unwrap_or_default();
                    if last.as_ref() != Some(&status) {
                        last = Some(status.clone());
                        self.report(PeerUpdate::StatusChanged(status)).await;
                    }
                }
            }
        }
    }

    /// Makes the peer hand over until the remaining peers hold everything. None if the command to leave was
    /// cancelled.
    async fn hand_over(&mut self, running: &mut ChildProcess) -> Option<Interruption> {
        let api = self.process.ports.api;
        let began = Instant::now();
        let mut last_reason: Option<String> = None;
        loop {
            let leaving = Arc::clone(&self.context.network.borrow().leaving);
            let poll = async {
                let handover = status::hand_over(api, leaving.to_vec()).await;
                if handover.as_ref().is_none_or(|it| !it.drained) {
                    tokio::time::sleep(HANDOVER_INTERVAL).await;
                }
                handover
            };
            let handover = tokio::select! {
                status = running.child.wait() => return Some(Interruption::Exited(status)),
                command = self.commands.recv() => match command {
                    Some(PeerCommand::Leave) => continue,
                    Some(PeerCommand::CancelLeave) => {
                        self.is_leaving = false;
                        // If the peer does not confirm, restart it, which also ends the drain.
                        if !status::resume(api).await {
                            running.signal(Signal::TERM);
                        }
                        return None;
                    }
                    command => return Some(Interruption::Command(command.unwrap_or(PeerCommand::Stop))),
                },
                handover = poll => handover,
            };
            let handover = handover.unwrap_or_else(|| DrainResponse {
                drained: false,
                remaining: 0,
                reason: "the peer does not answer".to_owned(),
            });
            if handover.drained {
                // Finish only if the set of leaving peers is unchanged: a peer that received the data may now
                // be leaving too.
                if *self.context.network.borrow().leaving == *leaving {
                    return Some(Interruption::HandedOver);
                }
            } else if began.elapsed() >= HANDOVER_REPORT_DELAY
                && last_reason.as_ref() != Some(&handover.reason)
            {
                last_reason = Some(handover.reason.clone());
                self.report(PeerUpdate::HandingOver(handover)).await;
            }
        }
    }

    /// Makes the peer leave the network for good and end. True if it had to be killed.
    async fn leave_network(&mut self, running: &mut ChildProcess) -> bool {
        if status::leave(self.process.ports.api).await && self.wait_for_exit(running).await {
            return false;
        }
        self.stop(running).await
    }

    /// Ends the process and reaps it. True if it had to be killed.
    async fn stop(&mut self, running: &mut ChildProcess) -> bool {
        running.signal(Signal::TERM);
        if self.wait_for_exit(running).await {
            return false;
        }
        // It fails if the process has just ended.
        let _ = running.child.start_kill();
        let status = running.child.wait().await;
        status.is_ok_and(|status| status.signal() == Some(Signal::KILL.as_raw()))
    }

    /// Waits for the end of the process. False at the deadline, or when peers are to be killed.
    async fn wait_for_exit(&mut self, running: &mut ChildProcess) -> bool {
        let deadline = self.context.network.borrow().shutdown_deadline + STOP_MARGIN;
        tokio::select! {
            _ = running.child.wait() => true,
            () = tokio::time::sleep(deadline) => false,
            Ok(_) = self.context.kill.wait_for(|kill| *kill) => false,
        }
    }

    async fn report(&self, update: PeerUpdate) {
        let message = PeerMessage { peer: self.process.name.clone(), generation: self.generation, update };
        // It fails only when the supervisor has ended.
        let _ = self.context.updates.send(message).await;
    }
}

fn poll_interval(last: Option<&PeerStatus>, peers: usize) -> Duration {
    let shared = INTERVAL_PER_PEER * u32::try_from(peers).unwrap_or(u32::MAX);
    match last {
        Some(status) if status.is_linked(peers) => shared.max(LINKED_INTERVAL),
        Some(status) if !status.state.is_empty() => shared.max(JOINING_INTERVAL),
        _ => JOINING_INTERVAL,
    }
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use sorcha_config::ConfigFile;
    use sorcha_operator_plan::processes::Ports;

    use super::*;

    /// The first update of a peer that cannot be started.
    async fn first_update(api: u16) -> PeerUpdate {
        let folder = tempfile::tempdir().expect("a temporary directory");
        let process = PeerProcess {
            name: "trial-peers-0".to_owned(),
            pool: "peers".to_owned(),
            ordinal: 0,
            uri: String::new(),
            directory: folder.path().to_owned(),
            ports: Ports { peer: 0, api, admin: 0 },
            config: ConfigFile::default(),
            bootstrap: Vec::new(),

            partners: String::new(),
        };
        let (updates, mut messages) = mpsc::channel(1);
        let (_, network) = watch::channel(NetworkTarget::default());
        let (_, kill) = watch::channel(false);
        // A file in place of the state directory ends the start early.
        std::fs::write(PeerFolder(&process.directory).state(), "").expect("written");
        let _commands = start(process, PeerContext { binary: PathBuf::new(), updates, network, kill });
        messages.recv().await.expect("a message").update
    }

    #[tokio::test]
    async fn an_exit_says_whether_a_port_was_taken_before_the_next_start() {
        // Port 0 can always be bound.
        assert!(matches!(first_update(0).await, PeerUpdate::Exited { has_lost_port: false, .. }));
        let listener = TcpListener::bind("127.0.0.1:0").expect("bound");
        let held = listener.local_addr().expect("an address").port();
        assert!(matches!(first_update(held).await, PeerUpdate::Exited { has_lost_port: true, .. }));
    }
}
