//! Turns the log into the events of one subscription: transactions, gaps and erasures. [`Feed`] decides their
//! order. This module decides what to read, and whether each position is delivered or skipped. It does no
//! I/O: its owner calls [`Reader::poll_output`], performs the requested reads, and passes their results to
//! [`Reader::handle`].
//!
//! Far behind the end of the log, a subscription with a filter reads in *stretches*: ranges of positions from
//! which the store's index selects the transactions that may match.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use sorcha_peer_core::register::RegisterId;
use sorcha_peer_core::sequence::{Series, Stream};
use sorcha_peer_core::types::{Now, PeerId, Time};

use crate::cursor_view::CursorView;
use crate::delivery::{
    Arrival, CursorState, Feed, FeedItem, FeedStep, FilteredLog, LogItem, Progress, Run, RunSet,
    StoredErasure, StoredTransaction, TooManyUnacknowledged,
};
use crate::erasures::ErasureFeed;
use crate::failover::Selection;
use crate::filter::Filter;
use crate::storage::{LogData, LogRead, StoreView, is_erased};

/// Transactions read from the store at a time. With fewer, a subscriber on a busy machine cannot catch up.
const READ_MAX: usize = 256;

/// An event that is sent to a subscriber.
#[derive(Debug, Clone)]
pub enum Event {
    Transaction {
        stored: StoredTransaction,
        /// A later transaction of its origin was delivered before.
        late: bool,
        /// The number of this delivery attempt, from 1, in a consumer's batch. Always 0 in a stream.
        attempt: u32,
    },
    /// Positions whose transactions the subscriber does not get.
    Gap(Run, GapCause),
    OriginGap(OriginGap),
    Erasure(StoredErasure),
    /// Everything that the store held at the start is delivered, up to this position.
    CaughtUp(u64),
}

impl Event {
    /// The positions that the subscriber has to acknowledge for this event.
    pub fn mark(&self) -> Option<Mark> {
        match self {
            Self::Transaction { stored, .. } => Some(Mark::Delivered(stored.position)),
            Self::Gap(run, GapCause::Removed) => Some(Mark::Gap(*run)),
            _ => None,
        }
    }
}

/// Why a subscriber does not get some positions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum GapCause {
    /// Retention has removed their transactions.
    Removed,
    /// The client asked to resume after these positions, but this store never assigned them.
    Unassigned,
    /// A peer before 0.5.0, or one that has created the cursor a second time, has passed some transactions
    /// under another filter. Their positions are not known.
    OtherFilter,
}

/// Sequence numbers of an origin that have not arrived.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OriginGap {
    pub origin: PeerId,
    pub incarnation: u64,
    pub numbers: Run,
    /// The register within which they are numbered; `None`: the series that all open registers share.
    pub register: Option<String>,
}

/// What has become of positions that a subscription has read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mark {
    /// The transaction at this position was sent to the subscriber.
    Delivered(u64),
    /// The positions were reported to the subscriber as a gap.
    Gap(Run),
    /// The cursor may pass them without telling the subscriber.
    Skipped(Run),
}

impl Mark {
    /// Records this in the progress of its subscription.
    pub fn apply(self, progress: &mut Progress) -> Result<(), TooManyUnacknowledged> {
        match self {
            Self::Delivered(position) => progress.add_delivered(position),
            Self::Gap(run) => progress.add_gap(run),
            Self::Skipped(run) => progress.add_skipped(run),
        }
    }
}

/// What the owner of a [`Reader`] does next.
#[derive(Debug)]
pub enum ReaderOutput {
    /// Pass the result to [`Reader::handle`]. If the read fails, the next poll asks for it again.
    Read(LogRead),
    Deliver(Event),
    /// Record positions that are not delivered.
    Record(Mark),
    /// Poll again when the log grows, or at this time.
    Wait(Option<Time>),
}

