//! The errors with which the cursor service refuses a request or ends a subscription.

use std::sync::Arc;

use sorcha_peer_core::event::StoreFault;
use sorcha_peer_core::types::PeerId;

use crate::delivery::TooManyUnacknowledged;

/// A refusal. Variants with a text carry the name of the cursor.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CursorError {
    #[error("peer {keeper} serves this cursor")]
    ServedElsewhere {
        keeper: PeerId,
        /// The cursor has consumers there, so a client that cannot reach that keeper should wait instead of
        /// taking the cursor over.
        is_in_use: bool,
    },
    #[error(
        "this peer is starting or stopping, and no other serves the cursor yet: try again, at any serving peer"
    )]
    NotServed,
    #[error("cursor '{0}' was deleted or claimed again: subscribe again")]
    ClaimEnded(Arc<str>),
    #[error("cursor '{0}' was moved: subscribe again")]
    Moved(Arc<str>),
    #[error("cursor '{0}' was deleted meanwhile: subscribe again")]
    Deleted(Arc<str>),
    #[error("there is no cursor '{0}' here")]
    NotFound(Arc<str>),
    #[error("another client took over cursor '{0}', or it was deleted: give each client its own cursor")]
    TakenOver(Arc<str>),
    #[error(
        "generation {ended} of cursor '{cursor}' has ended, and generation {current} has taken over: stop reading, or subscribe again"
    )]
    GenerationEnded { cursor: Arc<str>, ended: u64, current: u64 },
    #[error(
        "generation {generation} of cursor '{cursor}' is not known in this run of the peer: subscribe again and acknowledge with the new one"
    )]
    GenerationUnknown { cursor: Arc<str>, generation: u64 },
    #[error("position {position} is not delivered yet: the last one delivered is {last}")]
    NotDelivered { position: u64, last: u64 },
    #[error(
        "too many deliveries out of arrival order are not acknowledged: acknowledge them and subscribe again"
    )]
    TooManyUnacknowledged,
    #[error(
        "the other consumers of cursor '{0}' ask for other registers, origins or bodies: ask for the same, or use another cursor"
    )]
    OtherFilter(Arc<str>),
    #[error(
        "a program reads cursor '{0}', and the browser does not say which site this page is from: use another cursor, or serve the page by HTTPS"
    )]
    ReadByProgram(Arc<str>),
    #[error(
        "positions differ between peers, and this cursor can fail over to another peer: start at earliest, latest or a time"
    )]
    PositionAsStart,
    #[error(
        "cursor '{cursor}' would exceed the limit of {limit} cursors per application: delete one that is not needed"
    )]
    TooManyApplicationCursors { cursor: Arc<str>, limit: usize },
    #[error(
        "cursor '{cursor}' would exceed the limit of {limit} cursors for this caller: delete one that is not needed (sorcha-peer \
         cursors delete NAME, or DELETE /v1/cursors/NAME), or subscribe with one that exists"
    )]
    TooManyCursors { cursor: Arc<str>, limit: usize },
    #[error(
        "consumers are using {0} cursors, which is their limit on this peer: try again, or share a cursor"
    )]
    TooManyInUse(usize),
    #[error(transparent)]
    Store(#[from] StoreFault),
    /// The store is full or has failed, but another keeper can serve the cursor.
    #[error(transparent)]
    KeeperStore(StoreFault),
}

impl From<TooManyUnacknowledged> for CursorError {
    fn from(_: TooManyUnacknowledged) -> Self {
        Self::TooManyUnacknowledged
    }
}
