//! Decides the next step of one subscription: read on, deliver, report a gap, or wait. The task that serves
//! the subscriber calls `Feed::next_step` in a loop and does the reading and sending.
//!
//! Transactions are read by position, but delivered in the order of their sequence numbers, which
//! [`super::order`] restores. This file tracks how far the store has been read, and what was acknowledged
//! when the subscription began. Before the first delivery, the feed inspects the *start window*: the
//! transactions around the start position.
//!
//! Transactions that a filter excludes go through the feed too, because later ones may wait for them. The
//! caller skips them instead of sending them. Far behind the end of the log, the caller reads in *stretches*:
//! ranges of positions in which it passes only the numbers of the excluded transactions; see
//! [`super::skipped`].
//!
//! A transaction's *predecessor*, which has the previous sequence number, may lie before the start window.
//! The feed then *looks back*: it reads earlier windows, so that it does not report that predecessor as
//! missing.

use std::collections::BTreeMap;
use std::time::Duration;

use sorcha_peer_core::config::INCARNATION_SPREAD_MS;
use sorcha_peer_core::envelope::Header;
use sorcha_peer_core::sequence::Series;
use sorcha_peer_core::types::{Now, PeerId, Time, WallTime};

use super::arrival::{Arrival, is_reconciled};
use super::look_back::{LookBack, summarize};
use super::order::{FeedItem, PREDECESSOR_WAIT, READ_AHEAD_MAX, StreamOrder};
use super::skipped::{SequenceRun, SkippedNumbers};
use super::{CursorState, Run};

/// How many transactions before the start position are inspected, to learn which sequence number each origin
/// has reached. Guess: reordering is local.
pub const START_WINDOW_BEFORE: u64 = 1_024;
/// How many transactions after the start position are inspected, to learn the lowest sequence number of
/// further origins. Guess: few, because they are read twice.
const START_WINDOW_AFTER: usize = 256;
/// No peer removes a transaction that is younger than this: the lower bound of `retention.age`.
const RETAINED_MS: u64 = 60_000;

/// Transactions to inspect before a subscription begins, in the order of arrival.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StartWindow {
    /// The subscription begins after this position.
    pub position: u64,
    /// At most this many transactions up to `position`, the latest ones.
    pub before: usize,
    /// At most this many transactions after `position`, the first ones.
    pub after: usize,
}

/// What the caller does next.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FeedStep {
    /// Report that everything held at the start is delivered, up to this position. Returned once.
    CaughtUp(u64),
    /// Read the transaction after this position, and pass it to [`Feed::accept`].
    Read(u64),
    /// Read these transactions, and pass them to [`Feed::look_back`].
    LookBack(StartWindow),
    /// Deliver these transactions and gaps, in this order.
    Deliver(Vec<FeedItem>),
    /// Wait until a transaction arrives, or until this time.
    Wait(Option<Time>),
}

/// The state of one subscription.
#[derive(Debug, Default)]
pub struct Feed {
    order: StreamOrder,
    /// The positions that were acknowledged when the subscription began.
    state: CursorState,
    /// The last position in the store when the subscription began.
    held_at_start: u64,
    /// `FeedStep::CaughtUp` has been returned.
    is_caught_up: bool,
    read_to: u64,
    /// When the earliest transaction of the start window arrived. If an origin started after this time, the
    /// subscription sees all its sequence numbers.
    window_begin: WallTime,
    /// Where to continue reading before the start window; `None` if nothing there can matter.
    look_back: Option<LookBack>,
    /// The positions of the stretch that is being read.
    stretch: Run,
    /// The excluded sequence numbers of the stretch that `order` has not been given yet, by origin,
    /// incarnation and first number.
    skipped: BTreeMap<(PeerId, u64, u64), SequenceRun>,
}

impl Feed {
    /// Begins after what is acknowledged. `head` is the last position in the store. Call
    /// [`Self::read_start_window`] next.
    pub fn new(state: CursorState, head: u64) -> Self {
        Self { read_to: state.position, state, held_at_start: head, ..Self::default() }
    }

