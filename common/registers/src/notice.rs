//! Chooses the declarations that tell a peer that it is no member.
//!
//! The peer must learn nothing that happened after its removal. So it gets the declaration that ended its
//! membership, and the declarations that prove that the signer was an owner. Such a proof is sent only if it
//! lists the peer as a member, or reveals nothing more.

use crate::declaration::{Change, Declaration, Role};
use crate::declarations::Declarations;
use crate::signed::{Basis, KeptDeclaration};

/// All that a removed member may be sent, oldest first. Empty if the declaration that removed it is not kept.
pub fn notice_of_removal(declarations: &Declarations, peer: &str) -> Vec<KeptDeclaration> {
    let removal = declarations.merged().changes(peer, Role::Member).last().filter(|last| !last.is_grant);
    find_with_proof(declarations.kept(), removal, peer)
}

/// What to send to a peer that takes itself for a member by the declaration `believed`, if
/// [`notice_of_removal`] may not convince it.
///
/// If that grant is void, it is the removal of the owner that signed it. If the peer was removed several
/// times since, it is the first of these removals: the proof of the last one's signer may be in a declaration
/// that the peer may not see.
pub fn correction(declarations: &Declarations, believed: &Declaration, peer: &str) -> Vec<KeptDeclaration> {
    let merged = declarations.merged();
    if merged.has(peer, Role::Member) || !believed.has(peer, Role::Member) {
        return Vec::new();
    }
    let changes = merged.changes(peer, Role::Member);
    let known = believed.changes(peer, Role::Member).len();
    // Another owner may have added the peer too, without knowing of a removal that only the void grant had
    // answered.
    let has_lost_answer = changes.last().is_some_and(|removal| believed.lists(removal));
    let removal = if known > changes.len() || has_lost_answer {
        merged.end_of(believed.term())
    } else {
        changes.get(known).filter(|_| known + 1 < changes.len())
    };
    find_with_proof(declarations.kept(), removal, peer)
}

/// The declaration that made a removal, preceded by those that made its signer an owner, as far as `peer` may
/// see them.
fn find_with_proof(kept: &[KeptDeclaration], removal: Option<&Change>, peer: &str) -> Vec<KeptDeclaration> {
    let mut next = removal.and_then(|removal| find_earliest(kept, |one| has_made(one, removal)));
    let mut notice = Vec::new();
    while let Some(found) = next {
        notice.push(found.clone());
        let later = found.declaration();
        let term = found.declaration().term();
        let grant = later.changes(term.owner, Role::Owner).get(term.grant);
        // The declaration that made the grant may have been replaced before this peer got it, also by one
        // that was signed at the same time as the removal. Its signer still took `peer` for a member, and
        // would have sent it there.
        next = grant.filter(|grant| grant.by != later.signer).and_then(|grant| {
            find_earliest(kept, |one| {
                one.signer == grant.by
                    && one.names(term)
                    && (one.has(peer, Role::Member) || is_within(one, notice[0].declaration()))
                    && notice.iter().all(|proved| proved.declaration().term() != one.term())
            })
        });
    }
    // The removal holds here because a later declaration has repeated it, which the peer may not see. So this
    // peer is its witness.
    if let Some(removal) = notice.first_mut().filter(|removal| removal.basis == Basis::Link) {
        removal.basis = Basis::Witnessed;
    }
    notice.reverse();
    notice
}

/// Whether `one` reveals nothing that `removal` does not.
fn is_within(one: &Declaration, removal: &Declaration) -> bool {
    one.number <= removal.number && !one.has_change_beyond(removal)
}

fn find_earliest(kept: &[KeptDeclaration], fits: impl Fn(&Declaration) -> bool) -> Option<&KeptDeclaration> {
    kept.iter().filter(|one| fits(one.declaration())).min_by_key(|one| one.declaration().number)
}

fn has_made(one: &Declaration, removal: &Change) -> bool {
    (one.number, &one.signer) == (removal.number, &removal.by) && one.lists(removal)
}
