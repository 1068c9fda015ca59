//! The erasures that this peer has verified and accepted. A member's *confirmation* says which erasures it
//! has carried out, by their number and the sum of their marks, or says that it has left the register.
//!
//! Every subsystem checks this table before it sends or stores the body of a private transaction.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use sorcha_registers::trust_domain_of;

use crate::context::register_table::RegisterTable;
use crate::data::envelope::Envelope;
use crate::data::erasure::{Confirmation, SignedErasure, StoredErasures, erased_ids};
use crate::data::participation::Participation;
use crate::data::register::RegisterId;
use crate::types::{PeerId, TxId};
use crate::view::Size;

/// What an owner may erase in one register. An erasure takes about 1 KB of memory and of each snapshot of the
/// store, and an id 200 bytes.
const REGISTER_MAX: ErasureCount = ErasureCount { erasures: 20_000, ids: 250_000 };
/// Each trust domain has room for three full registers. The roots that this peer trusts bound the number of
/// trust domains.
const DOMAIN_MAX: ErasureCount =
    ErasureCount { erasures: 3 * REGISTER_MAX.erasures, ids: 3 * REGISTER_MAX.ids };

/// A number of erasures, and the number of transaction ids in them. An id counts each time that it is named.
#[derive(Debug, Clone, Copy, Default)]
struct ErasureCount {
    erasures: usize,
    ids: usize,
}

impl ErasureCount {
    fn add(&mut self, signed: &SignedErasure) {
        self.erasures += 1;
        self.ids += signed.erasure.ids.len();
    }

    fn without(self, part: Self) -> Self {
        Self { erasures: self.erasures.saturating_sub(part.erasures), ids: self.ids.saturating_sub(part.ids) }
    }

    fn has_room(self, signed: &SignedErasure, max: Self) -> bool {
        self.erasures < max.erasures && self.ids + signed.erasure.ids.len() <= max.ids
    }
}

#[derive(Debug, Default)]
pub(crate) struct RegisterErasures {
    pub(crate) by_mark: BTreeMap<u64, Arc<SignedErasure>>,
    /// The transactions that these erasures name.
    ids: BTreeSet<TxId>,
    count: ErasureCount,
    /// The latest confirmation of each member, including this peer.
    pub(crate) confirmations: BTreeMap<PeerId, Confirmation>,
}

impl RegisterErasures {
    /// The confirmation of a member that has carried out all these erasures.
    pub(crate) fn full_confirmation(&self, version: u64) -> Confirmation {
        let sum = self.by_mark.keys().fold(0_u64, |sum, mark| sum.wrapping_add(*mark));
        Confirmation { version, count: self.by_mark.len() as u64, sum }
    }

    /// The marks by time of issue, which is the order in which members usually get them.
    pub(crate) fn marks_in_order(&self) -> Vec<u64> {
        let mut marks: Vec<u64> = self.by_mark.keys().copied().collect();
        marks.sort_by_cached_key(|mark| self.by_mark[mark].erasure.issued_unix_ms);
        marks
    }

    /// How many erasures at the start of `marks_in_order` a member has confirmed. Returns 0 if the sum in its
    /// confirmation shows that it covers other erasures.
    pub(crate) fn count_confirmed(&self, peer: &PeerId, marks_in_order: &[u64]) -> usize {
        let Some(confirmation) = self.confirmations.get(peer) else { return 0 };
        if confirmation.has_left() {
            return marks_in_order.len();
        }
        let oldest = usize::try_from(confirmation.count).ok().and_then(|count| marks_in_order.get(..count));
        let sum_of = |marks: &[u64]| marks.iter().fold(0_u64, |sum, mark| sum.wrapping_add(*mark));
        oldest.filter(|marks| sum_of(marks) == confirmation.sum).map_or(0, <[u64]>::len)
    }
}

#[derive(Debug, Default)]
pub(crate) struct ErasureTable {
    registers: BTreeMap<RegisterId, RegisterErasures>,
    by_domain: BTreeMap<String, ErasureCount>,
    /// The register of each erased transaction that a remote peer has requested and could not store. The
    /// number of erased ids bounds its size.
    pub(crate) undeliverable: BTreeMap<TxId, RegisterId>,
}

impl ErasureTable {
    pub(crate) fn load(stored: StoredErasures) -> Self {
        let mut table = Self::default();
        for signed in stored.erasures {
            table.insert(signed);
        }
        for saved in stored.confirmations {
            table.entry(saved.register).confirmations.extend(saved.entries);
        }
        table
    }

