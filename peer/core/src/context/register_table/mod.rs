//! The private registers that this peer is or was a member of. Every subsystem asks this table before it
//! sends or accepts anything of a private register.
//!
//! To *admit* a declaration is to merge it into the table. Two kinds of declaration wait for the
//! administrator's consent instead: a *claim*, by which a peer makes itself the new owner of a register, and
//! the declaration of another register with the same name (a *name conflict*).

mod participation;
mod register;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use sorcha_registers::{Admission, Declarations, KeptDeclaration, Provenance};

use self::register::{EncodedDeclaration, NameConflict};
pub(crate) use self::register::{HolderSet, Register};
use crate::data::envelope::Header;
use crate::data::participation::Participation;
use crate::data::register::{
    Declaration, PendingRemovals, RegisterId, RegisterUpdate, Role, SignedDeclaration, StoredRegister,
    TransactionNumber, is_valid, last_valid_by, numbers_by_origin,
};
use crate::retention::DeclaredRetention;
use crate::types::{PeerId, Time, WallTime};

/// A name conflict ends when the other register was not offered for this long. Its members offer it again a
/// minute after a refusal.
const CONFLICT_ENDS_AFTER: Duration = Duration::from_secs(600);

/// Most values in one `SharedValues`. It is cleared when it is full, which only costs duplicate copies.
/// Guess: many more than there are distinct sets of members.
const SHARED_MAX: usize = 1024;

/// Interns values that many registers have in common, so that they share one allocation.
#[derive(Debug)]
struct SharedValues<T>(BTreeSet<T>);

impl<T> Default for SharedValues<T> {
    fn default() -> Self {
        Self(BTreeSet::new())
    }
}

impl<T: Ord + Clone> SharedValues<T> {
    fn share(&mut self, value: T) -> T {
        if let Some(known) = self.0.get(&value) {
            return known.clone();
        }
        if self.0.len() >= SHARED_MAX {
            self.0.clear();
        }
        self.0.insert(value.clone());
        value
    }
}

/// What admitting a declaration has changed.
#[derive(Debug, Default)]
pub(crate) struct Admitted {
    /// The members that the declaration has removed.
    pub(crate) removed: Vec<PeerId>,
    /// Another register of the same name that the new one has replaced: it was no longer in use here, or the
    /// new one is the operator's.
    pub(crate) replaced: Option<RegisterId>,
}

/// Why a declaration is not admitted.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum AdmitError {
    /// The register is not meant for this peer, so the status does not report it to the administrator.
    #[error("it does not list this peer as a member")]
    NotListed,
    /// Any other cause, as text for the administrator.
    #[error("{0}")]
    Refused(String),
}

#[derive(Debug, Default)]
pub(crate) struct RegisterTable {
    by_id: BTreeMap<RegisterId, Register>,
    by_name: BTreeMap<Arc<str>, RegisterId>,
    /// The registers that this peer has left, suspended or resumed, by name. All others are
    /// `Participation::Declared`. A peer *suspends* a register, and serves nothing of it, when it has no room
    /// to record an erasure. The administrator *resumes* it with `sorcha-peer register rejoin`.
    participations: BTreeMap<Arc<str>, Participation>,
    certificates: SharedValues<Bytes>,
    /// Interns `Register::last_valid`, which has the last valid transaction of each writer. A current writer
    /// has no limit. A removed writer has its cutoff, which can still rise while the removal is pending.
    writers: SharedValues<Arc<[(PeerId, TransactionNumber)]>>,
    /// The registers that this peer is a member of, by their sorted list of members (`HolderSet`).
    sets: BTreeMap<HolderSet, BTreeSet<RegisterId>>,
    /// When the network removed each peer, in Unix milliseconds by URI
    /// ([`Input::Removals`](crate::Input::Removals)). The roster of the network bounds its size.
    removed_at: BTreeMap<String, u64>,
    /// A declaration can state an *expiry time*: the transactions that were published before it have expired.
    /// This peer ignores expiry times up to this one (see `accept_expired`).
    accepts_expired_before: WallTime,
    /// Counts changes of `sets`.
    pub(crate) version: u64,
}

