//! What people do to the workers' cursors while the faults last: they handle failing and parked transactions,
//! release leases, and move and delete cursors. A *parked* transaction is on the cursor's dead-letter list.

use std::collections::{BTreeMap, BTreeSet};

use sorcha_peer_core::types::WallTime;
use sorcha_peer_cursors::failover::{ParkedEntry, ParkedState};
use sorcha_peer_cursors::{Request, RequestId, SetAside, Start};

use super::workload::Workload;
use crate::cursor_host::{Answer, ClientId};
use crate::world::cursors;
use crate::world::state::State;

#[derive(Debug, Default)]
pub(super) struct Administrator {
    /// The requests in progress, each with the count to which its success adds.
    pending: BTreeMap<RequestId, &'static str>,
    /// The last answer that has arrived.
    pub(super) last_answer: Option<(RequestId, Answer)>,
}

impl Administrator {
    /// Makes a random request about a random cursor at a random keeper. A few are given up at once.
    pub(super) fn act(&mut self, state: &mut State, workload: &mut Workload) {
        let cursor = workload.pick(workload.mix.cursors.len());
        let name = workload.mix.cursors[cursor].name.clone();
        let keeper = workload.pick(workload.mix.keepers);
        if !state.machines[keeper].runs() {
            return;
        }
        let Some((count, request)) = choose_request(state, workload, keeper, &name) else { return };
        if !matches!(request, Request::SetParked(_)) {
            let now = state.now;
            state.observe_cursors(|checker, _| checker.workers.note_intervention(now, &name));
        }
        let id = cursors::send(state, keeper, ClientId::Administrator, &name, request);
        if workload.request_fails(0.01) {
            cursors::cancel(state, keeper, &name, id);
        } else {
            self.pending.insert(id, count);
        }
    }

    pub(super) fn receive(&mut self, state: &mut State, id: RequestId, answer: Answer) {
        if let Some(count) = self.pending.remove(&id).filter(|_| answer.is_ok()) {
            state.count(count);
        }
        self.last_answer = Some((id, answer));
    }
}

/// Returns the count to which the success of a request adds, and the request.
fn choose_request(
    state: &mut State,
    workload: &mut Workload,
    keeper: usize,
    name: &str,
) -> Option<(&'static str, Request)> {
    match workload.pick(100) {
        0..4 if workload.mix.has_deletions => Some(("deletions", Request::Delete)),
        4..12 if workload.mix.has_moves => {
            let now = state.machines[keeper].now(state.now).wall;
            let time = WallTime::from_unix_ms(now.as_unix_ms() - workload.pick(5_000) as u64);
            let start = [Start::Earliest, Start::Latest, Start::Time(time)][workload.pick(3)];
            Some(("moves", Request::Move(start)))
        }
        12..15 => Some(("releases", Request::Release)),
        15..30 => {
            Some(("requests to set failing transactions aside", set_aside(state, workload, keeper, name)?))
        }
        _ => Some(("changes of a parked list", retry_or_drop(state, workload, keeper, name)?)),
    }
}

/// Parks or drops a transaction that keeps failing.
fn set_aside(state: &mut State, workload: &mut Workload, keeper: usize, name: &str) -> Option<Request> {
    let id = state.machines[keeper].cursors.as_ref()?.service.failing_transactions(name).pop()?;
    let action = [SetAside::Park, SetAside::Drop][workload.pick(2)];
    if action == SetAside::Drop {
        state.count("dropped");
        state.observe_cursors(|checker, _| checker.note_dropped(name, &id));
    }
    Some(Request::SetAside(action, BTreeSet::from([id])))
}

/// Retries or drops some parked transactions. Some of the retried ones are cured.
fn retry_or_drop(state: &mut State, workload: &mut Workload, keeper: usize, name: &str) -> Option<Request> {
    let replica = state.machines[keeper].disk.store.cursors.replica(name)?;
    let changed = state.machines[keeper].now(state.now).wall;
    let mut entries = Vec::new();
    for (id, entry) in replica.parked.present() {
        if !workload.chance(0.4) {
            continue;
        }
        let new_state = if workload.chance(0.25) {
            state.count("dropped");
            state.observe_cursors(|checker, _| checker.note_dropped(name, id));
            ParkedState::Gone
        } else if state.machines[keeper].disk.store.holds(id) {
            state.count("retried");
            state.observe_cursors(|checker, _| checker.note_retried(name, id));
            if workload.chance(0.4) {
                workload.poisoned.remove(id);
            }
            ParkedState::Retrying
        } else {
            continue;
        };
        entries.push((*id, ParkedEntry { changed, state: new_state, ..entry.clone() }));
    }
    (!entries.is_empty()).then_some(Request::SetParked(entries))
}
