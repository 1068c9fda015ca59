//! Supervises a network on this machine: starts the peers, then handles their updates, changes of the
//! manifest, signals and deadlines until all processes have ended.
//!
//! This is the main loop of `sorcha-operator local`. Each valid manifest becomes a plan (names, ports and
//! configuration of the processes), which `Fleet` carries out. The supervisor also serves the dashboard and
//! enrolment.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Instant;

use jiff::Timestamp;
use sorcha_cli::Failure;
use sorcha_file_watch::FileWatcher;
use sorcha_operator_plan::check::check_processes;
use sorcha_operator_plan::names::PORT_DASHBOARD;
use sorcha_operator_plan::problems::CommandStyle;
use sorcha_operator_plan::processes::{Notice, PeerProcess, ProcessPlan, declares_registers};
use sorcha_operator_plan::registers::{PeerStage, PoolPeer};
use sorcha_operator_services::{dashboard, enrolment};
use tokio::net::TcpListener;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;

use super::event::Event;
use super::fleet::{Completion, Difference, Fleet};
use super::load::LocalManifest;
use super::observe::{is_taken, observe};
use super::options::Options;
use super::peer::{NetworkTarget, PeerContext, PeerMessage, PeerUpdate};
use super::port_reservation::PortReservations;
use super::report::Reporter;
use super::state::{self, PeerFolder, StateDirectory};
use super::watch::watch_manifest;
use super::{binary, endpoints, files, leftover, lock};
use crate::dashboard::{LocalNetwork, RunningNetwork, local_member};
use crate::enrolment::LocalIdentitySource;
use crate::monitor::{Monitor, Observation};
use crate::poll::{PeerReports, poll_peers};
use crate::registers::{RegistersTarget, keep_declared};
use crate::renewal::RenewalTimer;
use crate::signals::Signals;

/// Capacity of the queue of peer updates. When it is full, the peers' tasks wait.
const UPDATES_MAX: usize = 256;

/// Ports of 127.0.0.1 for the enrolment server. The first free one is used. They lie between the ports of
/// peers.
const ENROLMENT_PORTS: [u16; 4] = [7460, 7480, 7500, 7520];

const DASHBOARD_PORTS: [u16; 4] = [PORT_DASHBOARD, 7482, 7502, 7522];

/// Runs the network until a signal. Every process that it starts has ended when it returns.
pub async fn run(options: Options) -> Result<(), Failure> {
    let signals = Signals::new()?;
    let text = super::watch::read(&options.manifest).map_err(|error| unreadable(&options.manifest, error))?;
    let manifest = LocalManifest::parse(&text).map_err(|why| invalid(&options.manifest, &why))?;
    let own_program = std::env::current_exe().ok();
    let search_path = std::env::var_os("PATH");
    let binary =
        binary::find_peer(options.peer_binary.as_deref(), own_program.as_deref(), search_path.as_deref())?;
    let base = state::find_base(options.state_directory.as_deref())?;
    let state = StateDirectory::open(&base, manifest.name())?;
    let path = std::path::absolute(&options.manifest).unwrap_or_else(|_| options.manifest.clone());
    let _lock = lock::acquire(&state.lock(), manifest.name(), &path)?;
    let manifest_watcher = watch_manifest(path, text);

    let (updates_sender, updates) = mpsc::channel(UPDATES_MAX);
    let (network_sender, network) = watch::channel(NetworkTarget::default());
    let (kill_sender, kill) = watch::channel(false);
    let (registers, registers_target) = watch::channel(None);
    let (events_sender, events) = mpsc::channel(UPDATES_MAX);
    let context = PeerContext { binary: binary.clone(), updates: updates_sender, network, kill };
    let program = std::path::absolute(&binary).unwrap_or_else(|_| binary.clone());
    let commands = CommandStyle::Local {
        program: program.display().to_string(),
        directory: state.root().display().to_string(),
    };
    let dashboard_source = LocalNetwork::default();
    let mut supervisor = Supervisor {
        reporter: Reporter::new(options.format),
        enrolment: LocalIdentitySource::new(state.root()),
        monitor: Monitor::new(state.clone(), dashboard_source.clone(), commands.clone()),
        commands,
        dashboard_source,
        dashboard_address: None,
        fleet: Fleet::new(context, network_sender),
        reservations: PortReservations::default(),
        notices: Vec::new(),
        rejection: None,
        registers,
        manifest,
        options,
        binary,
        state,
    };
    supervisor.clear_leftovers().await?;
    // An error only means that a crypto provider is installed already; that provider is `ring` too.
    let _ = sorcha_tls::crypto_provider().install_default();
    let mut servers = JoinSet::new();
    supervisor.serve_dashboard(&mut servers).await;
    supervisor.start()?;
    supervisor.serve_enrolment(&mut servers).await;
    let (rounds_sender, rounds) = mpsc::channel(1);
    servers.spawn(poll_peers(supervisor.dashboard_source.clone(), rounds_sender));
    servers.spawn(keep_declared(registers_target, supervisor.dashboard_source.clone(), events_sender));
    // Dropping `servers` ends them.
    Box::pin(supervisor.supervise(updates, events, rounds, manifest_watcher, signals, kill_sender)).await
}

