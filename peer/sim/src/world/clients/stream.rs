//! The peer's side of an open stream. Like the real API, it polls the subscription's `Reader`, performs its
//! reads, and tells the cursor service what has become of each position.

use std::sync::Arc;

use sorcha_peer_core::types::Time;
use sorcha_peer_cursors::delivery::{PREDECESSOR_WAIT, Run};
use sorcha_peer_cursors::{Event, Input, Mark, Reader, ReaderOutput, RequestId};

use crate::disk::read_log;
use crate::injected_fault::InjectedFault;
use crate::world::cursors;
use crate::world::state::State;

/// The next thing that a stream does.
#[derive(Debug)]
pub(super) enum StreamOutput {
    Event(Event),
    /// The cursor may pass these positions without telling the subscriber.
    Skipped(Run),
    /// Nothing is due until the log grows, or until this time of the peer's clock.
    Wait(Option<Time>),
}

/// A subscription that reads a cursor as a stream.
#[derive(Debug)]
pub(super) struct OpenStream {
    pub(super) peer: usize,
    pub(super) cursor: Arc<str>,
    /// The request that has opened the stream.
    pub(super) request: RequestId,
    /// Tells this subscription from earlier and later ones of the cursor.
    pub(super) generation: u64,
    pub(super) reader: Box<Reader>,
}

impl OpenStream {
    /// Whether the peer still serves the stream.
    pub(super) fn is_open(&self, state: &State) -> bool {
        cursors::is_open(state, self.peer, self.request)
    }

    /// Runs the reader up to its next output. Reads take no time, so that the checker sees each event beside
    /// the disk that has caused it.
    pub(super) fn poll(&mut self, state: &mut State) -> StreamOutput {
        while self.is_open(state) {
            let storage = state.machines[self.peer].cursor_storage(state.now);
            let now = storage.now;
            let is_impatient = state.settings.injected == Some(InjectedFault::NotWaited);
            let time = if is_impatient { now.time + PREDECESSOR_WAIT } else { now.time };
            match self.reader.poll_output(time, &storage) {
                ReaderOutput::Read(read) => {
                    self.reader.handle(now, read_log(&storage.disk.store, &read), &storage);
                }
                ReaderOutput::Deliver(event) => {
                    if let Some(mark) = event.mark() {
                        self.record(state, mark);
                    }
                    return StreamOutput::Event(event);
                }
                ReaderOutput::Record(mark) => {
                    self.record(state, mark);
                    if let Mark::Skipped(run) = mark {
                        return StreamOutput::Skipped(run);
                    }
                }
                ReaderOutput::Wait(until) => return StreamOutput::Wait(until),
            }
        }
        StreamOutput::Wait(None)
    }

    fn record(&self, state: &mut State, mark: Mark) {
        let input = Input::Streamed { cursor: Arc::clone(&self.cursor), generation: self.generation, mark };
        cursors::handle(state, self.peer, input);
    }
}
