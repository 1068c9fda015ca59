//! The checks of erasures that hold at all times. An erasure is an owner's signed order to remove the bodies
//! of transactions of a private register; its mark is a short hash of it. `erasure_spread` has the checks
//! that must pass after all faults have ended.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use sorcha_peer_core::envelope::Envelope;
use sorcha_peer_core::erasure::{Confirmations, ErasureMessage, SignedErasure, erased_ids};
use sorcha_peer_core::message::Message;
use sorcha_peer_core::register::{Declaration, RegisterId, Role};
use sorcha_peer_core::types::TxId;

use super::registers::Finding;
use super::secrecy::Secrecy;
use crate::peers::Machine;
use crate::property::Property;

/// Whether a declaration lets this signer erase.
pub(crate) fn may_erase(declaration: &Declaration, signer: &str) -> bool {
    if declaration.is_of_operator() {
        *declaration.founder == *signer
    } else {
        declaration.has(signer, Role::Owner)
    }
}

/// What a running peer has admitted of one register.
#[derive(Debug, Default)]
struct AdmittedErasures {
    marks: BTreeSet<u64>,
    ids: BTreeSet<TxId>,
}

/// The erasures of a run, and which peer has admitted which.
#[derive(Debug, Default)]
pub struct ErasureChecker {
    /// By mark: the erasures that a peer has admitted while it took the signer for an owner.
    valid: BTreeMap<u64, Arc<SignedErasure>>,
    /// The transactions that they name, each with the register of the erasure.
    named: BTreeSet<(RegisterId, TxId)>,
    admitted: BTreeMap<(usize, RegisterId), AdmittedErasures>,
    /// Each set of marks that a peer has had, by what a confirmation states of it: register, count and sum.
    confirmable: BTreeMap<(RegisterId, u64, u64), BTreeSet<u64>>,
}

impl ErasureChecker {
    /// The valid erasures with their marks.
    pub fn valid(&self) -> &BTreeMap<u64, Arc<SignedErasure>> {
        &self.valid
    }

    /// A peer starts, and knows only the erasures on its disk.
    pub(crate) fn on_started(&mut self, machine: &Machine) {
        self.admitted.retain(|(peer, _), _| *peer != machine.number);
        for signed in machine.disk.store.erasures.all() {
            self.admit(machine.number, signed);
        }
    }

    fn admit(&mut self, peer: usize, signed: &SignedErasure) {
        let register = signed.erasure.register;
        let AdmittedErasures { marks, ids } = self.admitted.entry((peer, register)).or_default();
        marks.insert(signed.mark());
        ids.extend(erased_ids(signed));
        let sum = marks.iter().fold(0_u64, |sum, mark| sum.wrapping_add(*mark));
        self.confirmable.entry((register, marks.len() as u64, sum)).or_insert_with(|| marks.clone());
    }

    fn has_erased(&self, peer: usize, private: Option<RegisterId>, id: &TxId) -> bool {
        private
            .and_then(|register| self.admitted.get(&(peer, register)))
            .is_some_and(|it| it.ids.contains(id))
    }

    /// A peer hands an erasure to its disk, so it has admitted it.
    pub(crate) fn on_admitted(&mut self, machine: &Machine, signed: &Arc<SignedErasure>) -> Option<Finding> {
        let peer = machine.number;
        let erasure = &signed.erasure;
        self.admit(peer, signed);
        if machine.registers.get(&erasure.register).is_some_and(|known| may_erase(known, &erasure.signer)) {
            self.valid.insert(signed.mark(), signed.clone());
            self.named.extend(erased_ids(signed).map(|id| (erasure.register, id)));
        }
        (!self.valid.contains_key(&signed.mark())).then(|| {
            let detail = format!(
                "peer {peer} admits an erasure of {}, which is not an owner of {}",
                erasure.signer, erasure.name
            );
            (Property::OnlyOwnersErase, vec![peer], detail)
        })
    }

