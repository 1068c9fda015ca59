//! The part of a reconcile that declares private registers: the operator signs each register's declaration
//! and sends it to the peers. Changes are recorded as Events.

use jiff::Timestamp;
use sorcha_operator_plan::Validated;
use sorcha_operator_plan::observed::ObservedNetwork;
use sorcha_operator_plan::registers::{RegistersState, RestoreStage, cluster_peers};
use tracing::info;

use super::Context;
use crate::ca::CaScope;
use crate::report::NetworkEvents;

/// Runs before the plan, so that new members are declared before leaving peers drain, and registers are
/// signed again before the previous root certificate retires. Returns `None`, without calling a peer, for a
/// network that has no registers.
pub(super) async fn declare_registers(
    context: &Context,
    events: &NetworkEvents<'_>,
    network: &Validated,
    scope: &CaScope,
    observed: &ObservedNetwork,
) -> Option<RegistersState> {
    let peers = cluster_peers(network, observed)?;
    if peers.iter().all(|peer| peer.address.is_none()) {
        return Some(RegistersState::pending("The registers wait until a peer answers.".to_owned()));
    }
    let identity = match context.authorities.identity(scope, Timestamp::now()).await {
        Ok(identity) => identity,
        Err(error) => return Some(RegistersState::pending(format!("The operator cannot sign: {error}"))),
    };
    let restore_stage = RestoreStage::of(network, observed);
    let outcome = Box::pin(context.peers.declarer.reconcile(network, &identity, &peers, restore_stage)).await;
    for change in &outcome.changes {
        info!(network = %events.key, "{change}");
        events.record_normal("RegisterDeclared", change).await;
    }
    Some(outcome.state).filter(|state| *state != RegistersState::default())
}
