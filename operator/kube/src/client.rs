//! The client of the API server, with timeouts, a rate limit, retries after throttling, and metrics.

use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use http::{Method, Request, Response, StatusCode, header};
use kube::client::{Body, ClientBuilder};
use kube::config::{KubeConfigOptions, Kubeconfig};
use kube::{Client, Config};
use rand::RngExt as _;
use sorcha_operator_services::error_chain;
use tokio::time::Instant;
use tower::util::BoxService;
use tower::{BoxError, Layer, Service, ServiceExt as _, service_fn};

use crate::api::DEADLINE;
use crate::kind::Kind;
use crate::rate_limit::AdaptiveRateLimiter;

/// Timeout of a connection attempt (a guess: across regions a handshake takes 300 ms).
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Longest time without data on a connection. Longer than a watch, which kube renews itself.
const READ_TIMEOUT: Duration = Duration::from_secs(150);
/// Delay after a response 429 without `Retry-After`: the API server's own default.
const RETRY_DELAY_DEFAULT: Duration = Duration::from_secs(1);
/// Shortest delay, whatever the response says (a guess: a tenth of the default avoids a hot loop).
const RETRY_DELAY_MIN: Duration = Duration::from_millis(100);
/// How long a request that gets 429 is retried. Then the caller gets the error and backs off (a guess: less
/// than half of the request's deadline).
const RETRY_TIME_MAX: Duration = Duration::from_secs(20);

/// A request that was sent, for metrics.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SentRequest {
    /// The verb as RBAC names it; `check` is a dry run.
    pub verb: &'static str,
    /// The plural of the resource, or `other`.
    pub resource: &'static str,
    /// HTTP status; none without a response.
    pub code: Option<u16>,
    /// Time until the response began.
    pub took: Duration,
}

/// Called after every request.
pub type RequestObserver = Arc<dyn Fn(SentRequest) + Send + Sync>;

/// Why the client could not be created.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    #[error("kubeconfig {}: {why}. Name a readable kubeconfig and a context that it holds.", .file.display())]
    Kubeconfig { file: PathBuf, why: String },
    /// No kubeconfig was given, and no configuration was found.
    #[error(
        "there is no cluster to talk to: {0}. Name a kubeconfig with --kubeconfig or KUBECONFIG, or run in a pod with \
         a ServiceAccount."
    )]
    Nowhere(String),
    /// The configuration was read, but no client can be built from it.
    #[error("cannot create a client for the API server: {0}")]
    Unusable(String),
}

/// The given kubeconfig, else the one that kubectl would use, else the pod's own service account. Also
/// installs the TLS provider that kube's client needs.
pub async fn config(file: Option<&PathBuf>, context: Option<&str>) -> Result<Config, ClientError> {
    // An error means that a provider is installed already, which is ring as well.
    let _ = sorcha_tls::crypto_provider().install_default();
    let options = KubeConfigOptions { context: context.map(str::to_owned), ..KubeConfigOptions::default() };
    let not_found = |error: &dyn std::error::Error| ClientError::Nowhere(error_chain(error));
    let mut config = match (file, context) {
        (Some(file), _) => {
            let failed = |error: &dyn std::error::Error| ClientError::Kubeconfig {
                file: file.clone(),
                why: error_chain(error),
            };
            let kubeconfig = Kubeconfig::read_from(file).map_err(|error| failed(&error))?;
            Config::from_custom_kubeconfig(kubeconfig, &options).await.map_err(|error| failed(&error))?
        }
        (None, Some(_)) => Config::from_kubeconfig(&options).await.map_err(|error| not_found(&error))?,
        (None, None) => Config::infer().await.map_err(|error| not_found(&error))?,
    };
    config.connect_timeout = Some(CONNECT_TIMEOUT);
    config.read_timeout = Some(READ_TIMEOUT);
    // The controller has its own backoff.
    config.default_retry = false;
    Ok(config)
}

/// A client with a rate limit that excludes watches.
pub fn client(
    config: Config,
    requests_per_second: u16,
    observer: RequestObserver,
) -> Result<Client, ClientError> {
    let limiter = Arc::new(Mutex::new(AdaptiveRateLimiter::new(requests_per_second, Instant::now())));
    let builder =
        ClientBuilder::try_from(config).map_err(|error| ClientError::Unusable(error_chain(&error)))?;
    Ok(builder.with_layer(&RateLimitLayer { limiter, observer, retry_time_max: RETRY_TIME_MAX }).build())
}

