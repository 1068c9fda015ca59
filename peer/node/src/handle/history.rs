//! Keeps recent events of the core, and how recent transactions arrived, in memory. The driver adds to the
//! history; the local API reads it to show events, to trace a transaction, and to report peers that are away.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use parking_lot::Mutex;
use sorcha_peer_core::event::Event;
use sorcha_peer_core::types::{PeerId, TxId, WallTime};
use tokio::sync::{Notify, broadcast};

use crate::admin_log::{AdminLog, Entry};

/// Events in the history, not counting those of single transactions: a day of a quiet peer, minutes of a
/// troubled one (guess).
const EVENTS_MAX: usize = 512;
/// Transactions whose arrival is remembered: 1.3 MB, half an hour at 10 a second.
const ARRIVALS_MAX: usize = 16_384;
/// Forgotten peers that are remembered; beyond that, the earliest is dropped. Guess: more than an
/// administrator looks after.
const DEPARTURES_MAX: usize = 256;

/// An event with its time.
#[derive(Debug, Clone)]
pub struct NodeEvent {
    pub at: WallTime,
    pub event: Event,
}

/// How a transaction arrived.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ArrivalPath {
    /// A client submitted it here.
    Submitted,
    /// The given remote peer sent it unasked; with the number of hops from the peer that published it.
    Pushed(PeerId, u32),
    /// It was fetched from the given remote peer after an announcement, or received in a reconciliation with
    /// it.
    Repaired(PeerId),
}

/// When and why the core has forgotten a peer.
#[derive(Debug, Clone, Copy)]
pub struct Departure {
    pub at: WallTime,
    /// The peer fell silent, and did not say that it leaves.
    pub is_lost: bool,
}

#[derive(Debug, Default)]
struct Inner {
    departures: VecDeque<(String, Departure)>,
    events: VecDeque<Arc<NodeEvent>>,
    arrivals: VecDeque<(TxId, ArrivalPath)>,
}

/// Clones share the history.
#[derive(Debug, Clone)]
pub struct EventHistory {
    inner: Arc<Mutex<Inner>>,
    watchers: broadcast::Sender<Arc<NodeEvent>>,
    /// Notified of each [`Event::RemovalReported`], so that its one listener need not watch all events.
    removal_reported: Arc<Notify>,
    /// Likewise for [`Event::RegisterChanged`].
    register_changed: Arc<Notify>,
    /// Gets the events that report signed changes, which must survive a restart.
    pub(super) admin_log: AdminLog,
}

impl EventHistory {
    /// An empty history, which sends new events to `watchers`.
    pub(super) fn new(watchers: broadcast::Sender<Arc<NodeEvent>>, admin_log: AdminLog) -> Self {
        Self {
            inner: Arc::default(),
            watchers,
            removal_reported: Arc::default(),
            register_changed: Arc::default(),
            admin_log,
        }
    }

    /// Adds an event and sends it to all watchers.
    pub fn publish(&self, event: NodeEvent) {
        if let Some(entry) = Entry::from_event(&event.event) {
            self.admin_log.add(entry);
        }
        let event = Arc::new(event);
        let mut inner = self.inner.lock();
        inner.track_departures(&event);
        if matches!(event.event, Event::RegisterChanged { .. }) {
            self.register_changed.notify_one();
        }
        match &event.event {
            Event::Accepted { id, .. } => inner.add_arrival(*id, ArrivalPath::Submitted),
            // The core reports 0 hops for a transaction that was not pushed, but fetched or reconciled.
            Event::Received { id, from, hops: 0, .. } => {
                inner.add_arrival(*id, ArrivalPath::Repaired(*from));
            }
            Event::Received { id, from, hops, .. } => {
                inner.add_arrival(*id, ArrivalPath::Pushed(*from, *hops));
            }
            Event::RemovalReported { .. } => self.removal_reported.notify_one(),
            // Not kept: these frequent events change nothing, and would evict the others.
            Event::Duplicate { .. }
            | Event::Unresolved { .. }
            | Event::SyncEnded { received: 0, sent: 0, .. } => {}
            _ => push_bounded(&mut inner.events, Arc::clone(&event), EVENTS_MAX),
        }
        // Sent under the lock, so that `follow` neither misses an event nor returns one twice. An error means
        // that there are no watchers.
        drop(self.watchers.send(event));
    }

    /// Waits until a member has reported on a removed writer since the last call.
    pub(crate) async fn wait_for_removal_report(&self) {
        self.removal_reported.notified().await;
    }

