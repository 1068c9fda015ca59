//! The fixed HTTP/2 and gRPC settings of connections between peers, for the dialling and the listening side.

use std::time::Duration;

/// One encoded frame; gRPC refuses longer ones before it reads them.
pub(super) use sorcha_peer_core::types::bounds::FRAME_BYTES_MAX;

/// Largest HTTP/2 frame that this peer reads. Each takes its sender a system call. Guess: a usual batch of
/// pushed transactions fits.
pub(super) const HTTP2_FRAME_BYTES_MAX: u32 = 64 * 1024;
/// HTTP/2 flow-control window of a stream and of a connection: allows 100 Mbit/s at a round trip of 160 ms.
/// The core bounds the bulk data in front of urgent frames (docs/internals/flow-control.md).
pub(super) const WINDOW_BYTES: u32 = 2 * 1024 * 1024;
/// HTTP/2 pings on a silent connection. The protocol's own pings are more frequent on every link, so these
/// find connections without a link.
pub(super) const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(60);
/// Until an unanswered HTTP/2 ping closes the connection.
pub(super) const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(20);
/// Headers of one request; those of a peer have about 300 bytes.
pub(super) const HEADER_BYTES_MAX: u32 = 16 * 1024;
/// Requests at a time on one connection: one link or the pipelined calls of a tunnel, and a few REST calls.
pub(super) const STREAMS_MAX: u32 = 32;
/// Header with the address that was dialled, in the request that opens a link.
pub(super) const DIALLED_ADDRESS_HEADER: &str = "sorcha-dialled";
/// The server name (SNI) in a dial of a local address, at which any machine may answer. `.invalid` names no
/// host (RFC 6761 § 6.4).
pub(super) const LOCAL_SERVER_NAME: &str = "lan.invalid";
