//! What the two peers of a link have told each other about their hubs. A client uses this to skip the peers
//! that get its transactions from a hub anyway. `links/hubs.rs` keeps it up to date.

use crate::message::Hubs;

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
    /// The remote peer is or was a hub of this peer.
    pub(crate) is_own_hub: bool,
    /// One of the two peers is a client of the other now. No other peer makes up for a transaction that is
    /// lost on such a link, so the sender tracks each push until it is acknowledged.
    pub(crate) joins_client_and_hub: bool,
}