    /// Orders open transactions within each register, for a peer that holds only some registers. Call it
    /// before anything is read.
    #[must_use]
    pub fn by_register(mut self) -> Self {
        self.order.order_by_register();
        self
    }

    /// The transactions that [`Self::read_start_window`] needs.
    pub fn start_window(&self) -> StartWindow {
        StartWindow {
            position: self.read_to,
            before: START_WINDOW_BEFORE as usize,
            after: START_WINDOW_AFTER,
        }
    }

    /// Takes the transactions of the start window. From them the feed learns which sequence number each
    /// origin has reached, or with which number it begins.
    pub fn read_start_window<'a>(&mut self, window: impl Iterator<Item = Arrival<'a>>, now: WallTime) {
        let mut earliest = None;
        let mut before_start = Vec::new();
        for stored in window {
            earliest.get_or_insert(stored.received);
            if stored.position <= self.read_to {
                self.order.mark_delivered(stored.header, stored.position);
                before_start.push(stored);
            } else {
                self.order.note_upcoming(stored.header);
            }
        }
        self.window_begin = if self.read_to == 0 { WallTime::default() } else { earliest.unwrap_or(now) };
        self.look_back = summarize(&before_start).and_then(LookBack::before);
    }

    /// Whether this transaction has to be read again later, because its predecessor may lie before the start
    /// window. The caller then drops the rest of its batch, and asks for the next step.
    pub fn postpones(&mut self, header: &Header) -> bool {
        let Some(look_back) = &mut self.look_back else { return false };
        look_back.is_needed |= look_back.is_in_backlog() && self.order.lacks_predecessor(header);
        look_back.is_needed
    }

    /// Takes the transactions that [`FeedStep::LookBack`] has asked for.
    pub fn look_back(&mut self, window: &[Arrival<'_>]) {
        for stored in window {
            self.order.note_before_start(stored.header);
        }
        self.look_back = self.look_back.and_then(|look_back| look_back.continue_before(summarize(window)?));
    }

    /// Extends the wait for origins whose earlier transactions are still on their way, as listed by
    /// [`awaited_origins`](sorcha_peer_core::peer::Views::awaited_origins). Call it before each step.
    pub fn hold(&mut self, is_awaited: impl Fn(&PeerId) -> bool, now: Time) {
        self.order.hold(is_awaited, now);
    }

    /// The next step, given that the store holds transactions up to `head`. The first case that applies wins:
    /// look back for a missing predecessor, report `CaughtUp`, read on, deliver what has waited long enough,
    /// and otherwise wait.
    pub fn next_step(&mut self, head: u64, now: Time) -> FeedStep {
        if let Some(look_back) = self.look_back
            && (look_back.is_needed
                || look_back.is_in_backlog() && self.order.lowest_waiting().is_some()
                || self.is_gap_near(head, now))
        {
            return FeedStep::LookBack(StartWindow {
                position: look_back.position,
                before: START_WINDOW_BEFORE as usize,
                after: 0,
            });
        }
        let has_undelivered_history =
            self.order.lowest_waiting().is_some_and(|lowest| lowest <= self.held_at_start);
        if !self.is_caught_up && self.read_to >= self.held_at_start && !has_undelivered_history {
            self.is_caught_up = true;
            return FeedStep::CaughtUp(self.read_to);
        }
        if head > self.read_to {
            return FeedStep::Read(self.read_to);
        }
        // `true`: the whole log has been read, so waits may now end by their deadlines.
        let items = self.order.take_overdue(self.read_to, true, now);
        if items.is_empty() { FeedStep::Wait(self.order.deadline()) } else { FeedStep::Deliver(items) }
    }

    /// Whether a wait for predecessors is over, or has used half of its read-ahead limit. The other half
    /// leaves room for the batch that is read next.
    fn is_gap_near(&self, head: u64, now: Time) -> bool {
        self.order.lowest_waiting().is_some_and(|lowest| lowest + READ_AHEAD_MAX / 2 <= self.read_to)
            || head <= self.read_to && self.order.deadline().is_some_and(|deadline| deadline <= now)
    }

    /// Tells the feed where a transaction's series of sequence numbers continues, for a cursor that other
    /// peers have served. `last` returns the highest number below the transaction's that was acknowledged
    /// there. If retention removed the numbers in between before this peer got them, they are then reported
    /// as a gap.
    pub fn continue_after(&mut self, header: &Header, last: impl FnOnce(Series) -> Option<u64>) {
        self.order.continue_after(header, last);
    }

    /// Takes a transaction that was read; `following` are those read in the same batch after it. Returns what
    /// can be delivered now.
    pub fn accept<'a>(
        &mut self,
        stored: Arrival<'_>,
        following: impl Iterator<Item = &'a Header>,
        now: Now,
    ) -> Vec<FeedItem> {
        let Arrival { position, header, received } = stored;
        self.read_to = position;
        let mut items = Vec::new();
        // In a stretch, the origin's excluded numbers below this one go first, so that the transaction does
        // not wait for them.
        if header.private.is_none() {
            let earlier = (header.origin, 0, 0)..(header.origin, header.incarnation, header.sequence);
            for (_, run) in self.skipped.extract_if(earlier, |_, _| true) {
                items.extend(self.order.accept_skipped(run, self.stretch, now.time));
            }
        }
        let released = if self.state.has(position) {
            self.order.mark_delivered(header, position)
        } else {
            let received = received.as_unix_ms();
            let age = now.wall.as_unix_ms().saturating_sub(received);
            // The wait for predecessors counts from the transaction's arrival, not from this read.
            let until = now.time + PREDECESSOR_WAIT.saturating_sub(Duration::from_millis(age));
            let is_from_first = self.will_see_first_number(header, received);
            if is_reconciled(header, stored.received) {
                self.order.note_reconciled(position, until);
            }
            self.order.accept(header, position, is_from_first, until, following)
        };
        items.extend(released);
        // `false`: a predecessor may still lie further on in the log, so no wait ends by its deadline.
        items.extend(self.order.take_overdue(position, false, now.time));
        items
    }

    /// Whether the subscription will see sequence number 1 of the header's incarnation. It will if the origin
    /// started within the start window, and so recently that retention has removed none of its transactions.
    fn will_see_first_number(&self, header: &Header, received_ms: u64) -> bool {
        // If the transaction is dated after its arrival, the origin's clock is at least that far ahead.
        let lead_ms = header.published.as_unix_ms().saturating_sub(received_ms);
        // An incarnation is the time at which the origin started, or up to `INCARNATION_SPREAD_MS` later.
        let started = header.incarnation.saturating_sub(INCARNATION_SPREAD_MS).saturating_sub(lead_ms);
        started >= self.window_begin.as_unix_ms()
            && received_ms.saturating_sub(header.incarnation) <= RETAINED_MS
    }

    /// The highest position at which a stretch that begins now may end. `None`: the subscription is too close
    /// to `head`, and has to read every transaction. A stretch ends at least `READ_AHEAD_MAX` positions
    /// before `head`, so that the wait for its missing numbers is over by the end of the log.
    pub fn stretch_end_max(&self, head: u64) -> Option<u64> {
        head.checked_sub(READ_AHEAD_MAX).filter(|end| *end > self.read_to)
    }

    /// Begins a stretch that ends at position `to`. `wanted` are the headers of the transactions that the
    /// filter may select, and `skipped` has the numbers of the others. Pass each wanted transaction to
    /// [`Self::accept`], and then call [`Self::end_stretch`].
    pub fn begin_stretch<'a>(
        &mut self,
        to: u64,
        wanted: impl Iterator<Item = &'a Header>,
        skipped: SkippedNumbers,
        now: Time,
    ) {
        self.stretch = (self.read_to + 1, to);
        wanted.for_each(|header| self.order.note_upcoming(header));
        let runs = skipped.numbers.into_runs().into_iter();
        self.skipped = runs.map(|run| ((run.origin, run.incarnation, run.from), run)).collect();
        if skipped.has_reconciled {
            self.order.note_reconciled(to, now);
        }
    }

    /// Ends the stretch, and returns what can be delivered now.
    pub fn end_stretch(&mut self, now: Time) -> Vec<FeedItem> {
        self.read_to = self.stretch.1;
        let runs = std::mem::take(&mut self.skipped).into_values();
        let mut items: Vec<FeedItem> =
            runs.flat_map(|run| self.order.accept_skipped(run, self.stretch, now)).collect();
        items.extend(self.order.take_overdue(self.read_to, false, now));
        items
    }

    /// Skips positions whose transactions retention has removed.
    pub fn skip_removed(&mut self, (_, to): Run) {
        self.read_to = to;
        self.order.note_removed(to);
    }

    /// Skips positions that were never assigned, because the store continued at a higher position when it was
    /// opened. They are not a gap.
    pub fn skip_unassigned(&mut self, (from, to): Run) {
        self.read_to = to;
        self.order.skip_unassigned(to.saturating_sub(from) + 1);
    }

    /// The positions of `run` that were not acknowledged when the subscription began. If retention has
    /// removed them, these are the gap to report.
    pub fn unacknowledged_in(&self, run: Run) -> Vec<Run> {
        self.state.lacks(run)
    }
}

