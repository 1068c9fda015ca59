//! Drives a peer's real cursor service as `peer/api/src/cursor_service/` does: hands it requests, timeouts
//! and the peer's health, and carries out its outputs on the simulated disk and network. Nothing here decides
//! about a cursor.
//!
//! A *cursor* is a subscriber's stored progress. The peers that store a copy of it are its *keepers*. Answers
//! for clients go into `State::answers`, from which `clients` takes them before any time passes.

use std::collections::BTreeSet;
use std::sync::Arc;

use sorcha_peer_core::event::StoreFault;
use sorcha_peer_core::register::RegisterId;
use sorcha_peer_core::types::PeerId;
use sorcha_peer_cursors::failover::SILENCE_MAX;
use sorcha_peer_cursors::{
    CursorWrite, Input, LogRead, Notice, OperationId, Output, PeerHealth, Reply, Request, RequestId,
};

use super::events::{CursorEvent, LifeEvent};
use super::state::State;
use super::{keeper_messages, storage};
use crate::cursor_host::{Answer, ClientId, CursorStorage, Duty, Failure};
use crate::disk::{Write, read_log};
use crate::injected_fault::InjectedFault;
use crate::queue::{MS, Micros, SECOND};
use crate::random::{self, Purpose};

/// How often the service learns of the peer's health, and how often while it waits for the peer to catch up.
const HEALTH_INTERVAL: Micros = SECOND;
const STARTING_HEALTH_INTERVAL: Micros = 200 * MS;
/// Share of the reads and writes that fail on a flaky disk. As many reads are slow.
const FLAKY_SHARE: f64 = 0.02;
/// How long a slow read of a flaky disk takes.
const SLOW_READ: Micros = 300 * MS;

/// Tells the service of a keeper that has just started who the keepers are.
pub(super) fn start_keeper(state: &mut State, peer: usize) {
    handle(state, peer, Input::Keepers(state.keeper_ids()));
    report_health(state, peer);
}

/// Hands an input to the service, carries out its outputs, and schedules its next wake-up. Does nothing if
/// the peer has no running service.
pub(super) fn handle(state: &mut State, peer: usize, input: Input) {
    let machine = &mut state.machines[peer];
    let now = machine.now(state.now);
    let Some(host) = &mut machine.cursors else { return };
    host.service.handle(now, input, &CursorStorage { disk: &machine.disk, core: machine.core.as_ref(), now });
    while let Some(output) = state.machines[peer].cursors.as_mut().and_then(|host| host.service.poll_output())
    {
        carry_out(state, peer, output);
    }
    schedule_wake(state, peer);
}

/// Begins a request at a running peer.
pub(super) fn send(
    state: &mut State,
    peer: usize,
    client: ClientId,
    cursor: &str,
    mut request: Request,
) -> RequestId {
    if let (Some(InjectedFault::WorkerNamesDropped), Request::Take(_, take)) =
        (state.settings.injected, &mut request)
    {
        take.worker = None;
    }
    state.last_request += 1;
    let id = RequestId(state.last_request);
    state.trace.note(state.now, peer, format_args!("{client:?} asks {id:?} for {cursor}: {request:?}"));
    let host = state.machines[peer].cursors.as_mut().expect("the peer runs");
    host.clients.insert(id, client);
    handle(state, peer, Input::Request { id, cursor: cursor.into(), request });
    id
}

/// Whether the service still works on a request, or serves the stream that the request has opened.
pub(super) fn is_open(state: &State, peer: usize, id: RequestId) -> bool {
    state.machines[peer].cursors.as_ref().is_some_and(|host| host.clients.contains_key(&id))
}

/// Tells the service that the client of a request or a stream has gone.
pub(super) fn cancel(state: &mut State, peer: usize, cursor: &str, id: RequestId) {
    if state.machines[peer].cursors.as_mut().and_then(|host| host.clients.remove(&id)).is_some() {
        handle(state, peer, Input::Cancel { id, cursor: cursor.into() });
    }
}

