//! Checks that one subscriber gets every transaction once and in order, and that the gaps reported to it are
//! real. `Checker` keeps one `Delivery` per peer. A position is a transaction's place in the order of arrival
//! at that peer; the cursor is the subscriber's durable record of the positions that it has acknowledged.

use std::collections::BTreeSet;

use sorcha_peer_core::types::{PeerId, TxId};

use super::sequence::OrderChecker;
use crate::disk::Store;
use crate::property::Property;
use crate::queue::Micros;
use crate::subscriber::SubscriberEvent;

/// One subscriber under one cursor.
#[derive(Debug, Default)]
pub(super) struct Delivery {
    /// Delivered since the peer has started.
    delivered: BTreeSet<TxId>,
    /// Delivered at any time, or reported as gone.
    accounted_for: BTreeSet<TxId>,
    /// Acknowledged durably.
    acknowledged: BTreeSet<TxId>,
    /// Position of the durable cursor.
    cursor: u64,
    order: OrderChecker,
    /// The positions whose transactions are known to be set aside, because a declaration made them invalid.
    hidden: BTreeSet<u64>,
}

impl Delivery {
    /// The peer gets another disk, such as a restored backup, and the subscriber continues from the cursor
    /// there.
    pub(super) fn disk_replaced(&mut self, store: &Store) {
        self.peer_stopped();
        self.acknowledged = covered(store, 0).map(|(_, id)| id).collect();
        self.cursor = store.cursor.position;
        self.accounted_for = self.acknowledged.clone();
        self.hidden.clone_from(&store.hidden);
    }

    /// The peer has stopped. What was not acknowledged may be delivered again.
    pub(super) fn peer_stopped(&mut self) {
        self.delivered.clear();
    }

    /// The peer has started, and the subscriber continues after what is acknowledged durably.
    pub(super) fn peer_started(&mut self, store: &Store) {
        self.note_set_aside(store);
        self.order.peer_started(store, covered(store, 0).map(|(position, _)| position));
    }

    /// Checks one event that the subscriber gets. Returns the violated property.
    pub(super) fn check_event(
        &mut self,
        at: Micros,
        event: SubscriberEvent,
        store: &Store,
    ) -> Option<(Property, String)> {
        match event {
            SubscriberEvent::Delivered { position, id, late } => self.deliver(position, id, late, store),
            SubscriberEvent::OriginGap { origin, incarnation, missing } => {
                let is_delivered = |id: &TxId| self.delivered.contains(id);
                let start = (origin, incarnation);
                let wrong = self.order.report_missing(at, start, missing, store, is_delivered);
                wrong.filter(|_| is_whole(origin, store)).map(|what| (Property::GapsAreTrue, what))
            }
            SubscriberEvent::Gap((from, to)) => {
                self.order.report_removed((from, to), store);
                let removed = &store.log[from as usize - 1..to as usize];
                self.accounted_for.extend(removed.iter().map(|arrived| arrived.id));
                let (_, held) = (from..).zip(removed).find(|(position, _)| store.is_at(*position))?;
                Some((
                    Property::GapsAreTrue,
                    format!("{} was reported as removed, but is still stored", held.id),
                ))
            }
            SubscriberEvent::CaughtUp(position) => {
                let left_out = self.find_undelivered(store, position as usize)?;
                let what = format!("the subscriber was reported as caught up, but never received {left_out}");
                Some((Property::DeliveredOnce, what))
            }
        }
    }

    fn deliver(&mut self, position: u64, id: TxId, late: bool, store: &Store) -> Option<(Property, String)> {
        let expected = store.log.get(position as usize - 1).map(|arrived| arrived.id);
        if expected != Some(id) {
            let detail =
                format!("{id} was delivered as number {position}, but that position holds {expected:?}");
            return Some((Property::DeliveredInOrder, detail));
        }
        self.accounted_for.insert(id);
        if self.acknowledged.contains(&id) {
            return Some((Property::DeliveredOnce, format!("{id} was delivered though it was acknowledged")));
        }
        if !self.delivered.insert(id) {
            return Some((Property::DeliveredOnce, format!("{id} was delivered a second time")));
        }
        let wrong = self.order.deliver(position, late, store);
        let wrong = wrong.filter(|_| is_whole(store.log[position as usize - 1].origin, store));
        wrong.map(|what| (Property::DeliveredInOrder, format!("{id}, number {position}, {what}")))
    }

    /// Checks the cursor after the store has committed a batch of writes. Returns a message if the cursor
    /// skipped a transaction.
    pub(super) fn check_commit(&mut self, at: Micros, store: &Store) -> Option<String> {
        self.note_set_aside(store);
        self.order.committed(at, store);
        let mut skipped = None;
        for (_, id) in covered(store, self.cursor) {
            if self.acknowledged.insert(id) && !self.accounted_for.contains(&id) {
                skipped.get_or_insert(id);
            }
        }
        self.cursor = self.cursor.max(store.cursor.position);
        skipped.map(|id| format!("the cursor has passed {id}, which was never delivered"))
    }

    /// A transaction that was set aside is delivered again when it is restored.
    fn note_set_aside(&mut self, store: &Store) {
        for position in &store.hidden {
            if self.hidden.insert(*position) {
                self.expired(&[store.log[*position as usize - 1].id]);
            }
        }
    }

    /// Retention has removed these transactions. If they are published again, they may be delivered again.
    pub(super) fn expired(&mut self, ids: &[TxId]) {
        for id in ids {
            self.delivered.remove(id);
            self.acknowledged.remove(id);
        }
    }

    /// The first transaction up to `position` that the store holds and the subscriber never got.
    pub(super) fn find_undelivered(&self, store: &Store, position: usize) -> Option<TxId> {
        let held = (1..).zip(&store.log).take(position).filter(|(position, _)| store.is_at(*position));
        held.map(|(_, arrived)| arrived.id).find(|id| !self.accounted_for.contains(id))
    }
}

/// Whether no transaction of a stream was ever set aside. Restored ones arrive a second time, which the check
/// of the order does not model.
fn is_whole(stream: PeerId, store: &Store) -> bool {
    store.hidden.iter().all(|position| store.log[*position as usize - 1].origin != stream)
}

/// The held transactions that the durable cursor covers: those after position `beyond`, and those
/// acknowledged out of order.
fn covered(store: &Store, beyond: u64) -> impl Iterator<Item = (u64, TxId)> {
    let ahead = store.cursor.ahead.iter().flat_map(|(from, to)| *from..=*to);
    let positions = (beyond + 1..=store.cursor.position).chain(ahead);
    let held = positions.filter(|position| store.is_at(*position));
    held.map(|position| (position, store.log[position as usize - 1].id))
}
