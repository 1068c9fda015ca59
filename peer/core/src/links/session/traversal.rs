//! Per-link state for NAT traversal (see `network/path.rs`): what the two peers have asked and told each
//! other about their addresses.

use core::net::SocketAddr;
use std::time::Duration;

use crate::types::Time;

/// Maximum number of requests that this peer serves on one link in `REQUEST_WINDOW`; it drops further ones. A
/// request asks for the sender's public address, or to forward a message to another peer. Guess: a peer has
/// up to two messages forwarded for each link that it opens through NATs, so this is enough for 32 links at
/// once.
const REQUESTS_MAX: u8 = 64;
const REQUEST_WINDOW: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub(crate) struct LinkTraversal {
    /// When this peer last asked the remote peer for the address from which it sees this peer.
    pub(crate) asked_at: Option<Time>,
    /// The address that the remote peer has answered.
    pub(crate) observed: Option<SocketAddr>,
    /// The remote peer wants to know the other peers at its public address.
    pub(crate) finds_neighbours: bool,
    /// This peer has sent its present local addresses.
    pub(crate) has_sent_addresses: bool,
    /// When the current `REQUEST_WINDOW` began.
    window_start: Time,
    /// The remote peer's requests in the current window.
    requests: u8,
}

impl LinkTraversal {
    /// Counts a request of the remote peer. Returns whether it is within the rate limit.
    pub(crate) fn admit_request(&mut self, now: Time) -> bool {
        if now.since(self.window_start) >= REQUEST_WINDOW {
            self.window_start = now;
            self.requests = 0;
        }
        self.requests = self.requests.saturating_add(1);
        self.requests <= REQUESTS_MAX
    }
}
