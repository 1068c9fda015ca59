//! The inputs and outputs of the service.

use std::collections::BTreeSet;
use std::sync::Arc;

use sorcha_peer_core::clock_trust::TimeBounds;
use sorcha_peer_core::event::StoreFault;
use sorcha_peer_core::failover::{ExchangeMessage, ParkedEntry};
use sorcha_peer_core::register::RegisterId;
use sorcha_peer_core::types::{PeerId, TxId};

use crate::error::CursorError;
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
    pub has_links: bool,
    /// The store refuses transactions.
    pub has_store_fault: bool,
}

/// Something that has happened.
#[derive(Debug)]
pub enum Input {
    /// Gets exactly one [`Output::Reply`], unless it is cancelled. The caller limits how many requests are in progress.
    Request {
        id: RequestId,
        cursor: Arc<str>,
        request: Request,
    },
    /// The client of a request, or of the stream that it has opened, has gone.
    Cancel {
        id: RequestId,
        cursor: Arc<str>,
    },
    /// A stream has dealt with positions. The caller reports a delivery before the client can acknowledge it.
    Streamed {
        cursor: Arc<str>,
        generation: u64,
        mark: Mark,
    },
    Read(OperationId, Result<LogData, StoreFault>),
    Written(OperationId, Result<bool, StoreFault>),
    /// The store has new transactions or erasures.
    LogGrew,
    /// The time of `poll_deadline` has come.
    Timeout,
    /// The keepers of the cursors that fail over. Until this arrives, the peer serves none of those.
    Keepers(Vec<PeerId>),
    /// Needed about once a second while there are other keepers.
    Health(PeerHealth),
    /// Needed about once a second. Only this time ends the day for which a cursor holds transactions back.
    Time(TimeBounds),
    Message(PeerId, ExchangeMessage),
    /// The answer to [`Output::CheckDisclosure`], for each keeper in its order.
    Disclosable(Vec<BTreeSet<RegisterId>>),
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
    Read(OperationId, LogRead),
    Write(OperationId, Arc<str>, CursorWrite),
    /// Send a message to another keeper. It may be lost.
    Send(PeerId, ExchangeMessage),
    /// Find out which of these private registers each of these keepers may learn of.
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
    Parked(Arc<str>, TxId, ParkedEntry),
    /// The cursor holds back transactions that only an earlier filter selects.
    HoldsBack(Arc<str>),
    /// The cursor now passes such transactions.
    Passes(Arc<str>),
    /// The store fails, so the other keepers serve the cursors meanwhile.
    SteppedBack,
    ReplicationFailed(StoreFault),
}
