//! The private registers that this peer is or was a member of. A private register is a named series of transactions that only its members
//! get; signed *declarations* list its members, writers and owners. Every subsystem asks this table before it sends or accepts anything of
//! a private register.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use sorcha_registers::{Admission, Declarations, REGISTERS_MAX, trust_domain_of};

use crate::envelope::Header;
use crate::register::{
    Declaration, RegisterId, RegisterUpdate, Role, SignedDeclaration, StoredRegister, TransactionNumber,
    is_valid, last_valid_by,
};
use crate::types::{PeerId, Time, WallTime};
use crate::view::Size;

/// Once the table has this many registers, only those of this peer's trust domain are admitted, so that a partner cannot fill it.
const FOREIGN_UP_TO: usize = REGISTERS_MAX / 4 * 3;

/// A name conflict ends when the other register was not offered for this long. Its members offer it again a minute after a refusal.
const CONFLICT_ENDS_AFTER: Duration = Duration::from_secs(600);

/// The members of a register, sorted by id. Registers with the same members share one allocation.
pub(crate) type HolderSet = Arc<[PeerId]>;

/// Values that one `SharedValues` remembers. When it is full it starts again empty, which costs only duplicate copies. Guess: many more
/// than there are holder sets.
const SHARED_MAX: usize = 1024;

/// One copy of values that many registers have in common.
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

/// A verified declaration without its decoded form, which takes three times the memory and is seldom needed.
#[derive(Debug)]
struct EncodedDeclaration {
    signed: Bytes,
    signature: Bytes,
    certificate: Bytes,
}

/// Another register of the same name that lists this peer, and is ignored.
#[derive(Debug)]
pub(crate) struct NameConflict {
    id: RegisterId,
    /// The signer of its declaration.
    pub(crate) signer: Arc<str>,
    /// When the conflict ends. `None`: the other register was offered since the last [`RegisterTable::expire_conflicts`].
    ends: Option<Time>,
}

/// One private register: its encoded declarations, and the facts from them that are needed for each transaction.
#[derive(Debug)]
pub(crate) struct Register {
    encoded: Box<[EncodedDeclaration]>,
    pub(crate) name: Arc<str>,
    pub(crate) retention_age_ms: Option<u64>,
    pub(crate) is_of_operator: bool,
    /// Whether this peer is an owner.
    pub(crate) is_owner: bool,
    pub(crate) digest: u64,
    pub(crate) members: HolderSet,
    /// See [`RegisterUpdate::last_valid`].
    last_valid: Arc<[(PeerId, TransactionNumber)]>,
    /// Whether this peer is a member. A removed member keeps its transactions, and exchanges none.
    pub(crate) is_member: bool,
    /// Since this start this peer was a writer under an earlier declaration.
    pub(crate) was_writer: bool,
    pub(crate) has_transactions: bool,
    /// Since this start a round of reconciliation has shown that this peer holds all that another member held.
    pub(crate) is_caught_up: bool,
    pub(crate) conflict: Option<Box<NameConflict>>,
}

impl Register {
    /// Decodes the declarations.
    pub(crate) fn declarations(&self) -> Declarations {
        let decode = |EncodedDeclaration { signed, signature, certificate }: &EncodedDeclaration| {
            let declaration =
                Arc::new(sorcha_registers::decode(signed).expect("it was decoded when it arrived"));
            let [signed, signature, certificate] = [signed, signature, certificate].map(Bytes::clone);
            Arc::new(SignedDeclaration { declaration, signed, signature, certificate })
        };
        Declarations::restore(self.encoded.iter().map(decode).collect())
            .expect("a register has a declaration")
    }

    /// Decodes the declarations, and returns what they say together.
    pub(crate) fn declaration(&self) -> Arc<Declaration> {
        self.declarations().merged().clone()
    }

    /// Whether both this peer and `peer` are members.
    pub(crate) fn is_shared_with(&self, peer: &PeerId) -> bool {
        self.is_member && self.members.binary_search(peer).is_ok()
    }

    pub(crate) fn is_writer(&self, peer: &PeerId) -> bool {
        is_valid(&self.last_valid, peer, TransactionNumber::MAX)
    }

    /// Transactions published before this are neither kept nor accepted.
    pub(crate) fn floor(&self, now: WallTime) -> WallTime {
        let age_ms = self.retention_age_ms.unwrap_or(u64::MAX);
        WallTime::from_unix_ms(now.as_unix_ms().saturating_sub(age_ms))
    }
}

