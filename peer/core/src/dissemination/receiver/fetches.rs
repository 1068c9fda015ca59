//! Schedules the fetches of missing transactions: those that another peer (an announcer) has announced but
//! whose push has not arrived, and those whose certificate is unknown. `Fetcher` sends the requests that
//! `Fetches::due` returns (docs/internals/dissemination.md).
//!
//! The caller says when a fetch begins. The fetch of an announced transaction first waits for the push. The
//! fetch for an unknown certificate begins at once, and the peer that sent the push counts as an announcer.
//!
//! A fetch asks the nearest announcer, then two at a time. Asking every announcer once is a *round*; after
//! `ROUNDS_MAX` rounds the transaction is left to reconciliation.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::types::bounds::SHORT_IDS_PER_FRAME_MAX;
use crate::types::{LinkId, Time};
use crate::view::Size;

/// Limits for fetches of announced ids.
pub(crate) const ANNOUNCED_BOUNDS: Bounds = Bounds {
    name: "announced ids that are missing",
    missing_max: 8192,
    per_frame_max: SHORT_IDS_PER_FRAME_MAX,
};
/// Most announcers that are remembered for one id.
const ANNOUNCERS_MAX: usize = 8;
/// Announcers asked at a time, after the first one.
const PARALLEL_FETCHES: usize = 2;
/// How many times each announcer is asked, since a request or its answer may be lost. Guess.
const ROUNDS_MAX: u8 = 3;

/// The state of the fetch of one transaction.
#[derive(Debug)]
struct Missing {
    /// When the next announcers are asked.
    due: Time,
    /// When the next round starts, if no announcer is left to ask in this one.
    next_round: Time,
    announcers: Vec<LinkId>,
    /// How many of `announcers`, from the front, were asked in this round.
    asked: usize,
    /// Completed rounds of asking all announcers.
    rounds: u8,
}

/// Missing transactions, by short id or by id.
#[derive(Debug)]
pub(crate) struct Fetches<K> {
    missing: BTreeMap<K, Missing>,
    bounds: Bounds,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct Bounds {
    pub(crate) name: &'static str,
    /// Missing transactions tracked at once; further ones are left to reconciliation.
    pub(crate) missing_max: usize,
    /// Transactions requested in one frame.
    pub(crate) per_frame_max: usize,
}

#[derive(Debug)]
pub(crate) struct DueFetches<K> {
    /// Missing transactions, in order, by the link to request them on.
    pub(crate) requests: BTreeMap<LinkId, Vec<K>>,
    /// Announcers that were asked for an abandoned transaction and did not send it.
    pub(crate) unanswered: Vec<LinkId>,
    pub(crate) abandoned: Vec<K>,
    /// When to call `Fetches::due` again.
    pub(crate) next: Option<Time>,
}

impl<K: Ord + Copy> Fetches<K> {
    pub(crate) fn new(bounds: Bounds) -> Self {
        Self { missing: BTreeMap::new(), bounds }
    }

    pub(crate) fn size(&self) -> Size {
        Size { name: self.bounds.name, len: self.missing.len(), max: self.bounds.missing_max }
    }

    /// Records that the link `by` announced an unknown transaction. `due` applies only to the first
    /// announcement. Returns when the fetch is due; `None` if too many transactions are missing.
    pub(crate) fn announced(&mut self, key: K, by: LinkId, due: Time) -> Option<Time> {
        if let Some(missing) = self.missing.get_mut(&key) {
            if missing.announcers.len() < ANNOUNCERS_MAX && !missing.announcers.contains(&by) {
                missing.announcers.push(by);
            }
            return Some(missing.due);
        }
        if self.missing.len() >= self.bounds.missing_max {
            return None;
        }
        self.missing.insert(key, Missing { due, next_round: due, announcers: vec![by], asked: 0, rounds: 0 });
        Some(due)
    }

    /// Cancels the fetch of a transaction that has arrived. Returns the links that announced it.
    pub(crate) fn arrived(&mut self, key: &K) -> Vec<LinkId> {
        self.missing.remove(key).map_or_default(|missing| missing.announcers)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.missing.is_empty()
    }

