//! Sets the retention of a private register. Members apply a signed retention at once, so the owner waits
//! with its signature if the new retention is probably a mistake and would delete transactions.

use std::sync::Arc;
use std::time::Duration;

use sorcha_peer_core::view::RegisterView;
use sorcha_registers::{Declaration, Edit, Role};

use super::change::{RegisterChange, RegisterError};
use super::editor::{RegisterEditor, not_found};
use crate::handle::{NodeHandle, WaitingRetention};

/// Sets the retention, or begins its wait. Either calls off a different retention that waits.
pub async fn set_retention(
    node: &NodeHandle,
    name: &str,
    age: Option<Duration>,
    is_confirmed: bool,
) -> Result<RegisterView, RegisterError> {
    let editor = RegisterEditor::new(node);
    let change = RegisterChange::SetRetention(age);
    let (present, next) = editor.preview(name, &change).await?;
    let waiting = if is_confirmed { None } else { plan_retention_wait(node, &present, &next).await? };
    save_wait(node, &present.name, waiting.clone()).await?;
    if waiting.is_none() {
        return editor.change(name, change).await;
    }
    node.registers().find(present.name.clone()).await?.ok_or_else(|| not_found(&present.name))
}

/// The wait that the retention of `next` needs. A repeated request keeps the time of the first one.
pub async fn plan_retention_wait(
    node: &NodeHandle,
    present: &Declaration,
    next: &Declaration,
) -> Result<Option<WaitingRetention>, RegisterError> {
    let Some(age_ms) = next.retention.age_ms else { return Ok(None) };
    let earlier = node.registers().settings().retention_waits.private(&present.name);
    if let Some(earlier) = earlier.filter(|earlier| earlier.age_ms == age_ms && applies_to(earlier, present))
    {
        return Ok(Some(earlier));
    }
    let store = node.store().clone();
    let id = present.id();
    let present_age_ms = present.retention.age_ms;
    let planning =
        tokio::task::spawn_blocking(move || WaitingRetention::plan(&store, Some(id), present_age_ms, age_ms));
    planning
        .await
        .map_err(|_| RegisterError::Stopped)?
        .map_err(|fault| RegisterError::Failed(fault.to_string()))
}

/// Signs the retentions whose wait is over, and drops those that another change has called off. Returns what
/// has failed.
pub(super) async fn sign_due_retentions(node: &NodeHandle) -> Vec<RegisterError> {
    let mut errors = Vec::new();
    for name in node.registers().settings().retention_waits.list_private().into_keys() {
        errors.extend(sign_if_due(node, &name).await.err());
    }
    errors
}

async fn sign_if_due(node: &NodeHandle, name: &str) -> Result<(), RegisterError> {
    let locked = RegisterEditor::new(node).lock(name).await?;
    let Some(waiting) = node.registers().settings().retention_waits.private(name) else { return Ok(()) };
    let present =
        locked.view.as_ref().filter(|view| view.is_member).map(|view| Arc::clone(&view.declaration));
    let own = &node.identity().uri;
    if let Some(present) =
        present.filter(|present| applies_to(&waiting, present) && present.has(own, Role::Owner))
    {
        if !waiting.is_due() {
            return Ok(());
        }
        locked
            .declare(&present, Edit { retention_age_ms: Some(waiting.age_ms), ..Edit::of(&present) })
            .await?;
    }
    save_wait(node, name, None).await
}

/// False once another owner has changed the retention, or another register has taken the name.
fn applies_to(waiting: &WaitingRetention, present: &Declaration) -> bool {
    waiting.register_id == Some(present.id().0) && waiting.present_age_ms == present.retention.age_ms
}

async fn save_wait(
    node: &NodeHandle,
    name: &str,
    waiting: Option<WaitingRetention>,
) -> Result<(), RegisterError> {
    let waits = Arc::clone(&node.registers().settings().retention_waits);
    let name = name.to_owned();
    let saving = tokio::task::spawn_blocking(move || waits.set_private(&name, waiting.as_ref()));
    let saved = saving.await.map_err(|_| RegisterError::Stopped)?;
    saved.map_err(|error| RegisterError::Failed(format!("the waiting retention cannot be saved: {error}")))
}
