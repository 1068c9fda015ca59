//! The erasures that this peer has admitted. Every subsystem asks this table before it sends or stores the body of a private transaction.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::envelope::Envelope;
use crate::erasure::{Confirmation, SignedErasure, StoredErasures, erased_ids};
use crate::register::RegisterId;
use crate::types::{PeerId, TxId};
use crate::view::Size;

/// Erasures of one register. Each takes about 1 KB of memory, and of each snapshot of the store.
const REGISTER_ERASURES_MAX: usize = 20_000;
/// Erased transactions of one register. Each takes about 200 bytes of memory.
const REGISTER_IDS_MAX: usize = 250_000;
/// A peer has room for so many full registers, so that the owner of one cannot block the others.
const FULL_REGISTERS_MAX: usize = 3;

/// The erasures of one register.
#[derive(Debug, Default)]
pub(crate) struct RegisterErasures {
    pub(crate) by_mark: BTreeMap<u64, Arc<SignedErasure>>,
    ids: BTreeSet<TxId>,
    /// Ids in all erasures, repeated ones included.
    named_ids: usize,
    /// The last statement of each member, and of this peer.
    pub(crate) confirmations: BTreeMap<PeerId, Confirmation>,
}

impl RegisterErasures {
    /// What a member states that has purged all these erasures.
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

    /// How many of the first marks a member has confirmed. A statement about other erasures than these counts for nothing.
    pub(crate) fn count_confirmed(&self, peer: &PeerId, marks_in_order: &[u64]) -> usize {
        let Some(stated) = self.confirmations.get(peer) else { return 0 };
        let first = usize::try_from(stated.count).ok().and_then(|count| marks_in_order.get(..count));
        let is_stated =
            |first: &&[u64]| first.iter().fold(0_u64, |sum, mark| sum.wrapping_add(*mark)) == stated.sum;
        first.filter(is_stated).map_or(0, <[u64]>::len)
    }
}

/// The erasures of all registers.
#[derive(Debug, Default)]
pub(crate) struct ErasureTable {
    registers: BTreeMap<RegisterId, RegisterErasures>,
    erasures: usize,
    named_ids: usize,
    /// The erased transactions that a peer of version 0.1.0 has asked for in vain. The erased ids bound it.
    pub(crate) withheld: BTreeSet<TxId>,
}

impl ErasureTable {
    /// Loads the erasures of earlier runs.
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

    pub(crate) fn size(&self) -> Size {
        Size { name: "erasures", len: self.erasures, max: FULL_REGISTERS_MAX * REGISTER_ERASURES_MAX }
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

    /// `private`: the id of the transaction's register, if that is private.
    pub(crate) fn is_erased(&self, private: Option<RegisterId>, id: &TxId) -> bool {
        private.and_then(|register| self.get(&register)).is_some_and(|known| known.ids.contains(id))
    }

    pub(crate) fn covers(&self, envelope: &Envelope) -> bool {
        self.is_erased(envelope.header().private, &envelope.id())
    }

    /// Fails with a sentence if there is no room for a further erasure.
    pub(crate) fn check_room(&self, signed: &SignedErasure) -> Result<(), String> {
        let (erasures, ids) =
            self.get(&signed.erasure.register).map_or((0, 0), |it| (it.by_mark.len(), it.named_ids));
        let new_ids = signed.erasure.ids.len();
        if erasures >= REGISTER_ERASURES_MAX || ids + new_ids > REGISTER_IDS_MAX {
            return Err(format!(
                "a register takes at most {REGISTER_ERASURES_MAX} erasures of {REGISTER_IDS_MAX} transactions together: continue in a new \
                 register, and shorten the retention of this one"
            ));
        }
        if self.erasures >= self.size().max
            || self.named_ids + new_ids > FULL_REGISTERS_MAX * REGISTER_IDS_MAX
        {
            return Err(format!(
                "this peer holds {} erasures of {} transactions, as many as it takes",
                self.erasures, self.named_ids
            ));
        }
        Ok(())
    }

    /// Adds a verified erasure that is not known yet.
    pub(crate) fn insert(&mut self, signed: Arc<SignedErasure>) {
        self.erasures += 1;
        self.named_ids += signed.erasure.ids.len();
        let register = self.entry(signed.erasure.register);
        register.named_ids += signed.erasure.ids.len();
        register.ids.extend(erased_ids(&signed));
        register.by_mark.insert(signed.mark(), signed);
    }
}
