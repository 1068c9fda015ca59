//! The watches: one per kind and namespace, filtered by label, and metadata-only if nothing else is needed.
//! They fill the cache and queue the networks to reconcile.

use std::collections::BTreeSet;
use std::fmt::Debug;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::{Stream, StreamExt as _, TryStreamExt as _};
use kube::api::PartialObjectMeta;
use kube::core::{ApiResource, DynamicObject, DynamicResourceScope, ObjectMeta, Resource};
use kube::runtime::watcher::{self, Config, Event, watcher};
use kube::{Api, Client};
use serde::de::DeserializeOwned;
use sorcha_operator_kube::{ApiError, ErrorClass, Kind, StoredManifest};
use sorcha_operator_plan::exposure::RouteSupport;
use sorcha_operator_plan::names::LABEL_NETWORK;
use sorcha_pki::enrolment::NetworkRef;
use tokio::sync::SetOnce;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::cache::{Cache, CachedObject, Content};
use super::declared::DeclaredCache;
use super::declared_watch::DeclaredWatch;
use super::discovery::{knows, knows_routes, route_support};
use super::exposure::{balancer_host, route_answer};
use super::nodes::NodeCache;
use super::pod::{self, Claim, Pod, Set};
use super::started_peers::StartedPeers;
use crate::backoff::{Backoff, WATCH_SUCCESS_AFTER, jittered};
use crate::health::{WatchId, WatchStates};
use crate::queue::Queue;

/// Label selector for the objects that the operator applies.
const LABELS_OWNED: &str = "app.kubernetes.io/managed-by=sorcha-operator";
/// Label selector for pods and claims. The StatefulSet controller labels a claim only once.
const LABELS_PEERS: &str = "app.kubernetes.io/name=sorcha-peer,sorcha.org/pool";

/// Page size of the initial list. A page is held in memory, and 100 StatefulSets take about 1 MB (estimate).
const PAGE_OBJECTS: u32 = 100;
/// Watch timeout in seconds; a lost connection is noticed 5 s after it. With kube's default of 290 s, changes
/// could go unnoticed for too long, and a renewal every two minutes costs almost nothing (a guess).
pub(crate) const WATCH_SECONDS: u32 = 120;
/// Time between two checks whether the cluster knows PodMonitors or TLSRoutes (a guess).
const DISCOVERY_INTERVAL: Duration = Duration::from_secs(60);
/// Time to the next check for TLSRoutes if the API server has not answered (a guess).
const ROUTES_RETRY_INTERVAL: Duration = Duration::from_secs(10);

fn watch_config() -> Config {
    Config::default().page_size(PAGE_OBJECTS).timeout(WATCH_SECONDS)
}

/// The watches of a leader.
#[derive(Clone)]
pub(crate) struct Watches {
    pub client: Client,
    pub cache: Arc<Cache>,
    pub nodes: Arc<NodeCache>,
    pub declared: Arc<DeclaredCache>,
    of_applications: Vec<Arc<DeclaredWatch>>,
    /// Receives the peers that have started.
    pub started: Arc<StartedPeers>,
    /// Receives the networks that have changed.
    pub queue: Arc<Queue<NetworkRef>>,
    pub sources: Arc<WatchStates>,
}

impl Watches {
    /// Watches these namespaces, or the whole cluster if the list is empty.
    pub(crate) fn new(client: Client, namespaces: &[String]) -> Self {
        let scopes: Vec<Option<String>> =
            if namespaces.is_empty() { vec![None] } else { namespaces.iter().cloned().map(Some).collect() };
        let ids =
            Kind::all().flat_map(|kind| scopes.iter().cloned().map(move |scope| WatchId { kind, scope }));
        let sources = Arc::new(WatchStates::new(ids));
        let cache = Arc::default();
        let queue = Arc::default();
        let declared = Arc::default();
        let watch_declared = |scope| {
            Arc::new(DeclaredWatch {
                scope,
                declared: Arc::clone(&declared),
                cache: Arc::clone(&cache),
                networks: Arc::clone(&queue),
                first_list_ended: SetOnce::new(),
            })
        };
        let of_applications = scopes.into_iter().map(watch_declared).collect();
        Self {
            client,
            cache,
            nodes: Arc::default(),
            declared,
            of_applications,
            started: Arc::default(),
            queue,
            sources,
        }
    }

