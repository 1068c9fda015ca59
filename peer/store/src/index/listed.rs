//! Remembers the positions of the ids that reconciliation has listed last. A peer that catches up asks for just these next, and finding each in
//! the lookup's tree would take longer than reading and sending it.
//!
//! A position from here is a hint, as one from the lookup: the transaction may have moved or left since.

use foldhash::HashMap;
use parking_lot::Mutex;
use sorcha_peer_core::types::TxId;

/// The last ids that are always remembered; at most twice as many, in 1 MiB. More than one peer lists ahead of its requests.
const IDS_PER_GENERATION: usize = 28_672;

/// The young and the old generation, by the first bytes of the id.
#[derive(Default)]
pub(crate) struct ListedPositions(Mutex<[HashMap<[u8; 8], u64>; 2]>);

fn shorten(id: &TxId) -> [u8; 8] {
    *id.as_bytes().first_chunk().expect("an id has 32 bytes")
}

impl ListedPositions {
    pub(crate) fn add(&self, listed: impl Iterator<Item = (TxId, u64)>) {
        let [young, old] = &mut *self.0.lock();
        for (id, position) in listed {
            if young.len() >= IDS_PER_GENERATION {
                std::mem::swap(young, old);
                young.clear();
            }
            young.insert(shorten(&id), position);
        }
    }

    /// Where each transaction was when it was listed.
    pub(crate) fn positions_of(&self, ids: &[TxId]) -> Vec<Option<u64>> {
        let [young, old] = &*self.0.lock();
        ids.iter().map(shorten).map(|id| young.get(&id).or_else(|| old.get(&id)).copied()).collect()
    }
}
