//! Finds the private registers that need attention. The main loop has to decode a register for that, so each
//! call examines only a few dozen further ones, beside those that needed attention at the last call.

use std::collections::BTreeSet;
use std::sync::Arc;

use sorcha_peer_core::view::RegisterView;
use sorcha_peer_node::handle::{NodeHandle, Stopped};
use sorcha_peer_node::registers::{DECODED_MAX, ShutOut};
use sorcha_registers::Role;

use crate::problems::facts::{RegisterFacts, UnknownMember};
use crate::registers::condition::RegisterCondition;
use crate::registers::warnings;

/// A pass over all private registers, which starts again when it has ended.
#[derive(Debug, Default)]
pub(super) struct RegisterScan {
    /// The names that this pass has yet to examine. The core limits their number.
    pending: Vec<Arc<str>>,
    /// The registers that needed attention at the last call: the `DECODED_MAX` with the most serious
    /// conditions.
    watched: Vec<Arc<str>>,
}

impl RegisterScan {
    pub(super) async fn advance(&mut self, node: &NodeHandle) -> Result<Vec<RegisterFacts>, Stopped> {
        if self.pending.is_empty() {
            self.pending = node.registers().names().await?;
        }
        let mut names = self.pending.split_off(self.pending.len().saturating_sub(DECODED_MAX));
        names.extend_from_slice(&self.watched);
        names.sort_unstable();
        names.dedup();
        let roster = node.network().members();
        let known: BTreeSet<&str> = roster.members.iter().map(|member| member.name.as_str()).collect();
        let mut found = Vec::new();
        for part in names.chunks(DECODED_MAX) {
            let views = node.registers().find_all(part).await?;
            let shut_out = ShutOut::at(node);
            found.extend(views.iter().filter_map(|view| examine(view, node, &shut_out, &known)));
        }
        found.sort_by_key(|register| (register.conditions.is_empty(), register.conditions.first().copied()));
        found.truncate(DECODED_MAX);
        self.watched = found.iter().map(|register| register.name.as_str().into()).collect();
        Ok(found)
    }
}

fn examine(
    view: &RegisterView,
    node: &NodeHandle,
    shut_out: &ShutOut,
    known: &BTreeSet<&str>,
) -> Option<RegisterFacts> {
    let own = node.identity().uri.as_str();
    let warnings = warnings::for_register(view, node, shut_out);
    let conditions: BTreeSet<_> =
        warnings.iter().map(|it| it.condition).filter(|it| it.is_problem()).collect();
    let other_members = view.declaration.with_role(Role::Member).filter(|uri| *uri != own);
    let unknown_member = view
        .declaration
        .with_role(Role::Member)
        .find_map(|uri| {
            Some(UnknownMember {
                name: name_if_unknown(uri, own, known)?,
                is_writer: view.declaration.has(uri, Role::Writer),
                is_owner: view.declaration.has(uri, Role::Owner),
            })
        })
        .filter(|_| warnings.iter().all(|it| it.condition != RegisterCondition::NotMember));
    (!conditions.is_empty() || unknown_member.is_some()).then(|| RegisterFacts {
        name: view.declaration.name.clone(),
        other_members: other_members.map(str::to_owned).collect(),
        unknown_member,
        conditions,
        is_of_operator: view.declaration.is_of_operator(),
    })
}

/// `known`: the names in the roster. Without a roster, and for a partner's peer, nothing says which peers
/// exist.
fn name_if_unknown(uri: &str, own: &str, known: &BTreeSet<&str>) -> Option<String> {
    let name = sorcha_text::peer_name(uri, own);
    (name != uri && !known.is_empty() && !known.contains(name)).then(|| name.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_is_unknown_only_if_the_roster_would_list_it() {
        let own = "spiffe://a.org/net/rome";
        let known = BTreeSet::from(["rome", "paris"]);
        assert_eq!(name_if_unknown("spiffe://a.org/net/pari", own, &known).as_deref(), Some("pari"));
        assert_eq!(name_if_unknown("spiffe://a.org/net/paris", own, &known), None);
        assert_eq!(name_if_unknown("spiffe://b.org/net/pari", own, &known), None);
        assert_eq!(name_if_unknown("spiffe://a.org/net/pari", own, &BTreeSet::new()), None);
    }
}
