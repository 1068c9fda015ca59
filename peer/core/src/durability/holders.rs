//! Counts the holders of a transaction, other than this peer. Tracks recently accepted transactions, and
//! those for which an API caller waits until there are enough holders. `Durability` sends the queries that
//! `due` returns, and answers the callers.
//!
//! A peer counts once it has acknowledged a push that had the whole body, has reported that it holds the
//! transaction, or was found to hold it by a complete reconciliation round. A *wait* is the request of one
//! caller, and is identified by its *token*.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use super::overload::{Overload, SubmissionQueue, WAITS_MAX};
use crate::collections::sequential_map::SequentialMap;
use crate::data::register::{RegisterId, StoredAs};
use crate::failure_domain::{FailureDomain, FailureDomains};
use crate::types::bounds::HOLDERS_MAX;
use crate::types::{PeerId, Time, TxId};

/// Transactions whose holders are remembered, about 2 MB with `HOLDERS_MAX` each. The oldest that no caller
/// waits for is evicted.
const TRANSACTIONS_MAX: usize = 4096;
/// Entries checked per eviction. If callers wait for all of them, none is evicted and the map grows by one.
const EVICTION_SCAN_MAX: usize = 32;
/// Delay before peers are first queried while other callers wait too, so that their transactions share one
/// frame. Guess: less than one disk write.
const ASK_AFTER: Duration = Duration::from_millis(2);
/// Initial backoff between queries about one transaction; it doubles up to `ASK_AGAIN_MAX`. A peer that is
/// writing the transaction answers again when it is durable, but one that lacks it does not. Guess: one disk
/// write.
const ASK_AGAIN_MIN: Duration = Duration::from_millis(10);
/// Replaces `ASK_AGAIN_MIN` while several callers wait. Other peers then commit in groups, and earlier
/// queries would only add to their load. Guess: two such groups.
const ASK_AGAIN_BUSY_MIN: Duration = Duration::from_millis(100);
/// Upper bound of the backoff between queries. Guess: a WAN round trip and a read of a store.
const ASK_AGAIN_MAX: Duration = Duration::from_millis(500);
/// Longest wait of a caller; to wait longer, the caller must ask again.
const WAIT_MAX: Duration = Duration::from_secs(3600);

/// The holders that a caller waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum WantedHolders {
    /// This many other peers, at most `HOLDERS_MAX`.
    Count(u32),
    /// One peer outside this peer's failure domain.
    Outside(FailureDomain),
}

/// Another peer that holds a transaction.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Holder {
    pub(crate) peer: PeerId,
    /// The kinds of failure domain, such as the site, in which the holder differs from this peer.
    pub(crate) apart: FailureDomains,
    /// The holder may run on this peer's machine (*node*), although peers on other machines exist. Its copy
    /// alone then satisfies no caller.
    pub(crate) is_lost_with_node: bool,
}

/// A caller that waits until enough peers hold a transaction.
#[derive(Debug)]
struct Wait {
    id: TxId,
    wanted: WantedHolders,
    since: Time,
    until: Time,
}

/// A transaction that was just accepted, and whose submitter is about to wait for holders.
#[derive(Debug)]
struct ExpectedWait {
    id: TxId,
    wanted: usize,
    /// The transaction is of an open register and its push carries the body, so the acknowledgement of a push
    /// confirms a holder.
    is_pushed_whole: bool,
}

/// The holders of one transaction, and the schedule of the queries about it.
#[derive(Debug, Default)]
struct Entry {
    /// Whether the transaction is open or private, which decides the peers that may be asked; `None` until
    /// the store has answered.
    presence: Option<StoredAs>,
    /// The holders, at most `HOLDERS_MAX`. Each is identified by the first 8 bytes of its id, which is enough
    /// because the id is a hash.
    peers: Vec<u64>,
    /// The transaction has a holder outside each of these failure domains of this peer.
    outside: FailureDomains,
    /// One of `peers` would not be lost with this peer's node. Until then, none of them counts.
    survives_node: bool,
    /// When tracking began. Only a round that began later proves anything about the transaction.
    since: Time,
    /// The tokens of the callers that wait for this transaction.
    waits: Vec<u64>,
    /// When other peers are asked next, while a caller waits.
    ask_at: Time,
    /// How often other peers were asked since the first wait began.
    asked: u32,
    /// Other peers were asked before the submitter's wait began, so that wait does not ask again at once.
    is_asked_ahead: bool,
}

