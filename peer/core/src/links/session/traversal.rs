//! Per-link state for linking peers that cannot be dialled: what the two peers have asked and told each other about their addresses.

use core::net::SocketAddr;
use std::time::Duration;

use crate::types::Time;

/// Requests of one link that an introducer serves in `REQUEST_WINDOW`; it drops further ones. Guess: two steps for each punched link.
const REQUESTS_MAX: u8 = 64;
const REQUEST_WINDOW: Duration = Duration::from_secs(2);

/// The state of traversal on one link.
#[derive(Debug, Default)]
pub(crate) struct LinkTraversal {
    /// When this peer last asked where the remote peer sees it.
    pub(crate) asked_at: Option<Time>,
    /// The response to that.
    pub(crate) observed: Option<SocketAddr>,
    /// The remote peer wants to know the other peers at its public address.
    pub(crate) finds_neighbours: bool,
    /// This peer has sent its present local addresses.
    pub(crate) has_sent_addresses: bool,
    window_start: Time,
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
