//! Machines that exchange declarations as peers do, with a verifier that knows each machine's key and the CA.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use sorcha_registers::{
    Admission, Basis, Declaration, Declarations, KeptDeclaration, PendingRemovals, Provenance,
    ReportsOutcome, Role, Sender, SignedDeclaration, SignerCheck, TransactionNumber, correction, decode,
    encode, notice_of_removal,
};

use crate::histories::model::{Decision, DecisionId, Model};

pub(crate) const MACHINES: usize = 6;
/// The first machines are of the register's trust domain, and may own it.
pub(crate) const MAY_OWN: usize = 4;

pub(crate) fn uri(machine: usize) -> String {
    format!("spiffe://{}.example/net/m{machine}", if machine < MAY_OWN { "own" } else { "partner" })
}

pub(crate) fn number(sequence: u64) -> TransactionNumber {
    TransactionNumber { incarnation: 1, sequence }
}

/// What a backup copies.
#[derive(Debug, Clone, Default)]
pub(crate) struct Disk {
    pub(crate) declarations: Option<Declarations>,
    pub(crate) removals: PendingRemovals,
    /// The last stored transaction of each writer, by URI.
    pub(crate) last_stored: BTreeMap<String, TransactionNumber>,
    /// Decisions of other machines that this one stored before it learnt of any removal of their signer.
    pub(crate) witnessed: BTreeSet<DecisionId>,
    /// Its own decisions that a witness has sent back to it.
    pub(crate) returned: BTreeSet<DecisionId>,
}

#[derive(Debug, Default)]
pub(crate) struct Machine {
    pub(crate) disk: Disk,
    pub(crate) backups: Vec<Disk>,
    /// Grows when the machine is installed again, and when the CA is replaced.
    pub(crate) certificate: u8,
    pub(crate) clock_ms: u64,
    pub(crate) is_away: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Network {
    pub(crate) machines: [Machine; MACHINES],
    pub(crate) model: Model,
    /// Each decision as it was signed.
    pub(crate) signed: Vec<Arc<SignedDeclaration>>,
}

/// The test puts the decision's id in place of a signature.
pub(crate) fn decision_of(signed: &SignedDeclaration) -> DecisionId {
    usize::from_be_bytes(signed.signature[..].try_into().unwrap())
}

fn roles(declaration: &Declaration) -> BTreeSet<(usize, Role)> {
    let all = (0..MACHINES).flat_map(|machine| Role::ALL.map(|role| (machine, role)));
    all.filter(|(machine, role)| declaration.has(&uri(*machine), *role)).collect()
}

impl Network {
    pub(crate) fn view(&self, machine: usize) -> Option<&Declaration> {
        self.machines[machine].disk.declarations.as_ref().map(|declarations| &**declarations.merged())
    }

    /// Whether `peer` has a role in the view of the machine `at`.
    pub(crate) fn has(&self, at: usize, peer: usize, role: Role) -> bool {
        self.view(at).is_some_and(|view| view.has(&uri(peer), role))
    }

    /// Whether `at` takes itself and `peer` for members.
    pub(crate) fn shares(&self, at: usize, peer: usize) -> bool {
        self.has(at, at, Role::Member) && self.has(at, peer, Role::Member)
    }

    /// The decisions on a machine's disk, with all that they knew of.
    pub(crate) fn knowledge(&self, machine: usize) -> BTreeSet<DecisionId> {
        let kept = self.machines[machine].disk.declarations.iter().flat_map(Declarations::kept);
        self.model.with_past(kept.map(|one| decision_of(&one.signed)))
    }

    /// Signs the declaration that follows `before`, and stores it at its signer.
    pub(crate) fn sign(&mut self, signer: usize, before: &Declaration, next: &Declaration) {
        let old = roles(before);
        let new = roles(next);
        let signed = encode(next);
        let declaration = Arc::new(decode(&signed).unwrap());
        assert_eq!((&*declaration, declaration.check()), (next, Ok(())));
        let signature = Bytes::copy_from_slice(&self.signed.len().to_be_bytes());
        let certificate = vec![self.machines[signer].certificate].into();
        let signed = Arc::new(SignedDeclaration { declaration, signed, signature, certificate });
        self.model.decisions.push(Decision {
            signer,
            grants: new.difference(&old).copied().collect(),
            removals: old.difference(&new).copied().collect(),
            members: new.iter().map(|(machine, _)| *machine).collect(),
            knew: self.knowledge(signer),
            is_recovery: next.recoveries > before.recoveries,
        });
        self.signed.push(signed.clone());
        self.store(signer, signed, Provenance::Own);
    }

