//! Restores the order in which transactions were published: decides which can be delivered now, and which
//! wait for an earlier one. The subscription's `Feed` passes each transaction that it reads to
//! [`StreamOrder::accept`], and calls [`StreamOrder::take_overdue`] to end waits.
//!
//! In this file, a stream spans all incarnations of its origin. An origin has one stream for each private
//! register, and one that all open registers share. A peer that holds only some open registers would see
//! holes in the shared series, and has a stream for each of them instead.
//!
//! Transactions of one stream are delivered by (incarnation, sequence). One that arrives before its
//! predecessor waits for it, until the first of three limits is reached:
//! - Time (`end_of_wait`): `PREDECESSOR_WAIT` has passed, and nothing is left to read. Reconciliation that
//!   still brings transactions adds up to `CATCHING_UP_WAIT_MAX`.
//! - Distance (`is_far_behind`): `READ_AHEAD_MAX` further positions have been read. Each transaction from
//!   reconciliation restarts that count, up to `READ_AHEAD_CATCHING_UP_MAX` positions in all.
//! - Memory: more than `WAITING_MAX` transactions wait. The stream with the oldest one stops waiting.
//!
//! Time and distance count again whenever the stream advances. Neither applies while the origin's backlog is
//! on its way (see `look_back`): the stream is then *held*, for `HOLD_CHECK_INTERVAL` at a time. A new
//! incarnation's first transaction that may have overtaken a backlog has `INCARNATION_WAIT` as its time.
//!
//! When the wait ends, the missing sequences are reported as a gap. Those that still arrive are delivered and
//! marked as late, so nothing is lost.
//!
//! The next sequence of a stream is unknown before its first transaction, and after positions that retention
//! has removed. The stream then begins with the lowest sequence that has been read or announced with
//! `note_upcoming`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use sorcha_peer_core::envelope::Header;
use sorcha_peer_core::sequence::{Counter, Series};
use sorcha_peer_core::types::{PeerId, Time};

use super::Run;
use super::skipped::SequenceRun;

/// How long a transaction waits for its predecessors after its arrival. Reconciliation runs every 10 s.
pub const PREDECESSOR_WAIT: Duration = Duration::from_secs(10);
/// How long the first transaction of an incarnation waits for a sign that the previous one has a backlog.
/// Guess.
const INCARNATION_WAIT: Duration = Duration::from_millis(500);
/// How often a waiting stream asks whether its backlog is still on its way. Guess.
const HOLD_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// A transaction stops waiting for its predecessors once this many further positions have been read. Guess:
/// reordering in the store is local.
pub(super) const READ_AHEAD_MAX: u64 = 4096;
/// The limit that replaces `READ_AHEAD_MAX` during reconciliation. After an outage, several peers each send
/// their own transactions first, so predecessors can lie much further on. Guess.
const READ_AHEAD_CATCHING_UP_MAX: u64 = 65_536;
/// How much longer a transaction waits at most during reconciliation. Guess: tens of thousands arrive within
/// a minute, and a sequence that never arrives must not block its origin for ever.
const CATCHING_UP_WAIT_MAX: Duration = Duration::from_secs(120);
/// The limit on waiting transactions in one subscription, 1.6 MB. Guess: as many as one origin accepts during
/// an outage.
const WAITING_MAX: usize = 16_384;
/// The limit on streams that one subscription remembers, a few MB. Beyond it, a stream without waiting
/// transactions is forgotten.
const STREAMS_MAX: usize = 16_384;
/// The limit on `StreamOrder::before_unknown`, 0.3 MB. A number beyond it may be reported as missing. Guess.
const BEFORE_UNKNOWN_MAX: usize = 4096;

/// Something to deliver to the subscriber.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FeedItem {
    /// The transaction at this position.
    Transaction {
        position: u64,
        /// A later transaction of its stream was delivered before.
        late: bool,
    },
    /// The sequences `from..=to`, which have not arrived.
    Gap {
        origin: PeerId,
        incarnation: u64,
        from: u64,
        to: u64,
        /// The register within which they are numbered; `None`: the series that all open registers share.
        register: Option<String>,
    },
}

