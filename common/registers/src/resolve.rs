//! Computes what the declarations of one register say together (docs/internals/registers.md).
//!
//! The declarations of the remaining owners are joined. Then the *late removals* are added: the removals that
//! a removed owner signed and that its remover had not seen. Such an owner may have been a thief, so its
//! grants end with it, and its removals void no transaction. Last, a removal is repeated if the peer was
//! admitted again by an owner that did not know of it.

use std::sync::Arc;

use crate::authority::{Authority, find_authorities};
use crate::declaration::{Change, Declaration, Finality, Role, TransactionNumber, join_entries};
use crate::signed::{Basis, KeptDeclaration};

/// Grants that the late removals of one declaration may add to the history, as the steps before them. Above
/// this only removals of roles that are granted now count, so that a thief cannot fill the history. Guess: an
/// owner seldom adds and removes so many peers while all other owners are away.
const UNSEEN_GRANTS_MAX: usize = 64;

/// What the declarations of a register say.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Resolution {
    /// With the late removals. A peer acts on this.
    pub(crate) merged: Arc<Declaration>,
    /// Only what remaining owners have signed; `None` if no declaration of one is kept.
    pub(crate) of_owners: Option<Arc<Declaration>>,
}

/// `kept` must not be empty.
pub(crate) fn resolve(kept: &[&KeptDeclaration]) -> Resolution {
    let resolution = join(kept);
    // A repeated removal ends a term too. Members then refuse what this peer has signed in it, so this peer
    // must not apply that either.
    let is_refused = |one: &KeptDeclaration| {
        let own = one.declaration();
        let term = one.declaration().term();
        let is_in_office = resolution.of_owners.as_ref().is_some_and(|signed| signed.is_of_owner(own));
        one.basis == Basis::Own && is_in_office && resolution.merged.end_of(term).is_some()
    };
    if !kept.iter().any(|one| is_refused(one)) {
        return resolution;
    }
    let as_link = |one: &&KeptDeclaration| KeptDeclaration {
        signed: one.signed.clone(),
        basis: if is_refused(one) { Basis::Link } else { one.basis },
    };
    join(&kept.iter().map(as_link).collect::<Vec<_>>().iter().collect::<Vec<_>>())
}

