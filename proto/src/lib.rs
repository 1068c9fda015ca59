//! The `.proto` files of the Sorcha Peer Network and the types generated from them.
//!
//! The REST API and the command-line programs write the messages of the local API as JSON. The OpenAPI
//! document takes its schemas and descriptions from them. Unlike in protobuf's own JSON mapping, ids are
//! hexadecimal, 64-bit counters are numbers, and enum values such as a peer's state are words.
//!
//! The gRPC clients and servers need the feature `grpc`. Without it, the simulator can measure real message
//! sizes and has no asynchronous runtime among its dependencies.

#[cfg(feature = "grpc")]
pub mod codec;
pub mod declaration;
pub mod erasure;
mod json;
mod problem;

/// `sorcha.peer.v1`: envelopes, frames between peers, the local `Node` service, the operator's `Operate`,
/// `Enrolment`.
#[allow(unreachable_pub, unused_qualifications, clippy::all, clippy::pedantic, reason = "generated code")]
pub mod v1 {
    include!(concat!(env!("OUT_DIR"), "/sorcha.peer.v1.rs"));
}

/// Bytes of a message of the service `Backup`: a full batch, and then the largest body.
pub const BACKUP_MESSAGE_BYTES_MAX: usize = 272 * 1024 * 1024;

/// The encoded `FileDescriptorSet` of all files, for gRPC server reflection.
pub const DESCRIPTORS: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/descriptors.bin"));

/// The HTTP header or gRPC metadata in which a caller may state its user, for the log of administrative
/// actions.
pub const USER_HEADER: &str = "sorcha-user";

/// How long before its time of publication a transaction may arrive, with a margin: a peer accepts those that
/// are dated up to 5 minutes ahead of its clock. A search and an export start reading this much earlier.
pub const EARLY_ARRIVAL_MS: u64 = 10 * 60 * 1000;
