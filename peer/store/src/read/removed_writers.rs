//! Lists the transactions of writers that were removed from a private register.
//!
//! Two kinds are listed. A *void* transaction is one that the store has set aside. A *late* transaction is
//! valid, but this peer stored it after its writer's removal.

use std::collections::BTreeMap;

use sorcha_peer_core::register::RegisterId;
use sorcha_peer_core::types::{PeerId, TxId, WallTime};

use crate::error::StoreError;
use crate::index::view::read_newest_first;
use crate::shared::Shared;

/// A transaction of a removed writer that is void, or that was stored after the removal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RemovedWriterTransaction {
    pub id: TxId,
    /// The writer.
    pub origin: PeerId,
    /// When this peer stored it.
    pub received: WallTime,
    /// The transaction is set aside, and so neither served nor delivered.
    pub is_void: bool,
}

/// Lists the newest `limit` void transactions of a register, and then the newest `limit` late ones.
/// `removed_at` says when each writer was removed.
pub(crate) fn read_transactions(
    shared: &Shared,
    register: RegisterId,
    removed_at: &BTreeMap<PeerId, WallTime>,
    limit: usize,
) -> Result<Vec<RemovedWriterTransaction>, StoreError> {
    let view = shared.view();
    let mut void = Vec::new();
    let mut late = Vec::new();
    // The writers that may have further late transactions. The search goes back in time, so a writer is done
    // at its first transaction from before its removal.
    let mut pending_writers = removed_at.clone();
    let mut parts: Vec<_> = view.parts().iter().collect();
    parts.sort_by_key(|part| std::cmp::Reverse(part.last));
    for part in parts {
        let wants_late = late.len() < limit && !pending_writers.is_empty();
        if !wants_late && (void.len() >= limit || part.set_aside.is_empty()) {
            continue;
        }
        for entry in read_newest_first(part, register, |origin| pending_writers.contains_key(origin))? {
            let position = entry.row.position;
            let origin = entry.label.origin;
            let is_void = part.set_aside.contains(position);
            let list = if is_void { &mut void } else { &mut late };
            let is_candidate = is_void || pending_writers.contains_key(&origin);
            if list.len() >= limit || !is_candidate {
                continue;
            }
            let Some(received) = view.read(&[position])?.pop().map(|stored| stored.received) else {
                continue;
            };
            if is_void || received > removed_at[&origin] {
                list.push(RemovedWriterTransaction { id: entry.row.key.id, origin, received, is_void });
            } else {
                pending_writers.remove(&origin);
            }
        }
    }
    void.append(&mut late);
    Ok(void)
}
