//! The warnings about a private register, which `register list`, `register show` and the dashboard print.
//! Each begins with its condition and a colon; a list shows only that part.

use sorcha_peer_core::participation::Participation;
use sorcha_peer_core::types::PeerId;
use sorcha_peer_core::view::RegisterView;
use sorcha_peer_net::transport::printable;
use sorcha_peer_node::handle::NodeHandle;
use sorcha_peer_node::registers::{ShutOut, summarize_names};
use sorcha_registers::{Declaration, Role, trust_domain_of};

use super::condition::{RegisterCondition, RegisterWarning};

/// All warnings about a register.
pub(crate) fn for_register(
    view: &RegisterView,
    node: &NodeHandle,
    shut_out: &ShutOut,
) -> Vec<RegisterWarning> {
    let own = node.identity().uri.as_str();
    if let Some(withdrawal) = view.participation.describe_withdrawal(&view.declaration.name) {
        let has_left = view.participation == Participation::Left;
        let condition = if has_left { RegisterCondition::NotMember } else { RegisterCondition::Suspended };
        return vec![condition.warn(withdrawal)];
    }
    let mut warnings: Vec<RegisterWarning> = holder_warning(view).into_iter().collect();
    warnings.extend(conflict_warning(view, own));
    let recovery = recovery_warning(view);
    let refusal = view.refusal.as_ref().filter(|_| recovery.is_none());
    warnings.extend(recovery);
    warnings.extend(refusal.map(|reason| {
        RegisterCondition::Disagreement.warn(format!(
            "a change is refused: other members sent a register change or an erasure that this peer does not accept, because {}",
            printable(reason)
        ))
    }));
    if !view.is_member {
        return warnings;
    }
    // The warning about a claim advises consent, so no other warning may advise a second claim.
    let is_claimed = view.offered.iter().any(|one| one.declaration.id() == view.id);
    warnings.extend(ended_roles_warning(view, own, shut_out).filter(|_| !is_claimed));
    let named = |is_selected: &dyn Fn(&PeerId) -> bool| {
        summarize_names(view.declaration.peers().filter(|uri| is_selected(&PeerId::of_uri(uri))))
    };
    warnings.extend(named(&|peer| view.quarantined.contains(peer)).map(|peers| {
        RegisterCondition::Quarantined.warn(format!(
            "incomplete: transactions of {peers} are in quarantine, and `sorcha-peer quarantine` says why; for a partner that \
             has left, add its root to retired.crt, and write ban in place of revoke in the file `denied`"
        ))
    }));
    warnings.extend(named(&|peer| view.left.contains(peer)).map(|peers| {
        RegisterCondition::MemberLeft.warn(format!(
            "a member has left: the register has no copy at {peers} any more; an owner ends this warning by removing that member"
        ))
    }));
    if !has_full_member(&view.declaration, view) {
        warnings.push(RegisterCondition::NoFullMember.warn(
            "no full member: every member has retention.privateAge, so none fetches older transactions, and none can delete them; \
             remove that setting at one member, or add a member without it",
        ));
    }
    warnings.extend(named(&|peer| view.refusing.contains(peer) && !view.left.contains(peer)).map(|peers| {
        RegisterCondition::Disagreement.warn(format!(
            "not shared: this peer's list of members is refused by {peers}, where transactions may not arrive, or go on to former members; \
             `sorcha-peer status` there says why"
        ))
    }));
    warnings.extend(super::removals::warnings(view));
    warnings.extend(absent_owner_warning(view, own, shut_out).filter(|_| !is_claimed));
    let awaits_restore = node.transactions().running_restore().delays(&view.declaration.name);
    warnings.extend(pending_removal_warning(view, own, shut_out, awaits_restore));
    warnings
}

/// Whether a member of this declaration may keep the whole register, as far as this peer knows.
pub(super) fn has_full_member(declaration: &Declaration, view: &RegisterView) -> bool {
    view.keeping_less.is_empty()
        || declaration.with_role(Role::Member).any(|uri| !view.keeping_less.contains(&PeerId::of_uri(uri)))
}

/// For an owner that has yet to remove members which the network has shut out.
fn pending_removal_warning(
    view: &RegisterView,
    own: &str,
    shut_out: &ShutOut,
    awaits_restore: bool,
) -> Option<RegisterWarning> {
    let declaration = &view.declaration;
    if !declaration.has(own, Role::Owner) {
        return None;
    }
    let members = declaration.with_role(Role::Member);
    let pending: Vec<&str> =
        members.filter(|uri| *uri != own && shut_out.ends_roles(declaration, uri)).collect();
    let first = *pending.first()?;
    let peers = summarize_names(pending)?;
    Some(if awaits_restore {
        RegisterCondition::RemovalAwaitsRestore.warn(format!(
            "a removal waits for a restore: the backup may have transactions of {peers}, which the network has shut out; \
             repeat `backup restore` in full within 24 hours of the last attempt; if you need nothing more from the backup, \
             run `sorcha-peer register remove {} {first}`",
            declaration.name
        ))
    } else {
        RegisterCondition::RemovalWaits.warn(format!(
            "a removal is pending: this peer removes {peers} from the register once it has caught up with another member, \
             because the network has shut those peers out; to remove them now, run `sorcha-peer register remove`"
        ))
    })
}

