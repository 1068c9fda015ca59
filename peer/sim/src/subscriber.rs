//! The simulated application that subscribes to the transactions of each peer. Its cursor (what it has
//! acknowledged) is stored on the peer's disk and survives restarts. `World` passes the events that it
//! receives to the checker.
//!
//! The real `sorcha_peer_core::delivery` decides what is delivered next and what an acknowledgement covers.
//! This module drives it over the simulated disk, as `sorcha-peer` does over its store. The application
//! acknowledges at random, not always the latest delivery, so that crashes fall between a delivery and its
//! acknowledgement.

use std::collections::VecDeque;

use sorcha_peer_core::delivery::{
    AckMode, Arrival, CursorState, Feed, FeedItem, FeedStep, PREDECESSOR_WAIT, Progress, Run, StartWindow,
};
use sorcha_peer_core::types::{Now, PeerId, Time, TxId};

use crate::disk::{Store, stream_of};
use crate::injected_fault::InjectedFault;
use crate::random::{self, Purpose};

/// Transactions read at a time, as in the real peer.
const BATCH: usize = 64;
/// Probability of an acknowledgement after a delivery; a crash before it causes redeliveries. Guess, like the
/// two below.
const ACK_PROBABILITY: f64 = 1.0 / 6.0;
/// Share of acknowledgements that are for the last delivery.
const ACK_LAST_SHARE: f64 = 0.5;
/// A draw from `ACK_LAST_SHARE` up to this acknowledges a random open delivery; a higher one repeats an
/// earlier acknowledgement.
const ACK_OPEN_SHARE: f64 = 0.9;
/// The `expect` message for a subscription's limit: deliveries are acknowledged, and their ranges merge, long
/// before it is reached.
const BELOW_LIMIT: &str = "far fewer deliveries are open than a subscription may have";

/// An event that a subscriber receives.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SubscriberEvent {
    /// A transaction.
    Delivered {
        /// Place in the order of arrival, from 1.
        position: u64,
        /// The id of the transaction.
        id: TxId,
        /// Whether it is delivered after later transactions of its origin.
        late: bool,
    },
    /// Sequence numbers of an origin did not arrive in time.
    OriginGap {
        origin: PeerId,
        /// The origin's incarnation.
        incarnation: u64,
        /// The first and last missing number, inclusive.
        missing: Run,
    },
    /// Retention has removed the transactions at these positions.
    Gap(Run),
    /// Everything up to this position, which the store held when the subscription began, has been delivered.
    CaughtUp(u64),
}

/// One subscription; it lasts until its peer stops.
#[derive(Debug)]
pub struct Subscriber {
    feed: Feed,
    progress: Progress,
    /// The cursor and the last stored position when the subscription began.
    begun: (CursorState, u64),
    /// Events not yet returned by `read_events`.
    pending_events: Vec<SubscriberEvent>,
    /// Delivered and not acknowledged, in the order of delivery.
    open: VecDeque<u64>,
    acknowledged: Option<u64>,
    /// Seed, peer and epoch, from which its random choices are derived.
    draws: (u64, u64, u64),
    drawn: u64,
    /// The time until which a transaction waits for its predecessors.
    pub(crate) waits_until: Option<Time>,
    injected: Option<InjectedFault>,
}

/// Reads up to `limit` positions after `after`: transactions as `Ok`, and ranges that retention has emptied
/// as `Err`. A transaction that is set aside is a range of its own.
fn arrivals(store: &Store, after: u64, limit: usize) -> Vec<Result<Arrival<'_>, Run>> {
    let mut found: Vec<Result<Arrival<'_>, Run>> = Vec::new();
    for (position, arrived) in (after + 1..).zip(store.log.iter().skip(after as usize)).take(limit) {
        let held = store.transactions.get(&arrived.id).filter(|_| store.is_at(position));
        if let Some((envelope, _)) = held {
            found.push(Ok(Arrival { position, header: envelope.header(), received: arrived.at }));
        } else if let Some(Err(run)) = found.last_mut()
            && !store.hidden.contains(&run.1)
            && !store.hidden.contains(&position)
        {
            run.1 = position;
        } else {
            found.push(Err((position, position)));
        }
    }
    found
}

fn read_window(store: &Store, StartWindow { position, before, after }: StartWindow) -> Vec<Arrival<'_>> {
    let from = position.saturating_sub(before as u64);
    arrivals(store, from, (position - from) as usize + after).into_iter().flatten().collect()
}

