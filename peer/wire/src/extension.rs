//! The frame types that a peer lists in `Hello.extensions`, by their protobuf field numbers in `Frame`. A
//! peer sends an [`Extension`] only to a peer that has listed it.

/// The core reads these frames. A peer whose Hello lacks one gets no link.
pub(crate) const REQUIRED_FRAMES: [u32; 7] = [35, 36, 37, 40, 43, 44, 48];
/// These are required too. The transport reads them, so it adds them to a Hello and checks them.
pub const TRANSPORT_FRAMES: [u32; 6] = [33, 34, 41, 42, 46, 47];

/// A frame that not every peer reads.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Extension {
    /// Connections through this peer; only on a direct link.
    Relay = 38,
    /// Offers of the chunks of a large body.
    ChunkOffer = 39,
    /// Steps towards a link between two peers that cannot be dialled.
    Traversal = 45,
}

impl Extension {
    /// Whether a peer that has sent this `Hello.extensions` reads the frame.
    pub fn is_in(self, listed: &[u32]) -> bool {
        listed.contains(&(self as u32))
    }
}
