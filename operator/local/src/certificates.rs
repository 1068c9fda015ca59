//! Writes the folder `tls/` of a local peer:
//!
//! - `tls.crt` and `tls.key`: the peer's certificate and its private key;
//! - `ca.crt`: the roots under which the peer accepts links;
//! - `retired.crt`: former roots, which verify old transactions but no new links.

use std::path::Path;

use jiff::Timestamp;
use sorcha_cli::Failure;
use sorcha_operator_services::{check_certificate, request_certificate};
use sorcha_pki::files::{
    CERTIFICATE_FILE, KEY_FILE, RETIRED_FILE, TRUST_FILE, read, swap_identity, write_identity,
};
use sorcha_pki::{Authority, SpiffeId, TrustBundle};

use super::replaced_roots::parse_roots;
use super::state::{file_failure, write_if_changed};

/// First line of a `retired.crt` that local mode has written.
const GENERATED_HEADING: &str = "# Written by `sorcha-operator local` from spec.partners.\n";

/// The certificate and the roots that one peer should have.
#[derive(Debug, Clone, Copy)]
pub(super) struct WantedIdentity<'a> {
    /// The peer's SPIFFE URI.
    pub(super) uri: &'a str,
    /// The content of `ca.crt`. Its first root is the one that signs.
    pub(super) trusted_roots: &'a str,
    /// The manifest revokes the peer's certificates from before this time.
    pub(super) valid_from_unix_ms: Option<i64>,
}

impl WantedIdentity<'_> {
    /// Writes a new key, certificate and `ca.crt` into `directory`, unless the peer can keep the existing
    /// ones. Returns whether it has issued a certificate.
    pub(super) fn ensure(
        self,
        directory: &Path,
        authority: &Authority,
        now: Timestamp,
    ) -> Result<bool, Failure> {
        if self.is_stored_in(directory, now) {
            return Ok(false);
        }
        self.issue(directory, authority, now)
            .map_err(|why| file_failure("issuing the certificate in", directory, why))?;
        Ok(true)
    }

    /// False if a file cannot be read, so that the file is replaced.
    fn is_stored_in(self, directory: &Path, now: Timestamp) -> bool {
        let file = |name| read(&directory.join(name)).unwrap_or_default();
        let roots = self.trusted_roots.as_bytes();
        let certificate = check_certificate(&file(CERTIFICATE_FILE), &file(KEY_FILE), self.uri, roots);
        // A certificate begins in the future after the machine's clock was set back.
        let has_begun = certificate.not_before_unix_ms <= now.as_millisecond();
        file(TRUST_FILE) == roots
            && has_begun
            && !certificate.needs_replacing(self.valid_from_unix_ms, now.as_millisecond())
    }

    fn issue(
        self,
        directory: &Path,
        authority: &Authority,
        now: Timestamp,
    ) -> Result<(), Box<dyn std::error::Error>> {
        let mut request = request_certificate(self.uri.parse::<SpiffeId>()?, self.valid_from_unix_ms, now);
        // Browsers and curl check the host name or the IP address. Peers check only the SPIFFE URI.
        request.dns_names = vec!["localhost".to_owned()];
        request.ip_addresses = vec![std::net::Ipv4Addr::LOCALHOST.into()];
        let issued = authority.issue(&request)?;
        TrustBundle::from_pem(self.trusted_roots.as_bytes())
            .map_err(|error| format!("spec.tls.federated: {error}"))?;
        if !directory.join(CERTIFICATE_FILE).exists() {
            return Ok(write_identity(directory, &issued, self.trusted_roots)?);
        }
        // All files change at once, because a running peer must not read the new key with the old
        // certificate.
        let files = [
            (TRUST_FILE, self.trusted_roots.as_bytes(), 0o644),
            (KEY_FILE, issued.key_pem.as_bytes(), 0o600),
            (CERTIFICATE_FILE, issued.cert_pem.as_bytes(), 0o644),
        ];
        Ok(swap_identity(directory, &files)?)
    }
}

/// What a peer's `retired.crt` is before local mode writes it.
enum RetiredFile {
    Absent,
    /// Local mode has written the file, or would write all of its roots anyway.
    Replaceable,
    /// The user has written the file, and replacing it would lose a root.
    WrittenByUser,
}

impl RetiredFile {
    fn inspect(file: &Path, retired: &str) -> Self {
        let Ok(content) = read(file) else { return Self::Absent };
        let in_file = parse_roots(&content);
        let retired = parse_roots(retired.as_bytes());
        let loses_no_root = !in_file.is_empty() && in_file.iter().all(|root| retired.contains(root));
        if content.starts_with(GENERATED_HEADING.as_bytes()) || loses_no_root {
            Self::Replaceable
        } else {
            Self::WrittenByUser
        }
    }
}