    /// Waits until each watch of declared applications has listed them, or has recorded why it cannot. A plan
    /// before that would lock them out.
    pub(crate) async fn await_declared(&self) {
        for watch in &self.of_applications {
            watch.first_list_ended.wait().await;
        }
    }

    /// Runs all watches. Never returns.
    pub(crate) async fn run(&self) {
        let mut tasks = JoinSet::new();
        for id in self.sources.ids() {
            tasks.spawn(self.clone().watch(id));
        }
        tasks.spawn(Arc::clone(&self.nodes).watch(self.client.clone(), watch_config()));
        for watch in &self.of_applications {
            tasks.spawn(Arc::clone(watch).run(self.client.clone(), watch_config()));
        }
        while tasks.join_next().await.is_some() {}
    }

    async fn watch(self, id: WatchId) {
        match id.kind {
            Kind::SorchaPeerNetwork => self.watch_manifests(&id).await,
            Kind::PodMonitor => self.watch_pod_monitors(&id).await,
            Kind::TlsRoute => self.watch_routes(&id).await,
            Kind::Service => {
                let content = |service: &DynamicObject| Some(Content::Service(balancer_host(&service.data)));
                self.watch_objects(&id, LABELS_OWNED, content).await;
            }
            Kind::StatefulSet => {
                let content = |set: &Set| Some(Content::Set(pod::set(set)?.into()));
                self.watch_objects(&id, LABELS_OWNED, content).await;
            }
            Kind::Pod => {
                let content = |pod: &Pod| Some(Content::Pod(pod::pod(pod)?.into()));
                self.watch_objects(&id, LABELS_PEERS, content).await;
            }
            Kind::PersistentVolumeClaim => {
                let content = |claim: &Claim| Some(Content::Claim(pod::claim(claim)?.into()));
                self.watch_objects(&id, LABELS_PEERS, content).await;
            }
            _ => self.watch_metadata(&id).await,
        }
    }

    async fn watch_metadata(&self, id: &WatchId) {
        let content = |_: &PartialObjectMeta<DynamicObject>| Some(Content::Metadata);
        self.watch_objects(id, LABELS_OWNED, content).await;
    }

    /// Manifests belong to users, so they are watched without a label selector.
    async fn watch_manifests(&self, id: &WatchId) {
        let content = |stored: &DynamicObject| {
            let mut manifest = StoredManifest::read(stored.clone());
            manifest.object.metadata.managed_fields = None;
            if let Some(annotations) = &mut manifest.object.metadata.annotations {
                annotations.remove("kubectl.kubernetes.io/last-applied-configuration");
            }
            Some(Content::Manifest(Arc::new(manifest)))
        };
        self.watch_objects(id, "", content).await;
    }

    /// Watches PodMonitors while the cluster knows them, and checks for the kind otherwise.
    async fn watch_pod_monitors(&self, id: &WatchId) {
        let is_known = || knows(&self.client, Kind::PodMonitor.api_version(), Kind::PodMonitor.plural());
        let set_known = |is_known| {
            if self.sources.set_pod_monitors(is_known) {
                self.cache.keys().into_iter().for_each(|key| self.queue.add(key));
            }
        };
        loop {
            if matches!(is_known().await, Ok(true)) {
                set_known(true);
                let gone = async {
                    loop {
                        tokio::time::sleep(jittered(DISCOVERY_INTERVAL)).await;
                        if matches!(is_known().await, Ok(false)) {
                            return;
                        }
                    }
                };
                tokio::select! {
                    () = gone => {}
                    () = self.watch_metadata(id) => {}
                }
                set_known(false);
            }
            // The operator is ready without PodMonitors.
            self.sources.set_listed(id);
            tokio::time::sleep(jittered(DISCOVERY_INTERVAL)).await;
        }
    }

