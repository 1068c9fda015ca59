//! The signed declarations that a peer keeps of one private register: which further declarations it admits,
//! and which it passes on. Owners sign independently, so a peer may keep several. `resolve` says what they
//! mean together.
//!
//! A peer admits the declarations of the owners. It admits a declaration of a removed owner if another member
//! *witnesses* it: that member stored the declaration before it learnt of the removal. So a removal that has
//! reached one member reaches all, whatever becomes of its signer.

use std::cmp::Reverse;
use std::sync::Arc;

use crate::authority::begins_without_proof;
use crate::declaration::{Declaration, Role};
use crate::migration::assign_bases;
use crate::resolve::{Resolution, resolve};
use crate::signed::{Basis, KeptDeclaration, SignedDeclaration};

/// Limit on current declarations, those that their signer has not replaced: about one for each owner. It
/// applies to those of owners and to those of former owners separately, so that the latter cannot block a
/// change.
const CURRENT_MAX: usize = 32;
/// Limit on the current declarations of one term of an owner, so that one owner cannot fill `CURRENT_MAX`. An
/// owner has several only after it lost its state.
const CURRENT_PER_TERM_MAX: usize = 8;
/// Replaced declarations that are kept because they removed a member, which may not know it yet, or changed
/// an owner. The oldest is dropped.
const NOTICES_MAX: usize = 32;

/// Where a declaration comes from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Provenance {
    /// This peer signed it.
    Own,
    /// The operator, or the administrator of this peer, who consents to it.
    Administrator,
    /// An owner, or a member other than its signer, which says that it keeps it as [`Basis::Witnessed`].
    Witness,
    /// Any other peer.
    Peer,
}

/// What became of a declaration that was offered.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Admission {
    Kept,
    /// The declaration, or a later one by the same signer that contains it, is kept already.
    Known,
    /// A peer claims the register with it ([`Declaration::recovered`]). It is not kept until the
    /// administrator consents.
    NeedsConsent,
    /// It is not kept, for this reason.
    Refused(String),
}

/// The declarations of one register. All have a verified signature.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Declarations {
    /// This peer trusts the first without proof; the others are in the order of admission.
    kept: Vec<KeptDeclaration>,
    resolution: Resolution,
}

impl Declarations {
    /// Begins with one declaration.
    pub fn new(first: Arc<SignedDeclaration>, provenance: Provenance) -> Self {
        Self::of(vec![KeptDeclaration { signed: first, basis: basis_in_office(provenance) }])
    }

    /// Restores what [`Declarations::to_stored`] returned. `None` if that is empty.
    pub fn restore(signed: Vec<Arc<SignedDeclaration>>, bases: &[Basis]) -> Option<Self> {
        let kept: Vec<_> = signed
            .into_iter()
            .zip(bases)
            .map(|(signed, basis)| KeptDeclaration { signed, basis: *basis })
            .collect();
        (!kept.is_empty()).then(|| Self::of(kept))
    }

    /// As [`Declarations::restore`], also for an older store, which has no `bases`. `me`: the URI of this
    /// peer.
    pub fn load(signed: Vec<Arc<SignedDeclaration>>, bases: &[Basis], me: &str) -> Option<Self> {
        if bases.len() == signed.len() || signed.is_empty() {
            Self::restore(signed, bases)
        } else {
            Some(Self::of(assign_bases(signed, me)))
        }
    }

    fn of(kept: Vec<KeptDeclaration>) -> Self {
        let resolution = resolve(&current(&kept).collect::<Vec<_>>());
        Self { kept, resolution }
    }

    /// What the declarations say together.
    pub fn merged(&self) -> &Arc<Declaration> {
        &self.resolution.merged
    }

    /// What a claim of this peer continues. Its own declarations count as if they had a witness, so that an
    /// owner that a thief has removed does not adopt the thief's grants.
    pub fn for_claim(&self) -> Arc<Declaration> {
        if self.kept.len() == 1 || self.kept.iter().all(|one| one.basis != Basis::Own) {
            return self.merged().clone();
        }
        let mut kept = self.kept.clone();
        for own in kept.iter_mut().filter(|one| one.basis == Basis::Own) {
            own.basis = Basis::Witnessed;
        }
        Self::of(kept).resolution.merged
    }

    /// All declarations and their bases, to be stored.
    pub fn to_stored(&self) -> (Vec<Arc<SignedDeclaration>>, Vec<Basis>) {
        self.kept.iter().map(|one| (one.signed.clone(), one.basis)).unzip()
    }

    /// All declarations, also those that are kept only to tell removed members.
    pub fn kept(&self) -> &[KeptDeclaration] {
        &self.kept
    }

