//! What one peer reports about partners, and about the peers of its own trust domain.

/// The other peers of a peer's own trust domain.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct OwnPeers {
    pub known: u32,
    pub linked: u32,
    /// How many answer, or have no link and no failed dial.
    pub reachable: u32,
    /// Whether it keeps a link to every peer that it can reach.
    pub is_full_mesh: bool,
    /// Transactions of open registers that no other peer is known to hold.
    pub outbox_open: u64,
}

/// One partner, as one peer sees it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ObservedPartner {
    pub trust_domain: String,
    /// One of its peers is linked and answers.
    pub is_linked: bool,
    /// Another partner has passed on a report of one of its peers.
    pub is_linked_indirectly: bool,
    /// One of its peers was asked and did not say which roots it trusts.
    pub has_silent_peers: bool,
    /// SHA-256 of this network's roots (DER, hex) that all its answering peers trust; none if no peer of it
    /// says so.
    pub trusted_roots: Option<Vec<String>>,
    /// Transactions that its best peer lacks; none if unknown.
    pub behind: Option<u64>,
    /// The last sign of life of its peers.
    pub last_seen_unix_ms: Option<i64>,
    /// The first of its addresses whose last dial failed.
    pub failed_dial: Option<FailedDial>,
}

/// An address whose last dial failed.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct FailedDial {
    /// `host:port`.
    pub address: String,
    /// The error of the first transport that was tried.
    pub error: String,
    /// The identity in the certificate at that address, if its certificate authority is unknown.
    pub untrusted_uri: Option<String>,
}
