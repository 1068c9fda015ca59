//! Open links. A link is a gRPC stream of frames to one remote peer, on a connection of its own.
//!
//! [`Link`] is the state of one link, and sends frames through its [`send_queue`]. [`LinkTable`] holds all
//! links and reads their frames, as fast as [`message_cost`] allows. [`reports`] handles the frames that
//! bypass the core.

mod byte_counters;
mod cursor_exchange;
mod message_cost;
mod packing;
mod requests;
mod send_queue;
mod send_rate;
mod separation;
mod state;
mod table;

pub use byte_counters::ByteCounts;
pub use cursor_exchange::KeeperMessage;
pub use requests::ReportRequest;
pub use state::Traffic;
pub(super) use state::{Link, outgoing_frames};
pub(super) use table::{LinkEnd, LinkTable};
