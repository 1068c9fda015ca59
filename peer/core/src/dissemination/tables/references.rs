//! Saves bandwidth on pushes: replaces the origin's certificate in an outgoing envelope by a reference (see
//! `Referring`), and resolves incoming references (docs/internals/encoding.md).
//!
//! A reference is resolved from the origin's record. The receiver fetches again what it cannot resolve.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;

use crate::context::Context;
use crate::data::envelope::{Carried, Envelope, Referring, certificate_digest};
use crate::links::Links;
use crate::membership::{Directory, Network};
use crate::message::Push;
use crate::types::{Hash, LinkId, PeerId};

/// Most origins in the cache. A full cache is cleared; hashing a certificate again takes a few microseconds.
/// A cached certificate may keep the frame that it arrived in alive: at most 4 MiB in total. Guess.
const ORIGINS_MAX: usize = 64;

/// Cache of the certificates and digests of recent origins: the same few are used repeatedly.
#[derive(Debug, Default)]
pub(crate) struct CertificateDigests {
    /// Each origin's certificate, and the digest of that certificate.
    known: BTreeMap<PeerId, (Bytes, Hash)>,
}

impl CertificateDigests {
    /// Returns the digest of a certificate that belongs to `peer`.
    fn digest_of(&mut self, peer: &PeerId, certificate: &Bytes) -> Hash {
        if let Some((known, digest)) = self.known.get(peer)
            && known == certificate
        {
            return *digest;
        }
        if self.known.len() >= ORIGINS_MAX {
            self.known.clear();
        }
        let digest = certificate_digest(certificate);
        self.known.insert(*peer, (certificate.clone(), digest));
        digest
    }

    /// Returns the envelope with its certificate by reference, if the origin's record has the same
    /// certificate and other peers have had time to learn that record.
    pub(crate) fn reference_to(&mut self, envelope: &Envelope, net: &Network<'_>) -> Option<Referring> {
        let after = net.ctx.config.references_after?;
        let now = net.ctx.now.time;
        let origin = envelope.header().origin;
        let (certificate, since) = net.directory.certificate_of(&origin)?;
        if certificate.is_empty() || certificate != envelope.certificate() || now < since + after {
            return None;
        }
        Some(envelope.referring(self.digest_of(&origin, &certificate)))
    }

    /// Resolves the certificate of a push, sharing the bytes with the origin's record. Returns the push as
    /// the error if the certificate is unknown.
    #[expect(clippy::result_large_err, reason = "both variants are a push")]
    pub(crate) fn resolve(
        &mut self,
        push: Push<Carried>,
        directory: &Directory,
    ) -> Result<Push, Push<Referring>> {
        let origin = push.envelope.header().origin;
        let referring = match push.envelope.clone() {
            Carried::Whole(envelope) => {
                // The signature check needs the digest.
                envelope.cache_certificate_digest(|certificate| self.digest_of(&origin, certificate));
                return Ok(push.with(envelope));
            }
            Carried::Referring(referring) => referring,
        };
        match directory.certificate_of(&origin) {
            Some((certificate, _)) if self.digest_of(&origin, &certificate) == *referring.digest() => {
                let envelope = Arc::new(referring.with(certificate));
                Ok(push.with(envelope))
            }
            _ => Err(push.with(referring)),
        }
    }
}

/// Returns the envelope as it is sent on this link: with the reference if there is one and the remote peer
/// currently accepts references, and otherwise with the full certificate. `reference` comes from
/// [`CertificateDigests::reference_to`].
pub(crate) fn carried_on(
    link: LinkId,
    envelope: &Arc<Envelope>,
    reference: Option<&Referring>,
    links: &Links,
    ctx: &Context,
) -> Carried {
    let reads_references =
        links.get(link).is_some_and(|session| session.transactions.reads_references(ctx.now.time));
    match reference {
        Some(reference) if reads_references => Carried::Referring(reference.clone()),
        _ => Carried::Whole(envelope.clone()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_renewed_certificate_has_another_digest_and_few_are_kept() {
        let mut digests = CertificateDigests::default();
        let peer = PeerId::of_uri("a");
        let old = Bytes::from_static(b"old");
        let new = Bytes::from_static(b"new");
        for certificate in [&old, &old, &new, &old] {
            assert_eq!(digests.digest_of(&peer, certificate), certificate_digest(certificate));
        }
        for number in 0..1000 {
            digests.digest_of(&PeerId::of_uri(&number.to_string()), &old);
            assert!(digests.known.len() <= ORIGINS_MAX);
        }
    }
}
