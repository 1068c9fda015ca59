//! The inputs and outputs of the core for restoring transactions from a backup, including the reasons for
//! refusing one.

use std::sync::Arc;

use crate::data::envelope::Envelope;
use crate::data::tree::Body;

/// A transaction from a backup, not verified yet.
#[derive(Debug, Clone)]
pub struct RestoredTransaction {
    /// The signed header with its certificate.
    pub envelope: Arc<Envelope>,
    /// `None` if the body was erased.
    pub body: Option<Arc<Body>>,
    /// Whether the administrator vouches that the transaction is older than any revocation of its signer.
    pub is_vouched: bool,
}

/// What became of one restored transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RestoreOutcome {
    /// The transaction is now stored durably.
    Stored,
    /// The store already had the transaction.
    Present,
    /// The transaction is not stored. Retries are refused too, until the cause is removed.
    Refused(RestoreRefusal),
    /// The store could not write it, for this reason.
    Failed(String),
}

/// Why a restored transaction is refused.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub enum RestoreRefusal {
    /// The transaction was published before the floor of this register.
    #[error(
        "older than the retention of register '{register}': increase the retention, then restore with --include-expired"
    )]
    Expired {
        register: String,
        /// Whether the present retention setting would delete the transaction. Otherwise only an earlier
        /// setting excludes it.
        by_present_retention: bool,
    },
    /// Its signer is unknown or revoked.
    #[error("{0}")]
    Untrusted(String),
    /// This peer is not a member of the named private register.
    #[error("this peer is not a member of the private register {0}: restore it at a member")]
    NoMember(String),
    /// The peer that published the transaction may not write to the named private register.
    #[error("published by a peer after its removal as a writer of register {0}")]
    RemovedWriter(String),
    /// This peer published the transaction, and its removal as a writer of the named private register is
    /// pending. A peer has no say in its own removal.
    #[error(
        "this peer's own removal as a writer of register {0} is pending: restore the register at another member"
    )]
    OwnRemovalPending(String),
    /// The transaction belongs to another network, which is named.
    #[error("published in the network '{0}': restore into a network with that id")]
    OtherNetwork(String),
    /// This peer holds only some of the open registers, and not the named one.
    #[error("this peer does not hold register '{0}': restore at another peer, or add it to registers.hold")]
    NotHeld(String),
    /// The transaction has no body, and this peer knows no erasure that explains this.
    #[error("erased in register {0} by an erasure that this peer has not accepted")]
    UnknownErasure(String),
    /// Its signature or its body is wrong.
    #[error("{0}")]
    Invalid(String),
}

impl RestoreRefusal {
    /// The word that identifies this cause in reports.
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
