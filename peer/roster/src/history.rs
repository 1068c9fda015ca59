//! Everything that a roster says about one name, and what follows from it.
//!
//! An admission counts as long as its issuer is not removed. A removal counts for ever. The member is the
//! latest admission that undoes every removal; without such an admission the name is removed.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;

use jiff::Timestamp;
use sorcha_pki::PublicKey;

use crate::change::{Admission, Change, ChangeKind, RemovalId, SignedChange};
use crate::issuer_entry::{Issuers, RootDigest, is_active};
use crate::member_list::{ListEntry, MemberCertificate};

/// A member, or a former one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    /// Last part of its URI.
    pub name: String,
    /// When it was admitted or removed.
    pub since: Timestamp,
    /// Its key; `None`: it was removed.
    pub key: Option<PublicKey>,
    /// The certificate for that key that ends last.
    pub certificate: Option<Arc<MemberCertificate>>,
    /// Name of the issuer that has admitted or removed it.
    pub by: String,
    /// It was removed only by an issuer that was removed itself, and may have been a thief.
    pub is_removal_doubtful: bool,
}

/// Why a machine that has signed under a name does not have that name now.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FormerMachine {
    /// It was removed from the network.
    Removed,
    /// Another machine has joined under its name.
    Replaced,
    /// Only an issuer that was removed has given it the name.
    OfRemovedIssuer,
}

/// An admission that counts.
#[derive(Debug, Clone)]
pub(crate) struct KnownAdmission {
    pub(crate) origin: RootDigest,
    pub(crate) generation: u32,
    pub(crate) since: Timestamp,
    pub(crate) terms: Admission,
    /// The generation with which a signed change lists it; `None`: it stands only in a list.
    pub(crate) listed_generation: Option<u32>,
}

impl KnownAdmission {
    pub(crate) fn undoes(&self, removal: &KnownRemoval) -> bool {
        removal.generation < self.terms.undoes_below || removal.is_among(&self.terms.undoes)
    }

    /// The admission with the highest rank is the latest.
    pub(crate) fn rank(&self) -> (u32, &PublicKey) {
        (self.generation, &self.terms.key)
    }

    /// Whether it was read from a list, which does not say which removals its issuer knew.
    pub(crate) fn is_from_list(&self) -> bool {
        self.terms.undoes_below >= self.generation
    }

    pub(crate) fn to_change(&self) -> Change {
        let Self { origin, generation, since, .. } = *self;
        Change { origin, generation, since, kind: ChangeKind::Admission(self.terms.clone()) }
    }
}

/// One removal, however many issuers have repeated it.
#[derive(Debug, Clone)]
pub(crate) struct KnownRemoval {
    pub(crate) id: RemovalId,
    pub(crate) origin: RootDigest,
    pub(crate) generation: u32,
    pub(crate) since: Timestamp,
    pub(crate) key: Option<PublicKey>,
    /// The generations with which lists have it. A peer that has seen only a list knows it by one of them.
    pub(crate) aliases: BTreeSet<RemovalId>,
    /// An issuer that is not removed answers for it.
    pub(crate) is_firm: bool,
    /// An issuer that is not removed has signed it as a change.
    pub(crate) is_signed: bool,
}

impl KnownRemoval {
    /// Whether it was made in format 1, or has come only in a list.
    pub(crate) fn is_from_list(&self) -> bool {
        self.id == u64::from(self.generation)
    }

    pub(crate) fn is_among(&self, ids: &BTreeSet<RemovalId>) -> bool {
        ids.contains(&self.id) || !self.aliases.is_disjoint(ids)
    }

    pub(crate) fn to_change(&self) -> Change {
        let Self { id, origin, generation, since, .. } = *self;
        Change { origin, generation, since, kind: ChangeKind::Removal { id, key: self.key.clone() } }
    }

    fn absorb(&mut self, other: Self) {
        if (!other.is_firm, other.since) < (!self.is_firm, self.since) {
            self.origin = other.origin;
            self.since = other.since;
            self.is_firm = other.is_firm;
        }
        self.is_signed |= other.is_signed;
        self.key = self.key.take().or(other.key);
        self.aliases.extend(other.aliases);
    }
}

