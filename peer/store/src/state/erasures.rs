//! The erasures of private registers in their order of arrival, and the members' confirmations of them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use prost::Message as _;
use sorcha_peer_core::erasure::{Confirmations, SignedErasure, StoredErasures, erased_ids};
use sorcha_peer_core::register::RegisterId;
use sorcha_peer_core::types::{TxId, WallTime};
use sorcha_proto::{erasure, v1};

use crate::log::change::{Change, ErasureRecord};
use crate::types::StoredErasure;

/// As many as the core admits.
#[derive(Default)]
pub(crate) struct Erasures {
    all: Vec<StoredErasure>,
    marks: BTreeSet<(RegisterId, u64)>,
    /// For each erased transaction, the index of the first erasure that names it.
    by_id: BTreeMap<RegisterId, BTreeMap<TxId, u32>>,
    confirmations: BTreeMap<RegisterId, Confirmations>,
    /// The transactions of the erasures that the disk has refused so far. No snapshot has them.
    unsaved: BTreeSet<(RegisterId, TxId)>,
}

pub(crate) fn to_change(signed: &SignedErasure, received: WallTime) -> Change {
    let erasure = erasure::to_proto(signed).encode_to_vec();
    Change::SaveErasure(ErasureRecord { erasure, received_unix_ms: received.as_unix_ms() })
}

pub(crate) fn confirmations_to_change(confirmations: &Confirmations) -> Change {
    Change::SaveConfirmations(sorcha_peer_wire::confirmations_to_proto(confirmations).encode_to_vec())
}

impl Erasures {
    pub(super) fn save(&mut self, record: &ErasureRecord) {
        let decoded =
            v1::SignedErasure::decode(&record.erasure[..]).ok().and_then(|it| erasure::from_proto(&it).ok());
        let Some(signed) =
            decoded.filter(|signed| self.marks.insert((signed.erasure.register, signed.mark())))
        else {
            return;
        };
        let by_id = self.by_id.entry(signed.erasure.register).or_default();
        for id in erased_ids(&signed) {
            self.unsaved.remove(&(signed.erasure.register, id));
            by_id.entry(id).or_insert(self.all.len() as u32);
        }
        self.all.push(StoredErasure {
            signed: Arc::new(signed),
            received: WallTime::from_unix_ms(record.received_unix_ms),
        });
    }

    pub(super) fn save_confirmations(&mut self, encoded: &[u8]) {
        let decoded = v1::ErasureConfirmations::decode(encoded).ok();
        if let Some(saved) = decoded.and_then(|it| sorcha_peer_wire::confirmations_from_proto(&it).ok()) {
            self.confirmations.insert(saved.register, saved);
        }
    }

    pub(crate) fn note_unsaved(&mut self, signed: &SignedErasure) {
        self.unsaved.extend(erased_ids(signed).map(|id| (signed.erasure.register, id)));
    }

    /// Whether an erasure names a transaction of this register, also one that could not be saved.
    pub(crate) fn covers(&self, register: RegisterId, id: &TxId) -> bool {
        self.find(register, id).is_some() || self.unsaved.contains(&(register, *id))
    }

    pub(crate) fn has(&self, signed: &SignedErasure) -> bool {
        self.marks.contains(&(signed.erasure.register, signed.mark()))
    }

    /// The first erasure that names a transaction of this register.
    pub(crate) fn find(&self, register: RegisterId, id: &TxId) -> Option<&StoredErasure> {
        Some(&self.all[*self.by_id.get(&register)?.get(id)? as usize])
    }

    pub(crate) fn all(&self) -> &[StoredErasure] {
        &self.all
    }

    pub(crate) fn to_stored(&self) -> StoredErasures {
        StoredErasures {
            erasures: self.all.iter().map(|stored| Arc::clone(&stored.signed)).collect(),
            confirmations: self.confirmations.values().cloned().collect(),
        }
    }

    /// The changes that lead from no erasures to these.
    pub(super) fn to_changes(&self) -> impl Iterator<Item = Change> {
        let erasures = self.all.iter().map(|stored| to_change(&stored.signed, stored.received));
        erasures.chain(self.confirmations.values().map(confirmations_to_change))
    }
}
