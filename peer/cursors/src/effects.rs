//! Collects the outputs of the service, and remembers what each read and write was for until its result arrives.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use sorcha_peer_core::clock_trust::TimeBounds;
use sorcha_peer_core::failover::CursorReplica;
use sorcha_peer_core::types::{Now, Time};

use crate::error::CursorError;
use crate::event::{Notice, OperationId, Output, RequestId};
use crate::limits::fails_over;
use crate::request::Reply;
use crate::storage::{CursorWrite, LogRead, Start, StoreView};

/// The part of the service that waits for a read.
#[derive(Debug)]
pub(crate) enum ReadPurpose {
    Transition,
    Group {
        generation: u64,
        read: GroupRead,
    },
    Translation,
    /// The start of a cursor that an update in this message creates.
    Update {
        message: u64,
        update: Box<CursorReplica>,
        start: Start,
    },
}

/// What a group of consumers reads.
#[derive(Debug, Clone, Copy)]
pub(crate) enum GroupRead {
    Log,
    /// The transactions of the batch with this number, which are delivered again.
    Repeats(u64),
    /// Parked transactions whose retry was asked for.
    Unparked,
}

/// The part of the service that waits for a write.
#[derive(Debug)]
pub(crate) enum WritePurpose {
    Transition,
    /// Acknowledgements or parked transactions, with the reply that their success allows.
    Progress(Option<(RequestId, Reply)>),
    Translation,
    Update {
        message: u64,
    },
    /// Repeats a refused write, to find out whether the disk works again.
    Probe,
}

#[derive(Debug)]
pub(crate) struct PendingWrite {
    pub(crate) cursor: Arc<str>,
    pub(crate) purpose: WritePurpose,
    /// A copy of the write, if the cursor fails over.
    pub(crate) replicated: Option<CursorWrite>,
    began: Time,
}

/// The outputs that the caller has not polled, and the operations that it has not finished.
#[derive(Debug, Default)]
pub(crate) struct Effects {
    pub(crate) outputs: VecDeque<Output>,
    pub(crate) reads: BTreeMap<OperationId, (Arc<str>, ReadPurpose)>,
    pub(crate) writes: BTreeMap<OperationId, PendingWrite>,
    last_operation: u64,
}

impl Effects {
    fn next_id(&mut self) -> OperationId {
        self.last_operation += 1;
        OperationId(self.last_operation)
    }

    /// When the oldest unfinished write began.
    pub(crate) fn writing_since(&self) -> Option<Time> {
        self.writes.values().next().map(|write| write.began)
    }

    /// The cursors for which a transition reads or writes. The store may not have them yet.
    pub(crate) fn cursors_in_transition(&self) -> impl Iterator<Item = &str> {
        let reading = self.reads.values().filter(|(_, purpose)| matches!(purpose, ReadPurpose::Transition));
        let writing = self.writes.values().filter(|write| matches!(write.purpose, WritePurpose::Transition));
        reading.map(|(name, _)| &**name).chain(writing.map(|write| &*write.cursor))
    }

    /// Whether a client's change to a cursor that fails over is not durable yet.
    pub(crate) fn is_writing_progress(&self) -> bool {
        self.writes.values().any(|write| {
            write.replicated.is_some()
                && matches!(write.purpose, WritePurpose::Progress(_) | WritePurpose::Transition)
        })
    }
}

/// What every part of the service gets while it handles an input.
pub(crate) struct Context<'a> {
    pub(crate) now: Now,
    /// From the last `Input::Time`, so a jump of the wall clock since then does not show in it.
    pub(crate) time_bounds: TimeBounds,
    pub(crate) store: &'a dyn StoreView,
    pub(crate) effects: &'a mut Effects,
}

impl Context<'_> {
    pub(crate) fn emit(&mut self, output: Output) {
        self.effects.outputs.push_back(output);
    }

    pub(crate) fn reply(&mut self, id: RequestId, result: Result<Reply, CursorError>) {
        self.emit(Output::Reply(id, result));
    }

    pub(crate) fn notify(&mut self, notice: Notice) {
        self.emit(Output::Notice(notice));
    }

    pub(crate) fn read(&mut self, cursor: &Arc<str>, read: LogRead, purpose: ReadPurpose) {
        let id = self.effects.next_id();
        self.effects.reads.insert(id, (Arc::clone(cursor), purpose));
        self.emit(Output::Read(id, read));
    }

    pub(crate) fn write(
        &mut self,
        cursor: &Arc<str>,
        write: CursorWrite,
        purpose: WritePurpose,
    ) -> OperationId {
        let id = self.effects.next_id();
        let replicated = fails_over(cursor).then(|| write.clone());
        let pending = PendingWrite { cursor: Arc::clone(cursor), purpose, replicated, began: self.now.time };
        self.effects.writes.insert(id, pending);
        self.emit(Output::Write(id, Arc::clone(cursor), write));
        id
    }
}
