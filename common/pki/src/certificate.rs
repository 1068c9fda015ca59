//! Parses one certificate and checks its form and its signature. [`crate::trust`] decides which certificates
//! are trusted.

use std::fmt::Display;

use jiff::Timestamp;
use ring::signature::{ECDSA_P256_SHA256_ASN1, UnparsedPublicKey};
use x509_parser::asn1_rs::{Any, DerParser, SequenceIterator};
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::{GeneralName, KeyUsage, NameConstraints, ParsedExtension};
use x509_parser::oid_registry::{
    OID_EC_P256, OID_KEY_TYPE_EC_PUBLIC_KEY, OID_SIG_ECDSA_WITH_SHA256 as ECDSA_WITH_SHA256,
};
use x509_parser::prelude::FromDer;
use x509_parser::time::ASN1Time;
use x509_parser::x509::SubjectPublicKeyInfo;

use crate::spiffe::SpiffeId;

/// Longest accepted certificate in bytes; those of this project have about 700.
const CERTIFICATE_BYTES_MAX: usize = 16 * 1024;
/// RFC 5280 § 4.1.2.7.
const OTHER_KEY: &str = "does not use an ECDSA P-256 key, the only supported key type";

/// Why a certificate or a signature is refused, as a sentence.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub enum CheckError {
    /// Its form, its signature or its chain is wrong.
    Invalid(String),
    /// It has no URI, like the certificate of a web server.
    NoIdentity(String),
    /// Not a certificate at all.
    #[error("the certificate cannot be read: {0}")]
    Unreadable(String),
    /// RFC 5280 § 4.1.2.5.
    Expired(String),
    /// RFC 5280 § 4.1.2.5.
    NotYetValid(String),
    /// None of the trusted roots signed it.
    UnknownCa(String),
    /// RFC 5280 § 4.2.1.10.
    NameConstraint(String),
    /// The network has revoked it.
    Revoked(String),
}

impl CheckError {
    /// `fault` continues a sentence about the certificate of `subject`.
    pub(crate) fn invalid(subject: impl Display, fault: impl Display) -> Self {
        Self::Invalid(format!("the certificate of {subject} {fault}"))
    }

    pub(crate) fn unreadable(why: impl Display) -> Self {
        Self::Unreadable(why.to_string())
    }

    /// Whether a peer with other roots or another clock may accept the certificate. All other errors are the
    /// same at every peer, so a peer that relays such a certificate is at fault.
    pub fn depends_on_verifier(&self) -> bool {
        // Another peer may trust the same authority by a certificate without name constraints.
        !matches!(self, Self::Invalid(_) | Self::NoIdentity(_) | Self::Unreadable(_))
    }
}

/// The identity in a leaf. Does not check whether the leaf is trusted.
pub fn leaf_identity_of(certificate: &[u8]) -> Result<SpiffeId, CheckError> {
    leaf_identity(&parse(certificate)?)
}

/// Whether a readable certificate is expired or not yet valid at this time, whatever its issuer is.
pub fn is_outside_validity(certificate: &[u8], at: Timestamp) -> bool {
    let checked = parse(certificate).and_then(|parsed| check_time(&parsed, "", at));
    matches!(checked, Err(CheckError::Expired(_) | CheckError::NotYetValid(_)))
}

/// Parses one DER certificate without trailing bytes.
pub(crate) fn parse(der: &[u8]) -> Result<X509Certificate<'_>, CheckError> {
    if der.len() > CERTIFICATE_BYTES_MAX {
        let bytes = der.len();
        return Err(CheckError::unreadable(format!(
            "it has {bytes} bytes; at most {CERTIFICATE_BYTES_MAX} are accepted"
        )));
    }
    let (rest, certificate) = X509Certificate::from_der(der)
        .map_err(|_| CheckError::unreadable("it is cut off or damaged, or is no X.509 certificate"))?;
    if !rest.is_empty() {
        return Err(CheckError::unreadable(format!("{} bytes follow it", rest.len())));
    }
    // Keys and signatures are whole bytes; allowing unused bits would give one certificate several encodings.
    let bits = [&certificate.signature_value, &certificate.tbs_certificate.subject_pki.subject_public_key];
    if bits.iter().any(|bits| bits.unused_bits != 0) {
        return Err(CheckError::unreadable("its key or signature has unused bits"));
    }
    Ok(certificate)
}

