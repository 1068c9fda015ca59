//! What every simulated worker has: the subscription that it asks for, one request or pause at a time, and
//! its handler for events. `named_loop`, `batch_loop` and `stream_loop` decide what it does next.
//!
//! A *keeper* is a peer that stores the worker's cursor and can serve it.

use std::sync::Arc;
use std::time::Duration;

use sorcha_peer_core::register::Role;
use sorcha_peer_core::types::{PeerId, TxId};
use sorcha_peer_cursors::{Event, Members, Request, RequestId, RetryPolicy, Start, Subscription, fails_over};

use super::connection::Connection;
use super::workload::{WorkerPhase, Workload};
use crate::check::cursors::{Receipt, Source};
use crate::cursor_host::{ClientId, Failure};
use crate::peers::Machine;
use crate::property::Property;
use crate::queue::{MS, Micros, SECOND};
use crate::register_set::{PRIVATE_NAME, RegisterSet};
use crate::worker_mix::{CursorMix, Style};
use crate::world::cursors;
use crate::world::state::State;

/// How long a worker waits for an answer.
const REQUEST_TIMEOUT: Micros = 5 * SECOND;
const BACKOFF: Duration = Duration::from_millis(100);

/// An event that a worker has got, with what the checker needs to know once it is handled.
#[derive(Debug)]
pub(super) struct Delivery {
    pub(super) event: Event,
    receipt: Receipt,
}

impl Delivery {
    /// The id of the transaction; `None` for other events.
    pub(super) fn id(&self) -> Option<TxId> {
        match &self.event {
            Event::Transaction { stored, .. } => Some(stored.envelope.id()),
            _ => None,
        }
    }
}

#[derive(Debug)]
pub(super) struct Worker {
    pub(super) number: usize,
    pub(super) cursor: CursorMix,
    /// What it reads at each keeper. The sets differ while only some keepers have loaded new rights.
    pub(super) registers: Vec<RegisterSet>,
    /// The keeper that has served its last request.
    pub(super) server: Option<usize>,
    pub(super) connection: Connection,
    /// The request whose answer it waits for, and the keeper that has got it.
    pub(super) pending: Option<(RequestId, usize)>,
    /// When its pause ends, or its request times out.
    pub(super) wakes_at: Micros,
    /// When the last transaction that it has handled was signed.
    handled_to: Option<Micros>,
}

impl Worker {
    pub(super) fn new(number: usize, cursor: CursorMix, workload: &mut Workload) -> Self {
        Self {
            number,
            registers: vec![cursor.first_registers; workload.mix.keepers],
            connection: Connection::new(workload, fails_over(&cursor.name)),
            cursor,
            server: None,
            pending: None,
            wakes_at: 0,
            handled_to: None,
        }
    }

    /// Does nothing for some time.
    pub(super) fn sleep(&mut self, state: &mut State, duration: Micros) {
        self.wakes_at = state.now + duration;
        state.wake_client(self.wakes_at, ClientId::Worker(self.number));
    }

    /// Sleeps for a pause, and for the time that the next request needs to arrive.
    pub(super) fn travel_after(&mut self, state: &mut State, workload: &mut Workload, pause: Micros) {
        self.sleep(state, pause + workload.draw(200..10 * MS));
    }

    /// Waits for the next attempt after a failure.
    pub(super) fn recover(&mut self, state: &mut State, workload: &mut Workload, failure: &Failure) {
        self.server = None;
        let pause = self.connection.recover(state, workload, failure);
        self.travel_after(state, workload, pause);
    }

    /// Sends a request to a running keeper, and waits for the answer. A few requests are given up at once.
    pub(super) fn ask(
        &mut self,
        state: &mut State,
        workload: &mut Workload,
        keeper: usize,
        request: Request,
    ) {
        let id = cursors::send(state, keeper, ClientId::Worker(self.number), &self.cursor.name, request);
        self.pending = Some((id, keeper));
        self.sleep(state, if workload.request_fails(0.01) { MS } else { REQUEST_TIMEOUT });
    }

    /// Whether the worker has come closer to the publishers than the lag of the run allows.
    pub(super) fn is_too_close(&self, state: &State, workload: &Workload) -> bool {
        let lag = workload.mix.lag_seconds * SECOND;
        workload.phase != WorkerPhase::Healed
            && self.handled_to.is_some_and(|signed| state.now < signed + lag)
    }

    /// What the worker asks a keeper for.
    pub(super) fn subscription(&self, keeper: &Machine) -> Subscription {
        let registers = self.registers[keeper.number];
        let names_registers = self.cursor.names_registers;
        let names_private = names_registers && registers.contains(PRIVATE_NAME);
        Subscription {
            filter: Arc::new(registers.to_filter(names_registers, &keeper.disk.store)),
            start: if self.cursor.from_latest { Start::Latest } else { Start::Earliest },
            takes_over: self.connection.takes_over,
            members: if names_private && fails_over(&self.cursor.name) {
                find_members(keeper)
            } else {
                Members::All
            },
            wants_erasures: true,
        }
    }