impl Subscriber {
    /// Starts a subscription at the cursor stored on the disk.
    pub(crate) fn begin(
        store: &Store,
        now: Now,
        draws: (u64, u64, u64),
        injected: Option<InjectedFault>,
    ) -> Self {
        let state = store.cursor.clone();
        let held = store.log.len() as u64;
        let feed = Feed::new(state.clone(), held);
        let mut feed = if store.is_partial { feed.by_register() } else { feed };
        feed.read_start_window(read_window(store, feed.start_window()).into_iter(), now.wall);
        Self {
            feed,
            progress: Progress::new(state.clone(), AckMode::Cumulative),
            begun: (state, held),
            pending_events: Vec::new(),
            open: VecDeque::new(),
            acknowledged: None,
            draws,
            drawn: 0,
            waits_until: None,
            injected,
        }
    }

    /// Whether a transaction is waiting for its predecessors.
    pub fn waits(&self) -> bool {
        self.waits_until.is_some()
    }

    /// See [`Feed::hold`].
    pub(crate) fn hold(&mut self, is_awaited: impl Fn(&PeerId) -> bool, now: Now) {
        self.feed.hold(is_awaited, now.time);
    }

    /// Returns all events that are due now.
    pub(crate) fn read_events(&mut self, store: &Store, now: Now) -> Vec<SubscriberEvent> {
        let ignores_order = self.injected == Some(InjectedFault::OrderIgnored);
        let not_waited = self.injected == Some(InjectedFault::NotWaited);
        let time = if not_waited { now.time + PREDECESSOR_WAIT } else { now.time };
        loop {
            match self.feed.next_step(store.log.len() as u64, time) {
                FeedStep::CaughtUp(_) => self.pending_events.push(SubscriberEvent::CaughtUp(self.begun.1)),
                FeedStep::Read(after) => self.read(after, store, now),
                FeedStep::LookBack(window) => self.feed.look_back(&read_window(store, window)),
                FeedStep::Deliver(_) if ignores_order => {}
                FeedStep::Deliver(items) => self.deliver(items, store),
                FeedStep::Wait(until) => {
                    self.waits_until = until;
                    return std::mem::take(&mut self.pending_events);
                }
            }
        }
    }

    fn read(&mut self, after: u64, store: &Store, now: Now) {
        let batch = arrivals(store, after, BATCH);
        for (at, found) in batch.iter().enumerate() {
            match found {
                Ok(arrived) if self.feed.postpones(arrived.header) => break,
                Ok(arrived) => {
                    let following = batch[at + 1..].iter().flatten().map(|arrived| arrived.header);
                    let mut items = self.feed.accept(*arrived, following, now);
                    if self.injected == Some(InjectedFault::OrderIgnored) {
                        let position = arrived.position;
                        let fresh = !self.begun.0.has(position);
                        items =
                            Vec::from_iter(fresh.then_some(FeedItem::Transaction { position, late: false }));
                    }
                    self.deliver(items, store);
                }
                Err(run) if store.hidden.contains(&run.0) => {
                    self.feed.skip_unassigned(*run);
                    self.progress.add_skipped(*run).expect(BELOW_LIMIT);
                }
                Err(run) => {
                    self.feed.skip_removed(*run);
                    self.miss(*run);
                }
            }
        }
    }

    fn deliver(&mut self, items: Vec<FeedItem>, store: &Store) {
        for item in items {
            match item {
                FeedItem::Gap { origin, incarnation, from, to, register } => {
                    let origin = stream_of(origin, register.as_deref());
                    self.pending_events.push(SubscriberEvent::OriginGap {
                        origin,
                        incarnation,
                        missing: (from, to),
                    });
                }
                FeedItem::Transaction { position, .. } if store.hidden.contains(&position) => {
                    self.progress.add_skipped((position, position)).expect(BELOW_LIMIT);
                }
                FeedItem::Transaction { position, .. } if !store.is_at(position) => {
                    self.miss((position, position));
                }
                FeedItem::Transaction { position, late } => {
                    self.progress.add_delivered(position).expect(BELOW_LIMIT);
                    self.open.push_back(position);
                    let id = store.log[position as usize - 1].id;
                    self.pending_events.push(SubscriberEvent::Delivered { position, id, late });
                }
            }
        }
    }

    fn miss(&mut self, run: Run) {
        self.progress.add_skipped(run).expect(BELOW_LIMIT);
        self.pending_events.extend(self.feed.unacknowledged_in(run).into_iter().map(SubscriberEvent::Gap));
    }

    /// Decides at random whether to acknowledge after this many deliveries. Returns the new cursor if so.
    pub(crate) fn acknowledge(&mut self, deliveries: usize) -> Option<CursorState> {
        let asks = (0..deliveries).fold(false, |asks, _| self.draw() < ACK_PROBABILITY || asks);
        let kind = self.draw();
        let which = self.draw();
        if !asks || self.open.is_empty() {
            return None;
        }
        let last = self.open.len() - 1;
        let at = if kind < ACK_LAST_SHARE { last } else { (which * self.open.len() as f64) as usize };
        let position = match self.acknowledged {
            Some(again) if kind >= ACK_OPEN_SHARE => again,
            _ => self.open.drain(..=at.min(last)).next_back()?,
        };
        self.acknowledged = Some(position);
        let mut state = self.progress.acknowledge(position).expect("it was delivered").clone();
        if self.injected == Some(InjectedFault::HeldBackPassed) {
            state.add_up_to(position);
        }
        Some(state)
    }

