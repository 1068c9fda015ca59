//! The signed declarations that a peer keeps of one private register: which further ones it admits, and their merged result. A declaration
//! is the history of the register's members, writers and owners, signed by one owner. Owners sign independently, so a peer may keep several
//! declarations.
//!
//! A declaration *counts* (is part of the merged result) if a chain of owner grants leads to its signer, and no owner has removed that
//! signer. The chain begins with the founder. A new member that cannot verify the founder's declaration begins the chain with the first
//! declaration that it got.

use std::sync::Arc;

use bytes::Bytes;

use crate::declaration::{Change, Declaration, Role};

/// Domain separation of the signatures of declarations.
pub const DECLARATION_DOMAIN: &[u8] = b"sorcha-declaration-v1";

/// Limit on current declarations, those that their signer has not replaced: about one for each owner. A further one is refused.
const CURRENT_MAX: usize = 32;
/// Limit on the current declarations of one signer, so that one owner cannot fill `CURRENT_MAX`. A signer has several only after it lost
/// its state.
const CURRENT_PER_SIGNER_MAX: usize = 8;
/// Replaced declarations that are kept because they removed a member, which may not know it yet, or changed an owner. The oldest is
/// dropped.
const REMOVALS_MAX: usize = 32;

/// A declaration with the bytes that were signed and their proof.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SignedDeclaration {
    /// The decoded declaration.
    pub declaration: Arc<Declaration>,
    /// The encoded declaration, as sent on the wire.
    pub signed: Bytes,
    /// ECDSA P-256 over [`DECLARATION_DOMAIN`] and the signed bytes, ASN.1 DER.
    pub signature: Bytes,
    /// The signer's certificate, DER.
    pub certificate: Bytes,
}

/// What became of a declaration that was offered.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Admission {
    /// It is kept.
    Kept,
    /// The declaration, or a later one by the same signer that contains it, is kept already.
    Known,
    /// It is not kept, for this reason.
    Refused(String),
}

/// The declarations of one register. All have a verified signature.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Declarations {
    /// In the order of admission, except that a declaration that replaces the first entry takes its place.
    kept: Vec<Arc<SignedDeclaration>>,
    merged: Arc<Declaration>,
}

impl Declarations {
    /// Begins with one declaration.
    pub fn new(first: Arc<SignedDeclaration>) -> Self {
        Self { merged: first.declaration.clone(), kept: vec![first] }
    }

    /// Restores what [`Declarations::kept`] returned. `None` if that is empty.
    pub fn restore(kept: Vec<Arc<SignedDeclaration>>) -> Option<Self> {
        let mut restored = Self { merged: kept.first()?.declaration.clone(), kept };
        restored.merge();
        Some(restored)
    }

    /// The merge of all declarations that count.
    pub fn merged(&self) -> &Arc<Declaration> {
        &self.merged
    }

    /// All declarations, to be stored.
    pub fn kept(&self) -> &[Arc<SignedDeclaration>] {
        &self.kept
    }

    /// The declarations that another member needs, oldest first.
    pub fn current(&self) -> Vec<Arc<SignedDeclaration>> {
        let mut current: Vec<_> = self.kept.iter().filter(|one| !self.is_replaced(one)).cloned().collect();
        current.sort_by(|one, other| one.declaration.rank().cmp(&other.declaration.rank()));
        current
    }

    /// All that a removed member may be sent, oldest first: the declaration that removed it, and before that the earlier ones that made
    /// its signer an owner, which the member may have missed.
    pub fn notice_of_removal(&self, peer: &str) -> Vec<Arc<SignedDeclaration>> {
        self.with_grants(self.removal_of(peer), peer)
    }

