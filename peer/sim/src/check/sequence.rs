//! Checks the order in which one subscriber gets transactions, and that those reported to it as missing
//! really are missing.
//!
//! The promise (docs/guides/subscribe.md, "Order"): transactions are delivered in the order of their arrival,
//! and those of one origin in the order of their numbers. A transaction that arrives before its predecessors
//! waits for them, for 10 s. Then the predecessors are reported as missing; if they arrive after all, they
//! are delivered marked as late.
//!
//! The checks use only the deliveries, the disk and the virtual time. An origin is the peer that signed a
//! transaction; it numbers its transactions anew in each incarnation (start). A position is a place in the
//! order of arrival at the subscriber's peer.

use std::collections::BTreeMap;

use sorcha_peer_core::types::{PeerId, TxId};
use sorcha_peer_cursors::delivery::{PREDECESSOR_WAIT, Run, START_WINDOW_BEFORE};

use crate::disk::{LogEntry, Store};
use crate::queue::Micros;

/// Incarnation and sequence: what orders the transactions of one origin.
type Number = (u64, u64);

/// A set of sequence numbers, by origin and incarnation.
#[derive(Debug, Default)]
struct SequenceSet(BTreeMap<(PeerId, u64), Vec<Run>>);

impl SequenceSet {
    fn add(&mut self, origin: PeerId, incarnation: u64, sequences: Run) {
        self.0.entry((origin, incarnation)).or_default().push(sequences);
    }

    /// Whether all of these sequences are in the set.
    fn covers(&self, origin: PeerId, incarnation: u64, (from, to): Run) -> bool {
        let mut runs = self.0.get(&(origin, incarnation)).cloned().unwrap_or_default();
        runs.sort_unstable();
        let next = runs
            .iter()
            .fold(from, |next, run| if run.0 <= next { next.max(run.1.saturating_add(1)) } else { next });
        next > to
    }
}

/// Checks the order of deliveries to one subscriber under one cursor.
#[derive(Debug, Default)]
pub(super) struct OrderChecker {
    /// Sequences reported as missing; kept across restarts of the peer.
    missing: SequenceSet,
    life: Life,
}

/// What the subscriber got since the peer has started.
#[derive(Debug, Default)]
struct Life {
    /// Delivery progress for each origin.
    origins: BTreeMap<PeerId, Progress>,
    /// Reported as missing or as removed, or acknowledged before the start.
    accounted_for: SequenceSet,
    /// Acknowledged before the start, at positions that the subscriber has not reached again.
    acknowledged: BTreeMap<u64, (PeerId, Number)>,
    /// The last position that the subscriber has reached.
    position: u64,
    /// Origin and position of the last event that may release waiting transactions: those of that origin
    /// before that position.
    release: Option<(PeerId, u64)>,
    /// The highest number reported as removed, by origin.
    removed: BTreeMap<PeerId, Number>,
    /// When each entry of the log was committed; `None`: before the start.
    committed_at: Vec<Option<Micros>>,
}

#[derive(Debug)]
struct Progress {
    first: Number,
    highest: Number,
    /// Position of the origin's last delivered transaction.
    position: u64,
}

