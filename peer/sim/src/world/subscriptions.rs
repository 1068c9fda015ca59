//! Simulates an application that subscribes to a peer's transactions, so that delivery can be checked across
//! crashes.
//!
//! `subscribe` creates the subscriber when its peer starts. `deliver` lets it read from the peer's simulated
//! disk, and reports each delivery or gap to the *checker*, which verifies that nothing is lost or out of
//! order. Runs without a checker have no subscribers.
//!
//! The subscriber acknowledges some deliveries. That progress, its *cursor*, is queued as a disk write, and
//! the subscriber resumes from the stored cursor after a restart. If a transaction is waiting for an earlier
//! one, an `Overdue` event is scheduled for the end of the wait.
//!
//! An `InjectedFault` is a deliberate bug that tests the checker itself. Two of them are applied here, by
//! reordering or dropping deliveries.

use super::events::LifeEvent;
use super::state::State;
use super::storage;
use crate::check::counts;
use crate::disk::Write;
use crate::injected_fault::InjectedFault;
use crate::subscriber::{Subscriber, SubscriberEvent};

/// Starts the subscriber of a peer that has just started, if there is a checker.
pub(super) fn subscribe(state: &mut State, peer: usize) {
    let machine = &mut state.machines[peer];
    let Some(checker) = state.checker.as_mut().filter(|_| machine.runs() && counts(machine)) else {
        return;
    };
    let draws = (state.settings.seed, peer as u64, u64::from(machine.epoch));
    let store = &machine.disk.store;
    let now = machine.now(state.now);
    checker.on_subscribed(peer, store);
    machine.subscriber = Some(Subscriber::begin(store, now, draws, state.settings.injected));
    deliver(state, peer);
}

/// Delivers pending events to the subscriber, which may acknowledge some.
pub(super) fn deliver(state: &mut State, peer: usize) {
    let machine = &mut state.machines[peer];
    let now = machine.now(state.now);
    let (Some(checker), Some(subscriber)) = (&mut state.checker, &mut machine.subscriber) else { return };
    let disk = &machine.disk;
    let before = subscriber.waits_until;
    if let Some(core) = &machine.core {
        subscriber.hold(|origin| core.view().awaited_origins(now).contains(origin), now);
    }
    let mut events = subscriber.read_events(&disk.store, now);
    let deliveries = events.iter().filter(|event| matches!(event, SubscriberEvent::Delivered { .. })).count();
    match state.settings.injected {
        Some(InjectedFault::Reordered) => events.reverse(),
        Some(InjectedFault::CursorAhead) => events.truncate(1),
        _ => {}
    }
    for event in events {
        state.ledger.late_deliveries +=
            u64::from(matches!(event, SubscriberEvent::Delivered { late: true, .. }));
        checker.on_subscriber_event(state.now, peer, event, &disk.store);
    }
    let until = subscriber.waits_until.filter(|until| before != Some(*until));
    // Without a delivery nothing is acknowledged; otherwise each cursor write would trigger another.
    let writes = disk.trouble.write_fault().is_none();
    let cursor = if writes { subscriber.acknowledge(deliveries) } else { None };
    if let Some(until) = until {
        let at = machine.at(until).max(state.now);
        state.schedule(at, peer, LifeEvent::Overdue);
    }
    if let Some(cursor) = cursor {
        storage::queue_write(state, peer, Write::Cursor(cursor));
    }
}
