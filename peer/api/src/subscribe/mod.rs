//! Delivers transactions to subscribers, for REST and gRPC: subscriptions, their cursors, and cursors that consumers share.

pub(crate) mod client_kind;
pub(crate) mod cursors;
pub(crate) mod deliveries;
mod erasures;
mod filter;
pub(crate) mod parked;
mod parking;
mod read_ahead;
pub(crate) mod registry;
mod shared_cursor;
pub(crate) mod shared_cursors;
mod stored_cursor;
pub(crate) mod subscription;
pub(crate) mod take_request;
