//! Sends the transactions and gaps of one subscription.
//!
//! [`Feed`] decides what comes next. This module reads the store in small batches and sends the events; it does not know how the
//! subscription started or is acknowledged.
//!
//! A position is a transaction's place in the order of arrival at this peer. A `Gap` reports positions that the subscriber will not get,
//! usually because retention removed them. An `OriginGap` reports missing sequence numbers of an origin, the peer that published them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use sorcha_peer_core::delivery::{
    Arrival, Feed, FeedItem, FeedStep, Series, StartWindow, TooManyUnacknowledged,
};
use sorcha_peer_core::failover::{CursorReplica, Stream};
use sorcha_peer_core::register::RegisterId;
use sorcha_peer_core::types::PeerId;
use sorcha_peer_store::{FilteredLog, LogItem, Run, Store, StoredTransaction};
use sorcha_peer_system::clock::{Clock, wall_now};
use sorcha_proto::v1;
use sorcha_proto::v1::subscribe_event::Event;
use tokio::sync::mpsc;

use crate::context::RequestContext;
use crate::error::{ApiError, ErrorKind};
use crate::store_reads::{BodyReader, is_erased, read_store};
use crate::subscribe::erasures::ErasureFeed;
use crate::subscribe::filter::{SubscriptionFilter, read_batch};
use crate::subscribe::registry::{SharedProgress, lock};
use crate::view;

/// Transactions read from the store at a time: about 1 KB each, and a small body. With fewer, a subscriber on a busy machine cannot catch up.
const READ_BATCH_MAX: usize = 256;

/// Events queued for the connection, so that the transactions of one store commit are written together.
pub(super) const EVENTS_QUEUED_MAX: usize = 64;
/// The same for events with more than [`SMALL_BODY_BYTES_MAX`] of a body, up to 256 KiB each.
const LARGE_EVENTS_QUEUED_MAX: usize = 4;
const SMALL_BODY_BYTES_MAX: usize = 4 * 1024;

/// An event to be sent to the client.
#[derive(Debug)]
pub(crate) struct OutgoingEvent {
    pub(crate) event: Event,
    /// The id with which a client resumes after this event (`Last-Event-ID`). Empty for clients that acknowledge.
    pub(crate) token: String,
}

/// The sender of one subscription.
pub(super) struct Deliveries<'a> {
    pub(super) context: &'a RequestContext,
    pub(super) filter: Arc<SubscriptionFilter>,
    /// Positions that the client named and this store never assigned. They are sent as a gap before anything else.
    pub(super) unknown: Option<Run>,
    pub(super) progress: &'a SharedProgress,
    pub(super) events: &'a mpsc::Sender<OutgoingEvent>,
    pub(super) feed: Feed,
    /// The clock of `feed`.
    pub(super) clock: Clock,
    /// Whether events carry a token, see [`OutgoingEvent`].
    pub(super) with_tokens: bool,
    /// Set if the subscriber has asked for erasures.
    pub(super) erasures: Option<ErasureFeed>,
    /// The stored name of the cursor, if there is one.
    pub(super) cursor: Option<&'a str>,
    /// Its replica before the current step. What was acknowledged at other peers, or before a restore, is skipped.
    pub(super) replica: Option<Arc<CursorReplica>>,
}