/// The result of a read, queued until the steps before it are done.
#[derive(Debug)]
enum Step {
    /// An item from the feed, which still has to be checked against the filter.
    Ordered(FeedItem),
    Ready(ReaderOutput),
}

/// What a read that the reader has requested is for.
#[derive(Debug, Clone, Copy)]
enum PendingRead {
    /// The transactions around the start. This is always the first read.
    StartWindow,
    /// Earlier transactions, from which the feed learns where each origin's sequence numbers continue.
    LookBack,
    /// The next part of the log. `unread` are the positions that were unread when the read was requested.
    Log { unread: Run },
    /// Transactions that had to wait for an earlier one of their origin, and are no longer in the cache.
    Uncached,
}

/// The reading side of one subscription.
#[derive(Debug)]
pub struct Reader {
    filter: Arc<Filter>,
    feed: Feed,
    /// `None` for a subscription without a cursor.
    cursor: Option<CursorView>,
    /// The filter with which the store can leave out other transactions. `None`: every transaction has to be
    /// read.
    relevant: Option<Arc<Selection>>,
    /// `None` until the transactions around the start are read.
    erasures: Option<ErasureFeed>,
    delivers_erasures: bool,
    keeps_erased: bool,
    /// The last read that was requested, until its result arrives.
    pending_read: Option<PendingRead>,
    steps: VecDeque<Step>,
    /// The transactions of the last reads, by position. `None`: retention has removed the transaction.
    cache: BTreeMap<u64, Option<StoredTransaction>>,
}

impl Reader {
    /// Creates a reader that starts after the acknowledged positions. `unassigned` are positions that the
    /// client has named but this store never assigned; they are reported as a gap first.
    pub fn new(
        filter: Arc<Filter>,
        acknowledged: CursorState,
        unassigned: Option<Run>,
        store: &dyn StoreView,
    ) -> Self {
        let feed = Feed::new(acknowledged, store.head());
        let gap =
            unassigned.map(|run| Step::Ready(ReaderOutput::Deliver(Event::Gap(run, GapCause::Unassigned))));
        Self {
            relevant: (!filter.selection.matches_all()).then(|| Arc::new(filter.selection.clone())),
            filter,
            feed: if store.is_partial() { feed.by_register() } else { feed },
            cursor: None,
            erasures: None,
            delivers_erasures: false,
            keeps_erased: false,
            pending_read: None,
            steps: gap.into_iter().collect(),
            cache: BTreeMap::new(),
        }
    }

    /// Sets whether erasures are delivered between the transactions.
    #[must_use]
    pub fn with_erasures(self, delivers_erasures: bool) -> Self {
        Self { delivers_erasures, ..self }
    }

    /// Sets whether erased transactions are delivered too. The owner must then leave out their bodies.
    #[must_use]
    pub fn keeping_erased(self, keeps_erased: bool) -> Self {
        Self { keeps_erased, ..self }
    }

    /// Makes this the reader of a cursor. With `has_missed`, the subscriber first gets a gap for what the
    /// cursor has passed under another filter.
    pub(crate) fn for_cursor(mut self, cursor: CursorView, has_missed: bool) -> Self {
        if has_missed {
            let position = self.feed.start_window().position;
            self.push(ReaderOutput::Deliver(Event::Gap((position, position), GapCause::OtherFilter)));
        }
        Self { cursor: Some(cursor), ..self }
    }

    pub(crate) fn next_erasure(&mut self, store: &dyn StoreView) -> Option<StoredErasure> {
        self.erasures.as_mut()?.next(store, &self.filter)
    }

    /// Takes back an erasure that a consumer has not handled, to deliver it again.
    pub(crate) fn return_erasure(&mut self, erasure: StoredErasure) {
        self.erasures.as_mut().expect("the erasure came from this feed").give_back(erasure);
    }

