//! Checks certificates: each root is trusted for one trust domain, and a leaf is checked by the roots of its
//! own domain.
//!
//! A small, strict subset of path validation (RFC 5280 § 6): ECDSA P-256 with SHA-256 only, at most three
//! intermediates, name constraints of the usual kinds, no policies (certificates with policies are refused),
//! no revocation lists of CAs: the operator or a file tells peers which certificates are revoked
//! ([`crate::denied`], docs/internals/identity.md).

use jiff::Timestamp;
use sha2::{Digest, Sha256};
use sorcha_text::RESTRICTED_ROOT_LABEL;
use x509_parser::certificate::X509Certificate;

pub use crate::certificate::{CheckError, is_outside_validity, leaf_identity_of};
use crate::certificate::{
    Validity, check_extensions, check_form, check_leaf_form, check_may_sign, check_path_length, check_time,
    leaf_identity, parse, public_key, signs, uris,
};
use crate::denied::Revoked;
use crate::pem::{encode_section, restricted_roots_from_pem};
use crate::sign::PublicKey;
use crate::spiffe::{SpiffeId, trust_domain_of_root};
use crate::{PemError, certificates_from_pem};
use crate::{certificate, constraints};

/// Maximum number of certificates between leaf and root.
const INTERMEDIATES_MAX: usize = 3;
/// Maximum number of roots in a bundle.
const ROOTS_MAX: usize = 64;

/// The roots that a peer trusts, each for one trust domain.
#[derive(Debug, Clone, Default)]
pub struct TrustBundle {
    roots: Vec<Root>,
    revoked: Revoked,
}

/// One trusted root.
#[derive(Debug, Clone)]
pub struct Root {
    trust_domain: String,
    subject: String,
    der: Vec<u8>,
    sha256: [u8; 32],
    is_restricted: bool,
}

impl Root {
    /// Whether its peers share only private registers, because it has the [`RESTRICTED_ROOT_LABEL`].
    pub fn is_restricted(&self) -> bool {
        self.is_restricted
    }

    /// As a section of `ca.crt`, with its restriction.
    pub fn to_pem(&self) -> String {
        encode_section(if self.is_restricted { RESTRICTED_ROOT_LABEL } else { "CERTIFICATE" }, &self.der)
    }

    /// The trust domain that it is trusted for.
    pub fn trust_domain(&self) -> &str {
        &self.trust_domain
    }

    /// DER.
    pub fn der(&self) -> &[u8] {
        &self.der
    }

    /// SHA-256 of the DER.
    pub fn sha256(&self) -> &[u8; 32] {
        &self.sha256
    }
}

/// A valid chain.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VerifiedChain {
    /// The identity in the leaf.
    pub uri: SpiffeId,
    pub key: PublicKey,
    /// Start of the period in which all certificates of the chain are valid.
    pub not_before: Timestamp,
    /// End of that period.
    pub not_after: Timestamp,
    /// SHA-256 of the root (DER) that it ends at.
    pub root_sha256: [u8; 32],
}

/// Why a bundle is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TrustError {
    /// The PEM text cannot be parsed.
    #[error("the trust bundle is not readable: {0}")]
    Unreadable(#[from] PemError),
    /// One of its certificates is not a root, or it has too many. Holds the complete message.
    #[error("{0}")]
    Invalid(String),
}

impl TrustBundle {
    /// From a PEM text with one or more roots. A root that is listed with and without the restriction is
    /// restricted.
    pub fn from_pem(pem: &[u8]) -> Result<Self, TrustError> {
        let restricted = restricted_roots_from_pem(pem)?;
        let plain = match certificates_from_pem(pem) {
            Err(PemError::None) => Vec::new(),
            plain => plain?,
        };
        let mut bundle = Self::from_der(&[plain.as_slice(), &restricted].concat())?;
        for root in &mut bundle.roots {
            root.is_restricted = restricted.contains(&root.der);
        }
        Ok(bundle)
    }

    /// From roots in DER.
    pub fn from_der(certificates: &[Vec<u8>]) -> Result<Self, TrustError> {
        if certificates.len() > ROOTS_MAX {
            let count = certificates.len();
            return Err(TrustError::Invalid(format!(
                "the trust bundle holds {count} roots; at most {ROOTS_MAX} are accepted"
            )));
        }
        let mut roots: Vec<Root> = Vec::with_capacity(certificates.len());
        for (index, der) in certificates.iter().enumerate() {
            let root = root_from(der).map_err(|why| {
                let number = index + 1;
                TrustError::Invalid(format!("certificate {number} of the trust bundle is not a root: {why}"))
            })?;
            if roots.iter().all(|known| known.der != root.der) {
                roots.push(root);
            }
        }
        Ok(Self { roots, revoked: Revoked::default() })
    }

    /// Makes the bundle refuse these certificates, regardless of their issuer.
    #[must_use]
    pub fn with_revocations(self, revoked: Revoked) -> Self {
        Self { revoked, ..self }
    }

    /// Whether the certificate that was issued to a peer at this time is revoked.
    pub fn is_revoked(&self, uri: &SpiffeId, issued: Timestamp) -> bool {
        self.revoked.get(uri).is_some_and(|before| before.is_none_or(|before| issued < before))
    }

    /// All roots, in the order given, without duplicates.
    pub fn roots(&self) -> impl Iterator<Item = &Root> {
        self.roots.iter()
    }

