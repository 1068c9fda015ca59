//! The part of `World` that runs each peer's subscriber (the simulated application that reads transactions): passes its events to the
//! checker, and writes its acknowledgements to the disk.

use super::{LifeEvent, World};
use crate::check::counts;
use crate::disk::Write;
use crate::injected_fault::InjectedFault;
use crate::subscriber::{Subscriber, SubscriberEvent};

impl World {
    /// Starts the subscriber of a peer that has just started, if there is a checker.
    pub(crate) fn subscribe(&mut self, peer: usize) {
        let machine = &mut self.machines[peer];
        let Some(checker) = self.checker.as_mut().filter(|_| machine.runs() && counts(machine)) else {
            return;
        };
        let draws = (self.settings.seed, peer as u64, u64::from(machine.epoch));
        let (store, now) = (&machine.disk.store, machine.now(self.now));
        checker.on_subscribed(peer, store);
        machine.subscriber = Some(Subscriber::begin(store, now, draws, self.settings.injected));
        self.deliver(peer);
    }

    /// Delivers pending events to the subscriber, which may acknowledge some.
    pub(crate) fn deliver(&mut self, peer: usize) {
        let machine = &mut self.machines[peer];
        let now = machine.now(self.now);
        let (Some(checker), Some(subscriber)) = (&mut self.checker, &mut machine.subscriber) else { return };
        let disk = &machine.disk;
        let before = subscriber.waits_until;
        let mut told = subscriber.read_on(&disk.store, now);
        let deliveries = told.iter().filter(|told| matches!(told, SubscriberEvent::Delivered { .. })).count();
        match self.settings.injected {
            Some(InjectedFault::Reordered) => told.reverse(),
            Some(InjectedFault::CursorAhead) => told.truncate(1),
            _ => {}
        }
        for told in told {
            checker.on_told(self.now, peer, told, &disk.store);
        }
        let until = subscriber.waits_until.filter(|until| before != Some(*until));
        // Without a delivery nothing is acknowledged; otherwise each cursor write would trigger another.
        let writes = disk.trouble.write_fault().is_none();
        let state = if writes { subscriber.acknowledge(deliveries) } else { None };
        if let Some(until) = until {
            let at = machine.at(until).max(self.now);
            self.plan(at, peer, LifeEvent::Overdue);
        }
        if let Some(state) = state {
            self.write(peer, Write::Cursor(state));
        }
    }
}