impl RegisterTable {
    /// Loads the registers of earlier runs. `me` is this peer's URI.
    pub(crate) fn load(stored: Vec<StoredRegister>, me: &str) -> Self {
        let mut table = Self::default();
        for stored in stored {
            let StoredRegister { declarations, bases, reports, participation, .. } = stored;
            // `bases` says for each declaration why this peer keeps it, for example because it has a witness.
            if let Some(declarations) = Declarations::load(declarations, &bases, me) {
                let register = table.insert(&declarations, me);
                let merged = declarations.merged();
                register.has_transactions = stored.has_transactions;
                register.retention.ignored_expiry = stored.ignored_expiry;
                register.set_removals(&PendingRemovals::decode(merged, &reports), merged);
                table.set_participation(merged.id(), participation, me);
            }
        }
        table
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    pub(crate) fn get(&self, id: &RegisterId) -> Option<&Register> {
        self.by_id.get(id)
    }

    pub(crate) fn get_mut(&mut self, id: &RegisterId) -> Option<&mut Register> {
        self.by_id.get_mut(id)
    }

    pub(crate) fn named(&self, name: &str) -> Option<(RegisterId, &Register)> {
        let id = *self.by_name.get(name)?;
        Some((id, self.get(&id)?))
    }

    /// Whether this peer may be cut off from the other members of a register: by a name conflict, or because
    /// the network has removed either this peer or all other members since they joined the register.
    pub(crate) fn may_be_isolated(&self, name: &str, me: &str) -> bool {
        let Some((_, register)) = self.named(name) else { return false };
        // `members` omits other peers that the network has removed.
        let is_alone = register.members.len() == 1;
        let is_cut_off = |joined_ms: u64| {
            is_alone || self.removed_at.get(me).is_some_and(|removed_ms| joined_ms <= *removed_ms)
        };
        register.conflict.is_some() || register.shared_since_unix_ms.is_some_and(is_cut_off)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&RegisterId, &Register)> {
        self.by_id.iter()
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = &Arc<str>> {
        self.by_name.keys()
    }

    /// The distinct sets of members that this peer belongs to.
    pub(crate) fn holder_sets(&self) -> impl Iterator<Item = &HolderSet> {
        self.sets.keys()
    }

    /// Whether this peer and `peer` are both members of any register.
    pub(crate) fn shares_any_with(&self, peer: &PeerId) -> bool {
        self.holder_sets().any(|set| set.binary_search(peer).is_ok())
    }

    /// The registers that this peer and `peer` are both members of, by id.
    pub(crate) fn shared_with(&self, peer: &PeerId) -> Vec<RegisterId> {
        let sets = self.sets.iter().filter(|(set, _)| set.binary_search(peer).is_ok());
        let mut shared: Vec<RegisterId> = sets.flat_map(|(_, ids)| ids).copied().collect();
        shared.sort_unstable();
        shared
    }

    /// Whether `peer` may be sent anything about a transaction. `private`: the id of the transaction's
    /// register, if that is private.
    pub(crate) fn may_disclose(&self, private: Option<RegisterId>, peer: &PeerId) -> bool {
        private.is_none_or(|id| self.get(&id).is_some_and(|register| register.is_shared_with(peer)))
    }

    /// Whether a transaction is of an open register, or its origin was allowed to publish it in a register of
    /// this peer.
    pub(crate) fn is_valid(&self, header: &Header) -> bool {
        let Some(id) = &header.private else { return true };
        self.get(id).is_some_and(|register| {
            register.is_member
                && *register.name == header.register
                && is_valid(&register.last_valid, &header.origin, header.number())
        })
    }

    /// Records that a transaction is stored; `private` as in its header. `is_spread_by_hub`: another peer
    /// sees to it that the other members get the transaction.
    pub(crate) fn note_stored(&mut self, private: Option<RegisterId>, is_spread_by_hub: bool) {
        if let Some(register) = private.and_then(|id| self.get_mut(&id)) {
            register.has_transactions = true;
            // Reconciliation compares a register less often once it has been *quiet* for a few intervals. A
            // third member may have missed this transaction, so that count restarts. With two members, either
            // the other member has sent the transaction, or this peer's outbox keeps it for that member.
            if register.members.len() > 2 && !is_spread_by_hub {
                register.quiet_intervals = 0;
            }
        }
    }

    /// Called once in each interval of reconciliation.
    pub(crate) fn note_interval(&mut self) {
        for register in self.by_id.values_mut() {
            register.quiet_intervals = register.quiet_intervals.saturating_add(1);
        }
    }

    /// Whether a declaration waits for the consent of the administrator: a claim, or that of another register
    /// of the same name.
    pub(crate) fn awaits_consent(&self, signed: &SignedDeclaration) -> bool {
        self.named(&signed.declaration.name)
            .is_some_and(|(_, register)| register.offers().any(|one| **one == *signed))
    }

    /// From now on, ignores a declaration's expiry time unless it is later than `before`, so that
    /// transactions which had expired are accepted again.
    pub(crate) fn accept_expired(&mut self, before: WallTime) {
        self.accepts_expired_before = before;
        for register in self.by_id.values_mut() {
            register.retention.accept_expired(before);
        }
    }

    /// Ends the name conflicts whose other register is no longer offered: this peer may have missed its
    /// removal from that one.
    pub(crate) fn expire_conflicts(&mut self, now: Time) {
        for register in self.by_id.values_mut() {
            register
                .conflict
                .take_if(|conflict| *conflict.ends.get_or_insert(now + CONFLICT_ENDS_AFTER) <= now);
        }
    }

    /// The current state of a register, for the store to save. `me` is this peer's URI.
    pub(crate) fn update(&self, id: RegisterId, me: &str) -> RegisterUpdate {
        let participation = self.participation(&id);
        let Some(register) = self.get(&id) else {
            let (declarations, bases, reports, last_valid, ignored_expiry) = Default::default();
            return RegisterUpdate {
                id,
                participation,
                declarations,
                bases,
                reports,
                last_valid,
                ignored_expiry,
            };
        };
        let all = register.declarations();
        let reports = register.reports.clone();
        let (declarations, bases) = all.to_stored();
        let merged = all.merged();
        let removals = PendingRemovals::decode(merged, &reports);
        // `last_kept` is the cutoff as far as it is known. But until this peer has made its own report on a
        // removed writer, it sets no limit, so that the store keeps all that it has of that writer.
        let last_valid = numbers_by_origin(merged, |peer| removals.last_kept(merged, peer, me));
        let ignored_expiry = register.retention.ignored_expiry;
        RegisterUpdate { id, participation, declarations, bases, reports, last_valid, ignored_expiry }
    }

    /// Merges a verified declaration into the table. Returns `Ok(None)` if it was already known. `provenance`
    /// says on whose word the declaration is accepted; `Administrator` means that the administrator consents
    /// to it.
    pub(crate) fn admit(
        &mut self,
        signed: Arc<SignedDeclaration>,
        provenance: Provenance,
        me: &str,
    ) -> Result<Option<Admitted>, AdmitError> {
        self.check_takes_part(&signed.declaration.name).map_err(AdmitError::Refused)?;
        let id = signed.declaration.id();
        let Some(known) = self.by_id.get_mut(&id) else {
            return self.admit_first(signed, provenance, me).map(Some);
        };
        let mut declarations = known.declarations();
        let admission = match provenance {
            Provenance::Administrator => declarations.consent(signed.clone(), me),
            _ => declarations.admit(signed.clone(), provenance),
        };
        match admission {
            Admission::Known => return Ok(None),
            Admission::NeedsConsent => return Err(AdmitError::Refused(known.note_claim(signed))),
            Admission::Refused(reason) => return Err(AdmitError::Refused(reason)),
            Admission::Kept => {}
        }
        // Rebuild the entry from the merged declarations, and carry over the state that does not come from
        // them.
        let old = self.remove(&id).expect("it was found above");
        let new = self.insert(&declarations, me);
        new.set_removals(&old.removals().carried_over(declarations.merged()), declarations.merged());
        new.was_writer = old.was_writer || old.declaration().has(me, Role::Writer);
        new.has_transactions = old.has_transactions;
        new.conflict = old.conflict;
        new.is_chosen = old.is_chosen;
        // `is_held_back` means that a declaration signed here is not sent until the store has written it.
        new.is_held_back = old.is_held_back;
        new.claims = old.claims;
        // `recoveries` counts the claims that took effect. A claim without a higher count is out of date.
        new.claims.retain(|claim| claim.declaration.recoveries > declarations.merged().recoveries);
        new.retention.ignored_expiry = old.retention.ignored_expiry;
        new.is_caught_up = old.is_caught_up && old.is_member;
        let removed = old.members.iter().filter(|peer| new.members.binary_search(peer).is_err());
        Ok(Some(Admitted { removed: removed.copied().collect(), replaced: None }))
    }

    /// Admits the declaration of a register that is not in the table, if it lists this peer as a member. If
    /// the table has another register of the same name, the new one either replaces it or is refused.
    fn admit_first(
        &mut self,
        signed: Arc<SignedDeclaration>,
        provenance: Provenance,
        me: &str,
    ) -> Result<Admitted, AdmitError> {
        let declaration = &signed.declaration;
        if !declaration.has(me, Role::Member) {
            // If this peer was removed from a register that conflicts by name, the conflict is over.
            let is_removal = !declaration.changes(me, Role::Member).is_empty();
            let namesake = self.by_name.get(declaration.name.as_str()).and_then(|id| self.by_id.get_mut(id));
            if let Some(known) = namesake {
                known
                    .conflict
                    .take_if(|conflict| is_removal && conflict.offered.declaration.id() == declaration.id());
            }
            return Err(AdmitError::NotListed);
        }
        let mut admitted = Admitted::default();
        if let Some(other) = self.by_name.get(declaration.name.as_str()).copied() {
            let known = self.get_mut(&other).expect("every name has its register");
            // A register that the Kubernetes operator declares is never replaced. Another register that is in
            // use is replaced only by the operator's, or with the administrator's consent.
            let is_outranked = known.is_of_operator;
            // A removed member keeps its transactions, which replacing the register would set aside.
            let is_in_use = known.is_member || known.has_transactions;
            let may_displace = provenance == Provenance::Administrator || declaration.is_of_operator();
            if is_outranked || (is_in_use && !may_displace) {
                let conflict =
                    NameConflict { offered: signed.clone(), signer: declaration.signer.clone(), ends: None };
                known.conflict = (!is_outranked).then(|| Box::new(conflict));
                let founder = &known.declaration().founder;
                let reason = format!("{founder} has created another register of this name");
                return Err(AdmitError::Refused(reason));
            }
            self.remove(&other);
            admitted.replaced = Some(other);
        }
        if admitted.replaced.is_none() {
            self.check_room(&declaration.name, me).map_err(AdmitError::Refused)?;
        }
        let declaration = Arc::clone(declaration);
        let register = self.insert(&Declarations::new(signed, provenance), me);
        register.retention.ignore_expiry_before_joining(&declaration, me);
        // `is_chosen` lets submissions through despite a later name conflict (`Register::is_ambiguous`).
        register.is_chosen = admitted.replaced.is_some() && provenance == Provenance::Administrator;
        Ok(admitted)
    }

    /// Records when the network removed which peers. Returns the registers whose members change as a result.
    pub(crate) fn set_removals(&mut self, removed_at: BTreeMap<String, u64>, me: &str) -> Vec<RegisterId> {
        if removed_at == self.removed_at {
            return Vec::new();
        }
        self.removed_at = removed_at;
        let differs = |(id, register): (&RegisterId, &Register)| {
            let members = self.members_of(&register.declaration(), me);
            (members != register.members).then_some((*id, members))
        };
        let changed: Vec<(RegisterId, HolderSet)> = self.by_id.iter().filter_map(differs).collect();
        for (id, members) in &changed {
            let register = self.remove(id).expect("it was found above");
            if register.is_member {
                self.sets.entry(members.clone()).or_default().insert(*id);
            }
            self.by_name.insert(register.name.clone(), *id);
            self.by_id.insert(*id, Register { members: members.clone(), ..register });
            self.version += 1;
        }
        changed.into_iter().map(|(id, _)| id).collect()
    }

    /// The members that a declaration lists, except other peers that the network removed after they were
    /// added to the register.
    fn members_of(&self, declaration: &Declaration, me: &str) -> HolderSet {
        let is_counted = |peer: &&str| {
            let granted = declaration.changes(peer, Role::Member).last().map_or(0, |grant| grant.at_unix_ms);
            *peer == me || self.removed_at.get(*peer).is_none_or(|removed| granted > *removed)
        };
        let mut members: Vec<PeerId> =
            declaration.with_role(Role::Member).filter(is_counted).map(PeerId::of_uri).collect();
        members.sort_unstable();
        // Share the allocation with the registers that have the same members.
        self.sets.get_key_value(&members[..]).map_or_else(|| members.into(), |(set, _)| set.clone())
    }

    /// Adds a register to all indexes. State that does not come from the declarations gets its initial value.
    fn insert(&mut self, declarations: &Declarations, me: &str) -> &mut Register {
        let declaration = declarations.merged();
        let id = declaration.id();
        let is_member = declaration.has(me, Role::Member);
        let members = self.members_of(declaration, me);
        if is_member {
            self.sets.entry(members.clone()).or_default().insert(id);
        }
        let name: Arc<str> = declaration.name.as_str().into();
        self.by_name.insert(name.clone(), id);
        let encode = |KeptDeclaration { signed: one, basis }: &KeptDeclaration| EncodedDeclaration {
            signed: one.signed.clone(),
            signature: one.signature.clone(),
            certificate: self.certificates.share(one.certificate.clone()),
            basis: *basis,
        };
        let encoded = declarations.kept().iter().map(encode).collect();
        let mut retention = DeclaredRetention::of(declaration);
        retention.accept_expired(self.accepts_expired_before);
        let has_other_members = declaration.with_role(Role::Member).nth(1).is_some();
        let joined_ms = declaration.changes(me, Role::Member).last().map(|grant| grant.at_unix_ms);
        self.version += 1;
        self.by_id.entry(id).or_insert(Register {
            encoded,
            name,
            retention,
            is_of_operator: declaration.is_of_operator(),
            shared_since_unix_ms: joined_ms.filter(|_| has_other_members),
            is_owner: declaration.has(me, Role::Owner),
            has_owner: declaration.is_of_operator() || declaration.with_role(Role::Owner).next().is_some(),
            // This is true if this peer trusts an owner without having the declaration that appointed it.
            lacks_proof: declarations.lacks_proof(),
            digest: declaration.digest(),
            members,
            last_valid: self.writers.share(last_valid_by(declaration).into()),
            is_member,
            reports: PendingRemovals::default().carried_over(declaration).encode(declaration),
            was_writer: false,
            quiet_intervals: 0,
            has_transactions: false,
            is_caught_up: false,
            conflict: None,
            is_chosen: false,
            claims: Vec::new(),
            is_held_back: false,
        })
    }

    fn remove(&mut self, id: &RegisterId) -> Option<Register> {
        let register = self.by_id.remove(id)?;
        self.by_name.remove(&register.name);
        if let Some(ids) = self.sets.get_mut(&register.members) {
            ids.remove(id);
            if ids.is_empty() {
                self.sets.remove(&register.members);
            }
        }
        Some(register)
    }
}

#[cfg(test)]
mod tests;
