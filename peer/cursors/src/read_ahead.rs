//! Reads the log ahead of a cursor's consumers, so that the next batch is ready when a consumer asks.
//!
//! An event is *fresh* until the first consumer gets it. From then on it is in the work queue.

use std::collections::VecDeque;

use sorcha_peer_core::event::StoreFault;
use sorcha_peer_core::types::Time;

use crate::effects::{Context, GroupRead, ReadPurpose};
use crate::queued_event::QueuedEvent;
use crate::reader::{Event, Reader, ReaderOutput};
use crate::session::Session;
use crate::storage::{LogData, StoreView};
use crate::work_queue::WorkQueue;

/// The limit on events that are read and not acknowledged. A cursor stores the acknowledged positions as
/// runs. In the worst case each such event splits off another run, and the stored cursor has room for 4,096
/// runs.
const WINDOW: usize = 4_000;
/// The limit on unacknowledged events when those that have used up their attempts are counted too. Guess:
/// consumers retry this many, one by one, within minutes.
pub(crate) const UNFINISHED_MAX: usize = 16_000;

/// What the reader is doing.
#[derive(Debug, PartialEq, Eq)]
enum ReadState {
    /// It waits for room, for new transactions, or until this time.
    Idle(Option<Time>),
    Reading,
    /// The next consumer that would have to wait gets this error, and the read is then tried again.
    Failed(StoreFault),
}

/// The reader of a cursor, and the events that it has read for the next batches.
#[derive(Debug)]
pub(crate) struct ReadAhead {
    pub(crate) reader: Reader,
    state: ReadState,
    pub(crate) fresh: VecDeque<Event>,
    /// How many fresh events to keep ready.
    pub(crate) wanted: usize,
}

impl ReadAhead {
    pub(crate) fn new(reader: Reader) -> Self {
        Self { reader, state: ReadState::Idle(None), fresh: VecDeque::new(), wanted: 0 }
    }

    /// Polls the reader until enough fresh events are ready, or the reader has to wait for the store or for
    /// new transactions.
    pub(crate) fn fill(
        &mut self,
        cx: &mut Context<'_>,
        session: &mut Session,
        queue: &WorkQueue<QueuedEvent>,
    ) {
        let wanted = self.wanted.min(count_room(session, queue));
        while matches!(self.state, ReadState::Idle(_)) && self.fresh.len() < wanted {
            let mark = match self.reader.poll_output(cx.now.time, cx.store) {
                // Another session may have the cursor by now.
                ReaderOutput::Read(_) if !session.is_current(cx.store) => return,
                ReaderOutput::Read(read) => {
                    let purpose = ReadPurpose::Group { generation: session.generation, read: GroupRead::Log };
                    self.state = ReadState::Reading;
                    return cx.read(&session.name, read, purpose);
                }
                ReaderOutput::Wait(until) => {
                    self.state = ReadState::Idle(until);
                    return;
                }
                ReaderOutput::Deliver(Event::CaughtUp(_)) => continue,
                ReaderOutput::Deliver(event) => {
                    let mark = event.mark();
                    self.fresh.push_back(event);
                    mark
                }
                ReaderOutput::Record(mark) => Some(mark),
            };
            if let Some(mark) = mark {
                session.record(mark).expect("a session has room for more runs than UNFINISHED_MAX");
                session.save_closed_holes(cx);
            }
        }
    }

    /// Passes the fresh transactions that another peer has acknowledged since they were read, if one of them
    /// is among the next `count` events. Returns whether it has passed any.
    ///
    /// A peer that loses a cursor while it is running sends its last acknowledgements after the next peer has
    /// begun to read. They include what it has parked, so the list of parked transactions must not change.
    pub(crate) fn skip_acknowledged(
        &mut self,
        cx: &mut Context<'_>,
        session: &mut Session,
        count: usize,
    ) -> bool {
        let Some(replica) = cx.store.replica(&session.name) else { return false };
        let track = session.track;
        let find_acknowledged = |event: &Event| match event {
            Event::Transaction { stored, .. }
                if replica.has_acknowledged(track, stored.envelope.header()) =>
            {
                Some((stored.position, stored.position))
            }
            _ => None,
        };
        if !self.fresh.iter().take(count).any(|event| find_acknowledged(event).is_some()) {
            return false;
        }
        let runs: Vec<_> = self.fresh.iter().filter_map(find_acknowledged).collect();
        self.fresh.retain(|event| find_acknowledged(event).is_none());
        session.acknowledge_each(&runs);
        session.save(cx, None);
        true
    }

    /// Takes the result of the read that [`Self::fill`] has requested.
    pub(crate) fn finish_read(&mut self, cx: &Context<'_>, result: Result<LogData, StoreFault>) {
        self.state = match result {
            Ok(data) => {
                self.reader.handle(cx.now, data, cx.store);
                ReadState::Idle(None)
            }
            Err(fault) => ReadState::Failed(fault),
        };
    }

    /// The fault of the last read, if it has failed. The next request for a batch repeats that read.
    pub(crate) fn take_fault(&mut self) -> Option<StoreFault> {
        let ReadState::Failed(fault) = &self.state else { return None };
        let fault = fault.clone();
        self.state = ReadState::Idle(None);
        self.wanted = 0;
        Some(fault)
    }

    pub(crate) fn is_reading(&self) -> bool {
        self.state == ReadState::Reading
    }

    /// When the reader has to be polled again, even if the log does not grow.
    pub(crate) fn deadline(&self) -> Option<Time> {
        if let ReadState::Idle(until) = self.state { until } else { None }
    }

    /// How many events wait for their first delivery. Unread positions count only if as many events
    /// are ready as were wanted, because otherwise the filter may select none of them.
    pub(crate) fn estimate_backlog(&self, store: &dyn StoreView) -> usize {
        let has_more = self.fresh.len() >= self.wanted;
        let unread = match self.fresh.back() {
            Some(Event::Transaction { stored, .. }) if has_more => {
                store.head().saturating_sub(stored.position)
            }
            _ => 0,
        };
        self.fresh.len().saturating_add(usize::try_from(unread).unwrap_or(usize::MAX))
    }
}

/// How many more events may be unacknowledged. `WINDOW` exists to limit the stored runs, and 1,000
/// consecutive bad transactions split off only one run. So those that have used up their attempts
/// (`exhausted`) count at most once per run, and the cursor can reach the good transactions behind them.
pub(crate) fn count_room(session: &Session, queue: &WorkQueue<QueuedEvent>) -> usize {
    let unfinished = queue.unfinished();
    let exhausted = queue.exhausted();
    let splits = exhausted.min(session.acknowledged().ahead.len());
    let used = unfinished - exhausted + splits;
    WINDOW.saturating_sub(used).min(UNFINISHED_MAX.saturating_sub(unfinished))
}
