//! A deterministic simulator of a peer network: runs thousands of real cores (the protocol state machines of
//! `sorcha-peer-core`, which do no I/O) under a virtual clock, network and disk.
//!
//! The simulator knows the core's contract (inputs in, outputs and deadlines out) and the length of an
//! encoded frame. It must not reimplement any of the protocol. The same seed always gives the same run,
//! identified by the hash of its trace.
//!
//! - [`world`] takes events from the [`queue`] and hands them to [`peers`] and executes their effects.
//! - Beside a checker, each machine also runs the real cursor service ([`cursor_host`]), which subscribers
//!   and workers use; [`worker_mix`] has their parameters. It also runs the real ledger of missed
//!   transactions ([`absence_host`]).
//! - [`network`], [`disk`], [`adversary`] and [`clique`] simulate faults; [`ledger`] and [`acquaintance`]
//!   count; [`check`] checks each [`property`], and [`injected_fault`] tests the checker.
//! - [`scenario`] drives a world and reports the results, with helpers from [`report`]; [`cli`] is the user
//!   interface.

pub mod absence_host;
pub mod acquaintance;
pub mod adversary;
pub mod check;
pub mod cli;
pub mod clique;
pub mod cursor_host;
pub mod disk;
pub mod injected_fault;
pub mod ledger;
pub mod network;
pub mod peers;
pub mod picture;
pub mod probe;
pub mod property;
pub mod queue;
pub mod random;
pub mod register_set;
mod remembered_hashes;
pub mod report;
pub mod scenario;
pub mod seal;
pub mod trace;
pub mod worker_mix;
pub mod world;