    fn draw(&mut self) -> f64 {
        let (seed, peer, life) = self.draws;
        self.drawn += 1;
        random::unit(seed, Purpose::Acknowledge, peer, life, self.drawn)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use bytes::Bytes;
    use rand::Rng;
    use rand::seq::SliceRandom;
    use sorcha_peer_core::config::INCARNATION_SPREAD_MS;
    use sorcha_peer_core::envelope::{Envelope, Header};
    use sorcha_peer_core::event::RetentionLimits;
    use sorcha_peer_core::headers::Headers;
    use sorcha_peer_core::tree::Body;
    use sorcha_peer_core::types::{Hash, OpId, WallTime};

    use super::*;
    use crate::check::Checker;
    use crate::disk::{Disk, Write};
    use crate::peers::WALL_START_MS;
    use crate::queue::Micros;

    /// A peer's disk and its subscriber, without a network.
    struct Bench {
        disk: Disk,
        checker: Checker,
        subscriber: Subscriber,
        at: Micros,
        wall_ahead_ms: i64,
        lives: u64,
        seed: u64,
        injected: Option<InjectedFault>,
    }

    impl Bench {
        fn new(seed: u64, injected: Option<InjectedFault>) -> Self {
            let disk = Disk::default();
            let subscriber = Subscriber::begin(&disk.store, Now::default(), (seed, 0, 0), injected);
            let checker = Checker::default();
            let mut bench =
                Self { disk, checker, subscriber, at: 0, wall_ahead_ms: 0, lives: 0, seed, injected };
            bench.begin();
            bench
        }

        fn now(&self) -> Now {
            let wall = (WALL_START_MS + self.at / 1000).saturating_add_signed(self.wall_ahead_ms);
            Now { time: Time::from_micros(self.at), wall: WallTime::from_unix_ms(wall) }
        }

        fn begin(&mut self) {
            self.lives += 1;
            self.checker.on_subscribed(0, &self.disk.store);
            let draws = (self.seed, 0, self.lives);
            self.subscriber = Subscriber::begin(&self.disk.store, self.now(), draws, self.injected);
        }

        fn crash(&mut self, is_committed: bool) {
            self.disk.store.now = self.now().wall;
            self.disk.crash(is_committed);
            self.checker.on_crash(self.at, 0, &self.disk.store);
            self.begin();
        }

        /// Commits these transactions as one group and delivers the resulting events.
        fn arrive(&mut self, transactions: &[Published]) {
            for transaction in transactions {
                self.disk.write(transaction.write());
            }
            self.disk.store.now = self.now().wall;
            self.disk.begin();
            self.disk.commit();
            self.checker.on_cursor(self.at, 0, &self.disk.store);
            let now = self.now();
            let received = self.subscriber.read_events(&self.disk.store, now);
            for event in &received {
                self.checker.on_subscriber_event(self.at, 0, *event, &self.disk.store);
            }
            if let Some(state) = self.subscriber.acknowledge(received.len()) {
                self.disk.write(Write::Cursor(state));
            }
        }
    }

    /// One transaction, with its publication time by its origin's clock.
    #[derive(Clone, Copy)]
    struct Published {
        origin: u8,
        incarnation: u64,
        sequence: u64,
        at: WallTime,
    }

    impl Published {
        fn write(self) -> Write {
            let Self { origin, incarnation, sequence, at } = self;
            let body = Arc::new(Body::new(Bytes::new()));
            let header = Header {
                network: "sim".into(),
                origin: PeerId::from_bytes([origin; 32]),
                incarnation,
                sequence,
                register: String::new(),
                private: None,
                register_sequence: 0,
                shared_key: None,
                headers: Headers::default(),
                published: at,
                body_bytes: 0,
                body_root: Hash::from_bytes([0; 32]),
            };
            let signed = Bytes::from(format!("{origin} {incarnation} {sequence}"));
            let envelope = Arc::new(Envelope::new(header, signed, Bytes::new(), Bytes::new()));
            Write::Transaction { op: OpId(0), envelope, body, submitted: None }
        }
    }

    /// Generates the arrivals of several origins over several incarnations, each with a random delay; a
    /// random share never arrives.
    fn arrivals_of(rng: &mut impl Rng, apart: Micros) -> Vec<(Micros, Published)> {
        let mut arrivals = Vec::new();
        let lost = rng.random_range(0.0..0.1);
        let stray = rng.random_range(0..3_000_000);
        for origin in 0..rng.random_range(1..5) {
            let mut at = rng.random_range(0..30 * apart);
            let clock_ahead_ms = rng.random_range(0..10_000);
            for _ in 0..rng.random_range(1..4) {
                // After a wiped disk and a clock that was set back, a later start has a lower number.
                let set_back_ms = if rng.random_bool(0.2) { rng.random_range(0..60_000) } else { 0 };
                let spread_ms = rng.random_range(0..INCARNATION_SPREAD_MS);
                let incarnation = WALL_START_MS + at / 1000 + spread_ms - set_back_ms;
                for sequence in 1..=rng.random_range(1..40) {
                    at += rng.random_range(0..apart);
                    let long = if rng.random_bool(0.05) { 20_000_000 } else { 0 };
                    let late = rng.random_range(0..=stray) + rng.random_range(0..=long);
                    if !rng.random_bool(lost) {
                        let at_ms = WallTime::from_unix_ms(WALL_START_MS + at / 1000 + clock_ahead_ms);
                        let published = Published { origin, incarnation, sequence, at: at_ms };
                        arrivals.push((at + late, published));
                    }
                }
            }
        }
        arrivals.shuffle(rng);
        arrivals.sort_by_key(|(at, _)| *at);
        arrivals
    }

    fn play(seed: u64, injected: Option<InjectedFault>, with_retention: bool) -> (Bench, usize) {
        let rng = &mut random::child(seed, "subscriber", 0);
        let mut bench = Bench::new(seed, injected);
        // Transactions younger than a minute are always kept, so a run with retention must be longer.
        let arrivals = arrivals_of(rng, if with_retention { 5_000_000 } else { 1_000_000 });
        let crashes = rng.random_range(0.0..0.1);
        let jumps = rng.random_range(0.0..0.05);
        let mut left = arrivals.as_slice();
        while let Some((at, _)) = left.first() {
            // Transactions that arrive close together are committed as one group.
            let until = at + rng.random_range(0..500_000);
            let group = left.partition_point(|(at, _)| *at <= until);
            let transactions: Vec<_> = left[..group].iter().map(|(_, published)| *published).collect();
            left = &left[group..];
            bench.at = until.max(bench.at);
            bench.arrive(&transactions);
            if rng.random_bool(jumps) {
                // With larger clock jumps, retention would remove nothing.
                let stray_ms = if with_retention { 10_000 } else { 600_000 };
                bench.wall_ahead_ms = rng.random_range(-stray_ms..stray_ms);
            }
            if with_retention && rng.random_bool(0.05) {
                let ago = rng.random_range(60_000..90_000);
                let before = WallTime::from_unix_ms(bench.now().wall.as_unix_ms() - ago);
                let keep_from = WallTime::from_unix_ms(u64::MAX);
                bench.disk.expire(
                    &RetentionLimits { before, bytes_max: u64::MAX, keep_from, floor_max: keep_from },
                    &[],
                );
            }
            if rng.random_bool(crashes) {
                bench.crash(rng.random_bool(0.5));
            }
        }
        // Let all remaining waits expire, then restart once more.
        for _ in 0..3 {
            bench.at += 2 * PREDECESSOR_WAIT.as_micros() as Micros;
            bench.arrive(&[]);
        }
        assert!(!bench.subscriber.waits(), "seed {seed}");
        bench.crash(true);
        bench.arrive(&[]);
        (bench, arrivals.len())
    }

    /// Seeds of each test: a few seconds in a debug build.
    const SEEDS: u64 = 200;

    #[test]
    fn the_delivery_guarantees_hold_for_any_order_of_arrival() {
        for seed in 0..SEEDS {
            let (bench, arrivals) = play(seed, None, false);
            assert_eq!(bench.checker.violations, [], "seed {seed}");
            assert_eq!(bench.disk.store.log.len(), arrivals, "seed {seed}");
        }
    }

    #[test]
    fn retention_removes_nothing_from_a_subscriber_without_a_gap() {
        for seed in 0..SEEDS {
            assert_eq!(play(seed, None, true).0.checker.violations, [], "seed {seed}");
        }
    }

    #[test]
    fn injected_faults_of_a_subscription_are_caught() {
        for injected in [InjectedFault::OrderIgnored, InjectedFault::HeldBackPassed, InjectedFault::NotWaited]
        {
            let caught = (0..SEEDS).any(|seed| {
                let (bench, _) = play(seed, Some(injected), false);
                let mut found = bench.checker.violations.iter();
                found.any(|violation| injected.properties().contains(&violation.property))
            });
            assert!(caught, "{injected:?}");
        }
    }
}
