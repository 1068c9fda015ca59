//! Translates subscriptions and cursors between REST or gRPC and the cursor service.

pub(crate) mod batches;
pub(crate) mod client_kind;
pub(crate) mod cursors;
pub(crate) mod deliveries;
mod events;
pub(crate) mod filter;
pub(crate) mod parked;
mod refusals;
pub(crate) mod subscription;
pub(crate) mod take_request;
mod token_change;
