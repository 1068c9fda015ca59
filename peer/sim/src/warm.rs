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

use crate::network::opposite;
use crate::peers::number_of;
use crate::queue::Micros;
use crate::seal;
use crate::trace::Mark;
use crate::world::World;

/// Minimum duration: by then the peer with the higher id of a pair dials too.
const LEAST: Micros = 3_000_000;
/// Maximum duration: rounds of reconciliation on new links run one after another, 64 at most.
const MOST: Micros = 120_000_000;
/// Maximum wake-ups of a peer per turn; the rest wait for the next turn.
const TICKS_PER_TURN_MAX: u32 = 1_000;
/// Below this many frames per peer and step, linking and reconciliation count as done and the normal network takes over. Guess.
const REST_PER_PEER: f64 = 0.25;

/// An input queued for a peer's next turn.
#[derive(Debug)]
enum Given {
    /// An input from its own machine.
    Own(Input),
    /// An input that arrives at this link end.
    At(LinkId, Input),
}

/// The inputs queued for each peer, and the current peer's pending pongs as (arrival time, link, nonce).
#[derive(Debug, Default)]
struct Post {
    given: Vec<Vec<Given>>,
    /// A spare buffer that is reused between turns to avoid allocations.
    spare: Vec<Given>,
    /// Number of inputs queued since the current step began.
    handed: usize,
    pings: BinaryHeap<Reverse<(Micros, LinkId, u64)>>,
}

impl Post {
    fn put(&mut self, peer: usize, given: Given) {
        self.given[peer].push(given);
        self.handed += 1;
    }
}

impl World {
    /// Links peers that have been booted and have sent nothing yet.
    pub(crate) fn link_at_once(&mut self) {
        let began = self.now;
        // About as long as a dial and hellos take.
        let step = (self.network.conditions.delay.mean_ms * 4_000.0) as Micros + 25_000;
        let mut clocks = vec![began; self.machines.len()];
        let mut post = Post { given: self.machines.iter().map(|_| Vec::new()).collect(), ..Post::default() };
        let rest = (self.machines.len() as f64 * REST_PER_PEER) as usize;
        for at in (began..began + MOST).step_by(usize::try_from(step).unwrap_or(usize::MAX)) {
            if at >= began + LEAST && post.handed <= rest {
                break;
            }
            post.handed = 0;
            for (peer, clock) in clocks.iter_mut().enumerate() {
                *clock = self.take_turn(peer, at.max(*clock), at + step, &mut post);
            }
        }
        self.now = clocks.into_iter().max().unwrap_or(began);
        // Deliver the remaining inputs; the normal network handles what follows.
        for (peer, given) in post.given.into_iter().enumerate() {
            for given in given {
                if let Some(input) = self.opened(given) {
                    self.handle(peer, input);
                }
            }
            self.plan_wake(peer);
        }
    }

    /// Runs one peer's turn in a step that ends at `end`. Returns the peer's time afterwards.
    fn take_turn(&mut self, peer: usize, at: Micros, end: Micros, post: &mut Post) -> Micros {
        self.take(peer, at, None, post);
        let room = std::mem::take(&mut post.spare);
        let mut all = std::mem::replace(&mut post.given[peer], room);
        for given in all.drain(..) {
            if let Some(input) = self.opened(given) {
                self.take(peer, at, Some(input), post);
            }
        }
        post.spare = all;
        let (mut clock, mut ticks) = (at, 0);
        loop {
            let machine = &self.machines[peer];
            let deadline = machine.core.as_ref().and_then(Peer::poll_deadline);
            let due = deadline.map(|(time, _)| machine.at(time)).filter(|due| *due < end);
            let back = post.pings.peek().map(|Reverse((back, ..))| *back);
            if back.is_some_and(|back| due.is_none_or(|due| back <= due))
                && let Some(Reverse((back, link, nonce))) = post.pings.pop()
            {
                clock = clock.max(back);
                // Sequence 0 needs no acknowledgement: the other side did not really send this frame.
                let message = Message::Pong { nonce, members: 0, clock: None, transactions: 0 };
                let pong = Frame { sequence: 0, ack: 0, ack_bits: 0, message };
                let bytes = sorcha_peer_wire::frame_len(&pong) as u32;
                self.take(peer, clock, Some(Input::Frame { link, frame: pong, bytes }), post);
            } else if let Some(due) = due
                && ticks < TICKS_PER_TURN_MAX
            {
                clock = clock.max(due);
                ticks += 1;
                self.take(peer, clock, Some(Input::Tick), post);
            } else {
                return clock;
            }
        }
    }

