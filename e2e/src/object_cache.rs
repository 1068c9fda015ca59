//! The objects that pods mount, kept current by watches as a kubelet keeps them. Reading them at each check
//! of each pod would take most of an API server's time.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use kube::core::WatchEvent;
use serde_json::Value;

use crate::pod_files::text;
use crate::rest::{Rest, path, runtime};

const RESOURCES: [&str; 3] = ["configmaps", "secrets", "persistentvolumeclaims"];
/// From the end of a watch to the next one.
const WATCH_RETRY_DELAY: Duration = Duration::from_millis(100);

/// Resource, namespace and name.
type Key = (&'static str, String, String);

/// All ConfigMaps, Secrets and claims of a server. Clones share one state.
#[derive(Clone)]
pub(crate) struct ObjectCache {
    rest: Rest,
    objects: Arc<Mutex<BTreeMap<Key, Value>>>,
}

impl ObjectCache {
    /// Watches until `stop` is set.
    pub(crate) fn start(rest: Rest, stop: &Arc<AtomicBool>) -> Self {
        let cache = Self { rest, objects: Arc::default() };
        for resource in RESOURCES {
            runtime().spawn(cache.clone().follow(resource, stop.clone()));
        }
        cache
    }

    /// The object as the watch last saw it, otherwise from the server.
    pub(crate) fn get(
        &self,
        resource: &'static str,
        namespace: &str,
        name: &str,
    ) -> anyhow::Result<Option<Value>> {
        let cached = self.lock().get(&(resource, namespace.to_owned(), name.to_owned())).cloned();
        cached.map_or_else(|| self.rest.get(&path(resource, namespace, name)), |object| Ok(Some(object)))
    }

    async fn follow(self, resource: &'static str, stop: Arc<AtomicBool>) {
        let key = |object: &Value| {
            (resource, text(&object["metadata"]["namespace"]), text(&object["metadata"]["name"]))
        };
        let apply = |event: WatchEvent<Value>| {
            match event {
                WatchEvent::Added(object) | WatchEvent::Modified(object) => {
                    drop(self.lock().insert(key(&object), object));
                }
                WatchEvent::Deleted(object) => drop(self.lock().remove(&key(&object))),
                WatchEvent::Bookmark(_) | WatchEvent::Error(_) => {}
            }
            !stop.load(Ordering::Relaxed)
        };
        while !stop.load(Ordering::Relaxed) {
            let _ended = self.rest.watch(&path(resource, "", ""), "0", apply).await;
            // The next watch does not report what is deleted meanwhile.
            self.lock().retain(|(of, _, _), _| *of != resource);
            tokio::time::sleep(WATCH_RETRY_DELAY).await;
        }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<Key, Value>> {
        self.objects.lock().expect("the mutex is never poisoned")
    }
}
