//! Selects the erasures that a subscription is sent.
//!
//! Erasures have no position in the log, and a cursor does not store which of them are acknowledged. A
//! subscription therefore replays erasures from an hour before the last acknowledged transaction. It repeats
//! some erasures, and skips none.

use std::collections::VecDeque;

use sorcha_peer_core::types::WallTime;

use crate::delivery::{StoredErasure, StoredTransaction};
use crate::filter::Filter;
use crate::storage::StoreView;

/// Erasures that arrived up to this long before the last acknowledged transaction are repeated. The margin
/// covers a cursor that moves here from a peer which got the erasure later, and a consumer that was still
/// working when other consumers had moved on.
const REPEATED_MS: u64 = 3_600_000;
/// Erasures that are read at a time.
const READ_MAX: usize = 64;

/// The place of one subscription among the store's erasures.
#[derive(Debug)]
pub(crate) struct ErasureFeed {
    /// How many of the store's erasures the feed has read, in their order of arrival.
    read: usize,
    /// Erasures that arrived before this time are left out. It is reset once the feed has read all stored
    /// erasures, so that no new one is left out.
    since: WallTime,
    /// Erasures that match the filter and wait for delivery.
    waiting: VecDeque<StoredErasure>,
}

impl ErasureFeed {
    /// Creates the feed for a subscription that starts after the transaction `last`. With `None`, all
    /// erasures are sent.
    pub(crate) fn after(last: Option<&StoredTransaction>) -> Self {
        let since = last.map_or(0, |last| {
            // A restored transaction may have arrived long after the erasures that followed it.
            last.received.min(last.envelope.header().published).as_unix_ms().saturating_sub(REPEATED_MS)
        });
        Self { read: 0, since: WallTime::from_unix_ms(since), waiting: VecDeque::new() }
    }

    /// The next erasure in the filter's registers.
    pub(crate) fn next(&mut self, store: &dyn StoreView, filter: &Filter) -> Option<StoredErasure> {
        while self.waiting.is_empty() {
            let read = store.erasures_after(self.read, READ_MAX);
            if read.is_empty() {
                self.since = WallTime::default();
                break;
            }
            self.read += read.len();
            // `true` says that the register is private, as that of every erasure is.
            self.waiting.extend(read.into_iter().filter(|stored| {
                stored.received >= self.since
                    && filter.registers.matches(&stored.signed.erasure.name, true, stored.received)
            }));
        }
        self.waiting.pop_front()
    }

    /// Takes back an erasure that a consumer has not handled.
    pub(crate) fn give_back(&mut self, erasure: StoredErasure) {
        self.waiting.push_back(erasure);
    }
}