fn unreadable(manifest: &Path, why: impl std::fmt::Display) -> Failure {
    Failure::Usage(format!("the manifest {} cannot be read: {why}", manifest.display()))
}

fn invalid(manifest: &Path, why: &str) -> Failure {
    Failure::Usage(format!("the manifest {} is not valid: {why}", manifest.display()))
}

/// Listens on the first free port of 127.0.0.1.
async fn listen(ports: [u16; 4]) -> Option<(TcpListener, SocketAddr)> {
    for port in ports {
        if let Ok(listener) = TcpListener::bind(("127.0.0.1", port)).await {
            let address = listener.local_addr().ok()?;
            return Some((listener, address));
        }
    }
    None
}

struct Supervisor {
    options: Options,
    /// The last valid manifest.
    manifest: LocalManifest,
    binary: PathBuf,
    state: StateDirectory,
    reporter: Reporter,
    enrolment: LocalIdentitySource,
    monitor: Monitor,
    commands: CommandStyle,
    dashboard_source: LocalNetwork,
    dashboard_address: Option<SocketAddr>,
    fleet: Fleet,
    reservations: PortReservations,
    notices: Vec<Notice>,
    /// Why the manifest's file is not valid now, or cannot be read.
    rejection: Option<String>,
    /// What the task that declares private registers works towards.
    registers: watch::Sender<RegistersTarget>,
}

impl Supervisor {
    fn warn(&mut self, message: String) {
        self.reporter.report(&Event::Warning { message });
    }

    async fn clear_leftovers(&mut self) -> Result<(), Failure> {
        let leftovers = leftover::find_processes(self.state.root());
        leftover::stop_processes(&leftovers).await?;
        for it in leftovers {
            self.reporter.report(&Event::LeftoverStopped { peer: it.peer(), pid: it.pid });
        }
        Ok(())
    }

    async fn serve_dashboard(&mut self, servers: &mut JoinSet<()>) {
        let Some((listener, address)) = listen(DASHBOARD_PORTS).await else {
            return self.warn(format!(
                "there is no dashboard: the ports {DASHBOARD_PORTS:?} of 127.0.0.1 are in use"
            ));
        };
        self.dashboard_address = Some(address);
        servers.spawn(dashboard::serve(listener, self.dashboard_source.clone()));
    }

    async fn serve_enrolment(&mut self, servers: &mut JoinSet<()>) {
        self.enrolment.update(self.manifest.network.clone());
        let Some((listener, address)) = listen(ENROLMENT_PORTS).await else {
            return self.warn(format!(
                "other peers cannot join: the ports {ENROLMENT_PORTS:?} of 127.0.0.1 are in use"
            ));
        };
        if let Err(error) = self.enrolment.write_address(self.manifest.name(), &address.to_string()) {
            return self.warn(format!("other peers cannot join: {error}"));
        }
        servers.spawn(enrolment::serve(listener, self.enrolment.clone()));
    }

    /// The first start. Every error is fatal, because nothing runs yet.
    fn start(&mut self) -> Result<(), Failure> {
        let manifest = self.manifest.clone();
        let plan = self.plan(&manifest, None)?;
        self.reporter.report(&Event::Planned {
            network: self.manifest.name().to_owned(),
            peers: plan.peers.len(),
            directory: self.state.root().to_owned(),
            binary: self.binary.clone(),
        });
        self.prepare(&manifest, &plan)?;
        self.fleet.set_plan(plan, self.manifest.shutdown_deadline());
        self.fleet.reconcile();
        self.write_endpoints();
        if self.fleet.planned().is_empty() {
            // No peer sends an update that would lead to this event.
            self.report_ready(0.0);
        }
        Ok(())
    }