#[cfg(test)]
mod tests {
    use std::iter;

    use rand::{RngExt, SeedableRng};
    use rand_chacha::ChaCha8Rng;

    use super::*;
    use crate::testing::envelope;
    use sorcha_peer_core::types::PeerId;

    /// Two peers bring what five origins accepted during an outage, each in the order of time, one of them
    /// from the middle on.
    #[test]
    fn after_an_outage_each_origin_comes_in_order_though_its_later_half_arrives_first() {
        const EACH: u64 = 2_000;
        let published = RECEIVED.as_unix_ms() - 20_000;
        let header = |origin: u64, sequence: u64| Header {
            origin: PeerId::of_uri(&origin.to_string()),
            incarnation: published,
            sequence,
            published: WallTime::from_unix_ms(published + sequence),
            ..envelope(1, 0).header().clone()
        };
        let half = |from: u64| {
            (from..from + EACH / 2).flat_map(move |sequence| (0..5).map(move |origin| (origin, sequence)))
        };
        let mut feed = Feed::new(CursorState::default(), 0);
        feed.read_start_window(iter::empty(), RECEIVED);
        let arrivals: Vec<Header> =
            half(EACH / 2 + 1).chain(half(1)).map(|(origin, sequence)| header(origin, sequence)).collect();
        let mut delivered = vec![0; 5];
        for (at, header) in arrivals.iter().enumerate() {
            // 300 a second.
            let ms = at as u64 * 10 / 3;
            let now = Now {
                time: Time::from_micros(ms * 1000),
                wall: WallTime::from_unix_ms(RECEIVED.as_unix_ms() + ms),
            };
            let arrived = Arrival { position: at as u64 + 1, header, received: now.wall };
            let mut items = feed.accept(arrived, iter::empty(), now);
            if let FeedStep::Deliver(more) = feed.next_step(at as u64 + 1, now.time) {
                items.extend(more);
            }
            for out in items {
                let FeedItem::Transaction { position, late: false } = out else {
                    panic!("{out:?} after {ms} ms")
                };
                let Header { origin, sequence, .. } = arrivals[position as usize - 1];
                let origin = (0..5).position(|number: u64| PeerId::of_uri(&number.to_string()) == origin);
                let last = &mut delivered[origin.expect("one of five")];
                assert_eq!(sequence, *last + 1);
                *last = sequence;
            }
        }
        assert_eq!(delivered, [EACH; 5]);
    }