    /// Returns the requests to send now, and abandons the fetches that have no announcer left to ask. `wait`
    /// gives a link's timeout; `None` if the link is closed.
    pub(crate) fn due(&mut self, now: Time, wait: impl Fn(LinkId) -> Option<Duration>) -> DueFetches<K> {
        let mut due_fetches = DueFetches {
            requests: BTreeMap::<LinkId, Vec<K>>::new(),
            unanswered: Vec::new(),
            abandoned: Vec::new(),
            next: None,
        };
        let per_frame_max = self.bounds.per_frame_max;
        self.missing.retain(|key, missing| {
            let is_open = |link: &LinkId| wait(*link).is_some();
            let is_round_over =
                missing.due <= now && !missing.announcers[missing.asked..].iter().any(is_open);
            let due = if is_round_over { missing.next_round } else { missing.due };
            if due > now {
                due_fetches.next = Some(due_fetches.next.map_or(due, |next: Time| next.min(due)));
                return true;
            }
            if is_round_over && missing.rounds + 1 < ROUNDS_MAX {
                missing.asked = 0;
                missing.rounds += 1;
            }
            let (asked, unasked) = missing.announcers.split_at_mut(missing.asked);
            // The nearest announcer has the shortest timeout. Closed links come last.
            unasked.sort_by_key(|link| (wait(*link).unwrap_or(Duration::MAX), *link));
            let is_first = asked.is_empty() && missing.rounds == 0;
            let count = if is_first { 1 } else { PARALLEL_FETCHES };
            let mut longest_wait = None;
            for link in unasked.iter().take(count) {
                missing.asked += 1;
                let Some(wait) = wait(*link) else { continue };
                let list = due_fetches.requests.entry(*link).or_default();
                if list.len() < per_frame_max {
                    list.push(*key);
                }
                longest_wait = longest_wait.max(Some(wait));
            }
            // No announcer could be asked: the rounds are used up, or all links are closed.
            let Some(longest_wait) = longest_wait else {
                due_fetches.unanswered.extend(asked.iter().copied());
                due_fetches.abandoned.push(*key);
                return false;
            };
            // Exponential backoff: the announcer may be overloaded.
            let longest_wait = longest_wait * 2_u32.pow(missing.rounds.into());
            missing.due = now + longest_wait;
            missing.next_round = now + longest_wait * 2;
            due_fetches.next = Some(due_fetches.next.map_or(missing.due, |next: Time| next.min(missing.due)));
            true
        });
        due_fetches
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dissemination::salts::ShortId;

    const SHORT: ShortId = (7, [1; 8]);
    const BOUNDS: Bounds = Bounds { name: "test", missing_max: 100, per_frame_max: 10 };

    fn at(ms: u64) -> Time {
        Time::from_micros(ms * 1000)
    }

    fn wait(link: LinkId) -> Option<Duration> {
        (link.0 < 100).then(|| Duration::from_millis(10 * link.0))
    }

    fn asked(due_fetches: &DueFetches<ShortId>) -> Vec<u64> {
        due_fetches.requests.keys().map(|link| link.0).collect()
    }

    #[test]
    fn the_nearest_is_asked_first_then_two_at_a_time_and_all_again() {
        let mut fetches = Fetches::new(BOUNDS);
        for link in [5, 3, 4, 6, 100] {
            fetches.announced(SHORT, LinkId(link), at(50));
        }
        assert!(fetches.due(at(49), wait).requests.is_empty());
        let first = fetches.due(at(50), wait);
        assert_eq!((asked(&first), first.next), (vec![3], Some(at(80))));
        assert_eq!(asked(&fetches.due(at(80), wait)), [4, 5]);
        assert_eq!(asked(&fetches.due(at(130), wait)), [6]);
        let none = fetches.due(at(190), wait);
        assert_eq!((asked(&none), none.next), (vec![], Some(at(250))));
        let again = fetches.due(at(250), wait);
        assert_eq!((asked(&again), again.next), (vec![3, 4], Some(at(250 + 2 * 40))));
        assert_eq!(asked(&fetches.due(at(1000), wait)), [5, 6]);
        let again = fetches.due(at(2000), wait);
        assert_eq!((asked(&again), again.next), (vec![3, 4], Some(at(2000 + 4 * 40))));
        assert_eq!(asked(&fetches.due(at(3000), wait)), [5, 6]);
        let last = fetches.due(at(4000), wait);
        assert_eq!((last.unanswered.len(), last.abandoned), (4, vec![SHORT]), "one link is gone");
        assert!(fetches.is_empty());
    }

    #[test]
    fn a_transaction_that_arrived_is_not_fetched() {
        let mut fetches = Fetches::new(BOUNDS);
        fetches.announced(SHORT, LinkId(1), at(50));
        assert_eq!(fetches.arrived(&SHORT), [LinkId(1)]);
        assert!(fetches.due(at(99), wait).requests.is_empty());
    }

    #[test]
    fn missing_ids_are_bounded() {
        let mut fetches = Fetches::new(BOUNDS);
        for number in 0..BOUNDS.missing_max as u64 + 9 {
            fetches.announced((number, [0; 8]), LinkId(1), at(1));
        }
        assert_eq!(fetches.missing.len(), BOUNDS.missing_max);
        let due_fetches = fetches.due(at(1), wait);
        assert_eq!(due_fetches.requests[&LinkId(1)].len(), BOUNDS.per_frame_max);
    }
}
