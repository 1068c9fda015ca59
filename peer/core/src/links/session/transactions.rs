//! Per-link state for spreading transactions: the encodings that the remote peer sends and accepts, the store
//! lookups that are pending for it, and the transactions that this peer has refused.

use std::collections::VecDeque;

use crate::types::bounds::IDS_PER_FRAME_MAX;
use crate::types::{Time, TxId};

/// Refused transactions remembered on one link. Guess: an honest mistake affects every transaction, and each
/// is resent within seconds.
const REFUSED_MAX: usize = 64;

#[derive(Debug, Default)]
pub(crate) struct LinkTransactions {
    /// The remote peer's last announcement had no sequence number, which means that it went to only a few
    /// peers. Neighbours may then lack a transaction that this peer fetches from the remote peer, so this
    /// peer announces it to them.
    pub(crate) announces_sparsely: bool,
    /// From when envelopes sent here may carry a certificate reference (see `Referring`). `None`: references
    /// are not supported, or no hello has arrived.
    pub(in crate::links) refers_from: Option<Time>,
    /// `Some` while a store lookup for the remote peer is pending, with the ids that the remote peer has
    /// asked about since it began. One lookup runs at a time.
    queued_ids: Option<Vec<TxId>>,
    /// This peer's own transaction that was last pushed on this link, with or without its body.
    pub(crate) last_pushed_own: Option<TxId>,
    /// The latest transactions from the remote peer that this peer refused, so that each counts against it
    /// only once.
    refused: VecDeque<TxId>,
}

impl LinkTransactions {
    /// Whether an envelope sent on this link now may carry a certificate reference.
    pub(crate) fn reads_references(&self, now: Time) -> bool {
        self.refers_from.is_some_and(|from| from <= now)
    }

    /// Sends full certificates until `from`, because the remote peer could not resolve a reference. With
    /// `None`, references are never used again on this link.
    pub(crate) fn refer_later(&mut self, from: Option<Time>) {
        self.refers_from = self.refers_from.and(from);
    }

    /// The remote peer asks which of these ids are stored. Returns the ids to look up now, or queues them if
    /// a lookup is pending.
    pub(crate) fn begin_lookup(&mut self, ids: Vec<TxId>) -> Option<Vec<TxId>> {
        let Some(queued_ids) = &mut self.queued_ids else {
            self.queued_ids = Some(Vec::new());
            return Some(ids);
        };
        let room = IDS_PER_FRAME_MAX - queued_ids.len();
        queued_ids.extend(ids.into_iter().take(room));
        None
    }

    /// Ends the pending lookup. Returns the ids that were queued meanwhile.
    pub(crate) fn end_lookup(&mut self) -> Vec<TxId> {
        self.queued_ids.take().unwrap_or_default()
    }

    /// Records a refused transaction. Returns whether it counts against the remote peer, which it does only
    /// once: an unacknowledged transaction is resent, and an honest mistake must not lead to a ban that way.
    pub(crate) fn refuse(&mut self, id: TxId) -> bool {
        if self.refused.contains(&id) {
            return false;
        }
        if self.refused.len() >= REFUSED_MAX {
            self.refused.pop_front();
        }
        self.refused.push_back(id);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_refused_transaction_counts_once_however_often_it_is_sent() {
        let mut transactions = LinkTransactions::default();
        let id = |number: u64| TxId::of_header(&number.to_le_bytes());
        assert_eq!((0..100).filter(|_| transactions.refuse(id(1))).count(), 1);
        assert!((2..1000).all(|number| transactions.refuse(id(number))));
        assert_eq!(transactions.refused.len(), REFUSED_MAX);
    }
}