impl Entry {
    /// The number of holders that count for a caller. For `WantedHolders::Outside` it is 0 or 1.
    fn count(&self, wanted: WantedHolders) -> usize {
        match wanted {
            WantedHolders::Count(_) if self.survives_node => self.peers.len(),
            WantedHolders::Count(_) => 0,
            WantedHolders::Outside(domain) => self.outside.contains(domain).into(),
        }
    }

    /// The number of holders that a caller still waits for.
    fn missing(&self, wanted: WantedHolders) -> usize {
        let needed = if let WantedHolders::Count(count) = wanted { count.min(HOLDERS_MAX) } else { 1 };
        (needed as usize).saturating_sub(self.count(wanted))
    }

    /// Records a query, and schedules the next one with exponential backoff. `is_busy`: several callers are
    /// waiting.
    fn note_asked(&mut self, is_busy: bool, round_trip: Duration, now: Time) {
        let first = if is_busy { ASK_AGAIN_BUSY_MIN } else { ASK_AGAIN_MIN };
        let pause = first.saturating_mul(1 << self.asked.min(16)).min(ASK_AGAIN_MAX);
        self.ask_at = now + pause.max(round_trip);
        self.asked += 1;
    }

    /// Notes a query before the submitter's wait has begun. Returns `false`, and notes nothing, if a caller
    /// waits already: queries are then scheduled anyway.
    fn ask_ahead(&mut self, is_busy: bool, round_trip: Duration, now: Time) -> bool {
        if self.waits.is_empty() {
            self.note_asked(is_busy, round_trip, now);
            self.is_asked_ahead = true;
        }
        self.waits.is_empty()
    }
}

#[derive(Debug, Default)]
pub(crate) struct Holders {
    known: SequentialMap<TxId, Entry>,
    /// The keys of `known`, in the order in which they are evicted.
    order: VecDeque<TxId>,
    /// By token.
    waits: BTreeMap<u64, Wait>,
    /// The timeout and token of each wait, earliest first.
    deadlines: BTreeSet<(Time, u64)>,
    /// When to query other peers about each awaited transaction, earliest first.
    query_schedule: BTreeSet<(Time, TxId)>,
    expected: Vec<ExpectedWait>,
    overload: Overload,
}

/// An answer to a caller: its token, and the number of holders.
pub(crate) type HoldersAnswer = (u64, usize);

impl Holders {
    /// Starts to track a transaction of this peer that has become durable.
    pub(crate) fn accepted(&mut self, id: TxId, private: Option<RegisterId>, now: Time) {
        self.entry(id, now).presence = Some(StoredAs::of(private));
    }

    /// Notes that the submitter of a transaction is about to wait for holders. The next [`Self::due`] asks
    /// for them, so that the question travels right behind the push.
    pub(crate) fn expect_wait(&mut self, id: TxId, wanted: u32, is_pushed_whole: bool) {
        self.expected.push(ExpectedWait { id, wanted: wanted.min(HOLDERS_MAX) as usize, is_pushed_whole });
    }

    /// Saves queries during a burst. If at least `count_min` expected waits are `is_pushed_whole`, skips the
    /// first query for each of them, because the acknowledgements of their pushes confirm the holders.
    /// Returns whether the queries were skipped.
    pub(crate) fn rely_on_acknowledgements(
        &mut self,
        count_min: usize,
        round_trip: Duration,
        now: Time,
    ) -> bool {
        if self.expected.iter().filter(|expected| expected.is_pushed_whole).count() < count_min {
            return false;
        }
        for expected in self.expected.extract_if(.., |expected| expected.is_pushed_whole) {
            if let Some(entry) = self.known.get_mut(&expected.id) {
                // Count the skipped query as sent, so that the next one follows only after a backoff. `true`
                // selects the longer backoff for several waiting callers.
                entry.ask_ahead(true, round_trip, now);
            }
        }
        true
    }

    /// Whether a tracked transaction is open or private; `None` if that is not known yet, or it is not
    /// tracked.
    pub(crate) fn presence(&self, id: &TxId) -> Option<StoredAs> {
        self.known.get(id)?.presence
    }

