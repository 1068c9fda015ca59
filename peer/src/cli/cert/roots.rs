//! Writes a new certificate into a peer's directory, and keeps the roots that its `ca.crt` has: those of
//! partners, and those of an authority that is being replaced.

use std::path::Path;

use sorcha_cli::{Console, Failure};
use sorcha_pki::applications::is_issued_by;
use sorcha_pki::files::{self, CERTIFICATE_FILE, KEY_FILE, RETIRED_FILE, TRUST_FILE};
use sorcha_pki::trust::Root;
use sorcha_pki::{Authority, IssuedCertificate, TrustBundle, certificates_from_pem, describe};
use sorcha_text::file::decode_text_leniently;

/// The copy of a `ca.crt` that a peer could not use.
const UNUSABLE_FILE: &str = "ca.crt.unusable";
/// Begins each section of a PEM text (RFC 7468).
const PEM_BEGIN: &str = "-----BEGIN ";

/// Writes certificate and key, and adds the authority's root to `ca.crt` if it is missing there.
pub(super) fn write_certificate(
    directory: &Path,
    issued: &IssuedCertificate,
    authority: &Authority,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    files::make_directory(directory).map_err(Failure::failed)?;
    for warning in add_root(directory, authority).map_err(Failure::failed)? {
        console.warn(&warning);
    }
    files::write(&directory.join(KEY_FILE), issued.key_pem.as_bytes(), 0o600).map_err(Failure::failed)?;
    files::write(&directory.join(CERTIFICATE_FILE), issued.cert_pem.as_bytes(), 0o644)
        .map_err(Failure::failed)
}

/// Whether a peer's directory shows that another CA has replaced this one: its root is retired, or the
/// certificate is from a newer CA.
pub(super) fn is_replaced(directory: &Path, authority: &Authority) -> bool {
    is_retired(directory, authority) || has_newer_issuer(directory, authority).unwrap_or(false)
}

/// `None` if a file is missing or damaged. An expired certificate counts too.
fn has_newer_issuer(directory: &Path, authority: &Authority) -> Option<bool> {
    let chain = certificates_from_pem(&files::read(&directory.join(CERTIFICATE_FILE)).ok()?).ok()?;
    let certificate = chain.first()?;
    let bundle = TrustBundle::from_pem(&files::read(&directory.join(TRUST_FILE)).ok()?).ok()?;
    let issuer = bundle.roots().find(|root| {
        root.trust_domain() == authority.trust_domain() && is_issued_by(certificate, root.der())
    })?;
    Some(describe(issuer.der()).ok()?.not_before > describe(authority.certificate()).ok()?.not_before)
}

/// The doubt about issuing from the CA in `ca`, if [`is_replaced`] holds for `directory`.
pub(super) fn describe_replacement(ca: &Path, directory: &Path) -> String {
    format!(
        "the certificate files in {} show that a newer CA has replaced the CA in {}, so peers may refuse its certificates",
        directory.display(),
        ca.display()
    )
}

/// Whether the directory's `retired.crt` has the authority's root.
fn is_retired(directory: &Path, authority: &Authority) -> bool {
    let retired = files::read_optional(&directory.join(RETIRED_FILE)).unwrap_or_default();
    certificates_from_pem(&retired)
        .is_ok_and(|roots| roots.iter().any(|root| root == authority.certificate()))
}

/// Returns warnings.
fn add_root(directory: &Path, authority: &Authority) -> Result<Vec<String>, files::FileError> {
    let path = directory.join(TRUST_FILE);
    let mut warnings = Vec::new();
    let shown = path.display();
    let domain = authority.trust_domain();
    let before = files::read_optional(&path);
    let roots = match before.as_deref().map(TrustBundle::from_pem) {
        Ok(Ok(bundle)) if bundle.roots().any(|root| root.der() == authority.certificate()) => {
            return Ok(warnings);
        }
        Ok(Ok(bundle)) => vec![bundle],
        _ if before.as_ref().is_ok_and(|content| content.trim_ascii().is_empty()) => Vec::new(),
        _ => {
            let copy = directory.join(UNUSABLE_FILE);
            let moved = std::fs::rename(&path, &copy);
            moved.map_err(|source| files::FileError::Io { path: copy.clone(), verb: "written", source })?;
            warnings.push(format!(
                "{shown} was damaged, and is kept as {}: check that the new file has the roots of all partners",
                copy.display()
            ));
            readable_roots(before.as_deref().unwrap_or_default())
        }
    };
    let others =
        || roots.iter().flat_map(TrustBundle::roots).filter(|root| root.der() != authority.certificate());
    if others().any(|root| root.trust_domain() == domain) {
        warnings.push(format!(
            "{shown} keeps another root of {domain}: move it to {RETIRED_FILE} when no peer uses a certificate from that root any more"
        ));
    }
    if is_retired(directory, authority) {
        warnings.push(format!(
            "{shown} now trusts a root that is also listed in {RETIRED_FILE}: check that this is the right CA"
        ));
    }
    let mut text = authority.certificate_pem().to_owned();
    text.extend(others().map(Root::to_pem));
    files::write(&path, text.as_bytes(), 0o644)?;
    Ok(warnings)
}

/// The roots in the undamaged sections of a PEM text. Sections that are commented out stay out.
fn readable_roots(content: &[u8]) -> Vec<TrustBundle> {
    let mut sections: Vec<String> = Vec::new();
    for line in decode_text_leniently(content).lines() {
        if line.trim_start().starts_with(PEM_BEGIN) {
            sections.push(String::new());
        }
        if let Some(section) = sections.last_mut() {
            section.extend([line, "\n"]);
        }
    }
    sections.iter().filter_map(|section| TrustBundle::from_pem(section.as_bytes()).ok()).collect()
}
