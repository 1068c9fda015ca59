//! Remembers which volume claims are unused: no peer has started on them since they were created, or since
//! their peer handed over.
//!
//! The objects alone do not show this. A bound claim without a pod looks the same whether a quota has always
//! refused the pod, or the pod ran and was deleted. So a claim counts as unused only while no pod can have
//! been missed: the watch of pods has had no gap, or the StatefulSet, whose status counts its pods, has not
//! changed since the claim was annotated with [`crate::names::ANNOTATION_UNUSED`].

use std::collections::{BTreeMap, BTreeSet};

use crate::model::observed::{ObservedNetwork, ObservedPod};
use crate::names;

/// What earlier reconciles of a network have shown of its claims. Bounded by the claims and pods of the
/// network.
#[derive(Debug, Default)]
pub struct ClaimHistory {
    /// By name and time of creation: whether the claim was unused at the last update.
    claims: BTreeMap<(String, i64), bool>,
    /// Peers that have started, and whose claims were not observed yet.
    started: BTreeSet<String>,
}

impl ClaimHistory {
    /// Sets `is_unused` of the observed claims. `started` names the peers whose containers were seen to have
    /// started since the last update; `None` at the first update, and if changes of pods may have been
    /// missed.
    pub fn update(&mut self, observed: &mut ObservedNetwork, started: Option<BTreeSet<String>>) {
        let claims = std::mem::take(&mut self.claims);
        let before = started.is_some().then_some(claims);
        self.started.extend(started.into_iter().flatten());
        for claim in &mut observed.claims {
            let pool = observed.pools.get(&claim.pool);
            let set = pool.filter(|pool| pool.uid.is_some());
            let pod = pool.and_then(|pool| pool.pods.get(&claim.ordinal));
            let key = (claim.name.clone(), claim.created_unix_ms);
            let was_unused = match before.as_ref().map(|before| before.get(&key)) {
                Some(Some(was_unused)) => *was_unused,
                // A new claim outside of the StatefulSet may have been restored from a backup.
                Some(None) => set.is_some_and(|set| claim.ordinal < set.replicas),
                None => set.is_some_and(|set| claim.unused_at_version.as_ref() == Some(&set.version)),
            };
            let has_run = self.started.remove(names::peer_of_claim(&claim.name))
                || pod.is_some_and(ObservedPod::may_have_run);
            let is_first_pod = pod.is_some_and(|pod| claim.was_created_with(pod));
            claim.is_unused = (was_unused || claim.is_handed_over || is_first_pod) && !has_run;
            self.claims.insert(key, claim.is_unused);
        }
        // A peer whose claim has just gone did not use the next claim of that name.
        for (claim, _) in before.iter().flat_map(BTreeMap::keys) {
            self.started.remove(names::peer_of_claim(claim));
        }
    }
}
