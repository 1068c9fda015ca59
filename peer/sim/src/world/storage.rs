//! Hands a peer's writes to its simulated disk, and schedules their commit.

use std::sync::Arc;

use sorcha_peer_core::event::Input;
use sorcha_peer_core::tree::Body;
use sorcha_peer_core::types::{OpId, TxId};

use super::events::LifeEvent;
use super::power;
use super::state::State;
use crate::disk::Write;
use crate::injected_fault::InjectedFault;
use crate::peers::Moment;

/// A purge takes as long as this many commits. Guess.
const PURGE_COMMITS: u64 = 50;

pub(super) fn persist(state: &mut State, peer: usize, op: OpId, mut write: Write) {
    let trouble = state.machines[peer].disk.trouble;
    if let Some(fault) = trouble.write_fault() {
        let after = state.settings.latency.sync * trouble.slowness;
        return state.answer(peer, after, Input::Persisted { op, result: Err(fault) });
    }
    match state.settings.injected {
        Some(InjectedFault::AnswerBeforeDurable) => {
            state.answer(peer, 0, Input::Persisted { op, result: Ok(()) });
        }
        Some(InjectedFault::BodyAltered) => write = altered(write),
        _ => {}
    }
    queue_write(state, peer, write);
    power::crash_if_trapped(state, peer, Moment::Written);
}

pub(super) fn write_record(state: &mut State, peer: usize, write: Write) {
    let trouble = state.machines[peer].disk.trouble;
    if state.settings.keep_records && trouble.write_fault().is_none() {
        queue_write(state, peer, write);
    }
}

/// Starts a purge beside the writes, as the real store does. It covers only what is committed now.
pub(super) fn begin_purge(state: &mut State, peer: usize, op: OpId) {
    let disk = &state.machines[peer].disk;
    let ids = disk.store.erasures.unpurged.keys().copied().collect();
    let at = state.now + PURGE_COMMITS * state.settings.latency.sync * disk.trouble.slowness;
    state.schedule(at, peer, LifeEvent::Purged { op, ids });
}

pub(super) fn finish_purge(state: &mut State, peer: usize, op: OpId, ids: &[TxId]) {
    let disk = &mut state.machines[peer].disk;
    let fault = disk.trouble.write_fault();
    if fault.is_none() && state.settings.injected != Some(InjectedFault::PurgeSkipped) {
        disk.store.erasures.unpurged.retain(|id, _| !ids.contains(id));
    }
    state.answer(peer, 0, Input::Persisted { op, result: fault.map_or(Ok(()), Err) });
}

pub(super) fn queue_write(state: &mut State, peer: usize, write: Write) {
    if state.machines[peer].disk.write(write) {
        begin_group(state, peer);
    }
}

pub(super) fn begin_group(state: &mut State, peer: usize) {
    let disk = &mut state.machines[peer].disk;
    if disk.begin() {
        let at = state.now + state.settings.latency.sync * disk.trouble.slowness;
        state.schedule(at, peer, LifeEvent::Commit);
    }
}

/// With [`InjectedFault::BodyAltered`]: keeps the header and corrupts the body.
fn altered(write: Write) -> Write {
    match write {
        Write::Transaction { op, envelope, body, submitted } if !body.bytes().is_empty() => {
            let mut bytes = body.bytes().to_vec();
            bytes[0] ^= 1;
            let body = Arc::new(Body::new(bytes.into()));
            Write::Transaction { op, envelope, body, submitted }
        }
        write => write,
    }
}