    const RECEIVED: WallTime = WallTime::from_unix_ms(1_000_000);

    fn read(feed: &mut Feed, position: u64, sequence: u64, time: Time) -> Vec<FeedItem> {
        let envelope = envelope(sequence, 0);
        let arrived = Arrival { position, header: envelope.header(), received: RECEIVED };
        feed.accept(arrived, iter::empty(), Now { time, wall: RECEIVED })
    }

    #[test]
    fn a_feed_returns_its_next_step() {
        let begin = Time::from_micros(5);
        let mut feed = Feed::new(CursorState { position: 1, ahead: [(4, 4)].into() }, 4);
        assert_eq!(
            feed.start_window(),
            StartWindow { position: 1, before: START_WINDOW_BEFORE as usize, after: START_WINDOW_AFTER }
        );
        let first = envelope(1, 0);
        let around = Arrival { position: 1, header: first.header(), received: RECEIVED };
        feed.read_start_window(iter::once(around), RECEIVED);
        assert_eq!(feed.next_step(4, begin), FeedStep::Read(1));
        assert_eq!(read(&mut feed, 2, 3, begin), [], "2 has not come");
        feed.skip_removed((3, 3));
        assert_eq!(feed.unacknowledged_in((3, 4)), [(3, 3)], "4 is acknowledged");
        assert_eq!(read(&mut feed, 4, 7, begin).len(), 1, "which was delivered after 3: this goes on");
        assert_eq!(feed.next_step(4, begin), FeedStep::CaughtUp(4));
        assert_eq!(feed.next_step(4, begin), FeedStep::Wait(None));
        assert_eq!(read(&mut feed, 5, 9, begin), [], "8 has not come");
        assert_eq!(feed.next_step(5, begin), FeedStep::Wait(Some(begin + PREDECESSOR_WAIT)));
        let FeedStep::Deliver(items) = feed.next_step(5, begin + PREDECESSOR_WAIT) else {
            panic!("it has waited")
        };
        assert!(matches!(
            items[..],
            [FeedItem::Gap { from: 8, to: 8, .. }, FeedItem::Transaction { position: 5, late: false }]
        ));
    }