    pub(crate) fn set_presence(&mut self, id: &TxId, presence: StoredAs) {
        if let Some(entry) = self.known.get_mut(id) {
            entry.presence = Some(presence);
        }
    }

    /// The entry of a transaction. Creates it if necessary, which may evict an old one.
    fn entry(&mut self, id: TxId, now: Time) -> &mut Entry {
        if self.known.get(&id).is_none() {
            if self.known.len() >= TRANSACTIONS_MAX {
                self.make_room();
            }
            self.order.push_back(id);
        }
        self.known.get_or_insert_with(id, || Entry { since: now, ask_at: now, ..Entry::default() })
    }

    fn make_room(&mut self) {
        // Entries that a caller waits for are kept; there are at most `WAITS_MAX`.
        for _ in 0..EVICTION_SCAN_MAX {
            let Some(oldest) = self.order.pop_front() else { return };
            if self.known.get(&oldest).is_some_and(|entry| !entry.waits.is_empty()) {
                self.order.push_back(oldest);
            } else {
                self.known.remove(&oldest);
                return;
            }
        }
    }

    /// Waits until a transaction has the wanted holders, for at most `wait`. Returns the answer now, or
    /// `None` if it follows later. With `WAITS_MAX` waits under way, the caller gets the current count at
    /// once.
    pub(crate) fn wait(
        &mut self,
        token: u64,
        id: TxId,
        wanted: WantedHolders,
        wait: Duration,
        now: Time,
    ) -> Option<HoldersAnswer> {
        let is_full = self.waits.len() >= WAITS_MAX;
        let untracked = Entry::default();
        let known = self.known.get(&id).unwrap_or(&untracked);
        if known.missing(wanted) == 0 || wait.is_zero() || is_full {
            return Some((token, known.count(wanted)));
        }
        let until = now + wait.min(WAIT_MAX);
        // A lone caller has no other query to share a frame with, so peers are asked at once. That needs
        // `presence`, which decides the peers that may be asked.
        let is_alone = self.waits.is_empty() && self.presence(&id).is_some();
        let first_ask_at = if is_alone { now } else { now + ASK_AFTER };
        let entry = self.entry(id, now);
        // A query that was sent ahead of this wait asked for any holder, so it does not serve a wait for a
        // holder in another failure domain.
        let is_asked = std::mem::take(&mut entry.is_asked_ahead) && matches!(wanted, WantedHolders::Count(_));
        if !is_asked && entry.waits.is_empty() {
            entry.ask_at = first_ask_at;
            entry.asked = 0;
        }
        entry.waits.push(token);
        let ask_at = entry.ask_at;
        self.query_schedule.insert((ask_at, id));
        self.deadlines.insert((until, token));
        self.waits.insert(token, Wait { id, wanted, since: now, until });
        None
    }

    /// Records a holder of a transaction. The caller has checked that the copy is durable and counts. A
    /// transaction that is not tracked is ignored. Returns the answers to the waits that this completes.
    pub(crate) fn confirmed(&mut self, holder: Holder, id: &TxId, now: Time) -> Vec<HoldersAnswer> {
        let Some(entry) = self.known.get_mut(id) else { return Vec::new() };
        if entry.peers.len() < HOLDERS_MAX as usize && !entry.peers.contains(&holder.peer.prefix()) {
            entry.peers.push(holder.peer.prefix());
        }
        entry.outside = entry.outside.union(holder.apart);
        entry.survives_node |= !holder.is_lost_with_node;
        let enough = |token: &u64| self.waits.get(token).is_some_and(|wait| entry.missing(wait.wanted) == 0);
        let done: Vec<u64> = entry.waits.iter().copied().filter(enough).collect();
        // The delay to another site is no sign of load.
        let waits = done.iter().filter_map(|token| self.waits.get(token));
        for wait in waits.filter(|wait| wait.wanted != WantedHolders::Outside(FailureDomain::Site)) {
            self.overload.note_confirmed(now.since(wait.since), now);
        }
        done.into_iter().filter_map(|token| self.end(token)).collect()
    }

    /// Returns the number of waits if this peer is overloaded, and otherwise `None`. It is overloaded if
    /// there are many waits and other peers keep confirming them slowly, so that more would only wait longer.
    /// Waits that are about to begin count too.
    pub(crate) fn overload(
        &mut self,
        queue: SubmissionQueue,
        round_trip: Duration,
        now: Time,
    ) -> Option<usize> {
        let waits = queue.wanting_holders + self.waits.len();
        self.overload.refuses(waits, queue.delay, round_trip, now).then_some(waits)
    }

