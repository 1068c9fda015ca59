//! Gives a private register an owner again: after its owners were lost or have removed each other, or after
//! it was created a second time. One peer claims the register, and the administrator of each other member
//! consents (docs/operating/restore.md).

use std::sync::Arc;
use std::time::Duration;

use sorcha_peer_core::view::RegisterView;
use sorcha_registers::{
    Change, Declaration, PeerPattern, Role, SignedDeclaration, TransactionNumber, trust_domain_of,
};

use super::change::RegisterError;
use super::editor::{RegisterEditor, not_found, read_view};
use super::name_list::summarize_names;
use super::shut_out::ShutOut;
use crate::handle::NodeHandle;

/// How long a claim waits for the owners' removal from the network. `sorcha-peer remove` writes a file, which
/// the peer applies within 1.5 s, and it advises a claim as the next command.
const REMOVAL_WAIT: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Follows the declaration that is offered in the name of `owner`. Without `owner` this peer claims the
/// register, which needs `force` while it has an owner. Waits until that is durable.
pub async fn recover_register(
    node: &NodeHandle,
    name: &str,
    owner: Option<&str>,
    force: bool,
) -> Result<RegisterView, RegisterError> {
    let own = node.identity().uri.as_str();
    let editor = RegisterEditor::new(node);
    let name = editor.parse_name(name)?;
    let locked = editor.lock(&name).await?;
    let view = locked.view.clone().ok_or_else(|| not_found(&name))?;
    if let Some(owner) = owner {
        if let Some(offered) = find_offer(&view, owner)? {
            locked.admit(offered).await?;
        }
    } else {
        if !force {
            await_removal_of_owners(node, &view.for_claim).await;
        }
        let shut_out = ShutOut::at(node);
        // A grant counts only if it is dated after the network's last removal of this peer, which another
        // clock has dated.
        let earliest = shut_out.last_removal(own).map_or(0, |removed| removed + 1);
        let mut claim = view.for_claim.recovered(own, node.own_date().await?.as_unix_ms().max(earliest))?;
        // Two claims of the same rank would ignore each other, and split the register.
        for rival in view.offered.iter().filter(|one| one.declaration.id() == view.id) {
            claim.recoveries = claim.recoveries.max(rival.declaration.recoveries.min(u32::MAX / 2) + 1);
        }
        if shut_out.ends_roles(&claim, own) && !shut_out.excludes(own) {
            renew_membership(&mut claim);
        }
        let owners = summarize_names(shut_out.remaining_owners(&view.for_claim));
        if let Some(owners) = owners.filter(|_| !force) {
            let is_owner = shut_out.remaining_owners(&view.for_claim).any(|owner| owner == own);
            return Err(RegisterError::NotAllowed(explain_needless_claim(&name, &owners, is_owner)));
        }
        locked.sign(claim).await?;
    }
    read_view(node, &name).await
}

fn explain_needless_claim(name: &str, owners: &str, is_owner: bool) -> String {
    let advice =
        if is_owner { "this peer is an owner already, so change it here" } else { "change it there" };
    format!(
        "register {name} is owned by {owners}: {advice}, or claim it with --force, after which the administrator of every other member \
         must consent"
    )
}

async fn await_removal_of_owners(node: &NodeHandle, declaration: &Declaration) {
    let removed = async {
        while ShutOut::at(node).remaining_owners(declaration).next().is_some() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    // The caller refuses the claim if an owner remains.
    let _late = tokio::time::timeout(REMOVAL_WAIT, removed).await;
}

/// Adds a removal and a new grant of its signer's membership to a claim. The earlier grant has ended with a
/// removal from the network. The signer stays a writer throughout, so none of its transactions becomes void.
fn renew_membership(claim: &mut Declaration) {
    let is_membership = |change: &Change| change.peer == claim.signer && change.role == Role::Member;
    let Some(last) = claim.history.iter().rposition(is_membership) else { return };
    let by = claim.signer.clone();
    let number = claim.number;
    let at_unix_ms = claim.issued_unix_ms;
    let grant = Change { by, number, at_unix_ms, ..claim.history[last].clone() };
    let last_valid = Some(Box::new(TransactionNumber::UNLIMITED));
    claim.history.insert(last + 1, Change { is_grant: false, last_valid, ..grant.clone() });
    claim.history.insert(last + 2, grant);
}

/// The declaration that consent to `owner` would admit. `None` if this peer follows that owner already.
pub fn find_offer(view: &RegisterView, owner: &str) -> Result<Option<Arc<SignedDeclaration>>, RegisterError> {
    let known = &view.declaration;
    let name = &view.declaration.name;
    // Owners are of the register's trust domain, also when a partner names one.
    let pattern = PeerPattern::parse(owner, trust_domain_of(name), &known.network)
        .map_err(|error| RegisterError::Invalid(error.to_string()))?;
    let Some(owner) = pattern.exact() else {
        return Err(RegisterError::Invalid(format!("{pattern} is a pattern: name one peer as the owner")));
    };
    if let Some(offered) = view.offered.iter().find(|one| &*one.declaration.signer == owner) {
        return Ok(Some(Arc::clone(offered)));
    }
    if known.recoveries > 0 && known.has(owner, Role::Owner) {
        return Ok(None);
    }
    Err(RegisterError::NotReady(
        match summarize_names(view.offered.iter().map(|one| &*one.declaration.signer)) {
            Some(others) => {
                format!("register {name} is claimed by {others}, not by {owner}: name one of them")
            }
            None => format!(
                "no claim of {owner} to register {name} has arrived: run `sorcha-peer register recover {name}` there, and try again when \
             `sorcha-peer register show {name}` here names the claim; if both peers have claimed it, add --force there"
            ),
        },
    ))
}

#[cfg(test)]
mod tests {
    use super::explain_needless_claim;

    #[test]
    fn an_owner_that_repeats_its_claim_is_not_sent_elsewhere() {
        assert!(explain_needless_claim("acme/deals", "depot", true).contains("change it here"));
        assert!(explain_needless_claim("acme/deals", "depot", false).contains("change it there"));
    }
}
