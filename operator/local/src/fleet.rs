//! All peers of a network on this machine: compares the plan with what runs, and tells each peer's task to
//! start, restart or stop its process.
//!
//! The supervisor passes the updates of these tasks in; no method waits. A peer that is scaled down first
//! hands its transactions over to the remaining peers.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use sorcha_operator_plan::processes::{PeerProcess, ProcessPlan};
use sorcha_proto::v1::DrainResponse;
use tokio::sync::{mpsc, watch};

use super::endpoints::{Endpoint, Endpoints};
use super::event::{Event, UnlinkedPeer};
use super::log;
use super::peer::{self, NetworkTarget, PeerCommand, PeerContext, PeerMessage, PeerUpdate};
use super::state::PeerFolder;
use super::status::PeerStatus;

/// Log lines shown of a failing peer. A guess: the cause is usually in the last few.
const LOG_LINES: usize = 10;

/// Maximum number of peers that start at the same time; more would compete for the CPU and time out. A guess:
/// a peer needs 100 ms of CPU time until it answers.
const STARTING_MAX: usize = 16;

pub(super) struct Fleet {
    context: PeerContext,
    network: watch::Sender<NetworkTarget>,
    /// In the plan's order.
    planned: Vec<PeerProcess>,
    /// Scaled down, and running until they have handed over.
    leaving: Vec<PeerProcess>,
    members: BTreeMap<String, Member>,
    transition: Option<Transition>,
    /// The last reported number of running, linked and planned peers.
    progress: (usize, usize, usize),
}

/// A peer that has a task.
struct Member {
    process: PeerProcess,
    commands: mpsc::Sender<PeerCommand>,
    pid: Option<u32>,
    status: PeerStatus,
    /// Counts restart commands. Updates of an older generation come from a process that is being replaced.
    generation: u32,
    /// When it exited unexpectedly; `None` once it is linked again.
    ended: Option<Instant>,
    removal: Option<Removal>,
    /// The progress of a slow handover.
    handover: Option<DrainResponse>,
}

/// How a peer that is no longer planned is removed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Removal {
    /// After it has handed over; a new plan can cancel this.
    HandingOver,
    /// At once; its data stays on the disk.
    Stopping,
}

/// A start or a change that lasts until all peers are linked.
struct Transition {
    first: bool,
    since: Instant,
    last_start: Instant,
    overdue: bool,
}

/// What a new plan changes.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Difference {
    pub(super) added: Vec<String>,
    pub(super) removed: Vec<String>,
    pub(super) restarted: Vec<String>,
}

impl Fleet {
    /// `network` must be the sender of the channel whose receiver is `context.network`.
    pub(super) fn new(context: PeerContext, network: watch::Sender<NetworkTarget>) -> Self {
        Self {
            context,
            network,
            planned: Vec::new(),
            leaving: Vec::new(),
            members: BTreeMap::new(),
            transition: None,
            progress: (0, 0, 0),
        }
    }

    /// Replaces the plan and returns what it changes. [`Self::reconcile`] then carries it out.
    pub(super) fn set_plan(&mut self, plan: ProcessPlan, shutdown_deadline: Duration) -> Difference {
        let ProcessPlan { peers: planned, leaving, .. } = plan;
        let mut difference = Difference::default();
        for process in &planned {
            match self.members.get(&process.name) {
                Some(member) if member.is_outdated(process, planned.len()) => {
                    difference.restarted.push(process.name.clone());
                }
                Some(member) if member.removal.is_none() => {}
                _ => difference.added.push(process.name.clone()),
            }
        }
        let names: BTreeSet<&str> = planned.iter().map(|process| process.name.as_str()).collect();
        let gone = self.planned.iter().filter(|process| !names.contains(process.name.as_str()));
        difference.removed = gone.map(|process| process.name.clone()).collect();
        if difference != Difference::default() {
            let first = self.members.is_empty() || self.transition.as_ref().is_some_and(|it| it.first);
            let now = Instant::now();
            self.transition = Some(Transition { first, since: now, last_start: now, overdue: false });
        }
        let removed = self.members.values().map(|member| &member.process).chain(&leaving);
        let removed = removed.filter(|process| !names.contains(process.name.as_str()));
        let uris: BTreeSet<String> = removed.map(|process| process.uri.clone()).collect();
        let peers = planned.len();
        self.network.send_replace(NetworkTarget {
            peers,
            shutdown_deadline,
            leaving: uris.into_iter().collect(),
        });
        self.planned = planned;
        self.leaving = leaving;
        difference
    }

