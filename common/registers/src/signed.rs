//! The signed declarations that a peer keeps of one register, which further ones it admits, and what they say together.
//!
//! A declaration counts if a chain of owners leads to its signer, and no owner has removed that signer. The chain begins with the
//! founder. A new member that cannot verify the founder's declaration begins with the first one that it got.

use std::sync::Arc;

use bytes::Bytes;

use crate::declaration::{Declaration, Role};

/// Domain separation of the signatures of declarations.
pub const DECLARATION_DOMAIN: &[u8] = b"sorcha-declaration-v1";

/// Declarations kept that their signer has not replaced: about one for each owner. A further one is refused.
const CURRENT_MAX: usize = 32;
/// Of those, by one signer, which has several only after it lost its state. So one owner cannot take the room of the others.
const CURRENT_PER_SIGNER_MAX: usize = 8;
/// Replaced declarations that are kept because they removed a member, which may not know it yet. The oldest is dropped.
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
    /// It, or a later one of its signer, was there before.
    Known,
    /// It is not kept, for this reason.
    Refused(String),
}

/// The declarations of one register. All have a verified signature.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Declarations {
    /// In the order of admission, except that one that replaces the first takes its place.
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

    /// What the declarations that count say together.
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

    /// The declaration that removed a member, if it is still kept. It is all that the removed member may be sent.
    pub fn removal_of(&self, peer: &str) -> Option<&Arc<SignedDeclaration>> {
        let removal = self.merged.changes(peer, Role::Member).last().filter(|last| !last.is_grant)?;
        let made_it = |one: &Declaration| one.number == removal.number && one.signer == removal.by;
        self.kept.iter().find(|one| made_it(&one.declaration) && !one.declaration.has(peer, Role::Member))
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
        let is_missing_founder = *signer == merged.founder && self.founders().next().is_none();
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

    /// Whether a declaration is by a removed owner, and may be the link to a later one. It must say nothing new, because a removed
    /// owner can sign with any number.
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
            && changes_nothing()
    }

    fn is_replaced(&self, signed: &SignedDeclaration) -> bool {
        self.kept.iter().any(|later| replaces(later, signed))
    }

    fn drop_replaced(&mut self) {
        let removes_member = |one: &Declaration| {
            let mut changes = one.history.iter();
            changes
                .any(|change| change.role == Role::Member && !change.is_grant && change.number == one.number)
        };
        let (mut replaced, current): (Vec<_>, Vec<_>) =
            self.kept.iter().cloned().partition(|one| self.is_replaced(one));
        replaced.retain(|one| removes_member(&one.declaration));
        replaced.sort_by_key(|one| std::cmp::Reverse(one.declaration.number));
        self.kept = current.into_iter().chain(replaced.into_iter().take(REMOVALS_MAX)).collect();
    }

    fn founders(&self) -> impl Iterator<Item = &Arc<Declaration>> {
        self.kept.iter().map(|one| &one.declaration).filter(|one| one.signer == one.founder)
    }

    fn merge(&mut self) {
        let mut chain = vec![self.founders().next().unwrap_or(&self.kept[0].declaration)];
        let mut others: Vec<&Arc<Declaration>> = self.kept.iter().map(|one| &one.declaration).collect();
        let names_owner = |one: &Declaration, peer: &str| {
            peer == &*one.signer || !one.changes(peer, Role::Owner).is_empty()
        };
        while let Some(at) =
            others.iter().position(|next| chain.iter().any(|one| names_owner(one, &next.signer)))
        {
            chain.push(others.remove(at));
        }
        // An owner may remove itself, and that declaration counts.
        let is_removed =
            |signer: &str| chain.iter().any(|one| &*one.signer != signer && one.is_removed_owner(signer));
        let counted: Vec<_> = chain.iter().copied().filter(|one| !is_removed(&one.signer)).collect();
        // If two owners have removed each other, both removals count.
        let counted = if counted.is_empty() { &chain } else { &counted };
        let merged = counted[1..].iter().fold((**counted[0]).clone(), |merged, one| merged.merged(one));
        // Usually one declaration says everything, and its memory is shared.
        let same = counted.iter().find(|one| ****one == merged).map(|one| Arc::clone(one));
        self.merged = same.unwrap_or_else(|| Arc::new(merged));
    }
}

/// Whether `later` is by the same signer and says everything that `earlier` says.
fn replaces(later: &SignedDeclaration, earlier: &SignedDeclaration) -> bool {
    let (later, earlier) = (&*later.declaration, &*earlier.declaration);
    later.signer == earlier.signer && later.rank() > earlier.rank() && later.merged(earlier) == *later
}
