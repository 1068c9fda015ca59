//! Converts the cached Kubernetes objects of one network to the planner's input: its pools, volume claims,
//! Secrets and owned objects. A `uid` argument is that of the network's manifest.

use std::collections::BTreeMap;

use serde_json::Value;
use sorcha_operator_kube::Kind;
use sorcha_operator_plan::CommonMetadata;
use sorcha_operator_plan::exposure::{ObservedExposure, RouteSupport};
use sorcha_operator_plan::observed::{ObjectName, ObservedClaim, ObservedPool};

use super::cache::{CachedClaim, Content, Network};

impl Network {
    pub(crate) fn owned(&self, uid: &str) -> Vec<ObjectName> {
        let ours = self.0.iter().filter(|(_, seen)| seen.controller.as_deref() == Some(uid));
        ours.map(|((kind, name), _)| ObjectName { kind: kind.name().to_owned(), name: name.to_string() })
            .collect()
    }

    /// The pools that have a StatefulSet, or only orphaned pods, which a new StatefulSet would adopt.
    pub(crate) fn pools(&self, uid: &str) -> BTreeMap<String, ObservedPool> {
        let mut pools: BTreeMap<String, ObservedPool> = BTreeMap::new();
        for seen in self.0.values() {
            match &seen.content {
                Content::Set(set)
                    if seen.controller.as_deref().is_none_or(|controller| controller == uid) =>
                {
                    let pool = pools.entry(set.pool.to_string()).or_default();
                    *pool = ObservedPool {
                        uid: Some(seen.uid.to_string()),
                        version: seen.resource_version.to_string(),
                        created_unix_ms: set.created_unix_ms,
                        replicas: set.replicas,
                        stopped: set.stopped,
                        is_settled: set.is_settled,
                        update_revision: set.update_revision.as_deref().map(str::to_owned),
                        // If the annotation cannot be parsed (another program or an unsupported version wrote
                        // it), the pool is rendered again.
                        rendered: set.rendered.as_deref().and_then(|text| serde_json::from_str(text).ok()),
                        immutable: serde_json::from_str(&set.immutable).unwrap_or_default(),
                        trouble: None,
                        pods: std::mem::take(&mut pool.pods),
                    };
                }
                Content::Pod(seen) => {
                    let pool = pools.entry(seen.pool.to_string()).or_default();
                    pool.pods.insert(seen.ordinal, seen.pod.clone());
                }
                _ => {}
            }
        }
        pools
    }

    /// What load balancers and gateways report for the network's own Services and routes.
    pub(crate) fn exposure(&self, uid: &str, route_support: RouteSupport) -> ObservedExposure {
        let mut exposure = ObservedExposure { route_support, ..ObservedExposure::default() };
        for ((_, name), seen) in self.0.iter().filter(|(_, seen)| seen.controller.as_deref() == Some(uid)) {
            match &seen.content {
                Content::Service(Some(host)) => {
                    _ = exposure.balancers.insert(name.to_string(), host.to_string());
                }
                Content::Route(Some(answer)) => {
                    _ = exposure.routes.insert(name.to_string(), (**answer).clone());
                }
                _ => {}
            }
        }
        exposure
    }

    fn cached_claims(&self) -> impl Iterator<Item = &CachedClaim> {
        self.0.values().filter_map(|seen| match &seen.content {
            Content::Claim(claim) => Some(&**claim),
            _ => None,
        })
    }

    pub(crate) fn claims(&self) -> Vec<ObservedClaim> {
        self.cached_claims().map(|seen| seen.claim.clone()).collect()
    }

    /// The Secrets and claims whose common labels or annotations are outdated, each with its patch.
    pub(crate) fn metadata_patches(&self, common: &CommonMetadata) -> Vec<(Kind, &str, Value)> {
        let objects =
            self.0.iter().filter(|((kind, _), _)| matches!(kind, Kind::Secret | Kind::PersistentVolumeClaim));
        objects
            .filter_map(|((kind, name), seen)| {
                Some((*kind, &**name, common.patch(seen.common_metadata.as_deref())?))
            })
            .collect()
    }

    /// Claims that tools such as Argo CD may prune.
    pub(crate) fn unprotected_claims(&self) -> impl Iterator<Item = &str> {
        let claims = self.cached_claims().filter(|seen| seen.is_unprotected && !seen.claim.is_terminating);
        claims.map(|seen| seen.claim.name.as_str())
    }

    /// Names and resource versions of the Secrets with the network's labels.
    pub(crate) fn secrets(&self) -> Vec<(Box<str>, Box<str>)> {
        let secrets = self.0.iter().filter(|((kind, _), _)| *kind == Kind::Secret);
        secrets.map(|((_, name), seen)| (name.clone(), seen.resource_version.clone())).collect()
    }
}