    #[test]
    fn waiting_transactions_keep_waiting_across_a_start_of_the_store() {
        let begin = Time::from_micros(5);
        let mut feed = Feed::new(CursorState::default(), 1);
        assert_eq!(feed.next_step(1, begin), FeedStep::Read(0));
        assert_eq!(read(&mut feed, 1, 1, begin).len(), 1);
        assert_eq!(read(&mut feed, 2, 3, begin), [], "2 has not come");
        feed.skip_unassigned((3, 1_000_000));
        assert_eq!(feed.next_step(1_000_000, begin), FeedStep::CaughtUp(1_000_000));
        assert_eq!(read(&mut feed, 1_000_001, 4, begin), [], "2 may still come");
        let items = read(&mut feed, 1_000_002, 2, begin);
        let positions =
            [1_000_002, 2, 1_000_001].map(|position| FeedItem::Transaction { position, late: false });
        assert_eq!(items, positions);
    }

    /// A feed that starts after number 1, and the numbers 1 to 3, which are dated `lead_ms` after arrival.
    fn start_after_first(start: u64, lead_ms: u64) -> (Feed, [Header; 3]) {
        let published = WallTime::from_unix_ms(RECEIVED.as_unix_ms() + lead_ms);
        let headers = [1, 2, 3].map(|number| Header { published, ..envelope(number, 0).header().clone() });
        let mut feed = Feed::new(CursorState { position: start, ..CursorState::default() }, start);
        let first = Arrival { position: start, header: &headers[0], received: RECEIVED };
        feed.read_start_window(iter::once(first), RECEIVED);
        (feed, headers)
    }