/// A transaction's place in its stream: the origin's incarnation, and the sequence number.
type Number = (u64, u64);

/// The stream of a transaction and its number there. `None` if its origin has set no sequence for its
/// register: it is delivered unordered.
fn locate(header: &Header, is_by_register: bool) -> Option<(Counter, Number)> {
    let (series, sequence) = Series::of(header, is_by_register)?;
    Some((Counter { origin: header.origin, series }, (header.incarnation, sequence)))
}

/// A transaction that waits for its predecessors, or a waiting run of sequence numbers that the filter
/// excludes.
#[derive(Debug)]
struct Waiting {
    position: u64,
    /// For a run of excluded numbers, its last sequence. Nothing is delivered for such a run.
    skipped_to: Option<u64>,
    /// `READ_AHEAD_MAX` counts from here: the position, plus later positions that the log skipped at a
    /// restart.
    counted_from: u64,
    /// The end of the wait, unless `end_of_wait` extends it.
    until: Time,
    /// The transaction is the first of an incarnation, and may have overtaken the backlog of the previous
    /// incarnation.
    has_overtaken: bool,
}

/// The state of one stream: the number to deliver next, and the transactions that wait for it.
#[derive(Debug, Default)]
struct StreamQueue {
    /// The register that [`FeedItem::Gap`] reports.
    register: Option<String>,
    incarnation: u64,
    next: u64,
    /// Position from which `next` was learned; 0 if it is unknown.
    learned_at: u64,
    waiting: BTreeMap<Number, Waiting>,
    /// Numbers that overtook a backlog before the subscription started. They are neither delivered nor
    /// missing.
    before_start: BTreeSet<Number>,
    /// The position of the last transaction that let the stream advance. The read-ahead limit counts from
    /// here at the earliest.
    advanced_at: u64,
    /// The deadline of that transaction. While a stream advances, its waiting transactions wait at least
    /// until then.
    advances_until: Time,
    /// The stream is held until this time, because the peer has said that earlier transactions of the origin
    /// are on their way. Only `WAITING_MAX` ends a wait sooner.
    held_until: Time,
    /// The last transaction in order came by reconciliation, so the end of its incarnation may still follow.
    is_catching_up: bool,
}

impl StreamQueue {
    /// The transaction at `position` has let the stream advance.
    fn note_advance(&mut self, position: u64, until: Time, is_reconciled: bool) {
        self.advanced_at = position;
        self.advances_until = until;
        self.is_catching_up = is_reconciled;
    }

    /// The missing sequences that a transaction has to wait for, within its own incarnation. If `next` is 3
    /// and `before_start` has 5, then sequence 8 waits for the runs 3-4 and 6-7.
    fn missing_before(&self, (incarnation, sequence): Number) -> impl Iterator<Item = Run> {
        let mut next =
            if incarnation == self.incarnation { self.next.min(sequence) } else { sequence.min(1) };
        let arrived = self.before_start.range((incarnation, next)..(incarnation, sequence));
        arrived.map(|number| number.1).chain([sequence]).filter_map(move |end| {
            let from = std::mem::replace(&mut next, end.saturating_add(1));
            (from < end).then(|| (from, end - 1))
        })
    }

    /// Continues the stream at the lowest of the `candidates` that it has not passed. Returns the gap before
    /// that number, if the previous sequence is known.
    fn continue_at_lowest(
        &mut self,
        origin: PeerId,
        candidates: impl Iterator<Item = Number>,
    ) -> Option<FeedItem> {
        let next = (self.incarnation, self.next);
        let (incarnation, sequence) = candidates.filter(|number| *number >= next).min()?;
        self.incarnation = incarnation;
        self.next = sequence;
        let (expected_incarnation, expected_sequence) = next;
        let is_gap =
            self.learned_at > 0 && incarnation == expected_incarnation && sequence > expected_sequence;
        is_gap.then(|| FeedItem::Gap {
            origin,
            incarnation,
            from: expected_sequence,
            to: sequence - 1,
            register: self.register.clone(),
        })
    }