/// The statements about one name.
#[derive(Debug, Default)]
pub(crate) struct Sources<'a> {
    pub(crate) changes: Vec<&'a SignedChange>,
    /// Each with the signer of its list.
    pub(crate) entries: Vec<(RootDigest, &'a ListEntry)>,
}

/// The admissions and removals of one name.
#[derive(Debug, Clone, Default)]
pub(crate) struct History {
    pub(crate) admissions: Vec<KnownAdmission>,
    pub(crate) removals: Vec<KnownRemoval>,
    pub(crate) cancelled_invitations: BTreeSet<[u8; 8]>,
    /// From the lists of issuers that are not removed.
    pub(crate) certificates: Vec<Arc<MemberCertificate>>,
    /// An admission whose issuer was removed. Another issuer has repeated it, and may have renewed its
    /// certificate.
    pub(crate) void_admission: Option<(RootDigest, Timestamp)>,
}

impl History {
    pub(crate) fn new(sources: &Sources<'_>, issuers: &Issuers) -> Self {
        let mut history = Self::default();
        for signed in &sources.changes {
            history.add(signed.change.clone(), &signed.signer, Some(signed.listed_generation), issuers);
        }
        for (signer, entry) in &sources.entries {
            if !sources.changes.iter().any(|it| it.signer == *signer && it.is_listed_as(entry)) {
                history.add(Change::of_entry(*signer, entry), signer, None, issuers);
            }
            if is_active(issuers, signer) {
                history.certificates.extend(entry.certificate.clone());
            }
        }
        history.drop_listed_copies();
        history.join_removals();
        history
    }

    fn add(
        &mut self,
        change: Change,
        signer: &RootDigest,
        listed_generation: Option<u32>,
        issuers: &Issuers,
    ) {
        let Change { origin, generation, since, kind } = change;
        let has_active_signer = is_active(issuers, signer);
        let is_firm = has_active_signer && is_active(issuers, &origin);
        match kind {
            ChangeKind::Admission(terms) if is_firm => {
                self.admissions.push(KnownAdmission { origin, generation, since, terms, listed_generation });
            }
            ChangeKind::Admission(_) if has_active_signer => self.void_admission = Some((origin, since)),
            ChangeKind::Admission(_) | ChangeKind::VoidAdmission => {}
            ChangeKind::Removal { id, key } => self.removals.push(KnownRemoval {
                id,
                origin,
                generation,
                since,
                key,
                aliases: [generation, listed_generation.unwrap_or(generation)].map(u64::from).into(),
                is_firm,
                is_signed: has_active_signer && listed_generation.is_some(),
            }),
            ChangeKind::Cancellation { invitation } => {
                self.cancelled_invitations.insert(invitation);
            }
        }
    }

    /// An issuer of format 1 copies admissions into its list. The original says which removals they undo.
    fn drop_listed_copies(&mut self) {
        let (mut originals, mut copies): (Vec<KnownAdmission>, Vec<KnownAdmission>) =
            std::mem::take(&mut self.admissions).into_iter().partition(|it| !it.is_from_list());
        copies.retain(|copy| {
            !originals.iter().any(|it| {
                it.terms.key == copy.terms.key
                    && [Some(it.generation), it.listed_generation].contains(&Some(copy.generation))
            })
        });
        originals.append(&mut copies);
        self.admissions = originals;
    }

    /// Joins the statements of each removal. Those that know the most aliases come first, so that the others
    /// find them.
    fn join_removals(&mut self) {
        let mut statements = std::mem::take(&mut self.removals);
        statements.sort_by_key(|it| (it.is_from_list(), Reverse(it.aliases.len()), it.id));
        for statement in statements {
            let is_same =
                |it: &&mut KnownRemoval| it.id == statement.id || it.aliases.contains(&statement.id);
            match self.removals.iter_mut().find(is_same) {
                Some(known) => known.absorb(statement),
                None => self.removals.push(statement),
            }
        }
    }

    /// The admission of the member; `None` if the name is removed.
    pub(crate) fn current(&self) -> Option<&KnownAdmission> {
        let valid =
            self.admissions.iter().filter(|it| self.removals.iter().all(|removal| it.undoes(removal)));
        valid.max_by_key(|it| (it.rank(), it.listed_generation.is_some(), Reverse(it.since)))
    }