    /// Replaces the plan by one that only gives new ports to a peer that is down. This starts no new
    /// transition.
    pub(super) fn reassign_ports(&mut self, plan: ProcessPlan, shutdown_deadline: Duration) {
        let transition = self.transition.take();
        self.set_plan(plan, shutdown_deadline);
        self.transition = transition;
    }

    /// Starts, restarts and removes peers as far as the plan allows now. True if it did anything.
    pub(super) fn reconcile(&mut self) -> bool {
        let mut has_acted = false;
        let planned: BTreeSet<&str> = self.planned.iter().map(|process| process.name.as_str()).collect();
        // Without remaining peers nothing can be handed over: the data stays on the disk.
        let removal = if planned.is_empty() { Removal::Stopping } else { Removal::HandingOver };
        if !planned.is_empty() {
            for process in &self.leaving {
                if !self.members.contains_key(&process.name) {
                    self.members.insert(process.name.clone(), Member::start(process, &self.context));
                    has_acted = true;
                }
            }
        }
        for (name, member) in &mut self.members {
            let removal = match (planned.contains(name.as_str()), member.removal) {
                (false, None) => Some(removal),
                (false, Some(Removal::HandingOver)) if planned.is_empty() => Some(removal),
                (true, Some(Removal::HandingOver)) => None,
                _ => continue,
            };
            member.handover = None;
            member.removal = removal;
            member.send(match removal {
                Some(Removal::HandingOver) => PeerCommand::Leave,
                Some(Removal::Stopping) => PeerCommand::Stop,
                None => PeerCommand::CancelLeave,
            });
            has_acted = true;
        }
        let mut may_restart = self.is_linked();
        let mut starting = self.members.values().filter(|member| member.is_starting()).count();
        for process in &self.planned {
            match self.members.get_mut(&process.name) {
                None if starting >= STARTING_MAX => {}
                None => {
                    self.members.insert(process.name.clone(), Member::start(process, &self.context));
                    starting += 1;
                    has_acted = true;
                    // The join deadline counts from the start of the last peer.
                    if let Some(transition) = &mut self.transition {
                        transition.last_start = Instant::now();
                    }
                }
                // It is being stopped, and starts again after that.
                Some(member) if member.removal.is_some() => {}
                Some(member) if member.is_outdated(process, self.planned.len()) => {
                    // One at a time, while all peers are linked. A peer without its links restarts at once.
                    if may_restart || !member.is_linked(self.planned.len()) {
                        may_restart = false;
                        member.process = process.clone();
                        member.pid = None;
                        member.status = PeerStatus::default();
                        member.generation += 1;
                        member.send(PeerCommand::Restart(Box::new(process.clone()), member.generation));
                        has_acted = true;
                    }
                }
                Some(member) => member.process.clone_from(process),
            }
        }
        has_acted
    }

    /// Applies a task's update and returns the events for the user.
    pub(super) fn handle_message(&mut self, message: PeerMessage, stopping: bool) -> Vec<Event> {
        let size = self.planned.len();
        let PeerMessage { peer, generation, update } = message;
        let Some(member) = self.members.get_mut(&peer) else { return Vec::new() };
        let current = generation == member.generation;
        let mut events = Vec::new();
        match update {
            PeerUpdate::Started { pid } => {
                if current {
                    member.pid = Some(pid);
                    member.status = PeerStatus::default();
                }
                events.push(Event::Started { peer, pid });
            }
            PeerUpdate::StatusChanged(status) => {
                if let (true, Some(pid)) = (current, member.pid) {
                    member.status = status;
                    if member.is_linked(size)
                        && let Some(ended) = member.ended.take()
                    {
                        events.push(Event::Returned { peer, pid, ms: ended.elapsed().as_millis() as u64 });
                    }
                }
            }
            PeerUpdate::Exited { how, restart_in, crash_loop, .. } => {
                if current {
                    member.pid = None;
                    member.status = PeerStatus::default();
                    member.ended.get_or_insert_with(Instant::now);
                }
                let restart_in_ms = restart_in.as_millis() as u64;
                events.push(Event::Exited { peer: peer.clone(), how, restart_in_ms });
                if let Some(failures) = crash_loop {
                    let log = PeerFolder(&member.process.directory).log();
                    let lines = log::last_lines(&log, LOG_LINES);
                    events.push(Event::CrashLoop { peer, failures, log, lines });
                }
            }
            PeerUpdate::HandingOver(handover) => {
                let DrainResponse { remaining, reason, .. } = handover.clone();
                member.handover = Some(handover);
                events.push(Event::HandingOver { peer, remaining, reason });
            }
            PeerUpdate::Stopped { killed, has_handed_over } => {
                let directory = member.process.directory.clone();
                self.members.remove(&peer);
                if has_handed_over {
                    self.leaving.retain(|process| process.name != peer);
                    if let Err(error) = PeerFolder(&directory).set_leaving(false) {
                        events.push(Event::Warning { message: error.to_string() });
                    }
                }
                if !stopping {
                    events.push(Event::Removed { peer, directory, killed, alone: 0 });
                }
            }
        }
        events
    }

