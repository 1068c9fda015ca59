//! Optional frame types, which older peers may not understand. During the handshake, a peer lists the types
//! that it supports in `Hello.extensions`. Each type is identified by its protobuf field number in `Frame`.

/// Frames that a peer reads all or none of.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Extension {
    /// `report_request` and `reports`.
    Reports,
    /// `register_digest`, `register_list` and `register_declarations`.
    Registers,
    /// Connections through this peer; only on a direct link.
    Relay,
    /// Offers of the chunks of a large body.
    ChunkOffer,
    /// Declarations that the sender had stored before it learnt of the removal of their signer.
    WitnessedDeclarations,
    /// Several pushes in one frame.
    PushGroup,
    /// The progress of cursors, for failover.
    CursorExchange,
    /// The download of a backlog by pages.
    Backlog,
    /// Erasures and their confirmations.
    ErasureExchange,
    /// What a member holds of a removed writer.
    RemovalReports,
    /// Steps towards a link between two peers that cannot be dialled.
    Traversal,
    /// The sequence numbers that retention has removed.
    ExpiredNumbers,
    /// Pushes in as few bytes as possible, and deflated chunks.
    PackedPushes,
}

impl Extension {
    /// A peer that lacks one of these gets no link. Release 0.4.0 is the first to have them all.
    pub const REQUIRED: [Self; 5] = [
        Self::Registers,
        Self::WitnessedDeclarations,
        Self::ErasureExchange,
        Self::RemovalReports,
        Self::Backlog,
    ];

    /// The field numbers of its frames.
    pub const fn fields(self) -> &'static [u32] {
        match self {
            Self::Reports => &[33, 34],
            Self::Registers => &[35, 36, 37],
            Self::Relay => &[38],
            Self::ChunkOffer => &[39],
            Self::WitnessedDeclarations => &[40],
            Self::PushGroup => &[41],
            Self::CursorExchange => &[42],
            Self::Backlog => &[48],
            Self::ErasureExchange => &[43],
            Self::RemovalReports => &[44],
            Self::Traversal => &[45],
            Self::ExpiredNumbers => &[46],
            Self::PackedPushes => &[47],
        }
    }

    /// The field numbers of the extensions that are paired with `true`.
    pub fn list(extensions: &[(Self, bool)]) -> Vec<u32> {
        extensions.iter().filter(|(_, is_read)| *is_read).flat_map(|(it, _)| it.fields()).copied().collect()
    }

    /// Whether a peer that has sent this `Hello.extensions` reads these frames.
    pub fn is_in(self, listed: &[u32]) -> bool {
        self.fields().iter().all(|field| listed.contains(field))
    }
}
