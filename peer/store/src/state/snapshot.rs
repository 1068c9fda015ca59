//! A *snapshot* saves the store's state as it is before the first record of a segment. A start reads the last
//! snapshot, and replays the segments from there on. Earlier segments are then needed only for their
//! transactions, and may be rewritten or deleted.
//!
//! A snapshot has two files with the same content, because the records that it replaces may be gone. Each has
//! a checksum of 8 bytes, and then the changes that lead from an empty state to this one.

use std::sync::Arc;

use prost::Message as _;
use twox_hash::XxHash3_64;

use super::State;
use crate::error::StoreError;
use crate::folder::Folder;
use crate::log::change::ChangeRecord;
use crate::log::name::{FileName, SNAPSHOT};

/// The number of files in which each snapshot is stored. Their names differ in the revision.
pub(crate) const COPIES: u32 = 2;
const CHECKSUM_BYTES: usize = 8;

#[derive(Clone, PartialEq, prost::Message)]
struct Changes {
    #[prost(message, repeated, tag = "1")]
    records: Vec<ChangeRecord>,
}

/// A snapshot that is not written yet.
pub(crate) struct Snapshot {
    /// The segment that follows it.
    pub(crate) segment: FileName,
    changes: Changes,
}

impl Snapshot {
    pub(crate) fn new(segment: FileName, state: &State) -> Self {
        let records = state.to_changes().into_iter().map(|change| ChangeRecord { change: Some(change) });
        Self { segment, changes: Changes { records: records.collect() } }
    }

    /// Makes both copies durable, and then removes all other snapshots.
    pub(crate) fn write(&self, folder: &Arc<Folder>) -> Result<(), StoreError> {
        let mut bytes = vec![0; CHECKSUM_BYTES];
        self.changes.encode(&mut bytes).expect("a vector has room");
        let checksum = checksum(self.segment, &bytes[CHECKSUM_BYTES..]);
        bytes[..CHECKSUM_BYTES].copy_from_slice(&checksum);
        let all_bytes = u64::from(COPIES) * bytes.len() as u64;
        folder.room.note_snapshot_size(all_bytes);
        let _loan = folder.room.lend(all_bytes);
        for revision in 0..COPIES {
            folder.write_file(&FileName { revision, ..self.segment }.with_extension(SNAPSHOT), &bytes)?;
        }
        folder.sync()?;
        for file in folder.list()?.into_keys() {
            if FileName::parse(&file, SNAPSHOT).is_some_and(|name| name.number != self.segment.number) {
                folder.remove(&file)?;
            }
        }
        Ok(())
    }
}

/// The state in one copy of a snapshot; `None`: it is damaged.
pub(crate) fn decode(name: FileName, bytes: &[u8]) -> Option<State> {
    let (stored_checksum, content) = bytes.split_first_chunk()?;
    if *stored_checksum != checksum(name, content) {
        return None;
    }
    let mut state = State::default();
    for change in Changes::decode(content).ok()?.records.into_iter().filter_map(|record| record.change) {
        state.apply(&change);
    }
    Some(state)
}

/// The checksum is seeded with the snapshot's name, without the revision, so that both copies have the same
/// bytes.
fn checksum(name: FileName, content: &[u8]) -> [u8; CHECKSUM_BYTES] {
    XxHash3_64::oneshot_with_seed(FileName { revision: 0, ..name }.seed(), content).to_le_bytes()
}
