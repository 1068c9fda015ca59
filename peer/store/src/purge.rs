//! Erases transaction bodies, in two steps. `erase` stores the erasure, after which no read finds the bodies.
//! `purge` then removes every byte of them from the state directory.
//!
//! A purge also removes from the log the reasons why erased transactions were parked, because a reason may
//! quote the body (see `state::reasons`).

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;

use sorcha_peer_core::erasure::{SignedErasure, StoredErasures};
use sorcha_peer_core::event::StoreFault;
use sorcha_peer_core::types::{PeerId, WallTime};

use crate::damaged_copies::DAMAGED_DIRECTORY;
use crate::error::StoreError;
use crate::log::change::Change;
use crate::log::name::{FileName, SEGMENT};
use crate::log::scan::{Scanned, scan};
use crate::operation::{Outcome, Reply, WriteOperation};
use crate::salvage::{Salvager, salvage};
use crate::shared::Shared;

/// Part of the name of each file that an import has kept of a damaged old store.
const DAMAGED_STORE_MARK: &str = ".damaged-";

/// Queues an erasure. `reply` learns whether the store had any of the bodies. If the write fails, the
/// transactions still count as erased while the core retries.
pub(crate) fn erase(
    shared: &Arc<Shared>,
    erasure: Arc<SignedErasure>,
    received: WallTime,
    reply: Reply<bool>,
) {
    let store = Arc::clone(shared);
    let signed = Arc::clone(&erasure);
    let reply = Box::new(move |result: Result<bool, StoreFault>| {
        if result.is_err() {
            store.contents.lock().state.erasures.note_unsaved(&signed);
        }
        reply(result);
    });
    shared.push(WriteOperation::Erase { erasure, received }, reply, |outcome| {
        matches!(outcome, Outcome::Erased { had_body: true })
    });
}

/// Compacts the log, and deletes the copies of damaged segments, which cannot be searched. Fails if bytes may
/// be left.
pub(crate) fn purge(shared: &Shared) -> Result<(), StoreFault> {
    // Recover lost transactions first: the files that are deleted below may be their last copies.
    let salvaged = salvage(shared, Salvager::Peer);
    // Compact even if this step fails, because the compaction may free the disk space that the step has
    // lacked.
    let marked = mark_segments_with_reasons(shared);
    shared.compact()?;
    marked.map_err(|error| error.to_fault())?;
    if let Some(fault) = salvaged.refusal {
        // The core repeats the purge, and the compaction above may have made room by then.
        return Err(fault);
    }
    let copies = shared.folder.path().with_file_name(DAMAGED_DIRECTORY);
    match std::fs::remove_dir_all(&copies) {
        Ok(()) => tracing::info!("deleted {}, which may have held erased bodies", copies.display()),
        Err(error) if error.kind() == ErrorKind::NotFound => {}
        Err(error) => {
            return Err(StoreFault::Failed(format!("{} cannot be deleted: {error}", copies.display())));
        }
    }
    check_no_old_store(copies.parent().unwrap_or(Path::new(".")))
}

/// Makes the next compaction rewrite every segment that may contain the reason of a parked private
/// transaction. Reasons that are not erased survive in a new snapshot.
fn mark_segments_with_reasons(shared: &Shared) -> Result<(), StoreError> {
    if shared.contents.lock().state.reasons.has_any {
        // Sealing writes that snapshot, and lets the segment that was open be rewritten too.
        shared.write(WriteOperation::Seal)?;
    }
    let (view, open) = shared.view_and_open_segment();
    let lengths = shared.folder.list()?;
    let mut segments: BTreeSet<FileName> = view.parts().iter().map(|part| part.segment.name).collect();
    drop(view);
    // Only segments of revision 0 need a search, because a rewritten segment has no records of cursors.
    let clean = shared.contents.lock().state.reasons.clean.clone();
    segments.retain(|name| *name != open && name.revision == 0 && !clean.contains(name.number));
    let mut to_rewrite = BTreeSet::new();
    for name in segments {
        if shared.tasks.is_closed() {
            return Err(StoreError::Closed);
        }
        if lengths
            .get(&name.with_extension(SEGMENT))
            .is_none_or(|bytes| may_have_reason(shared, name, *bytes))
        {
            to_rewrite.insert(name);
        } else {
            shared.contents.lock().state.reasons.clean.insert(name.number);
        }
    }
    shared.contents.lock().state.reasons.to_rewrite = to_rewrite;
    Ok(())
}

/// Scans a segment of `bytes` bytes for the reason of a parked private transaction. Also returns true if a
/// part of the segment cannot be read.
fn may_have_reason(shared: &Shared, segment: FileName, bytes: u64) -> bool {
    let mut is_found = false;
    let result = scan(&shared.folder, segment, bytes, |scanned| {
        is_found |= match scanned {
            Scanned::Change(Change::MergeReplica(record), _) => {
                let is_free_of_reasons = sorcha_peer_wire::decode_replica(&record.update)
                    .is_ok_and(|(_, update)| update.parked.with_private_reason().next().is_none());
                !is_free_of_reasons
            }
            Scanned::Damage(_) => true,
            _ => false,
        };
    });
    is_found || result.is_err()
}

/// Makes the core purge again if the start has found the reason of an erased transaction on the disk, as in
/// older stores. In its *confirmation*, this peer (`own`) states which erasures of a register it has purged.
/// Resetting the confirmation to none makes the core repeat the purge.
pub(crate) fn retract_confirmations(shared: &Shared, own: PeerId, erasures: &mut StoredErasures) {
    let registers = &shared.contents.lock().state.reasons.erased_in;
    for saved in erasures.confirmations.iter_mut().filter(|saved| registers.contains(&saved.register)) {
        for (_, confirmation) in saved.entries.iter_mut().filter(|(peer, _)| *peer == own) {
            confirmation.count = 0;
            confirmation.sum = 0;
        }
    }
}

/// Fails if an import has kept files of a damaged store of an earlier format, which may contain erased
/// bodies. They may also be the last copy of other transactions, so only the administrator deletes them.
fn check_no_old_store(directory: &Path) -> Result<(), StoreFault> {
    let mut files =
        std::fs::read_dir(directory).map_err(|error| StoreFault::Failed(error.to_string()))?.flatten();
    match files.find(|file| file.file_name().to_string_lossy().contains(DAMAGED_STORE_MARK)) {
        Some(file) => Err(StoreFault::Refused(format!("{} may have them: delete it", file.path().display()))),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::write::tests::ManualStore;

    #[test]
    fn a_purge_searches_each_sealed_segment_once_and_rewrites_what_it_cannot_read() {
        let store = ManualStore::with_sealed(&[1, 1, 1]);
        store.shared.contents.lock().state.reasons.clean.remove_range(1..=2);
        store.damage(2);
        store.damage(3);
        mark_segments_with_reasons(&store.shared).expect("searched");
        let damaged = store.name(2);
        let contents = store.shared.contents.lock();
        assert_eq!(contents.state.reasons.to_rewrite, BTreeSet::from([damaged]));
        assert_eq!(Vec::from_iter(&contents.state.reasons.clean), [1, 3]);
    }
}