/// What admitting a declaration has changed.
#[derive(Debug, Default)]
pub(crate) struct Admitted {
    /// Members before the change that are none any more.
    pub(crate) removed: Vec<PeerId>,
    /// Another register of the same name that the new one has replaced: it was no longer in use here, or the new one is the operator's.
    pub(crate) replaced: Option<RegisterId>,
}

/// All private registers of this peer.
#[derive(Debug, Default)]
pub(crate) struct RegisterTable {
    by_id: BTreeMap<RegisterId, Register>,
    by_name: BTreeMap<Arc<str>, RegisterId>,
    certificates: SharedValues<Bytes>,
    writers: SharedValues<Arc<[(PeerId, TransactionNumber)]>>,
    /// The registers that this peer is a member of, by their members.
    sets: BTreeMap<HolderSet, BTreeSet<RegisterId>>,
    /// Counts changes of `sets`.
    pub(crate) version: u64,
}

impl RegisterTable {
    /// Loads the registers of earlier runs. `me` is this peer's URI.
    pub(crate) fn load(stored: Vec<StoredRegister>, me: &str) -> Self {
        let mut table = Self::default();
        for StoredRegister { declarations, has_transactions } in stored {
            if let Some(declarations) = Declarations::restore(declarations) {
                table.insert(&declarations, me).has_transactions = has_transactions;
            }
        }
        table
    }

    pub(crate) fn size(&self) -> Size {
        Size { name: "private registers", len: self.by_id.len(), max: REGISTERS_MAX }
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

    /// All registers, by id.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&RegisterId, &Register)> {
        self.by_id.iter()
    }

    /// The names of all registers, in order.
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

    /// Whether `peer` may be sent anything about a transaction. `private`: the id of the transaction's register, if that is private.
    pub(crate) fn may_tell(&self, private: Option<RegisterId>, peer: &PeerId) -> bool {
        private.is_none_or(|id| self.get(&id).is_some_and(|register| register.is_shared_with(peer)))
    }

    /// Whether a transaction is of an open register, or its origin was allowed to publish it in a register of this peer.
    pub(crate) fn is_valid(&self, header: &Header) -> bool {
        let Some(id) = &header.private else { return true };
        self.get(id).is_some_and(|register| {
            register.is_member
                && *register.name == header.register
                && is_valid(&register.last_valid, &header.origin, header.number())
        })
    }

    /// Records that a transaction is stored; `private` as in its header.
    pub(crate) fn note_stored(&mut self, private: Option<RegisterId>) {
        if let Some(register) = private.and_then(|id| self.get_mut(&id)) {
            register.has_transactions = true;
        }
    }

    /// Ends the name conflicts whose other register is no longer offered: this peer may have missed its removal from that one.
    pub(crate) fn expire_conflicts(&mut self, now: Time) {
        for register in self.by_id.values_mut() {
            register
                .conflict
                .take_if(|conflict| *conflict.ends.get_or_insert(now + CONFLICT_ENDS_AFTER) <= now);
        }
    }

    /// What the store must know of a register now.
    pub(crate) fn update(&self, id: RegisterId) -> RegisterUpdate {
        let register = self.get(&id);
        RegisterUpdate {
            id,
            declarations: register
                .map(|register| register.declarations().kept().to_vec())
                .unwrap_or_default(),
            last_valid: register.map(|register| register.last_valid.to_vec()).unwrap_or_default(),
        }
    }

    /// Takes a verified declaration. `Ok(None)`: it was known. The error says why it is refused.
    pub(crate) fn admit(
        &mut self,
        signed: Arc<SignedDeclaration>,
        me: &str,
    ) -> Result<Option<Admitted>, String> {
        let id = signed.declaration.id();
        let Some(known) = self.by_id.get(&id) else { return self.admit_first(signed, me).map(Some) };
        let mut declarations = known.declarations();
        match declarations.admit(signed) {
            Admission::Known => return Ok(None),
            Admission::Refused(reason) => return Err(reason),
            Admission::Kept => {}
        }
        let old = self.remove(&id).expect("it was found above");
        let new = self.insert(&declarations, me);
        new.was_writer = old.was_writer || old.declaration().has(me, Role::Writer);
        (new.has_transactions, new.conflict) = (old.has_transactions, old.conflict);
        new.is_caught_up = old.is_caught_up && old.is_member;
        let removed = old.members.iter().filter(|peer| new.members.binary_search(peer).is_err());
        Ok(Some(Admitted { removed: removed.copied().collect(), replaced: None }))
    }