    /// The next thing to do. The first output requests the transactions around the start. After that, the
    /// queued `steps` go first, and the feed is asked for more only when none is left.
    pub fn poll_output(&mut self, now: Time, store: &dyn StoreView) -> ReaderOutput {
        // `erasures` is set by the first read, so `None` means that nothing has been read yet.
        if self.erasures.is_none() {
            return self.request(PendingRead::StartWindow, LogRead::Window(self.feed.start_window()));
        }
        loop {
            if let Some(Step::Ordered(FeedItem::Transaction { position, .. })) = self.steps.front()
                && !self.cache.contains_key(position)
            {
                return self.request(PendingRead::Uncached, LogRead::Positions(self.find_uncached()));
            }
            let output = match self.steps.pop_front() {
                Some(Step::Ready(output)) => Some(output),
                Some(Step::Ordered(item)) => self.classify(item, store),
                None => self.advance_feed(now, store),
            };
            if let Some(output) = output {
                return output;
            }
        }
    }

    fn request(&mut self, purpose: PendingRead, read: LogRead) -> ReaderOutput {
        self.pending_read = Some(purpose);
        ReaderOutput::Read(read)
    }

    /// The next transactions that have to be read again, because they had to wait for an earlier one of their
    /// origin.
    fn find_uncached(&self) -> Vec<u64> {
        let positions = self.steps.iter().take(READ_MAX).filter_map(|step| match step {
            Step::Ordered(FeedItem::Transaction { position, .. }) => Some(*position),
            _ => None,
        });
        let mut uncached: Vec<u64> =
            positions.filter(|position| !self.cache.contains_key(position)).collect();
        uncached.sort_unstable();
        uncached
    }

    /// Returns the next erasure, or else the feed's next step. `None`: the feed has queued items in `steps`.
    fn advance_feed(&mut self, now: Time, store: &dyn StoreView) -> Option<ReaderOutput> {
        self.cache.clear();
        let head = store.head();
        if self.delivers_erasures
            && let Some(erasure) = self.next_erasure(store)
        {
            return Some(ReaderOutput::Deliver(Event::Erasure(erasure)));
        }
        if let Some(cursor) = &mut self.cursor {
            cursor.refresh(store);
        }
        // The feed waits longer for an origin's missing numbers while those transactions are on their way.
        self.feed.hold(|origin| store.awaits_backlog(origin), now);
        Some(match self.feed.next_step(head, now) {
            FeedStep::CaughtUp(position) => ReaderOutput::Deliver(Event::CaughtUp(position)),
            FeedStep::Wait(until) => ReaderOutput::Wait(until),
            FeedStep::LookBack(window) => self.request(PendingRead::LookBack, LogRead::Window(window)),
            FeedStep::Read(position) => {
                let purpose = PendingRead::Log { unread: (position + 1, head) };
                let stretch = self.plan_stretch(position, store);
                self.request(purpose, LogRead::After { position, limit: READ_MAX, stretch })
            }
            FeedStep::Deliver(items) => {
                self.steps.extend(items.into_iter().map(Step::Ordered));
                return None;
            }
        })
    }

    /// The last position and the filter of the next stretch; `None` if every transaction has to be read.
    fn plan_stretch(&self, position: u64, store: &dyn StoreView) -> Option<(u64, Arc<Selection>)> {
        let end_max = self.feed.stretch_end_max(store.head())?;
        let relevant = self.relevant.as_ref()?;
        Some(match self.cursor.as_ref().and_then(|cursor| cursor.narrow(relevant, position, store)) {
            Some((end, narrowed)) => (end.min(end_max), Arc::new(narrowed)),
            None => (end_max, Arc::clone(relevant)),
        })
    }

