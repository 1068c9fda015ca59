//! Starts and crashes the peer process on a simulated machine.

use sorcha_peer_core::config::{DiscoverySection, ProtocolConfig};
use sorcha_peer_core::payload::Codings;
use sorcha_peer_core::peer::Peer;
use sorcha_peer_core::{KnownRecords, Start};

use super::state::State;
use super::transport;
use crate::absence_host::AbsenceHost;
use crate::check::counts;
use crate::cursor_host::{CursorHost, Failure};
use crate::network::Item;
use crate::network::egress::Egress;
use crate::peers::{Moment, Power, address_of};
use crate::random;
use crate::random::Purpose;
use crate::trace::Mark;

/// Starts a machine's peer without executing its first outputs.
pub(super) fn boot(state: &mut State, peer: usize, known: &KnownRecords) {
    let entropy = state.draw_for_next_life(Purpose::Incarnation, peer);
    let seed = state.draw_for_next_life(Purpose::PeerSeed, peer);
    let machine = &mut state.machines[peer];
    let now = machine.now(state.now);
    machine.power = Power::Running;
    machine.epoch += 1;
    machine.asked.clear();
    machine.trap = None;
    machine.started = state.now;
    machine.wake = None;
    machine.verifying_until = state.now;
    let incarnation = machine.disk.begin_incarnation(now.wall, machine.is_steady, entropy);
    machine.disk.store.peer = machine.id;
    machine.disk.store.is_partial = machine.holds.is_partial();
    machine.disk.store.counted_time.get_or_insert(now.wall);
    let store = &machine.disk.store;
    let known = if store.records.is_empty() {
        known.clone()
    } else {
        store.records.values().chain(known.iter()).cloned().collect::<Vec<_>>().into()
    };
    let is_plain = state.settings.plain_every > 0 && (peer + 1).is_multiple_of(state.settings.plain_every);
    let config = machine.config.as_deref().cloned().unwrap_or_else(|| ProtocolConfig {
        advertise: machine.advertised(),
        bootstrap: machine.bootstrap.iter().map(|number| address_of(*number)).collect(),
        site: machine.site.to_owned(),
        retention: machine.retention.unwrap_or(state.settings.config.retention),
        traversal: machine.traversal,
        discovery: DiscoverySection { lan: !machine.ignores_lan, ..state.settings.config.discovery },
        rows: machine.rows,
        holds: machine.holds.clone(),
        codings: if is_plain { Codings::NONE } else { state.settings.config.codings },
        references_after: state.settings.config.references_after.filter(|_| !is_plain),
        swarm_chunks_min: state.settings.config.swarm_chunks_min.filter(|_| !is_plain),
        ..state.settings.config.clone()
    });
    let start = Start {
        incarnation,
        seed,
        known,
        neighbours: store.neighbours.clone(),
        punched_paths: store.punched_paths.clone(),
        holders: store.holders.clone(),
        counted_time: store.counted_time,
        held: store.transactions.len() as u64,
        outbox: machine.disk.outbox(0).len,
        floor: store.floor,
        bans: Vec::new(),
        registers: store.stored_registers(),
        erasures: store.erasures.to_stored(),
        ..Start::default()
    };
    machine.core = Some(Peer::new(config, machine.identity.clone(), start, now));
    machine.read_registers();
    if state.checker.is_some() && counts(machine) {
        machine.cursors = Some(CursorHost::new(machine.id, incarnation));
        machine.absences = Some(AbsenceHost::new(machine.id, &machine.disk.store));
    }
    if let Some(checker) = &mut state.checker {
        checker.erasures.on_started(machine);
    }
    if let Some(acquaintance) = &mut state.acquaintance {
        acquaintance.started(state.now, peer, machine.id, machine.withholds.is_none());
    }
    state.trace.add(state.now, Mark::Start, peer, u64::from(machine.epoch));
}

/// Kills a machine's peer. With `silent` the whole machine goes down, so other peers get no connection reset.
pub(super) fn crash(state: &mut State, peer: usize, silent: bool) {
    if !state.machines[peer].runs() {
        return;
    }
    let now = state.now;
    state.observe_cursors(|checker, machines| checker.on_stop(now, &machines[peer]));
    let machine = &mut state.machines[peer];
    let is_committed = random::unit(state.settings.seed, Purpose::Landed, peer as u64, state.now, 0) < 0.5;
    machine.set_store_clock(state.now);
    machine.disk.crash(is_committed);
    let clients = machine.cursors.take().into_iter().flat_map(|host| host.clients);
    state.answers.extend(clients.map(|(request, client)| (client, request, Err(Failure::NoAnswer))));
    machine.absences = None;
    machine.egress = Egress::default();
    machine.core = None;
    machine.registers.clear();
    machine.epoch += 1;
    machine.power = if silent { Power::Dead } else { Power::Stopped };
    state.trace.add(state.now, Mark::Stop, peer, u64::from(silent));
    if let Some(acquaintance) = &mut state.acquaintance {
        acquaintance.ended(state.now, peer);
    }
    if let Some(checker) = state.checker.as_mut().filter(|_| counts(&state.machines[peer])) {
        checker.on_crash(state.now, peer, &state.machines[peer].disk.store);
    }
    state.check_cursors(|checker, machines| checker.check_commit(now, peer, machines));
    state.sockets.punching.retain(|(at, _), _| *at != peer);
    for end in state.network.open_ends(peer) {
        transport::close_end(state, end);
        if !silent {
            transport::transmit(state, end, Item::Down("connection reset".into()));
        }
    }
}

/// Crashes the peer if its trap is set for this moment. Returns whether it crashed.
pub(super) fn crash_if_trapped(state: &mut State, peer: usize, moment: Moment) -> bool {
    let springs = state.machines[peer].trap == Some(moment);
    if springs {
        state.machines[peer].trap = None;
        state.trapped += 1;
        crash(state, peer, false);
    }
    springs
}
