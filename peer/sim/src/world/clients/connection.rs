//! Chooses the keeper for a worker's next request, as the client libraries do: it follows redirects, takes a
//! cursor over from a keeper that it cannot reach, and leaves a keeper that is alone. A *keeper* is a peer
//! that stores the cursor and can serve it.

use std::collections::BTreeSet;

use sorcha_peer_cursors::CursorError;

use super::workload::Workload;
use crate::cursor_host::Failure;
use crate::injected_fault::InjectedFault;
use crate::queue::{MS, Micros, SECOND};
use crate::worker_mix::LOCAL_KEEPER;
use crate::world::state::State;

/// After so long with nothing but redirects and unreachable keepers, a worker that is sent to a keeper again
/// sends `takeOver=true` once.
const TAKE_OVER_AFTER: Micros = 4 * SECOND;
/// The pause of a worker whose cursor other workers are using, at an unreachable keeper or with another
/// filter.
const STANDBY_PAUSE: Micros = SECOND;
/// The time between two searches for a linked keeper.
const SEARCH_PAUSE: Micros = 2 * SECOND;

#[derive(Debug)]
pub(super) struct Connection {
    /// Whether several keepers store the worker's cursor.
    fails_over: bool,
    /// The keeper that gets the next request.
    keeper: usize,
    /// Whether the next request has `takeOver=true`.
    pub(super) takes_over: bool,
    /// Since when the worker has got nothing but redirects and has met only unreachable keepers.
    misdirected_since: Option<Micros>,
    /// The keepers to which it was sent in that time.
    followed: BTreeSet<usize>,
    next_search: Micros,
}

impl Connection {
    pub(super) fn new(workload: &mut Workload, fails_over: bool) -> Self {
        Self {
            fails_over,
            keeper: if fails_over { workload.pick(workload.mix.keepers) } else { LOCAL_KEEPER },
            takes_over: false,
            misdirected_since: None,
            followed: BTreeSet::new(),
            next_search: 0,
        }
    }

    /// The keeper for the next request, unless it cannot be reached.
    pub(super) fn connect(&self, state: &State, workload: &Workload) -> Result<usize, Failure> {
        if is_reachable(state, workload, self.keeper) { Ok(self.keeper) } else { Err(Failure::NoAnswer) }
    }

    pub(super) fn note_success(&mut self) {
        self.misdirected_since = None;
        self.takes_over = false;
    }

    /// Returns whether the connection has moved from a keeper that is alone to a linked one.
    pub(super) fn leave_if_alone(&mut self, state: &mut State, workload: &Workload) -> bool {
        if !self.fails_over
            || state.now < self.next_search
            || is_alone(state, workload, self.keeper) != Some(true)
        {
            return false;
        }
        self.next_search = state.now + SEARCH_PAUSE;
        let linked = (0..workload.mix.keepers).find(|other| is_alone(state, workload, *other) == Some(false));
        state.count(if linked.is_some() { "moves to a linked keeper" } else { "stays at a lone keeper" });
        self.keeper = linked.unwrap_or(self.keeper);
        linked.is_some()
    }

    /// Prepares the next attempt after a failure. Returns the pause before that attempt.
    pub(super) fn recover(
        &mut self,
        state: &mut State,
        workload: &mut Workload,
        failure: &Failure,
    ) -> Micros {
        self.takes_over = false;
        match failure {
            Failure::Refused(CursorError::ServedElsewhere { keeper, is_in_use }) => {
                let keeper = state.machines.iter().position(|machine| machine.id == *keeper);
                self.follow(state, keeper.expect("a keeper is a machine"), *is_in_use)
            }
            Failure::Refused(CursorError::OtherFilter(_)) => {
                state.count("refusals of another filter");
                self.misdirected_since = None;
                STANDBY_PAUSE
            }
            _ => {
                self.misdirected_since.take_if(|_| *failure != Failure::NoAnswer);
                if self.fails_over {
                    self.keeper = workload.pick(workload.mix.keepers);
                }
                workload.draw(20 * MS..250 * MS)
            }
        }
    }

    /// Takes a redirect. `is_in_use` says that other workers are using the cursor at that keeper. Returns the
    /// pause before the next request.
    fn follow(&mut self, state: &mut State, keeper: usize, is_in_use: bool) -> Micros {
        state.count("redirects");
        if self.misdirected_since.is_none() {
            self.followed.clear();
        }
        let now = state.now;
        let waited = now - *self.misdirected_since.get_or_insert(now);
        let is_new = self.followed.insert(keeper);
        if is_in_use && waited >= STANDBY_PAUSE {
            state.count("waits as a standby");
            self.keeper = keeper;
            return STANDBY_PAUSE;
        }
        if !is_new && waited >= TAKE_OVER_AFTER {
            state.count("requests with takeOver");
            state.observe_cursors(|checker, _| checker.repeats.note_take_over(now));
            self.takes_over = true;
            self.misdirected_since = None;
        } else {
            self.keeper = keeper;
        }
        0
    }
}

fn is_reachable(state: &State, workload: &Workload, keeper: usize) -> bool {
    state.machines[keeper].runs() && !workload.unreachable.contains(&keeper)
}

/// What the header `Sorcha-Alone` of a keeper's response says; `None` if the keeper cannot be reached.
fn is_alone(state: &State, workload: &Workload, keeper: usize) -> Option<bool> {
    let machine = &state.machines[keeper];
    let host = machine.cursors.as_ref().filter(|_| is_reachable(state, workload, keeper))?;
    let is_told = state.settings.injected != Some(InjectedFault::AloneNotTold) && !host.keeps_clients_alone;
    Some(is_told && host.service.is_alone(machine.now(state.now).time))
}