    /// Takes the result of the read that the last poll has asked for.
    pub fn handle(&mut self, now: Now, data: LogData, store: &dyn StoreView) {
        match self.pending_read.take().expect("each result answers a read") {
            PendingRead::StartWindow => self.accept_start_window(now, &data.into_transactions()),
            PendingRead::LookBack => {
                let window = data.into_transactions();
                let arrivals: Vec<_> = window.iter().map(to_arrival).collect();
                self.feed.look_back(&arrivals);
            }
            PendingRead::Log { unread } => match data {
                // Retention has removed the rest of the log since the read was requested.
                LogData::Items(items) if items.is_empty() => self.accept_removed(unread, store),
                LogData::Items(items) => self.accept_items(now, items, store),
                LogData::Stretch(stretch) => self.accept_stretch(now, unread.0, stretch),
                _ => panic!("a part of the log was requested"),
            },
            PendingRead::Uncached => self.refill_cache(data.into_transactions()),
        }
    }

    fn accept_start_window(&mut self, now: Now, window: &[StoredTransaction]) {
        let start = self.feed.start_window().position;
        let last_acknowledged = window.iter().rfind(|stored| stored.position <= start);
        self.erasures = Some(ErasureFeed::after(last_acknowledged));
        self.feed.read_start_window(window.iter().map(to_arrival), now.wall);
    }

    /// Takes the transactions that were read again. Those that the store did not return count as removed.
    fn refill_cache(&mut self, found: Vec<StoredTransaction>) {
        for position in self.find_uncached() {
            self.cache.insert(position, None);
        }
        for stored in found {
            self.cache.insert(stored.position, Some(stored));
        }
    }

    fn accept_items(&mut self, now: Now, items: Vec<LogItem>, store: &dyn StoreView) {
        let mut items = items.into_iter();
        while let Some(item) = items.next() {
            match item {
                // This transaction's predecessor may lie before the part of the log that was read. The rest
                // of the batch is dropped, and read again later.
                LogItem::Transaction(stored) if self.feed.postpones(stored.envelope.header()) => break,
                LogItem::Transaction(stored) => self.accept_transaction(now, stored, items.as_slice()),
                LogItem::Removed { from, to } => self.accept_removed((from, to), store),
                LogItem::Unassigned { from, to } => {
                    self.feed.skip_unassigned((from, to));
                    self.steps.extend(skip((from, to)));
                }
            }
        }
    }

    /// Takes a stretch that begins at the position `from`. Skips the positions between its transactions.
    fn accept_stretch(&mut self, now: Now, from: u64, stretch: FilteredLog) {
        let FilteredLog { to, transactions, skipped } = stretch;
        self.feed.begin_stretch(
            to,
            transactions.iter().map(|stored| stored.envelope.header()),
            skipped,
            now.time,
        );
        let mut next = from;
        for stored in transactions {
            self.steps.extend(skip((next, stored.position - 1)));
            next = stored.position + 1;
            self.accept_transaction(now, stored, &[]);
        }
        self.steps.extend(skip((next, to)));
        self.steps.extend(self.feed.end_stretch(now.time).into_iter().map(Step::Ordered));
    }

    fn accept_transaction(&mut self, now: Now, stored: StoredTransaction, following: &[LogItem]) {
        if let Some(cursor) = &self.cursor {
            let header = stored.envelope.header();
            // A series that is new to the feed continues after the numbers that the cursor has passed at
            // other peers, so that the feed does not wait for those numbers.
            self.feed.continue_after(header, |series| cursor.last_before(header, series));
        }
        let following = following.iter().filter_map(|item| match item {
            LogItem::Transaction(stored) => Some(stored.envelope.header()),
            LogItem::Removed { .. } | LogItem::Unassigned { .. } => None,
        });
        let deliverable = self.feed.accept(to_arrival(&stored), following, now);
        self.steps.extend(deliverable.into_iter().map(Step::Ordered));
        self.cache.insert(stored.position, Some(stored));
    }