impl OrderChecker {
    /// A subscription begins after the position `start`. The subscriber had acknowledged these entries.
    pub(super) fn subscribed<'a>(
        &mut self,
        store: &Store,
        start: u64,
        acknowledged: impl Iterator<Item = &'a LogEntry>,
    ) {
        self.life = Life { committed_at: vec![None; store.log.entries().len()], ..Life::default() };
        // A subscription looks no further back.
        let before_window = store.log.held_within((1, start)).nth_back(START_WINDOW_BEFORE as usize);
        for &LogEntry { position, series: origin, number, .. } in acknowledged {
            // Its predecessors were delivered, or reported as missing, before it was.
            self.life.accounted_for.add(origin, number.0, (1, number.1));
            if before_window.is_none_or(|entry| entry.position < position) {
                self.life.acknowledged.insert(position, (origin, number));
            }
        }
        self.life.come_to(start, store);
    }

    /// The store has committed a batch of writes.
    pub(super) fn committed(&mut self, at: Micros, store: &Store) {
        self.life.committed_at.resize(store.log.entries().len(), Some(at));
    }

    /// The transactions at these positions are reported as removed.
    pub(super) fn report_removed(&mut self, (from, to): Run, store: &Store) {
        for LogEntry { series: origin, number, .. } in store.log.within((from, to)) {
            self.life.accounted_for.add(*origin, number.0, (number.1, number.1));
            let highest = self.life.removed.entry(*origin).or_insert(*number);
            *highest = (*highest).max(*number);
            // The first of an incarnation may be removed while it waits for a backlog. It then releases its
            // successors, as in `is_due`.
            if number.1 == 1 && to <= self.life.position {
                self.life.release = Some((*origin, u64::MAX));
            }
        }
    }

    /// It is the turn of an erased transaction, which the subscriber does not get.
    pub(super) fn skip(&mut self, entry: &LogEntry, store: &Store) {
        self.life.is_due(entry.position, entry.series, entry.number, store);
        self.life.advance(entry.position, entry.series, entry.number, store);
    }

    /// Checks the delivery of a transaction. Returns a description of the violation, if any.
    pub(super) fn deliver(&mut self, entry: &LogEntry, late: bool, store: &Store) -> Option<String> {
        let &LogEntry { position, series: origin, number, .. } = entry;
        if !self.life.is_due(position, origin, number, store) {
            let last = self.life.position;
            return Some(format!("was delivered after number {last}, and had waited for none of its origin"));
        }
        if late {
            return self.check_late(position, origin, number, store);
        }
        let wrong = self.life.check_successor(origin, number, store);
        self.life.advance(position, origin, number, store);
        wrong
    }

    /// Checks that a transaction marked as late was reported as missing, or was never waited for.
    fn check_late(&self, position: u64, origin: PeerId, number: Number, store: &Store) -> Option<String> {
        let life = &self.life;
        let (incarnation, sequence) = number;
        let progress = life.origins.get(&origin);
        // A waiting transaction that retention removed before its turn also released the ones waiting behind
        // it.
        let highest = progress.map(|progress| progress.highest).max(life.removed.get(&origin).copied());
        if highest.is_none_or(|highest| number > highest) {
            return Some(format!("is {number:?} of its origin and was delivered as late after {highest:?}"));
        }
        // The predecessors of an acknowledged number were reported as missing, or not waited for, when that
        // number was delivered.
        let was_missed = [&self.missing, &life.accounted_for]
            .iter()
            .any(|set| set.covers(origin, incarnation, (sequence, sequence)));
        // A subscription does not wait for the end of an earlier incarnation, nor for numbers before the
        // first one that it saw.
        let not_waited_for = highest.is_some_and(|highest| incarnation < highest.0)
            || progress.is_none_or(|progress| {
                number < progress.first || progress.position <= store.log.removed_to()
            });
        // Retention had removed it, and its origin has published it again.
        let mut before = store.log.within((1, position - 1)).iter();
        let arrived_earlier = before.any(|arrived| (arrived.series, arrived.number) == (origin, number));
        (!was_missed && !not_waited_for && !arrived_earlier)
            .then(|| format!("is {number:?} of its origin and late, but was never reported as missing"))
    }

    /// Checks a report that these sequences are missing. Returns a description of the violation, if any.
    pub(super) fn report_missing(
        &mut self,
        at: Micros,
        (origin, incarnation): (PeerId, u64),
        (from, to): Run,
        store: &Store,
        is_delivered: impl Fn(&TxId) -> bool,
    ) -> Option<String> {
        for set in [&mut self.missing, &mut self.life.accounted_for] {
            set.add(origin, incarnation, (from, to));
        }
        self.life.release = Some((origin, u64::MAX));
        let gap_message = format!(
            "numbers {from} to {to} of incarnation {incarnation} of {origin} were reported as missing"
        );
        // After retention has removed an origin's last position, its order restarts at the lowest number that
        // is read in the same batch.
        let last = self.life.origins.get(&origin).map_or(0, |progress| progress.position);
        if store.log.removed_to() > 0 && last <= store.log.removed_to() {
            return None;
        }
        let mut has_waited = false;
        let log = store.log.entries().iter().zip(&self.life.committed_at);
        for (arrived, committed_at) in log.filter(|(arrived, _)| arrived.series == origin) {
            let position = arrived.position;
            let (of, sequence) = arrived.number;
            if of == incarnation && (from..=to).contains(&sequence) && arrived.is_held() {
                return Some(format!("{gap_message}, and {sequence} is at position {position}"));
            }
            // For a transaction committed before the start, the wait is measured by the wall clock, which may
            // have jumped since.
            let long_ago =
                committed_at.is_none_or(|time| time + PREDECESSOR_WAIT.as_micros() as Micros <= at);
            has_waited |= long_ago && arrived.number > (incarnation, to) && !is_delivered(&arrived.id());
        }
        (!has_waited)
            .then(|| format!("{gap_message}, and nothing has waited for them for {PREDECESSOR_WAIT:?}"))
    }
}

