//! One TLS connection between two peers, below HTTP/2: the identity of the remote side, and the limits on its
//! bytes.
//!
//! A [`PeerStream`] is TLS on a [`socket`], which is a TCP connection or a tunnel. Dialled and accepted
//! connections both use it.

mod bandwidth;
mod error;
#[cfg(feature = "fuzzing")]
pub(super) mod fuzzing;
mod http2_frames;
mod peer_stream;
pub(super) mod socket;

pub(super) use bandwidth::BandwidthLimits;
pub use error::ConnectionError;
pub use peer_stream::PeerInfo;
pub(super) use peer_stream::{ConnectionInfo, ConnectionPermits, PeerStream, RemoteSide};