    /// Whether this peer trusts an owner without the declaration that appointed it. Members that do not know
    /// that owner refuse what this peer passes on, so it asks for the declarations even of a member whose
    /// digest is equal.
    pub fn lacks_proof(&self) -> bool {
        begins_without_proof(&current(&self.kept).map(KeptDeclaration::declaration).collect::<Vec<_>>())
    }

    /// The declarations that another member needs, oldest first. Those with changes that do not count come
    /// last, so that the member does not apply these changes until it gets the rest.
    pub fn current(&self) -> Vec<KeptDeclaration> {
        let mut sorted: Vec<&KeptDeclaration> = current(&self.kept).collect();
        sorted.sort_by_cached_key(|one| {
            let one = one.declaration();
            (Reverse(one.recoveries), one.has_change_beyond(self.merged()), one.rank())
        });
        sorted.into_iter().cloned().collect()
    }

    /// Whether offering this declaration with this provenance would change nothing, because it is kept
    /// already.
    pub fn knows(&self, signed: &SignedDeclaration, provenance: Provenance) -> bool {
        let offered = self.find_basis(&signed.declaration, provenance).unwrap_or(Basis::Link);
        let mut covering = self
            .kept
            .iter()
            .filter(|one| one.signed.signed == signed.signed || contains(&one.signed, signed));
        covering.any(|one| one.basis >= offered || self.is_own_in_force(one))
    }

    /// Whether this peer has signed a declaration that applies without a witness: as an owner, or as a
    /// resignation that no other owner has recorded yet.
    fn is_own_in_force(&self, one: &KeptDeclaration) -> bool {
        let own = one.declaration();
        let term = one.declaration().term();
        let mut ending =
            self.kept.iter().map(KeptDeclaration::declaration).filter(|it| it.end_of(term).is_some());
        let is_resignation = own.end_of(term).is_some() && ending.all(|it| it.term() == term);
        one.basis == Basis::Own
            && (self.merged().is_of_owner(own) || is_resignation)
            && self.resolution.of_owners.as_ref().is_some_and(|all| includes_all_of(all, own))
    }

    /// Offers a verified declaration of this register.
    pub fn admit(&mut self, signed: Arc<SignedDeclaration>, provenance: Provenance) -> Admission {
        let offered = &*signed.declaration;
        if offered.recoveries > self.merged().recoveries {
            if !matches!(provenance, Provenance::Own | Provenance::Administrator) {
                return Admission::NeedsConsent;
            }
            self.insert(KeptDeclaration { signed, basis: basis_in_office(provenance) }, true);
            return Admission::Kept;
        }
        if self.knows(&signed, provenance) {
            return Admission::Known;
        }
        let Some(basis) = self.find_basis(offered, provenance) else {
            return Admission::Refused(self.explain_refusal(offered));
        };
        let is_first = self.is_of_missing_founder(offered);
        let new = KeptDeclaration { signed, basis };
        if let Err(reason) = self.check_room(&new) {
            return Admission::Refused(reason);
        }
        self.insert(new, is_first);
        Admission::Kept
    }

    /// Follows a claim to which the administrator of the peer `me` has consented. The peer's own declarations
    /// end, because without a witness they would keep it different from the other members; a witness sends
    /// them again. Those that had one still prove whom this peer has made an owner, until the next claim.
    pub fn consent(&mut self, claim: Arc<SignedDeclaration>, me: &str) -> Admission {
        if claim.declaration.recoveries > self.merged().recoveries {
            let is_own = |one: &KeptDeclaration| &*one.declaration().signer == me;
            self.kept.retain(|one| !is_own(one) || one.basis == Basis::Witnessed);
            self.kept.iter_mut().filter(|one| is_own(one)).for_each(|one| one.basis = Basis::Link);
        }
        self.admit(claim, Provenance::Administrator)
    }

    /// The basis on which a declaration would be kept; `None`: it is refused.
    fn find_basis(&self, offered: &Declaration, provenance: Provenance) -> Option<Basis> {
        let merged = self.merged();
        let term = offered.term();
        if merged.is_of_owner(offered) || self.is_of_missing_founder(offered) {
            Some(basis_in_office(provenance))
        } else if provenance == Provenance::Witness && self.has_named_signer(offered) {
            Some(Basis::Witnessed)
        } else {
            // The chain to a later owner may lead through a removed one.
            let is_link = merged.end_of(term).is_some()
                && self.kept.iter().all(|one| one.declaration().term() != term)
                && !offered.has_change_beyond(merged);
            is_link.then_some(Basis::Link)
        }
    }

    /// Whether a kept declaration has the grant that made the signer of `offered` an owner.
    fn has_named_signer(&self, offered: &Declaration) -> bool {
        self.kept.iter().any(|one| one.declaration().names(offered.term()))
    }