    /// Moves the waiting transactions that follow without a gap to `items`. Returns how many.
    fn release(&mut self, items: &mut Vec<FeedItem>) -> usize {
        let mut count = 0;
        while let Some((&(incarnation, sequence), first)) = self.waiting.first_key_value() {
            let is_next = (incarnation, sequence) <= (self.incarnation, self.next)
                || !first.has_overtaken && self.missing_before((incarnation, sequence)).next().is_none();
            if !is_next {
                break;
            }
            let late = (incarnation, sequence) < (self.incarnation, self.next);
            let Waiting { position, skipped_to, .. } = *first;
            self.waiting.pop_first();
            if skipped_to.is_none() {
                items.push(FeedItem::Transaction { position, late });
            }
            let next = (incarnation, skipped_to.unwrap_or(sequence).saturating_add(1));
            (self.incarnation, self.next) = next.max((self.incarnation, self.next));
            count += 1;
        }
        count
    }
}

/// All streams of one subscription.
#[derive(Debug, Default)]
pub(super) struct StreamOrder {
    /// Each open register has streams of its own.
    is_by_register: bool,
    streams: BTreeMap<Counter, StreamQueue>,
    /// The number of waiting entries in all streams.
    waiting: usize,
    /// A stream was evicted, so a stream that seems new may have had transactions before.
    has_evicted: bool,
    /// For streams without a delivered transaction: the lowest number that [`Self::note_upcoming`] was given.
    upcoming: BTreeMap<Counter, Number>,
    /// The numbers that [`Self::note_before_start`] was given for streams without a queue. They wait here,
    /// because a subscription looks back only once, and an earlier number may still begin the stream.
    before_unknown: BTreeSet<(Counter, Number)>,
    /// Last position whose transaction retention has removed; 0 if there is none.
    removed_to: u64,
    /// Last position that reconciliation has filled.
    reconciled_to: u64,
    /// Until this time, reconciliation may bring more transactions, so waiting transactions keep waiting.
    reconciles_until: Time,
}

impl StreamOrder {
    pub(super) fn order_by_register(&mut self) {
        self.is_by_register = true;
    }

    /// Records a transaction that was delivered or acknowledged before this subscription. Returns those that
    /// waited for it.
    pub(super) fn mark_delivered(&mut self, header: &Header, position: u64) -> Vec<FeedItem> {
        let mut items = Vec::new();
        let Some((stream, (incarnation, sequence))) = locate(header, self.is_by_register) else {
            return items;
        };
        let queue = self.queue(stream, &header.register);
        if (incarnation, sequence) >= (queue.incarnation, queue.next) {
            queue.incarnation = incarnation;
            queue.next = sequence.saturating_add(1);
            queue.learned_at = position;
            self.waiting -= queue.release(&mut items);
        }
        items
    }

    /// Whether a transaction of a known stream would have to wait.
    pub(super) fn lacks_predecessor(&self, header: &Header) -> bool {
        let Some((stream, number)) = locate(header, self.is_by_register) else { return false };
        self.streams.get(&stream).is_some_and(|queue| {
            number.0 >= queue.incarnation && queue.missing_before(number).next().is_some()
        })
    }

    /// Records a transaction that lies before the start of the subscription but is ahead of its stream, so
    /// that its number is not reported as missing.
    pub(super) fn note_before_start(&mut self, header: &Header) {
        let Some((stream, number)) = locate(header, self.is_by_register) else { return };
        if let Some(queue) = self.streams.get_mut(&stream) {
            if number >= (queue.incarnation, queue.next) {
                queue.before_start.insert(number);
            }
        } else if self.before_unknown.len() < BEFORE_UNKNOWN_MAX {
            self.before_unknown.insert((stream, number));
        }
    }

    /// If the transaction's stream is new, lets it continue after the number that `last` returns, which was
    /// acknowledged at another peer.
    pub(super) fn continue_after(&mut self, header: &Header, last: impl FnOnce(Series) -> Option<u64>) {
        let Some((stream, (incarnation, _))) = locate(header, self.is_by_register) else { return };
        if let Some(last) = (!self.streams.contains_key(&stream)).then(|| last(stream.series)).flatten() {
            let learned_at = self.removed_to + 1;
            let queue = self.queue(stream, &header.register);
            queue.incarnation = incarnation;
            queue.next = last.saturating_add(1);
            queue.learned_at = learned_at;
        }
    }

