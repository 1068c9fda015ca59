//! Links: the connections to other peers, over which all other subsystems send.
//!
//! | part | owns | timer |
//! |---|---|---|
//! | `Links` | every `Session`, and which link to a peer is the active one | |
//! | `AckSchedule`, in `Links` | when each link sends a delayed acknowledgement | `Acks` |
//! | `BulkScheduler`, in `Links` | the limit on bulk data that all links share | |
//! | `Heartbeats` | which links are pinged seldom, and alarms | `Liveness` |
//! | `ClockWatch` | whether the local wall clock is wrong | `Liveness` |
//! | `PendingPings` | callers that wait for a pong | |
//!
//! `handshake.rs` has the rules for opening and closing a link, and no state. `line.rs` estimates the rate of
//! a link's line, from which follows how many ids one message lists (at least `LIST_IDS_MIN`). `budget.rs`,
//! `backlog_queue.rs` and `window.rs` queue and pace the bulk data of one link. `quiet.rs` decides which idle
//! links are pinged seldom, and explains watchers and alarms. `black_holes.rs` handles paths that silently
//! drop large packets, and `rtt.rs` estimates round trips. `hubs.rs` finds this peer's hubs.

mod ack_schedule;
pub(crate) mod backlog_queue;
mod black_holes;
pub(crate) mod budget;
mod bulk_scheduler;
mod clock;
pub(crate) mod handshake;
mod heartbeats;
pub(crate) mod hubs;
mod line;
mod pings;
mod quiet;
mod rtt;
pub(crate) mod session;
mod table;
mod too_old;
mod window;

pub(crate) use clock::ClockWatch;
pub(crate) use heartbeats::Heartbeats;
pub(crate) use line::LIST_IDS_MIN;
pub(crate) use pings::PendingPings;
pub(crate) use session::Session;
pub(crate) use table::{LinkChoice, Links};