    fn admit_first(&mut self, signed: Arc<SignedDeclaration>, me: &str) -> Result<Admitted, String> {
        let declaration = &signed.declaration;
        if !declaration.has(me, Role::Member) {
            let is_removal = !declaration.changes(me, Role::Member).is_empty();
            let namesake = self.by_name.get(declaration.name.as_str()).and_then(|id| self.by_id.get_mut(id));
            if let Some(known) = namesake {
                known.conflict.take_if(|conflict| is_removal && conflict.id == declaration.id());
            }
            return Err("it does not list this peer as a member".to_owned());
        }
        let mut admitted = Admitted::default();
        if let Some(other) = self.by_name.get(declaration.name.as_str()).copied() {
            let known = self.get_mut(&other).expect("every name has its register");
            let is_outranked = known.is_of_operator;
            // A removed member keeps its transactions, which replacing the register would set aside.
            let is_in_use = known.is_member || known.has_transactions;
            if is_outranked || is_in_use && !declaration.is_of_operator() {
                let conflict =
                    NameConflict { id: declaration.id(), signer: declaration.signer.clone(), ends: None };
                known.conflict = (!is_outranked).then(|| Box::new(conflict));
                return Err(format!(
                    "{} has founded another register of this name",
                    known.declaration().founder
                ));
            }
            self.remove(&other);
            admitted.replaced = Some(other);
        }
        let is_own = trust_domain_of(&declaration.name) == trust_domain_of(me);
        let is_full = self.by_id.len() >= if is_own { REGISTERS_MAX } else { FOREIGN_UP_TO };
        if is_full && admitted.replaced.is_none() {
            return Err(format!(
                "this peer holds {} private registers, as many as it takes",
                self.by_id.len()
            ));
        }
        self.insert(&Declarations::new(signed), me);
        Ok(admitted)
    }