/// The point of a P-256 key (RFC 5480 § 2.1.1, 2.2); `None` for other keys.
pub(crate) fn p256_point<'a>(key: &'a SubjectPublicKeyInfo<'_>) -> Option<&'a [u8]> {
    let curve = key.algorithm.parameters.as_ref().and_then(|parameters| parameters.as_oid().ok());
    let is_p256 = key.algorithm.algorithm == OID_KEY_TYPE_EC_PUBLIC_KEY && curve == Some(OID_EC_P256);
    is_p256.then_some(&*key.subject_public_key.data)
}

/// The P-256 point of a certificate.
pub(crate) fn public_key<'a>(certificate: &'a X509Certificate<'_>) -> Result<&'a [u8], CheckError> {
    p256_point(certificate.public_key()).ok_or_else(|| CheckError::invalid(certificate.subject(), OTHER_KEY))
}

pub(crate) fn alternative_names<'a>(
    certificate: &'a X509Certificate<'_>,
) -> Result<&'a [GeneralName<'a>], CheckError> {
    let names = certificate
        .subject_alternative_name()
        .map_err(|_| CheckError::unreadable("its subject alternative names are damaged"))?;
    Ok(names.map_or(&[], |names| &names.value.general_names))
}

/// All URIs of the subject alternative names.
pub(crate) fn uris(certificate: &X509Certificate<'_>) -> Result<Vec<String>, CheckError> {
    let uri = |name: &GeneralName<'_>| match name {
        GeneralName::URI(uri) => Some(Ok((*uri).to_owned())),
        GeneralName::Invalid(..) => {
            Some(Err(CheckError::unreadable("a subject alternative name is damaged")))
        }
        _ => None,
    };
    alternative_names(certificate)?.iter().filter_map(uri).collect()
}

/// SPIFFE X509-SVID § 2: a leaf has exactly one URI.
pub(crate) fn leaf_identity(leaf: &X509Certificate<'_>) -> Result<SpiffeId, CheckError> {
    let uris = uris(leaf)?;
    if uris.is_empty() {
        return Err(CheckError::NoIdentity(format!(
            "the certificate of {} has no SPIFFE URI: a peer's certificate names it as spiffe://<trust domain>/<network id>/<peer>",
            leaf.subject()
        )));
    }
    let [uri] = uris.as_slice() else {
        let fault = format!("has {} URIs; exactly one is allowed", uris.len());
        return Err(CheckError::invalid(leaf.subject(), fault));
    };
    let id = uri.parse::<SpiffeId>();
    id.map_err(|error| CheckError::Invalid(format!("the certificate does not identify a peer: {error}")))
}

/// Checks key, algorithm and extensions.
pub(crate) fn check_form(certificate: &X509Certificate<'_>, subject: &dyn Display) -> Result<(), CheckError> {
    if p256_point(certificate.public_key()).is_none() {
        return Err(CheckError::invalid(subject, OTHER_KEY));
    }
    if !has_exact_algorithm(certificate)
        || certificate.tbs_certificate.signature.algorithm != ECDSA_WITH_SHA256
    {
        let fault = "is not signed with ECDSA P-256 and SHA-256, the only supported algorithm";
        return Err(CheckError::invalid(subject, fault));
    }
    check_extensions(certificate, subject)
}

