//! A warm start: quickly sets up the links that a network would have after running for a while.
//!
//! The real core (the protocol state machine) creates the links from its ordinary inputs: it dials the peers that it needs in the grid (the
//! arrangement of peers in rows by which transactions spread), and both sides exchange hellos with equal member lists, measure their round
//! trip and reconcile. Only the network in between is skipped. Peers take turns; in each turn a peer handles everything sent to it since
//! its last one, so that its memory is touched once per turn instead of once per frame. Effects are answered immediately. A pong arrives
//! after the pair's round-trip time, which keeps the estimates realistic. No frame is dropped, and no transaction may be in flight.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};

use sorcha_peer_core::event::{DialError, Input, LinkOrigin, Output};
use sorcha_peer_core::message::{Frame, Message};
use sorcha_peer_core::peer::Peer;
use sorcha_peer_core::types::{Address, LinkId, OpId};

use super::state::State;
use super::{driver, effects, transport};
use crate::network::opposite;
use crate::peers::number_of;
use crate::queue::Micros;
use crate::seal;
use crate::trace::Mark;

/// Minimum duration: by then the peer with the higher id of a pair dials too.
const DURATION_MIN: Micros = 3_000_000;
/// Maximum duration: rounds of reconciliation on new links run one after another, 64 at most.
const DURATION_MAX: Micros = 120_000_000;
/// Maximum wake-ups of a peer per turn; the rest wait for the next turn.
const TICKS_PER_TURN_MAX: u32 = 1_000;
/// Below this many frames per peer and step, linking and reconciliation count as done and the normal network takes over. Guess.
const IDLE_FRAMES_PER_PEER: f64 = 0.25;

/// An input queued for a peer's next turn.
#[derive(Debug)]
enum QueuedInput {
    /// An input from its own machine.
    Own(Input),
    /// An input that arrives at this link end.
    At(LinkId, Input),
}

/// The inputs queued for each peer, and the current peer's pending pongs as (arrival time, link, nonce).
#[derive(Debug, Default)]
struct WarmStart {
    queued: Vec<Vec<QueuedInput>>,
    /// A spare buffer that is reused between turns to avoid allocations.
    spare: Vec<QueuedInput>,
    /// Number of inputs queued since the current step began.
    queued_count: usize,
    pings: BinaryHeap<Reverse<(Micros, LinkId, u64)>>,
}

impl WarmStart {
    fn enqueue(&mut self, peer: usize, queued: QueuedInput) {
        self.queued[peer].push(queued);
        self.queued_count += 1;
    }

    /// Runs one peer's turn in a step that ends at `end`. Returns the peer's time afterwards.
    fn take_turn(&mut self, state: &mut State, peer: usize, at: Micros, end: Micros) -> Micros {
        self.handle(state, peer, at, None);
        let spare = std::mem::take(&mut self.spare);
        let mut all = std::mem::replace(&mut self.queued[peer], spare);
        for queued in all.drain(..) {
            if let Some(input) = unwrap_input(state, queued) {
                self.handle(state, peer, at, Some(input));
            }
        }
        self.spare = all;
        let (mut clock, mut ticks) = (at, 0);
        loop {
            let machine = &state.machines[peer];
            let deadline = machine.core.as_ref().and_then(Peer::poll_deadline);
            let due = deadline.map(|(time, _)| machine.at(time)).filter(|due| *due < end);
            let back = self.pings.peek().map(|Reverse((back, ..))| *back);
            if back.is_some_and(|back| due.is_none_or(|due| back <= due))
                && let Some(Reverse((back, link, nonce))) = self.pings.pop()
            {
                clock = clock.max(back);
                // Sequence 0 needs no acknowledgement: the other side did not really send this frame.
                let message = Message::Pong { nonce, members: 0, clock: None, transactions: 0 };
                let pong = Frame { sequence: 0, ack: 0, ack_bits: 0, message };
                let bytes = sorcha_peer_wire::frame_len(&pong) as u32;
                self.handle(state, peer, clock, Some(Input::Frame { link, frame: pong, bytes }));
            } else if let Some(due) = due
                && ticks < TICKS_PER_TURN_MAX
            {
                clock = clock.max(due);
                ticks += 1;
                self.handle(state, peer, clock, Some(Input::Tick));
            } else {
                return clock;
            }
        }
    }

