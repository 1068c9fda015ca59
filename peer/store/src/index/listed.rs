//! A cache of the positions of the ids that this peer has most recently listed to other peers during
//! reconciliation. A peer that catches up requests exactly these transactions next. Finding each id in the
//! lookup would take longer than reading and sending the transaction.
//!
//! A cached position is only a hint, which the caller must check: the transaction may have moved or been
//! removed since.

use foldhash::HashMap;
use parking_lot::Mutex;
use sorcha_peer_core::types::TxId;

/// The cache has at least this many of the latest ids, and at most twice as many, in 1 MiB. That is more
/// than one peer lists ahead of its requests.
const IDS_PER_GENERATION: usize = 28_672;

/// Positions by the first bytes of the id. When the young generation is full, it replaces the old one.
#[derive(Default)]
struct Generations {
    young: HashMap<[u8; 8], u64>,
    old: HashMap<[u8; 8], u64>,
}

#[derive(Default)]
pub(crate) struct ListedPositions(Mutex<Generations>);

fn shorten(id: &TxId) -> [u8; 8] {
    *id.as_bytes().first_chunk().expect("an id has 32 bytes")
}

impl ListedPositions {
    pub(crate) fn add(&self, listed: impl Iterator<Item = (TxId, u64)>) {
        let Generations { young, old } = &mut *self.0.lock();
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
        let Generations { young, old } = &*self.0.lock();
        ids.iter().map(shorten).map(|id| young.get(&id).or_else(|| old.get(&id)).copied()).collect()
    }
}
