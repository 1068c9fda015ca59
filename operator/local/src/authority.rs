//! The folder with the certificate authority (CA) of a local network, and the steps of its rotation.
//!
//! Each step replaces all files of the folder atomically, so the next run continues a rotation that was
//! interrupted.

use std::path::Path;

use jiff::Timestamp;
use sha2::{Digest as _, Sha256};
use sorcha_cli::Failure;
use sorcha_operator_plan::observed::RootChange;
use sorcha_operator_plan::step::RotationStep;
use sorcha_operator_services::{CROSS_CERTIFICATES_MAX, RETIRED_MAX, Signer};
use sorcha_pki::authority::{ROOT_VALIDITY, certificate_to_pem};
use sorcha_pki::files::{
    AUTHORITY_KEY_FILE, RETIRED_FILE, TRUST_FILE, read_authority, read_optional, swap_identity,
};
use sorcha_pki::{Authority, certificates_from_pem, describe};

/// The root that peers learn to trust, and its key.
const NEXT_FILE: &str = "next.crt";
const NEXT_KEY_FILE: &str = "next.key";
/// The root that no longer signs, while peers still trust it.
const PREVIOUS_FILE: &str = "previous.crt";
/// The signing root, signed by earlier roots. With these, a peer that joined with a token and was offline can
/// still trust the operator.
const CROSS_CERTIFICATES_FILE: &str = "cross.crt";
/// The last value of the manifest's annotation that led to a rotation.
const ANSWERED_REQUEST_FILE: &str = "rotated-for";
/// The entries in the manifest's list of skipped peers and partners that the latest rotation ignores.
const STALE_SKIPS_FILE: &str = "stale-skips";
/// When the root began to sign.
const SIGNS_SINCE_FILE: &str = "signs-since";

/// The content of the folder. Certificates are DER, newest first.
pub(super) struct StoredAuthority {
    signing: Authority,
    next: Option<Authority>,
    previous: Option<Vec<u8>>,
    retired: Vec<Vec<u8>>,
    cross_certificates: Vec<Vec<u8>>,
    answered_request: String,
    stale_skips: String,
    signs_since: Option<Timestamp>,
}

impl StoredAuthority {
    /// Only `ca.crt` and `ca.key` must exist.
    pub(super) fn read(directory: &Path) -> Result<Self, Failure> {
        let file = |name: &str| read_optional(&directory.join(name)).map_err(Failure::failed);
        let text = |name: &str| file(name).map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
        let unusable = |name: &str, why: String| {
            Failure::Failed(format!("{} is not usable: {why}", directory.join(name).display()))
        };
        let certificates = |name: &str| -> Result<Vec<Vec<u8>>, Failure> {
            let pem = file(name)?;
            if pem.is_empty() {
                return Ok(Vec::new());
            }
            certificates_from_pem(&pem).map_err(|error| unusable(name, error.to_string()))
        };
        let next = file(NEXT_FILE)?;
        let next_key = file(NEXT_KEY_FILE)?;
        let next = (!next.is_empty()).then(|| Authority::from_pem(&next, &next_key));
        Ok(Self {
            signing: read_authority(directory).map_err(Failure::failed)?,
            next: next.transpose().map_err(|error| unusable(NEXT_FILE, error.to_string()))?,
            previous: certificates(PREVIOUS_FILE)?.pop(),
            retired: certificates(RETIRED_FILE)?,
            cross_certificates: certificates(CROSS_CERTIFICATES_FILE)?,
            answered_request: text(ANSWERED_REQUEST_FILE)?,
            stale_skips: text(STALE_SKIPS_FILE)?,
            signs_since: text(SIGNS_SINCE_FILE)?.parse().ok(),
        })
    }

    /// Executes one step, and writes the result to `directory`.
    pub(super) fn rotate(
        mut self,
        directory: &Path,
        step: &RotationStep,
        now: Timestamp,
    ) -> Result<(), Failure> {
        match step {
            RotationStep::Announce { request, stale_skips } => {
                let next = Authority::generate(self.signing.trust_domain(), now, ROOT_VALIDITY);
                self.next = Some(next.map_err(Failure::failed)?);
                self.answered_request.clone_from(request);
                self.stale_skips.clone_from(stale_skips);
            }
            RotationStep::Switch => {
                let next = self.next.take().ok_or_else(|| Failure::failed("the next root is missing"))?;
                // A root that the user has supplied may be unable to sign another root.
                let crossed = self.signing.cross_sign(&next).unwrap_or_default();
                let crossed = certificates_from_pem(crossed.as_bytes()).unwrap_or_default().into_iter();
                self.cross_certificates =
                    crossed.chain(self.cross_certificates).take(CROSS_CERTIFICATES_MAX).collect();
                self.previous = Some(self.signing.certificate().to_vec());
                self.signing = next;
                self.signs_since = Some(now);
            }
            RotationStep::Retire => {
                self.retired =
                    self.previous.take().into_iter().chain(self.retired).take(RETIRED_MAX).collect();
            }
        }
        self.write(directory)
    }

