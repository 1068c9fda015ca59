//! The cache of `SorchaApplication` objects, each with its network's last verdict. A change queues the
//! application for the reconciler of its ConfigMap and status.
//!
//! Its size is bounded by the objects in the cluster: about 2 KB each (estimate).

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use kube::core::{DynamicObject, ObjectMeta};
use parking_lot::Mutex;
use serde_json::Value;
use sorcha_crds::{Problem, SorchaApplication, SorchaApplicationSpec, SorchaApplicationStatus};
use sorcha_operator_plan::declared::{
    DeclaredApplication, ListFault, ObjectVerdict, ObservedDeclarations, Verdict,
};
use sorcha_operator_plan::names::LABEL_APPLICATION;
use sorcha_pki::enrolment::NetworkRef;

use crate::queue::Queue;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ApplicationRef {
    pub(crate) namespace: String,
    pub(crate) name: String,
}

impl ApplicationRef {
    pub(super) fn of(declared: &DeclaredApplication) -> Self {
        Self { namespace: declared.namespace.clone(), name: declared.name.clone() }
    }
}

impl fmt::Display for ApplicationRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.namespace, self.name)
    }
}

#[derive(Debug, Clone)]
pub(crate) struct CachedApplication {
    pub(crate) declared: Arc<DeclaredApplication>,
    pub(crate) status: SorchaApplicationStatus,
    pub(crate) verdict: Verdict,
    /// `metadata.resourceVersion`, if it is a number.
    version: Option<u64>,
}

impl CachedApplication {
    /// Decodes an object. A spec that cannot be decoded becomes a problem of this object alone.
    pub(super) fn read(mut stored: DynamicObject) -> Self {
        let mut take = |field: &str| stored.data.get_mut(field).map_or_default(Value::take);
        let spec = serde_json::from_value::<SorchaApplicationSpec>(take("spec"));
        let status = serde_json::from_value(take("status")).unwrap_or_default();
        let unreadable = spec.as_ref().err().map(|error| Problem::new("spec", format!("{error}.")));
        let version = stored.metadata.resource_version.as_ref().and_then(|text| text.parse().ok());
        let object =
            SorchaApplication { metadata: stored.metadata, spec: spec.unwrap_or_default(), status: None };
        let mut declared = DeclaredApplication::new(object);
        if let Some(problem) = unreadable {
            declared.problems = vec![problem];
        }
        Self { declared: Arc::new(declared), status, verdict: Verdict::Pending, version }
    }

    fn is_of(&self, key: &NetworkRef) -> bool {
        self.declared.spec.network.name == key.network && self.declared.network_namespace() == key.namespace
    }
}

pub(crate) fn network_of(declared: &DeclaredApplication) -> NetworkRef {
    NetworkRef {
        namespace: declared.network_namespace().to_owned(),
        network: declared.spec.network.name.clone(),
    }
}

/// All declared applications. Its locks are never held across an await.
#[derive(Debug, Default)]
pub(crate) struct DeclaredCache {
    objects: Mutex<BTreeMap<ApplicationRef, CachedApplication>>,
    /// By the namespace of a watch; `None` stands for the whole cluster.
    faults: Mutex<BTreeMap<Option<String>, ListFault>>,
    /// Receives the applications whose ConfigMap or status may be out of date.
    pub(crate) queue: Queue<ApplicationRef>,
}

impl DeclaredCache {
    pub(crate) fn get(&self, key: &ApplicationRef) -> Option<CachedApplication> {
        self.objects.lock().get(key).cloned()
    }

    /// What the plan of a network needs.
    pub(crate) fn observe(&self, network: &NetworkRef) -> ObservedDeclarations {
        // Read first: a list adds its objects before it clears its fault.
        let faults = self.faults.lock().clone();
        let fault = faults.into_values().max_by_key(|fault| matches!(fault, ListFault::Failed(_)));
        let objects = self.objects.lock();
        let own = objects.values().filter(|cached| cached.is_of(network));
        ObservedDeclarations { objects: own.map(|cached| Arc::clone(&cached.declared)).collect(), fault }
    }

