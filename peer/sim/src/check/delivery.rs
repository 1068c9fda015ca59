//! Checks that the local subscriber of one peer gets every transaction once and in order, and that the gaps
//! reported to it are real. `Checker` keeps one `Delivery` per peer. A position is a transaction's place in
//! the order of arrival at that peer; the cursor is the subscriber's durable record of the positions that it
//! has acknowledged.

use std::collections::BTreeSet;

use sorcha_peer_core::types::{PeerId, TxId};
use sorcha_peer_cursors::delivery::Run;
use sorcha_peer_cursors::{Event, OriginGap};

use super::sequence::OrderChecker;
use crate::disk::{LogEntry, Store, series_of};
use crate::property::Property;
use crate::queue::Micros;

/// The name of the cursor that the local subscriber of each peer reads.
pub const SUBSCRIBER_CURSOR: &str = "subscriber";

/// One subscriber under one cursor.
#[derive(Debug, Default)]
pub(super) struct Delivery {
    /// Delivered since the subscription has begun.
    delivered: BTreeSet<TxId>,
    /// Delivered at any time, reported as gone, or skipped because it is erased.
    accounted_for: BTreeSet<TxId>,
    /// Acknowledged durably.
    acknowledged: BTreeSet<TxId>,
    /// Position of the durable cursor.
    cursor: u64,
    /// The last position of the log when the subscription began.
    head_at_start: u64,
    order: OrderChecker,
    /// How many of the log's vacated positions are known here.
    vacated: usize,
}

impl Delivery {
    /// The peer gets another disk, such as a restored backup, and the subscriber continues from the cursor
    /// there.
    pub(super) fn disk_replaced(&mut self, store: &Store) {
        self.acknowledged = covered(store, 0).map(LogEntry::id).collect();
        self.cursor = cursor_position(store);
        self.accounted_for = self.acknowledged.clone();
        self.vacated = store.log.vacated().count();
    }

    /// The subscriber continues after what is acknowledged durably. The rest may be delivered again.
    pub(super) fn subscribed(&mut self, store: &Store) {
        self.delivered.clear();
        self.head_at_start = store.log.head();
        self.note_set_aside(store);
        self.order.subscribed(store, cursor_position(store), covered(store, 0));
    }

    /// Checks one event that the subscriber gets. Returns the violated property.
    pub(super) fn check_event(
        &mut self,
        at: Micros,
        event: &Event,
        store: &Store,
    ) -> Option<(Property, String)> {
        match event {
            Event::Transaction { stored, late, .. } => {
                self.deliver(stored.position, stored.envelope.id(), *late, store)
            }
            Event::OriginGap(OriginGap { origin, incarnation, numbers, register }) => {
                let series = series_of(*origin, register.as_deref());
                let is_delivered = |id: &TxId| self.delivered.contains(id);
                let wrong =
                    self.order.report_missing(at, (series, *incarnation), *numbers, store, is_delivered);
                wrong.filter(|_| is_whole(series, store)).map(|what| (Property::GapsAreTrue, what))
            }
            Event::Gap(run, _) => {
                self.order.report_removed(*run, store);
                self.accounted_for.extend(store.log.within(*run).iter().map(LogEntry::id));
                let held = store.log.held_within(*run).next()?.id();
                Some((Property::GapsAreTrue, format!("{held} was reported as removed, but is still stored")))
            }
            Event::CaughtUp(_) => {
                let left_out = self.find_undelivered(store, self.head_at_start)?;
                let what = format!("the subscriber was reported as caught up, but never received {left_out}");
                Some((Property::DeliveredOnce, what))
            }
            Event::Erasure(_) => None,
        }
    }

    /// The subscription passes positions without telling the subscriber. That is allowed for an erased
    /// transaction; `check_commit` finds any other.
    pub(super) fn skipped(&mut self, run: Run, store: &Store) {
        for entry in store.log.held_within(run).filter(|entry| is_erased(entry, store)) {
            self.accounted_for.insert(entry.id());
            self.delivered.insert(entry.id());
            self.order.skip(entry, store);
        }
    }

