//! Estimates how often pushes are lost, from how received transactions arrived
//! (docs/internals/dissemination.md).
//!
//! A peer that misses a push learns the id from another peer's announcement, and fetches the transaction: a
//! *repair*.
//!
//! The estimate sets how many heads are used, how often announcements are repeated, and how soon a missing
//! transaction is fetched. A peer that has seen no loss for a while is *calm*, and announces to fewer peers.
//!
//! The estimate is for one path from an origin through one head. It counts only transactions whose push never
//! arrived: counting all fetched ones would mistake lateness for loss, and drift.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use crate::types::{Time, TxId};
use crate::view::Size;

/// Weight of one transaction in the estimate (docs/internals/dissemination.md).
const GAIN: f64 = 0.05;
/// Share of peers that may miss all pushes of a transaction.
///
/// The value is a compromise for a network that drops 20 % of frames. A share of 0.1 with a whole number of
/// heads needs three heads, which costs 2.4 copies for each peer, above the target of 2.2. With two heads,
/// the slowest tenth of the peers waits for announcements. Two heads in some rows and three in the others
/// meet both targets (simulated, 1,000 peers at 60 ms: 0.16 gives 2.21 copies and 0.18 gives 2.13; the median
/// time to reach 90 % of the peers is 184 and 197 ms, and p95 is 267 ms with both).
const MISSED_MAX: f64 = 0.18;
/// Extra heads per unit of loss, even if fewer would satisfy `MISSED_MAX`: at 10 % loss, the slowest tenth of
/// the peers should not all wait for announcements (docs/internals/dissemination.md).
const HEADS_FOR_MISSED: f64 = 2.3;
/// From this estimate on, announcements are repeated more and fetches start sooner
/// (docs/internals/dissemination.md).
const LOSSY_MIN: f64 = 0.1;
/// Most heads per row (docs/internals/dissemination.md): a third still helps, a fourth costs more than
/// announcements do.
const HEADS_MAX: f64 = 3.0;
/// If a transaction came by repair, its push counts as lost unless it arrives within this time. Guess: ten
/// times what two hops take on a WAN.
const PUSH_MISSED_AFTER: Duration = Duration::from_secs(3);
/// Most transactions that wait to be classified as pushed or missed; further ones are not counted. Enough for
/// 3 s at 1,000 transactions/s.
const UNCLASSIFIED_MAX: usize = 4096;
/// Transactions that must arrive by a push, one after the other, before the peer is calm. If one push in ten
/// is lost, that happens by chance one time in thirty.
const CALM_AFTER_PUSHES: u32 = 32;
/// How long the peer is not calm after a repair or a change of its links. Guess: a newcomer has made its
/// links by then.
const CALM_AFTER: Duration = Duration::from_secs(10);

/// The estimated loss rate, and the transactions that are not counted in it yet.
#[derive(Debug, Default)]
pub(crate) struct LossEstimate {
    /// The probability, from 0 to 1, that the push through one head does not reach this peer.
    estimate: f64,
    /// The transactions in `order` whose push has not arrived.
    unpushed: BTreeSet<TxId>,
    /// The transactions that are not counted yet, oldest first, each with the time at which it is classified.
    order: VecDeque<(Time, TxId)>,
    /// Transactions that have arrived by a push since the last repair. Unlike the estimate, this treats a
    /// late push as missed, because announcements help against both lateness and loss.
    streak: u32,
    /// The peer is not calm before this time.
    calm_from: Time,
}

impl LossEstimate {
    pub(crate) fn sizes(&self) -> [Size; 2] {
        [
            Size { name: "transactions to be judged", len: self.order.len(), max: UNCLASSIFIED_MAX },
            Size {
                name: "transactions judged by their pushes",
                len: self.unpushed.len(),
                max: UNCLASSIFIED_MAX,
            },
        ]
    }

    /// Records a received transaction. `pushed`: it arrived by a push, not by repair.
    pub(crate) fn received(&mut self, id: TxId, pushed: bool, now: Time) {
        self.classify_due(now);
        if pushed {
            self.streak = self.streak.saturating_add(1);
        } else {
            self.streak = 0;
            self.disturb(now);
        }
        if self.order.len() < UNCLASSIFIED_MAX && (pushed || self.unpushed.insert(id)) {
            self.order.push_back((now + PUSH_MISSED_AFTER, id));
        }
    }

    /// Records a push of a transaction that was already received.
    pub(crate) fn pushed(&mut self, id: &TxId) {
        self.unpushed.remove(id);
    }

    /// Records a sign that pushes may be missed soon: a link has begun, ended or fallen silent.
    pub(crate) fn disturb(&mut self, now: Time) {
        self.calm_from = now + CALM_AFTER;
    }

