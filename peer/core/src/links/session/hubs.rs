//! Per-link state about hubs. A *hub* is a peer with a configured address, which spreads the transactions of
//! its *clients*, the peers on thin lines. `links/hubs.rs` keeps this state up to date.

use crate::message::Hubs;

/// What the two peers of a link have told each other about their hubs.
#[derive(Debug, Default)]
pub(crate) struct LinkHubs {
    /// The hubs that the remote peer is linked to.
    pub(crate) remote: Hubs,
    /// The list that this peer has last sent.
    pub(in crate::links) sent: Hubs,
    /// One of the two peers has sent a list on this link.
    pub(in crate::links) is_exchanged: bool,
    /// The remote peer has listed this peer as its hub. The flag is never cleared, because a new list can
    /// overtake the transactions that this peer is still to spread.
    pub(crate) is_client: bool,
    /// This peer is or was a client of the remote peer.
    pub(crate) is_own_hub: bool,
    /// One of the two peers is a client of the other now. In a large network, that is so only while the first
    /// links open.
    pub(crate) joins_client_and_hub: bool,
}