impl Deliveries<'_> {
    /// Delivers stored and new transactions until an error ends the subscription.
    pub(super) async fn run(mut self) -> Result<(), ApiError> {
        let mut head = self.context.node.store().head();
        self.read_start_window().await?;
        if let Some((from, to)) = self.unknown {
            self.send(Event::Gap(v1::Gap { from, to })).await;
        }
        loop {
            // `head` is the store's last position. It is marked as seen before the read, so that a later commit ends the wait below.
            let seen = *head.borrow_and_update();
            self.send_erasures().await;
            self.replica = self.cursor.and_then(|name| self.context.node.store().replica(name));
            match self.feed.next_step(seen, self.clock.now().time) {
                FeedStep::CaughtUp(position) => self.send(Event::CaughtUp(v1::CaughtUp { position })).await,
                FeedStep::Read(after) => self.read_next_batch(after, seen).await?,
                FeedStep::Deliver(items) => self.deliver(items, None).await?,
                FeedStep::Wait(None) => head.changed().await.map_err(|_| ApiError::draining())?,
                FeedStep::Wait(Some(deadline)) => {
                    let deadline = self.clock.instant(deadline).into();
                    if let Ok(changed) = tokio::time::timeout_at(deadline, head.changed()).await {
                        changed.map_err(|_| ApiError::draining())?;
                    }
                }
            }
        }
    }

    async fn send_erasures(&mut self) {
        let (context, filter) = (self.context, Arc::clone(&self.filter));
        while let Some(erasures) =
            self.erasures.as_mut().and_then(|feed| feed.next(context.node.store(), &filter.registers))
        {
            for erasure in erasures {
                self.send(Event::Erasure(erasure)).await;
            }
        }
    }

    /// An erased transaction is left out like one that the filter does not match: a released client would wait for its body.
    fn is_delivered(&self, stored: &StoredTransaction) -> bool {
        self.filter.matches(stored)
            && !self.is_acknowledged_elsewhere(stored)
            && !self.cursor.is_some_and(|name| self.context.node.store().is_repeat_for(name, stored.position))
            && !is_erased(self.context.node.store(), stored)
    }

    /// Reads the batch after a position, and delivers what may be delivered.
    async fn read_next_batch(&mut self, after: u64, seen: u64) -> Result<(), ApiError> {
        if let Some(stretch) = self.read_stretch(after, seen).await? {
            return self.deliver_stretch(after, stretch).await;
        }
        let mut batch = read_batch(self.context.node.store(), after, READ_BATCH_MAX, &self.filter).await?;
        if batch.is_empty() {
            // Retention removed the rest since `seen` was read. A gap moves the position on.
            batch.push(LogItem::Removed { from: after + 1, to: seen });
        }
        let mut batch = batch.into_iter();
        while let Some(next) = batch.next() {
            match next {
                LogItem::Transaction(stored) => {
                    let following = batch.as_slice().iter().filter_map(|item| match item {
                        LogItem::Transaction(stored) => Some(stored.envelope.header()),
                        LogItem::Removed { .. } | LogItem::Unassigned { .. } => None,
                    });
                    self.continue_after_other_peers(&stored);
                    let items = self.feed.accept(to_arrival(&stored), following, self.clock.now());
                    self.deliver(items, Some(stored)).await?;
                }
                LogItem::Removed { from, to } => {
                    self.feed.skip_removed((from, to));
                    self.send_gap((from, to)).await?;
                }
                LogItem::Unassigned { from, to } => {
                    self.feed.skip_unassigned((from, to));
                    self.skip_positions((from, to))?;
                }
            }
        }
        Ok(())
    }

    fn continue_after_other_peers(&mut self, stored: &StoredTransaction) {
        if let Some(replica) = &self.replica {
            let header = stored.envelope.header();
            self.feed.continue_after(header, |series| replica.acknowledged.last_before(header, series));
        }
    }

    fn is_acknowledged_elsewhere(&self, stored: &StoredTransaction) -> bool {
        self.replica.as_ref().is_some_and(|replica| replica.acknowledged.covers(stored.envelope.header()))
    }

    /// Whether numbers that have not arrived here were processed at another peer.
    fn is_gap_acknowledged(
        &self,
        origin: PeerId,
        incarnation: u64,
        register: Option<&str>,
        numbers: Run,
    ) -> bool {
        let Some(replica) = &self.replica else { return false };
        let of_register = |name| {
            let private = self.context.node.store().private_id(name);
            private.map_or_else(|| Series::Open(RegisterId::of_open(name)), Series::Private)
        };
        let series = register.map_or(Series::AllOpen, of_register);
        replica.acknowledged.covers_range(&Stream { incarnation, origin, series }, numbers)
    }

    /// Far behind the end of the log, a subscription with a filter has the store's index find its transactions.
    async fn read_stretch(&self, after: u64, seen: u64) -> Result<Option<FilteredLog>, ApiError> {
        let Some(end_max) =
            self.feed.stretch_end_max(seen).filter(|_| !self.filter.cursor_filter.matches_all())
        else {
            return Ok(None);
        };
        // A peer that holds only some registers orders each by itself, and needs no numbers of the others.
        let (filter, with_numbers) = (Arc::clone(&self.filter), !self.context.node.is_partial());
        read_store(self.context.node.store(), move |store| {
            store.filtered_log_after(after, end_max, READ_BATCH_MAX, &filter.cursor_filter, with_numbers)
        })
        .await
    }

    async fn deliver_stretch(&mut self, mut after: u64, stretch: FilteredLog) -> Result<(), ApiError> {
        let FilteredLog { to, transactions, skipped } = stretch;
        let headers = transactions.iter().map(|stored| stored.envelope.header());
        self.feed.begin_stretch(to, headers, skipped, self.clock.now().time);
        for mut stored in transactions {
            self.skip_positions((after + 1, stored.position - 1))?;
            after = stored.position;
            self.filter.drop_unsent_body(&mut stored);
            let items = self.feed.accept(to_arrival(&stored), std::iter::empty(), self.clock.now());
            self.deliver(items, Some(stored)).await?;
        }
        self.skip_positions((after + 1, to))?;
        let items = self.feed.end_stretch(self.clock.now().time);
        self.deliver(items, None).await
    }

    async fn read_start_window(&mut self) -> Result<(), ApiError> {
        let StartWindow { position, before, after } = self.feed.start_window();
        let around = read_store(self.context.node.store(), move |store| {
            store.transactions_around(position, before, after)
        })
        .await?;
        self.feed.read_start_window(around.iter().map(to_arrival), wall_now());
        Ok(())
    }

    /// Sends what may be delivered now. `just_read` saves reading that transaction again.
    async fn deliver(
        &mut self,
        items: Vec<FeedItem>,
        mut just_read: Option<StoredTransaction>,
    ) -> Result<(), ApiError> {
        let (mut items, mut read_ahead) = (items.into_iter(), BTreeMap::new());
        while let Some(item) = items.next() {
            match item {
                FeedItem::Gap { origin, incarnation, from, to, register } => {
                    let filter = &self.filter;
                    if !filter.matches_origin(&origin)
                        || !filter.registers.matches_gap(register.as_deref())
                        || self.is_gap_acknowledged(origin, incarnation, register.as_deref(), (from, to))
                    {
                        continue;
                    }
                    let removed = self.context.node.removed_while_away();
                    let gap = v1::OriginGap {
                        origin: self.describe_origin(&origin).await,
                        incarnation,
                        from_sequence: from,
                        to_sequence: to,
                        removed: register.is_none() && removed.covers(&origin, incarnation, (from, to)),
                        register: register.unwrap_or_default(),
                    };
                    self.send(Event::OriginGap(gap)).await;
                }
                FeedItem::Transaction { position, late } => {
                    let stored = just_read.take_if(|stored| stored.position == position);
                    if stored.is_none() && !read_ahead.contains_key(&position) {
                        let store = self.context.node.store();
                        read_ahead.extend(read_again(store, &self.filter, position, items.as_slice()).await?);
                    }
                    match stored.or_else(|| read_ahead.remove(&position)) {
                        Some(stored) if self.is_delivered(&stored) => {
                            self.send_transaction(stored, late).await?;
                        }
                        Some(_) => self.skip_positions((position, position))?,
                        None => self.send_gap((position, position)).await?,
                    }
                }
            }
        }
        Ok(())
    }

    /// The SPIFFE URI of the origin, or its id if the URI is unknown.
    async fn describe_origin(&self, origin: &PeerId) -> String {
        if let Some(uri) = view::cached_uri(origin) {
            return uri;
        }
        let peers = self.context.node.peers().await.unwrap_or_default();
        let found = peers.into_iter().find(|known| known.peer.id == *origin);
        found.map_or_else(|| origin.to_string(), |known| known.peer.uri)
    }

    /// Waits until the client has read so many earlier events that there is room for this one.
    async fn reserve(&self, event: &Event) -> mpsc::Permit<'_, OutgoingEvent> {
        let body_bytes = match event {
            Event::Delivery(v1::Delivery { transaction: Some(transaction), .. }) => transaction.body.len(),
            Event::BodyPart(part) => part.body.len(),
            _ => 0,
        };
        let queued_max =
            if body_bytes > SMALL_BODY_BYTES_MAX { LARGE_EVENTS_QUEUED_MAX } else { EVENTS_QUEUED_MAX };
        let free = self.events.reserve_many(EVENTS_QUEUED_MAX + 1 - queued_max).await;
        match free.ok().and_then(|mut slots| slots.next()) {
            Some(slot) => slot,
            // The client has closed the connection, which ends the subscription.
            None => std::future::pending().await,
        }
    }

    async fn send(&self, event: Event) {
        self.reserve(&event).await.send(OutgoingEvent { event, token: String::new() });
    }

    /// Reports positions that retention removed before they were delivered, except acknowledged ones.
    async fn send_gap(&self, run: Run) -> Result<(), ApiError> {
        let mut next = run.0;
        for (from, to) in self.feed.unacknowledged_in(run) {
            if self.has_missed(from).await? {
                // Recorded before the gap is sent, because the client may acknowledge as soon as it receives it.
                self.skip_positions((next, from - 1))?;
                lock(self.progress).add_gap((from, to))?;
                self.send(Event::Gap(v1::Gap { from, to })).await;
                next = to + 1;
            }
        }
        self.skip_positions((next, run.1))
    }

    /// Whether a transaction that matches the filter may have been removed from this position on.
    async fn has_missed(&self, from: u64) -> Result<bool, ApiError> {
        if self.filter.cursor_filter.matches_all() {
            return Ok(true);
        }
        let filter = Arc::clone(&self.filter);
        read_store(self.context.node.store(), move |store| {
            store.may_have_removed(from, &filter.cursor_filter)
        })
        .await
    }

    /// Sends one transaction, in parts if its body is large.
    async fn send_transaction(&self, stored: StoredTransaction, late: bool) -> Result<(), ApiError> {
        let position = stored.position;
        let mut transaction = view::transaction(&stored);
        let idempotency_hash = duplicate_mark(&stored, &transaction);
        let mut reader = BodyReader::new(self.context.node.store().clone(), &stored);
        let mut more = false;
        if let Some(body) = stored.body.clone() {
            transaction.body = body;
        } else if self.filter.includes_body(&stored) {
            transaction.body = match reader.next_chunk().await {
                Ok(piece) => piece.unwrap_or_default(),
                Err(_) if is_erased(self.context.node.store(), &stored) => {
                    return self.skip_positions((position, position));
                }
                // Retention removed it after its header was read.
                Err(error) if error.kind == ErrorKind::NotFound => {
                    return self.send_gap((position, position)).await;
                }
                Err(error) => return Err(error),
            };
            more = !reader.is_complete();
        }
        let mut event = Event::Delivery(v1::Delivery {
            position,
            transaction: Some(transaction),
            more,
            late,
            attempt: 0,
            idempotency_hash,
        });
        while more {
            self.send(event).await;
            let chunk = reader.next_chunk().await.map_err(|error| body_interrupted(error, position))?;
            more = !reader.is_complete();
            event = Event::BodyPart(v1::BodyPart { position, body: chunk.unwrap_or_default(), more });
        }
        let slot = self.reserve(&event).await;
        let mut progress = lock(self.progress);
        // Recorded before the last part is sent, because the client may acknowledge as soon as it receives it.
        progress.add_delivered(position)?;
        let token = if self.with_tokens { progress.resume_token() } else { String::new() };
        slot.send(OutgoingEvent { event, token });
        if let Some(application) = self.context.access.application() {
            self.context.metrics.count_deliveries(&application.name, 1);
        }
        Ok(())
    }

    fn skip_positions(&self, run: Run) -> Result<(), ApiError> {
        Ok(lock(self.progress).add_skipped(run)?)
    }
}

