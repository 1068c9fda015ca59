//! The sending side of simulated connections: dials, TCP's congestion window, the machine's uplink, and
//! closing. Everything here only schedules events; `arrivals.rs` handles them. A `LinkId` names one end of a
//! link.

use sorcha_peer_core::event::{DialError, Input};
use sorcha_peer_core::path::LinkPath;
use sorcha_peer_core::site::is_cluster_name;
use sorcha_peer_core::types::{Address, LinkId, OpId, PeerId};

use super::events::{Happening, LifeEvent, PendingDial};
use super::state::State;
use crate::network::egress::{Departure, Urgency};
use crate::network::{Item, opposite};
use crate::peers::{Power, number_of};
use crate::queue::Micros;
use crate::trace::Mark;

/// How long it takes to learn that a name does not exist. Guess.
const LOOKUP_TIME: Micros = 5_000;

/// Writes an item to a connection.
pub(super) fn write(state: &mut State, peer: usize, link: LinkId, urgency: Urgency, item: Item, bytes: u32) {
    let departure = Departure { end: link, item, bytes };
    match state.network.held_until(state.now, link, bytes) {
        Some(at) => state.schedule(at, peer, LifeEvent::WindowOpen(urgency, Box::new(departure))),
        None => put_on_uplink(state, peer, urgency, departure),
    }
}

/// Queues an item on a machine's uplink, or sends it at once if bandwidth is unlimited.
pub(super) fn put_on_uplink(state: &mut State, peer: usize, urgency: Urgency, departure: Departure) {
    let conditions = &state.network.conditions;
    let has_line = state.machines[peer].line.is_some();
    let uses_line = has_line && !state.network.lans.are_neighbours(peer, state.network.other(departure.end));
    if conditions.bandwidth_bps == 0 && !uses_line {
        return transmit(state, departure.end, departure.item);
    }
    let urgency = if conditions.buffered || has_line { Urgency::Close } else { urgency };
    if state.machines[peer].egress.queue(urgency, departure) {
        depart(state, peer);
    }
}

pub(super) fn depart(state: &mut State, peer: usize) {
    let line = state.machines[peer].line;
    let bandwidth_bps = line.map_or(state.network.conditions.bandwidth_bps, |line| line.up_bps);
    let Some((departure, taken)) = state.machines[peer].egress.depart(bandwidth_bps) else { return };
    let left = state.now + taken;
    state.schedule(left, peer, LifeEvent::LineFree);
    transmit_at(state, left, departure.end, departure.item);
}

pub(super) fn transmit(state: &mut State, end: LinkId, item: Item) {
    transmit_at(state, state.now, end, item);
}

fn transmit_at(state: &mut State, left: Micros, end: LinkId, item: Item) {
    if let Some(at) = state.network.send(left, end, item) {
        state.queue.push(at, Happening::Arrive(end));
    }
}

pub(super) fn close(state: &mut State, peer: usize, link: LinkId, reason: String) {
    if !state.network.is_open(link) {
        return;
    }
    close_end(state, link);
    write(state, peer, link, Urgency::Close, Item::Down("closed by the other side".into()), 0);
    state.answer(peer, 0, Input::LinkDown { link, reason });
}

/// A link has ended at this end.
pub(super) fn close_end(state: &mut State, end: LinkId) {
    state.network.set_open(end, false);
    if let Some(checker) = &mut state.checker {
        checker.on_link_down(end);
    }
    let is_running = state.machines[state.network.other(opposite(end))].runs();
    for (after, carried) in state.network.break_carried(end, is_running) {
        state.queue.push(state.now + after, Happening::RelayLost(carried));
    }
}

/// Whether an address of `target` leads there from where `peer` is.
pub(super) fn resolves(state: &State, peer: usize, target: usize, address: &Address) -> bool {
    let geography = &state.network.conditions.geography;
    let is_near = geography.region(peer) == geography.region(target);
    is_near || !is_cluster_name(address) && state.machines[target].is_exposed
}

pub(super) fn dial(state: &mut State, peer: usize, op: OpId, address: Address, expect: Option<PeerId>) {
    state.ledger.dials += 1;
    let target = number_of(&address).filter(|number| *number < state.machines.len());
    if target.is_some_and(|target| !resolves(state, peer, target, &address)) {
        let error = DialError::unreachable(format!("{address}: no such name"));
        return fail_dial(state, peer, state.now + LOOKUP_TIME, op, error);
    }
    match target.filter(|target| !state.machines[*target].behind_nat) {
        Some(target) => {
            connect(state, peer, PendingDial { op, address, target, expect, path: LinkPath::Direct });
        }
        None => time_out_dial(state, peer, op, &address),
    }
}

/// Begins the handshakes with the machine that has the dialled address.
pub(super) fn connect(state: &mut State, peer: usize, dial: PendingDial) {
    let op = dial.op;
    let target = dial.target;
    if state.machines[target].power == Power::Dead || state.network.is_cut(peer, target) {
        return time_out_dial(state, peer, op, &dial.address);
    }
    let round_trip = state.network.round_trip(peer, target);
    if state.machines[target].power == Power::Stopped || state.probe.refuses_dial(peer, target) {
        let error = DialError::unreachable(format!("{}: connection refused", dial.address));
        return fail_dial(state, peer, state.now + round_trip, op, error);
    }
    // TCP's handshake, then that of TLS 1.3: a round trip each (RFC 8446 § 2).
    state.schedule(state.now + 2 * round_trip, peer, LifeEvent::Dialled(Box::new(dial)));
}

/// Fails a dial that no machine answers.
pub(super) fn time_out_dial(state: &mut State, peer: usize, op: OpId, address: &Address) {
    let timeout = state.network.conditions.dial_timeout;
    let error = DialError::unreachable(format!("{address}: no answer within {} ms", timeout / 1000));
    fail_dial(state, peer, state.now + timeout, op, error);
}

/// Begins a dial through the remote peer of a link: a round trip to open the stream, and one for TLS.
pub(super) fn dial_through(state: &mut State, peer: usize, op: OpId, relay: LinkId, target: PeerId) {
    state.ledger.dials += 1;
    let through = state.network.other(relay);
    state.trace.note(state.now, peer, format_args!("dials {target:?} through peer {through}"));
    let to_relay = state.network.round_trip(peer, through);
    let found = state.machines.iter().position(|machine| machine.id == target);
    let Some(target) = found.filter(|target| state.network.carrier(*target, through).is_some()) else {
        let error = DialError::Unreachable("the relay has no link to that peer".into());
        return fail_dial(state, peer, state.now + to_relay, op, error);
    };
    let round_trip = to_relay + state.network.round_trip(through, target);
    state.schedule(state.now + 2 * round_trip, peer, LifeEvent::DialledThrough { op, relay, target });
}

pub(super) fn fail_dial(state: &mut State, peer: usize, at: Micros, op: OpId, error: DialError) {
    state.trace.add(state.now, Mark::DialFailed, peer, op.0);
    state.answer(peer, at - state.now, Input::DialFailed { op, error });
}
