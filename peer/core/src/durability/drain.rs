//! The state of a drain: the *unproven* transactions, which no staying peer is known to hold. A peer *stays*
//! unless the drain lists it as leaving too. `hand_over.rs` runs the drain, and this file only records its
//! progress. The caller reports only the copies at destinations.
//!
//! The first complete reconciliation round with a staying peer after the drain began shows which ids that
//! peer lacks; these are then queried by id. A transaction that arrives later came from a peer that holds it.

use std::collections::BTreeSet;

use super::private_drain::PrivateDrain;
use crate::data::register::RegisterId;
use crate::types::bounds::IDS_PER_FRAME_MAX;
use crate::types::{PeerId, Time, TxId};

/// Most peers that can be listed as leaving too. Further ones are ignored, and so may count as holders.
pub(crate) const LEAVING_MAX: usize = 10_000;

/// A drain, in progress or finished.
#[derive(Debug, Default)]
pub(crate) struct Drain {
    /// Other peers that leave too, and so do not count as holders.
    pub(super) leaving: BTreeSet<PeerId>,
    /// Whether other peers are told to forget this peer when the drain is done.
    pub(crate) leave: bool,
    /// `Event::Drained` was emitted.
    pub(crate) is_reported: bool,
    /// When the drain began. It begins only once this peer's record announces it, and all submissions that
    /// were accepted earlier are stored. Only rounds that began later count.
    pub(super) began: Option<Time>,
    /// When the last reconciliation round for the drain was opened.
    pub(crate) opened: Option<Time>,
    /// Ids of open registers that no staying peer is known to hold; `None` until a round has completed.
    unproven: Option<BTreeSet<TxId>>,
    /// The progress for private registers; `None` until the drain has begun.
    pub(super) private: Option<PrivateDrain>,
}

impl Drain {
    /// Starts or updates the drain. Its progress is kept, unless a peer that counted as staying is now listed
    /// as leaving.
    pub(crate) fn update(&mut self, leaving: impl IntoIterator<Item = PeerId>, leave: bool) {
        let leaving: BTreeSet<PeerId> = leaving.into_iter().take(LEAVING_MAX).collect();
        if !leaving.is_subset(&self.leaving) {
            self.unproven = None;
            self.private = None;
            self.opened = None;
            self.is_reported = false;
        }
        self.leaving = leaving;
        self.leave |= leave;
    }

    /// Records that no accepted submission is in progress any more.
    pub(crate) fn begin(&mut self, now: Time) {
        self.began.get_or_insert(now);
    }

    /// Whether `peer` stays, and so counts as a holder.
    pub(crate) fn is_staying(&self, peer: &PeerId) -> bool {
        !self.leaving.contains(peer)
    }

    /// Records that `peer` holds everything that was stored here when a round began, except
    /// `missing_remotely`.
    pub(crate) fn covered(&mut self, peer: &PeerId, began: Time, missing_remotely: &[TxId]) {
        if !self.is_staying(peer) || self.began.is_none_or(|since| began < since) {
            return;
        }
        let missing_remotely: BTreeSet<TxId> = missing_remotely.iter().copied().collect();
        match &mut self.unproven {
            None => self.unproven = Some(missing_remotely),
            Some(unproven) => unproven.retain(|id| missing_remotely.contains(id)),
        }
    }

    /// As [`Drain::covered`], for these private registers.
    pub(crate) fn covered_private(
        &mut self,
        peer: &PeerId,
        began: Time,
        registers: &[RegisterId],
        missing_remotely: &[TxId],
    ) {
        let is_proof = self.is_staying(peer) && self.began.is_some_and(|since| began >= since);
        if let Some(private) = self.private.as_mut().filter(|_| is_proof) {
            private.covered(peer, registers, missing_remotely);
        }
    }

    /// Records that `peer` holds this transaction.
    pub(crate) fn confirmed(&mut self, peer: &PeerId, id: &TxId) {
        if self.is_staying(peer) {
            self.discarded(id);
        }
    }

    /// Stops waiting for this transaction, because a staying peer holds it or it was discarded.
    pub(crate) fn discarded(&mut self, id: &TxId) {
        if let Some(unproven) = &mut self.unproven {
            unproven.remove(id);
        }
        if let Some(private) = &mut self.private {
            private.remove(id);
        }
    }

    /// Whether staying peers hold all transactions, of open and of private registers.
    pub(crate) fn is_done(&self) -> bool {
        self.is_done_with_open() && self.private.as_ref().is_some_and(|private| private.registers.is_empty())
    }

    /// All transactions of open registers are held by a staying peer.
    pub(crate) fn is_done_with_open(&self) -> bool {
        self.unproven.as_ref().is_some_and(BTreeSet::is_empty)
    }

    /// Marks the open registers as handed over. Called if this peer is configured to hold no open register.
    pub(crate) fn skip_open(&mut self) {
        self.unproven = Some(BTreeSet::new());
    }

    /// How many transactions no staying peer is known to hold; `None` until a round has completed.
    pub(crate) fn remaining(&self) -> Option<u64> {
        let private = self.private.as_ref().map_or(0, PrivateDrain::remaining);
        self.unproven.as_ref().map(|unproven| unproven.len() as u64 + private)
    }

    /// The ids of open registers to ask a staying peer about, as many as fit in one frame.
    pub(crate) fn questions(&self) -> Vec<TxId> {
        self.unproven.iter().flatten().take(IDS_PER_FRAME_MAX).copied().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> Time {
        Time::from_micros(ms * 1000)
    }

    #[test]
    fn only_staying_peers_and_rounds_of_its_own_time_count() {
        let stays = PeerId::of_uri("stays");
        let leaves = PeerId::of_uri("leaves");
        let ids = [1, 2].map(|byte| TxId::from_bytes([byte; 32]));
        let mut drain = Drain::default();
        drain.update([leaves], false);
        drain.covered(&stays, at(9), &[]);
        assert_eq!(drain.remaining(), None, "it has not begun");
        drain.begin(at(10));
        drain.private = Some(PrivateDrain::default());
        drain.covered(&stays, at(9), &[]);
        drain.covered(&leaves, at(11), &[]);
        assert_eq!(drain.remaining(), None);
        drain.covered(&stays, at(11), &ids);
        assert_eq!((drain.remaining(), drain.questions()), (Some(2), ids.to_vec()));
        drain.confirmed(&leaves, &ids[0]);
        drain.confirmed(&stays, &ids[0]);
        assert_eq!(drain.remaining(), Some(1));
        let later = TxId::from_bytes([3; 32]);
        drain.covered(&stays, at(12), &[later]);
        assert!(drain.is_done(), "what came in later came from a peer that holds it");

        drain.update([leaves], true);
        assert!(drain.is_done() && drain.leave);
        drain.update([leaves, stays], false);
        assert!(!drain.is_done(), "who was counted on leaves too");
    }
}