    fn end(&mut self, token: u64) -> Option<HoldersAnswer> {
        let Wait { id, until, wanted, .. } = self.waits.remove(&token)?;
        self.deadlines.remove(&(until, token));
        let entry = self.known.get_mut(&id)?;
        entry.waits.retain(|other| *other != token);
        if entry.waits.is_empty() {
            self.query_schedule.remove(&(entry.ask_at, id));
        }
        Some((token, entry.count(wanted)))
    }

    /// Records that a peer holds everything that was stored here when a round began, except
    /// `missing_remotely` and the transactions for which `is_compared` is false. Returns the answers to the
    /// waits that this completes.
    pub(crate) fn covered(
        &mut self,
        holder: Holder,
        began: Time,
        missing_remotely: &[TxId],
        is_compared: impl Fn(&TxId, StoredAs) -> bool,
        now: Time,
    ) -> Vec<HoldersAnswer> {
        let missing_remotely: BTreeSet<&TxId> = missing_remotely.iter().collect();
        let is_covered = |id: &&TxId| {
            let Some(entry) = self.known.get(id) else { return false };
            entry.since < began
                && entry.presence.is_some_and(|presence| is_compared(id, presence))
                && !missing_remotely.contains(id)
        };
        let covered: BTreeSet<TxId> = self.order.iter().filter(is_covered).copied().collect();
        covered.iter().flat_map(|id| self.confirmed(holder, id, now)).collect()
    }

    /// Ends the waits that have timed out.
    pub(crate) fn expired(&mut self, now: Time) -> Vec<HoldersAnswer> {
        let over: Vec<u64> =
            self.deadlines.iter().take_while(|(until, _)| *until <= now).map(|(_, token)| *token).collect();
        over.into_iter().filter_map(|token| self.end(token)).collect()
    }

    /// Returns the transactions to query now, each with the number of holders still needed, and schedules
    /// their next queries. The number is 0 if callers only wait for a holder in another failure domain. A
    /// query is not repeated within `round_trip`.
    pub(crate) fn due(&mut self, round_trip: Duration, now: Time) -> Vec<(TxId, usize)> {
        let due: Vec<(Time, TxId)> =
            self.query_schedule.iter().take_while(|(at, _)| *at <= now).copied().collect();
        let is_busy = self.expected.len() + self.waits.len() > 1;
        let mut questions = Vec::new();
        for ExpectedWait { id, wanted, .. } in self.expected.drain(..) {
            if self.known.get_mut(&id).is_some_and(|entry| entry.ask_ahead(is_busy, round_trip, now)) {
                questions.push((id, wanted));
            }
        }
        for (at, id) in due {
            self.query_schedule.remove(&(at, id));
            let Some(entry) = self.known.get_mut(&id) else { continue };
            entry.note_asked(is_busy, round_trip, now);
            self.query_schedule.insert((entry.ask_at, id));
            let wanted = entry.waits.iter().filter_map(|token| self.waits.get(token)).map(|wait| wait.wanted);
            let counts = wanted.filter(|wanted| matches!(wanted, WantedHolders::Count(_)));
            questions.push((id, counts.map(|wanted| entry.missing(wanted)).max().unwrap_or(0)));
        }
        questions
    }

    /// The failure domains outside which callers wait for a holder of this transaction.
    pub(crate) fn awaited_outside(&self, id: &TxId) -> FailureDomains {
        let tokens = self.known.get(id).into_iter().flat_map(|entry| &entry.waits);
        tokens.filter_map(|token| self.waits.get(token)).fold(FailureDomains::default(), |all, wait| {
            match wait.wanted {
                WantedHolders::Outside(domain) => all.union(FailureDomains::of(domain)),
                WantedHolders::Count(_) => all,
            }
        })
    }

    /// The transactions that callers wait for, beginning with the latest caller.
    pub(crate) fn newest_awaited(&self) -> impl Iterator<Item = TxId> {
        self.waits.values().rev().map(|wait| wait.id)
    }

    /// Whether the query that `due` has returned for this transaction repeats an earlier one.
    pub(crate) fn is_asked_again(&self, id: &TxId) -> bool {
        self.known.get(id).is_some_and(|entry| entry.asked > 1)
    }

