//! Runs one peer for one step of a [warm start](super::warm), which sets up a network's links quickly by
//! skipping the network simulation.
//!
//! In its *turn*, the peer handles everything that was sent to it since its last turn, and the timers that
//! are due within the step. A turn changes only the peer's own machine, and its local I/O completes
//! immediately. Pongs still arrive after the pair's round-trip time, so that the peer's latency estimates are
//! realistic.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};

use sorcha_peer_core::event::{Input, Output};
use sorcha_peer_core::message::{Frame, Message};
use sorcha_peer_core::peer::Peer;
use sorcha_peer_core::types::LinkId;

use crate::network::{Network, opposite};
use crate::peers::Machine;
use crate::queue::Micros;
use crate::seal;

/// Maximum wake-ups of a peer per turn; the rest wait for the next turn.
const TICKS_MAX: u32 = 1_000;

/// What goes into a turn, and what comes out. The buffers are reused.
#[derive(Debug, Default)]
pub(super) struct Turn {
    /// The peer's time.
    pub(super) clock: Micros,
    pub(super) inputs: Vec<Input>,
    /// The frames that it sent, each with the receiver and the link end there.
    pub(super) frames: Vec<(usize, LinkId, Input)>,
    /// The outputs that are left to the caller.
    pub(super) outputs: Vec<Output>,
    /// The answers to its effects that it has yet to handle.
    answers: VecDeque<Input>,
    /// Pending pongs as (arrival time, link, nonce).
    pongs: BinaryHeap<Reverse<(Micros, LinkId, u64)>>,
}

impl Turn {
    /// Runs the turn in a step that ends at `end`. With `records_frozen`, no records are sent.
    pub(super) fn take(
        &mut self,
        machine: &mut Machine,
        network: &Network,
        records_frozen: bool,
        end: Micros,
    ) {
        let mut buffer = std::mem::take(&mut self.inputs);
        let mut inputs = buffer.drain(..);
        let mut ticks = 0;
        loop {
            while let Some(output) = machine.core.as_mut().and_then(Peer::poll_output) {
                self.execute(output, machine, network, records_frozen);
            }
            let next = self.answers.pop_front().or_else(|| inputs.next());
            let Some(input) = next.or_else(|| self.advance(machine, end, &mut ticks)) else { break };
            let now = machine.now(self.clock);
            if let Some(core) = &mut machine.core {
                core.handle(now, input);
            }
        }
        drop(inputs);
        self.inputs = buffer;
    }

    /// Advances the clock to the next pong or deadline, and returns its input.
    fn advance(&mut self, machine: &Machine, end: Micros, ticks: &mut u32) -> Option<Input> {
        let deadline = machine.core.as_ref().and_then(Peer::poll_deadline);
        let due = deadline.map(|(time, _)| machine.at(time)).filter(|due| *due < end && *ticks < TICKS_MAX);
        if let Some(due) = due.filter(|due| self.pongs.peek().is_none_or(|Reverse((back, ..))| due < back)) {
            self.clock = self.clock.max(due);
            *ticks += 1;
            return Some(Input::Tick);
        }
        let Reverse((back, link, nonce)) = self.pongs.pop()?;
        self.clock = self.clock.max(back);
        // Sequence 0 needs no acknowledgement: the other side did not really send this frame.
        let message = Message::Pong { nonce, members: 0, clock: None, transactions: 0 };
        Some(arrival(link, Frame { sequence: 0, ack: 0, ack_bits: 0, message }))
    }

    fn execute(&mut self, output: Output, machine: &Machine, network: &Network, records_frozen: bool) {
        match output {
            Output::Send { link, .. } if !network.is_open(link) => {}
            Output::Send { link, frame, .. } => {
                let to = network.other(link);
                let far = opposite(link);
                match frame.message {
                    Message::Ping { nonce, .. } => {
                        let back = self.clock + network.round_trip(machine.number, to);
                        self.pongs.push(Reverse((back, link, nonce)));
                    }
                    // No peer waits for an acknowledgement, because no transaction is in flight.
                    Message::Ack => {}
                    Message::Records { .. } if records_frozen => {}
                    _ => self.frames.push((to, far, arrival(far, frame))),
                }
            }
            Output::SignRecord { op, record } => {
                let record = seal::record(record, &machine.certificate);
                self.answers.push_back(Input::RecordSigned { op, result: Ok(record) });
            }
            Output::Verify { op, item } => {
                self.answers.push_back(Input::Verified { op, verdict: seal::verdict(&item) });
            }
            Output::SummarizeRanges { op, queries, selection } => {
                let views = machine.disk.store.inspect(&queries, selection.as_ref());
                self.answers.push_back(Input::RangesSummarized { op, views });
            }
            Output::SetPacking { .. } => {}
            other => self.outputs.push(other),
        }
    }
}

fn arrival(link: LinkId, frame: Frame) -> Input {
    let bytes = sorcha_peer_wire::frame_len(&frame) as u32;
    Input::Frame { link, frame, bytes }
}
