//! Selects the erasures that a subscription is sent.
//!
//! Erasures have no position, and a cursor does not store which of them are acknowledged. A subscription starts with those that arrived
//! since shortly before the last transaction that its subscriber has acknowledged, so it repeats some and skips none.

use std::collections::VecDeque;

use sorcha_peer_core::delivery::{StoredErasure, StoredTransaction};
use sorcha_peer_core::types::WallTime;

use crate::filter::Filter;
use crate::storage::StoreView;

/// Erasures that arrived so long before the start are repeated. It covers a cursor that moves from a peer which got the erasure later, and
/// a consumer that was still at work when others had gone on.
const REPEATED_MS: u64 = 3_600_000;
/// Erasures that are read at a time.
const READ_MAX: usize = 64;

/// The place of one subscription among the store's erasures.
#[derive(Debug)]
pub(crate) struct ErasureFeed {
    /// Erasures that were looked at.
    read: usize,
    /// Erasures that arrived before this are left out, until the feed has reached the last one.
    since: WallTime,
    waiting: VecDeque<StoredErasure>,
}

impl ErasureFeed {
    /// For a subscription that starts after this transaction.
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
            self.waiting.extend(read.into_iter().filter(|it| {
                it.received >= self.since
                    && filter.registers.matches(&it.signed.erasure.name, true, it.received)
            }));
        }
        self.waiting.pop_front()
    }

    /// Takes back an erasure that a consumer has not handled.
    pub(crate) fn give_back(&mut self, erasure: StoredErasure) {
        self.waiting.push_back(erasure);
    }
}