/// For a peer that the declaration still lists, although it was removed from the network since its grant.
fn ended_roles_warning(view: &RegisterView, own: &str, shut_out: &ShutOut) -> Option<RegisterWarning> {
    let declaration = &view.declaration;
    let name = &view.declaration.name;
    if !shut_out.ends_roles(declaration, own) || shut_out.excludes(own) || declaration.is_of_operator() {
        return None;
    }
    let advice = match shut_out.remaining_owners(declaration).next() {
        Some(owner) => {
            let flags = [(Role::Writer, " --writer"), (Role::Owner, " --owner")];
            let flags: String =
                flags.iter().filter(|(role, _)| declaration.has(own, *role)).map(|(_, flag)| *flag).collect();
            format!("run `sorcha-peer register add {name} {own}{flags}` at {owner}")
        }
        None => format!("run `sorcha-peer register recover {name}` here"),
    };
    Some(RegisterCondition::RolesEnded.warn(format!(
        "this peer's roles have ended: it was removed from the network after it got them, so the other members exchange no transactions \
         with it; {advice}"
    )))
}

fn absent_owner_warning(view: &RegisterView, own: &str, shut_out: &ShutOut) -> Option<RegisterWarning> {
    let declaration = &view.declaration;
    let name = &declaration.name;
    let owners = summarize_names(declaration.with_role(Role::Owner))?;
    let domain = trust_domain_of(name);
    let place =
        if domain == trust_domain_of(own) { "a member".to_owned() } else { format!("a member of {domain}") };
    if shut_out.remaining_owners(declaration).next().is_none() && !declaration.is_of_operator() {
        return Some(RegisterCondition::NoOwner.warn(format!(
            "no owner is online: the network has removed or shut out {owners}, which does not regain the owner role by \
             returning; run `sorcha-peer register recover {name}` at {place}"
        )));
    }
    (!view.is_owner_present).then(|| {
        RegisterCondition::OwnerAway.warn(format!(
            "no owner is online: the register cannot be changed without {owners}; if that peer is lost, start a new one under its name, or run \
             `sorcha-peer register recover {name} --force` at {place}; `sorcha-peer register leave {name}` discards the copy here"
        ))
    })
}

fn holder_warning(view: &RegisterView) -> Option<RegisterWarning> {
    if !view.is_member {
        Some(
            RegisterCondition::NotMember
                .warn("this peer was removed: it keeps what it had, and gets nothing new"),
        )
    } else if view.declaration.with_role(Role::Member).count() == 1 {
        Some(
            RegisterCondition::SingleHolder
                .warn("this peer is the single holder, so its disk has the only copy: add a second member"),
        )
    } else if view.linked.is_empty() {
        Some(
            RegisterCondition::Unlinked
                .warn("no member is linked: transactions wait at this peer until one is"),
        )
    } else {
        None
    }
}

fn recovery_warning(view: &RegisterView) -> Option<RegisterWarning> {
    let known = if view.is_member { &view.declaration } else { &view.for_claim };
    let name = &known.name;
    if let Some(claim) = view.offered.iter().find(|one| one.declaration.id() == view.id) {
        let signer = &claim.declaration.signer;
        return Some(RegisterCondition::Claimed.warn(format!(
            "claimed: {signer} asks to be the only owner; if its administrator confirms that, run `sorcha-peer register recover {name} \
             --owner {signer}`"
        )));
    }
    if known.is_of_operator() || known.with_role(Role::Owner).next().is_some() {
        return None;
    }
    let text = match summarize_names(view.declaration.with_role(Role::Owner)) {
        Some(rivals) => format!(
            "no owner: this peer and {rivals} have removed each other, and the members follow the one whose removal reached them first; to \
             take the register over, run `sorcha-peer register recover {name}` here"
        ),
        None => format!(
            "no owner: the owners have removed each other or resigned, so the register cannot be changed; run `sorcha-peer \
             register recover {name}` on the peer that should own it"
        ),
    };
    Some(RegisterCondition::NoOwner.warn(text))
}

fn conflict_warning(view: &RegisterView, own: &str) -> Option<RegisterWarning> {
    let signer = view.conflict.as_ref()?;
    let text = if view.is_ambiguous {
        let Declaration { name, founder, .. } = &*view.declaration;
        format!(
            "name conflict: this register is of {founder}, and {signer} has another one of its name, so this peer refuses submissions; to use \
             the other one, run `sorcha-peer register recover {name} --owner {signer}`; to keep this one, have {signer} remove this peer from \
             the other"
        )
    } else if &*view.declaration.founder == own && view.is_later_namesake && is_refused_by_all(view) {
        format!(
            "name conflict: the members keep an earlier register of this name, so what is submitted here reaches none of them; save what \
             `sorcha-peer outbox list` shows with `sorcha-peer get ID FILE`, run `sorcha-peer register recover {} --owner {signer}`, and \
             submit it again",
            view.declaration.name
        )
    } else {
        format!(
            "name conflict: {signer} has created another register of this name, which this peer ignores; create that one again under \
             another name"
        )
    };
    Some(RegisterCondition::NameConflict.warn(text))
}

/// The warning in the answer to a submission that reaches no other member. `own`: the URI of this peer.
pub(crate) fn for_submission(view: &RegisterView, own: &str, shut_out: &ShutOut) -> Option<String> {
    let declaration = &view.declaration;
    let name = &view.declaration.name;
    let mut others = declaration.with_role(Role::Member).filter(|member| *member != own).peekable();
    let cause = if view.conflict.is_some() && is_refused_by_all(view) {
        format!("while they keep another register named {name}")
    } else if shut_out.ends_roles(declaration, own) {
        "because this peer's roles ended when it was removed from the network".to_owned()
    } else if others.peek().is_some() && others.all(|member| shut_out.ends_roles(declaration, member)) {
        "because their roles ended when they were removed from the network".to_owned()
    } else {
        return None;
    };
    Some(format!(
        "the transaction reaches no member {cause}: `sorcha-peer register show {name}` says what to do"
    ))
}

fn is_refused_by_all(view: &RegisterView) -> bool {
    !view.refusing.is_empty() && view.refusing == view.linked
}
