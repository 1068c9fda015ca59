//! A warm start: quickly sets up the links that a network would have after running for a while.
//!
//! The real core (the protocol state machine) creates the links from its ordinary inputs: it dials the peers
//! that it needs in the grid (the arrangement of peers in rows by which transactions spread), and both sides
//! exchange hellos with equal member lists, measure their round trip and reconcile. Only the network in
//! between is skipped. Peers take [turns](super::warm_turn), so that the memory of each is touched once per
//! step instead of once per frame. No frame is dropped, and no transaction may be in flight.
//!
//! The turns of a batch of peers run on all processors. Their effects are applied afterwards in the order of
//! the peers, so the result does not depend on the number of processors.

use std::num::NonZero;
use std::sync::Mutex;

use sorcha_peer_core::event::{DialError, Input, LinkOrigin, Output};
use sorcha_peer_core::types::{Address, LinkId, OpId};

use super::state::State;
use super::warm_turn::Turn;
use super::{driver, effects, transport};
use crate::network::opposite;
use crate::peers::number_of;
use crate::queue::Micros;
use crate::trace::Mark;

/// Minimum duration: by then the search for near links has ended, which takes 70 s.
const DURATION_MIN: Micros = 75_000_000;
/// Maximum duration: rounds of reconciliation on new links run one after another, 64 at most.
const DURATION_MAX: Micros = 120_000_000;
/// Below this many frames per peer and step, linking and reconciliation count as done and the normal network
/// takes over. Guess.
const IDLE_FRAMES_PER_PEER: f64 = 0.25;
/// Peers that take their turns at once. Guess: what they send fits into the processor's cache.
const BATCH_PEERS: usize = 256;

/// An input queued for a peer's next turn.
#[derive(Debug)]
enum QueuedInput {
    /// An input from its own machine.
    Own(Input),
    /// An input that arrives at this link end.
    At(LinkId, Input),
}

/// The inputs queued for each peer.
#[derive(Debug)]
struct WarmStart {
    queued: Vec<Vec<QueuedInput>>,
    /// Number of inputs queued since the current step began.
    queued_count: usize,
}

impl WarmStart {
    fn enqueue(&mut self, peer: usize, queued: QueuedInput) {
        self.queued[peer].push(queued);
        self.queued_count += 1;
    }

    /// Takes the inputs of a peer's next turn.
    fn take_inputs(&mut self, state: &mut State, peer: usize) -> impl Iterator<Item = Input> {
        std::mem::take(&mut self.queued[peer]).into_iter().filter_map(|queued| unwrap_input(state, queued))
    }

    /// Executes an output that concerns other peers or the world.
    fn execute(&mut self, state: &mut State, peer: usize, output: Output) {
        match output {
            Output::Dial { op, address, .. } => {
                let answer = self.connect(state, peer, op, address);
                self.enqueue(peer, QueuedInput::Own(answer));
            }
            Output::Close { link, reason } if state.network.is_open(link) => {
                state.network.set_open(link, false);
                state.trace.add(state.now, Mark::Link, peer, link.0 << 1);
                let far = opposite(link);
                let down = Input::LinkDown { link: far, reason: "closed by the other side".into() };
                self.enqueue(state.network.other(link), QueuedInput::At(far, down));
                self.enqueue(peer, QueuedInput::Own(Input::LinkDown { link, reason }));
            }
            Output::Close { .. } => {}
            other => effects::execute(state, peer, other),
        }
    }

    fn connect(&mut self, state: &mut State, peer: usize, op: OpId, address: Address) -> Input {
        let target = number_of(&address)
            .filter(|target| state.machines.get(*target).is_some_and(|to| to.runs() && !to.behind_nat))
            .filter(|target| transport::resolves(state, peer, *target, &address));
        let Some(target) = target else {
            let error = DialError::unreachable(format!("{address}: no answer"));
            return Input::DialFailed { op, error };
        };
        let link = state.network.link(peer, target);
        state.trace.add(state.now, Mark::Link, peer, link.0 << 1 | 1);
        let near = &state.machines[peer];
        let accepted = opposite(link);
        let up = near.link_up(accepted, LinkOrigin::Accepted, near.source_address());
        self.enqueue(target, QueuedInput::At(accepted, up));
        state.machines[target].link_up(link, LinkOrigin::Dialled(op), address)
    }
}

