//! The sizes and times that decide when the store begins a segment, merges an index, compacts or stops
//! waiting. They are fields instead of constants so that tests can make them small.

use std::time::Duration;

/// A segment takes at most 1/64 of a small disk, so that retention soon frees a whole segment (guess).
const SEGMENTS_PER_DISK_MIN: u64 = 64;
/// Even on a very small disk, a segment may grow to this size.
const SEGMENT_BYTES_MIN: u64 = 256 * 1024;

#[derive(Debug, Clone, Copy)]
pub(crate) struct Limits {
    /// A segment of this size is sealed. This bounds the time of a start, which reads the open segment at
    /// about 300 MB a second (measured). The writer checks the size after each group, so a segment may exceed
    /// it by one group.
    pub(crate) segment_bytes: u64,
    /// A segment with this many transactions or idempotency keys is sealed. Each entry of the open segment
    /// takes 100 bytes of memory.
    pub(crate) segment_entries: usize,
    /// Most transactions in one part of the open segment's index. Parts are small because a query sorts the
    /// last part, and a write may copy it.
    pub(crate) part_entries: usize,
    /// The index of ids and idempotency keys collects this many in memory, and then writes them as one batch.
    pub(crate) run_entries: usize,
    /// Shortest time for which a segment keeps removed transactions, so that one rewrite covers many
    /// removals.
    pub(crate) compaction_wait_min: Duration,
    /// How long the disk must fail to read a page before the page counts as lost (guess: longer than the path
    /// failover of a network volume).
    pub(crate) read_patience: Duration,
    /// How long readers wait for another peer to send the next lost transaction (guess: other peers answer
    /// within some round trips).
    pub(crate) refetch_wait: Duration,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            segment_bytes: 32 * 1024 * 1024,
            segment_entries: 65_536,
            part_entries: 1024,
            run_entries: 49_152,
            compaction_wait_min: Duration::from_secs(60),
            read_patience: Duration::from_secs(180),
            refetch_wait: Duration::from_secs(2),
        }
    }
}

impl Limits {
    /// Whether a transaction of this size gets a segment of its own. The disk space that the store keeps in
    /// reserve is too small for a compaction to copy such a transaction. If the transaction is alone in its
    /// segment, no copy is needed.
    pub(crate) fn needs_own_segment(&self, bytes: u64) -> bool {
        bytes > self.segment_bytes.max(2 * SEGMENT_BYTES_MIN)
    }

    /// Returns these limits, with smaller segments if a disk of `size_bytes` is small.
    pub(crate) fn on_disk_of(self, size_bytes: u64) -> Self {
        let share = (size_bytes / SEGMENTS_PER_DISK_MIN).max(SEGMENT_BYTES_MIN);
        Self { segment_bytes: self.segment_bytes.min(share), ..self }
    }
}
