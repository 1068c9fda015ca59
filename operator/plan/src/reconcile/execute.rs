//! Executes a plan: the steps that must precede the objects, then the objects that differ, then the other
//! steps.
//!
//! The other steps are skipped if the API server refuses an object, or if a new `ForeignObject` is found.

use serde_json::Value;

use super::cluster::{ApplyReply, Cluster, Comparison};
use super::memory::{Memory, SECRET};
use crate::kubernetes::name_of;
use crate::model::observed::{ForeignObject, ObservedNetwork, RefusedObject};
use crate::model::step::Step;
use crate::names::LABEL_POOL;
use crate::plan::NetworkPlan;

/// Executes a plan. Notes in `observed` which objects are foreign or refused, and which pools have changed.
pub async fn execute<C: Cluster>(
    cluster: &mut C,
    memory: &mut Memory,
    plan: &NetworkPlan,
    observed: &mut ObservedNetwork,
) -> Result<(), C::Error> {
    let (before, after): (Vec<&Step>, Vec<&Step>) =
        plan.steps.iter().partition(|step| step.is_before_objects());
    let objects = plan.objects.to_json();
    let mut changes = Changes::find(cluster, &objects, &before).await;
    if changes.refused.is_empty() {
        let mut result = Ok(());
        // These steps rely on the objects that follow them, so they wait until all objects could be compared.
        if changes.failure.is_none() {
            result = send_steps(cluster, memory, &before).await;
        }
        if result.is_ok() {
            result = changes.write(cluster).await;
        }
        for (name, pool) in &mut observed.pools {
            pool.is_settled &= !changes.unsettled_pools.contains(&name.as_str());
        }
        result?;
    }
    let has_new_foreign = !changes.foreign.is_empty();
    observed.foreign.extend(changes.foreign);
    observed.refused.retain(|refused| refused.object.kind == SECRET);
    observed.refused.extend(changes.refused);
    memory.keep_obstacles(observed);
    if has_new_foreign || !observed.refused.is_empty() {
        return Ok(());
    }
    send_steps(cluster, memory, &after).await
}

async fn send_steps<C: Cluster>(
    cluster: &mut C,
    memory: &mut Memory,
    steps: &[&Step],
) -> Result<(), C::Error> {
    for step in steps {
        let reply = cluster.send(step).await?;
        memory.keep_reply(step, reply);
    }
    Ok(())
}

/// What separates the cluster's objects from the planned ones.
struct Changes<'a, E> {
    /// The objects to write, each with whether it exists.
    writes: Vec<(&'a Value, bool)>,
    /// Pools whose StatefulSet is not known to match the plan, or was not processed by its controller since
    /// it was written.
    unsettled_pools: Vec<&'a str>,
    foreign: Vec<ForeignObject>,
    refused: Vec<RefusedObject>,
    /// The first request that failed.
    failure: Option<E>,
}

impl<'a, E> Changes<'a, E> {
    /// `steps` are those that precede the objects.
    async fn find(cluster: &mut impl Cluster<Error = E>, objects: &'a [Value], steps: &[&Step]) -> Self {
        let mut changes = Self {
            writes: Vec::new(),
            unsettled_pools: Vec::new(),
            foreign: Vec::new(),
            refused: Vec::new(),
            failure: None,
        };
        for (object, comparison) in objects.iter().zip(cluster.compare(objects).await) {
            let exists = matches!(comparison, Ok(Comparison::Differs));
            let refusal = match comparison {
                Ok(Comparison::Same) => continue,
                Ok(Comparison::Foreign(owner)) => {
                    changes.foreign.push(ForeignObject { object: name_of(object), owner });
                    continue;
                }
                Ok(_) if pool_of_set(object).is_some() => check_set(cluster, object, exists, steps).await,
                Ok(_) => Ok(None),
                Err(error) => Err(error),
            };
            changes.unsettled_pools.extend(pool_of_set(object));
            match refusal {
                Ok(None) => changes.writes.push((object, exists)),
                Ok(Some(refused)) => changes.refused.push(refused),
                Err(error) => _ = changes.failure.get_or_insert(error),
            }
        }
        changes
    }

    /// Writes the objects in their order. After a failure the others are still written, so that every
    /// reconcile makes progress. StatefulSets are then left out, because their pods need the other objects.
    async fn write(&mut self, cluster: &mut impl Cluster<Error = E>) -> Result<(), E> {
        for (object, exists) in std::mem::take(&mut self.writes) {
            let pool = pool_of_set(object);
            if pool.is_some() && self.failure.is_some() {
                continue;
            }
            match cluster.apply(object, exists).await {
                Ok(ApplyReply::Written { is_settled: true }) => {
                    self.unsettled_pools.retain(|it| Some(*it) != pool);
                }
                Ok(ApplyReply::Written { is_settled: false }) => {}
                Ok(ApplyReply::Refused(refused)) => self.refused.push(refused),
                Err(error) => _ = self.failure.get_or_insert(error),
            }
        }
        self.failure.take().map_or(Ok(()), Err)
    }
}

/// The pool of a StatefulSet; `None` for an object of another kind.
fn pool_of_set(object: &Value) -> Option<&str> {
    object["metadata"]["labels"][LABEL_POOL].as_str().filter(|_| object["kind"] == "StatefulSet")
}

/// Checks a StatefulSet with a dry run, so that nothing is changed if the API server refuses its pod
/// template.
async fn check_set<C: Cluster>(
    cluster: &mut C,
    set: &Value,
    exists: bool,
    steps: &[&Step],
) -> Result<Option<RefusedObject>, C::Error> {
    let mut name = name_of(set).name;
    if !exists {
        // Kubernetes would delete the set of a deleted manifest again, with all transactions that its peers
        // have accepted meanwhile.
        cluster.confirm_manifest().await?;
    } else if steps.iter().any(|step| matches!(step, Step::RecreateSet { set, .. } if *set == name)) {
        // The API server would refuse this change of the existing set.
        name.push_str("-check");
    }
    cluster.dry_run(set, &name).await
}
