//! The cache of watched Kubernetes objects, by network. Watches and the responses to the operator's own requests fill it, and reconciles
//! read it. It keeps manifests whole, and of other objects only the fields that the planner needs. It also remembers which objects matched
//! the plan ("verified"), so that a reconcile need not read them again.
//!
//! Its size is bounded by the objects in the cluster with the operator's labels: about 2 KB for the objects of a network and 0.5 KB
//! for each pod (estimate; `cargo xtask bench operator` measures the whole).

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use parking_lot::Mutex;
use sorcha_operator_kube::{Kind, StoredManifest};
use sorcha_operator_plan::observed::{ObservedClaim, ObservedPod};
use sorcha_pki::enrolment::NetworkRef;

/// A manifest, or an object with the operator's labels.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct CachedObject {
    /// `metadata.uid`.
    pub uid: Box<str>,
    /// `metadata.resourceVersion`.
    pub resource_version: Box<str>,
    /// uid of its controlling owner.
    pub controller: Option<Box<str>>,
    /// Hash that changes whenever a field that the operator may own changes.
    version: u64,
    /// The version at which the object matched the plan, with the digest of the planned object.
    verified: Option<(u64, Box<str>)>,
    /// A watch has reported the object, so it will also report its removal. An object that is known only from an API response may have
    /// been removed before that response arrived.
    is_watched: bool,
    pub(super) content: Content,
}

/// What the cache keeps of an object besides its metadata.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Content {
    /// Nothing.
    Metadata,
    Manifest(Arc<StoredManifest>),
    Set(Box<CachedSet>),
    Pod(Box<CachedPod>),
    Claim(Box<CachedClaim>),
}

/// A StatefulSet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct CachedSet {
    pub(super) pool: Box<str>,
    pub(super) replicas: u32,
    pub(super) stopped: u32,
    pub(super) is_settled: bool,
    pub(super) update_revision: Option<Box<str>>,
    /// Annotation `sorcha.org/rendered`, as text, which needs several times less memory than the parsed value.
    pub(super) rendered: Option<Box<str>>,
    /// The immutable fields, as text.
    pub(super) immutable: Box<str>,
}

/// A pod, with its pool and ordinal by label and name.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct CachedPod {
    pub(super) pool: Box<str>,
    pub(super) ordinal: u32,
    pub(super) pod: ObservedPod,
}

/// A claim, with the name of its StorageClass.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct CachedClaim {
    pub claim: ObservedClaim,
    pub class: Option<Box<str>>,
    /// It has no owner and lacks an annotation of [`sorcha_operator_plan::names::keep_annotations`].
    pub is_unprotected: bool,
}

impl CachedObject {
    pub(super) fn new(metadata: &ObjectMeta, content: Content) -> Self {
        let mut owners = metadata.owner_references.iter().flatten();
        let controller = owners.find(|owner| owner.controller == Some(true));
        Self {
            uid: metadata.uid.as_deref().unwrap_or_default().into(),
            resource_version: metadata.resource_version.as_deref().unwrap_or_default().into(),
            controller: controller.map(|owner| owner.uid.as_str().into()),
            version: version(metadata),
            verified: None,
            is_watched: false,
            content,
        }
    }

    /// Compares resource versions. False if they are not numbers.
    fn is_newer(&self, than: &Self) -> bool {
        match (self.resource_version.parse::<u64>(), than.resource_version.parse::<u64>()) {
            (Ok(this), Ok(than)) => this > than,
            _ => false,
        }
    }

    /// Whether the object matched some plan at this version.
    fn was_verified_at(&self, version: u64) -> bool {
        self.verified.as_ref().is_some_and(|(verified, _)| *verified == version)
    }

    /// Whether the object still exists and matches the planned object with this digest.
    pub(crate) fn is_verified(&self, digest: &str) -> bool {
        let is_same = |(version, it): &(u64, Box<str>)| *version == self.version && **it == *digest;
        self.is_watched && self.verified.as_ref().is_some_and(is_same)
    }
}

/// A hash that changes when an object changes. For objects with a generation it covers that and their metadata, because changes of the
/// status do not matter. For other objects it covers the resource version.
fn version(metadata: &ObjectMeta) -> u64 {
    let mut hasher = DefaultHasher::new();
    match metadata.generation {
        Some(generation) => {
            generation.hash(&mut hasher);
            metadata.labels.hash(&mut hasher);
            metadata.annotations.hash(&mut hasher);
            let owners = metadata.owner_references.iter().flatten();
            owners.for_each(|owner| (&owner.uid, owner.controller).hash(&mut hasher));
            metadata.deletion_timestamp.is_some().hash(&mut hasher);
        }
        None => metadata.resource_version.hash(&mut hasher),
    }
    hasher.finish()
}

/// All objects of one network, by kind and name. The manifest is missing if only objects are left.
#[derive(Debug, Clone, Default)]
pub(crate) struct Network(pub(super) BTreeMap<(Kind, Box<str>), CachedObject>);

impl Network {
    /// Its manifest.
    pub(crate) fn manifest(&self) -> Option<&Arc<StoredManifest>> {
        self.0.values().find_map(|object| match &object.content {
            Content::Manifest(manifest) => Some(manifest),
            _ => None,
        })
    }
}

/// The cache. Its lock is never held across an await.
#[derive(Debug, Default)]
pub(crate) struct Cache {
    networks: Mutex<BTreeMap<NetworkRef, Network>>,
}