    pub(crate) fn is_held_by(&self, id: &TxId, peer: &PeerId) -> bool {
        self.known.get(id).is_some_and(|entry| entry.peers.contains(&peer.prefix()))
    }

    /// Which of these peers are known to hold the transaction.
    pub(crate) fn among<'a>(&self, id: &TxId, peers: impl Iterator<Item = &'a PeerId>) -> Vec<PeerId> {
        peers.filter(|peer| self.is_held_by(id, peer)).copied().collect()
    }

    /// When the next query or timeout is due.
    pub(crate) fn next(&self) -> Option<Time> {
        let timeout_at = self.deadlines.first().map(|(at, _)| *at);
        let query_at = self.query_schedule.first().map(|(at, _)| *at);
        timeout_at.into_iter().chain(query_at).min()
    }
}

#[cfg(test)]
mod tests {
    use super::super::overload::WAITS_MIN;
    use super::WantedHolders::Count;
    use super::*;

    fn id(number: u64) -> TxId {
        TxId::of_header(&number.to_le_bytes())
    }

    fn peer(number: u64) -> PeerId {
        PeerId::of_uri(&format!("spiffe://test/test/{number}"))
    }

    fn holder(number: u64) -> Holder {
        Holder { peer: peer(number), apart: FailureDomains::default(), is_lost_with_node: false }
    }

    fn at(ms: u64) -> Time {
        Time::from_micros(ms * 1000)
    }

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn a_wait_is_answered_when_enough_different_peers_hold_it() {
        let mut holders = Holders::default();
        holders.accepted(id(1), None, at(0));
        assert_eq!(holders.confirmed(holder(1), &id(1), at(1)), []);
        assert_eq!(holders.wait(7, id(1), Count(1), SECOND, at(1)), Some((7, 1)), "it is known already");
        assert_eq!(holders.wait(8, id(1), Count(2), SECOND, at(1)), None);
        assert_eq!(holders.confirmed(holder(1), &id(1), at(1)), [], "the same peer once more");
        assert_eq!(holders.confirmed(holder(2), &id(1), at(1)), [(8, 2)]);
        assert_eq!(holders.expired(at(5_000)), []);
        assert_eq!(holders.next(), None);
    }

    #[test]
    fn a_wait_ends_with_how_many_hold_it_so_far() {
        let mut holders = Holders::default();
        holders.accepted(id(1), None, at(0));
        assert_eq!(holders.wait(1, id(1), Count(3), SECOND, at(0)), None);
        holders.confirmed(holder(4), &id(1), at(1));
        let near = Duration::from_millis(1);
        let asked: Vec<u64> = (0..900).filter(|ms| !holders.due(near, at(*ms)).is_empty()).collect();
        assert_eq!(asked, [0, 10, 30, 70, 150, 310, 630]);
        assert_eq!(holders.next(), Some(at(1_000)));
        assert_eq!(holders.expired(at(1_000)), [(1, 1)]);
        assert_eq!(holders.wait(2, id(1), Count(3), Duration::ZERO, at(1_000)), Some((2, 1)), "only a look");
    }

    #[test]
    fn a_question_is_not_repeated_before_its_answer_can_have_come() {
        let mut holders = Holders::default();
        assert_eq!(holders.wait(1, id(1), Count(3), SECOND, at(0)), None);
        let far = Duration::from_millis(300);
        let asked: Vec<u64> = (0..900).filter(|ms| !holders.due(far, at(*ms)).is_empty()).collect();
        assert_eq!(asked, [2, 302, 602]);
        assert_eq!(holders.due(far, at(902)), [(id(1), 3)]);
    }

    #[test]
    fn callers_that_wait_together_share_their_questions() {
        let mut holders = Holders::default();
        let mut asked = Vec::new();
        for number in 0..3 {
            holders.accepted(id(number), None, at(0));
            assert_eq!(holders.wait(number, id(number), Count(1), SECOND, at(0)), None);
            asked.push(holders.due(Duration::ZERO, at(0)).len());
        }
        assert_eq!((asked, holders.due(Duration::ZERO, at(2)).len()), (vec![1, 0, 0], 2));
    }

