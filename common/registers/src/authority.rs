//! Decides whose signature counts among the declarations of one register. The answer depends on the
//! declarations and their bases, and not on the order in which they arrived.
//!
//! Authority passes along a *chain* of grants of the role owner. It begins with the founder, or with the
//! earliest owner that this peer has a declaration of. A removed owner passes it on only to the owners that
//! its removers knew.

use crate::declaration::{Change, Declaration, Role, Term};
use crate::signed::{Basis, KeptDeclaration};

/// What counts of a declaration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Authority<'a> {
    /// Everything: the chain leads to its signer, and no owner has removed the signer.
    Full,
    /// Its signer was removed, but only by owners that were removed too. Its removals count, and the grants
    /// that all these removers had seen.
    Disputed {
        removers: Vec<&'a Declaration>,
    },
    /// Only its removals.
    Removals,
    None,
}

/// The authority of each declaration. The search for the beginning of the chain starts at the first.
pub(crate) fn find_authorities<'a>(kept: &[&'a KeptDeclaration]) -> Vec<Authority<'a>> {
    let all: Vec<&Declaration> = kept.iter().map(|one| one.declaration()).collect();
    let root = find_root(&all);
    // A peer that never was an owner by any declaration cannot remove a member, even with a witness.
    let was_owner = follow_chain(&all, root, |from, to| all[from].names(to));
    let mut applies: Vec<bool> =
        (0..all.len()).map(|at| was_owner[at] && kept[at].basis == Basis::Witnessed).collect();
    let by_witnessed = Chain::new(&all, root, &applies);
    // Members that have its resignation refuse an owner's other declarations, which it may have signed after
    // a restore.
    let has_resigned = |one: &Declaration| {
        let term = one.term();
        one.end_of(term).is_none()
            && all.iter().any(|other| other.term() == term && other.end_of(term).is_some())
    };
    for (at, one) in kept.iter().enumerate() {
        applies[at] |= one.basis == Basis::Own && by_witnessed.is_in_office(at) && !has_resigned(all[at]);
    }
    let chain = Chain::new(&all, root, &applies);
    let is_full = |at: usize| applies[at] && chain.is_in_office(at);
    let is_unopposed = |at: usize| chain.reaches[at] && !chain.removers[at].iter().copied().any(is_full);
    // The history must rest on some declaration. If the chain reaches none that applies, that is the root's.
    let needs_root = !(0..all.len()).any(|at| applies[at] && is_unopposed(at));
    let authority = |at: usize| {
        if is_full(at) {
            Authority::Full
        } else if is_unopposed(at) && (applies[at] || needs_root && all[at].term() == root) {
            Authority::Disputed { removers: chain.removers[at].iter().map(|remover| all[*remover]).collect() }
        } else if applies[at] {
            Authority::Removals
        } else {
            Authority::None
        }
    };
    (0..all.len()).map(authority).collect()
}

/// The chain of owners, given which declarations apply. Both lists have an entry for each declaration.
struct Chain {
    /// The positions of the declarations that record the removal of its signer.
    removers: Vec<Vec<usize>>,
    /// Whether the chain leads to its signer.
    reaches: Vec<bool>,
}

impl Chain {
    fn new(all: &[&Declaration], root: Term<'_>, applies: &[bool]) -> Self {
        let removers_of = |one: &&Declaration| -> Vec<usize> {
            (0..all.len()).filter(|at| applies[*at] && removes_signer(all[*at], one)).collect()
        };
        let removers: Vec<Vec<usize>> = all.iter().map(removers_of).collect();
        let reaches = follow_chain(all, root, |from, to| {
            to.recoveries == root.recoveries
                && all[from].names(to)
                && removers[from].iter().all(|remover| all[*remover].names(to))
        });
        Self { removers, reaches }
    }

    fn is_in_office(&self, at: usize) -> bool {
        self.reaches[at] && self.removers[at].is_empty()
    }
}

/// Whether `later` ends the term in which `one` was signed. An owner's resignation is in force until another
/// owner records it.
fn removes_signer(later: &Declaration, one: &Declaration) -> bool {
    let term = one.term();
    let is_resignation = later.term() == term && one.end_of(term).is_some();
    later.recoveries == one.recoveries && later.end_of(term).is_some() && !is_resignation
}

/// Whether the chain begins with an owner that another one has appointed, and no declaration of that one
/// proves it.
pub(crate) fn begins_without_proof(all: &[&Declaration]) -> bool {
    let root = find_root(all);
    let grant = all.iter().find(|one| one.term() == root).and_then(|one| grant_of_term(one));
    grant.is_some_and(|grant| &*grant.by != root.owner)
}

/// The grant that made the signer of a declaration an owner.
fn grant_of_term(one: &Declaration) -> Option<&Change> {
    let term = one.term();
    one.changes(term.owner, Role::Owner).get(term.grant)
}

/// The term with which the chain begins: back from the first declaration, as far as declarations of the
/// granting owners are kept.
fn find_root<'a>(all: &[&'a Declaration]) -> Term<'a> {
    let mut root = all[0];
    let mut visited = vec![all[0].term()];
    loop {
        let term = root.term();
        let granter = grant_of_term(root).map(|grant| &*grant.by);
        let made_grant = |one: &&&Declaration| {
            Some(&*one.signer) == granter
                && &*one.signer != term.owner
                && one.recoveries == term.recoveries
                && one.names(term)
                && !visited.contains(&one.term())
        };
        let Some(earlier) = all.iter().filter(made_grant).min_by_key(|one| one.term().grant) else {
            return term;
        };
        root = earlier;
        visited.push(root.term());
    }
}

/// Which declarations are reached from those of the term `root`. `leads`: whether the declaration at a
/// position leads to a term.
fn follow_chain(all: &[&Declaration], root: Term<'_>, leads: impl Fn(usize, Term<'_>) -> bool) -> Vec<bool> {
    let mut reached: Vec<bool> = all.iter().map(|one| one.term() == root).collect();
    let mut waiting: Vec<usize> = (0..all.len()).filter(|at| reached[*at]).collect();
    while let Some(from) = waiting.pop() {
        for (to, one) in all.iter().enumerate() {
            if !reached[to] && leads(from, one.term()) {
                reached[to] = true;
                waiting.push(to);
            }
        }
    }
    reached
}