impl Cache {
    /// Adds or replaces an object that a watch has reported. Returns whether the network must be reconciled.
    pub(super) fn update(&self, key: &NetworkRef, kind: Kind, name: &str, mut seen: CachedObject) -> bool {
        seen.is_watched = true;
        let mut networks = self.networks.lock();
        let objects = &mut networks.entry(key.clone()).or_default().0;
        let place = (kind, Box::from(name));
        let Some(before) = objects.get(&place).filter(|before| before.uid == seen.uid) else {
            objects.insert(place, seen);
            return true;
        };
        let is_known = match (&before.content, &seen.content) {
            // The cache already has a newer version from an API response.
            (Content::Set(_), _) if before.is_newer(&seen) => return false,
            (Content::Pod(_) | Content::Claim(_), content) => before.content == *content,
            // The operator's own writes need no reconcile, but the StatefulSet controller's reaction to them does.
            (Content::Set(before), Content::Set(set))
                if before.is_settled != set.is_settled || before.update_revision != set.update_revision =>
            {
                false
            }
            _ => before.version == seen.version || before.was_verified_at(seen.version),
        };
        seen.verified.clone_from(&before.verified);
        objects.insert(place, seen);
        !is_known
    }

    /// Removes an object and returns whether it was cached. If `uid` is given, a newer object of the same name is kept.
    pub(crate) fn remove(&self, key: &NetworkRef, kind: Kind, name: &str, uid: Option<&str>) -> bool {
        let mut networks = self.networks.lock();
        let Some(Network(objects)) = networks.get_mut(key) else { return false };
        let place = (kind, Box::from(name));
        let is_it = objects.get(&place).is_some_and(|seen| uid.is_none_or(|uid| *uid == *seen.uid));
        if is_it {
            objects.remove(&place);
            if objects.is_empty() {
                networks.remove(key);
            }
        }
        is_it
    }

    /// Names of all cached objects of a kind, in a namespace or in all.
    pub(super) fn names(&self, kind: Kind, namespace: Option<&str>) -> Vec<(NetworkRef, Box<str>)> {
        let networks = self.networks.lock();
        let wanted = networks.iter().filter(|(key, _)| namespace.is_none_or(|it| it == key.namespace));
        let names = wanted.flat_map(|(key, network)| {
            let names = network.0.keys().filter(move |(it, _)| *it == kind);
            names.map(move |(_, name)| (key.clone(), name.clone()))
        });
        names.collect()
    }

    /// A copy of a network.
    pub(crate) fn network(&self, key: &NetworkRef) -> Option<Network> {
        self.networks.lock().get(key).cloned()
    }

    /// All networks that have a manifest.
    pub(crate) fn keys(&self) -> Vec<NetworkRef> {
        self.names(Kind::SorchaPeerNetwork, None).into_iter().map(|(key, _)| key).collect()
    }

    /// One object.
    pub(crate) fn object(&self, key: &NetworkRef, kind: Kind, name: &str) -> Option<CachedObject> {
        self.networks.lock().get(key)?.0.get(&(kind, name.into())).cloned()
    }

    /// Records a change of a claim before the watch reports it.
    pub(crate) fn change_claim(&self, key: &NetworkRef, name: &str, change: impl FnOnce(&mut CachedClaim)) {
        let mut networks = self.networks.lock();
        let objects = networks.get_mut(key).map(|network| &mut network.0);
        let claim = objects.and_then(|it| it.get_mut(&(Kind::PersistentVolumeClaim, name.into())));
        if let Some(CachedObject { content: Content::Claim(claim), .. }) = claim {
            change(claim);
        }
    }

    /// Records an object from an API response as matching the plan.
    pub(crate) fn set_verified(
        &self,
        key: &NetworkRef,
        kind: Kind,
        name: &str,
        mut seen: CachedObject,
        digest: &str,
    ) {
        seen.verified = Some((seen.version, digest.into()));
        let mut networks = self.networks.lock();
        let objects = &mut networks.entry(key.clone()).or_default().0;
        match objects.get_mut(&(kind, name.into())).filter(|before| before.uid == seen.uid) {
            // A watch has already reported a newer version.
            Some(newer) if newer.is_newer(&seen) => newer.verified = seen.verified,
            Some(before) => *before = CachedObject { is_watched: before.is_watched, ..seen },
            None => _ = objects.insert((kind, name.into()), seen),
        }
    }

    /// Updates a cached StatefulSet from an API response, before the watch reports it. Returns whether its spec differs from the cached
    /// one.
    pub(crate) fn update_set(&self, key: &NetworkRef, name: &str, seen: CachedObject) -> bool {
        let mut networks = self.networks.lock();
        let Some(Network(objects)) = networks.get_mut(key) else { return false };
        let place = (Kind::StatefulSet, name.into());
        match objects.get_mut(&place) {
            Some(before) if before.uid == seen.uid => {
                if before.is_newer(&seen) {
                    return false;
                }
                let has_changed = match (&before.content, &seen.content) {
                    (Content::Set(before), Content::Set(set)) => !set.has_same_spec(before),
                    _ => false,
                };
                before.content = seen.content;
                has_changed
            }
            _ => {
                objects.insert(place, seen);
                true
            }
        }
    }
}

impl CachedSet {
    /// Whether all but the status is equal.
    fn has_same_spec(&self, other: &Self) -> bool {
        (self.replicas, self.stopped) == (other.replicas, other.stopped)
            && (&self.rendered, &self.immutable) == (&other.rendered, &other.immutable)
    }
}
