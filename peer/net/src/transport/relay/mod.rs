//! Carries a byte stream between two peers over their links to a third one, the relay (`Relay` in
//! link.proto).
//!
//! Inside runs what runs on a TCP connection: TLS between the two ends, HTTP/2 and the stream of frames. So
//! the relay cannot read the content, and the core takes no part in forwarding. [`connections`] holds what
//! each link has to send, [`forwarder`] handles what it receives, and [`endpoint`] makes a connection that
//! ends at this peer usable as a socket.

mod connections;
mod endpoint;
mod forwarder;

pub(super) use connections::LinkRelay;
pub(super) use endpoint::connect_through;
pub(super) use forwarder::Forwarder;
pub use forwarder::RelayStats;