/// Reads the transaction at a position again, with those of the `following` items that lie within one batch of it: a single late
/// transaction can hold back thousands. Those that retention has removed are missing in the result.
async fn read_again(
    store: &Store,
    filter: &SubscriptionFilter,
    position: u64,
    following: &[FeedItem],
) -> Result<BTreeMap<u64, StoredTransaction>, ApiError> {
    let near = position..position + READ_BATCH_MAX as u64;
    let following = following.iter().take(READ_BATCH_MAX).filter_map(|item| match item {
        FeedItem::Transaction { position, .. } => near.contains(position).then_some(*position),
        FeedItem::Gap { .. } => None,
    });
    let wanted: BTreeSet<u64> = following.chain([position]).collect();
    let count = wanted.last().map_or(0, |last| last - position) + 1;
    let batch = read_batch(store, position - 1, count as usize, filter).await?;
    let found = batch.into_iter().filter_map(|item| match item {
        LogItem::Transaction(stored) if wanted.contains(&stored.position) => Some((stored.position, stored)),
        _ => None,
    });
    Ok(found.collect())
}

/// Builds the delivery of a position again, for another consumer of a shared cursor; a gap if the transaction was removed or erased. The
/// filter of a shared cursor includes only bodies that fit into one part.
pub(super) async fn repeat_delivery(
    store: &Store,
    filter: &Arc<SubscriptionFilter>,
    position: u64,
    late: bool,
) -> Result<Event, ApiError> {
    let gap = Event::Gap(v1::Gap { from: position, to: position });
    let stored = read_again(store, filter, position, &[]).await?.remove(&position);
    let Some(stored) = stored.filter(|stored| !is_erased(store, stored)) else { return Ok(gap) };
    let mut transaction = view::transaction(&stored);
    if filter.includes_body(&stored) {
        transaction.body = match BodyReader::new(store.clone(), &stored).next_chunk().await {
            Ok(body) => body.unwrap_or_default(),
            Err(error) if error.kind == ErrorKind::NotFound => return Ok(gap),
            Err(error) => return Err(error),
        };
    }
    let idempotency_hash = duplicate_mark(&stored, &transaction);
    Ok(Event::Delivery(v1::Delivery {
        position,
        transaction: Some(transaction),
        more: false,
        late,
        attempt: 0,
        idempotency_hash,
    }))
}

