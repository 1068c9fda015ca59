//! The HTTP server of the operator's dashboard, a web page that shows all peers of a network and how soon a
//! test transaction reaches them.
//!
//! It accepts only clients on the same machine, which includes forwarded ports. It calls peers only while a
//! page is open.

mod source;
mod view;

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use axum::extract::{Path, Query, Request, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use serde::Deserialize;
use serde_json::{Value, json};
use sorcha_pki::enrolment::NetworkRef;
use sorcha_web::{File, HTML, SCRIPT, is_own_origin, is_this_machine};
use tokio::net::TcpListener;

pub use source::{NetworkMember, NetworkMembers, NetworkSource};
use view::Dashboard;

/// Why a request to the dashboard failed.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub enum DashboardError {
    /// 403.
    Refused(String),
    /// 404.
    Missing(String),
    /// 503.
    Unavailable(String),
}

impl DashboardError {
    /// There is no such network.
    pub fn no_network(network: &NetworkRef) -> Self {
        Self::Missing(format!("there is no network {network}"))
    }
}

const FILES: &[File] = &[
    ("", HTML, include_str!("index.html")),
    ("main.js", SCRIPT, include_str!("main.js")),
    ("overview.js", SCRIPT, include_str!("overview.js")),
    ("partners.js", SCRIPT, include_str!("partners.js")),
    ("links.js", SCRIPT, include_str!("links.js")),
    ("details.js", SCRIPT, include_str!("details.js")),
    ("peers.js", SCRIPT, include_str!("peers.js")),
    ("test.js", SCRIPT, include_str!("test.js")),
];

/// Serves the networks of this source until the future is dropped.
pub async fn serve(listener: TcpListener, source: impl NetworkSource) {
    let router = Router::new()
        .route("/", get(async || file("")))
        .route("/{name}", get(async |Path(name): Path<String>| file(&name)))
        .route("/v1/networks", get(networks))
        .route("/v1/networks/{namespace}/{name}", get(network))
        .route("/v1/networks/{namespace}/{name}/tests", post(test))
        .route("/v1/networks/{namespace}/{name}/tests/{id}", get(arrivals))
        .layer(middleware::from_fn(guard))
        .with_state(Arc::new(Dashboard::new(source)));
    if let Err(error) = axum::serve(listener, router).await {
        tracing::warn!(%error, "the dashboard ended");
    }
}

fn file(name: &str) -> Response {
    sorcha_web::find(FILES, name).map_or_else(
        || DashboardError::Missing("there is no such page here".to_owned()).into_response(),
        IntoResponse::into_response,
    )
}

/// Refuses pages of other origins, and host names that were rebound to this machine (DNS rebinding).
async fn guard(request: Request, next: Next) -> Response {
    match refusal(request.headers()) {
        None => next.run(request).await,
        Some(message) => DashboardError::Refused(message).into_response(),
    }
}

fn refusal(headers: &HeaderMap) -> Option<String> {
    let text = |name| headers.get(name).map(|value| String::from_utf8_lossy(value.as_bytes()).into_owned());
    let host = text(header::HOST).unwrap_or_default();
    if !is_this_machine(&host, IpAddr::V4(Ipv4Addr::LOCALHOST)) {
        return Some(
            "the dashboard answers only its own machine: forward the port, and open http://127.0.0.1:7462"
                .to_owned(),
        );
    }
    let foreign = text(header::ORIGIN).is_some_and(|origin| !is_own_origin(&origin, &host));
    foreign.then(|| "pages of other origins may not use the dashboard".to_owned())
}

type Answer = Result<Json<Value>, DashboardError>;

async fn networks(State(dashboard): State<Arc<Dashboard>>) -> Answer {
    let networks = dashboard.source.list().await?;
    let networks = networks.iter().map(|it| json!({ "namespace": it.namespace, "name": it.network }));
    Ok(Json(json!({ "networks": networks.collect::<Vec<_>>() })))
}

async fn network(
    State(dashboard): State<Arc<Dashboard>>,
    Path((namespace, network)): Path<(String, String)>,
) -> Answer {
    Ok(Json(dashboard.network(&NetworkRef { namespace, network }).await?))
}

#[derive(Deserialize)]
struct TestQuery {
    /// The peer that publishes.
    peer: String,
}

async fn test(
    State(dashboard): State<Arc<Dashboard>>,
    Path((namespace, network)): Path<(String, String)>,
    Query(TestQuery { peer }): Query<TestQuery>,
) -> Result<(StatusCode, Json<Value>), DashboardError> {
    let network = NetworkRef { namespace, network };
    let id = dashboard.test(&network, &peer).await?;
    tracing::info!(%network, peer, id, "the dashboard published a test transaction");
    Ok((StatusCode::CREATED, Json(json!({ "id": id }))))
}

async fn arrivals(
    State(dashboard): State<Arc<Dashboard>>,
    Path((namespace, network, id)): Path<(String, String, String)>,
) -> Answer {
    let peers = dashboard.arrivals(&NetworkRef { namespace, network }, &id).await?;
    Ok(Json(json!({ "peers": peers })))
}

impl IntoResponse for DashboardError {
    fn into_response(self) -> Response {
        let (status, title) = match self {
            Self::Refused(_) => (StatusCode::FORBIDDEN, "refused"),
            Self::Missing(_) => (StatusCode::NOT_FOUND, "not found"),
            Self::Unavailable(_) => (StatusCode::SERVICE_UNAVAILABLE, "unavailable"),
        };
        let problem = json!({ "title": title, "status": status.as_u16(), "detail": self.to_string() });
        (status, [(header::CONTENT_TYPE, "application/problem+json")], problem.to_string()).into_response()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_this_machine_and_the_own_pages_are_accepted() {
        let is_accepted = |host: &str, origin: Option<&str>| {
            let mut headers = HeaderMap::new();
            headers.insert(header::HOST, host.parse().expect("a header value"));
            if let Some(origin) = origin {
                headers.insert(header::ORIGIN, origin.parse().expect("a header value"));
            }
            refusal(&headers).is_none()
        };
        assert!(is_accepted("127.0.0.1:7462", None));
        assert!(is_accepted("localhost:7462", Some("http://localhost:7462")));
        assert!(!is_accepted("evil.example:7462", None), "a name that was rebound");
        assert!(!is_accepted("127.0.0.1:7462", Some("http://evil.example")), "a page of another origin");
        assert!(refusal(&HeaderMap::new()).is_some());
    }
}
