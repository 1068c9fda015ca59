//! A proxy between a client and an API server that injects faults: errors, delays, lost responses, cut
//! streams and outages.
//!
//! Serves plain HTTP on 127.0.0.1 and forwards the client's credentials. All it knows of Kubernetes is how to
//! distinguish watches from other requests.

use std::convert::Infallible;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::StreamExt as _;
use http::{HeaderValue, Method, Request, Response, StatusCode};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt as _, Full, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use kube::client::Body;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

use crate::rest::{runtime, upstream};

type Answer = Response<UnsyncBoxBody<Bytes, std::io::Error>>;

/// The requests that a fault applies to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Meets {
    All,
    /// All requests other than GET.
    Writes,
    Watches,
    /// GET requests other than watches.
    Reads,
    /// Writes to a resource, given by its plural.
    WritesTo(&'static str),
}

/// What happens to a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// The request is not forwarded. The proxy responds with a status and an optional `Retry-After`.
    Refuse {
        code: u16,
        /// `Retry-After`, in seconds.
        retry_after: Option<u32>,
    },
    /// The server executes the request, but the connection closes before the client gets the response.
    LoseAnswer,
    /// The connection is closed before the request is forwarded.
    Close,
    /// The request is forwarded after this delay.
    Delay(Duration),
    /// The server executes the request at once, and the client gets the response after this delay.
    DelayAnswer(Duration),
    /// The response body is aborted after this time.
    Cut(Duration),
}

/// A fault and the requests that it applies to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Rule {
    /// Which kind of requests.
    pub meets: Meets,
    /// Percentage of those requests affected, chosen by a deterministic pseudo-random sequence.
    pub percent: u32,
    /// What happens to them.
    pub fault: Fault,
}

/// The kind of a total outage.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outage {
    /// New and existing connections are closed immediately.
    Closed,
    /// Requests get no response, and open streams stall.
    Silent,
}

/// Request counts since the proxy started.
#[derive(Debug, Clone, Default)]
pub struct Counts {
    /// Requests received in each second, forwarded or not. Includes connections closed on arrival during an
    /// outage.
    pub all: Vec<u32>,
    /// Number of requests that had a fault injected.
    pub faulty: u32,
}

impl Counts {
    /// The total and the per-second peak, from `second` on.
    pub fn since(&self, second: usize) -> (u32, u32) {
        let seconds = self.all.get(second..).unwrap_or_default();
        (seconds.iter().sum(), seconds.iter().copied().max().unwrap_or_default())
    }
}

/// A proxy; dropping it closes its port and all connections.
pub struct Proxy {
    shared: Arc<Shared>,
    port: u16,
}

struct Shared {
    client: kube::Client,
    started: Instant,
    state: Mutex<State>,
    weather: watch::Sender<Weather>,
}

#[derive(Default)]
struct State {
    rules: Vec<Rule>,
    counts: Counts,
    /// State of a linear congruential generator, advanced for every request and rule, so that runs are
    /// repeatable.
    draws: u64,
}

/// The state that open connections watch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
struct Weather {
    outage: Option<Outage>,
    /// Incremented to cut all open connections.
    cuts: u64,
    ended: bool,
}

impl Proxy {
    /// Starts a proxy for the server at `url`. `root` is its root certificate as PEM.
    pub fn start(url: &str, root: &[u8]) -> anyhow::Result<Self> {
        let config = upstream(url, root)?;
        let (client, listener) = runtime().block_on(async {
            let listener = TcpListener::bind("127.0.0.1:0").await?;
            anyhow::Ok((kube::Client::try_from(config)?, listener))
        })?;
        let port = listener.local_addr()?.port();
        let shared = Arc::new(Shared {
            client,
            started: Instant::now(),
            state: Mutex::default(),
            weather: watch::Sender::default(),
        });
        runtime().spawn(accept(listener, shared.clone()));
        Ok(Self { shared, port })
    }

    /// The proxy's URL.
    pub fn url(&self) -> String {
        format!("http://127.0.0.1:{}", self.port)
    }

    /// Replaces the active fault rules.
    pub fn faults(&self, rules: &[Rule]) {
        self.shared.state().rules = rules.to_vec();
    }

    /// Begins or ends an outage.
    pub fn outage(&self, outage: Option<Outage>) {
        self.shared.weather.send_modify(|weather| weather.outage = outage);
    }

    /// Cuts all open connections, even in the middle of a request.
    pub fn cut(&self) {
        self.shared.weather.send_modify(|weather| weather.cuts += 1);
    }

    /// The request counts so far.
    pub fn counts(&self) -> Counts {
        self.shared.state().counts.clone()
    }

    /// The current second, as an index into [`Counts::all`].
    pub fn second(&self) -> usize {
        self.shared.started.elapsed().as_secs() as usize
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.shared.weather.send_modify(|weather| weather.ended = true);
    }
}

