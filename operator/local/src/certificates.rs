//! Creates the CA of a local network, and writes each peer's certificate and roots. The files stay on disk
//! between runs.
//!
//! This file never replaces a CA: only a rotation does (`authority.rs`). A peer's certificate is replaced
//! when less than a third of its validity is left, or when it fails another check of `is_usable`.

use std::path::Path;

use jiff::Timestamp;
use sorcha_cli::Failure;
use sorcha_pki::authority::ROOT_VALIDITY;
use sorcha_pki::files::{
    AUTHORITY_KEY_FILE, CERTIFICATE_FILE, KEY_FILE, RETIRED_FILE, TRUST_FILE, link_files, read,
    read_authority, swap_identity, write_authority, write_identity,
};
use sorcha_pki::{Authority, Denied, IssueRequest, SigningKey, SpiffeId, certificates_from_pem, describe};

use super::replaced_roots::parse_roots;
use super::state::{file_failure, write_if_changed};

/// Creates a CA only if `directory` has neither its certificate nor its key. Fails if one of them is missing,
/// or if the CA belongs to another trust domain.
pub(super) fn load_or_create_authority(
    directory: &Path,
    trust_domain: &str,
    now: Timestamp,
) -> Result<Authority, Failure> {
    let failed = |action, message: String| file_failure(action, directory, message);
    // A step of a rotation replaces the CA's files. If a crash has interrupted that, finish it first.
    link_files(directory).map_err(Failure::failed)?;
    let certificate = directory.join(TRUST_FILE);
    let key = directory.join(AUTHORITY_KEY_FILE);
    if !certificate.exists() && !key.exists() {
        let made = Authority::generate(trust_domain, now, ROOT_VALIDITY)
            .map_err(|error| failed("making the CA in", error.to_string()))?;
        write_authority(directory, &made).map_err(|error| failed("writing the CA in", error.to_string()))?;
        return Ok(made);
    }
    let found = read_authority(directory).map_err(|error| failed("reading the CA in", error.to_string()))?;
    if found.trust_domain() == trust_domain {
        Ok(found)
    } else {
        Err(failed(
            "using the CA in",
            format!(
                "it belongs to the trust domain {}, the manifest asks for {trust_domain}; restore the previous trust domain in \
                 the manifest, or start a new network with another --state-dir",
                found.trust_domain()
            ),
        ))
    }
}

/// The certificates that a peer rejects, and the further roots that it trusts.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct PeerTrust<'a> {
    /// The content of the file `denied`, which lists bans and revocations.
    pub(super) denied: &'a str,
    /// Trusted roots besides the signing one, as PEM: the next or previous root of a rotation, then those of
    /// other organisations.
    pub(super) other_roots: &'a str,
}

/// Writes a new key, certificate and `ca.crt` into a peer's folder, unless the existing ones pass
/// `is_usable`. Returns whether it issued a certificate.
pub(super) fn ensure_certificate(
    directory: &Path,
    authority: &Authority,
    uri: &str,
    PeerTrust { denied, other_roots }: PeerTrust<'_>,
    now: Timestamp,
) -> Result<bool, Failure> {
    let trust = authority.certificate_pem().to_owned() + other_roots;
    if is_usable(directory, (authority, &trust), uri, denied, now) {
        return Ok(false);
    }
    let failed = |message: String| file_failure("issuing the certificate in", directory, message);
    let uri: SpiffeId = uri.parse().map_err(|error| failed(format!("{error}")))?;
    let valid_from = revoked_before(denied, &uri, now).unwrap_or(Timestamp::MIN);
    // Browsers and curl check the host name or the IP address. Peers check only the SPIFFE URI.
    let request = IssueRequest {
        dns_names: vec!["localhost".to_owned()],
        ip_addresses: vec![std::net::Ipv4Addr::LOCALHOST.into()],
        ..IssueRequest::new(uri, now)
    };
    let request = IssueRequest { not_before: request.not_before.max(valid_from), ..request };
    let issued = authority.issue(&request).map_err(|error| failed(error.to_string()))?;
    sorcha_pki::TrustBundle::from_pem(trust.as_bytes())
        .map_err(|error| failed(format!("spec.tls.federated: {error}")))?;
    let written = if directory.join(CERTIFICATE_FILE).exists() {
        // A running peer must not read the new key with the old certificate.
        let files = [
            (TRUST_FILE, trust.as_bytes(), 0o644),
            (KEY_FILE, issued.key_pem.as_bytes(), 0o600),
            (CERTIFICATE_FILE, issued.cert_pem.as_bytes(), 0o644),
        ];
        swap_identity(directory, &files)
    } else {
        write_identity(directory, &issued, &trust)
    };
    written.map_err(|error| failed(error.to_string()))?;
    Ok(true)
}