    /// Watches TLSRoutes while the cluster knows them and the operator may list them, and checks for both
    /// otherwise.
    async fn watch_routes(&self, id: &WatchId) {
        let content = |route: &DynamicObject| {
            Some(Content::Route(route_answer(&route.data, route.metadata.generation).map(Box::new)))
        };
        let lost = || async {
            loop {
                tokio::time::sleep(jittered(DISCOVERY_INTERVAL)).await;
                if self.sources.was_forbidden(id) || matches!(knows_routes(&self.client).await, Ok(false)) {
                    return;
                }
            }
        };
        loop {
            let support = route_support(&self.client, id.scope.as_deref()).await;
            // An outage of the API server changes nothing that is known.
            if support != RouteSupport::Unknown && self.sources.set_route_support(id, support) {
                self.cache.keys().into_iter().for_each(|key| self.queue.add(key));
            }
            if support == RouteSupport::Available {
                tokio::select! {
                    () = lost() => {}
                    () = self.watch_objects(id, LABELS_OWNED, content) => {}
                }
                continue;
            }
            for (key, name) in self.cache.names(id.kind, id.scope.as_deref()) {
                self.cache.remove(&key, id.kind, &name, None);
            }
            // The operator is ready without routes.
            self.sources.set_listed(id);
            let wait =
                if support == RouteSupport::Unknown { ROUTES_RETRY_INTERVAL } else { DISCOVERY_INTERVAL };
            tokio::time::sleep(jittered(wait)).await;
        }
    }

    async fn watch_objects<K>(&self, id: &WatchId, labels: &str, content: impl Fn(&K) -> Option<Content>)
    where
        K: Resource<DynamicType = ApiResource, Scope = DynamicResourceScope>,
        K: Clone + DeserializeOwned + Debug + Send + 'static,
    {
        let api: Api<K> = id.kind.api(self.client.clone(), id.scope.as_deref());
        let config = if labels.is_empty() { watch_config() } else { watch_config().labels(labels) };
        // Boxed, because the objects in it are large.
        self.follow(id, watcher(api, config).boxed(), content).await;
    }

    fn note_change(&self, kind: Kind, key: NetworkRef) {
        if kind == Kind::SorchaPeerNetwork {
            self.declared.note_manifest(&key);
        }
        self.queue.add(key);
    }

    fn note_start(&self, key: &NetworkRef, content: &Content) {
        if let Content::Pod(cached) = content
            && cached.pod.may_have_run()
        {
            self.started.add(key, &cached.pod.name);
        }
    }

