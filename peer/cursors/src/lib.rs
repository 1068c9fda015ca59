//! The cursor service of a peer, as a state machine without I/O (docs/internals/failover.md).
//!
//! The caller passes each [`Input`] to [`CursorService::handle`], and then carries out every [`Output`] of
//! [`CursorService::poll_output`]. The peer's API and the simulator both do that, and decide nothing
//! themselves.
//!
//! | module | job |
//! |---|---|
//! | `service` | dispatches the inputs |
//! | `transition` | creates, claims, moves and deletes a cursor |
//! | `session` | tracks what the current subscriber has acknowledged, and stores it |
//! | `hidden_registers` | allows for the private registers that are missing from this peer's copy of a filter |
//! | `reader`, `cursor_view`, `erasures` | turn the log into transactions, gaps and erasures for one subscription |
//! | `group`, `batch_sender`, `lease` | answer the consumers of a cursor, and lease batches to them |
//! | `pending_events`, `read_ahead`, `work_queue`, `parking` | hold what they have not acknowledged, count attempts, and park what keeps failing |
//! | `workers` | divides the work between the consumers that have named themselves |
//! | `resumption`, `awaited_workers` | let such a worker keep what it is running, also at the next keeper |
//! | `diagnosis`, `setbacks`, `refusals`, `expiry_log` | tell an administrator why a cursor does not advance |
//! | `keeper`, `unserved`, `new_disks`, `takeovers`, `hand_over` | decide which peer serves a cursor, and hand the cursors over |
//! | `replication`, `inbox`, `translation` | exchange progress with the other keepers |
//! | `removed_ranges`, `removed_positions`, `start_times`, `former_start` | tell whether a subscriber has missed what retention has removed |
//! | [`delivery`] | the order in which a subscriber gets transactions, and what it has acknowledged |
//! | [`failover`] | the replica of a cursor, and the messages between keepers |
//! | [`ledger`] | a state machine of its own, which tells what the whole peer has missed |

mod awaited_workers;
mod batch_sender;
mod cursor_view;
pub mod delivery;
mod diagnosis;
mod effects;
mod erasures;
mod error;
mod event;
mod expiry_log;
pub mod failover;
mod filter;
mod former_start;
mod group;
mod hand_over;
mod hidden_registers;
mod inbox;
mod keeper;
mod lease;
pub mod ledger;
mod limits;
mod new_disks;
mod parking;
mod pending_events;
mod queued_event;
mod read_ahead;
mod reader;
mod refusals;
mod removed_positions;
mod removed_ranges;
mod replication;
mod request;
mod resumption;
mod run_set;
mod service;
mod session;
mod sessions;
mod setbacks;
mod start_times;
mod storage;
mod takeovers;
#[cfg(test)]
mod testing;
mod transition;
mod translation;
mod unserved;
mod work_queue;
mod workers;

pub use diagnosis::{GroupStatus, LeaseStatus, WorkerStatus};
pub use error::CursorError;
pub use event::{Input, Notice, OperationId, Output, PeerHealth, RequestId};
pub use filter::{Filter, RegisterRule};
pub use lease::{BatchId, BatchResults, EventResult, LEASE_MAX};
pub use limits::{SUBSCRIPTIONS_MAX, SUBSCRIPTIONS_PER_APPLICATION_MAX, fails_over, has_room};
pub use reader::{Event, GapCause, Mark, OriginGap, Reader, ReaderOutput};
pub use refusals::RefusedConsumer;
pub use removed_ranges::{EvictedRanges, RemovedRange, RemovedRanges};
pub use request::{
    AfterResults, Batch, ClientKind, HeldBatch, Members, Reply, Request, SetAside, Subscription, Take,
    WorkerReport,
};
pub use service::{CursorService, CursorStatus};
pub use start_times::START_TIMES_ORIGIN;
pub use storage::{CursorWrite, LogData, LogRead, Start, StoreView};
pub use work_queue::RetryPolicy;
