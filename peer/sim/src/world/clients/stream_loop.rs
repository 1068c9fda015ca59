//! The steps of a worker that is the only subscriber of its cursor, reads a stream, and acknowledges
//! cumulatively. A *keeper* is a peer that stores the cursor and can serve it.

use std::collections::VecDeque;

use sorcha_peer_cursors::{ClientKind, Mark, Reply, Request, RequestId};

use super::stream::{OpenStream, StreamOutput};
use super::worker::{Delivery, Worker};
use super::workload::{WorkerPhase, Workload};
use crate::check::cursors::Source;
use crate::cursor_host::{Answer, Failure};
use crate::queue::MS;
use crate::register_set::RegisterSet;
use crate::world::cursors;
use crate::world::state::State;

/// Events that are sent and not handled yet.
const BUFFERED_MAX: usize = 256;

/// An open stream, and how far its worker has come.
#[derive(Debug)]
pub(super) struct Reading {
    stream: OpenStream,
    source: Source,
    buffered: VecDeque<Delivery>,
    /// The events whose acknowledgement is under way.
    handled: Vec<Delivery>,
    /// Why the keeper has ended the stream.
    end: Option<Failure>,
}

/// What a worker is waiting for.
#[derive(Debug, Default)]
pub(super) enum StreamStep {
    /// Its request for a stream is on its way.
    #[default]
    Connecting,
    /// This keeper has got a request for these registers.
    Opening(usize, RegisterSet),
    /// Its handler runs.
    Handling(Box<Reading>),
    /// Its acknowledgement is on its way.
    Reporting(Box<Reading>),
    /// The keeper has got its acknowledgement.
    Acknowledging(Box<Reading>),
}

impl StreamStep {
    /// Ends this step, and begins the next. `answer` is that of the step's request, if the step has one.
    pub(super) fn advance(
        self,
        worker: &mut Worker,
        state: &mut State,
        workload: &mut Workload,
        answer: Option<(RequestId, Answer)>,
    ) -> Self {
        let mut run = StreamRun { worker, state, workload };
        match self {
            Self::Connecting => run.open(),
            Self::Opening(keeper, registers) => match answer.expect("a request was made") {
                (request, Ok(Reply::Stream { generation, reader, .. })) => {
                    let cursor = run.worker.cursor.name.as_str().into();
                    run.begin(OpenStream { peer: keeper, cursor, request, generation, reader }, registers)
                }
                (_, Ok(other)) => panic!("a stream was requested, not {other:?}"),
                (_, Err(failure)) => run.recover(&failure),
            },
            Self::Handling(reading) => run.handle(reading),
            Self::Reporting(reading) => run.acknowledge(reading),
            Self::Acknowledging(reading) => match answer.expect("a request was made") {
                (_, Ok(_)) => {
                    for delivery in &reading.handled {
                        run.worker.note_acknowledged(run.state, &reading.source, delivery);
                    }
                    run.continue_reading(reading)
                }
                (_, Err(failure)) => run.abort(&reading, &failure),
            },
        }
    }

    /// Takes an answer that the worker does not wait for, which may be the end of its stream.
    pub(super) fn note_end(&mut self, request: RequestId, answer: Answer) {
        if let Self::Handling(reading) | Self::Reporting(reading) | Self::Acknowledging(reading) = self
            && reading.stream.request == request
        {
            reading.end = answer.err();
        }
    }
}

/// A worker and its surroundings during one step. Each method returns the next step.
struct StreamRun<'a> {
    worker: &'a mut Worker,
    state: &'a mut State,
    workload: &'a mut Workload,
}

