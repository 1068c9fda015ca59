//! Reads the declarations of a register as version 0.1.0 stored them. It kept no [`Basis`], and ignored
//! everything that a removed owner had signed. This file finds the declarations that counted by its rules, so
//! that an upgrade changes no role.

use std::sync::Arc;

use crate::declaration::{Declaration, Role};
use crate::signed::{Basis, KeptDeclaration, SignedDeclaration};

/// Gives each stored declaration its basis, and puts first the one with which the chain of owners began.
/// `me`: the URI of this peer.
pub(crate) fn assign_bases(mut stored: Vec<Arc<SignedDeclaration>>, me: &str) -> Vec<KeptDeclaration> {
    if let Some(founders) = stored.iter().position(|one| one.declaration.signer == one.declaration.founder) {
        stored[..=founders].rotate_right(1);
    }
    let counted = find_counted(stored.iter().map(|one| &one.declaration).collect());
    let keep = |signed: &Arc<SignedDeclaration>| {
        let basis = if !counted.iter().any(|one| Arc::ptr_eq(one, &signed.declaration)) {
            Basis::Link
        } else if &*signed.declaration.signer == me {
            Basis::Own
        } else {
            Basis::Witnessed
        };
        KeptDeclaration { signed: signed.clone(), basis }
    };
    stored.iter().map(keep).collect()
}

fn find_counted(all: Vec<&Arc<Declaration>>) -> Vec<&Arc<Declaration>> {
    let Some(&first) = all.first() else { return all };
    let mut chain = chain_from(first, all, &[]);
    loop {
        let counted = of_remaining_owners(&chain);
        let shorter = chain_from(first, chain.clone(), &counted);
        if shorter.len() == chain.len() {
            return counted;
        }
        chain = shorter;
    }
}

fn is_removed_owner(one: &Declaration, owner: &str) -> bool {
    one.changes(owner, Role::Owner).len() > 1
}

/// Whether a declaration says that another owner was removed.
fn removes(one: &Declaration, owner: &str) -> bool {
    &*one.signer != owner && is_removed_owner(one, owner)
}

/// As `removes`, but `false` if that owner has removed itself.
fn deposes(one: &Declaration, owner: &str) -> bool {
    removes(one, owner) && &*one.changes(owner, Role::Owner)[1].by != owner
}

/// Those of `others` to whose signer a chain of grants leads from the signer of `first`. A removed owner
/// continues the chain only to owners that every signer of a `counted` declaration that removes it knows of.
fn chain_from<'a>(
    first: &Declaration,
    mut others: Vec<&'a Arc<Declaration>>,
    counted: &[&Arc<Declaration>],
) -> Vec<&'a Arc<Declaration>> {
    let names =
        |one: &Declaration, owner: &str| owner == &*one.signer || !one.changes(owner, Role::Owner).is_empty();
    let leads_to = |one: &Declaration, owner: &str| {
        let mut removers = counted.iter().filter(|other| removes(other, &one.signer));
        let knows_owner =
            |signer: &str| counted.iter().any(|other| &*other.signer == signer && names(other, owner));
        names(one, owner) && (owner == &*one.signer || removers.all(|other| knows_owner(&other.signer)))
    };
    let mut chain: Vec<_> = others.extract_if(.., |one| one.signer == first.signer).collect();
    while let Some(at) = others.iter().position(|next| chain.iter().any(|one| leads_to(one, &next.signer))) {
        chain.push(others.remove(at));
    }
    chain
}

/// Leaves out the declarations of owners that a remaining owner has removed. If owners have removed each
/// other, all their removals count. Of an owner that has removed itself, only declarations that say so count.
fn of_remaining_owners<'a>(chain: &[&'a Arc<Declaration>]) -> Vec<&'a Arc<Declaration>> {
    let has_resigned = |one: &Declaration| is_removed_owner(one, &one.signer);
    let is_outdated = |one: &Declaration| {
        !has_resigned(one) && chain.iter().any(|other| other.signer == one.signer && has_resigned(other))
    };
    let mut left: Vec<_> = chain.iter().copied().filter(|one| !is_outdated(one)).collect();
    loop {
        let is_undisputed = |one: &&Arc<Declaration>| !left.iter().any(|other| deposes(other, &one.signer));
        let undisputed: Vec<_> = left.iter().copied().filter(is_undisputed).collect();
        if left.extract_if(.., |one| undisputed.iter().any(|other| removes(other, &one.signer))).count() == 0
        {
            return left;
        }
    }
}
