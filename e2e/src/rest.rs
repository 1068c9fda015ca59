//! A small Kubernetes API client for tests: JSON in, JSON out, and the raw status code.
//!
//! Cheaper than `kubectl` for frequent requests. Knows only the paths of the kinds that tests use.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail};
use futures::{StreamExt as _, TryStreamExt as _};
use http::{Method, Request};
use http_body_util::BodyExt as _;
use kube::client::Body;
use kube::core::WatchEvent;
use serde_json::{Value, json};
use tokio::runtime::Runtime;

/// The tests' field manager for server-side apply.
const MANAGER: &str = "tests";

/// A minimal CRD for a kind of another operator. It accepts any fields.
pub fn define_foreign_kind(kind: &str, group: &str) -> Value {
    let singular = kind.to_ascii_lowercase();
    let plural = format!("{singular}s");
    json!({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
        "metadata": {
            "name": format!("{plural}.{group}"),
            // Groups below k8s.io need this.
            "annotations": { "api-approved.kubernetes.io": "unapproved, for tests" },
        },
        "spec": {
            "group": group, "scope": "Namespaced",
            "names": { "kind": kind, "plural": plural, "singular": singular },
            "versions": [{
                "name": "v1", "served": true, "storage": true, "subresources": { "status": {} },
                "schema": { "openAPIV3Schema": {
                    "type": "object", "x-kubernetes-preserve-unknown-fields": true,
                }},
            }],
        },
    })
}

/// The runtime that everything asynchronous in the tests shares. Each network namespace has its own, because
/// a thread opens sockets in the namespace of the thread that has started it.
pub fn runtime() -> &'static Runtime {
    static RUNTIMES: Mutex<BTreeMap<Option<PathBuf>, &Runtime>> = Mutex::new(BTreeMap::new());
    let namespace = std::fs::read_link("/proc/thread-self/ns/net").ok();
    RUNTIMES.lock().unwrap_or_else(PoisonError::into_inner).entry(namespace).or_insert_with(|| {
        // Fails only if a provider is already installed.
        drop(crypto_provider().install_default());
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build();
        Box::leak(Box::new(runtime.expect("threads can be started")))
    })
}

/// A client with the permissions of one user.
#[derive(Clone)]
pub struct Rest {
    client: kube::Client,
}

/// A server's response.
#[derive(Debug, Clone)]
pub struct Answer {
    pub code: u16,
    /// The object, or a `Status`.
    pub body: Value,
}

impl Answer {
    /// The object, or an error with the server's message.
    pub fn ok(self) -> anyhow::Result<Value> {
        anyhow::ensure!(self.code < 300, "{}: {}", self.code, self.body["message"]);
        Ok(self.body)
    }
}

/// Path of a collection, or of one object if `name` is not empty. `resource` is the plural; a subresource
/// follows the name: `("pods", "a", "b/status")`.
///
/// # Panics
/// For a resource that no test has used before: add it here.
pub fn path(resource: &str, namespace: &str, name: &str) -> String {
    let group = match resource {
        "pods"
        | "nodes"
        | "configmaps"
        | "secrets"
        | "services"
        | "serviceaccounts"
        | "persistentvolumeclaims"
        | "namespaces"
        | "events"
        | "resourcequotas" => "api/v1",
        "statefulsets" | "deployments" | "controllerrevisions" => "apis/apps/v1",
        "poddisruptionbudgets" => "apis/policy/v1",
        "networkpolicies" => "apis/networking.k8s.io/v1",
        "roles" | "rolebindings" | "clusterroles" | "clusterrolebindings" => {
            "apis/rbac.authorization.k8s.io/v1"
        }
        "leases" => "apis/coordination.k8s.io/v1",
        "storageclasses" => "apis/storage.k8s.io/v1",
        "customresourcedefinitions" => "apis/apiextensions.k8s.io/v1",
        "tlsroutes" | "gateways" => "apis/gateway.networking.k8s.io/v1",
        "podmonitors" => "apis/monitoring.coreos.com/v1",
        "certificaterequests" => "apis/cert-manager.io/v1",
        "sorchapeernetworks" | "sorchaapplications" => "apis/sorcha.org/v1alpha1",
        other => panic!("no test knows the path of {other}"),
    };
    let space = if namespace.is_empty() { String::new() } else { format!("/namespaces/{namespace}") };
    let name = if name.is_empty() { String::new() } else { format!("/{name}") };
    format!("/{group}{space}/{resource}{name}")
}

impl Rest {
    /// A client that authenticates with `token`. `root` is the server's root certificate as PEM.
    pub fn new(url: &str, root: &[u8], token: &str) -> anyhow::Result<Self> {
        let mut config = upstream(url, root)?;
        config.auth_info.token = Some(token.to_owned().into());
        let _guard = runtime().enter();
        Ok(Self { client: kube::Client::try_from(config)? })
    }

    /// Sends any request. Fails on transport errors, but not on an error status.
    pub fn send(
        &self,
        method: &Method,
        path: &str,
        form: &str,
        body: Option<&Value>,
    ) -> anyhow::Result<Answer> {
        let bytes = body.map_or_default(Value::to_string).into_bytes();
        let request = Request::builder()
            .method(method)
            .uri(path)
            .header("content-type", form)
            .header("accept", "application/json")
            .body(Body::from(bytes))?;
        self.answer(request)
    }

