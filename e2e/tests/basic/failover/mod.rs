//! Applications that continue at another peer, through the REST API of real peers.

mod administration;
mod alone;
mod batches;
mod caller;
mod cursors;
mod filters;
mod group;
mod keys;
mod patterns;
mod released;
mod workers;
