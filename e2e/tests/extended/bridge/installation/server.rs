//! The HTTP server of one stand-in service, with its outages and its count of requests; and a client for such
//! servers.

use std::sync::atomic::{AtomicU16, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use axum::extract::{DefaultBodyLimit, Request, State};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse as _, Response};
use axum::{Json, Router};
use http::StatusCode;
use serde_json::json;
use sorcha_e2e::plain::{Answer, Connection};
use sorcha_e2e::{ports, wait};
use tokio::runtime::Runtime;

/// The timeout of Sorcha's HTTP clients is 10 s; a busy machine gets more.
const ANSWER_WITHIN: Duration = Duration::from_secs(30);
/// Kestrel's default.
const BODY_BYTES_MAX: usize = 30_000_000;

pub(crate) struct Server {
    /// `host:port`, which stays the same after a restart.
    pub(crate) address: String,
    routes: Router,
    counters: Arc<Counters>,
    runtime: Mutex<Option<Runtime>>,
}

#[derive(Default)]
struct Counters {
    requests: AtomicU64,
    /// The status of every answer, or 0.
    failure: AtomicU16,
    /// The answer to the next request whose path contains this text is ready, and then waits so long.
    delay: Mutex<Option<(String, Duration)>>,
}

impl Server {
    pub(super) fn new(routes: Router) -> anyhow::Result<Self> {
        let [port, ..] = ports::free_ports()?;
        let counters = Arc::<Counters>::default();
        let routes = routes
            .layer(DefaultBodyLimit::max(BODY_BYTES_MAX))
            .layer(middleware::from_fn_with_state(Arc::clone(&counters), count_or_fail));
        let server =
            Self { address: format!("127.0.0.1:{port}"), routes, counters, runtime: Mutex::default() };
        server.start()?;
        Ok(server)
    }

    /// Listens, unless it does already.
    pub(crate) fn start(&self) -> anyhow::Result<()> {
        let mut running = lock(&self.runtime);
        if running.is_none() {
            let runtime =
                tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
            // A process that another test is forking holds the old socket for a moment.
            let listener = wait::until("the port is free", ANSWER_WITHIN, || {
                runtime.block_on(tokio::net::TcpListener::bind(&self.address)).ok()
            })?;
            runtime.spawn(axum::serve(listener, self.routes.clone()).into_future());
            *running = Some(runtime);
        }
        Ok(())
    }

    /// Closes the port and all connections.
    pub(crate) fn stop(&self) {
        drop(lock(&self.runtime).take());
    }

    /// Answers every request with this status, until it is called with none.
    pub(crate) fn fail_with(&self, status: Option<u16>) {
        self.counters.failure.store(status.unwrap_or(0), Ordering::Relaxed);
    }

    /// Delays the answer to the next request whose path contains `text`. The answer shows the state from
    /// before the delay.
    pub(crate) fn delay_answer(&self, text: &str, delay: Duration) {
        *lock(&self.counters.delay) = Some((text.to_owned(), delay));
    }

    /// Whether the request that [`Self::delay_answer`] names has been handled.
    pub(crate) fn has_delay_begun(&self) -> bool {
        lock(&self.counters.delay).is_none()
    }

    /// How many requests have arrived. The stand-ins send none to each other.
    pub(crate) fn requests(&self) -> u64 {
        self.counters.requests.load(Ordering::Relaxed)
    }

    pub(crate) fn url(&self) -> String {
        format!("http://{}", self.address)
    }
}

async fn count_or_fail(State(counters): State<Arc<Counters>>, request: Request, next: Next) -> Response {
    counters.requests.fetch_add(1, Ordering::Relaxed);
    if let Ok(status) = StatusCode::from_u16(counters.failure.load(Ordering::Relaxed)) {
        return problem(status, "It was not possible to connect to the database.");
    }
    let uri = request.uri().clone();
    let response = next.run(request).await;
    let delay = lock(&counters.delay).take_if(|(text, _)| uri.path().contains(&**text));
    if let Some((_, delay)) = delay {
        tokio::time::sleep(delay).await;
    }
    response
}

/// An error as ASP.NET writes it.
pub(super) fn problem(status: StatusCode, detail: &str) -> Response {
    let body = json!({
        "type": "https://tools.ietf.org/html/rfc9110#section-15.6.1", "title": "Internal server error",
        "status": status.as_u16(), "detail": detail,
    });
    (status, Json(body)).into_response()
}

/// Sends JSON to `host:port`, with a bearer token if there is one.
pub(crate) fn send(
    address: &str,
    method: &str,
    path: &str,
    token: Option<&str>,
    body: &str,
) -> anyhow::Result<Answer> {
    let token = token.map_or_default(|token| format!("authorization: Bearer {token}\r\n"));
    let headers = format!("connection: close\r\ncontent-type: application/json\r\n{token}");
    Connection::open(address, ANSWER_WITHIN)?.send(method, path, &headers, body.as_bytes())
}

pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("no holder panics")
}