    /// A peer has answered its caller with success. The token of an erasure is its mark.
    pub(crate) fn on_acknowledged(&self, machine: &Machine, token: u64) -> Option<Finding> {
        let peer = machine.number;
        let erasure = &self.valid.get(&token)?.erasure;
        (!machine.disk.store.erasures.has(erasure.register, token)).then(|| {
            let detail =
                format!("peer {peer} acknowledged an erasure in {}, which is not on its disk", erasure.name);
            (Property::AcknowledgedIsDurable, vec![peer], detail)
        })
    }

    /// A peer hands a transaction with its body to its disk.
    pub(crate) fn on_body_written(&self, peer: usize, envelope: &Envelope) -> Option<Finding> {
        self.has_erased(peer, envelope.header().private, &envelope.id()).then(|| {
            (
                Property::ErasedStaysErased,
                vec![peer],
                format!("peer {peer} stores the erased body of {}", envelope.id()),
            )
        })
    }

    /// Checks a transaction that a peer stores without its body.
    pub(crate) fn check_header_alone(&self, peer: usize, envelope: &Envelope) -> Option<Finding> {
        let id = envelope.id();
        let header = envelope.header();
        (!header.private.is_some_and(|register| self.named.contains(&(register, id)))).then(|| {
            let detail =
                format!("peer {peer} lacks the body of {id}, which no erasure of {} names", header.register);
            (Property::OnlyOwnersErase, vec![peer], detail)
        })
    }

    /// Checks a peer's own entry among the confirmations that it saves or sends.
    pub(crate) fn check_confirmations(&self, machine: &Machine, all: &Confirmations) -> Option<Finding> {
        let (_, own) = all.entries.iter().find(|(peer, own)| *peer == machine.id && own.count > 0)?;
        let peer = machine.number;
        let store = &machine.disk.store;
        let detail = match self.confirmable.get(&(all.register, own.count, own.sum)) {
            None => format!("peer {peer} confirms {} erasures that it never had", own.count),
            Some(marks) if marks.iter().any(|mark| !store.erasures.has(all.register, *mark)) => {
                format!("peer {peer} confirms an erasure that is not on its disk")
            }
            Some(marks) => {
                let mut ids = marks
                    .iter()
                    .filter_map(|mark| self.valid.get(mark))
                    .flat_map(|signed| erased_ids(signed));
                let id = ids.find(|id| store.has_bytes(all.register, id))?;
                format!("peer {peer} confirms the erasure of {id}, whose body is still on its disk")
            }
        };
        Some((Property::ConfirmedIsPurged, vec![peer], detail))
    }

    /// Inspects a message that a peer sends.
    pub(crate) fn inspect(
        &mut self,
        from: &Machine,
        to: &Machine,
        message: &Message,
        secrecy: &Secrecy,
    ) -> Option<Finding> {
        let id = match message {
            Message::Push(push) if push.body.is_some() => push.envelope.id(),
            Message::Chunk { id, .. } => *id,
            Message::Erasures(ErasureMessage::Confirmations(all)) => {
                return self.check_confirmations(from, all);
            }
            _ => return None,
        };
        self.has_erased(from.number, secrecy.register_of(&id), &id).then(|| {
            let detail = format!("peer {} sent peer {} the erased body of {id}", from.number, to.number);
            (Property::ErasedStaysErased, vec![from.number, to.number], detail)
        })
    }

    /// Finds a body that is missing on a disk although no valid erasure names it.
    pub(super) fn find_wrongly_erased(&self, machines: &[Machine]) -> Option<Finding> {
        machines.iter().find_map(|machine| {
            let store = &machine.disk.store;
            let mut erased = store
                .transactions
                .values()
                .chain(store.set_aside.values())
                .filter(|(_, body)| body.is_none());
            erased.find_map(|(envelope, _)| self.check_header_alone(machine.number, envelope))
        })
    }
}