    /// Waits until a private register has changed since the last call.
    pub(crate) async fn wait_for_register_change(&self) {
        self.register_changed.notified().await;
    }

    /// All events from now on; a receiver that falls behind by 1,024 misses the oldest.
    pub fn subscribe(&self) -> broadcast::Receiver<Arc<NodeEvent>> {
        self.follow(0).1
    }

    /// The last `recent` events, the oldest first, and a receiver of all that follow them.
    pub fn follow(&self, recent: usize) -> (Vec<Arc<NodeEvent>>, broadcast::Receiver<Arc<NodeEvent>>) {
        let inner = self.inner.lock();
        let skipped = inner.events.len().saturating_sub(recent);
        (inner.events.iter().skip(skipped).cloned().collect(), self.watchers.subscribe())
    }

    /// The peers that the core has forgotten in this run and that have not returned, by URI.
    pub fn departures(&self) -> BTreeMap<String, Departure> {
        self.inner.lock().departures.iter().cloned().collect()
    }

    /// How a transaction arrived; `None` where that was too long ago, or in an earlier run.
    pub fn arrival_path(&self, id: &TxId) -> Option<ArrivalPath> {
        self.inner.lock().arrivals.iter().rev().find(|(other, _)| other == id).map(|(_, path)| *path)
    }
}

impl Inner {
    fn track_departures(&mut self, NodeEvent { at, event }: &NodeEvent) {
        match event {
            Event::PeerJoined { uri, .. } => self.departures.retain(|(departed, _)| departed != uri),
            Event::PeerLeft { uri, is_lost, .. } => {
                let departure = Departure { at: *at, is_lost: *is_lost };
                push_bounded(&mut self.departures, (uri.clone(), departure), DEPARTURES_MAX);
            }
            _ => {}
        }
    }

    fn add_arrival(&mut self, id: TxId, path: ArrivalPath) {
        push_bounded(&mut self.arrivals, (id, path), ARRIVALS_MAX);
    }
}

fn push_bounded<T>(queue: &mut VecDeque<T>, item: T, max: usize) {
    if queue.len() >= max {
        queue.pop_front();
    }
    queue.push_back(item);
}

#[cfg(test)]
mod tests {
    use sorcha_peer_system::clock::wall_now;

    use super::*;

    fn publish(history: &EventHistory, event: Event) {
        history.publish(NodeEvent { at: wall_now(), event });
    }

    fn received(number: u64, hops: u32) -> Event {
        let from = PeerId::of_uri("spiffe://test/test/a");
        Event::Received { id: id(number), from, hops, body_bytes: 1, age_ms: 1 }
    }

    fn id(number: u64) -> TxId {
        TxId::of_header(&number.to_le_bytes())
    }

    #[test]
    fn events_are_bounded_and_followed_without_a_gap() {
        let history = EventHistory::new(broadcast::Sender::new(16), AdminLog::default());
        for to in 0..EVENTS_MAX as u32 + 5 {
            publish(&history, Event::RowsChanged { from: 0, to });
        }
        publish(&history, received(1, 1));
        let (before, mut after) = history.follow(2);
        let last = EVENTS_MAX as u32 + 4;
        assert!(
            matches!(before.as_slice(), [_, event] if event.event == Event::RowsChanged { from: 0, to: last })
        );
        assert_eq!(history.follow(usize::MAX).0.len(), EVENTS_MAX);
        publish(&history, Event::RowsChanged { from: 9, to: 9 });
        assert_eq!(after.try_recv().expect("an event").event, Event::RowsChanged { from: 9, to: 9 });
    }

    #[test]
    fn the_arrival_paths_of_recent_transactions_are_known() {
        let history = EventHistory::new(broadcast::Sender::new(16), AdminLog::default());
        let from = PeerId::of_uri("spiffe://test/test/a");
        publish(&history, Event::Accepted { id: id(0), body_bytes: 1 });
        publish(&history, received(1, 2));
        publish(&history, received(2, 0));
        assert_eq!(history.arrival_path(&id(0)), Some(ArrivalPath::Submitted));
        assert_eq!(history.arrival_path(&id(1)), Some(ArrivalPath::Pushed(from, 2)));
        assert_eq!(history.arrival_path(&id(2)), Some(ArrivalPath::Repaired(from)));
        for number in 3..=ARRIVALS_MAX as u64 {
            publish(&history, received(number, 1));
        }
        assert_eq!(history.arrival_path(&id(0)), None);
        assert_eq!(history.arrival_path(&id(1)), Some(ArrivalPath::Pushed(from, 2)));
    }
}