/// Refuses unknown critical extensions, and any that occurs twice (RFC 5280 § 4.2).
pub(crate) fn check_extensions(
    certificate: &X509Certificate<'_>,
    subject: &dyn Display,
) -> Result<(), CheckError> {
    let mut seen = Vec::new();
    for extension in certificate.extensions() {
        let oid = &extension.oid;
        let unsupported = match extension.parsed_extension() {
            _ if seen.contains(&oid) => Some(format!("{oid} twice")),
            ParsedExtension::ParseError { .. } => Some(format!("{oid} (damaged)")),
            ParsedExtension::NameConstraints(_) if !certificate.is_ca() => {
                Some("name constraints, which only an authority has".to_owned())
            }
            ParsedExtension::NameConstraints(constraints) => {
                let is_supported = are_supported_constraints(constraints, extension.value);
                (!is_supported).then(|| "name constraints of an unknown kind".to_owned())
            }
            ParsedExtension::BasicConstraints(_)
            | ParsedExtension::KeyUsage(_)
            | ParsedExtension::ExtendedKeyUsage(_)
            | ParsedExtension::SubjectAlternativeName(_)
            | ParsedExtension::SubjectKeyIdentifier(_)
            | ParsedExtension::AuthorityKeyIdentifier(_) => None,
            _ => extension.critical.then(|| oid.to_string()),
        };
        if let Some(extension) = unsupported {
            let fault = format!("carries the extension {extension}, which is not supported here");
            return Err(CheckError::invalid(subject, fault));
        }
        seen.push(oid);
    }
    Ok(())
}

/// Whether every subtree of name constraints is of a supported kind and has no bounds (`minimum`, `maximum`),
/// which RFC 5280 forbids.
fn are_supported_constraints(constraints: &NameConstraints<'_>, der: &[u8]) -> bool {
    let lists = [&constraints.permitted_subtrees, &constraints.excluded_subtrees];
    lists.into_iter().flatten().flatten().all(|subtree| match &subtree.base {
        GeneralName::URI(_)
        | GeneralName::DNSName(_)
        | GeneralName::RFC822Name(_)
        | GeneralName::DirectoryName(_) => true,
        GeneralName::IPAddress(bytes) => matches!(bytes.len(), 8 | 32),
        _ => false,
    }) && has_no_bounds(der).unwrap_or(false)
}

/// Reads the DER, because the parser ignores bounds. `None` if it is damaged.
fn has_no_bounds(der: &[u8]) -> Option<bool> {
    let elements = SequenceIterator::<Any<'_>, DerParser>::new;
    for list in elements(Any::from_der(der).ok()?.1.data) {
        for subtree in elements(list.ok()?.data) {
            let (bounds, _) = Any::from_der(subtree.ok()?.data).ok()?;
            if !bounds.is_empty() {
                return Some(false);
            }
        }
    }
    Some(true)
}

/// Whether the unsigned part is exactly ecdsa-with-SHA256 without parameters (RFC 5758 § 3.2), followed by a
/// bit string. The parser is lenient there, but a certificate must have only one encoding.
fn has_exact_algorithm(certificate: &X509Certificate<'_>) -> bool {
    const ALGORITHM: [u8; 13] =
        [0x30, 0x0a, 0x06, 0x08, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x04, 0x03, 0x02, 0x03];
    let Ok((_, whole)) = Any::from_der(certificate.as_raw()) else { return false };
    let unsigned = whole.data.strip_prefix(certificate.tbs_certificate.as_ref());
    unsigned.is_some_and(|unsigned| unsigned.starts_with(&ALGORITHM))
}

pub(crate) fn check_leaf_form(leaf: &X509Certificate<'_>, uri: &SpiffeId) -> Result<(), CheckError> {
    check_form(leaf, uri)?;
    let usage = leaf
        .key_usage()
        .map_err(|_| CheckError::unreadable("its key usage is damaged"))?
        .map(|usage| usage.value);
    // SPIFFE X509-SVID § 4.3: a leaf signs no certificates.
    if leaf.is_ca() || usage.is_some_and(|usage| usage.key_cert_sign() || usage.crl_sign()) {
        return Err(CheckError::invalid(uri, "is a CA certificate, which a peer cannot use as its own"));
    }
    if !usage.is_some_and(KeyUsage::digital_signature) {
        return Err(refused_usage(uri, "digitalSignature"));
    }
    // Without the extension, or with anyExtendedKeyUsage, a certificate is for every purpose (RFC 5280 §
    // 4.2.1.12).
    let extended =
        leaf.extended_key_usage().map_err(|_| CheckError::unreadable("its extended key usage is damaged"))?;
    let missing = match extended.map(|usage| usage.value).filter(|usage| !usage.any) {
        Some(usage) if !usage.client_auth => "client",
        Some(usage) if !usage.server_auth => "server",
        _ => return Ok(()),
    };
    Err(CheckError::invalid(uri, format!("is not for TLS {missing} authentication (extended key usage)")))
}

