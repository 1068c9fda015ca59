//! What the remote peer of a link holds, and the optional parts of the protocol that the link can use. Each
//! peer announces both in its hello.

use crate::data::payload::Codings;
use crate::data::register::OpenRegisters;
use crate::message::Hello;

/// The outcome of a link's two hellos. Until the remote peer's hello arrives, a link has no optional feature.
#[derive(Debug)]
pub(crate) struct Capabilities {
    /// The remote peer stores transactions durably, so its copies count when this peer counts the holders of
    /// a transaction. This is true by default, because a hello announces only the exception.
    pub(crate) keeps: bool,
    /// Both peers read `Message::ChunkOffer`.
    pub(crate) reads_offers: bool,
    /// Both peers read `Message::Traversal`.
    pub(crate) traverses: bool,
    /// The remote peer offers to be a hub.
    pub(crate) is_hub: bool,
    /// The open registers that the remote peer holds.
    pub(crate) holds: OpenRegisters,
    /// Compressions that both peers support.
    pub(crate) codings: Codings,
}

impl Default for Capabilities {
    fn default() -> Self {
        Self {
            keeps: true,
            reads_offers: false,
            traverses: false,
            is_hub: false,
            holds: OpenRegisters::default(),
            codings: Codings::default(),
        }
    }
}

impl Capabilities {
    pub(crate) fn negotiate(ours: &Hello, theirs: &Hello) -> Self {
        Self {
            keeps: !theirs.keeps_nothing,
            reads_offers: theirs.offers && ours.offers,
            traverses: theirs.traversal && ours.traversal,
            is_hub: theirs.is_hub,
            holds: theirs.holds.clone(),
            codings: theirs.codings.and(ours.codings),
        }
    }
}
