//! The workers of all cursors of a run. This file starts them, passes each its answers and wake-ups, and
//! changes what they read. A *keeper* is a peer that stores their cursors and can serve them.

use sorcha_peer_cursors::{RequestId, fails_over};

use super::batch_loop::BatchStep;
use super::named_loop::NamedWorker;
use super::stream_loop::StreamStep;
use super::worker::Worker;
use super::workload::{WorkerPhase, Workload};
use crate::cursor_host::{Answer, Failure};
use crate::queue::SECOND;
use crate::worker_mix::{Style, WorkerMix};
use crate::world::cursors;
use crate::world::state::State;

/// What a worker of each kind is waiting for.
#[derive(Debug)]
enum Step {
    Named(NamedWorker),
    Batch(BatchStep),
    Stream(StreamStep),
}

/// The workers of a run.
#[derive(Debug)]
pub struct Workers {
    pub(super) workload: Workload,
    /// Indexed by the number of the worker.
    all: Vec<(Worker, Step)>,
    /// How often the first cursor's filter was changed.
    filter_changes: u32,
}

impl Workers {
    /// Starts the workers of each cursor within two seconds.
    pub(super) fn start(state: &mut State, mix: &WorkerMix) -> Self {
        let mut workload = Workload::new(state.settings.seed, mix.clone());
        let mut all = Vec::new();
        for cursor in &mix.cursors {
            state.count(if fails_over(&cursor.name) { "cursors that fail over" } else { "local cursors" });
            let is_stream = cursor.style == Style::Stream;
            // Most cursors have only named workers, some have only anonymous ones, and some have both.
            let named_share = [1.0, 1.0, 1.0, 0.5, 0.0][workload.pick(5)];
            for _ in 0..if is_stream { 1 } else { 2 + workload.pick(3) } {
                let mut worker = Worker::new(all.len(), cursor.clone(), &mut workload);
                worker.sleep(state, workload.draw(0..2 * SECOND));
                let step = if is_stream {
                    Step::Stream(StreamStep::Connecting)
                } else if workload.chance(named_share) {
                    let slots = if cursor.style == Style::Ordered { 1 } else { 1 + workload.pick(4) };
                    Step::Named(NamedWorker::new(slots, named_share >= 1.0))
                } else {
                    Step::Batch(BatchStep::Connecting)
                };
                all.push((worker, step));
            }
        }
        Self { workload, all, filter_changes: 0 }
    }

    /// The part of the run that the workers are in.
    pub fn phase(&self) -> WorkerPhase {
        self.workload.phase
    }

    /// Moves on to another part of the run.
    pub fn set_phase(&mut self, phase: WorkerPhase) {
        self.workload.phase = phase;
        if phase == WorkerPhase::Healed {
            self.workload.unreachable.clear();
            for (worker, _) in &mut self.all {
                worker.registers.fill(worker.cursor.last_registers);
            }
        }
    }

    /// Cuts all workers off from a keeper.
    pub fn cut_off(&mut self, keeper: usize) {
        self.workload.unreachable.insert(keeper);
    }

    /// Lets the workers reach a keeper again.
    pub fn reconnect(&mut self, keeper: usize) {
        self.workload.unreachable.remove(&keeper);
    }

    /// For each worker of a cursor, the keeper that has served its last request.
    pub fn servers_of(&self, name: &str) -> impl Iterator<Item = Option<usize>> {
        self.all.iter().filter(move |(worker, _)| worker.cursor.name == name).map(|(worker, _)| worker.server)
    }

    /// Changes the registers that some or all workers of the first cursor name, or their rights at some or
    /// all keepers. Every second change often returns to the first filter.
    pub fn change_filter(&mut self, state: &mut State) {
        let workload = &mut self.workload;
        let cursor = workload.mix.cursors[0].clone();
        state.count(if cursor.names_registers { "changes of registers" } else { "changes of rights" });
        self.filter_changes += 1;
        let returns = self.filter_changes.is_multiple_of(2) && workload.chance(0.6);
        let registers =
            if returns { cursor.first_registers } else { workload.mix.draw_registers(&mut workload.rng) };
        let share = if workload.chance(0.7) { 1.0 } else { 0.5 };
        let keepers: Vec<usize> =
            (0..workload.mix.keepers).filter(|_| cursor.names_registers || workload.chance(share)).collect();
        for (worker, _) in self.all.iter_mut().filter(|(worker, _)| worker.cursor.name == cursor.name) {
            if !cursor.names_registers || workload.chance(share) {
                for keeper in &keepers {
                    worker.registers[*keeper] = registers;
                }
            }
        }
    }

    /// Ends a worker's pause, or lets its request time out. Ignores a wake-up that a later one has replaced.
    pub(super) fn wake(&mut self, state: &mut State, number: usize) {
        let (worker, _) = &mut self.all[number];
        if worker.wakes_at != state.now {
            return;
        }
        let timeout = worker.pending.take().map(|(id, keeper)| {
            cursors::cancel(state, keeper, &worker.cursor.name, id);
            (id, Err(Failure::NoAnswer))
        });
        self.advance(state, number, timeout);
    }

    /// Gives a worker an answer.
    pub(super) fn receive(&mut self, state: &mut State, number: usize, id: RequestId, answer: Answer) {
        let (worker, step) = &mut self.all[number];
        if worker.pending.take_if(|(pending, _)| *pending == id).is_some() {
            self.advance(state, number, Some((id, answer)));
        } else if let Step::Stream(step) = step {
            step.note_end(id, answer);
        }
    }

    fn advance(&mut self, state: &mut State, number: usize, answer: Option<(RequestId, Answer)>) {
        let (worker, step) = &mut self.all[number];
        let workload = &mut self.workload;
        match step {
            Step::Named(named) => named.advance(worker, state, workload, answer.map(|(_, answer)| answer)),
            Step::Batch(step) => {
                *step =
                    std::mem::take(step).advance(worker, state, workload, answer.map(|(_, answer)| answer));
            }
            Step::Stream(step) => *step = std::mem::take(step).advance(worker, state, workload, answer),
        }
    }
}
