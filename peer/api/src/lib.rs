//! The APIs of a peer: the local one for applications beside it, and the admin port.
//!
//! | module | job |
//! |---|---|
//! | `server`, `listen` | accept connections, and check every request before it is routed |
//! | `application_port` | serves the same routes with TLS to applications on other machines |
//! | `rest`, `grpc` | the routes and methods with their permissions; they unpack a request and call the modules below |
//! | `admin`, `dashboard` | the admin port: metrics, probes and pages |
//! | `publish`, `subscribe`, `transactions`, `registers`, `manage` | what a request does, the same for REST and gRPC |
//! | `ingest` | reads what standard senders post: CloudEvents, JSON Lines and gzip |
//! | `problems`, `mutes` | find what needs an administrator, and keep which of it is expected |
//! | `cursor_service` | carries out the effects of `sorcha_peer_cursors`, which makes all decisions about cursors |
//! | `auth` | tokens, and what each caller may do |
//! | `view` | converts the peer's state into the messages of the API |
//!
//! A slow client slows only itself: each stream waits for its reader with a bounded queue.

pub mod admin;
pub mod application_port;
pub mod auth;
mod backup;
mod body_budget;
mod context;
mod cursor_service;
pub mod dashboard;
mod error;
#[cfg(feature = "fuzzing")]
pub mod fuzzing;
pub mod grpc;
mod ingest;
mod ingest_refusals;
pub mod listen;
mod manage;
mod mutes;
mod problems;
mod publish;
mod registers;
mod rest;
mod server;
mod shares;
mod state;
mod store_reads;
mod subscribe;
mod transactions;
mod view;

#[cfg(any(test, feature = "testing"))]
#[cfg_attr(
    not(test),
    allow(dead_code, reason = "other crates need the peer, and few of the functions that ask it")
)]
pub mod testing;
#[cfg(test)]
mod tests;

pub use self::mutes::is_mute_shared;
pub use self::problems::monitor_problems;
pub use self::rest::reference_markdown::routes_markdown;
pub use self::server::{serve_admin, serve_local};
pub use self::state::LocalApi;
