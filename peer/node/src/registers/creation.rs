//! Withdraws a new register that a linked member refuses.
//!
//! The member usually has an earlier register of the same name. If the new one kept listing it, the member
//! could adopt the new one after losing its disk, and publish there.

use std::time::Duration;

use sorcha_peer_core::types::PeerId;
use sorcha_peer_core::view::RegisterView;
use sorcha_registers::{Role, trust_domain_of};
use sorcha_text::peer_name;
use tokio::time::{Instant, sleep};

use super::change::{RegisterChange, RegisterError};
use super::editor::{LINKED_MEMBERS_TIMEOUT, RegisterEditor, not_found};
use crate::handle::NodeHandle;

const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Waits until the linked members have answered to a register that this peer has just created. If a member
/// refuses it, removes all other members and all writers, and fails.
pub async fn confirm_creation(
    node: &NodeHandle,
    created: RegisterView,
) -> Result<RegisterView, RegisterError> {
    let view = wait_for_answers(node, created).await?;
    let own = node.identity().uri.as_str();
    let others = || view.declaration.with_role(Role::Member).filter(|uri| *uri != own);
    // A partner may refuse a register until its administrator has accepted it.
    let refusing = others().find(|uri| {
        trust_domain_of(uri) == trust_domain_of(own) && view.refusing.contains(&PeerId::of_uri(uri))
    });
    let Some(refusing) = refusing else { return Ok(view) };
    let name = &view.declaration.name;
    let removal = RegisterChange::Remove {
        peers: others().map(str::to_owned).collect(),
        role: Role::Member,
        force: true,
    };
    RegisterEditor::new(node).change(name, removal).await?;
    // A submission would succeed here, and reach no other peer.
    let removal = RegisterChange::Remove { peers: vec![own.to_owned()], role: Role::Writer, force: true };
    RegisterEditor::new(node).change(name, removal).await?;
    let refusing = peer_name(refusing, own);
    Err(RegisterError::Exists(format!(
        "{refusing} refuses the new register {name}, so it has no other members and no writers. `sorcha-peer register show {name}` on {refusing} says why. If {refusing} has a register of that name, choose another name"
    )))
}

async fn wait_for_answers(node: &NodeHandle, mut view: RegisterView) -> Result<RegisterView, RegisterError> {
    let name = view.declaration.name.clone();
    let deadline = Instant::now() + LINKED_MEMBERS_TIMEOUT;
    node.registers().compare(view.id).await?;
    while !view.is_caught_up && view.refusing.len() < view.linked.len() && Instant::now() < deadline {
        sleep(POLL_INTERVAL).await;
        view = node.registers().find(name.clone()).await?.ok_or_else(|| not_found(&name))?;
    }
    Ok(view)
}
