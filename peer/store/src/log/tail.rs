//! The file `tail` notes where the log ends, so that a start notices if the last segment is missing or
//! truncated.
//!
//! The file is overwritten after each sync of the log, and is not synced itself. It therefore never claims
//! more than the log has had. After the process is killed, the file lacks at most the last sync. After a
//! power failure, it may be as old as the system lets unsynced pages get, usually half a minute.

use twox_hash::XxHash3_64;

pub(crate) const TAIL_FILE: &str = "tail";

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Tail {
    /// The random number that identifies the store.
    pub(crate) store: u64,
    pub(crate) segment: u64,
    /// The synced length of that segment.
    pub(crate) segment_bytes: u64,
    pub(crate) head: u64,
    /// The position just before the first one that is assigned after the peer's last start. Positions jump
    /// forward at a start; if the log loses the record of that start, this still tells where the jump ended.
    pub(crate) run_head: u64,
    pub(crate) incarnation: u64,
}

impl Tail {
    /// Encodes the fields, little-endian, followed by their checksum.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let numbers =
            [self.store, self.segment, self.segment_bytes, self.head, self.run_head, self.incarnation];
        let fields = numbers.map(u64::to_le_bytes);
        let checksum = XxHash3_64::oneshot(fields.as_flattened()).to_le_bytes();
        [fields.as_flattened(), checksum.as_slice()].concat()
    }

    /// Returns `None` if the bytes are damaged.
    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let numbers: &[[u8; 8]; 6] = bytes.as_chunks().0.first_chunk()?;
        let [store, segment, segment_bytes, head, run_head, incarnation] = numbers.map(u64::from_le_bytes);
        let tail = Self { store, segment, segment_bytes, head, run_head, incarnation };
        bytes.starts_with(&tail.encode()).then_some(tail)
    }
}