    async fn follow<K: Resource>(
        &self,
        id: &WatchId,
        stream: impl Stream<Item = Result<Event<K>, watcher::Error>>,
        content: impl Fn(&K) -> Option<Content>,
    ) {
        let kind = id.kind;
        let mut stream = pin!(stream);
        // kube's own backoff resets with every list, so it is not used.
        let mut backoff = Backoff::default();
        let mut begun = Instant::now();
        // The objects seen so far in a list that is in progress.
        let mut listed: Option<BTreeSet<(NetworkRef, Box<str>)>> = None;
        loop {
            let event = match stream.try_next().await {
                Ok(Some(event)) => event,
                Ok(None) => return,
                Err(error) => {
                    self.sources.set_failed(id, &error);
                    if matches!(error, watcher::Error::WatchFailed(_))
                        && begun.elapsed() >= WATCH_SUCCESS_AFTER
                    {
                        backoff.reset();
                    }
                    let wait = backoff.after(class(error));
                    tokio::time::sleep(wait).await;
                    begun = Instant::now();
                    continue;
                }
            };
            if let Event::Apply(object) | Event::InitApply(object) | Event::Delete(object) = &event
                && kind == Kind::ConfigMap
            {
                self.declared.note_config_map(object.meta());
            }
            match event {
                Event::Init => listed = Some(BTreeSet::new()),
                Event::Apply(object) | Event::InitApply(object) => {
                    backoff.reset();

                    let Some((key, name)) = place_of(kind, object.meta()) else { continue };
                    let Some(content) = content(&object) else { continue };
                    self.note_start(&key, &content);
                    let is_news =
                        self.cache.update(&key, kind, &name, CachedObject::new(object.meta(), content));
                    if let Some(listed) = &mut listed {
                        listed.insert((key.clone(), name));
                    }
                    if is_news {
                        self.note_change(kind, key);
                    }
                }
                Event::Delete(object) => {
                    let Some((key, name)) = place_of(kind, object.meta()) else { continue };
                    if let Some(content) = content(&object).filter(|_| kind == Kind::Pod) {
                        self.note_start(&key, &content);
                    }
                    self.cache.remove(&key, kind, &name, object.meta().uid.as_deref());
                    // Queue the network even if a reconcile has removed the object from the cache already:
                    // its next steps may wait for the deletion.
                    self.note_change(kind, key);
                }
                Event::InitDone => {
                    let listed = listed.take().unwrap_or_default();
                    if kind == Kind::Pod {
                        self.started.note_gap(id.scope.as_deref());
                    }
                    for at in self.cache.names(kind, id.scope.as_deref()) {
                        if !listed.contains(&at) && self.cache.remove(&at.0, kind, &at.1, None) {
                            self.note_change(kind, at.0);
                        }
                    }
                    backoff.reset();
                    self.sources.set_listed(id);
                }
            }
        }
    }
}

/// The backoff class of a watch error. Refusals are retried as quickly as outages, because a missing
/// permission may be granted at any time.
fn class(error: watcher::Error) -> ErrorClass {
    let class = match error {
        watcher::Error::InitialListFailed(error)
        | watcher::Error::WatchStartFailed(error)
        | watcher::Error::WatchFailed(error) => ApiError::new("", error).class(),
        watcher::Error::WatchError(_) | watcher::Error::NoResourceVersion => ErrorClass::Unavailable,
    };
    if class == ErrorClass::Refused { ErrorClass::Unavailable } else { class }
}