    /// The admission of the member, or the last one of a former member.
    pub(crate) fn last(&self) -> Option<&KnownAdmission> {
        self.current().or_else(|| self.admissions.iter().max_by_key(|it| it.rank()))
    }

    /// The removals that the last admission does not undo.
    pub(crate) fn removals_in_force(&self) -> impl Iterator<Item = &KnownRemoval> {
        let last = self.last();
        self.removals.iter().filter(move |removal| last.is_none_or(|last| !last.undoes(removal)))
    }

    /// The removals that are known for good. One that stands only in a list is forgotten once it is undone.
    pub(crate) fn lasting_removals(&self) -> impl Iterator<Item = &KnownRemoval> {
        let last = self.last();
        self.removals.iter().filter(move |it| it.is_signed || last.is_none_or(|last| !last.undoes(it)))
    }

    /// The removal to show for a removed name: one that an issuer answers for, and the latest of those.
    pub(crate) fn decisive_removal(&self) -> Option<&KnownRemoval> {
        self.removals_in_force().max_by_key(|removal| (removal.is_firm, removal.since))
    }

    /// The highest generation that a new change has to exceed. A removed issuer has no say in it.
    pub(crate) fn top_generation(&self) -> u32 {
        let admissions = self.admissions.iter().map(|it| it.generation.max(it.terms.undoes_below));
        let removals = self.removals.iter().filter(|it| it.is_firm).map(|it| it.generation);
        admissions.chain(removals).max().unwrap_or(0)
    }

    /// The certificates for the member's key.
    pub(crate) fn current_certificates(&self) -> impl Iterator<Item = &Arc<MemberCertificate>> {
        let key = self.current().map(|current| &current.terms.key);
        self.certificates.iter().filter(move |certificate| Some(&certificate.key) == key)
    }

    /// When the removal took effect that ends the signatures of this key.
    pub(crate) fn removal_of_key(&self, key: &PublicKey) -> Option<Timestamp> {
        let admissions = || self.admissions.iter().filter(|it| it.terms.key == *key);
        let firm = || self.lasting_removals().filter(|removal| removal.is_firm);
        if admissions().next().is_some() {
            let in_force = firm().filter(|removal| !admissions().any(|it| it.undoes(removal)));
            return in_force.map(|removal| removal.since).min();
        }
        // The admissions of this key have gone with their issuer. They may have undone earlier removals, so
        // the last removal counts.
        let of_key = firm().filter(|removal| removal.key.as_ref() == Some(key));
        let of_name = firm().filter(|_| self.current().is_none());
        of_key.map(|removal| removal.since).max().or_else(|| of_name.map(|removal| removal.since).max())
    }

    /// `None` for the key of the member, also while its removal is doubtful.
    pub(crate) fn former_machine(&self, key: &PublicKey) -> Option<FormerMachine> {
        if self.admissions.iter().all(|it| it.terms.key != *key) {
            let is_removed = self.removals.iter().any(|it| it.key.as_ref() == Some(key));
            Some(if is_removed { FormerMachine::Removed } else { FormerMachine::OfRemovedIssuer })
        } else if self.removal_of_key(key).is_some() {
            Some(FormerMachine::Removed)
        } else {
            self.last().filter(|last| last.terms.key != *key).map(|_| FormerMachine::Replaced)
        }
    }

    /// `None` if the name was never admitted or removed.
    pub(crate) fn to_member(&self, name: &str, issuers: &Issuers) -> Option<Member> {
        let (origin, since, key, is_removal_doubtful) = match (self.current(), self.decisive_removal()) {
            (Some(current), _) => (current.origin, current.since, Some(current.terms.key.clone()), false),
            (None, Some(removal)) => (removal.origin, removal.since, None, !removal.is_firm),
            (None, None) => self.void_admission.map(|(origin, since)| (origin, since, None, false))?,
        };
        Some(Member {
            name: name.to_owned(),
            since,
            key,
            certificate: self.current_certificates().max_by_key(|it| it.not_after).cloned(),
            by: issuers.get(&origin).map_or_default(|issuer| issuer.peer.clone()),
            is_removal_doubtful,
        })
    }
}