#[derive(Clone)]
struct RateLimitLayer {
    limiter: Arc<Mutex<AdaptiveRateLimiter>>,
    observer: RequestObserver,
    retry_time_max: Duration,
}

impl<S, B> Layer<S> for RateLimitLayer
where
    S: Service<Request<Body>, Response = Response<B>, Error = BoxError> + Send + 'static,
    S::Future: Send + 'static,
    B: Send + 'static,
{
    type Service = BoxService<Request<Body>, Response<B>, BoxError>;

    fn layer(&self, inner: S) -> Self::Service {
        // Locked while a request is sent, but not while its response is awaited.
        let inner = Arc::new(tokio::sync::Mutex::new(inner));
        let layer = self.clone();
        BoxService::new(service_fn(move |request| send_with_retries(inner.clone(), layer.clone(), request)))
    }
}

/// Sends a request within the rate limit, and retries it after a 429, which guarantees that the API server
/// has changed nothing. Other requests continue at a lower rate: the API server rarely throttles everything
/// (API priority and fairness).
async fn send_with_retries<S, B>(
    inner: Arc<tokio::sync::Mutex<S>>,
    RateLimitLayer { limiter, observer, retry_time_max }: RateLimitLayer,
    request: Request<Body>,
) -> Result<Response<B>, BoxError>
where
    S: Service<Request<Body>, Response = Response<B>, Error = BoxError>,
{
    let lock = || limiter.lock().expect("no thread panics while holding it");
    let verb = verb(&request);
    let resource = resource(request.uri().path());
    // Watches and leader election have their own backoff.
    let is_limited = verb != "watch" && resource != "leases";
    let begin = Instant::now();
    let (parts, mut body) = request.into_parts();
    loop {
        // None if the body can be sent only once.
        let retry = if is_limited { body.try_clone() } else { None };
        if is_limited {
            let wait = lock().take(Instant::now());
            tokio::time::sleep(wait).await;
        }
        let sent = Instant::now();
        let answer = inner.lock().await.ready().await?.call(Request::from_parts(parts.clone(), body));
        let late = |_| Err(format!("no answer from the API server within {} s", DEADLINE.as_secs()).into());
        let answer = tokio::time::timeout(DEADLINE, answer).await.unwrap_or_else(late);
        let code = answer.as_ref().map(|answer| answer.status().as_u16()).ok();
        observer(SentRequest { verb, resource, code, took: sent.elapsed() });
        let Some(pause) = answer.as_ref().ok().and_then(retry_delay) else { return answer };
        lock().record_throttling(Instant::now());
        match retry {
            Some(retry) if begin.elapsed() + pause <= retry_time_max => body = retry,
            _ => return answer,
        }
        tokio::time::sleep(pause).await;
    }
}

/// The delay that the API server asks for, plus up to 50% jitter, so that throttled requests do not retry
/// together.
fn retry_delay<B>(answer: &Response<B>) -> Option<Duration> {
    if answer.status() != StatusCode::TOO_MANY_REQUESTS {
        return None;
    }
    let asked = answer.headers().get(header::RETRY_AFTER).and_then(|it| it.to_str().ok()?.parse().ok());
    let asked = asked.map_or(RETRY_DELAY_DEFAULT, Duration::from_secs).max(RETRY_DELAY_MIN);
    Some(asked.saturating_add(asked.mul_f64(rand::rng().random_range(0.0..=0.5))))
}

/// The RBAC verb of a request, or `check` for a dry run.
fn verb(request: &Request<Body>) -> &'static str {
    let query = request.uri().query().unwrap_or_default();
    let has = |pair: &str| query.split('&').any(|it| it == pair);
    let is_collection = within_version(request.uri().path()).len() == 1;
    match *request.method() {
        Method::GET if has("watch=true") => "watch",
        Method::GET if is_collection => "list",
        Method::GET => "get",
        Method::PATCH if has("dryRun=All") => "check",
        Method::PATCH => "patch",
        Method::POST => "create",
        Method::PUT => "update",
        Method::DELETE => "delete",
        _ => "other",
    }
}

/// The path after the namespace, or after the version for cluster-scoped resources.
fn within_version(path: &str) -> Vec<&str> {
    let parts: Vec<&str> = path.trim_matches('/').split('/').collect();
    let rest = match parts.first() {
        Some(&"api") => parts.get(2..),
        Some(&"apis") => parts.get(3..),
        _ => None,
    };
    match rest.unwrap_or_default() {
        ["namespaces", _, rest @ ..] if !rest.is_empty() => rest.to_vec(),
        rest => rest.to_vec(),
    }
}

