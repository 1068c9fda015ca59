//! Simulates what the transport does for a peer behind a router: beacons, dials within the LAN, and
//! simultaneous opens through NATs (punches). Everything here only schedules events; `arrivals.rs` brings the
//! links up.

use std::net::SocketAddr;

use sorcha_peer_core::event::{DialError, Input};
use sorcha_peer_core::path::{LinkEnds, LinkPath, LocalAddress, Punch};
use sorcha_peer_core::types::{Address, LinkId, OpId, PeerId};

use super::events::{LifeEvent, PendingDial};
use super::sockets::{PendingPunch, Socket};
use super::state::State;
use super::transport;
use crate::ledger::Attempt;
use crate::network::lans;
use crate::queue::Micros;
use crate::random::{self, Purpose};

/// From the first SYN until a punch fails, as in the real transport.
const PUNCH_TIMEOUT: Micros = 5_000_000;
/// SYNs cross only if each arrives this long after the other was due to leave: the resolution of tokio's
/// timers.
const TIMER_ERROR: Micros = 1_000;
/// The first of Linux's ephemeral ports.
const EPHEMERAL_PORT_MIN: u16 = 32_768;
/// The number of those ports.
const EPHEMERAL_PORTS: u64 = 28_232;

/// Tells a peer its address in its LAN, if it is in one.
pub(super) fn report_local_address(state: &mut State, peer: usize) {
    if let Some(address) = state.network.lans.local_address(peer) {
        state.answer(peer, 0, Input::LocalAddresses(vec![LocalAddress { address, prefix: lans::PREFIX }]));
    }
}

pub(super) fn send_beacon(state: &mut State, peer: usize) {
    *state.ledger.beacons.entry(peer).or_default() += 1;
    let Some(address) = state.network.lans.local_address(peer) else { return };
    let sender = state.machines[peer].id;
    for listener in state.network.lans.listeners(peer) {
        let listens = state.machines[listener].traversal.is_some() && !state.machines[listener].ignores_lan;
        if listens && !state.network.is_cut(peer, listener) {
            state.answer(listener, lans::DELAY, Input::BeaconHeard { peer: sender, address });
        }
    }
}

pub(super) fn dial_local(state: &mut State, peer: usize, op: OpId, to: SocketAddr, expect: PeerId) {
    state.ledger.dials += 1;
    state.ledger.local_dials.push(Attempt { at: state.now, peer, to });
    state.trace.note(state.now, peer, format_args!("dials {expect:?} at {to}"));
    let address = Address::new(to.to_string());
    let Some(target) = state.network.lans.find(peer, to) else {
        return transport::time_out_dial(state, peer, op, &address);
    };
    let dial = PendingDial { op, address, target, expect: Some(expect), path: LinkPath::Local };
    transport::connect(state, peer, dial);
}

/// Records the sockets of a link that `peer` has dialled. All its dials leave from one port, which changes
/// with each start.
pub(super) fn bind_dialled(state: &mut State, peer: usize, link: LinkId, path: LinkPath) {
    let seed = state.settings.seed;
    let epoch = u64::from(state.machines[peer].epoch);
    let offset = random::word(seed, Purpose::LocalPort, peer as u64, epoch, 0) % EPHEMERAL_PORTS;
    let local = SocketAddr::new(listening_address(state, peer).ip(), EPHEMERAL_PORT_MIN + offset as u16);
    let client =
        if path == LinkPath::Local { Socket { local, seen: local } } else { pass_nat(state, peer, local) };
    let listener = listening_address(state, state.network.other(link));
    state.sockets.connect(link, path, [client, Socket { local: listener, seen: listener }]);
    state.ledger.local_links += u64::from(path == LinkPath::Local);
}

fn listening_address(state: &State, peer: usize) -> SocketAddr {
    let public = || state.machines[peer].address.as_str().parse().expect("a machine has an IP address");
    state.network.lans.local_address(peer).unwrap_or_else(public)
}

/// The socket of a new connection from `local` to the internet.
fn pass_nat(state: &State, peer: usize, local: SocketAddr) -> Socket {
    let draw = random::word(state.settings.seed, Purpose::PublicPort, peer as u64, 0, state.trace.events);
    Socket { local, seen: state.network.lans.translate(peer, local, draw) }
}

/// Begins one side of a punch. If the other side has begun and the NATs permit it, schedules the end of the
/// handshakes.
pub(super) fn punch(state: &mut State, peer: usize, request: Punch) {
    state.ledger.dials += 1;
    state.ledger.punches.push(Attempt { at: state.now, peer, to: request.to });
    state.trace.note(state.now, peer, format_args!("begins {request:?}"));
    let starts = state.now + request.after.as_micros() as Micros;
    let own = PendingPunch { peer, request, socket: pass_nat(state, peer, request.from), starts };
    state.schedule(starts + PUNCH_TIMEOUT, peer, LifeEvent::PunchTimeout(request.op));
    let is_counterpart = |other: &&PendingPunch| reaches(state, &own, other) && reaches(state, other, &own);
    let counterpart = state.sockets.punching.values().find(is_counterpart).copied();
    state.sockets.punching.insert((peer, request.op), own);
    // TLS needs one client and one server.
    let Some(other) = counterpart.filter(|other| other.request.is_client != request.is_client) else {
        return;
    };
    let (client, server) = if request.is_client { (own, other) } else { (other, own) };
    let at = starts.max(other.starts) + 2 * state.network.round_trip(peer, other.peer);
    let event = LifeEvent::Punched { op: client.request.op, server: (server.peer, server.request.op) };
    state.schedule(at, client.peer, event);
}

/// Whether the SYNs of one side arrive at the other side, and find the expected peer there.
fn reaches(state: &State, from: &PendingPunch, to: &PendingPunch) -> bool {
    let network = &state.network;
    let request = &from.request;
    let is_addressed = request.to == to.socket.seen && request.peer == state.machines[to.peer].id;
    if !is_addressed || from.socket.seen.ip() == to.socket.seen.ip() {
        return false;
    }
    // The worst case of a reset: the NAT keeps the port for the refused connection, so that later SYNs fail
    // too.
    let is_early = from.starts + network.delay(from.peer, to.peer) < to.starts + TIMER_ERROR;
    let is_reset = is_early && network.lans.router(to.peer).is_some_and(|router| router.resets_early_syn);
    let same = (LinkPath::Punched, LinkEnds { local: request.from, remote: request.to });
    let is_in_use =
        network.open_ends(from.peer).iter().any(|end| state.sockets.connected.get(end) == Some(&same));
    !is_reset && !is_in_use && request.from.ip() == listening_address(state, from.peer).ip()
}

/// Fails a punch, unless it has led to a link.
pub(super) fn time_out_punch(state: &mut State, peer: usize, op: OpId) {
    if let Some(pending) = state.sockets.punching.remove(&(peer, op)) {
        let error = DialError::unreachable(format!("{}: no answer", pending.request.to));
        transport::fail_dial(state, peer, state.now, op, error);
    }
}