/// Tells the service of new transactions or erasures, if it has consumers that may wait for them.
pub(super) fn note_log_grew(state: &mut State, peer: usize) {
    if state.machines[peer].cursors.as_ref().is_some_and(|host| host.service.has_consumers()) {
        handle(state, peer, Input::LogGrew);
    }
}

/// Begins a hand-over with `Duty::Closing`, or ends one with `Duty::Serving`.
pub(super) fn set_duty(state: &mut State, peer: usize, duty: Duty) {
    let Some(host) = &mut state.machines[peer].cursors else { return };
    if (host.duty == Duty::Serving) != (duty == Duty::Serving) {
        host.duty = duty;
        handle(state, peer, if duty == Duty::Serving { Input::Resume } else { Input::HandOver });
    }
}

/// Processes an event that was scheduled for the service.
pub(super) fn process(state: &mut State, peer: usize, event: CursorEvent) {
    match event {
        CursorEvent::Input(input) => handle(state, peer, input),
        CursorEvent::Health => report_health(state, peer),
        CursorEvent::Wake => {
            let now = state.now;
            let host = state.machines[peer].cursors.as_mut();
            if host.and_then(|host| host.wake.take_if(|planned| *planned == now)).is_some() {
                handle(state, peer, Input::Timeout);
            }
        }
        CursorEvent::Disclosure(keepers, registers) => {
            let view = state.machines[peer].peer().view();
            let shared_with = |keeper: &PeerId| -> BTreeSet<RegisterId> {
                registers.iter().copied().filter(|register| view.may_disclose(*register, keeper)).collect()
            };
            let disclosable = keepers.iter().map(shared_with).collect();
            handle(state, peer, Input::Disclosable(disclosable));
        }
    }
}

/// Schedules an event for the service. It is dropped if the peer stops first.
pub(super) fn schedule(state: &mut State, peer: usize, after: Micros, event: CursorEvent) {
    state.schedule(state.now + after, peer, LifeEvent::Cursors(Box::new(event)));
}

fn schedule_wake(state: &mut State, peer: usize) {
    let machine = &mut state.machines[peer];
    let Some(deadline) = machine.cursors.as_ref().and_then(|host| host.service.poll_deadline()) else {
        return;
    };
    // The timers of the real peer have a resolution of a millisecond.
    let at = machine.at(deadline).max(state.now + 1).next_multiple_of(MS);
    if let Some(host) = machine.cursors.as_mut().filter(|host| host.wake.is_none_or(|planned| at < planned)) {
        host.wake = Some(at);
        schedule(state, peer, at - state.now, CursorEvent::Wake);
    }
}

/// Tells a keeper's service what the core knows of the peer's health.
fn report_health(state: &mut State, peer: usize) {
    let machine = &mut state.machines[peer];
    let now = machine.now(state.now);
    let (Some(core), Some(host)) = (&machine.core, &mut machine.cursors) else { return };
    let view = core.view();
    let others = host.service.other_keepers();
    let is_starting = !host.service.has_started();
    let sync = view.sync_state();
    let health = PeerHealth {
        is_caught_up: sync.is_caught_up,
        knows_keeper: is_starting && view.peers(now).iter().any(|known| others.contains(&known.id)),
        has_links: sync.has_links(),
        has_store_fault: view.status().store_fault.is_some(),
    };
    // Two keepers always lose each other together, so only their other links tell which of them is cut off.
    host.keeps_clients_alone = others.len() == 1 && view.hears_any_peer(SILENCE_MAX, now);
    handle(state, peer, Input::Health(health));
    let interval = if is_starting { STARTING_HEALTH_INTERVAL } else { HEALTH_INTERVAL };
    schedule(state, peer, interval, CursorEvent::Health);
}

