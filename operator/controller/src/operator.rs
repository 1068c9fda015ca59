//! The `sorcha-operator run` process: client, leader election, servers and shutdown.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use kube::Client;
use rand::RngExt as _;
use sorcha_cli::Failure;
use sorcha_cli::runtime::stop_signal;
use sorcha_operator_kube::client::{self, RequestObserver};
use sorcha_operator_services::{dashboard, enrolment};
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use crate::dashboard::ClusterNetworks;
use crate::enrolment::{ClusterSource, TokenVerifier};
use crate::health::Health;
use crate::lease::{LeaderElector, LeaseSettings};
use crate::metrics::Metrics;
use crate::options::Options;
use crate::serve;
use crate::term::Replica;

/// If an iteration of the main loop takes longer, the liveness probe fails. The longest request takes
/// [`sorcha_operator_kube::DEADLINE`].
const ROUND_MAX: Duration = Duration::from_secs(90);
/// Rate limit, in API requests per second, for enrolment and the dashboard. It is separate so that they do
/// not delay the controller. An enrolment needs six requests, so 900 peers enrol within a minute. That so
/// many start together is a guess.
const SERVICE_REQUESTS: u16 = 100;

/// Runs until a signal.
pub async fn run(mut options: Options) -> Result<(), Failure> {
    let metrics = Arc::new(Metrics::default());
    let config = client::config(options.kubeconfig.as_ref(), options.context.as_deref()).await;
    let config = config.map_err(Failure::usage)?;
    let observer: RequestObserver = {
        let metrics = Arc::clone(&metrics);
        Arc::new(move |sent| metrics.record_request(&sent))
    };
    let client = |requests_per_second| {
        client::client(config.clone(), requests_per_second, Arc::clone(&observer)).map_err(Failure::usage)
    };
    let service_client = client(SERVICE_REQUESTS.min(options.requests_per_second))?;
    let client = client(options.requests_per_second)?;
    let health = Arc::new(Health::new(ROUND_MAX));
    let listener = listen(options.metrics_address, "--metrics-address")?;
    let identity = unique_identity(options.identity.as_deref().unwrap_or_default());
    // Dropping the set stops the servers.
    let mut servers = JoinSet::new();
    serve_enrolment(&mut servers, &options, &identity, &service_client, &metrics)?;
    serve_dashboard(&mut servers, &options, service_client);
    let lease = LeaseSettings {
        namespace: options.lease_namespace.get_or_insert_with(|| config.default_namespace.clone()).clone(),
        name: options.lease_name.clone(),
        identity: identity.clone(),
        duration: options.lease_duration,
    };
    info!(version = env!("CARGO_PKG_VERSION"), identity, "started");
    let replica = Arc::new(Replica { options: Arc::new(options), identity, client, health, metrics });
    let stop = CancellationToken::new();
    tokio::select! {
        outcome = serve::serve(listener, Arc::clone(&replica)) => outcome.map_err(Failure::failed),
        // A server that panics ends the process.
        Some(Err(panic)) = servers.join_next() => std::panic::resume_unwind(panic.into_panic()),
        () = lead_in_turns(&replica, lease, &stop) => Ok(()),
        () = handle_signals(&stop) => Err(Failure::Interrupted("interrupted a second time".to_owned())),
    }
}

fn listen(address: SocketAddr, flag: &'static str) -> Result<TcpListener, Failure> {
    sorcha_web::listen::listen(address).map_err(|error| {
        Failure::Failed(format!(
            "{address} cannot be listened on: {error}. Choose another address with {flag}."
        ))
    })
}

/// Starts the enrolment server, which issues certificates to peers. It runs on every replica, not only on the
/// leader.
fn serve_enrolment(
    servers: &mut JoinSet<()>,
    options: &Options,
    identity: &str,
    client: &Client,
    metrics: &Arc<Metrics>,
) -> Result<(), Failure> {
    let Some(address) = options.enrolment_address.0 else { return Ok(()) };
    let listener = listen(address, "--enrolment-address (or `off`)")?;
    let tokens = TokenVerifier::new(client.clone(), options.namespaces().is_empty());
    let source = ClusterSource::new(client.clone(), tokens, identity, Arc::clone(metrics));
    servers.spawn(enrolment::serve(listener, source));
    Ok(())
}

/// Serves the dashboard, on every replica. If its port is taken, the operator runs without it.
fn serve_dashboard(servers: &mut JoinSet<()>, options: &Options, client: Client) {
    let Some(address) = options.dashboard_address.0 else { return };
    match sorcha_web::listen::listen(address) {
        Ok(listener) => {
            let networks = ClusterNetworks::new(client, options.namespaces());
            servers.spawn(dashboard::serve(listener, networks));
        }
        Err(error) => {
            warn!(%address, %error, "there is no dashboard: name another address with --dashboard-address");
        }
    }
}

/// Leads whenever this replica holds the Lease, until `stop`.
async fn lead_in_turns(replica: &Replica, lease: LeaseSettings, stop: &CancellationToken) {
    if !replica.options.leader_elect {
        return replica.lead(stop).await;
    }
    let elector = LeaderElector::new(replica.client.clone(), lease);
    while !stop.is_cancelled() {
        let mut held = tokio::select! {
            held = elector.acquire(|fault| replica.health.set_standby(fault)) => held,
            () = stop.cancelled() => return,
        };
        let is_done = tokio::select! {
            // The Lease is polled first, because no write may follow its loss.
            biased;
            () = elector.renew_until_lost(&mut held) => false,
            () = replica.lead(stop) => true,
        };
        replica.metrics.set_leader(false);
        if is_done {
            elector.release(held).await;
        }
    }
}

/// The name with a random suffix, so that a restarted process has another one.
fn unique_identity(name: &str) -> String {
    let host = || std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    let name = if name.trim().is_empty() { host() } else { name.to_owned() };
    format!("{}_{:08x}", name.trim(), rand::rng().random::<u32>())
}

/// Cancels at the first signal, and returns at the second.
async fn handle_signals(stop: &CancellationToken) {
    wait_for_signal().await;
    info!("stopping");
    stop.cancel();
    wait_for_signal().await;
}

/// Waits for SIGINT or SIGTERM.
pub async fn wait_for_signal() {
    match stop_signal() {
        Ok(signal) => signal.await,
        Err(_) => std::future::pending().await,
    }
}