/// See `Delivery.idempotency_hash`.
fn duplicate_mark(stored: &StoredTransaction, described: &v1::Transaction) -> Bytes {
    let key = stored.envelope.header().shared_key.as_ref();
    let mark = key.and_then(|key| key.duplicate_mark(&described.origin, &described.register));
    mark.map(|mark| Bytes::copy_from_slice(&mark)).unwrap_or_default()
}

fn to_arrival(stored: &StoredTransaction) -> Arrival<'_> {
    Arrival { position: stored.position, header: stored.envelope.header(), received: stored.received }
}

impl From<TooManyUnacknowledged> for ApiError {
    fn from(_: TooManyUnacknowledged) -> Self {
        let message = "too many deliveries out of arrival order are not acknowledged: acknowledge them and subscribe again";
        Self::new(ErrorKind::Busy, message)
    }
}

/// The error for a body that ends early. A gap cannot replace its next part, because clients read on until the last part; they
/// receive the gap when they subscribe again.
fn body_interrupted(error: ApiError, position: u64) -> ApiError {
    if error.kind != ErrorKind::NotFound {
        return error;
    }
    let message = format!(
        "the transaction at position {position} was removed or erased while its body was being sent: subscribe again to continue after it"
    );
    ApiError::new(ErrorKind::Unavailable, message)
}