    /// Observes the machine, plans, checks the plan, and reserves its ports. `down`: a peer whose ports other
    /// programs may have taken.
    fn plan(&mut self, manifest: &LocalManifest, down: Option<&str>) -> Result<ProcessPlan, Failure> {
        loop {
            let own = self.fleet.ports_except(down);
            let observed = observe(&self.state, manifest.network.peers() as usize, &own, &self.reservations);
            let plan = manifest.plan(&observed).map_err(|why| invalid(&self.options.manifest, &why))?;
            if let Some(contradiction) = check_processes(&plan, &manifest.network, &observed).first() {
                return Err(Failure::Failed(format!(
                    "the plan made from the manifest contradicts itself, which is a bug in sorcha-operator: {contradiction}"
                )));
            }
            let processes = plan.peers.iter().chain(&plan.leaving);
            let ports = processes.flat_map(|process| process.ports.all()).chain(own).collect();
            // Another network may have reserved one of the ports meanwhile. If so, plan again to avoid it.
            if self.reservations.replace(&ports) {
                return Ok(plan);
            }
        }
    }

    /// Writes files and certificates, and reports new notices.
    fn prepare(&mut self, manifest: &LocalManifest, plan: &ProcessPlan) -> Result<(), Failure> {
        for notice in &plan.notices {
            if !self.notices.contains(notice) {
                let Notice { field, message } = notice.clone();
                self.reporter.report(&Event::Notice { field, message });
            }
        }
        self.notices.clone_from(&plan.notices);

        for peer in &plan.peers {
            PeerFolder(&peer.directory).set_leaving(false)?;
        }
        for event in files::write_plan(&self.state, &manifest.network, plan, Timestamp::now())? {
            self.reporter.report(&event);
        }
        Ok(())
    }

    fn parse_changed_manifest(&self, text: Result<String, String>) -> Result<LocalManifest, Failure> {
        let path = &self.options.manifest;
        let text = text.map_err(|error| unreadable(path, error))?;
        let manifest = LocalManifest::parse(&text).map_err(|why| invalid(path, &why))?;
        if manifest.name() != self.manifest.name() {
            let why = format!(
                "metadata.name is now {}, but this network is {}; write the old name, or start another \
                 `sorcha-operator local` for the new one",
                manifest.name(),
                self.manifest.name()
            );
            return Err(invalid(path, &why));
        }
        Ok(manifest)
    }

    /// Applies a changed manifest. One that is not valid is reported, and the network stays as it is.
    fn handle_manifest_change(&mut self, text: Result<String, String>) {
        let outcome = self.parse_changed_manifest(text).and_then(|manifest| self.apply_manifest(&manifest));
        let was_rejected = self.rejection.is_some();
        self.rejection = outcome.as_ref().err().map(Failure::to_string);
        match outcome {
            Err(failure) => self.reporter.report(&Event::ManifestRejected { message: failure.to_string() }),
            // A change is reported as `Changing`.
            Ok(false) if was_rejected => {
                self.reporter.report(&Event::ManifestAccepted { peers: self.fleet.planned().len() });
            }
            Ok(_) => {}
        }
        self.fleet.reconcile();
        self.write_endpoints();
    }

    /// True if this changes the network.
    fn apply_manifest(&mut self, manifest: &LocalManifest) -> Result<bool, Failure> {
        let plan = self.plan(manifest, None)?;
        self.prepare(manifest, &plan)?;
        self.manifest = manifest.clone();
        self.enrolment.update(self.manifest.network.clone());
        let from = self.fleet.planned().len();
        let to = plan.peers.len();
        // Removed peers are marked on disk first: if this process dies, the next run still lets them hand
        // over their transactions.
        let stays: BTreeSet<&str> = plan.peers.iter().map(|peer| peer.name.as_str()).collect();
        for peer in self.fleet.planned().iter().filter(|peer| !stays.contains(peer.name.as_str())) {
            PeerFolder(&peer.directory).set_leaving(true)?;
        }
        let pools: BTreeSet<&str> = plan.peers.iter().map(|peer| peer.pool.as_str()).collect();
        if self.fleet.planned().iter().any(|peer| !pools.contains(peer.pool.as_str())) {
            // The peers of a removed pool may know no peer that stays. Now that they are marked, a plan has
            // files with new seeds for them.
            let with_leaving = self.plan(manifest, None)?;
            self.prepare(manifest, &with_leaving)?;
        }
        let difference = self.fleet.set_plan(plan, self.manifest.shutdown_deadline());
        let has_changed = difference != Difference::default();
        if has_changed {
            let Difference { added, removed, restarted } = difference;
            self.reporter.report(&Event::Changing { from, to, added, removed, restarted });
        }
        Ok(has_changed)
    }