/// Returns the network that an object belongs to, and the object's name. The owner reference decides; without
/// one the labels do, which are less reliable.
fn place_of(kind: Kind, metadata: &ObjectMeta) -> Option<(NetworkRef, Box<str>)> {
    let name = metadata.name.as_ref()?;
    let mut owners = metadata.owner_references.iter().flatten();
    let owner = owners.find(|owner| owner.controller == Some(true) && owner.kind == sorcha_crds::KIND);
    let network = match owner {
        _ if kind == Kind::SorchaPeerNetwork => name,
        Some(owner) => &owner.name,
        None => metadata.labels.as_ref()?.get(LABEL_NETWORK)?,
    };
    let network = NetworkRef { namespace: metadata.namespace.clone()?, network: network.clone() };
    Some((network, name.as_str().into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    type Object = PartialObjectMeta<DynamicObject>;

    /// Total time without a watch, if the watch fails `times` times, each time after running for `stands`.
    async fn blind(stands: Duration, times: u32) -> Duration {
        let failing_service = tower::service_fn(|_: http::Request<kube::client::Body>| async {
            Err::<http::Response<kube::client::Body>, _>(std::io::Error::other("this test sends no request"))
        });
        let watches = Watches {
            nodes: Arc::default(),
            declared: Arc::default(),
            of_applications: Vec::new(),
            client: Client::new(failing_service, "default"),
            cache: Arc::default(),
            started: Arc::default(),
            queue: Arc::default(),
            sources: Arc::default(),
        };
        let stream = futures::stream::unfold(0, |broken| async move {
            tokio::time::sleep(stands).await;
            let error = kube::Error::Service("cut".into());
            (broken < times)
                .then(|| (Err::<Event<Object>, _>(watcher::Error::WatchFailed(error)), broken + 1))
        });
        let begin = Instant::now();
        watches.follow(&WatchId { kind: Kind::Service, scope: None }, stream, |_| None).await;
        begin.elapsed().saturating_sub(stands * (times + 1))
    }

    #[tokio::test(start_paused = true)]
    async fn a_watch_that_worked_is_taken_up_again_at_once() {
        let idle = blind(Duration::from_secs(60), 20).await;
        assert!(idle <= Duration::from_secs(10), "blind for {idle:?} in 20 minutes");
        let failing = blind(Duration::from_millis(10), 20).await;
        assert!(failing >= Duration::from_secs(200), "20 watches that did not work within {failing:?}");
    }

    /// Runs the manifest watch against these responses. Returns each network's name and its first invalid
    /// field.
    async fn watched(
        list: serde_json::Value,
        events: Vec<serde_json::Value>,
    ) -> Vec<(String, Option<String>)> {
        let lines: Vec<String> = events.iter().map(serde_json::Value::to_string).collect();
        let events = lines.join("\n") + "\n";
        let watched = std::sync::atomic::AtomicBool::new(false);
        let server = tower::service_fn(move |request: http::Request<kube::client::Body>| {
            let is_watch = request.uri().query().is_some_and(|query| query.contains("watch=true"));
            let is_over = is_watch && watched.swap(true, std::sync::atomic::Ordering::Relaxed);
            let answer = if is_watch { events.clone() } else { list.to_string() };
            async move {
                if is_over {
                    std::future::pending::<()>().await;
                }
                Ok::<_, tower::BoxError>(http::Response::new(kube::client::Body::from(answer.into_bytes())))
            }
        });
        let cache: Arc<Cache> = Arc::default();
        let watches = Watches {
            nodes: Arc::default(),
            declared: Arc::default(),
            of_applications: Vec::new(),
            client: Client::new(server, "default"),
            cache: Arc::clone(&cache),
            started: Arc::default(),
            queue: Arc::default(),
            sources: Arc::default(),
        };
        let id = WatchId { kind: Kind::SorchaPeerNetwork, scope: None };
        drop(tokio::time::timeout(Duration::from_secs(60), watches.watch_manifests(&id)).await);
        let found = cache.keys().into_iter().map(|key| {
            let manifest = cache.network(&key).and_then(|it| it.manifest().cloned()).expect("it has one");
            (key.network, manifest.validate().err().map(|invalid| invalid.problems[0].path.clone()))
        });
        found.collect()
    }

    #[tokio::test(start_paused = true)]
    async fn an_unreadable_manifest_hides_no_other() {
        let manifest = |name: &str, version: u32, spec: serde_json::Value| {
            serde_json::json!({
                "apiVersion": "sorcha.org/v1alpha1", "kind": "SorchaPeerNetwork", "spec": spec,
                "metadata": {"name": name, "namespace": "a", "uid": name, "resourceVersion": version.to_string()},
            })
        };
        let list = serde_json::json!({
            "apiVersion": "sorcha.org/v1alpha1", "kind": "SorchaPeerNetworkList", "metadata": {"resourceVersion": "5"},
            "items": [
                manifest("one", 1, serde_json::json!({})),
                manifest("packed", 2, serde_json::json!({"links": {"compression": "zstd"}})),
                manifest("two", 3, serde_json::json!({"replicas": 2})),
            ],
        });
        let event = |object| serde_json::json!({"type": "ADDED", "object": object});
        let events = vec![
            event(manifest("many", 6, serde_json::json!({"replicas": "many"}))),
            event(manifest("three", 7, serde_json::json!({"replicas": 3}))),
        ];
        let entry = |name: &str, field: Option<&str>| (name.to_owned(), field.map(str::to_owned));
        let wanted = [
            entry("many", Some("spec.replicas")),
            entry("one", None),
            entry("packed", Some("spec.links.compression")),
            entry("three", None),
            entry("two", None),
        ];
        assert_eq!(watched(list, events).await, wanted);
    }
}