impl Life {
    /// The subscriber has reached this position: transactions acknowledged up to it count as delivered.
    fn come_to(&mut self, position: u64, store: &Store) {
        let beyond = self.acknowledged.split_off(&(position + 1));
        for (position, (origin, number)) in std::mem::replace(&mut self.acknowledged, beyond) {
            self.advance(position, origin, number, store);
        }
        self.position = self.position.max(position);
    }

    /// Records that a transaction was delivered in its origin's order.
    fn advance(&mut self, position: u64, origin: PeerId, number: Number, store: &Store) {
        match self.origins.get_mut(&origin) {
            // Acknowledged as late.
            Some(progress) if number <= progress.highest => {}
            Some(progress) if progress.position > store.log.removed_to() => {
                progress.highest = number;
                progress.position = progress.position.max(position);
            }
            _ => drop(self.origins.insert(origin, Progress { first: number, highest: number, position })),
        }
    }

    /// Whether the order of arrival allows this delivery now: it arrived after all earlier deliveries, or it
    /// waited for a transaction of its origin that has just arrived or was just reported as missing.
    fn is_due(&mut self, position: u64, origin: PeerId, number: Number, store: &Store) -> bool {
        let released_by = if position > self.position {
            position
        } else if number.1 == 1
            && self.origins.get(&origin).is_some_and(|progress| progress.highest.0 < number.0)
        {
            // It has waited for the backlog of the previous incarnation, which has no known end.
            self.release = Some((origin, u64::MAX));
            return true;
        } else if position <= store.log.removed_to()
            || self.release.is_some_and(|(of, before)| of == origin && position < before)
        {
            return true;
        } else {
            let mut acknowledged = self.acknowledged.iter();
            let Some((predecessor, _)) =
                acknowledged.find(|(_, (of, lower))| *of == origin && *lower < number)
            else {
                return false;
            };
            *predecessor
        };
        self.come_to(released_by, store);
        self.release = Some((origin, released_by));
        true
    }

    /// Checks that no number is skipped between the origin's last delivery and this one.
    fn check_successor(&self, origin: PeerId, number: Number, store: &Store) -> Option<String> {
        let (incarnation, sequence) = number;
        let progress = self.origins.get(&origin);
        let after = progress.map(|progress| progress.highest);
        if after.is_some_and(|highest| number <= highest) {
            return Some(format!(
                "is {number:?} of its origin and was delivered after {after:?}, not as late"
            ));
        }
        // Any number may come first if the origin is new, or if retention has removed its last position.
        let last = progress.filter(|progress| progress.position > store.log.removed_to())?.highest;
        let next = if incarnation == last.0 { last.1.saturating_add(1) } else { 1 };
        let is_complete =
            next >= sequence || self.accounted_for.covers(origin, incarnation, (next, sequence - 1));
        (!is_complete).then(|| {
            format!(
                "is {number:?} of its origin and was delivered after {after:?}, with no gap reported for \
                 the numbers between"
            )
        })
    }
}
