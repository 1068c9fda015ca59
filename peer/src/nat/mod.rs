//! Finds out what is between this machine and others: its own addresses, the kind of NAT, and whether a router maps a port.
//!
//! Needs no running peer, and does not decide what is told to other peers.

mod interface_events;
pub mod interfaces;
pub mod mapping;
pub mod stun;