    #[test]
    fn nothing_waits_for_a_number_before_the_start_window_when_the_clock_is_behind() {
        let begin = Time::from_micros(5);
        let start = START_WINDOW_BEFORE + 1;
        let (mut feed, headers) = start_after_first(start, 100_000);
        assert!(feed.postpones(&headers[2]));
        assert!(matches!(feed.next_step(start + 1, begin), FeedStep::LookBack(_)));
        feed.look_back(&[Arrival { position: 1, header: &headers[1], received: RECEIVED }]);
        assert!(!feed.postpones(&headers[2]));
        let third = FeedItem::Transaction { position: start + 1, late: false };
        assert_eq!(read(&mut feed, start + 1, 3, begin), [third]);
    }

    /// Number 2 has overtaken number 1, and no time of arrival shows a backlog.
    #[test]
    fn a_number_before_the_start_window_is_not_reported_as_missing() {
        let begin = Time::from_micros(5);
        let start = START_WINDOW_BEFORE + 1;
        let (mut feed, headers) = start_after_first(start, 0);
        assert_eq!(feed.next_step(start, begin), FeedStep::CaughtUp(start));
        assert_eq!(read(&mut feed, start + 1, 3, begin), [], "2 has not been seen");
        let end = begin + PREDECESSOR_WAIT;
        assert_eq!(feed.next_step(start + 1, begin), FeedStep::Wait(Some(end)));
        assert!(matches!(feed.next_step(start + 1, end), FeedStep::LookBack(_)));
        feed.look_back(&[Arrival { position: 1, header: &headers[1], received: RECEIVED }]);
        let third = FeedItem::Transaction { position: start + 1, late: false };
        assert_eq!(feed.next_step(start + 1, end), FeedStep::Deliver(vec![third]));
    }

    /// Number 2 has overtaken number 1 by more than the start window. The feed has looked back for another
    /// origin before number 1 arrives.
    #[test]
    fn a_number_from_an_earlier_look_back_is_not_waited_for() {
        let begin = Time::from_micros(5);
        let start = START_WINDOW_BEFORE + 1;
        let mut feed = Feed::new(CursorState { position: start, ..CursorState::default() }, start);
        feed.read_start_window(iter::empty(), RECEIVED);
        feed.look_back(&[Arrival { position: 1, header: envelope(2, 0).header(), received: RECEIVED }]);
        for (position, sequence) in [(start + 1, 1), (start + 2, 3)] {
            let delivered = FeedItem::Transaction { position, late: false };
            assert_eq!(read(&mut feed, position, sequence, begin), [delivered]);
        }
    }

    const WANTED: &str = "wanted";

    /// A log of three origins that restart once each. Some numbers never arrive, and some arrive up to 40
    /// positions early or late.
    fn random_log(rng: &mut ChaCha8Rng) -> Vec<Header> {
        const COUNT: u64 = 3 * READ_AHEAD_MAX;
        let template = envelope(1, 0).header().clone();
        let share = [0.002, 0.05, 0.5][rng.random_range(0..3)];
        let hole_share = [0.0, 0.002][rng.random_range(0..2)];
        // Incarnation, last sequence, and the place in the log at which it restarts.
        let mut origins = [0; 3].map(|_| (1, 0, rng.random_range(1000..COUNT)));
        let mut log = Vec::new();
        for place in 0..COUNT {
            let origin = rng.random_range(0..origins.len());
            let (incarnation, sequence, restart) = &mut origins[origin];
            if *incarnation == 1 && place >= *restart {
                *incarnation = 2;
                *sequence = 0;
            }
            // Without a number before it, a hole is no gap, and a transaction that is overtaken is late.
            let is_steady = *sequence > 50 && !(restart.saturating_sub(100)..*restart).contains(&place);
            *sequence += 1 + u64::from(is_steady && rng.random_bool(hole_share));
            let header = Header {
                origin: PeerId::of_uri(&origin.to_string()),
                incarnation: *incarnation,
                sequence: *sequence,
                register: if rng.random_bool(share) { WANTED } else { "other" }.to_owned(),
                published: RECEIVED,
                ..template.clone()
            };
            let delay = if is_steady && rng.random_bool(0.1) { rng.random_range(0..40) } else { 0 };
            log.push((place + delay, header));
        }
        log.sort_by_key(|(place, _)| *place);
        log.into_iter().map(|(_, header)| header).collect()
    }

