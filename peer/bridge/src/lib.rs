//! Connects an installation of the Sorcha ledger platform to a peer, to replicate Sorcha's registers
//! (ledgers) between installations.
//!
//! Each Sorcha register has one *home*: the installation whose validator *seals* the register's transactions
//! into numbered dockets. The home's bridge publishes each docket as a transaction of the peer-to-peer
//! network. The bridges of other installations write the dockets into their own copy, a *replica*.
//! Transactions submitted at a replica travel to the home's validator. The peer knows nothing of dockets.
//!
//! A register's *height* is its number of dockets, and its *record* is its metadata in Sorcha. Bridges
//! exchange the state of a register in *notes*. `network/notes.rs` defines their kinds: choice, head,
//! progress and claim.
//!
//! For Sorcha's services, the bridge takes the place of their Peer Service.

mod bridge;
mod cli;
mod commands;
mod config;
mod installation;
mod link_counters;
mod metrics;
mod network;
mod redis_address;
mod registers;
mod run;
mod serve;
mod tasks;

pub use cli::main;

/// Sorcha's gRPC services, as the `.proto` files have them.
#[allow(
    unreachable_pub,
    unused_qualifications,
    dead_code,
    clippy::all,
    clippy::pedantic,
    reason = "generated code; the bridge has servers alone"
)]
pub mod protocol {
    tonic::include_proto!("sorcha.peer");
    /// Sorcha's `PeerCommunication`.
    pub mod communication {
        tonic::include_proto!("sorcha.peer.communication");
    }
    /// Sorcha's `PeerDiscovery`.
    pub mod discovery {
        tonic::include_proto!("sorcha.peer.discovery");
    }
}
