//! Leaves a private register or rejoins it, at the request of this peer's administrator. Leaving discards
//! this peer's copy, so the peer first finds out what would be lost with that copy.

use std::collections::BTreeSet;
use std::time::Duration;

use sorcha_peer_core::participation::{Participation, ParticipationChange};
use sorcha_peer_core::register::StoredAs;
use sorcha_peer_core::types::{PeerId, TxId};
use sorcha_peer_core::view::RegisterView;
use sorcha_proto::v1::{LeaveRegisterRequest, LeftRegister};
use sorcha_registers::{RegisterId, Role, trust_domain_of};
use tokio::time::{Instant, sleep};

use super::change::RegisterError;
use super::editor::read_view;
use crate::handle::{Admission, NodeHandle};

/// How long the linked members get to show or to fetch their copies (guess: several reconciliations, and
/// within a command's timeout).
const COMPARISON_TIMEOUT: Duration = Duration::from_secs(5);
const COMPARISON_INTERVAL: Duration = Duration::from_millis(250);

/// Leaves the register whose full name is in the request, and waits until that is durable.
pub async fn leave_register(
    node: &NodeHandle,
    request: LeaveRegisterRequest,
) -> Result<LeftRegister, RegisterError> {
    let guard = node.registers().lock(&request.name).await;
    let view = read_view(node, &request.name).await?;
    // A task of its own holds the lock and withdraws the announcement, also if the caller goes away.
    let node = node.clone();
    let leaving = tokio::spawn(async move {
        node.registers().set_leaving(view.id, !request.dry_run).await?;
        let result = check_and_leave(&node, &view, request).await;
        node.registers().set_leaving(view.id, false).await?;
        drop(guard);
        result
    });
    leaving.await?
}

async fn check_and_leave(
    node: &NodeHandle,
    view: &RegisterView,
    request: LeaveRegisterRequest,
) -> Result<LeftRegister, RegisterError> {
    let LeaveRegisterRequest { name, force, dry_run } = request;
    let transactions = node.store().count_private(&[view.id])?.iter().sum();
    let mut risks = Vec::new();
    if view.participation != Participation::Left {
        risks.extend(find_loss(node, view, transactions).await?);
        risks.extend(find_duty(view, &node.identity().uri).map(str::to_owned));
    }
    if !dry_run {
        if !force && !risks.is_empty() {
            return Err(RegisterError::NotReady(format!(
                "this peer has not left register {name}, because {}; to leave anyway, add --force",
                risks.join(", and ")
            )));
        }
        let change = if force { ParticipationChange::ForceLeave } else { ParticipationChange::Leave };
        apply(node, view.id, change).await?;
    }
    Ok(LeftRegister { name, transactions, risks })
}

/// Takes part again in the register with this full name, and waits until that is durable.
pub async fn rejoin_register(node: &NodeHandle, name: &str) -> Result<(), RegisterError> {
    let guard = node.registers().lock(name).await;
    let id = read_view(node, name).await?.id;
    // A task of its own holds the lock until the core has answered, also if the caller goes away.
    let node = node.clone();
    let rejoining = tokio::spawn(async move {
        let result = apply(&node, id, ParticipationChange::Rejoin).await;
        drop(guard);
        result
    });
    rejoining.await?
}

async fn apply(node: &NodeHandle, id: RegisterId, change: ParticipationChange) -> Result<(), RegisterError> {
    node.registers().admit(Admission::Participation(id, change)).await?.map_err(RegisterError::NotReady)
}

/// Says which transactions may have no other copy, after a comparison with the linked members.
async fn find_loss(
    node: &NodeHandle,
    view: &RegisterView,
    transactions: u64,
) -> Result<Option<String>, RegisterError> {
    if view.participation == Participation::Suspended {
        return Ok(Some(
            "a suspended register cannot be compared with a member, so this may be its only copy".to_owned(),
        ));
    }
    let can_compare = view.is_member && view.linked.iter().any(|peer| !view.refusing.contains(peer));
    let until = Instant::now() + COMPARISON_TIMEOUT;
    node.registers().check_copies(view.id, true).await?;
    loop {
        let loss = describe_loss(node, &view.declaration.name, transactions).await?;
        if loss.is_none() || !can_compare || Instant::now() >= until {
            return Ok(loss);
        }
        node.registers().check_copies(view.id, false).await?;
        sleep(COMPARISON_INTERVAL).await;
    }
}

/// What the comparisons so far and the outbox show.
async fn describe_loss(
    node: &NodeHandle,
    name: &str,
    transactions: u64,
) -> Result<Option<String>, RegisterError> {
    if let Some(wait) =
        node.status().await?.delivery_waits.iter().find(|wait| wait.private.as_deref() == Some(name))
    {
        return Ok(Some(format!(
            "no member that is meant to keep them has confirmed {} of its transactions (`sorcha-peer status` names those members)",
            wait.transactions
        )));
    }
    let view = read_view(node, name).await?;
    let outbox = node.transactions().outbox(usize::MAX).await?;
    let mut sole: BTreeSet<TxId> =
        outbox.iter().filter(|it| it.private.as_deref() == Some(name)).map(|it| it.id).collect();
    if view.uncovered.is_none() && transactions > 0 {
        let unsent = match sole.len() {
            0 => String::new(),
            count => format!(", and {count} in `sorcha-peer outbox list` never reached a member"),
        };
        return Ok(Some(format!(
            "it cannot compare the register with another member that stays, so it may hold the only copy of its transactions ({transactions}{unsent})"
        )));
    }
    let store = node.store().clone();
    let uncovered = view.uncovered.unwrap_or_default();
    let reading = tokio::task::spawn_blocking(move || {
        store.presence(&uncovered).map(|found| uncovered.into_iter().zip(found))
    });
    let found = reading.await??;
    sole.extend(found.filter(|(_, stored)| *stored == StoredAs::Private(view.id)).map(|(id, _)| id));
    Ok(sole.first().map(|first| {
        format!("it holds the only known copy of {} of the transactions, such as {first}", sole.len())
    }))
}

/// Says why the other members or the operator count on this peer.
fn find_duty(view: &RegisterView, own: &str) -> Option<&'static str> {
    let declaration = &view.declaration;
    let has_other =
        |role| declaration.with_role(role).any(|uri| uri != own && !view.left.contains(&PeerId::of_uri(uri)));
    if declaration.is_of_operator() {
        let is_listed = view.is_member && trust_domain_of(&declaration.name) == trust_domain_of(own);
        return is_listed.then_some("the manifest of its network still lists it in the register's `members`");
    }
    (declaration.has(own, Role::Owner) && !has_other(Role::Owner) && has_other(Role::Member)).then_some(
        "it is the only owner, without which the other members can neither change the register nor erase in it (`register add --owner` \
         appoints another)",
    )
}