    pub(crate) fn size(&self, registers: &RegisterTable) -> Size {
        // `DOMAIN_MAX` applies once to each trust domain, and once more to each register that the
        // administrator has left or resumed (see `check_domain_room`).
        let limits: usize =
            self.by_domain.keys().map(|domain| 1 + registers.counted_apart(domain).count()).sum();
        let len = self.by_domain.values().map(|count| count.erasures).sum();
        Size { name: "erasures", len, max: limits.max(1) * DOMAIN_MAX.erasures }
    }

    /// The latest confirmation of a member, or an empty one.
    pub(crate) fn confirmation_of(&self, register: &RegisterId, peer: &PeerId) -> Confirmation {
        self.get(register).and_then(|known| known.confirmations.get(peer)).copied().unwrap_or_default()
    }

    pub(crate) fn get(&self, register: &RegisterId) -> Option<&RegisterErasures> {
        self.registers.get(register)
    }

    pub(crate) fn entry(&mut self, register: RegisterId) -> &mut RegisterErasures {
        self.registers.entry(register).or_default()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&RegisterId, &RegisterErasures)> {
        self.registers.iter()
    }

    pub(crate) fn has(&self, register: &RegisterId, mark: u64) -> bool {
        self.get(register).is_some_and(|known| known.by_mark.contains_key(&mark))
    }

    /// Whether a transaction is erased. `private`: the id of the transaction's register, if that is private.
    pub(crate) fn is_erased(&self, private: Option<RegisterId>, id: &TxId) -> bool {
        private.and_then(|register| self.get(&register)).is_some_and(|known| known.ids.contains(id))
    }

    /// Whether an erasure of any register names this id. The transaction is erased only if it belongs to that
    /// register.
    pub(crate) fn names(&self, id: &TxId) -> bool {
        self.registers.values().any(|known| known.ids.contains(id))
    }

    /// Whether the transaction of this envelope is erased.
    pub(crate) fn covers(&self, envelope: &Envelope) -> bool {
        self.is_erased(envelope.header().private, &envelope.id())
    }

    fn count_of(&self, register: &RegisterId) -> ErasureCount {
        self.get(register).map_or_default(|known| known.count)
    }

    /// Returns a message for the user if the register has no room for a new erasure. Only the peer at which
    /// the erasure is ordered checks this: two owners may take the last room at the same time, and the
    /// members must apply both erasures.
    pub(crate) fn check_register_room(&self, signed: &SignedErasure) -> Result<(), String> {
        if self.count_of(&signed.erasure.register).has_room(signed, REGISTER_MAX) {
            return Ok(());
        }
        let ErasureCount { erasures, ids } = REGISTER_MAX;
        Err(format!(
            "a register takes at most {erasures} erasures of {ids} transactions together: continue in a new register, and shorten the \
             retention of this one"
        ))
    }

    /// Returns a message for the user if the register's trust domain has no room for a further erasure.
    /// Registers that the administrator has left or resumed do not count towards the domain. A resumed
    /// register has a limit of the same size to itself.
    ///
    /// If an erasure from another peer does not fit, the caller suspends the register, because this peer
    /// would otherwise serve bodies that the other members have deleted.
    pub(crate) fn check_domain_room(
        &self,
        signed: &SignedErasure,
        registers: &RegisterTable,
    ) -> Result<(), String> {
        let register = &signed.erasure.register;
        let domain = trust_domain_of(&signed.erasure.name);
        let count = if registers.participation(register) == Participation::Resumed {
            self.count_of(register)
        } else {
            let all = self.by_domain.get(domain).copied().unwrap_or_default();
            registers.counted_apart(domain).map(|id| self.count_of(id)).fold(all, ErasureCount::without)
        };
        if count.has_room(signed, DOMAIN_MAX) {
            return Ok(());
        }
        Err(format!(
            "this peer holds {} erasures of {} transactions in registers of {domain}, as many as it takes: `sorcha-peer register leave` \
             frees the room of a register",
            count.erasures, count.ids
        ))
    }

    /// Adds a verified erasure that is not known yet.
    pub(crate) fn insert(&mut self, signed: Arc<SignedErasure>) {
        self.by_domain.entry(trust_domain_of(&signed.erasure.name).to_owned()).or_default().add(&signed);
        let register = self.entry(signed.erasure.register);
        register.count.add(&signed);
        register.ids.extend(erased_ids(&signed));
        register.by_mark.insert(signed.mark(), signed);
    }
}