fn join(kept: &[&KeptDeclaration]) -> Resolution {
    if let [only] = kept {
        let merged = only.signed.declaration.clone();
        return Resolution { of_owners: Some(merged.clone()), merged };
    }
    let judged: Vec<(&Declaration, Authority<'_>)> =
        kept.iter().map(|one| one.declaration()).zip(find_authorities(kept)).collect();
    let full = judged.iter().filter(|(_, authority)| *authority == Authority::Full);
    let of_owners = full.map(|(one, _)| (*one).clone()).reduce(|merged, one| merged.merged(&one));
    let base = add_undisputed(of_owners.as_ref(), &judged);

    let mut late = Vec::new();
    for (one, authority) in &judged {
        match authority {
            Authority::Full | Authority::None => {}
            Authority::Disputed { .. } => late.extend(find_late_removals(&base, one, true)),
            Authority::Removals => late.extend(find_late_removals(&base, one, of_owners.is_none())),
        }
    }
    let mut merged =
        Declaration { history: join_entries(base.entries().chain(late.iter().map(Vec::as_slice))), ..base };
    if !merged.is_of_operator() {
        let repeated = find_unanswered_removals(&merged, &judged);
        merged.history = join_entries(merged.entries().chain(repeated.iter().map(Vec::as_slice)));
        let applying = judged.iter().filter(|(_, authority)| *authority != Authority::None);
        let listed =
            applying.clone().flat_map(|(one, _)| one.removals()).filter(|removal| !merged.lists(removal));
        let unlisted = applying.flat_map(|(one, _)| one.concurrent_removals.iter().flatten().copied());
        merged.concurrent_removals = merged.with_concurrent(listed.map(Change::id).chain(unlisted));
    }
    // Usually one declaration says everything, and its memory is shared.
    let share = |declaration: Declaration| {
        let same = kept.iter().find(|one| *one.declaration() == declaration);
        same.map_or_else(|| Arc::new(declaration), |one| one.signed.declaration.clone())
    };
    Resolution { merged: share(merged), of_owners: of_owners.map(share) }
}

/// Adds the changes of owners that have removed each other, as far as both sides knew them. The longest
/// retention applies, because a shorter one would delete transactions.
fn add_undisputed(of_owners: Option<&Declaration>, judged: &[(&Declaration, Authority<'_>)]) -> Declaration {
    let mut disputed = Vec::new();
    let mut entries = Vec::new();
    for (one, authority) in judged {
        let Authority::Disputed { removers } = authority else { continue };
        disputed.push(*one);
        entries.extend(one.entries().map(|changes| {
            let seen =
                removers.iter().map(|remover| remover.changes(&changes[0].peer, changes[0].role).len());
            &changes[..seen.fold(changes.len(), usize::min)]
        }));
    }
    let latest = of_owners.or_else(|| disputed.iter().copied().max_by_key(|one| one.rank()));
    let latest = latest.expect("the declaration that begins the chain is in force or disputed");
    let all = of_owners.into_iter().chain(disputed);
    let retention =
        all.clone().map(|one| one.retention).max_by_key(|it| (it.age_ms.unwrap_or(u64::MAX), it.number));
    let expired_before_unix_ms = match of_owners {
        Some(of_owners) => of_owners.expired_before_unix_ms,
        None => all.map(|one| one.expired_before_unix_ms).min().unwrap_or(0),
    };
    Declaration {
        retention: retention.unwrap_or(latest.retention),
        expired_before_unix_ms,
        history: join_entries(of_owners.into_iter().flat_map(Declaration::entries).chain(entries)),
        ..latest.clone()
    }
}

/// The entries of `base`, each continued up to a removal that only `one` has. `keeps_transactions`: a writer
/// that only `one` has added counts as removed, not as one that never was a writer, because no remaining
/// owner has decided against it.
fn find_late_removals(base: &Declaration, one: &Declaration, keeps_transactions: bool) -> Vec<Vec<Change>> {
    let mut late: Vec<(&[Change], Vec<Change>)> = Vec::new();
    // The signer may have been appointed by the owner that was removed.
    let last_owner_removal =
        || base.removals().filter(|it| it.role == Role::Owner).max_by_key(|it| it.number);
    let signer_removal = base.end_of(one.term()).or_else(last_owner_removal);
    for changes in one.entries() {
        let peer = &changes[0].peer;
        let role = changes[0].role;
        let known = base.changes(peer, role);
        let mut unseen =
            changes.get(known.len()..).filter(|_| !is_spared(base, one, peer)).unwrap_or_default().to_vec();
        unseen.iter_mut().for_each(keep_transactions);
        if let Some(grant) = unseen.pop_if(|last| last.is_grant).filter(|_| role == Role::Writer) {
            if keeps_transactions {
                let by = base.signer.clone();
                let number = base.number;
                let at_unix_ms = base.issued_unix_ms;
                let mut removal = Change { is_grant: false, by, number, at_unix_ms, ..grant.clone() };
                keep_transactions(&mut removal);
                unseen.extend([grant, removal]);
            } else if let Some(end) = signer_removal.filter(|end| end.finality == Finality::Pending) {
                // The writer is removed together with that owner, and keeps what the members have stored.
                let last_valid = base.last_valid(peer).map(Box::new);
                unseen.extend([grant, Change { peer: peer.clone(), role, last_valid, ..end.clone() }]);
            }
        }
        if !unseen.is_empty() {
            late.push((known, unseen));
        }
    }
    if late.iter().flat_map(|(_, unseen)| unseen).filter(|change| change.is_grant).count() > UNSEEN_GRANTS_MAX
    {
        // The signature of a removed owner has no authority whatever follows the removal, so the history must
        // show it.
        late.retain(|(_, unseen)| {
            !unseen[0].is_grant && (unseen.len() == 1 || unseen[0].role == Role::Owner)
        });
        for (_, unseen) in &mut late {
            unseen.truncate(1);
        }
    }
    late.into_iter().map(|(known, unseen)| [known, &unseen].concat()).collect()
}

/// The entries of `merged` that end with a grant, each continued with a removal that no owner has answered
/// with a grant. This happens if two owners remove a peer at the same time, and one admits it again.
fn find_unanswered_removals(
    merged: &Declaration,
    judged: &[(&Declaration, Authority<'_>)],
) -> Vec<Vec<Change>> {
    let granters = judged
        .iter()
        .filter(|(_, authority)| matches!(authority, Authority::Full | Authority::Disputed { .. }));
    let mut repeated = Vec::new();
    for known in merged.entries().filter(|known| known.len() > 1 && known.len() % 2 == 1) {
        let peer = &known[0].peer;
        let role = known[0].role;
        for (one, authority) in judged.iter().filter(|(one, _)| !is_spared(merged, one, peer)) {
            let changes = one.changes(peer, role);
            let until = changes.len() & !1;
            let Some(removal) = changes[..until].last().filter(|_| until < known.len()) else { continue };
            let answers =
                |other: &Declaration| other.changes(peer, role).len() > until && other.knew_of(changes, one);
            if *authority != Authority::None && !granters.clone().any(|(other, _)| answers(other)) {
                let mut removal = removal.clone();
                if *authority != Authority::Full {
                    keep_transactions(&mut removal);
                }
                repeated.push([known, &[removal]].concat());
            }
        }
    }
    repeated
}

/// Whether `one` cannot remove a peer, because the administrators have since consented to it as an owner.
fn is_spared(merged: &Declaration, one: &Declaration, peer: &str) -> bool {
    one.recoveries < merged.recoveries && merged.has(peer, Role::Owner)
}

/// Makes a removal void no transaction.
fn keep_transactions(change: &mut Change) {
    if !change.is_grant && change.role != Role::Owner {
        change.last_valid = Some(Box::new(TransactionNumber::UNLIMITED));
    }
}
