//! Shows and changes the state of the peer for REST and gRPC: status, members, outbox, bans, pings and
//! drains.

pub(crate) mod admin_events;
pub(crate) mod bans;
pub(crate) mod drain;
pub(crate) mod members;
pub(crate) mod outbox;
pub(crate) mod partners;
pub(crate) mod ping;
pub(crate) mod status;