    /// The progress event, if a number has changed, and whether the transition is complete.
    pub(super) fn check_progress(&mut self) -> (Option<Event>, Option<Completion>) {
        let Some(transition) = &self.transition else { return (None, None) };
        let Transition { first, since, .. } = *transition;
        let size = self.planned.len();
        let present = || self.planned.iter().filter_map(|process| self.members.get(&process.name));
        let running = present().filter(|member| !member.status.state.is_empty()).count();
        let linked = present().filter(|member| member.is_linked(size)).count();
        let now = (running, linked, size);
        let event = (self.progress != now).then_some(Event::Progress { running, linked, of: size });
        self.progress = now;
        // A first start is complete while peers of an earlier run still hand over; a change waits for them.
        let is_done = self.is_linked() && (first || self.members.len() == self.planned.len());
        if !is_done || self.needs_any_restart() {
            return (event, None);
        }
        self.transition = None;
        (event, Some(Completion { is_first: first, seconds: since.elapsed().as_secs_f64() }))
    }

    /// The time at which the current transition becomes overdue; `None` without a transition, or once it was
    /// reported as overdue.
    pub(super) fn deadline(&self, after: Duration) -> Option<Instant> {
        self.transition.as_ref().filter(|it| !it.overdue).map(|it| it.last_start + after)
    }

    /// Marks the transition as overdue. Returns the peers that are not linked, and whether this is the first
    /// start.
    pub(super) fn mark_overdue(&mut self) -> (Event, bool) {
        let size = self.planned.len();
        let unlinked = |process: &PeerProcess, how: String| {
            let log = PeerFolder(&process.directory).log();
            let lines = log::last_lines(&log, LOG_LINES);
            UnlinkedPeer { peer: process.name.clone(), how, log, lines }
        };
        let mut peers = Vec::new();
        for process in &self.planned {
            let how = match self.members.get(&process.name) {
                Some(member) if member.is_linked(size) => continue,
                Some(member) if !member.status.state.is_empty() => {
                    format!("is linked to {} of {}", member.status.peers_linked, size.saturating_sub(1))
                }
                Some(member) if member.pid.is_some() => {
                    format!("does not answer on port {}", process.ports.api)
                }
                _ => "does not run".to_owned(),
            };
            peers.push(unlinked(process, how));
        }
        for member in self.members.values().filter(|member| member.removal.is_some()) {
            let handover = member.handover.as_ref().map_or(String::new(), handover_suffix);
            peers.push(unlinked(&member.process, format!("has not left yet{handover}")));
        }
        let (first, since) = match &mut self.transition {
            Some(transition) => {
                transition.overdue = true;
                (transition.first, transition.since)
            }
            None => (false, Instant::now()),
        };
        (Event::NotLinked { seconds: since.elapsed().as_secs_f64(), peers }, first)
    }

    /// Stops every peer, and returns those that had not finished their handover. [`Self::is_empty`] is true
    /// once all have stopped.
    pub(super) fn stop_all(&mut self) -> Vec<String> {
        self.transition = None;
        self.planned.clear();
        let mut unfinished = Vec::new();
        for (name, member) in &mut self.members {
            if member.removal == Some(Removal::HandingOver) {
                unfinished.push(name.clone());
            }
            member.removal = Some(Removal::Stopping);
            member.send(PeerCommand::Stop);
        }
        unfinished
    }

    pub(super) fn planned(&self) -> &[PeerProcess] {
        &self.planned
    }

    /// The planned processes and those that still hand over: each needs a valid certificate.
    pub(super) fn processes_with_certificates(&self) -> impl Iterator<Item = &PeerProcess> {
        let removed = self.members.values().filter(|member| member.removal.is_some());
        self.planned.iter().chain(removed.map(|member| &member.process))
    }

