//! Decides about a register that was created with a command before a restore brought back the earlier
//! register of that name. An unused duplicate gives way. Any other stays, because replacing it would hide its
//! transactions.

use std::sync::Arc;

use sorcha_peer_core::view::RegisterView;
use sorcha_registers::{Role, SignedDeclaration};

use super::change::{RegisterChange, RegisterError};
use super::editor::RegisterEditor;
use crate::handle::{Admission, NodeHandle};

/// Replaces an unused duplicate of `restored`, the latest declaration in a backup. Fails if a duplicate has
/// to stay.
pub async fn replace_unused_duplicate(
    node: &NodeHandle,
    restored: &Arc<SignedDeclaration>,
    is_witnessed: bool,
) -> Result<(), RegisterError> {
    let own = node.identity().uri.as_str();
    let name = &restored.declaration.name;
    let is_duplicate = |view: &RegisterView| {
        view.id != restored.declaration.id() && view.is_member && !view.declaration.is_of_operator()
    };
    let Some(view) = node.registers().find(name.clone()).await?.filter(is_duplicate) else { return Ok(()) };
    if !restored.declaration.has(own, Role::Member) {
        return Ok(());
    }
    let refusal = |advice: &str| {
        RegisterError::Exists(format!(
            "another register {name} was created before the restore, and stays because it may be in use: {advice}"
        ))
    };
    if restored.declaration.is_of_operator() {
        // The core replaces a duplicate by the operator's register without a question.
        return if is_empty(node, &view)? {
            Ok(())
        } else {
            Err(refusal("restore at a peer that does not have it"))
        };
    }
    // The core refuses the declaration, but verifies it and then offers it for consent.
    let admission = Admission::RestoredDeclaration { declaration: Arc::clone(restored), is_witnessed };
    let _refused = node.registers().admit(admission).await?;
    if !node.registers().find(name.clone()).await?.is_some_and(|view| view.offered.contains(restored)) {
        return Ok(());
    }
    let in_use = || {
        refusal(&format!(
            "to discard it, run `sorcha-peer register recover {name} --owner {}` here, and restore again",
            restored.declaration.signer
        ))
    };
    let others: Vec<String> =
        view.declaration.with_role(Role::Member).filter(|uri| *uri != own).map(str::to_owned).collect();
    let knows_all = view.is_caught_up && view.linked.len() == others.len();
    if !view.declaration.has(own, Role::Owner) || !knows_all || !is_empty(node, &view)? {
        return Err(in_use());
    }
    let editor = RegisterEditor::new(node);
    if !others.is_empty() {
        // A removed member that holds nothing accepts another register of the name.
        editor
            .change(name, RegisterChange::Remove { peers: others, role: Role::Member, force: false })
            .await?;
    }
    let locked = editor.lock(name).await?;
    if !is_empty(node, &view)? {
        return Err(in_use());
    }
    locked.admit(Arc::clone(restored)).await?;
    tracing::info!(
        register = name,
        "replaced an unused private register by the restored one of the same name"
    );
    Ok(())
}

fn is_empty(node: &NodeHandle, view: &RegisterView) -> Result<bool, RegisterError> {
    Ok(node.store().count_private(&[view.id])? == [0])
}
