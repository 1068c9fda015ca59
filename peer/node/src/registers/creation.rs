//! Withdraws a new register that a linked member refuses.
//!
//! The member usually has an earlier register of the same name. If the new one kept listing it, the member
//! could adopt the new one after losing its disk, and publish there.

use sorcha_peer_core::types::PeerId;
use sorcha_peer_core::view::RegisterView;
use sorcha_registers::{Role, trust_domain_of};
use sorcha_text::peer_name;

use super::change::{RegisterChange, RegisterError};
use super::editor::RegisterEditor;
use crate::handle::NodeHandle;

/// Waits until the linked members have answered to a register that this peer has just created. If a member
/// refuses it, removes all other members and all writers, and fails.
pub async fn confirm_creation(
    node: &NodeHandle,
    created: RegisterView,
) -> Result<RegisterView, RegisterError> {
    node.registers().compare(created.id).await?;
    let has_answers = |view: &RegisterView| view.is_caught_up || view.refusing.len() >= view.linked.len();
    // A later refusal appears as a problem in the status.
    let view = RegisterEditor::new(node).wait_for_members(&created.declaration.name, has_answers).await?;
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
