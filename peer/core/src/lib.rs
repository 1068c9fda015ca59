//! The protocol of one peer in a peer-to-peer transaction network, as a pure state machine. Start at `peer.rs`, which says which subsystem
//! handles what.
//!
//! This crate uses no socket, disk, clock or entropy: time and a random seed are passed in, and all side effects are returned as
//! values. The same code runs in the real peer (`sorcha-peer`) and, by the thousand, in the simulator (`sorcha-peer-sim`).
//!
//! The contract, after the sans-IO style of str0m and connlib:
//!
//! 1. `handle(now, Input)` changes the state once;
//! 2. `poll_output()` is drained until it returns `None`;
//! 3. `poll_deadline()` says when to come back with [`Input::Tick`], and why.
//!
//! Effects (`Persist`, `Load`, `Verify`, `Sign`, `Dial`, ...) carry an operation token and are answered
//! later by an input with that token, failures included. Input from the network never panics and
//! never fails the core: what is wrong with it becomes an [`event::Event::Evidence`].

pub mod address;
mod backoff;
pub mod ban;
pub mod chunk_set;
pub mod clock_trust;
pub mod config;
mod context;
mod copy_checks;
pub mod delivery;
mod digests;
mod dissemination;
mod durability;
pub mod envelope;
pub mod erasure;
mod erasure_table;
mod erasures;
pub mod event;
pub mod failover;
pub mod failure_domain;
mod fingerprint;
mod generations;
mod grid;
pub mod headers;
pub mod label;
mod links;
mod membership;
pub mod message;
pub mod participation;
pub mod path;
pub mod payload;
pub mod peer;
pub mod presence;
mod refused_registers;
pub mod register;
mod register_table;
mod registers;
mod reputation;
mod restore;
mod sequential_map;
pub mod sha256;
mod shared_key;
pub mod site;
mod submission;
mod sync;
#[cfg(test)]
mod testing;
mod timers;
mod traversal;
pub mod tree;
mod trust;
pub mod types;
pub mod view;

/// Functions that all peers of a network must compute identically, besides ids and trees. proto/vectors has test vectors for each.
pub mod rules {
    pub use crate::dissemination::salt;
    pub use crate::envelope::mark;
    pub use crate::grid::{rank, row};
}

pub use config::{Identity, ProtocolConfig};
pub use event::{Input, Output};
pub use membership::KnownRecords;
pub use peer::{Peer, Start};
