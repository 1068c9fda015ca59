//! The background tasks of a peer: everything that runs beside the main loop, the transport and the APIs.

use std::sync::Arc;

use sorcha_config::Config;
use sorcha_peer_core::Input;
use sorcha_peer_net::reach;
use sorcha_peer_node::absences::track_absences;
use sorcha_peer_node::assembly::Parts;
use sorcha_peer_node::certificates::kept_roots::keep_roots;
use sorcha_peer_node::certificates::sources::CertificateSources;
use sorcha_peer_node::certificates::trust_log::record_trust_changes;
use sorcha_peer_node::certificates::{CertificateUsers, maintain_certificates};
use sorcha_peer_node::members::{MembershipContext, RosterBackup, RosterExchange, maintain_membership};
use sorcha_peer_node::presence::reports::Reports;
use sorcha_peer_node::registers::maintain_declarations;
use sorcha_peer_node::telemetry::traces::export_traces;
use sorcha_tasks::spawn_essential;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use super::config_file::ConfigFile;
use super::{addresses_file, file_warnings};

/// The running tasks, by how they stop.
pub(super) struct BackgroundTasks {
    /// These have nothing to finish.
    abortable: Vec<JoinHandle<()>>,
    /// Saves the last bans once the main loop has ended.
    bans: JoinHandle<()>,
    /// These three finish their work once `stopping` is cancelled.
    admin_log: JoinHandle<()>,
    reach: JoinHandle<()>,
    traces: JoinHandle<()>,
}

impl BackgroundTasks {
    pub(super) fn spawn(
        config: &Config,
        file: &ConfigFile,
        parts: &Parts,
        sources: CertificateSources,
        reports: &Arc<Reports>,
        stopping: &CancellationToken,
    ) -> Self {
        let Parts { node, metrics, .. } = parts;
        let bans = spawn_essential("bans", parts.ban_file.clone().save_changes());
        let mut abortable =
            vec![spawn_certificates(parts, sources), spawn_essential("reports", Arc::clone(reports).serve())];
        abortable.extend(spawn_membership(config, parts, reports));
        abortable.extend(spawn_partners(config, file, parts));
        abortable.push(spawn_essential("file warnings", file_warnings::report(config, file, parts)));
        let keeping =
            keep_roots(Arc::clone(&parts.tls), node.store().clone(), config.state.directory.clone());
        abortable.push(spawn_essential("kept roots", keeping));
        abortable.push(spawn_declarations(parts));
        let tracked = node.clone();
        abortable.push(spawn_essential("lag", async move { tracked.sync().track_lag().await }));
        abortable.push(spawn_essential(
            "trust log",
            record_trust_changes(Arc::clone(&parts.tls), node.admin_log().clone()),
        ));
        let admin_log = spawn_essential("admin log", node.admin_log().clone().save_changes(stopping.clone()));
        let reach = spawn_address_detection(config, parts, stopping);
        abortable.push(spawn_essential("LAN discovery", Arc::clone(&parts.lan).run(config.discovery.lan)));
        if let Some(path) = file.addresses.clone() {
            let following = addresses_file::follow(path, config.advertise.clone(), parts.completions.clone());
            abortable.push(spawn_essential("addresses file", following));
        }
        abortable.push(spawn_essential("absences", track_absences(node.clone(), parts.transport.clone())));
        // The peer works without traces.
        let traces = tokio::spawn(export_traces(
            config.traces.clone(),
            node.clone(),
            metrics.clone(),
            stopping.clone(),
        ));
        Self { abortable, bans, admin_log, reach, traces }
    }

    /// Aborts the tasks that have nothing to finish. The returned future waits for the others.
    pub(super) fn stop(self) -> impl Future<Output = ()> {
        self.abortable.iter().for_each(JoinHandle::abort);
        async move {
            // The tasks log their own errors.
            let _ended = tokio::join!(self.reach, self.bans, self.admin_log, self.traces);
        }
    }
}

fn spawn_certificates(parts: &Parts, sources: CertificateSources) -> JoinHandle<()> {
    let users = CertificateUsers {
        readiness: parts.readiness.clone(),
        transport: parts.transport.clone(),
        inputs: parts.completions.clone(),
        node: parts.node.clone(),
    };
    spawn_essential("certificates", maintain_certificates(Arc::clone(&parts.tls), sources, users))
}

fn spawn_membership(config: &Config, parts: &Parts, reports: &Arc<Reports>) -> Option<JoinHandle<()>> {
    let exchange = parts.roster_exchange.clone()?;
    let context = MembershipContext {
        tls: Arc::clone(&parts.tls),
        transport: parts.transport.clone(),
        node: parts.node.clone(),
        reports: Arc::clone(reports),
        readiness: parts.readiness.clone(),
        bootstrap: config.bootstrap.addresses.clone(),
        address_book: parts.address_book.clone(),
        proxy: config.proxy.clone(),
    };
    Some(spawn_essential("membership", maintain_membership(exchange, context)))
}

fn spawn_declarations(parts: &Parts) -> JoinHandle<()> {
    let roster = parts.roster_exchange.as_ref().map(RosterExchange::backup);
    let partial_restore_began = {
        let roster = roster.clone();
        move || roster.as_ref().and_then(RosterBackup::partial_restore_began)
    };
    let is_restoring = move || roster.as_ref().is_some_and(RosterBackup::is_restoring);
    spawn_essential(
        "declared registers",
        maintain_declarations(
            parts.node.clone(),
            Arc::clone(&parts.tls),
            is_restoring,
            partial_restore_began,
        ),
    )
}

/// A network with a roster has no partners, and its membership sets the bootstrap addresses.
fn spawn_partners(config: &Config, file: &ConfigFile, parts: &Parts) -> Option<JoinHandle<()>> {
    let path = file.partners.clone().filter(|_| parts.roster_exchange.is_none())?;
    let bootstrap = config.bootstrap.addresses.clone();
    let transport = parts.transport.clone();
    Some(spawn_essential("partners", parts.partners.clone().follow_file(path, bootstrap, transport)))
}

fn spawn_address_detection(config: &Config, parts: &Parts, stopping: &CancellationToken) -> JoinHandle<()> {
    let settings = reach::Settings {
        listen: parts.peer_address,
        nat: config.nat.clone(),
        state_directory: config.state.directory.clone(),
        refresh: config.discovery.refresh_interval,
    };
    let node = parts.node.clone();
    let completions = parts.completions.clone();
    let peers: reach::ListPeers = Box::new(move || {
        let node = node.clone();
        Box::pin(async move {
            node.network().peers().await.into_iter().flatten().map(|known| known.peer).collect()
        })
    });
    let publish = move |addresses| completions.send(Input::Addresses { addresses });
    let handle = parts.node.network().reach().clone();
    spawn_essential(
        "address detection",
        reach::detect(settings, handle, parts.transport.clone(), peers, publish, stopping.clone()),
    )
}