/// Writes a peer's `retired.crt`, whose roots verify old transactions but no new links. `roots` are the
/// retired roots of this network and of `spec.partners`, and `replaced` are those from `replaced_roots.rs`.
/// Both are PEM. If both are empty, the file is removed.
///
/// A file that belongs to the user is left as it is. The call then fails, unless `roots` is empty.
pub(super) fn write_retired_roots(directory: &Path, roots: &str, replaced: &str) -> Result<(), Failure> {
    let file = directory.join(RETIRED_FILE);
    let marker = "# Written by `sorcha-operator local` from spec.partners.\n";
    // `is_own` says whether the operator may change the file, and is `None` if the file cannot be read. A
    // file without the marker belongs to the user, until `roots` includes every root in that file.
    let is_listed = |content: &[u8]| {
        let found = parse_roots(content);
        let listed = parse_roots(roots.as_bytes());
        !found.is_empty() && found.iter().all(|root| listed.contains(root))
    };
    let is_own =
        read(&file).ok().map(|content| content.starts_with(marker.as_bytes()) || is_listed(&content));
    if !roots.is_empty() || !replaced.is_empty() && is_own != Some(false) {
        if is_own == Some(false) {
            return Err(file_failure(
                "writing",
                &file,
                "it has roots of your own: add all of them to retiredRoots in spec.partners",
            ));
        }
        return write_if_changed(&file, format!("{marker}{roots}{replaced}").as_bytes(), 0o644).map(drop);
    }
    if is_own == Some(true) {
        std::fs::remove_file(&file).map_err(|error| file_failure("removing", &file, error))?;
    }
    Ok(())
}

/// The time in the line `revoke PEER TIME` of `denied`. The peer's certificates from before that time are
/// revoked, so a new one must not be valid earlier.
///
/// Returns `None` if the peer has no such line. Also returns `None` if the line has no time or a future time,
/// because a new certificate would then be revoked too.
fn revoked_before(denied: &str, uri: &SpiffeId, now: Timestamp) -> Option<Timestamp> {
    let before = Denied::parse(denied.as_bytes(), uri).ok()?.revoked.get(uri).copied()??;
    (before <= now).then_some(before)
}