    /// What a subscriber of [`WANTED`] gets of each origin. Wherever the feed allows a stretch,
    /// `stretch_length` says how long; 0: none.
    fn subscribe(log: &[Header], mut stretch_length: impl FnMut() -> u64) -> BTreeMap<PeerId, Vec<FeedItem>> {
        let head = log.len() as u64;
        let mut now = Now { time: Time::from_micros(5), wall: RECEIVED };
        let arrival =
            |position: u64| Arrival { position, header: &log[position as usize - 1], received: RECEIVED };
        let is_wanted = |position: &u64| arrival(*position).header.register == WANTED;
        let mut feed = Feed::new(CursorState::default(), head);
        let mut items = Vec::new();
        feed.read_start_window((1..=feed.start_window().after as u64).map(arrival), RECEIVED);
        loop {
            match feed.next_step(head, now.time) {
                FeedStep::Read(after) => {
                    let to =
                        feed.stretch_end_max(head).map_or(after, |end| end.min(after + stretch_length()));
                    if to == after {
                        items.extend(feed.accept(arrival(after + 1), iter::empty(), now));
                        continue;
                    }
                    let (wanted, others): (Vec<u64>, Vec<u64>) = (after + 1..=to).partition(is_wanted);
                    let mut skipped = SkippedNumbers::default();
                    for &Header { origin, incarnation, sequence, .. } in
                        others.iter().map(|at| arrival(*at).header)
                    {
                        skipped.numbers.add(SequenceRun {
                            origin,
                            incarnation,
                            from: sequence,
                            to: sequence,
                        });
                    }
                    feed.begin_stretch(to, wanted.iter().map(|at| arrival(*at).header), skipped, now.time);
                    for position in wanted {
                        items.extend(feed.accept(arrival(position), iter::empty(), now));
                    }
                    items.extend(feed.end_stretch(now.time));
                }
                FeedStep::Deliver(more) => items.extend(more),
                FeedStep::CaughtUp(_) => {}
                FeedStep::LookBack(_) => panic!("nothing lies before the start"),
                FeedStep::Wait(Some(until)) => now.time = until,
                FeedStep::Wait(None) => break,
            }
        }
        let mut by_origin: BTreeMap<PeerId, Vec<FeedItem>> = BTreeMap::new();
        for item in items {
            let origin = match &item {
                FeedItem::Transaction { position, .. } if is_wanted(position) => {
                    arrival(*position).header.origin
                }
                FeedItem::Transaction { .. } => continue,
                FeedItem::Gap { origin, .. } => *origin,
            };
            by_origin.entry(origin).or_default().push(item);
        }
        by_origin
    }

    /// Between origins no order is promised.
    #[test]
    fn reading_in_stretches_delivers_the_same_transactions_and_gaps_of_each_origin_as_reading_everything() {
        for seed in 0..sorcha_test_size::scale(12) {
            let mut rng = ChaCha8Rng::seed_from_u64(seed);
            let log = random_log(&mut rng);
            let expected = subscribe(&log, || 0);
            let delivered = expected
                .values()
                .flatten()
                .filter(|item| matches!(item, FeedItem::Transaction { late: false, .. }));
            assert_eq!(
                delivered.count(),
                log.iter().filter(|header| header.register == WANTED).count(),
                "seed {seed}"
            );
            for length_max in [3, 300, 3 * READ_AHEAD_MAX] {
                let found = subscribe(&log, || rng.random_range(0..=length_max));
                let mut pairs = found.values().flatten().zip(expected.values().flatten());
                let difference = pairs.find(|(found, expected)| found != expected);
                assert!(found == expected, "seed {seed}, stretches of up to {length_max}: {difference:?}");
            }
        }
    }
}
