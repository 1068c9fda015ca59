//! Drives a peer's core (the protocol state machine) as the real driver does: hands it inputs, executes its
//! outputs, wakes it at its deadlines, and reports the commits of its disk.

use sorcha_peer_core::event::Input;
use sorcha_peer_core::peer::Peer;

use super::events::CursorEvent;
use super::state::State;
use super::{cursors, effects, power, storage};
use crate::disk::Commit;
use crate::injected_fault::InjectedFault;
use crate::peers::Moment;
use crate::property::Property;
use crate::trace::Mark;

/// A peer woken this often at the same time makes no progress, which breaks an invariant of the core.
const TICKS_AT_ONE_TIME_MAX: u32 = 1_000;

/// Hands an input to a running peer, executes its effects, and schedules its next wake-up.
pub(super) fn handle(state: &mut State, peer: usize, input: Input) {
    // With `StaleClock`, the core gets a time just before its deadline.
    let is_late = state.settings.injected == Some(InjectedFault::StaleClock) && matches!(input, Input::Tick);
    let machine = &mut state.machines[peer];
    let now = machine.now(state.now.saturating_sub(u64::from(is_late)));
    let Some(core) = &mut machine.core else { return };
    let Some(input) = InjectedFault::input(state.settings.injected, input) else { return };
    if let Some(checker) = &mut state.checker {
        checker.secrecy.on_input(peer, &input);
        input.op().and_then(|op| machine.asked.remove(&op));
    }
    core.handle(now, input);
    execute_outputs(state, peer);
}

pub(super) fn execute_outputs(state: &mut State, peer: usize) {
    while let Some(output) = state.machines[peer].core.as_mut().and_then(Peer::poll_output) {
        if state.checker.is_some()
            && let Some(op) = output.op()
        {
            state.machines[peer].asked.insert(op, state.now);
        }
        if let Some(output) = InjectedFault::output(state.settings.injected, output) {
            effects::execute(state, peer, output);
        }
    }
    state.schedule_wake(peer);
}

pub(super) fn wake(state: &mut State, peer: usize) {
    let machine = &mut state.machines[peer];
    if machine.wake != Some(state.now) {
        return; // an earlier one has been planned since, or the peer has ended
    }
    machine.wake = None;
    let Some((time, why)) = machine.core.as_ref().and_then(Peer::poll_deadline) else { return };
    if machine.at(time) > state.now {
        return state.schedule_wake(peer);
    }
    let (at, count) = machine.ticked;
    machine.ticked = if at == state.now { (at, count + 1) } else { (state.now, 1) };
    if machine.ticked.1 >= TICKS_AT_ONE_TIME_MAX {
        let detail = format!(
            "peer {peer} wants to be woken for {why:?} at {time:?} again and again, and a tick does not change that"
        );
        assert!(state.checker.is_some(), "{detail}");
        state.violated(Property::NoWakeLoop, &[peer], detail);
        return power::crash(state, peer, false);
    }
    state.trace.add(state.now, Mark::Wake, peer, why as u64);
    *state.ledger.wakes.entry(why).or_default() += 1;
    handle(state, peer, Input::Tick);
}

/// Completes the commit of a group of writes, and tells the core and the cursor service.
pub(super) fn commit(state: &mut State, peer: usize) {
    let machine = &mut state.machines[peer];
    machine.set_store_clock(state.now);
    let Commit { new, answers, cursor_writes } = machine.disk.commit();
    let has_grown = !answers.is_empty();
    state.trace.add(state.now, Mark::Commit, peer, answers.len() as u64);
    for id in &new {
        state.ledger.on_durable(state.now, peer, id);
    }
    if let Some(checker) = state.checker.as_mut().filter(|_| machine.adversary.is_none()) {
        for id in &new {
            checker.on_durable(state.now, peer, id, &machine.disk.store);
        }
        checker.on_cursor(state.now, peer, &machine.disk.store);
    }
    let now = state.now;
    state.check_cursors(|checker, machines| checker.check_commit(now, peer, machines));
    if !answers.is_empty() && power::crash_if_trapped(state, peer, Moment::Committed) {
        return;
    }
    if state.settings.injected != Some(InjectedFault::AnswerBeforeDurable) {
        for answer in answers {
            handle(state, peer, answer);
        }
    }
    if state.machines[peer].runs() {
        // The store shows a change a little before the service learns of it.
        for (operation, has_effect) in cursor_writes {
            let Some(operation) = operation else { continue };
            let written = sorcha_peer_cursors::Input::Written(operation, Ok(has_effect));
            cursors::schedule(state, peer, state.settings.latency.read, CursorEvent::Input(written));
        }
        if has_grown {
            cursors::note_log_grew(state, peer);
        }
        storage::begin_group(state, peer);
    }
}