    /// Replaces the verdicts of a network. A verdict about an earlier version of an object is dropped.
    pub(crate) fn set_verdicts(&self, network: &NetworkRef, verdicts: &[ObjectVerdict]) {
        let by_key: BTreeMap<_, _> =
            verdicts.iter().map(|verdict| (ApplicationRef::of(&verdict.object), verdict)).collect();
        for (key, cached) in self.objects.lock().iter_mut().filter(|(_, cached)| cached.is_of(network)) {
            let current = by_key.get(key).filter(|verdict| verdict.object == cached.declared);
            let verdict = current.map_or(&Verdict::Pending, |current| &current.verdict);
            if cached.verdict != *verdict {
                cached.verdict = verdict.clone();
                self.queue.add(key.clone());
            }
        }
    }

    /// Records the operator's write of a status before the watch reports it. `response` is the API server's
    /// answer.
    pub(crate) fn set_status(&self, key: &ApplicationRef, status: SorchaApplicationStatus, response: &Value) {
        let version = response["metadata"]["resourceVersion"].as_str().and_then(|text| text.parse().ok());
        if let Some(cached) = self.objects.lock().get_mut(key).filter(|cached| cached.version < version) {
            cached.status = status;
            cached.version = version;
        }
    }

    /// Adds or replaces an object. Returns the versions whose networks must be planned again.
    pub(super) fn update(&self, seen: CachedApplication) -> Vec<Arc<DeclaredApplication>> {
        let key = ApplicationRef::of(&seen.declared);
        let mut objects = self.objects.lock();
        if let Some(cached) = objects.get_mut(&key).filter(|cached| cached.declared == seen.declared) {
            if cached.version <= seen.version {
                cached.version = seen.version;
                if std::mem::replace(&mut cached.status, seen.status) != cached.status {
                    self.queue.add(key);
                }
            }
            return Vec::new();
        }
        let mut changed = vec![Arc::clone(&seen.declared)];
        changed.extend(objects.insert(key.clone(), seen).map(|before| before.declared));
        self.queue.add(key);
        changed
    }

    pub(super) fn remove(&self, key: &ApplicationRef) -> Option<Arc<DeclaredApplication>> {
        let removed = self.objects.lock().remove(key)?;
        self.queue.add(key.clone());
        Some(removed.declared)
    }

    /// The objects in a namespace, or in all.
    pub(super) fn keys(&self, namespace: Option<&str>) -> Vec<ApplicationRef> {
        let objects = self.objects.lock();
        objects.keys().filter(|key| namespace.is_none_or(|name| name == key.namespace)).cloned().collect()
    }

    /// Records whether the watch of a namespace works. Returns whether that has changed.
    pub(super) fn set_fault(&self, namespace: Option<&str>, fault: Option<&ListFault>) -> bool {
        let scope = namespace.map(str::to_owned);
        let mut faults = self.faults.lock();
        let before = match fault {
            Some(fault) => faults.insert(scope, fault.clone()),
            None => faults.remove(&scope),
        };
        before.as_ref() != fault
    }

    /// Queues the applications of a network whose manifest has changed or gone.
    pub(super) fn note_manifest(&self, network: &NetworkRef) {
        for (key, _) in self.objects.lock().iter().filter(|(_, cached)| cached.is_of(network)) {
            self.queue.add(key.clone());
        }
    }

    /// Queues the application of a ConfigMap that has changed or gone.
    pub(super) fn note_config_map(&self, metadata: &ObjectMeta) {
        let name = metadata.labels.as_ref().and_then(|labels| labels.get(LABEL_APPLICATION));
        if let (Some(namespace), Some(name)) = (metadata.namespace.clone(), name.cloned()) {
            self.queue.add(ApplicationRef { namespace, name });
        }
    }
}