    /// The declarations to send to a peer that wrongly takes itself for a member by the declaration `believed`. This happens if an owner
    /// was removed while that owner changed the register. Empty if the peer is a member, or if [`Declarations::notice_of_removal`] will
    /// convince it.
    pub fn correction(&self, believed: &Declaration, peer: &str) -> Vec<Arc<SignedDeclaration>> {
        if !believed.has(peer, Role::Member) || self.merged.has(peer, Role::Member) {
            return Vec::new();
        }
        let changes = self.merged.changes(peer, Role::Member);
        let correction = if believed.changes(peer, Role::Member).len() > changes.len() {
            // The peer's grant is void: the peer needs the removal of the owner that signed the grant.
            let removal = self.merged.changes(&believed.signer, Role::Owner).get(1);
            removal.and_then(|removal| self.that_made(removal))
        } else if changes.last().is_some_and(|removal| believed.is_removed_owner(&removal.by)) {
            // The peer knows the owner that removed it as a removed owner, and refuses its declarations. Send one that still counts.
            let counted = self.counted();
            self.earliest(|one| {
                counted.iter().any(|other| ***other == *one)
                    && one.changes(peer, Role::Member).len() == changes.len()
            })
        } else {
            None
        };
        self.with_grants(correction, peer)
    }

    fn earliest(&self, fits: impl Fn(&Declaration) -> bool) -> Option<&Arc<SignedDeclaration>> {
        self.kept.iter().filter(|one| fits(&one.declaration)).min_by_key(|one| one.declaration.number)
    }

    fn that_made(&self, change: &Change) -> Option<&Arc<SignedDeclaration>> {
        self.earliest(|one| {
            one.changes(&change.peer, change.role).contains(change)
                && one.number == change.number
                && one.signer == change.by
        })
    }

