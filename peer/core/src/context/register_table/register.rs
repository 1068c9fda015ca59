//! What this peer knows of one private register: its declarations, and the facts that follow from them.
//!
//! The declarations are kept encoded, and decoded on demand. The facts that every transaction needs, such as
//! the members and the retention, are fields. Three rare situations add more:
//!
//! - A writer was removed. Until an owner signs its cutoff, the members' `reports` say which of its
//!   transactions are valid.
//! - All owners are lost, and another member claims the ownership. The claim waits in `claims` until this
//!   peer's administrator consents.
//! - Two peers have independently created registers of one name. This peer follows one, and remembers the
//!   other as a `conflict`.

use std::sync::Arc;

use bytes::Bytes;
use sorcha_registers::Declarations;

use crate::data::register::{
    Basis, Declaration, PendingRemovals, Role, SignedDeclaration, TransactionNumber, is_valid,
    numbers_by_origin,
};
use crate::retention::DeclaredRetention;
use crate::types::{PeerId, Time};

/// Most peers whose claims to one register are remembered. A further claim replaces the oldest. Guess: each
/// side of a partition makes one claim.
const CLAIMS_MAX: usize = 4;

/// The members of a register, sorted by id. Registers with the same members share one allocation.
pub(crate) type HolderSet = Arc<[PeerId]>;

/// A verified declaration without its decoded form, which takes three times the memory and is seldom needed.
#[derive(Debug)]
pub(super) struct EncodedDeclaration {
    pub(super) signed: Bytes,
    pub(super) signature: Bytes,
    pub(super) certificate: Bytes,
    /// Why this peer has accepted it, which decides how much it counts once its signer is removed.
    pub(super) basis: Basis,
}

/// Another register of the same name that lists this peer, and is ignored.
#[derive(Debug)]
pub(crate) struct NameConflict {
    /// The declaration that was offered last.
    pub(crate) offered: Arc<SignedDeclaration>,
    pub(crate) signer: Arc<str>,
    /// When the conflict is forgotten, unless the other register is offered again. `None`: it has just been
    /// offered, and the next periodic check sets the time.
    pub(super) ends: Option<Time>,
}

/// One private register.
#[derive(Debug)]
pub(crate) struct Register {
    pub(super) encoded: Box<[EncodedDeclaration]>,
    pub(crate) name: Arc<str>,
    pub(crate) retention: DeclaredRetention,
    /// Whether the operator declares this register.
    pub(crate) is_of_operator: bool,
    /// When this peer was last made a member, if the declaration lists other members too.
    pub(crate) shared_since_unix_ms: Option<u64>,
    pub(crate) is_owner: bool,
    /// False after owners have removed each other.
    pub(crate) has_owner: bool,
    /// Whether this peer trusts an owner without having the declaration that appointed it
    /// ([`Declarations::lacks_proof`]).
    pub(crate) lacks_proof: bool,
    /// A hash of the merged declaration, which members compare to find differences.
    pub(crate) digest: u64,
    /// How many reconciliation intervals have passed since the last change that another member may have
    /// missed.
    pub(crate) quiet_intervals: u32,
    pub(crate) members: HolderSet,
    /// The last valid transaction of each origin, sorted by origin (`RegisterUpdate::last_valid`).
    pub(super) last_valid: Arc<[(PeerId, TransactionNumber)]>,
    /// The members' encoded reports of the last transaction that they hold of each removed writer
    /// (`RegisterUpdate::reports`). Empty if no removal is pending.
    pub(crate) reports: Bytes,
    /// Whether this peer is a member. A removed member keeps its transactions, and exchanges none.
    pub(crate) is_member: bool,
    /// Whether this peer was a writer under a declaration that has been replaced since the peer started.
    pub(crate) was_writer: bool,
    pub(crate) has_transactions: bool,
    /// Reconciliation has shown that this peer holds what the linked members hold, and has found no backlog
    /// since.
    pub(crate) is_caught_up: bool,
    pub(crate) conflict: Option<Box<NameConflict>>,
    /// Since the peer started, its administrator has preferred this register to another of the same name.
    pub(super) is_chosen: bool,
    /// Declarations by which other peers claim the register, and to which the administrator has not
    /// consented.
    pub(crate) claims: Vec<Arc<SignedDeclaration>>,
    /// This peer has signed a declaration that the store has not written yet. The declaration is not sent
    /// meanwhile, because after a crash this peer would sign a different one under the same number.
    pub(crate) is_held_back: bool,
}

