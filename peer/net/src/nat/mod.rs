//! Finds out how this machine is connected to the network: its own addresses, the kind of NAT, and whether a
//! router maps a port.
//!
//! The command `nat` uses this without a running peer. In a peer, `reach` uses it and decides which addresses
//! are published.

mod interface_events;
pub mod interfaces;
pub mod mapping;
pub mod stun;