fn carry_out(state: &mut State, peer: usize, output: Output) {
    // Each new subscription begins with one of these outputs.
    if matches!(output, Output::Read(_, LogRead::Window(_)) | Output::Reply(_, Ok(Reply::Stream { .. }))) {
        let now = state.now;
        state.observe_cursors(|checker, machines| checker.on_subscription(now, peer, machines));
    }
    match output {
        Output::Reply(id, result) => answer(state, peer, id, result.map_err(Failure::Refused)),
        Output::EndStream(id, error) => answer(state, peer, id, Err(Failure::Refused(error))),
        Output::Read(operation, read) => begin_read(state, peer, operation, &read),
        Output::Write(operation, name, write) => begin_write(state, peer, operation, name, write),
        Output::Send(keeper, mut message) => {
            if state.settings.injected == Some(InjectedFault::WorkersNotListed) {
                message.workers.clear();
            }
            keeper_messages::send(state, peer, keeper, &message);
        }
        Output::CheckDisclosure(keepers, registers) => {
            schedule(state, peer, state.settings.latency.read, CursorEvent::Disclosure(keepers, registers));
        }
        Output::HandedOver => {
            let host = state.machines[peer].cursors.as_mut();
            if let Some(host) = host.filter(|host| host.duty == Duty::Closing) {
                host.duty = Duty::HandedOver;
            }
        }
        Output::Notice(notice) => {
            state.trace.note(state.now, peer, format_args!("notices {notice:?}"));
            if let Notice::Parked(cursor, id, _) = &notice {
                state.check_cursors(|checker, _| checker.workers.check_parking(peer, cursor, *id));
            }
            if let Notice::CreatedTwice(cursor) = &notice {
                state.check_cursors(|checker, _| {
                    checker.note_created_twice(cursor);
                    None
                });
            }
            state.count(match notice {
                Notice::CreatedTwice(_) => "notices of cursors that were created twice",
                Notice::TookOver(_) => "takeovers",
                Notice::TookOverForGap(_) => "takeovers for a gap",
                Notice::Parked(..) => "parked",
                Notice::LeaseExpired { .. } => "notices of expired leases",
                Notice::SteppedBack => "keepers that stepped back",
                Notice::ReplicationFailed(_) => "failures of the replication",
            });
        }
    }
}

fn answer(state: &mut State, peer: usize, id: RequestId, answer: Answer) {
    let Some(host) = &mut state.machines[peer].cursors else { return };
    let opens_stream = matches!(answer, Ok(Reply::Stream { .. }));
    let client = if opens_stream { host.clients.get(&id).copied() } else { host.clients.remove(&id) };
    if let Err(failure) = &answer {
        state.trace.note(state.now, peer, format_args!("answers {id:?} with {failure:?}"));
    }
    state.answers.extend(client.map(|client| (client, id, answer)));
}

/// Whether a flaky disk disturbs the current operation. `draw` tells several decisions about it apart.
fn is_disturbed(state: &State, peer: usize, draw: u64) -> bool {
    state.machines[peer].disk.trouble.is_flaky
        && random::unit(state.settings.seed, Purpose::Flaky, peer as u64, state.now, draw) < FLAKY_SHARE
}

fn begin_read(state: &mut State, peer: usize, operation: OperationId, read: &LogRead) {
    let disk = &state.machines[peer].disk;
    let usual = state.settings.latency.read * disk.trouble.slowness;
    let after = if is_disturbed(state, peer, 0) { SLOW_READ } else { usual };
    let result = if disk.trouble.reads_fail || is_disturbed(state, peer, 1) {
        state.count("failed reads");
        Err(StoreFault::Failed("the simulated disk does not read".into()))
    } else {
        Ok(read_log(&disk.store, read))
    };
    schedule(state, peer, after, CursorEvent::Input(Input::Read(operation, result)));
}

fn begin_write(state: &mut State, peer: usize, operation: OperationId, name: Arc<str>, write: CursorWrite) {
    state.trace.note(state.now, peer, format_args!("writes {name}: {write:?}"));
    let now = state.now;
    state.observe_cursors(|checker, machines| checker.on_write(now, &machines[peer], &name, &write));
    let trouble = state.machines[peer].disk.trouble;
    let flake = || is_disturbed(state, peer, 2).then(|| StoreFault::Failed("a write has failed".into()));
    if let Some(fault) = trouble.write_fault().or_else(flake) {
        state.count("failed writes");
        let after = state.settings.latency.sync * trouble.slowness;
        return schedule(state, peer, after, CursorEvent::Input(Input::Written(operation, Err(fault))));
    }
    storage::queue_write(state, peer, Write::Cursor { operation: Some(operation), name, write });
}
