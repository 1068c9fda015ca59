//! Lets an application continue at another peer when its own is gone, without consensus
//! (docs/internals/failover.md).
//!
//! The *serving peers* are those that serve the same applications. The first few of them, the keepers, each
//! store a [`CursorReplica`] of every cursor, and merge what the others send. Progress is a set of sequence
//! numbers that only grows, so a merge can cause a repeated delivery and never a skipped one.
//!
//! The cursor service owns the replicas, passes them to [`CursorExchange`], and sends and receives its
//! messages.

mod exchange;
mod filter_history;
mod numbers;
mod parked;
mod replica;
mod selection;
mod serving_peers;
mod stored;
mod tracks;

pub use exchange::{CursorExchange, ExchangeMessage, Phase, Replicas, Route, SILENCE_MAX};
pub use filter_history::{EarlierTrack, FilterHistory, FilterUse};
pub use numbers::AcknowledgedNumbers;
pub use parked::{PARKED_MAX, ParkedEntry, ParkedSet, ParkedState, REASON_CHARS_MAX};
pub use replica::{Claim, CursorIdentity, CursorReplica, SharedFilter};
pub use selection::{RegisterLabel, Selection};
pub use serving_peers::{KEEPERS_MAX, ServingPeers};
pub use stored::{CursorChange, ReplicatedCursor};
pub use tracks::{TrackId, TrackNumbers, TrackPositions};