    /// Whether all recent pushes have arrived in time and the links are steady.
    pub(crate) fn is_calm(&self, now: Time) -> bool {
        self.streak >= CALM_AFTER_PUSHES && now >= self.calm_from && !self.is_lossy()
    }

    /// Updates the estimate with each transaction that was received at least `PUSH_MISSED_AFTER` ago.
    fn classify_due(&mut self, now: Time) {
        while let Some((due, id)) = self.order.front().copied()
            && due <= now
        {
            self.order.pop_front();
            let missed = f64::from(u8::from(self.unpushed.remove(&id)));
            // `expected` is the chance of missing the pushes of all heads if the estimate is right. The
            // number of heads is a mean: with 1.3, the share `above` (0.3) of the rows has two, and the rest
            // has one.
            let heads = self.heads().floor();
            let above = self.heads().fract();
            let expected =
                (1.0 - above) * self.estimate.powf(heads) + above * self.estimate.powf(heads + 1.0);
            self.estimate = (self.estimate + GAIN * (missed - expected)).clamp(0.0, 1.0);
        }
    }

    /// Heads per row that an origin pushes to, on average over rows: enough that few peers miss all pushes.
    pub(crate) fn heads(&self) -> f64 {
        // Solves `estimate ^ heads = MISSED_MAX` for the number of heads.
        let enough = MISSED_MAX.ln() / self.estimate.clamp(0.001, 0.99).ln();
        enough.max(1.0 + HEADS_FOR_MISSED * self.estimate).min(HEADS_MAX)
    }

    /// Whether at least one path in ten loses its push.
    pub(crate) fn is_lossy(&self) -> bool {
        self.estimate >= LOSSY_MIN
    }

    /// Loss on a scale from 0 (none) to 1 (half of `LOSSY_MIN` or more). It shortens the wait before a fetch,
    /// which pays off at a lower loss than repeating announcements does.
    pub(crate) fn lossiness(&self) -> f64 {
        (self.estimate / (LOSSY_MIN / 2.0)).min(1.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(number: u64) -> TxId {
        TxId::of_header(&number.to_le_bytes())
    }

    /// Feeds `count` transactions, each over one path per head, where a path loses the share `lost`.
    fn after(count: u64, lost: f64) -> LossEstimate {
        let mut misses = LossEstimate::default();
        let mut debt = 0.0;
        for number in 0..count {
            let heads = misses.heads().floor();
            let above = misses.heads().fract();
            debt += (1.0 - above) * lost.powf(heads) + above * lost.powf(heads + 1.0);
            let missed = debt >= 1.0;
            debt -= f64::from(u8::from(missed));
            misses.received(id(number), !missed, Time::from_micros(number * 1_000_000));
        }
        misses
    }

    #[test]
    fn the_number_of_heads_follows_the_loss_rate() {
        for (lost, heads) in [(0.0, 1.0), (0.05, 1.0), (0.2, 1.5), (0.36, 1.92), (0.55, 2.87), (0.9, 3.0)] {
            let misses = after(2000, lost);
            let found = misses.heads();
            assert!((found - heads).abs() < 0.2, "{lost}: {found}, estimated {}", misses.estimate);
            assert_eq!(misses.is_lossy(), lost >= 0.1, "{lost}: estimated {}", misses.estimate);
        }
    }

    #[test]
    fn a_late_push_is_no_miss() {
        let mut misses = LossEstimate::default();
        for number in 0..100 {
            misses.received(id(number), false, Time::ZERO);
            misses.pushed(&id(number));
        }
        misses.classify_due(Time::ZERO + PUSH_MISSED_AFTER);
        assert_eq!((misses.estimate, misses.order.len()), (0.0, 0));
    }

    #[test]
    fn a_peer_is_calm_while_every_push_arrives_and_its_links_are_steady() {
        let at = |seconds: u64| Time::ZERO + Duration::from_secs(seconds);
        assert!(!after(31, 0.0).is_calm(at(40)));
        let mut misses = after(32, 0.0);
        assert!(misses.is_calm(at(40)));

        misses.disturb(at(40));
        assert_eq!([49, 50].map(|seconds| misses.is_calm(at(seconds))), [false, true]);

        misses.received(id(100), false, at(50));
        for number in 0..32 {
            assert!(!misses.is_calm(at(99)), "{number} pushes after a miss");
            misses.received(id(200 + number), true, at(51));
        }
        assert_eq!([59, 60].map(|seconds| misses.is_calm(at(seconds))), [false, true]);
    }

    #[test]
    fn unclassified_transactions_are_bounded() {
        let mut misses = LossEstimate::default();
        for number in 0..2 * UNCLASSIFIED_MAX as u64 {
            misses.received(id(number), false, Time::ZERO);
        }
        assert_eq!((misses.unpushed.len(), misses.order.len()), (UNCLASSIFIED_MAX, UNCLASSIFIED_MAX));
    }
}