    /// Hands a peer an input and executes its effects.
    fn handle(&mut self, state: &mut State, peer: usize, at: Micros, input: Option<Input>) {
        // Usually there is one input and no answer, and then nothing is allocated.
        let (mut next, mut inputs) = (input, VecDeque::new());
        loop {
            if let Some(input) = next.take() {
                let machine = &mut state.machines[peer];
                let now = machine.now(at);
                let Some(core) = &mut machine.core else { return };
                core.handle(now, input);
            }
            while let Some(output) = state.machines[peer].core.as_mut().and_then(Peer::poll_output) {
                inputs.extend(self.execute(state, peer, at, output));
            }
            next = inputs.pop_front();
            if next.is_none() {
                return;
            }
        }
    }

    /// Executes one output of a peer. Returns the answer if the effect completes immediately.
    fn execute(&mut self, state: &mut State, peer: usize, at: Micros, output: Output) -> Option<Input> {
        match output {
            Output::Send { link, frame, .. } => self.send(state, peer, at, link, frame),
            Output::Dial { op, address, .. } => return Some(self.connect(state, peer, op, address)),
            Output::Close { link, reason } if state.network.is_open(link) => {
                state.network.set_open(link, false);
                state.trace.add(state.now, Mark::Link, peer, link.0 << 1);
                let far = opposite(link);
                let down = Input::LinkDown { link: far, reason: "closed by the other side".into() };
                self.enqueue(state.network.other(link), QueuedInput::At(far, down));
                self.enqueue(peer, QueuedInput::Own(Input::LinkDown { link, reason }));
            }
            Output::Close { .. } | Output::RenewLink { .. } => {}
            Output::SignRecord { op, record } => {
                let record = seal::record(record, &state.machines[peer].certificate);
                return Some(Input::RecordSigned { op, result: Ok(record) });
            }
            Output::Verify { op, item } => {
                return Some(Input::Verified { op, verdict: seal::verdict(&item) });
            }
            Output::SummarizeRanges { op, queries, selection } => {
                let views = state.machines[peer].disk.store.inspect(&queries, selection.as_ref());
                return Some(Input::RangesSummarized { op, views });
            }
            other => effects::execute(state, peer, other),
        }
        None
    }

    fn send(&mut self, state: &mut State, peer: usize, at: Micros, link: LinkId, frame: Frame) {
        if !state.network.is_open(link) {
            return;
        }
        let to = state.network.other(link);
        match frame.message {
            Message::Ping { nonce, .. } => {
                let back = at + state.network.round_trip(peer, to);
                self.pings.push(Reverse((back, link, nonce)));
            }
            // No peer waits for an acknowledgement, because no transaction is in flight.
            Message::Ack => {}
            Message::Records { .. } if state.settings.records_frozen => {}
            _ => {
                let link = opposite(link);
                let bytes = sorcha_peer_wire::frame_len(&frame) as u32;
                self.enqueue(to, QueuedInput::At(link, Input::Frame { link, frame, bytes }));
            }
        }
    }

    fn connect(&mut self, state: &mut State, peer: usize, op: OpId, address: Address) -> Input {
        let target = number_of(&address)
            .filter(|target| state.machines.get(*target).is_some_and(|to| to.runs() && !to.behind_nat))
            .filter(|target| transport::resolves(state, peer, *target, &address));
        let Some(target) = target else {
            let error = DialError::Unreachable(format!("{address}: no answer"));
            return Input::DialFailed { op, error };
        };
        let link = state.network.link(peer, target);
        state.trace.add(state.now, Mark::Link, peer, link.0 << 1 | 1);
        let (near, accepted) = (&state.machines[peer], opposite(link));
        let up = near.link_up(accepted, LinkOrigin::Accepted, near.source_address());
        self.enqueue(target, QueuedInput::At(accepted, up));
        state.machines[target].link_up(link, LinkOrigin::Dialled(op), address)
    }
}

/// Links peers that have been booted and have sent nothing yet.
pub(super) fn link_at_once(state: &mut State) {
    let began = state.now;
    // About as long as a dial and hellos take.
    let step = (state.network.conditions.delay.mean_ms * 4_000.0) as Micros + 25_000;
    let mut clocks = vec![began; state.machines.len()];
    let mut warm_start =
        WarmStart { queued: state.machines.iter().map(|_| Vec::new()).collect(), ..WarmStart::default() };
    let idle_frames = (state.machines.len() as f64 * IDLE_FRAMES_PER_PEER) as usize;
    for at in (began..began + DURATION_MAX).step_by(usize::try_from(step).unwrap_or(usize::MAX)) {
        if at >= began + DURATION_MIN && warm_start.queued_count <= idle_frames {
            break;
        }
        warm_start.queued_count = 0;
        for (peer, clock) in clocks.iter_mut().enumerate() {
            *clock = warm_start.take_turn(state, peer, at.max(*clock), at + step);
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