    /// The declaration `next`, preceded by the earlier declarations that made its signer an owner while `peer` was a member.
    fn with_grants<'a>(
        &'a self,
        mut next: Option<&'a Arc<SignedDeclaration>>,
        peer: &str,
    ) -> Vec<Arc<SignedDeclaration>> {
        let mut notice = Vec::new();
        while let Some(signed) = next {
            notice.push(signed.clone());
            let later = &signed.declaration;
            let grant = later.changes(&later.signer, Role::Owner).first();
            // The declaration that made the grant may have been replaced before this peer got it.
            next = grant.filter(|grant| grant.by != later.signer).and_then(|grant| {
                self.earliest(|one| {
                    one.signer == grant.by
                        && one.number < later.number
                        && one.has(&later.signer, Role::Owner)
                        && one.has(peer, Role::Member)
                })
            });
        }
        notice.reverse();
        notice
    }

    /// The declaration that removed a member, if it is still kept.
    pub fn removal_of(&self, peer: &str) -> Option<&Arc<SignedDeclaration>> {
        let removal = self.merged.changes(peer, Role::Member).last().filter(|last| !last.is_grant)?;
        self.that_made(removal)
    }

    /// Whether this declaration, or a later one of its signer that contains it, is kept.
    pub fn knows(&self, signed: &SignedDeclaration) -> bool {
        self.kept.iter().any(|one| one.signed == signed.signed) || self.is_replaced(signed)
    }

    /// Offers a verified declaration of this register.
    pub fn admit(&mut self, signed: Arc<SignedDeclaration>) -> Admission {
        let (merged, signer) = (&self.merged, &signed.declaration.signer);
        if self.knows(&signed) {
            return Admission::Known;
        }
        // A founder that was removed must not win back the members that never got its declaration.
        let is_missing_founder =
            *signer == merged.founder && self.founders().next().is_none() && !merged.is_removed_owner(signer);
        if !merged.has(signer, Role::Owner) && !is_missing_founder && !self.is_link(&signed) {
            return Admission::Refused(format!("its signer {signer} is no owner"));
        }
        let mut staying = self.current();
        staying.retain(|one| !replaces(&signed, one));
        if staying.iter().filter(|one| one.declaration.signer == *signer).count() >= CURRENT_PER_SIGNER_MAX {
            let reason = format!(
                "{CURRENT_PER_SIGNER_MAX} declarations of {signer} are kept that it does not contain"
            );
            return Admission::Refused(reason);
        }
        if staying.len() >= CURRENT_MAX {
            return Admission::Refused(format!("{CURRENT_MAX} declarations of its owners are kept already"));
        }
        let place = if replaces(&signed, &self.kept[0]) { 0 } else { self.kept.len() };
        self.kept.insert(place, signed);
        self.drop_replaced();
        self.merge();
        Admission::Kept
    }

    /// Whether a declaration by a removed owner is admitted, because the chain of grants to a later owner may lead through it. It must not
    /// change the merged result, because a removed owner can sign with any number.
    fn is_link(&self, signed: &Arc<SignedDeclaration>) -> bool {
        let (merged, link) = (&self.merged, &signed.declaration);
        let changes_nothing = || {
            let mut with_link = self.clone();
            with_link.kept.push(signed.clone());
            with_link.merge();
            with_link.merged == *merged
        };
        merged.is_removed_owner(&link.signer)
            && self.kept.iter().all(|one| one.declaration.signer != link.signer)
            && merged.merged(link) == **merged
            && !self.counted().iter().any(|one| removes(link, &one.signer))
            && changes_nothing()
    }

    fn is_replaced(&self, signed: &SignedDeclaration) -> bool {
        self.kept.iter().any(|later| replaces(later, signed))
    }

    fn drop_replaced(&mut self) {
        let is_notice = |one: &Declaration| {
            let mut changes = one.history.iter().filter(|change| change.number == one.number);
            changes
                .any(|change| change.role == Role::Owner || change.role == Role::Member && !change.is_grant)
        };
        let (mut replaced, current): (Vec<_>, Vec<_>) =
            self.kept.iter().cloned().partition(|one| self.is_replaced(one));
        replaced.retain(|one| is_notice(&one.declaration));
        replaced.sort_by_key(|one| std::cmp::Reverse(one.declaration.number));
        self.kept = current.into_iter().chain(replaced.into_iter().take(REMOVALS_MAX)).collect();
    }

    fn founders(&self) -> impl Iterator<Item = &Arc<Declaration>> {
        self.kept.iter().map(|one| &one.declaration).filter(|one| one.signer == one.founder)
    }

    /// The declarations that count; at least one.
    fn counted(&self) -> Vec<&Arc<Declaration>> {
        let first = self.founders().next().unwrap_or(&self.kept[0].declaration);
        let mut chain = chain_from(first, self.kept.iter().map(|one| &one.declaration).collect(), &[]);
        loop {
            let counted = of_remaining_owners(&chain);
            let shorter = chain_from(first, chain.clone(), &counted);
            if shorter.len() == chain.len() {
                return counted;
            }
            chain = shorter;
        }
    }

    fn merge(&mut self) {
        let counted = self.counted();
        let merged = counted[1..].iter().fold((**counted[0]).clone(), |merged, one| merged.merged(one));
        // Usually one declaration says everything, and its memory is shared.
        let same = counted.iter().find(|one| ****one == merged).map(|one| Arc::clone(one));
        self.merged = same.unwrap_or_else(|| Arc::new(merged));
    }
}

/// Whether a declaration says that another owner was removed.
fn removes(one: &Declaration, owner: &str) -> bool {
    &*one.signer != owner && one.is_removed_owner(owner)
}

/// As `removes`, but `false` if that owner has removed itself.
fn deposes(one: &Declaration, owner: &str) -> bool {
    removes(one, owner) && &*one.changes(owner, Role::Owner)[1].by != owner
}

/// Those of `others` to whose signer a chain of grants leads from the signer of `first`. A removed owner continues the chain only to
/// owners that every signer of a `counted` declaration that removes it knows of.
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

/// Leaves out the declarations of owners that a remaining owner has removed. If owners have removed each other, all their removals count.
/// Of an owner that has removed itself, only declarations that say so count.
fn of_remaining_owners<'a>(chain: &[&'a Arc<Declaration>]) -> Vec<&'a Arc<Declaration>> {
    let has_resigned = |one: &Declaration| one.is_removed_owner(&one.signer);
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

/// Whether `later` is by the same signer and says everything that `earlier` says.
fn replaces(later: &SignedDeclaration, earlier: &SignedDeclaration) -> bool {
    let (later, earlier) = (&*later.declaration, &*earlier.declaration);
    later.signer == earlier.signer && later.rank() > earlier.rank() && later.merged(earlier) == *later
}
