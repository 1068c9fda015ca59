//! How much of a segment is still needed, and how much a compaction would free.

use std::sync::Arc;

use sorcha_peer_core::types::WallTime;

use crate::index::part::Part;
use crate::log::name::FileName;
use crate::log::record::IdempotencyKey;

/// What a new file takes for the certificates of its transactions (guess: 30 origins).
pub(super) const SHARED_FRAMES_BYTES: u64 = 64 * 1024;

/// How the files with one segment number are used. There are several after a split, or a crash during a compaction.
#[derive(Default)]
pub(super) struct Usage {
    pub(super) names: Vec<FileName>,
    /// Transactions and idempotency keys that are needed, and their bytes.
    pub(super) entries: u64,
    pub(super) needed_bytes: u64,
    /// Of transactions that have left the store, or have a later record.
    pub(super) removed_bytes: u64,
    /// Of changes that a snapshot covers, and of expired keys.
    pub(super) obsolete_bytes: u64,
    pub(super) is_damaged: bool,
}

impl Usage {
    pub(super) fn of(parts: &[Arc<Part>], keys_from: WallTime) -> Self {
        let mut usage = Self::default();
        for part in parts {
            let (transaction_bytes, change_bytes, keys, newest_key) = if let Some(entries) = part.entries() {
                let newest_key = entries.keys.last().map(|key| key.accepted).unwrap_or_default();
                (entries.transaction_bytes, entries.change_bytes, entries.keys.len() as u64, newest_key)
            } else {
                let table = part.table();
                let header = &part.table().header;
                usage.is_damaged |= header.is_damaged;
                (
                    header.transaction_bytes,
                    header.change_bytes,
                    table.key_count(),
                    WallTime::from_unix_ms(header.newest_key_unix_ms),
                )
            };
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

    pub(super) fn garbage_bytes(&self) -> u64 {
        self.removed_bytes + self.obsolete_bytes
    }
}

/// The room for a file with so many needed bytes. The frames of a large body add a thousandth.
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
