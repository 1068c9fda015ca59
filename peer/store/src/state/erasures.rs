//! The erasures of private registers in their order of arrival, and the members' confirmations of them. A
//! member *confirms* an erasure once the bodies are gone from its disk.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use prost::Message as _;
use sorcha_peer_core::erasure::{Confirmations, SignedErasure, StoredErasures, erased_ids};
use sorcha_peer_core::register::RegisterId;
use sorcha_peer_core::types::{TxId, WallTime};
use sorcha_proto::{erasure, v1};

use crate::log::change::{Change, ErasureRecord};
use crate::types::StoredErasure;

/// All stored erasures. The core limits their number.
#[derive(Default)]
pub(crate) struct Erasures {
    all: Vec<StoredErasure>,
    /// The register and the mark of each entry in `all`, to detect duplicates.
    marks: BTreeSet<(RegisterId, u64)>,
    /// For each erased transaction, the index in `all` of the first erasure that names it.
    by_id: BTreeMap<RegisterId, BTreeMap<TxId, u32>>,
    confirmations: BTreeMap<RegisterId, Confirmations>,
    /// The transactions of the erasures whose write has failed so far. This set is not part of a snapshot.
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
    /// Applies the record of an erasure. Ignores a duplicate, and a record that cannot be decoded.
    pub(super) fn save(&mut self, record: &ErasureRecord) {
        let Ok(proto) = v1::SignedErasure::decode(&record.erasure[..]) else { return };
        let Ok(signed) = erasure::from_proto(&proto) else { return };
        let is_new = self.marks.insert((signed.erasure.register, signed.mark()));
        if !is_new {
            return;
        }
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

    /// Replaces the confirmations of one register. Ignores a record that cannot be decoded.
    pub(super) fn save_confirmations(&mut self, encoded: &[u8]) {
        let decoded = v1::ErasureConfirmations::decode(encoded).ok();
        if let Some(saved) = decoded.and_then(|proto| sorcha_peer_wire::confirmations_from_proto(&proto).ok())
        {
            self.confirmations.insert(saved.register, saved);
        }
    }

    /// Notes an erasure whose write has failed, so that `covers` reports its transactions all the same.
    pub(crate) fn note_unsaved(&mut self, signed: &SignedErasure) {
        self.unsaved.extend(erased_ids(signed).map(|id| (signed.erasure.register, id)));
    }

    /// Whether an erasure names this transaction. An erasure that could not be saved counts too, so that the
    /// peer withholds the body from clients although it is still on the disk.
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

    /// The changes that rebuild these erasures and confirmations from an empty state, for a snapshot.
    pub(super) fn to_changes(&self) -> impl Iterator<Item = Change> {
        let erasures = self.all.iter().map(|stored| to_change(&stored.signed, stored.received));
        erasures.chain(self.confirmations.values().map(confirmations_to_change))
    }
}