/// Links peers that have been booted and have sent nothing yet.
pub(super) fn link_at_once(state: &mut State) {
    let began = state.now;
    let peers = state.machines.len();
    // About as long as a dial and hellos take.
    let step = (state.network.conditions.delay.mean_ms * 4_000.0) as Micros + 25_000;
    let mut clocks = vec![began; peers];
    let mut warm_start = WarmStart { queued: (0..peers).map(|_| Vec::new()).collect(), queued_count: 0 };
    let mut turns: Vec<Turn> = (0..BATCH_PEERS.min(peers)).map(|_| Turn::default()).collect();
    let idle_frames = (peers as f64 * IDLE_FRAMES_PER_PEER) as usize;
    let processors = std::thread::available_parallelism().map_or(1, NonZero::get);
    let threads = processors.min(peers.div_ceil(BATCH_PEERS));
    for at in (began..began + DURATION_MAX).step_by(usize::try_from(step).unwrap_or(usize::MAX)) {
        if at >= began + DURATION_MIN && warm_start.queued_count <= idle_frames {
            break;
        }
        warm_start.queued_count = 0;
        for first in (0..peers).step_by(BATCH_PEERS) {
            for (peer, turn) in (first..peers).zip(&mut turns) {
                turn.clock = at.max(clocks[peer]);
                turn.inputs.extend(warm_start.take_inputs(state, peer));
            }
            take_turns(state, first, &mut turns, at + step, threads);
            for (peer, turn) in (first..peers).zip(&mut turns) {
                clocks[peer] = turn.clock;
                for (to, link, frame) in turn.frames.drain(..) {
                    warm_start.enqueue(to, QueuedInput::At(link, frame));
                }
                for output in turn.outputs.drain(..) {
                    warm_start.execute(state, peer, output);
                }
            }
        }
    }
    state.now = clocks.into_iter().max().unwrap_or(began);
    // Deliver the remaining inputs; the normal network handles what follows.
    for (peer, inputs) in warm_start.queued.into_iter().enumerate() {
        for queued in inputs {
            if let Some(input) = unwrap_input(state, queued) {
                driver::handle(state, peer, input);
            }
        }
        state.schedule_wake(peer);
    }
}

/// Runs the turns of the peers from `first` on, in a step that ends at `end`.
fn take_turns(state: &mut State, first: usize, turns: &mut [Turn], end: Micros, threads: usize) {
    let network = &state.network;
    let records_frozen = state.settings.records_frozen;
    let pending = Mutex::new(state.machines[first..].iter_mut().zip(turns));
    let next = || pending.lock().ok()?.next();
    let work = || {
        while let Some((machine, turn)) = next() {
            turn.take(machine, network, records_frozen, end);
        }
    };
    std::thread::scope(|scope| {
        for _ in 1..threads {
            scope.spawn(work);
        }
        work();
    });
}

/// Unwraps an input and updates the state of its link. `None` if the link is closed.
fn unwrap_input(state: &mut State, queued: QueuedInput) -> Option<Input> {
    let (link, input) = match queued {
        QueuedInput::Own(input) => return Some(input),
        QueuedInput::At(link, input) => (link, input),
    };
    match input {
        Input::LinkUp(_) => {
            state.network.set_open(link, true);
            state.trace.add(state.now, Mark::Link, state.network.other(opposite(link)), link.0 << 1 | 1);
        }
        _ if !state.network.is_open(link) => return None,
        Input::LinkDown { .. } => state.network.set_open(link, false),
        _ => {}
    }
    Some(input)
}
