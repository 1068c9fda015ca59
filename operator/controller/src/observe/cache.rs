//! The cache of watched Kubernetes objects, by network. Watches and the responses to the operator's own
//! requests fill it, and reconciles read it. It keeps manifests whole, and of other objects only the fields
//! that the planner needs. It also remembers which objects matched the plan ("verified"), so that a reconcile
//! need not read them again.
//!
//! Its size is bounded by the objects in the cluster with the operator's labels: about 2 KB for the objects
//! of a network and 0.5 KB for each pod (estimate; `cargo xtask bench operator` measures the whole).

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use parking_lot::Mutex;
use sorcha_operator_kube::{Kind, StoredManifest};
use sorcha_operator_plan::exposure::RouteAnswer;
use sorcha_operator_plan::names::ANNOTATION_COMMON_METADATA;
use sorcha_operator_plan::observed::{ObservedClaim, ObservedPod};
use sorcha_pki::enrolment::NetworkRef;

/// A manifest, or an object with the operator's labels.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct CachedObject {
    /// [`ANNOTATION_COMMON_METADATA`].
    pub common_metadata: Option<Box<str>>,
    pub uid: Box<str>,
    pub resource_version: Box<str>,
    /// uid of its controlling owner.
    pub controller: Option<Box<str>>,
    /// Hash that changes whenever a field that the operator may own changes.
    version: u64,
    /// The version at which the object matched the plan, with the digest of the planned object.
    verified: Option<(u64, Box<str>)>,
    /// A watch has reported the object, so it will also report its removal. An object that is known only from
    /// an API response may have been removed before that response arrived.
    is_watched: bool,
    /// This version came in an API response, and the watch may still report older ones.
    is_ahead_of_watch: bool,
    /// An API response has brought a status that no reconcile has read. The watch's event for it must cause
    /// one.
    has_unread_status: bool,
    pub(super) content: Content,
}

/// What the cache keeps of an object besides its metadata.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Content {
    Metadata,
    Manifest(Arc<StoredManifest>),
    Set(Box<CachedSet>),
    Pod(Box<CachedPod>),
    Claim(Box<CachedClaim>),
    /// The name or IP address of the Service's load balancer.
    Service(Option<Box<str>>),
    Route(Option<Box<RouteAnswer>>),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct CachedSet {
    pub(super) pool: Box<str>,
    pub(super) replicas: u32,
    pub(super) stopped: u32,
    pub(super) is_settled: bool,
    pub(super) update_revision: Option<Box<str>>,
    /// Annotation `sorcha.org/rendered`, as text, which needs several times less memory than the parsed
    /// value.
    pub(super) rendered: Option<Box<str>>,
    /// The immutable fields, as text.
    pub(super) immutable: Box<str>,
    pub(super) created_unix_ms: i64,
}

/// A pod, with its pool and ordinal by label and name.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct CachedPod {
    pub(super) pool: Box<str>,
    pub(super) ordinal: u32,
    pub(super) pod: ObservedPod,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct CachedClaim {
    pub claim: ObservedClaim,

    /// It has no owner and lacks an annotation of [`sorcha_operator_plan::names::keep_annotations`].
    pub is_unprotected: bool,
}