/// Writes a peer's `retired.crt`, or removes it if there is no root to write. `retired` has the retired roots
/// of this network and of `spec.partners`, and `replaced` has those from `replaced_roots.rs`. Both are PEM.
pub(super) fn write_retired_roots(directory: &Path, retired: &str, replaced: &str) -> Result<(), Failure> {
    let file = directory.join(RETIRED_FILE);
    let has_roots = !retired.is_empty() || !replaced.is_empty();
    match RetiredFile::inspect(&file, retired) {
        RetiredFile::WrittenByUser if retired.is_empty() => Ok(()),
        RetiredFile::WrittenByUser => {
            let why = "it has roots of your own: add all of them to retiredRoots in spec.partners";
            Err(file_failure("writing", &file, why))
        }
        RetiredFile::Absent | RetiredFile::Replaceable if has_roots => {
            write_if_changed(&file, format!("{GENERATED_HEADING}{retired}{replaced}").as_bytes(), 0o644)
                .map(drop)
        }
        RetiredFile::Replaceable => {
            std::fs::remove_file(&file).map_err(|error| file_failure("removing", &file, error))
        }
        RetiredFile::Absent => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::PermissionsExt as _;

    use jiff::ToSpan as _;
    use sorcha_pki::authority::ROOT_VALIDITY;
    use sorcha_pki::certificates_from_pem;

    use super::*;

    fn days(days: i64) -> Timestamp {
        Timestamp::from_second(1_800_000_000).expect("in range") + (days * 24).hours()
    }

    #[test]
    fn retired_roots_that_were_added_by_hand_stay_until_the_manifest_lists_them() {
        let folder = tempfile::tempdir().expect("a temporary directory");
        let [first, second] = ["us.example", "uk.example"].map(|domain| {
            Authority::generate(domain, days(0), ROOT_VALIDITY).expect("a CA").certificate_pem().to_owned()
        });
        let file = folder.path().join(RETIRED_FILE);
        let both = format!("{first}{second}");
        fs::write(&file, &first).expect("written");
        write_retired_roots(folder.path(), &second, "").expect_err("it would drop the first");
        assert_eq!(fs::read_to_string(&file).expect("there"), first);
        write_retired_roots(folder.path(), &both, "").expect("nothing is dropped");
        assert!(fs::read_to_string(&file).expect("there").ends_with(&both));
    }

    #[test]
    fn a_certificate_is_kept_while_it_serves_and_replaced_when_not() {
        let base = tempfile::tempdir().expect("a temporary directory");
        let tls = base.path().join("tls");
        let issues = |wanted: WantedIdentity<'_>, ca: &Authority, day: i64| {
            wanted.ensure(&tls, ca, days(day)).expect("written")
        };
        let ca = Authority::generate("sorcha.local", days(0), ROOT_VALIDITY).expect("a CA");
        let uri = "spiffe://sorcha.local/quickstart/quickstart-peers-0";
        let mut wanted =
            WantedIdentity { uri, trusted_roots: ca.certificate_pem(), valid_from_unix_ms: None };
        assert!(issues(wanted, &ca, 0));
        let mode = fs::metadata(tls.join("tls.key")).expect("there").permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
        assert!(!issues(wanted, &ca, 19));
        assert!(issues(wanted, &ca, 21), "renewed near its end");
        assert!(!issues(wanted, &ca, 21));
        assert!(issues(wanted, &ca, 20), "the clock was set back");

        wanted.uri = "spiffe://sorcha.local/quickstart/quickstart-peers-1";
        assert!(issues(wanted, &ca, 21), "another name");
        let other_ca = Authority::generate("sorcha.local", days(0), ROOT_VALIDITY).expect("a CA");
        wanted.trusted_roots = other_ca.certificate_pem();
        assert!(issues(wanted, &other_ca, 21), "another CA");
        assert!(!issues(wanted, &other_ca, 21));
        let revoked = WantedIdentity { valid_from_unix_ms: Some(days(22).as_millisecond()), ..wanted };
        assert!(issues(revoked, &other_ca, 22));
        assert!(!issues(revoked, &other_ca, 23), "the new one counts");
        let both = [other_ca.certificate_pem(), ca.certificate_pem()].concat();
        assert!(issues(WantedIdentity { trusted_roots: &both, ..wanted }, &other_ca, 23), "a further root");
        let roots = certificates_from_pem(&read(&tls.join(TRUST_FILE)).expect("read")).expect("PEM");
        assert_eq!(roots, [other_ca.certificate(), ca.certificate()]);
        assert!(issues(wanted, &other_ca, 23), "and no more");
        fs::write(tls.join("tls.key"), "damaged").expect("written");
        assert!(issues(wanted, &other_ca, 23), "another key");
    }
}