    /// Records a transaction that is not read yet, so that a new stream starts at its lowest sequence.
    pub(super) fn note_upcoming(&mut self, header: &Header) {
        let Some((stream, number)) = locate(header, self.is_by_register) else { return };
        let lowest = self.upcoming.entry(stream).or_insert(number);
        *lowest = number.min(*lowest);
    }

    /// Records that retention has removed transactions up to this position. They may be of any origin, so
    /// every stream has to learn its next sequence again.
    pub(super) fn note_removed(&mut self, to: u64) {
        self.removed_to = to;
    }

    /// Records that reconciliation has brought the transaction at this position, and may bring more until
    /// `until`.
    pub(super) fn note_reconciled(&mut self, position: u64, until: Time) {
        self.reconciled_to = self.reconciled_to.max(position);
        self.reconciles_until = self.reconciles_until.max(until);
    }

    /// Extends the wait of each stream whose origin has earlier transactions on their way (`is_awaited`).
    pub(super) fn hold(&mut self, is_awaited: impl Fn(&PeerId) -> bool, now: Time) {
        if self.waiting == 0 {
            return;
        }
        for (Counter { origin, .. }, queue) in &mut self.streams {
            if !queue.waiting.is_empty() && is_awaited(origin) {
                queue.held_until = now + HOLD_CHECK_INTERVAL;
            }
        }
    }

    fn end_of_wait(&self, queue: &StreamQueue, waiting: &Waiting) -> Time {
        let is_first =
            || queue.waiting.values().next().is_some_and(|first| first.position == waiting.position);
        if waiting.has_overtaken && is_first() {
            // No sequence number shows whether the previous incarnation is complete, so the wait is only
            // `INCARNATION_WAIT` from the arrival (`until` minus `PREDECESSOR_WAIT`), unless the stream is
            // held.
            return (waiting.until + INCARNATION_WAIT).before(PREDECESSOR_WAIT).max(queue.held_until);
        }
        let for_reconciliation = self.reconciles_until.min(waiting.until + CATCHING_UP_WAIT_MAX);
        waiting.until.max(queue.held_until).max(queue.advances_until).max(for_reconciliation)
    }

    /// Whether so many positions have been read after a waiting transaction that its predecessors are no
    /// longer expected.
    fn is_far_behind(&self, queue: &StreamQueue, waiting: &Waiting, read_to: u64) -> bool {
        let from = waiting.counted_from.max(queue.advanced_at);
        let is_far_past_reconciled = self.reconciled_to.max(from) + READ_AHEAD_MAX <= read_to;
        is_far_past_reconciled || from + READ_AHEAD_CATCHING_UP_MAX <= read_to
    }

    /// Records that the next `count` positions were never assigned, so that they do not count towards the
    /// read-ahead limit.
    pub(super) fn skip_unassigned(&mut self, count: u64) {
        for waiting in self.streams.values_mut().flat_map(|queue| queue.waiting.values_mut()) {
            waiting.counted_from = waiting.counted_from.saturating_add(count);
        }
        self.reconciled_to = self.reconciled_to.saturating_add(count);
    }