impl StreamRun<'_> {
    fn recover(&mut self, failure: &Failure) -> StreamStep {
        self.worker.recover(self.state, self.workload, failure);
        StreamStep::Connecting
    }

    fn close(&mut self, reading: &Reading) {
        let stream = &reading.stream;
        cursors::cancel(self.state, stream.peer, &stream.cursor, stream.request);
        self.worker.server = None;
    }

    fn abort(&mut self, reading: &Reading, failure: &Failure) -> StreamStep {
        self.close(reading);
        self.recover(failure)
    }

    fn open(&mut self) -> StreamStep {
        if self.workload.phase == WorkerPhase::Resting {
            self.worker.travel_after(self.state, self.workload, 300 * MS);
            return StreamStep::Connecting;
        }
        let keeper = match self.worker.connection.connect(self.state, self.workload) {
            Ok(keeper) => keeper,
            Err(failure) => return self.recover(&failure),
        };
        let subscription = self.worker.subscription(&self.state.machines[keeper]);
        self.worker.ask(
            self.state,
            self.workload,
            keeper,
            Request::OpenStream(subscription, ClientKind::Program),
        );
        StreamStep::Opening(keeper, self.worker.registers[keeper])
    }

    fn begin(&mut self, stream: OpenStream, registers: RegisterSet) -> StreamStep {
        self.state.count("streams");
        self.worker.connection.note_success();
        self.worker.server = Some(stream.peer);
        let source = self.worker.source(self.state, stream.peer, registers);
        self.receive(Box::new(Reading {
            stream,
            source,
            buffered: VecDeque::new(),
            handled: Vec::new(),
            end: None,
        }))
    }

    /// Lets the keeper send events until it has none or the connection is full.
    fn receive(&mut self, mut reading: Box<Reading>) -> StreamStep {
        if let Some(failure) = reading.end.take() {
            return self.abort(&reading, &failure);
        }
        while reading.buffered.len() < BUFFERED_MAX {
            match reading.stream.poll(self.state) {
                StreamOutput::Event(event) => {
                    reading.buffered.push_back(self.worker.accept(self.state, &reading.source, event));
                }
                StreamOutput::Skipped(_) => {}
                StreamOutput::Wait(_) => break,
            }
        }
        let is_idle = reading.buffered.is_empty() || self.worker.is_too_close(self.state, self.workload);
        let pause = self.workload.draw(MS..if is_idle { 300 * MS } else { 60 * MS });
        self.worker.sleep(self.state, pause);
        StreamStep::Handling(reading)
    }

    /// Handles some of the buffered events.
    fn handle(&mut self, mut reading: Box<Reading>) -> StreamStep {
        reading.handled.clear();
        let count = self.workload.pick(reading.buffered.len() + 1);
        while reading.handled.len() < count
            && !self.worker.is_too_close(self.state, self.workload)
            && let Some(delivery) = reading.buffered.pop_front()
        {
            self.worker.handle(self.state, self.workload, &reading.source, &delivery);
            reading.handled.push(delivery);
        }
        self.worker.travel_after(self.state, self.workload, 0);
        StreamStep::Reporting(reading)
    }

    fn acknowledge(&mut self, reading: Box<Reading>) -> StreamStep {
        let is_reachable = self.worker.connection.connect(self.state, self.workload).is_ok();
        if !is_reachable || reading.end == Some(Failure::NoAnswer) || self.workload.worker_fails(0.01) {
            return self.abort(&reading, &Failure::NoAnswer);
        }
        let last = reading.handled.iter().rev().find_map(|delivery| delivery.event.mark());
        let Some(Mark::Delivered(position) | Mark::Gap((_, position))) = last else {
            return self.continue_reading(reading);
        };
        let request =
            Request::Acknowledge { generation: reading.stream.generation, positions: vec![position] };
        self.worker.ask(self.state, self.workload, reading.stream.peer, request);
        StreamStep::Acknowledging(reading)
    }

    /// Reads on, unless the worker has a reason to connect again.
    fn continue_reading(&mut self, reading: Box<Reading>) -> StreamStep {
        let keeper = reading.stream.peer;
        // A keeper that is not a member serves only while it finds no member. Its subscribers have to connect
        // again to reach one.
        let tries_members =
            self.workload.mix.is_outsider(keeper) && self.workload.phase == WorkerPhase::Healed;
        let reconnects = self.worker.registers[keeper] != reading.source.registers
            || tries_members
            || self.workload.phase == WorkerPhase::Resting
            || self.worker.connection.leave_if_alone(self.state, self.workload);
        if !reconnects {
            return self.receive(reading);
        }
        self.close(&reading);
        self.worker.travel_after(self.state, self.workload, 0);
        StreamStep::Connecting
    }
}