    /// Plans the same manifest again, and writes the files that differ. `down` is as for [`Self::plan`].
    fn plan_again(&mut self, down: Option<&str>) -> Result<(), Failure> {
        let manifest = self.manifest.clone();
        let plan = self.plan(&manifest, down)?;
        self.prepare(&manifest, &plan)?;
        self.fleet.reassign_ports(plan, self.manifest.shutdown_deadline());
        Ok(())
    }

    /// Gives other ports to a peer that is down, after another program has taken one of them.
    fn reassign_ports(&mut self, peer: &str) -> Result<(), Failure> {
        self.plan_again(Some(peer))?;
        if let Some(port) = self.fleet.ports_of(peer).first() {
            self.reporter.report(&Event::Moved { peer: peer.to_owned(), port: *port });
        }
        Ok(())
    }

    async fn supervise(
        mut self,
        mut updates: mpsc::Receiver<PeerMessage>,
        mut events: mpsc::Receiver<Event>,
        mut rounds: mpsc::Receiver<PeerReports>,
        mut manifest_watcher: FileWatcher<Result<String, String>>,
        mut signals: Signals,
        kill: watch::Sender<bool>,
    ) -> Result<(), Failure> {
        let mut renewal = RenewalTimer::new(Timestamp::now());
        loop {
            let end = tokio::select! {
                Some(message) = updates.recv() => {
                    self.handle_message(message);
                    continue;
                }
                text = manifest_watcher.next_change() => {
                    self.handle_manifest_change(text);
                    continue;
                }
                Some(event) = events.recv() => {
                    self.reporter.report(&event);
                    continue;
                }
                Some(reports) = rounds.recv() => {
                    self.handle_reports(&reports);
                    continue;
                }
                () = renewal.tick() => {
                    self.renew_certificates();
                    continue;
                }
                () = sleep_until(self.fleet.deadline(self.options.join_deadline)) => match self.report_overdue() {
                    Ok(()) => continue,
                    error => error,
                },
                name = signals.next() => {
                    self.reporter.report(&Event::Stopping { reason: name.to_owned() });
                    Ok(())
                }
            };
            return self.stop(updates, signals, kill).await.and(end);
        }
    }

    fn handle_message(&mut self, message: PeerMessage) {
        let peer = message.peer.clone();
        let has_lost_port = self.fleet.reports_lost_port(&message);
        let is_status = matches!(message.update, PeerUpdate::StatusChanged(_));
        for event in self.fleet.handle_message(message, false) {
            self.reporter.report(&event);
        }
        // The other program may have released the port since.
        if has_lost_port
            && self.fleet.ports_of(&peer).into_iter().any(is_taken)
            && let Err(error) = self.reassign_ports(&peer)
        {
            self.warn(error.to_string());
        }
        // Status updates are frequent and change no endpoint.
        if self.fleet.reconcile() || !is_status {
            self.write_endpoints();
        }
        let (event, completion) = self.fleet.check_progress();
        if let Some(event) = event {
            self.reporter.report(&event);
        }
        match completion {
            Some(Completion { is_first: true, seconds }) => self.report_ready(seconds),
            Some(Completion { is_first: false, seconds }) => {
                self.reporter.report(&Event::Settled { peers: self.fleet.planned().len(), seconds });
            }
            None => {}
        }
    }

    fn report_ready(&mut self, seconds: f64) {
        self.reporter.report(&Event::Ready {
            network: self.manifest.name().to_owned(),
            seconds,
            endpoints: self.state.endpoints(),
            binary: self.binary.clone(),
            manifest: self.options.manifest.clone(),
            dashboard: self.dashboard_address.map(|address| address.to_string()),
            peers: self.fleet.planned_endpoints(),
        });
    }

    /// Reports the peers that are not linked. Fails on the first start if `--exit-unless-linked` is set.
    fn report_overdue(&mut self) -> Result<(), Failure> {
        let (event, is_first) = self.fleet.mark_overdue();
        self.reporter.report(&event);
        if !(is_first && self.options.exit_unless_linked) {
            return Ok(());
        }
        let seconds = self.options.join_deadline.as_secs();
        let message = format!(
            "the network {} was not linked after {seconds} s; allow it more time with --join-deadline, or see the \
             logs in {}",
            self.manifest.name(),
            self.state.root().display()
        );
        self.reporter.report(&Event::Stopping { reason: "the join deadline has passed".to_owned() });
        Err(Failure::TimedOut(message))
    }