    /// The trust domains of the roots, sorted, each once.
    pub fn trust_domains(&self) -> impl Iterator<Item = &str> {
        self.roots.iter().map(Root::trust_domain).collect::<std::collections::BTreeSet<_>>().into_iter()
    }

    /// Checks a leaf (DER) for a point in time: its form, its validity, and its chain to a root of its own
    /// trust domain by way of the given intermediates. Returns its identity.
    pub fn check_leaf(
        &self,
        leaf: &[u8],
        intermediates: &[impl AsRef<[u8]>],
        at: Timestamp,
    ) -> Result<SpiffeId, CheckError> {
        Ok(self.check_chain(leaf, intermediates, at)?.uri)
    }

    /// Like [`TrustBundle::check_leaf`], but also returns the period in which the whole chain is valid.
    pub fn check_chain(
        &self,
        leaf: &[u8],
        intermediates: &[impl AsRef<[u8]>],
        at: Timestamp,
    ) -> Result<VerifiedChain, CheckError> {
        if intermediates.len() > INTERMEDIATES_MAX {
            let count = intermediates.len();
            return Err(CheckError::Invalid(format!(
                "the certificate comes with {count} intermediates; at most {INTERMEDIATES_MAX} are accepted: shorten the chain"
            )));
        }
        let leaf = parse(leaf)?;
        let uri = leaf_identity(&leaf)?;
        let domain = uri.trust_domain();
        let known: Vec<&Root> = self.roots.iter().filter(|root| root.trust_domain == domain).collect();
        if known.is_empty() {
            return Err(CheckError::UnknownCa(format!(
                "{uri} is of a trust domain without a root here: add the root of '{domain}' to ca.crt to trust it, unless that \
                 organisation has left"
            )));
        }
        check_leaf_form(&leaf, &uri)?;
        let mut candidates =
            intermediates.iter().map(|der| parse(der.as_ref())).collect::<Result<Vec<_>, _>>()?;
        if self.is_revoked(&uri, certificate::validity(&leaf)?.0) {
            return Err(CheckError::Revoked(format!(
                "the certificate of {uri} was revoked: the peer needs a new one"
            )));
        }
        let mut validity = check_time(&leaf, &uri, at)?;

        // Walk up from the leaf: each step adds the intermediate that issued the previous certificate.
        let key = PublicKey::of(&leaf)?;
        let mut path = vec![leaf];
        loop {
            let current = path.last().expect("it begins with the leaf");
            // A root may be present twice if it was renewed with the same key; one valid copy is enough.
            let mut unfit = None;
            for trusted in &known {
                let root = parse(&trusted.der)?;
                if signs(&root, current) {
                    match check_authority(&root, &path, validity, at) {
                        Ok((not_before, not_after)) => {
                            let root_sha256 = trusted.sha256;
                            return Ok(VerifiedChain { uri, key, not_before, not_after, root_sha256 });
                        }
                        Err(error) => unfit = Some(error),
                    }
                }
            }
            if let Some(error) = unfit {
                return Err(error);
            }
            let Some(next) = candidates.iter().position(|candidate| signs(candidate, current)) else {
                let known: Vec<String> = known.iter().map(|root| format!("'{}'", root.subject)).collect();
                return Err(CheckError::UnknownCa(format!(
                    "the certificate of {uri} is signed by an unknown CA: '{}' is not among the roots of '{domain}' ({})",
                    current.issuer(),
                    known.join(", ")
                )));
            };
            let next = candidates.remove(next);
            check_form(&next, next.subject())?;
            check_may_sign(&next)?;
            validity = check_authority(&next, &path, validity, at)?;
            path.push(next);
        }
    }
}

/// Checks an authority against the certificates below it (leaf first), and returns the period in which all of
/// them are valid.
fn check_authority(
    authority: &X509Certificate<'_>,
    below: &[X509Certificate<'_>],
    valid_below: Validity,
    at: Timestamp,
) -> Result<Validity, CheckError> {
    let (not_before, not_after) = check_time(authority, authority.subject(), at)?;
    check_path_length(authority, below.len() - 1)?;
    // Its name constraints apply to every certificate below it.
    below.iter().try_for_each(|certificate| constraints::check(authority, certificate))?;
    Ok((not_before.max(valid_below.0), not_after.min(valid_below.1)))
}

/// A root is trusted by its name and key (RFC 5280 § 6.1.1 d), not by its signer: it may be self-signed, or
/// signed by an authority that peers do not know.
fn root_from(der: &[u8]) -> Result<Root, CheckError> {
    let root = parse(der)?;
    public_key(&root)?;
    check_extensions(&root, root.subject())?;
    check_may_sign(&root)?;
    let subject = root.subject().to_string();
    let uris = uris(&root)?;
    let bound = match uris.as_slice() {
        [uri] => trust_domain_of_root(uri),
        _ => None,
    };
    let Some(trust_domain) = bound else {
        return Err(CheckError::Invalid(format!(
            "the root {subject} is bound to no trust domain: its URI must be spiffe://<trust domain>, and is '{}'",
            uris.join(", ")
        )));
    };
    if root.subject().as_raw() == root.issuer().as_raw() && !signs(&root, &root) {
        let fault = "names itself as its issuer, and is not signed by its own key";
        return Err(CheckError::invalid(subject, fault));
    }
    let trust_domain = trust_domain.to_owned();
    Ok(Root {
        trust_domain,
        subject,
        der: der.to_vec(),
        sha256: Sha256::digest(der).into(),
        is_restricted: false,
    })
}