    fn write(&self, directory: &Path) -> Result<(), Failure> {
        let [previous, retired, crossed] =
            [self.previous.as_slice(), self.retired.as_slice(), self.cross_certificates.as_slice()]
                .map(join_pem);
        let signs_since = self.signs_since.map_or_default(|since| format!("{since:.0}"));
        let files = [
            (TRUST_FILE, self.signing.certificate_pem(), 0o644),
            (AUTHORITY_KEY_FILE, self.signing.key_pem(), 0o600),
            (NEXT_FILE, self.next.as_ref().map_or("", Authority::certificate_pem), 0o644),
            (NEXT_KEY_FILE, self.next.as_ref().map_or("", Authority::key_pem), 0o600),
            (PREVIOUS_FILE, previous.as_str(), 0o644),
            (RETIRED_FILE, retired.as_str(), 0o644),
            (CROSS_CERTIFICATES_FILE, crossed.as_str(), 0o644),
            (ANSWERED_REQUEST_FILE, self.answered_request.as_str(), 0o644),
            (STALE_SKIPS_FILE, self.stale_skips.as_str(), 0o644),
            (SIGNS_SINCE_FILE, signs_since.as_str(), 0o644),
        ];
        swap_identity(directory, &files.map(|(name, text, mode)| (name, text.as_bytes(), mode)))
            .map_err(Failure::failed)
    }
}

/// Reads the root that signs, with the state of its rotation.
pub(super) fn read_signer(directory: &Path) -> Result<Signer, Failure> {
    let stored = StoredAuthority::read(directory)?;
    let Signer { authority, mut seen, .. } = Signer::new(stored.signing);
    if let Some(next) = &stored.next {
        seen.bundle += next.certificate_pem();
        seen.next_root = hex::encode(Sha256::digest(next.certificate()));
        seen.change = RootChange::NextTrusted;
    } else if let Some(previous) = &stored.previous {
        seen.bundle += &certificate_to_pem(previous);
        seen.change = RootChange::PreviousTrusted { root: hex::encode(Sha256::digest(previous)) };
    }
    seen.retired = join_pem(&stored.retired);
    seen.answered_request = stored.answered_request;
    seen.stale_skips = stored.stale_skips;
    seen.not_before_unix_ms =
        describe(authority.certificate()).map_err(Failure::failed)?.not_before.as_millisecond();
    Ok(Signer {
        authority,
        seen,
        cross_certificates: stored.cross_certificates,
        signs_since: stored.signs_since,
    })
}

fn join_pem(certificates: &[Vec<u8>]) -> String {
    certificates.iter().map(|certificate| certificate_to_pem(certificate)).collect()
}

#[cfg(test)]
mod tests {
    use sorcha_pki::files::write_authority;

    use super::*;

    #[test]
    fn every_step_of_a_rotation_is_read_back_from_the_folder() {
        let folder = tempfile::tempdir().unwrap();
        let now = Timestamp::now();
        let old = Authority::generate("sorcha.local", now, ROOT_VALIDITY).unwrap();
        write_authority(folder.path(), &old).unwrap();
        let execute = |step: &RotationStep| {
            StoredAuthority::read(folder.path()).unwrap().rotate(folder.path(), step, now).unwrap();
            read_signer(folder.path()).unwrap()
        };
        let announced =
            execute(&RotationStep::Announce { request: "first".to_owned(), stale_skips: "a,b".to_owned() });
        assert_eq!(announced.seen.change, RootChange::NextTrusted);
        assert_eq!(announced.authority.certificate(), old.certificate());

        let switched = execute(&RotationStep::Switch);
        assert_eq!(switched.seen.stale_skips, "a,b");
        assert_eq!(switched.seen.root, announced.seen.next_root);
        assert_eq!(switched.seen.change, RootChange::PreviousTrusted { root: announced.seen.root });
        assert!(switched.seen.bundle.ends_with(old.certificate_pem()));

        let retired = execute(&RotationStep::Retire);
        assert_eq!(retired.seen.bundle, switched.authority.certificate_pem());
        assert_eq!(retired.seen.retired, old.certificate_pem());
        assert_eq!((retired.seen.answered_request.as_str(), retired.cross_certificates.len()), ("first", 1));
    }
}
