//! The course of one reconcile after the cluster was observed: plan and write the Secrets, check the plan,
//! execute it, run the backup, and write the status. All I/O is behind [`Operator`], so the controller and
//! the simulator run this same code.

mod cluster;
mod execute;
mod memory;

use std::time::Duration;

pub use self::cluster::{ApplyReply, Cluster, Comparison, StepReply};
pub use self::execute::execute;
pub use self::memory::Memory;
use crate::backup::BackupPlan;
use crate::check::{Inconsistency, check_network};
use crate::model::network::{Invalid, Validated};
use crate::model::observed::{ObservedNetwork, ObservedPool};
use crate::plan::{NetworkPlan, plan};

/// Time to the next reconcile while a foreign object has a planned name (a guess: a person removes it).
const REQUEUE_FOREIGN: Duration = Duration::from_secs(30);
/// Time to the next reconcile while pods are missing, because no watch reports why their controller does not
/// create them.
const REQUEUE_SHORT: Duration = Duration::from_secs(10);
/// Time to the next reconcile after a write for the backup, because no watch reports how its writer starts (a
/// guess).
const REQUEUE_BACKUP: Duration = Duration::from_secs(3);
/// Longest time to the next reconcile while an object is refused, because the peers may still be running (a
/// guess).
const REQUEUE_REFUSED_MAX: Duration = Duration::from_secs(60);
/// Most rounds of writes for one group of Secrets: a new root or a rotation step, then the certificates.
const SECRET_ROUNDS_MAX: usize = 3;

/// Secrets that are written together.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SecretGroup {
    /// The network's root, and the certificates of its peers.
    Peers,
    /// The root that applications trust, and the directory of each pool that serves them.
    Applications,
}

/// The result of writing a group of Secrets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SecretsReply {
    Unchanged,
    Written,
    /// Some cannot be written. The reason was added to the observed network.
    Refused,
}

/// The parts of a reconcile that need keys, or that write what is not among the plan's objects.
#[expect(
    async_fn_in_trait,
    reason = "callers know the implementation, and so whether its futures are `Send`"
)]
pub trait Operator: Cluster {
    /// Writes the Secrets of a group that differ from the plan, and then observes them again.
    async fn write_secrets(
        &mut self,
        group: SecretGroup,
        plan: &NetworkPlan,
        observed: &mut ObservedNetwork,
    ) -> Result<SecretsReply, Self::Error>;

    /// Executes the plan of the backup, and notes failures in `observed`. Returns whether it has written, or
    /// should try again soon.
    async fn write_backup(&mut self, plan: &BackupPlan, observed: &mut ObservedNetwork) -> bool;

    /// Writes the status. `failure` is the request that has ended the execution early.
    async fn report(
        &mut self,
        plan: &NetworkPlan,
        observed: &mut ObservedNetwork,
        failure: Option<&Self::Error>,
    ) -> Result<(), Self::Error>;
}

/// What has ended a reconcile early.
#[derive(Debug)]
pub enum Failure<E> {
    /// This cluster cannot hold the manifest. No status was written.
    Invalid(Invalid),
    /// The plan contradicts itself, which is a bug. No status was written.
    Inconsistent(Inconsistency),
    Request(E),
}

/// Reconciles a network once. Returns the longest time to the next reconcile. If `observed.refused` is not
/// empty afterwards, the caller tries again sooner, with a backoff.
pub async fn reconcile<O: Operator>(
    operator: &mut O,
    memory: &mut Memory,
    network: &Validated,
    observed: &mut ObservedNetwork,
) -> Result<Option<Duration>, Failure<O::Error>> {
    let mut planned = plan_with_secrets(operator, network, observed).await?;
    if let Some(inconsistency) = check_network(&planned, network).into_iter().next() {
        return Err(Failure::Inconsistent(inconsistency));
    }
    let foreign = observed.foreign.clone();
    let refused = observed.refused.clone();
    let executed = execute(operator, memory, &planned, observed).await;
    let is_backup_changing = operator.write_backup(&planned.backup, observed).await;
    let has_new_foreign = foreign != observed.foreign;
    if has_new_foreign || refused != observed.refused {
        // The status also reports what the execution has found.
        planned = plan(network, observed).unwrap_or(planned);
    }
    let reported = operator.report(&planned, observed, executed.as_ref().err()).await;
    executed.and(reported).map_err(Failure::Request)?;
    let next = next_reconcile(&planned, observed, has_new_foreign);
    Ok(next.into_iter().chain(is_backup_changing.then_some(REQUEUE_BACKUP)).min())
}

/// The other objects depend on the Secrets, so this plans again until the Secrets match the plan.
async fn plan_with_secrets<O: Operator>(
    operator: &mut O,
    network: &Validated,
    observed: &mut ObservedNetwork,
) -> Result<NetworkPlan, Failure<O::Error>> {
    let mut planned = plan(network, observed).map_err(Failure::Invalid)?;
    for group in [SecretGroup::Peers, SecretGroup::Applications] {
        for _ in 0..SECRET_ROUNDS_MAX {
            let reply = operator.write_secrets(group, &planned, observed).await.map_err(Failure::Request)?;
            if reply != SecretsReply::Unchanged {
                planned = plan(network, observed).map_err(Failure::Invalid)?;
            }
            if reply != SecretsReply::Written {
                break;
            }
        }
    }
    Ok(planned)
}

fn next_reconcile(plan: &NetworkPlan, observed: &ObservedNetwork, has_new_foreign: bool) -> Option<Duration> {
    // A refused object ends the execution, so the plan's other times do not apply.
    if !observed.refused.is_empty() {
        return Some(REQUEUE_REFUSED_MAX);
    }
    let lacks_pods = observed.pools.values().any(ObservedPool::lacks_pods);
    let times = [
        // A new foreign object changes the plan.
        has_new_foreign.then_some(Duration::ZERO),
        plan.requeue_after,
        (!observed.foreign.is_empty()).then_some(REQUEUE_FOREIGN),
        lacks_pods.then_some(REQUEUE_SHORT),
    ];
    times.into_iter().flatten().min()
}