/// The resources that appear as metric labels beside those of [`Kind`]. The list bounds the number of series.
const OTHER_RESOURCES: [&str; 9] = [
    "certificaterequests",
    "deployments",
    "events",
    "leases",
    "sorchaapplications",
    "sorchaapplications/status",
    "sorchapeernetworks/status",
    "storageclasses",
    "tokenreviews",
];

fn resource(path: &str) -> &'static str {
    let name = match within_version(path).as_slice() {
        [] => return "discovery",
        [plural, _, "status"] => format!("{plural}/status"),
        [plural, ..] => (*plural).to_owned(),
    };
    Kind::all().map(Kind::plural).chain(OTHER_RESOURCES).find(|known| *known == name).unwrap_or("other")
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;

    /// Sends a request to a mock that answers with these statuses, then 200. Returns the final status, the
    /// time taken and the attempts.
    async fn sent(refusals: &[u16], retry_after: u64, uri: &str) -> (u16, Duration, usize) {
        let limiter = Arc::new(Mutex::new(AdaptiveRateLimiter::new(100, Instant::now())));
        let layer =
            RateLimitLayer { limiter, observer: Arc::new(|_| ()), retry_time_max: Duration::from_secs(3) };
        let count = Arc::new(AtomicUsize::new(0));
        let counted = count.clone();
        let refusals = refusals.to_vec();
        let mut service = layer.layer(service_fn(move |request: Request<Body>| {
            let number = counted.fetch_add(1, Ordering::Relaxed);
            let code = refusals.get(number).copied().unwrap_or(200);
            assert_eq!(request.headers().get("content-type").unwrap(), "a/b", "sent again as it was");
            let answer = Response::builder().status(code).header("retry-after", retry_after).body(());
            std::future::ready(answer.map_err(BoxError::from))
        }));
        let begin = Instant::now();
        let request = Request::patch(uri).header("content-type", "a/b").body(Body::from(b"x".to_vec()));
        let answer = service.call(request.expect("a request")).await.expect("an answer");
        (answer.status().as_u16(), begin.elapsed(), count.load(Ordering::Relaxed))
    }

    const SECRET: &str = "/api/v1/namespaces/a/secrets/s";

    #[tokio::test(start_paused = true)]
    async fn a_throttled_request_is_sent_again_when_it_is_asked_for() {
        let (code, took, count) = sent(&[429], 1, SECRET).await;
        assert_eq!((code, count), (200, 2));
        assert!(took >= Duration::from_secs(1), "{took:?}");
        let (code, took, count) = sent(&[429; 100], 0, SECRET).await;
        assert_eq!(code, 429, "the caller gets the last 429");
        assert!(count <= 31, "no hot loop: {count} times in {took:?}");
        let (code, _, count) = sent(&[429], 60, SECRET).await;
        assert_eq!((code, count), (429, 1), "a long wait is the caller's");
    }

    #[tokio::test]
    async fn failed_requests_and_throttled_lease_requests_are_not_retried() {
        for other in [409, 500, 503] {
            assert_eq!(sent(&[other], 1, SECRET).await.2, 1, "only 429 says that nothing was done");
        }
        let lease = "/apis/coordination.k8s.io/v1/namespaces/a/leases/l";
        assert_eq!(sent(&[429], 1, lease).await.2, 1, "the leader must not wait for long");
    }

    #[test]
    fn requests_are_counted_by_verb_and_resource() {
        let of = |method: &str, uri: &str| {
            let request = Request::builder().method(method).uri(uri).body(Body::empty()).expect("a request");
            (verb(&request), resource(request.uri().path()))
        };
        assert_eq!(of("GET", "/api/v1/pods?watch=true&timeoutSeconds=5"), ("watch", "pods"));
        assert_eq!(of("GET", "/api/v1/namespaces/a/secrets?limit=100"), ("list", "secrets"));
        assert_eq!(of("GET", "/api/v1/namespaces/a/secrets/s?"), ("get", "secrets"));
        let set = "/apis/apps/v1/namespaces/a/statefulsets/s?&dryRun=All&force=true";
        assert_eq!(of("PATCH", set), ("check", "statefulsets"));
        let status = "/apis/sorcha.org/v1alpha1/namespaces/a/sorchapeernetworks/n/status?force=true";
        assert_eq!(of("PATCH", status), ("patch", "sorchapeernetworks/status"));
        assert_eq!(of("GET", "/apis/monitoring.coreos.com/v1"), ("get", "discovery"));
        assert_eq!(of("POST", "/api/v1/namespaces/a/whatever"), ("create", "other"));
    }
}
