//! Binds and serves the local API, the admin port and the port for applications, and starts the peer's own
//! backup writer.

use std::sync::Arc;

use sorcha_config::{API_DEFAULT, ApiAddress, Config};
use sorcha_peer_api::admin::AdminState;
use sorcha_peer_api::application_port::ApplicationPort;
use sorcha_peer_api::auth::ApiAuth;
use sorcha_peer_api::grpc::backup::BackupService;
use sorcha_peer_api::listen::{BindError, BoundAddress, Listener};
use sorcha_peer_api::{LocalApi, dashboard, monitor_problems, serve_admin, serve_local};
use sorcha_peer_node::assembly::Parts;
use sorcha_peer_node::members::RosterExchange;
use sorcha_peer_node::presence::reports::Reports;
use sorcha_tasks::spawn_essential;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use super::config_file::ConfigFile;
use super::error::RunError;
use super::{admin_token, backup};

/// The sockets of the APIs, and their addresses with the actual ports.
pub(super) struct ApiListeners {
    local: Listener,
    admin: Listener,
    applications: Option<ApplicationPort>,
    pub(super) local_address: String,
    pub(super) admin_address: String,
}

/// The tasks that serve the APIs.
pub(super) struct ApiServers {
    local: JoinHandle<Result<(), BindError>>,
    admin: JoinHandle<Result<(), BindError>>,
    applications: Option<JoinHandle<()>>,
}

impl ApiListeners {
    pub(super) async fn bind(config: &Config) -> Result<Self, RunError> {
        // First, so that a caller that finds a port open finds the token too. A peer with a full disk still
        // starts.
        if let Err(error) = admin_token::create(config) {
            tracing::warn!(%error, "the admin token cannot be created: correct that, and restart the peer");
        }
        let (local, local_address) = bind("listen.api", &config.listen.api).await?;
        let (admin, admin_address) = bind("listen.admin", &ApiAddress::Tcp(config.listen.admin)).await?;
        let applications = config.listen.applications.zip(config.listen.applications_directory.clone());
        let applications = applications.map(|(address, directory)| ApplicationPort::bind(address, directory));
        let applications = applications
            .transpose()
            .map_err(|error| RunError::Machine(format!("listen.applications: {error}")))?;
        Ok(Self { local, admin, applications, local_address, admin_address })
    }

    /// The address of the port for applications, if the peer has one.
    pub(super) fn applications_address(&self) -> Option<String> {
        self.applications.as_ref().map(|port| port.address().to_string())
    }

    /// Serves until `stopping` is cancelled. `started` is called before the admin port answers its first
    /// probe, and may still refuse.
    pub(super) fn serve(
        self,
        config: &Config,
        file: &ConfigFile,
        parts: &Parts,
        reports: Arc<Reports>,
        stopping: &CancellationToken,
        started: impl FnOnce() -> Result<(), RunError>,
    ) -> Result<ApiServers, RunError> {
        let Parts { node, readiness, metrics, .. } = parts;
        let auth = ApiAuth::new(config.listen.token_file.clone())
            .with_applications(config.listen.applications_file.clone(), node.admin_log());
        let api = LocalApi::new(node.clone(), readiness.clone(), stopping.clone())
            .with_reports(reports)
            .with_custom_config(file.custom_path.clone())
            .with_custom_address((self.local_address != API_DEFAULT).then_some(self.local_address))
            .with_roster(parts.roster_exchange.as_ref().map(RosterExchange::backup))
            .with_partners(parts.partners.clone())
            .with_metrics(metrics.clone());
        let local_auth = if file.is_api_open { ApiAuth::open_to_all() } else { auth.clone() };
        let local = spawn_essential("local API", serve_local(self.local, local_auth, api.clone()));
        if self.applications.is_none() {
            node.serving().set_peers(None);
        } else {
            spawn_essential("cursor replication", api.clone().keep_cursors(parts.transport.clone()));
        }
        let applications =
            self.applications.map(|port| spawn_essential("port for applications", port.serve(api.clone())));
        started()?;
        if config.backup.to.is_some() {
            backup::spawn_writer(config.backup.clone(), BackupService::of_local_api(&api), stopping.clone());
        }
        spawn_essential("problems", monitor_problems(api.clone()));
        let state = AdminState { api: api.clone(), metrics: metrics.clone() };
        let dashboard = dashboard::routes(api, &file.settings);
        let admin =
            spawn_essential("admin port", serve_admin(self.admin, auth, state, dashboard, stopping.clone()));
        Ok(ApiServers { local, admin, applications })
    }
}

impl ApiServers {
    /// Waits until all have closed their connections.
    pub(super) async fn wait(self) {
        let _ended = tokio::join!(self.local, self.admin);
        if let Some(applications) = self.applications {
            let _ended = applications.await;
        }
    }
}

/// Binds an API. Returns its address with the actual port.
async fn bind(key: &str, address: &ApiAddress) -> Result<(Listener, String), RunError> {
    let listener = Listener::bind(address).await;
    let listener = listener.map_err(|error| RunError::Machine(format!("{key}: {error}")))?;
    let address = match listener.bound_address()? {
        BoundAddress::Tcp(address) => address.to_string(),
        BoundAddress::Unix => address.to_string(),
    };
    Ok((listener, address))
}
