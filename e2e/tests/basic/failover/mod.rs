//! Applications that continue at another peer, through the REST API of real peers.

mod cursors;
mod group;
mod keys;
