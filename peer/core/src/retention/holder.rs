//! What this peer knows of another peer that may hold copies of its transactions, and how it ranks such
//! holders.
//!
//! This peer lets go of a transaction only after a holder of the best rank has confirmed it. Such a holder is
//! a *destination*, provided that it has durable storage and is not draining. Three things raise a holder's
//! rank. The most important comes first:
//!
//! 1. The holder keeps the register for longer than this peer. A till with a retention of a week waits for
//!    the office, which keeps everything.
//! 2. The holder is outside this peer's LAN. This applies only if this peer *dials out*: it has no configured
//!    address, and has dialled a peer outside its LAN. The till next door then shares its line, and is cut
//!    off together with it.
//! 3. The holder does not run on this peer's *node*: the machine that the setting `node` names.

use crate::data::keeping::Keeping;
use crate::types::NodeId;

/// Where another peer is, judging by its last link to this peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub enum Distance {
    /// On one of this machine's LANs.
    Lan,
    /// The two peers have had no link, or only one through a relay.
    #[default]
    Unknown,
    /// Outside this machine's LANs.
    Outside,
}

/// What this peer remembers of another peer, also while that peer is away and across restarts.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct KnownHolder {
    /// SPIFFE URI.
    pub uri: String,
    /// What the peer has announced about its retention. Old stored records lack this field.
    pub keeping: Option<Keeping>,
    /// The peer's store is lost with its machine.
    pub is_volatile: bool,
    /// The peer holds only some of the open registers.
    pub is_partial: bool,
    pub distance: Distance,
    /// This peer has dialled it at an address outside the LAN, and has not met it on the LAN since.
    pub is_uplink: bool,
    /// Set only for a peer of this peer's organisation and site, because other clusters may use equal names.
    pub node: Option<NodeId>,
}

impl KnownHolder {
    pub(crate) fn is_draining(&self) -> bool {
        self.keeping.is_some_and(|keeping| keeping.is_draining)
    }
}

/// How much a holder's copies are worth to this peer. Ranks are compared field by field.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct HolderRank {
    pub(crate) keeps_longer: bool,
    /// [`Distance::Outside`] for every holder, unless this peer dials out.
    pub(crate) distance: Distance,
    /// Also true if either peer names no node.
    pub(crate) is_off_node: bool,
}

/// The facts about a holder that decide whether its copy of a transaction counts.
#[derive(Debug, Clone, Copy)]
pub(crate) struct CopyHolder {
    /// The holder has not reported that its store is lost with its machine.
    pub(crate) is_durable: bool,
    /// The register is open, or both peers are its members.
    pub(crate) shares_register: bool,
    pub(crate) is_draining: bool,
    /// This peer knows another holder of the register, linked or not, that has a better rank.
    pub(crate) is_outranked: bool,
}
