//! The application beside each peer that reads all transactions as a stream, under a local cursor of the real
//! cursor service. The checker verifies that it gets each transaction once and in order.
//!
//! The subscriber acknowledges at random, not always the latest delivery, so that crashes fall between a
//! delivery and its acknowledgement.

use std::collections::VecDeque;
use std::sync::Arc;

use sorcha_peer_core::types::Time;
use sorcha_peer_cursors::{ClientKind, Event, Members, Reply, Request, RequestId, Start, Subscription};

use super::stream::{OpenStream, StreamOutput};
use crate::check::SUBSCRIBER_CURSOR;
use crate::cursor_host::{Answer, ClientId};
use crate::injected_fault::InjectedFault;
use crate::queue::{Micros, SECOND};
use crate::random::{self, Purpose};
use crate::register_set::RegisterSet;
use crate::world::cursors;
use crate::world::state::State;

/// Probability of an acknowledgement after a delivery; a crash before it causes redeliveries. Guess, like the
/// two below.
const ACK_PROBABILITY: f64 = 1.0 / 6.0;
/// Share of acknowledgements that are for the last delivery.
const ACK_LAST_SHARE: f64 = 0.5;
/// A draw from `ACK_LAST_SHARE` up to this acknowledges a random open delivery; a higher one repeats an
/// earlier acknowledgement.
const ACK_OPEN_SHARE: f64 = 0.9;
/// The pause before the subscriber asks again, if its peer could not store the cursor.
const RETRY_PAUSE: Micros = SECOND;

#[derive(Debug)]
enum Phase {
    /// It has no subscription, and asks for one when it is woken.
    Closed,
    Opening(RequestId),
    Open(OpenStream),
}

/// The subscriber of one run of a peer.
#[derive(Debug)]
pub(super) struct Subscriber {
    peer: usize,
    phase: Phase,
    /// Delivered and not acknowledged, in the order of delivery.
    unacknowledged: VecDeque<u64>,
    last_acknowledged: Option<u64>,
    /// The time until which a transaction waits for its predecessors.
    waits_until: Option<Time>,
    /// How many random choices it has made.
    drawn: u64,
}

impl Subscriber {
    /// A subscriber that has not asked for a subscription yet.
    pub(super) fn new(peer: usize) -> Self {
        let unacknowledged = VecDeque::new();
        Self {
            peer,
            phase: Phase::Closed,
            unacknowledged,
            last_acknowledged: None,
            waits_until: None,
            drawn: 0,
        }
    }

    /// Whether it has no subscription yet, or a transaction waits for its predecessors.
    pub(super) fn is_waiting(&self) -> bool {
        !matches!(self.phase, Phase::Open(_)) || self.waits_until.is_some()
    }

    /// Subscribes if that is due, or else takes the events that are.
    pub(super) fn wake(&mut self, state: &mut State) {
        let machine = &state.machines[self.peer];
        if !matches!(self.phase, Phase::Closed) || !machine.runs() {
            return self.read(state);
        }
        let subscription = Subscription {
            filter: Arc::new(RegisterSet::ANY.to_filter(false, &machine.disk.store)),
            start: Start::Earliest,
            takes_over: false,
            members: Members::All,
            wants_erasures: false,
        };
        let request = Request::OpenStream(subscription, ClientKind::Program);
        self.phase = Phase::Opening(self.send(state, request));
    }

    /// Takes an answer. The answers to acknowledgements do not matter: a later one repeats a failed one.
    pub(super) fn receive(&mut self, state: &mut State, id: RequestId, answer: Answer) {
        let subscription = match &self.phase {
            Phase::Closed => return,
            Phase::Opening(request) => *request,
            Phase::Open(stream) => stream.request,
        };
        if id != subscription {
            return;
        }
        let peer = self.peer;
        *self = Self { drawn: self.drawn, ..Self::new(peer) };
        let Ok(Reply::Stream { generation, reader, .. }) = answer else {
            return state.wake_client(state.now + RETRY_PAUSE, ClientId::Subscriber(peer));
        };
        let cursor = SUBSCRIBER_CURSOR.into();
        self.phase = Phase::Open(OpenStream { peer, cursor, request: id, generation, reader });
        if let Some(checker) = &mut state.checker {
            checker.on_subscribed(peer, &state.machines[peer].disk.store);
        }
        self.read(state);
    }

    /// Takes all events that are due, shows them to the checker, and may acknowledge some.
    pub(super) fn read(&mut self, state: &mut State) {
        let Phase::Open(stream) = &mut self.phase else { return };
        let generation = stream.generation;
        let mut outputs = Vec::new();
        let until = loop {
            match stream.poll(state) {
                StreamOutput::Wait(until) => break until,
                output => outputs.push(output),
            }
        };
        if let Some(until) = until.filter(|_| until != self.waits_until) {
            let at = state.machines[self.peer].at(until).max(state.now);
            state.wake_client(at, ClientId::Subscriber(self.peer));
        }
        self.waits_until = until;
        let known = self.unacknowledged.len();
        self.unacknowledged.extend(outputs.iter().filter_map(delivered_position));
        match state.settings.injected {
            Some(InjectedFault::Reordered) => outputs.reverse(),
            Some(InjectedFault::CursorAhead) => outputs.truncate(1),
            Some(InjectedFault::OrderIgnored) => outputs.sort_by_key(delivered_position),
            _ => {}
        }
        for output in &outputs {
            self.report(state, output);
        }
        if let Some(position) = self.choose_acknowledgement(state, self.unacknowledged.len() - known) {
            self.send(state, Request::Acknowledge { generation, positions: vec![position] });
        }
    }

    fn send(&self, state: &mut State, request: Request) -> RequestId {
        cursors::send(state, self.peer, ClientId::Subscriber(self.peer), SUBSCRIBER_CURSOR, request)
    }

    fn report(&self, state: &mut State, output: &StreamOutput) {
        let Some(checker) = &mut state.checker else { return };
        let store = &state.machines[self.peer].disk.store;
        match output {
            StreamOutput::Event(event) => {
                state.ledger.late_deliveries +=
                    u64::from(matches!(event, Event::Transaction { late: true, .. }));
                checker.on_subscriber_event(state.now, self.peer, event, store);
            }
            StreamOutput::Skipped(run) => checker.on_subscriber_skip(self.peer, *run, store),
            StreamOutput::Wait(_) => {}
        }
    }

    /// Decides at random whether to acknowledge after this many deliveries, and which position.
    fn choose_acknowledgement(&mut self, state: &State, deliveries: usize) -> Option<u64> {
        if !(0..deliveries).any(|_| self.draw(state) < ACK_PROBABILITY) {
            return None;
        }
        let kind = self.draw(state);
        if kind < ACK_OPEN_SHARE || self.last_acknowledged.is_none() {
            let count = self.unacknowledged.len();
            let last =
                if kind < ACK_LAST_SHARE { count - 1 } else { (self.draw(state) * count as f64) as usize };
            self.last_acknowledged = self.unacknowledged.drain(..=last).next_back();
        }
        self.last_acknowledged
    }

    fn draw(&mut self, state: &State) -> f64 {
        self.drawn += 1;
        let epoch = state.machines[self.peer].epoch;
        random::unit(state.settings.seed, Purpose::Acknowledge, self.peer as u64, epoch.into(), self.drawn)
    }
}

fn delivered_position(output: &StreamOutput) -> Option<u64> {
    match output {
        StreamOutput::Event(Event::Transaction { stored, .. }) => Some(stored.position),
        _ => None,
    }
}
