//! Finds the private registers that could not be changed any more if this peer left the network for good.

use std::collections::BTreeSet;
use std::sync::Arc;

use sorcha_peer_core::types::PeerId;
use sorcha_registers::Role;

use super::known_peers::{DECODED_MAX, known_peers};
use super::name_list::summarize_names;
use crate::handle::{NodeHandle, Stopped};

/// The names of the registers with other members in which no other owner stays, for a message. `leaving`:
/// other peers that leave too. An owner that is not known to this peer may have left before, or never have
/// existed.
pub async fn registers_without_other_owner(
    node: &NodeHandle,
    leaving: &[PeerId],
) -> Result<Option<String>, Stopped> {
    let owned: Vec<Arc<str>> = node.registers().owned_names().await?.into_iter().map(Arc::from).collect();
    if owned.is_empty() {
        return Ok(None);
    }
    let mut staying: BTreeSet<String> = known_peers(node).await?;
    let leaving: BTreeSet<&PeerId> = leaving.iter().collect();
    staying.retain(|uri| !leaving.contains(&PeerId::of_uri(uri)));
    let mut names: BTreeSet<String> = BTreeSet::new();
    for part in owned.chunks(DECODED_MAX) {
        for view in node.registers().find_all(part).await? {
            let declaration = &view.declaration;
            let is_shared = declaration.with_role(Role::Member).count() > 1;
            if is_shared && !declaration.with_role(Role::Owner).any(|owner| staying.contains(owner)) {
                names.insert(declaration.name.clone());
            }
        }
    }
    Ok(summarize_names(names.iter().map(String::as_str)))
}
