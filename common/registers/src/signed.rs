//! A declaration with its signature, and the basis on which a peer keeps it.

use std::sync::Arc;

use bytes::Bytes;

use crate::declaration::Declaration;

/// Domain separation of the signatures of declarations.
pub const DECLARATION_DOMAIN: &[u8] = b"sorcha-declaration-v1";

/// A declaration with the bytes that were signed and their proof.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SignedDeclaration {
    /// The decoded declaration.
    pub declaration: Arc<Declaration>,
    /// The encoded declaration, as sent on the wire.
    pub signed: Bytes,
    /// ECDSA P-256 over [`DECLARATION_DOMAIN`] and the signed bytes, ASN.1 DER.
    pub signature: Bytes,
    /// The signer's certificate, DER.
    pub certificate: Bytes,
}

/// Why a peer keeps a declaration. It decides what is left of the declaration once its signer is removed. The
/// numbers are stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Basis {
    /// Its signer had been removed when it arrived. It only proves whom the signer made an owner.
    Link = 0,
    /// This peer signed it. It applies while this peer is an owner.
    Own = 1,
    /// A member other than its signer stored it before that member learnt of the signer's removal. Its
    /// removals apply for good.
    Witnessed = 2,
}

impl Basis {
    /// All, by their numbers.
    pub const ALL: [Self; 3] = [Self::Link, Self::Own, Self::Witnessed];
}

/// A verified declaration that a peer keeps.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeptDeclaration {
    pub signed: Arc<SignedDeclaration>,
    /// Why it is kept.
    pub basis: Basis,
}

impl KeptDeclaration {
    /// The decoded declaration.
    pub fn declaration(&self) -> &Declaration {
        &self.signed.declaration
    }
}
