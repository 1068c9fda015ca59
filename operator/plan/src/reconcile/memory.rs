//! What the operator has learned by executing plans, and no watch reports. A restarted operator begins
//! without it.

use std::collections::{BTreeMap, BTreeSet};

use super::cluster::StepReply;
use crate::model::observed::{ForeignObject, ObservedDrain, ObservedNetwork, RefusedObject};
use crate::model::step::Step;

/// Each reconcile finds the refused and foreign objects of this kind again, before it executes the plan.
pub(super) const SECRET: &str = "Secret";

/// What is kept of one network from one reconcile to the next.
#[derive(Debug, Default)]
pub struct Memory {
    /// Objects that had a planned name but another owner. The caller observes whether they still exist.
    pub foreign: Vec<ForeignObject>,
    /// The last answer of each peer that was asked to drain, by the uid of its pod.
    pub drains: BTreeMap<String, ObservedDrain>,
    refused: Vec<RefusedObject>,
    /// The generation of the manifest for which `refused` holds.
    generation: Option<i64>,
    /// The uids of deleted pods, until the watch shows their deletion.
    deleted_pods: BTreeSet<String>,
}

impl Memory {
    /// Adds the refused objects, the deleted pods and the drains to what the watches show. `generation` is
    /// that of the manifest.
    pub fn complete(&mut self, observed: &mut ObservedNetwork, generation: Option<i64>) {
        if std::mem::replace(&mut self.generation, generation) != generation {
            self.refused.clear();
        }
        observed.refused.clone_from(&self.refused);
        let deleted = std::mem::take(&mut self.deleted_pods);
        let mut drains = std::mem::take(&mut self.drains);
        for pod in observed.pools.values_mut().flat_map(|pool| pool.pods.values_mut()) {
            if !pod.is_terminating && deleted.contains(&pod.uid) {
                pod.is_terminating = true;
                self.deleted_pods.insert(pod.uid.clone());
            }
            self.drains.extend(drains.remove_entry(&pod.uid));
            pod.drain = self.drains.get(&pod.uid).filter(|_| pod.can_be_called()).cloned();
        }
    }

    /// Whether the API server has refused an object of the last plan, other than a Secret.
    pub fn has_refused(&self) -> bool {
        !self.refused.is_empty()
    }

    pub(super) fn keep_obstacles(&mut self, observed: &ObservedNetwork) {
        self.foreign = observed.foreign.iter().filter(|it| it.object.kind != SECRET).cloned().collect();
        self.refused = observed.refused.iter().filter(|it| it.object.kind != SECRET).cloned().collect();
    }

    pub(super) fn keep_reply(&mut self, step: &Step, reply: StepReply) {
        match (step, reply) {
            (Step::ReplacePod { uid, .. } | Step::RemovePod { uid, .. }, StepReply::PodDeleted) => {
                self.drains.remove(uid);
                self.deleted_pods.insert(uid.clone());
            }
            (Step::Drain { peer, .. }, StepReply::Draining(mut drain)) => {
                let before = self.drains.get(&peer.pod_uid).filter(|it| it.is_leaving == drain.is_leaving);
                drain.since_unix_ms = before.map_or(drain.since_unix_ms, |it| it.since_unix_ms);
                self.drains.insert(peer.pod_uid.clone(), drain);
            }
            (Step::Resume(peer), _) => drop(self.drains.remove(&peer.pod_uid)),
            _ => {}
        }
    }
}