    /// The removed peers whose handover makes no progress, each with the reason.
    pub(super) fn stuck_handovers(&self) -> Vec<(&str, &str)> {
        let slow = self
            .members
            .iter()
            .filter_map(|(name, member)| Some((name.as_str(), member.handover.as_ref()?.reason.as_str())));
        slow.filter(|(_, reason)| !reason.is_empty()).collect()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// The network's own ports, except those of one peer that is down. Any other peer may have just started
    /// and hold its ports.
    pub(super) fn ports_except(&self, down: Option<&str>) -> BTreeSet<u16> {
        let others = self.members.iter().filter(|(name, _)| Some(name.as_str()) != down);
        others.flat_map(|(_, member)| member.process.ports.all()).collect()
    }

    /// Whether the message reports that a peer's current process has ended, and another program held one of
    /// its ports.
    pub(super) fn reports_lost_port(&self, message: &PeerMessage) -> bool {
        let current = self.members.get(&message.peer).is_some_and(|it| it.generation == message.generation);
        current && matches!(message.update, PeerUpdate::Exited { has_lost_port: true, .. })
    }

    pub(super) fn ports_of(&self, name: &str) -> Vec<u16> {
        let process = self.planned.iter().find(|process| process.name == name);
        process.map_or_default(|process| process.ports.all().to_vec())
    }

    /// The planned peers, in the plan's order.
    pub(super) fn planned_endpoints(&self) -> Vec<Endpoint> {
        let pid = |name: &str| self.members.get(name).and_then(|member| member.pid);
        self.planned.iter().map(|process| Endpoint::of(process, pid(&process.name))).collect()
    }

    pub(super) fn endpoints(&self, network: &str) -> Endpoints {
        let mut peers = self.planned_endpoints();
        let leaving = self.members.values().filter(|member| member.removal == Some(Removal::HandingOver));
        peers.extend(leaving.map(|it| Endpoint { leaving: true, ..Endpoint::of(&it.process, it.pid) }));
        Endpoints { network: network.to_owned(), peers, problems: Vec::new() }
    }

    fn is_linked(&self) -> bool {
        let is_linked = |member: &Member| member.removal.is_none() && member.is_linked(self.planned.len());
        self.planned.iter().all(|process| self.members.get(&process.name).is_some_and(is_linked))
    }

    fn needs_any_restart(&self) -> bool {
        self.planned.iter().any(|process| {
            self.members.get(&process.name).is_some_and(|it| it.is_outdated(process, self.planned.len()))
        })
    }
}

/// A transition is complete.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Completion {
    pub(super) is_first: bool,
    pub(super) seconds: f64,
}

impl Member {
    fn start(process: &PeerProcess, context: &PeerContext) -> Self {
        Self {
            process: process.clone(),
            commands: peer::start(process.clone(), context.clone()),
            pid: None,
            status: PeerStatus::default(),
            generation: 0,
            ended: None,
            removal: None,
            handover: None,
        }
    }

    /// Whether the peer has not answered yet. A peer that waits for a restart does not count, so that it
    /// delays no other start.
    fn is_starting(&self) -> bool {
        self.status.state.is_empty() && self.ended.is_none() && self.removal.is_none()
    }

    fn is_linked(&self, peers: usize) -> bool {
        self.pid.is_some() && !self.status.state.is_empty() && self.status.is_linked(peers)
    }

    /// Whether the process has to restart to follow its plan. New addresses of the network's own peers need
    /// no restart: a running peer discovers them itself. Those that no longer exist need one if the peer is
    /// not linked yet.
    fn is_outdated(&self, planned: &PeerProcess, peers: usize) -> bool {
        let addresses = |process: &PeerProcess| process.config.texts("bootstrap.addresses");
        let config = self.process.config.clone().with("bootstrap.addresses", addresses(planned));
        let PeerProcess { uri, ports, bootstrap, .. } = &self.process;
        if config != planned.config
            || (uri, ports, bootstrap) != (&planned.uri, &planned.ports, &planned.bootstrap)
        {
            return true;
        }
        let now = addresses(planned);
        !self.is_linked(peers) && addresses(&self.process).iter().any(|address| !now.contains(address))
    }

    /// Sends a command. If the queue is full or the task has ended, this drops the sender, which stops the
    /// task. A later [`Fleet::reconcile`] then starts the peer again, so a restart is not lost.
    fn send(&mut self, command: PeerCommand) {
        if self.commands.try_send(command).is_err() {
            self.commands = mpsc::channel(1).0;
        }
    }
}

/// Continues the sentence "has not left yet".
fn handover_suffix(handover: &DrainResponse) -> String {
    let DrainResponse { remaining, reason, .. } = handover;
    let reason = if reason.is_empty() { String::new() } else { format!(": {reason}") };
    format!(" and hands over {remaining} transactions{reason}")
}
