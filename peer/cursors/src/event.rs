//! The inputs and outputs of the cursor service, which is a state machine without I/O.

use std::collections::BTreeSet;
use std::sync::Arc;

use sorcha_peer_core::event::StoreFault;
use sorcha_peer_core::register::RegisterId;
use sorcha_peer_core::types::{PeerId, TxId};

use crate::error::CursorError;
use crate::failover::{ExchangeMessage, ParkedEntry};
use crate::reader::Mark;
use crate::request::{Reply, Request};
use crate::storage::{CursorWrite, LogData, LogRead};

/// Connects a request with its reply. The caller chooses it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct RequestId(pub u64);

/// Connects a read or a write with its result.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct OperationId(pub(crate) u64);

/// The state of the rest of the peer.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct PeerHealth {
    /// Reconciliation has found nothing missing.
    pub is_caught_up: bool,
    /// Another keeper is among the known peers. It matters only until `CursorService::has_started`.
    pub knows_keeper: bool,
    /// This peer is connected to at least one other peer.
    pub has_links: bool,
    /// The store refuses transactions.
    pub has_store_fault: bool,
}

/// An event that the caller passes to the service.
#[derive(Debug)]
pub enum Input {
    /// Gets exactly one [`Output::Reply`], unless it is cancelled. The caller limits how many requests are in
    /// progress.
    Request { id: RequestId, cursor: Arc<str>, request: Request },
    /// The client of a request, or of the stream that it has opened, has gone.
    Cancel { id: RequestId, cursor: Arc<str> },
    /// Reports that a stream has delivered or skipped positions, or has sent a gap. The caller must report a
    /// delivery before the client can acknowledge it. `generation` identifies the stream's subscription,
    /// because another one may have replaced it.
    Streamed { cursor: Arc<str>, generation: u64, mark: Mark },
    /// The result of an `Output::Read`.
    Read(OperationId, Result<LogData, StoreFault>),
    /// The result of an `Output::Write`. `Ok(false)`: the write had no effect, because another cursor has
    /// taken the name.
    Written(OperationId, Result<bool, StoreFault>),
    /// The store has new transactions or erasures.
    LogGrew,
    /// The time of `poll_deadline` has come.
    Timeout,
    /// The keepers of the cursors that fail over. Until this arrives, the peer serves none of those.
    Keepers(Vec<PeerId>),
    /// The caller sends this about once a second while there are other keepers.
    Health(PeerHealth),
    /// A message from another keeper.
    Message(PeerId, ExchangeMessage),
    /// The answer to [`Output::CheckDisclosure`]: the private registers that each keeper may learn of, in the
    /// order in which the keepers were listed.
    Disclosable(Vec<BTreeSet<RegisterId>>),
    /// The cursors that this peer may have to take over, each with its server. A server that is no member of
    /// a private register cannot deliver it. So a cursor is listed if its pattern matches such a register,
    /// and this peer has unacknowledged transactions of it. The caller sends this every few seconds while
    /// there are other keepers.
    Unserved(Vec<(Arc<str>, PeerId)>),
    /// The peer is about to stop serving. [`Output::HandedOver`] follows.
    HandOver,
    /// The peer serves again after a hand-over.
    Resume,
}

/// Something for the caller to do.
#[derive(Debug)]
pub enum Output {
    Reply(RequestId, Result<Reply, CursorError>),
    /// End the stream that this request has opened.
    EndStream(RequestId, CursorError),
    /// Read from the log, and answer with `Input::Read`.
    Read(OperationId, LogRead),
    /// Write to the cursor with this name, and answer with `Input::Written`.
    Write(OperationId, Arc<str>, CursorWrite),
    /// Send a message to another keeper. It may be lost.
    Send(PeerId, ExchangeMessage),
    /// Find out which of these private registers each of these keepers may learn of. Answer with
    /// `Input::Disclosable`.
    CheckDisclosure(Vec<PeerId>, BTreeSet<RegisterId>),
    /// The other keepers have all progress, and have taken over.
    HandedOver,
    Notice(Notice),
}

/// Something to log or to count.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Notice {
    /// This peer now serves a cursor that another peer has served.
    TookOver(Arc<str>),
    /// This peer has claimed a cursor in order to report a gap. The previous server has a new disk, and so
    /// does not know what retention had removed.
    TookOverForGap(Arc<str>),
    /// Two keepers have created this cursor independently, and neither at the earliest transaction. Only
    /// their clocks tell which start is the earlier one.
    CreatedTwice(Arc<str>),
    /// The cursor has parked a transaction.
    Parked(Arc<str>, TxId, ParkedEntry),
    /// A worker's lease has expired while `events` of its events had no result. `unlogged` counts the
    /// cursor's leases that have expired without a notice since the previous notice.
    LeaseExpired { cursor: Arc<str>, worker: Arc<str>, events: usize, unlogged: u64 },
    /// This peer's store is failing, so the peer lets the other keepers serve its cursors until the store
    /// works again.
    SteppedBack,
    /// The store failed while progress was exchanged with other keepers. A fault that repeats is reported
    /// once.
    ReplicationFailed(StoreFault),
}