impl Register {
    pub(crate) fn declarations(&self) -> Declarations {
        let decode = |EncodedDeclaration { signed, signature, certificate, .. }: &EncodedDeclaration| {
            let declaration =
                Arc::new(sorcha_registers::decode(signed).expect("it was decoded when it arrived"));
            let [signed, signature, certificate] = [signed, signature, certificate].map(Bytes::clone);
            Arc::new(SignedDeclaration { declaration, signed, signature, certificate })
        };
        let bases: Vec<Basis> = self.encoded.iter().map(|one| one.basis).collect();
        Declarations::restore(self.encoded.iter().map(decode).collect(), &bases)
            .expect("a register has a declaration")
    }

    /// Decodes the declarations, and returns the result of merging them.
    pub(crate) fn declaration(&self) -> Arc<Declaration> {
        self.declarations().merged().clone()
    }

    pub(crate) fn removals(&self) -> PendingRemovals {
        if self.reports.is_empty() {
            return PendingRemovals::default();
        }
        PendingRemovals::decode(&self.declaration(), &self.reports)
    }

    /// Lets `update` change the pending removals. Returns whether it did.
    pub(crate) fn update_removals(
        &mut self,
        update: impl FnOnce(&mut PendingRemovals, &Declaration),
    ) -> bool {
        let declaration = self.declaration();
        let before = self.reports.clone();
        let mut removals = PendingRemovals::decode(&declaration, &before);
        update(&mut removals, &declaration);
        self.set_removals(&removals, &declaration);
        self.reports != before
    }

    pub(super) fn set_removals(&mut self, removals: &PendingRemovals, declaration: &Declaration) {
        self.reports = removals.encode(declaration);
        // Without reports, `last_valid` already has the numbers of the declaration.
        if !self.reports.is_empty() {
            self.last_valid =
                numbers_by_origin(declaration, |peer| removals.last_valid(declaration, peer)).into();
        }
    }

    /// Whether this peer, whose URI is `me`, still has to report on a removed writer.
    pub(crate) fn needs_report(&self, me: &str) -> bool {
        let removals = self.removals();
        removals.writers().any(|writer| removals.needs_report(writer, me))
    }

    /// Whether both this peer and `peer` are members.
    pub(crate) fn is_shared_with(&self, peer: &PeerId) -> bool {
        self.is_member && self.members.binary_search(peer).is_ok()
    }

    pub(crate) fn is_writer(&self, peer: &PeerId) -> bool {
        // Only a current writer has no limit on its valid transactions.
        is_valid(&self.last_valid, peer, TransactionNumber::MAX)
    }

    /// Whether the other register of a name conflict was created before this one.
    pub(crate) fn is_later_namesake(&self) -> bool {
        let created = |declaration: &Declaration| {
            let grants =
                declaration.peers().filter_map(|peer| declaration.changes(peer, Role::Member).first());
            grants.map(|grant| grant.at_unix_ms).min()
        };
        self.conflict
            .as_ref()
            .is_some_and(|other| created(&other.offered.declaration) < created(&self.declaration()))
    }

    /// Whether a submission at the peer `me` may be meant for the other register of a name conflict, and so
    /// must be refused. There is no doubt if that peer has created or chosen this register, or if this
    /// register has transactions and the other one is not older.
    pub(crate) fn is_ambiguous(&self, me: &str) -> bool {
        self.conflict.is_some()
            && !self.is_chosen
            && *self.declaration().founder != *me
            && (!self.has_transactions || self.is_later_namesake())
    }

    /// The declarations that this peer would follow if its administrator consented.
    pub(crate) fn offers(&self) -> impl Iterator<Item = &Arc<SignedDeclaration>> {
        self.claims.iter().chain(self.conflict.as_ref().map(|conflict| &conflict.offered))
    }

    /// Remembers a claim if its signer is or was a member. Returns the message that says why the claim is not
    /// admitted.
    pub(super) fn note_claim(&mut self, claim: Arc<SignedDeclaration>) -> String {
        let name = &self.name;
        let signer = claim.declaration.signer.clone();
        if self.declaration().changes(&signer, Role::Member).is_empty() {
            return format!("its signer {signer} claims the register, and never was a member");
        }
        self.claims.retain(|other| other.declaration.signer != signer);
        self.claims.insert(0, claim);
        self.claims.truncate(CLAIMS_MAX);
        format!(
            "{signer} claims the register as its new owner: if its administrator confirms that, run \
             `sorcha-peer register recover {name} --owner {signer}` here"
        )
    }
}
