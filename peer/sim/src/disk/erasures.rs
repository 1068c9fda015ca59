//! The erasure state on a simulated disk. An *erasure* is an owner's signed order to remove transaction
//! bodies from a private register.
//!
//! The disk stores the orders, the members' confirmations, and the erased bodies that have not been
//! physically removed (*purged*) yet.

use std::collections::BTreeMap;
use std::sync::Arc;

use sorcha_peer_core::erasure::{Confirmations, SignedErasure, StoredErasures};
use sorcha_peer_core::register::RegisterId;
use sorcha_peer_core::tree::Body;
use sorcha_peer_core::types::{TxId, WallTime};
use sorcha_peer_cursors::delivery::StoredErasure;

/// The erasures on one disk.
#[derive(Debug, Clone, Default)]
pub struct SavedErasures {
    /// By register and mark.
    records: BTreeMap<(RegisterId, u64), Arc<SignedErasure>>,
    /// In the order of their arrival.
    arrivals: Vec<StoredErasure>,
    pub(super) confirmations: BTreeMap<RegisterId, Confirmations>,
    /// Erased or expired bodies with their registers. The store no longer reads them, but their bytes are on
    /// the disk until a purge.
    pub unpurged: BTreeMap<TxId, (RegisterId, Arc<Body>)>,
}

impl SavedErasures {
    pub(super) fn save(&mut self, signed: Arc<SignedErasure>, received: WallTime) {
        if !self.has(signed.erasure.register, signed.mark()) {
            self.records.insert((signed.erasure.register, signed.mark()), signed.clone());
            self.arrivals.push(StoredErasure { signed, received });
        }
    }

    /// All erasures, in the order of their arrival.
    pub fn arrivals(&self) -> &[StoredErasure] {
        &self.arrivals
    }

    /// All erasures.
    pub fn all(&self) -> impl Iterator<Item = &Arc<SignedErasure>> {
        self.records.values()
    }

    /// The erasures of a register, with their marks.
    pub fn of_register(&self, register: RegisterId) -> impl Iterator<Item = (u64, &Arc<SignedErasure>)> {
        self.records.range((register, 0)..=(register, u64::MAX)).map(|((_, mark), signed)| (*mark, signed))
    }

    /// Whether the erasure with this mark is saved.
    pub fn has(&self, register: RegisterId, mark: u64) -> bool {
        self.records.contains_key(&(register, mark))
    }

    /// Whether an erasure of this register names the transaction.
    pub fn names(&self, register: RegisterId, id: &TxId) -> bool {
        self.of_register(register).any(|(_, signed)| signed.erasure.ids.contains(id.as_bytes()))
    }

    /// As a starting peer gets them.
    pub fn to_stored(&self) -> StoredErasures {
        let confirmations = self.confirmations.values().cloned().collect();
        let erasures = self.arrivals.iter().map(|stored| stored.signed.clone()).collect();
        StoredErasures { erasures, confirmations }
    }
}