    /// Unwraps an input and updates the state of its link. `None` if the link is closed.
    fn opened(&mut self, given: Given) -> Option<Input> {
        let (link, input) = match given {
            Given::Own(input) => return Some(input),
            Given::At(link, input) => (link, input),
        };
        match input {
            Input::LinkUp(_) => {
                self.network.set_open(link, true);
                self.trace.add(self.now, Mark::Link, self.network.other(opposite(link)), link.0 << 1 | 1);
            }
            _ if !self.network.is_open(link) => return None,
            Input::LinkDown { .. } => self.network.set_open(link, false),
            _ => {}
        }
        Some(input)
    }

    /// Hands a peer an input and executes its effects.
    fn take(&mut self, peer: usize, at: Micros, input: Option<Input>, post: &mut Post) {
        // Usually there is one input and no answer, and then nothing is allocated.
        let (mut next, mut inputs) = (input, VecDeque::new());
        loop {
            if let Some(input) = next.take() {
                let machine = &mut self.machines[peer];
                let now = machine.now(at);
                let Some(core) = &mut machine.core else { return };
                core.handle(now, input);
            }
            while let Some(output) = self.machines[peer].core.as_mut().and_then(Peer::poll_output) {
                inputs.extend(self.done(peer, at, output, post));
            }
            next = inputs.pop_front();
            if next.is_none() {
                return;
            }
        }
    }

    /// Executes one output of a peer. Returns the answer if the effect completes immediately.
    fn done(&mut self, peer: usize, at: Micros, output: Output, post: &mut Post) -> Option<Input> {
        match output {
            Output::Send { link, frame, .. } => self.hand_over(peer, at, link, frame, post),
            Output::Dial { op, address, .. } => return Some(self.connect(peer, op, address, post)),
            Output::Close { link, reason } if self.network.is_open(link) => {
                self.network.set_open(link, false);
                self.trace.add(self.now, Mark::Link, peer, link.0 << 1);
                let far = opposite(link);
                let down = Input::LinkDown { link: far, reason: "closed by the other side".into() };
                post.put(self.network.other(link), Given::At(far, down));
                post.put(peer, Given::Own(Input::LinkDown { link, reason }));
            }
            Output::Close { .. } | Output::RenewLink { .. } => {}
            Output::SignRecord { op, record } => {
                let record = seal::record(record, &self.machines[peer].certificate);
                return Some(Input::RecordSigned { op, result: Ok(record) });
            }
            Output::Verify { op, item } => {
                return Some(Input::Verified { op, verdict: seal::verdict(&item) });
            }
            Output::SummarizeRanges { op, queries, selection } => {
                let views = self.machines[peer].disk.store.inspect(&queries, selection.as_ref());
                return Some(Input::RangesSummarized { op, views });
            }
            other => self.effect(peer, other),
        }
        None
    }

    fn hand_over(&mut self, peer: usize, at: Micros, link: LinkId, frame: Frame, post: &mut Post) {
        if !self.network.is_open(link) {
            return;
        }
        let to = self.network.other(link);
        match frame.message {
            Message::Ping { nonce, .. } => {
                let back = at + self.network.round_trip(peer, to);
                post.pings.push(Reverse((back, link, nonce)));
            }
            // No peer waits for an acknowledgement, because no transaction is in flight.
            Message::Ack => {}
            Message::Records { .. } if self.settings.records_frozen => {}
            _ => {
                let link = opposite(link);
                let bytes = sorcha_peer_wire::frame_len(&frame) as u32;
                post.put(to, Given::At(link, Input::Frame { link, frame, bytes }));
            }
        }
    }

    fn connect(&mut self, peer: usize, op: OpId, address: Address, post: &mut Post) -> Input {
        let target = number_of(&address)
            .filter(|target| self.machines.get(*target).is_some_and(|to| to.runs() && !to.behind_nat));
        let Some(target) = target else {
            let error = DialError::Unreachable(format!("{address}: no answer"));
            return Input::DialFailed { op, error };
        };
        let link = self.network.link(peer, target);
        self.trace.add(self.now, Mark::Link, peer, link.0 << 1 | 1);
        let (near, accepted) = (&self.machines[peer], opposite(link));
        let up = near.link_up(accepted, LinkOrigin::Accepted, near.source_address());
        post.put(target, Given::At(accepted, up));
        self.machines[target].link_up(link, LinkOrigin::Dialled(op), address)
    }
}