    #[test]
    fn submitters_that_will_wait_are_asked_for_at_once_and_under_load_not_soon_again() {
        for (submitters, again_ms) in [(1, 10), (3, 100)] {
            let mut holders = Holders::default();
            for number in 0..submitters {
                holders.accepted(id(number), None, at(0));
                holders.expect_wait(id(number), 2, true);
            }
            assert_eq!(holders.due(Duration::ZERO, at(0)).len() as u64, submitters);
            for number in 0..submitters {
                assert_eq!(holders.wait(number, id(number), Count(2), SECOND, at(1)), None);
            }
            assert_eq!(holders.next(), Some(at(again_ms)));
        }
    }

    #[test]
    fn a_round_of_reconciliation_confirms_only_transactions_held_when_it_began() {
        let mut holders = Holders::default();
        for number in 0..3 {
            holders.accepted(id(number), None, at(number * 100));
        }
        for number in 0..3 {
            assert_eq!(holders.wait(number, id(number), Count(1), SECOND, at(200)), None);
        }
        assert_eq!(holders.covered(holder(1), at(150), &[id(1)], |_, _| true, at(200)), [(0, 1)]);
    }

    #[test]
    fn a_transaction_with_a_waiting_caller_is_never_evicted() {
        let mut holders = Holders::default();
        assert_eq!(holders.wait(1, id(0), Count(1), 10 * SECOND, at(0)), None);
        for number in 1..2 * TRANSACTIONS_MAX as u64 {
            holders.accepted(id(number), None, at(number));
        }
        assert_eq!(holders.known.len(), TRANSACTIONS_MAX);
        assert_eq!(holders.order.len(), TRANSACTIONS_MAX);
        assert_eq!(holders.confirmed(holder(1), &id(0), at(1)), [(1, 1)]);
    }

    #[test]
    fn many_waits_that_are_confirmed_slowly_are_overload() {
        let mut holders = Holders::default();
        let many = WAITS_MIN as u64 + 6;
        for token in 0..many {
            assert_eq!(holders.wait(token, id(token), Count(1), 60 * SECOND, at(0)), None);
        }
        let empty = SubmissionQueue::default();
        let near = Duration::ZERO;
        assert_eq!(holders.overload(empty, near, at(90)), None, "the other peers may be absent");
        holders.confirmed(holder(1), &id(0), at(100));
        assert_eq!(holders.overload(empty, near, at(100)), None, "it was quick");
        holders.confirmed(holder(1), &id(1), at(600));
        assert_eq!(holders.overload(empty, near, at(600)), None, "a disk may have paused");
        holders.confirmed(holder(1), &id(2), at(1_600));
        assert_eq!(holders.overload(empty, Duration::from_millis(700), at(1_600)), None, "the line is long");
        assert_eq!(holders.overload(empty, near, at(1_600)), Some(WAITS_MIN + 3));
        assert_eq!(holders.overload(empty, near, at(2_500)), Some(WAITS_MIN + 3), "they pause");
        holders.confirmed(holder(1), &id(3), at(3_000));
        assert_eq!(holders.overload(empty, near, at(3_000)), Some(WAITS_MIN + 2), "it is the same overload");
        assert_eq!(holders.overload(empty, near, at(4_900)), Some(WAITS_MIN + 2));
        assert_eq!(holders.overload(empty, near, at(5_000)), None, "they have gone");
        holders.confirmed(holder(1), &id(4), at(7_000));
        assert_eq!(holders.overload(empty, near, at(7_000)), None, "it may be another pause");
        (5..7).for_each(|number| drop(holders.confirmed(holder(1), &id(number), at(8_000))));
        let queue = SubmissionQueue { wanting_holders: 9, ..empty };
        assert_eq!(holders.overload(queue, near, at(8_000)), Some(WAITS_MIN + 8), "more are about to wait");
        assert_eq!(holders.overload(empty, near, at(8_000)), None, "few are left");
    }

    #[test]
    fn waiting_callers_are_bounded() {
        let mut holders = Holders::default();
        for token in 0..WAITS_MAX as u64 {
            assert_eq!(holders.wait(token, id(token), Count(1), SECOND, at(0)), None);
        }
        assert_eq!(holders.wait(9_999, id(9_999), Count(1), SECOND, at(0)), Some((9_999, 0)));
        assert_eq!(holders.expired(at(1_000)).len(), WAITS_MAX);
    }
}