    /// Brings the peers' certificates and roots up to date.
    fn renew_certificates(&mut self) {
        if let Err(error) = self.plan_again(None) {
            self.warn(error.to_string());
        }
    }

    fn handle_reports(&mut self, reports: &PeerReports) {
        let problems_before = self.monitor.list_own_problems();
        let events = self.monitor.evaluate(&Observation {
            network: &self.manifest.network,
            reports,
            rejection: self.rejection.as_deref(),
            stuck_handovers: self.fleet.stuck_handovers(),
            pids: self
                .fleet
                .planned_endpoints()
                .into_iter()
                .filter_map(|peer| Some((peer.name, peer.pid?)))
                .collect(),
            now: Timestamp::now(),
        });
        if self.monitor.list_own_problems() != problems_before {
            self.write_endpoints();
        }
        for event in events {
            if matches!(event, Event::Authority { .. }) {
                self.renew_certificates();
                self.update_registers();
            }
            self.reporter.report(&event);
        }
    }

    fn write_endpoints(&mut self) {
        let mut endpoints = self.fleet.endpoints(self.manifest.name());
        endpoints.problems = self.monitor.list_own_problems();
        let peers = self.fleet.planned().iter().zip(&endpoints.peers).map(|(peer, endpoint)| {
            let port = endpoint.pid.map(|_| peer.ports.peer);
            let mut member = local_member(&peer.pool, &peer.name, &peer.uri, port);
            member.local_admin_port = Some(peer.ports.admin);
            member
        });
        self.dashboard_source.update(RunningNetwork {
            network: self.manifest.name().to_owned(),
            trust_domain: self.manifest.network.spec.tls.trust_domain.clone(),
            network_id: self.manifest.network.network_id.clone(),
            authority: self.state.ca(),
            commands: self.commands.clone(),
            peers: peers.collect(),
        });
        self.update_registers();
        if let Err(error) = endpoints::write(&self.state.endpoints(), &endpoints) {
            self.warn(error.to_string());
        }
    }

    fn update_registers(&self) {
        let planned = self.fleet.planned();
        let target = planned.iter().any(|process| declares_registers(&process.config)).then(|| {
            let peer = |(index, it): (usize, &PeerProcess)| PoolPeer {
                uri: it.uri.clone(),
                stage: if index < planned.len() { PeerStage::Planned } else { PeerStage::Draining },
                is_new: false,
                address: Some((local_member(&it.pool, &it.name, &it.uri, None).peer, it.ports.peer)),
            };
            let mut network = self.manifest.network.clone();
            // Local mode ignores this field.
            network.spec.paused = false;
            (network, self.fleet.processes_with_certificates().enumerate().map(peer).collect())
        });
        self.registers.send_replace(target);
    }

    /// Stops all peers and waits until they have ended. A second signal kills them.
    async fn stop(
        mut self,
        mut updates: mpsc::Receiver<PeerMessage>,
        mut signals: Signals,
        kill: watch::Sender<bool>,
    ) -> Result<(), Failure> {
        let begin = Instant::now();
        for peer in self.fleet.stop_all() {
            self.warn(format!(
                "{peer} has not handed over everything that it holds; it continues when the network is started again"
            ));
        }
        let mut killed = 0;
        let mut outcome = Ok(());
        while !self.fleet.is_empty() {
            tokio::select! {
                Some(message) = updates.recv() => {
                    killed += usize::from(matches!(message.update, PeerUpdate::Stopped { killed: true, .. }));
                    self.fleet.handle_message(message, true);
                }
                _ = signals.next(), if outcome.is_ok() => {
                    kill.send_replace(true);
                    outcome = Err(Failure::Interrupted("interrupted a second time: all peers were killed at once".to_owned()));
                }
            }
        }
        endpoints::remove(&self.state.endpoints());
        self.reporter.report(&Event::Stopped { seconds: begin.elapsed().as_secs_f64(), killed });
        outcome
    }
}

async fn sleep_until(deadline: Option<Instant>) {
    match deadline {
        Some(deadline) => tokio::time::sleep_until(deadline.into()).await,
        None => std::future::pending().await,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_reads_as_one_line_with_its_cause() {
        let failure = unreadable(Path::new("a.yaml"), std::io::Error::other("no such file"));
        assert_eq!(failure.to_string(), "the manifest a.yaml cannot be read: no such file");
    }
}