impl Shared {
    fn state(&self) -> std::sync::MutexGuard<'_, State> {
        self.state.lock().expect("the mutex is never poisoned")
    }

    fn count(&self) {
        let second = self.started.elapsed().as_secs() as usize;
        let mut state = self.state();
        if state.counts.all.len() <= second {
            state.counts.all.resize(second + 1, 0);
        }
        state.counts.all[second] += 1;
    }

    /// Chooses the faults for one request.
    fn draw(&self, method: &Method, uri: &http::Uri) -> Vec<Fault> {
        let is_watch = method == Method::GET && uri.query().is_some_and(|query| query.contains("watch="));
        let is_write = method != Method::GET;
        let mut state = self.state();
        let mut found = Vec::new();
        for rule in state.rules.clone() {
            // Numerical Recipes' generator; its upper bits are even enough for this.
            state.draws =
                state.draws.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            let meets = match rule.meets {
                Meets::All => true,
                Meets::Writes => is_write,
                Meets::WritesTo(resource) => is_write && uri.path().split('/').any(|part| part == resource),
                Meets::Watches => is_watch,
                Meets::Reads => !is_write && !is_watch,
            };
            if meets && (state.draws >> 33) % 100 < u64::from(rule.percent) {
                found.push(rule.fault);
            }
        }
        state.counts.faulty += u32::from(!found.is_empty());
        found
    }
}

async fn accept(listener: TcpListener, shared: Arc<Shared>) {
    let mut weather = shared.weather.subscribe();
    loop {
        tokio::select! {
            accepted = listener.accept() => {
                let Ok((stream, _)) = accepted else { continue };
                tokio::spawn(serve(stream, shared.clone()));
            }
            changed = weather.wait_for(|weather| weather.ended) => {
                drop(changed);
                return;
            }
        }
    }
}

/// Serves one connection until it ends, is cut, or is closed by an outage or by dropping the proxy.
async fn serve(stream: TcpStream, shared: Arc<Shared>) {
    let mut weather = shared.weather.subscribe();
    let born = *weather.borrow_and_update();
    if born.outage == Some(Outage::Closed) {
        shared.count();
        return;
    }
    let service = service_fn(|request| handle(shared.clone(), request));
    let mut builder = hyper::server::conn::http1::Builder::new();
    let connection = builder.timer(TokioTimer::new()).serve_connection(TokioIo::new(stream), service);
    let bad =
        weather.wait_for(|now| now.ended || now.cuts != born.cuts || now.outage == Some(Outage::Closed));
    tokio::select! {
        // A client disconnect is not an error.
        ended = connection => drop(ended),
        changed = bad => drop(changed),
    }
}

async fn handle(shared: Arc<Shared>, request: Request<Incoming>) -> std::io::Result<Answer> {
    shared.count();
    let silence = shared.clone();
    let quiet = async move {
        let mut weather = silence.weather.subscribe();
        // Cannot fail: the sender outlives this future.
        drop(weather.wait_for(|weather| weather.outage != Some(Outage::Silent)).await);
    };
    quiet.await;
    let (parts, body) = request.into_parts();
    let mut cut = None;
    let mut lose = false;
    let mut answer_delay = None;
    for fault in shared.draw(&parts.method, &parts.uri) {
        match fault {
            Fault::Refuse { code, retry_after } => return Ok(refusal(code, retry_after)),
            Fault::Close => return Err(std::io::Error::other("closed by a test")),
            Fault::LoseAnswer => lose = true,
            Fault::Delay(time) => tokio::time::sleep(time).await,
            Fault::DelayAnswer(time) => answer_delay = Some(time),
            Fault::Cut(time) => cut = Some(time),
        }
    }
    let body = body.collect().await.map_err(std::io::Error::other)?.to_bytes();
    let response = shared.client.send(Request::from_parts(parts, Body::from(body))).await;
    let response = response.map_err(std::io::Error::other)?;
    if let Some(time) = answer_delay {
        tokio::time::sleep(time).await;
    }
    if lose {
        let _done = response.into_body().collect().await;
        return Err(std::io::Error::other("lost by a test"));
    }
    let (mut parts, body) = response.into_parts();
    // Hop-by-hop headers apply only between the proxy and the server.
    parts.headers.remove(http::header::TRANSFER_ENCODING);
    parts.headers.remove(http::header::CONNECTION);
    let end = async move {
        match cut {
            Some(time) => tokio::time::sleep(time).await,
            None => std::future::pending::<()>().await,
        }
    };
    let weather = shared.weather.subscribe();
    let frames = futures::stream::unfold(weather, |mut weather| async {
        // Stalls streams during a silent outage.
        drop(weather.wait_for(|weather| weather.outage != Some(Outage::Silent)).await);
        Some((Ok::<(), Infallible>(()), weather))
    });
    let data = body.into_data_stream();
    let stream = data
        .zip(frames)
        .map(|(chunk, _released)| chunk.map(Frame::data).map_err(std::io::Error::other))
        .take_until(Box::pin(end))
        .boxed();
    let broken = cut.is_some().then(|| Err(std::io::Error::other("cut by a test")));
    let stream = stream.chain(futures::stream::iter(broken));
    Ok(Response::from_parts(parts, StreamBody::new(stream).boxed_unsync()))
}

/// An error response in the API server's `Status` format.
fn refusal(code: u16, retry_after: Option<u32>) -> Answer {
    let reason = match code {
        409 => "Conflict",
        429 => "TooManyRequests",
        503 => "ServiceUnavailable",
        _ => "InternalError",
    };
    let status = serde_json::json!({
        "kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Failure",
        "reason": reason, "code": code, "message": "refused by a test",
    });
    let body = Full::new(Bytes::from(status.to_string())).map_err(|never| match never {});
    let mut response = Response::new(body.boxed_unsync());
    *response.status_mut() = StatusCode::from_u16(code).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    response.headers_mut().insert("content-type", HeaderValue::from_static("application/json"));
    if let Some(seconds) = retry_after {
        response.headers_mut().insert("retry-after", HeaderValue::from(seconds));
    }
    response
}
