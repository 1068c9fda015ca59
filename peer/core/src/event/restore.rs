//! The inputs and outputs of the core for restoring transactions from a backup, including the reasons for refusing one.

use std::sync::Arc;

use crate::data::envelope::Envelope;
use crate::data::tree::Body;

/// A transaction from a backup. Nothing of it is verified.
#[derive(Debug, Clone)]
pub struct RestoredTransaction {
    /// Header and proof.
    pub envelope: Arc<Envelope>,
    /// `None`: it was erased.
    pub body: Option<Arc<Body>>,
    /// The administrator vouches that it is older than any revocation of its signer.
    pub is_vouched: bool,
}

/// What became of one restored transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RestoreOutcome {
    /// It is durable now.
    Stored,
    /// The store had it.
    Present,
    /// It is not stored. Another attempt is refused too, until the cause is removed.
    Refused(RestoreRefusal),
    /// The store could not write it, for this reason.
    Failed(String),
}

/// Why a restored transaction is refused.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub enum RestoreRefusal {
    /// It was published before the floor of this register.
    #[error(
        "older than the retention of register '{register}': increase the retention, then restore with --include-expired"
    )]
    Expired {
        register: String,
        /// The present retention would delete it too, and not only an earlier one.
        by_present_retention: bool,
    },
    /// Its signer is unknown or revoked.
    #[error("{0}")]
    Untrusted(String),
    /// This peer is no member of this private register.
    #[error("this peer is not a member of the private register {0}: restore it at a member")]
    NoMember(String),
    /// Its origin may not write to this private register.
    #[error("published by a peer after its removal as a writer of register {0}")]
    RemovedWriter(String),
    /// This peer has published it, and has no say in its own pending removal from this private register.
    #[error(
        "this peer's own removal as a writer of register {0} is pending: restore the register at another member"
    )]
    OwnRemovalPending(String),
    /// It is of this other network.
    #[error("published in the network '{0}': restore into a network with that id")]
    OtherNetwork(String),
    /// This peer is partial, and does not hold this open register.
    #[error("this peer does not hold register '{0}': restore at another peer, or add it to registers.hold")]
    NotHeld(String),
    /// It has no body, and this peer no erasure for it.
    #[error("erased in register {0} by an erasure that this peer has not accepted")]
    UnknownErasure(String),
    /// Its signature or its body is wrong.
    #[error("{0}")]
    Invalid(String),
}

impl RestoreRefusal {
    /// The word for it in reports.
    pub const fn cause(&self) -> &'static str {
        match self {
            Self::Expired { .. } => "retention",
            Self::Untrusted(_) => "untrusted",
            Self::NoMember(_) => "register",
            Self::RemovedWriter(_) | Self::OwnRemovalPending(_) => "writer",
            Self::OtherNetwork(_) => "network",
            Self::NotHeld(_) => "not-held",
            Self::UnknownErasure(_) => "erased",
            Self::Invalid(_) => "invalid",
        }
    }
}