    /// Adds a transaction that was read, and returns what can be delivered now. A transaction whose number
    /// lies before its stream's next number is delivered at once, as late. Any other joins the stream's
    /// waiting transactions, and those that then follow without a gap are released.
    ///
    /// - `is_from_first`: the subscription began before its incarnation did, so it will see sequence 1.
    /// - `until`: the deadline of its wait for predecessors.
    /// - `following`: transactions read in the same batch after it.
    pub(super) fn accept<'a>(
        &mut self,
        header: &Header,
        position: u64,
        is_from_first: bool,
        until: Time,
        following: impl Iterator<Item = &'a Header>,
    ) -> Vec<FeedItem> {
        let mut items = Vec::new();
        let origin = header.origin;
        let removed_to = self.removed_to;
        let is_by_register = self.is_by_register;
        let Some((stream, number)) = locate(header, is_by_register) else {
            return vec![FeedItem::Transaction { position, late: false }];
        };
        // The feed calls `note_reconciled` first if this transaction came by reconciliation.
        let is_reconciled = self.reconciled_to == position;
        // Whether this transaction arrived at most `CATCHING_UP_WAIT_MAX` after the last one that
        // reconciliation brought.
        let is_in_backlog = until <= self.reconciles_until + CATCHING_UP_WAIT_MAX;
        let upcoming = self.upcoming.remove(&stream);
        // If the subscription will see sequence 1, the stream waits for it instead of starting at the lowest
        // number seen so far.
        let expects_sequence_one = is_from_first && removed_to == 0 && !self.has_evicted;
        let queue = self.queue(stream, &header.register);
        if number < (queue.incarnation, queue.next) {
            return vec![FeedItem::Transaction { position, late: true }];
        }
        // The next sequence was never learned, or retention may have removed it since.
        let is_next_unknown = queue.learned_at <= removed_to;
        if is_next_unknown {
            let following = following
                .filter(|other| other.origin == origin)
                .filter_map(|other| locate(other, is_by_register))
                .filter_map(|(other, number)| (other == stream).then_some(number));
            let waiting = queue.waiting.keys().next().copied();
            let candidates = following.chain(upcoming).chain(waiting).chain([number]);
            if !expects_sequence_one {
                items.extend(queue.continue_at_lowest(origin, candidates));
            }
            queue.learned_at = position;
        }
        let (incarnation, sequence) = number;
        // The usual case needs no place in the queue.
        if queue.waiting.is_empty() && number == (queue.incarnation, queue.next) {
            queue.next = sequence.saturating_add(1);
            queue.note_advance(position, until, is_reconciled);
            items.push(FeedItem::Transaction { position, late: false });
            return items;
        }
        let begins_incarnation = incarnation > queue.incarnation && sequence == 1;
        // The origin has restarted, and its first new transaction came directly while reconciliation was
        // still bringing the older ones. More of those may follow, so the new transaction waits.
        let has_overtaken = begins_incarnation && queue.is_catching_up && is_in_backlog && !is_reconciled;

        let waiting = Waiting { position, skipped_to: None, counted_from: position, until, has_overtaken };
        let replaced = queue.waiting.insert(number, waiting);
        // Only a faulty origin gives two transactions one number. The first is delivered at once, so that
        // neither is lost.
        let first = replaced.as_ref().filter(|first| first.skipped_to.is_none());
        items.extend(first.map(|first| FeedItem::Transaction { position: first.position, late: false }));
        let released = queue.release(&mut items);
        if released > 0 {
            queue.note_advance(position, until, is_reconciled);
        }
        self.waiting = self.waiting + usize::from(replaced.is_none()) - released;
        while self.waiting > WAITING_MAX {
            self.skip_missing_of_oldest(&mut items);
        }
        items
    }

    /// Like [`Self::accept`], for a run of sequence numbers that the filter excludes. Their transactions are
    /// open ones between the positions `from` and `to`, and are not read. Returns what can be delivered now.
    pub(super) fn accept_skipped(
        &mut self,
        run: SequenceRun,
        (from, to): (u64, u64),
        now: Time,
    ) -> Vec<FeedItem> {
        let mut items = Vec::new();
        let removed_to = self.removed_to;
        let stream = Counter { origin: run.origin, series: Series::AllOpen };
        let number = (run.incarnation, run.from);
        let upcoming = self.upcoming.get(&stream).copied();
        let queue = self.queue(stream, "");
        if (run.incarnation, run.to) < (queue.incarnation, queue.next) || queue.waiting.contains_key(&number)
        {
            return items;
        }
        if queue.learned_at <= removed_to {
            let first = number.max((queue.incarnation, queue.next));
            let candidates = upcoming.into_iter().chain(queue.waiting.keys().next().copied()).chain([first]);
            items.extend(queue.continue_at_lowest(run.origin, candidates));
            queue.learned_at = from;
        }
        queue.waiting.insert(
            number,
            Waiting {
                position: to,
                skipped_to: Some(run.to),
                counted_from: to,
                until: now,
                has_overtaken: false,
            },
        );
        let released = queue.release(&mut items);
        self.waiting = self.waiting + 1 - released;
        while self.waiting > WAITING_MAX {
            self.skip_missing_of_oldest(&mut items);
        }
        items
    }

    /// Releases the transactions that have waited long enough, with gaps for their missing predecessors. A
    /// stream that is held for its backlog releases nothing. Deadlines apply only if `is_read`, which means
    /// that the whole log has been read. The read-ahead limit applies before that too.
    pub(super) fn take_overdue(&mut self, read_to: u64, is_read: bool, now: Time) -> Vec<FeedItem> {
        let mut items = Vec::new();
        while self.waiting > 0 {
            let is_due = |queue: &StreamQueue| {
                let is_held = queue.held_until > now;
                let is_advancing = !is_read && queue.advanced_at >= read_to;
                let has_waited_enough = |waiting: &Waiting| {
                    self.is_far_behind(queue, waiting, read_to)
                        || is_read && self.end_of_wait(queue, waiting) <= now
                };
                !is_held && !is_advancing && queue.waiting.values().any(has_waited_enough)
            };
            let found = self.streams.iter().find(|(_, queue)| is_due(queue));
            let Some(stream) = found.map(|(stream, _)| *stream) else { break };
            self.skip_missing(stream, &mut items);
        }
        items
    }

    pub(super) fn deadline(&self) -> Option<Time> {
        self.all_waiting().map(|(queue, waiting)| self.end_of_wait(queue, waiting)).min()
    }

    pub(super) fn lowest_waiting(&self) -> Option<u64> {
        self.all_waiting().map(|(_, waiting)| waiting.position).min()
    }

    fn all_waiting(&self) -> impl Iterator<Item = (&StreamQueue, &Waiting)> {
        // Most of the time nothing waits, and there may be many streams.
        let streams = if self.waiting == 0 { None } else { Some(self.streams.values()) };
        streams
            .into_iter()
            .flatten()
            .flat_map(|queue| queue.waiting.values().map(move |waiting| (queue, waiting)))
    }

    /// The queue of a stream, which is created if necessary. At `STREAMS_MAX`, a stream without waiting
    /// transactions is evicted first.
    fn queue(&mut self, stream: Counter, register: &str) -> &mut StreamQueue {
        if self.streams.len() >= STREAMS_MAX && !self.streams.contains_key(&stream) {
            let idle = self.streams.iter().find(|(_, queue)| queue.waiting.is_empty());
            if let Some(idle) = idle.map(|(stream, _)| *stream) {
                self.streams.remove(&idle);
                self.has_evicted = true;
            }
        }
        self.streams.entry(stream).or_insert_with(|| {
            let of_stream = (stream, (0, 0))..=(stream, (u64::MAX, u64::MAX));
            let before_start = self.before_unknown.extract_if(of_stream, |_| true);
            StreamQueue {
                register: (stream.series != Series::AllOpen).then(|| register.to_owned()),
                next: 1,
                before_start: before_start.map(|(_, number)| number).collect(),
                ..StreamQueue::default()
            }
        })
    }

    fn skip_missing_of_oldest(&mut self, items: &mut Vec<FeedItem>) {
        let first = |queue: &StreamQueue| queue.waiting.values().map(|waiting| waiting.position).min();
        let positions = self.streams.iter().filter_map(|(stream, queue)| Some((first(queue)?, *stream)));
        if let Some((_, stream)) = positions.min() {
            self.skip_missing(stream, items);
        }
    }

    /// Continues a stream without the sequences that are missing, and reports them as a gap.
    fn skip_missing(&mut self, stream: Counter, items: &mut Vec<FeedItem>) {
        let Some(queue) = self.streams.get_mut(&stream) else { return };
        let Some((incarnation, sequence)) = queue.waiting.keys().next().copied() else { return };
        for (from, to) in queue.missing_before((incarnation, sequence)) {
            items.push(FeedItem::Gap {
                origin: stream.origin,
                incarnation,
                from,
                to,
                register: queue.register.clone(),
            });
        }
        queue.incarnation = incarnation;
        queue.next = sequence;
        self.waiting -= queue.release(items);
    }
}

#[cfg(test)]
mod tests;
