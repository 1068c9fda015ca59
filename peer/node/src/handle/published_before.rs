//! Counts the stored transactions that a retention would delete.

use sorcha_peer_core::event::{RangeQuery, StoreFault};
use sorcha_peer_core::message::SyncBound;
use sorcha_peer_core::register::{RegisterId, Selection};
use sorcha_peer_core::types::WallTime;
use sorcha_peer_store::Store;

/// Counts the earlier transactions of a private register, or of all open registers. Blocks the thread.
pub fn count_published_before(
    store: &Store,
    register: Option<RegisterId>,
    unix_ms: u64,
) -> Result<u64, StoreFault> {
    let published = WallTime::from_unix_ms(unix_ms);
    let upper = SyncBound { register: register.unwrap_or(RegisterId::MIN), published, id: [0; 32] };
    let query = RangeQuery { lower: SyncBound::MIN, upper, ids_max: 0, parts: 1, unless: None };
    let selection =
        register.map(|id| Selection { is_open: false, registers: vec![(id, WallTime::default())] });
    let ranges = store.inspect_ranges(&[query], selection.as_ref())?;
    Ok(ranges.iter().map(|range| range.fingerprint.count).sum())
}