/// Whether a peer can keep the files in its folder. Its `ca.crt` must equal `wanted`, and include the root of
/// `authority`. Its certificate must be valid under those roots, name `uri`, match the key, and not be
/// revoked. At least a third of the certificate's validity must be left.
///
/// Returns false if a file cannot be read, so that the caller replaces the file.
fn is_usable(
    directory: &Path,
    (authority, wanted): (&Authority, &str),
    uri: &str,
    denied: &str,
    now: Timestamp,
) -> bool {
    let file = |name| read(&directory.join(name)).ok();
    let is_usable = || {
        let trust = file(TRUST_FILE).filter(|trust| trust == wanted.as_bytes())?;
        let chain = certificates_from_pem(&file(CERTIFICATE_FILE)?).ok()?;
        let (leaf, intermediates) = chain.split_first()?;
        let bundle = sorcha_pki::TrustBundle::from_pem(&trust).ok()?;
        let own_root = bundle.roots().any(|root| root.der() == authority.certificate());
        let identity = bundle.check_leaf(leaf, intermediates, now).ok()?;
        let key = SigningKey::from_pem(&file(KEY_FILE)?).ok()?;
        let it = describe(leaf).ok()?;
        let life = it.not_after.duration_since(it.not_before);
        let left = it.not_after.duration_since(now);
        let is_revoked = revoked_before(denied, &identity, now).is_some_and(|before| it.not_before < before);
        Some(!is_revoked && own_root && identity.as_str() == uri && key.is_of(leaf).ok()? && left >= life / 3)
    };
    is_usable().unwrap_or(false)
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::PermissionsExt as _;

    use jiff::ToSpan as _;

    use super::*;

    const URI: &str = "spiffe://sorcha.local/quickstart/quickstart-peers-0";

    fn days(days: i64) -> Timestamp {
        Timestamp::from_second(1_800_000_000).expect("in range") + (days * 24).hours()
    }

    #[test]
    fn a_ca_is_made_once_and_another_trust_domain_is_refused() {
        let base = tempfile::tempdir().expect("a temporary directory");
        let directory = base.path().join("ca");
        let made = load_or_create_authority(&directory, "sorcha.local", days(0)).expect("made");
        let read = load_or_create_authority(&directory, "sorcha.local", days(1)).expect("read");
        assert_eq!(made.certificate_pem(), read.certificate_pem());
        let mode = fs::metadata(directory.join("ca.key")).expect("there").permissions().mode();
        assert_eq!(mode & 0o777, 0o600);

        let message =
            load_or_create_authority(&directory, "example.org", days(1)).expect_err("another").to_string();
        assert!(
            message.contains("the trust domain sorcha.local, the manifest asks for example.org"),
            "{message}"
        );

        fs::remove_file(directory.join("ca.crt")).expect("removed");
        let key = fs::read(directory.join("ca.key")).expect("read");
        load_or_create_authority(&directory, "sorcha.local", days(1)).expect_err("half a CA is not replaced");
        assert_eq!(fs::read(directory.join("ca.key")).expect("read"), key);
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

    fn with_denied(denied: &str) -> PeerTrust<'_> {
        PeerTrust { denied, ..PeerTrust::default() }
    }

    #[test]
    fn a_certificate_is_kept_while_it_serves_and_replaced_when_not() {
        let base = tempfile::tempdir().expect("a temporary directory");
        let ca = load_or_create_authority(&base.path().join("ca"), "sorcha.local", days(0)).expect("made");
        let tls = base.path().join("tls");
        assert!(ensure_certificate(&tls, &ca, URI, PeerTrust::default(), days(0)).expect("issued"));
        let mode = fs::metadata(tls.join("tls.key")).expect("there").permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
        assert!(!ensure_certificate(&tls, &ca, URI, PeerTrust::default(), days(19)).expect("kept"));
        assert!(
            ensure_certificate(&tls, &ca, URI, PeerTrust::default(), days(21)).expect("renewed near its end")
        );
        assert!(!ensure_certificate(&tls, &ca, URI, PeerTrust::default(), days(21)).expect("kept"));

        let other = "spiffe://sorcha.local/quickstart/quickstart-peers-1";
        assert!(ensure_certificate(&tls, &ca, other, PeerTrust::default(), days(21)).expect("another name"));
        let other_ca =
            load_or_create_authority(&base.path().join("other"), "sorcha.local", days(0)).expect("made");
        assert!(
            ensure_certificate(&tls, &other_ca, other, PeerTrust::default(), days(21)).expect("another CA")
        );
        assert!(!ensure_certificate(&tls, &other_ca, other, PeerTrust::default(), days(21)).expect("kept"));
        let revoked = |time: Timestamp| format!("revoke quartz\nrevoke {other} {time}\n");
        assert!(
            ensure_certificate(&tls, &other_ca, other, with_denied(&revoked(days(22))), days(22))
                .expect("revoked")
        );
        assert!(
            !ensure_certificate(&tls, &other_ca, other, with_denied(&revoked(days(22))), days(23))
                .expect("the new one counts")
        );
        let others = PeerTrust { other_roots: ca.certificate_pem(), ..PeerTrust::default() };
        assert!(
            ensure_certificate(&tls, &other_ca, other, others, days(23)).expect("others are trusted too")
        );
        let roots = certificates_from_pem(&read(&tls.join(TRUST_FILE)).expect("read")).expect("PEM");
        assert_eq!(roots, [other_ca.certificate(), ca.certificate()]);
        assert!(
            ensure_certificate(&tls, &other_ca, other, PeerTrust::default(), days(23)).expect("and no more")
        );
        fs::write(tls.join("tls.key"), "damaged").expect("written");
        assert!(
            ensure_certificate(&tls, &other_ca, other, PeerTrust::default(), days(21)).expect("another key")
        );
    }
}
