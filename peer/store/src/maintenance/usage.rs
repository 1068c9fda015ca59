//! Measures how much of a segment is still needed, and how much a compaction would free.

use std::sync::Arc;

use sorcha_peer_core::types::WallTime;

use crate::index::part::Part;
use crate::log::name::FileName;
use crate::log::record::IdempotencyKey;

/// The bytes that a new file needs for the certificates that its transactions share. Guess: 30 origins.
pub(super) const SHARED_FRAMES_BYTES: u64 = 64 * 1024;

/// The space usage of all files with one segment number. There are several such files after a compaction in
/// pieces (`split`), or after a crash during a compaction.
#[derive(Default)]
pub(super) struct Usage {
    pub(super) names: Vec<FileName>,
    /// How many index entries are still needed, for transactions or idempotency keys. A key and its
    /// transaction count once. At 0, compaction deletes the segment without copying anything, once a snapshot
    /// covers it.
    pub(super) entries: u64,
    /// The bytes of the transactions and idempotency keys that are still needed.
    pub(super) needed_bytes: u64,
    /// The bytes of transactions that have left the store, or that have a newer record.
    pub(super) removed_bytes: u64,
    /// The bytes of expired keys, and of changes to the store's state, which a snapshot replaces.
    pub(super) obsolete_bytes: u64,
    pub(super) is_damaged: bool,
}

/// What was written to one part of a segment, including what has been removed since.
struct Written {
    transaction_bytes: u64,
    change_bytes: u64,
    /// When the last idempotency key was accepted.
    newest_key: WallTime,
    is_damaged: bool,
}

impl Written {
    fn of(part: &Part) -> Self {
        if let Some(entries) = part.entries() {
            return Self {
                transaction_bytes: entries.transaction_bytes,
                change_bytes: entries.change_bytes,
                newest_key: entries.keys.last().map_or_default(|key| key.accepted),
                is_damaged: false,
            };
        }
        let header = &part.table().header;
        Self {
            transaction_bytes: header.transaction_bytes,
            change_bytes: header.change_bytes,
            newest_key: WallTime::from_unix_ms(header.newest_key_unix_ms),
            is_damaged: header.is_damaged,
        }
    }
}

impl Usage {
    /// Sums the parts of the index that belong to one segment number. Keys that were accepted before
    /// `keys_from` have expired.
    pub(super) fn of(parts: &[Arc<Part>], keys_from: WallTime) -> Self {
        let mut usage = Self::default();
        for part in parts {
            let Written { transaction_bytes, change_bytes, newest_key, is_damaged } = Written::of(part);
            let keys = part.key_count();
            usage.is_damaged |= is_damaged;
            // All keys of a part count as needed until its newest key has expired.
            let needed_keys = if newest_key >= keys_from { keys } else { 0 };
            usage.names.push(part.segment.name);
            usage.entries += (part.held.len() + part.set_aside.len()).max(needed_keys);
            usage.needed_bytes += part.totals.bytes() + needed_keys * IdempotencyKey::RECORD_BYTES;
            usage.removed_bytes += transaction_bytes - part.totals.bytes();
            usage.obsolete_bytes += change_bytes + (keys - needed_keys) * IdempotencyKey::RECORD_BYTES;
        }
        usage.names.dedup();
        usage
    }

    pub(super) fn number(&self) -> u64 {
        self.names[0].number
    }

    /// The bytes that a compaction would free.
    pub(super) fn garbage_bytes(&self) -> u64 {
        self.removed_bytes + self.obsolete_bytes
    }
}

/// Estimates the size of a file with this many needed bytes. The framing of a large body adds about a
/// thousandth; the estimate allows for two.
pub(super) fn estimate_copy_bytes(needed_bytes: u64) -> u64 {
    needed_bytes + needed_bytes / 512 + SHARED_FRAMES_BYTES
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::parts::{KIB, store_without_threads};

    #[test]
    fn the_bytes_of_keys_are_needed_until_the_newest_has_expired() {
        let (_directory, shared) = store_without_threads(3);
        let view = shared.view();
        let accepted = (shared.clock)().as_unix_ms();
        let [fresh, expired] =
            [accepted, accepted + 1].map(|ms| Usage::of(view.parts(), WallTime::from_unix_ms(ms)));
        let live_bytes = shared.stats().live_bytes;
        let key_bytes = 3 * IdempotencyKey::RECORD_BYTES;
        assert_eq!((fresh.entries, fresh.removed_bytes, fresh.needed_bytes), (3, 0, live_bytes + key_bytes));
        assert_eq!(
            (expired.needed_bytes, expired.garbage_bytes()),
            (live_bytes, fresh.garbage_bytes() + key_bytes)
        );
    }

    #[test]
    fn a_copy_needs_room_for_its_frames_and_certificates() {
        assert_eq!([0, 1024 * KIB].map(estimate_copy_bytes), [64 * KIB, 1090 * KIB]);
    }
}
