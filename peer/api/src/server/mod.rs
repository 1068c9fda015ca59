//! Serves the local API and the admin port until the peer stops.

mod request_checks;

use std::time::Duration;

use axum::Router;
use tokio_util::sync::CancellationToken;
use tonic_health::server::HealthReporter;

use self::request_checks::{Port, RequestChecks};
use crate::admin::{self, AdminState};
use crate::auth::ApiAuth;
use crate::auth::browser_guard::BrowserGuard;
use crate::listen::{BindError, ConnectionInfo, Listener};
use crate::state::LocalApi;
use crate::{grpc, rest};

/// Open connections are dropped this long after the shutdown signal.
pub(crate) const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(3);

/// Serves the local API (gRPC, REST, health, reflection) until the peer stops. Then ends open streams with a
/// reason, and returns when the connections are closed or after `SHUTDOWN_TIMEOUT`.
pub async fn serve_local(listener: Listener, auth: ApiAuth, api: LocalApi) -> Result<(), BindError> {
    let guard = BrowserGuard::local(listener.bound_address().map_err(socket_error)?);
    let readiness = api.readiness.clone();
    let shutdown = api.shutdown.clone();
    let health = HealthReporter::default();
    let app = grpc::router(api.clone(), &health).merge(rest::router(api));
    readiness.set_serving(true);
    grpc::report_serving(&health).await;
    let stopping = async {
        shutdown.cancelled().await;
        readiness.set_serving(false);
        grpc::report_stop(health).await;
    };
    let connections = auth.has_applications().then(|| listener.add_reserve());
    let served = serve(
        listener,
        RequestChecks { guard, auth, connections, port: Port::LocalApi }.protect(app),
        &shutdown,
    );
    let (served, ()) = tokio::join!(served, stopping);
    served
}

/// Serves the admin port: `/metrics`, `/healthz`, `/readyz` and the routes of the `dashboard`.
pub async fn serve_admin(
    listener: Listener,
    auth: ApiAuth,
    state: AdminState,
    dashboard: Router,
    shutdown: CancellationToken,
) -> Result<(), BindError> {
    let guard = BrowserGuard::admin(listener.bound_address().map_err(socket_error)?);
    let app = admin::routes(state, auth.has_applications()).merge(dashboard);
    let connections = auth.has_applications().then(|| listener.add_reserve());
    serve(listener, RequestChecks { guard, auth, connections, port: Port::Admin }.protect(app), &shutdown)
        .await
}

fn socket_error(source: std::io::Error) -> BindError {
    BindError::Io { address: "the API's socket".to_owned(), source }
}

async fn serve(listener: Listener, app: Router, shutdown: &CancellationToken) -> Result<(), BindError> {
    let app = app.into_make_service_with_connect_info::<ConnectionInfo>();
    let serving = axum::serve(listener, app).with_graceful_shutdown(shutdown.clone().cancelled_owned());
    let timeout = async {
        shutdown.cancelled().await;
        tokio::time::sleep(SHUTDOWN_TIMEOUT).await;
    };
    tokio::select! {
        served = serving => served.map_err(socket_error),
        () = timeout => {
            let seconds = SHUTDOWN_TIMEOUT.as_secs();
            tracing::info!("connections to an API are still open after {seconds} s and are dropped");
            Ok(())
        }
    }
}