    /// Submits a transaction with an idempotency key, at a peer's port for applications.
    pub fn submit(&self, path: &str, key: &str, body: &[u8]) -> anyhow::Result<Answer> {
        self.answer(Request::post(path).header("idempotency-key", key).body(Body::from(body.to_vec()))?)
    }

    /// Sends a GET, and returns one header of the response.
    pub fn get_header(&self, path: &str, name: &str) -> anyhow::Result<Option<String>> {
        let request = Request::get(path).body(Body::from(Vec::<u8>::new()))?;
        let response = runtime().block_on(self.client.send(request))?;
        Ok(response.headers().get(name).map(|value| String::from_utf8_lossy(value.as_bytes()).into_owned()))
    }

    fn answer(&self, request: Request<Body>) -> anyhow::Result<Answer> {
        let method = request.method().clone();
        let path = request.uri().clone();
        runtime()
            .block_on(async {
                let response = self.client.send(request).await?;
                let code = response.status().as_u16();
                let body = response.into_body().collect().await?.to_bytes();
                let body = serde_json::from_slice(&body)
                    .unwrap_or_else(|_| json!({ "message": String::from_utf8_lossy(&body) }));
                anyhow::Ok(Answer { code, body })
            })
            .with_context(|| format!("{method} {path}"))
    }

    /// Gets an object; `None` if it does not exist.
    pub fn get(&self, path: &str) -> anyhow::Result<Option<Value>> {
        let answer = self.send(&Method::GET, path, "application/json", None)?;
        if answer.code == 404 {
            return Ok(None);
        }
        answer.ok().map(Some)
    }

    /// All objects of a collection.
    pub fn list(&self, path: &str) -> anyhow::Result<Vec<Value>> {
        let mut body = self.send(&Method::GET, path, "application/json", None)?.ok()?;
        match body["items"].take() {
            Value::Array(items) => Ok(items),
            _ => bail!("{path} is no collection"),
        }
    }

    /// Creates an object; `path` is that of its collection.
    pub fn create(&self, path: &str, object: &Value) -> anyhow::Result<Answer> {
        self.send(&Method::POST, path, "application/json", Some(object))
    }

    /// Changes an object by a merge patch.
    pub fn merge(&self, path: &str, patch: &Value) -> anyhow::Result<Answer> {
        self.send(&Method::PATCH, path, "application/merge-patch+json", Some(patch))
    }

    /// Changes an object by a JSON patch.
    pub fn json_patch(&self, path: &str, patch: &Value) -> anyhow::Result<Answer> {
        self.send(&Method::PATCH, path, "application/json-patch+json", Some(patch))
    }

    /// Server-side apply with `force=true`.
    pub fn apply(&self, path: &str, object: &Value) -> anyhow::Result<Answer> {
        let path = format!("{path}?fieldManager={MANAGER}&force=true");
        self.send(&Method::PATCH, &path, "application/apply-patch+yaml", Some(object))
    }

    /// Server-side apply of many (path, object) pairs, `at_once` at a time. Returns how long it took.
    pub fn apply_all(&self, objects: &[(String, Value)], at_once: usize) -> anyhow::Result<Duration> {
        let begin = Instant::now();
        let apply = |(path, object): &(String, Value)| {
            let request = Request::patch(format!("{path}?fieldManager={MANAGER}&force=true"))
                .header("content-type", "application/apply-patch+yaml")
                .body(object.to_string().into_bytes());
            let client = self.client.clone();
            async move { anyhow::Ok(client.request::<Value>(request?).await.map(drop)?) }
        };
        let all = futures::stream::iter(objects.iter().map(apply)).buffer_unordered(at_once);
        runtime().block_on(all.try_collect::<()>())?;
        Ok(begin.elapsed())
    }

    /// Deletes an object, with options.
    pub fn delete(&self, path: &str, options: &Value) -> anyhow::Result<Answer> {
        self.send(&Method::DELETE, path, "application/json", Some(options))
    }

    /// Watches a collection from resource version `from`, until the server ends the watch or `each` returns
    /// false.
    pub(crate) async fn watch(
        &self,
        path: &str,
        from: &str,
        mut each: impl FnMut(WatchEvent<Value>) -> bool,
    ) -> anyhow::Result<()> {
        let request = Request::get(format!("{path}?watch=1&resourceVersion={from}")).body(Vec::new())?;
        let mut events = std::pin::pin!(self.client.request_events::<Value>(request).await?);
        while let Some(event) = events.try_next().await? {
            if !each(event) {
                break;
            }
        }
        Ok(())
    }
}

/// A client configuration without credentials, retries or custom timeouts.
pub(crate) fn upstream(url: &str, root: &[u8]) -> anyhow::Result<kube::Config> {
    let mut config = kube::Config::new(url.parse()?);
    let root = pem(root).context("a root certificate is PEM")?;
    config.root_cert = Some(vec![root]);
    config.default_retry = false;
    Ok(config)
}

/// The DER of the first block.
fn pem(text: &[u8]) -> Option<Vec<u8>> {
    use base64::Engine as _;
    let text = std::str::from_utf8(text).ok()?;
    let body: String = text.lines().skip(1).take_while(|line| !line.starts_with('-')).collect();
    base64::engine::general_purpose::STANDARD.decode(body).ok()
}

/// The cryptography of the tests' own TLS connections.
#[expect(deprecated, reason = "ring has no post-quantum key exchange, but builds with only a C compiler")]
pub fn crypto_provider() -> rustls::crypto::CryptoProvider {
    rustls::crypto::ring::default_provider()
}
