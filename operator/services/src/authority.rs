//! A network's certificate authority (CA) as it is stored, and what each step of a rotation does to it. The
//! controller keeps it in a Secret, and local mode in a folder. [`sorcha_operator_plan::rotation`] decides
//! when a step is due.

use jiff::Timestamp;
use sha2::{Digest as _, Sha256};
use sorcha_operator_plan::observed::{RootChange, SigningRoot};
use sorcha_operator_plan::step::RotationStep;
use sorcha_pki::authority::certificate_to_pem;
use sorcha_pki::{Authority, CheckError, certificates_from_pem, describe};

use crate::Signer;

/// Maximum number of cross-certificates: a chain allows three certificates between leaf and root, and the
/// root itself is sent too.
const CROSS_CERTIFICATES_MAX: usize = 2;
/// Maximum number of retired roots to keep (a guess: 16 years of yearly rotations).
const RETIRED_MAX: usize = 16;

/// A CA with the state of its rotation. Lists of certificates are DER, newest first.
pub struct StoredAuthority {
    pub signing: Authority,
    /// The root that peers learn to trust before it signs.
    pub next: Option<Authority>,
    /// The root that no longer signs, while peers still trust it.
    pub previous: Option<Vec<u8>>,
    pub retired: Vec<Vec<u8>>,
    /// The signing root, signed by earlier roots. With these, a peer that knows only an old root can trust
    /// the operator and fetch the new root.
    pub cross_certificates: Vec<Vec<u8>>,
    /// See [`SigningRoot::answered_request`].
    pub answered_request: String,
    /// See [`SigningRoot::stale_skips`].
    pub stale_skips: String,
    /// `None` for a network's first root.
    pub signs_since: Option<Timestamp>,
}

impl StoredAuthority {
    /// Executes one step. `Announce` needs the `announced` root. The error says what is missing.
    pub fn rotate(
        &mut self,
        step: &RotationStep,
        announced: Option<Authority>,
        now: Timestamp,
    ) -> Result<(), &'static str> {
        match step {
            RotationStep::Announce { request, stale_skips } => {
                self.next = Some(announced.ok_or("there is no next root to announce.")?);
                self.answered_request.clone_from(request);
                self.stale_skips.clone_from(stale_skips);
            }
            RotationStep::Switch => {
                let next = self
                    .next
                    .take()
                    .ok_or("it has no next.crt, which is needed to finish the CA rotation.")?;
                // A root that the user has supplied may be unable to sign another root. The earlier
                // cross-certificates then lead nowhere.
                let crossed = self.signing.cross_sign(&next).ok();
                match crossed.and_then(|pem| certificates_from_pem(pem.as_bytes()).ok()) {
                    Some(crossed) => prepend(&mut self.cross_certificates, crossed, CROSS_CERTIFICATES_MAX),
                    None => self.cross_certificates.clear(),
                }
                self.previous = Some(self.signing.certificate().to_vec());
                self.signing = next;
                self.signs_since = Some(now);
            }
            RotationStep::Retire => prepend(&mut self.retired, self.previous.take(), RETIRED_MAX),
        }
        Ok(())
    }

    /// The signing root. The caller sets [`SigningRoot::is_own`] and [`SigningRoot::restored`].
    pub fn into_signer(self) -> Result<Signer, CheckError> {
        let fingerprint = |der: &[u8]| hex::encode(Sha256::digest(der));
        let mut seen = SigningRoot {
            bundle: self.signing.certificate_pem().to_owned(),
            retired: join_pem(&self.retired),
            root: fingerprint(self.signing.certificate()),
            not_before_unix_ms: describe(self.signing.certificate())?.not_before.as_millisecond(),
            not_after_unix_ms: self.signing.not_after().as_millisecond(),
            answered_request: self.answered_request,
            stale_skips: self.stale_skips,
            ..SigningRoot::default()
        };
        if let Some(next) = &self.next {
            seen.bundle += next.certificate_pem();
            seen.next_root = fingerprint(next.certificate());
            seen.change = RootChange::NextTrusted;
        } else if let Some(previous) = &self.previous {
            seen.bundle += &certificate_to_pem(previous);
            seen.change = RootChange::PreviousTrusted { root: fingerprint(previous) };
        }
        Ok(Signer {
            authority: self.signing,
            seen,
            cross_certificates: self.cross_certificates,
            signs_since: self.signs_since,
        })
    }
}

fn prepend(list: &mut Vec<Vec<u8>>, newest: impl IntoIterator<Item = Vec<u8>>, length_max: usize) {
    list.splice(..0, newest);
    list.truncate(length_max);
}

/// Certificates (DER) as one PEM text.
pub fn join_pem(certificates: &[Vec<u8>]) -> String {
    certificates.iter().map(|certificate| certificate_to_pem(certificate)).collect()
}
