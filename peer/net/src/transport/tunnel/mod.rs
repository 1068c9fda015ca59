//! Tunnels a byte stream through single calls, for paths on which long-lived HTTP/2 streams are blocked or
//! cut.
//!
//! Each segment of a [`stream`] travels in one call of `PeerLink.Exchange` (unary gRPC) or
//! `POST /v1/exchange` (HTTP/1.1): [`client`] makes the [`calls`], [`server`] answers them. Inside the tunnel
//! runs what runs on a TCP connection: TLS between the two peers, HTTP/2 and the stream of frames. So a proxy
//! that ends the outer TLS learns nothing, and the tunnel survives the connections of its calls.

mod calls;
mod client;
#[cfg(feature = "fuzzing")]
pub(super) mod fuzzing;
mod pacing;
mod protocol;
mod server;
mod stream;
#[cfg(test)]
mod tests;
mod throughput;

pub(super) use calls::{Connector, GrpcCalls, HttpCalls};
pub(super) use client::open_tunnel;
pub(super) use protocol::{CALL_BYTES_MAX, EXCHANGE_PATH, POLL_TIME_MAX};
pub(super) use server::{IncomingTunnel, TunnelServer};
pub(super) use stream::{Segment, SegmentBuffer, TunnelStream, WINDOW_BYTES, relayed_end};
