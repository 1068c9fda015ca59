//! Stores the certificate authority (CA) of a local network in a folder.
//!
//! A step of a rotation replaces all files of the folder atomically, so the next run continues a rotation
//! that was interrupted.

use std::path::Path;

use jiff::Timestamp;
use sorcha_cli::Failure;
use sorcha_operator_plan::step::RotationStep;
use sorcha_operator_services::{Signer, StoredAuthority, join_pem};
use sorcha_pki::authority::ROOT_VALIDITY;
use sorcha_pki::files::{
    AUTHORITY_KEY_FILE, RETIRED_FILE, TRUST_FILE, link_files, read_authority, read_optional, swap_identity,
    write_authority,
};
use sorcha_pki::{Authority, certificates_from_pem};

use super::state::file_failure;

// Only `ca.crt` and `ca.key` must exist. `StoredAuthority` says what the other files mean.
const NEXT_FILE: &str = "next.crt";
const NEXT_KEY_FILE: &str = "next.key";
const PREVIOUS_FILE: &str = "previous.crt";
const CROSS_CERTIFICATES_FILE: &str = "cross.crt";
const ANSWERED_REQUEST_FILE: &str = "rotated-for";
const STALE_SKIPS_FILE: &str = "stale-skips";
const SIGNS_SINCE_FILE: &str = "signs-since";

/// Creates a CA only if `directory` has neither its certificate nor its key. Fails if one of them is missing,
/// or if the CA belongs to another trust domain.
pub(super) fn load_or_create(
    directory: &Path,
    trust_domain: &str,
    now: Timestamp,
) -> Result<Signer, Failure> {
    // If a crash has interrupted a step of a rotation, this finishes it.
    link_files(directory).map_err(Failure::failed)?;
    if !directory.join(TRUST_FILE).exists() && !directory.join(AUTHORITY_KEY_FILE).exists() {
        let created = Authority::generate(trust_domain, now, ROOT_VALIDITY)
            .map_err(|error| file_failure("making the CA in", directory, error))?;
        write_authority(directory, &created)
            .map_err(|error| file_failure("writing the CA in", directory, error))?;
    }
    let found =
        read_authority(directory).map_err(|error| file_failure("reading the CA in", directory, error))?;
    if found.trust_domain() != trust_domain {
        let why = format!(
            "it belongs to the trust domain {}, the manifest asks for {trust_domain}; restore the previous trust domain in \
             the manifest, or start a new network with another --state-dir",
            found.trust_domain()
        );
        return Err(file_failure("using the CA in", directory, why));
    }
    read_signer(directory)
}

pub(super) fn read_signer(directory: &Path) -> Result<Signer, Failure> {
    read(directory)?.into_signer().map_err(Failure::failed)
}

/// Executes one step of a rotation, and stores the result.
pub(super) fn rotate(directory: &Path, step: &RotationStep, now: Timestamp) -> Result<(), Failure> {
    let mut stored = read(directory)?;
    let announced = matches!(step, RotationStep::Announce { .. })
        .then(|| Authority::generate(stored.signing.trust_domain(), now, ROOT_VALIDITY));
    stored.rotate(step, announced.transpose().map_err(Failure::failed)?, now).map_err(Failure::failed)?;
    write(directory, &stored)
}

fn read(directory: &Path) -> Result<StoredAuthority, Failure> {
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
    Ok(StoredAuthority {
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

fn write(directory: &Path, stored: &StoredAuthority) -> Result<(), Failure> {
    let files = [
        (TRUST_FILE, stored.signing.certificate_pem(), 0o644),
        (AUTHORITY_KEY_FILE, stored.signing.key_pem(), 0o600),
        (NEXT_FILE, stored.next.as_ref().map_or("", Authority::certificate_pem), 0o644),
        (NEXT_KEY_FILE, stored.next.as_ref().map_or("", Authority::key_pem), 0o600),
        (PREVIOUS_FILE, &join_pem(stored.previous.as_slice()), 0o644),
        (RETIRED_FILE, &join_pem(&stored.retired), 0o644),
        (CROSS_CERTIFICATES_FILE, &join_pem(&stored.cross_certificates), 0o644),
        (ANSWERED_REQUEST_FILE, &stored.answered_request, 0o644),
        (STALE_SKIPS_FILE, &stored.stale_skips, 0o644),
        (SIGNS_SINCE_FILE, &stored.signs_since.map_or_default(|since| format!("{since:.0}")), 0o644),
    ];
    swap_identity(directory, &files.map(|(name, text, mode)| (name, text.as_bytes(), mode)))
        .map_err(Failure::failed)
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::PermissionsExt as _;

    use sorcha_operator_plan::observed::RootChange;

    use super::*;

    #[test]
    fn a_ca_is_made_once_and_another_trust_domain_is_refused() {
        let base = tempfile::tempdir().expect("a temporary directory");
        let now = Timestamp::now();
        let directory = base.path().join("ca");
        let made = load_or_create(&directory, "sorcha.local", now).expect("made");
        let read = load_or_create(&directory, "sorcha.local", now).expect("read");
        assert_eq!(made.seen, read.seen);
        let mode = fs::metadata(directory.join("ca.key")).expect("there").permissions().mode();
        assert_eq!(mode & 0o777, 0o600);

        let message = load_or_create(&directory, "example.org", now).err().expect("another").to_string();
        assert!(
            message.contains("the trust domain sorcha.local, the manifest asks for example.org"),
            "{message}"
        );

        fs::remove_file(directory.join("ca.crt")).expect("removed");
        let key = fs::read(directory.join("ca.key")).expect("read");
        load_or_create(&directory, "sorcha.local", now).err().expect("half a CA is not replaced");
        assert_eq!(fs::read(directory.join("ca.key")).expect("read"), key);
    }

    #[test]
    fn every_step_of_a_rotation_is_read_back_from_the_folder() {
        let folder = tempfile::tempdir().unwrap();
        let now = Timestamp::now();
        let old = Authority::generate("sorcha.local", now, ROOT_VALIDITY).unwrap();
        write_authority(folder.path(), &old).unwrap();
        let execute = |step: &RotationStep| {
            rotate(folder.path(), step, now).unwrap();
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