    /// Returns whether the machine's disk has changed.
    pub(crate) fn store(
        &mut self,
        at: usize,
        signed: Arc<SignedDeclaration>,
        provenance: Provenance,
    ) -> bool {
        let id = decision_of(&signed);
        let signer = self.model.decisions[id].signer;
        let is_in_time = signer != at
            && self.has(at, signer, Role::Owner)
            && !self.model.removes_owner(&self.knowledge(at), signer);
        let disk = &mut self.machines[at].disk;
        let is_kept = match &mut disk.declarations {
            Some(declarations) if provenance == Provenance::Administrator => {
                declarations.consent(signed, &uri(at)) == Admission::Kept
            }
            Some(declarations) => declarations.admit(signed, provenance) == Admission::Kept,
            None if signed.declaration.has(&uri(at), Role::Member) => {
                disk.declarations = Some(Declarations::new(signed, provenance));
                true
            }
            None => false,
        };
        if let Some(declarations) = disk.declarations.as_ref().filter(|_| is_kept) {
            disk.removals = std::mem::take(&mut disk.removals).carried_over(declarations.merged());
            disk.removals.report(&uri(at), |writer| disk.last_stored.get(writer).copied());
        }
        if is_kept && is_in_time {
            disk.witnessed.insert(id);
        }
        if is_kept && signer == at && provenance == Provenance::Witness {
            disk.returned.insert(id);
        }
        is_kept
    }

    /// Verifies and offers one declaration.
    pub(crate) fn deliver(&mut self, from: usize, to: usize, one: &KeptDeclaration) -> bool {
        let sender = Sender { uri: &uri(from), is_witness: one.basis == Basis::Witnessed };
        let offered = one.declaration();
        let known = self.view(to);
        let signer = self.model.decisions[decision_of(&one.signed)].signer;
        let is_current = one.signed.certificate[0] == self.machines[signer].certificate;
        if !is_current && sender.signer_check(offered, known) == SignerCheck::Current {
            return false;
        }
        let provenance = sender.provenance(offered, known, &uri(to));
        self.store(to, one.signed.clone(), provenance)
    }

    /// What `from` sends to `to` when they compare.
    fn offers(&self, from: usize, to: usize) -> Vec<KeptDeclaration> {
        let Some(ours) = &self.machines[from].disk.declarations else { return Vec::new() };
        let theirs = self.machines[to].disk.declarations.as_ref().filter(|_| self.shares(to, from));
        if self.shares(from, to) {
            let is_complete = theirs.is_some_and(|theirs| {
                theirs.merged().digest() == ours.merged().digest() && !theirs.lacks_proof()
            });
            return if is_complete { Vec::new() } else { ours.current() };
        }
        let Some(theirs) = theirs else { return Vec::new() };
        if self.has(from, to, Role::Member) {
            return ours.current();
        }
        let mut notice = notice_of_removal(ours, &uri(to));
        notice.extend(theirs.current().iter().flat_map(|one| correction(ours, one.declaration(), &uri(to))));
        notice
    }

    /// Sends at most `limit` declarations, after which the link breaks. Returns whether any was new.
    pub(crate) fn send(&mut self, from: usize, to: usize, limit: usize) -> bool {
        let offers = self.offers(from, to);
        let is_new_member = self.view(to).is_none();
        let kept = offers.iter().take(limit).filter(|one| self.deliver(from, to, one)).count();
        let lacks_proof = self.machines[to].disk.declarations.as_ref().is_some_and(Declarations::lacks_proof);
        if is_new_member && lacks_proof {
            self.send(from, to, limit.saturating_sub(offers.len()));
        }
        let has_new_reports = limit > offers.len() && self.send_reports(from, to);
        kept > 0 || has_new_reports
    }

    /// Sends the reports on pending removals. Returns whether either machine has learnt something.
    fn send_reports(&mut self, from: usize, to: usize) -> bool {
        if !self.shares(from, to) || !self.shares(to, from) {
            return false;
        }
        let encoded = self.machines[from].disk.removals.encode(self.view(from).unwrap());
        let Disk { declarations, removals, .. } = &mut self.machines[to].disk;
        let before = removals.clone();
        let outcome = removals.merge(declarations.as_ref().unwrap().merged(), &encoded, &uri(from), &uri(to));
        let mut has_learnt = *removals != before;
        if outcome == ReportsOutcome::DeclarationsDiffer {
            for (from, to) in [(to, from), (from, to)] {
                for one in self.machines[from].disk.declarations.as_ref().unwrap().current() {
                    has_learnt |= self.deliver(from, to, &one);
                }
            }
        }
        has_learnt
    }

    /// Lets all machines that are there compare until nothing changes.
    pub(crate) fn settle(&mut self) {
        for _ in 0..100 {
            let there: Vec<usize> =
                (0..MACHINES).filter(|machine| !self.machines[*machine].is_away).collect();
            let pairs = there.iter().flat_map(|from| there.iter().map(move |to| (*from, *to)));
            if pairs.filter(|(from, to)| from != to && self.send(*from, *to, usize::MAX)).count() == 0 {
                return;
            }
        }
        panic!("the machines never stop exchanging declarations");
    }
}