/// RFC 5280 § 4.2.1.3.
fn refused_usage(subject: impl Display, wanted: &str) -> CheckError {
    CheckError::Invalid(format!("the key usage of the certificate of {subject} does not allow {wanted}"))
}

/// RFC 5280 § 4.2.1.9.
pub(crate) fn check_may_sign(ca: &X509Certificate<'_>) -> Result<(), CheckError> {
    if !ca.is_ca() {
        return Err(CheckError::invalid(
            ca.subject(),
            "is not a CA certificate, so it cannot sign other certificates",
        ));
    }
    let usage = ca.key_usage().map_err(|_| CheckError::unreadable("its key usage is damaged"))?;
    if usage.is_some_and(|usage| usage.value.key_cert_sign()) {
        return Ok(());
    }
    Err(refused_usage(ca.subject(), "keyCertSign"))
}

/// Checks the path length (RFC 5280 § 4.2.1.9). `below` counts the non-self-issued intermediates between this
/// CA and the leaf.
pub(crate) fn check_path_length(ca: &X509Certificate<'_>, below: usize) -> Result<(), CheckError> {
    let constraints =
        ca.basic_constraints().map_err(|_| CheckError::unreadable("its basic constraints are damaged"))?;
    match constraints.and_then(|found| found.value.path_len_constraint) {
        Some(most) if below > most as usize => {
            let ca = ca.subject();
            Err(CheckError::Invalid(format!(
                "the CA {ca} allows fewer intermediates below it than the chain has"
            )))
        }
        _ => Ok(()),
    }
}

/// Whether `issuer` names and signed `certificate` (RFC 5280 § 6.1.3 a 1 and 4).
pub(crate) fn signs(issuer: &X509Certificate<'_>, certificate: &X509Certificate<'_>) -> bool {
    if issuer.subject().as_raw() != certificate.issuer().as_raw() {
        return false;
    }
    let Some(key) = p256_point(issuer.public_key()) else { return false };
    UnparsedPublicKey::new(&ECDSA_P256_SHA256_ASN1, key)
        .verify(certificate.tbs_certificate.as_ref(), &certificate.signature_value.data)
        .is_ok()
}

/// First and last second of a validity.
pub(crate) type Validity = (Timestamp, Timestamp);

pub(crate) fn validity(certificate: &X509Certificate<'_>) -> Result<Validity, CheckError> {
    let time = |at: ASN1Time| {
        Timestamp::from_second(at.timestamp())
            .map_err(|_| CheckError::unreadable("its validity dates are out of range"))
    };
    Ok((time(certificate.validity().not_before)?, time(certificate.validity().not_after)?))
}

/// Returns the validity period if it includes `at`. Both ends are inclusive (RFC 5280 § 4.1.2.5), in whole
/// seconds.
pub(crate) fn check_time(
    certificate: &X509Certificate<'_>,
    subject: impl Display,
    at: Timestamp,
) -> Result<Validity, CheckError> {
    let (not_before, not_after) = validity(certificate)?;
    if at.as_second() > not_after.as_second() {
        return Err(CheckError::Expired(format!(
            "the certificate of {subject} expired at {not_after:.0} (checked for {at:.0}): renew it, or correct the clock"
        )));
    }
    if at < not_before {
        return Err(CheckError::NotYetValid(format!(
            "the certificate of {subject} is not valid before {not_before:.0} (checked for {at:.0}): wait, or correct the clock"
        )));
    }
    Ok((not_before, not_after))
}
