//! The life of one peer on a runtime: the order in which its parts start and stop.

use std::sync::Arc;
use std::time::{Duration, Instant};

use sorcha_config::Config;
use sorcha_peer_api::grpc::peer_port_router;
use sorcha_peer_node::assembly::{MainLoop, Parts, SavedState, connect_parts};
use sorcha_peer_node::certificates::sources::CertificateSources;
use sorcha_peer_node::handle::{HAND_OVER_MAX, NodeHandle};
use sorcha_peer_node::members::RosterExchange;
use sorcha_peer_node::presence::reports::Reports;
use sorcha_peer_store::Store;
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

use super::apis::{ApiListeners, ApiServers};
use super::config_file::{ConfigFile, spiffe_id};
use super::error::RunError;
use super::signals::StopSignals;
use super::tasks::BackgroundTasks;
use crate::systemd;

/// The part of the shutdown deadline that is reserved for API streams and the store, after the links are
/// closed.
pub(super) const CLOSE_TIME: Duration = Duration::from_secs(2);
/// The part of [`CLOSE_TIME`] that is reserved for the store: one synced commit.
const STORE_CLOSE_TIME: Duration = Duration::from_millis(500);
/// How long blocking threads may run after the peer has stopped. It is enough to finish writing a small file.
/// A DNS lookup, which cannot be interrupted and may take 10 s, is abandoned.
const BLOCKING_THREADS_TIMEOUT: Duration = Duration::from_millis(500);

/// Runs a peer on the current runtime until a stop is requested. Returns until when the remaining tasks may
/// run. A process may run several peers. `started` is called with the address of the local API once all ports
/// listen, and may still refuse.
pub(crate) async fn serve(
    config: Config,
    file: ConfigFile,
    signals: StopSignals,
    started: impl FnOnce(&NodeHandle, &str) -> Result<(), RunError>,
) -> Result<Instant, RunError> {
    let (peer, main_loop) = RunningPeer::start(&config, &file, started).await?;
    let stop_now = signals.stop_now.clone();
    let hand_over_time = config.listen.applications.map(|_| HAND_OVER_MAX.min(config.shutdown.deadline / 4));
    let deadline = config.shutdown.deadline.saturating_sub(hand_over_time.unwrap_or_default());
    let signals = hand_over_first(signals, &peer.parts.node, hand_over_time);
    let links_deadline = deadline.saturating_sub(CLOSE_TIME).max(deadline / 2);
    let stop_requested_at = Box::pin(main_loop.run(signals.stop, signals.stop_now, links_deadline)).await;
    Ok(peer.stop(stop_requested_at + deadline, &stop_now).await)
}

/// Delays the request to stop until the cursors of applications are handed over, which needs the links, at
/// most for `wait`.
fn hand_over_first(signals: StopSignals, node: &NodeHandle, wait: Option<Duration>) -> StopSignals {
    let Some(wait) = wait else { return signals };
    let serving = node.serving().clone();
    let (delayed, stop) = oneshot::channel();
    tokio::spawn(async move {
        if let Ok(stop) = signals.stop.await {
            serving.hand_over(wait).await;
            // The main loop may have ended by itself.
            let _gone = delayed.send(stop);
        }
    });
    StopSignals { stop, stop_now: signals.stop_now }
}

/// Everything that runs beside the main loop, and stops after it.
struct RunningPeer {
    parts: Parts,
    tasks: BackgroundTasks,
    apis: ApiServers,
    stopping: CancellationToken,
}

impl RunningPeer {
    async fn start(
        config: &Config,
        file: &ConfigFile,
        started: impl FnOnce(&NodeHandle, &str) -> Result<(), RunError>,
    ) -> Result<(Self, MainLoop), RunError> {
        crate::sha256::use_fastest();
        let own = spiffe_id(config)?;
        let sources = CertificateSources::open(config, &own)?;
        let tls = sources.load_tls(config, file.denied.clone())?;
        let roster_exchange = sources.roster().map(|roster| RosterExchange::new(roster, Arc::clone(&tls)));
        let listeners = ApiListeners::bind(config).await?;
        let state =
            systemd::extend_start("opening the store", SavedState::open(config, &own, Store::open)).await?;
        let transactions = state.count_transactions();
        let services = |parts| peer_port_router(parts, file.sha256);
        let (parts, main_loop) = connect_parts(config, tls, roster_exchange, state, services)?;
        parts.readiness.set_config_warnings(file.warnings.clone());
        tracing::info!(
            uri = parts.node.identity().uri,
            incarnation = parts.node.identity().incarnation,
            transactions,
            peer = %parts.peer_address,
            api = %listeners.local_address,
            admin = %listeners.admin_address,
            applications = listeners.applications_address(),
            version = env!("CARGO_PKG_VERSION"),
            "started"
        );

        let stopping = CancellationToken::new();
        let reports = Reports::new(
            parts.node.clone(),
            parts.transport.clone(),
            parts.readiness.clone(),
            listeners.admin_address.clone(),
            config.discovery.heartbeat_interval,
        );
        let reports = Arc::new(reports);
        let tasks = BackgroundTasks::spawn(config, file, &parts, sources, &reports, &stopping);
        let api_address = listeners.local_address.clone();
        let started = || started(&parts.node, &api_address);
        let apis = listeners.serve(config, file, &parts, reports, &stopping, started)?;
        Ok((Self { parts, tasks, apis, stopping }, main_loop))
    }

    /// Stops the tasks, the APIs and the transport, and then closes the store, all before `until`. Returns
    /// until when blocking threads may run.
    async fn stop(self, until: Instant, stop_now: &CancellationToken) -> Instant {
        let Self { parts, tasks, apis, stopping } = self;
        stopping.cancel();
        let tasks_stopped = tasks.stop();
        let rest = until.saturating_duration_since(Instant::now());
        let tasks_timeout = rest.saturating_sub(STORE_CLOSE_TIME.min(rest / 4));
        let store = parts.node.store().clone();
        let stopped = async {
            let all =
                async { tokio::join!(apis.wait(), parts.transport.shutdown(tasks_timeout), tasks_stopped) };
            let _late = tokio::time::timeout(tasks_timeout, all).await;
            // Commits the operations in the queue; all acknowledged ones are durable already.
            let _closed = tokio::task::spawn_blocking(move || store.close()).await;
        };
        tokio::select! {
            () = stopped => {
                tracing::info!("stopped");
                until.min(Instant::now() + BLOCKING_THREADS_TIMEOUT)
            }
            () = tokio::time::sleep_until(until.into()) => {
                tracing::warn!("stopped before the store was closed: the shutdown deadline has passed");
                until
            }
            () = stop_now.cancelled() => {
                tracing::warn!("stopped at once, as requested");
                Instant::now()
            }
        }
    }
}