    /// Takes positions whose transactions retention has removed. Only the unacknowledged ones can become a
    /// gap.
    fn accept_removed(&mut self, run: Run, store: &dyn StoreView) {
        self.feed.skip_removed(run);
        let mut next = run.0;
        let unacknowledged = self.feed.unacknowledged_in(run).into_iter();
        let parts = unacknowledged
            .flat_map(|run| self.cursor.as_ref().map_or_else(|| vec![run], |cursor| cursor.split(run)));
        let gaps: RunSet = parts.filter(|part| self.has_missed(*part, store)).collect();
        for &(from, to) in gaps.iter() {
            self.steps.extend(skip((next, from - 1)));
            self.push(ReaderOutput::Deliver(Event::Gap((from, to), GapCause::Removed)));
            next = to + 1;
        }
        self.steps.extend(skip((next, run.1)));
    }

    fn push(&mut self, output: ReaderOutput) {
        self.steps.push_back(Step::Ready(output));
    }

    /// Decides what the subscriber gets for an item of the feed. `None`: a gap that is not reported.
    fn classify(&mut self, item: FeedItem, store: &dyn StoreView) -> Option<ReaderOutput> {
        match item {
            FeedItem::Gap { origin, incarnation, from, to, register } => {
                let gap = OriginGap { origin, incarnation, numbers: (from, to), register };
                self.is_reported(&gap, store).then_some(ReaderOutput::Deliver(Event::OriginGap(gap)))
            }
            FeedItem::Transaction { position, late } => Some(match self.cache.remove(&position).flatten() {
                Some(stored) => self.classify_transaction(stored, late, store),
                None if self.has_missed((position, position), store) => {
                    ReaderOutput::Deliver(Event::Gap((position, position), GapCause::Removed))
                }
                None => ReaderOutput::Record(Mark::Skipped((position, position))),
            }),
        }
    }

    fn classify_transaction(
        &self,
        stored: StoredTransaction,
        late: bool,
        store: &dyn StoreView,
    ) -> ReaderOutput {
        let position = stored.position;
        if self.filter.matches(&stored) && self.needs_delivery(&stored, store) {
            ReaderOutput::Deliver(Event::Transaction { stored, late, attempt: 0 })
        } else {
            ReaderOutput::Record(Mark::Skipped((position, position)))
        }
    }

    /// Whether a transaction is neither acknowledged nor erased. An erased transaction is skipped, because
    /// it has no body to process.
    fn needs_delivery(&self, stored: &StoredTransaction, store: &dyn StoreView) -> bool {
        !self.cursor.as_ref().is_some_and(|cursor| cursor.has_acknowledged(stored, store))
            && (self.keeps_erased || !is_erased(store, stored))
    }

    /// Whether removed positions are reported as a gap.
    fn has_missed(&self, run: Run, store: &dyn StoreView) -> bool {
        let selection = &self.filter.selection;
        match &self.cursor {
            Some(cursor) => cursor.has_missed(selection, run, store),
            None => selection.matches_all() || store.may_have_removed(run.0, selection, &[]),
        }
    }

    /// Missing numbers are reported if they concern the subscriber, and were not processed at another peer.
    fn is_reported(&self, gap: &OriginGap, store: &dyn StoreView) -> bool {
        let of_register = |name| {
            store.private_id(name).map_or_else(|| Series::Open(RegisterId::of_open(name)), Series::Private)
        };
        let series = gap.register.as_deref().map_or(Series::AllOpen, of_register);
        let stream = Stream { incarnation: gap.incarnation, origin: gap.origin, series };
        self.filter.selection.matches_origin(&gap.origin)
            && self.filter.registers.matches_gap(gap.register.as_deref())
            && !self.cursor.as_ref().is_some_and(|cursor| cursor.has_passed(&stream, gap.numbers))
    }
}

fn skip(run: Run) -> Option<Step> {
    (run.0 <= run.1).then_some(Step::Ready(ReaderOutput::Record(Mark::Skipped(run))))
}

fn to_arrival(stored: &StoredTransaction) -> Arrival<'_> {
    Arrival { position: stored.position, header: stored.envelope.header(), received: stored.received }
}
