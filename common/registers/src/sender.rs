//! Decides how far a peer relies on the remote peer that sends a declaration. Only a member's word counts.

use crate::declaration::{Declaration, Role};
use crate::declarations::Provenance;

/// Which certificates of its signer make a declaration valid. Each must have been valid when it was signed,
/// under a root that the peer has.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum SignerCheck {
    /// Only one whose key and root are still in use.
    Current,
    /// Also one whose machine was installed again, or whose root is retired. So a register outlives the disk
    /// and the CA of its owner.
    Superseded,
    /// Also a revoked one.
    Revoked,
}

impl SignerCheck {
    /// For a declaration that a member has stored. `known`: what this peer knows of the register.
    pub fn of_stored(offered: &Declaration, known: Option<&Declaration>) -> Self {
        let would_change =
            |known: &Declaration| known.is_of_owner(offered) || offered.recoveries > known.recoveries;
        // A member that has the stolen key of an owner must not change the register with it.
        if offered.is_of_operator() || known.is_some_and(would_change) {
            Self::Superseded
        } else {
            Self::Revoked
        }
    }
}

/// The remote peer that has sent a declaration.
#[derive(Debug, Clone, Copy)]
pub struct Sender<'a> {
    /// Its SPIFFE URI, from its certificate.
    pub uri: &'a str,
    /// It says that it has witnessed the declaration.
    pub is_witness: bool,
}

impl Sender<'_> {
    /// What the certificate of the declaration must satisfy. `known`: what this peer knows of the register.
    pub fn signer_check(self, offered: &Declaration, known: Option<&Declaration>) -> SignerCheck {
        // The id of an operator's register is no secret, and the operator signs again by itself.
        if offered.is_of_operator() || !known.unwrap_or(offered).has(self.uri, Role::Member) {
            SignerCheck::Current
        } else {
            SignerCheck::of_stored(offered, known)
        }
    }

    /// How the declaration is admitted at the peer `me`.
    pub fn provenance(self, offered: &Declaration, known: Option<&Declaration>, me: &str) -> Provenance {
        // A signer that is an owner again could repeat its earlier removals anyway.
        let is_credible = if self.uri == &*offered.signer {
            known.is_some_and(|known| known.has(self.uri, Role::Owner))
        } else {
            known.unwrap_or(offered).has(self.uri, Role::Member)
        };
        if self.is_witness && is_credible {
            Provenance::Witness
        } else if &*offered.signer == me {
            Provenance::Own
        } else {
            Provenance::Peer
        }
    }
}
