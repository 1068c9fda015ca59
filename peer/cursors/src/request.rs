//! The requests that clients make to the cursor service, and its replies.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use sorcha_peer_core::types::{PeerId, TxId};

use crate::failover::ParkedEntry;
use crate::filter::Filter;
use crate::lease::{BatchId, BatchResults, Holder};
use crate::reader::{Event, Reader};
use crate::storage::Start;
use crate::work_queue::RetryPolicy;

/// A request about one cursor. Unless a variant names another reply, it gets [`Reply::Done`] when its change
/// is durable.
#[derive(Debug)]
pub enum Request {
    /// Makes a stream the cursor's only subscriber. Gets [`Reply::Stream`].
    OpenStream(Subscription, ClientKind),
    /// Acknowledges a stream's deliveries at these positions, and everything that the stream sent before
    /// them. `generation` comes from the stream's `Reply::Stream`.
    Acknowledge {
        generation: u64,
        positions: Vec<u64>,
    },
    /// Leases the next batch to one of the cursor's consumers. Gets [`Reply::Batch`].
    Take(Subscription, Take),
    /// Leases to a named worker the batches that it is running, even if their leases have expired or were
    /// granted by another peer. Gets [`Reply::Resumed`]. `max` and `wait` of the `Take` are ignored.
    ResumeLeases(Subscription, Take, Vec<HeldBatch>),
    /// Reports what a consumer has done with a batch. Gets [`Reply::Settled`]. `reason` is the consumer's
    /// explanation of its failures.
    Settle {
        batch: BatchId,
        results: BatchResults,
        reason: String,
        then: AfterResults,
    },
    /// Ends all leases, without counting an attempt.
    Release,
    /// Parks or drops these transactions, if they are being retried. Gets [`Reply::SetAside`].
    SetAside(SetAside, BTreeSet<TxId>),
    /// Replaces entries of the parked list, to retry or drop their transactions. Any keeper can do that.
    SetParked(Vec<(TxId, ParkedEntry)>),
    /// Moves the cursor to a new start, and ends its subscription.
    Move(Start),
    Delete,
}

/// The successful result of a [`Request`].
#[derive(Debug)]
pub enum Reply {
    Done,
    Stream {
        /// Tells this subscription from earlier and later ones of the cursor.
        generation: u64,
        /// The first delivery comes after this position.
        position: u64,
        /// The caller polls this reader at the pace of its client, and reports what becomes of each position
        /// with `Input::Streamed`.
        reader: Box<Reader>,
    },
    Batch(Batch),
    /// `true`: the results are stored. `false`: the lease has ended, and the events may go to another
    /// consumer.
    Settled(bool),
    Resumed {
        /// The batches that the worker cannot keep. All others are leased to it.
        lost: Vec<BatchId>,
    },
    SetAside {
        /// How many transactions were parked or dropped.
        count: usize,
        /// How many transactions are still failing.
        remaining: usize,
    },
}

/// What a subscriber wants to read.
#[derive(Debug, Clone)]
pub struct Subscription {
    pub filter: Arc<Filter>,
    /// Applies only if the cursor does not exist.
    pub start: Start,
    /// The subscriber cannot reach the keeper that serves the cursor, and asks this peer to serve it instead.
    pub takes_over: bool,
    pub members: Members,
    /// The subscriber also gets erasures.
    pub wants_erasures: bool,
}

/// The peers that are members of all private registers that a subscriber names. Only they can serve it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Members {
    /// The subscriber names no private register, so any keeper can serve it.
    All,
    These(BTreeSet<PeerId>),
    /// This peer is not a member, so it does not know the members.
    Unknown,
}

/// How a consumer wants its next batch.
#[derive(Debug, Clone)]
pub struct Take {
    /// The maximum number of events in the batch, at least 1.
    pub max: usize,
    /// How long to wait for events before replying with an empty batch.
    pub wait: Duration,
    /// How long the consumer may keep the batch before its events are delivered again.
    pub lease: Duration,
    pub policy: RetryPolicy,
    /// The consumer gets no batch while another one is leased.
    pub is_ordered: bool,
    /// `None` if the consumer is anonymous. It then gets as many events as there are, up to `max`.
    pub worker: Option<WorkerReport>,
}

impl Take {
    /// Who holds the batch that this request gets; `None` if the consumer is anonymous.
    pub(crate) fn to_holder(&self) -> Option<Holder> {
        let worker = self.worker.as_ref()?;
        Some(Holder { name: Arc::clone(&worker.name), is_ordered: self.is_ordered })
    }
}

/// What a worker says about itself with each request for a batch.
#[derive(Debug, Clone)]
pub struct WorkerReport {
    pub name: Arc<str>,
    /// How many transactions it runs at once, at least 1.
    pub slots: usize,
    /// How many of the slots are idle, at least 1.
    pub free: usize,
    /// How many batches it holds.
    pub held: usize,
    /// Why it cannot begin any work.
    pub problem: Option<String>,
}

/// A batch that a worker wants to keep.
#[derive(Debug, Clone)]
pub struct HeldBatch {
    pub id: BatchId,
    /// The transactions that the worker has begun, each with its index in the batch.
    pub begun: Vec<(usize, TxId)>,
}

/// A request that joins the consumers of a cursor.
#[derive(Debug, Clone)]
pub(crate) enum ConsumerRequest {
    Take(Take),
    ResumeLeases(Take, Vec<HeldBatch>),
}

/// Events for one consumer.
#[derive(Debug, Default)]
pub struct Batch {
    /// `None`: the batch is empty, and nothing is leased.
    pub id: Option<BatchId>,
    pub events: Vec<Event>,
    /// A message that says why transactions are not delivered or not parked.
    pub warning: Option<String>,
    /// The worker holds a batch that this peer does not know, and gets nothing until it has sent
    /// [`Request::ResumeLeases`].
    pub must_resume: bool,
}

/// What a consumer does after it has reported results.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AfterResults {
    /// The consumer keeps the rest of the batch for this long from now.
    Extend(Duration),
    /// The consumer returns the rest of the batch, and will ask for another.
    Continue,
    /// The consumer returns the rest of the batch, and stops consuming.
    Leave,
}

/// What an administrator does with transactions that keep failing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SetAside {
    Park,
    Drop,
}

/// The kind of client that subscribes, by its headers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClientKind {
    /// A client that is not a browser.
    Program,
    /// A page of this origin, according to the browser.
    SameOriginPage,
    /// A page that may be of any site: browsers send no `Sec-Fetch-Site` to plain HTTP addresses other than
    /// loopback.
    UnknownPage,
}

impl ClientKind {
    /// Whether this client may take over a cursor that `reader` is reading. An unknown page may be an
    /// `EventSource` behind a proxy, but also a page of another site. So it must not displace a program.
    pub(crate) fn may_take_over(self, reader: Self) -> bool {
        self != Self::UnknownPage || reader != Self::Program
    }
}