impl CachedObject {
    pub(super) fn new(metadata: &ObjectMeta, content: Content) -> Self {
        let mut owners = metadata.owner_references.iter().flatten();
        let controller = owners.find(|owner| owner.controller == Some(true));
        Self {
            common_metadata: metadata
                .annotations
                .as_ref()
                .and_then(|all| all.get(ANNOTATION_COMMON_METADATA))
                .map(|text| text.as_str().into()),
            uid: metadata.uid.as_deref().unwrap_or_default().into(),
            resource_version: metadata.resource_version.as_deref().unwrap_or_default().into(),
            controller: controller.map(|owner| owner.uid.as_str().into()),
            version: version(metadata),
            verified: None,
            is_watched: false,
            is_ahead_of_watch: true,
            has_unread_status: false,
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

    /// Takes the content and resource version of an API response that is not older than this object.
    fn take_response(&mut self, response: Self) {
        if let (Content::Set(before), Content::Set(set)) = (&self.content, &response.content) {
            self.has_unread_status |= set.is_settled && !set.has_same_status(before);
        }
        if matches!(self.content, Content::Service(_) | Content::Route(_)) {
            self.has_unread_status |= self.content != response.content;
        }
        self.is_ahead_of_watch |= response.is_newer(self);
        self.resource_version = response.resource_version;
        self.content = response.content;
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

/// A hash that changes when an object changes. For objects with a generation it covers that and their
/// metadata, because changes of the status do not matter. For other objects it covers the resource version.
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
        seen.is_ahead_of_watch = false;
        let mut networks = self.networks.lock();
        let objects = &mut networks.entry(key.clone()).or_default().0;
        let place = (kind, Box::from(name));
        let Some(before) = objects.get(&place).filter(|before| before.uid == seen.uid) else {
            objects.insert(place, seen);
            return true;
        };
        let is_known = match (&before.content, &seen.content) {
            (Content::Set(_) | Content::Claim(_) | Content::Service(_) | Content::Route(_), _)
                if before.is_ahead_of_watch && before.is_newer(&seen) =>
            {
                return false;
            }
            _ if before.has_unread_status => false,
            (Content::Pod(_) | Content::Claim(_), content) => before.content == *content,
            // The operator's own writes need no reconcile, but the StatefulSet controller's reaction to them
            // does.
            (Content::Set(before), Content::Set(set)) if !set.has_same_status(before) => false,
            (Content::Service(_) | Content::Route(_), content) if before.content != *content => false,
            _ => before.version == seen.version || before.was_verified_at(seen.version),
        };
        seen.verified.clone_from(&before.verified);
        objects.insert(place, seen);
        !is_known
    }

    /// Removes an object and returns whether it was cached. If `uid` is given, a newer object of the same
    /// name is kept.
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

    pub(crate) fn network(&self, key: &NetworkRef) -> Option<Network> {
        self.networks.lock().get(key).cloned()
    }

    pub(crate) fn manifest(&self, key: &NetworkRef) -> Option<Arc<StoredManifest>> {
        self.networks.lock().get(key)?.manifest().cloned()
    }

    /// All networks that have a manifest.
    pub(crate) fn keys(&self) -> Vec<NetworkRef> {
        self.names(Kind::SorchaPeerNetwork, None).into_iter().map(|(key, _)| key).collect()
    }

    pub(crate) fn object(&self, key: &NetworkRef, kind: Kind, name: &str) -> Option<CachedObject> {
        self.networks.lock().get(key)?.0.get(&(kind, name.into())).cloned()
    }

    /// Records the operator's change of a claim before the watch reports it. `response` is the API server's
    /// answer to that change.
    pub(crate) fn change_claim(
        &self,
        key: &NetworkRef,
        name: &str,
        response: CachedObject,
        change: impl FnOnce(&mut CachedClaim),
    ) {
        let mut networks = self.networks.lock();
        let objects = networks.get_mut(key).map(|network| &mut network.0);
        let cached = objects.and_then(|it| it.get_mut(&(Kind::PersistentVolumeClaim, name.into())));
        if let Some(cached) = cached.filter(|it| it.uid == response.uid && !it.is_newer(&response))
            && let Content::Claim(mut claim) = cached.content.clone()
        {
            change(&mut claim);
            cached.take_response(CachedObject { content: Content::Claim(claim), ..response });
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
            Some(before) => {
                before.version = seen.version;
                before.verified = seen.verified.take();
                before.controller = seen.controller.take();
                before.take_response(seen);
            }
            None => _ = objects.insert((kind, name.into()), seen),
        }
    }

    /// Updates a cached StatefulSet from an API response, before the watch reports it. Returns whether its
    /// spec differs from the cached one.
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
                before.take_response(seen);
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
    fn has_same_status(&self, other: &Self) -> bool {
        (self.is_settled, &self.update_revision) == (other.is_settled, &other.update_revision)
    }

    /// Whether all but the status is equal.
    fn has_same_spec(&self, other: &Self) -> bool {
        (self.replicas, self.stopped) == (other.replicas, other.stopped)
            && (&self.rendered, &self.immutable) == (&other.rendered, &other.immutable)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NAME: &str = "ledger-0";
    const CLAIM: Kind = Kind::PersistentVolumeClaim;

    fn empty_cache() -> (Cache, NetworkRef) {
        (Cache::default(), NetworkRef { namespace: "default".into(), network: "ledger".into() })
    }

    fn object(uid: &str, resource_version: u32, content: Content) -> CachedObject {
        let uid = Some(uid.into());
        let resource_version = Some(resource_version.to_string());
        CachedObject::new(
            &ObjectMeta { uid, resource_version, generation: Some(1), ..ObjectMeta::default() },
            content,
        )
    }

    fn set(resource_version: u32, is_settled: bool) -> CachedObject {
        let set = CachedSet {
            created_unix_ms: 0,
            pool: "peers".into(),
            replicas: 3,
            stopped: 0,
            is_settled,
            update_revision: None,
            rendered: None,
            immutable: "".into(),
        };
        object("uid", resource_version, Content::Set(set.into()))
    }

    fn claim(is_handed_over: bool) -> Content {
        let claim = ObservedClaim { is_handed_over, ..ObservedClaim::default() };
        Content::Claim(CachedClaim { claim, is_unprotected: false }.into())
    }

    /// Records the response to marking the claim as handed over, at resource version 5.
    fn mark_claim(cache: &Cache, key: &NetworkRef) {
        cache.change_claim(key, NAME, object("uid", 5, Content::Metadata), |it| {
            it.claim.is_handed_over = true;
        });
    }

    #[test]
    fn a_late_response_marks_neither_a_newer_version_of_a_claim_nor_its_successor() {
        for (uid, version) in [("uid", 6), ("successor", 4)] {
            let (cache, key) = empty_cache();
            cache.update(&key, CLAIM, NAME, object(uid, version, claim(false)));
            mark_claim(&cache, &key);
            assert_eq!(cache.object(&key, CLAIM, NAME).map(|it| it.content), Some(claim(false)), "{uid}");
        }
    }

    #[test]
    fn a_late_watch_event_does_not_undo_the_change_of_a_claim() {
        let (cache, key) = empty_cache();
        cache.update(&key, CLAIM, NAME, object("uid", 3, claim(false)));
        mark_claim(&cache, &key);
        assert!(!cache.update(&key, CLAIM, NAME, object("uid", 4, claim(false))));
        assert!(!cache.update(&key, CLAIM, NAME, object("uid", 5, claim(true))));
        assert!(cache.update(&key, CLAIM, NAME, object("uid", 6, claim(false))));
    }

    #[test]
    fn a_status_that_a_response_brings_before_the_watch_causes_one_reconcile() {
        let (cache, key) = empty_cache();
        cache.update(&key, Kind::StatefulSet, NAME, set(1, false));
        assert!(!cache.update_set(&key, NAME, set(2, true)));
        cache.set_verified(&key, Kind::StatefulSet, NAME, set(2, true), "digest");
        assert!(cache.update(&key, Kind::StatefulSet, NAME, set(2, true)));
        assert!(!cache.update(&key, Kind::StatefulSet, NAME, set(3, true)));
    }

    #[test]
    fn the_watch_may_go_back_to_an_older_version_as_after_a_restore_of_etcd() {
        let (cache, key) = empty_cache();
        cache.update(&key, Kind::StatefulSet, NAME, set(9, true));
        cache.set_verified(&key, Kind::StatefulSet, NAME, set(9, true), "digest");
        assert!(cache.update(&key, Kind::StatefulSet, NAME, set(2, false)));
    }
}