    fn deliver(&mut self, position: u64, id: TxId, late: bool, store: &Store) -> Option<(Property, String)> {
        let Some(entry) = store.log.get(position).filter(|entry| entry.id() == id) else {
            let detail = format!("{id} was delivered as number {position}, but that position has another");
            return Some((Property::DeliveredInOrder, detail));
        };
        self.accounted_for.insert(id);
        if is_erased(entry, store) {
            return Some((Property::ErasuresApply, format!("{id} was delivered though it is erased")));
        }
        if self.acknowledged.contains(&id) {
            return Some((Property::DeliveredOnce, format!("{id} was delivered though it was acknowledged")));
        }
        if !self.delivered.insert(id) {
            return Some((Property::DeliveredOnce, format!("{id} was delivered a second time")));
        }
        let wrong = self.order.deliver(entry, late, store).filter(|_| is_whole(entry.series, store));
        wrong.map(|what| (Property::DeliveredInOrder, format!("{id}, number {position}, {what}")))
    }

    /// Checks the cursor after the store has committed a batch of writes. Returns a message if the cursor
    /// skipped a transaction.
    pub(super) fn check_commit(&mut self, at: Micros, store: &Store) -> Option<String> {
        self.note_set_aside(store);
        self.order.committed(at, store);
        let mut skipped = None;
        for id in covered(store, self.cursor).map(LogEntry::id) {
            if self.acknowledged.insert(id) && !self.accounted_for.contains(&id) {
                skipped.get_or_insert(id);
            }
        }
        self.cursor = self.cursor.max(cursor_position(store));
        skipped.map(|id| format!("the cursor has passed {id}, which was never delivered"))
    }

    /// A transaction that was set aside is delivered again when it is restored.
    fn note_set_aside(&mut self, store: &Store) {
        let new: Vec<TxId> = store.log.vacated().skip(self.vacated).map(LogEntry::id).collect();
        self.vacated += new.len();
        self.expired(&new);
    }

    /// Retention has removed these transactions. If they are published again, they may be delivered again.
    pub(super) fn expired(&mut self, ids: &[TxId]) {
        for id in ids {
            self.delivered.remove(id);
            self.acknowledged.remove(id);
        }
    }

    /// The first transaction up to `position` that the store holds and the subscriber never got.
    pub(super) fn find_undelivered(&self, store: &Store, position: u64) -> Option<TxId> {
        store.log.held_within((1, position)).map(LogEntry::id).find(|id| !self.accounted_for.contains(id))
    }
}

/// Whether a held transaction has no body, or an erasure names it.
fn is_erased(entry: &LogEntry, store: &Store) -> bool {
    let id = entry.id();
    let is_named = entry.header().private.is_some_and(|register| store.erasures.names(register, &id));
    is_named || store.transactions.get(&id).is_some_and(|(_, body)| body.is_none())
}

/// Whether no transaction of a series was ever set aside. Restored ones arrive a second time, which the check
/// of the order does not model.
fn is_whole(series: PeerId, store: &Store) -> bool {
    store.log.vacated().all(|entry| entry.series != series)
}

fn cursor_position(store: &Store) -> u64 {
    store.cursors.get(SUBSCRIBER_CURSOR).map_or(0, |cursor| cursor.positions.first.position)
}

/// The held transactions that the durable cursor covers: those after position `beyond`, and those
/// acknowledged out of order.
fn covered(store: &Store, beyond: u64) -> impl Iterator<Item = &LogEntry> {
    let cursor = store.cursors.get(SUBSCRIBER_CURSOR);
    let ahead = cursor.into_iter().flat_map(|cursor| cursor.positions.first.ahead.iter().copied());
    let runs = [(beyond + 1, cursor_position(store))].into_iter().chain(ahead);
    runs.flat_map(|run| store.log.held_within(run))
}
