//! The frame types that a peer lists in `Hello.extensions`, by their protobuf field numbers in `Frame`. A
//! peer sends an [`Extension`] only to a peer that has listed it.

/// A peer whose Hello lacks one of these gets no link.
pub(crate) const REQUIRED_FRAMES: [u32; 13] = [33, 34, 35, 36, 37, 40, 41, 42, 43, 44, 46, 47, 48];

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