    fn explain_refusal(&self, offered: &Declaration) -> String {
        let merged = self.merged();
        let signer = &offered.signer;
        let is_removed_there = |owner: &str| {
            offered.changes(owner, Role::Owner).len() > merged.changes(owner, Role::Owner).len()
        };
        let advice = format!("if this persists, run `sorcha-peer register recover {} --force`", merged.name);
        match merged.with_role(Role::Owner).find(|owner| is_removed_there(owner)) {
            Some(owner) if merged.end_of(offered.term()).is_some() => format!(
                "its signer {signer} and the owner {owner} have removed each other: {advice} on the peer that should own the register"
            ),
            _ if merged.has(signer, Role::Member) && self.has_named_signer(offered) => {
                format!(
                    "its signer {signer} is no longer an owner: {advice} on the peer that should own the register"
                )
            }
            _ => format!("its signer {signer} is not an owner"),
        }
    }

    /// A new member trusts the first declaration that it gets, until the founder's arrives. A founder that
    /// was removed must not win back such members.
    fn is_of_missing_founder(&self, one: &Declaration) -> bool {
        let merged = self.merged();
        let term = one.term();
        (term.owner, term.grant, merged.recoveries) == (&*merged.founder, 0, 0)
            && merged.end_of(term).is_none()
            && self.kept.iter().all(|other| other.declaration().term() != term)
    }

    fn check_room(&self, new: &KeptDeclaration) -> Result<(), String> {
        let one = new.declaration();
        let staying = current(&self.kept).filter(|old| !replaces(new, old)).map(KeptDeclaration::declaration);
        if staying.clone().filter(|old| old.term() == one.term()).count() >= CURRENT_PER_TERM_MAX {
            let signer = &one.signer;
            return Err(format!(
                "it conflicts with {CURRENT_PER_TERM_MAX} other changes by {signer}, which is the limit"
            ));
        }
        let is_of_owner = self.merged().is_of_owner(one);
        if staying.filter(|old| self.merged().is_of_owner(old) == is_of_owner).count() >= CURRENT_MAX {
            let signers = if is_of_owner { "owners" } else { "former owners" };
            return Err(format!(
                "the register already has {CURRENT_MAX} conflicting changes by its {signers}, which is the limit"
            ));
        }
        Ok(())
    }

    /// Adds a declaration, and drops those that it replaces unless a removed member may need them.
    fn insert(&mut self, new: KeptDeclaration, is_first: bool) {
        let mut all = std::mem::take(&mut self.kept);
        let is_first = is_first || replaces(&new, &all[0]);
        all.retain(|old| old.signed.signed != new.signed.signed);
        all.insert(if is_first { 0 } else { all.len() }, new);
        let mut notices: Vec<&KeptDeclaration> =
            all.iter().filter(|one| is_replaced(one, &all) && is_notice(one.declaration())).collect();
        // Both steps of a removal have the same number, and the later one is enough.
        notices.sort_by_key(|one| Reverse((one.declaration().number, one.declaration().issued_unix_ms)));
        notices.dedup_by(|earlier, later| {
            earlier.declaration().number == later.declaration().number && replaces(later, earlier)
        });
        *self = Self::of(current(&all).chain(notices.into_iter().take(NOTICES_MAX)).cloned().collect());
    }
}

/// The basis of a declaration whose signer is an owner.
fn basis_in_office(provenance: Provenance) -> Basis {
    if provenance == Provenance::Own { Basis::Own } else { Basis::Witnessed }
}

fn current(kept: &[KeptDeclaration]) -> impl Iterator<Item = &KeptDeclaration> + Clone {
    kept.iter().filter(|one| !is_replaced(one, kept))
}

fn is_replaced(one: &KeptDeclaration, kept: &[KeptDeclaration]) -> bool {
    kept.iter().any(|later| later.signed.signed != one.signed.signed && replaces(later, one))
}

/// Whether `earlier` is needless beside `later`, whatever becomes of their signer.
fn replaces(later: &KeptDeclaration, earlier: &KeptDeclaration) -> bool {
    later.basis >= earlier.basis
        && (later.signed.signed == earlier.signed.signed || contains(&later.signed, &earlier.signed))
}

/// Whether `later` is of the same term of one owner, and says everything that `earlier` says.
fn contains(later: &SignedDeclaration, earlier: &SignedDeclaration) -> bool {
    let later = &*later.declaration;
    let earlier = &*earlier.declaration;
    later.rank() > earlier.rank() && later.term() == earlier.term() && includes_all_of(later, earlier)
}

fn includes_all_of(one: &Declaration, other: &Declaration) -> bool {
    one.merged(other) == *one && other.entries().all(|entry| one.knew_of(entry, other))
}

/// Whether a declaration removed a member or changed an owner.
fn is_notice(one: &Declaration) -> bool {
    let mut changes = one.history.iter().filter(|change| change.number == one.number);
    changes.any(|change| change.role == Role::Owner || change.role == Role::Member && !change.is_grant)
}
