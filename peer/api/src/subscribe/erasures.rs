//! Selects the erasures that a subscription is sent.
//!
//! Erasures have no position, and are not acknowledged. A subscription starts with those that arrived since shortly before the last
//! transaction that its subscriber has acknowledged, so it repeats some and skips none.

use std::collections::VecDeque;

use sorcha_peer_core::types::WallTime;
use sorcha_peer_store::{Store, StoredErasure};
use sorcha_proto::v1;

use crate::error::ApiError;
use crate::registers::erasures::describe;
use crate::store_reads::read_store;
use crate::transactions::register_filter::RegisterFilter;

/// Erasures that arrived so long before the start are repeated. It covers a cursor that moves from a peer which got the erasure later, and
/// a consumer that was still at work when others had gone on.
const REPEATED_MS: u64 = 3_600_000;
/// Erasures that are read at a time.
const READ_MAX: usize = 64;
/// Erasures in one batch, each with up to 64 KiB of ids.
const BATCH_MAX: usize = 32;

/// The place of one subscription among the store's erasures.
#[derive(Debug)]
pub(super) struct ErasureFeed {
    /// Erasures that were looked at.
    read: usize,
    /// Erasures that arrived before this are left out, until the feed has reached the last one.
    since: WallTime,
}

impl ErasureFeed {
    /// For a subscription that starts after this position.
    pub(super) async fn start(store: &Store, position: u64) -> Result<Self, ApiError> {
        let last = read_store(store, move |store| store.transactions_around(position, 1, 0)).await?.pop();
        let since = last.map_or(0, |last| {
            // A restored transaction may have arrived long after the erasures that followed it.
            last.received.min(last.envelope.header().published).as_unix_ms().saturating_sub(REPEATED_MS)
        });
        Ok(Self { read: 0, since: WallTime::from_unix_ms(since) })
    }

    /// The next erasures in these registers; `None` once the feed has reached the last one.
    pub(super) fn next(&mut self, store: &Store, registers: &RegisterFilter) -> Option<Vec<v1::ErasureInfo>> {
        let read = store.erasures_after(self.read, READ_MAX);
        if read.is_empty() {
            self.since = WallTime::default();
            return None;
        }
        self.read += read.len();
        let is_sent = |it: &&StoredErasure| {
            it.received >= self.since && registers.matches(&it.signed.erasure.name, true, it.received)
        };
        Some(read.iter().filter(is_sent).map(|it| describe(&it.signed)).collect())
    }
}

/// The erasures of a shared cursor. They wait for a consumer that asks for them, because others would not understand them.
#[derive(Debug)]
pub(super) struct WaitingErasures {
    feed: ErasureFeed,
    waiting: VecDeque<v1::ErasureInfo>,
}

impl WaitingErasures {
    pub(super) fn new(feed: ErasureFeed) -> Self {
        Self { feed, waiting: VecDeque::new() }
    }

    /// The next erasures, at most `max`.
    pub(super) fn take(
        &mut self,
        store: &Store,
        registers: &RegisterFilter,
        max: usize,
    ) -> Vec<v1::ErasureInfo> {
        while self.waiting.is_empty()
            && let Some(read) = self.feed.next(store, registers)
        {
            self.waiting.extend(read);
        }
        self.waiting.drain(..self.waiting.len().min(max).min(BATCH_MAX)).collect()
    }

    /// Takes back one that a consumer has not handled.
    pub(super) fn give_back(&mut self, erasure: v1::ErasureInfo) {
        self.waiting.push_back(erasure);
    }
}