    /// What happens to a transaction at which the worker fails. Ordered workers park nothing.
    pub(super) fn retry_policy(&self, workload: &Workload) -> RetryPolicy {
        let park_after = if self.cursor.style == Style::Ordered { 0 } else { workload.mix.park_after };
        RetryPolicy { park_after, backoff: BACKOFF }
    }

    /// Checks that the batch which an ordered worker has just got is the only one of its cursor.
    pub(super) fn check_single_lease(&self, state: &mut State, keeper: usize) {
        state.count("ordered batches");
        let machine = &state.machines[keeper];
        let Some(host) = &machine.cursors else { return };
        let name = &self.cursor.name;
        let storage = machine.cursor_storage(state.now);
        let status = host.service.status(name, storage.now.time, &storage);
        if status.consumers.leases.iter().filter(|lease| lease.events > 0).count() > 1 {
            let detail = format!("keeper {keeper} has leased two batches of {name}");
            state.violated(Property::OrderedTakesAlternate, &[keeper], detail);
        }
    }

    /// The subscription that a keeper serves right now. `registers` are those that the worker has asked for.
    pub(super) fn source(&self, state: &State, keeper: usize, registers: RegisterSet) -> Source {
        let checker = state.cursor_checker().expect("workers have a checker");
        checker.source(&state.machines[keeper], &self.cursor.name, registers)
    }

    /// Shows the checker an event that a keeper sends right now.
    pub(super) fn accept(&self, state: &mut State, source: &Source, event: Event) -> Delivery {
        let now = state.now;
        let mut receipt = Receipt::Nothing;
        state.check_cursors(|checker, machines| {
            let store = &machines[source.disk.keeper].disk.store;
            receipt = checker.receipt_for(&event, store);
            checker.check_event(now, &self.cursor.name, source, &event, store)
        });
        let keeper = source.disk.keeper;
        state.trace.note(
            now,
            keeper,
            format_args!("gives worker {} {receipt:?} as {:?}", self.number, event.mark()),
        );
        let delivery = Delivery { event, receipt };
        if let Some(id) = delivery.id() {
            state.check_cursors(|checker, _| checker.workers.check_delivery(keeper, &self.cursor.name, id));
        }
        delivery
    }

    /// Returns whether the handler has succeeded. Only workers that can park a transaction keep failing at
    /// one.
    pub(super) fn handle(
        &mut self,
        state: &mut State,
        workload: &mut Workload,
        source: &Source,
        delivery: &Delivery,
    ) -> bool {
        if let Event::Transaction { stored, .. } = &delivery.event
            && self.cursor.style == Style::Shared
            && workload.is_poisoned(stored.envelope.id())
        {
            return false;
        }
        if let Receipt::Transaction { signed_at, .. } = delivery.receipt {
            self.handled_to = Some(signed_at);
        }
        self.note_handled(state, source, delivery);
        true
    }

    /// Tells the checker that an event is done for the cursor of this subscription.
    pub(super) fn note_handled(&self, state: &mut State, source: &Source, delivery: &Delivery) {
        state
            .observe_cursors(|checker, _| checker.note_handled(&self.cursor.name, source, &delivery.receipt));
    }

    /// A keeper has confirmed the acknowledgement of an event. That does not count for a resumed transaction
    /// of a private register that the keeper does not know, because only members store progress in it.
    pub(super) fn note_acknowledged(&self, state: &mut State, source: &Source, delivery: &Delivery) {
        if let Event::Transaction { stored, .. } = &delivery.event
            && stored.envelope.header().private.is_some()
            && state.machines[source.disk.keeper]
                .disk
                .store
                .private_id(&stored.envelope.header().register)
                .is_none()
        {
            return;
        }
        let now = state.now;
        let name = &self.cursor.name;
        state.observe_cursors(|checker, machines| {
            let store = &machines[source.disk.keeper].disk.store;
            checker.note_acknowledged(now, name, source, &delivery.receipt, store);
        });
    }
}

/// The members of the private register, as far as a keeper knows them.
fn find_members(keeper: &Machine) -> Members {
    let Some(view) = keeper.peer().view().register(PRIVATE_NAME).filter(|view| view.is_member) else {
        return Members::Unknown;
    };
    let declared = view.declaration.with_role(Role::Member).map(PeerId::of_uri);
    Members::These(declared.filter(|member| !view.refusing.contains(member)).collect())
}
