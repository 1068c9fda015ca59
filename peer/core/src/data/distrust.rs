//! Why a peer does not trust a signature, and what would change that.

/// Why a signature is not trusted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Distrust {
    /// What would cure it.
    pub cause: DistrustCause,
    /// The same for a person, with names and dates.
    pub reason: String,
}

/// The kinds of distrust, which differ in their cure.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum DistrustCause {
    /// This peer does not trust the signer now. A new root or a lifted revocation makes the signature valid.
    #[default]
    Signer,
    /// The certificate had expired, or was not valid yet, at the date of the signature. The signer must sign
    /// again.
    CertificateDates,
}

/// Why the remote peer refuses links with this peer, for the causes that an administrator must cure.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RemoteRefusal {
    /// It does not trust this peer's certificate.
    Certificate,
    /// It has banned this peer.
    Ban,
}