    fn insert(&mut self, declarations: &Declarations, me: &str) -> &mut Register {
        let declaration = declarations.merged();
        let (id, is_member) = (declaration.id(), declaration.has(me, Role::Member));
        let mut members: Vec<PeerId> = declaration.with_role(Role::Member).map(PeerId::of_uri).collect();
        members.sort_unstable();
        let members =
            self.sets.get_key_value(&members[..]).map_or_else(|| members.into(), |(set, _)| set.clone());

        if is_member {
            self.sets.entry(members.clone()).or_default().insert(id);
        }
        let name: Arc<str> = declaration.name.as_str().into();
        self.by_name.insert(name.clone(), id);
        let encode = |one: &Arc<SignedDeclaration>| EncodedDeclaration {
            signed: one.signed.clone(),
            signature: one.signature.clone(),
            certificate: self.certificates.share(one.certificate.clone()),
        };
        let encoded = declarations.kept().iter().map(encode).collect();
        self.version += 1;
        self.by_id.entry(id).or_insert(Register {
            encoded,
            name,
            retention_age_ms: declaration.retention.age_ms,
            is_of_operator: declaration.is_of_operator(),
            is_owner: declaration.has(me, Role::Owner),
            digest: declaration.digest(),
            members,
            last_valid: self.writers.share(last_valid_by(declaration).into()),
            is_member,
            was_writer: false,
            has_transactions: false,
            is_caught_up: false,
            conflict: None,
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
mod tests {
    use sorcha_registers::{Edit, Roles};

    use super::*;

    const ME: &str = "spiffe://example.org/net/me";
    const ALICE: &str = "spiffe://example.org/net/alice";
    const BOB: &str = "spiffe://example.org/net/bob";

    fn founded(name: &str, founder: &str) -> Declaration {
        Declaration::founded("net", &format!("example.org/{name}"), founder, [7; 16])
    }

    /// The founder's next declaration, with itself and these peers as members.
    fn next(before: &Declaration, members: &[&str]) -> Arc<SignedDeclaration> {
        let mut edit = Edit::default();
        edit.members.insert(before.founder.to_string(), Roles { is_writer: true, is_owner: true });
        edit.members.extend(members.iter().map(|uri| ((*uri).to_owned(), Roles::default())));
        let declaration = before.edited(&edit, &before.founder, before.issued_unix_ms + 1000).unwrap();
        Arc::new(SignedDeclaration {
            signed: sorcha_registers::encode(&declaration),
            declaration: Arc::new(declaration),
            signature: Bytes::from_static(b"signature"),
            certificate: Bytes::copy_from_slice(b"certificate"),
        })
    }

    fn has_conflict(table: &RegisterTable) -> bool {
        table.named("example.org/orders").unwrap().1.conflict.is_some()
    }

    /// A table with Alice's register, and the declaration of Bob's that it has refused.
    fn with_conflict() -> (RegisterTable, Arc<SignedDeclaration>) {
        let (mut table, rival) = (RegisterTable::default(), next(&founded("orders", BOB), &[ME]));
        table.admit(next(&founded("orders", ALICE), &[ME]), ME).unwrap();
        table.admit(rival.clone(), ME).unwrap_err();
        assert!(has_conflict(&table));
        (table, rival)
    }

    #[test]
    fn loaded_registers_of_one_signer_share_its_certificate() {
        let stored = ["orders", "invoices"].map(|name| StoredRegister {
            declarations: vec![next(&founded(name, ALICE), &[ME])],
            has_transactions: false,
        });
        let table = RegisterTable::load(stored.to_vec(), ME);
        let copies: Vec<_> =
            table.iter().map(|(_, register)| register.encoded[0].certificate.as_ptr()).collect();
        assert_eq!(copies[0], copies[1]);
    }

    #[test]
    fn a_name_conflict_ends_when_the_other_register_removes_this_peer() {
        let (mut table, rival) = with_conflict();
        let third = next(&founded("orders", "spiffe://example.org/net/carol"), &[ME]);
        for unrelated in [next(&third.declaration, &[]), next(&founded("orders", BOB), &[])] {
            table.admit(unrelated, ME).unwrap_err();
            assert!(has_conflict(&table));
        }
        table.admit(next(&rival.declaration, &[]), ME).unwrap_err();
        assert!(!has_conflict(&table));
    }

    #[test]
    fn another_register_takes_the_name_from_a_removed_member_only_if_it_holds_nothing() {
        for has_transactions in [false, true] {
            let (mut table, first) = (RegisterTable::default(), next(&founded("orders", ALICE), &[ME]));
            table.admit(first.clone(), ME).unwrap();
            table.note_stored(has_transactions.then(|| first.declaration.id()));
            table.admit(next(&first.declaration, &[]), ME).unwrap();
            let admitted = table.admit(next(&founded("orders", BOB), &[ME]), ME);
            assert_eq!(admitted.is_err(), has_transactions);
        }
    }

    #[test]
    fn a_full_table_takes_a_register_that_replaces_another() {
        const FOREIGNER: &str = "spiffe://other.org/net/me";
        let (mut table, first) = (RegisterTable::default(), next(&founded("orders", ALICE), &[FOREIGNER]));
        table.admit(first.clone(), FOREIGNER).unwrap();
        table.admit(next(&first.declaration, &[]), FOREIGNER).unwrap();
        for number in 0..FOREIGN_UP_TO {
            let own = Declaration::founded("net", &format!("other.org/r{number}"), FOREIGNER, [7; 16]);
            table.admit(next(&own, &[]), FOREIGNER).unwrap();
        }
        table.admit(next(&founded("invoices", BOB), &[FOREIGNER]), FOREIGNER).unwrap_err();
        let admitted = table.admit(next(&founded("orders", BOB), &[FOREIGNER]), FOREIGNER).unwrap();
        assert_eq!(admitted.unwrap().replaced, Some(first.declaration.id()));
    }

    #[test]
    fn a_name_conflict_ends_when_the_other_register_is_no_longer_offered() {
        let (mut table, rival) = with_conflict();
        let later = Time::ZERO + CONFLICT_ENDS_AFTER;
        table.expire_conflicts(Time::ZERO);
        table.admit(rival, ME).unwrap_err();
        table.expire_conflicts(later);
        assert!(has_conflict(&table));
        table.expire_conflicts(later + CONFLICT_ENDS_AFTER);
        assert!(!has_conflict(&table));
    }
}
