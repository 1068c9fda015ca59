//! The protocol of one peer in a peer-to-peer transaction network, as a pure state machine. Start at
//! `peer.rs`, which says which subsystem handles what.
//!
//! The folders of `src/` are layered. `data` and `network` have plain values. `message` has what peers send
//! each other, and `event` and `view` have what the core exchanges with its driver. `context` has the state
//! that all subsystems share. `clock_trust` says what time it is, and `retention` what may be deleted. The
//! other folders are subsystems, apart from `collections` and `peer`.
//!
//! This crate uses no socket, disk, clock or entropy: time and a random seed are passed in, and all side
//! effects are returned as values. The same code runs in the real peer (`sorcha-peer`) and, by the thousand,
//! in the simulator (`sorcha-peer-sim`).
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

pub mod clock_trust;
mod collections;
pub mod config;
mod context;
mod data;
mod dissemination;
mod durability;
mod erasures;
pub mod event;
pub mod failure_domain;
mod links;
mod membership;
pub mod message;
mod network;
pub mod peer;
mod registers;
mod restore;
mod retention;
pub mod sha256;
mod submission;
mod sync;
#[cfg(test)]
mod testing;
mod traversal;
mod trust;
pub mod types;
pub mod view;

/// Functions that all peers of a network must compute identically, besides transaction ids and Merkle trees.
/// proto/vectors has test vectors for each.
pub mod rules {
    pub use crate::data::envelope::mark;
    pub use crate::dissemination::salt;
    pub use crate::network::grid::{rank, row};
}

pub use config::{Identity, ProtocolConfig};
pub use data::{
    chunk_set, envelope, erasure, headers, keeping, label, participation, payload, register, sequence,
    shared_key, sharing, tree,
};
pub use event::{Input, Output};
pub use membership::KnownRecords;
pub use network::{address, ban, path, site};
pub use peer::{Peer, Start};
pub use retention::{Distance, KnownHolder};
pub use view::presence;
